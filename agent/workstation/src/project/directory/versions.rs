//! Identifies a version of the cluster file and its `source` files, in the directory and in its git history.

use std::path::Path;
use std::time::Duration;

use toml::Value;

use host::atomic::directory_of;
use host::linux::Linux;
use host::{Command, Host, input_file};
use model::digest::sha256;
use model::role::manifest::MAX_MANIFEST_BYTES;

const MAX_COMMITS: usize = 100;
const GIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the digest of the files as they are. A pipe cannot be read twice, and has none.
pub fn current(cluster_file: &Path) -> Option<String> {
    Some(digest(&read(cluster_file)?, |source| read(&directory_of(cluster_file).join(source))))
}

/// Returns the digests of the versions that led to the checked-out commit, oldest first. Without git, there are none.
pub fn committed(cluster_file: &Path) -> Vec<String> {
    let directory = directory_of(cluster_file).to_string_lossy();
    let name = cluster_file.file_name().unwrap_or_default().to_string_lossy();
    let git = |args: &[&str]| {
        let args = [&["-C", &directory, "--literal-pathspecs"], args].concat();
        Linux::default().run(&Command::query("git", args).timeout(GIT_TIMEOUT)).ok().map(|it| it.stdout)
    };
    let (limit, sources) =
        (format!("--max-count={MAX_COMMITS}"), sources(&read(cluster_file).unwrap_or_default()));
    let mut log = vec!["rev-list", "--topo-order", "--reverse", &limit, "HEAD", "--", &name];
    log.extend(sources.iter().map(String::as_str).filter(|it| Path::new(it).is_relative()));
    let version = |commit: &str| {
        let show = |path: &str| git(&["cat-file", "blob", &format!("{commit}:./{path}")]);
        // A source may be generated, and not be in git.
        Some(digest(&show(&name)?, |source| {
            show(source).or_else(|| read(&directory_of(cluster_file).join(source)))
        }))
    };
    git(&log).unwrap_or_default().lines().filter_map(version).collect()
}

fn read(path: &Path) -> Option<String> {
    path.is_file().then(|| input_file::read_text_within(path, MAX_MANIFEST_BYTES).ok()).flatten()
}

fn digest(cluster_file: &str, read_source: impl Fn(&str) -> Option<String>) -> String {
    let contents = sources(cluster_file).into_iter().map(|it| read_source(&it).unwrap_or_default());
    sha256(Vec::from_iter([cluster_file.to_owned()].into_iter().chain(contents)).join("\0"))
}

/// An earlier version of the file need not be valid, so this looks only for the `source` of each table in an array.
fn sources(cluster_file: &str) -> Vec<String> {
    fn find(value: &Value) -> Vec<String> {
        match value {
            Value::Table(table) => table.values().flat_map(find).collect(),
            Value::Array(items) => {
                items.iter().filter_map(|it| Some(it.get("source")?.as_str()?.into())).collect()
            }
            _ => Vec::new(),
        }
    }
    find(&Value::Table(cluster_file.parse().unwrap_or_default()))
}
