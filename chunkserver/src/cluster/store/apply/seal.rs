//! Atomically turns an open upload into a sealed version with its manifest. A refused seal changes nothing.
//!
//! Invariant (P1, P3): a manifest never names a doomed chunk. A seal records replicas only on disks that the log lists
//! as present, and never on a drained disk or node. The leader verifies the receipts before it proposes the seal.
//! Conditions that may have changed since then are checked again here.

use std::collections::{BTreeMap, BTreeSet};

use common::ids::{AttemptId, ClusterUploadSeq, Digest, DiskId, Generation, NodeId, UploadId, VersionId};
use common::lifecycle::{Chunk, Replica, Upload, UploadEvent, Version};
use common::time::{ClusterTime, WallTime};
use proto::cluster_log::v1 as log;
use proto::cluster_log::v1::sealed_reply::Result as Sealed;
use raft_server::row::{TableRow, amount};
use rusqlite::Connection;

use super::ApplyContext;
use crate::cluster::store::chunk::{self, ChunkRow, Layout};
use crate::cluster::store::manifest::ManifestRow;
use crate::cluster::store::replica::{self, ReplicaRow, Role};
use crate::cluster::store::upload::{self, UploadRow};
use crate::cluster::store::version::{self, VersionRow};
use crate::cluster::store::{counter, disk, node};

/// A field has a wrong length or value: a bug of the proposer.
struct Malformed;

struct ManifestEntry {
    attempt: AttemptId,
    length: u64,
    digest: Digest,
    disks: Vec<i64>,
    /// The chunk's row, if it was written for another version.
    shared: Option<ChunkRow>,
}

pub(super) fn apply(at: ApplyContext<'_>, command: &log::Seal) -> rusqlite::Result<log::SealedReply> {
    let reply = |result: Sealed, need| Ok(log::SealedReply { result: result.into(), need });
    let (row, is_new) = match sealed_upload_row(at, command)? {
        Ok(found) => found,
        Err(result) => return reply(result, Vec::new()),
    };
    let (Ok(digest), 1..) = (Digest::try_from(command.digest.as_ref()), command.copies) else {
        return reply(Sealed::Malformed, Vec::new());
    };
    let mut disks = BTreeMap::new();
    let mut named = Vec::with_capacity(command.chunks.len());
    let mut need = Vec::new();
    let mut attempts = BTreeSet::new();
    for (index, chunk) in (0_u32..).zip(&command.chunks) {
        match resolve_entry(at.tables, &mut disks, chunk)? {
            Ok(Some(one)) if attempts.insert(one.attempt) => named.push(one),
            // An attempt may appear only once: inserting its row twice would fail, and so stop every member.
            Ok(Some(_)) | Err(Malformed) => return reply(Sealed::Malformed, Vec::new()),
            Ok(None) => need.push(index),
        }
    }
    if !need.is_empty() {
        return reply(Sealed::NeedChunks, need);
    }
    if is_new {
        row.insert(at.tables)?;
    } else {
        upload::set_state(at.tables, row.number, row.state, None)?;
        counter::UPLOADS_OPEN.add(at.tables, -1)?;
    }
    let version = VersionRow {
        version: row.upload.version(),
        number: row.number,
        state: Version::Sealed,
        size: command.size,
        digest,
        chunk_bytes: row.chunk_bytes,
        chunk_count: u32::try_from(named.len()).unwrap_or(u32::MAX),
        modified: WallTime::from_millis(command.modified_wall_millis),
        refused_code: String::new(),
        refused_message: String::new(),
        marking: false,
        marked_to: 0,
        copies: command.copies,
        layout: Layout::Copies,
    };
    version.insert(at.tables)?;
    insert_chunks(at.tables, version.version, command.copies, &named)?;
    reply(Sealed::Now, Vec::new())
}

