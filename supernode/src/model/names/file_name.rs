//! The names of renamed and hard-linked files, by inode number. Other files have no row, so creating one costs nothing
//! here.
//!
//! Each name of a linked file has its own version, so snapshots, the trash and salvage see ordinary copies.
//!
//! Invariant: the versions at all names of a file have the same number, content and metadata entries. That includes
//! names in deleted directories, which may be restored. A name that misses a change becomes a separate file.

use std::collections::BTreeMap;

use common::ids::{BucketId, DirectoryId, UserId, VersionId};
use common::path::RemotePath;
use proto::mounts::LINKS_MAX;
use proto::names_log::v1::Commit;
use raft_server::row::{self, Encoded, NUMBER_MAX, TableRow, sql, unreadable};
use rusqlite::Connection;

use crate::core::key_id::AccessKeyId;
use crate::core::node::NameIn;
use crate::core::permission::Caller;
use crate::model::apply_context::ApplyContext;
use crate::model::names::{change_time, inode, tree};
use crate::model::schema::TRASH;
use crate::model::snapshots::snapshot::View;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;
use crate::model::versions::version::{self, Version};

const TABLES: AddedAt = AddedAt(old_levels::SAFEGUARDS);

raft_server::row! {
    #[derive(Clone, Debug, PartialEq)]
    pub(crate) struct FileName in file_names {
        pub(crate) number: u64,
        pub(crate) bucket: BucketId = bucket_id,
        /// Identifies the file: its version when it got its first row. Writers choose their numbers, so an equal
        /// number must not make a name part of another file (P9). The first hard link changes it (`linked.rs`).
        pub(crate) file: VersionId = file_id,
        pub(crate) directory: DirectoryId = directory_id,
        pub(crate) name: String,
        /// The number that mounts without hard links see. It differs between the names of a file.
        pub(crate) own_number: u64,
        /// The latest of these times is when the file last gained, lost or changed a name.
        pub(crate) changed_nanos: i64,
        /// The user and the access key that gave the file this name.
        pub(crate) user: UserId = user_id,
        pub(crate) key: Option<AccessKeyId> = key_id,
    }
}

pub(crate) fn at(tables: &Connection, place: NameIn<'_>) -> rusqlite::Result<Option<FileName>> {
    let query = "SELECT * FROM file_names WHERE directory_id = ?1 AND name = ?2";
    TABLES.first(tables, query, (sql(place.directory), place.name))
}

/// Whether a file in `directory` has been renamed or linked.
pub(crate) fn exist_in(tables: &Connection, directory: DirectoryId) -> rusqlite::Result<bool> {
    row::one(tables, "SELECT EXISTS (SELECT 1 FROM file_names WHERE directory_id = ?1)", [sql(directory)])
}

pub(crate) fn with_number(tables: &Connection, number: u64) -> rusqlite::Result<Vec<FileName>> {
    let query = "SELECT * FROM file_names WHERE number = ?1 ORDER BY bucket_id, file_id, directory_id, name LIMIT ?2";
    TABLES.all(tables, query, (sql(number.min(NUMBER_MAX)), LINKS_MAX))
}

/// The names of the linked files with the id `file`. A restore of a file that has changed gives that id to another.
pub(in crate::model) fn of_linked_file(
    tables: &Connection,
    bucket: BucketId,
    file: u64,
) -> rusqlite::Result<Vec<FileName>> {
    let query = "SELECT * FROM file_names INDEXED BY linked_names
                 WHERE file_id = ?1 AND file_id >= 4611686018427387904 AND bucket_id = ?2
                 ORDER BY number DESC, directory_id DESC, name DESC LIMIT ?3";
    row::all(tables, query, (sql(file), sql(bucket), 2 * LINKS_MAX))
}

/// The other paths of the file at `place`.
pub(crate) fn other_paths(tables: &Connection, place: NameIn<'_>) -> rusqlite::Result<Vec<RemotePath>> {
    let Some(name) = at(tables, place)? else { return Ok(Vec::new()) };
    name.others(tables)?.iter().filter_map(|other| other.path(tables).transpose()).collect()
}

/// Returns false only if no file in `bucket` has several names.
pub(in crate::model) fn may_have_links(tables: &Connection, bucket: BucketId) -> rusqlite::Result<bool> {
    let query = "SELECT EXISTS (SELECT 1 FROM file_names WHERE bucket_id = ?1 AND own_number != number)";
    TABLES.one(tables, query, [sql(bucket)])
}

/// Changes the time that all names of the file at `place` show.
pub(in crate::model) fn touch(at: ApplyContext<'_>, place: NameIn<'_>) -> rusqlite::Result<()> {
    let Some(commit) = change_time::commit_of(at) else { return Ok(()) };
    let time_nanos = at.mount.time_nanos.unwrap_or(commit.nanos);
    let statement = "UPDATE file_names SET changed_nanos = ?3, last_commit = ?4 WHERE directory_id = ?1 AND name = ?2";
    row::execute(at.tables, statement, (sql(place.directory), place.name, time_nanos, sql(Encoded(commit))))
}

impl FileName {
    /// The first row of the file whose version is `row`.
    pub(in crate::model) fn new(row: &Version, place: NameIn<'_>, caller: Caller) -> Self {
        let number = inode::of_version(row).number;
        Self {
            number,
            bucket: row.bucket,
            file: row.id,
            directory: place.directory,
            name: place.name.to_owned(),
            own_number: number,
            changed_nanos: i64::MIN,
            user: caller.id,
            key: caller.key,
        }
    }

    /// Returns `None` in a deleted directory.
    pub(crate) fn path(&self, tables: &Connection) -> rusqlite::Result<Option<RemotePath>> {
        Ok(View::LIVE.path_of(tables, self.directory)?.and_then(|above| format!("{above}/{}", self.name).parse().ok()))
    }

