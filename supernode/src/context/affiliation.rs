//! Refuses a cluster that belongs to another names group or timeline, or that uses the name of another registered
//! cluster.
//!
//! Invariant (P6): this group never sends keys, releases, orders or upload outcomes to a refused cluster. The refusals
//! are transient errors, so that the cluster tries its other addresses and reaches its own group. Only the former
//! members of a rebuilt cluster get a permanent one.

use std::cmp::Ordering;

use common::error::Kind;
use common::ids::ClusterId;
use proto::error::{ErrorCode, RpcError};
use proto::registry::v1::Affiliation;

use crate::context::Context;
use crate::model::backups::recovery;
use crate::model::clusters::cluster::{self, Cluster};

/// Limits on the number and length of the foreign supernode addresses accepted from one heartbeat.
const ADDRESSES_MAX: usize = 8;
const ADDRESS_BYTES_MAX: usize = 300;

const REJOIN: &str = "if the supernode lost its data, stop it, empty its data_dir and start it with the other \
                      supernodes in `join`, or restore its data";

pub(crate) fn own_group(context: &Context) -> ClusterId {
    context.group.status().cluster_id
}

/// Refuses the cluster `name` if it is bound to another names group. Call this before redirecting to the leader.
pub(crate) async fn check_group(context: &Context, name: &str, said: Option<&Affiliation>) -> Result<(), RpcError> {
    match foreign_group(context, said) {
        Some(_) => refuse(context, name).await,
        None => check_names_timeline(context, said),
    }
}

/// Refuses a cluster that does not follow this timeline of this group. Unlike [`check_group`], it records no conflict.
pub(crate) fn require_group(context: &Context, said: Option<&Affiliation>) -> Result<(), RpcError> {
    check_names_timeline(context, said)?;
    let message = match foreign_group(context, said) {
        Some(group) => format!("the cluster belongs to names group {group}"),
        None if follows(context, said) => return Ok(()),
        None => "the cluster follows the supernodes from before the rebuild: stop those, if they still run".to_owned(),
    };
    Err(RpcError::new(Kind::Retry, ErrorCode::NamesGroup, message))
}

/// Whether the cluster follows this timeline. These supernodes may be a trial restore, so a cluster that follows an
/// earlier one gets only the ticket rules, from which it learns of the rebuild.
pub(crate) fn follows(context: &Context, said: Option<&Affiliation>) -> bool {
    said.is_none_or(|said| said.names_timeline == context.group.timeline().get())
}

/// Refuses the unregistered cluster `name` if it already has files, because it must then belong to another names group.
pub(crate) async fn check_unregistered(
    context: &Context,
    name: &str,
    said: Option<&Affiliation>,
) -> Result<(), RpcError> {
    match said.is_some_and(|said| said.has_stored_files) {
        true => refuse(context, name).await,
        false => Ok(()),
    }
}

/// Refuses the cluster `id` if a different cluster (`registered`) already has its name. The refused cluster gets no
/// keys, so its nodes redirect clients to the nodes of the registered cluster.
pub(crate) fn check_cluster(context: &Context, registered: &Cluster, id: &[u8]) -> Result<(), RpcError> {
    let Some(id) = ClusterId::try_from(id).ok().filter(|id| *id != registered.id) else {
        return Ok(());
    };
    record_second_cluster(context, &registered.name, id);
    let message = format!("another cluster is registered as '{}': {}", registered.name, registered.id);
    Err(RpcError::new(Kind::Retry, ErrorCode::ClusterExists, message))
}

pub(crate) fn record_second_cluster(context: &Context, name: &str, id: ClusterId) {
    context.conflicts.record(&format!(
        "a second cluster named {name} ({id}) is refused: if a node lost its data and founded it, stop that node, \
         empty its data_dir and start it with the other nodes in `join`"
    ));
}

/// Records the `addresses` at which a cluster has found supernodes of another names group.
pub(crate) fn record_foreign(context: &Context, addresses: &[String]) {
    for address in addresses.iter().take(ADDRESSES_MAX).filter(|address| address.len() <= ADDRESS_BYTES_MAX) {
        let text = format!("the supernode at {address} belongs to another names group and is refused: {REJOIN}");
        context.conflicts.record(&text);
    }
}

fn foreign_group(context: &Context, said: Option<&Affiliation>) -> Option<ClusterId> {
    let group = ClusterId::try_from(said?.names_group_id.as_ref()).ok()?;
    (group != own_group(context)).then_some(group)
}

/// Records the conflict, and fences this supernode (makes it refuse clients) if its group has no cluster. Always
/// returns an error.
async fn refuse(context: &Context, name: &str) -> Result<(), RpcError> {
    let own = own_group(context);
    let message = format!("cluster {name} belongs to another names group and refuses this one ({own})");
    context.conflicts.record(&message);
    let refusal = RpcError::new(Kind::Retry, ErrorCode::NamesGroup, message).hint(REJOIN);
    let is_empty = context.read_local(|tables| Ok(cluster::all(tables)?.is_empty())).await?;
    context.conflicts.set_fence(is_empty.then(|| refusal.clone()));
    Err(refusal)
}

/// Refuses a cluster that follows a later timeline of this group. The caller may be a trial restore, so its claim only
/// starts a check (`clusters/succession.rs`).
fn check_names_timeline(context: &Context, said: Option<&Affiliation>) -> Result<(), RpcError> {
    if said.is_none_or(|said| said.names_timeline <= context.group.timeline().get()) {
        return Ok(());
    }
    context.conflicts.replacement_claimed.notify_one();
    Err(RpcError::new(Kind::Retry, ErrorCode::NamesGroup, "the cluster follows a later timeline of the supernodes"))
}

/// The timeline of `cluster` that this group has accepted.
pub(crate) async fn accepted_timeline(context: &Context, cluster: &Cluster) -> Result<u64, RpcError> {
    let number = cluster.number;
    context.read_lagging(move |tables| Ok(recovery::cluster_timeline(tables, number)?)).await
}

/// Refuses a caller that is not on the accepted timeline of `cluster`. A former member fences itself when it gets the
/// permanent refusal.
pub(crate) async fn check_cluster_timeline(
    context: &Context,
    cluster: &Cluster,
    said: Option<&Affiliation>,
) -> Result<(), RpcError> {
    let name = &cluster.name;
    match said.map_or(0, |said| said.cluster_timeline).cmp(&accepted_timeline(context, cluster).await?) {
        Ordering::Equal => Ok(()),
        Ordering::Less => {
            let message = format!("nodes from before the rebuild of cluster {name} are refused: restart them");
            context.conflicts.record(&message);
            Err(RpcError::new(Kind::Stale, ErrorCode::ClusterEpoch, message))
        }
        Ordering::Greater => {
            let message = format!("the supernodes have not accepted this rebuild of cluster {name}");
            Err(RpcError::new(Kind::Retry, ErrorCode::ClusterExists, message))
        }
    }
}
