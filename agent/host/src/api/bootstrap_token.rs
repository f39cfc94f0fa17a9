//! Builds the Secret that makes a bootstrap token valid.

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::objects::{Metadata, NewToken, Secret};
use model::role::types::BootstrapToken;

/// On a token's Secret: the name of the one node for which the token was created.
pub const NODE_ANNOTATION: &str = "kindling/node";
/// On a Node: the public ID of the token in the seed with which the node has joined.
pub const TOKEN_ANNOTATION: &str = "kindling/bootstrap-token-id";

/// The Secret of a bootstrap token, as kubeadm writes it.
pub fn secret(token: &BootstrapToken, expires: OffsetDateTime, description: &'static str) -> Secret {
    let (id, secret) = token.expose().split_at(6);
    let expires = expires.format(&Rfc3339).expect("the expiry time is within the RFC 3339 range");
    Secret {
        metadata: Metadata::new(Some("kube-system"), &format!("bootstrap-token-{id}")),
        kind: "bootstrap.kubernetes.io/token",
        string_data: NewToken {
            description,
            token_id: id.to_owned(),
            token_secret: secret[1..].to_owned(),
            expiration: expires,
            usage_bootstrap_authentication: "true",
            usage_bootstrap_signing: "true",
            auth_extra_groups: "system:bootstrappers:kubeadm:default-node-token",
        },
    }
}
