//! Compares this node with a configuration, and plans the transition to it. Nothing outside /run is written.

use serde_json::json;

use super::key_change;
use super::outdated::{Content, Outdated};
use super::transition::{Resolver, Transition, UnitAction};
use super::{component_files, host_files, kubernetes_files};
use crate::bootstrap::plan::plan;
use crate::bootstrap::preflight;
use crate::bootstrap::steps::Step;
use crate::bootstrap::steps::kernel::proc_path;
use crate::bootstrap::steps::preflight::Severity;
use crate::system::config::cluster_objects::ClusterObjects;
use crate::system::config::{current_role, network, read_role, rejected, spec_of};
use crate::system::facts::Facts;
use crate::system::kubeadm::environment;
use crate::system::ledger::store;
use crate::system::{data_disks, encryption, status_record, systemd};
use host::api::admin_client::AdminClient;
use host::error::StepError;
use host::{Command, Host, exists, read_text};
use model::config::change::{Change, Class, Comparison, Difference};
use model::config::keys::{self, Settings};
use model::config::passes::Pass;
use model::config::{NodeConfig, Scope, rules};
use model::identity::fingerprint;
use model::ledger::Ledger;
use model::paths::{ACCEPTED_ROLE_FILE, API_SERVER_MANIFEST, LOCALTIME, ROLE_FILE, unit};
use model::role::types::KubernetesVersion;
use model::role::{NodeSpec, RoleFile};
use model::status::step_id;
use model::text::input::Source;

const ZONES: &str = "/usr/share/zoneinfo";

pub struct Planned {
    pub comparison: Comparison,
    /// Empty if a change is not possible.
    pub transition: Transition,
}

/// The current or the wanted configuration.
struct Side {
    settings: Settings,
    spec: NodeSpec,
    steps: Vec<Step>,
}

struct Planner<'a> {
    host: &'a dyn Host,
    facts: &'a Facts,
    current: Side,
    wanted: Side,
    comparison: Comparison,
    transition: Transition,
}

pub fn compare(
    host: &dyn Host,
    facts: &Facts,
    config: &NodeConfig,
    scope: Scope,
) -> Result<Planned, StepError> {
    let (current, has_foreign_keys) = current_settings(host, facts)?;
    let mut comparison = Comparison { joined: has_joined(host)?, ..Comparison::default() };
    if let Some(request) = &config.keys {
        let (comparison, transition) =
            key_change::plan(host, facts, config, request, current.role.kubernetes, comparison)?;
        return Ok(Planned { comparison, transition });
    }
    let ledger =
        &if current.role.control_plane.is_some() { store::load(host)?.ledger } else { Ledger::default() };
    let mut wanted = wanted_settings(&current.role, ledger, config, scope, &mut comparison)?;
    // A node's version follows its image. Only the cluster's version must match the file.
    let version = wanted.role.kubernetes;
    if comparison.joined {
        wanted.role.kubernetes = current.role.kubernetes;
    }
    if has_foreign_keys && wanted.role.setup.encryption.file().is_some() {
        return Err(StepError::permanent(
            "the API server uses your own encryption configuration, so `encrypt_secrets` would make the Secrets unreadable",
            "set encrypt_secrets = false in [security], and keep `encryption-provider-config` in [api_server_args]",
        ));
    }
    let [old, new] = [&current, &wanted].map(|it| &it.role.setup.encryption);
    if let Some(remedy) = rules::stale_keys(old, new, ledger).filter(|_| old.file() != new.file()) {
        let difference = Difference::Value { from: json!(old.write_key()), to: json!(new.write_key()) };
        let change = Change {
            key: "encryption.write_key".into(),
            class: Class::NotPossible,
            difference,
            note: Some(remedy.into()),
        };
        let comparison = Comparison {
            class: change.class,
            changes: vec![change],
            passes: Default::default(),
            ..comparison
        };
        return Ok(Planned { comparison, transition: Transition::default() });
    }
    plan_change(
        host,
        facts,
        current,
        wanted,
        comparison,
        Target { direct: scope.direct, cluster_version: scope.cluster_objects.then_some(version) },
    )
}

