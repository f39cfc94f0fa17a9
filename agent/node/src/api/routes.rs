//! Serves each admitted call from this node's state.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::gate::{Backend, Reply};
use super::inspect::usage;
use super::inspect::{
    config, containers, etcd, health, ledger, network, pod_tokens, services, snapshots, system,
};
use super::operations::{cancel, store};
use super::{comparison, load_spec, logs, mask_of, metrics, settings, uploads};
use crate::backup::previous_data;
use crate::rollout::node::stage;
use crate::system::certificates::list::{Entry, entries};
use crate::system::config::trial::{self, Verdict};
use crate::system::ledger::{peers, revoked};
use crate::system::systemd::{self, Action};
use crate::system::{clock, files, update_source};
use crate::system::{status_record, vip_state};
use host::Host;
use host::error::StepError;
use host::linux::Linux;
use model::file_spec::FileSpec;
use model::node_api::Id;
use model::node_api::call::{Call, View};
use model::node_api::config::Config;
use model::node_api::operator::Operator;
use model::node_api::views::NodeStatus;
use model::paths::{NO_NFT_QUEUE, ROLLOUT_WAKE, UPLOADED_UPDATE, unit};
use model::status::Status;

pub struct ThisNode;

impl Backend for ThisNode {
    fn revoked(&self) -> BTreeSet<Id> {
        revoked::learned(&Linux::default()).inspect_err(|error| log::warn!("{error}")).unwrap_or_default()
    }

    fn serve(&self, call: Call, operator: &Operator, config: &Config) -> Result<Reply, StepError> {
        let host = &Linux::default();
        let accepted = |()| Reply::Json(json!({}));
        match call {
            Call::Get(view) => read(host, view, config).map(Reply::Json),
            Call::Metrics => Ok(Reply::Metrics(metrics::render(host, load_spec(host).ok().as_ref()))),
            Call::Logs(request) => logs::stream(host, &request, mask_of(&load_spec(host))),
            Call::Start(id, request) => store::start(host, &id, request, operator).map(accepted),
            Call::Progress(id) => Ok(Reply::Json(json!(store::progress(host, &id)?))),
            Call::Cancel(id) => cancel::by_operator(host, &id, operator).map(accepted),
            Call::MergeLedger(other) => {
                Ok(Reply::Json(json!(peers::receive(host, &load_spec(host)?, &other)?)))
            }
            Call::SetSource(url) => update_source::save(host, url).map(accepted),
            Call::Upload { id, file, offset, bytes } => {
                uploads::write(host, &id, file, offset, &bytes).map(accepted)
            }
            Call::DiscardUpload(id) => uploads::discard(host, &id).map(accepted),
            Call::UploadUpdate { file, offset, bytes } => {
                uploads::write_update(host, &file, offset, &bytes).map(accepted)
            }
            Call::DiscardUpdate => files::remove(host, UPLOADED_UPDATE).map(accepted),
            Call::SelectFiles(offer) => {
                Ok(Reply::Json(json!(stage::select_upload(host, &load_spec(host)?, &offer)?)))
            }
            Call::Download { snapshot, file } => {
                let path = snapshots::find(host, load_spec(host).ok().as_ref(), &snapshot)?.join(file);
                std::fs::File::open(&path)
                    .map(|file| Reply::File(Box::new(file)))
                    .map_err(|error| StepError::file("read", &path, &error))
            }
            Call::FetchSnapshot => etcd::snapshot(host, &load_spec(host)?).map(Reply::File),
            Call::Probe(target) => {
                Ok(Reply::Json(json!(network::probe(load_spec(host).ok().as_ref(), &target))))
            }
            Call::Revoke(_) => settings::save(host, config).map(accepted),
            Call::Compare(request) => Ok(Reply::Json(json!(comparison::request(host, &request)?))),
            Call::Stage(staged) => trial::stage(host, &staged).map(accepted),
            Call::Confirm(revision) => trial::decide(host, &revision, Verdict::Confirmed).map(accepted),
            Call::Wake => {
                files::write(host, &FileSpec::public(ROLLOUT_WAKE, ""))?;
                Ok(accepted(host.run(&systemd::command(Action::QueueStart, unit::UPGRADE)).map(drop)?))
            }
        }
    }
}

fn read(host: &dyn Host, view: View, settings: &Config) -> Result<Value, StepError> {
    Ok(match view {
        View::Status => {
            json!(NodeStatus {
                revoked: settings.revoked.clone(),
                lacks_nft_queue: host::may_exist(host, NO_NFT_QUEUE),
                ..health::check(host, &load_spec(host))
            })
        }
        View::Record => {
            json!(status_record::load(host)?.map(|status| Status { vip: vip_state::moves(), ..status }))
        }
        View::Services => json!(services::list(host)?),
        View::Containers if load_spec(host).is_ok_and(|spec| spec.kubernetes().is_none()) => json!([]),
        View::Containers => json!(containers::list(host)?),
        View::Certs => entries(host).iter().map(certificate).collect(),
        View::Slots => json!(system::slots(host)?),
        View::Disk => json!(system::file_systems(host)?),
        View::Usage => json!(usage::list(host)?),
        View::Network => network::settings(host)?,
        View::Clock => json!(clock::view(host)),
        View::Snapshots => json!(snapshots::list(host, load_spec(host).ok().as_ref())?),
        View::Etcd => json!(etcd::view(host, &load_spec(host)?)?),
        View::Versions => system::versions(host),
        View::Config => config::masked(host)?,
        View::Trial => json!(trial::read(host)?),
        View::Ledger => json!(ledger::summary(host, &load_spec(host)?)?),
        View::Operations => json!(store::describe_running(host)?),
        View::PreviousData => json!(previous_data::describe(host)?),
        View::PodTokens => json!(pod_tokens::list(host)?),
        View::Update => json!(uploads::list_update(host)?),
    })
}

fn certificate(entry: &Entry) -> Value {
    let mut value = json!(entry);
    value["renewer"] = entry.renewed_by.keyword().into();
    value
}
