//! Compares kube-proxy with a control plane node's settings, and updates it.
//!
//! A setting is managed only while the cluster file changes it from its default, so that other manual edits stay.

use serde_json::{Value, json};

use crate::system::addons;
use crate::system::api::api_error;
use host::api::admin_client::AdminClient;
use host::api::kubeadm_addons::KubeadmAddon;
use host::api::lease::Lock;
use host::api::objects::{ConfigMap, Patch};
use host::api::paths::{self, KUBE_SYSTEM};
use host::api::read::Reader;
use host::api::setup_record::{self, KUBE_PROXY};
use host::api::write::{Writer, send};
use host::error::StepError;
use host::kube::{KubeError, Method};
use model::render::{self, kube_proxy_fields};
use model::role::setup::Setup;
use model::text::yaml;

const NAME: &str = "kube-proxy";
const KEY: &str = "config.conf";
const ENABLED: &str = "enabled";
/// In the record: the pods may still run with the previous configuration.
const RESTART: &str = "restart";

/// Returns the record's entry for these settings.
pub fn record_of(setup: &Setup) -> Option<String> {
    let defaults = kube_proxy_fields(&Setup::default());
    let changed =
        kube_proxy_fields(setup).into_iter().filter(|it| !defaults.contains(it)).map(|(path, _)| path);
    let paths = Vec::from_iter(changed.chain((!setup.kube_proxy.enabled).then_some(ENABLED)));
    (!paths.is_empty()).then(|| paths.join(","))
}

pub struct KubeProxy<'a> {
    client: &'a AdminClient<'a>,
    setup: &'a Setup,
    /// The settings that are managed now, or were until this change.
    managed: Vec<String>,
}

impl<'a> KubeProxy<'a> {
    pub fn read(client: &'a AdminClient<'a>, setup: &'a Setup) -> Result<Self, StepError> {
        let lists = [setup_record::read(client).map_err(api_error)?.remove(KUBE_PROXY), record_of(setup)];
        let managed =
            std::collections::BTreeSet::from_iter(lists.iter().flatten().flat_map(|list| list.split(',')));
        Ok(Self { client, setup, managed: managed.into_iter().map(String::from).collect() })
    }

    fn manages(&self, path: &str) -> bool {
        self.managed.iter().any(|it| it == path)
    }

    /// Returns whether kube-proxy must run, if the cluster file determines that.
    pub fn is_enabled(&self) -> Option<bool> {
        self.manages(ENABLED).then_some(self.setup.kube_proxy.enabled)
    }

    fn is_installed(&self) -> Result<bool, KubeError> {
        Ok(KubeadmAddon::KubeProxy.pod_template(self.client)?.is_some())
    }

    /// Returns the wanted configuration, and the settings that differ.
    fn differences(&self) -> Result<(Value, Vec<String>), KubeError> {
        if self.managed.is_empty() {
            return Ok(Default::default());
        }
        let is_installed = self.is_installed()?;
        if is_installed != self.setup.kube_proxy.enabled || !is_installed {
            return Ok((
                Value::Null,
                Vec::from_iter((is_installed != self.setup.kube_proxy.enabled).then(|| ENABLED.into())),
            ));
        }
        let text = self.client.config_map(KUBE_SYSTEM, NAME)?.data.remove(KEY).unwrap_or_default();
        let config = yaml::read::<Value>(&text)
            .ok()
            .filter(|it| it.is_object() && (it["ipvs"].is_object() || it["ipvs"].is_null()));
        let mut config = config.ok_or_else(|| {
            KubeError::Client(format!("the ConfigMap {KUBE_SYSTEM}/{NAME} has no valid {KEY}"))
        })?;
        let mut fields = Vec::from_iter(self.manages(RESTART).then(|| RESTART.to_owned()));
        for (path, wanted) in kube_proxy_fields(self.setup).into_iter().filter(|(path, _)| self.manages(path))
        {
            let field = path.split('.').fold(&mut config, |value, key| &mut value[key]);
            fields.extend((*field != wanted).then(|| path.to_owned()));
            *field = wanted;
        }
        Ok((config, fields))
    }

    pub fn differing_fields(&self) -> Result<Vec<String>, StepError> {
        Ok(self.differences().map_err(api_error)?.1)
    }

    /// `kubeadm_config` installs kube-proxy if it is missing. `restart` is the patch that restarts its pods.
    pub fn update(&self, lock: &Lock<'_>, kubeadm_config: &str, restart: &Value) -> Result<(), StepError> {
        if self.managed.is_empty() {
            return Ok(());
        }
        let (client, daemon_set) = (self.client, KubeadmAddon::KubeProxy.path());
        let record = |list| setup_record::set(client, KUBE_PROXY, list).map_err(api_error);
        let (config, fields) = self.differences().map_err(api_error)?;
        lock.check()?;
        if !self.setup.kube_proxy.enabled {
            for path in [daemon_set, paths::object::<ConfigMap>(Some(KUBE_SYSTEM), NAME)] {
                send(client, Method::Delete, &path, None)
                    .or_else(|error| error.is_not_found().then_some(()).ok_or(api_error(error)))?;
            }
        } else if fields == [ENABLED] {
            addons::install_with_kubeadm(client.host(), lock, KubeadmAddon::KubeProxy, kubeadm_config)?;
        } else if !fields.is_empty() {
            record(Some(format!("{},{RESTART}", self.managed.join(","))))?;
            let patch = Patch {
                data: [(KEY.to_owned(), Some(render::document_of(config)))].into(),
                ..Patch::default()
            };
            client.patch_config_map(KUBE_SYSTEM, NAME, &patch).map_err(api_error)?;
            // Without this delay, a pod that crashes at its start would not stop the rolling update.
            let mut restart = restart.clone();
            restart["spec"]["minReadySeconds"] = json!(5);
            send(client, Method::Patch, &daemon_set, Some(&restart)).map_err(api_error)?;
        }
        record(record_of(self.setup))
    }
}
