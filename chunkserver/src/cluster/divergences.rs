//! The leader's part in divergences: it is a witness of the supernodes' history, holds content while they have
//! diverged, and reports and confirms the divergences of the cluster and of its key-value stores.

use futures::future::try_join;
use kv::core::status;
use proto::backup::v1::{Divergence, HistoryMark};
use proto::cluster_log::v1::{FollowNames, command::Command as C, reply::Reply};
use proto::error::RpcError;
use proto::registry::v1::HeartbeatReply;
use raft_server::group_error::group_error;

use super::handle::Cluster;
use super::kv_stores;
use super::leadership::Leadership;
use super::store::topology::ClusterTopology;

/// Commits `outcomes`. The same log entry stores the supernodes' mark after the latest publication, so that the mark
/// survives this leader without a commit of its own.
pub(super) async fn commit_with_mark(
    cluster: &Cluster,
    leadership: &Leadership,
    outcomes: C,
) -> Result<Reply, RpcError> {
    let known = cluster.overview.view().await?;
    let committing = cluster.commit(leadership.epoch, outcomes);
    let names_mark = leadership.published_mark.lock().take();
    if names_mark.is_none() {
        return committing.await;
    }
    let command = FollowNames { names_timeline: known.names_timeline, names_mark, ..FollowNames::default() };
    let marking = cluster.commit(leadership.epoch, C::FollowNames(command));
    cluster.group.together(try_join(committing, marking)).await.map(|(reply, _)| reply)
}

/// The marks of the supernodes for the next heartbeat. `stored` is the committed one.
pub(super) fn names_marks(leadership: &Leadership, stored: Option<HistoryMark>) -> Vec<HistoryMark> {
    let mut witness = leadership.names_witness.lock();
    witness.record(stored);
    witness.marks()
}

/// Checks the marks in a heartbeat's reply. This must precede everything else that the reply orders.
pub(super) async fn check_reply(
    cluster: &Cluster,
    leadership: &Leadership,
    reply: &HeartbeatReply,
) -> Result<(), RpcError> {
    cluster.group.check_marks("the supernodes", &reply.cluster_marks).await.map_err(|error| group_error(&error))?;
    let mut witness = leadership.names_witness.lock();
    if reply.names_divergence != 0 {
        witness.clear();
        leadership.published_mark.lock().take_if(|mark| Some(mark.era) != reply.names_mark.map(|it| it.era));
    }
    witness.record(reply.names_mark);
    Ok(())
}

/// The unconfirmed divergences of the cluster and of its stores.
pub(super) fn list(cluster: &Cluster, leadership: &Leadership, topology: &ClusterTopology) -> Vec<Divergence> {
    let own = cluster.group.divergences().into_iter();
    let own = own.map(|record| Divergence { group: cluster.config.cluster.clone(), ..record });
    own.chain(status::divergences(&topology.stores, &kv_stores::nodes(cluster, leadership, topology))).collect()
}

/// Confirms all of them. The leaders of the shards learn of it with their next heartbeats.
pub(super) async fn confirm(cluster: &Cluster, leadership: &Leadership) -> Result<(), RpcError> {
    let all = list(cluster, leadership, &*cluster.topology.view().await?);
    *leadership.confirmed_divergences.lock() = all.iter().map(|record| record.id).collect();
    cluster.group.confirm_divergences(|_| true).await.map_err(|error| group_error(&error))
}
