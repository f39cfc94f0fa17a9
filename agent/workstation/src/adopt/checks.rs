//! Finds the properties of a cluster with which a new node could not join, or would harm the cluster.

use std::net::{IpAddr, ToSocketAddrs};
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::notes::Notes;
use super::observed::Observed;
use super::site::Site;
use crate::client::kubernetes::json::{entries, text};
use host::api::objects::Node;
use host::input_file;
use model::digest::{hex, sha256};
use model::identity::Part;
use model::paths::{ETCD_DATA, PKI};
use model::render::peer_url;
use model::role::components::Component;
use model::role::types::{Certificate, Certificates};

const ENDPOINT_REMEDY: &str = "put a VIP or a load balancer in front of the API servers. Then add its address to their certificates, \
    and set it in kubeadm-config, in cluster-info, in kube-proxy's ConfigMap and in all kubeconfigs";

pub fn cluster(observed: &Observed, site: &Site, notes: &mut Notes) {
    let config = &observed.config;
    check_endpoint(observed, site, notes);
    if observed.typed_config.has_external_etcd() {
        notes.refuse(
            "etcd",
            "the cluster uses an external etcd, whose members Kindling cannot replace",
            "create a new cluster, and move the workloads",
        );
    }
    for (field, value, expected) in [
        ("certificatesDir", &config["certificatesDir"], PKI),
        ("etcd.local.dataDir", &config["etcd"]["local"]["dataDir"], ETCD_DATA),
    ] {
        if value.as_str().is_some_and(|it| it.trim_end_matches('/') != expected) {
            let remedy = format!(
                "set it to {expected} with `kubectl -n kube-system edit configmap kubeadm-config`; that changes no running node"
            );
            notes.refuse(
                field,
                "a new node would put its files outside the directory that Kindling uses",
                &remedy,
            );
        }
    }
    if text(&config["networking"]["podSubnet"]).is_empty() {
        notes.refuse(
            "networking.podSubnet",
            "kubeadm-config has no pod CIDR, and Kindling's controller managers allocate one to each Node",
            "set it to the pod network's CIDR with `kubectl -n kube-system edit configmap kubeadm-config`",
        );
    }
    observed.control_plane_nodes().for_each(|node| check_control_plane_node(observed, node, notes));
    for node in &observed.nodes {
        if node.metadata.labels.get("kubernetes.io/os").is_some_and(|os| os != "linux") {
            notes.refuse(node.name(), "the node does not run Linux", "remove the node from the cluster");
        }
    }
}

fn check_control_plane_node(observed: &Observed, node: &Node, notes: &mut Notes) {
    let pod_of = |component| {
        observed.pods_of(component).into_iter().find(|pod| pod["spec"]["nodeName"] == node.name())
    };
    let Some(api_server) = pod_of(Component::ApiServer) else {
        let cause = "the flags of this control plane node are unknown, because it has no API server pod";
        return notes.refuse(node.name(), cause, "repair the node, or remove it from the cluster");
    };
    let (version, image) =
        (text(&observed.config["kubernetesVersion"]), text(&api_server["spec"]["containers"][0]["image"]));
    if !image.split('@').next().unwrap_or(image).ends_with(&format!(":{version}")) {
        notes.refuse(
            node.name(),
            &format!("the API server runs {image}, but kubeadm-config has {version}"),
            "finish the upgrade with kubeadm",
        );
    }
    // A replacement finds the old etcd member by the node's address.
    let words =
        pod_of(Component::Etcd).into_iter().flat_map(|pod| entries(&pod["spec"]["containers"][0]["command"]));
    let url = words.filter_map(|word| text(word).strip_prefix("--initial-advertise-peer-urls=")).next_back();
    if let Some((url, address)) = url.zip(node.address()).filter(|(url, address)| *url != peer_url(*address))
    {
        notes.refuse(
            node.name(),
            &format!("the etcd member is at {url}, but the Node's address is {address}"),
            "set the kubelet's --node-ip to the address of the etcd member",
        );
    }
}

