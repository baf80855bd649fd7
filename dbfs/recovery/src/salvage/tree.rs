//! Walks the directories, files, trash and history in the names tables, and looks up the content of each file.
//!
//! Invariant: a row that cannot be read is reported as a loss, and the walk continues.

use std::collections::{BTreeMap, BTreeSet};

use cli::output::failure::Failure;
use common::ids::{Digest, VersionId};
use common::path::RemotePath;
use proto::metadata::MODE;
use proto::names_log::v1::MetadataList;
use proto::objects::v1::Attributes;
use proto::objects::{alias, is_name, path_of_key, remainder_of_alias, split_key};
use raft_server::row::{self, Encoded, sql};

use super::chunks::ChunkIndex;
use super::content::Content;
use super::file::FileContent;
use super::names::Names;
use super::patches;
use super::report::{Origin, Report, damaged};

/// The id of the directory that holds the buckets.
const ROOT: u64 = 0;

/// A file or a directory to copy.
pub(super) struct Entry {
    pub(super) path: RemotePath,
    pub(super) metadata: BTreeMap<String, String>,
    /// `None` for a directory.
    pub(super) content: Option<FileContent>,
    /// The id of a file's version; 0 if it is unknown.
    pub(super) number: u64,
    pub(super) modified_millis: Option<u64>,
    /// The user who has written or inherited a file. `None` if that user is unknown or was removed.
    pub(super) owner: Option<String>,
    pub(super) origin: Origin,
    /// The S3 key relative to the file's directory, if the file's name is an alias.
    pub(super) rest: Option<String>,
    pub(super) attributes: Attributes,
    /// An earlier entry of the same walk that is a hard link to this file.
    pub(super) first_name: Option<RemotePath>,
    /// See `Inode.is_incomplete`.
    pub(super) is_incomplete: bool,
}

impl Entry {
    /// An entry without metadata and attributes.
    pub(super) fn bare(path: RemotePath, content: Option<FileContent>, origin: Origin) -> Self {
        let (metadata, attributes) = Default::default();
        Self {
            path,
            metadata,
            content,
            number: 0,
            modified_millis: None,
            owner: None,
            origin,
            rest: None,
            attributes,
            first_name: None,
            is_incomplete: false,
        }
    }

    /// Whether this is the empty S3 object `dir/`, which stands for its directory.
    pub(super) fn is_marker(&self) -> bool {
        self.rest.as_deref() == Some("") && self.content.as_ref().is_some_and(|content| content.size() == 0)
    }
}

/// Receives the entries of a walk.
pub(super) type Visit<'a> = &'a mut dyn FnMut(Entry) -> Result<(), Failure>;

/// An item of the trash, or an earlier version from the history or a snapshot.
pub(super) struct Item {
    pub(super) origin: Origin,
    /// The id of the trash item, or of the earlier version.
    pub(super) id: u64,
    pub(super) path: RemotePath,
    /// The id of the version or the directory.
    pub(super) target: u64,
    /// `None` for a directory.
    pub(super) size: Option<u64>,
    /// As in [`Entry`].
    pub(super) rest: Option<String>,
}

impl Item {
    /// False for a directory marker.
    pub(super) fn has_content(&self) -> bool {
        (self.rest.as_deref(), self.size) != (Some(""), Some(0))
    }
}

raft_server::row! {
    struct VersionRow in versions {
        size_bytes: u64,
        digest: Digest,
        modified_wall_millis: u64,
        metadata: Encoded<MetadataList>,
    }
}

impl VersionRow {
    fn has_extents(&self) -> bool {
        self.metadata.0.attributes.as_ref().is_some_and(|attributes| attributes.extents > 0)
    }
}

pub(super) struct Tree<'a> {
    pub(super) names: &'a Names,
    pub(super) index: &'a ChunkIndex,
    pub(super) report: &'a Report,
    /// The versions that a walk has reached. Filled only if the tables are damaged.
    pub(super) reached: BTreeSet<VersionId>,
    /// The versions that hold the content of the copied, patched and multipart files found so far. Filled only if the
    /// tables are damaged.
    pub(super) shared: BTreeSet<VersionId>,
}

impl<'a> Tree<'a> {
    pub(super) const fn new(names: &'a Names, index: &'a ChunkIndex, report: &'a Report) -> Self {
        Self { names, index, report, reached: BTreeSet::new(), shared: BTreeSet::new() }
    }

    /// The size of all files, including the trash and the history.
    pub(super) fn total_bytes(&self) -> Option<u64> {
        row::one(self.names.tables(), "SELECT sum(used_bytes) FROM users", []).ok()
    }

