//! The files to write and the services to restart for a configuration change, or for its reversal.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::outdated::{Content, Effect, Outdated};
use crate::bootstrap::steps::files::RESTART_TIMEOUT;
use crate::system::kubeadm_files::COMPONENTS;
use crate::system::systemd::{self, Action};
use crate::system::{files, static_pods};
use host::error::StepError;
use host::{Command, Host};
use model::config::change::{Class, Outage};
use model::config::network::NodeNetwork;
use model::file_spec::FileSpec;
use model::paths::{KUBELET_CONFIG, LOCALTIME, unit};
use model::role::NodeSpec;
use model::role::components::Component;

/// Long enough for requests in flight. The API server would otherwise wait a minute for its watches.
const STOP_GRACE_PERIOD: Duration = Duration::from_secs(5);
/// The kubelet exits if these checkpoints were written under another policy or with other reserved resources.
const POLICY_CHECKPOINTS: [&str; 2] = ["cpu_manager_state", "memory_manager_state"];

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transition {
    /// `None` removes the file.
    pub files: BTreeMap<PathBuf, Option<Content>>,
    /// The symbolic links to create, with their targets. A revert keeps them, and removes only the targets.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub links: BTreeMap<String, String>,
    /// The new target of /etc/localtime.
    pub timezone: Option<String>,
    pub resolver: Option<Resolver>,
    pub units: Vec<(String, UnitAction)>,
    /// The static pods to restart.
    pub components: BTreeSet<String>,
    pub restarts_kubelet: bool,
    pub resets_checkpoints: bool,
    /// A reboot replaces all restarts.
    pub reboot: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum UnitAction {
    Reload,
    Restart,
    Enable,
    Disable,
}

/// DNS settings for `resolvectl`. Reloading systemd-networkd instead would reconfigure the interface.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resolver {
    interface: String,
    dns: Vec<String>,
    search: Vec<String>,
}

impl Resolver {
    pub fn of(interface: &str, network: &NodeNetwork) -> Self {
        Self { interface: interface.into(), dns: network.dns.clone(), search: network.search.clone() }
    }

    fn commands(&self) -> [Command; 2] {
        // The list replaces the routing domain from the image's `network-drop-ins` too.
        let domains = [self.search.clone(), vec!["~local".to_owned()]].concat();
        [("dns", &self.dns), ("domain", &domains)].map(|(verb, list)| {
            // An empty argument clears the list.
            let values = list.iter().map(String::as_str).chain(list.is_empty().then_some(""));
            Command::new("resolvectl", [verb, &self.interface].into_iter().chain(values))
        })
    }
}

impl Transition {
    pub(super) fn add(&mut self, file: Outdated) {
        self.files.insert(file.path, file.content);
        let mut add_unit = |unit: &str, action| {
            if self.units.iter().all(|(name, _)| name != unit) {
                self.units.push((unit.into(), action));
            }
        };
        match file.effect {
            Effect::None | Effect::Reboot => {}
            Effect::Reload(unit) => add_unit(unit, UnitAction::Reload),
            Effect::Restart(unit) => add_unit(unit, UnitAction::Restart),
            Effect::Kubelet(class) => {
                self.restarts_kubelet = true;
                self.resets_checkpoints |= class >= Class::Drain;
            }
            Effect::Component(name) => {
                self.restarts_kubelet = true;
                self.components.insert(name.into());
                // The API server uses only the local member, so its clients must move before that member stops.
                self.components
                    .extend((name == Component::Etcd.name()).then(|| Component::ApiServer.name().into()));
            }
        }
    }

    /// Returns the transition that restores the node's present state. `network` is its present network settings.
    pub fn inverse(&self, host: &dyn Host, network: &NodeNetwork) -> Result<Self, StepError> {
        let mut inverse = self.clone();
        for (path, content) in &mut inverse.files {
            *content = Content::read(host, path)?;
        }
        inverse.timezone = self.timezone.as_ref().map(|_| Self::current_timezone(host));
        inverse.resolver = self.resolver.as_ref().map(|it| Resolver::of(&it.interface, network));
        for (_, action) in &mut inverse.units {
            *action = match *action {
                UnitAction::Enable => UnitAction::Disable,
                UnitAction::Disable => UnitAction::Enable,
                same => same,
            };
        }
        // HAProxy and nginx use the same port.
        inverse.units.sort_by_key(|(_, action)| *action != UnitAction::Disable);
        Ok(inverse)
    }

