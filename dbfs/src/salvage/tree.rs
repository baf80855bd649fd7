//! Walks the directories, files and trash in the names tables, and looks up the content of each file.
//!
//! Invariant: a row that cannot be read is reported as a loss, and the walk continues.

use std::collections::{BTreeMap, BTreeSet};

use cli::output::failure::Failure;
use common::ids::{Digest, VersionId};
use common::path::RemotePath;
use proto::names_log::v1::MetadataList;
use service::row::{self, Encoded, sql};

use super::chunks::ChunkIndex;
use super::content::Content;
use super::names::Names;
use super::report::{Report, damaged};

/// The id of the directory that holds the buckets.
const ROOT: u64 = 0;

/// A file or a directory to copy.
pub(super) struct Entry {
    pub(super) path: RemotePath,
    pub(super) metadata: BTreeMap<String, String>,
    /// `None` for a directory.
    pub(super) content: Option<Content>,
    pub(super) modified_millis: Option<u64>,
    pub(super) is_trash: bool,
}

/// Receives the entries of a walk.
pub(super) type Visit<'a> = &'a mut dyn FnMut(Entry) -> Result<(), Failure>;

pub(super) struct TrashItem {
    pub(super) id: u64,
    pub(super) path: RemotePath,
    /// The id of the version or the directory.
    target: u64,
    /// `None` for a directory.
    pub(super) size: Option<u64>,
}

service::row! {
    struct VersionRow in versions {
        size_bytes: u64,
        digest: Digest,
        modified_wall_millis: u64,
        metadata: Encoded<MetadataList>,
    }
}

pub(super) struct Tree<'a> {
    pub(super) names: &'a Names,
    pub(super) index: &'a ChunkIndex,
    pub(super) report: &'a Report,
    /// The versions that a walk has reached. Filled only if the tables are damaged.
    pub(super) reached: BTreeSet<VersionId>,
}

impl<'a> Tree<'a> {
    pub(super) const fn new(names: &'a Names, index: &'a ChunkIndex, report: &'a Report) -> Self {
        Self { names, index, report, reached: BTreeSet::new() }
    }

    /// The size of all files, including the trash.
    pub(super) fn total_bytes(&self) -> Option<u64> {
        row::one(self.names.tables(), "SELECT sum(used_bytes) FROM users", []).ok()
    }

    /// The items that could still be restored when the installation stopped, oldest first.
    pub(super) fn trash(&self) -> Result<Vec<TrashItem>, Failure> {
        let query = "SELECT trash_id, path, target FROM trash WHERE path != '' AND due_millis > ?1 ORDER BY trash_id";
        let (rows, is_complete) =
            self.names.readable_rows::<(u64, String, u64)>(query, [sql(self.names.state.position.cluster_time)]);
        if !is_complete {
            self.report.lose("/", damaged("a part of the trash is unreadable"))?;
        }
        let mut items = Vec::new();
        for (id, text, target) in rows {
            let query = "SELECT size_bytes FROM trash t JOIN versions ON version_id = target WHERE t.trash_id = ?1 AND kind = 1";
            match (text.parse(), row::first(self.names.tables(), query, [sql(id)])) {
                (Ok(path), Ok(size)) => items.push(TrashItem { id, path, target, size }),
                _ => self.report.lose_entry(&text, true, damaged("its metadata is unreadable"))?,
            }
        }
        Ok(items)
    }

    pub(super) fn walk_buckets(&mut self, visit: Visit<'_>) -> Result<(), Failure> {
        self.walk(ROOT, RemotePath::root(), false, visit)
    }

    pub(super) fn walk_trash(&mut self, item: &TrashItem, visit: Visit<'_>) -> Result<(), Failure> {
        match item.size {
            Some(_) => self.visit_file(VersionId::new(item.target), item.path.clone(), true, visit),
            None => self.walk(item.target, item.path.clone(), true, visit),
        }
    }

    fn walk(&mut self, top: u64, path: RemotePath, is_trash: bool, visit: Visit<'_>) -> Result<(), Failure> {
        let mut pending = vec![(top, path)];
        while let Some((id, path)) = pending.pop() {
            if id != ROOT {
                let query = "SELECT metadata FROM directories WHERE directory_id = ?1";
                let metadata = to_map(row::one(self.names.tables(), query, [sql(id)]).unwrap_or_default());
                visit(Entry { path: path.clone(), metadata, content: None, modified_millis: None, is_trash })?;
            }
            let files = "SELECT version_id, name FROM files WHERE directory_id = ?1 ORDER BY name";
            for (version, path) in self.children(files, id, &path, is_trash)? {
                self.visit_file(VersionId::new(version), path, is_trash, visit)?;
            }
            let directories = "SELECT directory_id, name FROM directories WHERE parent_id = ?1 ORDER BY name";
            let mut children = self.children(directories, id, &path, is_trash)?;
            if id == ROOT {
                let stores = self.names.stores();
                children.retain(|(_, path)| !stores.iter().any(|store| path.as_str() == format!("/{store}")));
            }
            pending.extend(children.into_iter().rev());
        }
        Ok(())
    }

    fn children(
        &self,
        query: &str,
        id: u64,
        path: &RemotePath,
        is_trash: bool,
    ) -> Result<Vec<(u64, RemotePath)>, Failure> {
        let (rows, is_complete) = self.names.readable_rows::<(u64, String)>(query, [sql(id)]);
        if !is_complete {
            self.report.lose_entry(path.as_str(), is_trash, damaged("a part of this directory is unreadable"))?;
        }
        let mut children = Vec::new();
        for (child, name) in rows {
            match path.join(&name) {
                Ok(path) => children.push((child, path)),
                Err(error) => self.report.lose_entry(&format!("{path}/{name}"), is_trash, error.into())?,
            }
        }
        Ok(children)
    }

    pub(super) fn visit_file(
        &mut self,
        id: VersionId,
        path: RemotePath,
        is_trash: bool,
        visit: Visit<'_>,
    ) -> Result<(), Failure> {
        let tables = self.names.tables();
        let Ok(version) = row::one::<VersionRow>(tables, "SELECT * FROM versions WHERE version_id = ?1", [sql(id)])
        else {
            return self.report.lose_entry(path.as_str(), is_trash, damaged("its metadata is unreadable"));
        };
        if !self.names.is_intact {
            self.reached.insert(id);
        }
        let inline = row::one(tables, "SELECT content FROM contents WHERE version_id = ?1", [sql(id)]).ok();
        let mut replicas = Vec::new();
        for stored_as in self.stored_as(id) {
            replicas.extend(self.index.replicas(stored_as)?);
        }
        let content = Some(Content { size: version.size_bytes, digest: version.digest, inline, replicas });
        let (metadata, modified_millis) = (to_map(version.metadata), Some(version.modified_wall_millis));
        visit(Entry { path, metadata, content, modified_millis, is_trash })
    }

    /// The ids under which clusters may store a version. Skips tables that are damaged or do not exist yet.
    pub(super) fn stored_as(&self, id: VersionId) -> BTreeSet<VersionId> {
        let queries = [
            "SELECT upload_id FROM moves WHERE version_id = ?1",
            "SELECT stored_as FROM locations WHERE version_id = ?1",
        ];
        let others =
            queries.iter().flat_map(|query| row::all(self.names.tables(), query, [sql(id)]).unwrap_or_default());
        others.chain([id]).collect()
    }
}

fn to_map(metadata: Encoded<MetadataList>) -> BTreeMap<String, String> {
    metadata.0.entries.into_iter().map(|entry| (entry.key, entry.value)).collect()
}
