//! Checks that every message advises only what works on the default image, which has no shell.
//!
//! The check reads the string literals of the product's sources. It recognizes a command by its backquotes, so it cannot
//! detect advice in plain words, apart from [`FORBIDDEN_PHRASES`].

use std::fs;
use std::path::{Path, PathBuf};

use clap::error::ErrorKind;

use crate::command_line::command;
use crate::json::root;

/// The programs, other than `kindling`, that an operator runs on the workstation.
const WORKSTATION_PROGRAMS: &[&str] = &["age", "git", "helm", "kubectl", "make"];

/// Programs that count as a command even without arguments. Any other single word is a key or a value.
const NODE_PROGRAMS: &[&str] = &[
    "chronyc",
    "crictl",
    "ctr",
    "dmesg",
    "etcdctl",
    "etcdutl",
    "journalctl",
    "kindling-slot",
    "ss",
    "ssh",
    "systemctl",
];

/// The subcommands that work only on a node. Hidden subcommands are rejected too.
const NODE_SUBCOMMANDS: &[&str] = &["certs", "reset"];

/// Lowercase phrases that presume access to a node's shell or files.
const FORBIDDEN_PHRASES: &[&str] = &[
    "shell on",
    "with a shell",
    "requires a shell",
    "root shell",
    "ssh to",
    "ssh into",
    "run crictl",
    "run journalctl",
    "run systemctl",
    "in /var/log/",
    "{kubeadm_log}",
];

/// A path prefix below `agent/`, and the start of a command or phrase that is allowed in those files.
const EXEMPTIONS: &[(&str, &str)] = &[
    // Advice about the old machines of an adopted cluster.
    ("workstation/src/adopt/", "kubeadm"),
    ("workstation/src/lifecycle/adopted.rs", "systemctl"),
    // Advice about the workstation, the hypervisor, or the host of a node that is a container.
    ("host/src/download.rs", "sha256sum"),
    ("host/src/input_file.rs", "chmod"),
    ("node/src/bootstrap/preflight.rs", "modprobe"),
    ("node/src/bootstrap/preflight.rs", "swapoff"),
    ("node/src/system/slots/error.rs", "gpg"),
    ("workstation/src/hypervisor/libvirt/", "virsh"),
    ("workstation/src/project/cluster_file/placement.rs", "virsh"),
    ("workstation/src/client/connector/proxy.rs", "ssh -N -D"),
    ("workstation/src/commands/man.rs", "man"),
    ("workstation/src/local/", "modprobe"),
    ("workstation/src/local/", "sysctl"),
    ("workstation/src/upgrade/source.rs", "sha256sum"),
    // Causes and progress messages that quote a command that Kindling itself runs.
    ("node/src/bootstrap/steps/join.rs", "kubeadm join"),
    ("node/src/bootstrap/token_access.rs", "kubeadm init"),
    ("node/src/certs/renew.rs", "kubeadm certs renew"),
    ("node/src/reset/", "kubeadm reset"),
    ("node/src/system/certificates/renewal.rs", "kubeadm certs renew"),
    ("node/src/system/kubeadm_upgrade.rs", "kubeadm upgrade"),
    ("workstation/src/local/", "qemu-system-x86_64 --version"),
    ("workstation/src/local/", "setsid"),
    // The language of a Markdown code block.
    ("workstation/src/reference/markdown.rs", "toml"),
    // A usage error that appears only in a node's shell.
    ("node/src/system/slots/error.rs", "kindling-slot run"),
];

