//! The certificates on a node: their list (`kindling certs`), and the renewal of those that neither kubeadm nor the
//! kubelet renews by itself (`kindling certs renew`, run by kindling-certs.timer).

pub mod renew;
pub mod restart;
