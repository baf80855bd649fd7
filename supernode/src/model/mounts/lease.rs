//! Keeps other writers out of the directory of an exclusive mount. Works at every feature level.
//!
//! Invariant (P7): while a lease has a row, only its mount has changed anything at or below its directory. Time only
//! decides whether a conflicting change is refused or ends the lease. Leases therefore never overlap, and a leased
//! directory never moves, so a lease is stored as a path and one index lookup finds it.
//!
//! Callers authorize a change before they check it here, because the refusal names the holder (P9).

use consensus::level_of_tables;
use rusqlite::Connection;
use service::row;

use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;
use crate::model::levels;
use crate::model::mounts::registration::{self, Mount};

/// The mounts whose expired leases conflict with a change.
#[must_use = "end these leases if the change is applied"]
pub(crate) struct Expired(Vec<u64>);

impl Expired {
    pub(crate) fn end(self, tables: &Connection) -> rusqlite::Result<()> {
        self.0.into_iter().try_for_each(|id| registration::remove(tables, id))
    }
}

/// The mount whose lease covers `path`, even if the lease has expired.
pub(crate) fn above(tables: &Connection, path: &str) -> rusqlite::Result<Option<Mount>> {
    if level_of_tables(tables)? < levels::MOUNTS {
        return Ok(None);
    }
    let prefix = format!("{path}/");
    let query = "SELECT * FROM mounts WHERE lease <= ?1 ORDER BY lease DESC LIMIT 1";
    let nearest: Option<Mount> = row::first(tables, query, [&prefix])?;
    Ok(nearest.filter(|mount| mount.lease.as_deref().is_some_and(|lease| prefix.starts_with(lease))))
}

fn of_another(at: ApplyContext<'_>, path: &str) -> rusqlite::Result<Option<Mount>> {
    Ok(above(at.tables, path)?.filter(|mount| Some(mount.id) != at.mount.id))
}

/// Checks a change of the entry at `path`. Writes nothing.
pub(crate) fn check(at: ApplyContext<'_>, path: &str) -> Result<Expired, ApplyError> {
    judge(at, of_another(at, path)?)
}

/// Checks a change that moves, deletes or replaces the whole tree at `path`. Not even its holder may do that to a
/// leased directory. Writes nothing.
pub(crate) fn check_tree(at: ApplyContext<'_>, path: &str) -> Result<Expired, ApplyError> {
    if level_of_tables(at.tables)? < levels::MOUNTS {
        return Ok(Expired(Vec::new()));
    }
    let query = "SELECT * FROM mounts WHERE lease >= ?1 || '/' AND lease < ?1 || '0' ORDER BY lease";
    let below: Vec<Mount> = row::all(at.tables, query, [path])?;
    if below.is_empty() { check(at, path) } else { judge(at, below) }
}

fn judge(at: ApplyContext<'_>, holders: impl IntoIterator<Item = Mount>) -> Result<Expired, ApplyError> {
    let mut expired = Vec::new();
    for mount in holders {
        if mount.is_live(at.now) || Some(mount.id) == at.mount.id {
            return Err(mount.refuse(at.tables, &mount.description.0.path, "leased")?.into());
        }
        expired.push(mount.id);
    }
    Ok(Expired(expired))
}

/// Ends the lease of another mount on `path`, where a file is about to be stored.
pub(crate) fn displace(at: ApplyContext<'_>, path: &str) -> rusqlite::Result<()> {
    of_another(at, path)?.map_or(Ok(()), |mount| registration::remove(at.tables, mount.id))
}
