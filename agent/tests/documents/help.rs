//! Checks that every command follows the conventions of the command line.

use clap::Command;

use crate::command_line::{command, help::GROUPS};

/// Every visible command, with its path below `kindling`.
fn commands() -> Vec<(String, Command)> {
    fn collect(command: &Command, path: &str, all: &mut Vec<(String, Command)>) {
        for inner in
            command.get_subcommands().filter(|inner| !inner.is_hide_set() && inner.get_name() != "help")
        {
            let path = format!("{path} {}", inner.get_name()).trim().to_owned();
            collect(inner, &path, all);
            all.push((path, inner.clone()));
        }
    }
    let (mut root, mut all) = (command(), Vec::new());
    root.build();
    collect(&root, "", &mut all);
    all
}

#[test]
fn every_command_is_in_one_group_and_has_examples_that_parse() {
    let top_level: Vec<_> = commands().into_iter().filter(|(path, _)| !path.contains(' ')).collect();
    let mut names: Vec<&str> = top_level.iter().map(|(name, _)| name.as_str()).collect();
    let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
    grouped.retain(|name| !command().find_subcommand(name).unwrap().is_hide_set());
    names.sort_unstable();
    grouped.sort_unstable();
    assert_eq!(names, grouped);
    for (path, inner) in commands() {
        let help = inner.get_after_help().map(ToString::to_string).unwrap_or_default();
        let examples: Vec<&str> = help.lines().filter(|line| line.starts_with("  kindling ")).collect();
        assert!(path.contains(' ') || !examples.is_empty(), "{path} has no example");
        for example in examples {
            command()
                .try_get_matches_from(example.split_whitespace())
                .unwrap_or_else(|error| panic!("{example}: {error}"));
        }
    }
}

#[test]
fn every_flag_has_a_help_text() {
    for (path, inner) in commands() {
        for flag in inner.get_arguments().filter(|flag| !flag.is_hide_set()) {
            // The help of a required choice is the list of its values.
            let is_explained = flag.get_help().is_some()
                || flag.get_possible_values().iter().any(|it| it.get_help().is_some());
            assert!(is_explained, "{path}: {}", flag.get_id());
        }
    }
}

#[test]
fn every_command_that_changes_something_has_a_dry_run() {
    let read_only = [
        "doctor",
        "check",
        "plan",
        "status",
        "explain",
        "schema",
        "completions",
        "version",
        "snapshot list",
        "snapshot verify",
        "rollout history",
        "node operations",
        "rollout status",
        "rollout watch",
        "etcd members",
        "etcd status",
        "operator list",
        "secrets recipients list",
        "node probe",
        "node status",
        "node logs",
        "node dmesg",
        "node services",
        "node containers",
        "node certs",
        "node slots",
        "node disk",
        "node network",
        "node metrics",
    ];
    for (path, inner) in commands().into_iter().filter(|(_, inner)| !inner.is_subcommand_required_set()) {
        let has_dry_run = inner.get_arguments().any(|flag| flag.get_long() == Some("dry-run"));
        assert_eq!(has_dry_run, !read_only.contains(&path.as_str()), "{path}");
    }
}
