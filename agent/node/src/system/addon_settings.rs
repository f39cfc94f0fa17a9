//! Keeps the operator's settings of CoreDNS and kube-proxy while kubeadm replaces both.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::api::{api_error, retry_api};
use super::files;
use host::api::admin_client::AdminClient;
use host::api::kubeadm_addons::KubeadmAddon;
use host::error::StepError;
use host::read_text;
use model::file_spec::FileSpec;
use model::paths::ADDON_SETTINGS;

/// The content of [`ADDON_SETTINGS`]. The file lets a retry after a failure or a power cut restore the original settings.
#[derive(Serialize, Deserialize)]
struct Saved {
    id: String,
    /// The pod template of each add-on that is installed.
    templates: BTreeMap<KubeadmAddon, Value>,
}

/// Saves the add-ons' settings, calls `run_kubeadm`, and restores the settings. `id` identifies the operation, so that
/// only a retry of the same operation uses the saved settings.
///
/// `run_kubeadm` receives the kubeadm phases of the add-ons that the operator has removed. It must skip those phases.
pub fn preserve(
    client: &AdminClient<'_>,
    id: &str,
    run_kubeadm: impl FnOnce(&[&str]) -> Result<(), StepError>,
) -> Result<(), StepError> {
    let host = client.host();
    let earlier = read_text(host, ADDON_SETTINGS)?.and_then(|text| serde_json::from_str::<Saved>(&text).ok());
    let saved = match earlier.filter(|saved| saved.id == id) {
        Some(saved) => saved,
        None => save(client, id)?,
    };
    let removed = KubeadmAddon::ALL.into_iter().filter(|addon| !saved.templates.contains_key(addon));
    run_kubeadm(&removed.map(KubeadmAddon::phase).collect::<Vec<_>>())?;
    for (addon, template) in &saved.templates {
        retry_api(host, || addon.restore(client, template).map_err(api_error))?;
    }
    files::remove(host, ADDON_SETTINGS)
}

fn save(client: &AdminClient<'_>, id: &str) -> Result<Saved, StepError> {
    let mut saved = Saved { id: id.to_owned(), templates: BTreeMap::new() };
    for addon in KubeadmAddon::ALL {
        let template = retry_api(client.host(), || addon.pod_template(client).map_err(api_error))?;
        saved.templates.extend(template.map(|template| (addon, template)));
    }
    let text = serde_json::to_string(&saved).expect("the add-on settings should serialize to JSON");
    files::write(client.host(), &FileSpec::secret(ADDON_SETTINGS, text))?;
    Ok(saved)
}
