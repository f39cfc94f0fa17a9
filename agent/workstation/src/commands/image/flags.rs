//! Offers the options in `image/options` as flags, and converts them to the variables of `image/bake`, which validates them.

use std::env;
use std::path::PathBuf;

use clap::builder::PossibleValuesParser;
use clap::{Arg, ArgAction, ArgMatches, Command};

use crate::commands::flags::ClusterFile;
use crate::image::Variables;
use model::error::{CliError, Exit};
use model::role::shared::Images;

const OPTIONS: &str = include_str!("../../../../../image/options");

/// Returns the columns of each option: variable, flag, value, group and help.
fn options() -> impl Iterator<Item = [&'static str; 5]> {
    let rows = OPTIONS.lines().filter(|line| !line.starts_with('#'));
    rows.map(|line| Vec::from_iter(line.split('|')).try_into().expect("an option has five columns"))
}

/// The values of all options. Without `HAS_CONTENT`, only those of the group `source` are flags.
pub struct Table<const HAS_CONTENT: bool>(Variables);

impl<const HAS_CONTENT: bool> clap::Args for Table<HAS_CONTENT> {
    fn augment_args(command: Command) -> Command {
        command.args(options().filter(|[.., group, _]| HAS_CONTENT || *group == "source").map(
            |[_, flag, value, _, help]| {
                let arg = Arg::new(flag).long(flag).help(help);
                match value {
                    "" => arg.action(ArgAction::SetTrue),
                    "LIST" => arg.value_name(value).value_delimiter(',').action(ArgAction::Append),
                    "SECONDS" => arg.value_name(value).value_parser(clap::value_parser!(u64)),
                    words if words.contains(',') => {
                        arg.value_name("NAME").value_parser(PossibleValuesParser::new(words.split(',')))
                    }
                    _ => arg.value_name(value),
                }
            },
        ))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<const HAS_CONTENT: bool> clap::FromArgMatches for Table<HAS_CONTENT> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let value = |[name, flag, value, ..]: [&str; 5]| {
            let words = matches.try_get_raw(flag).ok().flatten().into_iter().flatten();
            let text = Vec::from_iter(words.map(|word| word.to_string_lossy())).join(" ");
            (
                name.to_owned(),
                if value.is_empty() { String::from(if text == "true" { "1" } else { "" }) } else { text },
            )
        };
        Ok(Self(options().map(value).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|table| *self = table)
    }
}

impl<const HAS_CONTENT: bool> Table<HAS_CONTENT> {
    fn get(&self, name: &str) -> Option<String> {
        Some(self.0[name].clone()).filter(|value| !value.is_empty())
    }

    pub fn out(&self) -> PathBuf {
        self.get("OUT")
            .unwrap_or(format!("build/image/{}", self.get("DISTRO").as_deref().unwrap_or("ubuntu")))
            .into()
    }

    pub fn cache(&self) -> Result<PathBuf, CliError> {
        let base =
            variable("XDG_CACHE_HOME").map(PathBuf::from).or_else(|| Some(env::home_dir()?.join(".cache")));
        let named = self.get("KINDLING_CACHE").or(variable("KINDLING_CACHE")).map(PathBuf::from);
        named.or(base.map(|it| it.join("kindling"))).ok_or_else(|| {
            CliError::new(
                Exit::Config,
                "this user has no home directory for the cache",
                "pass --cache DIRECTORY",
            )
        })
    }

    pub fn variables(&self, file: &ClusterFile) -> Result<Variables, CliError> {
        let (mut all, directory) = (self.0.clone(), self.get("KUBERNETES_DIR"));
        let mut default = |name: &str, value: Option<String>| {
            all.insert(name.into(), self.get(name).or(value).unwrap_or_default());
        };
        default("KUBERNETES", directory.as_ref().map(|_| "dir".into()));
        default("OUT", Some(self.out().display().to_string()));
        default("KINDLING_CACHE", Some(self.cache()?.display().to_string()));
        default("AGENT", default_agent().map(|path| path.display().to_string()));
        default("SOURCE_DATE_EPOCH", variable("SOURCE_DATE_EPOCH"));
        // A URL may contain a password, which must not be an argument. KINDLING_PROXY also selects the path to a cluster, and
        // a SOCKS proxy can mean only that, because the bake cannot use one.
        for [name, ..] in options().filter(|[_, _, value, ..]| ["URL", "SOURCE"].contains(value)) {
            default(name, variable(&format!("KINDLING_{name}")).filter(|url| !url.starts_with("socks5")));
        }
        if let Some(cluster) = file.load_optional()? {
            let addons = Images::OPTIONAL_ADDONS.into_iter().filter(|name| cluster.images.has_addon(name));
            default("ADDONS", Some(Vec::from_iter(addons).join(" ")));
            default("KUBERNETES_VERSION", directory.is_none().then(|| cluster.kubernetes.to_string()));
            default("IMAGE_REPOSITORY", cluster.images.image_repository);
        }
        Ok(all)
    }
}

fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

/// The package has a smaller binary for the nodes. `cargo install` builds only this one, which has all node commands too.
fn default_agent() -> Option<PathBuf> {
    let own = env::current_exe().ok()?;
    Some(own.with_file_name("../lib/kindling/kindling-node").canonicalize().unwrap_or(own))
}
