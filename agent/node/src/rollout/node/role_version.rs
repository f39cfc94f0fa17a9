//! Reads and writes the Kubernetes version in this node's role file.

use crate::system::files;
use host::error::StepError;
use host::{Host, read_text};
use model::file_spec::FileSpec;
use model::paths::{ACCEPTED_ROLE_FILE, ROLE_FILE};
use model::role::RoleFile;
use model::role::types::KubernetesVersion;
use model::text::input::Source;

fn role_file(host: &dyn Host) -> Result<RoleFile, StepError> {
    let text = read_text(host, ROLE_FILE)?.unwrap_or_default();
    let (file, _) = RoleFile::parse(Source::new(ROLE_FILE, text)).map_err(|report| {
        StepError::permanent(
            report.to_string(),
            "render the seed again and reboot the node with the new seed",
        )
    })?;
    Ok(file)
}

/// Reads the Kubernetes version from the role file on disk, which may have changed since the agent started.
pub fn recorded_version(host: &dyn Host) -> Result<KubernetesVersion, StepError> {
    Ok(role_file(host)?.kubernetes)
}

/// Records the Kubernetes version in the role file and in [`ACCEPTED_ROLE_FILE`], the copy of the last role file that
/// the agent applied.
///
/// The agent uses the recorded version to check that the running OS image has the same Kubernetes version, and to
/// regenerate kubeadm's files.
pub fn record_version(host: &dyn Host, version: KubernetesVersion) -> Result<(), StepError> {
    let file = RoleFile { kubernetes: version, ..role_file(host)? };
    files::write(host, &FileSpec::secret(ROLE_FILE, file.to_toml()))?;
    let copy = read_text(host, ACCEPTED_ROLE_FILE)?;
    if let Some(Ok((copy, _))) = copy.map(|text| RoleFile::parse(Source::new(ACCEPTED_ROLE_FILE, text))) {
        let copy = RoleFile { kubernetes: version, ..copy };
        files::write(host, &FileSpec::secret(ACCEPTED_ROLE_FILE, copy.to_toml()))?;
    }
    Ok(())
}
