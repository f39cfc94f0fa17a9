//! Issues the certificates for external etcd.

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
pub use crate::system::certificates::issue::Certificates;
use crate::system::files;
use host::error::StepError;
use model::file_spec::FileSpec;

impl Reconcile for Certificates {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        let mut list = Vec::new();
        if self.lacks_directory(cx.host)? {
            list.extend(self.directory.map(|(path, _)| path.to_owned()));
        }
        list.extend(files::differing(cx.host, &self.files)?);
        for leaf in &self.leaves {
            if let Some(reason) = self.reissue_reason(cx.host, leaf)? {
                list.push(format!("{} {reason}", leaf.certificate().display()));
            }
        }
        Ok(CheckResult::differing(&list))
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let issued = self.ensure(cx.host)?;
        Ok((!issued.is_empty()).then(|| format!("issued {}", issued.join(", "))))
    }

    /// Returns the lines that the printed bootstrap plan shows for this step: `(issue) PATH` for each certificate. The
    /// agent issues the certificates itself, so there is no real command to show.
    fn commands(&self) -> Vec<String> {
        self.leaves.iter().map(|leaf| format!("(issue) {}", leaf.certificate().display())).collect()
    }

    fn files(&self) -> Vec<&FileSpec> {
        self.files.iter().collect()
    }
}

/// Ensures that the API server's client certificate for external etcd exists. kubeadm requires this certificate,
/// and `kubeadm reset` deletes it.
pub fn before_kubeadm(cx: &mut Context<'_>) -> Result<(), StepError> {
    match Certificates::of_etcd_client(cx.spec) {
        Some(certificates) => certificates.ensure(cx.host).map(|_| ()),
        None => Ok(()),
    }
}
