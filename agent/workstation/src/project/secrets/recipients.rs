//! Checks that `age_recipients` lists the recipients for which the secrets file is encrypted.
//!
//! An age header shows how many recipients a file has, but not who they are. Kindling therefore adds a comment to the
//! plaintext, with digests of the list and of the header that it wrote. Another header with the same comment and the same
//! list means that somebody has encrypted the file again, and has not said for whom.

use std::io::{BufRead, BufReader};

use age::armor::ArmoredReader;

use model::digest::sha256;

/// Starts the comment. Without digests, the rest of its line does not matter.
pub const COMMENT: &str = "# Kindling encrypts this file to these age recipients";
const DIGESTS_START: &str = " Checksums: ";
const DIGEST_CHARS: usize = 12;

/// The text lines at the start of an age file (<https://age-encryption.org/v1>).
pub struct Header(Vec<String>);

impl Header {
    pub fn of(file: &[u8]) -> Self {
        let lines = BufReader::new(ArmoredReader::new(file)).lines().map_while(Result::ok);
        Self(lines.take_while(|line| !line.starts_with("---")).collect())
    }

    /// Counts the recipients, and the decoy stanzas that the age library adds to each header.
    fn stanzas(&self) -> (usize, usize) {
        let types = self.0.iter().filter_map(|line| line.strip_prefix("-> ")?.split(' ').next());
        let (decoys, recipients): (Vec<_>, Vec<_>) = types.partition(|it| it.ends_with("-grease"));
        (recipients.len(), decoys.len())
    }
}

fn digest(lines: &[String]) -> String {
    sha256(lines.join("\n"))[..DIGEST_CHARS].into()
}

/// Returns the comment for a file with this header.
pub fn comment(listed: &[String], header: &Header) -> String {
    format!(
        "{COMMENT}. If you encrypt it yourself, correct the list, and delete this line.{DIGESTS_START}{} {}",
        digest(listed),
        digest(&header.0)
    )
}

/// Returns why `listed` may differ from the recipients in `header`. `own` has the recipient of each of the operator's
/// identities, and whether that identity decrypts the file.
pub fn doubt(listed: &[String], header: &Header, plaintext: &str, own: &[(String, bool)]) -> Option<String> {
    if let Some((recipient, decrypts)) = own.iter().find(|(it, decrypts)| listed.contains(it) != *decrypts) {
        return Some(match decrypts {
            true => format!("it is encrypted for {recipient}, which `age_recipients` does not list"),
            false => format!("it is not encrypted for {recipient}, which `age_recipients` lists"),
        });
    }
    let (count, decoys) = header.stanzas();
    if count != listed.len() {
        return Some(format!(
            "it is encrypted for {count} recipient(s), but `age_recipients` lists {}",
            listed.len()
        ));
    }
    if listed.iter().all(|it| own.iter().any(|(recipient, _)| recipient == it)) {
        return None;
    }
    let comment = plaintext.lines().find(|line| line.starts_with(COMMENT))?;
    let is_confirmed =
        match comment.split_once(DIGESTS_START).and_then(|(_, digests)| digests.trim().split_once(' ')) {
            Some((list, written)) => written == digest(&header.0) || list != digest(listed),
            // The age program adds no decoy, so such a header is not Kindling's.
            None => decoys > 0,
        };
    (!is_confirmed).then(|| {
        "another program has encrypted it, possibly for other recipients than `age_recipients` lists".into()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comment_without_digests_is_trusted_only_with_a_header_of_the_age_library() {
        let (listed, own) = (["a".to_owned(), "b".to_owned()], [("a".to_owned(), true)]);
        let doubts = |last: &str| {
            let header = Header(["-> X25519 1", "-> X25519 2", last].map(String::from).into());
            doubt(&listed, &header, &format!("{COMMENT} on every write."), &own).is_some()
        };
        assert!(!doubts("-> x-grease 3"));
        assert!(doubts(""));
    }
}
