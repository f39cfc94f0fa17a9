//! Compares the CA files, certificates and kubeconfigs on this node with the keys that it must use.

use std::collections::BTreeMap;
use std::path::Path;

use host::api::kubeconfig;
use host::error::StepError;
use host::{Command, Host, date, exists, read_text};
use model::config::change::Class;
use model::config::key_change::KubeletCertificates;
use model::file_spec::FileSpec;
use model::paths::{
    CA_FILE, CA_WITH_CHAIN, ETCD_PKI, KUBELET_CERTIFICATE, KUBELET_CONF, KUBELET_SERVING_CERTIFICATE, PKI,
    ROOT_KUBECONFIG, SIGNING_CA, unit,
};
use model::pki::chain::{has_same_blocks, is_signed_by};
use model::pki::{self, Pair};
use model::render;
use model::role::components::Component;
use model::role::types::{Certificate, ProxyKind};
use model::role::{ControlPlaneRole, NodeSpec};

use super::outdated::{Content, Effect, Outdated};
use crate::bootstrap::plan;
use crate::system::certificates::issue::ETCD_LEAVES;
use crate::system::clock;
use crate::system::kubeadm_files::{CONFS, LEAVES, conf};

const ETCD: Effect = Effect::Component(Component::Etcd.name());
const API_SERVER: Effect = Effect::Component(Component::ApiServer.name());
const CONTROLLER_MANAGER: Effect = Effect::Component(Component::ControllerManager.name());
const SCHEDULER: Effect = Effect::Component(Component::Scheduler.name());
const KUBELET: Effect = Effect::Kubelet(Class::Restart);
const DAMAGED_REMEDY: &str = "run `kindling node restart kindling NODE`, which repairs damaged files";

/// Symbolic links, with their targets.
type Links = BTreeMap<String, String>;

struct Finder<'a> {
    host: &'a dyn Host,
    spec: &'a NodeSpec,
    /// A file appears once for each of its effects.
    found: Vec<Outdated>,
    links: Links,
}

/// Returns the files to replace, and the symbolic links to create.
pub fn outdated(
    host: &dyn Host,
    spec: &NodeSpec,
    kubelet: Option<&KubeletCertificates>,
) -> Result<(Vec<Outdated>, Links), StepError> {
    let mut finder = Finder { host, spec, found: Vec::new(), links: Links::new() };
    let haproxy = spec.proxy().filter(|_| spec.endpoint.proxy == ProxyKind::Haproxy);
    let readers = [
        haproxy.map(|_| Effect::Reload(unit::HAPROXY)),
        render::watched(spec).map(|_| Effect::Restart(unit::WATCHER)),
    ];
    finder.bundle(
        &FileSpec::public(CA_FILE, spec.server_trust()),
        &Vec::from_iter(readers.into_iter().flatten()),
    )?;
    if let Some(role) = spec.etcd() {
        finder.bundle(
            &FileSpec::public(format!("{ETCD_PKI}/ca.crt"), &*role.ca),
            &[Effect::Restart(unit::ETCD)],
        )?;
        // etcd reads its own certificates at each handshake, and its CAs only at its start.
        ETCD_LEAVES
            .iter()
            .try_for_each(|name| finder.leaf(&format!("{ETCD_PKI}/{name}"), &role.authority(), &[]))?;
    }
    match spec.control_plane() {
        Some(role) => finder.control_plane(role)?,
        None if kubelet.is_some() => {
            finder.bundle(&FileSpec::public(format!("{PKI}/ca.crt"), &*spec.ca), &[KUBELET])?
        }
        None => {}
    }
    kubelet.map(|certificates| finder.kubelet(certificates)).transpose()?;
    Ok((finder.found, finder.links))
}

