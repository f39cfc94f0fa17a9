//! Renderers: from the node spec to the text of a file, without I/O. One file a format.
//!
//! A text may hold secrets; the caller chooses the file's mode. The documentation of a function says so where its
//! text does.

mod addons;
mod chrony;
mod discovery;
pub mod emulated;
mod etcd;
mod haproxy;
mod hosts;
mod keepalived;
mod kernel;
mod kube_proxy;
mod kubeadm;
mod nginx;
mod upgrade;
mod volumes;
mod watched;
mod web_proxies;
mod written_by;
mod yaml;

pub use addons::substitute;
pub use chrony::chrony;
pub use discovery::{bootstrap_kubeconfig, discovery_kubeconfig, kubelet_kubeconfig};
pub use etcd::{ClusterState, ETCD_QUOTA, client_url, etcd, peer_url};
pub use haproxy::{HAPROXY_BACKEND, HAPROXY_FULL_HEALTH, HEALTH_PATH, haproxy, haproxy_checks};
pub use hosts::hosts;
pub use keepalived::{PENALTY, keepalived};
pub use kernel::{modules, modules_conf, sysctl_conf, sysctls};
pub use kube_proxy::kube_proxy_fields;
pub use kubeadm::{
    Environment, INITIAL_TOKEN, api_server_names, cluster_configuration, kubeadm_form, kubeadm_init,
    kubeadm_join, kubeadm_preview, kubeadm_repair, kubelet_patch,
};
pub use nginx::{nginx, nginx_server};
pub use upgrade::kubeadm_upgrade;
pub use volumes::VOLUME_PREFIX;
pub use watched::watched;
pub use web_proxies::{proxy_for, web_proxies};
pub use written_by::{WRITTEN_BY, WRITTEN_BY_KEY, is_written_by_us};
pub use yaml::{Map, document_of};
