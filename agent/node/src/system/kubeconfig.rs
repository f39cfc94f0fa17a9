//! Root's kubeconfig, a copy of the administrator's.

use super::files;
use host::error::StepError;
use host::{Host, read_text};
use model::file_spec::FileSpec;
use model::paths::{ADMIN_CONF, ROOT_KUBECONFIG};

/// Brings the copy up to date where there is an administrator's kubeconfig: kubeadm writes that anew when it renews certificates.
pub fn copy(host: &dyn Host) -> Result<(), StepError> {
    if let Some(admin) = read_text(host, ADMIN_CONF)? {
        files::write(host, &FileSpec::secret(ROOT_KUBECONFIG, admin))?;
    }
    Ok(())
}
