//! Walks over two states of a tree side by side, in order of names, and can continue from any position.
//!
//! If both states have the same directory, only its saved names are visited. The work is therefore proportional to the
//! changes, and to the content of the directories that only one state has.

use std::collections::BTreeSet;

use common::ids::{BucketId, DirectoryId, VersionId};
use proto::objects::v1::Attributes;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::node::Content;
use crate::model::buckets::bucket::Bucket;
use crate::model::snapshots::snapshot::{self, View};
use crate::model::snapshots::view::Named;
use crate::model::versions::version::Version;

/// Names that are read at once from one directory.
const NAMES_PER_FETCH: usize = if cfg!(test) { 3 } else { 128 };

/// What the old and the new state have at one path.
pub(super) struct Pair {
    pub(super) old: Option<Named>,
    pub(super) new: Option<Named>,
}

pub(super) type Directories = (Option<DirectoryId>, Option<DirectoryId>);

impl Pair {
    pub(super) fn files(&self) -> (Option<VersionId>, Option<VersionId>) {
        [&self.old, &self.new].map(|named| named.as_ref()?.content.version()).into()
    }

    pub(super) fn directories(&self) -> Directories {
        [&self.old, &self.new].map(|named| named.as_ref()?.content.directory()).into()
    }
}

/// Paths are relative to the start of the walk: empty for the start, and otherwise with a leading slash.
pub(super) trait Visitor {
    /// Whether the walk must pause.
    fn is_full(&self) -> bool;

    /// Called before the content of a directory. Both sides of `pair` may be equal or absent.
    fn enter(&mut self, path: &str, pair: &Pair) -> rusqlite::Result<()>;

    /// The directories whose content is compared below `pair`.
    fn directories(&self, pair: &Pair) -> rusqlite::Result<Directories> {
        Ok(pair.directories())
    }

    /// Called after the content of a directory.
    fn leave(&mut self, _path: &str, _pair: &Pair) -> rusqlite::Result<()> {
        Ok(())
    }
}

pub(super) struct Comparison<'a> {
    pub(super) tables: &'a Connection,
    pub(super) old: View,
    pub(super) new: View,
    /// The snapshots whose saved entries lie between the two states.
    between: Vec<u64>,
}

/// The entry at `path`, which is relative to the bucket.
pub(super) fn entry_at(
    tables: &Connection,
    bucket: &Bucket,
    view: View,
    path: &str,
) -> rusqlite::Result<Option<Named>> {
    let mut found = Some(Named { content: Content::Directory(bucket.directory), rest: None });
    for name in path.split('/').filter(|name| !name.is_empty()) {
        let Some(directory) = found.and_then(|named| named.content.directory()) else { return Ok(None) };
        found = view.entry(tables, directory, name)?;
    }
    Ok(found)
}

impl<'a> Comparison<'a> {
    pub(super) fn new(tables: &'a Connection, bucket: BucketId, old: View, new: View) -> rusqlite::Result<Self> {
        Ok(Self { tables, old, new, between: snapshot::ids(tables, bucket, old.id.min(new.id), old.id.max(new.id))? })
    }

    /// Walks over `top` from `position`, which is empty at first. Returns the next position, if the walk has paused.
    pub(super) fn walk(
        &self,
        visitor: &mut dyn Visitor,
        top: &Pair,
        position: &str,
    ) -> rusqlite::Result<Option<String>> {
        self.visit(visitor, top, "", &position.split('/').skip(1).collect::<Vec<_>>())
    }

    /// `resume` leads from `path` to the first entry that is not entered yet.
    fn visit(
        &self,
        visitor: &mut dyn Visitor,
        pair: &Pair,
        path: &str,
        resume: &[&str],
    ) -> rusqlite::Result<Option<String>> {
        if resume.is_empty() {
            if visitor.is_full() {
                return Ok(Some(path.to_owned()));
            }
            visitor.enter(path, pair)?;
        }
        let (old, new) = visitor.directories(pair)?;
        let (first, below) = resume.split_first().unwrap_or((&"", &[]));
        let mut from = old.or(new).map(|_| (*first).to_owned());
        while let Some(names) = from.map(|from| self.names((old, new), &from)).transpose()? {
            for name in &names {
                let entry = |view: View, id: Option<_>| id.map_or(Ok(None), |id| view.entry(self.tables, id, name));
                let child = Pair { old: entry(self.old, old)?, new: entry(self.new, new)? };
                let paused =
                    self.visit(visitor, &child, &format!("{path}/{name}"), if name == first { below } else { &[] })?;
                if paused.is_some() {
                    return Ok(paused);
                }
            }
            from = names.get(NAMES_PER_FETCH - 1).map(|last| format!("{last}\0"));
        }
        visitor.leave(path, pair).map(|()| None)
    }

    /// The first names from `from` on at which the two directories may differ.
    fn names(&self, (old, new): Directories, from: &str) -> rusqlite::Result<Vec<String>> {
        let (mut names, limit) = (BTreeSet::new(), NAMES_PER_FETCH as u32);
        for id in old.iter().chain(&new).filter(|_| old != new) {
            let query = "SELECT name FROM files WHERE directory_id = ?1 AND name >= ?2
                         UNION SELECT name FROM directories WHERE parent_id = ?1 AND name >= ?2
                         UNION SELECT name FROM saved_entries WHERE directory_id = ?1 AND name >= ?2 ORDER BY 1 LIMIT ?3";
            names.extend(row::all::<String>(self.tables, query, (sql(*id), from, limit))?);
        }
        for snapshot in self.between.iter().filter(|_| old == new) {
            let query = "SELECT name FROM saved_entries INDEXED BY saved_by_snapshot
                         WHERE snapshot_id = ?1 AND directory_id = ?2 AND name >= ?3 ORDER BY name LIMIT ?4";
            names.extend(row::all::<String>(self.tables, query, (sql(*snapshot), sql(old), from, limit))?);
        }
        Ok(names.into_iter().take(NAMES_PER_FETCH).collect())
    }

    /// Whether no reader can tell two files apart, except by their version ids and locks. A restored file is equal to
    /// its original.
    pub(super) fn is_same_file(&self, old: VersionId, new: VersionId) -> rusqlite::Result<bool> {
        let describe = |row: Version| {
            let Attributes { headers, tags, .. } = row.attributes();
            (row.digest, row.size_bytes, row.modified_wall_millis, row.metadata.0.entries, headers, tags)
        };
        Ok(describe(self.old.version(self.tables, old)?) == describe(self.new.version(self.tables, new)?))
    }
}