#[derive(Default, Clone, Copy)]
pub(super) struct Target {
    direct: bool,
    /// The cluster file's Kubernetes version, if the cluster-wide objects must be compared too.
    cluster_version: Option<KubernetesVersion>,
}

/// Returns the settings that are in effect, and whether the API server uses the operator's own encryption configuration.
pub(super) fn current_settings(host: &dyn Host, facts: &Facts) -> Result<(Settings, bool), StepError> {
    let (mut role, mut has_foreign_keys) = (current_role(host)?, false);
    // A seed may specify another patch version than the node runs.
    let mut running = facts.kubeadm.filter(|_| role.role.runs_kubelet());
    if role.control_plane.is_some()
        && let Some(manifest) = read_text(host, API_SERVER_MANIFEST)?
    {
        let keys = encryption::in_use(host, &role.setup.encryption)?;
        (has_foreign_keys, role.setup.encryption) = (keys.is_none(), keys.unwrap_or_default());
        let tag =
            manifest.split_once("/kube-apiserver:").and_then(|(_, rest)| rest.split(['"', '\n']).next());
        running = tag.and_then(|tag| tag.trim().parse().ok());
    }
    role.kubernetes =
        running.filter(|it| facts.joined && it.minor == role.kubernetes.minor).unwrap_or(role.kubernetes);
    Ok((Settings { network: network::current(host, role.network.address)?, role }, has_foreign_keys))
}

/// Lists what the node itself would lose.
fn removals(current: &RoleFile, wanted: &RoleFile) -> Vec<String> {
    let disks =
        current.host.disks.iter().filter(|old| wanted.host.disks.iter().all(|it| it.mount != old.mount));
    let files =
        current.setup.files.iter().filter(|old| wanted.setup.files.iter().all(|it| it.name != old.name));
    let mounts =
        disks.map(|it| format!("mount {} on {}; its data stays on the disk", it.mount, current.name));
    mounts.chain(files.map(|it| format!("file {} on the control plane nodes", it.path()))).collect()
}

/// Completes `comparison` with the changes from `current` to `wanted`.
pub(super) fn plan_change(
    host: &dyn Host,
    facts: &Facts,
    current: Settings,
    wanted: Settings,
    mut comparison: Comparison,
    target: Target,
) -> Result<Planned, StepError> {
    comparison.changes = keys::compare(&current, &wanted, target.direct);
    comparison.removals = removals(&current.role, &wanted.role);
    comparison.class = highest(&comparison.changes);
    if comparison.class == Class::NotPossible {
        return Ok(Planned { comparison, transition: Transition::default() });
    }
    let side = |settings: Settings| {
        spec_of(host, &settings.role, facts.emulated).map(|spec| Side {
            steps: plan(&spec, facts),
            spec,
            settings,
        })
    };
    let (current, wanted) = (side(current)?, side(wanted)?);
    let mut planner = Planner { host, facts, current, wanted, comparison, transition: Transition::default() };
    planner.check_requirements()?;
    planner.plan_role_file()?;
    planner.plan_network()?;
    // Before the join, the agent's next run configures everything else.
    if planner.comparison.joined {
        planner.plan_timezone()?;
        planner.plan_units()?;
        planner.plan_files()?;
    }
    if let Some((role, version)) = planner.wanted.spec.control_plane().zip(target.cluster_version) {
        let spec = &planner.wanted.spec;
        let (client, env) =
            (&AdminClient::own_first(host, spec, role)?, &environment(spec, &role.kubernetes, facts));
        let objects = ClusterObjects { client, spec, role, env };
        planner.comparison.cluster =
            objects.compare_version(version)?.into_iter().chain(objects.compare()?).collect();
        planner.comparison.removals.extend(objects.removals()?);
        planner.comparison.cluster.extend(planner.unconfirmed()?);
    }
    let Planner { mut comparison, mut transition, current, .. } = planner;
    comparison.class = comparison.class.max(highest(&comparison.changes));
    transition.reboot = comparison.class == Class::Reboot;
    (comparison.outage, comparison.actions) = (transition.outage(&current.spec), transition.describe());
    comparison.concurrent = comparison.only_stores_data();
    Ok(Planned { comparison, transition })
}

