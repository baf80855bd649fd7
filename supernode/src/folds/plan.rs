//! Chooses the folds that a cluster should begin.

use std::collections::BTreeSet;
use std::time::Duration;

use common::lifecycle::Session as State;
use common::time::ClusterTime;
use proto::names_log::v1 as log;
use rusqlite::Connection;

use crate::model::clusters::cluster::ClusterNumber;
use crate::model::clusters::location;
use crate::model::patches::chain::{self, Position};
use crate::model::patches::fold::{self, Fold};
use crate::model::patches::{base, member};
use crate::model::uploads::session::{self, UploadSession};
use crate::model::versions::{extents, version};

/// The folds that one cluster runs at a time. As many again may run for waiting readers.
const RUNNING_MAX: usize = 16;
/// The chains that one plan examines for each reason.
const EXAMINED_MAX: u32 = 256;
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
    pub(crate) now: ClusterTime,
    pub(crate) fold_after: Duration,
    pub(crate) patch_bytes_max: u64,
}

impl Planner {
    /// The folds to begin. `None` if there is nothing to commit, not even a renewal or a failure.
    pub(crate) fn plan(&self, tables: &Connection) -> rusqlite::Result<Option<Vec<log::PatchPosition>>> {
        let current = fold::of_cluster(tables, self.cluster)?;
        let awaited = self.awaited.iter().map(|position| (*position, position.sequence, 2 * RUNNING_MAX));
        let unhurried = self.unhurried(tables)?.into_iter().map(|(position, asked)| (position, asked, RUNNING_MAX));
        let mut begun: Vec<log::PatchPosition> = Vec::new();
        for (position, sequence, limit) in awaited.chain(unhurried) {
            if current.len() + begun.len() < limit
                && begun.iter().all(|other| other.chain_id != position.chain)
                && may_begin(tables, position, self.now)?
                && self.is_responsible(tables, position)?
            {
                begun.push(log::PatchPosition { chain_id: position.chain, sequence });
            }
        }
        let mut has_work = !begun.is_empty();
        for fold in current {
            let is_renewed = open_session(tables, fold)?.is_some_and(|open| self.now < open.touched + RENEWAL_PERIOD);
            has_work |= !is_renewed || !self.running.contains(&fold.upload.get());
        }
        Ok(has_work.then_some(begun))
    }

    /// The folds for which nobody waits, each with the sequence to ask for. The sequence 0 stands for the head.
    fn unhurried(&self, tables: &Connection) -> rusqlite::Result<Vec<(Position, u64)>> {
        if !self.accepting.contains(&self.cluster) {
            return Ok(Vec::new());
        }
        let since = ClusterTime::from_millis(self.now.as_millis().saturating_sub(self.fold_after.as_millis() as u64));
        let idle = chain::idle(tables, since, self.now, EXAMINED_MAX)?;
        let mut folds: Vec<_> = idle.iter().map(|chain| (chain.position(), 0)).collect();
        if chain::is_space_short(tables, self.patch_bytes_max)? {
            for base in base::needed(tables, self.now, EXAMINED_MAX)? {
                folds.extend(member::first_unfolded(tables, base)?.map(|it| (it.position(), it.sequence)));
            }
        }
        Ok(folds)
    }

    /// Prefers a cluster that stores the base, because only that one can keep its chunks. If all clusters are full, one
    /// still tries for a waiting reader.
    fn is_responsible(&self, tables: &Connection, position: Position) -> rusqlite::Result<bool> {
        let base = base::below(tables, position)?.version;
        let blob = extents::after(tables, base, 0, 1)?.first().map_or(base, |extent| extent.blob);
        let locations = location::of(tables, blob, version::referenced(tables, blob)?.cluster)?;
        let holders: BTreeSet<_> = locations.iter().filter(|it| !it.damaged).map(|it| it.cluster).collect();
        let choices = [&(&holders & &self.accepting), &self.accepting, &holders];
        Ok(choices.iter().find(|clusters| !clusters.is_empty()).is_none_or(|it| it.contains(&self.cluster)))
    }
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
