//! The administrator's kubeconfig: what `kindling render` wrote, or kubeadm.

use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::route::Target;
use model::error::{Diagnostic, Exit};
use model::pki::Pair;
use model::render::document_of;
use model::role::types::Secret;
use model::text::yaml;

/// A kubeconfig may list many clusters.
const MAX_FILE_BYTES: u64 = 16 << 20;

#[derive(Debug, Clone)]
pub struct Kubeconfig {
    /// The host in `server:`.
    pub host: String,
    pub port: u16,
    /// The value of `tls-server-name`.
    pub name: Option<String>,
    /// The value of `proxy-url`, which may contain a password.
    pub proxy: Option<Secret>,
    pub ca: String,
    pub certificate: String,
    pub key: Secret,
}

#[derive(Debug, thiserror::Error)]
pub enum KubeconfigError {
    #[error("cannot read {}: {source}", path.display())]
    Unreadable { path: PathBuf, source: std::io::Error },
    #[error("{} {source}", path.display())]
    Invalid { path: PathBuf, source: InvalidKubeconfig },
}

impl Diagnostic for KubeconfigError {
    fn remedy(&self) -> Option<String> {
        let remedy = match self {
            Self::Unreadable { .. } => {
                "pass the admin kubeconfig with --kubeconfig; `kindling render` writes it to seeds/admin.conf"
            }
            Self::Invalid { .. } => {
                "use a kubeconfig with embedded certificates, as written by `kindling render` or kubeadm"
            }
        };
        Some(remedy.into())
    }

    fn exit(&self) -> Exit {
        Exit::Config
    }
}

