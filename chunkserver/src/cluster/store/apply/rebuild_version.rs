//! Records a published version whose seal was lost in a rebuild of the group. A refused command changes nothing.

use std::collections::BTreeSet;

use common::ids::{AttemptId, Digest, DiskId, Generation, NodeId, ReplicaId, VersionId};
use common::lifecycle::{Chunk, Replica, Upload, Version};
use common::time::{ClusterTime, WallTime};
use common::units::CHUNK_BYTES_MAX;
use proto::cluster_log::v1 as log;
use raft_server::recovery;
use raft_server::row::{self, NUMBER_MAX, TableRow, amount, sql};
use rusqlite::Connection;

use super::ApplyContext;
use super::adopt_replicas::adopt;
use crate::cluster::store::chunk::{self, ChunkRow, Layout};
use crate::cluster::store::manifest::ManifestRow;
use crate::cluster::store::replica::{self, ReplicaRow, Role};
use crate::cluster::store::upload::{self, UploadRow};
use crate::cluster::store::version::{self, VersionRow};
use crate::cluster::store::{counter, disk, origin, tiering, upgrade};

/// A chunk of the manifest.
struct Entry {
    chunk: ChunkRow,
    /// Whether the chunk has no row yet.
    is_new: bool,
    replicas: Vec<ReplicaRow>,
}

/// Returns whether the version was recorded.
pub(super) fn apply(at: ApplyContext<'_>, command: &log::RebuildVersion) -> rusqlite::Result<bool> {
    let (tables, id, copies) = (at.tables, VersionId::new(command.version), command.copies);
    let numbers = [command.version, command.size, command.modified_wall_millis, command.chunk_bytes];
    let (Ok(digest), 1..) = (Digest::try_from(command.digest.as_ref()), copies) else { return Ok(false) };
    if numbers.iter().any(|number| *number > NUMBER_MAX) || !recovery::is_unconfirmed(tables)? {
        return Ok(false);
    }
    if let Some(known) = version::find(tables, id)? {
        return withdraw_refusal(tables, &known);
    }
    let (mut entries, mut attempts) = (Vec::new(), BTreeSet::new());
    for (index, chunk) in (0..).zip(&command.chunks) {
        match resolve(tables, index, chunk, copies)? {
            Some(entry) if attempts.insert(entry.chunk.attempt) => entries.push(entry),
            _ => return Ok(false),
        }
    }
    let (state, chunk_bytes) = (Upload::Sealed, command.chunk_bytes);
    let number = if let Some(row) = upload::find(tables, id.upload())? {
        counter::UPLOADS_OPEN.add(tables, -i64::from(row.state == Upload::Open))?;
        upload::set_state(tables, row.number, state, None)?;
        row.number
    } else {
        let number = upload::next_number(tables)?;
        UploadRow { number, upload: id.upload(), state, chunk_bytes, heard: at.now, ended: None }.insert(tables)?;
        number
    };
    let row = VersionRow {
        version: id,
        number,
        state: Version::Published,
        size: command.size,
        digest,
        chunk_bytes,
        chunk_count: u32::try_from(entries.len()).unwrap_or(u32::MAX),
        modified: WallTime::from_millis(command.modified_wall_millis),
        refused_code: String::new(),
        refused_message: String::new(),
        marking: false,
        marked_to: 0,
        copies,
        layout: Layout::Copies,
    };
    row.insert(tables)?;
    origin::set(tables, id, &command.origin)?;
    entries.iter().try_for_each(|entry| insert(tables, &row, entry))?;
    for (entry, found) in entries.iter().zip(&command.chunks).filter(|(entry, _)| entry.is_new) {
        tiering::chunks::adopt(tables, &entry.chunk, found.tier_object, found.tier_position.min(NUMBER_MAX))?;
    }
    for copy in command.chunks.iter().flat_map(|chunk| &chunk.replicas) {
        if let Ok(fragment) = AttemptId::try_from(copy.fragment.as_ref()) {
            adopt(at, copy.node_id, &copy.disk_id, ReplicaId::new(fragment, Generation::new(copy.generation)))?;
        }
    }
    Ok(true)
}

