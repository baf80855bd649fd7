//! Binds the cluster to one names group, permanently.
//!
//! Invariant (P6): the cluster takes keys, releases, orders and outcomes from one names group only. Another group's
//! upload ids and release numbers would refer to the wrong versions here. Every request therefore states the cluster's
//! [`Affiliation`]. Supernodes of other groups refuse the request with a transient error, so that the cluster tries the
//! next address.
//!
//! A cluster that starts on the data of release 0.1.0 already has files but no committed group id, so it cannot simply
//! bind to the first group that answers a heartbeat. Until the id is committed, only a group that has already
//! registered the cluster accepts its requests.

use common::error::Kind;
use common::ids::{ClusterId, Epoch};
use prost::bytes::Bytes;
use proto::backup::v1::Timelines;
use proto::cluster_log::v1::{BindNamesGroup, FollowNames, command::Command as C};
use proto::error::{ErrorCode, RpcError};
use proto::registry::v1::{Affiliation, HeartbeatReply, TicketRules, TicketRulesRequest};
use raft_server::cluster_levels;

use super::handle::Cluster;
use super::store::names_group;

impl Cluster {
    /// The affiliation according to the locally applied state.
    pub(crate) async fn affiliation(&self) -> Result<Affiliation, RpcError> {
        let (group, overview) = (self.names_group().await?, self.overview.view().await?);
        Ok(Affiliation {
            names_group_id: group.map(|group| group.bytes().to_vec().into()).unwrap_or_default(),
            has_stored_files: group.is_none() && (overview.chunks > 0 || overview.releases_recorded > 0),
            names_timeline: overview.names_timeline.max(self.names.timeline()),
            cluster_timeline: self.group.timeline().get(),
        })
    }

    /// Commits a new timeline or divergence of the names group. Also closes any gap in the sequence of releases after
    /// this cluster or the names group was rebuilt or has diverged.
    pub(super) async fn follow_names_timeline(&self, epoch: Epoch, reply: &HeartbeatReply) -> Result<(), RpcError> {
        let HeartbeatReply { names_timeline, reclaim_paused, releases_forgotten, names_divergence, names_mark, .. } =
            *reply;
        let known = self.overview.current().await?;
        let mut command = FollowNames {
            names_timeline,
            reclaim_paused,
            releases_forgotten,
            names_divergence,
            names_mark,
            names_proof: 0,
        };
        if self.group.level() >= cluster_levels::TIMELINE_PROOF && reply.names_proof != known.names_proof {
            command.names_proof = reply.names_proof;
        }
        if names_timeline > known.names_timeline
            || command.names_proof != 0
            || releases_forgotten > known.releases_recorded
            || names_divergence > known.names_divergence
        {
            self.commit(epoch, C::FollowNames(command)).await?;
            tracing::warn!(names_timeline, "realigned the cluster with the supernodes after a rebuild or a divergence");
        }
        Ok(())
    }

    /// Fetches the ticket rules from the supernodes that this cluster follows. Fences this member if they have accepted
    /// a later timeline of the cluster.
    pub(crate) async fn ticket_rules(&self, request: &TicketRulesRequest) -> Result<TicketRules, RpcError> {
        let is_leader = self.group.epoch().is_some();
        let outcome = self.supernodes.ticket_rules(request, self.group.delay_allowance(), is_leader).await;
        if outcome.as_ref().is_err_and(|error| error.kind == Kind::Stale && error.code == ErrorCode::ClusterEpoch) {
            self.group.fence();
        }
        outcome
    }

    pub(crate) async fn timelines(&self) -> Result<Timelines, RpcError> {
        let overview = self.overview.view().await?;
        let cluster = self.group.timeline().get();
        Ok(Timelines { cluster, names: overview.names_timeline, names_proof: overview.names_proof })
    }

    pub(crate) async fn ticket_rules_request(&self) -> Result<TicketRulesRequest, RpcError> {
        // A node needs the rules to serve chunks, even while it waits for its first copy of the tables.
        let affiliation = match self.group.level() == consensus::FeatureLevel::FIRST {
            true => Affiliation {
                names_timeline: self.names.timeline(),
                cluster_timeline: self.group.timeline().get(),
                ..Affiliation::default()
            },
            false => self.affiliation().await?,
        };
        Ok(TicketRulesRequest {
            affiliation: Some(affiliation),
            cluster: self.config.cluster.clone(),
            cluster_id: self.cluster_id().bytes().to_vec().into(),
            revocations_known: self.names.revocations_known(),
            wants_graph: false,
            revoked_keys_known: self.names.revoked_keys.fingerprint().bytes().to_vec().into(),
        })
    }

    /// Commits the `group_id` from a heartbeat reply, unless the cluster is already bound to a group.
    pub(super) async fn bind_names_group(&self, epoch: Epoch, group_id: Bytes) -> Result<(), RpcError> {
        let Ok(group) = ClusterId::try_from(group_id.as_ref()) else {
            return Ok(());
        };
        if self.names_group().await?.is_none() {
            self.commit(epoch, C::BindNamesGroup(BindNamesGroup { group_id })).await?;
            tracing::info!(%group, "the cluster now belongs to this names group permanently");
        }
        Ok(())
    }

    async fn names_group(&self) -> Result<Option<ClusterId>, RpcError> {
        if let Some(group) = self.bound_to.get() {
            return Ok(Some(*group));
        }
        let found = self.read_local(names_group::find).await?;
        Ok(found.map(|group| *self.bound_to.get_or_init(|| group)))
    }
}
