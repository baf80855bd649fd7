//! Sends a chunk, or a range of it, to a client or node that presents a grant.
//!
//! **Invariants.** Only blocks that match their checksums leave this node (P3): the store verifies them and marks a
//! damaged record as suspect. Nothing is sent after the grant has expired. The drop of a replica is delayed by at least
//! the maximum lifetime of a user grant, so a read never loses bytes that it still needs (P7). Nothing is sent after
//! the grant's login has ended either (P9). Memory for each part is reserved before the part is read, and is held until
//! the part is sent. Users take turns to reserve memory. Read-ahead is limited to the few responses queued on a
//! connection. A reader below the minimum rate loses its slot (P10). These invariants also hold for a get from the read
//! cache, with the reader's ticket in place of a grant.

mod by_ticket;
pub(crate) mod cached;
mod checksums;
pub(crate) mod heat;
pub(crate) mod hot_cache;

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use chunkstore::reader::{BLOCKS_PER_PART_MAX, Part, Reader};
use common::error::Kind;
use common::ids::{AttemptId, NodeId};
use common::units::BLOCK_BYTES;
use proto::bulk::frame::RequestNumber;
use proto::bulk::grant::{Grant, Operation};
use proto::bulk::message::{Failure, GetEnd, GetRequest};
use proto::load::LoadKey;
use proto::overlay::v1::CacheRead;
use proto::ticket::Principal;
use proto::trace::TraceParent;
use proto::trace_span;
use tracing::Span;

use crate::data_plane::server::{BlocksOfGet, DataPlane, Peer, Response, ResponseWriter, failure};
use cached::CachedChunk;
use checksums::StoredChecksums;

const PART_BYTES_MAX: u64 = BLOCKS_PER_PART_MAX as u64 * BLOCK_BYTES as u64;

pub(crate) struct AdmittedGet {
    source: Source,
    attempt: AttemptId,
    range: Range<u64>,
    trace: Option<TraceParent>,
}

enum Source {
    Store(StoredGet),
    Cache(Box<dyn CachedChunk>, Permission),
}

/// The right to a get from the read cache. It is checked again before each part is sent.
enum Permission {
    /// For tiers, fragments and checksums.
    Grant(Grant),
    /// For the chunks of other clusters.
    Ticket { ticket: Bytes, principal: Principal, load_key: LoadKey },
}

impl Permission {
    const fn principal(&self) -> Principal {
        match self {
            Self::Grant(Grant { principal, .. }) | Self::Ticket { principal, .. } => *principal,
        }
    }

    fn load_key(&self) -> LoadKey {
        match self {
            Self::Grant(grant) => grant.charged_key(),
            Self::Ticket { load_key, .. } => *load_key,
        }
    }
}

struct StoredGet {
    grant: Grant,
    offset: u64,
    end: u64,
    /// Whether `grant` was derived from a ticket.
    is_by_ticket: bool,
}

pub(crate) fn admit(plane: &DataPlane, peer: Peer, get: &GetRequest) -> Result<AdmittedGet, Failure> {
    let range = get.offset..get.offset.saturating_add(get.length);
    let source = match CacheRead::from_grant(&get.grant).map(|read| (read, plane.read_cache())) {
        Some((read, _)) if !read.replica_ticket.is_empty() => {
            let grant = by_ticket::to_grant(plane, &read.replica_ticket, get.attempt);
            let grant = grant
                .filter(|grant| range == (0..grant.length_max))
                .ok_or_else(|| failure::not_permitted(plane.me()))?;
            Source::Store(StoredGet { grant, offset: 0, end: range.end, is_by_ticket: true })
        }
        Some((read, Some(_))) if !read.checksums_grant.is_empty() => {
            let grant = admit_stored(plane, peer, &read.checksums_grant, get, range.end)?.grant;
            if range != (0..BLOCK_BYTES as u64) {
                return Err(failure::not_permitted(plane.me()));
            }
            Source::Cache(Box::new(StoredChecksums { plane: plane.clone(), grant }), Permission::Grant(grant))
        }
        Some((read, Some((clusters, _)))) if read.tier_grant.is_empty() => {
            let body = plane.verify_ticket(&read.ticket)?;
            let permission = Permission::Ticket {
                ticket: read.ticket.clone(),
                principal: body.principal(),
                load_key: body.charged_key(),
            };
            Source::Cache(clusters.open(read, body, get.attempt)?, permission)
        }
        Some((read, Some((_, tiers)))) => {
            let grant = admit_stored(plane, peer, &read.tier_grant, get, range.end)?.grant;
            let chunk = if read.decode { plane.decode(grant)? } else { tiers.open_granted(grant, read.place_revision) };
            Source::Cache(chunk, Permission::Grant(grant))
        }
        Some((_, None)) | None => Source::Store(admit_stored(plane, peer, &get.grant, get, range.end)?),
    };
    Ok(AdmittedGet { source, attempt: get.attempt, range, trace: plane.child_trace(get.trace) })
}

