//! Issues the certificates that kubeadm does not manage. They are signed by a CA that is stored in the node's role
//! file.

use std::path::PathBuf;

use time::Duration;

use crate::system::files;
use host::error::StepError;
use host::{Command, Host, date, read_text};
use model::file_spec::FileSpec;
use model::paths::{ETCD_CLIENT_PAIR, ETCD_PKI};
use model::pki::renew::CA_REMEDY;
use model::pki::{Leaf, Pair, end_of, issue, outdated};
use model::role::NodeSpec;

/// The validity period of an issued certificate. kubeadm uses the same period.
const VALIDITY: Duration = Duration::days(365);
/// The mode of the certificate directory. The set-group-ID bit makes new files inherit the directory's group.
const SETGID_DIR_MODE: u32 = 0o2750;

/// The base names of an external etcd member's certificates: the server certificate, the peer certificate, and the
/// agent's client certificate. Each is stored as a .crt and a .key file in [`ETCD_PKI`].
pub const ETCD_LEAVES: [&str; 3] = ["server", "peer", "client"];

#[derive(Debug, Clone, PartialEq)]
pub struct Certificates {
    pub ca: Pair,
    /// The certificate directory to create and the group that may read its files, or `None` if no directory is needed.
    pub directory: Option<(&'static str, &'static str)>,
    /// Additional files to write with the certificates: the CA certificate on an external etcd node, and none on other
    /// nodes.
    pub files: Vec<FileSpec>,
    pub leaves: Vec<LeafFile>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct LeafFile {
    /// The path of the certificate and key files, without the `.crt` or `.key` extension.
    pub path: PathBuf,
    pub common_name: String,
    /// The subject alternative names (DNS names and IP addresses). Empty for a client certificate.
    pub names: Vec<String>,
    /// The file mode of the private key.
    pub mode: u32,
}

impl LeafFile {
    fn leaf(&self, validity: Duration) -> Leaf<'_> {
        Leaf {
            common_name: &self.common_name,
            organization: None,
            names: &self.names,
            server: !self.names.is_empty(),
            life: validity,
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
    /// Returns the certificates of an external etcd member ([`ETCD_LEAVES`]), or `None` for any other role.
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
            directory: Some((ETCD_PKI, "etcd")),
            files: vec![FileSpec::public(at("ca.crt"), &*role.ca)],
            leaves: vec![
                leaf(server, spec.name.as_str(), &names, 0o640),
                leaf(peer, spec.name.as_str(), &names, 0o640),
                // etcd does not use this key, so the group needs no read access.
                leaf(client, "kube-etcd-healthcheck-client", &[], 0o600),
            ],
        })
    }

    /// Returns the client certificate that the API server uses to connect to an external etcd, or `None` if this node
    /// needs no such certificate. Kindling issues it because kubeadm does so only for stacked etcd.
    pub fn of_etcd_client(spec: &NodeSpec) -> Option<Self> {
        let role = spec.control_plane()?;
        role.etcd.as_ref()?;
        Some(Self {
            ca: role.pki.etcd_authority(),
            directory: None,
            files: Vec::new(),
            leaves: vec![LeafFile {
                path: ETCD_CLIENT_PAIR.into(),
                common_name: "kube-apiserver-etcd-client".into(),
                names: Vec::new(),
                mode: 0o600,
            }],
        })
    }

    /// Issues each certificate that is missing, invalid or due for renewal. Returns the names of the issued
    /// certificates.
    pub fn ensure(&self, host: &dyn Host) -> Result<Vec<String>, StepError> {
        if let (Some((path, group)), true) = (self.directory, self.lacks_directory(host)?) {
            let mode = format!("{SETGID_DIR_MODE:o}");
            host.run(&Command::new("install", ["-d", "-m", &mode, "-o", "root", "-g", group, path]))?;
        }
        for file in &self.files {
            files::write(host, file)?;
        }
        let mut issued = Vec::new();
        for leaf in &self.leaves {
            if self.reissue_reason(host, leaf)?.is_none() {
                continue;
            }
            let now = date(host);
            let left = end_of(&self.ca.certificate).map_or(Duration::ZERO, |end| end - now);
            if left <= Duration::ZERO {
                return Err(StepError::permanent(
                    "cannot issue certificates: the CA in the role file has expired or is not a valid certificate",
                    format!("check this node's clock. If the clock is right, {CA_REMEDY}"),
                ));
            }
            let pair = issue(&self.ca, &leaf.leaf(VALIDITY.min(left)), now).map_err(|error| {
                StepError::permanent(
                    format!("cannot issue {}: {error}", leaf.certificate().display()),
                    "the CA in the role file is unusable: run `kindling render` with the cluster's secrets.toml, then boot the node with the new seed",
                )
            })?;
            // If power fails between the two writes, the new key does not match the old certificate. The next
            // run then reissues both.
            files::write(
                host,
                &FileSpec { mode: leaf.mode, ..FileSpec::secret(leaf.key(), pair.key.expose()) },
            )?;
            files::write(host, &FileSpec::public(leaf.certificate(), &*pair.certificate))?;
            issued.push(leaf.path.file_name().unwrap_or_default().to_string_lossy().into_owned());
        }
        Ok(issued)
    }

    pub(crate) fn lacks_directory(&self, host: &dyn Host) -> Result<bool, StepError> {
        let Some((path, _)) = self.directory else { return Ok(false) };
        let mode = host.mode(path.as_ref()).map_err(|e| StepError::file("read", path.as_ref(), &e))?;
        Ok(mode != Some(SETGID_DIR_MODE))
    }

    pub(crate) fn reissue_reason(
        &self,
        host: &dyn Host,
        leaf: &LeafFile,
    ) -> Result<Option<String>, StepError> {
        let (Some(certificate), Some(key)) =
            (read_text(host, leaf.certificate())?, read_text(host, leaf.key())?)
        else {
            return Ok(Some("is missing".into()));
        };
        let path = leaf.key();
        if host.mode(&path).map_err(|e| StepError::file("read", &path, &e))? != Some(leaf.mode) {
            return Ok(Some(format!("has a key whose file mode is not {:04o}", leaf.mode)));
        }
        let pair = match (certificate.parse(), key.parse()) {
            (Ok(certificate), Ok(key)) => Pair { certificate, key },
            (Err(flaw), _) | (_, Err(flaw)) => return Ok(Some(flaw.to_string())),
        };
        Ok(outdated(&pair, &self.ca.certificate, &leaf.leaf(VALIDITY), date(host)))
    }
}
