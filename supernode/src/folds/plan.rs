//! Chooses the folds that a cluster should begin.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use common::lifecycle::Session as State;
use common::time::ClusterTime;
use proto::names_log::v1 as log;
use rusqlite::Connection;

use super::slots::{Reason, Slot, Slots};
use crate::core::room::Room;
use crate::model::buckets::bucket;
use crate::model::clusters::allowed::AllowedClusters;
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::clusters::location;
use crate::model::patches::chain::{self, PENDING_BYTES_MAX, Position};
use crate::model::patches::cost::Cost;
use crate::model::patches::fold::{self, Fold};
use crate::model::patches::{base, member};
use crate::model::uploads::session::{self, UploadSession};
use crate::model::versions::{extents, version};

/// One plan examines up to two pages of this many chains for each reason.
const PAGE_CHAINS: u64 = 256;
/// With this many patches, the writers of a file will soon have to wait.
const URGENT_BYTES: u64 = PENDING_BYTES_MAX / 8 * 7;
/// How often the sessions of running folds are renewed.
const RENEWAL_PERIOD: Duration = Duration::from_secs(5);
/// Another cluster may take over a fold that has not been renewed for this long.
const LEASE: Duration = Duration::from_secs(20);

/// The leader's view when a cluster asks for work.
#[derive(Clone)]
pub(crate) struct Planner {
    pub(crate) cluster: ClusterNumber,
    /// The upload ids of the folds that the cluster is running.
    pub(crate) running: Vec<u64>,
    /// The clusters that accept new content, or have not had the time to say so.
    pub(crate) accepting: BTreeSet<ClusterNumber>,
    /// The positions for which readers wait.
    pub(crate) awaited: Vec<Position>,
    /// The room of the cluster, if it has reported its disks.
    pub(crate) room: Option<Room>,
    pub(crate) now: ClusterTime,
    pub(crate) fold_after: Duration,
    pub(crate) patch_bytes_max: u64,
}

/// A fold that should begin.
#[derive(Clone, Copy)]
struct Candidate {
    position: Position,
    reason: Reason,
    /// The fold is for the latest patch, whichever that is when it begins.
    follows_head: bool,
}

impl Planner {
    /// The folds to begin. `None` if there is nothing to commit, not even a renewal or a failure.
    pub(crate) fn plan(&self, tables: &Connection) -> rusqlite::Result<Option<Vec<log::PatchPosition>>> {
        let current = fold::of_cluster(tables, self.cluster)?;
        let begun = self.choose(tables, &current)?;
        let mut has_work = !begun.is_empty();
        for fold in current {
            let is_renewed = open_session(tables, fold)?.is_some_and(|open| self.now < open.touched + RENEWAL_PERIOD);
            has_work |= !is_renewed || !self.running.contains(&fold.upload.get());
        }
        Ok(has_work.then_some(begun))
    }

    fn choose(&self, tables: &Connection, current: &[Fold]) -> rusqlite::Result<Vec<log::PatchPosition>> {
        let candidates = self.candidates(tables)?;
        let mut begun: Vec<log::PatchPosition> = Vec::new();
        if candidates.is_empty() {
            return Ok(begun);
        }
        let mut slots = Slots::read(tables, current, self.room, self.now)?;
        for candidate in candidates {
            let position = candidate.position;
            if begun.iter().all(|other| other.chain_id != position.chain)
                && may_begin(tables, position, self.now)?
                && self.is_responsible(tables, position)?
            {
                begun.extend(admit(tables, candidate, &mut slots)?);
            }
        }
        Ok(begun)
    }

    /// The most urgent first.
    fn candidates(&self, tables: &Connection) -> rusqlite::Result<Vec<Candidate>> {
        let exact = |position, reason| Candidate { position, reason, follows_head: false };
        let mut candidates = Vec::from_iter(self.awaited.iter().map(|position| exact(*position, Reason::Awaited)));
        if !self.accepting.contains(&self.cluster) {
            return Ok(candidates);
        }
        let is_space_short = chain::is_space_short(tables, self.patch_bytes_max)?;
        let since = ClusterTime::from_millis(self.now.as_millis().saturating_sub(self.fold_after.as_millis() as u64));
        for page in self.pages(chain::count_idle(tables, since)?) {
            for chain in chain::idle(tables, since, self.now, page)? {
                let reason = match chain.is_due() {
                    _ if is_space_short || chain.pending_bytes >= URGENT_BYTES => Reason::Urgent,
                    true => Reason::Due,
                    false => Reason::Idle,
                };
                candidates.push(Candidate { position: chain.position(), reason, follows_head: true });
            }
        }
        let needed = if is_space_short { base::count_needed(tables)? } else { 0 };
        for page in self.pages(needed) {
            for base in base::needed(tables, self.now, page)? {
                candidates.extend(member::first_unfolded(tables, base)?.map(|it| exact(it.position(), Reason::Urgent)));
            }
        }
        Ok(candidates)
    }

