//! Splits cloud-init user-data into its parts, as cloud-init's `user_data.py` does.
//!
//! User-data is one part, a MIME message or a `#cloud-config-archive`. The whole, or a MIME part, may be gzipped. These
//! types have no `Debug`, and their errors quote nothing, because user-data contains secrets.

pub mod file;

use std::io::Read;
use std::rc::Rc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use flate2::read::MultiGzDecoder;
use mail_parser::{DecodeProblems, Encoding, MessageParser, MessagePart, PartFlags};

use crate::text::yaml::tree::{Node, Reader, TreeError};

/// The limit for the user-data after decompression, and for the sum of its parts.
pub const MAX_USER_DATA_BYTES: usize = 16 << 20;
pub const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b, 0x08];
/// The value of `merge_how` that adds a part's lists to those of the earlier parts. By default a part replaces them.
pub const MERGE_AFTER: &str = "dict(recurse_list,recurse_str)+list(append)+str()";
/// Like [`MERGE_AFTER`], but the part's entries come first.
pub const MERGE_BEFORE: &str = "dict(recurse_list,recurse_str)+list(prepend)+str()";

/// cloud-init searches this many bytes for a MIME header.
const MIME_HEADER_BYTES: usize = 4096;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    CloudConfig,
    Archive,
    JsonPatch,
    Template,
    Include,
    Script,
    /// A boothook or a part handler, which cloud-init runs without a module.
    Hook,
    Unknown,
}

/// The start of a part and the start of its content type. A longer prefix precedes a shorter one.
const KINDS: [(&str, &str, Kind); 8] = [
    ("#cloud-config-archive", "text/cloud-config-archive", Kind::Archive),
    ("#cloud-config-jsonp", "text/cloud-config-jsonp", Kind::JsonPatch),
    ("#cloud-config", "text/cloud-config", Kind::CloudConfig),
    ("## template: jinja", "text/jinja2", Kind::Template),
    ("#include", "text/x-include", Kind::Include),
    ("#!", "text/x-shellscript", Kind::Script),
    ("#cloud-boothook", "text/cloud-boothook", Kind::Hook),
    ("#part-handler", "text/part-handler", Kind::Hook),
];

impl Kind {
    fn of_text(text: &str) -> Option<Self> {
        let start = text.trim_start().as_bytes();
        let matches = |prefix: &str| {
            start.get(..prefix.len()).is_some_and(|it| it.eq_ignore_ascii_case(prefix.as_bytes()))
        };
        KINDS.iter().find(|(prefix, ..)| matches(prefix)).map(|(.., kind)| *kind)
    }

