//! Defines the health of a cluster.
//!
//! ```text
//! node reports + Kubernetes objects -> Observation -> evaluate(cluster file, observation) -> findings
//! ```
//!
//! An [`Observer`] performs all input and output, and judges nothing. [`evaluate()`] is pure, and is the only source of
//! findings. Every operation ends in [`done`].

pub mod addons;
pub mod done;
mod evaluate;
mod finding;
mod observation;
mod observe;
mod status;
mod text;

pub use evaluate::{evaluate, evaluate_nodes};
pub use finding::{Finding, Key, Reason};
pub use observation::{
    Api, ApiFailure, ApiServerProbe, Gap, Observation, Part, Probe, Route, ServingRequest, Token, VipProbe,
};
pub use observe::Observer;
pub use observe::tls::{Certificate, Refusal};
pub use status::{ClusterStatus, Health};
