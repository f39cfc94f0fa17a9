//! How often etcd's members keep a snapshot of the cluster's data, and how many.

#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::Serialize;

use super::{Passwords, S3};
use crate::paths::MOUNTS;
use crate::text::input::Section;

/// Annotation of a control plane's Node: when its newest snapshot was taken (RFC 3339).
pub const SNAPSHOT_ANNOTATION: &str = "kindling/snapshot";
/// Annotation of a control plane's Node: when the newest snapshot was taken that is copied off the machine (RFC 3339).
pub const COPIED_ANNOTATION: &str = "kindling/snapshot-copied";
/// Annotation of a control plane's Node: a signed request for a snapshot ([`crate::order::SnapshotRequest`]).
pub const SNAPSHOT_WANTED: &str = "kindling/snapshot-wanted";
/// The longest time between two snapshots in hours: a month.
const LONGEST: u32 = 30 * 24;
const MOST: u32 = 100;

/// Periodic etcd snapshots. Each etcd member stores its snapshots in /var/lib/kindling/snapshots. A snapshot contains
/// all Secrets.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(default, deny_unknown_fields))]
pub struct Snapshots {
    /// The interval between snapshots, in hours.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = LONGEST), example = 6))]
    pub every_hours: u32,
    /// The number of periodic snapshots that each node retains. A node also retains up to this many requested snapshots
    /// and the pre-upgrade snapshot, but retains fewer if /var is short of disk space.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = MOST), example = 10))]
    pub keep: u32,
    /// A directory under /var/mnt to which each snapshot is copied. It must be on a separate file system that the
    /// image mounts, such as a network share or a second disk. The same snapshots are retained there as on the node.
    #[cfg_attr(feature = "schema", schemars(example = format!("{MOUNTS}/backup"), extend("x-default" = "none")))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub folder: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3>,
}

impl Default for Snapshots {
    fn default() -> Self {
        Self { every_hours: 12, keep: 5, folder: None, s3: None }
    }
}

impl Snapshots {
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// The destinations of snapshot copies, for messages.
    pub fn target(&self) -> Option<&'static str> {
        match (&self.s3, &self.folder) {
            (Some(_), Some(_)) => Some("the S3 bucket and the backup directory"),
            (Some(_), None) => Some("the S3 bucket"),
            (None, Some(_)) => Some("the backup directory"),
            (None, None) => None,
        }
    }

    pub fn read(root: &mut Section<'_, '_>, secrets: Passwords) -> Self {
        root.section("snapshots").map_or_else(Self::default, |section| read(section, secrets))
    }
}

fn read(mut s: Section<'_, '_>, secrets: Passwords) -> Snapshots {
    let default = Snapshots::default();
    let mut number = |key: &str, default: u32, most: u32| {
        let remedy = format!("use an integer from 1 to {most}; the default is {default}");
        let value = s.optional(key, &remedy).unwrap_or(default);
        if !(1..=most).contains(&value) {
            s.error(key, format!("{value} is out of range (1 to {most})"), remedy);
        }
        value
    };
    let snapshots = Snapshots {
        every_hours: number("every_hours", default.every_hours, LONGEST),
        keep: number("keep", default.keep, MOST),
        folder: folder(&mut s),
        s3: s.section("s3").and_then(|section| S3::read(section, secrets)),
    };
    s.finish();
    snapshots
}

fn folder(s: &mut Section<'_, '_>) -> Option<String> {
    let remedy = format!("use a path such as \"{MOUNTS}/backup\"");
    let folder: String = s.optional("folder", &remedy)?;
    let is_name = |name: &str| !["", ".", ".."].contains(&name) && !name.contains(char::is_control);
    let below = folder.trim_end_matches('/').strip_prefix(&format!("{MOUNTS}/"));
    if !below.is_some_and(|below| below.split('/').all(is_name)) {
        s.error(
            "folder",
            format!("must be a directory under {MOUNTS}, the only location allowed for snapshot copies"),
            remedy,
        );
    }
    Some(folder)
}
