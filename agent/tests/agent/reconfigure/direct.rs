//! The node's operation for `kindling apply --direct`.

use std::time::Duration;

use super::*;
use host::Host;
use model::node_api::operation::{Operation, OperationRequest};
use model::node_api::{Id, Problem};
use model::paths::{COMPARISONS, OPERATIONS, unit};
use node::api::operations::{self, store::Job};

/// The output of the child process that compares the node with the staged configuration.
const COMPARISON: &str = "/run/comparison.json";
/// If this file exists, systemd cannot start the trial.
const START_FAILS: &str = "/run/start-fails";

fn programs(host: &Fake, command: &Command) -> Option<Result<String, String>> {
    if command.args.first()? == "run-comparison" {
        host.put(&format!("{COMPARISONS}/{}.json", command.args[1]), &host.text(COMPARISON).unwrap());
        return Some(Ok(String::new()));
    }
    (command.args.last()? == unit::TRIAL && host.text(START_FAILS).is_some()).then(|| Err("no bus".into()))
}

/// Runs the operation for a client that never reads the result.
fn run_operation(node: &Running) -> Result<(), StepError> {
    let (edit, id) = ("network.mtu = 1400", Id::random().unwrap());
    trial::stage(&node.host, &node.staged(edit)).unwrap();
    node.host.put(COMPARISON, &json!(Ok::<_, Problem>(node.compare(edit))).to_string());
    let operation = Operation::Apply { revision: "a".into(), timeout_secs: 30, force: true };
    let job = Job { operator: "admin".into(), request: OperationRequest { operation, dry_run: false } };
    node.host.put(&format!("{OPERATIONS}/{id}/job.json"), &json!(job).to_string());
    node.host.real.set(Some(programs));
    operations::run(&node.host, &id)
}

#[test]
fn trial_starts_after_the_client_has_had_time_to_read_the_result() {
    let Some(node) = Running::new("w1", "") else { return };
    let start = node.host.now();
    run_operation(&node).unwrap();
    assert!(node.host.now() - start >= Duration::from_secs(20));
    assert_eq!(node.trial().unwrap().phase, Phase::Requested);
    let last = node.host.log.borrow().last().unwrap().clone();
    assert!(last.contains("restart") && last.ends_with(unit::TRIAL), "{last}");
}

#[test]
fn trial_that_cannot_start_reports_the_cause_and_allows_the_next_change() {
    let Some(node) = Running::new("w1", "") else { return };
    node.host.put(START_FAILS, "");
    assert!(run_operation(&node).unwrap_err().cause.contains("no bus"));
    let failed = node.trial().unwrap();
    assert_eq!(failed.phase, Phase::Failed);
    assert!(failed.message.contains("no bus"), "{}", failed.message);
    trial::check_none_open(&node.host).unwrap();
}
