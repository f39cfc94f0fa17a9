//! Reads the backend that flannel uses in a running cluster.

use serde_json::Value;

use super::objects::ConfigMap;
use super::paths;
use super::read::{Reader, parse};
use crate::kube::KubeError;
use model::role::shared::{Flannel, FlannelBackend};

pub const NAMESPACE: &str = "kube-flannel";
pub const CONFIG_MAP: &str = "kube-flannel-cfg";

/// Returns `None` if flannel is not installed, or if it uses a backend that the cluster file cannot specify.
pub fn running(api: &impl Reader) -> Result<Option<Flannel>, KubeError> {
    let path = paths::object::<ConfigMap>(Some(NAMESPACE), CONFIG_MAP);
    let config_map: Value = api.find(&path)?.unwrap_or_default();
    let Some(text) = config_map["data"]["net-conf.json"].as_str() else { return Ok(None) };
    let settings = parse::<Value>(&path, text)?["Backend"].take();
    let backend: Option<FlannelBackend> = serde_json::from_value(settings["Type"].clone()).ok();
    let port = settings["Port"].as_u64().and_then(|port| port.try_into().ok());
    Ok(backend.map(|backend| Flannel { backend, vxlan_port: port.unwrap_or(Flannel::default().vxlan_port) }))
}
