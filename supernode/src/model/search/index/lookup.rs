//! Finds the blocks (ranges of names) that have all n-grams of a search, and the names that are not indexed yet.

use common::ids::BucketId;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::model::search::index::schema::{Block, DOCUMENTS_PER_BLOCK_MAX, Error, Position};
use crate::model::search::index::terms;
use crate::model::search::name_change;
use crate::model::search::query::Query;
use crate::model::search::ranges::NameRange;

/// If a search matches more FTS5 documents than this, its text is so common that a tree walk is likely to fill a page
/// sooner.
const DOCUMENTS_MAX: usize = 30_000;

/// See [`SearchIndex::ranges`](super::SearchIndex::ranges).
pub(super) fn ranges(
    index: &Connection,
    tables: &Connection,
    buckets: &[BucketId],
    query: &Query,
) -> Result<Option<Vec<NameRange>>, Error> {
    let texts = query.index_texts();
    if texts.is_empty() {
        return Ok(None);
    }
    let position = Position::read(index)?;
    if position.built_directory.is_some() || !position.can_catch_up(tables).map_err(Error::Tables)? {
        return Ok(None);
    }
    let mut blocks = Vec::new();
    for bucket in buckets {
        let statement = "SELECT rowid FROM documents WHERE documents MATCH ?1 LIMIT ?2";
        let parameters = (terms::of_query(*bucket, &texts), sql(DOCUMENTS_MAX as u64 + 1));
        let documents: Vec<u64> = row::all(index, statement, parameters)?;
        blocks.extend(documents.iter().map(|document| document / DOCUMENTS_PER_BLOCK_MAX));
        if blocks.len() > DOCUMENTS_MAX {
            return Ok(None);
        }
    }
    blocks.dedup();
    let mut ranges = Vec::with_capacity(blocks.len());
    for id in blocks {
        let Block { directory, first, last, .. } =
            row::one(index, "SELECT * FROM blocks WHERE block_id = ?1", [sql(id)])?;
        ranges.push(NameRange { directory, first, last });
    }
    let changes = name_change::after(tables, position.sequence, u32::MAX).map_err(Error::Tables)?;
    for change in changes.into_iter().filter(|change| query.may_match(&change.name)) {
        ranges.push(NameRange { directory: change.directory, first: change.name.clone(), last: change.name });
    }
    Ok(Some(ranges))
}