    /// The items that could still be restored when the installation stopped, oldest first.
    pub(super) fn trash(&self) -> Result<Vec<Item>, Failure> {
        let query = "SELECT trash_id, path, target FROM trash WHERE path != '' AND due_millis > ?1 ORDER BY trash_id";
        let (rows, is_complete) =
            self.names.readable_rows::<(u64, String, u64)>(query, [sql(self.names.state.position.cluster_time)]);
        self.report.check_complete("the trash", is_complete)?;
        let mut items = Vec::new();
        for (id, text, target) in rows {
            let query = "SELECT size_bytes FROM trash t JOIN versions ON version_id = target WHERE t.trash_id = ?1 AND kind = 1";
            match (text.parse::<RemotePath>(), row::first::<u64>(self.names.tables(), query, [sql(id)])) {
                (Ok(path), Ok(size)) => {
                    let rest = if size.is_some() { self.trashed_key(id, &path)? } else { None };
                    // The item no longer collides with anything, so it gets the first choice among its names.
                    let name = rest.as_ref().map(|rest| if is_name(rest) { rest.clone() } else { alias(rest, 0) });
                    let path = name.and_then(|name| path.parent()?.join(&name).ok()).unwrap_or(path);
                    items.push(Item { origin: Origin::Trash, id, path, target, size, rest });
                }
                _ => self.report.record_lost_entry(&text, Origin::Trash, damaged("its metadata is unreadable"))?,
            }
        }
        items.retain(|item| item.has_content() && (item.size.is_some() || !self.is_emptied(item)));
        Ok(items)
    }

    /// The remainder of the key of a file that entered the trash under an alias.
    fn trashed_key(&self, id: u64, path: &RemotePath) -> Result<Option<String>, Failure> {
        if !self.names.has_table("trashed_keys") {
            return Ok(path.name().and_then(remainder_of_alias).filter(|_| self.names.has_table("aliases")));
        }
        let rows = self.names.all_rows::<String>("SELECT rest FROM trashed_keys WHERE trash_id = ?1", [sql(id)]);
        if rows.is_none() {
            self.report.record_lost_entry(path.as_str(), Origin::Trash, damaged("its S3 key is unreadable"))?;
        }
        Ok(rows.unwrap_or_default().pop())
    }

    /// The earlier versions of all files, without delete markers and directory markers.
    pub(super) fn history(&self) -> Result<Vec<Item>, Failure> {
        let query = "SELECT version_id, name, key FROM history JOIN buckets USING (bucket_id) WHERE NOT marker ORDER BY version_id";
        let (rows, is_complete) = self.names.optional_rows::<(VersionId, String, String)>("history", query, ());
        self.report.check_complete("the history", is_complete)?;
        let mut items = Vec::new();
        for (version, bucket, key) in rows {
            let (origin, id) = (Origin::History(version), version.get());
            match (path_of_key(&bucket, &key), self.version(version)) {
                (Ok(path), Ok(row)) => {
                    let rest = Some(split_key(&key).1.to_owned()).filter(|rest| !is_name(rest));
                    items.push(Item { origin, id, path, target: id, size: Some(row.size_bytes), rest });
                }
                _ => self.report.record_lost_entry(
                    &format!("/{bucket}/{key}"),
                    origin,
                    damaged("its metadata is unreadable"),
                )?,
            }
        }
        items.retain(Item::has_content);
        Ok(items)
    }

    pub(super) fn walk_buckets(&mut self, visit: Visit<'_>) -> Result<(), Failure> {
        self.walk(ROOT, RemotePath::root(), Origin::Tree, visit)
    }

    pub(super) fn walk_item(&mut self, item: &Item, visit: Visit<'_>) -> Result<(), Failure> {
        match item.size {
            Some(_) => self.visit_file(VersionId::new(item.target), item.path.clone(), item.origin, &mut |entry| {
                visit(Entry { rest: item.rest.clone(), ..entry })
            }),
            None => self.walk(item.target, item.path.clone(), item.origin, visit),
        }
    }

