//! Inspects etcd's write-ahead log (WAL) to find out whether etcd ever stored anything on this disk.
//!
//! etcd creates the WAL header atomically, and writes the first entries a few tenths of a second later. Those entries
//! record the cluster membership. If power fails between the two writes, etcd restarts without a member list and waits
//! for its peers to send the list. The first member of a cluster has no peers, so it waits forever and logs "no leader
//! at term 0" (etcd 3.7.0).
//!
//! A WAL with only a header holds no Raft entry, vote or term, so it is equivalent to a missing WAL.

use std::io;
use std::path::Path;

use host::Host;
use host::error::StepError;
use model::paths::ETCD_WAL;

/// The name of the first WAL file. The name consists of the file's sequence number and the index of its first entry.
const FIRST_FILE: &str = "0000000000000000-0000000000000000.wal";
/// The number of bytes to read from the start of the WAL. The WAL header takes about 100 bytes.
const MAX_READ_BYTES: usize = 4096;

/// The record types that make up a WAL header, as numbered in etcd's storage/wal/wal.go.
const METADATA: u8 = 1;
const CRC: u8 = 4;
const SNAPSHOT: u8 = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Log {
    /// No WAL exists.
    Missing,
    /// The WAL has only a header.
    Blank,
    /// The WAL has entries or cannot be parsed. Such a WAL may hold data and must never be removed.
    Written,
}

pub fn inspect(host: &dyn Host) -> Result<Log, StepError> {
    read(host).map_err(|error| StepError::file("read", ETCD_WAL.as_ref(), &error))
}

fn read(host: &dyn Host) -> io::Result<Log> {
    let names = host.list(ETCD_WAL.as_ref())?;
    if names.is_empty() {
        return Ok(Log::Missing);
    }
    if names.iter().filter(|name| name.ends_with(".wal")).ne([FIRST_FILE]) {
        return Ok(Log::Written);
    }
    let start = host.read_start(&Path::new(ETCD_WAL).join(FIRST_FILE), MAX_READ_BYTES)?.unwrap_or_default();
    Ok(if is_blank(&start) { Log::Blank } else { Log::Written })
}

/// Whether a WAL file has a complete header and no other records. `start` holds the first bytes of the file.
///
/// Each record is preceded by a 64-bit little-endian length field. Bits 0 to 55 hold the record's length. Bits 56 to 58
/// hold the number of padding bytes after the record. etcd fills the rest of the file with zeros.
fn is_blank(start: &[u8]) -> bool {
    let mut rest = start;
    let mut seen = Vec::new();
    while let Some((frame, behind)) = rest.split_first_chunk::<8>() {
        let frame = u64::from_le_bytes(*frame);
        if frame == 0 {
            return seen.contains(&METADATA) && seen.contains(&SNAPSHOT);
        }
        let length = frame & (u64::MAX >> 8);
        let padding = (frame >> 56) & 7;
        let (Ok(length), Ok(whole)) = (usize::try_from(length), usize::try_from(length + padding)) else {
            return false;
        };
        // A record is a protobuf message whose first field, a varint, is the record type.
        match behind.get(..length) {
            Some([0x08, kind @ (METADATA | CRC | SNAPSHOT), ..]) => seen.push(*kind),
            _ => return false,
        }
        rest = behind.get(whole..).unwrap_or_default();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(kind: u8, data: &[u8]) -> Vec<u8> {
        let mut record = vec![0x08, kind];
        record.extend(data);
        let padding = (8 - record.len() % 8) % 8;
        let mut frame = record.len() as u64;
        if padding != 0 {
            frame |= (0x80 | padding as u64) << 56;
        }
        let mut all = frame.to_le_bytes().to_vec();
        all.extend(record);
        all.extend(vec![0; padding]);
        all
    }

    #[test]
    fn only_a_header_without_entries_is_blank() {
        let head = [record(CRC, &[0x10, 0]), record(METADATA, &[7; 29]), record(SNAPSHOT, &[9; 12])].concat();
        let file = |records: &[u8]| [records, &[0; 200]].concat();
        assert!(is_blank(&file(&head)));
        for kind in [2, 3, 0, 9, 0x80] {
            assert!(
                !is_blank(&file(&[head.clone(), record(kind, &[1; 40])].concat())),
                "a record of kind {kind}"
            );
        }
        // Foreign data, truncated logs and impossible record lengths are not blank.
        let lengths =
            [u64::MAX, u64::MAX >> 8, 1 << 55].map(|n| [head.clone(), n.to_le_bytes().to_vec()].concat());
        for other in [&b""[..], b"somebody's", &[0; 200], &head, &head[..20], &file(&head[..16])] {
            assert!(!is_blank(other), "{other:?}");
        }
        assert!(lengths.iter().all(|log| !is_blank(&file(log))));
    }
}
