//! Reads the tree of a bucket as it is now, or as a snapshot has it.

use common::ids::{DirectoryId, VersionId};
use consensus::level_of_tables;
use proto::mounts::v1::Inode;
use proto::names_log::v1::{MetadataList, SavedAttributes};
use raft_server::row::{self, Encoded, sql};
use rusqlite::Connection;

use crate::core::bound::Bound;
use crate::core::node::Content;
use crate::model::names::change_time::{self, DirectoryInode, OTHER_MOUNT};
use crate::model::names::parent;
use crate::model::names::subtree_totals::{self, PATH_DEPTH_MAX};
use crate::model::schema::{ROOT, TRASH};
use crate::model::snapshots::saved;
use crate::model::snapshots::snapshot::View;
use crate::model::upgrade::old_levels;
use crate::model::versions::version::{self, Version};
use crate::model::{command_cache, quotas};

/// What a name in a directory stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Named {
    pub(crate) content: Content,
    /// The S3 key of a file within its directory, if the name is an alias.
    pub(crate) rest: Option<String>,
}

/// The names that a scan returns, and their order.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Index {
    Files,
    /// Aliased files, by their key within the directory.
    Aliases,
    Directories,
    /// Directories, by their name with a trailing slash.
    DirectoryPaths,
}

impl View {
    pub(crate) fn entry(
        self,
        tables: &Connection,
        directory: DirectoryId,
        name: &str,
    ) -> rusqlite::Result<Option<Named>> {
        let query = "SELECT version_id, child_id, rest FROM saved_entries
                     WHERE directory_id = ?1 AND name = ?2 AND snapshot_id >= ?3 ORDER BY snapshot_id LIMIT 1";
        type Row = (Option<VersionId>, Option<DirectoryId>, Option<String>);
        if !self.is_live()
            && let Some((version, child, rest)) =
                row::first::<Row>(tables, query, (sql(directory), name, sql(self.id)))?
        {
            let content = version.map(Content::Version).or(child.map(Content::Directory));
            return Ok(content.map(|content| Named { content, rest }));
        }
        if let Some(id) = Self::LIVE.file(tables, directory, name)? {
            return Ok(Some(Named {
                content: Content::Version(id),
                rest: Self::LIVE.key_of_alias(tables, directory, name)?,
            }));
        }
        Ok(Self::LIVE.child(tables, directory, name)?.map(|id| Named { content: Content::Directory(id), rest: None }))
    }

    /// The directory `name` in `parent`.
    pub(crate) fn child(
        self,
        tables: &Connection,
        parent: DirectoryId,
        name: &str,
    ) -> rusqlite::Result<Option<DirectoryId>> {
        if self.is_live() {
            let query = "SELECT directory_id FROM directories WHERE parent_id = ?1 AND name = ?2";
            let read = || row::first(tables, query, (sql(parent), name));
            let place = (parent, name.to_owned());
            return command_cache::get_or_read(tables, |cache| &mut cache.directories.by_place, &place, read);
        }
        Ok(self.entry(tables, parent, name)?.and_then(|named| named.content.directory()))
    }

    /// The version of the file `name` in `directory`.
    pub(crate) fn file(
        self,
        tables: &Connection,
        directory: DirectoryId,
        name: &str,
    ) -> rusqlite::Result<Option<VersionId>> {
        if self.is_live() {
            let query = "SELECT version_id FROM files WHERE directory_id = ?1 AND name = ?2";
            return row::first(tables, query, (sql(directory), name));
        }
        Ok(self.entry(tables, directory, name)?.and_then(|named| named.content.version()))
    }

    /// The S3 key of a file within its directory, if `name` is an alias.
    pub(crate) fn key_of_alias(
        self,
        tables: &Connection,
        directory: DirectoryId,
        name: &str,
    ) -> rusqlite::Result<Option<String>> {
        if self.is_live() {
            let query = "SELECT rest FROM aliases WHERE directory_id = ?1 AND name = ?2";
            return row::first(tables, query, (sql(directory), name));
        }
        Ok(self.entry(tables, directory, name)?.and_then(|named| named.rest))
    }

