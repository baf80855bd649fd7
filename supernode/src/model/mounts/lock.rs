//! Rows of the locks that mounts hold on files. A lock expires with its mount, and then lasts until another mount
//! needs it.

use std::collections::BTreeMap;

use common::ids::{BucketId, DirectoryId};
use common::path::RemotePath;
use raft_server::row::{self, NUMBER_MAX, sql, unreadable};
use rusqlite::Connection;

use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;
use crate::model::mounts::place;
use crate::model::mounts::registration::{self, Mount};
use crate::model::names::file_name::{self, FileName};
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(old_levels::MOUNTS);

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct Lock in locks {
        pub(crate) mount: u64 = mount_id,
        pub(crate) number: u64,
        pub(crate) bucket: BucketId = bucket_id,
        pub(crate) directory: DirectoryId = directory_id,
        pub(crate) is_exclusive: bool,
        pub(crate) path: String,
    }
}

impl Lock {
    pub(crate) fn holder(&self, tables: &Connection) -> rusqlite::Result<Mount> {
        registration::by_id(tables, self.mount)?.ok_or_else(|| unreadable("a lock has no mount"))
    }
}

/// Includes the locks of mounts without hard links, which have a number for each name.
pub(crate) fn of_file(tables: &Connection, bucket: BucketId, number: u64) -> rusqlite::Result<Vec<Lock>> {
    let parameters = (sql(bucket), sql(number.min(NUMBER_MAX)));
    let query = "SELECT * FROM locks WHERE bucket_id = ?1 AND number = ?2";
    let mut locks: Vec<Lock> = row::all(tables, query, parameters)?;
    let query = "SELECT * FROM
                 (SELECT own_number FROM file_names WHERE bucket_id = ?1 AND number = ?2 AND own_number != ?2)
                 CROSS JOIN locks ON bucket_id = ?1 AND number = own_number";
    locks.extend(AddedAt(old_levels::SAFEGUARDS).all(tables, query, parameters)?);
    Ok(locks)
}

pub(crate) fn of_mount(tables: &Connection, mount: u64, limit: u32) -> rusqlite::Result<Vec<Lock>> {
    row::all(tables, "SELECT * FROM locks WHERE mount_id = ?1 ORDER BY number LIMIT ?2", (sql(mount), limit))
}

/// The locks on the files that now have a name at or below `path`.
pub(crate) fn below(tables: &Connection, bucket: BucketId, path: &RemotePath) -> rusqlite::Result<Vec<Lock>> {
    let (mut is_below, mut found) = (BTreeMap::new(), Vec::new());
    for lock in row::all::<Lock>(tables, "SELECT * FROM locks WHERE bucket_id = ?1", [sql(bucket)])? {
        let names = file_name::with_number(tables, lock.number)?;
        let mut is_inside = false;
        for directory in names.iter().map(|name| name.directory).chain([lock.directory]) {
            let is_own_below = match is_below.get(&directory) {
                Some(known) => *known,
                None => place::path_of(tables, directory)?.is_some_and(|own| path.contains(&own)),
            };
            is_below.insert(directory, is_own_below);
            is_inside |= is_own_below;
        }
        found.extend(is_inside.then_some(lock));
    }
    Ok(found)
}

/// Removes the `conflicting` locks of other mounts, or none of them if one has not expired.
pub(crate) fn take_over(at: ApplyContext<'_>, subject: &str, conflicting: &[Lock]) -> Result<(), ApplyError> {
    let of_others = || conflicting.iter().filter(|lock| Some(lock.mount) != at.mount.id);
    for lock in of_others() {
        let holder = lock.holder(at.tables)?;
        if holder.is_live(at.now) {
            return Err(holder.refuse(at.tables, subject, "locked")?.into());
        }
    }
    for lock in of_others() {
        lock.holder(at.tables)?.set_lock_epoch(at.tables, 0)?;
        release(at.tables, lock.mount, lock.number)?;
    }
    Ok(())
}

pub(crate) fn release(tables: &Connection, mount: u64, number: u64) -> rusqlite::Result<()> {
    let statement = "DELETE FROM locks WHERE mount_id = ?1 AND number = ?2";
    row::execute(tables, statement, (sql(mount), sql(number.min(NUMBER_MAX))))
}

/// Records that `name` has moved to `directory`.
pub(crate) fn follow(tables: &Connection, name: &FileName, directory: DirectoryId) -> rusqlite::Result<()> {
    let statement = "UPDATE locks SET directory_id = ?4 WHERE bucket_id = ?1 AND number IN (?2, ?3)";
    TABLES.execute(tables, statement, (sql(name.bucket), sql(name.number), sql(name.own_number), sql(directory)))
}
