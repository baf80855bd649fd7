//! Estimates the work of a fold before it begins.

use std::collections::BTreeSet;

use common::units::CHUNK_BYTES_MAX;
use consensus::level_of_tables;
use proto::chunk_size;
use proto::patches::FoldClass;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use super::blob::{self, Appended};
use super::chain::Position;
use super::layers::Layers;
use crate::model::levels;

/// A fold must hash a new hole, because BLAKE3 depends on the offset. One of this size takes a few seconds.
const HOLE_BYTES_MAX: u64 = 1 << 30;

/// The chunk size that a file of `size_bytes` has with the default settings. Only its cluster knows the real one.
pub(in crate::model) fn usual_chunk_bytes(size_bytes: u64) -> u64 {
    chunk_size::for_new_file(size_bytes, 1 << 20)
}

pub(crate) struct Cost {
    pub(crate) class: FoldClass,
    /// The fold copies these, oldest first.
    pub(crate) blobs: Vec<Appended>,
    /// The fold would hash a large hole and free next to nothing, so it can be postponed.
    pub(crate) is_wasteful: bool,
}

impl Cost {
    /// The cost of folding the content at `position`, which has `size_bytes`.
    pub(crate) fn of(tables: &Connection, position: Position, size_bytes: u64) -> rusqlite::Result<Self> {
        let Layers { base, patches } = Layers::at(tables, position)?;
        let blobs = blob::of_span(tables, patches)?;
        if FoldClass::of(size_bytes) == FoldClass::Small {
            return Ok(Self { class: FoldClass::Small, blobs, is_wasteful: false });
        }
        let chunk_bytes = usual_chunk_bytes(base.size_bytes);
        let query = "SELECT start_bytes, min(end_bytes, ?4) FROM patches
                     WHERE chain_id = ?1 AND sequence > ?2 AND sequence <= ?3 AND start_bytes < ?4";
        let values = (sql(patches.chain), sql(patches.after), sql(patches.last), sql(base.size_bytes));
        let ranges: Vec<(u64, u64)> = row::all(tables, query, values)?;
        let touched_chunks = BTreeSet::from_iter(ranges.iter().map(|(start, _)| start / chunk_bytes)).len() as u64;
        let overwritten = ranges.iter().map(|(start, end)| end.saturating_sub(*start)).fold(0, u64::saturating_add);
        let growth = size_bytes.saturating_sub(base.size_bytes);
        let written = match base.extent_count() {
            0 | 1 => size_bytes.min(overwritten.saturating_add(touched_chunks * chunk_bytes + growth)),
            _ => size_bytes,
        };
        let hole = growth.saturating_sub(blobs.iter().map(Appended::length).sum());
        let is_wasteful =
            hole > HOLE_BYTES_MAX && overwritten <= CHUNK_BYTES_MAX && level_of_tables(tables)? >= levels::FOLD_RULES;
        Ok(Self { class: FoldClass::of(written), blobs, is_wasteful })
    }

    pub(crate) fn copied_bytes(&self) -> u64 {
        self.blobs.iter().map(Appended::length).sum()
    }
}
