//! The commands that take chunks to a tier and back (`tier_log.proto`).
//!
//! Invariant (P6): each command checks against the current state that a chunk keeps either an intact copy in a tier
//! (its record) or enough replicas. The commands also check that a tier object is doomed (scheduled for deletion) only
//! while no chunk refers to it.

use common::ids::{AttemptId, VersionId};
use proto::cluster_log::v1::{Done, reply::Reply};
use proto::tier::v1::Definitions;
use proto::tier_log::v1 as log;
use proto::tier_log::v1::step::Step;
use raft_server::recovery;
use raft_server::row::{Encoded, NUMBER_MAX};
use rusqlite::Connection;

use super::{ApplyContext, chunk_replicas, convert_chunks};
use crate::cluster::store::tiering::chunks::{self, Task, TierChunk};
use crate::cluster::store::tiering::objects::{self, ObjectRow, ObjectState, StrayReason};
use crate::cluster::store::tiering::queue;
use crate::cluster::store::tiering::scrub::{self, ScrubRow};
use crate::cluster::store::tiering::summary::{self, Summary, TierRow};
use crate::cluster::store::topology::ClusterTopology;
use crate::cluster::store::{chunk, counter, manifest, stripe, upgrade};
use crate::id_list;

pub(super) fn apply(at: ApplyContext<'_>, command: &log::Step) -> rusqlite::Result<Reply> {
    let tables = at.tables;
    match &command.step {
        None => {}
        Some(Step::Define(definitions)) => define_tiers(tables, definitions)?,
        Some(Step::Scan(limit)) => queue::scan(tables, *limit)?,
        Some(Step::Assign(it)) => it.versions.iter().try_for_each(|version| assign(at, version))?,
        Some(Step::BeginObject(tier)) => {
            let is_open = summary::find(tables, *tier)?.is_some_and(|tier| !tier.definition.0.removing)
                && !summary::is_read_only(tables, *tier)?;
            return Ok(Reply::Object(if is_open { objects::begin(tables, *tier)? } else { 0 }));
        }
        Some(Step::EndObject(it)) => end_object(at, it)?,
        Some(Step::Verified(it)) => record_verification(at, it)?,
        Some(Step::Recall(it)) => {
            for row in with_task(tables, it, Task::Recall)? {
                recall(at, row)?;
            }
        }
        Some(Step::Release(_) | Step::Doom(_)) if summary::is_held(tables)? => {}
        Some(Step::Release(it)) => release(at, it)?,
        Some(Step::Doom(it)) => {
            for object in find_objects(tables, it)?.into_iter().filter(|object| object.chunks == 0) {
                if !summary::is_read_only(tables, object.tier)? {
                    objects::set(tables, ObjectRow { state: ObjectState::Doomed, shrunk: None, ..object })?;
                }
            }
        }
        Some(Step::Forget(it)) => {
            for object in find_objects(tables, it)?.iter().filter(|object| object.state == ObjectState::Doomed) {
                objects::delete(tables, object.number)?;
            }
        }
        Some(Step::Scrubbed(it)) => {
            let [tier, below, until_millis] = [it.tier_id, it.below, it.until_millis].map(|it| it.min(NUMBER_MAX));
            if summary::find(tables, tier)?.is_some() {
                scrub::set(tables, ScrubRow { tier, below, until_millis })?;
            }
        }
        Some(Step::EndVerification(it)) => {
            if let Some(tier) = summary::find(tables, it.tier_id)? {
                summary::set(tables, &TierRow { verification: Encoded(it.result.unwrap_or_default()), ..tier })?;
            }
        }
    }
    Ok(Reply::Done(Done {}))
}

