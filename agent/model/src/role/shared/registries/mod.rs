//! Registries that have mirrors, a custom CA or credentials.

mod registry;
mod rules;

use crate::role::types::{HostOrAddress, RuntimeName, Secret};
use crate::text::input::Section;
pub use registry::{Registry, basic, host_of, path_of};

/// The place of passwords and keys for other servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Passwords {
    /// In the same file: a role file.
    Here,
    /// In the secrets file, because a cluster file has no secrets.
    Elsewhere,
}

/// Reads all registries, and checks them with the runtime and the repository of Kubernetes' own images. The host in a
/// mirror's URL becomes that of the mirror's own entry, because runtimes find a CA and a login by the exact text:
/// `https://mirror.test:443` and `mirror.test` are the same server.
pub fn registries(
    root: &mut Section<'_, '_>,
    passwords: Passwords,
    runtime: Option<RuntimeName>,
    repository: Option<&str>,
) -> Vec<Registry> {
    let mut registries: Vec<_> =
        root.sections("registries").into_iter().filter_map(|s| registry(s, passwords)).collect();
    let hosts: Vec<String> = registries.iter().map(|registry| registry.host.clone()).collect();
    for mirror in registries.iter_mut().flat_map(|registry| &mut registry.mirrors) {
        let host = host_of(mirror).to_owned();
        let port = if mirror.starts_with("http://") { ":80" } else { ":443" };
        let plain = |host: &str| host.strip_suffix(port).unwrap_or(host).to_owned();
        if !hosts.contains(&host)
            && let Some(own) = hosts.iter().find(|own| plain(own) == plain(&host))
        {
            *mirror = mirror.replacen(&format!("://{host}"), &format!("://{own}"), 1);
        }
    }
    rules::check(&registries, runtime, repository, root.findings());
    registries
}

fn registry(mut s: Section<'_, '_>, passwords: Passwords) -> Option<Registry> {
    let host: Option<String> =
        s.required("host", "specify the registry host with an optional port, such as harbor.example.org");
    let mirrors: Vec<String> = s.optional("mirrors", "use a list of URLs").unwrap_or_default();
    let insecure = s.optional("insecure", "use true or false").unwrap_or_default();
    let plain_http = s.optional("plain_http", "use true or false").unwrap_or_default();
    let ca = s.optional_secret("ca", "paste the PEM-encoded CA certificate between ''' and '''");
    let username: Option<String> = s.optional("username", "specify the registry user name");
    let password = match passwords {
        Passwords::Here => paired_password(&mut s, username.is_some()),
        Passwords::Elsewhere => {
            let host = host.as_deref().unwrap_or("HOST");
            refuse_secret(&mut s, "password", &format!("[registries.\"{host}\"] password = \"...\""));
            None
        }
    };
    if host.as_deref().is_some_and(has_capitals) {
        s.malformed("host", CAPITALS, "use a value such as harbor.example.org");
    } else if host.as_ref().is_some_and(|h| !is_registry_host(h)) {
        s.malformed(
            "host",
            "must be a host with an optional port, without `https://` or a path",
            "use a value such as harbor.example.org or harbor.example.org:8443",
        );
    }
    mirrors.iter().for_each(|mirror| check_mirror(&s, mirror, passwords));
    let of_a_login =
        |name: &String| !name.is_empty() && name.bytes().all(|b| b.is_ascii_graphic() && b != b':');
    if username.as_ref().is_some_and(|name| !of_a_login(name)) {
        s.error(
            "username",
            "is empty or contains characters that are not allowed in a user name",
            "specify the registry user name",
        );
    }
    if plain_http && (insecure || ca.is_some()) {
        let remedy = "remove `insecure` and `ca`, or remove `plain_http` if the registry uses TLS";
        s.error(
            "plain_http",
            "conflicts with `insecure` and `ca`: a plain HTTP registry has no certificate to verify",
            remedy,
        );
    }
    s.finish();
    Some(Registry { host: host?, mirrors, insecure, plain_http, ca, username, password })
}

fn paired_password(s: &mut Section<'_, '_>, has_username: bool) -> Option<Secret> {
    let password: Option<Secret> = s.optional_secret("password", "specify the registry password");
    if has_username != password.is_some() {
        s.error(
            "username",
            "`username` and `password` must be set together",
            "set both keys, or remove both",
        );
    }
    password
}

/// Refuses a secret in a cluster file; `place` is where it belongs in the secrets file.
pub fn refuse_secret(s: &mut Section<'_, '_>, key: &str, place: &str) {
    if s.has(key) {
        let _: Option<serde::de::IgnoredAny> = s.optional(key, "");
        s.error(
            key,
            "secrets are not allowed in the cluster file",
            format!("move the value to the secrets file: {place}"),
        );
    }
}

/// Checks a mirror's URL. Errors never quote a text before an @, which may be a password.
fn check_mirror(s: &Section<'_, '_>, mirror: &str, passwords: Passwords) {
    let of_web = mirror.starts_with("https://") || mirror.starts_with("http://");
    let graphic = mirror.bytes().all(|b| b.is_ascii_graphic() && b != b'"');
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if has_capitals(mirror) {
        s.malformed(
            "mirrors",
            format!("a mirror URL {CAPITALS}"),
            "use a URL such as https://mirror.example.org",
        );
    } else if !of_web || !graphic {
        s.malformed(
            "mirrors",
            format!("{} not a valid URL", quoted_is(mirror)),
            "use a URL such as https://mirror.example.org",
        );
    } else if !is_registry_host(host_of(mirror)) {
        s.malformed(
            "mirrors",
            "a mirror URL may contain only a host, an optional port and a path",
            "use a URL such as https://mirror.example.org; set credentials in a [[registries]] entry for the mirror's host",
        );
    } else if !mirror.split('%').skip(1).all(is_escape) {
        let message = format!(
            "{} not a valid URL, because two hexadecimal digits must follow each `%`: the container runtime would ignore all mirrors of this registry",
            quoted_is(mirror)
        );
        // A node must still boot with a role file that an earlier release has accepted.
        let report = if passwords == Passwords::Here { Section::warning } else { Section::error };
        report(s, "mirrors", message, "write a literal `%` as `%25`");
    }
}

/// The beginning of an error: the quoted text and a verb. A text with an @ is not quoted, because it may have a
/// password.
pub fn quoted_is(text: &str) -> String {
    if text.contains('@') { "the value is".to_owned() } else { format!("`{text}` is") }
}

/// Whether a text is a host with an optional port.
pub fn is_registry_host(host: &str) -> bool {
    let (name, port) = match host.split_once(':') {
        Some((name, port)) => (name, Some(port)),
        None => (host, None),
    };
    name.parse::<HostOrAddress>().is_ok() && port.is_none_or(|p| p.parse::<u16>().is_ok_and(|p| p > 0))
}

/// The cause of an error for which [`has_capitals`] is true.
pub const CAPITALS: &str = "has a capital letter in its scheme or host name: write both in lowercase";

/// Whether a host or a URL has a capital letter before its path, and a host that is otherwise valid.
pub fn has_capitals(url: &str) -> bool {
    let start = &url[..url.len() - path_of(url).len()];
    start.bytes().any(|byte| byte.is_ascii_uppercase())
        && is_registry_host(&host_of(url).to_ascii_lowercase())
}

/// A TOML basic string with its quotes.
pub fn quoted(text: &str) -> String {
    toml::Value::String(text.to_owned()).to_string()
}
