//! The etcd member on this machine: a pod of a control plane, or the service of a machine of an external etcd.

use serde::Deserialize;

use super::tools::{LONG, ask};
use host::error::StepError;
use host::{Command, Host, exists};
use model::paths::{ETCD_CLIENT_PAIR, ETCD_MANIFEST, ETCD_PKI, PKI};
use model::ports::ETCD_CLIENT;
use model::role::NodeSpec;

pub struct Member {
    /// How etcdctl asks it.
    options: [String; 5],
}

/// What it says of itself.
pub struct Status {
    pub version: String,
    /// The size of its database in bytes: a snapshot has no more.
    pub bytes: u64,
}

impl Member {
    pub fn here(host: &dyn Host, spec: &NodeSpec) -> Result<Self, StepError> {
        let (ca, pair) = if spec.etcd().is_some() {
            (format!("{ETCD_PKI}/ca.crt"), format!("{ETCD_PKI}/client"))
        } else if exists(host, ETCD_MANIFEST)? {
            (format!("{PKI}/etcd/ca.crt"), ETCD_CLIENT_PAIR.to_owned())
        } else {
            return Err(StepError::permanent(
                format!("{} has no member of etcd", spec.name),
                "run it on a control plane that has joined, or on a machine of the external etcd",
            ));
        };
        Ok(Self {
            options: [
                format!("--endpoints=https://127.0.0.1:{ETCD_CLIENT}"),
                format!("--cacert={ca}"),
                format!("--cert={pair}.crt"),
                format!("--key={pair}.key"),
                // etcdctl's own 2 s, and 5 s for an answer, are too few on a machine that has just unpacked an image.
                "--dial-timeout=20s".to_owned(),
            ],
        })
    }

    fn etcdctl(&self, args: &[&str]) -> Vec<String> {
        self.options.iter().cloned().chain(args.iter().map(|arg| (*arg).to_owned())).collect()
    }

    pub fn status(&self, host: &dyn Host) -> Result<Status, StepError> {
        #[derive(Deserialize)]
        struct Answer {
            #[serde(rename = "Status")]
            status: Told,
        }
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Told {
            version: String,
            db_size: u64,
        }
        // Not among the options, as it would bound the whole of a snapshot, too.
        let args = self.etcdctl(&["--command-timeout=30s", "endpoint", "status", "--write-out=json"]);
        let [Answer { status: Told { version, db_size } }]: [Answer; 1] =
            ask(host, Command::query("etcdctl", args))?;
        Ok(Status { version, bytes: db_size })
    }

    /// The command that has the member send all that it has into a new file.
    pub fn save(&self, path: &str) -> Command {
        Command::new("etcdctl", self.etcdctl(&["snapshot", "save", path])).timeout(LONG)
    }
}
