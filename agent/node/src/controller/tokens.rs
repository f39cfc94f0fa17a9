//! Deletes each bootstrap token that Kindling has created, once the nodes that need it have joined.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;

use host::api::admin_client::AdminClient;
use host::api::bootstrap_token::{NODE_ANNOTATION, TOKEN_ANNOTATION};
use host::api::objects::{Metadata, Secret};
use host::api::paths::{self, BOOTSTRAP_TOKENS, KUBE_SYSTEM};
use host::api::read::Reader;
use host::api::write::send;
use host::kube::{KubeError, Method};
use model::image::VERSION_LABEL;
use model::render::INITIAL_TOKEN;
use model::role::setup::Setup;

#[derive(Deserialize)]
struct Token {
    metadata: Metadata,
    #[serde(default)]
    data: TokenData,
}

#[derive(Default, Deserialize)]
struct TokenData {
    description: Option<String>,
}

impl Token {
    fn is_ours(&self) -> bool {
        self.metadata.annotations.contains_key(NODE_ANNOTATION)
            || self.data.description == Some(STANDARD.encode(INITIAL_TOKEN))
    }

    /// A Node exists before its join has finished. The agent sets the label and the annotation afterwards.
    fn is_used_up(&self, setup: &Setup, nodes: &BTreeMap<String, Metadata>) -> bool {
        match self.metadata.annotations.get(NODE_ANNOTATION) {
            // The Node may belong to the host that the token's seed replaces.
            Some(name) => nodes
                .get(name)
                .and_then(|node| node.annotations.get(TOKEN_ANNOTATION))
                .is_some_and(|id| self.metadata.name == format!("bootstrap-token-{id}")),
            None => setup.kubelets.keys().all(|name| {
                nodes.get(name.as_str()).is_some_and(|node| node.labels.contains_key(VERSION_LABEL))
            }),
        }
    }
}

pub fn delete_used(client: &AdminClient<'_>, setup: &Setup) -> Result<(), KubeError> {
    let mut tokens: Vec<Token> = client.items(BOOTSTRAP_TOKENS)?;
    tokens.retain(Token::is_ours);
    if tokens.is_empty() {
        return Ok(());
    }
    let nodes = client.nodes()?.into_iter().map(|node| (node.name().to_owned(), node.metadata)).collect();
    for name in
        tokens.iter().filter(|token| token.is_used_up(setup, &nodes)).map(|token| &token.metadata.name)
    {
        match send(client, Method::Delete, &paths::object::<Secret>(Some(KUBE_SYSTEM), name), None) {
            Err(error) if error.is_not_found() => {}
            sent => sent.map(|()| log::info!("deleted {name}, because its nodes have joined"))?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    #[test]
    fn token_stays_until_each_of_its_nodes_has_finished_joining() {
        let setup = from_value(json!({ "kubelets": { "cp1": "10.0.0.1", "w1": "10.0.0.2" } })).unwrap();
        let token = |annotations| {
            from_value::<Token>(
                json!({ "metadata": { "name": "bootstrap-token-abcdef", "uid": "1", "annotations": annotations } }),
            )
            .unwrap()
        };
        let joined = |id| json!({ "name": "", "uid": "2", "labels": { VERSION_LABEL: "1" }, "annotations": { TOKEN_ANNOTATION: id } });
        let used_up = |nodes: Value| {
            [json!({}), json!({ NODE_ANNOTATION: "w1" })]
                .map(|it| token(it).is_used_up(&setup, &from_value(nodes.clone()).unwrap()))
        };
        assert_eq!(used_up(json!({ "cp1": joined("abcdef") })), [false, false]);
        assert_eq!(
            used_up(json!({ "cp1": joined("abcdef"), "w1": { "name": "w1", "uid": "3" } })),
            [false, false]
        );
        assert_eq!(used_up(json!({ "cp1": joined("abcdef"), "w1": joined("before") })), [true, false]);
        assert_eq!(used_up(json!({ "w1": joined("abcdef") })), [false, true]);
        assert!(!token(json!({})).is_ours());
    }
}