/// What is wrong with a kubeconfig. The text continues a sentence that starts with the file's name, and quotes nothing
/// that may be secret.
#[derive(Debug, thiserror::Error)]
pub enum InvalidKubeconfig {
    #[error(transparent)]
    Yaml(#[from] yaml::YamlError),
    #[error("has no `{0}`")]
    Missing(&'static str),
    #[error("has a `{0}` that is not base64-encoded PEM")]
    NotPem(&'static str),
    #[error("has a `server` that {0}")]
    Server(&'static str),
    #[error("refers to {}, which cannot be read: {source}", path.display())]
    Reference { path: PathBuf, source: std::io::Error },
}

impl Kubeconfig {
    pub fn server(&self) -> Target {
        Target::new(&self.host, self.port)
    }

    pub fn read(path: &Path) -> Result<Self, KubeconfigError> {
        let text = crate::input_file::read_text_within(path, MAX_FILE_BYTES)
            .map_err(|source| KubeconfigError::Unreadable { path: path.into(), source })?;
        Self::parse(&text).map_err(|source| KubeconfigError::Invalid { path: path.into(), source })
    }

    pub fn parse(text: &str) -> Result<Self, InvalidKubeconfig> {
        let Current { host, port, cluster, ca, certificate, key, .. } = Current::read(text, &|_| Ok(None))?;
        let need = |key, value: Option<String>| value.ok_or(InvalidKubeconfig::Missing(key));
        Ok(Self {
            host,
            port,
            name: cluster.tls_server_name,
            proxy: proxy(text),
            ca: need("certificate-authority-data", ca)?,
            certificate: need("client-certificate-data", certificate)?,
            key: Secret::new(need("client-key-data", key)?),
        })
    }
}

/// Reads a file that a kubeconfig refers to. Returns `None` if the caller does not support references.
pub(super) type ReadFile<'a> = &'a dyn Fn(&str) -> Result<Option<String>, InvalidKubeconfig>;

/// The current context of a kubeconfig, with its certificates and key in PEM format.
pub(super) struct Current {
    pub host: String,
    pub port: u16,
    pub cluster: Cluster,
    pub user: User,
    pub ca: Option<String>,
    pub certificate: Option<String>,
    pub key: Option<String>,
}

impl Current {
    /// An embedded value takes precedence over a file, as in client-go's `tools/clientcmd`.
    pub fn read(text: &str, read_file: ReadFile<'_>) -> Result<Self, InvalidKubeconfig> {
        let file: File = yaml::read(text)?;
        let cluster = file.cluster().cloned().unwrap_or_default();
        let user = file.user().cloned().unwrap_or_default();
        let pem = |key, data, path| {
            let Some(data) = non_empty(data) else { return non_empty(path).map_or(Ok(None), read_file) };
            // The error of base64 would quote a secret.
            let bytes = STANDARD.decode(data.replace(['\r', '\n'], "")).ok();
            bytes.and_then(|it| String::from_utf8(it).ok()).map(Some).ok_or(InvalidKubeconfig::NotPem(key))
        };
        let server = non_empty(&cluster.server).ok_or(InvalidKubeconfig::Missing("server"))?;
        let (host, port) = server_host_and_port(server).map_err(InvalidKubeconfig::Server)?;
        Ok(Self {
            ca: pem(
                "certificate-authority-data",
                &cluster.certificate_authority_data,
                &cluster.certificate_authority,
            )?,
            certificate: pem(
                "client-certificate-data",
                &user.client_certificate_data,
                &user.client_certificate,
            )?,
            key: pem("client-key-data", &user.client_key_data, &user.client_key)?,
            host,
            port,
            cluster,
            user,
        })
    }
}

pub(super) fn non_empty(value: &Option<String>) -> Option<&str> {
    value.as_deref().filter(|value| !value.is_empty())
}

/// A name that kubeadm puts into every API server's certificate, so it verifies any of them at any address.
pub const API_SERVER_NAME: &str = "kubernetes";

/// Like [`host_and_port`], but also accepts `HOST[:PORT]` without a scheme.
pub fn server_host_and_port(server: &str) -> Result<(String, u16), &'static str> {
    if server.contains("://") { host_and_port(server) } else { host_and_port(&format!("https://{server}")) }
}

/// The host and the port of an API server's URL; an IPv6 address without its brackets. No error quotes the text, which may have
/// credentials in it.
pub fn host_and_port(url: &str) -> Result<(String, u16), &'static str> {
    const NO_URL: &str = "is not of the form https://HOST:PORT";
    let url = reqwest::Url::parse(url).map_err(|_| NO_URL)?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err("contains a user name or password, which an API server does not accept");
    }
    let is_whole =
        url.scheme() == "https" && url.path() == "/" && url.query().is_none() && url.fragment().is_none();
    let host = url.host_str().filter(|_| is_whole).ok_or(NO_URL)?;
    Ok((host.trim_matches(['[', ']']).to_owned(), url.port_or_known_default().ok_or(NO_URL)?))
}

/// A kubeconfig (<https://kubernetes.io/docs/reference/config-api/kubeconfig.v1/>), as far as it is read.
#[derive(Deserialize, Default)]
#[serde(rename_all = "kebab-case", default)]
struct File {
    current_context: String,
    clusters: Vec<NamedCluster>,
    users: Vec<NamedUser>,
    contexts: Vec<NamedContext>,
}

#[derive(Deserialize)]
struct NamedCluster {
    #[serde(default)]
    name: String,
    cluster: Cluster,
}

#[derive(Deserialize, Default, Clone)]
#[serde(rename_all = "kebab-case", default)]
pub(super) struct Cluster {
    pub server: Option<String>,
    pub tls_server_name: Option<String>,
    /// The path of a file.
    pub certificate_authority: Option<String>,
    pub certificate_authority_data: Option<String>,
    pub insecure_skip_tls_verify: bool,
    pub proxy_url: Option<String>,
}

#[derive(Deserialize)]
struct NamedUser {
    #[serde(default)]
    name: String,
    user: User,
}

/// A user's credentials: a certificate and its key, or a token. They are secret, so there is no `Debug`.
#[derive(Deserialize, Default, Clone)]
#[serde(rename_all = "kebab-case", default)]
pub struct User {
    /// The path of a file.
    pub client_certificate: Option<String>,
    pub client_certificate_data: Option<String>,
    pub(super) client_key: Option<String>,
    pub(super) client_key_data: Option<String>,
    pub(super) token: Option<String>,
    #[serde(rename = "tokenFile")]
    pub(super) token_file: Option<String>,
    /// The user to impersonate.
    #[serde(rename = "as")]
    pub(super) impersonate: Option<IgnoredAny>,
}

impl User {
    pub fn has_credentials(&self) -> bool {
        self.client_key.is_some() || self.client_key_data.is_some() || self.token.is_some()
    }
}

#[derive(Deserialize)]
struct NamedContext {
    name: String,
    context: Context,
}

#[derive(Deserialize)]
struct Context {
    cluster: String,
    user: String,
}

impl File {
    fn context(&self) -> Option<&Context> {
        let named = self.contexts.iter().find(|named| named.name == self.current_context);
        named.map(|named| &named.context)
    }

