//! Lays out `kindling --help`: the commands grouped by task, examples and the exit codes.

use std::fmt::Write;

use clap::{Arg, Command};

/// Every visible command is in exactly one group. The image's binary has no workstation commands, so a group may be empty.
pub const GROUPS: [(&str, &[&str]); 5] = [
    ("Create a cluster", &["doctor", "new", "adopt", "image", "check", "plan", "deploy", "render"]),
    (
        "Operate a cluster",
        &[
            "status",
            "kubeconfig",
            "node",
            "etcd",
            "apply",
            "upgrade",
            "reboot",
            "rollout",
            "snapshot",
            "restore",
            "secrets",
            "operator",
            "support",
            "report",
            "destroy",
        ],
    ),
    ("Run a cluster on this host", &["up", "power", "down"]),
    ("On a node itself", &["certs", "reset"]),
    ("Reference", &["explain", "schema", "man", "completions", "version"]),
];

const EXAMPLES: &str = "\
Examples:
  kindling new --example stacked
  kindling deploy
  kindling status
  kindling help upgrade

";

const EXIT_CODES: &str = "\
Exit codes:
  0    success
  1    failure, or an unhealthy result; a retry may succeed
  2    invalid command line, or a change that was not confirmed
  3    the node's agent or the rollout has not finished yet
  4    the agent has never run on this host
  5    a dry run of `kindling apply` found a difference
  78   invalid file, or an unmet requirement; fix the cause before retrying";

/// Hides the commands and flags that work only on a node. They are still accepted.
pub fn without_node_commands(command: Command) -> Command {
    const NODE_COMMANDS: [&str; 2] = ["certs", "reset"];
    const NODE_FLAGS: [&str; 3] = ["role_file", "wait", "if_due"];
    fn without_flags(command: Command) -> Command {
        let hide =
            |flag: Arg| if NODE_FLAGS.contains(&flag.get_id().as_str()) { flag.hide(true) } else { flag };
        command.mut_args(hide).mut_subcommands(without_flags)
    }
    without_flags(command)
        .mut_subcommands(|it| if NODE_COMMANDS.contains(&it.get_name()) { it.hide(true) } else { it })
}

/// Replaces clap's single list of commands by [`GROUPS`].
pub fn grouped(command: Command) -> Command {
    let header = *command.get_styles().get_header();
    let mut template = String::from("{about}\n\n{usage-heading} {usage}\n");
    for (heading, names) in GROUPS {
        let mut commands = names
            .iter()
            .filter_map(|name| command.find_subcommand(name))
            .filter(|it| !it.is_hide_set())
            .peekable();
        if commands.peek().is_some() {
            let _ = writeln!(template, "\n{header}{heading}:{header:#}");
        }
        for inner in commands {
            let about = inner.get_about().map(ToString::to_string).unwrap_or_default();
            let _ = writeln!(template, "  {:<13}{about}", inner.get_name());
        }
    }
    let _ = write!(template, "\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    let after = if cfg!(feature = "workstation") {
        format!("{EXAMPLES}{EXIT_CODES}\n  130  `kindling up` was interrupted; the nodes keep running")
    } else {
        EXIT_CODES.to_owned()
    };
    command.help_template(template).after_help(after)
}

/// Suggests `image build` for the manual's word for it, which clap finds no similar command for.
pub fn suggest_command(error: &mut clap::Error) {
    use clap::error::{ContextKind, ContextValue};
    let is_bake = matches!(error.get(ContextKind::InvalidSubcommand), Some(ContextValue::String(word)) if word == "bake");
    if is_bake && cfg!(feature = "workstation") {
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::String("image build".into()));
    }
}
