//! Scrubbing after the join: secrets that this machine needs no more are taken out of the role file, and out of what
//! cloud-init and kubeadm's configuration keep of it. A boot with the seed brings cloud-init's part back, and it is taken
//! out again.
//!
//! The role file stays one, of the same plan: a control plane's keys are read from /etc/kubernetes/pki from then on.
//! cloud-init's files are not removed, as its last stage reads them after this agent: secrets in them become as many `x`.
//!
//! A copy of the scrubbed role file is kept for `crate::identity`.

use std::path::Path;

use crate::bootstrap::reconcile::{CheckResult, Context, Reconcile};
use crate::system::files;
use crate::system::seed_copies::{CLOUD_INIT_SENSITIVE, secret_files, seed};
use host::error::StepError;
use host::{Host, may_exist, read_text};
use model::file_spec::FileSpec;
use model::paths::{ACCEPTED_ROLE_FILE, DISCOVERY_FILE, KUBEADM_FILE, ROLE_FILE};
use model::role::RoleFile;
use model::text::input::Source;

/// No secret stays that this machine needs no longer.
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
            CheckResult::Differs(format!("secrets are in {}", found.join(", ")))
        })
    }

    fn act(&self, cx: &mut Context<'_>) -> Result<Option<String>, StepError> {
        let host = cx.host;
        let remark = seed(host)?;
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

/// The role file without its secrets; `None` where there are none in it.
fn scrubbed_role_file(host: &dyn Host) -> Result<Option<String>, StepError> {
    let Some(text) = read_text(host, ROLE_FILE)? else { return Ok(None) };
    let Ok((file, _)) = RoleFile::parse(Source::new(ROLE_FILE, text)) else { return Ok(None) };
    let scrubbed = file.clone().scrub();
    Ok((scrubbed != file).then(|| scrubbed.to_toml()))
}

/// The copy of the role file. `None` if `kindling apply FILE` applied a role file of another identity.
fn accepted_role_file(cx: &Context<'_>) -> Result<Option<FileSpec>, StepError> {
    let Some(text) = read_text(cx.host, ROLE_FILE)? else { return Ok(None) };
    let Ok((file, _)) = RoleFile::parse(Source::new(ROLE_FILE, text)) else { return Ok(None) };
    Ok((file.pki.ca == cx.spec.ca).then(|| FileSpec::secret(ACCEPTED_ROLE_FILE, file.scrub().to_toml())))
}
