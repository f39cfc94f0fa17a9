//! Gives a script that passes `--json` a JSON object for every failure.

use model::error::{CliError, CliResult, Exit};
use model::text::output::{self, Printed};

/// A command line that cannot be parsed has no other way to show the flag.
fn is_requested() -> bool {
    std::env::args_os().any(|word| word == "--json")
}

pub fn of_usage(error: &clap::Error) {
    let text = error.to_string();
    let cause = text.split("\n\n").next().unwrap_or_default().trim_start_matches("error: ");
    of_result(&Err(CliError::new(Exit::Usage, cause, "add --help to list the arguments")));
}

/// A document that the command has printed already describes the failure. A stream of objects gets one more line.
pub fn of_result(result: &CliResult) {
    let object = match (result, output::printed()) {
        _ if !is_requested() => return,
        (Err(error), Printed::Nothing | Printed::Lines) => error.json(),
        (Ok(Exit::Usage), Printed::Nothing) => CliError::new(
            Exit::Usage,
            "the change has not been confirmed",
            "add --yes, or --confirm for `kindling destroy`",
        )
        .json(),
        (Ok(exit), Printed::Nothing) if *exit != Exit::Done => {
            CliError::new(*exit, "the command has not completed", "read its standard error").json()
        }
        _ => return,
    };
    model::println!("{object}");
}
