//! Collects the files of a support archive. Whatever cannot be read is listed in `errors.txt`.

mod objects;

use std::io::{self, Write};
use std::ops::ControlFlow;

use serde_json::Value;

use crate::client::node_api::{Fleet, NodeError};
use crate::console;
use crate::project::cluster_file::Node;
use crate::project::secrets::Secrets;
use host::api::paths::{KUBE_SYSTEM, LARGE_PAGE_ITEMS, PAGE_ITEMS, SUPPORT_COLLECTIONS};
use host::api::read::Reader;
use host::kube::{Kube, KubeError};
use model::node_api::call::{Call, LogRequest, LogSource, View};
use model::node_api::views::Container;
use model::paths::unit;
use model::role::Mask;
use objects::redact;

/// How many nodes are collected at once. Their files are held in memory.
const BATCH_NODES: usize = 32;
const MAX_LOG_BYTES: usize = 32 << 20;

type File = (String, Result<String, String>);

pub struct Archive<'a, W: Write> {
    pub tar: tar::Builder<W>,
    pub mask: &'a Mask,
    pub errors: Vec<String>,
}

impl<W: Write> Archive<'_, W> {
    pub fn add(&mut self, (path, content): File) -> io::Result<()> {
        let text = match content {
            Ok(text) => self.mask.hide(&text),
            Err(error) => {
                self.errors.push(self.mask.hide(&format!("{path}: {error}")));
                return Ok(());
            }
        };
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(time::OffsetDateTime::now_utc().unix_timestamp().unsigned_abs());
        self.tar.append_data(&mut header, format!("support/{path}"), text.as_bytes())
    }

    pub fn add_nodes(&mut self, fleet: &Fleet, nodes: &[&Node], lines: u32) -> io::Result<()> {
        for (index, batch) in nodes.chunks(BATCH_NODES).enumerate() {
            console::progress(format!(
                "collecting nodes {} to {} of {}",
                index * BATCH_NODES + 1,
                index * BATCH_NODES + batch.len(),
                nodes.len()
            ));
            for (node, files) in fleet.each(batch, |node| of_node(fleet, node, lines)) {
                files.into_iter().try_for_each(|(name, content)| {
                    self.add((format!("nodes/{}/{name}", node.name), content))
                })?;
            }
        }
        Ok(())
    }

    pub fn add_objects(&mut self, kube: Result<Kube, String>) -> io::Result<()> {
        console::progress("collecting the Kubernetes objects");
        // Without etcd, each of the requests would time out.
        let kube = match kube.and_then(|kube| kube.nodes().map(|_| kube).map_err(|error| error.to_string())) {
            Ok(kube) => kube,
            Err(error) => return self.add(("kubernetes".into(), Err(error))),
        };
        for (group, resource) in
            SUPPORT_COLLECTIONS.into_iter().flat_map(|(group, list)| list.iter().map(move |it| (group, it)))
        {
            let content = collect_objects(&kube, group, resource);
            self.add((format!("kubernetes/{resource}.json"), content.map_err(|error| error.to_string())))?;
        }
        Ok(())
    }
}

/// Masks each object as it arrives, so that the ConfigMaps' values do not accumulate in memory.
fn collect_objects(api: &impl Reader, group: &str, resource: &str) -> Result<String, KubeError> {
    let (page_items, mut items) =
        (if resource == "configmaps" { LARGE_PAGE_ITEMS } else { PAGE_ITEMS }, Vec::new());
    api.for_each_paged(&format!("{group}/{resource}"), page_items, |mut item: Value| {
        redact(resource, &mut item);
        items.push(item);
    })?;
    Ok(format!("{:#}\n", Value::Array(items)))
}

