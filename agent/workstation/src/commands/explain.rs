//! Implements `kindling explain`.

use clap_complete::ArgValueCandidates;

use super::completion;
use crate::console::print_json;
use crate::reference::{Key, explain, keys, markdown};
use model::error::{CliResult, Exit};

#[derive(clap::Args)]
pub struct Options {
    /// A key, such as endpoint.by, nodes.*.labels or vip
    #[arg(add = ArgValueCandidates::new(completion::keys))]
    key: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Print the reference of all keys as Markdown
    #[arg(long, conflicts_with_all = ["key", "json"])]
    markdown: bool,
}

impl Options {
    pub fn run(&self) -> CliResult {
        let all = keys();
        let chosen: Vec<&Key> = match &self.key {
            None => all.iter().collect(),
            Some(name) => explain::find(&all, name)?,
        };
        match self.key {
            _ if self.markdown => print!("{}", markdown::reference(&all)),
            _ if self.json => print_json(&chosen),
            None => print!("{}", explain::list(&chosen)),
            Some(_) => print!("{}", explain::text(&all, &chosen)),
        }
        Ok(Exit::Done)
    }
}