fn admit_stored(
    plane: &DataPlane,
    peer: Peer,
    sealed: &[u8],
    get: &GetRequest,
    end: u64,
) -> Result<StoredGet, Failure> {
    let me = plane.me();
    let grant = plane.open_grant(sealed)?;
    let permitted = grant.attempt == get.attempt && may_read(grant.operation, peer);
    if !permitted {
        return Err(failure::not_permitted(me));
    }
    if end > grant.length_max {
        return Err(failure::malformed(me, "the requested range extends beyond the end of the chunk"));
    }
    Ok(StoredGet { grant, offset: get.offset, end, is_by_ticket: false })
}

fn may_read(operation: Operation, peer: Peer) -> bool {
    match operation {
        Operation::Read => true,
        Operation::Copy { peer: fetching } => peer == Peer::Node(fetching),
        Operation::WritePrimary { .. } | Operation::WriteDelegate { .. } => false,
    }
}

impl AdmittedGet {
    /// The principal for whom the get runs.
    pub(crate) fn principal(&self) -> Principal {
        match &self.source {
            Source::Store(get) => get.grant.principal,
            Source::Cache(_, permission) => permission.principal(),
        }
    }

    pub(crate) fn load_key(&self) -> LoadKey {
        match &self.source {
            Source::Store(get) => get.grant.charged_key(),
            Source::Cache(_, permission) => permission.load_key(),
        }
    }

    /// Returns the tracing span of this get.
    pub(crate) fn span(&self) -> Span {
        let in_trace = |trace: TraceParent| trace_span!(DEBUG, "get", trace, attempt = %self.attempt);
        self.trace.map_or_else(Span::none, in_trace)
    }

    /// Sends the blocks, then the result. May be dropped at any point.
    pub(crate) async fn run(self, plane: &DataPlane, request: RequestNumber, answers: &ResponseWriter) {
        let sent = match self.source {
            Source::Store(get) => get.send(plane, request, answers).await,
            Source::Cache(chunk, right) => send_cached(chunk, right, self.range, plane, request, answers).await,
        };
        match sent {
            Ok(None) => {}
            Ok(Some(end)) => {
                plane.counters().gets.inc();
                tracing::debug!("chunk sent");
                answers.send(request, Response::GetEnd(end)).await;
            }
            Err(failure) => {
                let (attempt, code) = (self.attempt, failure.code.as_str());
                tracing::debug!(%attempt, code, "a get failed: {}", failure.message);
                plane.counters().count_failure(failure.kind);
                answers.send(request, Response::Failed(failure)).await;
            }
        }
    }
}

/// Sends a part. The reader must accept it within the time `left`. Returns false if the connection is closed.
async fn send_part(
    plane: &DataPlane,
    request: RequestNumber,
    answers: &ResponseWriter,
    blocks: BlocksOfGet,
    left: Duration,
) -> Result<bool, Failure> {
    let is_open = plane.clock().timeout(left, answers.send(request, Response::Blocks(blocks))).await;
    is_open.ok_or_else(|| failure::too_slow(plane.me(), "the reader receives the chunk too slowly"))
}

/// Returns `None` if the connection is closed. Time spent waiting for the chunk's origin is excluded when the reader's
/// minimum rate is checked.
async fn send_cached(
    mut chunk: Box<dyn CachedChunk>,
    permission: Permission,
    range: Range<u64>,
    plane: &DataPlane,
    request: RequestNumber,
    answers: &ResponseWriter,
) -> Result<Option<GetEnd>, Failure> {
    let principal = permission.principal().user;
    let _miss = match chunk.remote() {
        Some(remote) => Some(plane.admit_miss(remote, principal, answers.request_progress()).await?),
        None => None,
    };
    let _turn = plane.admit_get(principal, answers.request_progress()).await?;
    let start = range.start / BLOCK_BYTES as u64 * BLOCK_BYTES as u64;
    let (mut at, mut sending) = (start, Duration::ZERO);
    loop {
        let bytes = (range.end - at).min(PART_BYTES_MAX).next_multiple_of(BLOCK_BYTES as u64);
        let memory = plane.admit_read(principal, bytes, answers.request_progress()).await?;
        // PROGRESS frames tell the reader that this node is alive while it waits.
        let waiting = answers.request_progress().mark_queued();
        let (part, chunk_length) = chunk.next(at..range.end).await?;
        drop(waiting);
        match &permission {
            Permission::Grant(grant) => plane.check_grant(grant)?,
            Permission::Ticket { ticket, .. } => plane.verify_ticket(ticket).map(drop)?,
        }
        at += part.bytes.len() as u64;
        let (begun, left) =
            (plane.clock().now(), plane.settings().transfer_timeout(at - start).saturating_sub(sending));
        let blocks = BlocksOfGet { part, principal, load_key: permission.load_key(), memory };
        if !send_part(plane, request, answers, blocks, left).await? {
            return Ok(None);
        }
        if at >= range.end {
            return Ok(Some(GetEnd { chunk_length }));
        }
        sending += plane.clock().now().since(begun);
    }
}

