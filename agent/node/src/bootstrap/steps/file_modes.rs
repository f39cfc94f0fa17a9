//! Makes the kubelet's configuration readable only by root (CIS 4.1.9), and gives etcd's directory to the user etcd
//! (CIS 1.1.12). kubeadm creates the file with mode 0644, and recreates the directory as root after a failed join.

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::files;
use host::error::StepError;
use host::{Command, Host, read_text};
use model::file_spec::FileSpec;
use model::paths::{ETCD_DATA, KUBELET_CONFIG};

#[derive(Debug, Clone, PartialEq)]
pub struct FileModes;

fn wanted(host: &dyn Host) -> Result<Option<FileSpec>, StepError> {
    Ok(read_text(host, KUBELET_CONFIG)?.map(|text| FileSpec::secret(KUBELET_CONFIG, text)))
}

fn is_etcd_data_of_root(cx: &Context<'_>) -> Result<bool, StepError> {
    Ok(cx.spec.has_etcd()
        && cx.host.run(&Command::query("stat", ["--format=%U:%G", ETCD_DATA]))?.stdout.contains("root"))
}

impl Reconcile for FileModes {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        if is_etcd_data_of_root(cx)? {
            return Ok(CheckResult::Differs(format!("{ETCD_DATA} belongs to root")));
        }
        Ok(CheckResult::differing(&files::differing(cx.host, wanted(cx.host)?.as_slice())?))
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        if is_etcd_data_of_root(cx)? {
            cx.host.run(&Command::new("chown", ["etcd:etcd", ETCD_DATA]))?;
        }
        files::write_all(cx.host, wanted(cx.host)?.as_slice()).map(|()| None)
    }
}