fn highest(changes: &[Change]) -> Class {
    changes.iter().map(|change| change.class).max().unwrap_or_default()
}

/// A load balancer has no join step, and counts as joined once it has been ready.
fn has_joined(host: &dyn Host) -> Result<bool, StepError> {
    let status = status_record::load(host)?;
    Ok(status.is_some_and(|it| {
        it.has_joined() || it.steps.iter().any(|step| step.id == step_id::READY && step.completed)
    }))
}

fn wanted_settings(
    current: &RoleFile,
    ledger: &Ledger,
    config: &NodeConfig,
    scope: Scope,
    comparison: &mut Comparison,
) -> Result<Settings, StepError> {
    let (role, _) = RoleFile::parse(Source::new("role file", config.role.expose())).map_err(rejected)?;
    if fingerprint(&role.pki.ca).is_none_or(|ca| !current.pki.fingerprints().contains(&ca)) {
        return Err(StepError::permanent(
            "the configuration belongs to another cluster",
            "pass this cluster's secrets file with --secrets. After a key rotation, get that file from the operator who ran it",
        ));
    }
    if !config.network.is_valid() {
        return Err(StepError::permanent("the network settings are invalid", "run `kindling check`"));
    }
    let mut role = role.with_credentials_of(current);
    if scope.without_secrets {
        role = role.with_passwords_of(current);
    }
    // Recording these now would hide from the next rollout what it must change in the cluster.
    let of_cluster = |file: &RoleFile| {
        (file.node.labels.clone(), file.node.taints.clone(), file.images.addons.clone(), file.flannel)
    };
    if scope.direct
        && comparison.joined
        && role.role.runs_kubelet()
        && of_cluster(&role) != of_cluster(current)
    {
        (role.node.labels, role.node.taints, role.images.addons, role.flannel) = of_cluster(current);
        comparison.notes.push("--direct leaves out the changes to `labels`, `taints`, `addons` and [flannel], which need the Kubernetes API".into());
    }
    // A worker that is missing from the file keeps its entry in /etc/hosts, and must keep getting serving certificates.
    if !role.setup.kubelets.is_empty() {
        for (name, addresses) in
            current.setup.kubelets.iter().filter(|(name, _)| role.hosts.contains_key(name))
        {
            role.setup.kubelets.entry(name.clone()).or_insert(*addresses);
        }
    }
    let (old, new) = (&current.setup.encryption, &mut role.setup.encryption);
    *new = ledger.without_retired(new.clone(), old);
    if scope.direct && old.also_reading(new).file() != new.file() {
        *new = old.also_reading(new);
        comparison.notes.push(
            "--direct only adds encryption keys for reading. A rollout activates or removes them".into(),
        );
    }
    comparison.passes = Pass::needed(current, &role);
    config.pass.into_iter().for_each(|pass| pass.limit(current, &mut role));
    let role = role.with_lowest_version();
    Ok(Settings { role, network: config.network.clone() })
}

