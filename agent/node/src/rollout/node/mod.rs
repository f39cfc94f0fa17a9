//! Performs this node's upgrade tasks. The upgrade coordinator, which runs on one control plane node, assigns these
//! tasks:
//!
//! 1. Stage the new image: download it and write it to the inactive slot (A/B partition).
//! 2. Upgrade etcd to a newer patch version.
//! 3. Run `kubeadm upgrade`.
//! 4. Reboot into the new image.

pub mod etcd;
pub mod etcd_service;
pub mod fallback;
pub mod host_report;
pub mod kubeadm;
pub mod manifests;
pub mod rollback;
pub mod stage;
pub mod traffic;

use std::any::Any;
use std::path::Path;
use std::time::Duration;

use super::etcd_leader;
use super::state::{POLL_INTERVAL, upgrade_state};
use crate::system::api::{API_RETRY_SECS, API_UNAVAILABLE_REMEDY, as_kubelet, log_wait};
use crate::system::facts::Facts;
use crate::system::image::running;
use crate::system::snapshots::take::Snapshotter;
use crate::system::static_pods::stop_control_plane;
use crate::system::systemd::{self, Action};
use host::api::read::{OneServer, Reader};
use host::api::upgrade::{annotate, node_status};
use host::api::write::Writer;
use host::error::StepError;
use host::kube::KubeError;
use host::retry::{Attempt, Reason, RetryPolicy, wait};
use host::{Command, Host, exists, read_text};
use model::paths::{STAGED, UPGRADE_BOOTED, unit};
use model::role::{NodeSpec, Role};
use model::upgrade::{Done, NodeStatus, Phase, REPORT, Report, Task, UpgradeSpec};

pub struct NodeUpgrader<'a> {
    pub host: &'a dyn Host,
    pub spec: &'a NodeSpec,
    pub facts: &'a Facts,
    /// Tries to acquire the node lock, which lets only one `kindling` command change the node at a time. Returns the
    /// lock guard, or `None` if another command holds the lock.
    pub try_node_lock: &'a dyn Fn() -> Option<Box<dyn Any>>,
}