    /// The alias and the version of the file whose key within `directory` is `rest`, if that file has an alias.
    pub(crate) fn find_alias(
        self,
        tables: &Connection,
        directory: DirectoryId,
        rest: &str,
    ) -> rusqlite::Result<Option<(String, VersionId)>> {
        if self.is_live() {
            let query = "SELECT name, version_id FROM aliases CROSS JOIN files USING (directory_id, name)
                         WHERE directory_id = ?1 AND rest = ?2";
            return row::first(tables, query, (sql(directory), rest));
        }
        let query = "SELECT name FROM aliases WHERE directory_id = ?1 AND rest = ?2
                     UNION ALL SELECT name FROM saved_entries INDEXED BY saved_aliases WHERE directory_id = ?1 AND rest = ?2";
        for name in row::all::<String>(tables, query, (sql(directory), rest))? {
            if let Some(Named { content: Content::Version(id), rest: Some(found) }) =
                self.entry(tables, directory, &name)?
                && found == rest
            {
                return Ok(Some((name, id)));
            }
        }
        Ok(None)
    }

    /// The name of the marker of `directory`, if it has one and the feature level hides markers.
    pub(crate) fn marker_name(self, tables: &Connection, directory: DirectoryId) -> rusqlite::Result<Option<String>> {
        if level_of_tables(tables)? < old_levels::STABLE_KEYS {
            return Ok(None);
        }
        let Some((name, id)) = self.find_alias(tables, directory, "")? else { return Ok(None) };
        Ok((version::referenced(tables, id)?.size_bytes == 0).then_some(name))
    }

    /// The metadata that the snapshot has for a version, unless the version still has it.
    pub(crate) fn saved_metadata(self, tables: &Connection, id: VersionId) -> rusqlite::Result<Option<MetadataList>> {
        if self.is_live() {
            return Ok(None);
        }
        let mut metadata = saved::of_version(tables, id, self.id)?.and_then(|saved| saved.attributes.0.metadata);
        // A fold may since have replaced the parts below the version's patches with one blob.
        if let Some(attributes) = metadata.as_mut().and_then(|it| it.attributes.as_mut()).filter(|it| it.extents > 1) {
            attributes.extents = version::referenced(tables, id)?.extent_count();
        }
        Ok(metadata)
    }

    /// The row of a version that this view shows.
    pub(crate) fn version(self, tables: &Connection, id: VersionId) -> rusqlite::Result<Version> {
        let row = version::referenced(tables, id)?;
        Ok(Version { metadata: self.saved_metadata(tables, id)?.map_or(row.metadata, Encoded), ..row })
    }

    /// The attributes of a directory that this view shows. Needs feature level `BROWSING`.
    pub(crate) fn directory(self, tables: &Connection, id: DirectoryId) -> rusqlite::Result<SavedAttributes> {
        if let Some(saved) = self.saved_directory(tables, id)? {
            return Ok(saved.attributes.0);
        }
        let query = "SELECT created_wall_millis, metadata FROM directories WHERE directory_id = ?1";
        let (created_wall_millis, Encoded(metadata)) = row::one(tables, query, [sql(id)])?;
        let times = DirectoryInode::find(tables, id)?;
        let totals = subtree_totals::of(tables, id)?;
        let limits = quotas::table::limits(tables, id)?;
        Ok(SavedAttributes {
            metadata: Some(metadata),
            created_wall_millis,
            inode: times.map(|times| Inode {
                modified_nanos: times.modified_nanos,
                changed_nanos: change_time::seen_by(OTHER_MOUNT, times.changed_nanos, times.commit),
                ..Inode::default()
            }),
            files_below: totals.files,
            bytes_below: totals.bytes,
            longest_below: totals.longest,
            deepest_below: totals.deepest,
            markers_below: subtree_totals::markers(tables, id)?,
            limit_bytes: limits.bytes,
            limit_files: limits.files,
        })
    }

    pub(crate) fn saved_directory(
        self,
        tables: &Connection,
        id: DirectoryId,
    ) -> rusqlite::Result<Option<saved::Saved>> {
        if self.is_live() { Ok(None) } else { saved::of_directory(tables, id, self.id) }
    }

    /// The parent and the name of a directory. In a snapshot, the directory may not have existed there yet.
    pub(crate) fn place_of(
        self,
        tables: &Connection,
        id: DirectoryId,
    ) -> rusqlite::Result<Option<(DirectoryId, String)>> {
        match self.saved_directory(tables, id)? {
            Some(saved) => Ok(Some((saved.directory, saved.name))),
            None => parent::with_name(tables, id),
        }
    }

    /// The places of a directory and its ancestors. The last one is in `/` or in the trash. Returns `None` if this view
    /// does not have the directory.
    fn ancestry(
        self,
        tables: &Connection,
        mut id: DirectoryId,
    ) -> rusqlite::Result<Option<Vec<(DirectoryId, String)>>> {
        let mut places = Vec::new();
        while id.get() != ROOT && id.get() != TRASH {
            let Some((parent, name)) = self.place_of(tables, id)? else { return Ok(None) };
            if places.len() > PATH_DEPTH_MAX || (!self.is_live() && self.child(tables, parent, &name)? != Some(id)) {
                return Ok(None);
            }
            places.push((parent, name));
            id = parent;
        }
        Ok(Some(places))
    }

