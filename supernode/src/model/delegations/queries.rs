//! Refuses a query whose answer a holder's deferred changes would alter. Run the check in the query's own snapshot.
//!
//! Invariant (P9): a caller neither recalls nor notices a delegation where they have no right.

use common::path::RemotePath;
use proto::mounts::v1::{DelegationKind, UnsentScope};
use proto::names_log::v1::demand::Reach;
use proto::names_log::v1::{Demand, Recall};
use proto::rights::Rights;
use raft_server::row::NUMBER_MAX;
use rusqlite::Connection;

use super::table::{self, Delegation};
use super::unsent::{Report, key_of};
use crate::core::delegation::demand::{Conflicts, demand};
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::rules;
use crate::model::buckets::bucket;
use crate::model::error::ApplyError;
use crate::model::names::tree::{self, PathLookup};

/// The part of the namespace at a path on which a query depends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extent {
    Entry,
    /// An entry that a mount asks for. Every path through a directory needs this answer, so the directory's time may
    /// lack the changes of its entries.
    Lookup,
    /// The locks on a file. A holder may keep a lock that its programs have released.
    Locks,
    /// The entries of a directory.
    Children,
    Tree,
    /// A tree that the request goes on to delete.
    Deletion,
}

/// Errors: a refusal that carries the recall.
pub(crate) fn check_read(
    tables: &Connection,
    caller: Caller,
    path: &RemotePath,
    extent: Extent,
) -> Result<(), ApplyError> {
    check_read_by_mount(tables, caller, 0, path, extent)
}

/// Like [`check_read`], but skips the delegations of `mount_id`. A false id makes only the caller's own answer stale.
pub(crate) fn check_read_by_mount(
    tables: &Connection,
    caller: Caller,
    mount_id: u64,
    path: &RemotePath,
    extent: Extent,
) -> Result<(), ApplyError> {
    let mount_id = mount_id.min(NUMBER_MAX);
    let (mut tolerated, wanted) = match extent {
        Extent::Deletion => (DelegationKind::None, Rights::DELETE),
        Extent::Entry | Extent::Lookup | Extent::Locks | Extent::Children | Extent::Tree => {
            (DelegationKind::Read, Rights::LIST.union(Rights::READ))
        }
    };
    if !table::has_higher(tables, tolerated, mount_id)? {
        return Ok(());
    }
    let of_caller = |path: &str, reach, tolerated| Demand { mount_id, ..demand(path, reach, tolerated) };
    let reach =
        if matches!(extent, Extent::Entry | Extent::Lookup | Extent::Locks) { Reach::Entry } else { Reach::Tree };
    let rows = table::conflicting(tables, &of_caller(path.as_str(), reach, tolerated))?;
    if !rows.is_empty() && is_hit(tables, path, extent)? {
        tolerated = DelegationKind::Create;
    }
    let mut conflicts = Conflicts::default();
    for row in rows {
        let root = row.path()?;
        let is_covered = root.contains(path);
        let demand = match extent {
            Extent::Children if is_covered => of_caller(path.as_str(), Reach::Entry, tolerated),
            // The listing shows the attributes of the delegated directory.
            Extent::Children if root.parent().as_ref() == Some(path) => {
                of_caller(root.as_str(), Reach::Entry, DelegationKind::Create)
            }
            Extent::Children => continue,
            // The demand must not prevent grants in buckets that are hidden from the caller.
            _ if path.is_root() => of_caller(&format!("/{}", root.bucket().unwrap_or_default()), reach, tolerated),
            _ => of_caller(path.as_str(), reach, tolerated),
        };
        if row.kind.0 > demand.tolerated()
            && !is_unaffected(tables, &row, path, extent)?
            && rules::has_any_below(tables, caller, if is_covered { path } else { &root }, wanted)?
        {
            conflicts.add(demand, [row.id]);
        }
    }
    conflicts.into_recall().map_or(Ok(()), |recall| Err(Refusal::needs_recall(recall).into()))
}

/// Whether the holder of `row` has reported that it will not alter the answer to a query.
pub(super) fn is_unaffected(
    tables: &Connection,
    row: &Delegation,
    path: &RemotePath,
    extent: Extent,
) -> rusqlite::Result<bool> {
    if !table::has_report(tables, row.id)? {
        return Ok(false);
    }
    let report = Report { tables, id: row.id };
    let Some(key) = key_of(&row.path()?, path) else {
        // The query is about a directory above the delegated one.
        let reaches_below = extent == Extent::Tree && report.has_path_below("")?;
        return Ok(extent != Extent::Deletion && !reaches_below && !report.has("", UnsentScope::Time)?);
    };
    for ancestor in key.match_indices('/').filter_map(|(slash, _)| key.get(..slash)) {
        if report.has(ancestor, UnsentScope::Tree)? {
            return Ok(false);
        }
    }
    let is_affected = match extent {
        Extent::Lookup => report.has(key, UnsentScope::Attributes)?,
        Extent::Entry => report.has(key, UnsentScope::Time)?,
        Extent::Children => report.has(key, UnsentScope::Time)? || report.has_child(key)?,
        Extent::Tree => report.has(key, UnsentScope::Time)? || report.has_path_below(key)?,
        Extent::Locks | Extent::Deletion => true,
    };
    Ok(!is_affected)
}

/// Whether the query concerns one existing entry, which no deferred new file can alter.
fn is_hit(tables: &Connection, path: &RemotePath, extent: Extent) -> rusqlite::Result<bool> {
    let Some(bucket) = bucket::resolve(tables, path)? else { return Ok(false) };
    Ok(match tree::lookup(tables, &bucket, path)? {
        PathLookup::File { .. } => !matches!(extent, Extent::Deletion | Extent::Locks),
        PathLookup::Directory(_) => matches!(extent, Extent::Entry | Extent::Lookup),
        PathLookup::Nothing { .. } | PathLookup::BelowFile(_) => false,
    })
}

/// Whether a change of `path` would wait for a recall that has begun.
pub(crate) fn is_being_recalled(tables: &Connection, path: &str) -> rusqlite::Result<bool> {
    let rows = table::conflicting(tables, &demand(path, Reach::Entry, DelegationKind::None))?;
    Ok(rows.iter().any(Delegation::is_recalled))
}

/// The recall after which the tables have the changes of all holders.
pub(crate) fn recall_for_backup(tables: &Connection) -> rusqlite::Result<Option<Recall>> {
    let everything = demand("/", Reach::Tree, DelegationKind::Read);
    let rows = table::conflicting(tables, &everything)?;
    let mut conflicts = Conflicts::default();
    conflicts.add(everything, rows.iter().map(|row| row.id));
    Ok(conflicts.into_recall())
}
