//! One cluster with every setting that can stand beside the others, byte for byte: for a machine of each role its seed
//! and its plan with all files. Other tests compare only the lines that they are about.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use crate::support::{bless, cluster, data, dummies};
use model::role::NodeSpec;
use model::text::input::Source;
use node::bootstrap::assumed_facts::assumed;
use node::bootstrap::plan::plan;
use workstation::project::seeds;

/// Steps, commands, and files with their content.
fn plan_of(role_file: &str) -> String {
    let (spec, _) =
        NodeSpec::parse(Source::new("role.toml", role_file)).unwrap_or_else(|report| panic!("{report}"));
    let mut text = String::new();
    for (n, step) in plan(&spec, &assumed(&spec)).iter().enumerate() {
        let _ = writeln!(text, "{}. {}: {}", n + 1, step.id, step.title);
        for command in step.commands() {
            let _ = writeln!(text, "run {command}");
        }
        for file in step.files() {
            let _ = writeln!(text, "write {} {:04o}\n{}", file.path.display(), file.mode, file.content);
        }
    }
    text
}

fn files_below(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).into_iter().flatten() {
        let path = entry.unwrap().path();
        if path.is_dir() { files.extend(files_below(&path)) } else { files.push(path) }
    }
    files
}

#[test]
fn a_cluster_with_every_setting_is_rendered_and_planned_as_recorded() {
    let cluster = cluster(&fs::read_to_string(data("full.toml")).unwrap());
    let folder = data("golden").join("full");
    let mut expected: BTreeMap<PathBuf, String> = BTreeMap::new();
    for name in ["master1", "node1", "ha1", "etcd1"] {
        let node = cluster.node(name).unwrap();
        let seed = seeds::seed_of(&cluster, &dummies(), node).unwrap();
        let role_file = seed.role.expose().to_owned();
        expected.insert(folder.join(name).join("plan.txt"), plan_of(&role_file));
        expected.insert(folder.join(name).join("role.toml"), role_file);
        expected.insert(folder.join(name).join("meta-data"), seed.meta_data);
        expected.insert(folder.join(name).join("network-config"), seed.network_config);
    }
    if bless() {
        let _ = fs::remove_dir_all(&folder);
        for (path, text) in &expected {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
    }
    let mut wrong = Vec::new();
    for path in files_below(&folder) {
        match expected.remove(&path) {
            Some(text) if text == fs::read_to_string(&path).unwrap() => {}
            Some(text) => wrong.push(format!("{} differs:\n{text}", path.display())),
            None => wrong.push(format!("{} is read by no test", path.display())),
        }
    }
    wrong.extend(expected.into_keys().map(|path| format!("{} is missing", path.display())));
    assert!(wrong.is_empty(), "{}\n`BLESS=1 cargo test --test files golden` writes them", wrong.join("\n"));
}
