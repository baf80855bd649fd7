//! The room that the quotas of the directories, of the bucket and of its owner leave at a path.
//!
//! Invariant (P9): a writer learns the room and whose limit it is, as refusals would tell her. She learns the limit too
//! only if she may list all that it counts. A link learns nothing.

use common::ids::DirectoryId;
use common::path::RemotePath;
use proto::mounts::v1::{QuotaRoom, Quotas};
use proto::rights::Rights;
use rusqlite::Connection;

use crate::core::directory_quota::{self, DirectoryQuota};
use crate::core::headroom::{Headroom, Holder, Unit};
use crate::core::permission::Caller;
use crate::core::quota::{Quota, Scope, Usage};
use crate::model::access::{rules, user};
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::buckets::usage;
use crate::model::counter::QUOTA_CHANGES;
use crate::model::error::ApplyError;
use crate::model::fields::parse_path;
use crate::model::mounts::registration::is_share_link;
use crate::model::names::inode;
use crate::model::names::tree::{self, PathLookup};
use crate::model::quotas::table;
use crate::model::trash::purger::{self, Demand, Purger};

/// The most paths that [`in_bucket`] compares (P10).
const GRANTED_PATHS_MAX: usize = 8;

/// The tightest limits at a path. `None` means no limit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PathRoom {
    pub(crate) bytes: Option<Headroom>,
    pub(crate) files: Option<Headroom>,
    /// Every limit, innermost first. `None` if the caller may not learn them.
    pub(crate) all: Option<Vec<PlacedRoom>>,
}

/// The room under one limit, and the tree that the limit applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PlacedRoom {
    pub(crate) room: Headroom,
    directory: DirectoryId,
    /// The number of components in the directory's path.
    pub(crate) depth: usize,
    /// The limit is that of the bucket or of its owner.
    pub(crate) counts_versions: bool,
}

/// The room for new files in the directory at `path`, or beside any other entry there. It has no limits for a caller
/// who may not write there, and for a link.
pub(crate) fn at_path(
    at: ApplyContext<'_>,
    caller: Caller,
    path: &RemotePath,
    demand: Demand,
) -> rusqlite::Result<PathRoom> {
    let ApplyContext { tables, now, .. } = at;
    let Some(bucket) = bucket::resolve(tables, path)? else { return Ok(PathRoom::default()) };
    let may_write = rules::rights(tables, caller, path)?.contains(Rights::WRITE) && !is_share_link(tables, caller)?;
    let Some(owner) = user::by_id(tables, bucket.owner)?.filter(|_| may_write) else { return Ok(PathRoom::default()) };
    let viewer = Viewer { tables, caller, bucket: &bucket, path };
    let scope = &viewer.purge_scope()?;
    let quota = Purger { tables, now, bucket: bucket.id, scope }.quota(&bucket, &owner, demand)?;
    let all = viewer.list_rooms(quota)?;
    let tightest = |unit| all.iter().map(|it| &it.room).filter(|it| it.unit == unit).min_by_key(|it| it.left).cloned();
    Ok(PathRoom { bytes: tightest(Unit::Bytes), files: tightest(Unit::Files), all: Some(all) })
}

/// Describes `rooms` for a mount.
pub(crate) fn to_wire(tables: &Connection, rooms: &[PlacedRoom]) -> rusqlite::Result<Quotas> {
    let mut quotas = Quotas { changes: QUOTA_CHANGES.get(tables)?, ..Quotas::default() };
    for placed in rooms {
        quotas.rooms.push(QuotaRoom {
            directory: inode::of_directory(tables, placed.directory)?.number,
            depth: placed.depth as u32,
            counts_versions: placed.counts_versions,
            ..placed.room.to_wire()
        });
    }
    Ok(quotas)
}

/// The bytes that `caller` can add if she names no path. Her own quota limits them, or for an access key with a path,
/// the quotas there.
pub(crate) fn of_caller(at: ApplyContext<'_>, caller: Caller) -> rusqlite::Result<Option<Headroom>> {
    let tables = at.tables;
    let (scope, rights) = rules::key_scope(tables, caller)?;
    if !scope.is_root() {
        return Ok(at_path(at, caller, &scope, Demand::of_inquiry(0))?.bytes);
    }
    let Some(user) = user::by_id(tables, caller.id)?.filter(|it| it.quota_bytes.is_some()) else { return Ok(None) };
    let mut quota = user.quota(u64::MAX);
    if rights.contains(Rights::DELETE) {
        quota = quota.with_usage(Scope::Owner, usage::of_owner(tables, user.id)?);
    }
    let limit = quota.limit().filter(|_| rights.contains(Rights::LIST));
    Ok(quota.room().map(|left| Headroom { holder: Holder::Owner, unit: Unit::Bytes, left, limit }))
}

/// The room at that path of the bucket `name` where `caller` can add the most bytes. `None` if she may write nowhere in
/// it, or is a link.
pub(crate) fn in_bucket(at: ApplyContext<'_>, caller: Caller, name: &str) -> Result<Option<PathRoom>, ApplyError> {
    if is_share_link(at.tables, caller)? {
        return Ok(None);
    }
    let writable = rules::visible(at.tables, caller, &parse_path(&format!("/{name}"))?, Rights::WRITE)?;
    let mut rooms = Vec::new();
    for below in writable.subtrees().take(GRANTED_PATHS_MAX) {
        let path = parse_path(format!("/{name}/{below}").trim_end_matches('/'))?;
        rooms.push(at_path(at, caller, &path, Demand::of_inquiry(0))?);
    }
    Ok(rooms.into_iter().max_by_key(|room| room.bytes.as_ref().map_or(u64::MAX, |it| it.left)))
}

