//! Changes the configuration of a running node, for `kindling apply`.
//!
//! [`compare`] finds the files that differ from a configuration, using the bootstrap plan and dry runs of kubeadm. Its
//! result includes a [`transition`]: the files to write and the services to restart. A [`trial`] saves the inverse of
//! that transition, performs the transition, and performs the inverse unless the change is healthy and confirmed.

pub mod catch_up;
pub mod compare;
mod component_files;
mod gateway;
mod health;
mod host_files;
mod key_change;
mod key_files;
mod kubernetes_files;
mod outdated;
pub mod transition;
pub mod trial;
