//! Decides whether a kubelet's request for a serving certificate may be approved.
//!
//! The cluster's CA also signs the API servers' certificates, so a kubelet with any other name or address in its
//! certificate could impersonate them. Kubernetes itself does not check the alternative names.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use x509_parser::prelude::{FromDer, GeneralName, ParsedExtension, X509CertificationRequest};

use crate::role::types::KubeletAddresses;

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
    #[error("the node is not in the applied cluster file; run `kindling apply`")]
    UnknownNode,
    #[error("the signer or the usages are not those of a kubelet serving certificate")]
    Purpose,
    #[error("the request is malformed")]
    Malformed,
    #[error("the subject is not the requesting node")]
    Subject,
    #[error("the alternative names are not exactly the node's name and {0}")]
    Names(KubeletAddresses),
}

impl ServingRequest {
    /// `address_of` must not depend on anything that a kubelet can write, such as its Node.
    pub fn check(&self, address_of: impl Fn(&str) -> Option<KubeletAddresses>) -> Result<(), Mismatch> {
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
        let extensions = Vec::from_iter(request.requested_extensions().into_iter().flatten());
        match (info.attributes(), &extensions[..]) {
            ([_], [ParsedExtension::SubjectAlternativeName(names)])
                if are_own(&names.general_names, node, address) =>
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

/// The kubelet sorts the addresses as text, so either family may come first.
fn are_own(names: &[GeneralName<'_>], node: &str, own: KubeletAddresses) -> bool {
    let is_ipv4 = |name: &GeneralName<'_>| matches!(name, GeneralName::IPAddress([a, b, c, d]) if own.ipv4.contains([*a, *b, *c, *d].into()));
    names.len() == 2 + usize::from(own.ipv6.is_some())
        && names.contains(&GeneralName::DNSName(node))
        && names.iter().any(is_ipv4)
        && own.ipv6.is_none_or(|address| names.contains(&GeneralName::IPAddress(&address.octets())))
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair};

    use super::*;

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
    fn dual_stack_dhcp_node_gets_one_address_of_each_family() {
        let is_approved =
            |names| request("cp1", names).check(|_| "10.0.0.100-10.0.0.199,fd00::1".parse().ok()).is_ok();
        assert!(is_approved("cp1 10.0.0.100 fd00::1") && is_approved("cp1 fd00::1 10.0.0.199"));
        for names in [
            "cp1 10.0.0.100",
            "cp1 10.0.0.99 fd00::1",
            "cp1 10.0.0.100 fd00::2",
            "cp1 10.0.0.100 10.0.0.101",
            "cp1 10.0.0.100 10.0.0.101 fd00::1",
        ] {
            assert!(!is_approved(names), "{names}");
        }
    }

    #[test]
    fn only_the_nodes_own_name_and_address_are_approved() {
        let address = "10.0.0.11".parse().unwrap();
        let check = |request: ServingRequest| request.check(|name| (name == "cp1").then_some(address)).err();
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
            assert_eq!(check(request("cp1", names)), Some(Mismatch::Names(address)), "{names}");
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