    pub(crate) fn version(&self, tables: &Connection) -> rusqlite::Result<Version> {
        let id = tree::file(tables, self.directory, &self.name)?.ok_or_else(|| unreadable("a name has no file"))?;
        version::referenced(tables, id)
    }

    /// The file's other names, including those in deleted directories.
    pub(crate) fn others(&self, tables: &Connection) -> rusqlite::Result<Vec<Self>> {
        let query = "SELECT * FROM file_names WHERE number = ?1 AND bucket_id = ?2 AND file_id = ?3
                     AND (directory_id != ?4 OR name != ?5) ORDER BY directory_id, name";
        row::all(tables, query, (sql(self.number), sql(self.bucket), sql(self.file), sql(self.directory), &self.name))
    }

    /// Whether another file with several names has the same number. A mount could not tell the two apart.
    pub(in crate::model) fn is_ambiguous(&self, tables: &Connection) -> rusqlite::Result<bool> {
        let query = "SELECT EXISTS (SELECT 1 FROM file_names WHERE number = ?1 AND file_id != ?2
                     GROUP BY bucket_id, file_id HAVING count(*) > 1)";
        row::one(tables, query, (sql(self.number), sql(self.file)))
    }

    /// Inserts the row for `place`. Unlinking a version deletes its row, so every move and replacement ends with this.
    pub(in crate::model) fn insert_at(self, tables: &Connection, place: NameIn<'_>) -> rusqlite::Result<()> {
        if !TABLES.exist(tables)? {
            return Ok(());
        }
        Self { directory: place.directory, name: place.name.to_owned(), ..self }.insert(tables)
    }

    /// Call this after the version at this name, now at `place`, has changed without those at the other names. A
    /// linked name becomes a separate file.
    pub(in crate::model) fn continue_alone(self, at: ApplyContext<'_>, place: NameIn<'_>) -> rusqlite::Result<()> {
        let name = Self { directory: place.directory, name: place.name.to_owned(), ..self };
        name.delete(at.tables)?;
        let row = name.version(at.tables)?;
        if inode::of_version(&row).number != name.number {
            return Ok(());
        }
        if name.others(at.tables)?.is_empty() {
            return name.insert(at.tables);
        }
        let number = inode::renumber(at.tables, &row)?;
        // A mount without hard links continues with the number that it knows.
        if at.mount.id.is_some() { Self { number, ..name }.insert(at.tables) } else { Ok(()) }
    }

    /// Makes this name a separate file.
    pub(in crate::model) fn separate(&self, tables: &Connection) -> rusqlite::Result<()> {
        self.delete(tables)?;
        inode::renumber(tables, &self.version(tables)?).map(drop)
    }

    /// Records that the file loses this name.
    pub(crate) fn record_removal(&self, at: ApplyContext<'_>, time_nanos: i64) -> rusqlite::Result<()> {
        let Some(other) = self.others(at.tables)?.into_iter().next() else { return Ok(()) };
        if at.proposed_nanos.is_some() {
            return touch(at, NameIn { directory: other.directory, name: &other.name });
        }
        let statement = "UPDATE file_names SET changed_nanos = ?3 WHERE directory_id = ?1 AND name = ?2";
        row::execute(at.tables, statement, (sql(other.directory), &other.name, time_nanos))
    }

    pub(in crate::model) fn delete(&self, tables: &Connection) -> rusqlite::Result<()> {
        let statement = "DELETE FROM file_names WHERE directory_id = ?1 AND name = ?2";
        row::execute(tables, statement, (sql(self.directory), &self.name))
    }
}

pub(crate) struct LinkCount {
    /// Excludes the names in deleted directories.
    pub(crate) names: u32,
    /// When the file last gained, lost or changed a name.
    pub(crate) changed_nanos: i64,
}

/// Counts the names of files. No count is stored, because deleting or restoring a directory changes only one row.
#[derive(Default)]
pub(crate) struct LinkCounter {
    /// The files of one directory tend to have their other names in the same directories.
    is_live: BTreeMap<DirectoryId, bool>,
    pub(crate) rows_read: usize,
    /// The mount that gets the times.
    viewer: u64,
}

impl LinkCounter {
    pub(crate) fn for_mount(viewer: u64) -> Self {
        Self { viewer, ..Self::default() }
    }

    pub(crate) fn count(&mut self, tables: &Connection, file: &FileName) -> rusqlite::Result<LinkCount> {
        let commit = change_time::column(tables)?;
        let query = format!(
            "SELECT directory_id, changed_nanos, {commit} FROM file_names
             WHERE number = ?1 AND bucket_id = ?2 AND file_id = ?3"
        );
        let rows: Vec<(DirectoryId, i64, Encoded<Commit>)> =
            row::all(tables, &query, (sql(file.number), sql(file.bucket), sql(file.file)))?;
        self.rows_read += rows.len();
        let mut count = LinkCount { names: 0, changed_nanos: i64::MIN };
        let has_deleted_directories = !tree::is_empty(tables, DirectoryId::new(TRASH))?;
        for (directory, changed_nanos, Encoded(commit)) in rows {
            count.names += u32::from(!has_deleted_directories || self.is_live(tables, directory)?);
            count.changed_nanos = count.changed_nanos.max(change_time::seen_by(self.viewer, changed_nanos, commit));
        }
        Ok(count)
    }

    fn is_live(&mut self, tables: &Connection, directory: DirectoryId) -> rusqlite::Result<bool> {
        if let Some(known) = self.is_live.get(&directory) {
            return Ok(*known);
        }
        let is_live = View::LIVE.path_of(tables, directory)?.is_some();
        self.is_live.insert(directory, is_live);
        Ok(is_live)
    }
}
