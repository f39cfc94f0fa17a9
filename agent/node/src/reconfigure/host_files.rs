//! Compares the files that the bootstrap plan writes with those on the node.

use std::path::Path;

use super::outdated::{Content, Effect, Outdated};
use crate::bootstrap::steps::{Action, Service, Step};
use host::error::StepError;
use host::{Host, exists, read_text};
use model::paths::{CHRONY_CONFIG, CONTAINERD_REGISTRIES, FACTORY, KUBELET_PATCH, PKI, unit};
use model::paths::{CRICTL_CONFIG, TRUSTED_CAS};
use model::render::is_written_by_us;

/// Returns the services of a plan that the agent has started.
pub fn services<'s>(host: &dyn Host, steps: &'s [Step]) -> Result<Vec<&'s Service>, StepError> {
    let mut services = Vec::new();
    for step in steps {
        if let Action::Service(service) = &step.action
            && !service.unless.map_or(Ok(false), |marker| exists(host, marker))?
        {
            services.push(&**service);
        }
    }
    Ok(services)
}

pub fn outdated(host: &dyn Host, steps: &[Step]) -> Result<Vec<Outdated>, StepError> {
    let mut found = Vec::new();
    let mut expect = |path: &Path, content: Option<Content>, effect| -> Result<(), StepError> {
        if Content::read(host, path)? != content {
            found.push(Outdated { path: path.into(), content, effect, fields: Vec::new() });
        }
        Ok(())
    };
    for step in steps {
        let effect = match step.action {
            Action::Files(_) => Effect::None,
            Action::Kernel(_) | Action::UnitFiles(_) => Effect::Reboot,
            Action::EtcdMember(_) => Effect::Restart(unit::ETCD),
            _ => continue,
        };
        // A configuration change never touches the cluster's keys.
        for file in step.files().into_iter().filter(|file| !file.path.starts_with(PKI)) {
            expect(&file.path, Some(file.into()), effect)?;
        }
    }
    for service in services(host, steps)? {
        let effect = |path: &Path| match service.unit {
            // containerd reads this directory at each pull.
            _ if path.starts_with(CONTAINERD_REGISTRIES) => Effect::None,
            unit if service.can_reload(host) => Effect::Reload(unit),
            unit => Effect::Restart(unit),
        };
        service
            .files
            .iter()
            .try_for_each(|file| expect(&file.path, Some(file.into()), effect(&file.path)))?;
        service.left_over(host)?.iter().try_for_each(|path| expect(path, None, effect(path)))?;
    }
    let is_planned =
        |path: &str| steps.iter().flat_map(|step| step.files()).any(|file| file.path == Path::new(path));
    if !is_planned(KUBELET_PATCH) {
        expect(KUBELET_PATCH.as_ref(), None, Effect::None)?;
    }
    // On a node with a kubelet, this file belongs to the container runtime.
    if !is_planned(TRUSTED_CAS) && !is_planned(CRICTL_CONFIG) {
        expect(TRUSTED_CAS.as_ref(), None, Effect::None)?;
    }
    if !is_planned(CHRONY_CONFIG)
        && read_text(host, CHRONY_CONFIG)?.is_some_and(|text| is_written_by_us(&text))
    {
        let default = Content::read(host, format!("{FACTORY}{CHRONY_CONFIG}"))?;
        expect(CHRONY_CONFIG.as_ref(), default, Effect::Restart(unit::CHRONY))?;
    }
    Ok(found)
}
