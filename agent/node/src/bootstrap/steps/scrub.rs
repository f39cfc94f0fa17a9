//! Removes secrets that the node no longer needs after it has joined.
//!
//! The step does the following:
//!
//! 1. It redacts the copies of the role file that cloud-init keeps: each secret is overwritten with the same number of
//!    `x` characters. These copies cannot be deleted, because cloud-init's final stage reads them after the agent has
//!    run.
//! 2. It deletes the kubeadm configuration file.
//! 3. It removes the secrets from the role file. The file stays valid and produces the same bootstrap steps. From then
//!    on, a control plane node reads its private keys from /etc/kubernetes/pki.
//! 4. It saves a backup of the scrubbed role file. If the node later boots with a seed from another cluster,
//!    [`crate::system::identity`] uses the backup instead of that seed's role file.
//!
//! If the node reboots with the seed still attached, cloud-init copies the role file again, and this step runs again.

use std::path::Path;

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::files;
use crate::system::seed_copies::{CLOUD_INIT_SENSITIVE, redact_seed_copies, secret_files};
use host::error::StepError;
use host::{Host, may_exist, read_text};
use model::file_spec::FileSpec;
use model::paths::{ACCEPTED_ROLE_FILE, DISCOVERY_FILE, KUBEADM_FILE, ROLE_FILE};
use model::role::RoleFile;
use model::text::input::Source;

/// Removes the secrets that this node no longer needs.
#[derive(Debug, Clone, PartialEq)]
pub struct Scrub;

impl Reconcile for Scrub {
    fn check(&self, cx: &mut Context<'_>) -> Result<CheckResult, StepError> {
        let mut found: Vec<String> = secret_files(cx.host)?.iter().map(|(path, _)| path.clone()).collect();
        found.extend(removable(cx.host).into_iter().map(str::to_owned));
        if scrubbed_role_file(cx.host)?.is_some() {
            found.push(ROLE_FILE.to_owned());
        }
        Ok(if found.is_empty() {
            CheckResult::differing(&files::differing(cx.host, accepted_role_file(cx)?.as_slice())?)
        } else {
            CheckResult::Differs(format!("secrets remain in {}", found.join(", ")))
        })
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let host = cx.host;
        let remark = redact_seed_copies(host)?;
        for path in removable(host) {
            files::remove(host, path)?;
        }
        if let Some(text) = scrubbed_role_file(host)? {
            let path = Path::new(ROLE_FILE);
            host.write(path, text.as_bytes(), 0o600).map_err(|e| StepError::file("write", path, &e))?;
        }
        files::write_all(host, accepted_role_file(cx)?.as_slice())?;
        Ok(remark)
    }
}

fn removable(host: &dyn Host) -> Vec<&'static str> {
    let list = [KUBEADM_FILE, DISCOVERY_FILE, CLOUD_INIT_SENSITIVE];
    list.into_iter().filter(|path| may_exist(host, path)).collect()
}

/// Returns the role file with its secrets removed. Returns `None` if the file is missing, invalid or already
/// scrubbed.
fn scrubbed_role_file(host: &dyn Host) -> Result<Option<String>, StepError> {
    let Some(text) = read_text(host, ROLE_FILE)? else { return Ok(None) };
    let Ok((file, _)) = RoleFile::parse(Source::new(ROLE_FILE, text)) else { return Ok(None) };
    let scrubbed = file.clone().scrub();
    Ok((scrubbed != file).then(|| scrubbed.to_toml()))
}

/// Returns a copy of the role file without secrets, to be saved at [`ACCEPTED_ROLE_FILE`].
///
/// Returns `None` in these cases:
///
/// - The file at [`ROLE_FILE`] is missing or invalid.
/// - The file at [`ROLE_FILE`] has a different cluster CA than the role file that is being applied. This can happen
///   if the operator passes another role file to `kindling apply`.
fn accepted_role_file(cx: &Context<'_>) -> Result<Option<FileSpec>, StepError> {
    let Some(text) = read_text(cx.host, ROLE_FILE)? else { return Ok(None) };
    let Ok((file, _)) = RoleFile::parse(Source::new(ROLE_FILE, text)) else { return Ok(None) };
    Ok((file.pki.ca == cx.spec.ca.first())
        .then(|| FileSpec::secret(ACCEPTED_ROLE_FILE, file.scrub().to_toml())))
}
