//! Stores all objects of a resource again, so that the API servers encrypt them with the current key.

use serde::Deserialize;
use serde_json::json;

use crate::system::api::{api_error, log_wait};
use host::api::admin_client::AdminClient;
use host::api::etcd::Etcd;
use host::api::etcd::space::Databases;
use host::api::objects::Metadata;
use host::api::paths::{self, LARGE_PAGE_ITEMS};
use host::api::read::Reader;
use host::api::write::Writer;
use host::error::StepError;
use host::kube::{Method, Request};
use model::role::NodeSpec;

const OBJECTS_PER_MESSAGE: usize = 200;

/// Receives a progress message, or `None` between two messages. An error stops the rewrite.
pub type Progress<'a> = &'a mut dyn FnMut(Option<&str>) -> Result<(), StepError>;

/// Rewrites `resource`, such as `secrets` or `widgets.example.org`, and keeps etcd below its quota meanwhile.
pub fn rewrite(
    client: &AdminClient<'_>,
    spec: &NodeSpec,
    resource: &str,
    progress: Progress<'_>,
) -> Result<(), StepError> {
    let objects = list(client, resource, progress)?;
    if objects.is_empty() {
        return Ok(());
    }
    let role = spec.control_plane().expect("only a control plane node rewrites objects");
    let etcd = &Etcd::of_control_plane(client.host(), role)?;
    let databases = &mut match &role.etcd {
        Some(external) => Databases::at(etcd, external.values().copied().collect()),
        None => Databases::of(etcd, spec.address())?,
    };
    let noun = if resource == "secrets" { "Secret" } else { resource };
    for (number, path) in (1..).zip(&objects) {
        let message = (number % OBJECTS_PER_MESSAGE == 1)
            .then(|| format!("rewriting {noun} {number} of {}", objects.len()));
        let mut attempt = |databases: &mut Databases<'_>| {
            progress(message.as_deref())?;
            // A lost Lease also fails the write that follows.
            databases.prepare_write(&mut |text| _ = progress(Some(text)))?;
            rewrite_object(client, path).map(|bytes| databases.record_write(bytes))
        };
        // Other clients may fill etcd. `progress` needs a write, so it cannot report the repair.
        if let Err(error) = attempt(databases) {
            if !databases.clear_nospace(&mut log_wait).unwrap_or(false) {
                return Err(error);
            }
            attempt(databases)?;
        }
    }
    // All objects have the current key, so a failure must not repeat the rewrite.
    if let Err(error) = databases.finish_writes(&mut |text| _ = progress(Some(text))) {
        log::warn!("{error}");
    }
    Ok(())
}

/// Returns the path of each object.
fn list(client: &AdminClient<'_>, resource: &str, progress: Progress<'_>) -> Result<Vec<String>, StepError> {
    #[derive(Deserialize)]
    struct Named {
        metadata: Metadata,
    }
    let (plural, group) = resource.split_once('.').unwrap_or((resource, ""));
    let group = client.group_path(group, plural).map_err(api_error)?;
    let (mut objects, mut result) = (Vec::new(), Ok(()));
    let add = |Named { metadata }| {
        objects.push(paths::object_in(&group, plural, metadata.namespace.as_deref(), &metadata.name));
        if result.is_ok() {
            result = progress(None);
        }
    };
    client.for_each_paged(&format!("{group}/{plural}"), LARGE_PAGE_ITEMS, add).map_err(api_error)?;
    result.map(|()| objects)
}

/// Returns the object's size as JSON, which is more than etcd needs.
fn rewrite_object(client: &AdminClient<'_>, path: &str) -> Result<usize, StepError> {
    // For an empty patch, the API server writes only an object that is stored with another key.
    match client.request(&Request { method: Method::Patch, path, body: Some(&json!({})) }) {
        Ok(object) => Ok(object.len()),
        Err(error) if error.is_not_found() => Ok(0),
        Err(error) => Err(StepError::transient(
            format!("cannot rewrite {path}: {error}"),
            error.remedy().unwrap_or("check the admission webhooks for that object"),
        )),
    }
}
