//! `ClusterMetadata`: the supernodes read the cluster's metadata, for a backup or after a rebuild.

use std::sync::Arc;

use common::error::Kind;
use common::tls::Role;
use proto::backup::v1::cluster_metadata_server::ClusterMetadata;
use proto::backup::v1::cluster_request::Question;
use proto::backup::v1::{ClusterReply, ClusterRequest};
use proto::error::{ErrorCode, RpcError};
use server::admission::busy;
use server::control::Peer;

use super::examination;
use super::find_unreadable;
use super::strays;
use super::verify_versions;
use crate::cluster::store::recovery;
use crate::cluster::{Cluster, divergences};

const VERSIONS_MAX: u32 = 1000;

#[derive(Clone)]
pub(crate) struct MetadataService(pub Arc<Cluster>);

server::calls! { ClusterMetadata for MetadataService(Cluster) {
    ask(ClusterRequest) -> ClusterReply = |cluster, request| {
        let peer = Peer::of(&request).filter(|peer| peer.was_certified_as(&Role::Supernode));
        let caller = peer.map(|peer| if peer.is_revoked() { Caller::RetiredSupernode } else { Caller::Supernode });
        let handler = |request| answer(Arc::clone(cluster), caller, request);
        cluster.dispatcher.serve(&cluster.requests, "ClusterMetadata", request, handler)
    };
}}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Caller {
    Supernode,
    /// It may ask only for the timelines, from which the supernodes of a lost site learn that they must stop (P7).
    RetiredSupernode,
}

async fn answer(
    cluster: Arc<Cluster>,
    caller: Option<Caller>,
    request: ClusterRequest,
) -> Result<ClusterReply, RpcError> {
    let is_addressed = request.cluster_id.as_ref() == cluster.cluster_id().bytes();
    if caller.is_some() && is_addressed && matches!(request.question, Some(Question::Timelines(_))) {
        return Ok(ClusterReply { timelines: Some(cluster.timelines().await?), ..ClusterReply::default() });
    }
    if caller != Some(Caller::Supernode) {
        return Err(RpcError::new(Kind::Denied, ErrorCode::Certificate, "only supernodes may call this"));
    }
    let (leadership, overview) = (cluster.require_leadership()?, cluster.overview.current().await?);
    if !is_addressed
        || request.names_timeline != overview.names_timeline
        || request.cluster_timeline > cluster.group.timeline().get()
    {
        let message = format!("this node of cluster {} does not follow these supernodes", cluster.config.cluster);
        return Err(RpcError::new(Kind::Retry, ErrorCode::NamesGroup, message));
    }
    if let Some(Question::ResetShards(order)) = &request.question {
        return crate::cluster::kv_stores::reset(&cluster, &leadership, order).await.map(|()| ClusterReply::default());
    }
    let is_snapshot = matches!(request.question, Some(Question::Snapshot(_)));
    if !is_snapshot && !leadership.nodes.is_all_compared(&*cluster.topology.view().await?) {
        return Err(busy("the cluster is still comparing its disks with its metadata"));
    }
    // Chunks that were moved to a tier after the backup may exist only there. Wait for the first audit, which finds
    // those chunks by comparing the tier with the metadata.
    let unaudited = overview.tiering.tiers.iter().find(|tier| !leadership.tiers.lock().audited.contains(&tier.id));
    if let Some(tier) = unaudited.filter(|_| !is_snapshot && overview.recovery_unconfirmed) {
        return Err(busy(&format!("the cluster is still comparing tier {} with its metadata", tier.definition.0.name)));
    }
    let lacks_tier = request.tiers.iter().any(|id| overview.tiering.tier(*id).is_none());
    if lacks_tier && !is_snapshot && overview.recovery_unconfirmed {
        return Err(busy("the cluster has yet to search a tier that was added after the backup"));
    }
    let mut reply = ClusterReply::default();
    match request.question {
        Some(Question::Snapshot(asked)) => {
            reply.piece = Some(cluster.exports.read(&cluster.group, &cluster.clock, &asked).await?);
        }
        Some(Question::VersionsAfter(after)) => {
            reply.versions = cluster.read(move |tables| recovery::versions_after(tables, after, VERSIONS_MAX)).await?;
        }
        Some(Question::FindUnreadable(asked)) if asked.ids.len() <= VERSIONS_MAX as usize => {
            reply = find_unreadable::answer(&cluster, &leadership, asked.ids).await?;
        }
        Some(Question::Verify(asked)) if asked.versions.len() <= VERSIONS_MAX as usize => {
            reply = verify_versions::answer(&cluster, &leadership, &asked.versions).await?;
        }
        Some(Question::Measure(asked)) if asked.ids.len() <= VERSIONS_MAX as usize => {
            reply.measurements = verify_versions::measure(&cluster, asked.ids).await?;
        }
        Some(Question::Confirm(_)) => {
            if overview.recovery_unconfirmed {
                examination::confirm(&cluster, &leadership).await?;
            }
            divergences::confirm(&cluster, &leadership).await?;
        }
        Some(Question::StraysAfter(after)) => reply = strays::list(&cluster, leadership, after).await?,
        Some(Question::Rebuild(asked)) if asked.versions.len() <= strays::VERSIONS_MAX => {
            reply.versions = strays::rebuild(&cluster, leadership, asked).await?;
        }
        Some(
            Question::FindUnreadable(_)
            | Question::Verify(_)
            | Question::Measure(_)
            | Question::Rebuild(_)
            | Question::ResetShards(_)
            | Question::Timelines(_),
        )
        | None => {
            return Err(RpcError::new(Kind::Invalid, ErrorCode::Invalid, "the query is unknown or too large"));
        }
    }
    Ok(reply)
}
