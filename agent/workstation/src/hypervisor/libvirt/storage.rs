//! Storage pools and volumes. All disks are created through a pool, so that the host can be remote.

use super::virsh::{Result, Virsh, command};
use crate::hypervisor::disk_name::DiskName;
use crate::hypervisor::error::HypervisorError;
use crate::hypervisor::mark::ClusterId;
use crate::hypervisor::tool::CHANGE_TIMEOUT;
use crate::hypervisor::vm::DataDisk;
use crate::project::seeds::hypervisor::libvirt::escaped;
use model::digest::sha256;

pub const EXTENSION: &str = "qcow2";

/// A pool of files.
#[derive(Debug, Clone)]
pub struct Pool {
    pub name: String,
    pub directory: String,
    pub is_active: bool,
    /// Whether other hosts can mount the same directory.
    pub is_shared: bool,
    pub free_bytes: u64,
    /// Empty unless the pool is active.
    pub volumes: Vec<String>,
}

/// Splits a path into its directory and its file name.
pub fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

/// Returns the name of an empty volume that marks a script's data disk as the cluster's. virsh cannot rename a volume.
pub fn marker(file: &str, cluster: &ClusterId) -> String {
    format!("{file}.kindling-{cluster}")
}

/// Returns the node and the serial number in the name of a data disk that a script has created.
pub fn parse_script_disk<'f>(file: &'f str, cluster_name: &str) -> Option<(&'f str, &'f str)> {
    file.strip_prefix(cluster_name)?.strip_prefix('-')?.strip_suffix(".qcow2")?.split_once('_')
}

/// Parses the output of `vol-list`. Kindling's volumes have no space in their names.
fn volume_names(table: &str) -> Vec<String> {
    table.lines().filter_map(|it| it.split_whitespace().next()).map(str::to_owned).collect()
}

impl Pool {
    pub fn has(&self, volume: &str) -> bool {
        self.volumes.iter().any(|it| it == volume)
    }

    pub fn path(&self, volume: &str) -> String {
        format!("{}/{volume}", self.directory)
    }

    /// libvirt gives a new volume the mode 0600, and never overwrites an existing one.
    pub fn create(&self, volume: &str, size: &str, options: &[&str]) -> String {
        command("vol-create-as", &[&[self.name.as_str(), volume, size], options].concat())
    }

    /// Returns the XML of a new qcow2 overlay. `vol-create-as` does not escape the path of the base.
    pub fn overlay(&self, volume: &str, gib: u32, base: &str) -> String {
        format!(
            "<volume><name>{volume}</name><capacity unit='GiB'>{gib}</capacity><target><format type='qcow2'/></target>\
             <backingStore><path>{}</path><format type='qcow2'/></backingStore></volume>",
            escaped(&self.path(base))
        )
    }

    pub fn on_volume(&self, verb: &str, volume: &str, arguments: &[&str]) -> String {
        command(verb, &[&["--pool", &self.name, volume], arguments].concat())
    }

    pub fn data_disks(&self, cluster_name: &str, host: Option<&String>) -> Vec<DataDisk> {
        let of_marker = |volume: &str| {
            let (file, cluster) = volume.rsplit_once(".kindling-").filter(|(file, _)| self.has(file))?;
            let (node, serial) = parse_script_disk(file, cluster_name)?;
            Some((DiskName::new(&cluster.parse().ok()?, node, serial), self.path(file)))
        };
        let disk = |volume: &String| {
            let named = DiskName::parse(volume, EXTENSION).map(|name| (name, self.path(volume)));
            let (DiskName { cluster, node, serial }, path) = named.or_else(|| of_marker(volume))?;
            Some(DataDisk { cluster, node, serial, path, host: host.filter(|_| !self.is_shared).cloned() })
        };
        self.volumes.iter().filter_map(disk).collect()
    }

    pub fn inactive(&self, virsh: &Virsh) -> HypervisorError {
        HypervisorError::failed(
            format!(
                "the storage pool {} for {} on {} is not active",
                self.name,
                self.directory,
                virsh.label()
            ),
            format!("run `virsh pool-start {0}` and `virsh pool-autostart {0}` on that host", self.name),
        )
    }
}

