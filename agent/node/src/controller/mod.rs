//! The cluster-wide work that every control plane node does in the background, in kindling-controller.service.

pub mod manifests;
pub mod serving_certificates;
pub mod tokens;
