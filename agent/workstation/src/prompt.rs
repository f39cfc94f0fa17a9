//! Asks the operator for confirmation.

use std::io::{BufRead, IsTerminal, Write};

/// Prompts the operator for confirmation. Returns `false` if standard input is not a terminal.
pub fn confirm() -> bool {
    if !std::io::stdin().is_terminal() {
        eprintln!(
            "kindling: cannot prompt for confirmation because standard input is not a terminal: add --yes to proceed"
        );
        return false;
    }
    eprint!("continue? [y/N] ");
    let _ = std::io::stderr().flush();
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer).is_ok() && matches!(answer.trim(), "y" | "yes")
}
