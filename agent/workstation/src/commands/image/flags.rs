//! Converts flags to the environment variables of `image/bake`, which validates them.

use std::env;
use std::path::PathBuf;

use serde::Serialize;
use serde_json::{Value, json};

use crate::commands::flags::ClusterFile;
use crate::image::Variables;
use model::error::{CliError, Exit};
use model::role::shared::Images;

/// A URL may contain a password, so each of these can also be passed as the variable `KINDLING_NAME`.
const URL_OPTIONS: [&str; 7] =
    ["MIRROR", "SECURITY_MIRROR", "DEBIAN_MIRROR", "KUBERNETES_MIRROR", "PROXY", "CONTAINERD", "CRI_DOCKERD"];

/// The options that determine what the bake downloads and where it writes.
#[derive(Debug, clap::Args, Serialize)]
pub struct SourceFlags {
    #[command(flatten)]
    #[serde(skip)]
    file: ClusterFile,
    /// The distribution: Ubuntu 24.04 or Debian 13
    #[arg(long, value_parser = ["ubuntu", "debian"], default_value = "ubuntu")]
    distro: String,
    /// The source of Kubernetes [default: dir with --kubernetes-dir, otherwise apt]
    #[arg(long, value_name = "SOURCE", value_parser = ["apt", "dir"])]
    kubernetes: Option<String>,
    /// The Kubernetes binaries and images for an air-gapped bake
    #[arg(long, value_name = "DIRECTORY")]
    kubernetes_dir: Option<String>,
    /// The Kubernetes version [default: that of --kubernetes-dir or the cluster file]
    #[arg(long, value_name = "VERSION")]
    kubernetes_version: Option<String>,
    /// A mirror of the Kubernetes package repository
    #[arg(long, value_name = "URL")]
    kubernetes_mirror: Option<String>,
    /// amd64 or arm64 [default: this host's]
    #[arg(long, value_name = "NAME")]
    architecture: Option<String>,
    /// The distribution's mirror [default: from this host's apt sources, otherwise the distribution's own]
    #[arg(long, value_name = "URL")]
    mirror: Option<String>,
    /// The mirror of Debian's security updates
    #[arg(long, value_name = "URL")]
    security_mirror: Option<String>,
    /// The Debian mirror that provides the build tools for Ubuntu
    #[arg(long, value_name = "URL")]
    debian_mirror: Option<String>,
    /// release, distribution, or the file or URL of a containerd release archive
    #[arg(long, value_name = "SOURCE")]
    containerd: Option<String>,
    /// The checksum of --containerd; required for a URL
    #[arg(long, value_name = "SUM")]
    containerd_sha256: Option<String>,
    /// The file or URL of cri-dockerd, or none [default: the pinned release]
    #[arg(long, value_name = "SOURCE")]
    cri_dockerd: Option<String>,
    /// The checksum of --cri-dockerd; required for a URL
    #[arg(long, value_name = "SUM")]
    cri_dockerd_sha256: Option<String>,
    /// Images to preload: archives, directories of archives, kubeadm or none [default: kubeadm, or those of --kubernetes-dir]
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    images: Vec<String>,
    /// Add-ons to preload, and paths of your own manifests [default: the optional add-ons in the cluster file]
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    addons: Vec<String>,
    /// The registry for kubeadm's images [default: that of the cluster file]
    #[arg(long, value_name = "NAME")]
    image_repository: Option<String>,
    /// Mirrors for other images, each as REGISTRY=MIRROR
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    image_mirrors: Vec<String>,
    /// CA certificates that the nodes and the bake trust
    #[arg(long, value_name = "FILE")]
    extra_ca: Option<String>,
    /// An HTTP proxy for the downloads
    #[arg(long, value_name = "URL")]
    proxy: Option<String>,
    /// The output directory [default: build/image/DISTRO]
    #[arg(long, value_name = "DIRECTORY")]
    out: Option<String>,
    /// The cache directory [default: $KINDLING_CACHE, otherwise ~/.cache/kindling]
    #[arg(long, value_name = "DIRECTORY")]
    #[serde(skip)]
    cache: Option<String>,
}

