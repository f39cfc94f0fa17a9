//! The steps of a plan. `actions!` lists the actions; the other files are parts of them, or shared by several.

mod addons;
pub mod ask;
pub mod certificates;
mod clock;
mod cluster;
mod cluster_version;
mod crash_log;
mod cri_socket;
pub mod dns;
mod etcd;
mod etcd_entry;
pub mod etcd_health;
mod etcd_log;
pub mod files;
mod hostname;
pub mod images;
mod init;
mod join;
mod kernel;
pub mod kubeadm;
pub mod kubeadm_files;
pub mod kubeconfig;
mod kubelet_access;
pub mod manifest;
mod member;
mod node_image;
mod old_node;
mod one_cluster;
mod preflight;
mod publish;
mod quorum;
pub mod ready;
mod repair;
pub mod scrub;
mod service;
mod timezone;
mod vip;
mod work;

use std::ops::Deref;

pub use addons::Addons;
pub use etcd_health::Healthy;
pub use join::JoinControlPlane;
pub use kubeadm::JoinPhases;
pub use member::JoinEtcd;
pub use preflight::{Finding, Weight};
pub use service::Leftover;
pub use work::{Context, Found, Work};

/// A step is comparable data, so a plan can be printed, compared with a golden file, and resumed.
#[derive(Debug, Clone, PartialEq)]
pub struct Step {
    pub id: &'static str,
    pub title: String,
    pub action: Action,
}

pub fn step(id: &'static str, title: impl Into<String>, action: impl Into<Action>) -> Step {
    Step { id, title: title.into(), action: action.into() }
}

impl Step {
    /// Whether the machine is in its cluster once this step is done.
    pub fn joins(&self) -> bool {
        matches!(self.action, Action::Init(_) | Action::Join(_) | Action::EtcdMember(_))
    }
}

/// A step does what its action does.
impl Deref for Step {
    type Target = dyn Work;

    fn deref(&self) -> &Self::Target {
        self.action.work()
    }
}

/// The kinds of actions, each a type of its own that does its [`Work`].
macro_rules! actions {
    ($($module:ident::$action:ident),* $(,)?) => {
        $(pub use $module::$action;)*

        #[derive(Debug, Clone, PartialEq)]
        pub enum Action {
            $($action(Box<$action>),)*
        }

        impl Action {
            fn work(&self) -> &(dyn Work + 'static) {
                match self {
                    $(Self::$action(action) => action.as_ref(),)*
                }
            }
        }

        $(impl From<$action> for Action {
            fn from(action: $action) -> Self {
                Self::$action(Box::new(action))
            }
        })*
    };
}

actions! {
    preflight::Preflight,
    hostname::Hostname,
    timezone::Timezone,
    clock::Clock,
    files::Files,
    files::Reread,
    kernel::Kernel,
    kernel::SwapOff,
    service::Service,
    service::Off,
    images::Images,
    vip::VipFree,
    certificates::Certificates,
    repair::Repair,
    etcd::EtcdMember,
    init::Init,
    join::Join,
    cluster::Cluster,
    dns::Dns,
    kubeconfig::Kubeconfig,
    ready::Ready,
    node_image::NodeImage,
    cri_socket::CriSocket,
    kubelet_access::KubeletAccess,
    publish::Publish,
    one_cluster::OneCluster,
    scrub::Scrub,
}
