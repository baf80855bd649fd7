//! `GetManifest`: a version's chunks and where to read each of them. Any member that has applied the version answers.
//!
//! Invariant (P3, P9): returns only pages of the version that the ticket names. Grants are made with the current key
//! and expire by cluster time. At worst, a lagging member lists replicas that no longer exist, and the reader detects
//! that.

use std::sync::Arc;

use common::error::Kind;
use common::ids::VersionId;
use common::lifecycle::Version;
use proto::bulk::receipt::Statement;
use proto::error::{ErrorCode, RpcError};
use proto::files::v1 as wire;
use proto::ticket::{Body, Purpose};

use super::locations::Locator;
use super::manifest_cache::{PAGE_CHUNKS, Page};
use crate::cluster::Cluster;
use crate::cluster::store::{manifest, version};

pub(super) async fn get_manifest(
    cluster: Arc<Cluster>,
    request: wire::GetManifestRequest,
    ticket: Body,
) -> Result<wire::GetManifestReply, RpcError> {
    let place_revision = match &ticket.purpose {
        Some(Purpose::Read(read)) if read.place.as_ref().is_none_or(|place| place.includes(cluster.cluster_id())) => {
            read.place_revision
        }
        _ => 0,
    };
    let load_key = cluster.load_key_for_grants(&ticket);
    let (version, reader) = cluster.read_ticket(ticket, request.version)?;
    let mut locator = Locator::new(&cluster, reader).await?;
    locator.place_revision = place_revision;
    locator.load_key = load_key;
    let limit = match request.limit {
        None => PAGE_CHUNKS,
        Some(0) => {
            let message = "the limit for a manifest page must be at least 1 chunk";
            return Err(RpcError::new(Kind::Invalid, ErrorCode::Limit, message));
        }
        Some(limit) => limit.min(PAGE_CHUNKS),
    };
    let mut at = request.first_index;
    let mut page = load_page(&cluster, version, at / PAGE_CHUNKS).await?;
    let end = at.saturating_add(limit).min(page.version.chunk_count);
    let mut chunks = Vec::with_capacity(end.saturating_sub(at) as usize);
    while at < end {
        if at.is_multiple_of(PAGE_CHUNKS) && !chunks.is_empty() {
            page = load_page(&cluster, version, at / PAGE_CHUNKS).await?;
        }
        let Some(placed) = page.chunks.get((at % PAGE_CHUNKS) as usize) else {
            let message = format!("the manifest of version {version} has no chunk {at}");
            return Err(RpcError::new(Kind::Corrupt, ErrorCode::ManifestHole, message));
        };
        let chunk = &placed.chunk;
        let stored = Statement {
            upload: page.version.number,
            version: chunk.version,
            index: at,
            attempt: chunk.attempt,
            length: chunk.length,
            digest: chunk.digest,
        };
        chunks.push(locator.locate_placed(&stored, placed, request.with_fragments));
        at += 1;
    }
    let row = &page.version;
    Ok(wire::GetManifestReply {
        version: request.version,
        size: row.size,
        digest: row.digest.bytes().to_vec().into(),
        chunk_bytes: row.chunk_bytes,
        chunk_count: row.chunk_count,
        chunks,
        shares_chunks: true,
        cluster_id: cluster.cluster_id().bytes().to_vec().into(),
    })
}

/// Returns page `number` of the manifest. Tries the cache first, then the locally applied state. If this member does
/// not know the version, it uses a linearizable read.
async fn load_page(cluster: &Cluster, version: VersionId, number: u32) -> Result<Arc<Page>, RpcError> {
    let now = cluster.clock.now();
    if let Some(page) = cluster.manifests.get_fresh(version, number, now) {
        return Ok(page);
    }
    let known = cluster.manifests.get_allowing_stale(version, number).map(|page| page.chunks.clone());
    let load = move |connection: &rusqlite::Connection| {
        let Some(version) = version::find(connection, version)? else {
            return Ok(None);
        };
        let chunks = match known {
            Some(chunks) => chunks.iter().map(|placed| placed.refreshed(connection)).collect::<Result<_, _>>()?,
            None => {
                let first = number.saturating_mul(PAGE_CHUNKS);
                manifest::placed_chunks(connection, version.version, first, PAGE_CHUNKS)?
            }
        };
        Ok(Some((version, chunks)))
    };
    let found = match cluster.read_local(load.clone()).await? {
        Some(found) => Some(found),
        None => cluster.read(load).await?,
    };
    let readable = found.filter(|(row, _)| match row.state {
        // A read ticket proves that the names group has published the version, even if this cluster has not recorded
        // the publication yet.
        Version::Sealed | Version::Published | Version::Trashed => true,
        Version::Refused | Version::Released | Version::Gone => false,
    });
    let Some((row, chunks)) = readable else {
        cluster.manifests.remove(version, number);
        let message = format!("version {version} is not stored in this cluster");
        return Err(RpcError::new(Kind::NotFound, ErrorCode::VersionUnknown, message).hint("resolve the path again"));
    };
    let page = Arc::new(Page { version: row, chunks, as_of: now });
    cluster.manifests.insert(version, number, Arc::clone(&page));
    Ok(page)
}
