//! Stores the objects that follow from the ledger: the setup record, the revocations and the operators' bindings.

use serde_json::{Value, json};

use super::Fake;
use super::cluster::{Answer, Refusal};
use crate::api::objects::Time;
use crate::kube::{Method, Request};

const NAMES: [&str; 4] = [
    "/configmaps/kindling-setup",
    "/configmaps/kindling-revocations",
    "/clusterrolebindings/kindling:operator:",
    "/clusterroles/kindling:status",
];

impl Fake {
    pub(super) fn answer_derived(&self, request: &Request<'_>) -> Option<Answer> {
        let now = Time(crate::date(self)).to_string();
        let mut cluster = self.cluster.borrow_mut();
        let objects = cluster.derived.as_mut()?;
        let mut body = request.body.cloned().unwrap_or_default();
        let path = match request.method {
            Method::Post => format!("{}/{}", request.path, body["metadata"]["name"].as_str()?),
            Method::Get if request.path.ends_with("/clusterrolebindings") => {
                let items =
                    objects.iter().filter(|(path, _)| path.starts_with(request.path)).map(|(_, it)| it);
                return Some(Ok(json!({ "items": Vec::from_iter(items) }).to_string()));
            }
            _ => request.path.to_owned(),
        };
        if !objects.contains_key(&path) && !NAMES.iter().any(|name| path.contains(name)) {
            return None;
        }
        let object = match (request.method, objects.get_mut(&path)) {
            (Method::Post, Some(_)) => return Some(Err(Refusal::Status(409))),
            (Method::Post, None) => {
                (body["metadata"]["uid"], body["metadata"]["creationTimestamp"]) =
                    (path.as_str().into(), now.into());
                objects.entry(path).or_insert(body).clone()
            }
            (_, None) => return Some(Err(Refusal::Status(404))),
            (Method::Delete, Some(_)) => objects.remove(&path)?,
            (_, Some(object)) => {
                for (key, value) in body["data"].as_object().into_iter().flatten() {
                    object["data"][key] = value.clone();
                }
                object
                    .get_mut("data")
                    .and_then(Value::as_object_mut)
                    .into_iter()
                    .for_each(|it| it.retain(|_, value| !value.is_null()));
                object.clone()
            }
        };
        Some(Ok(object.to_string()))
    }
}
