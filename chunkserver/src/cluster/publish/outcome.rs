//! The outcome of a sealed version (published or refused), and waiting for it.

use std::time::Duration;

use common::ids::VersionId;
use common::lifecycle::Version;
use common::time::WallTime;
use proto::error::RpcError;
use proto::files::v1::seal_reply::Outcome;
use proto::files::v1::{CopyPlace, Pending, Published, Refused, SealReply};
use proto::names::v1 as names;
use proto::registry::v1::PublishOutcome;
use server::admission::busy;

use super::refusal_code;
use super::unpublished::SealedVersion;
use super::waiters::OutcomeReceiver;
use crate::cluster::Cluster;
use crate::cluster::core::durability::{self, Spread};
use crate::cluster::store::{manifest, version};
use crate::config::SEAL_WAIT_MAX;

/// A version that was sealed by the current request.
pub(in crate::cluster) struct SealedContent {
    pub(in crate::cluster) sealed: SealedVersion,
    pub(in crate::cluster) spread: Spread,
    /// The version's replication factor.
    pub(in crate::cluster) copies_wanted: u32,
}

pub(in crate::cluster) fn reply(outcome: Outcome) -> SealReply {
    SealReply { outcome: Some(outcome) }
}

/// Waits up to `wait_millis` for `decided` to deliver the outcome of the sealed version `version`. If `content` is
/// given, the version was sealed after `decided` was registered, so the tables need not be queried first.
pub(in crate::cluster) async fn wait(
    cluster: &Cluster,
    decided: OutcomeReceiver,
    version: VersionId,
    content: Option<SealedContent>,
    wait_millis: u32,
) -> Result<SealReply, RpcError> {
    if content.is_none()
        && let Some(reply) = find(cluster, version).await?
    {
        return Ok(reply);
    }
    let Some(decided) = wait_decided(cluster, decided, wait_millis).await? else {
        let found = find(cluster, version).await?;
        return Ok(found.unwrap_or_else(|| reply(Outcome::Pending(Pending {}))));
    };
    // The log of this cluster may not contain the decision yet.
    if !decided.published {
        let (code, message) = (refusal_code(&decided), decided.refused_message);
        return Ok(reply(Outcome::Refused(Refused { code, message })));
    }
    let published = if let Some(SealedContent { sealed, spread, copies_wanted }) = content {
        describe_published(cluster, version, sealed.modified, copies_wanted, Some(spread)).await?
    } else {
        let row = cluster.read_local(move |tables| version::find(tables, version)).await?;
        // The row can be missing only if this member is no longer the leader.
        let row = row.ok_or_else(|| RpcError::not_leader(None))?;
        describe_published(cluster, version, row.modified, row.copies, None).await?
    };
    Ok(reply(Outcome::Published(Published { is_at_target: decided.is_at_target, ..published })))
}

async fn wait_decided(
    cluster: &Cluster,
    decided: OutcomeReceiver,
    wait_millis: u32,
) -> Result<Option<PublishOutcome>, RpcError> {
    let wait = Duration::from_millis(wait_millis.into()).min(SEAL_WAIT_MAX);
    if wait.is_zero() {
        return Ok(None);
    }
    let place = cluster.waiting.try_admit();
    let _place = place.ok_or_else(|| busy("too many uploads are waiting for publication on this node"))?;
    Ok(cluster.clock.timeout(wait, decided).await.and_then(Result::ok))
}

/// Returns the outcome of `version` from the locally applied state, or `None` while there is none.
pub(in crate::cluster) async fn find(cluster: &Cluster, version: VersionId) -> Result<Option<SealReply>, RpcError> {
    let row = cluster.read_local(move |tables| version::find(tables, version)).await?;
    let Some(row) = row.filter(|row| row.state.has_outcome()) else {
        return Ok(None);
    };
    if !row.refused_code.is_empty() {
        let (code, message) = (row.refused_code, row.refused_message);
        return Ok(Some(reply(Outcome::Refused(Refused { code, message }))));
    }
    // If the version has been deleted in the meantime, its chunks may be gone.
    let spread = (row.state != Version::Published).then(Spread::new);
    let published = describe_published(cluster, version, row.modified, row.copies, spread).await?;
    Ok(Some(reply(Outcome::Published(published))))
}

/// If `spread` is `None`, reads the chunk locations from the tables.
async fn describe_published(
    cluster: &Cluster,
    version: VersionId,
    modified: WallTime,
    copies_wanted: u32,
    spread: Option<Spread>,
) -> Result<Published, RpcError> {
    let spread = match spread {
        Some(spread) => spread,
        None => cluster.read_local(move |tables| manifest::spread(tables, version)).await?,
    };
    let topology = cluster.topology.view().await?;
    let target = if cluster.expects_single_copies(&topology) { 1 } else { copies_wanted.min(2) };
    let (least, places) = durability::of_chunks(&spread, &topology.nodes, target);
    let places = places.into_iter().filter_map(|(node, chunks)| {
        let holder = topology.nodes.get(&node)?;
        Some(CopyPlace {
            node_id: node.get(),
            node: holder.name.clone(),
            host: holder.host.clone(),
            zone: holder.zone.clone(),
            chunks,
        })
    });
    Ok(Published {
        version: version.get(),
        modified_wall_millis: modified.as_millis(),
        durability: Some(names::Durability {
            copies: least.copies,
            reduced: cluster.has_reduced_durability(&topology) || copies_wanted < 2,
            hosts: least.hosts,
            zones: least.zones,
        }),
        places: places.collect(),
        is_at_target: false,
    })
}
