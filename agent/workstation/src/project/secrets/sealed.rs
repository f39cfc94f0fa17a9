//! `secrets.toml.age`: the secrets, encrypted for age recipients (<https://age-encryption.org/v1>). The plain text is in
//! memory only.

#![expect(
    deprecated,
    reason = "the age crate discourages X25519 keys, which `age-keygen` creates by default"
)]

use std::cell::RefCell;
use std::ffi::OsString;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use age::armor::{ArmoredReader, ArmoredWriter, Format};
use age::x25519::{Identity, Recipient};
use age::{Decryptor, Encryptor};
use serde::{Deserialize, Deserializer};

use super::recipients::{self, COMMENT, Header};
use crate::project::files::{self, FileError};
use host::input_file;
use model::role::types::Secret;
use model::text::input::{Report, Source, Unquoted};

/// The environment variable with the path of an age identity, for commands without `--age-identity`.
pub const IDENTITY_VARIABLE: &str = "KINDLING_AGE_IDENTITY";
const NAME_ONE: &str =
    "specify an age identity file (AGE-SECRET-KEY-1...) with --age-identity FILE or KINDLING_AGE_IDENTITY";
const RESTORE: &str = "restore the secrets file from a backup, or pass its path with --secrets. Without a backup, `kindling secrets recover` \
                       recreates it from a control plane seed. New secrets do not work with an existing cluster";
const MERGE: &str = "take the pushed version with `git checkout @{upstream} -- FILE`, run `kindling secrets fetch`, and repeat \
                     your own change. If your change is a key rotation, keep your version instead";
/// The most bytes of an encrypted file, whose armor takes a third more than the text, and of what is in it.
const MAX_FILE_BYTES: u64 = 2 * input_file::WRITTEN;

/// The path of a secrets file, and that of the age identity which decrypts it.
#[derive(Debug, Clone)]
pub struct SecretsFile {
    path: PathBuf,
    identity: Option<PathBuf>,
}