#[derive(Debug, Default, clap::Args, Serialize)]
pub struct ContentFlags {
    /// Additional packages, by name or as .deb files
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    packages: Vec<String>,
    /// systemd units of added packages to enable
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    units: Vec<String>,
    /// Public keys that may log in as root [default: no SSH server]
    #[arg(long, value_name = "FILE")]
    ssh_key: Option<String>,
    /// An OpenPGP public key; nodes then accept only updates that it signed
    #[arg(long, value_name = "FILE")]
    publisher_key: Option<String>,
    /// The kindling binary for the image [default: the package's kindling-node, otherwise this binary]
    #[arg(long, value_name = "FILE")]
    agent: Option<String>,
    /// Build only the root file system, for nspawn containers
    #[arg(long)]
    tree_only: bool,
    /// Also write update/, for `kindling upgrade`
    #[arg(long)]
    update: bool,
    /// Also write update-xz/, for nodes that read only xz updates
    #[arg(long)]
    update_xz: bool,
    /// Image archives that only an upgrade needs
    #[arg(long, value_name = "DIRECTORY")]
    update_images: Option<String>,
    /// The private key that signs the boot loader and the kernel
    #[arg(long, value_name = "FILE")]
    secure_boot_key: Option<String>,
    /// The certificate of that key
    #[arg(long, value_name = "FILE")]
    secure_boot_certificate: Option<String>,
    /// Install the distribution's current packages instead of the cached ones
    #[arg(long)]
    refresh: bool,
    /// The time in the image's version [default: $SOURCE_DATE_EPOCH, otherwise the commit time]
    #[arg(long, value_name = "SECONDS")]
    source_date_epoch: Option<u64>,
}

impl SourceFlags {
    pub fn out(&self) -> PathBuf {
        self.out.clone().unwrap_or(format!("build/image/{}", self.distro)).into()
    }

    pub fn cache(&self) -> Result<PathBuf, CliError> {
        let base =
            variable("XDG_CACHE_HOME").map(PathBuf::from).or_else(|| Some(env::home_dir()?.join(".cache")));
        let named = self.cache.clone().or(variable("KINDLING_CACHE")).map(PathBuf::from);
        named.or(base.map(|it| it.join("kindling"))).ok_or_else(|| {
            CliError::new(
                Exit::Config,
                "this user has no home directory for the cache",
                "pass --cache DIRECTORY",
            )
        })
    }

    pub fn variables(&self, content: &ContentFlags) -> Result<Variables, CliError> {
        let mut all: Variables = to_variables(self).chain(to_variables(content)).collect();
        let mut default = |name: &str, value: Option<String>| {
            if all.get(name).is_none_or(String::is_empty) {
                all.insert(name.into(), value.unwrap_or_default());
            }
        };
        default("KUBERNETES", self.kubernetes_dir.as_ref().map(|_| "dir".into()));
        default("OUT", Some(self.out().display().to_string()));
        default("KINDLING_CACHE", Some(self.cache()?.display().to_string()));
        default("AGENT", default_agent().map(|path| path.display().to_string()));
        default("SOURCE_DATE_EPOCH", variable("SOURCE_DATE_EPOCH"));
        for name in URL_OPTIONS {
            default(name, variable(&format!("KINDLING_{name}")));
        }
        if let Some(cluster) = self.file.load_optional()? {
            let addons = Images::OPTIONAL_ADDONS.into_iter().filter(|name| cluster.images.has_addon(name));
            default("ADDONS", Some(Vec::from_iter(addons).join(" ")));
            default(
                "KUBERNETES_VERSION",
                self.kubernetes_dir.is_none().then(|| cluster.kubernetes.to_string()),
            );
            default("IMAGE_REPOSITORY", cluster.images.image_repository);
        }
        Ok(all)
    }
}

fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

/// The package has a smaller binary for the nodes. `cargo install` builds only this one, which has all node commands too.
fn default_agent() -> Option<PathBuf> {
    let own = env::current_exe().ok()?;
    Some(own.with_file_name("../lib/kindling/kindling-node").canonicalize().unwrap_or(own))
}

fn to_variables(flags: &impl Serialize) -> impl Iterator<Item = (String, String)> {
    let fields = json!(flags).as_object().cloned().unwrap_or_default();
    fields.into_iter().map(|(name, value)| {
        let text = match value {
            Value::Null | Value::Bool(false) => String::new(),
            Value::Bool(true) => "1".into(),
            Value::String(text) => text,
            Value::Array(items) => Vec::from_iter(items.iter().filter_map(Value::as_str)).join(" "),
            number => number.to_string(),
        };
        (name.to_ascii_uppercase(), text)
    })
}
