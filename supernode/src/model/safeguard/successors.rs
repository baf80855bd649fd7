//! Decides whether old content is needed because the file that replaced it, its *successor*, cannot be read.
//!
//! A successor is found by its path, or by its inode number if it has moved. Deleted directories and snapshots are too
//! large to compare file by file, so any unreadable file of their bucket keeps those that are older than its loss.

use common::ids::VersionId;
use consensus::level_of_tables;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::node::Content;
use crate::model::buckets::bucket;
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::clusters::{condition, location};
use crate::model::counter;
use crate::model::names::inode;
use crate::model::names::tree::{self, PathLookup};
use crate::model::snapshots::snapshot::Snapshot;
use crate::model::trash::trash_item::Item;
use crate::model::upgrade::old_levels;
use crate::model::versions::version::{self, Version};
use crate::model::versions::{extents, loss, loss_check};

/// Limit on the recorded copies of one blob. Further ones are found only by their paths.
const COPIES_MAX: u32 = 100;

/// Records the versions that need `blob`, which has become unreadable. Does nothing below level `SAFEGUARDS`.
pub(crate) fn record_unreadable(tables: &Connection, blob: VersionId) -> rusqlite::Result<()> {
    if level_of_tables(tables)? < old_levels::SAFEGUARDS {
        return Ok(());
    }
    let query = "SELECT version_id FROM extents WHERE blob_id = ?1 ORDER BY version_id DESC LIMIT ?2";
    let copies: Vec<VersionId> = row::all(tables, query, (sql(blob), COPIES_MAX))?;
    let last_trash = counter::TRASH.get(tables)?;
    let last_snapshot = counter::SNAPSHOT.get(tables)?;
    for id in copies.into_iter().chain([blob]) {
        // An unfinished multipart upload has no version yet.
        let Some(file) = version::by_id(tables, id)? else { continue };
        let statement = "INSERT OR IGNORE INTO unreadable_versions VALUES (?1, ?2, ?3, ?4, ?5, ?6)";
        let values = (sql(blob), sql(id), sql(file.bucket), inode_number(&file), sql(last_trash), sql(last_snapshot));
        row::execute(tables, statement, values)?;
    }
    Ok(())
}

fn inode_number(file: &Version) -> i64 {
    inode::of_version(file).number.cast_signed()
}

pub(super) struct Successors<'a> {
    tables: &'a Connection,
    /// The clusters whose losses may not be recorded yet: they are silent, or are being checked.
    doubtful: Vec<ClusterNumber>,
}

impl<'a> Successors<'a> {
    /// Returns `None` if all content is known to be readable.
    pub(super) fn if_any_in_doubt(tables: &'a Connection) -> rusqlite::Result<Option<Self>> {
        let silent = condition::all(tables)?.into_iter().filter(|it| !it.reports).map(|it| it.number);
        let checked = loss_check::running(tables)?.into_iter().filter(|it| it.follows_event()).map(|it| it.cluster);
        let doubtful: Vec<_> = silent.chain(checked).collect();
        Ok((!doubtful.is_empty() || loss::exists(tables)?).then_some(Self { tables, doubtful }))
    }

    pub(super) fn need_item(&self, item: &Item) -> rusqlite::Result<bool> {
        let tables = self.tables;
        let Some(bucket) = bucket::by_id(tables, item.bucket)? else { return Ok(false) };
        let at_path = item.path.parse().ok().map(|path| tree::lookup(tables, &bucket, &path)).transpose()?;
        match (item.content()?, at_path) {
            (Content::Version(id), at_path) => {
                let current = match at_path {
                    Some(PathLookup::File { version, .. }) => Some(version),
                    // Its directory may have moved.
                    _ => tree::file(tables, item.directory, &item.name)?,
                };
                self.need_version(&version::referenced(tables, id)?, current)
            }
            (Content::Directory(_), Some(PathLookup::Directory(_))) => {
                let query =
                    "SELECT EXISTS (SELECT 1 FROM unreadable_files WHERE bucket_id = ?1 AND last_trash_id >= ?2)";
                Ok(!self.doubtful.is_empty() || row::one(tables, query, (sql(item.bucket), sql(item.id)))?)
            }
            (Content::Directory(_), _) => Ok(false),
        }
    }

    /// `current` is the version that has taken the place of `earlier`.
    pub(super) fn need_version(&self, earlier: &Version, current: Option<VersionId>) -> rusqlite::Result<bool> {
        if loss::of_version(self.tables, earlier.id)?.is_some() {
            return Ok(false);
        }
        let query = "SELECT EXISTS (SELECT 1 FROM unreadable_files WHERE bucket_id = ?1 AND inode = ?2)";
        Ok(row::one(self.tables, query, (sql(earlier.bucket), inode_number(earlier)))?
            || current.map_or(Ok(false), |id| self.is_in_doubt(id))?)
    }

    pub(super) fn need_snapshot(&self, snapshot: &Snapshot) -> rusqlite::Result<bool> {
        let query = "SELECT EXISTS (SELECT 1 FROM unreadable_files WHERE bucket_id = ?1 AND last_snapshot_id >= ?2)";
        Ok(!self.doubtful.is_empty() || row::one(self.tables, query, (sql(snapshot.bucket), sql(snapshot.id)))?)
    }

    /// Whether a blob of the version is lost, offline, or only in doubtful clusters.
    fn is_in_doubt(&self, id: VersionId) -> rusqlite::Result<bool> {
        let tables = self.tables;
        for blob in extents::all(tables, id)?.into_iter().map(|extent| extent.blob).chain([id]) {
            let places = location::of(tables, blob, version::referenced(tables, blob)?.cluster)?;
            let is_unverified = !places.is_empty() && places.iter().all(|it| self.doubtful.contains(&it.cluster));
            if is_unverified || loss::of_blob(tables, blob)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