fn define_tiers(tables: &Connection, definitions: &Definitions) -> rusqlite::Result<()> {
    let known = Summary::read(tables)?;
    for tier in known.tiers.iter().filter(|tier| known.is_unused(tier)) {
        if definitions.tiers.iter().all(|definition| definition.id != tier.id) {
            summary::delete(tables, tier.id)?;
            scrub::delete(tables, tier.id)?;
        }
    }
    for definition in definitions.tiers.iter().filter(|definition| (1..=NUMBER_MAX).contains(&definition.id)) {
        let tier = known.tier(definition.id).cloned().unwrap_or_default();
        summary::set(tables, &TierRow { id: definition.id, definition: Encoded(definition.clone()), ..tier })?;
    }
    let toggles_erasure = counter::USES_ERASURE.get(tables)? != u64::from(definitions.uses_erasure);
    if toggles_erasure {
        counter::USES_ERASURE.set(tables, definitions.uses_erasure.into())?;
    }
    if definitions.policy_revision != known.policy_revision || toggles_erasure {
        queue::restart_scan(tables)?;
    }
    counter::TIER_POLICY.set(tables, definitions.policy_revision.min(NUMBER_MAX))
}

fn assign(at: ApplyContext<'_>, assignment: &log::Assignment) -> rusqlite::Result<()> {
    let (tables, version) = (at.tables, VersionId::new(assignment.version));
    queue::remove(tables, version)?;
    let Some(wanted) = assignment.tier_id.filter(|tier| *tier <= NUMBER_MAX) else { return Ok(()) };
    if wanted != 0 && summary::find(tables, wanted)?.is_none_or(|tier| tier.definition.0.removing) {
        return Ok(());
    }
    let move_at = assignment.move_in_millis.map(|millis| at.deadline_after(millis));
    for (_, attempt) in manifest::attempts(tables, version, 0, u32::MAX)? {
        convert_chunks::assign(at, attempt, assignment)?;
        let known = chunks::find(tables, attempt)?;
        if (known.is_some() || wanted != 0)
            && let Some(chunk) = chunk::find(tables, attempt)?.filter(|chunk| chunk.state.may_be_named())
        {
            // If several versions share the chunk, the newest one determines when the chunk moves to the tier.
            let is_newest = manifest::newest_holder(tables, &chunk)? == version;
            let planned = known.and_then(|row| row.move_at).filter(|_| !is_newest);
            let move_at = move_at.map(|time| planned.unwrap_or(time));
            chunks::set(tables, TierChunk { wanted, move_at, ..known.unwrap_or(TierChunk::untiered(&chunk)) })?;
        }
    }
    Ok(())
}

fn end_object(at: ApplyContext<'_>, command: &log::EndObject) -> rusqlite::Result<()> {
    let (tables, tier) = (at.tables, command.tier_id);
    let Some(read @ log::Verified { object: number, .. }) = &command.verified else { return Ok(()) };
    let is_lost = objects::classify_stray(tables, *number)? == Some(StrayReason::Lost);
    let is_begun = |object: ObjectRow| object.state == ObjectState::Writing && object.tier == tier;
    if summary::find(tables, tier)?.is_none() || !(is_lost || objects::find(tables, *number)?.is_some_and(is_begun)) {
        return Ok(());
    }
    if is_lost && !recovery::is_unconfirmed(tables)? && !upgrade::is_below(tables, upgrade::SAFEGUARDS)? {
        counter::TIER_OBJECT_ADOPTED_LATE.raise(tables, *number)?;
    }
    let mut count = 0;
    for record in &read.records {
        let Ok(attempt) = AttemptId::try_from(record.attempt.as_ref()) else { continue };
        let Some(chunk) = chunk::find(tables, attempt)?.filter(|chunk| chunk.state.may_be_named()) else { continue };
        // If a rebuild lost the object's row, the chunk's policy may be unknown too. Keep the chunk in the object's
        // tier until the policy has been fetched again.
        let unknown = TierChunk { wanted: if is_lost { tier } else { 0 }, ..TierChunk::untiered(&chunk) };
        let row = chunks::find(tables, attempt)?.unwrap_or(unknown);
        // Prefer an intact record. If both are intact or both are damaged, prefer the newer one. Of two damaged
        // records, the older has probably been deleted.
        let is_better = row.object == 0 || (!record.damaged, *number) > (!row.damaged, row.object);
        if is_better && row.object != *number && (is_lost || row.wanted == tier) {
            objects::release_reference(tables, row.object, at.now)?;
            chunks::set(tables, TierChunk { tier, object: *number, position: record.position, ..row })?;
            count += 1;
        }
        if is_lost {
            queue::add(tables, manifest::newest_holder(tables, &chunk)?)?;
        }
    }
    let (state, shrunk) = (ObjectState::Stored, (count as usize != read.records.len()).then_some(at.now));
    let (number, encrypted, bytes) = (*number, command.encrypted, command.bytes);
    objects::set(tables, ObjectRow { number, tier, state, encrypted, bytes, chunks: count, shrunk })?;
    record_verification(at, read)
}

