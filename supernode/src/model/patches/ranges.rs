//! Rows of the byte ranges that patches have written.

use std::ops::Range;

use proto::names::v1::{PatchRange, PatchWindow};
use raft_server::row::{self, sql, unreadable};
use rangemap::RangeMap;
use rusqlite::Connection;

use super::chain::{Position, ROW_BYTES};

/// The space in a reply that a range counts, without content.
const RANGE_BYTES: u64 = 32;

/// The patches of a chain that lead from the sequence `after` to the sequence `last`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span {
    pub(crate) chain: u64,
    pub(crate) after: u64,
    pub(crate) last: u64,
}

pub(crate) fn insert(tables: &Connection, position: Position, range: &PatchRange) -> rusqlite::Result<()> {
    let statement =
        "INSERT INTO patches (chain_id, sequence, start_bytes, end_bytes, content) VALUES (?1, ?2, ?3, ?4, ?5)";
    let end = range.offset + range.length;
    row::execute(
        tables,
        statement,
        (sql(position.chain), sql(position.sequence), sql(range.offset), sql(end), range.content.as_ref()),
    )
}

impl Span {
    pub(crate) const EMPTY: Self = Self { chain: 0, after: 0, last: 0 };

    pub(crate) const fn is_empty(self) -> bool {
        self.after == self.last
    }

    /// The bytes within `bounds` that the patches have written, each with the id of the row that has written it last.
    pub(crate) fn written(self, tables: &Connection, bounds: Range<u64>) -> rusqlite::Result<RangeMap<u64, u64>> {
        if bounds.is_empty() {
            return Ok(RangeMap::new());
        }
        let query = "SELECT patch_id, start_bytes, end_bytes FROM patches
                     WHERE chain_id = ?1 AND sequence > ?2 AND sequence <= ?3 AND start_bytes < ?5
                     AND (end_bytes > ?4 OR end_bytes <= start_bytes)";
        let values = (sql(self.chain), sql(self.after), sql(self.last), sql(bounds.start), sql(bounds.end));
        let mut rows: Vec<(u64, u64, u64)> = row::all(tables, query, values)?;
        if rows.iter().any(|(_, start, end)| start >= end) {
            return Err(unreadable("a patch has an empty range"));
        }
        rows.sort_unstable();
        Ok(rows.into_iter().map(|(id, start, end)| (start.max(bounds.start)..end.min(bounds.end), id)).collect())
    }

    /// The ranges within `bounds`. The window ends early if they take more than `bytes_max`, which must not be 0.
    pub(crate) fn window(
        self,
        tables: &Connection,
        bounds: Range<u64>,
        bytes_max: u64,
    ) -> rusqlite::Result<PatchWindow> {
        to_window(tables, self.written(tables, bounds.clone())?, bounds, bytes_max)
    }

    /// The space of the patches, with one member for each.
    pub(crate) fn bytes(self, tables: &Connection) -> rusqlite::Result<u64> {
        let query = "SELECT count(*), coalesce(sum(length(content)), 0) FROM patches
                     WHERE chain_id = ?1 AND sequence > ?2 AND sequence <= ?3";
        let (rows, bytes): (u64, u64) = row::one(tables, query, (sql(self.chain), sql(self.after), sql(self.last)))?;
        Ok(bytes + (rows + self.last - self.after) * ROW_BYTES)
    }

    /// Copies the patches, with their sequences, into the new chain `target`.
    pub(crate) fn copy(self, tables: &Connection, target: u64) -> rusqlite::Result<()> {
        let query = "SELECT patch_id FROM patches WHERE chain_id = ?1 AND sequence > ?2 AND sequence <= ?3";
        let mut ids: Vec<u64> = row::all(tables, query, (sql(self.chain), sql(self.after), sql(self.last)))?;
        ids.sort_unstable();
        let statement = "INSERT INTO patches (chain_id, sequence, start_bytes, end_bytes, content)
                         SELECT ?2, sequence, start_bytes, end_bytes, content FROM patches WHERE patch_id = ?1";
        ids.into_iter().try_for_each(|id| row::execute(tables, statement, (sql(id), sql(target))))
    }

    pub(super) fn remove(self, tables: &Connection) -> rusqlite::Result<()> {
        let statement = "DELETE FROM patches WHERE chain_id = ?1 AND sequence > ?2 AND sequence <= ?3";
        row::execute(tables, statement, (sql(self.chain), sql(self.after), sql(self.last)))
    }
}

/// Like [`Span::window`], for the result of [`Span::written`].
pub(crate) fn to_window(
    tables: &Connection,
    written: RangeMap<u64, u64>,
    bounds: Range<u64>,
    bytes_max: u64,
) -> rusqlite::Result<PatchWindow> {
    let mut window = PatchWindow { start: bounds.start, end: bounds.end, ranges: Vec::new() };
    let mut room = bytes_max;
    for (range, id) in written.into_iter().take_while(|(range, _)| range.start < bounds.end) {
        if room == 0 {
            window.end = range.start;
            break;
        }
        let length = range.end.min(bounds.end) - range.start;
        let content = read(tables, id, range.start, length.min(room))?;
        let taken = if content.is_empty() { length } else { content.len() as u64 };
        room = room.saturating_sub(RANGE_BYTES + content.len() as u64);
        window.ranges.push(PatchRange { offset: range.start, length: taken, content: content.into() });
        if taken < length {
            window.end = range.start + taken;
            break;
        }
    }
    Ok(window)
}

/// Reads `length` bytes at the file's `offset` from the row `id`. Returns nothing for zeros.
fn read(tables: &Connection, id: u64, offset: u64, length: u64) -> rusqlite::Result<Vec<u8>> {
    let query = "SELECT start_bytes, content FROM patches WHERE patch_id = ?1";
    let (start, content): (u64, Vec<u8>) = row::one(tables, query, [sql(id)])?;
    if content.is_empty() {
        return Ok(content);
    }
    let wanted = content.get((offset - start) as usize..).and_then(|rest| rest.get(..length as usize));
    wanted.map(<[u8]>::to_vec).ok_or_else(|| unreadable(format!("patch {id} is shorter than its range")))
}
