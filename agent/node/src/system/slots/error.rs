//! Defines the errors of A/B slot operations, and the remedy for each error.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::ExitStatus;

use host::CommandError;
use host::error::StepError;

/// The keyring that systemd-sysupdate uses to verify an update that it downloads from a URL.
pub const KEYRING: &str = "/etc/systemd/import-pubring.gpg";

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the environment variable SIGNED must be `yes` or `no`")]
    InvalidSigned,
    #[error(
        "the path of the update directory must be valid UTF-8, have no control characters, and not end with a space or backslash"
    )]
    InvalidDirectory,
    #[error("update directory {0} has no SHA256SUMS file, or the file is empty")]
    NoChecksums(PathBuf),
    #[error("line {line} of {path} is not a SHA-256 checksum followed by a file name")]
    InvalidChecksums { path: PathBuf, line: usize },
    #[error("{0} does not match its checksum in SHA256SUMS")]
    ChecksumMismatch(PathBuf),
    #[error("the URL contains credentials, which every process on this node could read")]
    CredentialsInUrl,
    #[error("the URL does not have the form https://HOST/PATH")]
    InvalidUrl,
    #[error("an unsigned update over plain HTTP cannot be authenticated")]
    UnsignedOverHttp,
    #[error("cannot verify the update's signature: the keyring {KEYRING} is missing or empty")]
    NoKeyring,
    #[error(
        "the update is not signed, and this node's image accepts only updates that its publisher has signed"
    )]
    NotSigned,
    #[error(
        "SHA256SUMS.gpg is not a valid signature of SHA256SUMS by the publisher key in this node's image"
    )]
    WrongSignature,
    #[error("the keyring {KEYRING} would override the publisher key in this node's image")]
    KeyringOverridesPublisher,
    #[error("{0} is not listed in SHA256SUMS")]
    Unlisted(PathBuf),
    #[error("the keyring {KEYRING} is ASCII-armored, but gpg needs a binary keyring")]
    ArmoredKeyring,
    #[error(
        "{0} has no complete update: files are missing, or could not be downloaded or verified. See the systemd-sysupdate output above; both slots are unchanged"
    )]
    NoUpdate(String),
    #[error("version {offered} is older than the running version {running}; both slots are unchanged")]
    OlderVersion { offered: String, running: String },
    #[error(
        "cannot update: the running image is not marked as good (booted successfully) yet, so an automatic rollback may still need the previous image in the inactive slot"
    )]
    BootNotConfirmed,
    #[error("cannot import the container images of the new version (both slots are unchanged): {0}")]
    ImageImport(StepError),

    #[error("/usr/lib/os-release has no IMAGE_VERSION")]
    NoRunningVersion,
    #[error("the boot loader has no entry for the running version {0}; both slots are unchanged")]
    NoRunningEntry(String),
    #[error("no version is staged")]
    NotStaged,
    #[error("systemd-sysupdate did not create the boot loader entry for version {0} (see its output above)")]
    EntryNotCreated(String),
    #[error("the boot loader has no entry for version {0}")]
    NoEntry(String),
    #[error("the inactive slot does not contain version {0}")]
    NotInSlot(String),
    #[error("the inactive slot is empty")]
    EmptySlot,
    #[error("the inactive slot has no dm-verity partition with the label {0}")]
    NoVerityPartition(String),
    #[error("cannot find the root partitions of the boot disk")]
    NoRootPartitions,
    #[error("cannot parse the output of lsblk: {0}")]
    InvalidLsblkOutput(#[source] serde_json::Error),
    #[error("cannot parse the output of partx: {0:?}")]
    InvalidPartxOutput(String),
    #[error("{0} contains no systemd-sysupdate transfer definitions")]
    NoDefinitions(PathBuf),
    #[error("the inactive slot of an nspawn container cannot stay mounted")]
    MountInContainer,
    #[error("cannot {action}: {source}")]
    Mount { action: &'static str, source: nix::Error },
    #[error("cannot run {path} from the inactive slot: {source}")]
    Exec { path: PathBuf, source: io::Error },

    /// A command failed, and has already printed its own error.
    #[error("`{command}` failed ({status})")]
    Tool { command: String, status: ExitStatus },
    #[error(transparent)]
    Command(#[from] CommandError),
    #[error(transparent)]
    File(#[from] StepError),
}

impl Error {
    /// Returns the remedy: what the operator can do about this error.
    pub fn remedy(&self) -> &str {
        match self {
            Self::InvalidSigned => {
                "to verify the update's signature, set SIGNED=yes or leave SIGNED unset. To trust only the server's TLS certificate, set SIGNED=no"
            }
            Self::InvalidDirectory => {
                "move the update directory to a plain ASCII path, such as /var/tmp/update"
            }
            Self::NoChecksums(_) | Self::InvalidChecksums { .. } | Self::NoUpdate(_) | Self::InvalidUrl => {
                "pass the path or URL of the `update` directory that `kindling image build --update` creates"
            }
            Self::ChecksumMismatch(_) => "stage the update again with `kindling upgrade`",
            Self::CredentialsInUrl => "download the update to this node, then pass the local path",
            Self::UnsignedOverHttp => {
                "use an https:// URL. If you must use HTTP, sign the update and remove SIGNED=no from the environment"
            }
            Self::NoKeyring => {
                "run `gpg --export` for the key that signed the update, and save the output as the keyring file. Alternatively, set SIGNED=no to skip the signature check"
            }
            Self::NotSigned | Self::WrongSignature => {
                "in the `update` directory, run `gpg --detach-sign --output SHA256SUMS.gpg SHA256SUMS` with the publisher's key, then try again"
            }
            Self::KeyringOverridesPublisher => {
                "delete that keyring, or download the update and pass the local path"
            }
            Self::Unlisted(_) => "remove that file, or copy the update to an empty directory",
            Self::ArmoredKeyring => "recreate the keyring with `gpg --export`, without --armor",
            Self::OlderVersion { .. } => {
                "to return to the previous image, run `kindling upgrade rollback`. To build an image with \
                 a newer version, run `kindling image build --refresh`"
            }
            Self::BootNotConfirmed => "wait until the node is Ready, then try again",
            Self::NoRunningEntry(_) => "reboot the node, then try again",
            Self::NotStaged | Self::EmptySlot => "stage a version first, with `kindling upgrade`",
            Self::EntryNotCreated(_) | Self::NoVerityPartition(_) => "stage the version again",
            Self::NoEntry(_) | Self::NotInSlot(_) => {
                "replace the node's disk with a fresh copy of the image version that you need, and boot the node with a seed from `kindling render --node NODE`"
            }
            Self::NoRunningVersion
            | Self::NoRootPartitions
            | Self::InvalidLsblkOutput(_)
            | Self::InvalidPartxOutput(_)
            | Self::NoDefinitions(_)
            | Self::Command(CommandError::Start { .. }) => {
                "run this command on a node that runs an image built with `kindling image build`"
            }
            Self::MountInContainer => {
                "use `kindling-slot run PROGRAM`, which mounts the inactive slot only while PROGRAM runs"
            }
            Self::Mount { .. } => "run this command as root, in a container that `kindling up` started",
            Self::Exec { .. } => "pass the name of a program in the inactive slot's /usr/bin",
            Self::Command(CommandError::Timeout { .. }) => {
                "check the node's disk, CPU load and network, then try again"
            }
            Self::Tool { .. } | Self::Command(_) => "fix the cause that the command reported, then try again",
            Self::ImageImport(error) | Self::File(error) => &error.remedy,
        }
    }

    /// If a signal killed the command in an [`Error::Tool`], returns the signal number. Otherwise returns `None`.
    pub fn signal(&self) -> Option<i32> {
        match self {
            Self::Tool { status, .. } => status.signal(),
            _ => None,
        }
    }
}