impl SecretsFile {
    /// Takes `secrets.toml.age` instead of `path` if only that file exists.
    pub fn new(path: &Path, identity: Option<PathBuf>) -> Self {
        let mut sealed = OsString::from(path);
        sealed.push(".age");
        let sealed = PathBuf::from(sealed);
        let path = if !path.exists() && sealed.exists() { sealed } else { path.to_path_buf() };
        Self { path, identity: identity.or_else(identity_from_environment) }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the file exists, and is plain or has an identity that may decrypt it.
    pub fn is_available(&self) -> bool {
        self.path.exists() && (self.identity.is_some() || !self.bytes().is_ok_and(|it| is_sealed(&it)))
    }

    /// Returns the public keys of the operator's identities.
    pub fn own_recipients(&self) -> Result<Vec<String>, Report> {
        let identities = self.identity.as_deref().map(identities).transpose()?;
        Ok(identities.iter().flatten().map(|it| it.to_public().to_string()).collect())
    }

    /// Returns the encrypted file that stands in for this plain one.
    pub fn sealed(&self) -> Self {
        Self { path: format!("{}.age", self.path.display()).into(), identity: self.identity.clone() }
    }

    /// Fails unless the file is encrypted for exactly `listed`, its `age_recipients`. Otherwise a write would lock out a
    /// new recipient, or give the new secrets to a removed one.
    pub fn check_recipients(&self, listed: &[String]) -> Result<(), Report> {
        let refuse = |cause: &str, remedy: &str| {
            Err(files::problem(&self.path, format!("{cause}; nothing was changed"), remedy))
        };
        let Some(bytes) = self.bytes().ok().filter(|it| is_sealed(it)) else {
            let cause = "the file has `age_recipients`, but is not encrypted";
            return if listed.is_empty() {
                Ok(())
            } else {
                refuse(cause, "encrypt the file with age, or remove that line")
            };
        };
        let text = self.open(&bytes)?;
        let identity = self.identity.as_deref().expect("the file has been decrypted");
        let own = Vec::from_iter(identities(identity)?.iter().map(|it| {
            let decryptor = Decryptor::new(ArmoredReader::new(&bytes[..]));
            let decrypts =
                decryptor.and_then(|file| file.decrypt([it as &dyn age::Identity].into_iter())).is_ok();
            (it.to_public().to_string(), decrypts)
        }));
        let Some(doubt) = recipients::doubt(listed, &Header::of(&bytes), text.expose(), &own) else {
            return Ok(());
        };
        refuse(
            &format!("cannot confirm the file's recipients: {doubt}"),
            &format!(
                "decrypt the file with `age --decrypt`. Below `version`, set age_recipients = [\"age1...\"] to exactly the recipients who should read it, and delete the line that starts with `{COMMENT}`. Then encrypt it for those recipients with `age --armor --recipient`"
            ),
        )
    }

    fn bytes(&self) -> std::io::Result<Vec<u8>> {
        input_file::read(&self.path, MAX_FILE_BYTES)
    }

    /// Reads the plain text. A file that is not encrypted must be readable by its owner alone.
    pub(super) fn read(&self) -> Result<Source, Report> {
        match self.bytes() {
            Ok(bytes)
                if is_sealed(&bytes)
                    && bytes.split(|it| *it == b'\n').any(|it| it.starts_with(b"<<<<<<< ")) =>
            {
                Err(files::problem(&self.path, "the file has an unresolved git conflict", MERGE))
            }
            Ok(bytes) if is_sealed(&bytes) => {
                let text = self.open(&bytes)?;
                Ok(Source::new(&self.path, text.expose()))
            }
            Ok(bytes) if bytes.trim_ascii().is_empty() => {
                Err(files::problem(&self.path, "the file is empty", RESTORE))
            }
            _ => files::read_private(&self.path, RESTORE),
        }
    }

    fn open(&self, bytes: &[u8]) -> Result<Secret, Report> {
        let Some(identity) = &self.identity else {
            return Err(files::problem(
                &self.path,
                "the file is age-encrypted, but no age identity was specified",
                NAME_ONE,
            ));
        };
        let identities = identities(identity)?;
        let broken = |what: String| {
            let remedy =
                "restore the file from a backup, or specify a different identity with --age-identity";
            files::problem(&self.path, what, remedy)
        };
        let decryptor = Decryptor::new(ArmoredReader::new(bytes))
            .map_err(|error| broken(format!("the age file is truncated or corrupt: {error}")))?;
        let reader = decryptor
            .decrypt(identities.iter().map(|identity| identity as &dyn age::Identity))
            .map_err(|error| {
                broken(format!("cannot decrypt the file with the identity {}: {error}", identity.display()))
            })?;
        let mut text = String::new();
        reader
            .take(MAX_FILE_BYTES)
            .read_to_string(&mut text)
            .map_err(|error| broken(format!("the age file is truncated or corrupt: {error}")))?;
        Ok(Secret::new(text))
    }
}

fn identity_from_environment() -> Option<PathBuf> {
    std::env::var_os(IDENTITY_VARIABLE).filter(|name| !name.is_empty()).map(PathBuf::from)
}

/// Fails if the identity in the environment could not read a new secrets file for `recipients`.
pub fn check_readable(recipients: &[String]) -> Result<(), Report> {
    let Some(path) = identity_from_environment().filter(|it| !recipients.is_empty() && it.exists()) else {
        return Ok(());
    };
    let own = Vec::from_iter(identities(&path)?.iter().map(|it| it.to_public().to_string()));
    if own.iter().any(|it| recipients.contains(it)) {
        return Ok(());
    }
    Err(files::problem(
        &path,
        "this identity could not decrypt the new secrets file, because it is not among the recipients; nothing was written",
        &format!(
            "add --age-recipient {}. To write the file only for others, unset {IDENTITY_VARIABLE}",
            own[0]
        ),
    ))
}

fn is_sealed(bytes: &[u8]) -> bool {
    bytes.starts_with(b"age-encryption.org/") || bytes.starts_with(b"-----BEGIN AGE ENCRYPTED FILE-----")
}

/// Reads the identities of a file that `age-keygen` wrote. No error quotes a line of the file.
fn identities(path: &Path) -> Result<Vec<Identity>, Report> {
    let source = files::read_private(path, NAME_ONE)?;
    let lines = source.text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let identities: Option<Vec<Identity>> = lines.map(|line| line.parse().ok()).collect();
    identities.filter(|list| !list.is_empty()).ok_or_else(|| {
        files::problem(
            path,
            "invalid age identity file: expected one AGE-SECRET-KEY-1... key per line",
            NAME_ONE,
        )
    })
}

/// Collects recipients (`age1...`) from the command line and from files with one a line and `#` comments.
pub fn recipients(given: &[String], files: &[PathBuf]) -> Result<Vec<String>, Report> {
    let remedy = "specify an age public key (age1...), as printed by `age-keygen`";
    let mut list = Vec::new();
    let mut add = |at: &Path, text: &str| {
        let good = text.parse::<Recipient>();
        good.map_err(|_| files::problem(at, NO_RECIPIENT, remedy))?;
        if !list.iter().any(|known| known == text) {
            list.push(text.to_owned());
        }
        Ok(())
    };
    given.iter().try_for_each(|text| add(Path::new("the command line"), text))?;
    for path in files {
        let source = files::read(path, "specify a file with one age recipient per line")?;
        let lines = source.text.lines().map(str::trim).filter(|l| !l.is_empty() && !l.starts_with('#'));
        lines.clone().try_for_each(|line| add(path, line))?;
        if lines.count() == 0 {
            return Err(files::problem(path, "the file contains no age recipient", remedy));
        }
    }
    Ok(list)
}

/// The error for an invalid recipient. The value may be a private key, so it is not quoted.
const NO_RECIPIENT: &str = "contains a value that is not a valid age recipient";

/// `age_recipients` of a secrets file.
pub(super) struct Recipients(pub Vec<String>);

impl<'de> Deserialize<'de> for Recipients {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let list = Vec::<String>::deserialize(deserializer)?;
        if list.iter().any(|text| text.parse::<Recipient>().is_err()) {
            return Err(serde::de::Error::custom(NO_RECIPIENT));
        }
        Ok(Self(list))
    }
}

