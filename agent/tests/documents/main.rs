//! What the documents say is true: their commands parse and run, their files are accepted, their links lead somewhere.

/// The parser itself.
#[path = "../../src/main.rs"]
#[allow(dead_code)]
mod command_line;
mod help;
#[path = "../files/json.rs"]
mod json;
mod markdown;
mod messages;
mod node_needs;
mod reference;
mod remedies;
mod run;
mod shell;
#[path = "../files/support.rs"]
mod support;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::json::{merge, root, to_json, validate};
use clap::error::ErrorKind;
use clap::{CommandFactory, Parser};
use markdown::{Block, Document};
use model::text::input::Source;
use workstation::project::cluster_file::Cluster;
use workstation::project::cluster_file::schema;

/// Blocks that cannot be checked: document, first line, why.
const UNCHECKED: [(&str, &str, &str); 8] = [
    ("README.md", "cluster = \"mycluster\"", "`readme_shows_lines_of_the_example_role_file` compares it"),
    ("docs/first-application.md", "the shop is open", "tests/system/test_team.py compares it"),
    ("docs/team.md", "on:", "tests/system/test_team.py runs its steps"),
    (
        "docs/qemu.md",
        "kindling[1/23] preflight: unchanged (0.1 s)",
        "tests/system/test_qemu_page.py waits for its last line",
    ),
    (
        "docs/adopt.md",
        "migration: 6 node(s) left: w1, lb1, lb2, cp1, cp2, cp3",
        "tests/system/test_adopt.py checks it",
    ),
    ("docs/terraform.md", "module \"cluster\" {", "an excerpt of examples/terraform/vsphere"),
    (
        "docs/upgrades.md",
        "upgrade to image 1.37.4-261130.0601-5fc368e",
        "needs a cluster; follows upgrade/describe.rs",
    ),
    ("docs/nodes.md", "Kubernetes v1.37.2 at 10.0.0.10:6443", "tests/files/cluster_status.rs compares it"),
];

/// Code in the text that looks like a command line and is none: document, code, why.
const NO_COMMAND_LINES: [(&str, &str, &str); 1] =
    [("CONTRIBUTING.md", "kindling render --target", "only named: one of two words is missing")];

/// Programs that documents may name besides ours.
const OTHERS: [&str; 39] = [
    "age",
    "age-keygen",
    "apt-get",
    "cargo",
    "cat",
    "cd",
    "chmod",
    "cp",
    "curl",
    "done",
    "etcdctl",
    "export",
    "for",
    "git",
    "govc",
    "gpg",
    "install",
    "journalctl",
    "kindling-slot",
    "kubeadm",
    "kubectl",
    "helm",
    "ls",
    "mkdir",
    "mv",
    "openssl",
    "qemu-img",
    "qemu-system-x86_64",
    "read",
    "rm",
    "scp",
    "sed",
    "sha256sum",
    "source",
    "ssh",
    "systemctl",
    "tar",
    "virsh",
    "virt-install",
];

fn documents() -> Vec<(String, Document)> {
    let mut names: Vec<String> = [
        "README.md",
        "CONTRIBUTING.md",
        "image/README.md",
        "cloud-init/README.md",
        "docs/reference/conventions.md",
        "docs/reference/node-api.md",
    ]
    .map(String::from)
    .to_vec();
    let docs = fs::read_dir(root().join("docs")).unwrap();
    let docs = docs.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.extend(docs.filter(|name| name.ends_with(".md")).map(|name| format!("docs/{name}")));
    names.sort();
    names
        .into_iter()
        .map(|name| {
            let text =
                fs::read_to_string(root().join(&name)).unwrap_or_else(|error| panic!("{name}: {error}"));
            (name, Document::read(&text))
        })
        .collect()
}

/// The command lines of a block: all of it, or where output is shown too, what stands behind a prompt.
fn lines(block: &Block) -> Vec<String> {
    let text = block.text.replace("\\\n", " ");
    // A here-document is a command's input.
    let parts =
        text.split("\nEOF\n").map(|part| part.split_once("<<'EOF'").map_or(part, |(before, _)| before));
    let text = Vec::from_iter(parts).join("\n");
    let prompt = |line: &str| line.strip_prefix("$ ").or_else(|| line.strip_prefix("# ")).map(str::to_owned);
    match block.language.as_str() {
        "sh" | "bash" | "" => {
            text.lines().map(str::to_owned).filter(|line| !line.trim().is_empty()).collect()
        }
        "console" => text.lines().filter_map(prompt).collect(),
        _ => Vec::new(),
    }
}

