//! Checks a user-data file: what a node would get from it, and what the image would ignore.

mod files;
pub mod image;
mod merge;
mod owners;

use std::ops::Range;
use std::path::Path;

use files::{Loss, Target};
use host::input_file;
use image::Modules;
use merge::Merge;
use model::node_api::config::Config;
use model::paths::{NODE_API_FILE, ROLE_FILE};
use model::role::NodeSpec;
use owners::Owners;

use model::text::hidden::shown;
use model::text::input::{Findings, Problem, Reason, Report, Severity, Source};
use model::text::yaml::tree::Node;
use model::user_data::{Kind, MAX_USER_DATA_BYTES, MERGE_AFTER, Part, UserData, decode_base64, file};

const USERS: &str = "users";
/// The agent sets the host name from the role file at each boot.
const HOST_NAME_KEYS: [&str; 5] =
    ["hostname", "fqdn", "prefer_fqdn_over_hostname", "preserve_hostname", "manage_etc_hosts"];
/// The seed turns these off, in case a module that reads them is enabled.
const LOGIN_KEYS: [&str; 3] = ["disable_root", "ssh_pwauth", "allow_public_ssh_keys"];

/// Whether the file begins like user-data, possibly in base64.
pub fn is_in(path: &Path) -> bool {
    let bytes = path.is_file().then(|| input_file::read(path, MAX_USER_DATA_BYTES as u64).ok()).flatten();
    bytes.is_some_and(|bytes| UserData::is_in(&decode_base64(&bytes).unwrap_or(bytes)))
}

/// Returns the report on the user-data, followed by the problems of the role file and the node API file in it.
pub fn check(path: &Path) -> Vec<Report> {
    let findings = Findings::default();
    let read = input_file::read(path, MAX_USER_DATA_BYTES as u64)
        .map_err(|error| format!("cannot read the user-data: {error}"));
    let parsed = read.and_then(|bytes| {
        let decoded = decode_base64(&bytes).filter(|it| UserData::is_in(it));
        if decoded.is_some() {
            let remedy = "for a seed disk, decode the file first";
            findings.warning("", "the file is base64, which cloud-init decodes only from vSphere's guestinfo or a vApp property", remedy);
        }
        UserData::parse(&decoded.unwrap_or(bytes)).map_err(|error| error.to_string())
    });
    match parsed {
        Ok(user_data) => Checker::new(&user_data, path, findings).run(),
        Err(cause) => {
            findings.error(
                "",
                cause,
                "generate the user-data again, with the seed's `user-data` as one part",
            );
            vec![findings.into_report(Source::new(path, ""))]
        }
    }
}

/// A YAML node, and the index of its part.
#[derive(Clone, Copy)]
struct Item<'a> {
    part: usize,
    node: &'a Node,
}

struct Checker<'a> {
    user_data: &'a UserData,
    path: &'a Path,
    findings: Findings,
}

impl<'a> Checker<'a> {
    fn new(user_data: &'a UserData, path: &'a Path, findings: Findings) -> Self {
        Self { user_data, path, findings }
    }

    fn run(self) -> Vec<Report> {
        let trees = Vec::from_iter(
            self.user_data.parts.iter().enumerate().filter_map(|(n, _)| Some((n, self.parse(n)?))),
        );
        let configs = Vec::from_iter(trees.iter().map(|(part, tree)| Item { part: *part, node: tree }));
        let modules = Modules::enabled_by(&Vec::from_iter(configs.iter().map(|it| it.node)));
        self.user_data.parts.iter().enumerate().for_each(|(n, part)| self.check_kind(n, part, &modules));
        configs.iter().for_each(|config| self.check_keys(*config, &modules));
        let (spec, inner) = self.check_seed(&configs);
        let (files, mut owners) = (self.merged(&configs, file::KEY), Owners::of_image());
        for entry in self.merged(&configs, USERS).into_iter().filter(|_| modules.reads(USERS)) {
            self.note(entry, USERS, &format!("the node gets the user {}", describe(entry.node)));
            owners.add_user(entry.node);
        }
        for config in configs.iter().filter(|_| modules.reads(USERS)) {
            config.node.get("user").into_iter().for_each(|user| owners.add_user(user));
            config.node.get("groups").into_iter().for_each(|groups| owners.add_groups(groups));
        }
        self.check_files(files, &Target { modules: &modules, owners, spec: spec.as_ref() });
        let report = self.findings.into_report(Source::new(self.path, &self.user_data.text));
        [report].into_iter().chain(inner).collect()
    }

