//! Versions that an edit has replaced: a patch, an update that kept chunks, or a program's change in place.
//!
//! Such a version names its *successor*, the next version of the file that still exists, and costs only the bytes in
//! which they differ. If it is an [intermediate state](super::intermediate), its row says when it is thinned.
//!
//! Invariants (P8): the newest of these versions costs its whole size, so every shared byte is charged once. A version
//! that is current has no row here.

use std::collections::BTreeSet;

use common::ids::{BucketId, VersionId};
use common::time::ClusterTime;
use proto::names::v1::ByteRanges;
use raft_server::row::{self, Encoded, TableRow, amount, sql};
use rusqlite::Connection;

use crate::core::difference::{Changed, Difference, thinning_period};
use crate::model::buckets::bucket;
use crate::model::levels;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;
use crate::model::versions::version::{self, Version};

const TABLES: AddedAt = AddedAt(old_levels::SPACE_RULES);
/// At lower levels, a version that is due may be a save.
const MARKS: AddedAt = AddedAt(levels::KEPT_SAVES);

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct Edited in edited_versions {
        pub(crate) version: VersionId = version_id,
        pub(crate) bucket: BucketId = bucket_id,
        successor: VersionId = successor_id,
        changed: Encoded<ByteRanges>,
        shared_bytes: u64,
        /// Only for an intermediate state: the time up to which it and the earlier ones show the file's content.
        covered: Option<ClusterTime> = covered_millis,
        /// When the state is thinned, if ever.
        pub(crate) due: Option<ClusterTime> = due_millis,
    }
}

/// The replacement of a current version.
#[derive(Clone, Copy)]
pub(in crate::model) struct Succession<'a> {
    pub(in crate::model) old: &'a Version,
    pub(in crate::model) new: VersionId,
    pub(in crate::model) difference: &'a Difference,
    /// A mount discards `old`, so it does not count as a kept version of its hour or day.
    pub(in crate::model) is_discarded: bool,
    /// `old` is no save, so it may be thinned.
    pub(in crate::model) is_intermediate: bool,
}

impl Edited {
    pub(crate) const fn is_intermediate(&self) -> bool {
        self.covered.is_some()
    }

    /// Replaces the successor and the changed ranges, and adjusts the charge.
    fn update(&self, tables: &Connection, successor: VersionId, changed: &Changed) -> rusqlite::Result<()> {
        let shared_bytes = changed.shared_bytes(version::referenced(tables, self.version)?.size_bytes);
        let statement =
            "UPDATE edited_versions SET successor_id = ?2, changed = ?3, shared_bytes = ?4 WHERE version_id = ?1";
        let values = (sql(self.version), sql(successor), sql(Encoded(changed.encode())), sql(shared_bytes));
        row::execute(tables, statement, values)?;
        bucket::charge(tables, self.bucket, amount(self.shared_bytes)? - amount(shared_bytes)?, 0)
    }

    fn add_changes(&self, tables: &Connection, successor: VersionId, more: &Changed) -> rusqlite::Result<()> {
        self.update(tables, successor, &Changed::decode(&self.changed.0).union(more))
    }

    fn remove(&self, tables: &Connection) -> rusqlite::Result<()> {
        self.update(tables, self.successor, &Changed::everything())?;
        row::execute(tables, "DELETE FROM edited_versions WHERE version_id = ?1", [sql(self.version)])
    }
}

pub(crate) fn by_id(tables: &Connection, id: VersionId) -> rusqlite::Result<Option<Edited>> {
    TABLES.first(tables, "SELECT * FROM edited_versions WHERE version_id = ?1", [sql(id)])
}

fn predecessor(tables: &Connection, id: VersionId) -> rusqlite::Result<Option<Edited>> {
    TABLES.first(tables, "SELECT * FROM edited_versions WHERE successor_id = ?1 ORDER BY version_id LIMIT 1", [sql(id)])
}

/// The bytes of `row` that count against quotas.
pub(crate) fn cost(tables: &Connection, row: &Version) -> rusqlite::Result<u64> {
    Ok(row.size_bytes.saturating_sub(by_id(tables, row.id)?.map_or(0, |edited| edited.shared_bytes)))
}

/// Call this while the old version is still current.
pub(in crate::model) fn record(tables: &Connection, now: ClusterTime, edit: Succession<'_>) -> rusqlite::Result<()> {
    let Succession { old, difference, is_intermediate, .. } = edit;
    let earlier = predecessor(tables, old.id)?.and_then(|earlier| earlier.covered);
    let covered = if edit.is_discarded { earlier } else { Some(now) };
    let period = earlier.and_then(|earlier| thinning_period(earlier, now)).filter(|_| is_intermediate);
    let row = Edited {
        version: old.id,
        bucket: old.bucket,
        successor: edit.new,
        changed: Encoded(difference.changed.encode()),
        shared_bytes: difference.changed.shared_bytes(old.size_bytes),
        covered: covered.filter(|_| is_intermediate),
        due: period.map(|period| now + period),
    };
    row.insert(tables)?;
    bucket::charge(tables, old.bucket, -amount(row.shared_bytes)?, 0)
}

/// Charges the whole size of a version that becomes current again.
pub(in crate::model) fn revive(tables: &Connection, id: VersionId) -> rusqlite::Result<()> {
    by_id(tables, id)?.map_or(Ok(()), |own| own.remove(tables))
}

/// Takes out a version that is about to stop counting. Its predecessor pays for the bytes that only those two shared.
pub(in crate::model) fn unlink(tables: &Connection, id: VersionId) -> rusqlite::Result<()> {
    let own = by_id(tables, id)?;
    match (predecessor(tables, id)?, &own) {
        (Some(earlier), Some(own)) => earlier.add_changes(tables, own.successor, &Changed::decode(&own.changed.0))?,
        (Some(earlier), None) => earlier.remove(tables)?,
        (None, _) => {}
    }
    own.map_or(Ok(()), |own| own.remove(tables))
}

/// Records that the versions `moved` have got their own copies of the ranges `rewritten`. They no longer share these
/// with the versions before and after them.
pub(in crate::model) fn separate(
    tables: &Connection,
    moved: &BTreeSet<VersionId>,
    rewritten: &Changed,
) -> rusqlite::Result<()> {
    for id in moved {
        let earlier = predecessor(tables, *id)?.filter(|earlier| !moved.contains(&earlier.version));
        let own = by_id(tables, *id)?.filter(|own| !moved.contains(&own.successor));
        earlier.iter().chain(&own).try_for_each(|row| row.add_changes(tables, row.successor, rewritten))?;
    }
    Ok(())
}

/// Up to `limit` intermediate states that are due at `now`, earliest first. Continues after the row `after`.
pub(crate) fn due(
    tables: &Connection,
    now: ClusterTime,
    after: Option<&Edited>,
    limit: u32,
) -> rusqlite::Result<Vec<Edited>> {
    let query = "SELECT * FROM edited_versions WHERE due_millis <= ?1 AND (due_millis, version_id) > (?2, ?3)
                 ORDER BY due_millis, version_id LIMIT ?4";
    let time = after.and_then(|row| row.due).unwrap_or_default();
    MARKS.all(tables, query, (sql(now), sql(time), sql(after.map(|row| row.version).unwrap_or_default()), limit))
}
