//! Formats the result of `kindling render`.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use serde::Serialize;

use crate::project::batch::Written;
use crate::project::seeds::hypervisor::Target;
use model::role::types::Timestamp;
use model::text::output::DRY_RUN;
use model::text::shell;

/// The text lists at most this many entries of the seeds directory.
const MAX_LISTED: usize = 30;

#[derive(Serialize)]
pub struct Summary<'a> {
    pub version: u32,
    pub dry_run: bool,
    pub directory: &'a Path,
    pub files: &'a [Written],
    pub token_expires: Option<Timestamp>,
    pub nodes: usize,
    /// Whether the cluster is running, so that the seeds only join it.
    pub joins: bool,
    #[serde(skip)]
    pub is_for_all_nodes: bool,
    #[serde(skip)]
    pub target: Option<Target>,
    #[serde(skip)]
    pub may_create_token: bool,
}

impl fmt::Display for Summary<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut entries = BTreeMap::new();
        for Written { path, changed } in self.files {
            let entry = path.ancestors().find(|it| it.parent() == Some(self.directory)).unwrap_or(path);
            *entries.entry(entry).or_insert(false) |= changed;
        }
        let wrote = if self.dry_run { "would write" } else { "wrote" };
        for (entry, changed) in entries.iter().take(MAX_LISTED) {
            writeln!(f, "{:<9} {}", if *changed { wrote } else { "unchanged" }, entry.display())?;
        }
        if entries.len() > MAX_LISTED {
            writeln!(f, "and {} more; --json lists every file", entries.len() - MAX_LISTED)?;
        }
        let changed = self.files.iter().filter(|it| it.changed).count();
        writeln!(
            f,
            "\n{} seed(s) in {}: {changed} of {} files {}",
            self.nodes,
            self.directory.display(),
            self.files.len(),
            if self.dry_run { "would change" } else { "changed" }
        )?;
        if self.may_create_token {
            writeln!(f, "would create a bootstrap token if the cluster is running, which changes the seed")?;
        } else if let Some(time) = &self.token_expires {
            writeln!(f, "the bootstrap token expires at {time}: boot new nodes before then")?;
        }
        if self.joins {
            writeln!(
                f,
                "the cluster is running, so these seeds only join it; to bootstrap a new cluster, add --new-cluster"
            )?;
        }
        let script = |name: &str| format!("run {}", shell::argument(self.directory.join(name)));
        let boot = match self.target {
            _ if self.dry_run => return f.write_str(DRY_RUN),
            _ if self.nodes == 0 => {
                return f
                    .write_str("next: an adopted cluster gets one seed at a time; follow `kindling status`");
            }
            _ if self.joins && self.is_for_all_nodes => {
                return f.write_str("next: to change the nodes, run `kindling apply`. For a new disk, run `kindling render --node NODE`, which creates a bootstrap token");
            }
            Some(Target::Vsphere) => script("vsphere/deploy.sh") + " OVA",
            Some(Target::Libvirt) => script("libvirt/define.sh") + " QCOW2",
            Some(Target::Proxmox) => script("proxmox/create.sh") + " QCOW2 on a Proxmox host",
            None => "boot each VM with the image and its seed.img, or run `kindling up` for a local cluster"
                .into(),
        };
        write!(f, "next: {boot}; then run `kindling status --watch`")
    }
}