impl Finder<'_> {
    fn add(
        &mut self,
        path: impl AsRef<Path>,
        content: Option<Content>,
        effects: &[Effect],
        why: Option<&str>,
    ) {
        self.found.extend(effects.iter().chain(effects.is_empty().then_some(&Effect::None)).map(|&effect| {
            Outdated {
                path: path.as_ref().into(),
                content: content.clone(),
                effect,
                fields: why.into_iter().map(str::to_owned).collect(),
            }
        }));
    }

    /// Compares a key or a list of trusted keys. Another order alone needs no restart.
    fn bundle(&mut self, file: &FileSpec, effects: &[Effect]) -> Result<(), StepError> {
        let current = read_text(self.host, &file.path)?.unwrap_or_default();
        if current != file.content {
            let effects = if has_same_blocks(&current, &file.content) { &[] } else { effects };
            self.add(&file.path, Some(file.into()), effects, None);
        }
        Ok(())
    }

    /// Returns why a certificate must be replaced, if it must. The operator's request vouches for the clock.
    fn fault(&self, certificate: &Certificate, ca: &Certificate) -> Option<String> {
        let (validity, now) = (pki::validity(certificate)?, date(self.host));
        if !is_signed_by(certificate, &ca.first()) {
            return Some("was signed by another CA".into());
        }
        (validity.1 <= now || clock::is_ahead(self.host, validity.0)).then(|| clock::describe(validity, now))
    }

    /// Returns the replacement for the certificate in `text`, and the reason for it.
    fn reissue(&self, path: &str, text: &str, ca: &Pair) -> Result<Option<(Pair, String)>, StepError> {
        let failed =
            |why: String| StepError::permanent(format!("cannot replace {path}: {why}"), DAMAGED_REMEDY);
        let current = Certificate::first_in(text).ok_or_else(|| failed("it has no certificate".into()))?;
        let Some(why) = self.fault(&current, &ca.certificate) else { return Ok(None) };
        let pair =
            pki::renew::leaf(ca, &current, date(self.host)).map_err(|error| failed(error.to_string()))?;
        Ok(Some((pair, why)))
    }

    /// `name` is the path of a certificate and its key, without the extension. The node need not have them.
    fn leaf(&mut self, name: &str, ca: &Pair, effects: &[Effect]) -> Result<(), StepError> {
        let [certificate, key] = ["crt", "key"].map(|extension| format!("{name}.{extension}"));
        let Some(Content { text, mode }) = Content::read(self.host, &certificate)? else { return Ok(()) };
        if let Some((pair, why)) = self.reissue(&certificate, text.expose(), ca)? {
            let key_mode = Content::read(self.host, &key)?.map_or(0o600, |it| it.mode);
            self.add(&certificate, Some(Content::new(&*pair.certificate, mode)), effects, Some(&why));
            self.add(&key, Some(Content::new(pair.key.expose(), key_mode)), &[], None);
        }
        Ok(())
    }

    fn kubeconfig(&mut self, path: &str, effects: &[Effect]) -> Result<(), StepError> {
        let (Some(text), spec) = (read_text(self.host, path)?, self.spec) else { return Ok(()) };
        let [trusted, embedded] = kubeconfig::certificates(&text);
        let client = match embedded.zip(spec.control_plane()) {
            Some((certificate, role)) => self.reissue(path, &certificate, &spec.authority(role))?,
            None => None,
        };
        // kubeadm compares the first CA with its own.
        if client.is_none() && trusted.as_deref() == Some(&*spec.ca) {
            return Ok(());
        }
        let updated = kubeconfig::with_certificates(&text, &spec.ca, client.as_ref().map(|it| &it.0))
            .map_err(|error| StepError::permanent(format!("{path} {error}"), DAMAGED_REMEDY))?;
        self.add(path, Some(Content::new(updated, 0o600)), effects, client.as_ref().map(|it| it.1.as_str()));
        Ok(())
    }

    fn control_plane(&mut self, role: &ControlPlaneRole) -> Result<(), StepError> {
        let (spec, files) = (self.spec, plan::pki(self.spec));
        for file in &files {
            let effects: &[Effect] = match file.path.strip_prefix(PKI).ok().and_then(Path::to_str) {
                Some("etcd/ca.crt") if spec.has_etcd() => &[ETCD],
                Some("etcd/ca.crt") => &[API_SERVER],
                Some("etcd/ca.key" | "front-proxy-ca.key") => &[],
                _ => &[API_SERVER, CONTROLLER_MANAGER],
            };
            self.bundle(file, effects)?;
        }
        for path in [SIGNING_CA, CA_WITH_CHAIN] {
            if files.iter().all(|file| file.path != Path::new(path)) && exists(self.host, path)? {
                self.add(path, None, &[], None);
            }
        }
        let front_proxy =
            Pair { certificate: role.pki.front_proxy_ca.clone(), key: role.pki.front_proxy_ca_key.clone() };
        for name in LEAVES {
            let (ca, effects): (_, &[Effect]) = match *name {
                name if name.starts_with("etcd/") => (role.pki.etcd_authority(), &[]),
                "apiserver-etcd-client" => (role.pki.etcd_authority(), &[API_SERVER]),
                "front-proxy-client" => (front_proxy.clone(), &[API_SERVER]),
                _ => (spec.authority(role), &[API_SERVER]),
            };
            self.leaf(&format!("{PKI}/{name}"), &ca, effects)?;
        }
        for name in CONFS {
            let effects: &[Effect] = match name {
                "controller-manager" => &[CONTROLLER_MANAGER],
                "scheduler" => &[SCHEDULER],
                _ => &[],
            };
            self.kubeconfig(&conf(name), effects)?;
        }
        let admin = self.found.iter().find(|file| file.path == Path::new(&conf("admin"))).cloned();
        self.found.extend(admin.map(|file| Outdated {
            path: ROOT_KUBECONFIG.into(),
            fields: Vec::new(),
            ..file
        }));
        Ok(())
    }

    fn kubelet(&mut self, new: &KubeletCertificates) -> Result<(), StepError> {
        // An attempt to join again removes the kubeconfig and the certificate.
        if !exists(self.host, KUBELET_CONF)? {
            let content = Content::new(render::kubelet_kubeconfig(self.spec), 0o600);
            self.add(KUBELET_CONF, Some(content), &[KUBELET], Some("is missing"));
        }
        self.kubeconfig(KUBELET_CONF, &[KUBELET])?;
        for (link, pem) in [(KUBELET_CERTIFICATE, &new.client), (KUBELET_SERVING_CERTIFICATE, &new.server)] {
            let current = read_text(self.host, link)?;
            let why = match current.as_deref().and_then(Certificate::first_in) {
                Some(certificate) => self.fault(&certificate, &self.spec.ca),
                None => (link == KUBELET_CERTIFICATE).then(|| "is missing".into()),
            };
            let Some(why) = why else { continue };
            // The kubelet's rotation refuses to replace a regular file (client-go's certificate_store.go).
            let target = if current.is_some() {
                self.host.run(&Command::query("readlink", ["-f", link]))?.stdout.trim().to_owned()
            } else {
                self.links.entry(link.into()).or_insert(link.replace("current", "kindling")).clone()
            };
            self.add(target, Some(Content::new(pem.expose(), 0o600)), &[KUBELET], Some(&why));
        }
        Ok(())
    }
}