    /// The cluster of the current context, or the first one if there is no such context.
    fn cluster_index(&self) -> usize {
        let current = self.context().map(|context| &context.cluster);
        self.clusters.iter().position(|named| Some(&named.name) == current).unwrap_or(0)
    }

    fn user_index(&self) -> usize {
        let current = self.context().map(|context| &context.user);
        self.users.iter().position(|named| Some(&named.name) == current).unwrap_or(0)
    }

    fn cluster(&self) -> Option<&Cluster> {
        self.clusters.get(self.cluster_index()).map(|named| &named.cluster)
    }

    fn user(&self) -> Option<&User> {
        self.users.get(self.user_index()).map(|named| &named.user)
    }
}

/// The server of a kubeconfig, as it stands there.
pub fn server(text: &str) -> Option<String> {
    yaml::read::<File>(text).ok()?.cluster()?.server.clone()
}

/// The `proxy-url` of a kubeconfig.
pub fn proxy(text: &str) -> Option<Secret> {
    yaml::read::<File>(text).ok()?.cluster()?.proxy_url.clone().filter(|url| !url.is_empty()).map(Secret::new)
}

/// The user of a kubeconfig.
pub fn user(text: &str) -> Option<User> {
    yaml::read::<File>(text).ok()?.user().cloned()
}

/// The kubeconfig with another server, whose certificate must hold `name`.
pub fn towards(text: &str, server: &str, name: &str) -> Result<Secret, InvalidKubeconfig> {
    let mut file: Value = yaml::read(text)?;
    let clusters = file.get_mut("clusters").and_then(Value::as_array_mut);
    let clusters = clusters.into_iter().flatten().filter_map(|named| named.get_mut("cluster"));
    let mut changed = false;
    for cluster in clusters.filter(|cluster| cluster.get("server").is_some()) {
        cluster["server"] = server.into();
        cluster["tls-server-name"] = name.into();
        changed = true;
    }
    if changed { Ok(Secret::new(document_of(file))) } else { Err(InvalidKubeconfig::Missing("server")) }
}

/// Returns the CA bundle and the embedded client certificate of a kubeconfig, in PEM format.
pub fn certificates(text: &str) -> [Option<String>; 2] {
    let file: Value = yaml::read(text).unwrap_or_default();
    ["/clusters/0/cluster/certificate-authority-data", "/users/0/user/client-certificate-data"]
        .map(|path| String::from_utf8(STANDARD.decode(file.pointer(path)?.as_str()?).ok()?).ok())
}

/// Gives the current context another CA bundle and, if `client` is given, another embedded client certificate.
pub fn with_certificates(text: &str, ca: &str, client: Option<&Pair>) -> Result<String, InvalidKubeconfig> {
    let (mut file, typed): (Value, File) = (yaml::read(text)?, yaml::read(text).unwrap_or_default());
    let mut set = |kind: &'static str, key: &str, pem: &str| {
        let index = if kind == "user" { typed.user_index() } else { typed.cluster_index() };
        let entry = file.pointer_mut(&format!("/{kind}s/{index}/{kind}")).and_then(Value::as_object_mut);
        entry.ok_or(InvalidKubeconfig::Missing(kind))?.insert(key.into(), STANDARD.encode(pem).into());
        Ok::<_, InvalidKubeconfig>(())
    };
    set("cluster", "certificate-authority-data", ca)?;
    if let Some(Pair { certificate, key }) = client {
        set("user", "client-certificate-data", certificate)?;
        set("user", "client-key-data", key.expose())?;
    }
    Ok(document_of(file))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rendered_kubeconfig_is_read() {
        let text = include_str!("../../../tests/data/cluster/golden/stacked/admin.conf");
        let config = Kubeconfig::parse(text).expect("it is one");
        assert_eq!((config.host.as_str(), config.port), ("10.0.0.10", 8443));
        assert!(!config.ca.is_empty() && !config.certificate.is_empty() && config.ca != config.certificate);
    }

