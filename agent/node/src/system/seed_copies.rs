//! Removes the secrets from cloud-init's copies of the seed (the node's first-boot configuration).

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;

use super::files;
use host::error::StepError;
use host::{Host, exists};

/// cloud-init's state directory. On some hypervisors, cloud-init stores a copy of the seed here, so [`secret_files`]
/// scans this directory for secrets. The scan skips `/var/lib/cloud/instance`, which is only a symlink into
/// `/var/lib/cloud/instances`.
const CLOUD_INIT: &str = "/var/lib/cloud";
/// cloud-init's merged configuration, which can contain secrets. The file is on tmpfs, so it does not survive a
/// reboot.
const CLOUD_INIT_MERGED: &str = "/run/cloud-init/combined-cloud-config.json";
/// cloud-init's instance data, which includes the user-data in base64. Only cloud-init reads this file. The file is
/// on tmpfs, so it does not survive a reboot.
pub const CLOUD_INIT_SENSITIVE: &str = "/run/cloud-init/instance-data-sensitive.json";
const SEED_DISK: &str = "/dev/disk/by-label/CIDATA";
const MAX_DIRECTORY_DEPTH: usize = 8;
/// Files larger than this many bytes are not scanned for secrets. cloud-init does not write files that large.
const MAX_FILE_BYTES: usize = 64 << 20;

/// Removes the secrets from cloud-init's copies of the seed (the node's first-boot configuration). The disk that
/// delivered the seed (label `CIDATA`) keeps its secrets. If that disk is still attached, returns a warning for the
/// operator.
pub fn redact_seed_copies(host: &dyn Host) -> Result<Option<String>, StepError> {
    for (path, redacted) in secret_files(host)? {
        let path = Path::new(&path);
        let mode = host.mode(path).map_err(|e| StepError::file("read", path, &e))?.unwrap_or(0o600);
        host.write(path, &redacted, mode).map_err(|e| StepError::file("write", path, &e))?;
    }
    files::remove(host, CLOUD_INIT_SENSITIVE)?;
    let warning = "the seed's secrets were removed from cloud-init's files on this node, but the attached seed disk still contains them. Detach the seed disk, unless you need it to rebuild the node";
    Ok(exists(host, SEED_DISK)?.then(|| warning.to_owned()))
}

/// Returns the path and the redacted content of each cloud-init file that contains secrets.
pub fn secret_files(host: &dyn Host) -> Result<Vec<(String, Vec<u8>)>, StepError> {
    let mut paths = vec![PathBuf::from(CLOUD_INIT_MERGED)];
    walk(host, Path::new(CLOUD_INIT), 0, &mut paths)?;
    let mut files = Vec::new();
    for path in paths {
        let bytes = match host.read(&path) {
            Ok(bytes) => bytes,
            // `walk` also returns empty directories.
            Err(error) if error.kind() == io::ErrorKind::IsADirectory => None,
            Err(error) => return Err(StepError::file("read", &path, &error)),
        };
        let redacted = bytes.filter(|bytes| bytes.len() <= MAX_FILE_BYTES).and_then(|bytes| redact(&bytes));
        files.extend(redacted.map(|redacted| (path.display().to_string(), redacted)));
    }
    Ok(files)
}

/// Recursively collects the files and empty directories in `directory`.
fn walk(host: &dyn Host, directory: &Path, depth: usize, paths: &mut Vec<PathBuf>) -> Result<(), StepError> {
    let names = host.list(directory).map_err(|error| StepError::file("read", directory, &error))?;
    for name in names {
        let path = directory.join(&name);
        if (depth == 0 && name == "instance") || depth >= MAX_DIRECTORY_DEPTH {
            continue;
        }
        match host.list(&path) {
            Ok(children) if !children.is_empty() => walk(host, &path, depth + 1, paths)?,
            Ok(_) => paths.push(path),
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => paths.push(path),
            Err(error) => return Err(StepError::file("read", &path, &error)),
        }
    }
    Ok(())
}

/// Returns a copy of `bytes` in which private keys, bootstrap token secrets and passwords are overwritten with `x`.
/// Returns `None` if there is nothing to redact.
///
/// The copy has the same length as `bytes`, because cloud-init's Python pickle files store the length of each string.
/// Quotes and line breaks are never overwritten, even in escaped form (`\"`, `\n`).
fn redact(bytes: &[u8]) -> Option<Vec<u8>> {
    redact_at_depth(bytes, 0)
}

fn redact_at_depth(bytes: &[u8], depth: usize) -> Option<Vec<u8>> {
    let mut text = bytes.to_vec();
    if depth < MAX_BASE64_DEPTH {
        redact_base64(&mut text, depth);
    }
    redact_private_keys(&mut text);
    for (key, secret) in
        [("token = ", true), ("password = ", false), ("secret_key = ", false), ("encoded = ", false)]
    {
        let mut from = 0;
        while let Some(at) = find(&text, key.as_bytes(), from) {
            from = at + key.len();
            let quote = text[from..].iter().take_while(|b| matches!(b, b'\\' | b'"' | b'\'')).take(2).count();
            let start = from + quote;
            if secret { redact_token(&mut text, start) } else { redact_until_quote(&mut text, from, start) }
        }
    }
    (text != bytes).then_some(text)
}