fn of_node(fleet: &Fleet, node: &Node, lines: u32) -> Vec<File> {
    let mut files = Vec::new();
    // The first unreachable call ends the collection, and is already listed.
    let _ = collect_node(fleet, node, lines, &mut |name, result| {
        let is_unreachable = result.as_ref().is_err_and(NodeError::is_unanswered);
        files.push((name, result.map_err(|error| error.cause)));
        if is_unreachable { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    files
}

fn collect_node(
    fleet: &Fleet,
    node: &Node,
    lines: u32,
    add: &mut impl FnMut(String, Result<String, NodeError>) -> ControlFlow<()>,
) -> ControlFlow<()> {
    for view in
        View::ALL.into_iter().filter(|view| *view != View::Etcd || node.role == fleet.cluster.etcd_role())
    {
        match fleet.get::<Value>(node, view) {
            // An older agent lacks some views.
            Err(error) if error.reason == crate::client::node_api::Cause::Unsupported => {}
            result => add(format!("{}.json", view.name()), result.map(|value| format!("{value:#}\n")))?,
        }
    }
    add("metrics.txt".into(), fleet.text(node, &Call::Metrics))?;
    let mut logs = vec![("journal".to_owned(), LogSource::Journal), ("kernel".to_owned(), LogSource::Kernel)];
    // A busy kubelet soon pushes these units out of the journal's last lines.
    logs.extend(
        [unit::AGENT, unit::API, unit::UPGRADE, unit::TRIAL, unit::CERTS, unit::SNAPSHOT]
            .map(|it| (it.to_owned(), LogSource::Unit(it.into()))),
    );
    logs.extend(node.role.runs_kubelet().then(|| ("kubeadm".to_owned(), LogSource::Kubeadm)));
    let containers: Vec<Container> = fleet.get(node, View::Containers).unwrap_or_default();
    for Container { id, name, .. } in containers.into_iter().filter(|it| it.namespace == KUBE_SYSTEM) {
        let file = format!("{name}-{id}").replace(|c: char| !c.is_ascii_alphanumeric(), "-");
        logs.push((format!("containers/{file}"), LogSource::Container { name: id, previous: false }));
    }
    logs.into_iter().try_for_each(|(name, source)| {
        let mut text = String::new();
        let result =
            fleet.logs(node, &LogRequest { source, lines, since_secs: None, follow: false }, |line| {
                let is_full = text.len() > MAX_LOG_BYTES;
                text.extend([if is_full { "[truncated]" } else { line }, "\n"]);
                if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            });
        add(format!("logs/{name}.log"), result.map(|()| text))
    })
}

/// Each node masks the secrets that it still has. This mask covers the others, such as the bootstrap token.
pub fn mask_of(secrets: &Secrets) -> Mask {
    let mut mask = Mask::default();
    mask.add(&secrets.token.expose()[secrets.token.id().len() + 1..]);
    let passwords = [&secrets.vrrp_password, &secrets.stats_password]
        .into_iter()
        .chain(secrets.registries.values())
        .chain(&secrets.s3_key)
        .chain(&secrets.proxy_password);
    passwords
        .chain(secrets.node_api.as_ref().map(|it| &it.key))
        .chain(secrets.other_node_api_keys())
        .chain(secrets.components.encryption_keys.iter().map(|it| &it.encoded))
        .for_each(|password| mask.add(password.expose()));
    secrets.components.files.values().for_each(|text| mask.add_file(text.expose()));
    let rotating = secrets.rotation.iter().flat_map(|rotation| {
        rotation.cas.values().map(|it| &it.key).chain(rotation.service_account.iter().map(|it| &it.key))
    });
    let own = [
        &secrets.ca.key,
        &secrets.front_proxy_ca.key,
        &secrets.etcd_ca.key,
        &secrets.service_account.key,
        &secrets.admin.key,
    ];
    for key in own.into_iter().chain(rotating) {
        key.expose().lines().filter(|line| !line.starts_with('-')).for_each(|line| mask.add(line));
    }
    mask
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::role::types::Secret;
    use serde_json::json;

    /// Has 120 objects, of which only seven fit into one response.
    struct LargeObjects;

    impl Reader for LargeObjects {
        fn text(&self, path: &str) -> Result<String, KubeError> {
            let parameter =
                |name: &str| path.split(['?', '&']).find_map(|it| it.strip_prefix(name)?.parse().ok());
            let (start, limit): (usize, usize) =
                (parameter("continue=").unwrap_or(0), parameter("limit=").unwrap());
            if limit > 7 {
                return Err(KubeError::too_large(path));
            }
            let end = (start + limit).min(120);
            let items =
                (start..end).map(|n| json!({ "metadata": { "name": n }, "data": { "key": "canary" } }));
            let next = if end < 120 { end.to_string() } else { String::new() };
            Ok(json!({ "metadata": { "continue": next }, "items": Vec::from_iter(items) }).to_string())
        }
    }

    #[test]
    fn large_objects_are_all_collected_and_masked() {
        for resource in ["configmaps", "pods"] {
            let text = collect_objects(&LargeObjects, "/api/v1", resource).unwrap();
            let items: Vec<Value> = serde_json::from_str(&text).unwrap();
            assert!(items.iter().map(|it| it["metadata"]["name"].as_u64().unwrap()).eq(0..120));
            assert!(!text.contains("canary"));
        }
    }

    #[test]
    fn secret_files_and_encryption_keys_are_masked() {
        let mut secrets = Secrets::generate(time::OffsetDateTime::now_utc()).unwrap();
        let files =
            [("a.csv", "first-canary-token,robot,1"), ("b.json", r#"{"token":"second-canary-token"}"#)];
        secrets.components.files.extend(files.map(|(name, text)| (name.into(), Secret::new(text))));
        let key = secrets.components.encryption_keys[0].encoded.expose();
        let text = format!("robot first-canary-token second-canary-token {key}");
        assert_eq!(mask_of(&secrets).hide(&text), "robot *** *** ***");
    }
}
