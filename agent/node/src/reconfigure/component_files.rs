//! Compares the files of `[[files]]` and the encryption configuration with those on the node.

use std::collections::BTreeMap;
use std::path::Path;

use super::outdated::{Content, Effect, Outdated};
use host::Host;
use host::error::StepError;
use model::paths::{COMPONENT_FILES, ENCRYPTION_CONFIG};
use model::role::NodeSpec;
use model::role::components::Component;
use model::role::setup::refers_to;

/// Older API servers do not report which encryption configuration they have loaded, so they must restart.
const REPORTS_RELOAD_SINCE_MINOR: u32 = 34;

/// A file appears once for each component that must restart.
pub fn outdated(host: &dyn Host, spec: &NodeSpec) -> Result<Vec<Outdated>, StepError> {
    let Some(role) = spec.control_plane() else { return Ok(Vec::new()) };
    let (directory, mut found) = (Path::new(COMPONENT_FILES), Vec::new());
    let names = host.list(directory).map_err(|error| StepError::file("read", directory, &error))?;
    let mut wanted = BTreeMap::from_iter(names.iter().map(|name| (directory.join(name), None)));
    wanted.extend(
        role.setup.component_files().iter().map(|file| (file.path.clone(), Some(Content::from(file)))),
    );
    wanted.insert(ENCRYPTION_CONFIG.into(), role.setup.encryption.file().as_ref().map(Content::from));
    // One file can refer to another, so every component that mounts the directory may read any of them.
    let readers =
        role.arguments.tables().into_iter().filter(|(_, _, flags)| refers_to(flags, COMPONENT_FILES));
    let readers = Vec::from_iter(readers.map(|(component, ..)| Effect::Component(component.name())));
    let reloads_keys = role.kubernetes.version.minor >= REPORTS_RELOAD_SINCE_MINOR;
    for (path, content) in wanted {
        let effects: &[Effect] = match path.starts_with(directory) {
            _ if Content::read(host, &path)? == content => &[],
            true if !readers.is_empty() => &readers,
            false if !reloads_keys => &[Effect::Component(Component::ApiServer.name())],
            _ => &[Effect::None],
        };
        found.extend(effects.iter().map(|&effect| Outdated {
            path: path.clone(),
            content: content.clone(),
            effect,
            fields: Vec::new(),
        }));
    }
    Ok(found)
}
