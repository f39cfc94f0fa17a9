//! Reads the live values of an etcd database file, without etcd.
//!
//! The file is a bbolt database of format version 2 (<https://github.com/etcd-io/bbolt/tree/main/internal/common>). Its
//! bucket `key` maps each revision to an `mvccpb.KeyValue`. The file may be damaged, so every offset is checked.

use std::collections::{BTreeMap, HashSet};
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::ControlFlow;

use model::role::etcd_version::EtcdVersion;

const MAGIC: u32 = 0xED0C_DAED;
const FORMAT_VERSION: u32 = 2;
/// The size of a page header, of a page element and of a bucket header.
const HEADER_BYTES: usize = 16;
/// The size of a meta page's fields before its checksum.
const META_BYTES: usize = 56;
const BRANCH_PAGE: u16 = 1;
const LEAF_PAGE: u16 = 2;
/// etcd accepts values of a few MiB, and a page holds only a few of those.
const MAX_PAGE_BYTES: u64 = 256 << 20;
const MAX_DEPTH: usize = 32;
/// A revision has 17 bytes. One more byte marks a deletion.
const REVISION_BYTES: usize = 17;

/// Receives the key and the value of an entry.
pub type Visitor<'a> = &'a mut dyn FnMut(&[u8], &[u8]);
type Walker<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> io::Result<ControlFlow<()>>;

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the etcd database is damaged")
}

fn slice(bytes: &[u8], at: usize, length: usize) -> io::Result<&[u8]> {
    bytes.get(at..).and_then(|rest| rest.get(..length)).ok_or_else(damaged)
}

fn array<const N: usize>(bytes: &[u8], at: usize) -> io::Result<[u8; N]> {
    slice(bytes, at, N)?.try_into().map_err(|_| damaged())
}

fn u32_at(bytes: &[u8], at: usize) -> io::Result<u32> {
    array(bytes, at).map(u32::from_le_bytes)
}

fn u64_at(bytes: &[u8], at: usize) -> io::Result<u64> {
    array(bytes, at).map(u64::from_le_bytes)
}

pub struct Database<F> {
    file: F,
    page_bytes: u64,
    root: u64,
    /// No page is read twice, so a damaged file cannot cause a loop.
    visited: HashSet<u64>,
}

impl<F: Read + Seek> Database<F> {
    pub fn open(file: F) -> io::Result<Self> {
        let mut database = Self { file, page_bytes: 0, root: 0, visited: HashSet::new() };
        let first = database.read(0, (HEADER_BYTES + META_BYTES) as u64)?;
        database.page_bytes = u32_at(&first, HEADER_BYTES + 8)?.into();
        // Of the two meta pages, the valid one with the later transaction is current.
        let metas = [0, 1].map(|page| database.meta(page).ok());
        (_, database.root) = metas.into_iter().flatten().max().ok_or_else(damaged)?;
        Ok(database)
    }

    /// Returns the transaction ID and the root page of a meta page.
    fn meta(&mut self, page: u64) -> io::Result<(u64, u64)> {
        let meta = self.read(page * self.page_bytes + HEADER_BYTES as u64, META_BYTES as u64 + 8)?;
        let fnv = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
        let checksum = meta[..META_BYTES].iter().fold(0xcbf2_9ce4_8422_2325, fnv);
        if (u32_at(&meta, 0)?, u32_at(&meta, 4)?, u64_at(&meta, META_BYTES)?)
            != (MAGIC, FORMAT_VERSION, checksum)
        {
            return Err(damaged());
        }
        Ok((u64_at(&meta, 48)?, u64_at(&meta, 16)?))
    }

    fn read(&mut self, at: u64, length: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.file.seek(SeekFrom::Start(at))?;
        self.file.by_ref().take(length.min(MAX_PAGE_BYTES)).read_to_end(&mut bytes)?;
        if bytes.len() as u64 == length { Ok(bytes) } else { Err(damaged()) }
    }

    fn page(&mut self, id: u64) -> io::Result<Vec<u8>> {
        let at = id.checked_mul(self.page_bytes).filter(|_| self.visited.insert(id)).ok_or_else(damaged)?;
        let mut page = self.read(at, self.page_bytes)?;
        let overflow = u64::from(u32_at(&page, 12)?);
        page.extend(self.read(at + self.page_bytes, overflow * self.page_bytes)?);
        Ok(page)
    }

