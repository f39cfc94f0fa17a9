//! Maintains root's kubeconfig, which is a copy of admin.conf.

use super::files;
use host::error::StepError;
use host::{Host, read_text};
use model::file_spec::FileSpec;
use model::paths::{ADMIN_CONF, ROOT_KUBECONFIG};

/// Copies admin.conf, if it exists, to root's kubeconfig (/root/.kube/config). The copy must be repeated after each
/// certificate renewal, because kubeadm then rewrites admin.conf.
pub fn copy(host: &dyn Host) -> Result<(), StepError> {
    if let Some(admin) = read_text(host, ADMIN_CONF)? {
        files::write(host, &FileSpec::secret(ROOT_KUBECONFIG, admin))?;
    }
    Ok(())
}
