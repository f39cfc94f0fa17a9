//! Settings that the cluster file, the role files and the node spec share. Each has one struct with its description,
//! one reader and its checks, and the three carry the struct unchanged.

mod arguments;
mod control_plane;
mod deadlines;
mod disks;
mod endpoint;
mod flannel;
mod images;
pub mod kernel;
mod kube_proxy;
pub mod kubelet;
mod networking;
mod node;
mod registries;
mod s3;
mod site;
mod snapshots;
mod time;
mod vrrp;
mod web_proxies;

pub use arguments::{Arguments, NODE_MASK, flags, node_mask, node_ports};
pub use control_plane::ControlPlaneSettings;
pub use deadlines::{Deadlines, LONGEST_DEADLINE};
pub use disks::{Disk, Filesystem};
pub use endpoint::{Endpoint, EndpointKeys, check_vip, is_host_of};
pub use flannel::{Flannel, FlannelBackend};
pub use images::Images;
pub use kube_proxy::{KubeProxy, KubeProxyMode};
pub use kubelet::KubeletSettings;
pub use networking::Networking;
pub use node::{NodeSettings, own_label};
pub use registries::{
    CAPITALS, Passwords, Registry, basic, has_capitals, host_of, is_registry_host, path_of, quoted,
    refuse_secret, registries,
};
pub use s3::S3;
pub use site::Site;
pub use snapshots::{COPIED_ANNOTATION, SNAPSHOT_ANNOTATION, SNAPSHOT_WANTED, Snapshots};
pub use time::Time;
pub use vrrp::VrrpSettings;
pub use web_proxies::WebProxies;
