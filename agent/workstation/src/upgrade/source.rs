//! Inspects the source of an upgrade: the local or remote `update` directory that `kindling image build --update` writes.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use host::download::{self};
use host::error::StepError;
use host::input_file;
use model::digest::sha256;
use model::role::types::KubernetesVersion;
use model::text::hidden::shown;
use model::text::output::short_list;
use model::text::url::{Url, has_credentials, without_credentials};
use model::update::{ARCHIVE_LIST_SUFFIX, ArchiveList, Offer};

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
    /// A local directory that this workstation serves to the nodes. `checksums` has the expected SHA-256 of each file,
    /// by name, including those in `archives`.
    Folder { path: PathBuf, checksums: BTreeMap<String, String>, archives: Option<ArchiveList> },
    /// The nodes' inactive slots. [`Image::sums`] is then empty.
    Staged,
}

impl ImageLocation {
    /// Whether the location is a URL with a user name or password.
    pub fn has_credentials(&self) -> bool {
        matches!(self, Self::Url(url) if has_credentials(url))
    }
}

/// Reads the image metadata from the SHA256SUMS file in `source`, which is a directory or URL. `source` may also be
/// the version of a staged image.
///
/// If `sums` is given, the SHA-256 of that file must equal `sums`.
pub fn inspect(source: &str, sums: Option<&str>) -> Result<Image, StepError> {
    let (is_url, public) = (source.contains("://"), without_credentials(source));
    if let Ok(kubernetes) = kubernetes_of(source)
        && source.contains('-')
        && !source.contains('/')
        && !Path::new(source).exists()
    {
        let (version, location) = (source.to_owned(), ImageLocation::Staged);
        return Ok(Image { version, kubernetes, sums: String::new(), signature: None, location });
    }
    if source.to_ascii_lowercase().starts_with("http://") && sums.is_none() {
        return Err(StepError::permanent(
            format!("cannot verify {public}: plain HTTP does not authenticate the server"),
            "if the server supports HTTPS, use an https:// URL. Otherwise, run `sha256sum update/SHA256SUMS` on the host that baked the image, then pass the digest with --sums",
        ));
    }
    let list = if is_url {
        download::read(&format!("{}/{SUMS}", source.trim_end_matches('/')), sums.is_some(), TIMEOUT)?
    } else {
        let path = Path::new(source).join(SUMS);
        input_file::read_text(&path).map_err(|error| {
            StepError::permanent(
                format!("cannot read {}: {error}", path.display()),
                "pass the path or URL of the `update` directory that `kindling image build --update` wrote",
            )
        })?
    };
    let found = sha256(list.as_bytes());
    if let Some(expected) = sums.filter(|expected| !expected.eq_ignore_ascii_case(&found)) {
        return Err(StepError::permanent(
            format!("{public}: checksum mismatch: the SHA-256 of {SUMS} is {found}, expected {expected}"),
            "check that the source is the `update` directory of the image that you baked",
        ));
    }
    let entries = list.lines().filter_map(|line| line.split_once("  "));
    let version = entries.clone().find_map(|(_, name)| version(name)).ok_or_else(|| {
        StepError::permanent(
            format!("{public} contains no kindling_VERSION.efi file"),
            "pass the path or URL of the `update` directory that `kindling image build --update` wrote",
        )
    })?;
    let kubernetes = kubernetes_of(&version).map_err(|error| {
        StepError::permanent(
            format!(
                "{public}: the image version {version} does not start with a Kubernetes version: {error}"
            ),
            "pass the `update` directory that `kindling image build --update` wrote, with its file names unchanged",
        )
    })?;
    let location = if is_url {
        // An agent of release 0.5.0 finds its password only by the normal form, which the plan has.
        let url = Url::parse(source).map_or_else(|_| source.to_owned(), String::from);
        ImageLocation::Url(url.trim_end_matches('/').to_owned())
    } else {
        let path = std::fs::canonicalize(source)
            .map_err(|error| StepError::file("open", Path::new(source), &error))?;
        let mut checksums = entries.map(|(digest, name)| (name.to_owned(), digest.to_owned())).collect();
        let archives = archives(&path, &checksums);
        let listed = archives.iter().flat_map(|list| &list.archives);
        checksums.extend(listed.map(|it| (it.file_name(), it.sha256.clone())));
        ImageLocation::Folder { path, checksums, archives }
    };
    Ok(Image { version, kubernetes, sums: found, signature: signature(&location)?, location })
}

/// Returns the Kubernetes version with which an image's version starts.
pub fn kubernetes_of(image: &str) -> Result<KubernetesVersion, <KubernetesVersion as FromStr>::Err> {
    image.split('-').next().unwrap_or_default().parse()
}

/// Returns `None` unless the directory has all archives. A copy of only the files in SHA256SUMS is a complete update too.
fn archives(directory: &Path, checksums: &BTreeMap<String, String>) -> Option<ArchiveList> {
    let path = directory.join(checksums.keys().find(|name| name.ends_with(ARCHIVE_LIST_SUFFIX))?);
    // `verify_files` reports a list that cannot be read.
    let list = ArchiveList::parse(&input_file::read_text(&path).ok()?)?;
    list.archives.iter().all(|it| directory.join(it.file_name()).exists()).then_some(list)
}

impl Image {
    /// `etcd` is the plan's etcd patch release. The offer of a URL has no files.
    pub fn offer(&self, etcd: Option<String>) -> Offer {
        let (files, archives) = match &self.location {
            ImageLocation::Url(_) | ImageLocation::Staged => (Vec::new(), None),
            ImageLocation::Folder { checksums, archives, .. } => {
                let listed = archives.iter().flat_map(|list| &list.archives);
                let is_archive = |name: &String| listed.clone().any(|it| it.file_name() == *name);
                (checksums.keys().filter(|name| !is_archive(name)).cloned().collect(), archives.clone())
            }
        };
        Offer { image: self.version.clone(), files, archives, etcd }
    }
}

/// Fails if a file in `directory` is missing or damaged. The error lists all such files.
pub fn verify_files(directory: &Path, checksums: &BTreeMap<String, String>) -> Result<(), StepError> {
    let problem = |(name, expected): (&String, &String)| {
        let path = directory.join(name);
        // Reading a device or a pipe might never finish.
        let digest =
            path.metadata().and_then(|it| it.is_file().then(|| input_file::sha256(&path)).transpose());
        let cause = match digest {
            Ok(Some(found)) if found == *expected => return None,
            Ok(Some(_)) => format!("does not match its checksum in {SUMS}"),
            Ok(None) => "is not a regular file".to_owned(),
            Err(error) if error.kind() == ErrorKind::NotFound => "is missing".to_owned(),
            Err(error) => format!("cannot be read ({error})"),
        };
        Some(format!("{} {cause}", shown(name)))
    };
    let problems: Vec<String> = checksums.iter().filter_map(problem).collect();
    if problems.is_empty() {
        return Ok(());
    }
    Err(StepError::permanent(
        format!(
            "cannot verify the update in {}: {}; nothing was changed",
            directory.display(),
            short_list(&problems)
        ),
        "copy these files again from the `update` directory that `kindling image build --update` wrote, then repeat the command",
    ))
}

fn signature(location: &ImageLocation) -> Result<Option<String>, StepError> {
    let bytes = match location {
        ImageLocation::Staged => None,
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

fn version(file_name: &str) -> Option<String> {
    Some(file_name.strip_prefix("kindling_")?.strip_suffix(".efi")?.to_owned())
}
