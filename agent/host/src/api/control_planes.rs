//! The control planes as the cluster itself names them: ConfigMap `kube-public/kindling-endpoints`, a name and an
//! address for each. A control plane adds itself when it is Ready, and `kindling reset` removes it.
//!
//! Machines with a proxy read the list without any credentials, as every joining node may read `cluster-info`: the list
//! holds no more than /etc/hosts does, and the server's certificate is verified by the cluster's CA.
//!
//! One that is about to stop is marked as *leaving*: proxies lead no new connection to it.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use crate::api::admin_client::AdminClient;
use crate::api::objects::ConfigMap;
use crate::api::paths::KUBE_PUBLIC;
use crate::api::public;
use crate::api::read::Reader;
use crate::kube::KubeError;
use model::role::types::DnsName;

const NAME: &str = "kindling-endpoints";
/// The entry with the name of the one that leaves: no machine is called that, as names have no underscore.
const LEAVING: &str = "_leaving";

/// Reads the ConfigMap; `None` if no control plane node has created it yet.
pub fn find(api: &impl Reader) -> Result<Option<ConfigMap>, KubeError> {
    api.find_config_map(KUBE_PUBLIC, NAME)
}

/// Reads the list in the ConfigMap, and leaves out each entry that is not a name with an address.
pub fn read(config_map: &ConfigMap) -> BTreeMap<DnsName, Ipv4Addr> {
    let entries = config_map.data.iter();
    entries.filter_map(|(name, address)| Some((name.parse().ok()?, address.parse().ok()?))).collect()
}

/// The control plane that is about to stop, or has.
pub fn leaving(config_map: &ConfigMap) -> Option<DnsName> {
    config_map.data.get(LEAVING)?.parse().ok()
}

pub fn list(api: &impl Reader) -> Result<BTreeMap<DnsName, Ipv4Addr>, KubeError> {
    Ok(find(api)?.as_ref().map(read).unwrap_or_default())
}

/// Marks the one that leaves, and no other; returns whether the mark is new.
pub fn set_leaving(api: &AdminClient<'_>, name: Option<&str>) -> Result<bool, KubeError> {
    let there = find(api)?.and_then(|mut map| map.data.remove(LEAVING));
    if there.as_deref() == name {
        return Ok(false);
    }
    public::change(api, NAME, [(LEAVING.to_owned(), name.map(str::to_owned))].into())?;
    Ok(true)
}

/// Adds one control plane to the list, or removes it where there is no address. The other entries stay.
pub fn set(api: &AdminClient<'_>, name: &DnsName, address: Option<Ipv4Addr>) -> Result<(), KubeError> {
    public::change(api, NAME, [(name.to_string(), address.map(|ip| ip.to_string()))].into())
}
