//! Refuses a cluster that belongs to another names group, or that uses the name of another registered cluster.
//!
//! Invariant (P6): this group never sends keys, releases, orders or upload outcomes to a refused cluster. The refusals
//! are transient errors, so that the cluster tries its other addresses and reaches its own group.

use common::error::Kind;
use common::ids::ClusterId;
use common::time::WallTime;
use consensus::Timeline;
use proto::error::{ErrorCode, RpcError};
use proto::names_log::v1::recovery::Step;
use proto::registry::v1::Affiliation;

use crate::context::Context;
use crate::model::backups::recovery;
use crate::model::clusters::cluster::{self, Cluster};
use crate::model::levels;

/// Limits on the number and length of the foreign supernode addresses accepted from one heartbeat.
const ADDRESSES_MAX: usize = 8;
const ADDRESS_BYTES_MAX: usize = 300;

/// A cluster's timeline number encodes a start time. This constant limits how far that time may be ahead of this
/// machine's clock. If a timeline far in the future were recorded, the real cluster would be refused as outdated.
const TIMELINE_AHEAD_MILLIS_MAX: u64 = 600_000;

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

/// Like [`check_group`], for calls that do not state the cluster's name. The conflict is recorded only later, when
/// the cluster sends a heartbeat.
pub(crate) fn require_group(context: &Context, said: Option<&Affiliation>) -> Result<(), RpcError> {
    foreign_group(context, said).map_or_else(
        || check_names_timeline(context, said),
        |group| {
            Err(RpcError::new(
                Kind::Retry,
                ErrorCode::NamesGroup,
                format!("the cluster belongs to names group {group}"),
            ))
        },
    )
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

/// Refuses a cluster that follows a later timeline of this group.
fn check_names_timeline(context: &Context, said: Option<&Affiliation>) -> Result<(), RpcError> {
    if said.is_none_or(|said| said.names_timeline <= context.group.timeline().get()) {
        return Ok(());
    }
    let message = "the supernodes were rebuilt without this one: stop it, empty its data_dir and let it join them";
    context.conflicts.record(message);
    Err(RpcError::new(Kind::Retry, ErrorCode::NamesGroup, message))
}

/// Refuses the former members of a rebuilt cluster. `position` is the caller's timeline or its epoch. Either works,
/// because an epoch is a log index, and a timeline's log indexes start at the timeline's number. Returns the recorded
/// timeline.
pub(crate) async fn check_cluster_timeline(
    context: &Context,
    cluster: &Cluster,
    position: u64,
) -> Result<u64, RpcError> {
    let number = cluster.number;
    let known = context.read_lagging(move |tables| Ok(recovery::cluster_timeline(tables, number)?)).await?;
    if position >= known {
        return Ok(known);
    }
    let message = format!("nodes from before the rebuild of cluster {} are refused: restart them", cluster.name);
    context.conflicts.record(&message);
    Err(RpcError::new(Kind::Retry, ErrorCode::ClusterEpoch, message))
}

/// Checks the timeline in a member's heartbeat, and commits it if it is new.
pub(crate) async fn update_cluster_timeline(
    context: &Context,
    cluster: &Cluster,
    said: Option<&Affiliation>,
) -> Result<(), RpcError> {
    let timeline = said.map_or(0, |said| said.cluster_timeline);
    let latest = WallTime::from_millis(context.clock.wall().as_millis() + TIMELINE_AHEAD_MILLIS_MAX);
    if timeline > check_cluster_timeline(context, cluster, timeline).await?
        && timeline <= Timeline::starting_at(latest).get()
        && context.group.level() >= levels::BACKUPS
    {
        context.commit_recovery(Some(cluster.id), Step::ClusterTimeline(timeline)).await?;
    }
    Ok(())
}