    #[test]
    fn ca_of_cluster_info_is_replaced() {
        let text = "clusters:\n- cluster:\n    certificate-authority-data: b2xk\n  name: \"\"\ncontexts: null\nusers: null\n";
        assert_eq!(certificates(text), [Some("old".into()), None]);
        assert_eq!(certificates(&with_certificates(text, "new", None).unwrap()), [Some("new".into()), None]);
    }

    #[test]
    fn what_is_missing_is_named_and_no_secret_is() {
        assert_eq!(
            Kubeconfig::parse("clusters:\n- cluster:\n    server: https://a:6443\n").unwrap_err().to_string(),
            "has no `certificate-authority-data`"
        );
        let text =
            "clusters:\n- cluster:\n    server: https://a:6443\n    certificate-authority-data: c2VjcmV0*\n";
        assert_eq!(
            Kubeconfig::parse(text).unwrap_err().to_string(),
            "has a `certificate-authority-data` that is not base64-encoded PEM"
        );
        assert!(!Kubeconfig::parse("clusters: c2VjcmV0\n").unwrap_err().to_string().contains("c2Vj"));
    }

    #[test]
    fn a_server_is_a_host_and_a_port() {
        for (url, expected) in [
            ("https://127.0.0.1:6443", Some(("127.0.0.1", 6443))),
            ("https://kubeapi.kang.org/", Some(("kubeapi.kang.org", 443))),
            ("https://[fd00::1]:6443", Some(("fd00::1", 6443))),
            ("https://", None),
            ("http://a:1", None),
            ("https://a/b:1", None),
            ("https://a:port", None),
            ("https://a:1?b", None),
            ("https://user:s3cret@a:1", None),
        ] {
            let read = host_and_port(url);
            assert_eq!(
                read.as_ref().ok().map(|(host, port)| (host.as_str(), *port)),
                expected,
                "{url}: {read:?}"
            );
            assert!(read.err().is_none_or(|error| !error.contains("s3cret")));
        }
    }

    #[test]
    fn the_current_context_says_which_cluster_and_which_user() {
        let text = "clusters:
- {name: a, cluster: {server: 'https://a:1'}}
- {name: b, cluster: {server: 'https://b:2'}}
users:
- {name: a, user: {}}
- {name: b, user: {token: t}}
contexts:
- {name: here, context: {cluster: b, user: b}}
";
        let current = format!("{text}current-context: here\n");
        assert_eq!(server(&current).as_deref(), Some("https://b:2"));
        assert!(user(&current).is_some_and(|user| user.has_credentials()));
        assert_eq!(server(text).as_deref(), Some("https://a:1"), "the first");
        let edited = with_certificates(&current, "new", None).unwrap();
        assert_eq!(Current::read(&edited, &|_| Ok(None)).unwrap().ca.as_deref(), Some("new"));
        assert_eq!(certificates(&edited), [None, None], "the first cluster is unchanged");
    }
}