    /// Returns the target of /etc/localtime. Without that link, the time zone is UTC.
    pub fn current_timezone(host: &dyn Host) -> String {
        let link = host.run(&Command::query("readlink", [LOCALTIME]));
        link.map_or_else(|_| "/usr/share/zoneinfo/UTC".into(), |output| output.stdout.trim().into())
    }

    pub fn changes_unit(&self, unit: &str) -> bool {
        self.units.iter().any(|(name, _)| name == unit)
    }

    pub fn outage(&self, spec: &NodeSpec) -> Outage {
        let stops = |component: Component| self.reboot || self.components.contains(component.name());
        if spec.has_etcd() && (stops(Component::Etcd) || self.changes_unit(unit::ETCD)) {
            Outage::Etcd
        } else if spec.control_plane().is_some() && stops(Component::ApiServer) {
            Outage::ApiServer
        } else {
            Outage::None
        }
    }

    pub fn describe(&self) -> Vec<String> {
        if self.reboot {
            return Vec::new();
        }
        let verb = |action: &UnitAction| format!("{action:?}").to_lowercase();
        let units = self
            .units
            .iter()
            .map(|(unit, action)| format!("{} {}", verb(action), unit.trim_end_matches(".service")));
        let others =
            self.components.iter().map(String::as_str).chain(self.restarts_kubelet.then_some("kubelet"));
        units.chain(others.map(|name| format!("restart {name}"))).collect()
    }

    /// Stops the kubelet before the static pods. It then starts them from the new manifests, without restart backoff.
    pub fn stop_services(&self, host: &dyn Host) -> Result<(), StepError> {
        if self.restarts_kubelet {
            host.run(&systemd::command(Action::Stop, unit::KUBELET))?;
        }
        let mut names = COMPONENTS.into_iter().rev().filter(|name| self.components.contains(*name));
        names.try_for_each(|name| static_pods::stop_component(host, name, STOP_GRACE_PERIOD))
    }

    pub fn write_files(&self, host: &dyn Host) -> Result<(), StepError> {
        for (path, content) in &self.files {
            match content {
                Some(Content { text, mode }) => {
                    files::write(host, &FileSpec { mode: *mode, ..FileSpec::secret(path, text.expose()) })
                        .map(drop)?
                }
                None => files::remove(host, path)?,
            }
        }
        for name in POLICY_CHECKPOINTS.into_iter().filter(|_| self.resets_checkpoints) {
            files::remove(host, Path::new(KUBELET_CONFIG).with_file_name(name))?;
        }
        let links = self.links.iter().map(|(link, target)| (link.as_str(), target));
        for (link, target) in links.chain(self.timezone.iter().map(|target| (LOCALTIME, target))) {
            host.run(&Command::new("ln", ["-sfn", target, link]))?;
            host.sync();
        }
        Ok(())
    }

    /// Makes the services use the new files. Continues after an error, and returns the first error.
    ///
    /// After a boot, the services have read the files, and only the set of enabled units remains to be changed.
    pub fn start_services(&self, host: &dyn Host, has_booted: bool) -> Result<(), StepError> {
        let mut commands =
            Vec::from_iter(self.resolver.iter().filter(|_| !has_booted).flat_map(Resolver::commands));
        for (unit, action) in &self.units {
            let actions: &[Action] = match action {
                UnitAction::Disable => &[Action::DisableAndStop],
                UnitAction::Enable => &[Action::Enable, Action::Restart],
                _ if has_booted => &[],
                UnitAction::Reload if systemd::is_active(host, unit) => &[Action::Reload],
                // etcd finishes starting only when it has quorum.
                _ if unit == unit::ETCD => &[Action::Stop, Action::QueueRestart],
                _ => &[Action::Restart],
            };
            commands.extend(actions.iter().map(|action| systemd::command(*action, unit)));
        }
        commands.extend(
            (self.restarts_kubelet && !has_booted).then(|| systemd::command(Action::Restart, unit::KUBELET)),
        );
        let results =
            Vec::from_iter(commands.into_iter().map(|command| host.run(&command.timeout(RESTART_TIMEOUT))));
        if self.units.iter().any(|(_, action)| matches!(action, UnitAction::Enable | UnitAction::Disable)) {
            host.sync();
        }
        Ok(results.into_iter().try_for_each(|result| result.map(drop))?)
    }
}