fn record_verification(at: ApplyContext<'_>, command: &log::Verified) -> rusqlite::Result<()> {
    let tables = at.tables;
    let is_held = command.keeps_replicas || summary::is_held(tables)?;
    for record in &command.records {
        let Ok(attempt) = AttemptId::try_from(record.attempt.as_ref()) else { continue };
        let Some(row) = chunks::find_with_record(tables, attempt)?.filter(|row| row.object == command.object) else {
            continue;
        };
        let next = TierChunk { damaged: record.damaged, ..row };
        let is_due = row.tier == row.wanted && row.move_at.is_some_and(|time| time <= at.now);
        if record.damaged && row.moved {
            // The chunk has no replicas, and its record is damaged. After the recall, repair tries to read the chunk
            // from the tier's replica bucket. If that fails too, the file is reported as damaged.
            recall(at, next)?;
        } else if !record.damaged && !row.moved && is_due && !is_held && !summary::is_read_only(tables, row.tier)? {
            let due = at.deadline_after(command.drop_delay_millis);
            chunk_replicas::retire(tables, attempt, due)?;
            chunks::set(tables, TierChunk { moved: true, ..next })?;
            convert_chunks::follow_tier(tables, attempt, due)?;
        } else {
            chunks::set(tables, next)?;
        }
    }
    Ok(())
}

/// Restores the chunk's replication factor, so that repair copies the chunk back from the tier.
fn recall(at: ApplyContext<'_>, row: TierChunk) -> rusqlite::Result<()> {
    chunk_replicas::restore(at.tables, row.attempt)?;
    chunks::set(at.tables, TierChunk { moved: false, ..row })?;
    convert_chunks::follow_tier(at.tables, row.attempt, at.now)
}

fn release(at: ApplyContext<'_>, command: &log::Attempts) -> rusqlite::Result<()> {
    let topology = ClusterTopology::read(at.tables)?;
    for row in with_task(at.tables, command, Task::Release)? {
        if may_release(at.tables, &topology, row.attempt)? {
            chunks::forget(at.tables, row.attempt, at.now)?;
        }
    }
    Ok(())
}

/// Whether the chunk has enough replicas or fragments to make its record in the tier unnecessary.
pub(crate) fn may_release(
    tables: &Connection,
    topology: &ClusterTopology,
    attempt: AttemptId,
) -> rusqlite::Result<bool> {
    match stripe::find(tables, attempt)?.is_some_and(|row| row.is_coded()) {
        true => Ok(!stripe::lacks_fragments(tables, topology, attempt)?),
        false => chunk_replicas::suffice(tables, topology, attempt),
    }
}

/// Returns the chunks that are listed in `command` and need `task`, without duplicates.
fn with_task(tables: &Connection, command: &log::Attempts, task: Task) -> rusqlite::Result<Vec<TierChunk>> {
    let attempts = std::collections::BTreeSet::<AttemptId>::from_iter(id_list::decode(&command.attempts));
    let rows = attempts.into_iter().filter_map(|attempt| chunks::find(tables, attempt).transpose());
    rows.filter(|row| !row.as_ref().is_ok_and(|row| row.task != task)).collect()
}

fn find_objects(tables: &Connection, command: &log::Objects) -> rusqlite::Result<Vec<ObjectRow>> {
    command.objects.iter().filter_map(|number| objects::find(tables, *number).transpose()).collect()
}
