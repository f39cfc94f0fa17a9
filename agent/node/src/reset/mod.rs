//! Removes this node from its cluster and deletes the files that Kindling wrote on it (`kindling reset`).
//!
//! The reset has three phases:
//!
//! 1. Remove the node from the cluster.
//! 2. Clean up the node. Keys and passwords are deleted before other files. If the OS image has a default version of a
//!    file, that version is restored.
//! 3. Remove the role file. A reset needs this file, so removing it last allows an interrupted reset to be repeated.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::system::config::network;
use crate::system::files::remove;
use crate::system::leftovers::Leftover;
use crate::system::snapshots::take::Snapshotter;
use crate::system::systemd::{self, Action};
use crate::system::{control_planes, kubeadm, runtime, seed_copies};
use host::api::admin_client::AdminClient;
use host::api::connection::Connection;
use host::api::drain;
use host::api::etcd::{Etcd, Member, member_at};
use host::api::read::Reader;
use host::api::volumes::{self, Stranded};
use host::api::write::Writer;
use host::api::{control_planes as endpoints, lease};
use host::error::StepError;
use host::retry::{RetryPolicy, wait};
use host::{Command, Host, exists, read_text};
use model::cri_socket::socket;
use model::paths::{
    ETCD_MANIFEST, ETCD_MEMBER, FACTORY, KUBELET_CONF, REPLACED, Removal, SECRETS, SNAPSHOTS, unit,
};
use model::pki::Pair;
use model::render::is_written_by_us;
use model::role::{NodeSpec, Role};

/// The services that the OS image runs by default, even without a role file. Kindling reconfigures or stops these
/// services when it sets up a node, so a reset restarts them with their default configuration.
const IMAGE_SERVICES: [&str; 2] = [unit::CONTAINERD, unit::CHRONY];
const DRAIN_TIMEOUT: Duration = Duration::from_secs(180);
const CLUSTER_REMEDY: &str =
    "fix the cause and repeat the reset. If the cluster no longer exists, use --force";

#[derive(Debug, Clone)]
pub struct Reset {
    /// Reset this node locally, without contacting the cluster. Set this option if the cluster no longer exists, or if
    /// this node's Node object and etcd member have already been removed.
    pub force: bool,
    /// The path of an admin kubeconfig. Required on a worker, because the kubelet's credentials cannot delete the
    /// worker's Node object.
    pub kubeconfig: Option<PathBuf>,
    pub role_file: PathBuf,
}

