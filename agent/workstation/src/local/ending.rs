//! Checks the health of a local cluster whose agents have finished.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use super::UpError;
use super::api::{self, ApiNode};
use super::state::StateDirectory;
use crate::client::connector;
use crate::client::node_api::Fleet;
use crate::health::Observer;
use crate::health::done::{Ending, Expectation, Verdict};
use crate::project::cluster_file::Cluster;
use crate::project::directory::CREDENTIAL;
use host::api::kubeconfig::Kubeconfig;
use model::role::types::Secret;

/// A verdict, and the Nodes that it is based on.
pub struct Checked {
    pub verdict: Verdict,
    pub nodes: Vec<ApiNode>,
}

/// Observes in a thread, because a request may take until its timeout, while `up` must show progress and obey Ctrl-C.
pub struct Checker {
    /// Taken when the thread starts.
    access: Option<Access>,
    results: Option<Receiver<Checked>>,
}

struct Access {
    cluster: Cluster,
    config: Kubeconfig,
    fleet: Option<Fleet>,
    state_directory: StateDirectory,
}

impl Checker {
    /// Routes this process's connections into the cluster, so it must precede the first one.
    pub fn new(cluster: &Cluster, seeds: &Path, state_directory: &StateDirectory) -> Result<Self, UpError> {
        let path = state_directory.kubeconfig();
        let unusable = |cause: String| UpError::new(cause, api::RENDER);
        let config = Kubeconfig::read(&path).map_err(|error| unusable(error.to_string()))?;
        connector::use_kubeconfig(&path, None).map_err(|error| unusable(error.cause()))?;
        // Seeds from before the node API have no credential.
        let credential = std::fs::read_to_string(seeds.join(CREDENTIAL)).ok();
        let credential = credential.filter(|_| connector::local_state().is_some());
        let fleet = credential.and_then(|text| Fleet::new(cluster.clone(), &Secret::new(text)));
        let access =
            Access { cluster: cluster.clone(), config, fleet, state_directory: state_directory.clone() };
        Ok(Self { access: Some(access), results: None })
    }

    /// Returns the newest result since the last call. The first call starts the checks.
    pub fn poll(&mut self) -> Option<Checked> {
        if let Some(access) = self.access.take() {
            let (sender, results) = channel();
            std::thread::spawn(move || access.check(&sender));
            self.results = Some(results);
        }
        self.results.as_ref()?.try_iter().last()
    }
}

impl Access {
    /// Runs until the cluster is up, or the receiver is gone.
    fn check(self, results: &Sender<Checked>) {
        let names = self.cluster.nodes.iter().map(|it| it.name.to_string());
        let expectation = Expectation::up(names.map(|name| {
            let powered_on = self.state_directory.power_on(&name).map(|it| it.at as i64);
            (name, powered_on)
        }));
        let observer = Observer::new(Some(self.config), Some(&self.cluster), self.fleet.as_ref());
        let (mut ending, mut is_needed) = (Ending::without_baseline(observer), true);
        // An ending gives up on an API that only this host cannot reach. An emulated one may merely be slow.
        while is_needed {
            ending.watch(&expectation, Duration::MAX, |observed, verdict| {
                let nodes = observed.api().iter().flat_map(|it| &it.nodes).map(api::node).collect();
                is_needed =
                    results.send(Checked { verdict: verdict.clone(), nodes }).is_ok() && !verdict.is_done();
                if is_needed { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            });
            std::thread::sleep(Duration::from_secs(1));
        }
    }
}
