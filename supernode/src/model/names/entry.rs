//! The entry at a path: a file with its current version, a directory, or a bucket.

use common::ids::{Digest, DirectoryId, VersionId};
use common::path::RemotePath;
use consensus::level_of_tables;
use proto::account::REMOVED_NAME;
use proto::metadata::{LOST, MODIFIED_NANOS, PARTS, S3_MODIFIED, parse_seconds};
use proto::mounts::v1::Inode;
use proto::names::v1::EntryDetails;
use proto::names_log::v1 as log;
use proto::objects::v1::Attributes;
use proto::rights::Rights;
use raft_server::row::{self, Encoded, FromRow, next, sql};
use rusqlite::{Connection, OptionalExtension, Row};

use crate::core::permission::{Action, Caller, check};
use crate::core::refusal::Refusal;
use crate::model::access::{heirs, rules};
use crate::model::buckets::bucket::Bucket;
use crate::model::error::ApplyError;
use crate::model::levels;
use crate::model::names::tree::{self, PathLookup};
use crate::model::schema::ROOT;
use crate::model::snapshots::saved::Saved;
use crate::model::snapshots::snapshot::View;
use crate::model::upgrade::old_levels;
use crate::model::versions::version::Version;
use crate::model::versions::{extents, loss};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    File,
    Directory,
    Bucket,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Entry {
    pub(crate) kind: Kind,
    pub(crate) path: String,
    /// The user who uploaded the file or that user's heir, or the owner of the bucket.
    pub(crate) owner: String,
    /// When the file was stored, the directory was changed, or the bucket was created.
    pub(crate) modified_wall_millis: u64,
    /// The modification time of a directory or bucket, unless the other fields have it.
    pub(crate) directory_modified_nanos: Option<i64>,
    /// The stored entries in order of key, and then the derived ones.
    pub(crate) metadata: Vec<log::Metadata>,
    pub(crate) file: Option<File>,
    /// Set by `details.rs`, on request.
    pub(crate) details: Option<Box<EntryDetails>>,
}

/// The current version of a file.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct File {
    pub(crate) version: VersionId,
    pub(crate) size_bytes: u64,
    /// BLAKE3 of its content.
    pub(crate) digest: Digest,
    /// Name of the cluster that holds it; `None` if it is stored inline.
    pub(crate) cluster: Option<String>,
    /// Further clusters that hold it. [`add_clusters`] fills this field.
    pub(crate) other_clusters: Vec<String>,
    pub(crate) attributes: Option<Box<Attributes>>,
    /// `None` if the inode is derived.
    pub(crate) inode: Option<Box<Inode>>,
    pub(crate) commit: log::Commit,
}

impl File {
    fn extent_count(&self) -> u32 {
        self.attributes.as_ref().map_or(0, |attributes| attributes.extents)
    }
}

/// The columns that [`Entry::read_file`] reads, from `versions v`, `users u` and `clusters c`.
pub(super) const FILE_COLUMNS: &str =
    "v.version_id, v.size_bytes, v.digest, c.name, coalesce(u.name, '(removed)'), v.modified_wall_millis, v.metadata";
/// The joins that [`FILE_COLUMNS`] needs after the table `versions v`.
pub(super) const FILE_JOINS: &str =
    "LEFT JOIN users u ON u.user_id = v.user_id LEFT JOIN clusters c ON c.cluster = v.cluster";

/// The columns of the entry of a directory or bucket, from `directories d` and `users u`.
pub(crate) const DIRECTORY_COLUMNS: &str = "d.name, d.parent_id, u.name, d.created_wall_millis, d.metadata";
/// The joins that [`DIRECTORY_COLUMNS`] needs after the table `directories d`.
pub(crate) const DIRECTORY_JOINS: &str =
    "JOIN buckets b ON b.bucket_id = d.bucket_id JOIN users u ON u.user_id = b.owner";