/// One step of a reset. `kindling reset --dry-run` prints the same list of steps that a real reset runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Part {
    Drain,
    /// Removes this node from the list of API servers that the load balancers read.
    Withdraw,
    EtcdMember,
    /// Takes a final etcd snapshot, only in a reset with `--force`. Such a reset skips the etcd quorum check, so it may
    /// delete the data of the cluster's last etcd member.
    Snapshot,
    Node,
    Kubeadm,
    Services(Vec<&'static str>),
    Files(Vec<String>),
    /// Erases the secrets from cloud-init's cached copies of the seed (the node's user data).
    Seed,
    /// Restores the image's default version of these files.
    RestoreDefaults(Vec<&'static str>),
    /// Restarts containerd and chrony with the image's default configuration.
    Restart,
    RoleFile,
}

impl Part {
    fn title(&self, spec: &NodeSpec) -> String {
        let name = &spec.name;
        match self {
            Self::Drain => format!("drain node {name} (evict its pods)"),
            Self::Withdraw => "remove this node's API server from the load balancer backends".into(),
            Self::EtcdMember => {
                "remove this node's etcd member (requires quorum among the remaining members)".into()
            }
            Self::Snapshot => {
                format!(
                    "take a final etcd snapshot, if etcd is reachable (the reset does not delete the snapshots in {SNAPSHOTS} and {REPLACED})"
                )
            }
            Self::Node => format!("delete Node {name} from the cluster"),
            Self::Kubeadm => "stop the kubelet and all containers (kubeadm reset)".into(),
            Self::Services(units) => format!("stop and disable {}", units.join(", ")),
            Self::Files(paths) => format!("remove {}", paths.join(", ")),
            Self::Seed => "erase the secrets from cloud-init's copies of the seed".into(),
            Self::RestoreDefaults(paths) => {
                format!("restore the image's default version of {}", paths.join(", "))
            }
            Self::Restart => {
                format!("restart {} with the image's default configuration", IMAGE_SERVICES.join(" and "))
            }
            Self::RoleFile => "remove the role file, so that this node has no role at the next boot".into(),
        }
    }
}

/// Returns the steps of this node's reset, in execution order.
pub fn parts(spec: &NodeSpec, host: &dyn Host, force: bool) -> Result<Vec<Part>, StepError> {
    let mut parts = Vec::new();
    let takes_final_snapshot = force && exists(host, ETCD_MEMBER)?;
    if takes_final_snapshot {
        parts.push(Part::Snapshot);
    }
    let joined = exists(host, KUBELET_CONF)? || exists(host, ETCD_MANIFEST)?;
    if spec.kubernetes().is_some() {
        if joined && !force {
            parts.push(Part::Drain);
            if spec.control_plane().is_some() {
                parts.push(Part::Withdraw);
            }
            if exists(host, ETCD_MANIFEST)? {
                parts.push(Part::EtcdMember);
            }
            parts.push(Part::Node);
        }
        parts.push(Part::Kubeadm);
    }
    if spec.etcd().is_some() && !force && exists(host, ETCD_MEMBER)? {
        parts.push(Part::EtcdMember);
    }
    let units = units(spec);
    if !units.is_empty() {
        parts.push(Part::Services(units));
    }
    let Files { mut secret, restore_defaults, others } = files(spec, host)?;
    secret.retain(|path| !takes_final_snapshot || ![SNAPSHOTS, REPLACED].contains(&path.as_str()));
    parts.extend([Part::Files(secret), Part::Seed]);
    if !restore_defaults.is_empty() {
        parts.push(Part::RestoreDefaults(restore_defaults));
    }
    parts.extend([Part::Files(others), Part::Restart, Part::RoleFile]);
    Ok(parts)
}

/// Returns the systemd units that a reset stops and disables: the units that Kindling started for this node's role.
///
/// The kubelet is not included, because the `kubeadm reset` step stops it.
fn units(spec: &NodeSpec) -> Vec<&'static str> {
    let mut units = Vec::new();
    if spec.vrrp().is_some() {
        // Release the VIP before stopping the proxy that serves it.
        units.extend([unit::KEEPALIVED, unit::WATCHER]);
    }
    units.extend(spec.proxy().map(|_| unit::proxy(spec.endpoint.proxy)));
    units.extend(spec.etcd().map(|_| unit::ETCD));
    units.extend(spec.network.site.syslog.as_ref().map(|_| unit::SYSLOG));
    units.extend(spec.control_plane().filter(|role| role.setup.needs_controller()).map(|_| unit::CONTROLLER));
    if let Some(kubernetes) = spec.kubernetes() {
        units.extend(runtime::units(kubernetes.runtime));
    }
    units
}

/// The files that a reset removes or restores, grouped by how they are handled.
#[derive(Default)]
struct Files {
    /// Files that contain secrets. They are removed first.
    secret: Vec<String>,
    /// Files that are replaced with the image's default version.
    restore_defaults: Vec<&'static str>,
    others: Vec<String>,
}

fn files(spec: &NodeSpec, host: &dyn Host) -> Result<Files, StepError> {
    let mut all = Vec::new();
    if spec.kubernetes().is_some() {
        all.extend(Removal::KubernetesReset.paths());
    }
    if spec.etcd().is_some() {
        all.extend(Removal::EtcdReset.paths());
    }
    all.extend(Removal::Reset.paths());
    for path in Removal::ResetWhereThere.paths() {
        all.extend(exists(host, path)?.then_some(path));
    }
    for path in Removal::ResetWhereOurs.paths() {
        all.extend(read_text(host, path)?.is_some_and(|text| is_written_by_us(&text)).then_some(path));
    }
    let mut files = Files::default();
    for path in all {
        if exists(host, factory(path))? {
            files.restore_defaults.push(path);
        } else if SECRETS.contains(&path) {
            files.secret.push(path.to_owned());
        } else {
            files.others.push(path.to_owned());
        }
    }
    files.restore_defaults.sort_by_key(|path| !SECRETS.contains(path));
    files.others.extend(network::own_files(host)?);
    for directory in Removal::ResetOfRegistries.paths() {
        files.others.extend(registries(host, directory)?);
    }
    Ok(files)
}

