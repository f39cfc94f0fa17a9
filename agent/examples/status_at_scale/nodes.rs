//! The node API's real TLS server and gate for each node, with its own address and certificate.

use std::net::TcpListener;
use std::sync::{Arc, OnceLock};

use serde_json::{Value, json};
use time::OffsetDateTime;

use super::recording::Recording;
use super::workers::Workers;
use host::error::StepError;
use model::node_api::call::{Call, View};
use model::node_api::config::Config;
use model::node_api::operator::Operator;
use model::node_api::views::{Fault, FaultKind};
use node::api::gate::{self, Backend, Reply};
use workstation::client::node_api::Fleet;
use workstation::project::cluster_file::Cluster;
use workstation::project::secrets::Secrets;
use workstation::project::seeds::node_api::config;

pub struct Nodes {
    pub recording: Recording<Result<Value, String>>,
    real: Fleet,
    workers: Arc<Workers>,
    with_full_disk: OnceLock<String>,
}

struct Node {
    name: String,
    all: Arc<Nodes>,
}

impl Nodes {
    pub fn start(
        cluster: &Cluster,
        secrets: &Secrets,
        real: Fleet,
        workers: Arc<Workers>,
    ) -> super::Result<Arc<Self>> {
        let all =
            Arc::new(Self { recording: Recording::new(), real, workers, with_full_disk: OnceLock::new() });
        for node in &cluster.nodes {
            let listener = TcpListener::bind((node.address.ip(), cluster.node_api_port()))?;
            let backend = Node { name: node.name.to_string(), all: Arc::clone(&all) };
            gate::start(listener, config(cluster, secrets, node)?.ok_or("no settings")?, backend)?;
        }
        Ok(all)
    }

    pub fn fill_disk_of(&self, node: &str) {
        self.with_full_disk.get_or_init(|| node.into());
    }
}

impl Backend for Node {
    fn serve(&self, call: Call, _: &Operator, _: &Config) -> Result<Reply, StepError> {
        let Nodes { recording, real, workers, with_full_disk } = &*self.all;
        let original =
            real.cluster.node(&workers.with_original(&self.name)).expect("the real cluster has the node");
        // Encoding a comparison would cost the simulator as much as it costs `kindling`.
        let path = if matches!(call, Call::Compare(_)) { "compare".into() } else { call.encode().1 };
        let key = format!("{} {path}", original.name);
        let response =
            recording.replay(&key, || real.call(original, &call), |it| it.map_err(|error| error.to_string()));
        let mut response =
            (*response).clone().map_err(|cause| StepError::permanent(cause, "repair the real cluster"))?;
        if call == Call::Get(View::Status) {
            response["clock"] = json!(OffsetDateTime::now_utc().unix_timestamp());
            if with_full_disk.get() == Some(&self.name) {
                let (name, cause, remedy) =
                    ("/var/mnt/data".into(), "the disk is full".into(), "delete data".into());
                response["faults"] = json!([Fault { kind: FaultKind::DiskFull, name, cause, remedy }]);
            }
        }
        Ok(Reply::Json(response))
    }
}
