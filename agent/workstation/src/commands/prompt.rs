//! Asks the operator for confirmation.

use std::io::{BufRead, IsTerminal, Write};

use crate::console::Console;

/// Prompts the operator for confirmation. Returns `false` if standard input is not a terminal.
pub fn confirm() -> bool {
    if !std::io::stdin().is_terminal() {
        eprintln!(
            "kindling: cannot prompt for confirmation because standard input is not a terminal: add --yes to proceed"
        );
        return false;
    }
    matches!(ask("continue? [y/N] ").as_str(), "y" | "yes")
}

/// Prompts for the cluster's name. Returns `false` if standard input is not a terminal.
pub fn confirm_name(name: &str) -> bool {
    if !std::io::stdin().is_terminal() {
        eprintln!(
            "kindling: cannot prompt for confirmation because standard input is not a terminal: add --confirm with the cluster's name to proceed"
        );
        return false;
    }
    ask(&format!("to destroy the cluster {name}, type its name: ")) == name
}

fn ask(question: &str) -> String {
    eprint!("{question}");
    let _ = std::io::stderr().flush();
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer).map(|_| answer.trim().to_owned()).unwrap_or_default()
}

/// Like [`confirm`], unless `yes` is set. Reports a refusal.
pub fn confirm_rollout(yes: bool, console: Console) -> bool {
    let is_confirmed = yes || confirm();
    if !is_confirmed {
        console.print("nothing was changed");
    }
    is_confirmed
}
