//! Takes chunks from replicas to fragments and back, and keeps their stripes in step with the other commands.
//!
//! Invariant (P6): each step checks against the current state that the chunk keeps all its fragments, enough replicas,
//! or an intact copy in a tier. Fragments have rows before they are written, so a crash leaks nothing (P8).

use std::collections::BTreeSet;

use common::ids::{AttemptId, VersionId};
use common::lifecycle::Chunk;
use common::time::ClusterTime;
use prost::bytes::Bytes;
use proto::cluster_log::v1 as log;
use proto::erasure::{Code, Fragment, Layout};
use proto::tier_log::v1::Assignment;
use raft_server::row::{self, NUMBER_MAX, TableRow, sql};
use rusqlite::Connection;

use super::{ApplyContext, chunk_replicas};
use crate::cluster::store::chunk::{self, ChunkRow};
use crate::cluster::store::stripe::{self, StoredCode, Stripe, StripeRow, Task};
use crate::cluster::store::tiering::{self, summary};
use crate::cluster::store::topology::ClusterTopology;
use crate::cluster::store::{counter, manifest, tolerance, upgrade};
use crate::id_list;

/// The deadline of fragments. A marked fragment is doomed with its chunk, never by itself.
const NEVER: ClusterTime = ClusterTime::from_millis(NUMBER_MAX);

pub(super) fn apply(at: ApplyContext<'_>, command: &log::ConvertChunks) -> rusqlite::Result<()> {
    let tables = at.tables;
    if summary::is_held(tables)? {
        return Ok(());
    }
    let (topology, drop_at) = (ClusterTopology::read(tables)?, at.deadline_after(command.drop_delay_millis));
    let settle_at = |time: ClusterTime| counter::CONVERSION_SETTLES.raise(tables, time.as_millis());
    for row in with_task(tables, &command.begin, &[Task::Begin])? {
        row.wanted.0.map_or(Ok(()), |code| add_fragments(tables, row, code))?;
    }
    for row in with_task(tables, &command.finish, &[Task::Finish])? {
        if Stripe::read(tables, row.attempt)?.is_some_and(|it| it.copies(&topology).has_enough(it.code.width()))
            && keeps_tolerance(tables, &topology, row)?
        {
            rely_on_fragments(tables, row, drop_at)?;
            settle_at(drop_at)?;
        }
    }
    for row in with_task(tables, &command.revert, &[Task::Revert])? {
        rely_on_replicas(tables, row)?;
    }
    let (mut unwanted, due) =
        (with_task(tables, &command.release, &[Task::Release])?, at.deadline_after(command.retry_millis));
    for row in with_task(tables, &command.abort, &[Task::Begin, Task::Finish])? {
        unwanted.push(StripeRow { due, ..row });
        settle_at(due)?;
    }
    for row in unwanted {
        let is_aborted = row.task != Task::Release;
        if may_release_fragments(tables, &topology, row.attempt)?
            && (is_aborted || keeps_tolerance(tables, &topology, row)?)
        {
            doom_fragments(at, row, drop_at)?;
            settle_at(drop_at)?;
        }
    }
    Ok(())
}

fn keeps_tolerance(tables: &Connection, topology: &ClusterTopology, row: StripeRow) -> rusqlite::Result<bool> {
    Ok(upgrade::is_below(tables, upgrade::SAFEGUARDS)?
        || tolerance::reduction_as_stored(tables, topology, row)?.is_none())
}

/// Returns the listed chunks that need one of `tasks`, without duplicates.
fn with_task(tables: &Connection, attempts: &[Bytes], tasks: &[Task]) -> rusqlite::Result<Vec<StripeRow>> {
    let mut rows = Vec::new();
    for attempt in BTreeSet::from_iter(id_list::decode(attempts)) {
        rows.extend(stripe::find(tables, attempt)?.filter(|row| tasks.contains(&row.task)));
    }
    Ok(rows)
}

/// Whether a chunk that is not coded loses nothing with its fragments.
pub(crate) fn may_release_fragments(
    tables: &Connection,
    topology: &ClusterTopology,
    attempt: AttemptId,
) -> rusqlite::Result<bool> {
    let is_empty = |stripe: Stripe| stripe.fragments.iter().flatten().all(|row| !row.state.may_be_read());
    Ok(chunk_replicas::suffice(tables, topology, attempt)?
        || tiering::chunks::find(tables, attempt)?.is_some_and(|it| it.moved && !it.damaged)
        || Stripe::read(tables, attempt)?.is_none_or(is_empty))
}

/// Gives the chunk, which must have no fragments, the rows of those of `code`.
pub(super) fn add_fragments(tables: &Connection, row: StripeRow, code: Code) -> rusqlite::Result<()> {
    let Some(chunk) = chunk::find(tables, row.attempt)? else { return Ok(()) };
    let length = Layout { code, length: chunk.length }.fragment_bytes();
    for attempt in code.fragments(chunk.attempt).map(Fragment::id) {
        // An earlier conversion may have left a doomed row. Its replicas keep their generations and drop orders (P7).
        row::execute(tables, "DELETE FROM chunks WHERE attempt = ?1", [sql(attempt)])?;
        ChunkRow { attempt, length, copies: 0, stored: 0, deadline: NEVER, ..chunk }.insert(tables)?;
    }
    stripe::set(tables, StripeRow { code: StoredCode(Some(code)), ..row })
}