    fn walk(&mut self, top: u64, path: RemotePath, origin: Origin, visit: Visit<'_>) -> Result<(), Failure> {
        let mut pending = vec![(top, path)];
        let mut first_names = BTreeMap::new();
        while let Some((id, path)) = pending.pop() {
            if id != ROOT {
                let metadata = self.directory_metadata(id, &path, origin)?;
                visit(Entry { metadata, ..Entry::bare(path.clone(), None, origin) })?;
            }
            let query = "SELECT name, rest FROM aliases WHERE directory_id = ?1 ORDER BY rest";
            let (aliases, has_all_aliases) = self.names.optional_rows::<(String, String)>("aliases", query, [sql(id)]);
            let mut aliases = BTreeMap::from_iter(aliases);
            let (mut linked, has_all_links) = self.linked_files(id);
            if id != ROOT && !(has_all_aliases && has_all_links) {
                let failure = damaged("some S3 keys or hard links in this directory are unreadable");
                self.report.record_lost_entry(path.as_str(), origin, failure)?;
            }
            let files = "SELECT version_id, name FROM files WHERE directory_id = ?1 ORDER BY name";
            for (version, path) in self.children(files, id, &path, origin)? {
                let rest = aliases.remove(path.name().unwrap_or_default());
                let file = linked.remove(path.name().unwrap_or_default()).filter(|_| rest.is_none());
                let first_name = file.map(|file| first_names.entry(file).or_insert_with(|| path.clone()).clone());
                let first_name = first_name.filter(|first| *first != path);
                let mut with_key = |entry| visit(Entry { rest: rest.clone(), first_name: first_name.clone(), ..entry });
                self.visit_file(VersionId::new(version), path, origin, &mut with_key)?;
            }
            let directories = "SELECT directory_id, name FROM directories WHERE parent_id = ?1 ORDER BY name";
            let mut children = self.children(directories, id, &path, origin)?;
            if id == ROOT {
                let stores = self.names.stores();
                children.retain(|(_, path)| !stores.iter().any(|store| path.as_str() == format!("/{store}")));
            }
            pending.extend(children.into_iter().rev());
        }
        Ok(())
    }

    /// A directory whose attributes are unreadable becomes private (P9).
    fn directory_metadata(
        &self,
        id: u64,
        path: &RemotePath,
        origin: Origin,
    ) -> Result<BTreeMap<String, String>, Failure> {
        let query = "SELECT metadata FROM directories WHERE directory_id = ?1";
        if let Some(mut rows) = self.names.all_rows::<Encoded<MetadataList>>(query, [sql(id)]) {
            return Ok(to_map(rows.pop().unwrap_or_default()));
        }
        let failure = damaged("its attributes are unreadable, so it gets the mode 700");
        self.report.record_lost_entry(path.as_str(), origin, failure)?;
        Ok([(MODE.to_owned(), "700".to_owned())].into())
    }