    /// Visits the entries below `page`, from the highest key to the lowest.
    fn walk(&mut self, page: &[u8], depth: usize, visit: Walker<'_>) -> io::Result<ControlFlow<()>> {
        let [kind, count] = [array(page, 8)?, array(page, 10)?].map(u16::from_le_bytes);
        for at in (0..usize::from(count)).rev().map(|index| HEADER_BYTES * (index + 1)) {
            let flow = match kind {
                BRANCH_PAGE if depth < MAX_DEPTH => {
                    let child = self.page(u64_at(page, at + 8)?)?;
                    self.walk(&child, depth + 1, visit)?
                }
                LEAF_PAGE => {
                    let field = |offset| u32_at(page, at + offset).map(|it| it as usize);
                    let (start, key_bytes) = (at + field(4)?, field(8)?);
                    visit(slice(page, start, key_bytes)?, slice(page, start + key_bytes, field(12)?)?)?
                }
                _ => return Err(damaged()),
            };
            if flow.is_break() {
                return Ok(flow);
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Visits the entries of a bucket. The bucket `key` has the revisions, and the newest comes first.
    fn bucket(mut self, wanted: &[u8], visit: Walker<'_>) -> io::Result<()> {
        let (root, mut bucket) = (self.page(self.root)?, None);
        let _ = self.walk(&root, 0, &mut |name, value| {
            bucket = (name == wanted).then(|| value.to_vec());
            Ok(if bucket.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        let bucket = bucket.ok_or_else(damaged)?;
        // A small bucket has no root page. Its only page follows its header.
        let page = match u64_at(&bucket, 0)? {
            0 => bucket.get(HEADER_BYTES..).ok_or_else(damaged)?.to_vec(),
            id => self.page(id)?,
        };
        self.walk(&page, 0, visit).map(drop)
    }

    /// Returns the version that all members have reached. etcd of an earlier minor version cannot use the database.
    pub fn cluster_version(self) -> io::Result<EtcdVersion> {
        let mut version = None;
        self.bucket(b"cluster", &mut |key, value| {
            if key == b"clusterVersion" {
                version = str::from_utf8(value).ok().and_then(EtcdVersion::read);
            }
            Ok(ControlFlow::Continue(()))
        })?;
        version.ok_or_else(damaged)
    }

    /// Returns the newest revision, or 0 if the database is empty.
    pub fn revision(self) -> io::Result<u64> {
        let mut newest = 0;
        self.bucket(b"key", &mut |revision, _| {
            newest = u64::from_be_bytes(array(revision, 0)?);
            Ok(ControlFlow::Break(()))
        })?;
        Ok(newest)
    }

    /// Visits the current value of each key. Earlier revisions and deleted keys are left out.
    pub fn live_values(self, visit: Visitor<'_>) -> io::Result<()> {
        let mut seen = HashSet::new();
        self.bucket(b"key", &mut |revision, message| {
            let (key, value) = key_and_value(message)?;
            // A restore with a revision bump adds an entry without a key.
            if !key.is_empty() && seen.insert(key.to_vec()) && revision.len() == REVISION_BYTES {
                visit(key, value);
            }
            Ok(ControlFlow::Continue(()))
        })
    }
}

/// Decodes the fields 1 and 5 of an `mvccpb.KeyValue`.
fn key_and_value(message: &[u8]) -> io::Result<(&[u8], &[u8])> {
    Ok((field(message, 1)?, field(message, 5)?))
}

/// Decodes the `data` of a ConfigMap as the API server stores it: a `runtime.Unknown` after a magic number
/// (<https://kubernetes.io/docs/reference/using-api/api-concepts/#protobuf-encoding>).
pub fn config_map_data(value: &[u8]) -> Option<BTreeMap<String, String>> {
    let (object, mut data) = (field(value.strip_prefix(b"k8s\0")?, 2).ok()?, BTreeMap::new());
    let mut entries = Vec::new();
    fields(object, 2, &mut |entry| entries.push(entry)).ok()?;
    for entry in entries {
        let text = |number| String::from_utf8(field(entry, number).ok()?.to_vec()).ok();
        data.insert(text(1)?, text(2)?);
    }
    Some(data)
}

/// Returns the bytes of a Protobuf field, which are empty if the field is absent.
fn field(message: &[u8], number: u64) -> io::Result<&[u8]> {
    let mut last: &[u8] = &[];
    fields(message, number, &mut |bytes| last = bytes)?;
    Ok(last)
}

/// Visits each occurrence of a length-delimited field, in a message whose other fields are of that type or integers.
fn fields<'m>(mut message: &'m [u8], wanted: u64, visit: &mut dyn FnMut(&'m [u8])) -> io::Result<()> {
    fn varint(bytes: &mut &[u8]) -> io::Result<u64> {
        let length = bytes.iter().take(10).position(|byte| byte & 0x80 == 0).ok_or_else(damaged)? + 1;
        let (digits, rest) = bytes.split_at(length);
        *bytes = rest;
        Ok(digits.iter().rev().fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
    }
    while !message.is_empty() {
        let (tag, number) = (varint(&mut message)?, varint(&mut message)?);
        let length = match tag & 7 {
            0 => continue,
            2 => usize::try_from(number).map_err(|_| damaged())?,
            _ => return Err(damaged()),
        };
        let (bytes, rest) = message.split_at_checked(length).ok_or_else(damaged)?;
        if tag >> 3 == wanted {
            visit(bytes);
        }
        message = rest;
    }
    Ok(())
}
