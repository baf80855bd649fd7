//! Rows of registered mounts. A row holds the mount's lease, and its locks end with the row.

use std::time::Duration;

use common::error::Kind;
use common::ids::UserId;
use common::path::RemotePath;
use common::time::ClusterTime;
use proto::error::ErrorCode;
use proto::mounts::v1::MountDescription;
use proto::rights::Rights;
use raft_server::row::{self, Encoded, NUMBER_MAX, sql, unreadable};
use rusqlite::Connection;

use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::{rules, share, user};
use crate::model::apply_context::{ApplyContext, MountContext};
use crate::model::error::ApplyError;

/// How many mounts one change examines.
const WRITERS_EXAMINED_MAX: u32 = 256;

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct Mount in mounts {
        pub(crate) id: u64 = mount_id,
        pub(crate) user: UserId = user_id,
        /// The path of the leased directory, with a trailing slash.
        pub(crate) lease: Option<String>,
        pub(crate) description: Encoded<MountDescription>,
        pub(crate) renewed: ClusterTime = renewed_millis,
        /// From this time on, a conflicting request ends the lease or a lock.
        pub(crate) expires: ClusterTime = expires_millis,
        pub(crate) lock_count: u64,
    }
}

impl Mount {
    pub(crate) fn is_live(&self, now: ClusterTime) -> bool {
        now < self.expires
    }

    /// Whether the row is a WebDAV lock instead of a mount.
    pub(crate) const fn is_path_lock(&self) -> bool {
        self.description.0.lock.is_some()
    }

    pub(crate) fn set_lock_epoch(&self, tables: &Connection, lock_epoch: u64) -> rusqlite::Result<()> {
        if self.description.0.lock_epoch == lock_epoch {
            return Ok(());
        }
        let description = Encoded(MountDescription { lock_epoch, ..self.description.0.clone() });
        row::execute(tables, "UPDATE mounts SET description = ?2 WHERE mount_id = ?1", (sql(self.id), sql(description)))
    }

    pub(crate) fn user_name(&self, tables: &Connection) -> rusqlite::Result<String> {
        Ok(user::by_id(tables, self.user)?.map(|user| user.name).unwrap_or_default())
    }

    /// Whether `caller` may act as this mount. An access key must cover a part of it, or be able to write all of its
    /// lease or path lock.
    pub(crate) fn belongs_to(&self, tables: &Connection, caller: Caller) -> rusqlite::Result<bool> {
        if self.user != caller.id || caller.key.is_none() {
            return Ok(self.user == caller.id);
        }
        let path: RemotePath = self.description.0.path.parse().map_err(unreadable)?;
        let (scope, rights) = rules::key_scope(tables, caller)?;
        let covers = if self.lease.is_some() || self.is_path_lock() {
            scope.contains(&path) && rights.contains(Rights::WRITE)
        } else {
            scope.contains(&path) || path.contains(&scope)
        };
        Ok(covers && !is_share_link(tables, caller)?)
    }

    /// The refusal of a change of `subject`, which this mount has `leased` or `locked`.
    pub(super) fn refuse(&self, tables: &Connection, subject: &str, verb: &str) -> rusqlite::Result<Refusal> {
        let (MountDescription { host, directory, .. }, id) = (&self.description.0, self.id);
        let user = self.user_name(tables)?;
        if self.is_path_lock() {
            let message = format!("{subject} is {verb} by {user}, whose WebDAV client is at {host}");
            let hint = format!("close the file there, or run `dbfs lease break {id:016x}`");
            return Ok(Refusal::new(Kind::Conflict, ErrorCode::Leased, message).hint(hint));
        }
        let message = format!("{subject} is {verb} by {user}, whose mount {id:016x} is at {host}:{directory}");
        let hint = format!("`dbfs lease list` shows the mount; unmount it, or run `dbfs lease break {id:016x}`");
        Ok(Refusal::new(Kind::Conflict, ErrorCode::Leased, message).hint(hint))
    }
}

pub(crate) fn is_share_link(tables: &Connection, caller: Caller) -> rusqlite::Result<bool> {
    caller.key.map_or(Ok(false), |key| Ok(share::by_login(tables, key.login())?.is_some()))
}

pub(crate) fn by_id(tables: &Connection, id: u64) -> rusqlite::Result<Option<Mount>> {
    if id > NUMBER_MAX {
        return Ok(None);
    }
    row::first(tables, "SELECT * FROM mounts WHERE mount_id = ?1", [sql(id)])
}

