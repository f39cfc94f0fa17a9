//! Validates the source of an image update, which is a local directory or a URL.

use std::fs;
use std::path::Path;

use super::error::{Error, KEYRING, Result};
use super::{checksums, files, publisher};
use host::{Host, exists};
use model::text::url::{Url, has_credentials};

#[derive(Debug, PartialEq, Eq)]
pub enum Source {
    /// A local directory, given as an absolute path without symbolic links.
    Directory(String),
    /// A directory on an HTTP(S) server. If `signed` is false, the update's signature is not checked, and only the
    /// server's TLS certificate authenticates the update.
    Url { url: String, signed: bool },
}

impl Source {
    /// Parses `from` as the directory or URL of an update. Fails if the source is malformed or cannot be
    /// authenticated. Changes nothing on the node.
    ///
    /// `signed` is the value of the environment variable SIGNED, or an empty string if the variable is not set.
    pub fn new(host: &dyn Host, from: &str, signed: &str) -> Result<Self> {
        let signed = match signed {
            "" | "yes" => true,
            "no" => false,
            _ => return Err(Error::InvalidSigned),
        };
        if !from.contains("://") {
            return Self::directory(host, from);
        }
        check_url(from)?;
        if publisher::is_required(host)? {
            // The bake also installs the publisher key as systemd's default keyring, which the one in /etc overrides.
            if !signed {
                return Err(Error::NotSigned);
            } else if exists(host, KEYRING)? {
                return Err(Error::KeyringOverridesPublisher);
            }
        } else if signed {
            check_keyring(host)?;
        } else if !from.starts_with("https://") {
            return Err(Error::UnsignedOverHttp);
        }
        Ok(Self::Url { url: from.to_owned(), signed })
    }

    fn directory(host: &dyn Host, from: &str) -> Result<Self> {
        let list = Path::new(from).join(checksums::FILE_NAME);
        let start = host.read_start(&list, 1).map_err(|cause| files::error("read", &list, &cause))?;
        if start.unwrap_or_default().is_empty() {
            return Err(Error::NoChecksums(from.into()));
        }
        let path =
            fs::canonicalize(from).map_err(|cause| files::error("resolve", Path::new(from), &cause))?;
        let path = path.to_str().filter(|path| fits_on_a_line(path)).ok_or(Error::InvalidDirectory)?;
        Ok(Self::Directory(path.to_owned()))
    }

    /// Returns the path or URL of the update.
    pub fn location(&self) -> &str {
        match self {
            Self::Directory(location) | Self::Url { url: location, .. } => location,
        }
    }

    /// Verifies the signature and the checksums of an update in a local directory. Does nothing for a URL, because
    /// systemd-sysupdate verifies both during the download.
    pub fn verify(&self, host: &dyn Host) -> Result<()> {
        match self {
            Self::Directory(path) => {
                publisher::verify(host, Path::new(path))?;
                checksums::verify(host, Path::new(path), publisher::is_required(host)?)
            }
            Self::Url { .. } => Ok(()),
        }
    }
}

/// Whether `path` can be written unchanged on one line of a systemd-sysupdate configuration file. systemd drops
/// trailing spaces, and treats a trailing backslash as a line continuation (systemd.syntax(7)).
fn fits_on_a_line(path: &str) -> bool {
    !path.contains(char::is_control) && !path.ends_with([' ', '\\'])
}

/// Checks that `url` has the form `http[s]://HOST[:PORT][/PATH]`, without credentials, a query or a fragment.
fn check_url(url: &str) -> Result<()> {
    if has_credentials(url) {
        return Err(Error::CredentialsInUrl);
    }
    // The URL becomes a line of systemd-sysupdate's configuration.
    let is_plain = url.chars().all(|c| c.is_ascii_alphanumeric() || ":._~/%+-".contains(c));
    let is_http = Url::parse(url).is_ok() && ["http://", "https://"].iter().any(|it| url.starts_with(it));
    if is_plain && is_http { Ok(()) } else { Err(Error::InvalidUrl) }
}

fn check_keyring(host: &dyn Host) -> Result<()> {
    let path = Path::new(KEYRING);
    let keyring = host.read(path).map_err(|cause| files::error("read", path, &cause))?.unwrap_or_default();
    if keyring.is_empty() {
        return Err(Error::NoKeyring);
    }
    if keyring.split(|byte| *byte == b'\n').any(|line| line.starts_with(b"-----BEGIN PGP")) {
        return Err(Error::ArmoredKeyring);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use host::fake::Fake;

    const HTTP: &str = "http://images.example/k";
    const HTTPS: &str = "https://images.example/k";

    #[test]
    fn only_plain_directory_urls_are_accepted() {
        for url in [HTTP, HTTPS, "https://a", "https://10.0.0.1:8443/", "https://a-b.example/x_y/~z/1.2+3%20"]
        {
            assert!(check_url(url).is_ok(), "{url}");
        }
        for url in [
            "ftp://a/k",
            "file:///k",
            "https://",
            "https://:1/k",
            "https://a:b/k",
            "https://a/k?x=1",
            "https://a/k#x",
            "https://a/k l",
            "https://a/k\n",
            "https://a/k\n[Target]",
            "https://ä/k",
        ] {
            assert!(matches!(check_url(url), Err(Error::InvalidUrl)), "{url}");
        }
        assert!(matches!(check_url("https://user:word@a/k"), Err(Error::CredentialsInUrl)));
    }

    #[test]
    fn url_needs_a_binary_keyring_by_default() {
        let host = Fake::new();
        assert!(matches!(Source::new(&host, HTTPS, ""), Err(Error::NoKeyring)));
        host.put(KEYRING, "");
        assert!(matches!(Source::new(&host, HTTPS, "yes"), Err(Error::NoKeyring)));
        host.put(KEYRING, "comment\n-----BEGIN PGP PUBLIC KEY BLOCK-----\n");
        assert!(matches!(Source::new(&host, HTTPS, ""), Err(Error::ArmoredKeyring)));
        host.put(KEYRING, "a key");
        assert_eq!(Source::new(&host, HTTP, "").unwrap(), Source::Url { url: HTTP.into(), signed: true });
    }

    #[test]
    fn publisher_key_cannot_be_waived() {
        let host = Fake::new();
        host.put(model::paths::PUBLISHER_KEY, "a key");
        assert!(matches!(Source::new(&host, HTTPS, "no"), Err(Error::NotSigned)));
        assert_eq!(Source::new(&host, HTTP, "").unwrap(), Source::Url { url: HTTP.into(), signed: true });
    }

    #[test]
    fn unsigned_update_needs_https() {
        let host = Fake::new();
        assert_eq!(
            Source::new(&host, HTTPS, "no").unwrap(),
            Source::Url { url: HTTPS.into(), signed: false }
        );
        assert!(matches!(Source::new(&host, HTTP, "no"), Err(Error::UnsignedOverHttp)));
        for from in [HTTPS, "/update"] {
            assert!(matches!(Source::new(&host, from, "false"), Err(Error::InvalidSigned)), "{from}");
        }
    }

    #[test]
    fn directory_needs_checksums_and_a_path_that_systemd_reads_unchanged() {
        assert!(matches!(Source::new(&Fake::new(), "/update", ""), Err(Error::NoChecksums(_))));
        assert!(fits_on_a_line("/var/tmp/100% new"));
        for path in ["/a\n[Target]", "/a\tb", "/a ", "/a\\"] {
            assert!(!fits_on_a_line(path), "{path:?}");
        }
    }
}
