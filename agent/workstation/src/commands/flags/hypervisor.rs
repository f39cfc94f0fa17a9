//! The flags that select a hypervisor and an image.

use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use serde_json::json;

use crate::console::{self, Console};
use crate::hypervisor::{Event, Image, Problem, Step};
use crate::project::cluster_file::{Cluster, Node};
use crate::project::seeds::hypervisor::Target;
use model::error::{CliError, Exit};
use model::role::types::{KubernetesVersion, RoleName};
use model::text::hidden::shown;

#[derive(Debug, clap::Args)]
pub struct TargetFlag {
    /// The hypervisor [default: the one that has a table in the cluster file]
    #[arg(long, value_parser = PossibleValuesParser::new(["vsphere", "libvirt"])
        .map(|it| if it == "vsphere" { Target::Vsphere } else { Target::Libvirt }))]
    target: Option<Target>,
}

impl TargetFlag {
    /// Whether the command line or the cluster file names a hypervisor that Kindling drives.
    pub fn is_available(&self, cluster: &Cluster) -> bool {
        self.target.is_some() || cluster.vsphere.is_some() || cluster.libvirt.is_some()
    }

    pub fn get(&self, cluster: &Cluster) -> Result<Target, CliError> {
        match (self.target, cluster.vsphere.is_some(), cluster.libvirt.is_some()) {
            (Some(target), ..) => Ok(target),
            (None, true, false) => Ok(Target::Vsphere),
            (None, false, true) => Ok(Target::Libvirt),
            (None, true, true) => Err(CliError::new(
                Exit::Usage,
                "the cluster file has both [vsphere] and [libvirt]",
                "choose the hypervisor with --target",
            )),
            (None, false, false) => Err(CliError::new(
                Exit::Config,
                "the cluster file has neither [vsphere] nor [libvirt]",
                "add one of these tables, or pass --target. For another hypervisor, run `kindling render`; for a local cluster, `kindling up`",
            )),
        }
    }
}

#[derive(Debug, clap::Args)]
pub struct ImageFlag {
    /// The OVA for vSphere, the qcow2 file for libvirt, or their directory [default: build/image/ubuntu, or build/image/debian if only that exists]
    #[arg(long, value_name = "PATH")]
    image: Option<PathBuf>,
}

impl ImageFlag {
    pub fn get(&self, target: Target) -> Image {
        let name = if target == Target::Vsphere { "kindling.ova" } else { "kindling.qcow2" };
        let path = match &self.image {
            Some(path) if !path.is_dir() => path.clone(),
            directory => directory.clone().unwrap_or_else(crate::image::default_directory).join(name),
        };
        Image { path }
    }
}

/// Refuses an image with which one of `nodes` could not join. Only the directory of a bake shows the image's version.
pub fn check_image<'n>(
    cluster: &Cluster,
    image: &Image,
    mut nodes: impl Iterator<Item = &'n Node>,
) -> Option<Problem> {
    let text = host::input_file::read_text(&image.path.with_file_name("version")).ok()?;
    let version: KubernetesVersion = text.trim().split('-').next()?.parse().ok()?;
    let node = nodes.find(|node| {
        let skew = u32::from(node.role == RoleName::Worker);
        node.role.runs_kubelet()
            && !(version.minor..=version.minor + skew).contains(&cluster.kubernetes.minor)
    })?;
    Some(Problem::new(
        format!(
            "{} has Kubernetes {version}, with which {} cannot join a cluster of {}",
            image.path.display(),
            node.name,
            cluster.kubernetes
        ),
        "run `kindling image build`, or pass another image with --image",
    ))
}

/// Prints a step of the hypervisor as text and, for a script, as one line of JSON.
pub fn print_event(console: Console, Event { node, step, message }: &Event<'_>) {
    let text = shown(&node.map_or_else(|| message.clone(), |node| format!("{node}: {message}")));
    if *step == Step::Warning {
        console::warn(text)
    } else {
        console.print(text)
    }
    console
        .event(&json!({ "version": 1, "state": "running", "node": node, "step": step, "message": message }));
}
