//! The OVA, and the template that vCenter clones.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use serde_json::json;

use super::collect::Reference;
use super::govc::{Govc, Result, variable};
use super::inventory::{Inventory, Placement, matches};
use super::machine::Machine;
use crate::hypervisor::error::Problem;
use crate::hypervisor::tool::COPY_TIMEOUT;

/// Names an existing template or VM to clone instead of the OVA.
pub const TEMPLATE_VARIABLE: &str = "KINDLING_TEMPLATE";

pub enum Template {
    Exists(Reference),
    /// The OVA must be imported under this name.
    Missing(String),
}

/// Finds the template among the datacenter's `machines`.
pub fn find(
    inventory: &Inventory,
    machines: &[Machine],
    folder: &Reference,
    ova: &Path,
) -> std::result::Result<Template, Problem> {
    if let Some(name) = variable(TEMPLATE_VARIABLE) {
        let path = |it: &Machine| {
            format!("{}/{}", it.folder.as_ref().map(|it| inventory.path(it)).unwrap_or_default(), it.vm.name)
        };
        return match Vec::from_iter(machines.iter().filter(|it| matches(&name, &path(it))))[..] {
            [only] => Ok(Template::Exists(only.reference.clone())),
            ref found => Err(Problem::new(
                format!("{} templates match {name}", found.len()),
                format!("set {TEMPLATE_VARIABLE} to the inventory path of one template, or unset it"),
            )),
        };
    }
    let name = format!("kindling-{}", version(ova)?);
    match machines.iter().find(|it| it.vm.name == name && it.folder.as_ref() == Some(folder)) {
        Some(it) if it.is_template => Ok(Template::Exists(it.reference.clone())),
        Some(_) => Err(Problem::new(
            format!("{name} is a VM and not a template, so its import may be incomplete"),
            format!("delete or rename that VM, or set {TEMPLATE_VARIABLE}={name} to clone it"),
        )),
        None => Ok(Template::Missing(name)),
    }
}

/// Returns the version of the image in the OVA.
pub fn version(ova: &Path) -> std::result::Result<String, Problem> {
    let read = || -> io::Result<Option<String>> {
        // The OVF specification puts the descriptor first.
        let (mut archive, mut descriptor) = (tar::Archive::new(File::open(ova)?), String::new());
        if let Some(Ok(entry)) = archive.entries()?.next() {
            _ = entry.take(1 << 20).read_to_string(&mut descriptor);
        }
        let version = descriptor.split_once("<FullVersion>").and_then(|(_, rest)| rest.split_once('<'));
        Ok(version.filter(|_| descriptor.contains("Kindling")).map(|(version, _)| version.to_owned()))
    };
    let cause = match read() {
        Ok(Some(version)) => return Ok(version),
        Ok(None) => format!("{} is not a Kindling OVA", ova.display()),
        Err(error) => format!("cannot read {}: {error}", ova.display()),
    };
    Err(Problem::new(cause, "run `kindling image build --ova`, and pass its kindling.ova as --image"))
}

/// An upload of the OVA, with a thin-provisioned disk.
pub struct Import<'a> {
    pub ova: &'a Path,
    pub name: &'a str,
    pub folder: &'a Reference,
    pub placement: &'a Placement,
    pub network: &'a Reference,
}

impl Import<'_> {
    /// The result is a template on vCenter, and a VM on ESXi.
    pub fn run(&self, govc: &Govc, inventory: &Inventory) -> Result<()> {
        let options = json!({
            "DiskProvisioning": "thin",
            "NetworkMapping": [{ "Name": "VM Network", "Network": inventory.path(self.network) }],
            "MarkAsTemplate": !inventory.is_esxi,
        });
        let Placement { pool, datastore, hosts } = self.placement;
        // govc would take a relative path for a flag or a URL if it looked like one.
        let ova = Path::new(".").join(self.ova);
        #[rustfmt::skip]
        let arguments = [
            "import.ova", "-options", "-", "-name", self.name,
            "-folder", &self.folder.to_string(),
            "-pool", &pool.to_string(),
            "-ds", inventory.name(datastore),
            // A vSphere cluster without DRS needs a host.
            "-host", &hosts[0].to_string(),
            &ova.to_string_lossy(),
        ];
        govc.run(&arguments, options.to_string().as_bytes(), COPY_TIMEOUT).map(drop)
    }
}
