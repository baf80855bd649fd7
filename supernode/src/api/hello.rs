//! The first call on a connection: refuses old clients, agrees on the protocol version, and returns the supernodes'
//! addresses, the replicated time of the names group, and the location of the client.

use std::net::SocketAddr;

use common::error::Kind;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as wire;
use proto::{PROTOCOL_VERSION, PROTOCOL_VERSION_MIN, release};

use crate::context::call::Call;
use crate::context::convert;
use crate::core::location_map::Clues;

pub(super) async fn handle(call: Call, request: wire::HelloRequest) -> Result<wire::HelloReply, RpcError> {
    if let Some(old) = release::of_old_client(&request.agent) {
        return Err(release::refusal("this client", Some(old), "the installation"));
    }
    let version = PROTOCOL_VERSION.min(request.protocol_version_max);
    if version < PROTOCOL_VERSION_MIN || version < request.protocol_version_min {
        return Err(RpcError::new(
            Kind::Invalid,
            ErrorCode::Protocol,
            format!(
                "this supernode speaks protocol versions {PROTOCOL_VERSION_MIN} to {PROTOCOL_VERSION}, the \
                 caller {} to {}",
                request.protocol_version_min, request.protocol_version_max
            ),
        )
        .hint("upgrade the older side"));
    }
    tracing::debug!(agent = request.agent, version, "hello");
    let mut status = call.context.group.status();
    // A reply without a leader tells the client that the time and the level may be outdated.
    status.leader.take_if(|_| !call.context.group.sees_quorum());
    Ok(wire::HelloReply {
        protocol_version: version,
        names_group_id: status.cluster_id.bytes().to_vec().into(),
        names_time_millis: call.context.group.time().settled.as_millis(),
        supernodes: convert::supernodes(&status),
        // Clients of release 0.4.0 send no batches without it.
        takes_batches: true,
        feature_level: call.context.group.level().get(),
        inline_file_bytes_max: call.context.inline_file_bytes_max().get(),
        chunk_bytes_min: Some(call.context.config.limits.chunk_bytes_min.get()),
        dedupe_window_millis: call.context.config.timings.dedupe_window.as_millis(),
        location: locate(&call, &request),
    })
}

fn locate(call: &Call, request: &wire::HelloRequest) -> Option<wire::ClientLocation> {
    let locations = &call.context.locations;
    if !locations.lock().has_several_clusters() {
        return None;
    }
    // Other callers must not learn the names of machines and sites, or the addresses of nodes (P9).
    if call.require_gateway().is_err() && !call.has_login_token() {
        return Some(wire::ClientLocation { needs_login: true, ..wire::ClientLocation::default() });
    }
    let peer = call.peer_address().parse::<SocketAddr>().ok().map(|peer| peer.ip().to_canonical());
    let address = peer.filter(|ip| !ip.is_loopback()).map(|ip| ip.to_string()).unwrap_or_default();
    Some(locations.lock().locate(Clues { setting: &request.site, address: &address, host: &request.host }))
}