/// Rebuilt supernodes refuse an upload whose publication they have lost. Like the rebuild itself, the correction lies
/// outside the lifecycle of a version.
fn withdraw_refusal(tables: &Connection, known: &VersionRow) -> rusqlite::Result<bool> {
    if upgrade::is_below(tables, upgrade::SAFEGUARDS)? || !known.is_refused_but_whole() {
        return Ok(false);
    }
    let statement =
        "UPDATE versions SET state = ?2, marking = 0, refused_code = '', refused_message = '' WHERE version = ?1";
    row::execute(tables, statement, (sql(known.version), sql(Version::Published))).map(|()| true)
}

/// Returns `None` if a manifest may not list the chunk.
fn resolve(tables: &Connection, index: u32, found: &log::RebuiltChunk, copies: u32) -> rusqlite::Result<Option<Entry>> {
    let (Ok(attempt), Ok(digest), ..=CHUNK_BYTES_MAX, ..=NUMBER_MAX) = (
        AttemptId::try_from(found.attempt.as_ref()),
        Digest::try_from(found.digest.as_ref()),
        found.length,
        found.version,
    ) else {
        return Ok(None);
    };
    let mut replicas: Vec<ReplicaRow> = Vec::new();
    if let Some(chunk) = chunk::find(tables, attempt)? {
        let is_same = (chunk.index, chunk.length, chunk.digest) == (index, found.length, digest);
        return Ok((is_same && chunk.state.may_be_named()).then_some(Entry { chunk, is_new: false, replicas }));
    }
    for copy in found.replicas.iter().filter(|copy| copy.node_id.max(copy.generation) <= NUMBER_MAX) {
        if let Ok(id) = DiskId::try_from(copy.disk_id.as_ref())
            && copy.fragment.is_empty()
            && let Some(disk) = disk::find_present(tables, NodeId::new(copy.node_id), id)?
            && replicas.iter().all(|other| other.disk != disk)
        {
            let generation = Generation::new(copy.generation);
            replicas.push(ReplicaRow { attempt, disk, generation, state: Replica::Stored, role: Role::Whole });
        }
    }
    let chunk = ChunkRow {
        attempt,
        version: VersionId::new(found.version),
        index,
        length: found.length,
        digest,
        layout: Layout::Copies,
        copies,
        stored: u32::try_from(replicas.len()).unwrap_or(u32::MAX),
        state: Chunk::Live,
        deadline: ClusterTime::default(),
    };
    let has_fragments = found.replicas.iter().any(|copy| !copy.fragment.is_empty());
    let is_in_tier = tiering::objects::find_stored(tables, found.tier_object)?.is_some();
    Ok((has_fragments || is_in_tier || !replicas.is_empty()).then_some(Entry { chunk, is_new: true, replicas }))
}

fn insert(tables: &Connection, row: &VersionRow, Entry { chunk, is_new, replicas }: &Entry) -> rusqlite::Result<()> {
    let version = row.version;
    ManifestRow { version, index: chunk.index, attempt: chunk.attempt, shared: chunk.version != version }
        .insert(tables)?;
    if !is_new {
        let needs_more = row.copies > chunk.copies && chunk.needs_replicas();
        return if needs_more { chunk::set_copies(tables, chunk, row.copies) } else { Ok(()) };
    }
    chunk.insert(tables)?;
    replica::insert_all(tables, replicas)?;
    let bytes = amount(chunk.length)?;
    replicas.iter().try_for_each(|copy| disk::adjust_counters(tables, copy.disk, 1, bytes))?;
    counter::CHUNKS.add(tables, 1)?;
    counter::CHUNK_BYTES.add(tables, bytes)?;
    counter::SHORT_CHUNKS.add(tables, chunk.is_under_replicated().into())?;
    Ok(())
}
