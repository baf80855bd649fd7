//! Records the move, deletion or restore of a directory as one change for each entry in it.
//!
//! A single record would be cheaper to write. But S3's events are per object, a caller may see only one side of a move,
//! and by the time of delivery the directory may have changed or left the trash.

use std::collections::{BTreeMap, BTreeSet};

use common::error::Kind as ErrorKind;
use common::ids::DirectoryId;
use common::path::RemotePath;
use proto::changes::v1::Change;
use proto::changes::v1::change::Kind;
use proto::error::ErrorCode;
use proto::objects::key_of_path;

use crate::core::refusal::Refusal;
use crate::model::buckets::settings;
use crate::model::changes::subtree::{self, ENTRIES_MAX, File, Subtree};
use crate::model::error::ApplyError;
use crate::model::names::subtree_totals;
use crate::model::write::editor::Editor;
use crate::model::write::record::describe_directory;

/// How much the feed records of an operation on a directory.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Detail {
    EachEntry,
    /// The directory is too large, or the bucket has no feed.
    OnlyRescan,
}

impl Editor<'_> {
    /// Call this before the first write. `paths` are those of the directory `id` before and after the operation.
    /// Errors: webhooks would miss the events of its files.
    pub(super) fn choose_detail(&self, id: DirectoryId, paths: &[&RemotePath]) -> Result<Detail, ApplyError> {
        let tables = self.at.tables;
        if !self.settings.records_changes {
            return Ok(Detail::OnlyRescan);
        }
        if subtree::fits(tables, id, paths.iter().map(|path| path.as_str().len()).max().unwrap_or_default())? {
            return Ok(Detail::EachEntry);
        }
        let rules = settings::configuration(tables, self.bucket.id)?.rules.0;
        if rules.notifications.is_empty() || subtree_totals::of(tables, id)?.files == 0 {
            return Ok(Detail::OnlyRescan);
        }
        let message = format!(
            "the bucket sends a notification for each file, so one step can change at most {ENTRIES_MAX} entries, \
             or fewer with long paths"
        );
        let refusal = Refusal::new(ErrorKind::Conflict, ErrorCode::Versioned, message);
        Err(refusal.hint("move or restore the entries of the directory separately").into())
    }

    /// Call this before the directory is removed.
    pub(super) fn record_deleted_tree(
        &self,
        detail: Detail,
        id: DirectoryId,
        path: &RemotePath,
    ) -> rusqlite::Result<()> {
        if detail == Detail::OnlyRescan {
            return self.record_rescan(&[path]);
        }
        let tree = subtree::read(self.at.tables, id)?;
        let files = tree.files.iter().map(|file| self.describe_below(Kind::Deleted, path, file));
        self.record_all(&mut files.chain(directories(Kind::Deleted, path, tree.directories.iter().rev())))
    }

    pub(super) fn record_moved_tree(
        &self,
        detail: Detail,
        id: DirectoryId,
        from: &RemotePath,
        to: &RemotePath,
    ) -> rusqlite::Result<()> {
        if detail == Detail::OnlyRescan {
            return self.record_rescan(&[from, to]);
        }
        let tree = subtree::read(self.at.tables, id)?;
        let created = directories(Kind::Created, to, tree.directories.iter());
        let moved =
            tree.files.iter().map(|file| Ok(with_source(self.describe_below(Kind::Moved, to, file)?, from, file)));
        let deleted = directories(Kind::Deleted, from, tree.directories.iter().rev());
        self.record_all(&mut created.chain(moved).chain(deleted))
    }

    /// Call this before the directory `id` is restored to `path`, where it absorbs the directory `existing`. Returns
    /// the entries that are at `path` now, or `None` for [`Detail::OnlyRescan`].
    pub(super) fn tree_before_restore(
        &self,
        id: DirectoryId,
        existing: Option<DirectoryId>,
        path: &RemotePath,
    ) -> Result<Option<Subtree>, ApplyError> {
        for directory in existing.into_iter().chain([id]) {
            if self.choose_detail(directory, &[path])? == Detail::OnlyRescan {
                return Ok(None);
            }
        }
        Ok(Some(existing.map(|id| subtree::read(self.at.tables, id)).transpose()?.unwrap_or_default()))
    }

    /// `before` is the result of [`Editor::tree_before_restore`].
    pub(super) fn record_restored_tree(
        &self,
        before: Option<Subtree>,
        id: DirectoryId,
        path: &RemotePath,
    ) -> rusqlite::Result<()> {
        let Some(before) = before else { return self.record_rescan(&[path]) };
        let tree = subtree::read(self.at.tables, id)?;
        let old_files: BTreeMap<_, _> = before.files.iter().map(|file| (file.version, file)).collect();
        let old_directories: BTreeSet<_> = before.directories.iter().collect();
        let aliased = tree.files.iter().filter_map(|file| {
            let old = old_files.get(&file.version).filter(|old| old.path != file.path)?;
            Some(self.describe_below(Kind::Moved, path, file).map(|change| with_source(change, path, old)))
        });
        let new_directories = tree.directories.iter().filter(|below| !old_directories.contains(below));
        let new_files = tree.files.iter().filter(|file| !old_files.contains_key(&file.version));
        let created = new_files.map(|file| self.describe_below(Kind::Created, path, file));
        self.record_all(&mut aliased.chain(directories(Kind::Created, path, new_directories)).chain(created))
    }

    fn record_rescan(&self, paths: &[&RemotePath]) -> rusqlite::Result<()> {
        self.record_all(&mut paths.iter().map(|path| Ok(describe_directory(Kind::Rescan, path.to_string()))))
    }

    fn describe_below(&self, kind: Kind, top: &RemotePath, file: &File) -> rusqlite::Result<Change> {
        self.describe_file(kind, format!("{top}{}", file.path), key_of_path(top) + &file.key, file.version)
    }
}

fn with_source(change: Change, top: &RemotePath, file: &File) -> Change {
    Change { from_path: format!("{top}{}", file.path), from_key: key_of_path(top) + &file.key, ..change }
}

fn directories<'a>(
    kind: Kind,
    top: &RemotePath,
    paths: impl Iterator<Item = &'a String>,
) -> impl Iterator<Item = rusqlite::Result<Change>> {
    paths.map(move |below| Ok(describe_directory(kind, format!("{top}{below}"))))
}
