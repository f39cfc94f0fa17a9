//! Plans a change of this node's keys, for a key rotation or a repair of its certificates. The settings stay.

use std::collections::BTreeSet;

use host::error::StepError;
use host::server::tls;
use host::{Host, date};
use model::config::change::{Change, Class, Comparison};
use model::config::key_change::{Fingerprints, KeyChange};
use model::config::{FirstVersion, NodeConfig};
use model::identity::{Identity, Part, fingerprint};
use model::ledger::key_record::KeySet;
use model::node_api::config::Config;
use model::paths::{
    ACCEPTED_ROLE_FILE, CERTS_RENEWAL, KEY_HISTORY, NODE_API_FILE, NODE_API_STATE, ROLE_FILE, STATUS_FILE,
    unit,
};
use model::pki::{Pair, validity};
use model::role::components::Component;
use model::role::file::Pki;
use model::role::types::{Certificate, KubernetesVersion};
use model::role::{NodeSpec, RoleFile};
use model::text::input::Source;
use time::OffsetDateTime;

use super::outdated::{Content, Effect, Outdated};
use super::transition::Transition;
use super::{key_files, kubernetes_files};
use crate::system::certificates::renewal;
use crate::system::config::key_history::KeyHistory;
use crate::system::config::{current_role, rejected, spec_of};
use crate::system::facts::Facts;
use crate::system::ledger::identity::key_set;
use crate::system::ledger::revoked::api_settings;
use crate::system::ledger::store;
use crate::system::status_record;

/// Completes `comparison`, and returns it with the transition. A node that has not joined takes its keys from its seed.
///
/// `version` is the Kubernetes version that the node runs.
pub fn plan(
    host: &dyn Host,
    facts: &Facts,
    config: &NodeConfig,
    request: &KeyChange,
    version: KubernetesVersion,
    mut comparison: Comparison,
) -> Result<(Comparison, Transition), StepError> {
    let mut transition = Transition::default();
    if !comparison.joined {
        return Ok((comparison, transition));
    }
    let (current, history) = (current_role(host)?, KeyHistory::read(host)?.unwrap_or_default());
    let (current_api, api) = node_api(host, request)?;
    let mut role = RoleFile { pki: wanted_keys(config, &current)?, ..current.clone() };
    let wanted = fingerprints(&role.pki, &api, &request.retired);
    let mut own = fingerprints(&current.pki, &current_api, &history.retired);
    if current.control_plane.is_some() {
        own.retired.extend(store::load(host)?.ledger.identity.dropped);
    }
    own.check_change_to(&wanted, request.force)
        .map_err(|conflict| StepError::permanent(conflict.to_string(), conflict.remedy()))?;
    keep_renewed(&mut role.pki, &current.pki, date(host));
    let role = role.with_lowest_version();
    let running =
        |file: &RoleFile| spec_of(host, &RoleFile { kubernetes: version, ..file.clone() }, facts.emulated);
    let [old, new] = [running(&current)?, running(&role)?];

    let (mut outdated, links) = key_files::outdated(host, &new, request.kubelet.as_ref())?;
    outdated.extend(controller_manager(host, facts, &old, &new)?);
    let file = |path: &str, text: &str, effect| Outdated {
        path: path.into(),
        content: Some(Content::new(text, 0o600)),
        effect,
        fields: Vec::new(),
    };
    if api != current_api {
        let text = api.to_toml();
        outdated.extend(
            [NODE_API_FILE, NODE_API_STATE].map(|it| file(it, text.expose(), Effect::Restart(unit::API))),
        );
    }
    let role = role.scrub();
    if role.pki != current.scrub().pki {
        outdated.extend([ROLE_FILE, ACCEPTED_ROLE_FILE].map(|it| file(it, &role.to_toml(), Effect::None)));
    }
    let token_key =
        request.token_key.clone().filter(|_| new.kubernetes().is_some()).or(history.token_key.clone());
    let has_new_token_key = token_key != history.token_key;
    if has_new_token_key || !outdated.is_empty() {
        // A key that the sender lacks counts too. The ledger may be labelled with it.
        let retired = &(&(&history.retired | &wanted.retired) | &own.trusted) - &wanted.trusted;
        let text = serde_json::json!(KeyHistory { version: FirstVersion, retired, token_key }).to_string();
        let effect = if has_new_token_key { Effect::Kubelet(Class::Restart) } else { Effect::None };
        outdated.push(file(KEY_HISTORY, &text, effect));
        transition
            .files
            .extend(status_record(host, &new)?.map(|content| (STATUS_FILE.into(), Some(content))));
        // The agent would otherwise restore the certificates from before an interrupted renewal.
        transition.files.extend(renewal::is_renewing(host)?.then(|| (CERTS_RENEWAL.into(), None)));
    }
    for file in outdated {
        comparison.class = comparison.class.max(file.effect.class());
        comparison.changes.push(Change::drift(
            file.path.to_string_lossy(),
            file.effect.class(),
            file.fields.clone(),
        ));
        transition.add(file);
    }
    comparison.changes.dedup_by(|one, next| one.key == next.key);
    transition.links = links;
    (comparison.outage, comparison.actions) = (transition.outage(&old), transition.describe());
    Ok((comparison, transition))
}

