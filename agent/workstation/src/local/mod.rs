//! Runs a rendered cluster on this host, on an isolated private network.
//!
//! A *plan* describes the nodes. It is stored in the *state directory*, with their disks and logs. A *driver* runs the
//! nodes in QEMU or systemd-nspawn, and their *progress* is read from their consoles. All nodes boot together, except
//! emulated VMs that outnumber the CPUs. They keep running after `up` returns. A later `up` adds and drops nodes, and `down` removes everything that `up`
//! created.

mod api;
mod boot_order;
pub(crate) mod choice;
mod disks;
mod driver;
mod ending;
mod error;
mod forward;
mod interrupt;
mod machine;
mod memory;
pub(crate) mod nspawn;
pub mod options;
mod plan;
mod preview;
mod process;
pub(crate) mod qemu;
mod queue;
mod removal;
mod resize;
mod result;
mod running;
mod screen;
mod seeds;
mod state;
mod switch;
pub(crate) mod tools;
mod wait;
mod watch;
mod watched;

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::project::cluster_file::{self, Cluster};
use boot_order::Stages;
use choice::HostSupport;
pub use choice::{Choice, DriverChoice};
pub use driver::DriverName;
pub use error::UpError;
use interrupt::Interrupts;
use model::role::types::RoleName;
pub use options::{DownOptions, UpOptions};
use plan::UpPlan;
use preview::{Action, Preview};
pub use removal::note_removal;
pub use result::{NodeResult, UpResult, Verdict};
pub use running::Running;
use screen::Screen;
use state::{State, StateDirectory};
pub use switch::Switch;

/// Returns the state of the existing cluster. `None` if there is none, or if it is being replaced.
fn made_before(path: &Path, options: &UpOptions) -> Result<Option<State>, UpError> {
    if options.restart {
        return Ok(None);
    }
    Ok(StateDirectory::open(path)?.and_then(|state_directory| state_directory.read()))
}

/// The driver that [`up`] would take. systemd-nspawn counts as installed, because the caller installs it before `up`.
pub fn which_driver(options: &UpOptions) -> Result<Choice, UpError> {
    let there = if options.restart {
        None
    } else {
        made_before(&state_directory(options.state.clone(), &options.cluster)?, options)?
    };
    let means = HostSupport { nspawn: true, ..HostSupport::here() };
    let choice = choice::choose(options.driver, there.map(|state| state.plan.driver), &means)?;
    choice.why.iter().for_each(|why| Screen::new().say(why));
    Ok(choice)
}

/// What `up` is about to do.
struct Intent {
    cluster: Cluster,
    /// The state directory.
    path: PathBuf,
    plan: UpPlan,
    /// The state of the cluster that `plan` continues.
    old: Option<State>,
    /// The nodes that are new to that cluster.
    added: Vec<String>,
    /// The nodes of that cluster that have been removed, or that the cluster file no longer lists.
    dropped: Vec<String>,
}

/// Fits `plan` to the cluster that exists, and checks that it can be carried out. Returns the nodes that it adds and drops.
fn continue_cluster(
    cluster: &Cluster,
    plan: &mut UpPlan,
    (state_directory, old): (&StateDirectory, &State),
    options: &UpOptions,
    screen: &mut Screen,
) -> Result<(Vec<String>, Vec<String>), UpError> {
    if options.port.is_some_and(|port| port != old.port) {
        return Err(resize::exists_but(plan, "its API port differs from --port"));
    }
    let mut kept = old.clone();
    kept.plan.machines.retain(|it| plan.find(&it.name).is_some() && !state_directory.is_removed(&it.name));
    if kept.plan.machines.iter().all(|it| it.role != RoleName::ControlPlane) {
        return Err(resize::exists_but(plan, "the cluster file lists none of its control plane nodes"));
    }
    let others = |plan: &UpPlan| {
        Vec::from_iter(
            plan.machines.iter().map(|it| it.name.clone()).filter(|it| kept.plan.find(it).is_none()),
        )
    };
    let (added, dropped) = (others(plan), others(&old.plan));
    resize::continue_from(plan, &kept.plan);
    let said = plan.assign_memory(options, emulated_on(plan.driver).filter(|_| !added.is_empty()))?;
    resize::check(plan, &kept.plan)?;
    said.iter().for_each(|line| screen.say(line));
    dropped.iter().try_for_each(|name| removal::check_may_leave(state_directory, name))?;
    seeds::check_identity(cluster, plan, state_directory)?;
    if old.plan.machines.iter().any(|it| state_directory.has_booted(&it.name)) {
        // A node that was only missing from the cluster file for a while has joined already.
        let joins = |name: &&String| state_directory.is_removed(name) || !state_directory.has_booted(name);
        let joining = Vec::from_iter(added.iter().filter(joins).filter_map(|name| cluster.node(name)));
        seeds::check_added(cluster, &plan.seeds, &joining, state_directory, &kept)?;
        if seeds::id(&plan.seeds, &old.plan.machines).is_ok_and(|id| id != old.plan.seeds_id)
            && added.is_empty()
        {
            screen.say("the seeds have changed, but a node reads its seed only once; to change the cluster's settings, run `kindling apply`");
        }
    }
    Ok((added, dropped))
}

