//! etcd's programs for snapshots, and what else copies and moves its data.

use std::path::{Path, PathBuf};

use serde_json::json;

use super::Fake;
use super::disk::File;
use crate::Host;

const DATA: &str = "/var/lib/etcd/member";

fn option<'a>(args: &'a [String], name: &str) -> Option<&'a str> {
    args.iter().find_map(|arg| arg.strip_prefix(name)?.strip_prefix('='))
}

impl Fake {
    /// Asks the member on this machine.
    pub(super) fn etcdctl(&self, args: &[String]) -> Result<String, String> {
        let runs = self.etcd_runs() || self.active.borrow().contains_key("etcd.service");
        // Of an external etcd it is a folder.
        let data = self.text(DATA).or_else(|| self.text(&format!("{DATA}/snap/db")));
        let data = data.filter(|_| runs).ok_or("context deadline exceeded")?;
        let words: Vec<&str> = args.iter().map(String::as_str).filter(|arg| !arg.starts_with("--")).collect();
        match words[..] {
            ["endpoint", "status"] => {
                let given =
                    args.iter().find_map(|arg| arg.strip_prefix("--command-timeout=")?.strip_suffix('s'));
                if self.etcd_answers_after.get() > given.map_or(5, |it| it.parse().expect("seconds")) {
                    return Err("context deadline exceeded".into());
                }
                let status = json!({ "version": *self.etcd_version.borrow(), "dbSize": 1 << 30 });
                Ok(json!([{ "Endpoint": "https://127.0.0.1:2379", "Status": status }]).to_string())
            }
            ["snapshot", "save", path] => {
                self.leave_private(path, &format!("snapshot of {data:?}\n"));
                Ok(String::new())
            }
            _ => Err(format!("the fake knows no etcdctl {words:?}")),
        }
    }

    pub(super) fn etcdutl(&self, args: &[String]) -> Result<String, String> {
        let path = args[2].as_str();
        // The hash is at its end.
        if !self.is_whole(path) {
            return Err("snapshot missing hash but --skip-hash-check=false".into());
        }
        match args[1].as_str() {
            "status" => Ok(
                json!({ "hash": 1, "revision": 7, "totalKey": 9, "totalSize": 1 << 30, "version": "3.6.0" })
                    .to_string(),
            ),
            "restore" => {
                let folder = option(args, "--data-dir").expect("a folder");
                if self.has(&format!("{folder}/member")) {
                    return Err("data-dir exists".into());
                }
                let text = self.text(path).unwrap_or_default();
                self.leave_private(&format!("{folder}/member"), &format!("restored from {text}"));
                Ok(String::new())
            }
            verb => Err(format!("the fake knows no etcdutl snapshot {verb}")),
        }
    }

    /// The file system renames a folder whole or not at all.
    pub(super) fn rename(&self, from: &str, to: &str) {
        let mut disk = self.disk.borrow_mut();
        let moved: Vec<PathBuf> = disk.files.keys().filter(|path| path.starts_with(from)).cloned().collect();
        for path in moved {
            let file: File = disk.files.remove(&path).expect("it was just seen");
            let below = path.strip_prefix(from).expect("it is below");
            let new =
                if below.as_os_str().is_empty() { PathBuf::from(to) } else { Path::new(to).join(below) };
            disk.files.insert(new, file);
        }
        drop(disk);
        // A restored member is alone in its cluster.
        if to == DATA && self.text(DATA).is_some_and(|data| data.starts_with("restored from")) {
            self.cluster.borrow_mut().members = vec![(self.hostname(), self.own_peer_url())];
        }
    }
}
