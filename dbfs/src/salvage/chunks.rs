//! An index of the records in all segments. It is a temporary database, so memory does not grow with the disks (P10).

use std::path::Path;
use std::sync::Arc;

use chunkstore::offline::{FoundRecord, SegmentFile};
use cli::output::failure::Failure;
use common::encryption::Cipher;
use common::ids::{AttemptId, Digest, VersionId};
use rusqlite::Connection;
use service::row::{self, TableRow, sql};

use super::report::Report;
use super::sources::{Scratch, Sources};

service::row! {
    struct RecordRow in records {
        version: VersionId,
        index: u32 = idx,
        attempt: AttemptId,
        segment: u32,
        payload_at: u64,
        length: u64,
        digest: Option<Digest>,
        checksums_at: Option<u64>,
        path_hint: String,
    }
}

/// One copy of a chunk.
#[derive(Clone)]
pub(super) struct Replica {
    pub(super) segment: Arc<Path>,
    pub(super) cipher: Cipher,
    pub(super) record: FoundRecord,
}

pub(super) struct ChunkIndex {
    tables: Connection,
    segments: Vec<(Arc<Path>, Cipher)>,
}

impl ChunkIndex {
    pub(super) fn build(sources: &Sources, scratch: &Scratch, report: &Report) -> Result<Self, Failure> {
        let tables = Connection::open(scratch.new_path()).map_err(failure)?;
        let create = "PRAGMA synchronous = OFF; BEGIN;
            CREATE TABLE records (version, idx, attempt, segment, payload_at, length, digest, checksums_at, path_hint)";
        tables.execute_batch(create).map_err(failure)?;
        let segments =
            sources.segments.iter().map(|path| (Arc::<Path>::from(path.as_path()), sources.ciphers.of(path)));
        let segments: Vec<_> = segments.collect();
        for (segment, (path, cipher)) in (0..).zip(&segments) {
            report.check_interrupt()?;
            report.show(format!("scanning segment {} of {}", segment + 1, segments.len()));
            let records = SegmentFile::open(path, cipher).map(|file| file.scan()).unwrap_or_else(|error| {
                report.console.warn(&format!("cannot read {}: {error}", path.display()));
                Vec::new()
            });
            for FoundRecord { attempt, version, index, payload_at, length, digest, checksums_at, path_hint } in records
            {
                let row =
                    RecordRow { version, index, attempt, segment, payload_at, length, digest, checksums_at, path_hint };
                row.insert(&tables).map_err(failure)?;
            }
        }
        tables.execute_batch("CREATE INDEX records_by_version ON records (version); COMMIT").map_err(failure)?;
        Ok(Self { tables, segments })
    }

    /// The replicas of all chunks that were written for `version`, the latest attempt first.
    pub(super) fn replicas(&self, version: VersionId) -> Result<Vec<Replica>, Failure> {
        let query = "SELECT * FROM records WHERE version = ?1 ORDER BY attempt DESC";
        let rows = row::all(&self.tables, query, [sql(version)]).map_err(failure)?;
        let replicas = rows.into_iter().filter_map(|row| {
            let RecordRow { version, index, attempt, segment, payload_at, length, digest, checksums_at, path_hint } =
                row;
            let record = FoundRecord { attempt, version, index, payload_at, length, digest, checksums_at, path_hint };
            let (segment, cipher) = self.segments.get(segment as usize)?.clone();
            Some(Replica { segment, cipher, record })
        });
        Ok(replicas.collect())
    }

    /// The versions that have records.
    pub(super) fn versions(&self) -> Result<Vec<VersionId>, Failure> {
        row::all(&self.tables, "SELECT DISTINCT version FROM records", []).map_err(failure)
    }
}

fn failure(error: rusqlite::Error) -> Failure {
    Scratch::failure(&std::io::Error::other(error))
}
