//! The flags that all `kindling operator` commands have.

use serde_json::Value;

use crate::commands::flags::{Context, Inputs, load_inputs};
use crate::console::Console;
use crate::operators::Registry;
use crate::project::secrets::Expired;
use model::error::{CliError, Exit};

#[derive(clap::Args)]
pub struct Common {
    #[command(flatten)]
    pub inputs: Inputs,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

impl Common {
    pub fn registry(&self, cx: &Context) -> Result<Registry, CliError> {
        let file = self.inputs.secrets(cx)?;
        let (cluster, secrets) = load_inputs(self.inputs.cluster_file.path(), &file, Expired::All)?;
        Registry::load(cluster, secrets, file, &self.inputs.cluster_file.directory())
    }

    pub fn print(&self, mut value: Value, text: &str) -> Exit {
        value["version"] = 1.into();
        Console { json: self.json }.result(&value, text);
        Exit::Done
    }
}
