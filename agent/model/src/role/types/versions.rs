//! Versions of Kubernetes.

use std::fmt;
use std::str::FromStr;

use super::{InvalidValue, string_type};

/// The oldest kubeadm whose behaviour is known.
pub const OLDEST_KUBERNETES: KubernetesVersion = KubernetesVersion { major: 1, minor: 32, patch: 0 };
/// The newest minor version whose kubeadm is known.
pub const NEWEST_MINOR: u32 = 38;
/// The newest minor version that works with Docker. Later kubelets cannot turn off `ExtendWebSocketsToKubelet`, without
/// which exec and attach fail with every cri-dockerd up to 0.4.4 (Mirantis/cri-dockerd#569).
pub const NEWEST_MINOR_WITH_DOCKER: u32 = 37;

/// A version of Kubernetes, `v1.37.4`; the `v` may be left out when it is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct KubernetesVersion {
    pub major: u32,
    pub minor: u32,
    pub patch: u32,
}

impl FromStr for KubernetesVersion {
    type Err = InvalidValue;
    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let bad = || InvalidValue::new(format!("`{text}` is not a Kubernetes version, such as v1.37.4"));
        let mut parts = text.strip_prefix('v').unwrap_or(text).splitn(3, '.');
        let mut next = || parts.next().and_then(|p| p.parse().ok()).ok_or_else(bad);
        let version = Self { major: next()?, minor: next()?, patch: next()? };
        if version.major != 1 {
            return Err(InvalidValue::new(format!(
                "`{text}` is not supported: Kindling supports only Kubernetes 1.x"
            )));
        }
        Ok(version)
    }
}

impl KubernetesVersion {
    /// Reads the version that a program prints. `v1.37.0-rc.1` and `v1.37.4+vendor` count as the release in their
    /// name.
    pub fn of_program(output: &str) -> Option<Self> {
        output.trim().split(['-', '+']).next()?.parse().ok()
    }

    /// Whether an API server of this version reads what one of the other wrote: as after an upgrade, by one minor version at most.
    pub fn reads_data_of(self, other: Self) -> bool {
        self.major == other.major && (other.minor..=other.minor + 1).contains(&self.minor)
    }
}

impl fmt::Display for KubernetesVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "v{}.{}.{}", self.major, self.minor, self.patch)
    }
}
string_type!(KubernetesVersion, "version", r"^v?\d+\.\d+\.\d+$");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_is_of_kubernetes_1_and_a_program_may_say_more_of_itself() {
        let read = |text: &str| KubernetesVersion::of_program(text).map(|version| version.to_string());
        for output in ["v1.37.0\n", "v1.37.0-rc.1\n", "v1.37.0-alpha.2.14+0123456789abcd", "v1.37.0+vendor"] {
            assert_eq!(read(output).as_deref(), Some("v1.37.0"), "{output}");
        }
        assert_eq!(read("kubeadm version"), None);
        // A cluster file names a release.
        assert!("v1.37.0-rc.1".parse::<KubernetesVersion>().is_err());
        for other in ["v2.0.0", "v0.37.0"] {
            let error = other.parse::<KubernetesVersion>().expect_err("it is refused").to_string();
            assert!(error.contains("supports only Kubernetes 1.x"), "{error}");
        }
    }
}