impl Virsh {
    /// Lists the pools of files, with their volumes.
    pub fn pools(&self) -> Result<Vec<Pool>> {
        let list = |state| format!("pool-list --name --type dir,fs,netfs {state}");
        let names = self.query(&[list(""), list("--inactive")])?;
        let lines = |text| Vec::from_iter(str::lines(text).map(str::trim).filter(|it| !it.is_empty()));
        let (active, inactive) = (lines(&names[0]), lines(&names[1]));
        let descriptions = active.iter().chain(&inactive).map(|it| command("pool-dumpxml", &[it]));
        let outputs = self
            .query(&Vec::from_iter(descriptions.chain(active.iter().map(|it| command("vol-list", &[it])))))?;
        let (descriptions, volumes) = outputs.split_at(active.len() + inactive.len());
        let pool = |(index, description): (usize, &String)| {
            let xml = self.xml(description)?;
            Ok(Pool {
                name: xml.text_of("name").into(),
                directory: xml.text_of("target/path").trim_end_matches('/').into(),
                is_active: index < active.len(),
                is_shared: xml.attribute("type") == Some("netfs"),
                free_bytes: xml.text_of("available").parse().unwrap_or_default(),
                volumes: volumes.get(index).map(|it| volume_names(it)).unwrap_or_default(),
            })
        };
        descriptions.iter().enumerate().map(pool).collect()
    }

    /// Like [`Self::pools`], but libvirt first looks for files in `directory` that were created or deleted without it.
    pub fn refreshed_pools(&self, directory: &str) -> Result<Vec<Pool>> {
        let mut pools = self.pools()?;
        if let Some(pool) = pools.iter_mut().find(|it| it.is_active && it.directory == directory) {
            match self.query(&["pool-refresh", "vol-list"].map(|verb| command(verb, &[&pool.name]))) {
                Ok(outputs) => pool.volumes = volume_names(&outputs[1]),
                // libvirt refuses while another client creates a volume.
                Err(error) if error.to_string().contains("asynchronous jobs") => {}
                Err(error) => return Err(error),
            }
        }
        Ok(pools)
    }

    /// Runs `work` on the directory's pool, and defines that pool if there is none. libvirt allows only one.
    pub fn with_pool<T>(&self, directory: &str, work: impl FnOnce(&Pool) -> Result<T>) -> Result<T> {
        let find = || Ok(self.pools()?.into_iter().find(|it| it.directory == directory));
        let pool = match find()? {
            Some(pool) => pool,
            None => {
                let _lock = self.lock_storage();
                if find()?.is_none() {
                    self.define_pool(directory)?;
                }
                find()?.ok_or_else(|| self.unexpected())?
            }
        };
        if pool.is_active { work(&pool) } else { Err(pool.inactive(self)) }
    }

    /// The pool is started before it is made persistent, so that an interruption leaves no inactive pool.
    fn define_pool(&self, directory: &str) -> Result<()> {
        let digest = sha256(directory);
        let (name, uuid) = (format!("kindling-{}", &digest[..8]), &digest[..32]);
        let xml = format!(
            "<pool type='dir'><name>{name}</name><uuid>{uuid}</uuid><target><path>{}</path></target></pool>",
            escaped(directory)
        );
        self.run(&["pool-create --build /dev/stdin".into()], xml.as_bytes(), CHANGE_TIMEOUT)?;
        let persist = ["pool-define /dev/stdin".into(), command("pool-autostart", &[&name])];
        self.run(&persist, xml.as_bytes(), CHANGE_TIMEOUT).map(drop)
    }

    /// Deletes the file if it exists. `wipe` overwrites it first.
    pub fn delete_file(&self, path: &str, wipe: bool) -> Result<()> {
        let (directory, file) = split(path);
        self.with_pool(directory, |pool| {
            let verbs = if wipe { &["vol-wipe", "vol-delete"][..] } else { &["vol-delete"] };
            let commands = Vec::from_iter(verbs.iter().map(|verb| pool.on_volume(verb, file, &[])));
            if pool.has(file) { self.change(&commands) } else { Ok(()) }
        })
    }
}
