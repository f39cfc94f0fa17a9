//! Commands take their default files from one cluster directory, and never lose each other's changes.

use std::fs;
use std::process::Stdio;

use crate::cli::Workstation;

fn keys(workstation: &Workstation) -> usize {
    fs::read_to_string(workstation.0.path("secrets.toml")).unwrap().matches(", # key-").count()
}

#[test]
fn cluster_file_of_another_directory_is_never_combined_with_these_secrets_or_seeds() {
    let Some(staging) = Workstation::with_seeds() else { return };
    staging.expect("new prod --example stacked", 0, "wrote");
    let before = staging.files();
    for command in
        ["render", "plan --node master1", "operator add ada --role admin", "snapshot fetch", "secrets fetch"]
    {
        staging.expect(
            &format!("{command} --cluster prod/cluster.toml"),
            78,
            "pass --secrets prod/secrets.toml",
        );
    }
    assert!(staging.files() == before);

    staging.expect("render --cluster prod/cluster.toml --secrets prod/secrets.toml", 0, "prod/seeds/master1");
    let after = staging.files();
    assert!(before.iter().all(|(path, content)| after[path] == *content));
}

#[test]
fn default_files_are_next_to_the_cluster_file() {
    let Some(parent) = Workstation::empty() else { return };
    parent.expect("new prod --example stacked", 0, "wrote");
    parent.expect("render --cluster prod/cluster.toml", 0, "prod/seeds/admin.conf");
    parent.expect(
        "operator add ada --role viewer --cluster-role none --cluster prod/cluster.toml",
        0,
        "prod/operators/ada.pem",
    );
    assert_eq!(fs::read_dir(&parent.0.0).unwrap().count(), 1);
}

#[test]
fn concurrent_commands_keep_every_key_and_credential() {
    let Some(workstation) = Workstation::with_seeds() else { return };
    let lines = (0..6).flat_map(|n| {
        [
            "secrets rotate-encryption-key".into(),
            format!("operator add o{n} --role admin --cluster-role none"),
        ]
    });
    let spawn = |line: String| {
        workstation.command(&line).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()
    };
    assert!(Vec::from_iter(lines.map(spawn)).iter_mut().all(|child| child.wait().unwrap().success()));
    assert_eq!(
        (keys(&workstation), workstation.expect("operator list", 0, "o5").matches("active").count()),
        (7, 7)
    );
}

#[test]
fn seed_with_an_unknown_key_is_not_overwritten_until_the_remedy_has_saved_the_key() {
    let Some(workstation) = Workstation::with_seeds() else { return };
    let stale = fs::read_to_string(workstation.0.path("secrets.toml")).unwrap();
    workstation.expect("secrets rotate-encryption-key", 0, "added");
    workstation.expect("render", 0, "wrote");
    workstation.0.write("secrets.toml", &stale);
    let before = workstation.files();
    workstation.expect("render", 78, "kindling secrets fetch");
    workstation.expect("secrets fetch", 1, "cannot read the cluster's ledger");
    workstation.expect("secrets fetch --offline --dry-run", 0, "add the encryption key");
    assert!(workstation.files() == before);
    workstation.expect("secrets fetch --offline", 0, "add the encryption key");
    workstation.expect("render", 0, "admin.conf");
    assert_eq!(keys(&workstation), 2);
}