/// The two columns that follow [`DIRECTORY_COLUMNS`]. They are empty unless the times are `wanted`.
pub(crate) fn directory_times(tables: &Connection, wanted: bool) -> rusqlite::Result<&'static str> {
    if !wanted || level_of_tables(tables)? < levels::CHANGE_TIMES {
        return Ok("NULL, NULL");
    }
    Ok("(SELECT modified_nanos FROM directory_inodes i WHERE i.directory_id = d.directory_id),
        (SELECT changed_nanos FROM directory_inodes i WHERE i.directory_id = d.directory_id)")
}

/// Reads [`DIRECTORY_COLUMNS`] and [`directory_times`]. The path of the entry is only the directory's name.
impl FromRow for Entry {
    fn from_row(row: &Row<'_>) -> rusqlite::Result<Self> {
        let mut at = 0;
        let path = next(row, &mut at)?;
        let parent: DirectoryId = next(row, &mut at)?;
        let entry = Self {
            kind: if parent.get() == ROOT { Kind::Bucket } else { Kind::Directory },
            path,
            owner: next(row, &mut at)?,
            modified_wall_millis: next(row, &mut at)?,
            metadata: next::<Encoded<log::MetadataList>>(row, &mut at)?.0.entries,
            ..Self::of_root()
        };
        let modified: Option<i64> = next(row, &mut at)?;
        let times = modified.zip(next(row, &mut at)?);
        let to_inode = |(modified_nanos, changed_nanos)| Inode { modified_nanos, changed_nanos, ..Inode::default() };
        Ok(entry.with_directory_times(times.map(to_inode)))
    }
}

/// Size of an entry without its strings, in bytes.
const ENTRY_BYTES: usize = 128;

impl Entry {
    /// Reads [`FILE_COLUMNS`], from column `at` on, as the entry of the file at `path`. `saved` replaces the metadata.
    /// `connection` is asked only for the heir of a removed writer.
    pub(crate) fn read_file(
        connection: &Connection,
        path: String,
        row: &Row<'_>,
        mut at: usize,
        saved: Option<log::MetadataList>,
    ) -> rusqlite::Result<Self> {
        let mut file = File {
            version: next(row, &mut at)?,
            size_bytes: next(row, &mut at)?,
            digest: next(row, &mut at)?,
            cluster: next(row, &mut at)?,
            other_clusters: Vec::new(),
            attributes: None,
            inode: None,
            commit: log::Commit::default(),
        };
        let mut owner: String = next(row, &mut at)?;
        if owner == REMOVED_NAME {
            owner = heirs::name_for_version(connection, file.version)?.unwrap_or(owner);
        }
        let modified_wall_millis = next(row, &mut at)?;
        let log::MetadataList { entries: metadata, attributes, inode, commit, .. } =
            saved.map_or_else(|| next(row, &mut at).map(|Encoded(stored)| stored), Ok)?;
        (file.attributes, file.inode) = (attributes.map(Box::new), inode.map(Box::new));
        file.commit = commit.unwrap_or_default();
        Ok(Self::of_file(path, owner, modified_wall_millis, metadata, file))
    }

    /// Adds the derived entries to `metadata`.
    fn of_file(
        path: String,
        owner: String,
        modified_wall_millis: u64,
        mut metadata: Vec<log::Metadata>,
        file: File,
    ) -> Self {
        let value_of = |key: &str| metadata.iter().find(|entry| entry.key == key).map(|entry| entry.value.as_str());
        if let Some(nanos) =
            value_of(S3_MODIFIED).filter(|_| value_of(MODIFIED_NANOS).is_none()).and_then(parse_seconds)
        {
            metadata.push(log::Metadata { key: MODIFIED_NANOS.to_owned(), value: nanos.to_string() });
        }
        if file.attributes.as_ref().is_some_and(|attributes| attributes.patch_digest.as_ref() == file.digest.bytes()) {
            metadata.push(log::Metadata { key: PARTS.to_owned(), value: 1.to_string() });
        } else if file.extent_count() > 1 {
            metadata.push(log::Metadata { key: PARTS.to_owned(), value: file.extent_count().to_string() });
        }
        Self { kind: Kind::File, path, owner, modified_wall_millis, metadata, file: Some(file), ..Self::of_root() }
    }