    /// The place of the bucket or the trash item that contains the directory.
    pub(super) fn top_of(
        self,
        tables: &Connection,
        id: DirectoryId,
    ) -> rusqlite::Result<Option<(DirectoryId, String)>> {
        Ok(self.ancestry(tables, id)?.and_then(|mut places| places.pop()))
    }

    /// The path of a directory, without the name of a snapshot; empty for `/`. Returns `None` if this view does not
    /// show the directory.
    pub(crate) fn path_of(self, tables: &Connection, id: DirectoryId) -> rusqlite::Result<Option<String>> {
        let places = self.ancestry(tables, id)?;
        let places = places.filter(|places| places.last().map_or(id, |(top, _)| *top).get() == ROOT);
        Ok(places.map(|places| places.iter().rev().flat_map(|(_, name)| ["/", name]).collect()))
    }

    /// Like [`View::path_of`], for a version. Finds only versions that have a saved entry, as all moved ones do.
    pub(crate) fn path_of_version(self, tables: &Connection, id: VersionId) -> rusqlite::Result<Option<String>> {
        let (directory, name) = match saved::of_version(tables, id, self.id)? {
            Some(saved) => (saved.directory, saved.name),
            None => match saved::last_of_version(tables, id)? {
                Some(last) => last.moved_directory.zip(last.moved_name).unwrap_or((last.directory, last.name)),
                None => return Ok(None),
            },
        };
        if self.file(tables, directory, &name)? != Some(id) {
            return Ok(None);
        }
        Ok(self.path_of(tables, directory)?.map(|path| format!("{path}/{name}")))
    }

    /// Returns the first `limit` results of `select` for the entries of `directory` in a snapshot. `select` gets the
    /// sort key, the name and the entry. Names that were added after the snapshot are read too, and skipped.
    pub(crate) fn scan<T>(
        self,
        tables: &Connection,
        (index, directory): (Index, DirectoryId),
        bound: &Bound,
        limit: u64,
        mut select: impl FnMut(String, String, Named) -> rusqlite::Result<Option<T>>,
    ) -> rusqlite::Result<Vec<T>> {
        let mut statement = tables.prepare_cached(index.query())?;
        let (mut keys, mut found) = (statement.query((sql(directory), bound.text()))?, Vec::new());
        while (found.len() as u64) < limit
            && let Some(key) = keys.next()?.map(|row| row.get::<_, String>(0)).transpose()?
        {
            let name = match index {
                _ if !bound.admits(&key) => None,
                Index::Files | Index::Directories => Some(key.clone()),
                Index::DirectoryPaths => key.strip_suffix('/').map(str::to_owned),
                Index::Aliases => self.find_alias(tables, directory, &key)?.map(|(name, _)| name),
            };
            if let Some(name) = name
                && let Some(named) = self.entry(tables, directory, &name)?
                && named.content.version().is_some() == matches!(index, Index::Files | Index::Aliases)
            {
                found.extend(select(key, name, named)?);
            }
        }
        Ok(found)
    }
}

impl Index {
    /// Merges the live and the saved keys. Neither side filters, because the merge would then read far ahead.
    const fn query(self) -> &'static str {
        match self {
            Self::Files => {
                "SELECT name FROM files WHERE directory_id = ?1 AND name >= ?2
                 UNION SELECT name FROM saved_entries WHERE directory_id = ?1 AND name >= ?2 ORDER BY 1"
            }
            Self::Aliases => {
                "SELECT rest FROM aliases WHERE directory_id = ?1 AND rest >= ?2
                 UNION SELECT rest FROM saved_entries INDEXED BY saved_aliases WHERE directory_id = ?1 AND rest >= ?2
                 ORDER BY 1"
            }
            Self::Directories => {
                "SELECT name FROM directories WHERE parent_id = ?1 AND name >= ?2
                 UNION SELECT name FROM saved_entries INDEXED BY saved_directories
                 WHERE directory_id = ?1 AND name >= ?2 AND child_id IS NOT NULL ORDER BY 1"
            }
            Self::DirectoryPaths => {
                "SELECT name || '/' FROM directories WHERE parent_id = ?1 AND name || '/' >= ?2
                 UNION SELECT name || '/' FROM saved_entries INDEXED BY saved_directory_paths
                 WHERE directory_id = ?1 AND name || '/' >= ?2 AND child_id IS NOT NULL ORDER BY 1"
            }
        }
    }
}