/// Loads the cluster file, chooses the driver and checks the inputs. Changes nothing.
fn prepare(options: &UpOptions, screen: &mut Screen) -> Result<Intent, UpError> {
    let (cluster, _) = cluster_file::load_for_access(&options.cluster).map_err(Box::new)?;
    let path =
        options.state.clone().unwrap_or_else(|| StateDirectory::default_path(&cluster, &options.cluster));
    let old = made_before(&path, options)?;
    let choice = choice::choose(options.driver, old.as_ref().map(|it| it.plan.driver), &HostSupport::here())?;
    choice.why.iter().for_each(|why| screen.say(why));
    let mut plan = UpPlan::new(&cluster, options, choice.driver)?;
    let (added, dropped) = match StateDirectory::open(&path)?.as_ref().zip(old.as_ref()) {
        Some(existing) => continue_cluster(&cluster, &mut plan, existing, options, screen)?,
        None if !options.only_prepare && seeds::only_join(&cluster, &plan) => {
            return Err(UpError::new(
                "the seeds were rendered while the cluster was running, so they cannot bootstrap a new one",
                "run `kindling render --new-cluster`, then repeat this command",
            ));
        }
        None => {
            let said = plan.assign_memory(options, emulated_on(choice.driver))?;
            said.iter().for_each(|line| screen.say(line));
            Default::default()
        }
    };
    plan.seeds_id = seeds::id(&plan.seeds, &plan.machines)?;
    if choice.driver == DriverName::Machines {
        for flag in options.qemu_flags() {
            screen.say(&format!(
                "warning: {flag} has no effect on nspawn containers, which share this host's resources"
            ));
        }
    }
    Ok(Intent { cluster, path, plan, old, added, dropped })
}

/// Checks the inputs like [`up`], and returns what it would do.
pub fn preview(options: &UpOptions) -> Result<Preview, UpError> {
    let Intent { path, plan, added, dropped, .. } = prepare(options, &mut Screen::new())?;
    let action = match StateDirectory::open(&path)?.and_then(|state_directory| state_directory.read()) {
        None => Action::Create,
        Some(_) if options.restart => Action::Recreate,
        Some(_) if options.power_cycle => Action::PowerCycle,
        Some(_) => Action::Start,
    };
    Ok(Preview {
        action,
        driver: plan.driver,
        state: path,
        nodes: plan.machines.iter().map(|machine| machine.name.to_string()).collect(),
        added,
        dropped,
        powers_on: !options.only_prepare,
    })
}

/// Starts the cluster and waits for it, with its progress on standard error. The result has the state of each node,
/// even if a node failed. An error means that the nodes could not be started.
pub fn up(options: &UpOptions) -> Result<UpResult, UpError> {
    let interrupts = Interrupts::catch();
    let mut screen = Screen::new();
    let Intent { cluster, path, plan, old, dropped, .. } = prepare(options, &mut screen)?;
    let driver = plan.driver;
    let state_directory = StateDirectory::make(&path)?;
    let lock = state_directory.lock()?;

    if options.restart {
        stop(&state_directory)?;
    } else if state_directory.read() != old {
        return Err(UpError::new(
            format!("another kindling process has changed the cluster in {}", path.display()),
            "repeat this command",
        ));
    }
    let port = old.as_ref().map_or_else(|| free_port(options.port), |it| Ok(it.port))?;
    if let Some(old) = old {
        let previous = Running::new(state_directory.clone(), old, options.program.clone())?;
        previous.make_way_for(&plan, &dropped, &mut screen)?;
    }
    let state = State { port, plan };
    if let Err(error) = state_directory.link_from(&cluster, &options.cluster) {
        screen.say(&format!(
            "warning: cannot record the state directory beside {}: {error}; pass --kubeconfig {} to other commands",
            options.cluster.display(),
            state_directory.kubeconfig().display()
        ));
    }
    let running = Running::new(state_directory.clone(), state, options.program.clone())?;
    let turns = running.start(options, &interrupts, &mut screen)?;
    // Another process may run `down` or a power cycle while this one waits.
    drop(lock);
    if options.only_prepare {
        return running.wait(&cluster, Stages::default(), Duration::ZERO, &interrupts, &mut Screen::silent());
    }
    let groups = u32::try_from(turns.len()).unwrap_or(u32::MAX).saturating_add(1);
    running.wait(&cluster, turns, options.timeout(driver, groups), &interrupts, &mut screen)
}

/// Returns the host's memory in MiB if QEMU emulates the CPUs.
fn emulated_on(driver: DriverName) -> Option<u64> {
    let emulates = driver == DriverName::Qemu && choice::kvm().is_err();
    // If the host's memory is unknown, it is no limit.
    emulates.then(|| host::memory::memory_mb().unwrap_or(u64::MAX))
}

