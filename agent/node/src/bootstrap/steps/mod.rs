//! Defines the steps of a bootstrap plan and the actions that they run.
//!
//! The `actions!` invocation at the end of this file lists every action and the submodule that implements it.

pub mod certificates;
pub mod clock;
pub mod cluster;
pub mod component_files;
pub mod controller;
pub mod cri_socket;
pub mod disks;
pub mod dns;
pub mod etcd;
pub mod file_modes;
pub mod files;
pub mod hostname;
pub mod images;
pub mod init;
pub mod join;
pub mod kernel;
pub mod kubeconfig;
pub mod kubelet_access;
pub mod node_image;
pub mod one_cluster;
pub mod preflight;
pub mod publish;
pub mod ready;
pub mod repair;
pub mod scrub;
pub mod service;
pub mod timezone;
pub mod vip;

use std::ops::Deref;

use super::reconcile::Reconcile;

/// One step of a node's bootstrap plan. Steps are plain data, so a plan can be printed, compared with a golden file,
/// and resumed.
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
    /// Whether completing this step makes the node a member of its Kubernetes or etcd cluster.
    pub fn joins(&self) -> bool {
        matches!(self.action, Action::Init(_) | Action::Join(_) | Action::EtcdMember(_))
    }
}

/// Forwards the [`Reconcile`] methods to the step's action.
impl Deref for Step {
    type Target = dyn Reconcile;

    fn deref(&self) -> &Self::Target {
        self.action.as_reconcile()
    }
}

/// Generates the `Action` enum, with one variant for each listed type. Each type must implement [`Reconcile`].
macro_rules! actions {
    ($($module:ident::$action:ident),* $(,)?) => {
        $(pub use $module::$action;)*

        #[derive(Debug, Clone, PartialEq)]
        pub enum Action {
            $($action(Box<$action>),)*
        }

        impl Action {
            fn as_reconcile(&self) -> &(dyn Reconcile + 'static) {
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
    files::UnitFiles,
    kernel::Kernel,
    kernel::SwapOff,
    disks::Disks,
    component_files::ComponentFiles,
    file_modes::FileModes,
    controller::ControllerResult,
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