impl Unquoted for Recipients {
    const KIND: &'static str = "array";
}

pub fn encryptor(recipients: &[String]) -> std::io::Result<Encryptor> {
    let parsed = recipients.iter().map(|text| text.parse::<Recipient>());
    let parsed: Vec<Recipient> = parsed.collect::<Result<_, _>>().map_err(std::io::Error::other)?;
    Encryptor::with_recipients(parsed.iter().map(|r| r as &dyn age::Recipient)).map_err(std::io::Error::other)
}

/// Lets the header be read while the encryptor still writes.
struct SharedBuffer<'a>(&'a RefCell<Vec<u8>>);

impl Write for SharedBuffer<'_> {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.borrow_mut().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Encrypts for all of `listed`, in ASCII armor, so that the file can be mailed and committed. `text` returns the
/// plaintext with the given [`recipients::comment`].
pub(super) fn seal(
    listed: &[String],
    path: &Path,
    text: impl FnOnce(&str) -> Secret,
) -> Result<Vec<u8>, FileError> {
    let write = || {
        let binary = RefCell::default();
        let mut writer = encryptor(listed)?.wrap_output(SharedBuffer(&binary))?;
        let comment = recipients::comment(listed, &Header::of(&binary.borrow()));
        writer.write_all(text(&comment).expose().as_bytes())?;
        writer.finish()?;
        let mut armor = ArmoredWriter::wrap_output(Vec::new(), Format::AsciiArmor)?;
        armor.write_all(&binary.into_inner())?;
        armor.finish()
    };
    write().map_err(|error: std::io::Error| FileError::Io {
        path: path.to_path_buf(),
        source: std::io::Error::other(format!("cannot encrypt the file: {error}")),
    })
}