pub(super) fn doom_fragments(at: ApplyContext<'_>, row: StripeRow, due: ClusterTime) -> rusqlite::Result<()> {
    for fragment in fragment_rows(at.tables, row)? {
        chunk_replicas::doom(at, &fragment, due, &mut log::ReclaimedReply::default())?;
    }
    stripe::set(at.tables, StripeRow { code: StoredCode(None), replaced_copies: 0, ..row })
}

pub(super) fn fragment_rows(tables: &Connection, row: StripeRow) -> rusqlite::Result<Vec<ChunkRow>> {
    row.fragment_ids().filter_map(|id| chunk::find(tables, id).transpose()).collect()
}

/// Makes the chunk coded. Its replicas are dropped at `due`.
pub(super) fn rely_on_fragments(tables: &Connection, row: StripeRow, due: ClusterTime) -> rusqlite::Result<()> {
    let Some(chunk) = chunk::find(tables, row.attempt)? else { return Ok(()) };
    for fragment in fragment_rows(tables, row)?.iter().filter(|fragment| fragment.copies == 0) {
        chunk::set_copies(tables, fragment, 1)?;
    }
    chunk_replicas::retire(tables, row.attempt, due)?;
    stripe::set(tables, StripeRow { replaced_copies: chunk.copies, ..row })
}

/// Gives a coded chunk its replication factor again. It keeps its fragments.
pub(super) fn rely_on_replicas(tables: &Connection, row: StripeRow) -> rusqlite::Result<()> {
    chunk_replicas::restore(tables, row.attempt)?;
    stripe::set(tables, StripeRow { replaced_copies: 0, ..row })
}

/// Applies the erasure policy of a version to one of its chunks.
pub(super) fn assign(at: ApplyContext<'_>, attempt: AttemptId, assignment: &Assignment) -> rusqlite::Result<()> {
    let version = VersionId::new(assignment.version);
    let known = stripe::find(at.tables, attempt)?;
    let policy = assignment.erasure.unwrap_or_default();
    let wanted = StoredCode(policy.code.and_then(|code| code.try_into().ok()).filter(|_| Fragment::fits(attempt)));
    if (known.is_some() || wanted.0.is_some())
        && let Some(chunk) = chunk::find(at.tables, attempt)?.filter(|chunk| chunk.state == Chunk::Live)
    {
        // An update does not make the chunks that it keeps younger, and a chunk with fragments is old enough.
        let earlier = known.filter(|row| row.code.0.is_some() || row.wanted == wanted && chunk.version != version);
        let due = at.deadline_after(policy.after_millis).min(earlier.map_or(NEVER, |row| row.due));
        stripe::set_accepted(at.tables, attempt, assignment.accept_lower_tolerance)?;
        stripe::set(at.tables, StripeRow { wanted, due, ..known.unwrap_or(StripeRow::replicated(&chunk)) })?;
    }
    Ok(())
}

/// Gives the fragments of a chunk that was marked or spared the same state. A marked chunk is not worth coding, so it
/// forgets its policy, and asks for it again if it is spared.
pub(super) fn follow_mark(tables: &Connection, chunk: &ChunkRow, state: Chunk) -> rusqlite::Result<()> {
    if state == Chunk::Live && summary::uses_erasure(tables)? {
        tiering::queue::add(tables, manifest::newest_holder(tables, chunk)?)?;
    }
    let Some(row) = stripe::find(tables, chunk.attempt)? else { return Ok(()) };
    row.fragment_ids().try_for_each(|id| chunk::set_state(tables, id, state, NEVER))?;
    stripe::set(tables, StripeRow { wanted: StoredCode(row.code.0.filter(|_| row.is_coded())), ..row })
}

/// Dooms the fragments of a doomed chunk.
pub(super) fn follow_doom(at: ApplyContext<'_>, attempt: AttemptId, due: ClusterTime) -> rusqlite::Result<()> {
    let row = stripe::find(at.tables, attempt)?;
    row.map_or(Ok(()), |row| doom_fragments(at, StripeRow { wanted: StoredCode(None), ..row }, due))
}

/// After a move to a tier, has the chunk's fragments released. After a recall, has the chunk coded again. Neither
/// happens before `due`.
pub(super) fn follow_tier(tables: &Connection, attempt: AttemptId, due: ClusterTime) -> rusqlite::Result<()> {
    let row = stripe::find(tables, attempt)?;
    row.map_or(Ok(()), |row| stripe::set(tables, StripeRow { replaced_copies: 0, due: due.max(row.due), ..row }))
}
