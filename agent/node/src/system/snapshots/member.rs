//! Runs etcdctl against the local etcd member. The member runs as a static pod on a control plane node, or as a systemd
//! service on an external etcd node.

use serde::Deserialize;

use super::tools::{DATABASE_TIMEOUT, run_json};
use host::error::StepError;
use host::{Command, Host, exists};
use model::paths::{ETCD_CLIENT_PAIR, ETCD_MANIFEST, ETCD_PKI, PKI};
use model::ports::ETCD_CLIENT;
use model::role::NodeSpec;

pub struct Member {
    /// The etcdctl options for connecting to the local etcd member.
    options: [String; 5],
}

/// The status of the local etcd member, from `etcdctl endpoint status`.
pub struct Status {
    pub version: String,
    /// The database size in bytes, which is an upper bound for the size of a snapshot.
    pub bytes: u64,
}

impl Member {
    pub fn local(host: &dyn Host, spec: &NodeSpec) -> Result<Self, StepError> {
        let (ca, pair) = if spec.etcd().is_some() {
            (format!("{ETCD_PKI}/ca.crt"), format!("{ETCD_PKI}/client"))
        } else if exists(host, ETCD_MANIFEST)? {
            (format!("{PKI}/etcd/ca.crt"), ETCD_CLIENT_PAIR.to_owned())
        } else {
            return Err(StepError::permanent(
                format!("{} does not run an etcd member", spec.name),
                "if etcd is external, choose an etcd node. Otherwise, choose a control plane node that has joined the cluster",
            ));
        };
        Ok(Self {
            options: [
                format!("--endpoints=https://127.0.0.1:{ETCD_CLIENT}"),
                format!("--cacert={ca}"),
                format!("--cert={pair}.crt"),
                format!("--key={pair}.key"),
                // etcdctl's default timeouts (2 s to connect, 5 s for a response) are too short on a node
                // that has just unpacked an image.
                "--dial-timeout=20s".to_owned(),
            ],
        })
    }

    fn etcdctl(&self, args: &[&str]) -> Vec<String> {
        self.options.iter().cloned().chain(args.iter().map(|arg| (*arg).to_owned())).collect()
    }

    pub fn status(&self, host: &dyn Host) -> Result<Status, StepError> {
        #[derive(Deserialize)]
        struct Response {
            #[serde(rename = "Status")]
            status: StatusFields,
        }
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct StatusFields {
            version: String,
            db_size: u64,
        }
        // --command-timeout is not in `options`, because it would also limit the duration of a snapshot.
        let args = self.etcdctl(&["--command-timeout=30s", "endpoint", "status", "--write-out=json"]);
        let [Response { status: StatusFields { version, db_size } }]: [Response; 1] =
            run_json(host, Command::query("etcdctl", args))?;
        Ok(Status { version, bytes: db_size })
    }

    /// Returns the command that saves a snapshot of the etcd member's database to `path`.
    pub fn save(&self, path: &str) -> Command {
        Command::new("etcdctl", self.etcdctl(&["snapshot", "save", path])).timeout(DATABASE_TIMEOUT)
    }
}
