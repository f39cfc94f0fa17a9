//! Lists the certificates that Kindling, kubeadm and the kubelet store on a node.

use Renewer::*;
use serde::{Serialize, Serializer};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::issue::ETCD_LEAVES;
use crate::system::clock;
use crate::system::kubeadm_files::{AUTHORITIES, CONFS, LEAVES, conf, validity_period};
use host::{Host, may_exist, read_text};
use model::paths::{
    CA_FILE, ETCD_CLIENT_PAIR, ETCD_PKI, KUBELET_CERTIFICATE, KUBELET_PKI, PKI, ROOT_KUBECONFIG,
};

/// How a certificate is renewed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Renewer {
    /// The certificate is renewed by `kubeadm certs renew`, which `kindling certs renew` runs.
    Kubeadm,
    /// Kindling issues the certificate, and signs it with the etcd CA from the role file. Both `kindling certs renew`
    /// and `kindling apply` can reissue the certificate.
    Kindling,
    /// The kubelet rotates the certificate automatically.
    Kubelet,
    /// The file is root's kubeconfig, a copy of admin.conf. Kindling copies admin.conf again after each renewal.
    Copy,
    /// The certificate is never renewed, because no client verifies it. This applies to the kubelet's self-signed
    /// serving certificate.
    Never,
    /// An operator must renew the certificate. This applies to CAs, which are valid for ten years.
    Manual,
}

impl Renewer {
    pub fn how(self) -> &'static str {
        match self {
            Self::Kubeadm => "kindling-certs.timer, using kubeadm certs renew",
            Self::Kindling => "kindling-certs.timer, from the CA in the role file",
            Self::Kubelet => "the kubelet, automatically",
            Self::Copy => "kindling-certs.timer, as a copy of admin.conf",
            Self::Never => "not renewed, because no client verifies this certificate",
            Self::Manual => "an operator, using kindling secrets rotate-identity",
        }
    }

    /// The stable name of the renewer in JSON output.
    pub fn keyword(self) -> &'static str {
        match self {
            Self::Kubeadm => "kubeadm",
            Self::Kindling => "kindling",
            Self::Kubelet => "kubelet",
            Self::Copy => "copy",
            Self::Never => "none",
            Self::Manual => "operator",
        }
    }

    /// Whether `kindling certs renew` renews the certificate.
    pub fn is_ours(self) -> bool {
        matches!(self, Self::Kubeadm | Self::Kindling | Self::Copy)
    }
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Entry {
    pub path: String,
    /// The start of the certificate's validity period, or `None` if the file is not a certificate.
    #[serde(serialize_with = "text")]
    pub starts: Option<OffsetDateTime>,
    #[serde(serialize_with = "text")]
    pub ends: Option<OffsetDateTime>,
    #[serde(skip)]
    pub renewed_by: Renewer,
}

impl Entry {
    fn validity(&self) -> Option<(OffsetDateTime, OffsetDateTime)> {
        self.starts.zip(self.ends)
    }

    /// Describes a certificate that is not valid at `now`, such as "PATH expired on DATE".
    pub fn describe(&self, now: OffsetDateTime) -> String {
        let fault = self.validity().map_or("is not a certificate".into(), |it| clock::describe(it, now));
        format!("{} {fault}", self.path)
    }
}

fn text<S: Serializer>(date: &Option<OffsetDateTime>, serializer: S) -> Result<S::Ok, S::Error> {
    match date.and_then(|date| date.format(&Rfc3339).ok()) {
        Some(text) => serializer.serialize_some(&text),
        None => serializer.serialize_none(),
    }
}

/// Returns every path that may hold a certificate, and how that certificate is renewed.
fn files(host: &dyn Host) -> Vec<(String, Renewer)> {
    let certificate = |pair: &str| format!("{pair}.crt");
    let below = |directory: &str, name: &str| certificate(&format!("{directory}/{name}"));
    let mut files = vec![
        (CA_FILE.to_owned(), Manual),
        (ROOT_KUBECONFIG.to_owned(), Copy),
        (KUBELET_CERTIFICATE.to_owned(), Kubelet),
        (format!("{KUBELET_PKI}/kubelet-server-current.pem"), Kubelet),
        (below(KUBELET_PKI, "kubelet"), Never),
        (below(ETCD_PKI, "ca"), Manual),
    ];
    files.extend(AUTHORITIES.map(|name| (below(PKI, name), Manual)));
    files.extend(ETCD_LEAVES.map(|name| (below(ETCD_PKI, name), Kindling)));
    files.extend(CONFS.map(|name| (conf(name), Kubeadm)));
    // kubeadm issues the API server's etcd client certificate only if etcd is local.
    let client = (!may_exist(host, below(PKI, "etcd/server"))).then(|| certificate(ETCD_CLIENT_PAIR));
    files.extend(LEAVES.iter().map(|name| {
        let path = below(PKI, name);
        let renewer = if client.as_ref() == Some(&path) { Kindling } else { Kubeadm };
        (path, renewer)
    }));
    files
}

/// Returns the certificates on this node, sorted by expiry date, earliest first.
pub fn entries(host: &dyn Host) -> Vec<Entry> {
    let mut list = Vec::new();
    for (path, renewed_by) in files(host) {
        // An unreadable file is listed as a file that is not a certificate.
        let Some(text) = read_text(host, &path).unwrap_or_else(|_| Some(String::new())) else { continue };
        let validity = validity_period(&text);
        let (starts, ends) = (validity.map(|l| l.0), validity.map(|l| l.1));
        // A file that is not a certificate has no expiry date, so it sorts first.
        list.push(Entry { path, starts, ends, renewed_by });
    }
    list.sort_by(|a: &Entry, b| (a.ends, &a.path).cmp(&(b.ends, &b.path)));
    list
}

fn renewable(host: &dyn Host) -> impl Iterator<Item = Entry> {
    entries(host).into_iter().filter(|entry| !matches!(entry.renewed_by, Never | Manual))
}

/// Returns the certificates that have expired or, by a trusted clock, are not valid yet. CAs are left out.
pub fn invalid(host: &dyn Host) -> Vec<Entry> {
    renewable(host).filter(|entry| entry.validity().is_some_and(|it| clock::is_invalid(host, it))).collect()
}

/// Returns the certificates that are not valid yet by this node's clock, which may be wrong.
pub fn from_the_future(host: &dyn Host) -> Vec<Entry> {
    renewable(host).filter(|entry| entry.starts.is_some_and(|it| clock::is_ahead(host, it))).collect()
}

impl Entry {
    /// Whether the agent replaces the certificate if it is invalid or, on a worker, reports that. The kubelet requests a
    /// new serving certificate itself.
    pub fn is_checked_by_agent(&self) -> bool {
        self.renewed_by.is_ours() || self.path == KUBELET_CERTIFICATE
    }
}
