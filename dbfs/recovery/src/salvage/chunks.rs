//! An index of the records in all segments and tiers. It is a temporary database, so memory does not grow with the
//! data (P10).

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use chunkstore::offline::{FoundRecord, SegmentFile};
use cli::output::failure::Failure;
use common::disk::parent;
use common::encryption::Cipher;
use common::ids::{AttemptId, Digest, VersionId};
use common::path::RemotePath;
use consensus::copied::{StateCopy, group_of};
use proto::erasure::{Fragment, Label, chunk_of};
use raft_server::row::{self, FromRow, TableRow, sql};
use rusqlite::{Connection, Params};
use s3_client::object::Record;

use super::names;
use super::report::Report;
use super::sources::{Scratch, Sources};
use super::tier_reader::{TierCopy, TierStore};
use super::tiers::{TieredChunk, Tiers};

raft_server::row! {
    struct RecordRow in records {
        version: VersionId,
        index: u32 = idx,
        attempt: AttemptId,
        /// The index of the segment or, if there is an `object`, of the tier store.
        segment: u32,
        payload_at: u64,
        length: u64,
        digest: Option<Digest>,
        checksums_at: Option<u64>,
        path_hint: String,
        stored_as: AttemptId,
        labelled_bytes: Option<u64>,
        object: Option<u64>,
        encrypted: bool,
    }
}

#[derive(Clone)]
enum Storage {
    Segment(Arc<Path>, Cipher),
    Tier(TierCopy),
}

/// One copy of a chunk, or of one of its fragments.
#[derive(Clone)]
pub(super) struct Replica {
    storage: Storage,
    pub(super) record: FoundRecord,
    /// The chunk's length, if the record is a fragment with an intact label.
    labelled_bytes: Option<u64>,
}

impl Replica {
    /// `None` if the segment is unreadable, or this copy is in a tier.
    pub(super) fn open_segment(&self) -> Option<SegmentFile> {
        match &self.storage {
            Storage::Segment(path, cipher) => SegmentFile::open(path, cipher).ok(),
            Storage::Tier(_) => None,
        }
    }

    pub(super) const fn in_tier(&self) -> Option<&TierCopy> {
        match &self.storage {
            Storage::Segment(..) => None,
            Storage::Tier(copy) => Some(copy),
        }
    }

    pub(super) fn fragment(&self) -> Option<Fragment> {
        Fragment::from_id(self.record.attempt)
    }

    /// The chunk's length, or an upper bound unless [`Replica::states_length`].
    pub(super) fn chunk_bytes(&self) -> u64 {
        let pieces = self.fragment().map_or(1, |fragment| fragment.code.data());
        self.labelled_bytes.unwrap_or(self.record.length * u64::from(pieces))
    }

    pub(super) fn states_length(&self) -> bool {
        self.labelled_bytes.is_some() || (self.fragment().is_none() && self.record.digest.is_some())
    }
}

impl RecordRow {
    /// A fragment is indexed by the attempt and the path of its chunk.
    fn new(segment: u32, record: FoundRecord) -> Self {
        let label = Fragment::from_id(record.attempt).and_then(|_| Label::parse(&record.path_hint));
        Self {
            version: record.version,
            index: record.index,
            attempt: chunk_of(record.attempt),
            segment,
            payload_at: record.payload_at,
            length: record.length,
            digest: record.digest,
            checksums_at: record.checksums_at,
            stored_as: record.attempt,
            labelled_bytes: label.as_ref().map(|label| label.length),
            path_hint: label.map_or(record.path_hint, |label| label.path_hint),
            object: None,
            encrypted: false,
        }
    }

    fn in_tier(store: u32, chunk: TieredChunk, path_hint: String) -> Self {
        let TieredChunk { attempt, version, index, length, digest, object, position: payload_at, encrypted } = chunk;
        let digest = Some(digest);
        let record = FoundRecord { attempt, version, index, payload_at, length, digest, checksums_at: None, path_hint };
        Self { object: Some(object), encrypted, ..Self::new(store, record) }
    }
}

pub(super) struct ChunkIndex {
    tables: Connection,
    segments: Vec<(Arc<Path>, Cipher)>,
    stores: Vec<Arc<TierStore>>,
}

impl ChunkIndex {
    pub(super) fn build(
        sources: &Sources,
        mut tiers: Tiers<'_>,
        scratch: &Scratch,
        report: &Report,
    ) -> Result<Self, Failure> {
        let tables = Connection::open(scratch.new_path()).map_err(failure)?;
        let create = "PRAGMA synchronous = OFF; BEGIN;
            CREATE TABLE kept (version, attempt, PRIMARY KEY (version, attempt)) WITHOUT ROWID;
            CREATE TABLE records (version, idx, attempt, segment, payload_at, length, digest, checksums_at, path_hint,
                stored_as, labelled_bytes, object, encrypted, UNIQUE (object, segment, payload_at) ON CONFLICT IGNORE)";
        tables.execute_batch(create).map_err(failure)?;
        let segments =
            sources.segments.iter().map(|path| (Arc::<Path>::from(path.as_path()), sources.ciphers.for_file(path)));
        let segments: Vec<_> = segments.collect();
        for (segment, (path, cipher)) in (0..).zip(&segments) {
            report.check_interrupt()?;
            report.set_stage(format!("scanning segment {} of {}", segment + 1, segments.len()));
            let records = SegmentFile::open(path, cipher).map(|file| file.scan()).unwrap_or_else(|error| {
                report.console.warn(&format!("cannot read {}: {error}", path.display()));
                Vec::new()
            });
            for record in records {
                RecordRow::new(segment, record).insert(&tables).map_err(failure)?;
            }
        }
        let add_tiered = |store, chunk, path| RecordRow::in_tier(store, chunk, path).insert(&tables).map_err(failure);
        visit_node_states(sources, scratch, report, |state| {
            load_reused_chunks(&tables, state)?;
            tiers.read_tables(state, &add_tiered)
        })?;
        let is_known = |store: u32, object: u64| {
            let query = "SELECT 1 FROM records WHERE object = ?1 AND segment = ?2 LIMIT 1";
            row::one::<bool>(&tables, query, (sql(object), store)).is_ok()
        };
        tiers.read_labels(&is_known, &add_tiered)?;
        let finish = "CREATE INDEX records_by_version ON records (version);
            CREATE INDEX records_by_attempt ON records (attempt);
            CREATE INDEX records_by_path ON records (path_hint, version); COMMIT";
        tables.execute_batch(finish).map_err(failure)?;
        Ok(Self { tables, segments, stores: tiers.stores })
    }

