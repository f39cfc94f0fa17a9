//! Takes secrets out of what programs print.
//!
//! A file that has secrets is known by its type, and never shown. What a program says can have them anywhere: kubeadm prints the
//! token, a runtime a login that was refused. So an agent searches its texts for the secrets that it knows, in each form that
//! they may have.

use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::{NodeSpec, Registry};
use crate::text::url::percent_encoded;

/// The shortest secret that is hidden inside other words, too.
const LONG: usize = 8;
/// Shorter words in a secret file are mostly field names, which logs need.
const MIN_FILE_SECRET_BYTES: usize = 16;
const HIDDEN: &str = "***";

/// The secrets of one machine.
#[derive(Default)]
pub struct Mask {
    words: Vec<String>,
    /// What is in the base64 of every text with one of the secrets.
    encoded: Vec<String>,
}

impl Mask {
    pub fn of(spec: &NodeSpec) -> Self {
        let mut mask = Self::default();
        if let Some(kubernetes) = spec.kubernetes() {
            // The token's id is public.
            mask.add(&kubernetes.token.expose()[7..]);
            for (user, password) in
                kubernetes.registries.iter().filter_map(Registry::login).chain(spec.network.proxies.login())
            {
                mask.add(password.expose());
                // Basic authentication is the base64 of both.
                mask.add(&format!("{user}:{}", password.expose()));
            }
        }
        let bucket = spec.snapshots.s3.as_ref().and_then(|bucket| bucket.secret_key.as_ref());
        bucket.into_iter().for_each(|key| mask.add(key.expose()));
        spec.vrrp().into_iter().for_each(|vrrp| mask.add(vrrp.password.expose()));
        let stats = spec.proxy().and_then(|proxy| proxy.stats_password.as_ref());
        stats.into_iter().for_each(|password| mask.add(password.expose()));
        if let Some(setup) = spec.control_plane().map(|role| &role.setup) {
            setup.encryption.keys.iter().for_each(|key| mask.add(key.encoded.expose()));
            setup
                .files
                .iter()
                .filter(|file| file.secret)
                .for_each(|file| mask.add_file(file.encoded.expose()));
        }
        let control_plane = spec.control_plane().map(|role| &role.pki).into_iter();
        let keys = control_plane.flat_map(|pki| {
            [&pki.ca_key, &pki.front_proxy_ca_key, &pki.etcd_ca_key, &pki.sa_key].map(|key| key.expose())
        });
        let lines = keys.chain(spec.etcd().map(|role| role.ca_key.expose())).flat_map(str::lines);
        lines.filter(|line| !line.starts_with('-')).for_each(|line| mask.add(line));
        mask
    }

    /// Adds each long word of a secret file.
    pub fn add_file(&mut self, text: &str) {
        let words = text.split([' ', '\t', '\r', '\n', ',', '"', '\'', '{', '}', '[', ']']);
        words.filter(|word| word.len() >= MIN_FILE_SECRET_BYTES).for_each(|word| self.add(word));
    }

    pub fn add(&mut self, secret: &str) {
        if secret.is_empty() {
            return;
        }
        // JSON, TOML and YAML escape these alike.
        let escaped = secret.replace('\\', "\\\\").replace('"', "\\\"");
        for form in [secret.to_owned(), escaped, percent_encoded(secret)] {
            if !self.words.contains(&form) {
                self.words.push(form);
            }
        }
        // Whatever stands in front moves the secret by up to two bytes; what depends on its neighbours is left out.
        for before in 0..3 {
            let text = [&vec![0; before], secret.as_bytes()].concat();
            let encoded = STANDARD.encode(&text);
            let (from, to) = ((before * 8).div_ceil(6), text.len() * 8 / 6);
            // Shorter ones would be found in other words.
            if to.saturating_sub(from) >= LONG {
                self.encoded.push(encoded[from..to].to_owned());
            }
        }
    }

    /// The text with `***` for each secret in it.
    pub fn hide(&self, text: &str) -> String {
        let mut found: Vec<Range<usize>> = Vec::new();
        let in_word = |c: char| c.is_alphanumeric();
        for word in &self.words {
            found.extend(text.match_indices(word.as_str()).map(|(at, _)| at..at + word.len()).filter(
                |place| {
                    word.len() >= LONG
                        || !(text[..place.start].ends_with(in_word) || text[place.end..].starts_with(in_word))
                },
            ));
        }
        for part in &self.encoded {
            let other = |c: char| !(c.is_ascii_alphanumeric() || matches!(c, '+' | '/' | '='));
            for (at, _) in text.match_indices(part.as_str()) {
                let from = text[..at]
                    .rfind(other)
                    .map_or(0, |n| n + text[n..].chars().next().map_or(1, char::len_utf8));
                let to = text[at..].find(other).map_or(text.len(), |n| at + n);
                found.push(from..to);
            }
        }
        found.sort_by_key(|place| place.start);
        let (mut shown, mut end) = (String::new(), 0);
        for place in found {
            if place.start >= end {
                shown.push_str(&text[end..place.start]);
                shown.push_str(HIDDEN);
            }
            end = end.max(place.end);
        }
        shown + &text[end..]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mask(secrets: &[&str]) -> Mask {
        let mut mask = Mask::default();
        secrets.iter().for_each(|secret| mask.add(secret));
        mask
    }

    #[test]
    fn a_secret_is_found_in_each_form() {
        let secret = "pa\"ss\\wörd+1";
        let mask = mask(&[secret]);
        let json = serde_json::to_string(secret).unwrap();
        let toml = toml::Value::String(secret.to_owned()).to_string();
        let mut texts = vec![
            secret.to_owned(),
            json,
            toml,
            format!("x{secret}y{secret}"),
            "pa%22ss%5Cw%C3%B6rd%2B1".into(),
        ];
        texts.extend(
            ["", "u:", "us:", "use:"].map(|user| STANDARD.encode(format!("{user}{secret} and more"))),
        );
        for text in texts {
            let shown = mask.hide(&format!("login {text} failed"));
            let rest = shown.strip_prefix("login ").and_then(|rest| rest.strip_suffix(" failed")).unwrap();
            assert!(["***", "\"***\"", "'***'", "x***y***"].contains(&rest), "{text}: {shown}");
        }
    }

    #[test]
    fn a_short_one_is_hidden_where_it_is_a_word() {
        let mask = mask(&["etcd"]);
        assert_eq!(mask.hide("etcd: the etcdserver has `etcd`"), "***: the etcdserver has `***`");
        assert_eq!(mask.hide("nothing"), "nothing");
    }
}
