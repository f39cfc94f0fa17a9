//! Checks the requirements of `kindling deploy`: the hypervisor's tool, and the login.

use std::path::Path;

use super::check::{Check, State};
use crate::hypervisor::{self, HypervisorError};
use crate::project::cluster_file;
use crate::project::seeds::hypervisor::Target;
use model::error::CliError;

/// Unless `is_requested`, a failure is a warning, because a host that only bakes images needs no hypervisor.
pub fn checks(cluster_file: &Path, is_requested: bool) -> Result<Vec<Check>, CliError> {
    let cluster = match cluster_file::load(cluster_file) {
        Ok((cluster, _)) => cluster,
        Err(report) if is_requested => return Err(report.into()),
        Err(_) => return Ok(Vec::new()),
    };
    let on_failure = if is_requested { State::Error } else { State::Warning };
    let targets = [
        (cluster.vsphere.is_some(), Target::Vsphere, "deploy.vsphere", "govc"),
        (cluster.libvirt.is_some(), Target::Libvirt, "deploy.libvirt", "virsh"),
    ];
    let mut checks = Vec::new();
    for (_, target, id, tool) in targets.into_iter().filter(|(is_configured, ..)| *is_configured) {
        let listing = hypervisor::connect(&cluster, target).and_then(|driver| driver.list());
        let problems = listing.map_or_else(HypervisorError::into_problems, |it| it.gaps);
        if problems.is_empty() {
            checks.push(Check::new(
                id,
                State::Ok,
                format!("{tool} is installed, logs in and lists the VMs"),
                "",
            ));
        }
        checks.extend(problems.into_iter().map(|it| Check::new(id, on_failure, it.cause, it.remedy)));
    }
    if checks.is_empty() && is_requested {
        let cause = "the cluster file has neither [vsphere] nor [libvirt]";
        checks.push(Check::new("deploy.target", State::Error, cause, "add one of these tables"));
    }
    Ok(checks)
}
