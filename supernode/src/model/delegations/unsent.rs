//! The paths that the holder of a recalled write-back delegation may still change through its queue.
//!
//! Invariant (P2): a mount acknowledges no queued change outside its report. A recall is never withdrawn, so the report
//! stays true until the delegation is lowered, which deletes it. It is replicated, so any member can answer reads.
//!
//! A row has the part of a path after the delegated directory, with its leading slash. Every report has a row for that
//! directory itself, with the empty path.

use common::path::RemotePath;
use proto::error::ErrorCode;
use proto::mounts::v1::{DelegationKind, UnsentChanges, UnsentPath, UnsentScope};
use raft_server::row::{self, sql};
use rusqlite::Connection;

use super::table::{Delegation, has_report};
use crate::core::refusal::Refusal;
use crate::model::error::ApplyError;
use crate::model::names::file_name;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(old_levels::UNSENT_PATHS);

/// The limit on the paths of one report, with the names of its linked files (P10).
const REPORT_BYTES_MAX: usize = 1 << 20;
/// Each path counts as this much longer.
const ROW_BYTES: usize = 64;

fn awaits_report(tables: &Connection, row: &Delegation) -> rusqlite::Result<bool> {
    Ok(row.kind.0 == DelegationKind::WriteBack && row.is_recalled() && !has_report(tables, row.id)?)
}

/// Turns the report of a mount into one for [`insert`]. Returns `None` if it can have no effect.
pub(crate) fn resolve(
    tables: &Connection,
    row: &Delegation,
    report: &UnsentChanges,
) -> Result<Option<UnsentChanges>, ApplyError> {
    let root = row.path()?;
    let mut paths = Vec::new();
    for unsent in &report.paths {
        let path = if unsent.path.is_empty() { Ok(root.clone()) } else { root.join(&unsent.path) };
        let path = path.map_err(|error| Refusal::invalid(ErrorCode::Path, error))?;
        let scope = if unsent.scope() == UnsentScope::None { UnsentScope::Tree } else { unsent.scope() };
        paths.extend(relative(&root, &path, scope));
    }
    if !awaits_report(tables, row)? {
        return Ok(None);
    }
    let mut bytes: usize = paths.iter().map(|unsent| unsent.path.len() + ROW_BYTES).sum();
    for number in &report.linked_files {
        for name in file_name::with_number(tables, *number)? {
            let unsent = name.path(tables)?.and_then(|path| relative(&root, &path, UnsentScope::Tree));
            bytes += unsent.as_ref().map_or(0, |unsent| unsent.path.len()) + ROW_BYTES;
            if bytes > REPORT_BYTES_MAX {
                return Ok(None);
            }
            paths.extend(unsent);
        }
    }
    Ok((bytes <= REPORT_BYTES_MAX).then_some(UnsentChanges { delegation_id: row.id, paths, linked_files: Vec::new() }))
}

fn relative(root: &RemotePath, path: &RemotePath, scope: UnsentScope) -> Option<UnsentPath> {
    Some(UnsentPath { path: key_of(root, path)?.trim_start_matches('/').to_owned(), scope: scope.into() })
}

/// The form in which a row has `path`. `None` if the path lies outside `root`.
pub(super) fn key_of<'a>(root: &RemotePath, path: &'a RemotePath) -> Option<&'a str> {
    path.as_str().strip_prefix(root.as_str()).filter(|_| root.contains(path))
}

pub(crate) fn insert(tables: &Connection, row: &Delegation, paths: &[UnsentPath]) -> rusqlite::Result<()> {
    if !awaits_report(tables, row)? {
        return Ok(());
    }
    let statement = "INSERT INTO unsent_paths VALUES (?1, ?2, ?3)
                     ON CONFLICT DO UPDATE SET scope = max(scope, excluded.scope)";
    [UnsentPath::default()].iter().chain(paths).try_for_each(|unsent| {
        let key = if unsent.path.is_empty() { String::new() } else { format!("/{}", unsent.path) };
        row::execute(tables, statement, (sql(row.id), key, i32::from(unsent.scope())))
    })
}

#[derive(Clone, Copy)]
pub(super) struct Report<'a> {
    pub(super) tables: &'a Connection,
    pub(super) id: u64,
}

impl Report<'_> {
    /// Whether `key` has at least `scope`.
    pub(super) fn has(self, key: &str, scope: UnsentScope) -> rusqlite::Result<bool> {
        let query = "SELECT EXISTS (SELECT 1 FROM unsent_paths WHERE delegation_id = ?1 AND path = ?2 AND scope >= ?3)";
        TABLES.one(self.tables, query, (sql(self.id), key, i32::from(scope)))
    }

    pub(super) fn has_child(self, key: &str) -> rusqlite::Result<bool> {
        let query = "SELECT EXISTS (SELECT 1 FROM unsent_paths WHERE delegation_id = ?1
                     AND path > ?2 || '/' AND path < ?2 || '0' AND instr(substr(path, length(?2) + 2), '/') = 0)";
        TABLES.one(self.tables, query, (sql(self.id), key))
    }

    pub(super) fn has_path_below(self, key: &str) -> rusqlite::Result<bool> {
        let query = "SELECT EXISTS (SELECT 1 FROM unsent_paths WHERE delegation_id = ?1
                     AND path > ?2 || '/' AND path < ?2 || '0')";
        TABLES.one(self.tables, query, (sql(self.id), key))
    }
}
