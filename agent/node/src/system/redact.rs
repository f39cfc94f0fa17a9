//! Overwrites the secrets of a role file wherever they appear in a file, also inside base64 and gzip data.

use std::io::{Read, Write};
use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use flate2::Compression;
use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;

use model::user_data::GZIP_MAGIC;

/// The size up to which a file or a gzip stream is searched. cloud-init does not write larger files.
pub const MAX_FILE_BYTES: usize = 64 << 20;

/// Returns a copy of `bytes` in which private keys, bootstrap token secrets and passwords are overwritten with `x`.
/// Returns `None` if there is nothing to redact.
///
/// The copy has the same length as `bytes`, because cloud-init's Python pickle files store the length of each string.
/// Quotes and line breaks are never overwritten, even in escaped form (`\"`, `\n`).
pub fn redact(bytes: &[u8]) -> Option<Vec<u8>> {
    redact_at_depth(bytes, 0)
}

fn redact_at_depth(bytes: &[u8], depth: usize) -> Option<Vec<u8>> {
    let mut text = bytes.to_vec();
    if depth < MAX_LAYERS {
        redact_gzip(&mut text, depth);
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

/// Returns the position of the first occurrence of `needle` in `text`, at or after `from`.
fn find(text: &[u8], needle: &[u8], from: usize) -> Option<usize> {
    memchr::memmem::find(text.get(from..)?, needle).map(|at| from + at)
}

/// The maximum number of nested layers that are decoded to find secrets. The whole user-data, one of its parts and a
/// file in that part can each be gzipped and then base64-encoded.
const MAX_LAYERS: usize = 8;
/// Base64 strings shorter than this are not searched for secrets. They are too short to hold a role file (the node's
/// configuration and secrets).
const MIN_BASE64_CHARS: usize = 200;
/// The minimum length of a line in a wrapped base64 string. A shorter line is treated as the string's last line. For
/// comparison, MIME wraps base64 at 76 characters, and PEM at 64.
const MIN_WRAPPED_LINE_CHARS: usize = 60;
/// How quoted-printable wraps a line.
const SOFT_LINE_BREAKS: [&[u8]; 2] = [b"=\n", b"=\r\n"];

/// Redacts the secrets inside gzip streams, in place. A stream is padded with zeros, which gzip readers skip.
///
/// A stream that would grow, or is too large to search, becomes an empty one. cloud-init has already applied it.
fn redact_gzip(text: &mut [u8], depth: usize) {
    let mut from = 0;
    while let Some(start) = find(text, GZIP_MAGIC, from) {
        from = start + 1;
        let (mut rest, mut plain) = (&text[start..], Vec::new());
        let read = GzDecoder::new(&mut rest).take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut plain);
        let end = text.len() - rest.len();
        let redacted =
            if plain.len() > MAX_FILE_BYTES { Some(Vec::new()) } else { redact_at_depth(&plain, depth + 1) };
        // A truncated stream can still reveal its secrets.
        if let Some(redacted) = redacted {
            let packed = [&redacted[..], b""]
                .into_iter()
                .map(gzip)
                .find(|it| it.len() <= end - start)
                .unwrap_or_default();
            text[start..end].fill(0);
            text[start..][..packed.len()].copy_from_slice(&packed);
            from = end;
        } else if read.is_ok() {
            from = end;
        }
    }
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(bytes).and_then(|()| encoder.finish()).expect("writing to memory cannot fail")
}

/// Redacts the secrets inside base64 strings, in place.
fn redact_base64(text: &mut [u8], depth: usize) {
    for lines in encoded(text) {
        let all: Vec<u8> = lines.iter().flat_map(|line| text[line.clone()].iter().copied()).collect();
        let is_padded = lines.last().is_some_and(|line| text.get(line.end) == Some(&b'='));
        // Try each alignment: a preceding byte, such as a length in a pickle, can look like a base64 character.
        for start in 0..4.min(all.len()) {
            // Without padding, decode only complete groups of four: the bytes after the string can look like base64.
            let decode = |end: usize| STANDARD_NO_PAD.decode(&all[start..end]).ok();
            let whole = is_padded.then(|| decode(all.len())).flatten();
            let end = if whole.is_some() { all.len() } else { all.len() - (all.len() - start) % 4 };
            let decoded = whole.or_else(|| decode(end));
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
            let gap = &text[last.end..line.start];
            let is_break = gap.iter().all(|b| b.is_ascii_whitespace() || b"\\nr".contains(b));
            (is_break && last.len() >= MIN_WRAPPED_LINE_CHARS) || SOFT_LINE_BREAKS.contains(&gap)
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
    fn gzip_stream_keeps_its_length_and_loses_its_secrets_even_if_truncated() {
        let plain = ROLE.repeat(3);
        let mut encoder = GzEncoder::new(Vec::new(), Compression::none());
        encoder.write_all(plain.as_bytes()).unwrap();
        let packed = encoder.finish().unwrap();
        for (stream, after) in [(&packed[..], &b"after"[..]), (&packed[..packed.len() - 8], b"")] {
            let text = [b"before", stream, after].concat();
            let clean = redact(&text).unwrap();
            let mut unpacked = String::new();
            GzDecoder::new(&clean[6..]).read_to_string(&mut unpacked).unwrap();
            assert_eq!(Some(unpacked), redacted(&plain));
            assert!(clean.len() == text.len() && clean.starts_with(b"before") && clean.ends_with(after));
            assert_eq!(redact(&clean), None);
        }
        assert_eq!(redact(&gzip(b"a site's file")), None);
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