/// Returns the container registry configuration files that Kindling wrote under `directory`, followed by the
/// directories that are empty once those files are deleted.
fn registries(host: &dyn Host, directory: &'static str) -> Result<Vec<String>, StepError> {
    let ours = Leftover::Registries(directory).found(host, &[])?;
    let directories: BTreeSet<&Path> = ours.iter().filter_map(|path| path.parent()).collect();
    let has_nothing_else = |directory: &&Path| {
        host.list(directory).is_ok_and(|names| names.iter().all(|name| ours.contains(&directory.join(name))))
    };
    let directories = directories.into_iter().filter(has_nothing_else);
    Ok(ours.iter().map(PathBuf::as_path).chain(directories).map(|path| path.display().to_string()).collect())
}

/// Returns the path at which the OS image stores its default version of the file `path`.
fn factory(path: &str) -> String {
    format!("{FACTORY}{path}")
}

/// Returns a numbered preview of the reset for the operator. Changes nothing.
pub fn describe(spec: &NodeSpec, host: &dyn Host, force: bool) -> Result<String, StepError> {
    let parts = parts(spec, host, force)?;
    let lines = parts.iter().enumerate().map(|(n, part)| format!("{:>3}. {}\n", n + 1, part.title(spec)));
    Ok(format!(
        "{} ({}) of cluster {} would be reset:\n{}",
        spec.name,
        spec.role_name(),
        spec.cluster,
        lines.collect::<String>()
    ))
}

impl Reset {
    /// Runs all steps of the reset. Calls `report` with a progress message for each step.
    pub fn run(
        &self,
        spec: &NodeSpec,
        host: &dyn Host,
        report: &mut dyn FnMut(&str),
    ) -> Result<(), StepError> {
        if !self.force {
            self.check(spec, host)?;
        }
        let parts = parts(spec, host, self.force)?;
        for (n, part) in parts.iter().enumerate() {
            report(&format!("[{}/{}] {}", n + 1, parts.len(), part.title(spec)));
            self.part(part, spec, host, report)?;
        }
        Ok(())
    }

    /// Runs the pre-checks for a reset without `--force`. Changes nothing.
    pub fn check(&self, spec: &NodeSpec, host: &dyn Host) -> Result<(), StepError> {
        if matches!(spec.role, Role::Worker(_)) && self.kubeconfig.is_none() && exists(host, KUBELET_CONF)? {
            return Err(kubeconfig_required());
        }
        match parts(spec, host, false)?.contains(&Part::EtcdMember) {
            true => check_quorum_without_self(spec, host).map(|_| ()),
            false => Ok(()),
        }
    }

    /// Fails if this node has the only copy of a volume, unless the operator `abandons` it. Returns the warnings for
    /// what is lost.
    ///
    /// A reset through the node API skips this, because the workstation has checked all selected nodes together.
    pub fn check_volumes(
        &self,
        spec: &NodeSpec,
        host: &dyn Host,
        abandons: bool,
    ) -> Result<Vec<String>, StepError> {
        if !parts(spec, host, self.force)?.contains(&Part::Drain) {
            return Ok(Vec::new());
        }
        let (client, name) = (self.client(spec, host)?, spec.name.as_str());
        match client.nodes().and_then(|live| volumes::stranded(&client, &live, &[name].into())) {
            Ok(stranded) => match volumes::refusal(&stranded, name).filter(|_| !abandons) {
                Some(cause) => Err(StepError::permanent(cause, volumes::REMEDY)),
                None => Ok(stranded.iter().map(Stranded::warning).collect()),
            },
            Err(error) if abandons => {
                Ok(vec![format!("warning: cannot list the abandoned volumes: {error}")])
            }
            Err(error) => Err(StepError::transient(
                format!("nothing was changed, because the volumes cannot be listed: {error}"),
                format!("{CLUSTER_REMEDY}. {}", volumes::UNLISTED_REMEDY),
            )),
        }
    }

