//! Decides whether a kubelet's request for a serving certificate may be approved.
//!
//! The cluster's CA also signs the API servers' certificates, so a kubelet with any other name or address in its
//! certificate could impersonate them. Kubernetes itself does not check the alternative names.

use std::net::Ipv4Addr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use x509_parser::prelude::{FromDer, GeneralName, ParsedExtension, X509CertificationRequest};

const NODES_GROUP: &str = "system:nodes";

/// The `spec` of a CertificateSigningRequest. The API server sets the user and the groups.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ServingRequest {
    pub signer_name: String,
    pub username: String,
    pub groups: Vec<String>,
    pub usages: Vec<String>,
    /// A PEM block in base64.
    pub request: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Mismatch {
    #[error("the requester is not a kubelet")]
    Requester,
    #[error("the node is not in the applied cluster file; run `kindling apply --cluster`")]
    UnknownNode,
    #[error("the signer or the usages are not those of a kubelet serving certificate")]
    Purpose,
    #[error("the request is malformed")]
    Malformed,
    #[error("the subject is not the requesting node")]
    Subject,
    #[error("the alternative names are not exactly the node's name and {0}")]
    Names(Ipv4Addr),
}

impl ServingRequest {
    /// `address_of` must not depend on anything that a kubelet can write, such as its Node.
    pub fn check(&self, address_of: impl Fn(&str) -> Option<Ipv4Addr>) -> Result<(), Mismatch> {
        let node = self
            .username
            .strip_prefix("system:node:")
            .filter(|_| self.groups.iter().any(|it| it == NODES_GROUP));
        let node = node.ok_or(Mismatch::Requester)?;
        let address = address_of(node).ok_or(Mismatch::UnknownNode)?;
        let is_allowed = |usage: &String| {
            ["digital signature", "key encipherment", "server auth"].contains(&usage.as_str())
        };
        if self.signer_name != "kubernetes.io/kubelet-serving" || !self.usages.iter().all(is_allowed) {
            return Err(Mismatch::Purpose);
        }
        let der = self.der().ok_or(Mismatch::Malformed)?;
        let Ok(([], request)) = X509CertificationRequest::from_der(&der) else {
            return Err(Mismatch::Malformed);
        };
        let info = &request.certification_request_info;
        let subject = &info.subject;
        if subject.iter_attributes().count() != 2
            || !subject.iter_common_name().any(|it| it.as_str() == Ok(&self.username))
            || !subject.iter_organization().any(|it| it.as_str() == Ok(NODES_GROUP))
        {
            return Err(Mismatch::Subject);
        }
        let (extensions, octets) =
            (Vec::from_iter(request.requested_extensions().into_iter().flatten()), address.octets());
        match (info.attributes(), &extensions[..]) {
            ([_], [ParsedExtension::SubjectAlternativeName(names)])
                if names.general_names == [GeneralName::DNSName(node), GeneralName::IPAddress(&octets)] =>
            {
                Ok(())
            }
            _ => Err(Mismatch::Names(address)),
        }
    }

    /// Accepts only a single PEM block, so that the signer cannot read a different request.
    fn der(&self) -> Option<Vec<u8>> {
        let text = String::from_utf8(STANDARD.decode(&self.request).ok()?).ok()?;
        let body = text
            .strip_prefix("-----BEGIN CERTIFICATE REQUEST-----\n")?
            .strip_suffix("-----END CERTIFICATE REQUEST-----\n")?;
        STANDARD.decode(body.replace('\n', "")).ok()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair};

    use super::*;

    const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 11);

    fn request(subject: &str, names: &str) -> ServingRequest {
        let mut params =
            CertificateParams::new(Vec::from_iter(names.split_whitespace().map(String::from))).unwrap();
        params.distinguished_name.push(DnType::CommonName, format!("system:node:{subject}"));
        params.distinguished_name.push(DnType::OrganizationName, NODES_GROUP);
        ServingRequest {
            signer_name: "kubernetes.io/kubelet-serving".into(),
            username: "system:node:cp1".into(),
            groups: vec![NODES_GROUP.into()],
            usages: vec!["digital signature".into(), "server auth".into()],
            request: STANDARD
                .encode(params.serialize_request(&KeyPair::generate().unwrap()).unwrap().pem().unwrap()),
        }
    }

    #[test]
    fn only_the_nodes_own_name_and_address_are_approved() {
        let check = |request: ServingRequest| request.check(|name| (name == "cp1").then_some(ADDRESS)).err();
        let valid = || request("cp1", "cp1 10.0.0.11");
        assert_eq!(check(valid()), None);
        for names in [
            "",
            "cp1",
            "10.0.0.11",
            "cp10 10.0.0.11",
            "cp1 10.0.0.10",
            "cp1 10.0.0.11 10.0.0.10",
            "cp1 10.0.0.11 kubernetes",
        ] {
            assert_eq!(check(request("cp1", names)), Some(Mismatch::Names(ADDRESS)), "{names}");
        }
        let two_blocks = STANDARD.encode(STANDARD.decode(valid().request).unwrap().repeat(2));
        for (request, mismatch) in [
            (request("cp2", "cp1 10.0.0.11"), Mismatch::Subject),
            (ServingRequest { username: "system:bootstrap:abcdef".into(), ..valid() }, Mismatch::Requester),
            (ServingRequest { groups: Vec::new(), ..valid() }, Mismatch::Requester),
            (ServingRequest { username: "system:node:cp2".into(), ..valid() }, Mismatch::UnknownNode),
            (ServingRequest { usages: vec!["client auth".into()], ..valid() }, Mismatch::Purpose),
            (
                ServingRequest { signer_name: "kubernetes.io/kube-apiserver-client".into(), ..valid() },
                Mismatch::Purpose,
            ),
            (ServingRequest { request: two_blocks, ..valid() }, Mismatch::Malformed),
        ] {
            assert_eq!(check(request), Some(mismatch));
        }
    }
}