impl Planner<'_> {
    /// Refuses settings with which the agent would fail at the next boot.
    fn check_requirements(&self) -> Result<(), StepError> {
        let [before, after] =
            [&self.current, &self.wanted].map(|side| preflight::check(&side.spec, self.facts));
        let new = after.into_iter().filter(|it| it.weight == Severity::Permanent && !before.contains(it));
        let mut problems: Vec<String> = new.map(|finding| finding.message).collect();
        let [old, new] = [&self.current, &self.wanted].map(|side| &side.settings.network);
        if let Some(mac) = new.mac.as_ref().filter(|_| new.mac != old.mac)
            && !self.facts.interfaces.iter().filter_map(|it| it.mac).any(|it| it.to_string() == *mac)
        {
            problems.push(format!("`mac`: the node has no interface with the MAC address {mac}"));
        }
        // `ip` also accepts an interface's alternative names.
        if let Some(name) = new.interface.as_ref().filter(|_| new.interface != old.interface)
            && self.host.run(&Command::query("ip", ["link", "show", "dev", name])).is_err()
        {
            problems.push(format!("`network.interface`: the node has no interface named {name}"));
        }
        if let Some(zone) = &self.wanted.spec.network.time.timezone
            && !exists(self.host, format!("{ZONES}/{zone}"))?
        {
            problems.push(format!("`network.timezone`: the image has no time zone {zone}"));
        }
        problems.extend(self.unmet_host_requirements());
        if problems.is_empty() {
            Ok(())
        } else {
            Err(StepError::permanent(problems.join("; "), "correct the cluster file"))
        }
    }

    /// Finds the mistakes that would otherwise cost a reboot and a revert.
    fn unmet_host_requirements(&self) -> Vec<String> {
        let (host, [old, new]) =
            (self.host, [&self.current, &self.wanted].map(|side| &side.settings.role.host));
        let disks = new.disks.iter().filter(|disk| !old.disks.contains(disk));
        let mut problems = Vec::from_iter(
            disks.filter_map(|disk| data_disks::check_attached(host, disk).err()).map(|error| error.cause),
        );
        // A new module may add sysctls.
        if new.kernel_modules.is_subset(&old.kernel_modules) {
            let unknown = new
                .sysctls
                .keys()
                .filter(|key| !old.sysctls.contains_key(*key) && !host::may_exist(host, proc_path(key)));
            problems.extend(unknown.map(|key| format!("`sysctls`: the kernel has no {key}")));
        }
        problems
    }

    /// Lists the cluster-wide settings that this node has, and that the applied generation lacks. After `--direct`, no
    /// node may differ from the file, but a node with a new disk would still adopt the previous values.
    fn unconfirmed(&self) -> Result<Option<Change>, StepError> {
        let ledger = store::load(self.host)?.ledger;
        let Some(applied) = &ledger.applied else { return Ok(None) };
        let wanted = &self.wanted.settings;
        let mut confirmed = wanted.clone();
        confirmed.role =
            confirmed.role.with_cluster_settings_of(&applied.role(&ledger.all_keys()).map_err(rejected)?);
        confirmed.network.dns.clone_from(&applied.config.network.dns);
        confirmed.network.search.clone_from(&applied.config.network.search);
        // A joining node takes the encryption keys from the cluster, and the list of kubelets depends on the node.
        let is_listed = |key: &String| {
            !key.starts_with("encryption.")
                && !key.starts_with("kubelets.")
                && self.comparison.changes.iter().all(|it| it.key != *key)
        };
        let keys = Vec::from_iter(
            keys::compare(&confirmed, wanted, false).into_iter().map(|it| it.key).filter(is_listed),
        );
        Ok((!keys.is_empty()).then(|| Change::drift("the applied generation", Class::Reload, keys)))
    }

    fn plan_role_file(&mut self) -> Result<(), StepError> {
        if read_role(self.host, ROLE_FILE)? != Some(current_role(self.host)?) {
            self.comparison.changes.push(Change::drift(ROLE_FILE, Class::Reload, Vec::new()));
        }
        let role = &self.wanted.settings.role;
        for (path, text) in
            [(ROLE_FILE, role.to_toml()), (ACCEPTED_ROLE_FILE, role.clone().scrub().to_toml())]
        {
            self.transition.files.insert(path.into(), Some(Content::new(text, 0o600)));
        }
        Ok(())
    }

    fn plan_network(&mut self) -> Result<(), StepError> {
        let [old, new] = [&self.current, &self.wanted]
            .map(|side| (&side.settings.network, side.spec.network.address, side.spec.network.address6));
        if old == new {
            return Ok(());
        }
        let files = &mut self.transition.files;
        files.extend(network::own_files(self.host)?.into_iter().map(|path| (path.into(), None)));
        files.extend(
            network::render(self.host, new.0, new.1, new.2)?
                .iter()
                .map(|file| (file.path.clone(), Some(file.into()))),
        );
        let interface = self.facts.interface_of(self.current.spec.address());
        self.transition.resolver = interface.map(|interface| Resolver::of(interface, new.0));
        Ok(())
    }

    fn plan_timezone(&mut self) -> Result<(), StepError> {
        let [old, new] = [&self.current, &self.wanted].map(|side| side.spec.network.time.timezone.as_deref());
        let Some(zone) = new.or(old.map(|_| "UTC")) else { return Ok(()) };
        if !Transition::current_timezone(self.host).ends_with(&format!("zoneinfo/{zone}")) {
            self.transition.timezone = Some(format!("{ZONES}/{zone}"));
            self.comparison
                .changes
                .extend((old == new).then(|| Change::drift(LOCALTIME, Class::Reload, Vec::new())));
        }
        Ok(())
    }

    /// Disables the services that the node no longer runs, and enables the new ones.
    fn plan_units(&mut self) -> Result<(), StepError> {
        let units = |side: &Side| {
            host_files::services(self.host, &side.steps)
                .map(|all| Vec::from_iter(all.iter().map(|it| it.unit)))
        };
        let (old, new) = (units(&self.current)?, units(&self.wanted)?);
        // Without `network.ntp`, chrony keeps running with the image's servers.
        for unit in old.iter().filter(|name| !new.contains(name) && **name != unit::CHRONY) {
            self.transition.units.push(((*unit).into(), UnitAction::Disable));
        }
        for unit in new.iter().filter(|unit| !systemd::is_enabled(self.host, unit)) {
            self.transition.units.push(((*unit).into(), UnitAction::Enable));
            let drift = || Change::drift(*unit, Class::Restart, vec!["enabled".into()]);
            self.comparison.changes.extend(old.contains(unit).then(drift));
        }
        Ok(())
    }

    fn outdated(&self, side: &Side, notes: &mut Vec<String>) -> Result<Vec<Outdated>, StepError> {
        let of_host = host_files::outdated(self.host, &side.steps)?;
        Ok([
            of_host,
            component_files::outdated(self.host, &side.spec)?,
            kubernetes_files::outdated(self.host, &side.spec, self.facts, notes)?,
        ]
        .concat())
    }

    /// Plans to replace each outdated file. A difference that the current settings do not explain is drift.
    fn plan_files(&mut self) -> Result<(), StepError> {
        let mut notes = Vec::new();
        let outdated = self.outdated(&self.wanted, &mut notes)?;
        let drifted = if outdated.is_empty() || self.current.spec == self.wanted.spec {
            outdated.clone()
        } else {
            self.outdated(&self.current, &mut Vec::new())?
        };
        self.comparison.notes.extend(notes);
        for file in outdated {
            if let Some(drift) = drifted.iter().find(|it| it.path == file.path) {
                let fields =
                    Vec::from_iter(file.fields.iter().filter(|field| drift.fields.contains(field)).cloned());
                if fields.is_empty() == file.fields.is_empty() {
                    self.comparison.changes.push(Change::drift(
                        file.path.to_string_lossy(),
                        drift.effect.class().min(file.effect.class()),
                        fields,
                    ));
                }
            }
            self.comparison.class = self.comparison.class.max(file.effect.class());
            self.transition.add(file);
        }
        self.comparison.changes.dedup();
        Ok(())
    }
}
