//! Runs a program that reports this node's state.

use std::time::Duration;

use host::error::StepError;
use host::{Command, Host};

/// A hung daemon must not delay a response for long.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

pub fn query(host: &dyn Host, program: &str, args: &[&str]) -> Result<String, StepError> {
    let output = host.run(&Command::query(program, args.iter().copied()).timeout(QUERY_TIMEOUT));
    output.map(|it| it.stdout).map_err(|error| {
        StepError::transient(error.to_string(), "run `kindling node logs NODE` to find the cause")
    })
}

pub fn unparsable(program: &str) -> StepError {
    StepError::permanent(
        format!("cannot parse the output of {program}"),
        "report this as a bug, with an archive from `kindling support`",
    )
}
