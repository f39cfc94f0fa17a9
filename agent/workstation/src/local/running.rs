//! Starts, waits for and powers off the nodes of a local cluster that has been created.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::boot_order::{self, History, Stages};
use super::driver::{Driver, DriverName};
use super::ending::Checker;
use super::interrupt::Interrupts;
use super::machine::Machine;
use super::nspawn::Machines;
use super::plan::{UpPlan, image_id};
use super::process::{self, Owner};
use super::qemu::Qemu;
use super::queue::Queue;
use super::result::{NodeResult, UpResult};
use super::screen::Screen;
use super::state::{State, StateDirectory};
use super::wait::{self, Inputs};
use super::watched::Watched;
use super::{UpError, UpOptions, api, disks, removal, resize, tools};
use crate::health::Reason;
use crate::project::cluster_file::Cluster;
use host::kube::Kube;
use model::role::types::Secret;
use model::status::LocalRecord;

pub struct Running {
    state_directory: StateDirectory,
    state: State,
    driver: Box<dyn Driver>,
}

impl Running {
    pub(super) fn new(
        state_directory: StateDirectory,
        state: State,
        program: Option<PathBuf>,
    ) -> Result<Self, UpError> {
        let program = match program {
            Some(program) => program,
            None => std::env::current_exe()
                .map_err(|error| UpError::file("find", Path::new("the kindling binary"), &error))?,
        };
        let driver: Box<dyn Driver> = match state.plan.driver {
            DriverName::Machines => Box::new(Machines::new(state_directory.clone(), state.clone(), program)),
            DriverName::Qemu => Box::new(Qemu::new(state_directory.clone(), state.clone(), program)),
        };
        Ok(Self { state_directory, state, driver })
    }

    /// Opens the cluster in a state directory. For `program`, see [`super::UpOptions`].
    pub fn open(state: &Path, program: Option<PathBuf>) -> Result<Self, UpError> {
        let nothing = || {
            UpError::new(
                format!("no cluster found in the state directory {}", state.display()),
                "start the cluster with `kindling up`",
            )
        };
        let state_directory = StateDirectory::open(state)?.ok_or_else(nothing)?;
        let state = state_directory.read().ok_or_else(nothing)?;
        Self::new(state_directory, state, program)
    }

    pub fn cluster(&self) -> &str {
        &self.state.plan.cluster
    }

    /// Returns the records of all nodes, including those that are off.
    pub fn records(&self) -> Vec<LocalRecord> {
        let machines = self.state.plan.machines.iter();
        let record = |machine: &Machine| LocalRecord {
            name: machine.name.clone(),
            role: machine.role.to_string(),
            powered_on: self.state_directory.power_on(&machine.name).map(|on| on.at),
            console: self.state_directory.console(&machine.name),
            status: self.driver.status(machine),
        };
        machines.map(record).collect()
    }

    /// The names of all nodes, in the order of the cluster file.
    pub fn names(&self) -> Vec<&str> {
        self.state.plan.machines.iter().map(|m| m.name.as_str()).collect()
    }

    pub fn console(&self, name: &str) -> PathBuf {
        self.state_directory.console(name)
    }

    pub fn kubeconfig(&self) -> PathBuf {
        self.state_directory.kubeconfig()
    }

    pub fn is_on(&self, name: &str) -> Result<bool, UpError> {
        Ok(self.driver.is_on(self.state.plan.machine(name)?))
    }

    /// Cuts a node's power: all of its processes stop at once, and its disk is kept.
    pub fn power_off(&self, name: &str) -> Result<(), UpError> {
        let machine = self.state.plan.machine(name)?;
        let _lock = self.state_directory.lock()?;
        self.driver.power_off(machine)?;
        self.driver.unplug(machine)
    }

    /// Boots a node that is off. If it has no system disk, it gets a new one with its current seed.
    pub fn power_on(&self, name: &str) -> Result<(), UpError> {
        let machine = self.state.plan.machine(name)?;
        let _lock = self.state_directory.lock()?;
        // `down --keep` or a reboot of this host has also stopped the network.
        if process::is_gone(&self.state_directory, Owner::Any) {
            self.driver.check()?;
            self.check_image()?;
            self.driver.network_up()?;
        }
        if !self.driver.is_on(machine) {
            disks::prepare(&self.state_directory, &*self.driver, machine)?;
            self.driver.plug_in(machine)?;
            self.switch_on(machine)?;
        }
        Ok(())
    }

    /// Deletes the system disk of a node that is off, and keeps its data disks.
    pub fn delete_system_disk(&self, name: &str) -> Result<(), UpError> {
        let machine = self.state.plan.machine(name)?;
        let _lock = self.state_directory.lock()?;
        if self.driver.is_on(machine) {
            return Err(UpError::new(
                format!("cannot replace the disk of {name}: the node is powered on"),
                format!("run `kindling power off {name}` first"),
            ));
        }
        disks::delete_system_disk(&self.state_directory, name)
    }

