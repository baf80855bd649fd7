//! Writes chunks to a tier: new chunks, chunks whose record is damaged or not yet encrypted, and chunks that share an
//! object with deleted chunks. The leader reads a chunk in the same way as a client, so the data can come from a
//! replica or from a tier.
//!
//! Invariant (P3): an object is recorded only after each of its records was read back and matched its chunk's digest.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use common::ids::AttemptId;
use common::time::{ClusterTime, Instant};
use futures::{StreamExt, TryStreamExt, stream};
use proto::bulk::receipt::Statement;
use proto::cluster_log::v1::reply::Reply;
use proto::error::RpcError;
use proto::ticket::Principal;
use proto::tier_log::v1::{EndObject, step::Step};
use rusqlite::Connection;
use s3_client::contents::{Label, write_labels};
use s3_client::object::{Header, RECORDS_MAX, RecordWriter};

use super::node::{ChunkDescriptor, retryable_error};
use super::verify::{Condition, Round};
use crate::cluster::api::locations::Locator;
use crate::cluster::store::manifest::{self, PlacedChunk};
use crate::cluster::store::tiering::chunks::{self, Task};
use crate::cluster::store::tiering::objects;
use crate::cluster::store::{chunk, origin};
use crate::peers::reader::{ChunkReader, LocatedChunk, Sources};

/// Chunks of up to this length are packed together into shared objects.
const PACKED_BYTES_MAX: u64 = 1 << 20;
const PACK_BYTES_MAX: u64 = 16 << 20;
/// Limits on one step, so that the worker's other steps are not delayed for long.
const STEP_CHUNKS_MAX: u32 = 4000;
const STEP_BYTES_MAX: u64 = 1 << 30;
const STEP_REPACKS_MAX: u32 = 16;
/// Limit on concurrent reads of the chunks of one object.
const READS_MAX: usize = 16;
/// How long an unreadable chunk is skipped, as a multiple of `tier.period`.
const SKIPPED_PERIODS: u32 = 12;
const SKIPPED_MAX: usize = 100_000;

pub(super) struct Uploads {
    /// The scan of the waiting chunks continues after this chunk.
    cursor: AttemptId,
    /// The chunks that could not be read, with the time of the failure.
    skipped: BTreeMap<AttemptId, Instant>,
}

impl Uploads {
    pub(super) const fn new() -> Self {
        Self { cursor: AttemptId::MIN, skipped: BTreeMap::new() }
    }

    /// Uploads the next chunks. Returns whether more are waiting.
    pub(super) async fn step(&mut self, round: &Round<'_>) -> Result<bool, RpcError> {
        let (cluster, id, after) = (round.cluster(), round.tier.definition.id, self.cursor);
        if round.tier.definition.removing || round.is_read_only {
            return Ok(false);
        }
        let (config, now) = (&cluster.config.tier, cluster.clock.now());
        self.skipped.retain(|_, failed| now.since(*failed) < SKIPPED_PERIODS * config.period.get());
        let shrunk_by = cluster.group.now().as_millis().checked_sub(config.repack_after.as_millis());
        let (shrunk_by, encrypts) = (shrunk_by.map(ClusterTime::from_millis), cluster.encrypts_tiers());
        let undescribed = round.leadership.tiers.lock().rewrites_of(id);
        let query = move |tables: &Connection| {
            let mut rewritten = objects_to_rewrite(tables, id, shrunk_by, encrypts)?;
            rewritten.extend(undescribed.into_iter().take(STEP_REPACKS_MAX as usize));
            select(tables, id, after, &rewritten)
        };
        let Selection { mut chunks, next, has_more_repacks } = cluster.scan_local(query).await?;
        chunks.retain(|described| !self.skipped.contains_key(&described.chunk.attempt));
        let selected = chunks.len();
        let uploads = stream::iter(pack(chunks)).map(|chunks| Box::pin(upload(round, chunks)));
        let unreadable: Vec<AttemptId> = uploads.buffer_unordered(round.transfers_max()).try_concat().await?;
        let has_progressed = unreadable.len() < selected;
        let room = SKIPPED_MAX.saturating_sub(self.skipped.len());
        self.skipped.extend(unreadable.into_iter().take(room).map(|attempt| (attempt, now)));
        self.cursor = next.unwrap_or(AttemptId::MIN);
        Ok(next.is_some() || has_more_repacks && has_progressed)
    }
}

