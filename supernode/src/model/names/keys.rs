//! Finds the files of a bucket in the byte order of their keys, from any position.
//!
//! In each directory, three sorted lists are merged: files by name, aliased files by their real key, and subdirectories
//! by name plus a slash. An aliased key never sorts between two keys of one subdirectory. Relative to the directory,
//! such a key either has only one component, or begins with a component that is not a valid name.

use std::collections::VecDeque;

use common::ids::{DirectoryId, VersionId};
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::bound::Bound;
use crate::core::node::Content;
use crate::model::buckets::bucket::Bucket;
use crate::model::command_cache;
use crate::model::snapshots::snapshot::View;
use crate::model::snapshots::view::{Index, Named};

const BATCH_MAX: usize = 256;

pub(crate) struct File {
    pub(crate) key: String,
    /// The path below the bucket.
    pub(crate) path: String,
    pub(crate) version: VersionId,
}

/// A cursor that only moves forward.
pub(crate) struct Keys<'a> {
    tables: &'a Connection,
    root: DirectoryId,
    view: View,
    ahead: VecDeque<File>,
    /// How many files to read next. The number grows while the caller consumes files, and shrinks when the caller skips
    /// files.
    batch: usize,
    ended: bool,
}

enum Child {
    File(String, VersionId),
    Directory(DirectoryId),
}

impl<'a> Keys<'a> {
    pub(crate) const fn new(tables: &'a Connection, bucket: &Bucket) -> Self {
        Self { tables, root: bucket.directory, view: bucket.view, ahead: VecDeque::new(), batch: 1, ended: false }
    }

    /// The first file whose key is at or after `from`.
    pub(crate) fn seek(&mut self, from: &str) -> rusqlite::Result<Option<&File>> {
        let passed = self.ahead.partition_point(|file| file.key.as_str() < from);
        self.ahead.drain(..passed);
        if passed > 1 {
            self.batch = 1;
        }
        if self.ahead.is_empty() && !self.ended {
            self.collect(self.root, "", from)?;
            self.ended = self.ahead.len() < self.batch;
            self.batch = BATCH_MAX.min(2 * self.batch);
        }
        Ok(self.ahead.front())
    }

    /// Fills the batch from `directory`, whose keys begin with `base`. `from` is relative to the directory.
    fn collect(&mut self, directory: DirectoryId, base: &str, from: &str) -> rusqlite::Result<()> {
        if let Some((name, below)) = from.split_once('/')
            && let Some(child) = self.view.child(self.tables, directory, name)?
        {
            self.collect(child, &format!("{base}{name}/"), below)?;
        }
        for (rest, child) in self.children(directory, from)? {
            if self.ahead.len() >= self.batch {
                break;
            }
            let key = format!("{base}{rest}");
            match child {
                Child::File(name, version) => {
                    self.ahead.push_back(File { key, path: format!("{base}{name}"), version })
                }
                Child::Directory(id) => self.collect(id, &key, "")?,
            }
        }
        Ok(())
    }

    /// Reads enough entries of `directory` to fill the batch, in order, starting at `from`. Skips directories without
    /// files.
    fn children(&self, directory: DirectoryId, from: &str) -> rusqlite::Result<Vec<(String, Child)>> {
        let wanted = self.batch.saturating_sub(self.ahead.len()) as u32;
        if wanted == 0 {
            return Ok(Vec::new());
        }
        let read = if self.view.is_live() { Self::live_children } else { Self::snapshot_children };
        let mut children = read(self, directory, from, wanted)?;
        children.sort_unstable_by(|left, right| left.0.cmp(&right.0));
        Ok(children)
    }

    fn snapshot_children(
        &self,
        directory: DirectoryId,
        from: &str,
        wanted: u32,
    ) -> rusqlite::Result<Vec<(String, Child)>> {
        let mut children = Vec::new();
        for index in [Index::Files, Index::Aliases, Index::DirectoryPaths] {
            let select = |key: String, name, Named { content, rest }| {
                Ok(match content {
                    Content::Version(id) if rest.is_some() == (index == Index::Aliases) => {
                        Some((key, Child::File(name, id)))
                    }
                    Content::Directory(id) if key != from && self.view.directory(self.tables, id)?.files_below > 0 => {
                        Some((key, Child::Directory(id)))
                    }
                    Content::Version(_) | Content::Directory(_) => None,
                })
            };
            children.extend(self.view.scan(
                self.tables,
                (index, directory),
                &Bound::new(from, None),
                wanted.into(),
                select,
            )?);
        }
        Ok(children)
    }

    fn live_children(&self, directory: DirectoryId, from: &str, wanted: u32) -> rusqlite::Result<Vec<(String, Child)>> {
        let mut children = Vec::new();
        for query in [
            "SELECT name, name, version_id FROM files f WHERE directory_id = ?1 AND name >= ?2
             AND NOT EXISTS (SELECT 1 FROM aliases a WHERE a.directory_id = ?1 AND a.name = f.name)
             ORDER BY name LIMIT ?3",
            "SELECT rest, name, version_id FROM aliases CROSS JOIN files USING (directory_id, name)
             WHERE directory_id = ?1 AND rest >= ?2 ORDER BY rest LIMIT ?3",
        ] {
            let files: Vec<(String, String, VersionId)> = row::all(self.tables, query, (sql(directory), from, wanted))?;
            children.extend(files.into_iter().map(|(rest, name, version)| (rest, Child::File(name, version))));
        }
        command_cache::write_totals(self.tables)?;
        let query = "SELECT name || '/', directory_id FROM directories
                     WHERE parent_id = ?1 AND name || '/' > ?2 AND files_below > 0 ORDER BY name || '/' LIMIT ?3";
        let directories: Vec<(String, DirectoryId)> = row::all(self.tables, query, (sql(directory), from, wanted))?;
        children.extend(directories.into_iter().map(|(key, id)| (key, Child::Directory(id))));
        Ok(children)
    }
}
