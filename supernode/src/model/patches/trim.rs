//! Removes the bases and patches that no version needs (P8).
//!
//! Superseded versions keep them for a while, but never longer than the versions that came after them.

use std::time::Duration;

use common::time::ClusterTime;
use consensus::level_of_tables;
use raft_server::row::{self, NUMBER_MAX, sql};
use rusqlite::Connection;

use super::base::{self, Base};
use super::chain::{self, Position};
use super::ranges::Span;
use super::{blob, member};
use crate::model::levels;
use crate::model::versions::extents;
use crate::model::versions::version::Version;

/// How long superseded versions stay readable after a fold.
const KEEP: Duration = Duration::from_secs(3600);
/// Replaces [`KEEP`] for the older bases of a file that is folded often. Each may have many chunks of its own.
const KEEP_SHORT: Duration = Duration::from_secs(60);
/// The number of a chain's bases that get [`KEEP`].
const BASES_KEPT_MAX: usize = 4;

/// The bytes of the blobs that the folds of the last `period` have copied.
pub(crate) fn recently_copied_bytes(tables: &Connection, now: ClusterTime, period: Duration) -> rusqlite::Result<u64> {
    let copied = |base: Base| {
        blob::appended_bytes(tables, Span { chain: base.chain, after: base.sequence, last: base.end(tables)? })
    };
    base::due_after(tables, now + KEEP.saturating_sub(period))?.into_iter().map(copied).sum()
}

/// Schedules the trims that the new base `folded` allows. `earlier` was the base below it.
pub(super) fn schedule(tables: &Connection, earlier: Base, folded: Base, now: ClusterTime) -> rusqlite::Result<()> {
    for base in [earlier, folded] {
        base.set_due(tables, member::first_unfolded(tables, base)?.is_none().then_some(now + KEEP))?;
    }
    let all = base::since(tables, Position { sequence: 0, ..folded.position() })?;
    for base in all.into_iter().filter(|base| base.due.is_some()).skip(BASES_KEPT_MAX) {
        base.set_due(tables, base.due.min(Some(now + KEEP_SHORT)))?;
    }
    Ok(())
}

/// The base that may be trimmed `now`. An urgent trim still leaves the readers that waited for a fold time to get it.
pub(crate) fn next(tables: &Connection, now: ClusterTime, is_urgent: bool) -> rusqlite::Result<Option<Base>> {
    const URGENT_KEEP: Duration = Duration::from_secs(5);
    base::next_due(tables, if is_urgent { now + KEEP.saturating_sub(URGENT_KEEP) } else { now })
}

/// Removes `base`, and the superseded versions before it that nothing else would remove in time.
pub(crate) fn remove(tables: &Connection, base: Base) -> rusqlite::Result<()> {
    remove_base(tables, base)?;
    if level_of_tables(tables)? < levels::FOLD_RULES {
        return Ok(());
    }
    let chain = base.chain;
    let before = member::last_live_sequence(tables, chain, base.sequence)?;
    let was_last = before == member::last_live_sequence(tables, chain, NUMBER_MAX)?;
    let previous =
        base::since(tables, Position { chain, sequence: 0 })?.into_iter().find(|it| it.sequence < base.sequence);
    if was_last || previous.is_some_and(|it| it.due.is_none()) {
        remove_between(tables, chain, before, base.sequence)?;
    }
    Ok(())
}

/// Removes `base`, and the patches and members up to the next base. Members at its sequence remain as plain copies.
fn remove_base(tables: &Connection, base: Base) -> rusqlite::Result<()> {
    let end = base.end(tables)?;
    remove_span(tables, Span { chain: base.chain, after: base.sequence, last: end })?;
    member::remove_range(tables, base.chain, base.sequence..end)?;
    base.remove(tables)?;
    let query = "SELECT EXISTS (SELECT 1 FROM patch_bases WHERE chain_id = ?1)";
    if !row::one::<bool>(tables, query, [sql(base.chain)])? {
        chain::remove(tables, base.chain)?;
    }
    extents::review_retained(tables, base.version)
}

fn remove_span(tables: &Connection, span: Span) -> rusqlite::Result<()> {
    let appended = blob::take(tables, span)?;
    appended.iter().try_for_each(|it| extents::review_retained(tables, it.blob))?;
    span.remove(tables)?;
    let statement = "DELETE FROM folds WHERE chain_id = ?1 AND sequence > ?2 AND sequence <= ?3";
    row::execute(tables, statement, (sql(span.chain), sql(span.after), sql(span.last)))?;
    let mut chain = chain::referenced(tables, span.chain)?;
    chain.complete_since = chain.complete_since.max(span.last);
    if span.last > chain.head {
        chain.set_pending(0, ClusterTime::default());
        chain.failures = 0;
    }
    chain.store(tables)
}

/// Runs when the row of a version is deleted. Only a version that was superseded, not deleted, stays readable.
pub(crate) fn release(tables: &Connection, row: &Version) -> rusqlite::Result<()> {
    let Some(released) = member::of_version(tables, row)? else { return Ok(()) };
    let chain = released.chain;
    member::mark_released(tables, row.id)?;
    let last = member::last_live_sequence(tables, chain, NUMBER_MAX)?;
    if row.trash_id != 0 || last < Some(released.sequence) {
        member::remove(tables, row.id)?;
    }
    let own = base::below(tables, released.position())?;
    if own.due.is_none() && member::first_unfolded(tables, own)?.is_none() {
        remove(tables, own)?;
    }
    if last >= Some(released.sequence) {
        return Ok(());
    }
    // The file's latest content is deleted, and with it the superseded versions that led there.
    remove_between(tables, chain, last, NUMBER_MAX)
}

/// Removes everything after the sequence `after`, or else from the start, up to the content at `end`.
fn remove_between(tables: &Connection, chain: u64, after: Option<u64>, end: u64) -> rusqlite::Result<()> {
    let first = after.map_or(0, |sequence| sequence + 1);
    for base in base::since(tables, Position { chain, sequence: first })?.into_iter().filter(|it| it.sequence < end) {
        remove_base(tables, base)?;
    }
    if let Some(after) = after
        && chain::by_id(tables, chain)?.is_some()
    {
        remove_span(tables, Span { chain, after, last: end })?;
        member::remove_range(tables, chain, first..end)?;
    }
    Ok(())
}