    fn parse(&self, part: usize) -> Option<std::rc::Rc<Node>> {
        let (cause, line) = match self.user_data.parts[part].cloud_config() {
            Ok(Some(tree)) if !matches!(*tree, Node::Mapping { .. }) => {
                ("is not a YAML mapping".to_owned(), 1)
            }
            Ok(tree) => return tree,
            Err(error) => (error.to_string(), error.line),
        };
        let offset = self.user_data.parts[part].text.split_inclusive('\n').take(line - 1).map(str::len).sum();
        let message = format!("part {} {cause}, so cloud-init ignores it", part + 1);
        self.record(
            self.span(part, offset),
            "",
            Reason::SyntaxError,
            Severity::Error,
            &message,
            "correct that part",
        );
        None
    }

    fn check_kind(&self, n: usize, part: &Part, modules: &Modules) {
        let (reason, severity, effect, remedy) = match part.kind {
            Kind::CloudConfig => return,
            Kind::Script if !modules.has("scripts_user") => (
                Reason::Ignored,
                Severity::Warning,
                "is a script, which the image does not run",
                IGNORED_REMEDY,
            ),
            Kind::Script | Kind::Hook => (Reason::Applied, Severity::Note, "runs on the node as root", ""),
            Kind::Include | Kind::Template | Kind::JsonPatch => (
                Reason::Unchecked,
                Severity::Warning,
                "is evaluated on the node, so it cannot be checked here",
                "check its result, and set `merge_how` in it if it has `write_files` or `users`",
            ),
            Kind::Archive | Kind::Unknown => (
                Reason::Ignored,
                Severity::Error,
                "has no type that cloud-init recognises, so it is ignored",
                "start the part with the line `#cloud-config`, and save it as UTF-8 without a byte order mark",
            ),
        };
        self.record(self.span(n, 0), "", reason, severity, &format!("part {} {effect}", n + 1), remedy);
    }

    fn merge_of(&self, config: Item<'_>) -> Merge {
        Merge::of(config.node, self.user_data.parts[config.part].merge_type.as_deref())
    }

    fn check_keys(&self, config: Item<'_>, modules: &Modules) {
        if let Merge::Nothing(cause) = self.merge_of(config) {
            let message = format!("part {} {cause}, so cloud-init ignores it", config.part + 1);
            self.problem(
                config,
                "merge_how",
                Severity::Error,
                &message,
                &format!("set `merge_how: \"{MERGE_AFTER}\"`"),
            );
        }
        for (node, _) in config.node.entries() {
            let (key, item) = (node.text().unwrap_or_default(), Item { node, ..config });
            if key == "<<"
                || (is_seed(config.node) && [&HOST_NAME_KEYS[..], &LOGIN_KEYS].concat().contains(&key))
            {
                continue;
            }
            if HOST_NAME_KEYS.contains(&key) {
                self.problem(
                    item,
                    key,
                    Severity::Warning,
                    "the agent sets the host name and /etc/hosts from the role file",
                    "remove this key",
                );
            } else if !modules.reads(key) {
                self.problem(item, key, Severity::Warning, "the image ignores this key", IGNORED_REMEDY);
            }
        }
    }