fn wanted_keys(config: &NodeConfig, current: &RoleFile) -> Result<Pki, StepError> {
    let (sent, _) = RoleFile::parse(Source::new("role file", config.role.expose())).map_err(rejected)?;
    if (&sent.name, sent.role) != (&current.name, current.role) {
        let cause = format!("this node is the {} node {}", current.role, current.name);
        return Err(StepError::permanent(cause, "correct its name and its role in the cluster file"));
    }
    Ok(sent.pki)
}

/// Returns the current and the wanted settings of the node API.
fn node_api(host: &dyn Host, request: &KeyChange) -> Result<(Config, Config), StepError> {
    let sent = Config::parse(Source::new(NODE_API_FILE, request.node_api.expose())).map_err(rejected)?;
    let unusable =
        |cause: String| StepError::permanent(cause, "run `kindling node logs NODE --unit kindling-api`");
    // Without a working node API, an operator could not repair the node.
    let pair = Pair { certificate: sent.certificate.clone(), key: sent.key.clone() };
    tls::config_for(&pair, Some(&sent.client_cas()))
        .map_err(|error| unusable(format!("the node API cannot use the new keys: {error}")))?;
    let current =
        api_settings(host)?.ok_or_else(|| unusable(format!("{NODE_API_STATE} is missing or invalid")))?;
    let wanted = current.clone().with_keys_of(&sent);
    Ok((current, wanted))
}

fn fingerprints(pki: &Pki, api: &Config, retired: &BTreeSet<String>) -> Fingerprints {
    let KeySet { signers, trusted } = key_set(pki, Some(api));
    Fingerprints { signers, trusted, retired: retired.clone() }
}

/// Keeps each valid CA certificate that outlasts the wanted one for the same key. The secrets file predates its renewal.
fn keep_renewed(wanted: &mut Pki, current: &Pki, now: OffsetDateTime) {
    let keep = |wanted: &mut Certificate, own: &Certificate| {
        let outlasts =
            validity(own).zip(validity(wanted)).is_some_and(|(own, wanted)| own.0 <= now && own.1 > wanted.1);
        let is_kept = outlasts && fingerprint(own) == fingerprint(wanted);
        if is_kept {
            wanted.clone_from(own);
        }
        is_kept
    };
    if keep(&mut wanted.ca, &current.ca) && wanted.trusted.ca.is_none() {
        wanted.ca_chain.clone_from(&current.ca_chain);
    }
    let others =
        [(&mut wanted.front_proxy_ca, &current.front_proxy_ca), (&mut wanted.etcd_ca, &current.etcd_ca)];
    for (wanted, own) in others.into_iter().filter_map(|(wanted, own)| wanted.as_mut().zip(own.as_ref())) {
        keep(wanted, own);
    }
}

/// Returns the controller manager's manifest if the keys need other flags.
fn controller_manager(
    host: &dyn Host,
    facts: &Facts,
    old: &NodeSpec,
    new: &NodeSpec,
) -> Result<Vec<Outdated>, StepError> {
    let [before, after] = [old, new].map(|spec| spec.control_plane().map(|it| &it.arguments));
    if before == after {
        return Ok(Vec::new());
    }
    let effect = Effect::Component(Component::ControllerManager.name());
    let mut found = kubernetes_files::outdated(host, new, facts, &mut Vec::new())?;
    found.retain(|file| file.effect == effect);
    Ok(found)
}

/// Returns the status record with the new fingerprints, by which any release of the agent recognizes its cluster.
fn status_record(host: &dyn Host, spec: &NodeSpec) -> Result<Option<Content>, StepError> {
    let Some(mut status) = status_record::load(host)? else { return Ok(None) };
    let identity = Identity::of_spec(spec);
    for part in Part::ALL {
        if let Some((recorded, new)) = status.joined.get_mut(part.keys()[0]).zip(identity.get(part)) {
            new.clone_into(recorded);
        }
    }
    Ok(Some(Content::new(format!("{:#}", serde_json::json!(status)), 0o644)))
}