struct Selection {
    chunks: Vec<ChunkDescriptor>,
    /// Where the scan of the waiting chunks continues; `None` if the scan is complete.
    next: Option<AttemptId>,
    has_more_repacks: bool,
}

/// Returns the objects that already had unused records at the time `shrunk_by`. If `encrypts` is set, also returns the
/// unencrypted objects.
fn objects_to_rewrite(
    tables: &Connection,
    tier: u64,
    shrunk_by: Option<ClusterTime>,
    encrypts: bool,
) -> rusqlite::Result<BTreeSet<u64>> {
    let shrunk =
        shrunk_by.map_or(Ok(Vec::new()), |time| objects::with_garbage_since(tables, tier, time, STEP_REPACKS_MAX))?;
    let unencrypted = if encrypts { objects::unencrypted(tables, tier, STEP_REPACKS_MAX)? } else { Vec::new() };
    Ok(shrunk.into_iter().chain(unencrypted).collect())
}

/// Selects the waiting chunks after `after`, and the chunks of the objects in `rewritten`.
fn select(tables: &Connection, tier: u64, after: AttemptId, rewritten: &BTreeSet<u64>) -> rusqlite::Result<Selection> {
    let (mut rows, mut bytes) = (chunks::with_task(tables, (Task::Upload, tier), after, STEP_CHUNKS_MAX)?, 0);
    rows.retain(|row| {
        bytes += row.length;
        bytes <= STEP_BYTES_MAX
    });
    let is_cut = bytes > STEP_BYTES_MAX || rows.len() == STEP_CHUNKS_MAX as usize;
    let next = rows.last().filter(|_| is_cut).map(|row| row.attempt);
    for object in rewritten {
        let staying = chunks::in_object(tables, *object)?.into_iter();
        rows.extend(staying.filter(|row| row.wanted == tier && row.task != Task::Upload));
    }
    let chunks = rows.iter().filter_map(|row| ChunkDescriptor::find(tables, row.attempt).transpose());
    let has_more_repacks = rewritten.len() >= STEP_REPACKS_MAX as usize;
    Ok(Selection { chunks: chunks.collect::<rusqlite::Result<_>>()?, next, has_more_repacks })
}

/// Groups chunks into objects.
fn pack(chunks: Vec<ChunkDescriptor>) -> Vec<Vec<ChunkDescriptor>> {
    let (small, large): (Vec<_>, Vec<_>) = chunks.into_iter().partition(|it| it.chunk.length <= PACKED_BYTES_MAX);
    let (mut packs, mut bytes) = (Vec::<Vec<ChunkDescriptor>>::new(), 0);
    for described in small {
        bytes += described.chunk.length;
        match packs.last_mut().filter(|pack| pack.len() < RECORDS_MAX && bytes <= PACK_BYTES_MAX) {
            Some(pack) => pack.push(described),
            None => {
                bytes = described.chunk.length;
                packs.push(vec![described]);
            }
        }
    }
    packs.extend(large.into_iter().map(|described| vec![described]));
    packs
}

