//! Finds the systemd-networkd files that configure this node's interfaces.

use host::error::StepError;
use host::{Host, exists, read_text};
use model::config::network::{FILE_PREFIX, NodeNetwork};
use model::file_spec::FileSpec;
use model::paths::NETWORK_FILES;
use model::render::WRITTEN_BY;
use model::role::types::{HostAddress6, NodeAddress};

const CLOUD_INIT_PREFIX: &str = "10-cloud-init-";

fn paths_with(host: &dyn Host, prefix: &str) -> Result<Vec<String>, StepError> {
    let directory = NETWORK_FILES.as_ref();
    let names = host.list(directory).map_err(|error| StepError::file("read", directory, &error))?;
    let names = names.iter().filter(|name| name.starts_with(prefix) && name.ends_with(".network"));
    Ok(names.map(|name| format!("{NETWORK_FILES}/{name}")).collect())
}

/// Returns the drop-ins that disable cloud-init's files. Deleting those files would not last beyond the next seed.
fn drop_ins(host: &dyn Host) -> Result<Vec<String>, StepError> {
    Ok(paths_with(host, CLOUD_INIT_PREFIX)?.into_iter().map(|path| path + ".d/90-kindling.conf").collect())
}

/// Returns the paths of the network files that Kindling has written.
pub fn own_files(host: &dyn Host) -> Result<Vec<String>, StepError> {
    let mut paths = Vec::new();
    for path in drop_ins(host)? {
        paths.extend(exists(host, &path)?.then_some(path));
    }
    Ok([paths, paths_with(host, FILE_PREFIX)?].concat())
}

pub fn current(host: &dyn Host, address: NodeAddress) -> Result<NodeNetwork, StepError> {
    let own = paths_with(host, FILE_PREFIX)?;
    let paths = if own.is_empty() { paths_with(host, CLOUD_INIT_PREFIX)? } else { own };
    let texts = paths.iter().map(|path| read_text(host, path)).collect::<Result<Vec<_>, _>>()?;
    Ok(NodeNetwork::parse(texts.iter().flatten().map(String::as_str), address))
}

/// Returns the files that give the node the settings `network`, whatever the seed specifies.
pub fn render(
    host: &dyn Host,
    network: &NodeNetwork,
    address: NodeAddress,
    address6: Option<HostAddress6>,
) -> Result<Vec<FileSpec>, StepError> {
    let own = network
        .render(address, address6)
        .into_iter()
        .map(|(name, text)| (format!("{NETWORK_FILES}/{name}"), text));
    let disabled =
        drop_ins(host)?.into_iter().map(|path| (path, format!("{WRITTEN_BY}[Link]\nUnmanaged=yes\n")));
    Ok(own.chain(disabled).map(|(path, text)| FileSpec::public(path, text)).collect())
}
