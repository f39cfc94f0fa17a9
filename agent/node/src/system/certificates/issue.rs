//! Certificates that this machine issues for itself from a CA in its role file, as kubeadm does for its own.

use std::path::PathBuf;

use time::Duration;

use crate::system::files;
use host::error::StepError;
use host::{Command, Host, date, read_text};
use model::file_spec::FileSpec;
use model::paths::{ETCD_CLIENT_PAIR, ETCD_PKI};
use model::pki::{Leaf, Pair, end_of, issue, outdated};
use model::role::NodeSpec;

/// The life of a certificate, the same as kubeadm's.
const LIFE: Duration = Duration::days(365);
/// The folder's mode with the set-group-ID bit: new files in it belong to its group.
const GROUP_FOLDER: u32 = 0o2750;

/// The certificates of a member of an external etcd below [`ETCD_PKI`], each a pair of .crt and .key: towards clients,
/// towards the other members, and the agent's as a client.
pub const ETCD_LEAVES: [&str; 3] = ["server", "peer", "client"];

#[derive(Debug, Clone, PartialEq)]
pub struct Certificates {
    pub ca: Pair,
    /// The folder to make, and the group that may read in it.
    pub folder: Option<(&'static str, &'static str)>,
    /// The CA's certificate.
    pub files: Vec<FileSpec>,
    pub leaves: Vec<LeafFile>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct LeafFile {
    /// The path without `.crt` and `.key`.
    pub path: PathBuf,
    pub common_name: String,
    /// DNS names and addresses; empty for a client.
    pub names: Vec<String>,
    /// The mode of the key.
    pub mode: u32,
}

impl LeafFile {
    fn leaf(&self, life: Duration) -> Leaf<'_> {
        Leaf {
            common_name: &self.common_name,
            organization: None,
            names: &self.names,
            server: !self.names.is_empty(),
            life,
        }
    }
    pub(crate) fn certificate(&self) -> PathBuf {
        self.path.with_extension("crt")
    }
    fn key(&self) -> PathBuf {
        self.path.with_extension("key")
    }
}

impl Certificates {
    /// The certificates of a member of an external etcd: [`ETCD_LEAVES`].
    pub fn of_etcd_member(spec: &NodeSpec) -> Option<Self> {
        let role = spec.etcd()?;
        let names = vec![
            spec.name.to_string(),
            "localhost".into(),
            spec.address().to_string(),
            "127.0.0.1".into(),
            "::1".into(),
        ];
        let at = |name: &str| PathBuf::from(ETCD_PKI).join(name);
        let leaf = |file: &str, common_name: &str, names: &[String], mode| LeafFile {
            path: at(file),
            common_name: common_name.to_owned(),
            names: names.to_vec(),
            mode,
        };
        let [server, peer, client] = ETCD_LEAVES;
        Some(Self {
            ca: role.authority(),
            folder: Some((ETCD_PKI, "etcd")),
            files: vec![FileSpec::public(at("ca.crt"), &*role.ca)],
            leaves: vec![
                leaf(server, spec.name.as_str(), &names, 0o640),
                leaf(peer, spec.name.as_str(), &names, 0o640),
                // etcd itself has no use for it
                leaf(client, "kube-etcd-healthcheck-client", &[], 0o600),
            ],
        })
    }

    /// The API server's certificate for an external etcd: kubeadm issues one only for a local etcd.
    pub fn of_etcd_client(spec: &NodeSpec) -> Option<Self> {
        let role = spec.control_plane()?;
        role.etcd.as_ref()?;
        Some(Self {
            ca: role.pki.etcd_authority(),
            folder: None,
            files: Vec::new(),
            leaves: vec![LeafFile {
                path: ETCD_CLIENT_PAIR.into(),
                common_name: "kube-apiserver-etcd-client".into(),
                names: Vec::new(),
                mode: 0o600,
            }],
        })
    }

    /// Issues what is missing or near its end; returns the names.
    pub fn ensure(&self, host: &dyn Host) -> Result<Vec<String>, StepError> {
        if let (Some((path, group)), true) = (self.folder, self.lacks_folder(host)?) {
            let mode = format!("{GROUP_FOLDER:o}");
            host.run(&Command::new("install", ["-d", "-m", &mode, "-o", "root", "-g", group, path]))?;
        }
        for file in &self.files {
            files::write(host, file)?;
        }
        let mut issued = Vec::new();
        for leaf in &self.leaves {
            if self.flaw(host, leaf)?.is_none() {
                continue;
            }
            let now = date(host);
            let left = end_of(&self.ca.certificate).map_or(Duration::ZERO, |end| end - now);
            if left <= Duration::ZERO {
                return Err(StepError::permanent(
                    "the CA in this role file has ended, or is not a certificate, so nothing can be issued from it",
                    "compare this machine's clock; else make a new cluster: a CA lives ten years",
                ));
            }
            let pair = issue(&self.ca, &leaf.leaf(LIFE.min(left)), now).map_err(|error| {
                StepError::permanent(
                    format!("cannot issue {}: {error}", leaf.certificate().display()),
                    "the CA of this role file cannot be used: render the seed again with the cluster's secrets",
                )
            })?;
            // After a power cut in between, the key does not fit the old certificate, and both are made again.
            files::write(
                host,
                &FileSpec { mode: leaf.mode, ..FileSpec::secret(leaf.key(), pair.key.expose()) },
            )?;
            files::write(host, &FileSpec::public(leaf.certificate(), &*pair.certificate))?;
            issued.push(leaf.path.file_name().unwrap_or_default().to_string_lossy().into_owned());
        }
        Ok(issued)
    }

    pub(crate) fn lacks_folder(&self, host: &dyn Host) -> Result<bool, StepError> {
        let Some((path, _)) = self.folder else { return Ok(false) };
        let mode = host.mode(path.as_ref()).map_err(|e| StepError::file("read", path.as_ref(), &e))?;
        Ok(mode != Some(GROUP_FOLDER))
    }

    pub(crate) fn flaw(&self, host: &dyn Host, leaf: &LeafFile) -> Result<Option<String>, StepError> {
        let (Some(certificate), Some(key)) =
            (read_text(host, leaf.certificate())?, read_text(host, leaf.key())?)
        else {
            return Ok(Some("is missing".into()));
        };
        let path = leaf.key();
        if host.mode(&path).map_err(|e| StepError::file("read", &path, &e))? != Some(leaf.mode) {
            return Ok(Some(format!("has a key that is not {:04o}", leaf.mode)));
        }
        let pair = match (certificate.parse(), key.parse()) {
            (Ok(certificate), Ok(key)) => Pair { certificate, key },
            (Err(flaw), _) | (_, Err(flaw)) => return Ok(Some(flaw)),
        };
        Ok(outdated(&pair, &self.ca.certificate, &leaf.leaf(LIFE), date(host)))
    }
}