    /// Adds the times of its inode to the entry of a directory, which has the time of its creation so far. A bucket
    /// keeps that time, because S3 reports it.
    fn with_directory_times(mut self, times: Option<Inode>) -> Self {
        let Some(Inode { modified_nanos, changed_nanos, .. }) = times else { return self };
        let millis = |nanos: i64| u64::try_from(nanos / 1_000_000).unwrap_or(0);
        let has_set_time = self.metadata.iter().any(|entry| entry.key == MODIFIED_NANOS)
            || !(self.modified_wall_millis..=millis(changed_nanos)).contains(&millis(modified_nanos));
        self.directory_modified_nanos = (has_set_time || self.kind == Kind::Bucket).then_some(modified_nanos);
        if self.kind == Kind::Directory {
            let stored_nanos = if has_set_time { changed_nanos } else { modified_nanos };
            self.modified_wall_millis = self.modified_wall_millis.max(millis(stored_nanos));
        }
        self
    }

    /// Approximate size of the entry on the wire, in bytes.
    pub(crate) fn weight_bytes(&self) -> usize {
        let texts: usize = self.metadata.iter().map(|one| one.key.len() + one.value.len()).sum();
        ENTRY_BYTES + self.path.len() + texts
    }

    /// The entry of `/`, which holds all buckets.
    pub(crate) fn of_root() -> Self {
        Self {
            kind: Kind::Directory,
            path: "/".to_owned(),
            owner: String::new(),
            modified_wall_millis: 0,
            directory_modified_nanos: None,
            metadata: Vec::new(),
            file: None,
            details: None,
        }
    }
}

/// The entry of a file at `path` with this version, which may be published or in the trash.
pub(crate) fn of_version(
    connection: &Connection,
    view: View,
    path: String,
    version: VersionId,
) -> rusqlite::Result<Option<Entry>> {
    let mut entry = without_clusters(connection, view, path, version)?;
    add_clusters(connection, entry.as_mut_slice())?;
    Ok(entry)
}

/// Like [`of_version`], before [`add_clusters`].
pub(crate) fn without_clusters(
    connection: &Connection,
    view: View,
    path: String,
    version: VersionId,
) -> rusqlite::Result<Option<Entry>> {
    let saved = view.saved_metadata(connection, version)?;
    connection
        .prepare_cached(&format!("SELECT {FILE_COLUMNS} FROM versions v {FILE_JOINS} WHERE v.version_id = ?1"))?
        .query_row([sql(version)], |row| Entry::read_file(connection, path, row, 0, saved))
        .optional()
}

/// The entry of a superseded version, which has no row.
pub(crate) fn of_superseded(connection: &Connection, path: String, row: &Version) -> rusqlite::Result<Entry> {
    let log::MetadataList { entries, attributes, inode, commit, .. } = row.metadata.0.clone();
    let file = File {
        version: row.id,
        size_bytes: row.size_bytes,
        digest: row.digest,
        cluster: None,
        other_clusters: Vec::new(),
        attributes: attributes.map(Box::new),
        inode: inode.map(Box::new),
        commit: commit.unwrap_or_default(),
    };
    let owner = heirs::owner_name(connection, row.user)?.unwrap_or_default();
    Ok(Entry::of_file(path, owner, row.modified_wall_millis, entries, file))
}

/// Fills in the cluster names of files that are stored in several clusters or consist of extents. A file that consists
/// of extents gets the clusters of its first extent. Marks the files that no cluster can deliver.
pub(crate) fn add_clusters(connection: &Connection, entries: &mut [Entry]) -> rusqlite::Result<()> {
    mark_lost(connection, entries)?;
    let files = entries.iter_mut().filter_map(|entry| entry.file.as_mut());
    let mut files = files.filter(|file| file.cluster.is_some() || file.extent_count() > 0).peekable();
    if files.peek().is_none() || level_of_tables(connection)? < old_levels::REPLICATION {
        return Ok(());
    }
    let query = "SELECT name FROM locations CROSS JOIN clusters USING (cluster) WHERE version_id = ?1 AND name != ?2
                 ORDER BY cluster";
    for file in files {
        let mut blob = file.version;
        if file.extent_count() > 0 {
            blob = extents::at(connection, file.version, 0)?.blob;
            let query = "SELECT name FROM versions CROSS JOIN clusters USING (cluster) WHERE version_id = ?1";
            file.cluster = row::first(connection, query, [sql(blob)])?;
        }
        file.other_clusters = row::all(connection, query, (sql(blob), &file.cluster))?;
    }
    Ok(())
}

