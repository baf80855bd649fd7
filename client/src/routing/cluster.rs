//! A client's state for one cluster, shared by all its transfers.

use std::sync::Arc;
use std::time::Duration;

use common::ids::{ClusterId, NodeId};
use common::time::{Clock, Instant};
use common::tls::{self, Reloadable, Role};
use futures::future::{Either, select};
use proto::bulk::dial::{Deadlines, Dialer, Target};
use proto::bulk::error::Error as DataError;
use proto::bulk::pool::{self, Pool};
use proto::control::RemoteGroup;
use proto::files::v1 as files;
use proto::names::v1 as names;
use rustls::ClientConfig;

use super::cluster_failures::ClusterFailures;
use super::copy_reports::CopyReports;
use super::node_health::{NodeHealth, NodeProblem};
use super::request_queue::Batcher;
use crate::error::Error;
use crate::settings::Settings;

/// With a smaller pool, descriptors are too scarce to probe every node that is merely late.
const PROBING_CONNECTIONS_MIN: usize = 64;

/// The connections to one cluster, and the health of its nodes.
pub(crate) struct Cluster {
    pub(crate) id: ClusterId,
    pub(crate) name: String,
    /// The Raft group, for control calls.
    pub(crate) group: RemoteGroup,
    /// Connections to the nodes, for the bytes of chunks.
    pub(crate) pool: Pool,
    /// Response times and recent failures of the nodes.
    pub(crate) health: NodeHealth,
    /// Copies that could not be read.
    pub(super) copy_reports: CopyReports,
    pub(super) plans: Batcher<files::PlanChunksRequest, files::PlanChunksReply>,
    pub(super) seals: Batcher<files::SealRequest, files::SealReply>,
    pub(super) manifests: Batcher<files::GetManifestRequest, files::GetManifestReply>,
    failures: Arc<ClusterFailures>,
    probes_late_nodes: bool,
}

impl Cluster {
    pub(super) fn new(
        settings: &Settings,
        tls: &Reloadable<ClientConfig>,
        id: ClusterId,
        location: &names::ClusterLocation,
        limits: pool::Limits,
        failures: Arc<ClusterFailures>,
    ) -> Result<Self, Error> {
        let role = Role::Chunkserver(location.name.clone());
        // Fail early if the cluster's name is not valid in a certificate.
        tls::expected_name(&role)?;
        let (seams, stall) = (&settings.seams, settings.limits.data_stall_timeout);
        let deadlines = Deadlines {
            connect: stall.min(Deadlines::default().connect),
            frame: stall,
            answer: stall.saturating_mul(2),
        };
        let (network, clock) = (seams.network.clone(), seams.clock.clone());
        let dialer = Dialer::new(network, tls.clone(), &location.name, id, None, clock)?;
        Ok(Self {
            id,
            name: location.name.clone(),
            group: RemoteGroup::new(format!("members of cluster {}", location.name), role, Vec::new()),
            pool: Pool::new(dialer.with_deadlines(deadlines), limits),
            health: NodeHealth::new(),
            copy_reports: CopyReports::default(),
            plans: Batcher::default(),
            seals: Batcher::default(),
            manifests: Batcher::default(),
            failures,
            probes_late_nodes: limits.connections_max >= PROBING_CONNECTIONS_MIN,
        })
    }

    /// Avoids a node for a while. If the link to it turns out to be broken, it is avoided until the link heals.
    pub(crate) fn avoid(&self, target: &Target, problem: NodeProblem, now: Instant) {
        self.health.avoid(target.node, problem, now);
        if problem == NodeProblem::Down || self.probes_late_nodes {
            self.pool.check_link(target);
        }
    }

    /// The nodes with a broken link, or with a recent problem that is at least as severe as the given one.
    pub(crate) fn avoided_nodes(&self, problem: NodeProblem, now: Instant) -> Vec<NodeId> {
        let mut nodes = self.health.avoided_nodes(problem, now);
        nodes.extend(self.pool.outages().into_keys());
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    /// Makes reads prefer other clusters for a while.
    pub(crate) fn record_failure(&self, now: Instant) {
        self.failures.record_failure(self.id, now);
    }

    /// The time of the last failure; `None` unless it is recent enough that reads should prefer other clusters.
    pub(crate) fn recent_failure(&self, now: Instant) -> Option<Instant> {
        self.failures.recent_failure(self.id, now)
    }

    /// Finds which of two nodes hangs. A node hangs if it does not answer a new connection while the other does. If
    /// neither answers, the network may just be slow, so neither counts as hung
    /// (`docs/internals/decisions.md#timeouts-detect-silence`).
    ///
    /// `patience` is the minimum time allowed for the slower node, because on a busy machine even healthy nodes answer
    /// one after the other.
    pub(crate) async fn find_hung(&self, clock: &Clock, nodes: [&Target; 2], patience: Duration) -> Option<NodeId> {
        let begun = clock.now();
        let [first, second] = nodes.map(|node| Box::pin(self.pool.probe(node)));
        let (answer, other, silent) = match select(first, second).await {
            Either::Left((answer, other)) => (answer, other, nodes[1]),
            Either::Right((answer, other)) => (answer, other, nodes[0]),
        };
        answer.ok()?;
        let limit = clock.now().since(begun).saturating_mul(3).max(patience);
        let answer = clock.timeout(limit, other).await;
        let is_silent = matches!(answer, None | Some(Err(DataError::Connect { .. } | DataError::Timeout { .. })));
        is_silent.then_some(silent.node)
    }
}