impl StoredGet {
    /// Returns `None` if the connection is closed.
    async fn send(
        &self,
        plane: &DataPlane,
        request: RequestNumber,
        answers: &ResponseWriter,
    ) -> Result<Option<GetEnd>, Failure> {
        let me: NodeId = plane.me();
        let failed = |error: chunkstore::error::Error| failure::from_store_error(me, &error);
        let principal = self.grant.principal.user;
        let _turn = plane.admit_get(principal, answers.request_progress()).await?;
        let begun = plane.clock().now();
        // The store reads whole blocks.
        let start = self.offset / BLOCK_BYTES as u64 * BLOCK_BYTES as u64;
        let end = self.end.next_multiple_of(BLOCK_BYTES as u64);
        let reserve = |bytes: u64| plane.admit_read(principal, bytes.min(PART_BYTES_MAX), answers.request_progress());
        // Opening a small record reads its only part.
        let mut reserved = Some(reserve(end.min(self.grant.length_max) - start).await?);
        let mut reader = self.open(plane).await.map_err(failed)?;
        let mut upload = self.grant.upload;
        if self.is_by_ticket {
            by_ticket::check_record(plane, &self.grant, &reader.stored())?;
            upload = reader.stored().upload;
        }
        let mut sent = 0;
        let mut has_asked_peers = false;
        let is_copy = self.is_copy();
        let is_hot = plane.heat().is_hot(self.attempt());
        let end = end.min(reader.stored().length);
        while start + sent < end {
            let memory = match reserved.take() {
                Some(memory) => memory,
                None => reserve(end - start - sent).await?,
            };
            let next = match is_copy {
                true => plane.copy_pace().read_step(plane.clock(), reader.next()).await,
                false if is_hot => self.next_hot_part(plane, &mut reader).await,
                false => reader.next().await,
            };
            if next.as_ref().is_err_and(|error| error.kind() == Kind::Corrupt)
                && reader.lacks_checksums()
                && !has_asked_peers
            {
                drop(memory);
                let _waiting = answers.request_progress().mark_queued();
                reader.add_checksums(plane.fetch_checksums(self.attempt()).await);
                has_asked_peers = true;
                continue;
            }
            let Some(part) = next.map_err(failed)? else { break };
            plane.check_grant(&self.grant)?;
            // Counts this part as well, although the reader has not received it yet.
            sent += part.bytes.len() as u64;
            if !is_copy {
                plane.copy_pace().record_user_block(plane.clock().now());
            }
            let allowed = plane.settings().transfer_timeout(sent);
            let left = allowed.saturating_sub(plane.clock().now().since(begun));
            let blocks = BlocksOfGet { part, principal, load_key: self.grant.charged_key(), memory };
            if !send_part(plane, request, answers, blocks, left).await? {
                return Ok(None);
            }
        }
        let chunk_length = reader.stored().length;
        if !is_copy {
            plane.heat().record(upload, self.attempt(), sent, chunk_length);
        }
        Ok(Some(GetEnd { chunk_length }))
    }

    async fn open(&self, plane: &DataPlane) -> Result<Reader, chunkstore::error::Error> {
        let range = self.offset..self.end;
        match self.is_copy() {
            true => plane.store().open_uncached_read(self.attempt(), range).await,
            false => plane.store().open_read(self.attempt(), range).await,
        }
    }

    fn is_copy(&self) -> bool {
        self.grant.principal == Principal::NOBODY
    }

    async fn next_hot_part(
        &self,
        plane: &DataPlane,
        reader: &mut Reader,
    ) -> Result<Option<Part>, chunkstore::error::Error> {
        let (cache, blocks) = (plane.hot_cache(), reader.next_blocks());
        if let Some(part) = cache.get(self.attempt(), blocks.clone()) {
            reader.skip();
            return Ok(Some(part));
        }
        let part = reader.next().await?;
        // A part ends early at a damaged block. Such a part is not cached, because a hit must cover all of `blocks`.
        if let Some(part) = part.as_ref().filter(|part| part.checksums.len() == blocks.len()) {
            cache.insert(self.attempt(), blocks, part);
        }
        Ok(part)
    }

    const fn attempt(&self) -> AttemptId {
        self.grant.attempt
    }
}
