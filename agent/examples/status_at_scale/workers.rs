//! The copies of the real worker: their lines in the cluster file, and their API objects.

use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::{Value, json};

use super::Result;
use model::role::types::RoleName;
use workstation::project::cluster_file::Cluster;

const PREFIX: &str = "copy-";
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 0, 1, 1);
/// The kubelet's default for `nodeStatusMaxImages`. A test node has far fewer images than a node in production.
const IMAGES: usize = 50;

pub struct Workers {
    pub original: String,
    address: Ipv4Addr,
    count: usize,
    are_present: AtomicBool,
}

impl Workers {
    pub fn of(cluster: &Cluster, count: usize) -> Result<Self> {
        let worker = cluster.with_role(RoleName::Worker).next().ok_or("the cluster has no worker")?;
        Ok(Self {
            original: worker.name.to_string(),
            address: worker.address.ip(),
            count,
            are_present: false.into(),
        })
    }

    pub fn are_present(&self) -> bool {
        self.are_present.load(Ordering::SeqCst)
    }

    pub fn set_present(&self, are_present: bool) {
        self.are_present.store(are_present, Ordering::SeqCst);
    }

    pub fn last(&self) -> String {
        name(self.count - 1)
    }

    /// Enlarges a cluster file whose last table is `[nodes]`.
    pub fn add_to(&self, file: &str) -> Result<String> {
        let line = file.lines().find(|line| line.starts_with(&format!("{} = ", self.original)));
        let line = line.ok_or("the worker is not an inline table")?;
        let copies = String::from_iter((0..self.count).map(|index| self.rename(line, index) + "\n"));
        Ok(format!("pods = \"172.16.0.0/12\"\n{file}{copies}").replace("/24\"", "/16\""))
    }

    /// Replaces the name of a copy in `text` with that of the original.
    pub fn with_original(&self, text: &str) -> String {
        copy_in(text).map_or_else(|| text.into(), |index| text.replace(&name(index), &self.original))
    }

    /// Converts a response about the original to one about the copy that `request` names, if it names one.
    pub fn adapt(&self, response: &str, request: &str) -> String {
        copy_in(request).map_or_else(|| response.into(), |index| self.rename(response, index))
    }

    /// Returns the copies of a list item, or nothing unless each worker has such an object.
    pub fn copies(&self, item: &Value) -> Vec<String> {
        let is_replica = item["metadata"]["ownerReferences"][0]["kind"] == "ReplicaSet";
        let is_own =
            [&item["metadata"]["name"], &item["spec"]["nodeName"]].iter().any(|it| **it == self.original)
                || item["spec"]["username"] == format!("system:node:{}", self.original);
        if !is_own || is_replica {
            return Vec::new();
        }
        let mut item = item.clone();
        for key in ["name", "uid"] {
            if let Some(Value::String(text)) =
                item["metadata"].get_mut(key).filter(|it| **it != self.original)
            {
                *text = format!("{text}-{}", self.original);
            }
        }
        if let Some(Value::Array(images)) = item.pointer_mut("/status/images") {
            images.extend((images.len()..IMAGES).map(|index| {
                let image = format!("registry.example.org/team/application-{index}");
                json!({ "names": [format!("{image}@sha256:{index:064}"), format!("{image}:v1.2.3")], "sizeBytes": 1 << 27 })
            }));
        }
        let text = item.to_string();
        (0..self.count).map(|index| self.rename(&text, index)).collect()
    }

    /// Replaces the name only at the end of a string or a key, since random IDs may contain it.
    fn rename(&self, text: &str, index: usize) -> String {
        let address = Ipv4Addr::from(u32::from(FIRST_ADDRESS) + index as u32);
        let text = text.replace(&self.address.to_string(), &address.to_string());
        ["\"", " ="]
            .iter()
            .fold(text, |text, end| text.replace(&format!("{}{end}", self.original), &(name(index) + end)))
    }
}

fn name(index: usize) -> String {
    format!("{PREFIX}{index:04}")
}

fn copy_in(text: &str) -> Option<usize> {
    text.split_once(PREFIX)?.1.get(..4)?.parse().ok()
}
