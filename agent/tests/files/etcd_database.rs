//! The reader of etcd's database file, against a snapshot of a real etcd.

use std::collections::BTreeMap;
use std::io::Cursor;
use std::process::{Child, Command, Stdio};

use nix::sched::{CloneFlags, unshare};

use crate::support::{Scratch, here};
use host::etcd_database::Database;

struct Etcd(Child);

impl Drop for Etcd {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

fn etcdctl(arguments: &[&str], input: &str) {
    let mut command = Command::new("etcdctl");
    command.args(["--command-timeout=60s", "--dial-timeout=60s"]).args(arguments);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    std::io::Write::write_all(&mut child.stdin.take().unwrap(), input.as_bytes()).unwrap();
    assert!(child.wait().unwrap().success(), "etcdctl {arguments:?}");
}

fn live_values(file: &[u8]) -> std::io::Result<BTreeMap<String, String>> {
    let (mut found, text) = (BTreeMap::new(), |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned());
    Database::open(Cursor::new(file))?
        .live_values(&mut |key, value| _ = found.insert(text(key), text(value)))?;
    Ok(found)
}

#[test]
fn live_values_are_those_that_etcd_serves_and_a_damaged_file_causes_no_panic() {
    if unshare(CloneFlags::CLONE_NEWNET).is_err() || Command::new("etcd").arg("--version").output().is_err() {
        return here::skip("this test needs root and etcd");
    }
    assert!(Command::new("ip").args(["link", "set", "lo", "up"]).status().unwrap().success());
    let scratch = Scratch::new();
    let _etcd = Etcd(Command::new("etcd").current_dir(&scratch.0).stderr(Stdio::null()).spawn().unwrap());
    let snapshot = |name: &str| {
        etcdctl(&["snapshot", "save", scratch.path(name).to_str().unwrap()], "");
        std::fs::read(scratch.path(name)).unwrap()
    };
    let mut expected = BTreeMap::from([("first".to_owned(), "1".to_owned())]);
    etcdctl(&["put", "first", "1"], "");
    assert_eq!(live_values(&snapshot("inline")).unwrap(), expected);

    // Overwritten and deleted keys, enough of them for branch pages, and values that overflow a page.
    for round in 0..12 {
        let mut transaction = "\n".to_owned();
        for number in round * 40..round * 40 + 100 {
            let (key, value) =
                (format!("key-{number}"), round.to_string().repeat(if number % 50 == 0 { 9000 } else { 90 }));
            if (number + round) % 7 == 0 {
                transaction += &format!("del {key}\n");
                expected.remove(&key);
            } else {
                transaction += &format!("put {key} {value}\n");
                expected.insert(key, value);
            }
        }
        etcdctl(&["txn", "--interactive=false"], &(transaction + "\n\n"));
    }
    let file = snapshot("large");
    assert!(live_values(&file).unwrap() == expected);
    assert_eq!(Database::open(Cursor::new(&file)).unwrap().revision().unwrap(), 14);
    assert_eq!(Database::open(Cursor::new(&file)).unwrap().cluster_version().unwrap().major, 3);

    assert!(live_values(&file[..file.len() / 4]).is_err());
    let is_refused = |at: &usize| {
        let mut damaged = file.clone();
        damaged[*at] ^= 0xff;
        live_values(&damaged).is_err()
    };
    // The headers are at the start of each page.
    assert!(
        (0..file.len() - 4096)
            .step_by(4096)
            .map(|page| page + 8 + page / 4096 % 24)
            .filter(is_refused)
            .count()
            > 10
    );
}