    /// The first page of `count` rows, and another that changes with the time. Files that cannot begin a fold therefore
    /// hide no others.
    fn pages(&self, count: u64) -> impl Iterator<Item = Range<u64>> {
        let later_pages = count.div_ceil(PAGE_CHAINS).saturating_sub(1);
        let other = self.now.as_millis().checked_rem(later_pages).map(|index| index + 1);
        (count > 0).then_some(0).into_iter().chain(other).map(|index| index * PAGE_CHAINS..(index + 1) * PAGE_CHAINS)
    }

    /// Prefers a cluster that stores the base, because only that one can keep its chunks. If all clusters are full, one
    /// still tries for a waiting reader. Only the clusters in the bucket's place are considered.
    fn is_responsible(&self, tables: &Connection, position: Position) -> rusqlite::Result<bool> {
        let base = base::below(tables, position)?.version;
        let blob = extents::after(tables, base, 0, 1)?.first().map_or(base, |extent| extent.blob);
        let row = version::referenced(tables, blob)?;
        let allowed = AllowedClusters::of(tables, row.bucket)?;
        let locations = location::of(tables, blob, row.cluster)?;
        let holders: BTreeSet<_> = locations.iter().filter(|it| !it.damaged).map(|it| it.cluster).collect();
        let choices = [&(&holders & &self.accepting), &self.accepting, &holders];
        let best = choices.iter().find(|clusters| clusters.iter().any(|number| allowed.contains_number(*number)));
        Ok(allowed.contains_number(self.cluster) && best.is_none_or(|it| it.contains(&self.cluster)))
    }
}

/// What to commit for `candidate`. `None` if it must wait for a slot or for room.
fn admit(tables: &Connection, candidate: Candidate, slots: &mut Slots) -> rusqlite::Result<Option<log::PatchPosition>> {
    let Candidate { position, reason, follows_head } = candidate;
    let Some(member) = member::at(tables, position)? else { return Ok(None) };
    let chain = chain::referenced(tables, position.chain)?;
    let asked = |sequence| log::PatchPosition { chain_id: chain.id, sequence, is_postponed: false };
    // The sequence 0 stands for the head, and begins no fold if that is in the trash.
    if follows_head && member::is_head_in_trash(tables, &chain)? {
        return Ok(Some(asked(0)));
    }
    let cost = Cost::of(tables, position, member.size_bytes)?;
    if reason == Reason::Idle && cost.is_wasteful {
        return Ok(Some(log::PatchPosition { is_postponed: true, ..asked(position.sequence) }));
    }
    let slot = Slot { owner: bucket::owner(tables, chain.bucket)?, class: cost.class };
    if !slots.is_free(slot, reason) {
        return Ok(None);
    }
    let bytes_max = slots.copy_bytes_max(reason);
    if cost.copied_bytes() <= bytes_max {
        slots.take(slot, cost.copied_bytes());
        return Ok(Some(asked(if follows_head { 0 } else { position.sequence })));
    }
    // Folds only as many of the appends as fit.
    let mut copied_bytes = cost.copied_bytes();
    for blob in cost.blobs.iter().rev() {
        if copied_bytes <= bytes_max && member::at(tables, Position { sequence: blob.sequence, ..position })?.is_some()
        {
            slots.take(slot, copied_bytes);
            return Ok(Some(asked(blob.sequence)));
        }
        copied_bytes -= blob.length();
    }
    Ok(None)
}

/// Whether `position` exists and is not folded, and its chain is free for a fold.
pub(super) fn may_begin(tables: &Connection, position: Position, now: ClusterTime) -> rusqlite::Result<bool> {
    if member::at(tables, position)?.is_none() || base::below(tables, position)?.position() == position {
        return Ok(false);
    }
    let other = fold::of_chain(tables, position.chain)?.map(|fold| session::by_id(tables, fold.upload)).transpose()?;
    Ok(chain::referenced(tables, position.chain)?.retry_at <= now
        && other.flatten().is_none_or(|session| now >= session.touched + LEASE))
}

pub(super) fn open_session(tables: &Connection, fold: Fold) -> rusqlite::Result<Option<UploadSession>> {
    Ok(session::by_id(tables, fold.upload)?.filter(|session| session.state == State::Open))
}
