//! Inspects the source of an upgrade: the local or remote `update` directory that `kindling image build --update` writes.

use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use host::download::{self};
use host::error::StepError;
use model::digest::sha256;
use model::role::types::KubernetesVersion;

const SUMS: &str = "SHA256SUMS";
/// The file with the publisher's detached OpenPGP signature of SHA256SUMS.
const SIGNATURE: &str = "SHA256SUMS.gpg";
const MAX_SIGNATURE_BYTES: usize = 16 << 10;
const TIMEOUT: Duration = Duration::from_secs(30);

/// The metadata of the image to upgrade to, derived from the SHA256SUMS file in the image's `update` directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Image {
    /// The image version, such as `1.37.2-261224.0146-449d57b`.
    pub version: String,
    pub kubernetes: KubernetesVersion,
    /// The SHA-256 of the SHA256SUMS file.
    pub sums: String,
    /// The publisher's signature in base64, if the update has one. The nodes verify it.
    pub signature: Option<String>,
    pub location: ImageLocation,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ImageLocation {
    /// A URL from which the nodes download the image directly.
    Url(String),
    /// A local directory that this workstation serves to the nodes.
    Folder { path: PathBuf, files: Vec<String> },
}

impl ImageLocation {
    /// Whether the location is a URL with a user name or password.
    pub fn has_credentials(&self) -> bool {
        matches!(self, Self::Url(url) if url.split('/').nth(2).is_some_and(|authority| authority.contains('@')))
    }
}

/// Reads the image metadata from the SHA256SUMS file in `source`, which is a directory or URL.
///
/// If `sums` is given, the SHA-256 of that file must equal `sums`.
pub fn inspect(source: &str, sums: Option<&str>) -> Result<Image, StepError> {
    let is_url = source.contains("://");
    if source.to_ascii_lowercase().starts_with("http://") && sums.is_none() {
        return Err(StepError::permanent(
            format!("cannot verify {source}: plain HTTP does not authenticate the server"),
            "if the server supports HTTPS, use an https:// URL. Otherwise, run `sha256sum update/SHA256SUMS` on the host that baked the image, then pass the digest with --sums",
        ));
    }
    let list = if is_url {
        download::read(&format!("{}/{SUMS}", source.trim_end_matches('/')), sums.is_some(), TIMEOUT)?
    } else {
        let path = Path::new(source).join(SUMS);
        host::input_file::read_text(&path).map_err(|error| {
            StepError::permanent(
                format!("cannot read {}: {error}", path.display()),
                "pass the path or URL of the `update` directory that `kindling image build --update` wrote",
            )
        })?
    };
    let found = sha256(list.as_bytes());
    if let Some(expected) = sums.filter(|expected| !expected.eq_ignore_ascii_case(&found)) {
        return Err(StepError::permanent(
            format!("{source}: checksum mismatch: the SHA-256 of {SUMS} is {found}, expected {expected}"),
            "check that the source is the `update` directory of the image that you baked",
        ));
    }
    let files: Vec<String> =
        list.lines().filter_map(|line| Some(line.split_once("  ")?.1.to_owned())).collect();
    let version = version(&files).ok_or_else(|| {
        StepError::permanent(
            format!("{source} contains no kindling_VERSION.efi file"),
            "pass the path or URL of the `update` directory that `kindling image build --update` wrote",
        )
    })?;
    let kubernetes = version.split('-').next().unwrap_or_default().parse().map_err(|error| {
        StepError::permanent(
            format!(
                "{source}: the image version {version} does not start with a Kubernetes version: {error}"
            ),
            "pass the `update` directory that `kindling image build --update` wrote, with its file names unchanged",
        )
    })?;
    let location = if is_url {
        ImageLocation::Url(source.trim_end_matches('/').to_owned())
    } else {
        let path = std::fs::canonicalize(source)
            .map_err(|error| StepError::file("open", Path::new(source), &error))?;
        ImageLocation::Folder { path, files }
    };
    Ok(Image { version, kubernetes, sums: found, signature: signature(&location)?, location })
}

fn signature(location: &ImageLocation) -> Result<Option<String>, StepError> {
    let bytes = match location {
        // The signature authenticates itself, so the server need not be trusted.
        ImageLocation::Url(url) => download::read_optional(&format!("{url}/{SIGNATURE}"), true, TIMEOUT)?,
        ImageLocation::Folder { path, .. } => {
            let (path, mut bytes) = (path.join(SIGNATURE), Vec::new());
            match File::open(&path)
                .and_then(|file| file.take(MAX_SIGNATURE_BYTES as u64 + 1).read_to_end(&mut bytes))
            {
                Ok(_) => Some(bytes),
                Err(error) if error.kind() == ErrorKind::NotFound => None,
                Err(error) => return Err(StepError::file("read", &path, &error)),
            }
        }
    };
    // Some web servers return an HTML page instead of an error. A node that needs the signature reports that it is missing.
    Ok(bytes.filter(|bytes| bytes.len() <= MAX_SIGNATURE_BYTES).map(|bytes| STANDARD.encode(bytes)))
}

fn version(files: &[String]) -> Option<String> {
    files.iter().find_map(|name| Some(name.strip_prefix("kindling_")?.strip_suffix(".efi")?.to_owned()))
}
