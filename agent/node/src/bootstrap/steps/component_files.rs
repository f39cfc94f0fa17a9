//! Writes the files that the flags of the control plane components refer to.
//!
//! After the join, the step only restores missing files. A change must go through `kindling apply`, which can
//! revert it and coordinates the encryption keys.

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::{encryption, files};
use host::error::StepError;
use host::{Host, exists};
use model::file_spec::FileSpec;
use model::paths::API_SERVER_MANIFEST;

#[derive(Debug, Clone, PartialEq)]
pub struct ComponentFiles {
    pub files: Vec<FileSpec>,
    pub encryption: Option<FileSpec>,
    pub has_joined: bool,
}

impl ComponentFiles {
    fn wanted(&self, host: &dyn Host) -> Result<Vec<FileSpec>, StepError> {
        let mut wanted = Vec::new();
        for file in &self.files {
            wanted.extend((!self.has_joined || !exists(host, &file.path)?).then(|| file.clone()));
        }
        // An API server may have written with the stored keys even before the join has finished.
        let may_be_in_use = self.has_joined || exists(host, API_SERVER_MANIFEST)?;
        if !may_be_in_use || encryption::stored(host)?.is_none() {
            wanted.extend(self.encryption.clone());
        }
        Ok(wanted)
    }
}

impl Reconcile for ComponentFiles {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        Ok(CheckResult::differing(&files::differing(cx.host, &self.wanted(cx.host)?)?))
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        files::write_all(cx.host, &self.wanted(cx.host)?).map(|()| None)
    }

    fn files(&self) -> Vec<&FileSpec> {
        self.files.iter().chain(&self.encryption).collect()
    }
}