/// Returns the position of the first occurrence of `needle` in `text`, at or after `from`. If the input is valid UTF-8,
/// uses `str::find`, which is faster than comparing bytes at each position.
fn find(text: &[u8], needle: &[u8], from: usize) -> Option<usize> {
    let rest = text.get(from..)?;
    let at = match (std::str::from_utf8(rest), std::str::from_utf8(needle)) {
        (Ok(rest), Ok(needle)) => rest.find(needle),
        _ => rest.windows(needle.len()).position(|window| window == needle),
    };
    at.map(|at| from + at)
}

/// The maximum number of nested base64 layers that are decoded to find secrets. Layers can nest because a hypervisor
/// may pass the whole seed in base64, and the files inside the seed are also base64-encoded.
const MAX_BASE64_DEPTH: usize = 3;
/// Base64 strings shorter than this are not searched for secrets. They are too short to hold a role file (the node's
/// configuration and secrets).
const MIN_BASE64_CHARS: usize = 200;
/// The minimum length of a line in a wrapped base64 string. A shorter line is treated as the string's last line. For
/// comparison, MIME wraps base64 at 76 characters, and PEM at 64.
const MIN_WRAPPED_LINE_CHARS: usize = 60;

/// Redacts the secrets inside base64 strings, in place.
fn redact_base64(text: &mut [u8], depth: usize) {
    for lines in encoded(text) {
        let all: Vec<u8> = lines.iter().flat_map(|line| text[line.clone()].iter().copied()).collect();
        // Try each alignment: a preceding byte, such as a length in a pickle, can look like a base64 character.
        for start in 0..4.min(all.len()) {
            // Decode only complete groups of four, because the bytes after the string can also look like base64.
            let end = all.len() - (all.len() - start) % 4;
            let decoded = STANDARD_NO_PAD.decode(&all[start..end]).ok();
            let Some(redacted) = decoded.and_then(|decoded| redact_at_depth(&decoded, depth + 1)) else {
                continue;
            };
            let written = [&all[..start], STANDARD_NO_PAD.encode(redacted).as_bytes(), &all[end..]].concat();
            let mut from = 0;
            for line in lines {
                let to = from + line.len();
                text[line].copy_from_slice(&written[from..to]);
                from = to;
            }
            break;
        }
    }
}

/// Finds the base64 strings in `text`. A string can be wrapped over several lines, so each string is returned as a list
/// of byte ranges, one for each line.
fn encoded(text: &[u8]) -> Vec<Vec<Range<usize>>> {
    let is_base64 = |b: &u8| b.is_ascii_alphanumeric() || matches!(b, b'+' | b'/');
    let mut found: Vec<Vec<Range<usize>>> = Vec::new();
    let mut at = 0;
    while at < text.len() {
        let length = text[at..].iter().take_while(|b| is_base64(b)).count();
        if length == 0 {
            // An escaped character, such as the `n` in `\n`, is not part of a base64 string.
            at += if text[at] == b'\\' { 2 } else { 1 };
            continue;
        }
        let line = at..at + length;
        at = line.end;
        // The lines of one string are separated only by a line break, which may be escaped, and indentation.
        let is_continued = |last: &Range<usize>| {
            last.len() >= MIN_WRAPPED_LINE_CHARS
                && text[last.end..line.start].iter().all(|b| b.is_ascii_whitespace() || b"\\nr".contains(b))
        };
        match found.last_mut() {
            Some(lines) if lines.last().is_some_and(is_continued) => lines.push(line),
            _ => {
                found.pop_if(|lines| lines.iter().map(Range::len).sum::<usize>() < MIN_BASE64_CHARS);
                found.push(vec![line]);
            }
        }
    }
    found.retain(|lines| lines.iter().map(Range::len).sum::<usize>() >= MIN_BASE64_CHARS);
    found
}

fn redact_private_keys(text: &mut [u8]) {
    let mut from = 0;
    while let Some(begin) = find(text, b"-----BEGIN ", from) {
        from = begin + b"-----BEGIN ".len();
        let Some(label_end) = find(text, b"-----", from) else { return };
        if !text[from..label_end].ends_with(b"PRIVATE KEY") {
            continue;
        }
        let end = find(text, b"-----END", label_end + 5).unwrap_or(text.len());
        for at in label_end + 5..end {
            let is_base64 = text[at].is_ascii_alphanumeric() || matches!(text[at], b'+' | b'/' | b'=');
            if is_base64 && text[at - 1] != b'\\' {
                text[at] = b'x';
            }
        }
        from = end;
    }
}

