//! Starts an operation on a node, and prints its progress until it finishes.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use serde::Serialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value, json};

use super::{Fleet, NodeError};
use crate::console::Console;
use crate::project::cluster_file::Node;
use host::poll::Poller;
use model::node_api::call::Call;
use model::node_api::operation::{Operation, OperationRequest, Outcome, Progress};
use model::node_api::{Id, Problem};
use model::text::hidden::shown;

const POLL_INTERVAL: Duration = Duration::from_millis(400);
/// Each wait on the node has a shorter timeout.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(4 * 3600);

pub struct Runner<'f> {
    pub fleet: &'f Fleet,
    pub dry_run: bool,
    console: Console,
    messages: Mutex<Vec<String>>,
    details: Mutex<Map<String, Value>>,
}

impl<'f> Runner<'f> {
    pub fn new(fleet: &'f Fleet, dry_run: bool, json: bool) -> Self {
        Self {
            fleet,
            dry_run,
            console: Console { json },
            messages: Mutex::default(),
            details: Mutex::default(),
        }
    }

    pub fn print(&self, line: &str) {
        self.console.print(line);
        self.messages.lock().unwrap_or_else(PoisonError::into_inner).push(line.to_owned());
    }

    pub fn report(&self, node: &Node, text: &str) {
        self.print(&format!("{}: {}", node.name, shown(text)));
    }

    /// Returns the messages that have been printed since the last call.
    pub fn take_messages(&self) -> Vec<String> {
        std::mem::take(&mut self.messages.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Adds a key to the current node's result in the JSON output.
    pub fn attach(&self, key: &str, value: &impl Serialize) {
        self.details.lock().unwrap_or_else(PoisonError::into_inner).insert(key.to_owned(), json!(value));
    }

    /// Returns the result of a node's change, from what has been printed and attached since the last call.
    pub fn take_result(&self) -> Value {
        let mut result = std::mem::take(&mut *self.details.lock().unwrap_or_else(PoisonError::into_inner));
        result.extend([
            ("dry_run".into(), json!(self.dry_run)),
            ("messages".into(), json!(self.take_messages())),
        ]);
        result.into()
    }

    pub fn run(&self, node: &Node, operation: Operation) -> Result<(), NodeError> {
        self.follow(node, OperationRequest { operation, dry_run: self.dry_run }, &|line| {
            self.report(node, line)
        })
    }

    /// Runs only the checks of an operation, and prints nothing.
    pub fn check(&self, node: &Node, operation: Operation) -> Result<(), NodeError> {
        self.follow(node, OperationRequest { operation, dry_run: true }, &|_| {})
    }

    fn follow(&self, node: &Node, request: OperationRequest, report: &dyn Fn(&str)) -> Result<(), NodeError> {
        const MAY_CONTINUE: &str = "the operation may still be running: `kindling node operations NODE` lists it, and `kindling node logs NODE --follow` shows its progress";
        let lost = |error: NodeError| {
            if error.is_unanswered() {
                NodeError::new(node, error.reason, error.cause, MAY_CONTINUE)
            } else {
                error
            }
        };
        let id =
            Id::random().map_err(|error| NodeError::failed(node, error.to_string(), "repeat the command"))?;
        self.fleet.call_with_retries::<IgnoredAny>(node, &Call::Start(id.clone(), request)).map_err(lost)?;
        let (poller, mut printed) = (Poller::new(OPERATION_TIMEOUT, POLL_INTERVAL), 0);
        while poller.again() {
            let Progress { outcome, lines } =
                self.fleet.call_with_retries(node, &Call::Progress(id.clone())).map_err(lost)?;
            lines.iter().skip(std::mem::replace(&mut printed, lines.len())).for_each(|line| report(line));
            match outcome {
                Outcome::Running => {}
                Outcome::Done => return Ok(()),
                Outcome::Failed(Problem { cause, remedy }) => {
                    return Err(NodeError::failed(node, cause, remedy));
                }
            }
        }
        Err(NodeError::failed(
            node,
            format!("operation {id} has not finished after {} hours", OPERATION_TIMEOUT.as_secs() / 3600),
            MAY_CONTINUE,
        ))
    }
}
