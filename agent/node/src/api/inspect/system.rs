//! Reads this node's slots, file systems and software versions.

use serde::Serialize;
use serde_json::{Value, json};

use super::{query, unparsable};
use crate::system::slots::{BootState, Platform};
use host::error::StepError;
use host::{Host, readable_text};

#[derive(Serialize)]
pub struct Slot {
    pub image: String,
    /// `running`, `trial` (running, but not yet marked as good), `staged`, `next`, `failed` or `inactive`.
    pub state: &'static str,
    /// The boot attempts that remain before an automatic rollback.
    pub tries_left: Option<u32>,
}

pub fn slots(host: &dyn Host) -> Result<Vec<Slot>, StepError> {
    let status = Platform::detect(host).and_then(|platform| BootState::read(host, platform));
    let BootState { running, counting_boots, staged, entries } =
        status.map_err(|error| StepError::transient(error.to_string(), error.remedy()))?;
    let mut images: Vec<&String> =
        entries.iter().map(|it| &it.version).chain([&running]).chain(&staged).collect();
    images.sort();
    images.dedup();
    let slot = |image: &String| {
        let tries_left = entries.iter().find(|it| it.version == *image).and_then(|it| Some(it.tries?.left));
        let state = match tries_left {
            _ if *image == running && counting_boots => "trial",
            _ if *image == running => "running",
            Some(0) => "failed",
            Some(_) => "next",
            None if staged.as_ref() == Some(image) => "staged",
            None => "inactive",
        };
        Slot { image: image.clone(), state, tries_left }
    };
    Ok(images.into_iter().map(slot).collect())
}

#[derive(Serialize)]
pub struct FileSystem {
    mount: String,
    device: String,
    kind: String,
    bytes: u64,
    used_bytes: u64,
    free_bytes: u64,
    free_inodes: Option<u64>,
}

/// Lists /var and the other local file systems. Network file systems are skipped, because they may hang.
pub fn file_systems(host: &dyn Host) -> Result<Vec<FileSystem>, StepError> {
    let df = |args: &[&str]| {
        query(
            host,
            "df",
            &[&["--block-size=1", "--output=size,used,avail,iavail,fstype,source,target"], args].concat(),
        )
    };
    let (var, local) = (df(&["/var"])?, df(&["--local"])?);
    let parse = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [bytes, used, free, inodes, kind, device, mount @ ..] = words.as_slice() else { return None };
        Some(FileSystem {
            mount: mount.join(" "),
            device: (*device).to_owned(),
            kind: (*kind).to_owned(),
            bytes: bytes.parse().ok()?,
            used_bytes: used.parse().ok()?,
            free_bytes: free.parse().ok()?,
            free_inodes: inodes.parse().ok(),
        })
    };
    let var = var.lines().find_map(parse).ok_or_else(|| unparsable("df"))?;
    let mut list: Vec<FileSystem> = local
        .lines()
        .filter_map(parse)
        .filter(|it| it.device.starts_with("/dev/") && it.device != var.device)
        .collect();
    list.insert(0, var);
    Ok(list)
}

pub fn image_version(host: &dyn Host) -> Option<String> {
    model::image::version(&readable_text(host, "/usr/lib/os-release")?).map(str::to_owned)
}

/// A program that the image lacks has the version `null`.
pub fn versions(host: &dyn Host) -> Value {
    let of = |program, flag| {
        query(host, program, &[flag]).ok().and_then(|text| text.lines().next().map(str::to_owned))
    };
    json!({
        "image": image_version(host),
        "kindling": env!("CARGO_PKG_VERSION"),
        // Increases if the workstation must distinguish a change in how this node performs an upgrade.
        "upgrade_agent": 1,
        "kernel": of("uname", "-r"),
        "systemd": of("systemctl", "--version"),
        "kubelet": of("kubelet", "--version"),
        "containerd": of("containerd", "--version"),
        "etcd": of("etcd", "--version"),
    })
}
