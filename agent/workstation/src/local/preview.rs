//! The result of `kindling up --dry-run`.

use std::fmt;
use std::path::PathBuf;

use serde::Serialize;

use super::driver::DriverName;
use model::text::output::DRY_RUN;

#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    Create,
    Recreate,
    /// Start the nodes that are powered off.
    Start,
    PowerCycle,
}

#[derive(Debug, Serialize)]
pub struct Preview {
    pub action: Action,
    pub driver: DriverName,
    /// The state directory.
    pub state: PathBuf,
    pub nodes: Vec<String>,
    /// The nodes that are new to an existing cluster.
    pub added: Vec<String>,
    /// The nodes that have been removed from it, or that the cluster file no longer lists.
    pub dropped: Vec<String>,
    /// False with `--prepare`.
    pub powers_on: bool,
}

impl fmt::Display for Preview {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let action = match (self.action, self.powers_on) {
            (Action::Create, true) => "create and power on",
            (Action::Create, false) => "create",
            (Action::Recreate, true) => "DELETE the disks of, recreate and power on",
            (Action::Recreate, false) => "DELETE the disks of and recreate",
            (Action::Start, true) => "power on, if they are off,",
            (Action::Start, false) => "keep",
            (Action::PowerCycle, _) => "cut and restore the power of",
        };
        let kind = match self.driver {
            DriverName::Qemu => "QEMU VMs",
            DriverName::Machines => "nspawn containers",
        };
        writeln!(f, "would {action} these {kind} in {}: {}", self.state.display(), self.nodes.join(", "))?;
        if !self.dropped.is_empty() {
            let names = self.dropped.join(", ");
            writeln!(
                f,
                "would drop {names}, and delete the system disks that `kindling node remove` has given up"
            )?;
        }
        if !self.added.is_empty() {
            writeln!(f, "would add {}", self.added.join(", "))?;
        }
        f.write_str(DRY_RUN)
    }
}
