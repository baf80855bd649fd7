//! The conditions on which a delegation is granted, and kept after a change of rights.
//!
//! Invariant (P9): a holder answers calls without a permission check, so a delegation ends before its login loses a
//! right on which it depends. Grants to everyone do not count.

use common::ids::{BucketId, UserId};
use common::path::RemotePath;
use proto::mounts::v1::{DelegateRequest, DelegationKind};
use proto::names_log::v1 as log;
use proto::names_log::v1::Demand;
use proto::names_log::v1::demand::Reach;
use proto::rights::Rights;
use rusqlite::Connection;

use super::table::{self, Delegation};
use crate::core::delegation::demand::demand;
use crate::core::permission::Caller;
use crate::model::access::{access_key, rules, user};
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::{bucket, kv_store, restrictions};
use crate::model::error::split_refusal;
use crate::model::mounts::path_lock::{self, Claim};
use crate::model::mounts::place::Directory;
use crate::model::mounts::{lease, lock, registration};

const PER_MOUNT_MAX: u64 = 128;
const PER_USER_MAX: u64 = 10_000;

/// A delegation that the tables allow.
pub(crate) struct Offer {
    pub(crate) bucket: BucketId,
    pub(crate) path: RemotePath,
    pub(crate) kind: DelegationKind,
    pub(crate) may_write: bool,
}

/// Returns `None` if the directory cannot be delegated, whatever the reason (P9). Writes nothing.
pub(crate) fn offer(at: ApplyContext<'_>, caller: Caller, asked: &DelegateRequest) -> rusqlite::Result<Option<Offer>> {
    let tables = at.tables;
    let Some(mount) = registration::by_id(tables, asked.mount_id)? else { return Ok(None) };
    let Ok(Directory { path, .. }) = split_refusal(Directory::find(tables, caller, asked.directory))? else {
        return Ok(None);
    };
    let Some(bucket) = bucket::resolve(tables, &path)?.filter(|bucket| bucket.view.is_live()) else { return Ok(None) };
    if mount.is_path_lock()
        || mount.lease.is_some()
        || !mount.belongs_to(tables, caller)?
        || kv_store::is_store(tables, bucket.id)?
        || bucket::details(tables, bucket.id)?.is_some_and(|details| details.audit_reads)
        || !lease::of_tree(at, path.as_str())?.is_empty()
        || table::count_of_mount(tables, mount.id)? >= PER_MOUNT_MAX
        || table::count_of_user(tables, caller.id)? >= PER_USER_MAX
    {
        return Ok(None);
    }
    let rights = rules::rights(tables, caller, &path)?;
    for kind in [asked.kind()].into_iter().chain(asked.accepts_read.then_some(DelegationKind::Read)) {
        let defers = kind > DelegationKind::Read;
        let tolerated = if defers { DelegationKind::None } else { DelegationKind::Read };
        let overlap = Demand { mount_id: mount.id, ..demand(path.as_str(), Reach::Tree, tolerated) };
        let is_refused = kind == DelegationKind::None
            || !rights.contains(needed_rights(kind))
            || (defers && (mount.description.0.read_only || restrictions::has_rules(tables, bucket.id)?))
            || !table::conflicting(tables, &overlap)?.is_empty()
            || (kind == DelegationKind::WriteBack && is_locked_by_another(at, mount.id, bucket.id, &path)?);
        if !is_refused {
            return Ok(Some(Offer { bucket: bucket.id, path, kind, may_write: rights.contains(Rights::WRITE) }));
        }
    }
    Ok(None)
}

fn needed_rights(kind: DelegationKind) -> Rights {
    if kind > DelegationKind::Read { lease::RIGHTS } else { Rights::LIST.union(Rights::READ) }
}

fn is_locked_by_another(at: ApplyContext<'_>, own: u64, bucket: BucketId, path: &RemotePath) -> rusqlite::Result<bool> {
    for lock in lock::below(at.tables, bucket, path)? {
        if lock.mount != own && lock.holder(at.tables)?.is_live(at.now) {
            return Ok(true);
        }
    }
    let claim = Claim { path, is_deep: true, is_shared: false };
    Ok(!path_lock::conflicting(at.tables, claim, at.now, 1)?.is_empty())
}

/// The holders from which a command may take a right.
#[derive(Clone, Copy)]
pub(crate) enum RightsLoss<'a> {
    User(u64),
    UserNamed(&'a str),
    /// The owner of the access key with this login id.
    KeyOwner(u64),
    SsoUser(&'a log::SsoLogin),
    /// Everyone, at and below a path.
    Below(&'a str),
}

impl RightsLoss<'_> {
    /// Call this before the command is applied.
    pub(crate) fn affected(self, tables: &Connection) -> rusqlite::Result<Option<Affected>> {
        Ok(match self {
            Self::User(id) => Some(Affected::OfUser(UserId::new(id))),
            Self::UserNamed(name) => user::by_name(tables, name)?.map(|user| Affected::OfUser(user.id)),
            Self::KeyOwner(login) => access_key::of_login(tables, login)?.map(|key| Affected::OfUser(key.user)),
            Self::SsoUser(login) => user::of_sso_login(tables, login)?.map(|user| Affected::OfUser(user.id)),
            Self::Below(path) => path.parse().ok().map(Affected::Below),
        })
    }
}

/// The delegations from which a command may take a right.
pub(crate) enum Affected {
    OfUser(UserId),
    Below(RemotePath),
}

/// Call this after the command has run. Each affected delegation that has lost a right conflicts with it.
pub(crate) fn review(at: ApplyContext<'_>, affected: &Affected) -> rusqlite::Result<()> {
    let Some(watch) = at.delegations else { return Ok(()) };
    let of_tree = |path| demand(path, Reach::Tree, DelegationKind::None);
    let (rows, demand) = match affected {
        Affected::OfUser(user) => {
            (table::of_user(at.tables, *user)?, Demand { user_id: Some(user.get()), ..of_tree("/") })
        }
        Affected::Below(path) => (table::conflicting(at.tables, &of_tree(path.as_str()))?, of_tree(path.as_str())),
    };
    let mut ended = Vec::new();
    for row in rows {
        if !has_its_rights(at.tables, &row)? {
            ended.push(row.id);
        }
    }
    let mut conflicts = watch.conflicts.borrow_mut();
    conflicts.add(demand, ended);
    conflicts.is_urgent = true;
    Ok(())
}

fn has_its_rights(tables: &Connection, row: &Delegation) -> rusqlite::Result<bool> {
    let Ok((_, caller)) = split_refusal(user::caller(tables, Some(row.login.0)))? else { return Ok(false) };
    let rights = rules::rights(tables, caller, &row.path()?)?;
    Ok(rights.contains(needed_rights(row.kind.0)) && (!row.may_write || rights.contains(Rights::WRITE)))
}