/// The quotas of the directories at and above `path`, innermost first. The path need not exist.
pub(crate) fn quotas_at(
    tables: &Connection,
    bucket: &Bucket,
    path: &RemotePath,
) -> rusqlite::Result<Vec<DirectoryQuota>> {
    if !bucket.view.is_live() || !table::exists_in(tables, bucket.id)? {
        return Ok(Vec::new());
    }
    match tree::lookup(tables, bucket, path)? {
        PathLookup::Directory(directory)
        | PathLookup::File { directory, .. }
        | PathLookup::Nothing { above: directory, .. } => table::above(tables, bucket.id, directory),
        PathLookup::BelowFile(_) => Ok(Vec::new()),
    }
}

/// A logged-in caller who writes at `path`.
#[derive(Clone, Copy)]
pub(crate) struct Viewer<'a> {
    pub(crate) tables: &'a Connection,
    pub(crate) caller: Caller,
    pub(crate) bucket: &'a Bucket,
    pub(crate) path: &'a RemotePath,
}

impl Viewer<'_> {
    /// The room under each limit of the directories at and above the path, innermost first, and then under `quota`.
    pub(crate) fn list_rooms(self, quota: Quota) -> rusqlite::Result<Vec<PlacedRoom>> {
        let mut rooms = Vec::new();
        for limited in quotas_at(self.tables, self.bucket, self.path)? {
            let depth = limited.path.matches('/').count();
            for unit in Unit::ALL.into_iter().filter(|unit| limited.limits.of(*unit).is_some()) {
                let room = self.of_directory(&limited, unit)?;
                rooms.push(PlacedRoom { room, directory: limited.directory, depth, counts_versions: false });
            }
        }
        let directory = self.bucket.directory;
        rooms.extend(self.of_bucket(quota)?.map(|room| PlacedRoom {
            room,
            directory,
            depth: 1,
            counts_versions: true,
        }));
        Ok(rooms)
    }

    /// The room that `quota` leaves. It must have a limit on `unit`.
    pub(crate) fn of_directory(self, quota: &DirectoryQuota, unit: Unit) -> rusqlite::Result<Headroom> {
        let sees_usage = may_list(self.tables, self.caller, &quota.path)?;
        let holder = if quota.directory == self.bucket.directory {
            Holder::Bucket(self.bucket.name.clone())
        } else if sees_usage || directory_quota::contains(&quota.path, self.path.as_str()) {
            Holder::Directory(quota.path.clone())
        } else {
            Holder::OtherLink
        };
        let limit = quota.limits.of(unit).filter(|_| sees_usage);
        Ok(Headroom { holder, unit, left: quota.left(unit).unwrap_or(u64::MAX), limit })
    }

    /// The room that the `quota` of the bucket or of its owner leaves. `None` without a limit.
    pub(crate) fn of_bucket(self, quota: Quota) -> rusqlite::Result<Option<Headroom>> {
        let Some((scope, left)) = quota.scope().zip(quota.room()) else { return Ok(None) };
        let (holder, sees_usage) = match scope {
            Scope::Bucket => {
                let name = &self.bucket.name;
                (Holder::Bucket(name.clone()), may_list(self.tables, self.caller, &format!("/{name}"))?)
            }
            Scope::Owner => (Holder::Owner, self.may_list_all_of_owner()?),
        };
        Ok(Some(Headroom { holder, unit: Unit::Bytes, left, limit: quota.limit().filter(|_| sees_usage) }))
    }

    pub(crate) fn may_list_all_of_owner(self) -> rusqlite::Result<bool> {
        let (scope, rights) = rules::key_scope(self.tables, self.caller)?;
        let is_owner = self.caller.admin || self.caller.id == self.bucket.owner;
        Ok(is_owner && scope.is_root() && rights.contains(Rights::LIST))
    }

    /// Lowers the purgeable bytes of `usage` to those that the caller's writes may purge.
    pub(crate) fn narrow(self, at: ApplyContext<'_>, usage: Usage) -> rusqlite::Result<Usage> {
        let scope = &self.purge_scope()?;
        Purger { tables: self.tables, now: at.now, bucket: self.bucket.id, scope }.narrow(usage, u64::MAX)
    }

    fn purge_scope(self) -> rusqlite::Result<purger::Scope> {
        let Self { tables, caller, bucket, path } = self;
        purger::Scope::in_command(tables, || purger::Scope::of_writer(tables, caller, bucket, path))
    }
}

/// Whether `caller` may know the usage of the directory at `path`.
pub(crate) fn may_list(tables: &Connection, caller: Caller, path: &str) -> rusqlite::Result<bool> {
    let Ok(path) = path.parse::<RemotePath>() else { return Ok(false) };
    Ok(rules::rights(tables, caller, &path)?.contains(Rights::LIST))
}
