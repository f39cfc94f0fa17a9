//! Lists this node's containers through the container runtime, without the Kubernetes API.

use std::collections::BTreeSet;

use crate::system::health::containers;
use host::Host;
use host::error::StepError;
use model::node_api::views::Container;
use model::text::output::short_list;

/// Returns all containers, sorted by pod and name. The instances of one container are listed newest first.
pub fn list(host: &dyn Host) -> Result<Vec<Container>, StepError> {
    let mut list = Vec::from_iter(containers::list(host)?.into_iter().map(|it| it.container));
    list.sort_by(|a, b| (&a.namespace, &a.pod, &a.name).cmp(&(&b.namespace, &b.pod, &b.name)));
    Ok(list)
}

/// Finds the newest instance of the container with this name or ID. With `previous`, finds the newest that has exited.
pub fn find<'a>(list: &'a [Container], name: &str, previous: bool) -> Result<&'a Container, StepError> {
    const REMEDY: &str = "pass a name or an ID from `kindling node containers NODE`";
    let has_name = list.iter().any(|it| it.name == name);
    let matches = |it: &&Container| {
        if has_name { it.name == name } else { it.id.starts_with(name) || name.starts_with(&it.id) }
    };
    let found: Vec<&Container> =
        list.iter().filter(matches).filter(|it| !previous || it.state == "exited").collect();
    let pods: BTreeSet<String> = found.iter().map(|it| format!("{}/{}", it.namespace, it.pod)).collect();
    if pods.len() > 1 {
        let pods = short_list(&Vec::from_iter(pods));
        return Err(StepError::permanent(format!("several pods have a container {name}: {pods}"), REMEDY));
    }
    let kind = if previous { "exited container" } else { "container" };
    found
        .first()
        .copied()
        .ok_or_else(|| StepError::permanent(format!("this node has no {kind} {name}"), REMEDY))
}