fn checked(name: &str, block: &Block) -> bool {
    let first = block.text.lines().next().unwrap_or_default();
    !UNCHECKED.iter().any(|(document, line, _)| *document == name && *line == first)
}

fn targets() -> BTreeSet<String> {
    let makefile = fs::read_to_string(root().join("Makefile")).unwrap();
    makefile
        .lines()
        .filter_map(|line| line.split_once(':'))
        .map(|(target, _)| target.to_owned())
        .filter(|target| {
            !target.is_empty()
                && target.bytes().all(|b| b.is_ascii_lowercase() || b"-0123456789".contains(&b))
        })
        .collect()
}

/// What is wrong with a command, if anything. In the text a command is often only named: `kindling check`.
fn wrong(command: &shell::Command, targets: &BTreeSet<String>, only_named: bool) -> Option<String> {
    let words = &command.0;
    match command.program() {
        "kindling" => {
            let arguments =
                ["kindling"].into_iter().chain(words[1..].iter().map(|word| match word.as_str() {
                    "$USER" | "$COLLEAGUE" => "alice",
                    word => word,
                }));
            match command_line::Cli::try_parse_from(arguments) {
                Ok(_) => None,
                // asked for help, or for the version
                Err(error) if !error.use_stderr() => None,
                Err(error) if only_named && error.kind() == ErrorKind::MissingRequiredArgument => None,
                Err(error) => Some(error.to_string()),
            }
        }
        "make" => words[1..]
            .iter()
            .filter(|word| !word.contains('='))
            .find(|word| !targets.contains(*word))
            .map(|target| format!("there is no target {target}")),
        // Whether it is written is seen where the document's commands are run.
        program if run::RENDERED.contains(&program) => None,
        program if program.contains('/') && !program.starts_with('/') => {
            (!root().join(program).is_file()).then(|| format!("there is no {program}"))
        }
        program => (!OTHERS.contains(&program)).then(|| format!("what is {program}? Name it in OTHERS")),
    }
}

#[test]
fn manual_lists_the_periodic_duties_in_order() {
    let manual = include_str!("../../../docs/concepts.md");
    let section = manual.split("\n## ").find(|it| it.starts_with("Periodic duties")).unwrap();
    let listed = section.lines().filter_map(|it| it.strip_prefix("| `")?.split('`').next());
    assert_eq!(
        Vec::from_iter(listed),
        Vec::from_iter(node::commands::duties::DUTIES.iter().map(|it| it.name))
    );
}

#[test]
fn the_parser_itself_is_sound() {
    command_line::Cli::command().debug_assert();
}

