//! Handles the user name and the password of a URL.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
pub use url::Url;

/// Every byte but the unreserved characters (RFC 3986, section 2.3).
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

pub fn percent_encoded(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

/// Whether `url` has a user name or a password. A password with a `/` makes the URL invalid, and counts too.
pub fn has_credentials(url: &str) -> bool {
    Url::parse(url).map_or(url.contains("://") && url.contains('@'), |it| {
        !it.username().is_empty() || it.password().is_some()
    })
}

/// Returns a URL that has credentials in its normal form without them, and any other text unchanged.
pub fn without_credentials(url: &str) -> String {
    if !has_credentials(url) {
        return url.to_owned();
    }
    let removed = Url::parse(url).ok().and_then(|mut it| {
        it.set_username("").and(it.set_password(None)).ok()?;
        Some(it.into())
    });
    removed.unwrap_or_else(|| "an invalid URL with a password".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_removed_in_any_spelling() {
        for (url, public) in [
            ("https://user:s3cret@host:8443/a@b", "https://host:8443/a@b"),
            ("HTTPS://s3cret@host/a", "https://host/a"),
            ("https://:s3@cret@host/a", "https://host/a"),
            ("https://user:s3/cret@host/a", "an invalid URL with a password"),
            ("https://host:443/a@b", "https://host:443/a@b"),
            ("build/a@b", "build/a@b"),
        ] {
            assert_eq!((without_credentials(url).as_str(), has_credentials(url)), (public, url != public));
        }
    }
}
