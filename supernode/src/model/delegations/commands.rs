//! Finds the delegations that conflict with a log command.
//!
//! A command states its *demands* as it runs, always after it has authorized the path (P9). A conflict does not stop
//! it. Instead, [`watch`] undoes the whole command afterwards, including its stored reply. A batch is thus never split
//! (P4), no refusal depends on names that a holder has deferred, and one attempt recalls all holders.

use std::cell::RefCell;

use common::path::RemotePath;
use consensus::level_of_tables;
use proto::mounts::v1::DelegationKind;
use proto::names_log::v1::demand::Reach;
use proto::names_log::v1::{Demand, Recall};
use raft_server::row;

use super::queries::{self, Extent};
use super::table;
use crate::core::delegation::demand::demand;
use crate::core::node::NameIn;
use crate::model::apply_context::{ApplyContext, DelegationWatch};
use crate::model::buckets::bucket::Bucket;
use crate::model::command_cache::Savepoint;
use crate::model::names::file_name;
use crate::model::names::tree::{self, PathLookup};
use crate::model::upgrade::old_levels;

/// What becomes of the changes of a command that conflicts with a delegation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnConflict {
    Undo,
    Keep,
}

/// Runs `work`, and recalls the delegations that conflict with it. An enclosing watch reports that recall too.
pub(crate) fn watch<T>(
    at: ApplyContext<'_>,
    on_conflict: OnConflict,
    work: impl FnOnce(ApplyContext<'_>) -> rusqlite::Result<T>,
) -> rusqlite::Result<(T, Option<Recall>)> {
    let tables = at.tables;
    let Some(first) = table::next_holder(tables, 0)? else { return Ok((work(at)?, None)) };
    let only_holder = table::next_holder(tables, first)?.is_none().then_some(first);
    let watch = DelegationWatch { only_holder, conflicts: RefCell::default() };
    let cached = Savepoint::new(tables);
    if on_conflict == OnConflict::Undo {
        row::execute(tables, "SAVEPOINT watched", [])?;
    }
    let outcome = work(ApplyContext { delegations: Some(&watch), ..at })?;
    let recall = watch.conflicts.into_inner().into_recall();
    if on_conflict == OnConflict::Undo {
        if recall.is_some() {
            row::execute(tables, "ROLLBACK TO watched", [])?;
            cached.roll_back(tables);
        }
        row::execute(tables, "RELEASE watched", [])?;
    }
    if let Some(recall) = &recall {
        table::recall(tables, recall)?;
        if let Some(outer) = at.delegations {
            outer.conflicts.borrow_mut().merge(recall);
        }
    }
    Ok((outcome, recall))
}

impl ApplyContext<'_> {
    /// The outcome depends on the entry at `path`, or on its absence.
    pub(crate) fn demand_lookup(self, bucket: &Bucket, path: &RemotePath) -> rusqlite::Result<()> {
        if !self.has_other_holders() {
            return Ok(());
        }
        let tolerated = match tree::lookup(self.tables, bucket, path)? {
            PathLookup::File { .. } | PathLookup::Directory(_) => DelegationKind::Create,
            PathLookup::Nothing { .. } | PathLookup::BelowFile(_) => DelegationKind::Read,
        };
        self.demand(path.as_str(), Reach::Entry, tolerated).map(drop)
    }

    /// Like [`ApplyContext::demand_lookup`], for a command that changes nothing at `path`.
    pub(crate) fn demand_read(self, bucket: &Bucket, path: &RemotePath) -> rusqlite::Result<()> {
        if !self.has_other_holders() {
            return Ok(());
        }
        let rows = table::conflicting(self.tables, &demand(path.as_str(), Reach::Entry, DelegationKind::Read))?;
        let mut is_unaffected = !rows.is_empty();
        for row in &rows {
            is_unaffected &= queries::is_unaffected(self.tables, row, path, Extent::Lookup)?;
        }
        if is_unaffected { Ok(()) } else { self.demand_lookup(bucket, path) }
    }

    /// The command takes a lock. A holder that defers changes also delays the release of its locks.
    pub(crate) fn demand_lock(self, path: &RemotePath, reach: Reach) -> rusqlite::Result<()> {
        let recalls_creation = level_of_tables(self.tables)? >= old_levels::KEPT_LOCKS;
        let tolerated = if recalls_creation { DelegationKind::Read } else { DelegationKind::Create };
        self.demand(path.as_str(), reach, tolerated).map(drop)
    }

    /// The command changes `path`. That also changes the link count at the other names of a file.
    pub(crate) fn demand_change(self, bucket: &Bucket, path: &str, reach: Reach) -> rusqlite::Result<()> {
        if self.demand(path, reach, DelegationKind::None)?
            && file_name::may_have_links(self.tables, bucket.id)?
            && let Ok(path) = path.parse::<RemotePath>()
            && let PathLookup::File { directory, .. } = tree::lookup(self.tables, bucket, &path)?
        {
            let name = NameIn { directory, name: path.name().unwrap_or_default() };
            for other in file_name::other_paths(self.tables, name)? {
                self.demand(other.as_str(), Reach::Entry, DelegationKind::None)?;
            }
        }
        Ok(())
    }

    /// The command deletes or restores a tree without visiting its files, which may have names anywhere in `bucket`.
    pub(crate) fn demand_link_counts(self, bucket: &Bucket) -> rusqlite::Result<()> {
        if self.has_other_holders() && file_name::may_have_links(self.tables, bucket.id)? {
            self.demand_bucket(bucket, DelegationKind::None)?;
        }
        Ok(())
    }

    /// The calling mount moves the directory `path`.
    pub(in crate::model) fn demand_own_move(self, path: &RemotePath) -> rusqlite::Result<()> {
        self.demand(path.as_str(), Reach::Own, DelegationKind::None).map(drop)
    }

    pub(crate) fn demand_snapshot(self, bucket: &Bucket) -> rusqlite::Result<()> {
        self.demand_bucket(bucket, DelegationKind::Read)
    }

    /// The command changes the settings, the owner or a quota of `bucket`.
    pub(crate) fn demand_new_rules(self, bucket: &Bucket) -> rusqlite::Result<()> {
        self.demand_new_rules_at(&format!("/{}", bucket.name))
    }

    /// The command changes a rule for the tree at `path`. That concerns the delegations at, above and below it.
    pub(crate) fn demand_new_rules_at(self, path: &str) -> rusqlite::Result<()> {
        if let Some(watch) = self.delegations {
            watch.conflicts.borrow_mut().is_urgent = true;
        }
        self.demand(path, Reach::Tree, DelegationKind::None).map(drop)
    }

    fn demand_bucket(self, bucket: &Bucket, tolerated: DelegationKind) -> rusqlite::Result<()> {
        self.demand(&format!("/{}", bucket.name), Reach::Tree, tolerated).map(drop)
    }

    /// Returns false if the demand is already known, or nobody can conflict with it.
    fn demand(self, path: &str, reach: Reach, tolerated: DelegationKind) -> rusqlite::Result<bool> {
        let Some(watch) = self.delegations.filter(|_| reach == Reach::Own || self.has_other_holders()) else {
            return Ok(false);
        };
        let demand = Demand { mount_id: self.mount.id.unwrap_or(0), ..demand(path, reach, tolerated) };
        let mut conflicts = watch.conflicts.borrow_mut();
        if conflicts.has(&demand) {
            return Ok(false);
        }
        let rows = table::conflicting(self.tables, &demand)?;
        conflicts.add(demand, rows.iter().map(|row| row.id));
        Ok(true)
    }

    fn has_other_holders(self) -> bool {
        self.delegations.is_some_and(|watch| watch.only_holder.is_none() || watch.only_holder != self.mount.id)
    }
}
