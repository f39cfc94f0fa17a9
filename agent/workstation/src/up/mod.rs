//! `kindling up` and `kindling down`: a rendered cluster on this machine, on a private network that no packet
//! leaves, all nodes powered on at the same moment (emulated ones in *turns* where they outnumber the CPUs).
//!
//! The nouns: the *plan* (what is to run), the *state folder* (the plan, disks and logs), a *driver* (QEMU, or
//! machines in namespaces; the *choice* of one), the *progress* of a node (read from its console), and the *result*.
//! The machines run on when `up` returns; `down` removes all that `up` made.

mod api;
pub(crate) mod choice;
mod command;
mod driver;
mod error;
mod forward;
mod interrupt;
mod machine;
pub(crate) mod machines;
mod memory;
mod options;
mod plan;
mod preview;
mod process;
pub(crate) mod qemu;
mod queue;
mod result;
mod running;
mod screen;
mod state;
mod switch;
pub(crate) mod tools;
mod turns;
mod wait;
mod watch;
mod watched;

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::cluster_file::{self, Cluster};
pub use choice::{Choice, DriverChoice};
pub use command::{DownFlags, PowerOptions, UpFlags};
pub use driver::DriverName;
pub use error::UpError;
pub use options::{DownOptions, UpOptions};
pub use result::{NodeResult, UpResult, Verdict};
pub use running::{Recorded, Running};
pub use switch::Switch;
pub use watch::plain;

use choice::Means;
use interrupt::Interrupts;
use plan::UpPlan;
use preview::{Action, Preview};
use screen::Screen;
use state::{State, StateFolder};
use turns::Turns;

/// The state of the machines in the state folder; `None` where there are none, or where new ones replace them.
fn made_before(path: &Path, options: &UpOptions) -> Result<Option<State>, UpError> {
    if options.restart {
        return Ok(None);
    }
    Ok(StateFolder::open(path)?.and_then(|state_folder| state_folder.read()))
}

/// The driver that [`up`] would take. systemd-nspawn counts as installed, because the caller installs it before `up`.
pub fn which_driver(options: &UpOptions) -> Result<Choice, UpError> {
    let there = if options.restart {
        None
    } else {
        made_before(&state_folder(options.state.clone(), &options.cluster)?, options)?
    };
    let means = Means { nspawn: true, ..Means::here() };
    let choice = choice::choose(options.driver, there.map(|state| state.plan.driver), &means)?;
    choice.why.iter().for_each(|why| Screen::new().say(why));
    Ok(choice)
}

/// Loads the cluster file and chooses the driver. Returns the cluster, its state directory and the plan, and changes nothing.
fn prepare(options: &UpOptions, screen: &mut Screen) -> Result<(Cluster, PathBuf, UpPlan), UpError> {
    let (cluster, _) = cluster_file::load_for_access(&options.cluster).map_err(Box::new)?;
    let path = options.state.clone().unwrap_or_else(|| StateFolder::default_path(&cluster, &options.cluster));
    let there = made_before(&path, options)?.map(|state| state.plan);
    let choice = choice::choose(options.driver, there.as_ref().map(|plan| plan.driver), &Means::here())?;
    choice.why.iter().for_each(|why| screen.say(why));
    let mut plan = UpPlan::new(&cluster, options, choice.driver)?;
    match there {
        Some(old) => plan.keep_memory(&old, options)?,
        None => {
            let said = plan.assign_memory(options, emulated_on(choice.driver))?;
            said.iter().for_each(|line| screen.say(line));
        }
    }
    if choice.driver == DriverName::Machines {
        for flag in options.qemu_flags() {
            screen.say(&format!(
                "warning: {flag} has no effect on nspawn containers, which share this host's resources"
            ));
        }
    }
    Ok((cluster, path, plan))
}

/// Checks the inputs like [`up`], and returns what it would do.
pub fn preview(options: &UpOptions) -> Result<Preview, UpError> {
    let (_, path, plan) = prepare(options, &mut Screen::new())?;
    let action = match StateFolder::open(&path)?.and_then(|state_folder| state_folder.read()) {
        None => Action::Create,
        Some(_) if options.restart => Action::Recreate,
        Some(state) => {
            agree(&state, &plan, options)?;
            if options.power_cycle { Action::PowerCycle } else { Action::Start }
        }
    };
    Ok(Preview {
        action,
        driver: plan.driver,
        state: path,
        nodes: plan.machines.iter().map(|machine| machine.name.to_string()).collect(),
        powers_on: !options.only_prepare,
    })
}