    fn switch_on(&self, machine: &Machine) -> Result<(), UpError> {
        self.state_directory.note_power_on(&machine.name)?;
        self.driver.power_on(machine)
    }

    /// A client for the API with the administrator's certificate.
    pub fn kube(&self) -> Result<Kube, UpError> {
        let path = self.state_directory.kubeconfig();
        let text = std::fs::read_to_string(&path).map_err(|error| UpError::file("read", &path, &error))?;
        api::client(&Secret::new(text), &self.state.plan.api, self.state.port)
    }

    fn host_kubeconfig(&self) -> Result<Secret, UpError> {
        let path = self.state.plan.seeds.join("admin.conf");
        let text = std::fs::read_to_string(&path).map_err(|error| UpError::file("read", &path, &error))?;
        api::kubeconfig(&text, &self.state.plan.api, self.state.port)
    }

    /// Whether the nodes boot in stages, which emulated VMs do if they have more vCPUs than this host has CPUs.
    fn in_turn(&self) -> bool {
        let wanted: u64 = self.state.plan.machines.iter().map(|m| u64::from(m.cpus)).sum();
        self.driver.is_emulated() && wanted > tools::processors() as u64
    }

    /// Undoes the parts of this cluster that `next` lacks or changes. The state file still has them, so an interrupted
    /// call is repeated.
    pub(super) fn make_way_for(
        &self,
        next: &UpPlan,
        dropped: &[String],
        screen: &mut Screen,
    ) -> Result<(), UpError> {
        let (state_directory, plan) = (&self.state_directory, &self.state.plan);
        for name in dropped {
            removal::wait_until_off(state_directory, name, screen)?;
            self.driver.unplug(plan.machine(name)?)?;
            screen.say(&removal::release_disks(state_directory, name, next.find(name).is_some())?);
        }
        if next.seeds_id != plan.seeds_id {
            // These disks have nothing but a copy of a seed, which may be outdated.
            for machine in next.machines.iter().filter(|it| !state_directory.has_booted(&it.name)) {
                disks::delete_system_disk(state_directory, &machine.name)?;
            }
        }
        resize::outdated_daemons(next, plan)
            .try_for_each(|it| process::kill_all(state_directory, it).map(drop))
    }

    /// Creates what is missing, and powers on the nodes that are off: all of them, or the first stage. Returns the
    /// other stages.
    pub(super) fn start(
        &self,
        options: &UpOptions,
        interrupts: &Interrupts,
        screen: &mut Screen,
    ) -> Result<Stages, UpError> {
        let plan = &self.state.plan;
        self.driver.check()?;
        if options.restart {
            disks::delete_all(&self.state_directory)?;
        }
        self.state_directory.write(&self.state)?;
        let on: Vec<&Machine> = plan.machines.iter().filter(|m| self.driver.is_on(m)).collect();
        if options.power_cycle {
            screen.say(&format!("cutting power to {}", list(&on)));
            self.power_off_all(&on)?;
        }
        let off: Vec<&Machine> = plan.machines.iter().filter(|m| !self.driver.is_on(m)).collect();
        if off.is_empty() {
            screen.say(&format!("{} is already running: {}", plan.cluster, list(&on)));
        } else {
            self.check_image()?;
            screen.say(&format!("{}: {} ({})", plan.cluster, list(&off), self.driver.describe()));
        }
        self.prepare(&off, interrupts)?;
        if options.only_prepare {
            return Ok(Stages::default());
        }
        let (now, turns) = if self.in_turn() && !options.at_once {
            self.first_group(&off)
        } else {
            (off, Stages::default())
        };
        if !turns.is_empty() {
            screen.say(&format!(
                "this host has too few CPUs ({}) to boot all VMs at once; powering them on in this order, each group after the earlier nodes and their pods are Ready: {}",
                tools::processors(),
                now.iter().map(|m| m.name.as_str()).chain(turns.names()).collect::<Vec<_>>().join(", ")
            ));
        }
        self.power_on_all(&now, interrupts)?;
        Ok(turns)
    }

    /// Cuts the power of these nodes at the same moment.
    fn power_off_all(&self, machines: &[&Machine]) -> Result<(), UpError> {
        std::thread::scope(|scope| {
            let cuts: Vec<_> = machines.iter().map(|m| scope.spawn(|| self.driver.power_off(m))).collect();
            cuts.into_iter().try_for_each(|cut| cut.join().unwrap_or(Ok(())))
        })
    }

    /// Fails if the image is no longer the backing image of the nodes' disks.
    fn check_image(&self) -> Result<(), UpError> {
        let plan = &self.state.plan;
        if image_id(&plan.image)? == plan.image_id {
            return Ok(());
        }
        Err(UpError::new(
            format!("the image {} has been baked again since the nodes were created", plan.image.display()),
            "run `kindling up --recreate` to delete and recreate the nodes",
        ))
    }

