//! Rows of the locks that mounts hold on files. A lock expires with its mount, and then lasts until another mount
//! needs it.

use std::collections::BTreeMap;

use common::ids::{BucketId, DirectoryId, VersionId};
use common::path::RemotePath;
use rusqlite::Connection;
use service::row::{self, NUMBER_MAX, sql, unreadable};

use crate::model::added::AddedAt;
use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;
use crate::model::levels;
use crate::model::mounts::place;
use crate::model::mounts::registration::{self, Mount};
use crate::model::names::inode;
use crate::model::versions::version;

const TABLES: AddedAt = AddedAt(levels::MOUNTS);

service::row! {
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

pub(crate) fn of_file(tables: &Connection, bucket: BucketId, number: u64) -> rusqlite::Result<Vec<Lock>> {
    let query = "SELECT * FROM locks WHERE bucket_id = ?1 AND number = ?2";
    row::all(tables, query, (sql(bucket), sql(number.min(NUMBER_MAX))))
}

pub(crate) fn of_mount(tables: &Connection, mount: u64, limit: u32) -> rusqlite::Result<Vec<Lock>> {
    row::all(tables, "SELECT * FROM locks WHERE mount_id = ?1 ORDER BY number LIMIT ?2", (sql(mount), limit))
}

/// The locks on the files that are now at or below `path`.
pub(crate) fn below(tables: &Connection, bucket: BucketId, path: &RemotePath) -> rusqlite::Result<Vec<Lock>> {
    let (mut is_below, mut found) = (BTreeMap::new(), Vec::new());
    for lock in row::all::<Lock>(tables, "SELECT * FROM locks WHERE bucket_id = ?1", [sql(bucket)])? {
        let is_inside = match is_below.get(&lock.directory) {
            Some(known) => *known,
            None => place::path_of(tables, lock.directory)?.is_some_and(|own| path.contains(&own)),
        };
        is_below.insert(lock.directory, is_inside);
        found.extend(is_inside.then_some(lock));
    }
    Ok(found)
}

/// Removes the `conflicting` locks of other mounts, or none of them if one has not expired.
pub(super) fn take_over(at: ApplyContext<'_>, subject: &str, conflicting: &[Lock]) -> Result<(), ApplyError> {
    let of_others = || conflicting.iter().filter(|lock| Some(lock.mount) != at.mount.id);
    for lock in of_others() {
        let holder = lock.holder(at.tables)?;
        if holder.is_live(at.now) {
            return Err(holder.refuse(at.tables, subject, "locked")?.into());
        }
    }
    Ok(of_others().try_for_each(|lock| release(at.tables, lock.mount, lock.number))?)
}

pub(crate) fn release(tables: &Connection, mount: u64, number: u64) -> rusqlite::Result<()> {
    let statement = "DELETE FROM locks WHERE mount_id = ?1 AND number = ?2";
    row::execute(tables, statement, (sql(mount), sql(number.min(NUMBER_MAX))))
}

/// Records that the file with the version `id` has moved to `directory`.
pub(crate) fn follow(tables: &Connection, id: VersionId, directory: DirectoryId) -> rusqlite::Result<()> {
    let row = version::referenced(tables, id)?;
    let statement = "UPDATE locks SET directory_id = ?3 WHERE bucket_id = ?1 AND number = ?2";
    TABLES.execute(tables, statement, (sql(row.bucket), sql(inode::of_version(&row).number), sql(directory)))
}