    fn of_type(content_type: &str) -> Self {
        KINDS
            .iter()
            .find(|(_, name, _)| content_type.starts_with(name))
            .map_or(Self::Unknown, |(.., kind)| *kind)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UserDataError {
    #[error("the user-data is larger than {} MiB after decompression", MAX_USER_DATA_BYTES >> 20)]
    TooLarge,
    #[error("the user-data has truncated or corrupt gzip data")]
    Gzip,
    #[error("the user-data is not a valid MIME message: a boundary is missing, or a part cannot be decoded")]
    Mime,
    #[error("the user-data's #cloud-config-archive {0}")]
    Archive(TreeError),
}

pub struct Part {
    pub kind: Kind,
    pub text: String,
    /// The byte offset of the part in [`UserData::text`].
    pub offset: usize,
    /// Whether `text` appears at `offset` as it is, without an encoding.
    pub is_verbatim: bool,
    /// The header `Merge-Type` or `X-Merge-Type`.
    pub merge_type: Option<String>,
}

impl Part {
    /// Parses a cloud-config part. Returns `None` for an empty part, and for other kinds.
    pub fn cloud_config(&self) -> Result<Option<Rc<Node>>, TreeError> {
        if self.kind == Kind::CloudConfig { Reader::default().document(&self.text, 1) } else { Ok(None) }
    }
}

pub struct UserData {
    /// The decompressed user-data.
    pub text: String,
    /// The parts that are not blank. An archive is replaced by its entries.
    pub parts: Vec<Part>,
}

impl UserData {
    pub fn parse(bytes: &[u8]) -> Result<Self, UserDataError> {
        let text = if bytes.starts_with(GZIP_MAGIC) { lossy(&gunzip(bytes)?) } else { lossy(bytes) };
        let mut parts = Parts::default();
        if is_mime(&text) {
            let message = MessageParser::default().parse(text.as_bytes()).ok_or(UserDataError::Mime)?;
            for part in message.root().parts().filter(|part| !part.is_multipart()) {
                parts.add(mime_part(&part)?)?;
            }
        } else {
            let kind = Kind::of_text(&text).unwrap_or(Kind::Unknown);
            parts.add(Part { kind, text: text.clone(), offset: 0, is_verbatim: true, merge_type: None })?;
        }
        Ok(Self { text, parts: parts.list })
    }

    /// Whether `bytes` begin like one of the formats of user-data.
    pub fn is_in(bytes: &[u8]) -> bool {
        let start = lossy(&bytes[..bytes.len().min(MIME_HEADER_BYTES)]);
        bytes.starts_with(GZIP_MAGIC) || is_mime(&start) || Kind::of_text(&start).is_some()
    }

    /// Returns the cloud-config parts that are valid YAML.
    pub fn cloud_configs(&self) -> Vec<Rc<Node>> {
        self.parts.iter().filter_map(|part| part.cloud_config().ok().flatten()).collect()
    }
}

#[derive(Default)]
struct Parts {
    list: Vec<Part>,
    bytes: usize,
}

impl Parts {
    fn add(&mut self, part: Part) -> Result<(), UserDataError> {
        self.bytes += part.text.len();
        if self.bytes > MAX_USER_DATA_BYTES {
            return Err(UserDataError::TooLarge);
        }
        if part.kind == Kind::Archive {
            let archive = Reader::default().document(&part.text, 1).map_err(UserDataError::Archive)?;
            let entries = archive.iter().flat_map(|archive| archive.items());
            self.list.extend(entries.filter_map(|entry| archive_part(entry, &part)));
        } else if !part.text.trim().is_empty() {
            self.list.push(part);
        }
        Ok(())
    }
}

fn archive_part(entry: &Node, archive: &Part) -> Option<Part> {
    let content = entry.get("content").unwrap_or(entry);
    let text = content.text()?.to_owned();
    let kind = entry.at(&["type"]).map(Kind::of_type).or_else(|| Kind::of_text(&text));
    Some(Part {
        kind: kind.unwrap_or(Kind::CloudConfig),
        text,
        offset: archive.offset + if archive.is_verbatim { content.span()?.start } else { 0 },
        is_verbatim: false,
        merge_type: entry.at(&["Merge-Type"]).or_else(|| entry.at(&["X-Merge-Type"])).map(str::to_owned),
    })
}

fn mime_part(part: &MessagePart<'_>) -> Result<Part, UserDataError> {
    let content_type = part
        .content_type()
        .map_or("text/plain".into(), |it| format!("{}/{}", it.ctype(), it.subtype().unwrap_or_default()));
    let (body, problems) = part.decoded_checked();
    let is_incomplete = [PartFlags::MISSING_DELIMITER, PartFlags::LIMIT_REACHED, PartFlags::HEADER_LIMIT]
        .into_iter()
        .any(|flag| part.flags().contains(flag));
    let is_malformed = problems.contains(DecodeProblems::MALFORMED_TRANSFER_ENCODING);
    if is_incomplete || is_malformed || content_type.starts_with("multipart/") {
        return Err(UserDataError::Mime);
    }
    let is_gzipped = content_type.starts_with("application/") && body.starts_with(GZIP_MAGIC);
    let text = if is_gzipped { lossy(&gunzip(&body)?) } else { lossy(&body) };
    let is_untyped = ["text/plain", "text/x-not-multipart", "text/x-shellscript"].contains(&&*content_type);
    let header = |name: &str| Some(lossy(part.headers().get(name)?.raw_value()).trim().to_owned());
    Ok(Part {
        kind: Kind::of_text(&text)
            .filter(|_| is_gzipped || is_untyped)
            .unwrap_or(Kind::of_type(&content_type)),
        text,
        offset: part.offset_body() as usize,
        is_verbatim: part.encoding() == Encoding::None,
        merge_type: header("Merge-Type").or_else(|| header("X-Merge-Type")),
    })
}

fn is_mime(text: &str) -> bool {
    let start = text.as_bytes()[..text.len().min(MIME_HEADER_BYTES)].to_ascii_lowercase();
    !text.starts_with('#') && lossy(&start).contains("mime-version:")
}

fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn gunzip(bytes: &[u8]) -> Result<Vec<u8>, UserDataError> {
    let mut plain = Vec::new();
    let mut decoder = MultiGzDecoder::new(bytes).take(MAX_USER_DATA_BYTES as u64 + 1);
    decoder.read_to_end(&mut plain).map_err(|_| UserDataError::Gzip)?;
    if plain.len() > MAX_USER_DATA_BYTES { Err(UserDataError::TooLarge) } else { Ok(plain) }
}

/// Decodes base64 that may be wrapped over several lines.
pub fn decode_base64(text: &[u8]) -> Option<Vec<u8>> {
    STANDARD.decode(Vec::from_iter(text.iter().copied().filter(|byte| !byte.is_ascii_whitespace()))).ok()
}
