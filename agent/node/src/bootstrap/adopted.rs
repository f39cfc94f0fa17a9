//! Gives a control plane node that joins an adopted cluster the flags and files of the cluster file.
//!
//! `kubeadm join` takes the flags from the cluster's `kubeadm-config`. That ConfigMap lacks the operator's manual edits, and
//! refers to the files of the old nodes. It must stay as it is while an old node may have to rejoin.

use super::reconcile::Context;
use super::requests::{admin_client, retry_api};
use crate::system::{files, kubeadm};
use host::Command;
use host::api::setup_record::{self, ADOPTED, GENERATION};
use host::error::StepError;
use host::kube::KubeError;
use model::file_spec::FileSpec;

/// Replaces the manifests that `kubeadm join` has written. Call this before the etcd member is added: the API server
/// cannot serve a request until then.
pub fn write_static_pods(cx: &mut Context<'_>, config: &FileSpec) -> Result<(), StepError> {
    let client = admin_client(cx)?;
    let is_finished = retry_api(cx, "run `kindling status` to check the other control plane nodes", || {
        let record = setup_record::read(&client)?;
        let is_finished = record.contains_key(GENERATION) && !record.contains_key(ADOPTED);
        if !is_finished {
            setup_record::set(&client, ADOPTED, Some(String::new()))?;
        }
        Ok::<_, KubeError>(is_finished)
    })?;
    // This seed is older than the end of the migration.
    if is_finished {
        return Ok(());
    }
    (cx.working)("writing the static pods with the flags of the cluster file");
    files::write(cx.host, config)?;
    let path = config.path.display().to_string();
    let command = Command::new("kubeadm", ["init", "phase", "control-plane", "all", "--config", &path]);
    let written =
        kubeadm::log_result(cx.host, cx.spec, "init phase control-plane", &command, cx.host.run(&command));
    // The file contains the bootstrap token.
    written.and(files::remove(cx.host, &config.path))
}
