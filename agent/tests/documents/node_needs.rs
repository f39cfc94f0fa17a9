//! The bake's list of programs against the commands in the agent's source.

use std::collections::BTreeSet;
use std::path::Path;

fn programs_in(directory: &Path, found: &mut BTreeSet<String>) {
    for path in directory.read_dir().unwrap().map(|entry| entry.unwrap().path()) {
        if path.ends_with("fake") || path.ends_with("tests.rs") {
            continue;
        } else if path.is_dir() {
            programs_in(&path, found);
            continue;
        }
        let text = std::fs::read_to_string(path).unwrap();
        let code = String::from_iter(text.split("#[cfg(test)]").next().unwrap().split_whitespace());
        for call in ["Command::new(\"", "Command::query(\"", "query(host,\"", "lines(\""] {
            found.extend(code.split(call).skip(1).map(|rest| rest.split('"').next().unwrap().to_owned()));
        }
    }
}

#[test]
fn bake_checks_each_program_that_the_agent_runs() {
    let agent = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut used = BTreeSet::new();
    ["node/src", "host/src"].iter().for_each(|directory| programs_in(&agent.join(directory), &mut used));
    assert!(used.contains("kubeadm") && used.contains("ss"), "{used:?}");
    let table = std::fs::read_to_string(agent.join("../image/steps/node-needs")).unwrap();
    let listed =
        table.lines().filter_map(|line| line.strip_prefix("program ")).flat_map(str::split_whitespace);
    // `lines` also reads files.
    used.retain(|name| !name.starts_with("/proc/"));
    // etcdctl 3.5 can replace etcdutl.
    listed.chain(["etcdutl"]).for_each(|name| _ = used.remove(name));
    assert!(used.is_empty(), "add {used:?} to image/steps/node-needs");
}
