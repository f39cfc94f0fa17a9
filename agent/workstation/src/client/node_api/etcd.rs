//! Finds the etcd member that can answer for the whole etcd cluster.

use std::collections::BTreeSet;

use super::results::{PerNode, successes};
use super::{Fleet, NodeError};
use crate::project::cluster_file::Node;
use model::node_api::call::View;
use model::node_api::views::EtcdView;

pub fn views(fleet: &Fleet) -> Vec<PerNode<'_, EtcdView>> {
    fleet.each(&fleet.etcd_nodes(), |node| fleet.get(node, View::Etcd))
}

/// Returns the best source among the members that respond: the leader, then a member with quorum, then any other.
pub fn best<'f>(
    results: &[PerNode<'f, EtcdView>],
    except: Option<&Node>,
) -> Result<(&'f Node, EtcdView), NodeError> {
    let candidates = successes(results).filter(|(node, _)| except.is_none_or(|it| it.name != node.name));
    let best =
        candidates.max_by_key(|(_, view)| (view.has_quorum, view.status.as_ref().map(|it| it.is_leader)));
    best.map(|(node, view)| (node, view.clone())).ok_or_else(|| {
        let error = results.iter().find_map(|(_, result)| result.as_ref().err().cloned());
        error.unwrap_or_else(|| {
            NodeError::failed(
                results[0].0,
                "this is the only etcd member",
                "to replace its data, run `kindling restore`",
            )
        })
    })
}

/// Returns a member other than `except` that has quorum.
pub fn with_quorum<'f>(fleet: &'f Fleet, except: Option<&Node>) -> Result<(&'f Node, EtcdView), NodeError> {
    let results = views(fleet);
    let (node, view) = best(&results, except)?;
    if !view.has_quorum {
        return Err(NodeError::failed(
            node,
            "etcd has no quorum",
            "power on the missing members. If their disks are lost, run `kindling restore`",
        ));
    }
    let serving = successes(&results).filter(|(_, view)| view.has_quorum);
    if serving.filter_map(|(_, view)| Some(&view.status.as_ref()?.cluster_id)).collect::<BTreeSet<_>>().len()
        > 1
    {
        return Err(NodeError::failed(
            node,
            "the members form several etcd clusters that each have quorum",
            "compare the cluster IDs in `kindling etcd status`, and reboot the members of the obsolete cluster",
        ));
    }
    Ok((node, view))
}
