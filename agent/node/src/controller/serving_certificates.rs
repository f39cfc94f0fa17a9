//! Approves the kubelets' requests for serving certificates. All control plane nodes do so; the first approval wins.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};

use host::api::admin_client::AdminClient;
use host::api::paths::SIGNING_REQUESTS;
use host::api::setup_record::{self, NODE, Record};
use host::api::write::send;
use host::kube::{KubeError, Method};
use model::role::setup::Setup;
use model::role::types::KubeletAddresses;
use model::serving_request::ServingRequest;

/// Each new watch evaluates the pending requests again, with the current list of nodes.
const WATCH_TIME: Duration = Duration::from_secs(20);

/// Handles the requests for [`WATCH_TIME`]. `reported` holds the mismatching requests that have already been logged.
///
/// A mismatching request stays pending, so that an operator or a later apply can still approve it.
pub fn watch(
    client: &AdminClient<'_>,
    setup: &Setup,
    reported: &mut BTreeSet<String>,
) -> Result<(), KubeError> {
    let path = format!(
        "{SIGNING_REQUESTS}?watch=true&fieldSelector=spec.signerName%3Dkubernetes.io%2Fkubelet-serving&timeoutSeconds={}",
        WATCH_TIME.as_secs()
    );
    let (record, before, mut result) = (setup_record::read(client)?, std::mem::take(reported), Ok(()));
    client.watch(&path, WATCH_TIME * 2, &mut |line| {
        let event: Value = serde_json::from_str(line).unwrap_or_default();
        let object = &event["object"];
        let is_pending = event["type"] != "DELETED" && object["status"]["conditions"][0].is_null();
        if let Some(name) = object["metadata"]["name"].as_str().filter(|_| is_pending) {
            let request = ServingRequest::deserialize(&object["spec"]).unwrap_or_default();
            match request.check(|node| address_of(node, setup, &record)) {
                Ok(()) => _ = approve(client, name, object.clone()).map_err(|error| result = Err(error)),
                Err(why) if reported.insert(name.into()) && !before.contains(name) => {
                    log::warn!("not approving {name:?} from {:?}: {why}", request.username);
                }
                Err(_) => {}
            }
        }
        ControlFlow::Continue(())
    })?;
    result
}

fn address_of(node: &str, setup: &Setup, record: &Record) -> Option<KubeletAddresses> {
    let added = record.get(&format!("{NODE}{node}")).and_then(|address| address.parse().ok());
    added.or_else(|| setup.kubelets.get(&node.parse().ok()?).copied())
}

/// The object's UID and resource version tie the approval to the request that was checked.
fn approve(client: &AdminClient<'_>, name: &str, mut object: Value) -> Result<(), KubeError> {
    // The requester chooses the name, which becomes part of a URL.
    let escaped: String = name.bytes().map(|byte| format!("%{byte:02X}")).collect();
    object["status"] = json!({ "conditions": [{ "type": "Approved", "status": "True", "reason": "KindlingApproved",
        "message": "The name and the address match the cluster file." }] });
    match send(client, Method::Put, &format!("{SIGNING_REQUESTS}/{escaped}/approval"), Some(&object)) {
        Err(error) if error.is_conflict() || error.is_not_found() => Ok(()),
        sent => sent.inspect(|()| log::info!("approved {name:?} from {}", object["spec"]["username"])),
    }
}
