//! Drains, uncordons or deletes any Node, with this control plane node's credentials.

use std::time::Duration;

use super::Run;
use crate::system::ledger::{peers, store};
use crate::system::maintenance;
use host::api::admin_client::AdminClient;
use host::api::control_planes as endpoints;
use host::api::drain::{Options, RebootDrain};
use host::api::read::Reader;
use host::api::setup_record::{self, NODE};
use host::api::write::Writer;
use host::error::StepError;
use host::kube::KubeError;
use host::retry::{Attempt, RetryPolicy, wait};
use model::role::types::DnsName;
use model::text::output::short_list;

const DRAIN_REMEDY: &str =
    "fix the cause and repeat the command, or add --no-drain to stop the pods without an eviction";
const MAX_DRAIN_STALL: Duration = Duration::from_secs(60);

fn api_failed(error: KubeError) -> StepError {
    StepError::transient(
        format!("the Kubernetes API request failed: {error}"),
        "run `kindling status` to find the cause",
    )
}

impl Run<'_> {
    pub(super) fn admin(&self) -> Result<AdminClient<'_>, StepError> {
        let spec = self.spec()?;
        let role = spec.control_plane().ok_or_else(|| {
            StepError::permanent(
                format!("{} is not a control plane node", spec.name),
                "correct its role in the cluster file",
            )
        })?;
        AdminClient::own_first(self.host, spec, role)
    }

    pub(super) fn drain(
        &self,
        name: &str,
        boot_id: &str,
        timeout_secs: u32,
        is_removal: bool,
    ) -> Result<(), StepError> {
        let failed = |why: &dyn ToString| {
            StepError::transient(format!("cannot drain {name}: {}", why.to_string()), DRAIN_REMEDY)
        };
        let client = self.admin()?;
        let Some(node) = client.find_node(name).map_err(|error| failed(&error))? else { return Ok(()) };
        self.change(&format!("cordon and drain {name}"), || {
            maintenance::cordon(&client, &node, boot_id).map_err(|error| failed(&error))?;
            self.announce_for(name, "Draining", &format!("draining {name}"));
            let (mut drain, options) =
                (RebootDrain::default(), Options { max_stall: MAX_DRAIN_STALL, force: false });
            drain.is_removal = is_removal;
            let attempt =
                || match client.node(name).and_then(|node| drain.advance(self.host, &client, &node, options))
                {
                    Ok(pending) if pending.is_empty() => Attempt::Ready(()),
                    Ok(pending) => Attempt::not_yet(short_list(&pending)),
                    Err(error) => Attempt::not_yet(error),
                };
            wait(
                self.host,
                RetryPolicy::seconds(timeout_secs.into()),
                &mut self.progress(),
                attempt,
                DRAIN_REMEDY,
            )
            .map_err(|error| {
                if let Err(error) = self.uncordon(name) {
                    (self.report)(&format!("warning: {name} is still cordoned: {error}"));
                }
                failed(&error)
            })
        })
    }

    pub(super) fn uncordon(&self, name: &str) -> Result<(), StepError> {
        self.change(&format!("uncordon {name}"), || {
            if maintenance::uncordon(&self.admin()?, name, None).map_err(api_failed)? {
                self.announce_for(name, "Uncordoned", &format!("uncordoned {name}"));
            }
            Ok(())
        })
    }

    pub(super) fn delete_node(&self, name: &DnsName, gone: bool) -> Result<(), StepError> {
        let client = self.admin()?;
        let node = client.find_node(name.as_str()).map_err(api_failed)?;
        if gone && node.as_ref().is_some_and(|node| node.is_ready()) {
            return Err(StepError::permanent(
                format!("Node {name} is Ready"),
                "if the node is running, omit --gone. If it has just stopped, retry in a minute",
            ));
        }
        if endpoints::list(&client).map_err(api_failed)?.contains_key(name) {
            self.change(&format!("remove {name} from the load balancer backends"), || {
                endpoints::set(&client, name, None).map_err(api_failed)
            })?;
        }
        if node.is_none() {
            (self.report)(&format!("the cluster has no Node {name}"));
            return Ok(());
        }
        self.change(&format!("delete Node {name}"), || {
            // A restore must not bring the Node back.
            store::update(self.host, |it| {
                _ = it.ledger.removed_nodes.insert(name.to_string(), self.host.wall_clock())
            })?;
            peers::sync(self.host, self.spec()?)?;
            client.delete_node(name.as_str()).map_err(api_failed)?;
            let entry = format!("{NODE}{name}");
            if setup_record::read(&client).map_err(api_failed)?.contains_key(&entry) {
                setup_record::set(&client, &entry, None).map_err(api_failed)?;
            }
            self.announce_for(name.as_str(), "Removed", &format!("deleted Node {name}"));
            Ok(())
        })
    }
}
