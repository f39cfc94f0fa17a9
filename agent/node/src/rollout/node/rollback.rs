//! Performs this node's tasks in a rollback.
//!
//! An upgrade to the next minor version can be rolled back only while a control plane node still runs the previous
//! version. kubeadm has not run by then, so its ConfigMaps differ from the previous ones at most in the patch version.

use super::role_version::record_version;
use super::{NodeUpgrader, Outcome, fallback, version_switch};
use crate::system::api::{api_error, retry_api};
use crate::system::kubeadm_upgrade::cluster_version;
use host::api::admin_client::AdminClient;
use host::api::cluster_configuration;
use host::error::StepError;
use model::role::Role;
use model::role::types::KubernetesVersion;
use model::upgrade::{Done, NO_ROLLBACK_REMEDY, NodeStatus, Plan, Rollback, Task, UpgradeSpec};

impl NodeUpgrader<'_> {
    /// Checks that this node runs the previous image, or has it in its inactive slot.
    pub(super) fn confirm_previous_image(
        &self,
        plan: &Plan,
        Rollback { image, .. }: &Rollback,
        member: &NodeStatus,
    ) -> Result<Outcome, StepError> {
        if !member.runs_target_image(plan)
            && let Err(error) = self.slot(&["has", image])
        {
            log::warn!("{error}");
            // A new disk would destroy this node's etcd data, ledger and snapshots, which may be the only copies.
            let remedy = match self.spec.role {
                Role::ControlPlane(_) | Role::Etcd(_) => {
                    format!("run `kindling rollout abort`. Then, {NO_ROLLBACK_REMEDY}")
                }
                _ => "replace the node's disk with a copy of that image".to_owned(),
            };
            return Err(StepError::permanent(format!("image {image} is not in the inactive slot"), remedy));
        }
        Ok(Outcome::Reached(member.done(plan).max(Done::Staged)))
    }

    pub(super) fn roll_back(
        &self,
        upgrade_spec: &UpgradeSpec,
        Rollback { image, .. }: &Rollback,
        member: &NodeStatus,
        task: Task,
    ) -> Result<Outcome, StepError> {
        let plan = &upgrade_spec.plan;
        match task {
            Task::Kubeadm if !member.has_run_kubeadm(plan) => {
                self.revert_cluster_version(plan.kubernetes).map(|()| Outcome::Reached(Done::Kubeadm))
            }
            Task::Boot if !member.runs_target_image(plan) => {
                self.check_no_fallback(upgrade_spec, image)?;
                self.boot(upgrade_spec, image, || {
                    self.prepare_previous_version(plan, image).and_then(|()| self.slot(&["back", image]))
                })
            }
            _ => Ok(Outcome::Idle),
        }
    }

    /// Does not run kubeadm, which would fail if an admission webhook rejected its update of the Node.
    fn revert_cluster_version(&self, version: KubernetesVersion) -> Result<(), StepError> {
        let Some(role) = self.spec.control_plane() else { return Ok(()) };
        let client = &AdminClient::new(self.host, self.spec, role)?;
        let configured = retry_api(self.host, || cluster_version(client))?;
        if configured.minor != version.minor {
            return Err(StepError::permanent(
                format!(
                    "cannot roll back: kubeadm has already upgraded the cluster to Kubernetes {configured}"
                ),
                "to complete the upgrade, run `kindling upgrade SOURCE`. To return to the previous version instead, run `kindling restore` with an etcd snapshot from before the upgrade",
            ));
        }
        if configured == version {
            return Ok(());
        }
        retry_api(self.host, || {
            let config_map = cluster_configuration::read(client).map_err(api_error)?;
            cluster_configuration::set_version(client, &config_map, version).map_err(api_error)
        })
    }

    fn prepare_previous_version(&self, plan: &Plan, image: &str) -> Result<(), StepError> {
        match self.spec.role {
            _ if !plan.changes_kubernetes() => Ok(()),
            Role::ControlPlane(_) => version_switch::prepare_return(self.host, image, plan.kubernetes),
            // A worker is rolled back only within a minor version, so its kubelet configuration stays valid.
            Role::Worker(_) => {
                fallback::save(self.host).and_then(|()| record_version(self.host, plan.kubernetes))
            }
            _ => Ok(()),
        }
    }
}
