//! Generates docs/reference/cli.md from the command line's help texts.

use clap::Command;

use crate::command_line;
use crate::json::root;
use crate::support::assert_golden;

const INTRODUCTION: &str = "\
# Command line

This page is generated from `kindling --help`. To update it, run `BLESS=1 cargo test --test documents`.
";

fn append_help(command: &mut Command, path: &str, page: &mut String) {
    let help = command.render_long_help().to_string();
    let lines: Vec<&str> = help.trim_end().lines().map(str::trim_end).collect();
    page.push_str(&format!("\n## {path}\n\n```text\n{}\n```\n", lines.join("\n")));
    for inner in command.get_subcommands_mut() {
        if !inner.is_hide_set() && inner.get_name() != "help" {
            let path = format!("{path} {}", inner.get_name());
            append_help(inner, &path, page);
        }
    }
}

#[test]
fn cli_reference_matches_the_help_texts() {
    let mut command = command_line::command();
    command.build();
    let mut page = INTRODUCTION.to_owned();
    append_help(&mut command, "kindling", &mut page);
    assert_golden(&root().join("docs/reference/cli.md"), &page);
}