    /// Returns the site's entries in the merged list `key`, and reports those that the merge drops.
    fn merged<'n>(&self, configs: &[Item<'n>], key: &str) -> Vec<Item<'n>> {
        let mut list = None;
        for config in configs {
            let entries =
                |value: &'n Node| Vec::from_iter(value.items().iter().map(|node| Item { node, ..*config }));
            let mut values =
                config.node.entries().filter(|(name, _)| name.text() == Some(key)).map(|(_, value)| value);
            let Some(last) = values.next_back() else { continue };
            let repeated = values.flat_map(entries).collect();
            self.report_dropped(
                repeated,
                key,
                "the key appears again in this part",
                "join the lists, or use a MIME part for each",
            );
            let merge = self.merge_of(*config);
            let remedy = match is_seed(config.node) {
                true => "run `kindling render` again, and use the new seed without changes".to_owned(),
                false => format!("set `merge_how: \"{MERGE_AFTER}\"` in part {}", config.part + 1),
            };
            let cause = format!("part {} does not add its list to the earlier one", config.part + 1);
            self.report_dropped(merge.apply(&mut list, entries(last)), key, &cause, &remedy);
        }
        list.into_iter().flatten().filter(|entry| !is_seed_entry(entry.node)).collect()
    }

    /// The agent restores the seed's files, and root has no password in the image.
    fn report_dropped(&self, entries: Vec<Item<'_>>, key: &str, cause: &str, remedy: &str) {
        for entry in entries.into_iter().filter(|entry| !is_seed_entry(entry.node)) {
            let message = format!("cloud-init drops {}, because {cause}", describe(entry.node));
            self.problem(entry, key, Severity::Error, &message, remedy);
        }
    }

    fn check_files(&self, mut entries: Vec<Item<'_>>, target: &Target<'_>) {
        // Without the module, the key itself is reported.
        entries.retain(|entry| file::is_deferred(entry.node) || target.modules.reads(file::KEY));
        for (&entry, loss) in entries.iter().zip(target.losses(entries.iter().map(|entry| entry.node))) {
            let name = describe(entry.node);
            match loss {
                None => self.note(entry, file::KEY, &format!("the node gets {name}")),
                Some(Loss { severity, cause, remedy, .. }) => {
                    let message = format!("the node does not get {name}: {cause}");
                    self.problem(entry, file::KEY, severity, &message, &remedy);
                }
            }
        }
    }

    /// Checks the seed's two files, and returns the role file and the reports that have problems.
    fn check_seed(&self, configs: &[Item<'_>]) -> (Option<NodeSpec>, Vec<Report>) {
        let (mut role, mut reports) = (None, Vec::new());
        for path in [ROLE_FILE, NODE_API_FILE] {
            let mut entries = configs.iter().flat_map(|config| {
                file::entries(config.node)
                    .filter(|it| file::path(it) == Some(path))
                    .map(|node| Item { node, ..*config })
            });
            let Some(entry) = entries.next() else {
                if path == ROLE_FILE {
                    let remedy = "add the seed's `user-data`, from `kindling render`, as a part of type text/cloud-config";
                    self.findings.error(
                        "",
                        "no valid part has a role file, so the node would not be configured",
                        remedy,
                    );
                }
                continue;
            };
            let refuse = |entry, message: &str, remedy| {
                self.record(
                    self.span_of(entry),
                    file::KEY,
                    Reason::InvalidValue,
                    Severity::Error,
                    &format!("{path} {message}"),
                    remedy,
                )
            };
            entries.for_each(|second| refuse(second, "appears twice", "include only one node's seed"));
            if !entry
                .node
                .at(&["permissions"])
                .is_some_and(|mode| mode.ends_with("600") || mode.ends_with("400") || mode == "384")
            {
                refuse(
                    entry,
                    "would be readable by other users",
                    "use the seed without changes: it sets the mode 0600",
                );
            }
            let Some(text) = file::content(entry.node).and_then(|it| String::from_utf8(it).ok()) else {
                refuse(entry, "cannot be decoded", "use the seed without changes");
                continue;
            };
            let source = Source::new(format!("{}:{path}", self.path.display()), text);
            let parsed = if path == ROLE_FILE {
                NodeSpec::parse(source).map(|(spec, warnings)| {
                    reports.push(warnings);
                    let spec = role.insert(spec);
                    format!(
                        "the role file of {} ({}) in cluster {}",
                        spec.name,
                        spec.role_name(),
                        spec.cluster
                    )
                })
            } else {
                Config::parse(source).map(|_| "the node API file".into())
            };
            match parsed {
                Ok(what) => self.note(entry, file::KEY, &format!("the node gets {what}")),
                Err(report) => reports.push(report),
            }
        }
        reports.retain(|report| !report.problems.is_empty());
        (role, reports)
    }

    fn note(&self, item: Item<'_>, key: &str, message: &str) {
        self.record(self.span_of(item), key, Reason::Applied, Severity::Note, message, "");
    }

    fn problem(&self, item: Item<'_>, key: &str, severity: Severity, message: &str, remedy: &str) {
        self.record(self.span_of(item), key, Reason::Ignored, severity, message, remedy);
    }

    fn record(
        &self,
        span: Range<usize>,
        key: &str,
        reason: Reason,
        severity: Severity,
        message: &str,
        remedy: &str,
    ) {
        let (key, message, remedy) = (shown(key), message.to_owned(), remedy.to_owned());
        self.findings.record(Problem { key, span, message, remedy, severity, reason });
    }

    /// A mapping is located by its first key.
    fn span_of(&self, item: Item<'_>) -> Range<usize> {
        let span = item.node.span().or_else(|| item.node.entries().next()?.0.span());
        self.span(item.part, span.map_or(0, |span| span.start))
    }

    /// A position in an encoded part is reported as the start of that part.
    fn span(&self, part: usize, offset: usize) -> Range<usize> {
        let part = &self.user_data.parts[part];
        let start = part.offset + if part.is_verbatim { offset } else { 0 };
        start..start
    }
}

const IGNORED_REMEDY: &str =
    "remove it, bake its effect into the image, or enable its module as docs/role-file.md describes";

fn is_seed(config: &Node) -> bool {
    file::entries(config).any(|entry| file::path(entry) == Some(ROLE_FILE))
}

/// Whether a `write_files` or `users` entry is one that `kindling render` writes.
fn is_seed_entry(entry: &Node) -> bool {
    let only_locks_root = entry.at(&["name"]) == Some("root")
        && entry.get("lock_passwd").is_some()
        && entry.entries().count() == 2;
    only_locks_root || file::path(entry).is_some_and(|path| [ROLE_FILE, NODE_API_FILE].contains(&path))
}

fn describe(entry: &Node) -> String {
    shown(file::path(entry).or_else(|| entry.at(&["name"])).or_else(|| entry.text()).unwrap_or("this entry"))
}