/// Writes one object. Returns the chunks that were left out of the object because they could not be read.
async fn upload(round: &Round<'_>, chunks: Vec<ChunkDescriptor>) -> Result<Vec<AttemptId>, RpcError> {
    let (tier, encrypted) = (&round.tier, round.cluster().encrypts_tiers());
    let read =
        |described: ChunkDescriptor| async move { (described, Box::pin(encode(round, described, encrypted)).await) };
    let mut records = stream::iter(chunks).map(read).buffered(READS_MAX);
    let (mut included, mut parts, mut unreadable) = (Vec::new(), Vec::new(), Vec::new());
    let mut labels = Vec::new();
    while let Some((described, record)) = records.next().await {
        match record {
            Ok((record, label)) => {
                labels.push(label);
                included.push(described);
                parts.extend(record);
            }
            Err(error) => {
                tracing::warn!(attempt = %described.chunk.attempt, %error, "cannot read a chunk for its tier");
                unreadable.push(described.chunk.attempt);
            }
        }
    }
    if included.is_empty() {
        return Ok(unreadable);
    }
    let header = Header::new(encrypted, &Vec::from_iter(included.iter().map(|it| (it.chunk.attempt, it.chunk.length))));
    parts.insert(0, header.encode());
    parts.extend(write_labels(&labels, tier.key(encrypted)));
    let bytes = parts.iter().map(|part| part.len() as u64).sum();
    // A tier that is being removed or is read-only accepts no object.
    let Reply::Object(number @ 1..) = round.commit(Step::BeginObject(tier.definition.id)).await? else {
        return Ok(unreadable);
    };
    common::fail::point("tier.begun");
    tier.buckets.primary.put(&tier.object_name(number), parts).await?;
    common::fail::point("tier.uploaded");
    let expected = Vec::from_iter(included.into_iter().zip(header.records.iter().map(|record| record.position)));
    let (condition, verified) = Box::pin(round.read_back(&tier.buckets.primary, number, encrypted, &expected)).await?;
    if condition != Condition::Intact || !round.is_described(&tier.buckets.primary, number, bytes).await? {
        return Err(retryable_error(format!(
            "object {} does not read back as it was written",
            tier.object_name(number)
        )));
    }
    common::fail::point("tier.verified");
    let end = EndObject { tier_id: tier.definition.id, bytes, encrypted, verified: Some(verified) };
    round.commit(Step::EndObject(end)).await?;
    common::fail::point("tier.recorded");
    round.expect_in_replica(number);
    round.cluster().metrics.tier_written_bytes.inc_by(bytes);
    Ok(unreadable)
}

/// Reads a chunk, and returns its record and its label.
async fn encode(
    round: &Round<'_>,
    described: ChunkDescriptor,
    is_encrypted: bool,
) -> Result<(Vec<Bytes>, Label), RpcError> {
    let sources = OwnCluster { round, described, is_tried: false };
    let (mut reader, mut frame) = (ChunkReader::new(sources, 0..described.chunk.length, None), Vec::new());
    let mut writer = RecordWriter::new(described.chunk.attempt, round.tier.key(is_encrypted));
    let mut hasher = described.hasher();
    loop {
        reader.read_frame(&mut frame).await?;
        if frame.is_empty() {
            break;
        }
        hasher.update(&frame);
        writer.push(&frame);
    }
    // Without this check, one bad chunk would make its whole object fail verification, and the tier would be blamed for
    // the damage.
    let Statement { attempt, version, index, digest, .. } = described.chunk;
    if hasher.finish() != digest {
        return Err(retryable_error("it has a wrong digest"));
    }
    let file_digest = (index == 0).then(|| hasher.finish_single());
    let path = round.cluster().read_local(move |tables| upload_path(tables, attempt)).await?;
    Ok((writer.finish(), Label { attempt, version, index, digest, file_digest, path }))
}

/// The path of a file that holds the chunk; empty if it is unknown.
fn upload_path(tables: &Connection, attempt: AttemptId) -> rusqlite::Result<String> {
    let Some(row) = chunk::find(tables, attempt)? else { return Ok(String::new()) };
    origin::path_of(tables, manifest::newest_holder(tables, &row)?)
}

/// Locates a chunk in this cluster.
struct OwnCluster<'a> {
    round: &'a Round<'a>,
    described: ChunkDescriptor,
    /// Whether the chunk's location has been looked up since data was last received.
    is_tried: bool,
}

impl Sources for OwnCluster<'_> {
    async fn next(&mut self) -> Option<Result<LocatedChunk, RpcError>> {
        if std::mem::replace(&mut self.is_tried, true) {
            return None;
        }
        let (cluster, chunk) = (self.round.cluster(), self.described.chunk);
        let query = move |tables: &Connection| {
            chunk::find(tables, chunk.attempt)?.map(|row| PlacedChunk::load(tables, row)).transpose()
        };
        let locate = async {
            let placed = cluster.read_local(query).await?.ok_or_else(|| retryable_error("it was deleted"))?;
            let location = Locator::new(cluster, Principal::NOBODY).await?.locate_placed(&chunk, &placed, false);
            Ok((self.round.tiering.peers.get_or_add(cluster.cluster_id(), &cluster.config.cluster)?, location))
        };
        Some(locate.await)
    }

    async fn received(&mut self, _: u64) {
        self.is_tried = false;
    }
}
