//! Restarts a service, and reconfigures, reboots, shuts down or resets this node.

use std::time::Duration;

use super::Run;
use crate::api::comparison;
use crate::reset::{self, Reset};
use crate::rollout::node::stop_for_reboot;
use crate::rollout::state::upgrade_state;
use crate::system::config::trial;
use crate::system::health::units;
use crate::system::kubeadm_files::COMPONENTS;
use crate::system::status_record;
use crate::system::systemd::{self, Action};
use crate::system::{interrupt, quorum, static_pods};
use host::api::etcd::Etcd;
use host::error::StepError;
use host::retry::{Attempt, RetryPolicy, wait};
use host::{Command, exists};
use model::config::change::Outage;
use model::config::trial::Trial;
use model::config::{CompareRequest, Scope};
use model::paths::{ETCD_MEMBER, ROLE_FILE, unit};
use model::role::components::Component;
use model::role::{NodeSpec, Role};
use model::upgrade::{DesiredState, Phase};

/// Longer than the kubelet's maximum restart backoff of five minutes.
const RESTART_TIMEOUT_SECS: u64 = 360;
const STOP_GRACE_PERIOD: Duration = Duration::from_secs(10);

impl Run<'_> {
    /// Fails if stopping this node's etcd member would break quorum, or if an upgrade may stop another node meanwhile.
    fn check_can_stop(&self) -> Result<(), StepError> {
        self.check_no_upgrade()?;
        if exists(self.host, ETCD_MEMBER)? { quorum::check_can_stop(self.host, self.spec()?) } else { Ok(()) }
    }

    pub(super) fn check_no_upgrade(&self) -> Result<(), StepError> {
        if self.spec().is_ok_and(|spec| {
            upgrade_state(self.host, spec).is_some_and(|it| {
                it.phase == Phase::Running && it.upgrade_spec.desired_state != DesiredState::Pause
            })
        }) {
            return Err(StepError::permanent(
                "an upgrade or another rollout is in progress",
                "run `kindling rollout pause` first, or add --force",
            ));
        }
        Ok(())
    }

    pub(super) fn apply(&self, revision: &str, timeout_secs: u32, force: bool) -> Result<(), StepError> {
        let staged = trial::staged(self.host, revision)?;
        let scope = Scope { direct: true, ..Scope::default() };
        match comparison::request(self.host, &CompareRequest { config: staged.config, scope })?.outage {
            _ if force => {}
            Outage::Etcd => self.check_can_stop()?,
            _ => self.check_no_upgrade()?,
        }
        self.change("try the staged configuration", || {
            trial::open(self.host, &Trial::new(revision, 1, timeout_secs.into()))?;
            self.finally.set(Some(Box::new(trial::start)));
            Ok(())
        })
    }

    pub(super) fn restart(&self, service: &str, force: bool) -> Result<(), StepError> {
        let is_etcd = service == Component::Etcd.name();
        let is_static_pod = COMPONENTS.contains(&service)
            && self.spec()?.control_plane().is_some()
            && (!is_etcd || self.spec()?.has_etcd());
        let unit = format!("{service}.service");
        let is_disabled = !is_static_pod && !systemd::is_enabled(self.host, &unit);
        // Until a node has joined, the agent decides when a unit may start. A load balancer joins nothing.
        let has_joined =
            || status_record::load(self.host).is_ok_and(|it| it.is_some_and(|it| it.has_joined()));
        let is_required = |spec: &NodeSpec| {
            units::required(spec).contains(&unit.as_str())
                && (matches!(spec.role, Role::LoadBalancer(_)) || has_joined())
        };
        if is_disabled && !self.spec().is_ok_and(is_required) {
            return Err(StepError::permanent(
                format!("this node does not run {service}"),
                "choose a service from `kindling node services NODE`",
            ));
        }
        // Docker stops its containers when it restarts.
        if !force && (is_etcd || unit == unit::DOCKER) {
            self.check_can_stop()?;
        }
        self.change(&format!("restart {service}"), || {
            let etcd = is_etcd.then(|| Etcd::of_member(self.host, self.spec()?)).transpose()?;
            let has_quorum = || {
                etcd.as_ref()
                    .zip(self.spec().ok())
                    .is_some_and(|(etcd, spec)| etcd.answers(spec.address()).is_ok())
            };
            let had_quorum = has_quorum();
            if is_disabled {
                self.host.run(&Command::new("systemctl", ["unmask", &unit]))?;
                self.host.run(&systemd::command(Action::Enable, &unit))?;
            }
            if is_static_pod {
                static_pods::stop_component(self.host, service, STOP_GRACE_PERIOD)?;
                self.wait_until("the kubelet has not started the container yet", || {
                    static_pods::containers(self.host, service).is_ok_and(|it| !it.is_empty())
                })?;
            } else if is_etcd || unit == unit::AGENT {
                // These two units finish starting only when the cluster is available.
                self.host.run(
                    &systemd::command(Action::Stop, &unit).timeout(Duration::from_secs(RESTART_TIMEOUT_SECS)),
                )?;
                self.host.run(&systemd::command(Action::QueueStart, &unit))?;
            } else {
                self.host.run(
                    &systemd::command(Action::Restart, &unit)
                        .timeout(Duration::from_secs(RESTART_TIMEOUT_SECS)),
                )?;
            }
            self.wait_until("the etcd member has no quorum yet", || !had_quorum || has_quorum())?;
            self.announce("ServiceRestarted", &format!("restarted {service}"));
            Ok(())
        })
    }

    fn wait_until(&self, reason: &str, is_ready: impl Fn() -> bool) -> Result<(), StepError> {
        let attempt = || if is_ready() { Attempt::Ready(()) } else { Attempt::not_yet(reason) };
        wait(
            self.host,
            RetryPolicy::seconds(RESTART_TIMEOUT_SECS),
            &mut self.progress(),
            attempt,
            "run `kindling node status NODE`",
        )
    }

    pub(super) fn power(
        &self,
        action: &str,
        reason: &str,
        command: Command,
        force: bool,
    ) -> Result<(), StepError> {
        if !force {
            self.check_can_stop()?;
        }
        self.change(action, || {
            self.interrupt_others(true)?;
            let lock = interrupt::take_lock(self.host, "node reboot", &mut self.progress())?;
            // Another member may have stopped during the wait for the lock.
            if !force && let Err(error) = self.check_can_stop() {
                drop(lock);
                self.host.run(&systemd::command(Action::QueueStart, unit::AGENT))?;
                return Err(error);
            }
            self.announce(reason, &format!("stopping the services to {action}"));
            if let Ok(spec) = self.spec {
                stop_for_reboot(self.host, spec);
                // The quorum check of the next node must not count this member.
                if spec.etcd().is_some()
                    && let Err(error) = self.host.run(&systemd::command(Action::Stop, unit::ETCD))
                {
                    log::warn!("{error}");
                }
            }
            // Keep the lock until this process exits, so that nothing starts the services again.
            std::mem::forget(lock);
            self.run_finally(command);
            Ok(())
        })
    }

    pub(super) fn reset(&self, force: bool) -> Result<(), StepError> {
        if !exists(self.host, ROLE_FILE)? {
            (self.report)("the node has already been reset");
            return Ok(());
        }
        let (host, spec) = (self.host, self.spec()?);
        if !force {
            self.check_no_upgrade()?;
        }
        // A worker may not drain or delete its own Node. The workstation has a control plane node do both.
        let force = force || matches!(spec.role, Role::Worker(_));
        let reset = Reset { force, kubeconfig: None, role_file: ROLE_FILE.into() };
        if !force {
            reset.check(spec, host)?;
        }
        if self.dry_run {
            (self.report)(&reset::describe(spec, host, force)?);
            return Ok(());
        }
        self.announce("Resetting", "resetting the node");
        self.interrupt_others(true)?;
        // Between two retries the agent holds no lock, but its next run would undo the reset.
        host.run(&systemd::command(Action::Stop, unit::AGENT))?;
        let _lock = interrupt::take_lock(host, "reset", &mut self.progress())?;
        reset.run(spec, host, &mut self.progress())
    }
}
