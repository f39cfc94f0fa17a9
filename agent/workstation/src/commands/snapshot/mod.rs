//! Implements `kindling snapshot` on a workstation.

mod annotations;
mod fetch;
mod nodes;
mod stored;
mod verify;

use crate::commands::flags::Context;
use model::error::CliResult;

pub use nodes::Nodes;

/// The subcommands that a node does not have.
#[derive(clap::Subcommand)]
pub enum Command {
    /// Download a new snapshot from etcd, or one that a node has stored
    #[command(
        after_help = "Examples:\n  kindling snapshot fetch\n  kindling snapshot fetch --node cp2 backup.db\n  kindling snapshot fetch --from cp1:latest backup"
    )]
    Fetch(fetch::Fetch),
    /// Check that a snapshot is intact and that every value in it decrypts; change nothing
    #[command(
        after_help = "Examples:\n  kindling snapshot verify cp1:latest\n  kindling snapshot verify backup.db --offline"
    )]
    Verify(verify::Verify),
}

impl Command {
    pub fn run(self, cx: &Context) -> CliResult {
        match self {
            Self::Fetch(flags) => flags.run(cx),
            Self::Verify(flags) => flags.run(cx),
        }
    }
}