fn free_port(wanted: Option<u16>) -> Result<u16, UpError> {
    let listen = ([127, 0, 0, 1], wanted.unwrap_or(0)).into();
    forward::port_is_free(listen)?;
    let port =
        TcpListener::bind(listen).and_then(|listener| listener.local_addr()).map(|address| address.port());
    port.map_err(|error| {
        UpError::new(format!("cannot find a free port on 127.0.0.1: {error}"), "pass a port with --port")
    })
}

/// An action of `kindling power`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Power {
    /// Power the nodes on
    On,
    /// Cut the power, without a shutdown
    Off,
    /// Replace the system disks with new ones, keep the data disks, and power the nodes on
    #[value(name = "new-disk")]
    OnWithNewDisk,
}

impl std::fmt::Display for Power {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::On => "on",
            Self::Off => "off",
            Self::OnWithNewDisk => "new-disk",
        })
    }
}

/// Powers nodes off or on, without waiting until they are Ready.
pub fn power(
    state: &Path,
    file: &Path,
    names: &[String],
    power: Power,
    dry_run: bool,
) -> Result<(), UpError> {
    let running = Running::open(state, None)?;
    for name in names {
        running.is_on(name).map_err(|error| match cluster_file::load_for_access(file) {
            Ok((cluster, _))
                if cluster.name.as_str() == running.cluster() && cluster.node(name).is_some() =>
            {
                UpError::new(
                    format!("{name} is in the cluster file, but has not been created yet"),
                    "run `kindling apply`, which writes its seed, and then `kindling up`",
                )
            }
            _ => error,
        })?;
    }
    if dry_run {
        return Ok(());
    }
    for name in names {
        match power {
            Power::Off => running.power_off(name)?,
            Power::On => running.power_on(name)?,
            Power::OnWithNewDisk => {
                running.delete_system_disk(name)?;
                running.power_on(name)?;
            }
        }
    }
    Ok(())
}

/// The result of [`down`].
#[derive(Debug, Clone, serde::Serialize)]
pub struct Stopped {
    pub state: PathBuf,
    /// Whether anything ran.
    pub stopped: bool,
    pub removed: bool,
    /// If true, the other fields describe what would happen.
    pub dry_run: bool,
}

impl std::fmt::Display for Stopped {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let state = self.state.display();
        match (self.stopped, self.removed) {
            (true, true) if self.dry_run => write!(f, "dry run: would stop the cluster and remove {state}"),
            (false, true) if self.dry_run => {
                write!(f, "dry run: the cluster is not running; would remove {state}")
            }
            (true, false) if self.dry_run => write!(f, "dry run: would stop the cluster and keep {state}"),
            (true, true) => write!(f, "stopped the cluster and removed {state}"),
            (false, true) => write!(f, "the cluster was not running; removed {state}"),
            (true, false) => write!(f, "stopped the cluster; its disks and logs are kept in {state}"),
            (false, false) => write!(f, "nothing to stop: no running cluster in {state}"),
        }
    }
}

/// Returns the state directory on the command line, or the default one for the cluster file.
pub fn state_directory(named: Option<PathBuf>, file: &Path) -> Result<PathBuf, UpError> {
    if let Some(path) = named {
        return Ok(path);
    }
    let (cluster, _) = cluster_file::load_for_access(file).map_err(Box::new)?;
    Ok(StateDirectory::default_path(&cluster, file))
}

/// Stops everything that `up` started, in any state, and removes the state directory. This is idempotent.
pub fn down(options: &DownOptions) -> Result<Stopped, UpError> {
    let path = state_directory(options.state.clone(), &options.cluster)?;
    let dry_run = options.dry_run;
    let Some(state_directory) = StateDirectory::open(&path)? else {
        if let (false, Ok((cluster, _))) = (dry_run, cluster_file::load_for_access(&options.cluster)) {
            StateDirectory::remove_dangling_link(&cluster, &options.cluster);
        }
        return Ok(Stopped { state: path, stopped: false, removed: false, dry_run });
    };
    let (state, removed) = (state_directory.root().to_path_buf(), !options.keep);
    if dry_run {
        let stopped = !process::find(&state_directory, process::Owner::Any).is_empty();
        return Ok(Stopped { state, stopped, removed, dry_run });
    }
    let _lock = state_directory.lock()?;
    let stopped = stop(&state_directory)?;
    if removed {
        state_directory.remove()?;
    }
    Ok(Stopped { state, stopped, removed, dry_run })
}

/// Stops all nodes of a state directory, and returns whether any was running. Processes, control groups and namespaces
/// carry the directory's ID, so this also finds what a crash has left behind.
fn stop(state_directory: &StateDirectory) -> Result<bool, UpError> {
    if state_directory.read().is_some_and(|s| s.plan.driver == DriverName::Machines)
        && !nix::unistd::geteuid().is_root()
    {
        return Err(UpError::new("stopping nspawn containers requires root", "run the command as root"));
    }
    let running = !process::find(state_directory, process::Owner::Any).is_empty();
    nspawn::cut_all(state_directory);
    process::kill_all(state_directory, process::Owner::Any)?;
    nspawn::sweep(state_directory)?;
    Ok(running)
}
