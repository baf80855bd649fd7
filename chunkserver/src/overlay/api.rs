//! The `Overlay` service.

use std::sync::Arc;

use common::error::Kind;
use common::ids::Epoch;
use proto::error::{ErrorCode, RpcError};
use proto::files::v1 as files;
use proto::names::v1 as names;
use proto::overlay::v1 as wire;
use proto::overlay::v1::overlay_server::Overlay as Service;
use proto::ticket::Body;

use super::cached::{cache_nodes, location};
use super::file::File;
use super::node::Overlay;
use crate::cluster::api::manifest_cache::PAGE_CHUNKS;
use crate::peers::transfer_error;

/// How many nodes a route names for each chunk. The client uses the second node only if the first fails.
const NODES_PER_CHUNK: usize = 2;

#[derive(Clone)]
pub(crate) struct OverlayService(pub(crate) Arc<Overlay>);

server::calls! { Service for OverlayService(Overlay) {
    discover(wire::DiscoverRequest) -> wire::DiscoverReply = |overlay, request|
        overlay.cluster.dispatcher.serve(&overlay.cluster.lookups, "Discover", request, |_| discover(Arc::clone(overlay)));
    get_route(wire::GetRouteRequest) -> wire::GetRouteReply = |overlay, request|
        overlay.cluster.serve_client(&overlay.cluster.requests, "GetRoute", request, |request| &request.ticket,
            |_, request, ticket| get_route(Arc::clone(overlay), request, ticket));
    find_cached(wire::FindCachedRequest) -> wire::FindCachedReply = |overlay, request|
        overlay.cluster.serve_client(&overlay.cluster.requests, "FindCached", request, |request| &request.ticket,
            |_, request, ticket| find_cached(Arc::clone(overlay), request, ticket));
}}

#[allow(clippy::unused_async, reason = "the dispatcher runs futures")]
async fn discover(overlay: Arc<Overlay>) -> Result<wire::DiscoverReply, RpcError> {
    let cluster = &overlay.cluster;
    let (members, own) = (cluster.group.status().members, cluster.node_id());
    let endpoint = |member: &consensus::Member| names::Endpoint {
        node_id: member.node_id.get(),
        control: member.control.clone(),
        data: member.data.clone(),
        leader: false,
    };
    let mut endpoints: Vec<_> = members.iter().filter(|member| member.active).map(endpoint).collect();
    // List this node first. The client asks the members in order, and this node is known to be alive.
    endpoints.sort_by_key(|member| member.node_id != own.get());
    let own = members.iter().find(|member| member.node_id == own);
    Ok(wire::DiscoverReply {
        cluster: Some(names::ClusterLocation {
            cluster_id: cluster.cluster_id().bytes().to_vec().into(),
            name: cluster.config.cluster.clone(),
            members: endpoints,
            ..names::ClusterLocation::default()
        }),
        supernodes: cluster.supernodes.group.order(true),
        host: own.map(|member| member.host.clone()).unwrap_or_default(),
        zone: own.map(|member| member.zone.clone()).unwrap_or_default(),
    })
}

async fn get_route(
    overlay: Arc<Overlay>,
    request: wire::GetRouteRequest,
    ticket: Body,
) -> Result<wire::GetRouteReply, RpcError> {
    // Any node of the route may refuse a ticket of an earlier epoch, but only this refusal makes the client renew it.
    if ticket.names_epoch.is_some_and(|epoch| Some(Epoch::new(epoch)) < overlay.cluster.names.epoch()) {
        return Err(RpcError::new(Kind::Denied, ErrorCode::TicketExpired, "the ticket is from an earlier leader"));
    }
    let (file, first) = (File::from_ticket(request.ticket, ticket)?, request.first_index);
    check_count(request.limit as usize)?;
    overlay.peers_by_distance(request.fresh_graph).await?;
    // The first chunk reveals the chunk size, and with it the number of chunks.
    let mut found = overlay.search(&file, first..first.saturating_add(1), &[]).await?;
    let chunk_bytes = found.first().ok_or_else(|| transfer_error("the file has no such chunk"))?.chunk.chunk_bytes;
    let chunk_count = file.chunk_count(chunk_bytes);
    let rest = first + 1..first.saturating_add(request.limit).min(chunk_count);
    if !rest.is_empty() {
        found.extend(overlay.search(&file, rest, &[]).await?);
    }
    let topology = overlay.cluster.topology.view().await?;
    let (mut chunks, mut sources) = (Vec::new(), Vec::new());
    for (index, found) in (first..).zip(found) {
        let mut nodes = cache_nodes(&topology, file.placement_key(found.chunk));
        // A node of this cluster that already has the chunk comes first.
        let owner = found.location.replicas.first().filter(|_| found.cached && found.hops == 0);
        nodes.sort_by_key(|node| owner.is_none_or(|owner| owner.node_id != node.node.get()));
        nodes.truncate(NODES_PER_CHUNK);
        chunks.push(location(&file, index, found.chunk, &nodes, true));
        sources.push(wire::Source { cluster: found.peer.name.clone(), hops: found.hops, cached: found.cached });
    }
    let manifest = files::GetManifestReply {
        version: file.version,
        shares_chunks: false,
        size: file.size,
        digest: file.digest.bytes().to_vec().into(),
        chunk_bytes,
        chunk_count,
        chunks,
        cluster_id: overlay.cluster.cluster_id().bytes().to_vec().into(),
    };
    Ok(wire::GetRouteReply { manifest: Some(manifest), sources })
}

async fn find_cached(
    overlay: Arc<Overlay>,
    request: wire::FindCachedRequest,
    ticket: Body,
) -> Result<wire::FindCachedReply, RpcError> {
    let file = File::from_ticket(request.ticket, ticket)?;
    check_count(request.indices.len())?;
    match request.only_this_node {
        true => overlay.find_on_node(&file, &request.indices).await,
        false => overlay.find_in_cluster(&file, &request.indices).await,
    }
}

fn check_count(chunks: usize) -> Result<(), RpcError> {
    if (1..=PAGE_CHUNKS as usize).contains(&chunks) {
        return Ok(());
    }
    Err(RpcError::new(Kind::Invalid, ErrorCode::Limit, format!("a request must name 1 to {PAGE_CHUNKS} chunks")))
}