fn check_endpoint(observed: &Observed, site: &Site, notes: &mut Notes) {
    const ABOUT: &str = "controlPlaneEndpoint";
    let Some((host, port)) = observed.endpoint() else {
        return notes.refuse(
            ABOUT,
            "the cluster has none, so kubeadm cannot add a control plane node",
            ENDPOINT_REMEDY,
        );
    };
    // With a VIP, the name needs no DNS record.
    let addresses: Vec<IpAddr> = match site.vip {
        Some(vip) => host.parse().into_iter().chain([vip.into()]).collect(),
        None => (host, port).to_socket_addrs().into_iter().flatten().map(|it| it.ip()).collect(),
    };
    let is_endpoint =
        |node: &&Node| node.name() == host || node.address().is_some_and(|it| addresses.contains(&it.into()));
    if let Some(node) = observed.nodes.iter().find(is_endpoint) {
        notes.refuse(
            ABOUT,
            &format!(
                "the endpoint is node {}, so the API would stop when that node is replaced",
                node.name()
            ),
            ENDPOINT_REMEDY,
        );
    } else if addresses.is_empty() {
        notes.refuse(
            ABOUT,
            &format!("{host} does not resolve, and a new node will not have the old nodes' /etc/hosts"),
            "add a DNS record, or pass --vip",
        );
    }
}

/// Checks that the directory `pki` has the keys with which the cluster runs, and that no rotation is in progress.
pub fn keys(observed: &Observed, pki: &Path, notes: &mut Notes) {
    const COPY: &str = "copy /etc/kubernetes from a control plane node of this cluster again, as root";
    for part in Part::ALL {
        let [public, _] = part.files().map(|name| {
            let path = pki.join(name);
            let remedy = if name.ends_with("ca.key") {
                &format!("{COPY}. If the CA key is kept elsewhere, add it to the copy")
            } else {
                COPY
            };
            input_file::read_text(&path)
                .map_err(|error| {
                    notes.refuse(
                        &path.display().to_string(),
                        &format!("cannot read the file: {error}"),
                        remedy,
                    )
                })
                .ok()
        });
        let Some(public) = public else { continue };
        let (count, matches) = match part {
            Part::Ca => compare(&public, &observed.ca),
            Part::FrontProxyCa => compare(&public, &observed.front_proxy_ca),
            // The API does not show etcd's CA. With a wrong one, a new node cannot contact etcd, and changes nothing.
            Part::EtcdCa => compare(&public, &public),
            Part::ServiceAccount => {
                (observed.token_keys.len(), observed.token_keys.iter().any(|id| is_id_of(id, &public)))
            }
        };
        if count > 1 {
            notes.refuse(
                &part.to_string(),
                "the cluster trusts more than one, and a new node would trust only the first",
                "finish the key rotation, and remove the other certificates or keys",
            );
        } else if !matches {
            notes.refuse(
                &part.to_string(),
                &format!("{} is not the one that the cluster uses", pki.join(part.files()[0]).display()),
                COPY,
            );
        }
    }
}

/// Returns the larger number of certificates in the two bundles, and whether their first ones are equal.
fn compare(copied: &str, live: &str) -> (usize, bool) {
    let count = |text: &str| text.parse::<Certificates>().map_or(0, |it| it.split().len());
    (
        count(copied).max(count(live)),
        Certificate::first_in(copied).is_some_and(|it| Some(it) == Certificate::first_in(live)),
    )
}

/// A key's ID is the SHA-256 of its DER encoding (`keyIDFromPublicKey` in Kubernetes' pkg/serviceaccount).
fn is_id_of(id: &str, public_key: &str) -> bool {
    let der = x509_parser::pem::parse_x509_pem(public_key.as_bytes()).map(|(_, pem)| pem.contents);
    der.is_ok_and(|der| URL_SAFE_NO_PAD.decode(id).is_ok_and(|id| hex(&id) == sha256(der)))
}