    /// Returns an admin API client that uses the credentials from `--kubeconfig`.
    ///
    /// Without that flag, a control plane node uses its own admin credentials, and any other node gets an error.
    fn client<'a>(&self, spec: &NodeSpec, host: &'a dyn Host) -> Result<AdminClient<'a>, StepError> {
        let Some(path) = &self.kubeconfig else {
            return AdminClient::new(host, spec, spec.control_plane().ok_or_else(kubeconfig_required)?);
        };
        let Connection { servers, credentials } = Connection::read(host, path, &spec.ca).map_err(|error| {
            StepError::transient(
                format!("cannot use the kubeconfig {}: {error}", path.display()),
                "pass an admin kubeconfig that contains a client certificate or a token, such as the seeds/admin.conf that `kindling render` writes",
            )
        })?;
        Ok(AdminClient::with(host, servers, credentials))
    }

    /// Deletes this node's Node object. Retries a failed request for up to 60 seconds.
    ///
    /// The first requests can fail if this is a control plane node. The node's etcd member was just removed, so the
    /// local API server no longer works. The control plane endpoint may still route requests to that API server.
    fn delete_node(
        &self,
        spec: &NodeSpec,
        host: &dyn Host,
        report: &mut dyn FnMut(&str),
    ) -> Result<(), StepError> {
        let client = self.client(spec, host)?;
        let attempt = || client.delete_node(spec.name.as_str()).into();
        wait(host, RetryPolicy::seconds(60), report, attempt, CLUSTER_REMEDY)
    }

    fn reset_kubeadm(&self, spec: &NodeSpec, host: &dyn Host) -> Result<(), StepError> {
        let kubernetes = spec.kubernetes().expect("`kubeadm reset` should run only on a Kubernetes node");
        let socket = socket(kubernetes.runtime);
        // An earlier step removed the etcd member, or --force forbids contacting other nodes.
        let skip = "--skip-phases=remove-etcd-member";
        let reset = Command::new("kubeadm", ["reset", "--force", "--cri-socket", socket, skip])
            .timeout(Duration::from_secs(300));
        kubeadm::log_result(host, spec, "reset", &reset, host.run(&reset))?;
        host.run(&systemd::command(Action::DisableAndStop, unit::KUBELET))?;
        Ok(())
    }

    fn part(
        &self,
        part: &Part,
        spec: &NodeSpec,
        host: &dyn Host,
        report: &mut dyn FnMut(&str),
    ) -> Result<(), StepError> {
        let name = spec.name.as_str();
        match part {
            Part::Drain => {
                drain::before_removal(&self.client(spec, host)?, name, DRAIN_TIMEOUT, report, CLUSTER_REMEDY)
            }
            Part::Withdraw => withdraw(spec, host),
            Part::EtcdMember => remove_member(spec, host, report),
            Part::Snapshot => {
                match (Snapshotter { host, spec }).take() {
                    Ok(snapshot) => report(&snapshot.to_string()),
                    Err(error) => report(&format!("cannot take a final etcd snapshot: {error}")),
                }
                Ok(())
            }
            Part::Node => self.delete_node(spec, host, report),
            Part::Kubeadm => self.reset_kubeadm(spec, host),
            Part::Services(units) => {
                for unit in units {
                    host.run(
                        &systemd::command(Action::DisableAndStop, unit).timeout(Duration::from_secs(90)),
                    )?;
                }
                Ok(())
            }
            Part::Files(paths) => paths.iter().try_for_each(|path| remove(host, path)),
            Part::Seed => {
                if let Some(remark) = seed_copies::redact_seed_copies(host)? {
                    report(&remark);
                }
                Ok(())
            }
            Part::RestoreDefaults(paths) => paths.iter().try_for_each(|path| restore_defaults(host, path)),
            Part::Restart => restart_image_services(host),
            Part::RoleFile => remove(host, &self.role_file),
        }
    }
}

fn kubeconfig_required() -> StepError {
    StepError::permanent(
        "a worker's credentials do not allow it to drain and delete its own Node",
        "pass an admin kubeconfig with --kubeconfig FILE. Alternatively, run `kubectl drain` and `kubectl delete node` for this node from the workstation, then repeat the reset with --force",
    )
}