/// Returns the context in which `caller` writes as the mount `id`.
/// Errors: the mount relies on a lease that it does not have (P7).
pub(crate) fn enter<'a>(
    at: ApplyContext<'a>,
    caller: Caller,
    id: u64,
    exclusive: bool,
) -> Result<ApplyContext<'a>, ApplyError> {
    let mount = match by_id(at.tables, id)?.filter(|mount| !mount.is_path_lock()) {
        Some(mount) if (!exclusive || mount.lease.is_some()) && mount.belongs_to(at.tables, caller)? => {
            MountContext { id: Some(id), lock_epoch: mount.description.0.lock_epoch, ..MountContext::default() }
        }
        _ if exclusive => return Err(lost(id).into()),
        _ => MountContext::default(),
    };
    Ok(ApplyContext { mount, ..at })
}

/// Refuses a change that relies on the locks of `epoch`, if its mount has lost a lock since (P7).
pub(crate) fn check_lock_epoch(at: ApplyContext<'_>, epoch: u64) -> Result<(), Refusal> {
    if epoch == 0 || epoch == at.mount.lock_epoch {
        return Ok(());
    }
    let message = "the mount has lost a lock: it was broken, or expired and was taken over";
    Err(Refusal::new(Kind::Conflict, ErrorCode::LockLost, message))
}

pub(crate) fn lost(id: u64) -> Refusal {
    let message = format!("mount {id:016x} has lost its lease: it was broken, or expired and was taken over");
    Refusal::new(Kind::Conflict, ErrorCode::LeaseLost, message).hint("mount the directory again")
}

pub(crate) fn remove(tables: &Connection, id: u64) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM mounts WHERE mount_id = ?1", [sql(id)])
}

/// Ends every lease and lock, because after a rebuild the caches of their holders may be ahead of the tables.
pub(crate) fn remove_all(tables: &Connection) -> rusqlite::Result<()> {
    row::execute(tables, "DELETE FROM mounts WHERE mount_id >= 0", [])
}

/// The mounts of `user`, most recently renewed first.
pub(crate) fn of_user(tables: &Connection, user: UserId) -> rusqlite::Result<Vec<Mount>> {
    row::all(tables, "SELECT * FROM mounts WHERE user_id = ?1 ORDER BY renewed_millis DESC", [sql(user)])
}

/// Whether a shared mount other than the caller's may write at `path`, and was renewed within `period`. Also true if
/// there are too many mounts to examine.
pub(crate) fn has_other_writer(at: ApplyContext<'_>, path: &RemotePath, period: Duration) -> rusqlite::Result<bool> {
    let query = "SELECT * FROM mounts WHERE renewed_millis >= ?1 ORDER BY renewed_millis LIMIT ?2";
    let since = at.now.as_millis().saturating_sub(period.as_millis() as u64);
    let recent: Vec<Mount> = row::all(at.tables, query, (sql(since), WRITERS_EXAMINED_MAX))?;
    for mount in recent.iter().filter(|mount| Some(mount.id) != at.mount.id && !mount.is_path_lock()) {
        let MountDescription { path: root, exclusive, read_only, .. } = &mount.description.0;
        if !exclusive
            && !read_only
            && root.parse().is_ok_and(|root: RemotePath| root.contains(path))
            && let Some(user) = user::by_id(at.tables, mount.user)?
            && rules::rights(at.tables, user.unrestricted_caller(), path)?.contains(Rights::WRITE)
        {
            return Ok(true);
        }
    }
    Ok(recent.len() == WRITERS_EXAMINED_MAX as usize)
}

/// Up to `limit` mounts that have not been renewed for `millis`.
pub(crate) fn silent(tables: &Connection, now: ClusterTime, millis: u64, limit: u32) -> rusqlite::Result<Vec<u64>> {
    let query = "SELECT mount_id FROM mounts WHERE renewed_millis < ?1 ORDER BY renewed_millis LIMIT ?2";
    row::all(tables, query, (sql(now.as_millis().saturating_sub(millis)), limit))
}

/// The number of live mounts, and of those with a lease.
pub(crate) fn count_live(tables: &Connection, now: ClusterTime) -> rusqlite::Result<(u64, u64)> {
    let query = "SELECT count(*), count(lease) FROM mounts
                 WHERE expires_millis > ?1 AND mount_id NOT IN (SELECT mount_id FROM path_locks)";
    row::one(tables, query, [sql(now)])
}
