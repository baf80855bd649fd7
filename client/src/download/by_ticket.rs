//! Reads a small version from the replica that its ticket names, which saves the request for the manifest.
//!
//! Invariant (P3): the bytes are returned only if they match the version's digest. This is a single attempt that
//! reports nothing. After a failure, the ordinary read finds the current replicas, and reports the bad ones.

use std::sync::OnceLock;

use bytes::Bytes;
use common::digest::ChunkHasher;
use proto::bulk::activity::{Activity, while_moving};
use proto::bulk::error::Error as DataError;
use proto::bulk::message::GetRequest;
use proto::overlay::v1::CacheRead;

use super::in_order::hash;
use super::manifest::Version;
use crate::buffer::FRAME_BYTES;
use crate::routing::{Cluster, NodeProblem};
use crate::ticket::HintedReplica;

/// Returns the whole content of `version`, or `None` if the caller must read it in the ordinary way.
pub(super) async fn read(version: &Version) -> Option<Bytes> {
    let router = &version.router;
    let replica = version.replica.as_ref()?;
    let cluster = version.holders.best(&[]).filter(|best| best.id == replica.cluster)?;
    // A client with a home node prefers the nearest replica, which only the manifest shows.
    let has_home = router.with_home(|_| ()).is_some();
    let is_wanted = version.content.is_none() && !version.is_gone && (1..=FRAME_BYTES as u64).contains(&version.size);
    if has_home || !is_wanted || cluster.pool.is_broken(&replica.target) {
        return None;
    }
    if !cluster.health.take_hint(replica.target.node, router.settings.seams.clock.now()) {
        return None;
    }
    let Some(content) = Box::pin(fetch_and_verify(version, &cluster, replica)).await else {
        cluster.health.record_failed_hint();
        return None;
    };
    router.record_bytes_moved();
    router.throttle.acquire(version.size).await;
    Some(content)
}

async fn fetch_and_verify(version: &Version, cluster: &Cluster, replica: &HintedReplica) -> Option<Bytes> {
    let clock = &version.router.settings.seams.clock;
    let node = replica.target.node;
    let request = GetRequest {
        grant: CacheRead { replica_ticket: version.fresh_ticket().await, ..CacheRead::default() }.to_grant(),
        attempt: replica.attempt,
        offset: 0,
        length: version.size,
        trace: Some(version.router.trace),
    };
    let connected = OnceLock::new();
    let fetching = async {
        let mut connection = cluster.pool.connection(&replica.target).await?;
        connected.get_or_init(|| connection.activity().clone());
        let mut buffer = version.router.buffers.lease_exactly(version.size as usize);
        let length = connection.get(&request).await?.read_to_end(buffer.as_mut()).await?;
        Ok::<_, DataError>(buffer.freeze(length))
    };
    let begun = clock.now();
    let received = || connected.get().map_or(0, Activity::read);
    let Some(fetched) = while_moving(clock, cluster.health.hedge_delay(), received, fetching, || {}).await else {
        cluster.avoid(&replica.target, NodeProblem::Late, clock.now());
        return None;
    };
    let content = fetched.inspect_err(|error| tracing::debug!(%node, %error, "cannot read the hinted replica")).ok()?;
    cluster.health.record_response(node, clock.now().since(begun), clock.now());
    let hasher = hash(ChunkHasher::new(0), std::slice::from_ref(&content)).await.ok()?;
    (hasher.finish_single() == version.digest).then_some(content)
}