impl NodeUpgrader<'_> {
    /// Polls for upgrade tasks and performs them, until the upgrade finishes or is stopped, or until this node starts
    /// to reboot.
    ///
    /// Returns whether this node is rebooting.
    pub fn run(&self) -> bool {
        loop {
            match upgrade_state(self.host, self.spec) {
                Some(upgrade_state) if upgrade_state.phase != Phase::Running => return false,
                Some(upgrade_state) => {
                    etcd_leader::pause_apiserver(self.host, self.spec, &upgrade_state);
                    match self.poll(&upgrade_state.upgrade_spec) {
                        Ok(true) => return true,
                        Ok(false) => {}
                        Err(error) => log::warn!("{error}"),
                    }
                }
                // The kubelet's API server may be the one that is being upgraded, so keep polling.
                None => {}
            }
            self.host.sleep(POLL_INTERVAL.mul_f64(0.5 + self.host.random()));
        }
    }

    /// Performs at most one upgrade step. Returns whether this node is rebooting.
    pub fn poll(&self, upgrade_spec: &UpgradeSpec) -> Result<bool, StepError> {
        let plan = &upgrade_spec.plan;
        let image = running(self.host).map(|image| image.version);
        let has_image = image.as_ref() == Some(&plan.image);
        if has_image && !plan.downgrades_kubernetes() {
            return Ok(false);
        }
        // Use the local role and image version, because the Node's labels may not be up to date yet.
        let member = NodeStatus { role: self.spec.role_name(), image, ..self.member()? };
        if member.is_upgraded(plan) || member.failed(upgrade_spec).is_some() {
            return Ok(false);
        }
        let done = member.done(plan);
        let task = member.assignment(plan).map(|assignment| assignment.task);
        let result = match task {
            _ if self.was_rolled_back(upgrade_spec)? => Err(StepError::permanent(
                format!(
                    "this node did not become Ready in three boots of image {}, and was rolled back automatically",
                    plan.image
                ),
                "check the node's console for the cause. To read the log of the last failed boot, run `journalctl -b -1 -u kindling` (requires a shell on the node)",
            )),
            _ if has_image && done < Done::Staged => Ok(Some(Done::Staged)),
            _ if plan.is_rollback && done < Done::Staged => {
                self.slot(&["has", &plan.image]).map(|()| Some(Done::Staged))
            }
            Some(_) if !plan.is_rollback && !self.is_staged(upgrade_spec)? => {
                self.stage(upgrade_spec).map(|()| None)
            }
            Some(_) if done < Done::Staged => self.take_snapshot().map(|()| Some(Done::Staged)),
            Some(Task::Etcd) if done < Done::Etcd => self.etcd(upgrade_spec).map(|()| Some(Done::Etcd)),
            Some(Task::Kubeadm) if done < Done::Kubeadm => {
                self.kubeadm(upgrade_spec).map(|()| Some(Done::Kubeadm))
            }
            Some(Task::Boot) => {
                return self
                    .boot(upgrade_spec)
                    .map(|()| true)
                    .or_else(|error| self.fail(upgrade_spec, done, &error));
            }
            _ => Ok(None),
        };
        match result {
            Ok(Some(done)) => self.report(upgrade_spec, done, None).map(|()| false),
            Ok(None) => Ok(false),
            Err(error) => self.fail(upgrade_spec, done, &error),
        }
    }

    /// Logs `error` and records it in this node's upgrade status, so that the upgrade coordinator can show why this
    /// node's upgrade failed.
    ///
    /// Returns `Ok(false)`, which means that the node is not rebooting.
    fn fail(&self, upgrade_spec: &UpgradeSpec, done: Done, error: &StepError) -> Result<bool, StepError> {
        log::error!("{error}");
        self.report(upgrade_spec, done, Some(format!("{error}; {}", error.remedy)))?;
        Ok(false)
    }

    fn report(
        &self,
        upgrade_spec: &UpgradeSpec,
        done: Done,
        failed: Option<String>,
    ) -> Result<(), StepError> {
        let report =
            Report { plan: upgrade_spec.plan.id.clone(), attempt: upgrade_spec.attempt, done, failed };
        if self.spec.kubernetes().is_none() {
            return host_report::save_report(self.host, &report);
        }
        let patch = annotate(REPORT, Some(&report));
        self.retry_as_kubelet(|api| api.patch_node(self.spec.name.as_str(), &patch))
    }

    /// Returns this node's upgrade status, including the task that is assigned to it.
    fn member(&self) -> Result<NodeStatus, StepError> {
        if self.spec.kubernetes().is_some() {
            return Ok(node_status(&self.retry_as_kubelet(|api| api.node(self.spec.name.as_str()))?));
        }
        let upgrade_state =
            upgrade_state(self.host, self.spec).into_iter().flat_map(|upgrade_state| upgrade_state.machines);
        let seen = upgrade_state.into_iter().find(|member| member.name == self.spec.name.as_str());
        Ok(host_report::local_status(self.host, self.spec, seen.and_then(|seen| seen.assignment)))
    }

    /// Sends the API request `request` with the kubelet's credentials, and retries it on failure. These credentials can
    /// modify only this node's Node object.
    fn retry_as_kubelet<T>(
        &self,
        request: impl Fn(&OneServer<'_>) -> Result<T, KubeError>,
    ) -> Result<T, StepError> {
        let attempt = || Ok::<_, Reason>(request(&as_kubelet(self.host, self.spec)?)?);
        wait(
            self.host,
            RetryPolicy::seconds(API_RETRY_SECS),
            &mut log_wait,
            || Attempt::from(attempt()),
            API_UNAVAILABLE_REMEDY,
        )
    }

    /// Returns whether the new image is staged. A staged image has been written to the inactive slot, but its kernel
    /// still has to be added to the boot loader.
    fn is_staged(&self, upgrade_spec: &UpgradeSpec) -> Result<bool, StepError> {
        exists(self.host, format!("{STAGED}/kindling_{}.efi", upgrade_spec.plan.image))
    }

    /// Returns whether this node was rolled back automatically in the current upgrade attempt.
    ///
    /// Call this only while the previous image is running. The function checks only whether this attempt has already
    /// rebooted the node, so it also returns `true` after a successful boot of the new image.
    fn was_rolled_back(&self, upgrade_spec: &UpgradeSpec) -> Result<bool, StepError> {
        Ok(read_text(self.host, UPGRADE_BOOTED)?.is_some_and(|text| text == boot_marker(upgrade_spec)))
    }

    fn slot(&self, args: &[&str]) -> Result<(), StepError> {
        let command = Command::new("kindling-slot", args.iter().copied()).timeout(Duration::from_secs(300));
        self.host.run(&command)?;
        Ok(())
    }

    fn stage(&self, upgrade_spec: &UpgradeSpec) -> Result<(), StepError> {
        log::info!("downloading image {} from {}", upgrade_spec.plan.image, upgrade_spec.plan.source.url);
        stage::stage(self.host, self.spec, &upgrade_spec.plan)?;
        if self.is_staged(upgrade_spec)? {
            return Ok(());
        }
        Err(StepError::permanent(
            format!(
                "the image update at {} does not contain the expected image {}",
                upgrade_spec.plan.source.url, upgrade_spec.plan.image
            ),
            "check whether the files at that URL were replaced after the upgrade started. To upgrade to the image that is there now, run `kindling upgrade SOURCE` again",
        ))
    }

    /// Takes an etcd snapshot before the upgrade can change etcd's data.
    fn take_snapshot(&self) -> Result<(), StepError> {
        if !self.spec.has_etcd() {
            return Ok(());
        }
        let snapshotter = Snapshotter { host: self.host, spec: self.spec };
        self.with_node_lock(|| snapshotter.take().map(|_| ()))?;
        // Record the snapshot on the Node now. The snapshot timer will not record it, because the timer will find that
        // no snapshot is due.
        if let Err(error) = snapshotter.annotate_node() {
            log::warn!("cannot record the etcd snapshot in this Node's annotations: {error}");
        }
        Ok(())
    }

    /// Runs `work` while holding the node lock, so that no other `kindling` command changes the node. Waits if another
    /// command, such as a certificate renewal, holds the lock.
    fn with_node_lock(&self, work: impl FnOnce() -> Result<(), StepError>) -> Result<(), StepError> {
        let retry_policy = RetryPolicy::seconds(API_RETRY_SECS);
        let _lock = wait(
            self.host,
            retry_policy,
            &mut log_wait,
            || {
                (self.try_node_lock)().map_or_else(
                    || Attempt::not_yet("another kindling command holds the node lock"),
                    Attempt::Ready,
                )
            },
            "wait for the command that holds the node lock to finish, then run `kindling upgrade resume`. To identify that command, run `journalctl -u kindling -u kindling-certs` (requires a shell on the node)",
        )?;
        work()
    }

    fn etcd(&self, upgrade_spec: &UpgradeSpec) -> Result<(), StepError> {
        match (self.spec.control_plane(), &upgrade_spec.plan.etcd) {
            (Some(role), Some(tag)) => self.with_node_lock(|| {
                traffic::with_traffic_shifted(self.host, self.spec, || {
                    etcd::upgrade(self.host, self.spec, role, tag)
                })
            }),
            _ => self.with_node_lock(|| etcd_service::upgrade(self.host, self.spec, &upgrade_spec.plan)),
        }
    }

    fn kubeadm(&self, upgrade_spec: &UpgradeSpec) -> Result<(), StepError> {
        let change = if upgrade_spec.plan.downgrades_kubernetes() {
            rollback::rollback_control_plane
        } else {
            kubeadm::upgrade
        };
        self.with_node_lock(|| {
            // Skip the disk space check in a rollback: it copies nothing, and must work on a node whose disk is full.
            if !upgrade_spec.plan.downgrades_kubernetes() {
                kubeadm::check_disk_space(self.host, self.spec)?;
            }
            traffic::with_traffic_shifted(self.host, self.spec, || {
                change(self.host, self.spec, self.facts, &upgrade_spec.plan)
            })
        })
    }

    /// Reboots this node into the target image of the upgrade or rollback.
    fn boot(&self, upgrade_spec: &UpgradeSpec) -> Result<(), StepError> {
        let plan = &upgrade_spec.plan;
        self.with_node_lock(|| {
            if plan.changes_kubernetes() && self.spec.kubernetes().is_some() {
                fallback::save(self.host)?;
            }
            // Control plane nodes have already run kubeadm in `Task::Kubeadm`.
            if plan.changes_kubernetes() && matches!(self.spec.role, Role::Worker(_)) {
                kubeadm::upgrade(self.host, self.spec, self.facts, plan)?;
            }
            if plan.is_rollback {
                self.slot(&["back", &plan.image])?
            } else {
                self.slot(&["arm"])?
            }
            // Write the boot marker file after selecting the slot. In the reverse order, a power cut between the two
            // steps would look like an automatic rollback.
            let path = Path::new(UPGRADE_BOOTED);
            self.host
                .write(path, boot_marker(upgrade_spec).as_bytes(), 0o644)
                .map_err(|error| StepError::file("write", path, &error))?;
            log::info!("rebooting into image {}", plan.image);
            // Move traffic away first, while this node's services still respond.
            traffic::leave(self.host, self.spec);
            if self.spec.kubernetes().is_some() {
                // Stop the control plane in order: the API server exits at once if etcd is still up, but otherwise
                // takes up to 90 seconds. The reboot kills anything that fails to stop here.
                let stopped = self.host.run(&systemd::command(Action::Stop, unit::KUBELET));
                let stopped = stopped.map_err(StepError::from).and_then(|_| stop_control_plane(self.host));
                if let Err(error) = stopped {
                    log::warn!("{error}");
                }
            }
            self.host.run(&systemd::reboot())?;
            Ok(())
        })
    }
}

/// Returns the text that is written to [`UPGRADE_BOOTED`] before an upgrade reboot: the plan ID and the attempt number.
///
/// If the file contains this text while the node is running the previous image, the node was rolled back automatically.
fn boot_marker(upgrade_spec: &UpgradeSpec) -> String {
    format!("{} {}\n", upgrade_spec.plan.id, upgrade_spec.attempt)
}
