//! Reads properties of many objects with one call of `govc object.collect`.
//!
//! The call replays a property filter (`-R`). Without one, govc hangs on an empty VM folder, or with `-wait` takes a slow
//! response for an empty one. A filter always matches its roots, so vCenter always responds.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::Deserialize;
use serde_json::Value;

use super::govc::{Govc, Result, unexpected};
use crate::project::seeds::hypervisor::libvirt::escaped;

/// A managed object reference, which govc writes as `VirtualMachine:vm-71`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub struct Reference {
    #[serde(rename = "type")]
    pub kind: String,
    pub value: String,
}

impl Reference {
    pub fn of(value: &Value) -> Option<Self> {
        Self::deserialize(value).ok()
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.value)
    }
}

impl FromStr for Reference {
    type Err = crate::hypervisor::error::HypervisorError;

    fn from_str(text: &str) -> Result<Self> {
        let (kind, value) = text.split_once(':').ok_or_else(|| unexpected(text, "not a reference"))?;
        Ok(Self { kind: kind.into(), value: value.into() })
    }
}

/// The properties of one object, by their paths.
#[derive(Debug, Default)]
pub struct Object(BTreeMap<String, Value>);

pub type Objects = BTreeMap<Reference, Object>;

impl Object {
    pub fn get(&self, path: &str) -> &Value {
        self.0.get(path).unwrap_or(&Value::Null)
    }

    pub fn text(&self, path: &str) -> &str {
        self.get(path).as_str().unwrap_or_default()
    }

    pub fn reference(&self, path: &str) -> Option<Reference> {
        Reference::of(self.get(path))
    }

    /// govc wraps an array in an object with one key.
    pub fn list(&self, path: &str) -> &[Value] {
        let value = self.get(path);
        let inner = value.as_object().and_then(|it| it.values().next()).unwrap_or(value);
        inner.as_array().map_or(&[], Vec::as_slice)
    }

    pub fn references(&self, path: &str) -> impl Iterator<Item = Reference> + use<'_> {
        self.list(path).iter().filter_map(Reference::of)
    }
}

/// Returns the `properties`, by type, of the roots and of all objects that the `edges` lead to. An edge is a type and
/// one of its properties. Fails if a root does not exist.
pub fn collect(
    govc: &Govc,
    roots: &[Reference],
    edges: &[(&str, &str)],
    properties: &[(&str, &[&str])],
) -> Result<Objects> {
    // With `-type`, govc prints each object's reference. The filter overrides the type.
    let arguments = ["object.collect", "-json", "-type", "m", "-R", "-"];
    let mut objects = Objects::new();
    for mut update in govc.query(&arguments, &filter(roots, edges, properties))? {
        let reference =
            Reference::of(&update["obj"]).ok_or_else(|| unexpected("an object", "no reference"))?;
        let object = objects.entry(reference).or_default();
        for change in update["changeSet"].as_array_mut().into_iter().flatten() {
            object.0.insert(change["name"].as_str().unwrap_or_default().into(), change["val"].take());
        }
    }
    // govc exits with 0 after a signal has cancelled the call.
    match roots.iter().find(|root| !objects.contains_key(root)) {
        Some(root) => Err(unexpected(&root.to_string(), "the object is missing")),
        None => Ok(objects),
    }
}

fn filter(roots: &[Reference], edges: &[(&str, &str)], properties: &[(&str, &[&str])]) -> String {
    let mut spec = String::new();
    for (kind, paths) in properties {
        let paths = String::from_iter(paths.iter().map(|it| format!("<pathSet>{}</pathSet>", escaped(it))));
        spec += &format!("<propSet><type>{kind}</type>{paths}</propSet>");
    }
    let all =
        String::from_iter((0..edges.len()).map(|n| format!("<selectSet><name>e{n}</name></selectSet>")));
    let traversals = String::from_iter(edges.iter().enumerate().map(|(n, (kind, path))| {
        format!(
            "<selectSet xsi:type='TraversalSpec'><name>e{n}</name><type>{kind}</type><path>{path}</path><skip>false</skip>{all}</selectSet>"
        )
    }));
    for Reference { kind, value } in roots {
        let value = escaped(value);
        spec +=
            &format!("<objectSet><obj type='{kind}'>{value}</obj><skip>false</skip>{traversals}</objectSet>");
    }
    format!(
        "<Envelope xmlns='http://schemas.xmlsoap.org/soap/envelope/' xmlns:xsi='http://www.w3.org/2001/XMLSchema-instance'>\
         <Body><CreateFilter xmlns='urn:vim25'><spec>{spec}</spec></CreateFilter></Body></Envelope>"
    )
}
