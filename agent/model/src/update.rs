//! Describes the files of an `update` directory.
//!
//! An update has its container images twice: as one archive for each image, and as a bundle of all archives. Agents up to
//! release 0.4.0 read only the bundle, and download every other file in SHA256SUMS. SHA256SUMS therefore omits the
//! archives. It lists the [`ArchiveList`], which has their digests, so the publisher's signature covers them too.

use serde::{Deserialize, Serialize};

use crate::config::FirstVersion;

pub const BUNDLE_SUFFIX: &str = ".images.tar.gz";
pub const ARCHIVE_LIST_SUFFIX: &str = ".archives.json";

/// The file `kindling_VERSION.archives.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveList {
    version: FirstVersion,
    pub archives: Vec<Archive>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Archive {
    pub sha256: String,
    pub images: Vec<ContainerImage>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerImage {
    pub name: String,
    /// The digest in containerd's store. `None` if the node image does not preload this image: only the upgrade uses it.
    pub digest: Option<String>,
}

/// What an update has, and what its plan requires. A node selects the files that it needs from this.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// The version of the node image.
    pub image: String,
    /// The names in SHA256SUMS.
    pub files: Vec<String>,
    /// `None` if the container images are available only as a bundle.
    pub archives: Option<ArchiveList>,
    /// See [`crate::upgrade::Update::etcd`].
    pub etcd: Option<String>,
}

impl ArchiveList {
    /// Returns `None` for an invalid list or a later version. The bundle then replaces the archives.
    pub fn parse(text: &str) -> Option<Self> {
        let is_digest = |text: &str| text.len() == 64 && text.bytes().all(|it| it.is_ascii_hexdigit());
        serde_json::from_str::<Self>(text)
            .ok()
            .filter(|list| list.archives.iter().all(|it| is_digest(&it.sha256)))
    }
}

impl Archive {
    pub fn file_name(&self) -> String {
        format!("image_{}.tar", self.sha256)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION_1: &str = include_str!("../../tests/data/update/archives-1.json");

    #[test]
    fn version_1_is_read() {
        let archives = ArchiveList::parse(VERSION_1).expect("version 1").archives;
        assert_eq!(archives[0].file_name(), format!("image_{}.tar", "a".repeat(64)));
        assert_eq!(archives[0].images[0].name, "registry.k8s.io/kube-proxy:v1.37.2");
        assert!(archives[0].images[0].digest.is_some() && archives[1].images[0].digest.is_none());
    }

    #[test]
    fn later_version_or_a_path_as_digest_is_not_used() {
        for (from, to) in [("\"version\": 1", "\"version\": 2"), ("\"aaa", "\"../")] {
            assert_eq!(ArchiveList::parse(&VERSION_1.replace(from, to)), None, "{to}");
        }
    }
}