fn restore_defaults(host: &dyn Host, path: &str) -> Result<(), StepError> {
    let own = factory(path);
    let (own, path) = (Path::new(&own), Path::new(path));
    let failed = |error: &std::io::Error| StepError::file("read", own, error);
    let text = host.read(own).map_err(|error| failed(&error))?.unwrap_or_default();
    let mode = host.mode(own).map_err(|error| failed(&error))?.unwrap_or(0o644);
    host.write(path, &text, mode).map_err(|error| StepError::file("write", path, &error))
}

/// Enables containerd and chrony and queues their restart, without waiting for them to start.
///
/// Waiting would let a service that fails to start block the last step of the reset, which removes the role file.
fn restart_image_services(host: &dyn Host) -> Result<(), StepError> {
    for unit in IMAGE_SERVICES {
        // `systemctl enable` also makes systemd reload its unit files.
        host.run(&systemd::command(Action::Enable, unit))?;
        host.run(&systemd::command(Action::QueueRestart, unit))?;
    }
    Ok(())
}

fn withdraw(spec: &NodeSpec, host: &dyn Host) -> Result<(), StepError> {
    let Some(role) = spec.control_plane() else { return Ok(()) };
    let client = AdminClient::new(host, spec, role)?;
    endpoints::set(&client, &spec.name, None)
        .map_err(|error| StepError::transient(error.to_string(), CLUSTER_REMEDY))
}

fn etcd_ca(spec: &NodeSpec) -> Option<Pair> {
    match &spec.role {
        Role::ControlPlane(role) => Some(role.pki.etcd_authority()),
        Role::Etcd(role) => Some(role.authority()),
        Role::Worker(_) | Role::LoadBalancer(_) => None,
    }
}

/// Checks that the other etcd members have quorum without this node's member. The check also works if this node's
/// member has already been removed.
///
/// Returns an etcd client, the address of another member that responds, and the member list.
fn check_quorum_without_self<'a>(
    spec: &NodeSpec,
    host: &'a dyn Host,
) -> Result<(Etcd<'a>, Ipv4Addr, Vec<Member>), StepError> {
    let ca = etcd_ca(spec).expect("a node that runs an etcd member should have the etcd CA in its role file");
    let etcd = Etcd::new(host, &ca)?;
    let peers = control_planes::etcd_peers(host, spec)?;
    let response = peers.iter().find_map(|peer| Some((*peer, etcd.members(*peer).ok()?)));
    let Some((endpoint, members)) = response else {
        return Err(StepError::permanent(
            "no other etcd member is reachable: resetting this node would destroy the cluster",
            "power on the other etcd members. To reset this node anyway, use --force, which may destroy the cluster",
        ));
    };
    let others: Vec<&Member> = members.iter().filter(|m| !m.is_at(spec.address())).collect();
    let healthy =
        others.iter().filter(|m| m.address().is_some_and(|address| etcd.answers(address).is_ok())).count();
    if healthy < others.len() / 2 + 1 {
        return Err(StepError::permanent(
            format!(
                "only {healthy} of the {} other etcd members are healthy: etcd would lose quorum without this node",
                others.len()
            ),
            "recover the unhealthy etcd members first. To reset this node anyway, use --force, which may destroy the cluster",
        ));
    }
    Ok((etcd, endpoint, members))
}

fn remove_member(spec: &NodeSpec, host: &dyn Host, report: &mut dyn FnMut(&str)) -> Result<(), StepError> {
    let leave = |report: &mut dyn FnMut(&str), check: &dyn Fn() -> Result<(), StepError>| {
        let (etcd, endpoint, members) = check_quorum_without_self(spec, host)?;
        let Some(own) = member_at(&members, spec.address()) else { return Ok(()) };
        etcd.remove(endpoint, own.id, report, check)
    };
    let Role::ControlPlane(role) = &spec.role else { return leave(report, &|| Ok(())) };
    // Hold the Lease so that no other node joins etcd during the removal.
    let client = AdminClient::new(host, spec, role)?;
    let lock = lease::acquire(&client, lease::ETCD_JOIN, spec.name.as_str(), spec.deadlines.cluster, report)?;
    let removed = leave(report, &|| lock.check());
    lock.release_after(removed)?;
    // A removed member exits, and the kubelet would restart it indefinitely.
    remove(host, ETCD_MANIFEST)
}