/// Returns the upload's row in its sealed state, and whether the row is new.
fn sealed_upload_row(at: ApplyContext<'_>, command: &log::Seal) -> rusqlite::Result<Result<(UploadRow, bool), Sealed>> {
    let (upload, number) = (UploadId::new(command.upload_id), ClusterUploadSeq::new(command.upload_number));
    let state = UploadEvent::Seal.target();
    let Some(row) = upload::find(at.tables, upload)? else {
        let may_begin = upload > upload::highest_forgotten_id(at.tables)? && upload::is_reserved(at.tables, number)?;
        return Ok(match command.chunk_bytes {
            Some(chunk_bytes) if may_begin => {
                Ok((UploadRow { number, upload, state, chunk_bytes, heard: at.now, ended: None }, true))
            }
            Some(_) | None => Err(Sealed::Unknown),
        });
    };
    Ok(match row.state {
        Upload::Open if row.number == number => Ok((UploadRow { state, ..row }, false)),
        Upload::Open => Err(Sealed::Unknown),
        Upload::Sealed => {
            let version = version::find(at.tables, upload.version())?;
            let is_same = version.is_none_or(|row| row.matches_content(command.size, &command.digest));
            Err(if is_same { Sealed::Before } else { Sealed::Otherwise })
        }
        Upload::Abandoned => Err(Sealed::Abandoned),
    })
}

/// Returns the manifest entry for `chunk`, or `None` if a manifest may not reference the chunk.
fn resolve_entry(
    tables: &Connection,
    disks: &mut BTreeMap<(NodeId, DiskId), Option<i64>>,
    chunk: &log::SealedChunk,
) -> rusqlite::Result<Result<Option<ManifestEntry>, Malformed>> {
    let (Ok(attempt), Ok(digest)) =
        (AttemptId::try_from(chunk.attempt.as_ref()), Digest::try_from(chunk.digest.as_ref()))
    else {
        return Ok(Err(Malformed));
    };
    let mut one = ManifestEntry { attempt, length: chunk.length, digest, disks: Vec::new(), shared: None };
    if let Some(known) = chunk::find(tables, attempt)? {
        let same = known.length == chunk.length && known.digest == digest;
        one.shared = Some(known);
        return Ok(Ok((same && known.state.may_be_named()).then_some(one)));
    }
    for copy in &chunk.copies {
        let Ok(disk_id) = DiskId::try_from(copy.disk_id.as_ref()) else {
            return Ok(Err(Malformed));
        };
        let key = (NodeId::new(copy.node_id), disk_id);
        let disk = match disks.get(&key) {
            Some(known) => *known,
            None => {
                let may_gain = node::find(tables, key.0)?.is_some_and(|node| node.state.may_gain_copies());
                let found = if may_gain { disk::find_undrained(tables, key.0, key.1)? } else { None };
                disks.insert(key, found);
                found
            }
        };
        match disk {
            Some(disk) if !one.disks.contains(&disk) => one.disks.push(disk),
            Some(_) => {}
            None => return Ok(Ok(None)),
        }
    }
    Ok(Ok((!one.disks.is_empty()).then_some(one)))
}

fn insert_chunks(
    tables: &Connection,
    version: VersionId,
    copies: u32,
    named: &[ManifestEntry],
) -> rusqlite::Result<()> {
    let mut per_disk: BTreeMap<i64, (i64, i64)> = BTreeMap::new();
    let mut replicas = Vec::new();
    let (mut count, mut bytes, mut short) = (0, 0_u64, 0);
    for (index, one) in (0_u32..).zip(named) {
        let attempt = one.attempt;
        ManifestRow { version, index, attempt, shared: one.shared.is_some() }.insert(tables)?;
        if let Some(known) = one.shared {
            if copies > known.copies && known.needs_replicas() {
                chunk::set_copies(tables, &known, copies)?;
            }
            continue;
        }
        let chunk = ChunkRow {
            attempt,
            version,
            index,
            length: one.length,
            digest: one.digest,
            layout: Layout::Copies,
            copies,
            stored: u32::try_from(one.disks.len()).unwrap_or(u32::MAX),
            state: Chunk::Live,
            deadline: ClusterTime::default(),
        };
        chunk.insert(tables)?;
        for disk in one.disks.iter().copied() {
            let (generation, state) = (Generation::FIRST, Replica::Stored);
            replicas.push(ReplicaRow { attempt, disk, generation, state, role: Role::Whole });
            let on_disk = per_disk.entry(disk).or_default();
            *on_disk = (on_disk.0 + 1, on_disk.1.saturating_add(amount(one.length)?));
        }
        count += 1;
        bytes = bytes.saturating_add(one.length);
        short += i64::from(chunk.is_under_replicated());
    }
    replica::insert_all(tables, &replicas)?;
    for (disk, (count, bytes)) in per_disk {
        disk::adjust_counters(tables, disk, count, bytes)?;
    }
    counter::CHUNKS.add(tables, count)?;
    counter::CHUNK_BYTES.add(tables, amount(bytes)?)?;
    counter::SHORT_CHUNKS.add(tables, short)?;
    Ok(())
}
