//! Finds the properties of a cluster with which a new node could not join, or would harm the cluster.

use std::net::IpAddr;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::flags;
use super::notes::{NEW_CLUSTER, Notes};
use super::observed::Observed;
use crate::client::kubernetes::json::{entries, text};
use host::api::kubeconfig;
use host::api::objects::Node;
use host::input_file;
use model::digest::{hex, sha256};
use model::identity::Part;
use model::paths::{ETCD_DATA, PKI};
use model::render::peer_url;
use model::role::components::Component;
use model::role::types::{Certificate, Certificates};

/// Finds a design that no change of a setting can repair. Any other refusal would then be misleading.
pub fn design(observed: &Observed, notes: &mut Notes) {
    let api_servers = Vec::from_iter(observed.pods_of(Component::ApiServer).into_iter().map(flags::parse));
    let values = |flag| api_servers.iter().filter_map(move |flags| flags.get(flag)).flatten();
    let is_stacked = |url: &str| {
        let Ok((host, _)) = kubeconfig::server_host_and_port(url) else { return false };
        let is_own = |ip: IpAddr| {
            ip.is_loopback()
                || observed.control_plane_nodes().any(|it| it.address().map(IpAddr::from) == Some(ip))
        };
        host == "localhost" || host.parse().is_ok_and(is_own)
    };
    let has_other_etcd = (!api_servers.is_empty() && observed.pods_of(Component::Etcd).is_empty())
        || !values("etcd-servers").flat_map(|list| list.split(',')).all(is_stacked);
    let mut directories = values("service-account-key-file").filter_map(|path| Path::new(path).parent());
    if observed.typed_config.has_external_etcd() || has_other_etcd {
        notes.refuse(
            "etcd",
            "the cluster uses an external etcd, whose members Kindling cannot replace",
            NEW_CLUSTER,
        );
    } else if let Some(directory) = directories.find(|it| {
        *it != Path::new(PKI)
            && values("tls-cert-file")
                .chain(values("client-ca-file"))
                .any(|path| Path::new(path).starts_with(it))
    }) {
        let cause = format!(
            "the control plane keeps its keys in {}, as in a kubespray cluster, and Kindling adopts only clusters that use {PKI}",
            directory.display()
        );
        notes.refuse("certificatesDir", &cause, NEW_CLUSTER);
    }
}

pub fn cluster(observed: &Observed, notes: &mut Notes) {
    let config = &observed.config;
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
            notes.refuse(
                node.name(),
                "the node does not run Linux",
                "move its workloads to another cluster, and remove the node",
            );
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
    if pod_of(Component::Etcd).is_none() {
        let cause = "this control plane node has no etcd pod, so its replacement would add a member";
        notes.refuse(node.name(), cause, "repair the node, or remove it from the cluster");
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
