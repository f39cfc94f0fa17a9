//! Pins the mode of a kube-proxy that an earlier release left at its default, which changes in Kubernetes 1.40.

use host::api::objects::Patch;
use host::api::paths::KUBE_SYSTEM;
use host::api::read::Reader;
use host::api::write::Writer;
use host::kube::{Kube, KubeError};
use model::render::document_of;
use model::role::shared::KubeProxyMode;
use model::text::yaml;

const NAME: &str = "kube-proxy";
const KEY: &str = "config.conf";

/// The running pods already use that mode, so they need no restart.
pub fn pin_mode(kube: &Kube) -> Result<(), KubeError> {
    let config = kube.find_config_map(KUBE_SYSTEM, NAME)?;
    let Some(text) = config.and_then(|it| pinned(it.data.get(KEY)?)) else { return Ok(()) };
    let patch = Patch { data: [(KEY.to_owned(), Some(text))].into(), ..Patch::default() };
    kube.patch_config_map(KUBE_SYSTEM, NAME, &patch).map(drop)
}

/// `None` if the configuration already has a mode.
fn pinned(text: &str) -> Option<String> {
    let mut config = yaml::read::<serde_json::Value>(text).ok().filter(serde_json::Value::is_object)?;
    config["mode"].as_str().unwrap_or_default().is_empty().then(|| {
        config["mode"] = serde_json::json!(KubeProxyMode::Iptables);
        document_of(config)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_empty_mode_is_pinned() {
        let expected = "clusterCIDR: \"10.244.0.0/16\"\nmode: \"iptables\"\n";
        assert_eq!(pinned("clusterCIDR: 10.244.0.0/16\nmode: \"\"\n").as_deref(), Some(expected));
        assert_eq!(pinned("clusterCIDR: 10.244.0.0/16\n").as_deref(), Some(expected));
        assert_eq!(pinned("mode: ipvs\n"), None);
        assert_eq!(pinned("not a table"), None);
    }
}
