//! A hypervisor in memory that is as careless as a real one: it deletes every disk that is attached to a VM, and reports
//! success for a power-off that has no effect.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use workstation::hypervisor::{
    AttachedDisk, Change, DataDisk, Details, DiskKind, Hypervisor, HypervisorError, Image, Listing, Mark,
    NewVm, Power, Problem, Vm,
};
use workstation::project::cluster_file::placement::OwnSize;
use workstation::project::seeds::seed::Seed;

type Result<T> = std::result::Result<T, HypervisorError>;

#[derive(Debug, Clone, PartialEq)]
pub struct Machine {
    pub vm: Vm,
    pub mac: String,
    /// Without the system disk.
    pub disks: Vec<AttachedDisk>,
    pub has_snapshots: bool,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct World {
    pub machines: Vec<Machine>,
    pub data_disks: Vec<DataDisk>,
    /// The content of each disk, by its path.
    pub contents: BTreeMap<String, String>,
    pub rules: BTreeMap<String, Vec<String>>,
    pub imports: usize,
    pub gaps: Vec<Problem>,
    /// The verbs for which the login has no permission.
    pub denied: Vec<&'static str>,
    /// The verbs that succeed without an effect.
    pub ignored: Vec<&'static str>,
    pub uuids: usize,
}

#[derive(Default)]
pub struct Fake {
    world: Mutex<World>,
    /// The number of calls after which the command is dead.
    calls_left: Mutex<Option<usize>>,
}

impl Machine {
    pub fn new(name: &str, uuid: &str) -> Self {
        let vm = Vm {
            uuid: uuid.into(),
            handle: uuid.into(),
            name: name.into(),
            host: Some("host1".into()),
            mark: None,
            is_finished: true,
            power: Power::Off,
            has_seed: false,
            size: OwnSize::default(),
            script_label: None,
            agent_status: None,
        };
        Self { vm, mac: String::new(), disks: Vec::new(), has_snapshots: false }
    }
}

impl World {
    pub fn named(&mut self, name: &str) -> &mut Machine {
        self.machines.iter_mut().find(|it| it.vm.name == name).unwrap_or_else(|| panic!("no VM {name}"))
    }

    fn get(&mut self, vm: &Vm) -> Result<&mut Machine> {
        let found = self.machines.iter_mut().find(|it| it.vm.uuid == vm.uuid);
        found.ok_or_else(|| HypervisorError::failed("no such VM", "none"))
    }

    fn add_data_disk(&mut self, mark: &Mark, serial: &str, content: String) -> String {
        let path = format!("{}/{}_{serial}", mark.cluster, mark.node);
        assert_eq!(self.contents.insert(path.clone(), content), None, "{path} was overwritten");
        let (cluster, node) = (mark.cluster.clone(), mark.node.clone());
        self.data_disks.push(DataDisk {
            cluster,
            node,
            serial: serial.into(),
            path: path.clone(),
            host: None,
        });
        path
    }
}

impl Fake {
    pub fn of(world: &World) -> Self {
        Self { world: Mutex::new(world.clone()), calls_left: Mutex::default() }
    }

    pub fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().unwrap()
    }

    pub fn kill_after(&self, calls: Option<usize>) {
        *self.calls_left.lock().unwrap() = calls;
    }

    /// Makes one call. A verb may need several.
    fn call<T>(&self, verb: &str, effect: impl FnOnce(&mut World) -> Result<T>) -> Result<T> {
        if let Some(left) = self.calls_left.lock().unwrap().as_mut() {
            *left = left.checked_sub(1).ok_or_else(|| HypervisorError::failed("killed", "repeat"))?;
        }
        let mut world = self.world();
        if world.denied.contains(&verb) {
            return Err(HypervisorError::failed(format!("{verb} is denied"), "grant it"));
        }
        effect(&mut world)
    }

    fn change(&self, verb: &str, vm: &Vm, effect: impl FnOnce(&mut Machine)) -> Result<()> {
        self.call(
            verb,
            |world| if world.ignored.contains(&verb) { Ok(()) } else { world.get(vm).map(effect) },
        )
    }
}

impl Hypervisor for Fake {
    fn list(&self) -> Result<Listing> {
        self.call("list", |world| {
            let vms = world.machines.iter().map(|it| it.vm.clone()).collect();
            Ok(Listing { vms, data_disks: world.data_disks.clone(), gaps: world.gaps.clone() })
        })
    }

    fn inspect(&self, vm: &Vm) -> Result<Details> {
        self.call("inspect", |world| {
            let Machine { vm, mac, mut disks, has_snapshots } = world.get(vm)?.clone();
            disks.push(AttachedDisk { path: vm.uuid, kind: DiskKind::System });
            Ok(Details { power: vm.power, macs: vec![mac], disks, has_snapshots })
        })
    }

