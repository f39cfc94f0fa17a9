//! Compares this node with a configuration in a child process, so that the always-running service stays small.

use super::load_spec;
use crate::reconfigure::compare::compare;
use crate::system::config::{read_json, trial, write_json};
use crate::system::facts::{Facts, facts_error};
use crate::system::files;
use host::error::StepError;
use host::{Command, Host};
use model::config::CompareRequest;
use model::config::change::Comparison;
use model::node_api::{Id, Problem};
use model::paths::COMPARISONS;

/// The file holds the request, which contains passwords, and then the result.
fn path(id: &Id) -> String {
    format!("{COMPARISONS}/{id}.json")
}

fn missing(id: &Id) -> StepError {
    StepError::transient(format!("{} is missing", path(id)), "repeat the command")
}

pub fn request(host: &dyn Host, request: &CompareRequest) -> Result<Comparison, StepError> {
    trial::check_none_open(host)?;
    let id = &Id::random().map_err(|error| StepError::transient(error.to_string(), "repeat the command"))?;
    write_json(host, &path(id), request)?;
    let ran = host.run(&Command::query("kindling", ["run-comparison", &id.to_string()]));
    let result =
        ran.map_err(StepError::from).and_then(|_| read_json::<Result<Comparison, Problem>>(host, &path(id)));
    files::remove(host, path(id))?;
    result?
        .ok_or_else(|| missing(id))?
        .map_err(|Problem { cause, remedy }| StepError::permanent(cause, remedy))
}

/// Runs in the child process.
pub fn run(host: &dyn Host, id: &Id) -> Result<(), StepError> {
    let CompareRequest { config, scope } = read_json(host, &path(id))?.ok_or_else(|| missing(id))?;
    let facts = load_spec(host).and_then(|spec| Facts::gather(&spec, host).map_err(facts_error));
    let result =
        facts.and_then(|facts| compare(host, &facts, &config, scope)).map(|planned| planned.comparison);
    write_json(host, &path(id), &result.map_err(|StepError { cause, remedy, .. }| Problem { cause, remedy }))
}
