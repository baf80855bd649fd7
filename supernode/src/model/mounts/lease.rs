//! Keeps other writers out of the directory of an exclusive mount. Works at every feature level.
//!
//! Invariant (P7): while a lease has a row, only its mount has changed anything at or below its directory. Time only
//! decides whether a conflicting change is refused or ends the lease. Leases therefore never overlap, and a leased
//! directory never moves, so a lease is stored as a path and one index lookup finds it.
//!
//! Callers authorize a change before they check it here, because the refusal names the holder (P9).

use proto::rights::Rights;
use rusqlite::Connection;

use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;
use crate::model::mounts::registration::{self, Mount};
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(old_levels::MOUNTS);

/// The rights that a lease needs.
pub(crate) const RIGHTS: Rights = Rights::ALL.without(Rights::MANAGE);

/// The leases and delegations that conflict with a change.
#[derive(Clone, Copy)]
pub(crate) enum Leases<'a> {
    /// The entry at this path changes.
    Entry(&'a str),
    /// The whole tree at this path is deleted or replaced. Not even its holder may do that to a leased directory.
    Tree(&'a str),
    /// Like `Tree`, at both paths.
    Move { from: &'a str, to: &'a str },
    /// Like `Entry`, but an expired lease refuses the change too. For changes that no user waits for.
    Avoided(&'a str),
    /// No lease refuses the change, for example because mounts show neither the trash nor the history.
    Exempt,
}

/// The mounts whose expired leases conflict with a change.
#[derive(Clone)]
#[must_use = "end these leases if the change is applied"]
pub(crate) struct Expired(Vec<u64>);

impl Expired {
    pub(crate) fn end(&self, tables: &Connection) -> rusqlite::Result<()> {
        self.0.iter().try_for_each(|id| registration::remove(tables, *id))
    }
}

/// The mount whose lease covers `path`, even if the lease has expired.
pub(crate) fn above(tables: &Connection, path: &str) -> rusqlite::Result<Option<Mount>> {
    let prefix = format!("{path}/");
    let query = "SELECT * FROM mounts WHERE lease <= ?1 ORDER BY lease DESC LIMIT 1";
    let nearest: Option<Mount> = TABLES.first(tables, query, [&prefix])?;
    Ok(nearest.filter(|mount| mount.lease.as_deref().is_some_and(|lease| prefix.starts_with(lease))))
}

/// Whether the lease of the calling mount covers `path`.
pub(crate) fn is_own(at: ApplyContext<'_>, path: &str) -> rusqlite::Result<bool> {
    Ok(above(at.tables, path)?.is_some_and(|mount| Some(mount.id) == at.mount.id))
}

/// Whether a lease at, above or below `path` was live at the time of `at`, and has not been renewed since.
pub(crate) fn has_unrenewed(at: ApplyContext<'_>, path: &str) -> rusqlite::Result<bool> {
    Ok(of_tree(at, path)?.iter().any(|mount| mount.is_live(at.now) && mount.renewed <= at.now))
}

pub(super) fn of_another(at: ApplyContext<'_>, path: &str) -> rusqlite::Result<Option<Mount>> {
    Ok(above(at.tables, path)?.filter(|mount| Some(mount.id) != at.mount.id))
}

/// Checks a change against the leases of other mounts. Writes nothing.
pub(in crate::model) fn check(at: ApplyContext<'_>, leases: Leases<'_>) -> Result<Expired, ApplyError> {
    let holders = match leases {
        Leases::Entry(path) | Leases::Avoided(path) => Vec::from_iter(of_another(at, path)?),
        Leases::Tree(path) => of_tree(at, path)?,
        Leases::Move { from, to } => [of_tree(at, from)?, of_tree(at, to)?].concat(),
        Leases::Exempt => Vec::new(),
    };
    let mut expired = Vec::new();
    for mount in holders {
        if mount.is_live(at.now) || Some(mount.id) == at.mount.id || matches!(leases, Leases::Avoided(_)) {
            return Err(mount.refuse(at.tables, &mount.description.0.path, "leased")?.into());
        }
        expired.push(mount.id);
    }
    Ok(Expired(expired))
}

/// The leases at or below `path`, or else the lease of another mount above it.
pub(in crate::model) fn of_tree(at: ApplyContext<'_>, path: &str) -> rusqlite::Result<Vec<Mount>> {
    let query = "SELECT * FROM mounts WHERE lease >= ?1 || '/' AND lease < ?1 || '0' ORDER BY lease";
    let below: Vec<Mount> = TABLES.all(at.tables, query, [path])?;
    Ok(if below.is_empty() { Vec::from_iter(of_another(at, path)?) } else { below })
}

/// Ends the lease of another mount on `path`, where a file is about to be stored.
pub(in crate::model) fn displace(at: ApplyContext<'_>, path: &str) -> rusqlite::Result<()> {
    of_another(at, path)?.map_or(Ok(()), |mount| registration::remove(at.tables, mount.id))
}