    fn check(&self, change: &Change<'_>) -> Result<Vec<Problem>> {
        let is_needed = |verb: &&&str| match **verb {
            "create" | "power_on" => !change.create.is_empty(),
            "destroy" => !change.destroy.is_empty(),
            _ => false,
        };
        let problem = |verb: &&str| Problem::new(format!("{verb} is denied"), "grant it");
        self.call("check", |world| Ok(world.denied.iter().filter(is_needed).map(problem).collect()))
    }

    fn import(&self, _: &Image, _: &[NewVm<'_>]) -> Result<()> {
        self.call("import", |world| {
            world.imports += 1;
            Ok(())
        })
    }

    fn create(&self, new: &NewVm<'_>, _: &Image, _: &Seed) -> Result<Vm> {
        let vm = match &new.existing {
            Some(vm) => vm.clone(),
            None => self.call("create", |world| {
                assert!(world.imports > 0 && world.machines.iter().all(|it| it.vm.name != new.spec.name));
                world.uuids += 1;
                let mut machine = Machine::new(&new.spec.name, &format!("uuid-{}", world.uuids));
                let (cluster, node) = (new.cluster.clone(), new.node.name.to_string());
                machine.vm.mark = Some(Mark { cluster, node, uuid: machine.vm.uuid.clone() });
                machine.vm.is_finished = false;
                world.machines.push(machine.clone());
                Ok(machine.vm)
            })?,
        };
        assert_eq!(vm.power, Power::Off);
        for serial in new.spec.disks.iter().map(|it| &it.serial).filter(|_| !vm.is_finished) {
            let path = match new.data_disks.iter().find(|it| it.serial == *serial) {
                Some(disk) => disk.path.clone(),
                None => self.call("create", |it| {
                    Ok(it.add_data_disk(vm.mark.as_ref().unwrap(), serial, String::new()))
                })?,
            };
            self.change("create", &vm, |machine| {
                machine.disks.retain(|it| it.path != path);
                machine.disks.push(AttachedDisk { path, kind: DiskKind::Data { serial: serial.clone() } });
            })?;
        }
        self.call("create", |world| {
            let (machine, size) = (world.get(&vm)?, new.spec.size);
            if !machine.vm.is_finished {
                machine.mac = new.node.mac.to_string();
                machine.vm.size = OwnSize {
                    cpus: Some(size.cpus),
                    memory_mb: Some(size.memory_mb),
                    disk_gb: Some(size.disk_gb),
                };
            }
            (machine.vm.is_finished, machine.vm.has_seed) = (true, true);
            Ok(machine.vm.clone())
        })
    }

    fn mark(&self, vm: &Vm, mark: &Mark) -> Result<()> {
        self.change("mark", vm, |it| it.vm.mark = Some(mark.clone()))
    }

    fn keep_apart(&self, group: &str, vms: &[Vm]) -> Result<Option<String>> {
        self.call("keep_apart", |world| {
            world.rules.insert(group.into(), vms.iter().map(|it| it.uuid.clone()).collect());
            Ok(None)
        })
    }

    fn power_on(&self, vm: &Vm) -> Result<()> {
        self.change("power_on", vm, |it| {
            assert!(it.vm.is_finished && it.vm.has_seed);
            it.vm.power = Power::On;
        })
    }

    fn power_off(&self, vm: &Vm) -> Result<()> {
        self.change("power_off", vm, |it| it.vm.power = Power::Off)
    }

    fn remove_seed(&self, vm: &Vm) -> Result<()> {
        self.change("remove_seed", vm, |it| it.vm.has_seed = false)
    }

    fn detach_disks(&self, vm: &Vm) -> Result<()> {
        let machine = self.call("detach_disks", |world| world.get(vm).cloned())?;
        assert_eq!(machine.vm.power, Power::Off);
        for disk in machine.disks {
            self.call("detach_disks", |world| {
                if world.ignored.contains(&"detach_disks") {
                    return Ok(());
                }
                let is_listed = world.data_disks.iter().any(|it| it.path == disk.path);
                if let (DiskKind::Data { serial }, false) = (&disk.kind, is_listed) {
                    let content = world.contents.remove(&disk.path).unwrap();
                    world.add_data_disk(machine.vm.mark.as_ref().unwrap(), serial, content);
                }
                world.get(vm).map(|machine| machine.disks.retain(|it| *it != disk))
            })?;
        }
        Ok(())
    }

    fn destroy(&self, vm: &Vm) -> Result<()> {
        self.call("destroy", |world| {
            let machine = world.get(vm)?.clone();
            assert_eq!(machine.vm.power, Power::Off);
            world.contents.retain(|path, _| machine.disks.iter().all(|it| it.path != *path));
            world.data_disks.retain(|disk| machine.disks.iter().all(|it| it.path != disk.path));
            world.machines.retain(|it| it.vm.uuid != vm.uuid);
            Ok(())
        })
    }

    fn delete_disk(&self, disk: &DataDisk) -> Result<()> {
        self.call("delete_disk", |world| {
            world.contents.remove(&disk.path);
            world.data_disks.retain(|it| it != disk);
            Ok(())
        })
    }
}