    /// The names in a directory that have hard links, each with the inode number and the id of its file. Also tells
    /// whether every row was readable.
    fn linked_files(&self, directory: u64) -> (BTreeMap<String, (u64, u64)>, bool) {
        let query = "SELECT name, number, file_id FROM file_names n WHERE directory_id = ?1 AND EXISTS (
                         SELECT 1 FROM file_names WHERE (number, bucket_id, file_id) = (n.number, n.bucket_id, n.file_id)
                         AND own_number != n.own_number) ORDER BY name";
        let (rows, is_complete) = self.names.optional_rows::<(String, u64, u64)>("file_names", query, [sql(directory)]);
        (rows.into_iter().map(|(name, number, file)| (name, (number, file))).collect(), is_complete)
    }

    /// Whether `item` is a directory whose files are items of their own, or are in the history.
    fn is_emptied(&self, item: &Item) -> bool {
        let query = "SELECT EXISTS (SELECT 1 FROM trashed_series WHERE trash_id = ?1)
                     AND NOT EXISTS (SELECT 1 FROM directories WHERE directory_id = ?2 AND files_below > 0)";
        row::one(self.names.tables(), query, (sql(item.id), sql(item.target))).unwrap_or(false)
    }

    fn children(
        &self,
        query: &str,
        id: u64,
        path: &RemotePath,
        origin: Origin,
    ) -> Result<Vec<(u64, RemotePath)>, Failure> {
        let (rows, is_complete) = self.names.readable_rows::<(u64, String)>(query, [sql(id)]);
        if !is_complete {
            self.report.record_lost_entry(path.as_str(), origin, damaged("a part of this directory is unreadable"))?;
        }
        let mut children = Vec::new();
        for (child, name) in rows {
            match path.join(&name) {
                Ok(path) => children.push((child, path)),
                Err(error) => self.report.record_lost_entry(&format!("{path}/{name}"), origin, error.into())?,
            }
        }
        Ok(children)
    }

    pub(super) fn visit_file(
        &mut self,
        id: VersionId,
        path: RemotePath,
        origin: Origin,
        visit: Visit<'_>,
    ) -> Result<(), Failure> {
        let version = match self.version(id) {
            Ok(version) => version,
            Err(failure) => return self.report.record_lost_entry(path.as_str(), origin, failure),
        };
        if !self.names.is_intact {
            self.reached.insert(id);
        }
        let content = if version.has_extents() {
            match self.shared_content(id, &path, &version) {
                Ok(content) => content,
                Err(failure) => return self.report.record_lost_entry(path.as_str(), origin, failure),
            }
        } else {
            self.own_content(id, &path, &version)?.into()
        };
        let attributes = version.metadata.0.attributes.clone().unwrap_or_default();
        let is_incomplete = version.metadata.0.inode.is_some_and(|inode| inode.is_incomplete);
        let (metadata, modified_millis) = (to_map(version.metadata), Some(version.modified_wall_millis));
        visit(Entry {
            metadata,
            number: id.get(),
            modified_millis,
            owner: self.owner(id),
            attributes,
            is_incomplete,
            ..Entry::bare(path, Some(content), origin)
        })
    }

    /// The content of the version `id`. Reports nothing.
    pub(super) fn content(&mut self, id: VersionId, path: &RemotePath) -> Result<FileContent, Failure> {
        let version = self.version(id)?;
        if version.has_extents() {
            self.shared_content(id, path, &version)
        } else {
            self.own_content(id, path, &version).map(FileContent::from)
        }
    }

    fn version(&self, id: VersionId) -> Result<VersionRow, Failure> {
        row::one(self.names.tables(), "SELECT * FROM versions WHERE version_id = ?1", [sql(id)])
            .map_err(|_| damaged("its metadata is unreadable"))
    }

    fn owner(&self, id: VersionId) -> Option<String> {
        let query = if self.names.has_table("heirs") {
            "SELECT u.name FROM versions v LEFT JOIN heirs h ON h.user_id = v.user_id
             CROSS JOIN users u ON u.user_id = coalesce(h.heir_id, v.user_id) WHERE v.version_id = ?1"
        } else {
            "SELECT u.name FROM versions v CROSS JOIN users u ON u.user_id = v.user_id WHERE v.version_id = ?1"
        };
        row::one(self.names.tables(), query, [sql(id)]).ok()
    }

    fn own_content(&self, id: VersionId, path: &RemotePath, version: &VersionRow) -> Result<Content, Failure> {
        let inline: Option<Vec<u8>> =
            row::one(self.names.tables(), "SELECT content FROM contents WHERE version_id = ?1", [sql(id)]).ok();
        let mut replicas = Vec::new();
        for stored_as in self.storage_ids(id) {
            replicas.extend(self.index.replicas(stored_as)?);
        }
        if inline.is_none() {
            replicas.extend(self.index.candidates((id, path, version.size_bytes), &replicas)?);
        }
        Ok(Content { size: version.size_bytes, digest: version.digest, inline, replicas })
    }

    /// The content of a copy, a multipart upload or a patched version.
    fn shared_content(
        &mut self,
        id: VersionId,
        path: &RemotePath,
        version: &VersionRow,
    ) -> Result<FileContent, Failure> {
        let mut sources = self.sources_of(id);
        let mut extents = Vec::new();
        for source in &sources {
            extents.push(self.own_content(*source, path, &self.version(*source)?)?);
        }
        let content = match patches::position(self.names.tables(), id) {
            Some((chain, sequence)) => {
                let found = patches::read(self.names.tables(), chain, sequence);
                let (base, patches) = found.map_err(|_| damaged("its latest changes are unreadable"))?;
                let VersionRow { size_bytes, digest, .. } = self.version(base)?;
                // The extents of the appended blobs follow those of the base.
                if !sources.ends_with(&patches.blobs) {
                    return Err(damaged("its appended parts are unreadable"));
                }
                let blobs = extents.split_off(sources.len() - patches.blobs.len());
                sources.push(base);
                FileContent::from_extents(size_bytes, digest, extents)?.with_patches(patches, blobs, version.size_bytes)
            }
            // If the version does have patches, its extents do not match its digest.
            None => FileContent::from_extents(version.size_bytes, version.digest, extents)?,
        };
        if !self.names.is_intact {
            self.shared.extend(sources);
        }
        Ok(content)
    }

    /// The versions whose content makes up `id`, in order. Empty if it has its own content, or the table is damaged.
    pub(super) fn sources_of(&self, id: VersionId) -> Vec<VersionId> {
        let query = "SELECT blob_id FROM extents WHERE version_id = ?1 ORDER BY number";
        row::all(self.names.tables(), query, [sql(id)]).unwrap_or_default()
    }

    /// The ids under which clusters may store a version. Skips tables that are damaged or do not exist yet.
    pub(super) fn storage_ids(&self, id: VersionId) -> BTreeSet<VersionId> {
        let queries = [
            "SELECT upload_id FROM moves WHERE version_id = ?1",
            "SELECT stored_as FROM locations WHERE version_id = ?1",
        ];
        let others =
            queries.iter().flat_map(|query| row::all(self.names.tables(), query, [sql(id)]).unwrap_or_default());
        others.chain([id]).collect()
    }
}

pub(super) fn to_map(metadata: Encoded<MetadataList>) -> BTreeMap<String, String> {
    metadata.0.entries.into_iter().map(|entry| (entry.key, entry.value)).collect()
}