pub(crate) fn mark_lost(connection: &Connection, entries: &mut [Entry]) -> rusqlite::Result<()> {
    if !loss::exists(connection)? {
        return Ok(());
    }
    for entry in entries {
        let Some(file) = &entry.file else { continue };
        if let Some(cause) = loss::of_version(connection, file.version)? {
            entry.metadata.push(log::Metadata { key: LOST.to_owned(), value: cause.name().to_owned() });
        }
    }
    Ok(())
}

/// The entry at `path`.
/// Errors: `NotFound`: the path does not exist, or `caller` may not see it.
pub(crate) fn stat(connection: &Connection, caller: Caller, path: &RemotePath) -> Result<Entry, ApplyError> {
    stat_with(connection, caller, path, |bucket| tree::lookup(connection, bucket, path))
}

/// Like [`stat`], for a caller who has a shorter way to `lookup` the path in its bucket.
pub(crate) fn stat_with(
    connection: &Connection,
    caller: Caller,
    path: &RemotePath,
    lookup: impl FnOnce(&Bucket) -> rusqlite::Result<PathLookup>,
) -> Result<Entry, ApplyError> {
    if path.is_root() {
        return Ok(Entry::of_root());
    }
    let (bucket, rules) = rules::rules(connection, caller, path)?;
    let (sees_entry, text) = (rules.may_see_entry(caller), path.as_str().to_owned());
    if !sees_entry && !rules::has_any_below(connection, caller, path, Rights::LIST)? {
        check(caller, Action::Path { path, rules, needs: Rights::LIST })?;
    }
    let bucket = bucket.ok_or_else(|| Refusal::no_path(path))?;
    let entry = match lookup(&bucket)? {
        PathLookup::File { version, .. } if sees_entry => of_version(connection, bucket.view, text, version)?,
        PathLookup::Directory(id) => directory(connection, bucket.view, text, id, sees_entry)?,
        PathLookup::File { .. } | PathLookup::Nothing { .. } | PathLookup::BelowFile(_) => None,
    };
    Ok(entry.ok_or_else(|| Refusal::no_path(path))?)
}

/// The entry of the directory or bucket `id`, which is at `path`. A directory that is visible only as the ancestor of a
/// granted path is shown without metadata, and with the time of its creation (P9).
pub(crate) fn directory(
    connection: &Connection,
    view: View,
    path: String,
    id: DirectoryId,
    with_metadata: bool,
) -> rusqlite::Result<Option<Entry>> {
    let found: Option<Entry> = match view.saved_directory(connection, id)? {
        Some(Saved { directory, snapshot, attributes: Encoded(saved), .. }) => {
            let query = "SELECT u.name FROM snapshots CROSS JOIN buckets b USING (bucket_id)
                         CROSS JOIN users u ON u.user_id = b.owner WHERE snapshot_id = ?1";
            let entry = Entry {
                kind: if directory.get() == ROOT { Kind::Bucket } else { Kind::Directory },
                owner: row::one(connection, query, [sql(snapshot)])?,
                modified_wall_millis: saved.created_wall_millis,
                metadata: saved.metadata.unwrap_or_default().entries,
                ..Entry::of_root()
            };
            Some(entry.with_directory_times(saved.inode.filter(|_| with_metadata)))
        }
        None => {
            let times = directory_times(connection, with_metadata)?;
            let query = format!(
                "SELECT {DIRECTORY_COLUMNS}, {times} FROM directories d {DIRECTORY_JOINS} WHERE d.directory_id = ?1"
            );
            row::first(connection, &query, [sql(id)])?
        }
    };
    Ok(found.map(|entry| Entry { path, metadata: if with_metadata { entry.metadata } else { Vec::new() }, ..entry }))
}
