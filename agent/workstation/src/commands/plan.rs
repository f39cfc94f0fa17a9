//! Selects the node whose steps `kindling plan --node` prints.

use clap_complete::ArgValueCompleter;

use super::completion;
use super::flags::{Context, Inputs, in_cluster_directory};
use crate::project::secrets::Expired;
use model::error::{CliError, Exit};
use model::role::NodeSpec;
use model::text::input::Source;

#[derive(clap::Args)]
pub struct PlanTarget {
    /// The node of the cluster file to plan; assumes that the node meets all requirements
    #[arg(long, value_name = "NAME", add = ArgValueCompleter::new(completion::nodes))]
    node: Option<String>,
    #[command(flatten)]
    inputs: Inputs,
}

impl PlanTarget {
    /// Returns the node's spec, as its role file would have it. Returns `None` if a role file is to be planned instead.
    pub fn node_spec(&self, cx: &Context, has_role_file: bool) -> Result<Option<NodeSpec>, CliError> {
        let has_inputs = self.inputs.cluster_file.is_given() || self.inputs.secrets_file.is_given();
        if has_role_file && (has_inputs || self.node.is_some()) {
            return Err(CliError::new(
                Exit::Usage,
                "a role file cannot be combined with --node, --cluster or --secrets",
                "pass either a role file or --node",
            ));
        }
        let Some(name) = &self.node else {
            if has_inputs || (!has_role_file && in_cluster_directory()) {
                return Err(CliError::new(
                    Exit::Usage,
                    "no node specified",
                    "run `kindling plan --node NAME`",
                ));
            }
            return Ok(None);
        };
        let (cluster, secrets) = self.inputs.load(cx, Expired::All)?;
        let text = crate::project::seeds::role_file(&cluster, &secrets, cluster.named(name)?).to_toml();
        Ok(Some(NodeSpec::parse(Source::new(format!("role file of {name}"), text))?.0))
    }
}