/// Collects the Rust files below `directory`, except test modules and the fake host.
fn collect_sources(directory: &Path, files: &mut Vec<PathBuf>) {
    for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if path.file_stem().is_some_and(|name| name == "tests" || name == "fake") {
            continue;
        }
        if path.is_dir() {
            collect_sources(&path, files);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
}

/// If `source` starts with a string literal, returns the literal's text and the source that follows.
fn split_literal(source: &str) -> Option<(String, &str)> {
    if let Some(raw) = source.strip_prefix('r') {
        let quoted = raw.trim_start_matches('#');
        let hashes = &raw[..raw.len() - quoted.len()];
        let (text, rest) = quoted.strip_prefix('"')?.split_once(&format!("\"{hashes}"))?;
        return Some((text.to_owned(), rest));
    }
    let mut chars = source.strip_prefix('"')?.chars();
    let mut text = String::new();
    loop {
        match chars.next()? {
            '"' => return Some((text, chars.as_str())),
            '\\' => match chars.next()? {
                '\n' => chars = chars.as_str().trim_start().chars(),
                'n' => text.push('\n'),
                escaped => text.push(escaped),
            },
            other => text.push(other),
        }
    }
}

/// Returns the line number and text of each string literal outside comments and `#[cfg(test)]` items.
fn literals(source: &str) -> Vec<(usize, String)> {
    const SIGNIFICANT_CHARS: &[&str] = &["'\"'", "'\\\"'", "'{'", "'}'"];
    let (mut found, mut rest) = (Vec::new(), source);
    // The brace depth within a `#[cfg(test)]` item.
    let mut test_depth = None;
    while let Some(first) = rest.chars().next() {
        if rest.starts_with("//") {
            rest = rest.split_once('\n').unwrap_or_default().1;
        } else if rest.starts_with("/*") {
            rest = rest.split_once("*/").unwrap_or_default().1;
        } else if let Some(after) = SIGNIFICANT_CHARS.iter().find_map(|literal| rest.strip_prefix(literal)) {
            rest = after;
        } else if let Some((text, after)) = split_literal(rest) {
            if test_depth.is_none() {
                found.push((source[..source.len() - rest.len()].matches('\n').count() + 1, text));
            }
            rest = after;
        } else {
            test_depth = match (test_depth, first) {
                (None, '#') if rest.starts_with("#[cfg(test)]") => Some(0),
                (Some(0), ';') | (Some(0 | 1), '}') => None,
                (Some(depth), '{') => Some(depth + 1),
                (Some(depth), '}') => Some(depth - 1),
                _ => test_depth,
            };
            rest = &rest[first.len_utf8()..];
        }
    }
    found
}

/// Whether `word` stands for a value, as `NODE` and `{name}` do.
fn is_placeholder(word: &str) -> bool {
    word.starts_with('{') || word.bytes().all(|byte| byte.is_ascii_uppercase())
}

/// Returns why `kindling` would not run with `arguments` on the workstation.
fn kindling_problem(arguments: &[&str]) -> Option<String> {
    /// Each placeholder is tried as a node name, a service, a number, a duration, a socket address, an ID and a role.
    const SAMPLES: &[&str] = &["cp1", "kubelet", "1", "10m", "127.0.0.1:8080", "k3x9a1b2c4", "viewer"];
    let mut definition = command();
    let name = *arguments.first()?;
    if NODE_SUBCOMMANDS.contains(&name)
        || definition.find_subcommand(name).is_some_and(clap::Command::is_hide_set)
        || (name == "status" && arguments.contains(&"--wait"))
    {
        return Some("works only on a node".to_owned());
    }
    // A subcommand that is formatted at run time cannot be checked.
    let mut known = arguments.iter().take_while(|word| !word.starts_with('{'));
    let parent = known.try_fold(&definition, |parent, word| parent.find_subcommand(word));
    if parent.is_some_and(clap::Command::is_subcommand_required_set) {
        return None;
    }
    let mut candidates = vec![vec!["kindling"]];
    for word in arguments {
        let values = if is_placeholder(word) { SAMPLES } else { std::slice::from_ref(word) };
        candidates = candidates
            .iter()
            .flat_map(|start| values.iter().map(move |value| [start.as_slice(), &[*value]].concat()))
            .collect();
    }
    let mut problem = None;
    for candidate in candidates {
        let error = definition.try_get_matches_from_mut(candidate).err()?;
        if !error.use_stderr() || error.kind() == ErrorKind::MissingRequiredArgument {
            return None;
        }
        problem = problem.or_else(|| error.to_string().lines().next().map(str::to_owned));
    }
    problem
}

/// Returns why an operator cannot run the backquoted text `code`. Returns `None` if `code` is not a command.
fn command_problem(code: &str) -> Option<String> {
    let is_program = |word: &str| {
        word.starts_with(|c: char| c.is_ascii_lowercase() || c == '/')
            && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_./".contains(c))
    };
    let words: Vec<&str> = code.split_whitespace().collect();
    let needs_shell = match words.as_slice() {
        ["kindling", arguments @ ..] => return kindling_problem(arguments),
        [] | [_, "=", ..] => false,
        [word] => NODE_PROGRAMS.contains(word),
        [program, ..] => is_program(program) && !WORKSTATION_PROGRAMS.contains(program),
    };
    needs_shell.then(|| "is not a workstation command".to_owned())
}

/// Returns each offending command or phrase in `message`, with the reason.
fn violations(message: &str) -> Vec<(&str, String)> {
    let quoted = message.split('`').skip(1).step_by(2);
    let commands = quoted.filter_map(|code| Some((code, command_problem(code)?)));
    let lowercase = message.to_lowercase();
    let phrase = FORBIDDEN_PHRASES.iter().find(|phrase| lowercase.contains(**phrase));
    commands.chain(phrase.map(|phrase| (*phrase, "presumes a shell on the node".to_owned()))).collect()
}

#[test]
fn every_remedy_works_without_a_shell() {
    let (agent, mut files) = (root().join("agent"), Vec::new());
    let members = fs::read_dir(&agent).unwrap().map(|entry| entry.unwrap().path().join("src"));
    for directory in members.chain([agent.join("src")]).filter(|directory| directory.is_dir()) {
        collect_sources(&directory, &mut files);
    }
    files.sort();
    let (mut problems, mut unused, mut commands) = (Vec::new(), EXEMPTIONS.to_vec(), 0);
    for file in files {
        let name = file.strip_prefix(&agent).unwrap().to_str().unwrap();
        for (line, message) in literals(&fs::read_to_string(&file).unwrap()) {
            commands += message.matches("`kindling ").count();
            for (text, reason) in violations(&message) {
                match EXEMPTIONS
                    .iter()
                    .find(|(path, start)| name.starts_with(path) && text.starts_with(start))
                {
                    Some(exemption) => unused.retain(|other| other != exemption),
                    None => problems.push(format!("agent/{name}:{line}: `{text}`: {reason}")),
                }
            }
        }
    }
    problems.extend(unused.iter().map(|exemption| format!("unused exemption: {exemption:?}")));
    assert!(problems.is_empty(), "{}", problems.join("\n"));
    assert!(commands >= 150, "only {commands} commands were found");
}

#[test]
fn advice_that_needs_a_shell_or_does_not_parse_is_rejected() {
    for message in [
        "run `journalctl -u kubelet`",
        "check with `crictl`",
        "run `/usr/bin/unknown-tool --all`",
        "run `kindling reset`",
        "run `kindling certs renew`",
        "run `kindling status --wait`",
        "run `kindling no-such-command`",
        "run `kindling snapshot no-such-command`",
        "run `kindling render --node {name} --no-such-flag`",
        "delete the file (requires a shell on the node)",
    ] {
        assert_eq!(violations(message).len(), 1, "{message}");
    }
}

#[test]
fn workstation_commands_and_settings_are_accepted() {
    for message in [
        "run `kindling render --node {name}`, then `kubectl uncordon NODE`",
        "see `kindling --help` and `kindling completions`",
        "`kindling {holder}` is running",
        "set `runtime = \"docker\"`, `vip` and `[snapshots] folder`",
    ] {
        assert!(violations(message).is_empty(), "{:?}", violations(message));
    }
}

#[test]
fn scanner_skips_comments_and_test_modules() {
    let source = r##"// "comment"
        #[cfg(test)]
        mod tests;
        fn f<'a>() { g('"', "one \
            \"line\"", /* "comment" */ r#"https://"raw""#) }
        #[cfg(test)]
        mod inline { fn f() { g('}', "}") } const A: &str = "test"; }
        const B: &str = "last";"##;
    let expected = [(4, "one \"line\""), (5, "https://\"raw\""), (8, "last")];
    assert_eq!(literals(source), expected.map(|(line, text)| (line, text.to_owned())));
}