/// Overwrites the secret part of the bootstrap token (`ID.SECRET`) that begins at `start`. The ID is public, so it is
/// kept.
fn redact_token(text: &mut [u8], start: usize) {
    let Some(token) = text.get_mut(start..start + 23) else { return };
    let good = |part: &[u8]| part.iter().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit());
    if good(&token[..6]) && token[6] == b'.' && good(&token[7..]) {
        token[7..].fill(b'x');
    }
}

fn redact_until_quote(text: &mut [u8], quote: usize, start: usize) {
    let opening = text[quote..start].to_vec();
    // A value without quotes is not from a role file.
    let Some(closing) = opening.last().copied() else { return };
    let mut at = start;
    while at < text.len() && text[at] != closing && text[at] != b'\n' {
        // Skip an escape sequence, unless it is the closing quote, which is escaped inside a JSON string.
        if text[at] == b'\\' {
            if text[at..].starts_with(&opening) {
                return;
            }
            at += 1;
        } else {
            text[at] = b'x';
        }
        at += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::engine::general_purpose::STANDARD;

    const ROLE: &str = "token = \"abcdef.0123456789abcdef\"\n[vrrp]\npassword = \"dummyvrr\"\n[proxy]\n\
                        stats_password = 'dummystats'\n[pki]\nca = \"\"\"\n-----BEGIN CERTIFICATE-----\nMIIC\n\
                        -----END CERTIFICATE-----\n\"\"\"\nca_key = \"\"\"\n-----BEGIN PRIVATE KEY-----\n\
                        MIIE+/9=\nabc\n-----END PRIVATE KEY-----\n\"\"\"\n";

    fn redacted(text: &str) -> Option<String> {
        redact(text.as_bytes()).map(|bytes| String::from_utf8(bytes).unwrap())
    }

    #[test]
    fn only_secrets_are_replaced_with_x() {
        let expected = ROLE
            .replace("0123456789abcdef", &"x".repeat(16))
            .replace("dummyvrr", "xxxxxxxx")
            .replace("dummystats", "xxxxxxxxxx")
            .replace("MIIE+/9=\nabc", "xxxxxxxx\nxxx");
        assert_eq!(redacted(ROLE).as_deref(), Some(expected.as_str()));
        assert_eq!(redacted(&expected), None, "a second pass changes nothing");
    }

    #[test]
    fn secrets_are_found_in_indented_yaml_and_escaped_json() {
        let yaml: String = ROLE.lines().map(|line| format!("      {line}\n")).collect();
        let json = serde_json::to_string(ROLE).unwrap();
        for text in [&yaml, &json] {
            let clean = redacted(text).unwrap();
            assert_eq!(clean.len(), text.len());
            for secret in ["0123456789abcdef", "dummyvrr", "dummystats", "MIIE"] {
                assert!(!clean.contains(secret), "{secret}: {clean}");
            }
            assert_eq!(redacted(&clean), None);
        }
        let back: String = serde_json::from_str(&redacted(&json).unwrap()).unwrap();
        assert_eq!(Some(back), redacted(ROLE), "the rest of the JSON is unchanged");
    }

    #[test]
    fn secrets_are_found_in_embedded_base64() {
        let once = STANDARD.encode(ROLE);
        let lines = |text: &str, end: &str| -> String {
            text.as_bytes()
                .chunks(76)
                .map(|line| std::str::from_utf8(line).unwrap().to_owned() + end)
                .collect()
        };
        let twice = STANDARD.encode(format!("#cloud-config\ncontent: {once}\n"));
        for (text, before) in [
            (format!("content: {once}\nnext: 1\n"), 9),
            // A pickle stores the length before the string, and a length byte can be a letter.
            (format!("XAA\0\0{once}u."), 5),
            (format!("X\0\0aa{once}u."), 5),
        ] {
            let clean = redacted(&text).unwrap();
            let decoded = STANDARD.decode(&clean[before..before + once.len()]).unwrap();
            assert_eq!(Some(String::from_utf8(decoded).unwrap()), redacted(ROLE), "{text}");
            assert_eq!(clean.len(), text.len());
            assert_eq!(redacted(&clean), None, "a second pass changes nothing");
        }
        for text in [
            lines(&once, "\n"),
            lines(&once, "\r\n"),
            lines(&once, "\\n"),
            lines(&once, "\\r\\n"),
            lines(&twice, "\n    "),
            twice,
        ] {
            let clean = redacted(&text).expect(&text);
            assert_eq!((clean.len(), redacted(&clean)), (text.len(), None), "{text}");
        }
    }

    #[test]
    fn text_without_role_file_secrets_is_unchanged() {
        for text in [
            "",
            "lock_passwd: true",
            "ssh_pwauth: false\npassword = nobody",
            "token = \"short\"",
            "-----BEGIN ",
        ] {
            assert_eq!(redacted(text), None, "{text}");
        }
    }
}