#[test]
fn every_command_parses_and_every_target_is_there() {
    let targets = targets();
    let mut problems = Vec::new();
    let (mut commands, mut inline) = (0, 0);
    for (name, document) in documents() {
        for block in document.blocks.iter().filter(|block| checked(&name, block)) {
            let known = ["sh", "bash", "", "console", "toml"].contains(&block.language.as_str());
            if !known {
                problems.push(format!("{name}:{}: no test checks `{}`", block.line, block.language));
            }
            for command in lines(block).iter().flat_map(|line| shell::commands(line)) {
                commands += 1;
                if let Some(problem) = wrong(&command, &targets, false) {
                    problems.push(format!("{name}:{}: {}: {problem}", block.line, command.0.join(" ")));
                }
            }
        }
        for (line, code) in &document.code {
            let ours = code.starts_with("kindling ") || code.starts_with("make ");
            if !ours || NO_COMMAND_LINES.iter().any(|(document, text, _)| *document == name && text == code) {
                continue;
            }
            inline += 1;
            for command in shell::commands(code) {
                if let Some(problem) = wrong(&command, &targets, true) {
                    problems.push(format!("{name}:{line}: `{code}`: {problem}"));
                }
            }
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
    assert!(commands >= 40 && inline >= 30, "only {commands} commands and {inline} in the text were found");
}

/// An agent refuses an image of another version than its cluster file's: who bakes and writes what the documents show has one.
#[test]
fn what_is_baked_is_what_the_cluster_files_name() {
    let examples: BTreeSet<&str> = workstation::project::new::EXAMPLES
        .iter()
        .flat_map(|(_, text)| {
            text.lines().filter_map(|line| line.strip_prefix("kubernetes = \"v")?.strip_suffix('"'))
        })
        .collect();
    assert_eq!(examples.len(), 1, "the examples name several versions: {examples:?}");
    let mut baked = 0;
    for name in documents().into_iter().map(|(name, _)| name) {
        let text = fs::read_to_string(root().join(&name)).unwrap();
        let text = text.replace("--kubernetes-version ", "KUBERNETES_VERSION=");
        // CONTRIBUTING.md's are those of tests.
        for rest in text.split("KUBERNETES_VERSION=").skip(1).filter(|_| name != "CONTRIBUTING.md") {
            let version: String = rest.chars().take_while(|c| c.is_ascii_digit() || *c == '.').collect();
            let version = version.trim_end_matches('.');
            assert!(
                version.is_empty() || examples.contains(version),
                "{name} bakes {version}, the examples are {examples:?}"
            );
            baked += usize::from(!version.is_empty());
        }
    }
    assert!(baked > 3, "only {baked} were found");
}

/// Users do not find a command that no document shows.
#[test]
fn every_command_is_shown_in_a_document() {
    fn names(command: &clap::Command, path: &str, list: &mut Vec<String>) {
        for inner in command.get_subcommands().filter(|inner| !inner.is_hide_set()) {
            let path = format!("{path} {}", inner.get_name());
            names(inner, &path, list);
            list.push(path);
        }
    }
    let mut list = Vec::new();
    names(&command_line::Cli::command(), "kindling", &mut list);
    let mut shown = BTreeSet::new();
    for (_, document) in documents() {
        let blocks = document.blocks.iter().flat_map(lines);
        let inline = document.code.iter().map(|(_, code)| code.clone());
        let ours = blocks.chain(inline.filter(|code| code.starts_with("kindling ")));
        shown.extend(ours.flat_map(|text| shell::commands(&text)).map(|command| command.0.join(" ")));
    }
    let missing: Vec<_> = list
        .iter()
        .filter(|name| !shown.iter().any(|text| text == *name || text.starts_with(&format!("{name} "))))
        .collect();
    assert!(list.len() >= 19 && missing.is_empty(), "no document shows {missing:?}");
}

/// The cluster that fragments are a part of.
const AROUND: &str = r#"
version = 1
name = "c"
kubernetes = "v1.37.4"
endpoint = { by = "external", host = "api.example.org", vip = "10.0.0.10" }
network = { gateway = "10.0.0.2" }
nodes.cp1 = { role = "control-plane", address = "10.0.0.11/24" }
pools.large = { count = 1, addresses = "dhcp" }
"#;

#[test]
fn every_cluster_file_and_every_fragment_is_accepted() {
    let mut fragments = Vec::new();
    for (name, document) in documents() {
        let toml = document.blocks.iter().filter(|block| block.language == "toml" && checked(&name, block));
        for block in toml {
            let place = format!("{name}:{}", block.line);
            if block.text.contains("version =") && block.text.contains("[nodes]") {
                let read = Cluster::parse(Source::new(&place, block.text.clone()));
                read.unwrap_or_else(|report| panic!("{report}"));
                continue;
            }
            let mut whole = to_json(AROUND);
            let fragment = to_json(&block.text);
            assert!(fragment.as_object().is_some_and(|table| !table.is_empty()), "{place} is empty");
            merge(&mut whole, fragment);
            fragments.push((place, whole));
        }
    }
    assert!(fragments.len() >= 30, "only {} fragments were found", fragments.len());
    let wholes: Vec<_> = fragments.iter().map(|(_, whole)| whole.clone()).collect();
    let Some(told) = validate(&schema::cluster(), &wholes) else { return };
    let bad: Vec<String> = fragments
        .iter()
        .zip(told)
        .filter(|(_, told)| !told.is_empty())
        .map(|((place, _), told)| format!("{place}: {}", told.join("; ")))
        .collect();
    assert!(bad.is_empty(), "{}", bad.join("\n"));
}

#[test]
fn every_link_leads_somewhere() {
    let documents = documents();
    let mut problems = Vec::new();
    let mut count = 0;
    for (name, document) in &documents {
        for (line, link) in document.links.iter().filter(|(_, link)| !link.contains("://")) {
            count += 1;
            let (file, anchor) = link.split_once('#').unwrap_or((link.as_str(), ""));
            let folder = Path::new(name).parent().unwrap();
            let target = if file.is_empty() { PathBuf::from(name) } else { folder.join(file) };
            let target = normal(&target);
            if !root().join(&target).exists() {
                problems.push(format!("{name}:{line}: {link}: there is no {}", target.display()));
            } else if !anchor.is_empty() {
                let there = documents
                    .iter()
                    .find(|(name, _)| Path::new(name) == target)
                    .is_some_and(|(_, document)| document.anchors.iter().any(|known| known == anchor));
                if !there {
                    problems.push(format!("{name}:{line}: {link}: no heading has this name"));
                }
            }
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
    assert!(count >= 45, "only {count} links were found");
}

/// A claim whose test is gone, or has another name, is only a claim.
#[test]
fn each_claim_about_security_has_its_test() {
    let page = std::fs::read_to_string(root().join("docs/security.md")).unwrap();
    let claims = page
        .lines()
        .skip_while(|line| *line != "## Threat model")
        .filter(|line| line.starts_with("| "))
        .skip(1);
    let shown =
        claims.filter_map(|row| row.trim_end_matches(" |").rsplit_once(" | ")).map(|(_, shown)| shown);
    let names: Vec<&str> = shown.flat_map(|shown| shown.split('`').skip(1).step_by(2)).collect();
    assert!(names.len() >= 15, "only {} tests were found", names.len());
    let mut sources = String::new();
    let mut folders = vec![root().join("agent")];
    while let Some(folder) = folders.pop() {
        for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                sources += &std::fs::read_to_string(path).unwrap();
            }
        }
    }
    for name in names {
        let is_there = if name.contains('/') {
            root().join(name).exists()
        } else {
            sources.contains(&format!("fn {name}("))
        };
        assert!(is_there, "docs/security.md names `{name}`, which is no test");
    }
}

#[test]
fn readme_shows_lines_of_the_example_role_file() {
    let shown =
        include_str!("../../../README.md").split("```toml\n").nth(1).unwrap().split("```").next().unwrap();
    let mut example = include_str!("../../../cloud-init/worker.yaml").lines().map(str::trim);
    for line in shown.lines() {
        assert!(example.any(|it| it == line), "cloud-init/worker.yaml lacks `{line}`, or has it earlier");
    }
}

/// A unit or a sysctl that the manual omits cannot be found by an operator without a shell.
#[test]
fn manual_lists_the_images_units_and_sysctls() {
    let manual = include_str!("../../../docs/image.md");
    let files = |directory| {
        let entries = fs::read_dir(root().join("image/mkosi.extra/usr/lib").join(directory)).unwrap();
        entries.map(|entry| entry.unwrap().path())
    };
    let units = files("systemd/system").filter(|path| path.extension().is_some_and(|it| it == "service"));
    let mut names = Vec::from_iter(units.map(|path| format!("`{}`", path.file_stem().unwrap().display())));
    for text in files("sysctl.d").map(|path| fs::read_to_string(path).unwrap()) {
        let keys = text.lines().filter_map(|line| Some(line.split_once(" = ")?.0));
        names.extend(keys.map(|key| key.rsplit(['.', '-']).next().unwrap().to_owned()));
    }
    assert!(names.len() > 30, "only {names:?} were found");
    names.retain(|name| !manual.contains(name));
    assert!(names.is_empty(), "docs/image.md omits {names:?}");
}

/// A newcomer reads it whole; what is longer has a document of its own.
#[test]
fn the_readme_stays_short() {
    let text = fs::read_to_string(root().join("README.md")).unwrap();
    assert!(text.lines().count() < 120, "README.md has {} lines", text.lines().count());
    let words = text.split_whitespace().count();
    assert!(words <= 700, "README.md has {words} words");
    // What stands between fences is code.
    let prose = text.split("```").step_by(2).collect::<String>();
    let mut lines = 0;
    for line in prose.lines() {
        // Each point of a list is a paragraph of its own.
        let begins = line.starts_with("- ") || line.starts_with(|c: char| c.is_ascii_digit());
        lines = match line {
            "" => 0,
            table if table.starts_with('|') => 0,
            _ if begins => 1,
            _ => lines + 1,
        };
        assert!(lines <= 5, "a paragraph of README.md is too long, at: {line}");
    }
}

/// Without `..`.
fn normal(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for part in path.components() {
        match part {
            std::path::Component::ParentDir => drop(normal.pop()),
            other => normal.push(other),
        }
    }
    normal
}