    /// The replicas of all chunks that `version` wrote or reused, the latest write attempt first.
    pub(super) fn replicas(&self, version: VersionId) -> Result<Vec<Replica>, Failure> {
        let query = "SELECT * FROM records
            WHERE version = ?1 OR attempt IN (SELECT attempt FROM kept WHERE version = ?1) ORDER BY attempt DESC";
        self.query(query, [sql(version)])
    }

    /// If `found` covers fewer than `size` bytes, returns candidates for the missing chunks. The candidates come from
    /// earlier uploads to the same path, the latest first. The version may be an update that reused those chunks but
    /// lost its manifest.
    pub(super) fn candidates(
        &self,
        (version, path, size): (VersionId, &RemotePath, u64),
        found: &[Replica],
    ) -> Result<Vec<Replica>, Failure> {
        let lengths: BTreeMap<u32, u64> = found.iter().map(|it| (it.record.index, it.chunk_bytes())).collect();
        if lengths.values().sum::<u64>() >= size {
            return Ok(Vec::new());
        }
        let uploaded_as = found.iter().map(|it| it.record.path_hint.as_str()).find(|hint| !hint.is_empty());
        let query = "SELECT * FROM records
            WHERE version IN (SELECT version FROM records WHERE path_hint = ?1 AND version < ?2)
            ORDER BY version DESC, attempt DESC";
        let mut earlier = self.query(query, (uploaded_as.unwrap_or(path.as_str()), sql(version)))?;
        earlier.retain(|replica| !lengths.contains_key(&replica.record.index));
        Ok(earlier)
    }

    fn query(&self, query: &str, parameters: impl Params) -> Result<Vec<Replica>, Failure> {
        let rows = row::all(&self.tables, query, parameters).map_err(failure)?;
        let replicas = rows.into_iter().filter_map(|row| {
            let RecordRow { version, index, payload_at, length, digest, checksums_at, path_hint, .. } = row;
            let attempt = row.stored_as;
            let record = FoundRecord { attempt, version, index, payload_at, length, digest, checksums_at, path_hint };
            let storage = match row.object {
                Some(object) => Storage::Tier(TierCopy {
                    store: Arc::clone(self.stores.get(row.segment as usize)?),
                    object,
                    is_encrypted: row.encrypted,
                    record: Record { attempt, length, position: payload_at },
                }),
                None => {
                    let (segment, cipher) = self.segments.get(row.segment as usize)?.clone();
                    Storage::Segment(segment, cipher)
                }
            };
            Some(Replica { storage, record, labelled_bytes: row.labelled_bytes })
        });
        Ok(replicas.collect())
    }

    /// The versions that have written or reused chunks.
    pub(super) fn versions(&self) -> Result<Vec<VersionId>, Failure> {
        row::all(&self.tables, "SELECT version FROM records UNION SELECT version FROM kept", []).map_err(failure)
    }
}

fn visit_node_states(
    sources: &Sources,
    scratch: &Scratch,
    report: &Report,
    mut visit: impl FnMut(&StateCopy) -> Result<(), Failure>,
) -> Result<(), Failure> {
    for path in sources.states.iter().filter(|it| group_of(parent(it)).is_none_or(|(label, _)| label != names::LABEL)) {
        report.check_interrupt()?;
        let Some(state) = scratch.copy(path, sources, StateCopy::open, &report.console)? else { continue };
        visit(&state)?;
        // Ignore errors: the temporary database is deleted early only to save space.
        let _ = state.tables.path().map(std::fs::remove_file);
    }
    Ok(())
}

/// Reads a node's manifests to find the chunks that updates reused from earlier versions. A record names only the
/// version that it was written for.
fn load_reused_chunks(tables: &Connection, state: &StateCopy) -> Result<(), Failure> {
    // Ignore damage in this node's tables, because another node's tables may be intact.
    if let Ok(mut query) = state.tables.prepare("SELECT version, attempt FROM manifest WHERE shared = 1")
        && let Ok(rows) = query.query_map([], <(VersionId, AttemptId)>::from_row)
    {
        for (version, attempt) in rows.map_while(Result::ok) {
            let insert = "INSERT OR IGNORE INTO kept VALUES (?1, ?2)";
            row::execute(tables, insert, (sql(version), sql(attempt))).map_err(failure)?;
        }
    }
    Ok(())
}

fn failure(error: rusqlite::Error) -> Failure {
    Scratch::failure(&std::io::Error::other(error))
}