/// Starts the cluster and waits for it, with its progress on standard error. The result has the state of each node,
/// even if a node failed. An error means that the nodes could not be started.
pub fn up(options: &UpOptions) -> Result<UpResult, UpError> {
    let interrupts = Interrupts::catch();
    let mut screen = Screen::new();
    let (cluster, path, plan) = prepare(options, &mut screen)?;
    let driver = plan.driver;
    let state_folder = StateFolder::make(&path)?;
    let lock = state_folder.lock()?;

    if options.restart {
        stop(&state_folder)?;
    }
    let state = match state_folder.read() {
        Some(state) if !options.restart => {
            agree(&state, &plan, options)?;
            state
        }
        _ => State { port: free_port(options.port)?, plan },
    };
    if let Err(error) = state_folder.link_from(&cluster, &options.cluster) {
        screen.say(&format!(
            "warning: cannot record the state directory beside {}: {error}; pass --kubeconfig {} to other commands",
            options.cluster.display(),
            state_folder.kubeconfig().display()
        ));
    }
    let running = Running::new(state_folder.clone(), state, options.program.clone())?;
    let turns = running.start(options, &interrupts, &mut screen)?;
    // Another process may run `down` or a power cycle while this one waits.
    drop(lock);
    if options.only_prepare {
        return running.wait(Turns::default(), Duration::ZERO, &interrupts, &mut Screen::silent());
    }
    let groups = u32::try_from(turns.len()).unwrap_or(u32::MAX).saturating_add(1);
    running.wait(turns, options.timeout(driver, groups), &interrupts, &mut screen)
}

/// The host's memory in MiB where QEMU emulates.
fn emulated_on(driver: DriverName) -> Option<u64> {
    let emulates = driver == DriverName::Qemu && choice::kvm().is_err();
    // Where the host's memory is not known, it is no limit.
    emulates.then(|| host::memory::memory_mb().unwrap_or(u64::MAX))
}

/// Fails if the cluster in the state directory differs from the requested cluster.
fn agree(state: &State, wanted: &UpPlan, options: &UpOptions) -> Result<(), UpError> {
    let difference = match options.port {
        Some(port) if port != state.port => Some("its API port differs from --port"),
        _ => state.plan.difference(wanted),
    };
    match difference {
        None => Ok(()),
        Some(difference) => Err(UpError::new(
            format!("cluster {} already exists, but {difference}", wanted.cluster),
            "run `kindling up --recreate` to delete and recreate the cluster, or `kindling down` to delete it",
        )),
    }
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

/// A change of the power of single machines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Power {
    /// Power the nodes on
    On,
    /// Cut the power, without a shutdown
    Off,
    /// Replace the disks with empty ones, and power the nodes on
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

/// Cuts or restores the power of machines, without waiting until they are Ready.
pub fn power(state: &Path, names: &[String], power: Power, dry_run: bool) -> Result<(), UpError> {
    let running = Running::open(state, None)?;
    for name in names {
        running.is_on(name)?;
    }
    if dry_run {
        return Ok(());
    }
    for name in names {
        match power {
            Power::Off => running.power_off(name)?,
            Power::On => running.power_on(name)?,
            Power::OnWithNewDisk => {
                running.destroy_disk(name)?;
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

/// The state folder: the one that was named, or the default one of the cluster in this file.
pub fn state_folder(named: Option<PathBuf>, file: &Path) -> Result<PathBuf, UpError> {
    if let Some(path) = named {
        return Ok(path);
    }
    let (cluster, _) = cluster_file::load_for_access(file).map_err(Box::new)?;
    Ok(StateFolder::default_path(&cluster, file))
}

/// Stops everything that `up` started, in whatever state it is, and removes the state folder. Does nothing
/// the second time.
pub fn down(options: &DownOptions) -> Result<Stopped, UpError> {
    let path = state_folder(options.state.clone(), &options.cluster)?;
    let dry_run = options.dry_run;
    let Some(state_folder) = StateFolder::open(&path)? else {
        if let (false, Ok((cluster, _))) = (dry_run, cluster_file::load_for_access(&options.cluster)) {
            StateFolder::remove_dangling_link(&cluster, &options.cluster);
        }
        return Ok(Stopped { state: path, stopped: false, removed: false, dry_run });
    };
    let (state, removed) = (state_folder.root().to_path_buf(), !options.keep);
    if dry_run {
        let stopped = !process::find(&state_folder, process::Owner::Any).is_empty();
        return Ok(Stopped { state, stopped, removed, dry_run });
    }
    let _lock = state_folder.lock()?;
    let stopped = stop(&state_folder)?;
    if removed {
        state_folder.remove()?;
    }
    Ok(Stopped { state, stopped, removed, dry_run })
}

/// Stops all machines of a state folder, and returns whether any ran. Processes, control groups and namespaces carry
/// the folder's name, so that no list is needed, and what a crash left behind goes too.
fn stop(state_folder: &StateFolder) -> Result<bool, UpError> {
    if state_folder.read().is_some_and(|s| s.plan.driver == DriverName::Machines)
        && !nix::unistd::geteuid().is_root()
    {
        return Err(UpError::new("stopping nspawn containers requires root", "run the command as root"));
    }
    let running = !process::find(state_folder, process::Owner::Any).is_empty();
    machines::cut_all(state_folder);
    process::kill_all(state_folder, process::Owner::Any)?;
    machines::sweep(state_folder)?;
    Ok(running)
}