    /// Creates the disks of the nodes that are off, the network, and the kubeconfig for this host.
    fn prepare(&self, off: &[&Machine], interrupts: &Interrupts) -> Result<(), UpError> {
        // The helper of a killed `up` would keep writing to the disk that is recreated here.
        process::kill_all(&self.state_directory, Owner::Helper)?;
        for machine in off {
            if interrupts.came() {
                return Err(UpError::Interrupted);
            }
            disks::prepare(&self.state_directory, &*self.driver, machine)?;
        }
        self.driver.network_up()?;
        let kubeconfig = self.host_kubeconfig()?;
        self.state_directory.write_file(&self.state_directory.kubeconfig(), kubeconfig.expose().as_bytes())
    }

    /// Returns the nodes that boot first, and the stages of the others.
    fn first_group<'a>(&'a self, off: &[&'a Machine]) -> (Vec<&'a Machine>, Stages) {
        let is_off = |machine: &Machine| off.iter().any(|m| m.name == machine.name);
        let past = |machine: &Machine| match self.state_directory.power_on(&machine.name) {
            _ if !is_off(machine) => History::IsOn,
            Some(_) => History::WasOn,
            None => History::New,
        };
        let groups = boot_order::order(&self.state.plan.machines, past);
        let first = groups.first().into_iter().flatten().copied();
        (first.filter(|machine| is_off(machine)).collect(), Stages::new(&groups, is_off))
    }

    /// Sets up everything that the nodes need on this host, then powers them on together.
    fn power_on_all(&self, machines: &[&Machine], interrupts: &Interrupts) -> Result<(), UpError> {
        for machine in machines {
            self.driver.plug_in(machine)?;
        }
        if interrupts.came() {
            return Err(UpError::Interrupted);
        }
        machines.iter().try_for_each(|machine| self.switch_on(machine))
    }

    /// Powers on the nodes of a stage. Does nothing and returns `None` while another process starts or stops this
    /// cluster's nodes, or if the earlier nodes are off.
    fn take_turn(&self, turn: &boot_order::Stage) -> Result<Option<Vec<Watched>>, UpError> {
        let Some(_lock) = self.state_directory.try_lock()? else { return Ok(None) };
        for name in &turn.after {
            if !self.is_on(name)? {
                return Ok(None);
            }
        }
        let mut watched = Vec::new();
        for name in &turn.names {
            let machine = self.state.plan.machine(name)?;
            // The operator may have powered it on by hand.
            if !self.driver.is_on(machine) {
                self.driver.plug_in(machine)?;
                self.switch_on(machine)?;
            }
            watched.push(Watched::new(&self.state_directory, machine));
        }
        Ok(Some(watched))
    }

    pub(super) fn wait(
        &self,
        cluster: &Cluster,
        turns: Stages,
        timeout: Duration,
        interrupts: &Interrupts,
        screen: &mut Screen,
    ) -> Result<UpResult, UpError> {
        let waits = |machine: &Machine| turns.names().any(|name| name == machine.name);
        let watch = |machine: &Machine| match waits(machine) {
            true => Watched::waiting(&self.state_directory, machine),
            false => Watched::new(&self.state_directory, machine),
        };
        let mut watched: Vec<Watched> = self.state.plan.machines.iter().map(watch).collect();
        let in_turn = !turns.is_empty();
        let mut checker = Checker::new(cluster, &self.state.plan.seeds, &self.state_directory)?;
        let answers = wait::poll_api(self.kube()?, &*self.driver, in_turn);
        let inputs = Inputs { answers, check: &mut || checker.poll() };
        let begun = Instant::now();
        let mut queue = Queue { turns, power_on: &|turn| self.take_turn(turn) };
        let waited =
            wait::follow(&mut watched, &*self.driver, inputs, &mut queue, timeout, interrupts, screen)?;
        let last = watched.iter().map(Watched::since_power_on).fold(f64::INFINITY, f64::min);
        let seconds = if in_turn { begun.elapsed().as_secs_f64() } else { last };
        let mut findings = waited.health.iter().flat_map(|it| &it.findings);
        let dns_error = findings.find(|it| it.reason == Reason::DnsUnavailable).map(|it| it.what.clone());
        Ok(UpResult {
            cluster: self.state.plan.cluster.clone(),
            driver: self.state.plan.driver,
            verdict: waited.verdict,
            seconds,
            server: format!("https://127.0.0.1:{}", self.state.port),
            kubeconfig: self.state_directory.kubeconfig(),
            state: self.state_directory.root().to_path_buf(),
            dns_error,
            health: waited.health,
            api_error: waited.api_error,
            nodes: watched.iter().map(|w| NodeResult::new(&self.state_directory, &*self.driver, w)).collect(),
        })
    }
}

fn list(machines: &[&Machine]) -> String {
    let names: Vec<&str> = machines.iter().map(|m| m.name.as_str()).collect();
    if names.is_empty() { "no nodes".into() } else { names.join(", ") }
}
