//! Records the editor's changes of single entries in the bucket's feed. Without a feed, nothing here reads a row.
//!
//! Invariant: each record sets or removes whole entries, and depends on no other entry. A consumer can therefore replay
//! the feed over a listing that already contains some of its changes.

use std::iter::once_with;

use common::ids::{DirectoryId, VersionId};
use proto::changes::v1::Change;
use proto::changes::v1::change::{Cause, Kind};
use proto::metadata::CONTENT_TYPE;
use proto::objects::{etag, version_id};
use raft_server::row::unreadable;

use crate::core::node::NameIn;
use crate::model::access::user;
use crate::model::changes::feed;
use crate::model::names::history::{self, Record, SelectedVersion};
use crate::model::names::slot::{self, Slot};
use crate::model::snapshots::snapshot::View;
use crate::model::versions::version;
use crate::model::write::editor::Editor;

/// A longer content type is left out, so that records stay small.
const CONTENT_TYPE_BYTES_MAX: usize = 128;

impl Editor<'_> {
    /// Evaluates `changes` only if the bucket has a feed.
    pub(super) fn record_all(
        &self,
        changes: &mut dyn Iterator<Item = rusqlite::Result<Change>>,
    ) -> rusqlite::Result<()> {
        if !self.settings.records_changes {
            return Ok(());
        }
        let tables = self.at.tables;
        let user = user::by_id(tables, self.user)?.map(|user| user.name).unwrap_or_default();
        let changes = changes.map(|change| Ok(Change { user: user.clone(), wall_millis: self.wall_millis, ..change? }));
        feed::referenced(tables, self.bucket.id)?.append(tables, self.at.now, changes)
    }

    fn record(&self, change: impl FnOnce() -> rusqlite::Result<Change>) -> rusqlite::Result<()> {
        self.record_all(&mut once_with(change))
    }

    /// Call this after `id` has become the current version of `slot`.
    pub(super) fn record_write(&self, slot: &Slot, id: VersionId) -> rusqlite::Result<()> {
        let Some(replaced) = slot.current else {
            return self.record(|| self.describe_file(Kind::Created, slot.path(), slot.key.clone(), id));
        };
        let cause = if self.disposal.discarded == Some(replaced) { Cause::Edit } else { self.cause };
        if self.settings.records_changes && cause == Cause::Edit {
            feed::referenced(self.at.tables, self.bucket.id)?.forget_edit(self.at.tables, replaced)?;
        }
        self.record(|| {
            Ok(Change { cause: cause.into(), ..self.describe_file(Kind::Modified, slot.path(), slot.key.clone(), id)? })
        })
    }

    /// Call this after the earlier version `id` has become current.
    pub(super) fn record_reveal(&self, slot: &Slot, id: VersionId) -> rusqlite::Result<()> {
        self.record(|| {
            let change = self.describe_file(Kind::Created, slot.path(), slot.key.clone(), id)?;
            Ok(Change { cause: Cause::Reveal.into(), ..change })
        })
    }

    pub(super) fn record_move(&self, from: &Slot, to: &Slot, id: VersionId) -> rusqlite::Result<()> {
        self.record(|| {
            let change = self.describe_file(Kind::Moved, to.path(), to.key.clone(), id)?;
            Ok(Change { from_path: from.current_path(), from_key: from.key.clone(), ..change })
        })
    }

    /// Call this before the current version `id` is removed without a delete marker.
    pub(super) fn record_deletion(&self, slot: &Slot, id: VersionId) -> rusqlite::Result<()> {
        self.record(|| self.describe_file(Kind::Deleted, slot.current_path(), slot.key.clone(), id))
    }

    /// Call this after the delete marker `id` has become the latest version of `slot`.
    pub(super) fn record_marker(&self, slot: &Slot, id: VersionId) -> rusqlite::Result<()> {
        self.record(|| self.describe_marker(Kind::Deleted, slot, &self.marker_record(slot, id)))
    }

    /// Call this before `selected` is removed.
    pub(super) fn record_removal(&self, slot: &Slot, selected: &SelectedVersion) -> rusqlite::Result<()> {
        let kind = Kind::VersionDeleted;
        match selected {
            SelectedVersion::Current(row) => self.record_deletion(slot, row.id),
            SelectedVersion::Earlier(_, row) => {
                self.record(|| self.describe_file(kind, slot.current_path(), slot.key.clone(), row.id))
            }
            SelectedVersion::Marker(record) => self.record(|| self.describe_marker(kind, slot, record)),
        }
    }

    pub(super) fn record_attributes(&self, slot: &Slot, id: VersionId) -> rusqlite::Result<()> {
        self.record(|| self.describe_file(Kind::Attributes, slot.current_path(), slot.key.clone(), id))
    }

    /// The directory must exist.
    pub(super) fn record_directory(&self, kind: Kind, id: DirectoryId) -> rusqlite::Result<()> {
        self.record(|| Ok(describe_directory(kind, self.directory_path(id)?)))
    }

    /// Records the creation of the nested directories `names` in `above`.
    pub(super) fn record_new_directories(&self, above: DirectoryId, names: &[String]) -> rusqlite::Result<()> {
        if names.is_empty() || !self.settings.records_changes {
            return Ok(());
        }
        let mut path = self.directory_path(above)?;
        self.record_all(&mut names.iter().map(|name| {
            path = format!("{path}/{name}");
            Ok(describe_directory(Kind::Created, path.clone()))
        }))
    }

    /// Runs `step`, and records a move if the file with the name or the key `place` has gained or lost an alias.
    pub(super) fn record_alias<T>(
        &self,
        place: NameIn<'_>,
        step: impl FnOnce() -> rusqlite::Result<T>,
    ) -> rusqlite::Result<T> {
        if !self.settings.records_changes {
            return step();
        }
        let tables = self.at.tables;
        let NameIn { directory, name } = place;
        let rest = slot::key_of_alias(tables, directory, name)?.unwrap_or_else(|| name.to_owned());
        let before = slot::find(tables, directory, &rest)?;
        let result = step()?;
        if let Some((from, id)) = before
            && let Some((to, _)) = slot::find(tables, directory, &rest)?.filter(|(to, _)| *to != from)
        {
            let above = self.directory_path(directory)?;
            let key = format!("{above}/{rest}").splitn(3, '/').nth(2).unwrap_or_default().to_owned();
            let change = self.describe_file(Kind::Moved, format!("{above}/{to}"), key.clone(), id)?;
            self.record(|| Ok(Change { from_path: format!("{above}/{from}"), from_key: key, ..change }))?;
        }
        Ok(result)
    }

    pub(super) fn describe_file(
        &self,
        kind: Kind,
        path: String,
        key: String,
        id: VersionId,
    ) -> rusqlite::Result<Change> {
        let row = version::referenced(self.at.tables, id)?;
        let attributes = row.metadata.0.attributes.as_ref();
        let cause = if kind == Kind::Moved { Cause::Unspecified } else { self.cause };
        let mut change =
            Change { kind: kind.into(), cause: cause.into(), path, key, version: id.get(), ..Change::default() };
        if self.keeps_history() {
            change.version_id = version_id(id.get(), attributes);
        }
        if !matches!(kind, Kind::Deleted | Kind::VersionDeleted) {
            change.size = row.size_bytes;
            change.etag = etag(attributes, row.digest.bytes());
            let content_type = row.metadata.0.entries.iter().find(|entry| entry.key == CONTENT_TYPE);
            if let Some(entry) = content_type.filter(|entry| entry.value.len() <= CONTENT_TYPE_BYTES_MAX) {
                change.content_type.clone_from(&entry.value);
            }
        }
        Ok(change)
    }

    fn describe_marker(&self, kind: Kind, slot: &Slot, record: &Record) -> rusqlite::Result<Change> {
        Ok(Change {
            kind: kind.into(),
            cause: self.cause.into(),
            path: slot.current_path(),
            key: slot.key.clone(),
            version: record.version.get(),
            version_id: history::marker_id(self.at.tables, record)?,
            delete_marker: true,
            ..Change::default()
        })
    }

    pub(super) fn directory_path(&self, id: DirectoryId) -> rusqlite::Result<String> {
        View::LIVE.path_of(self.at.tables, id)?.ok_or_else(|| unreadable("a changed directory has no path"))
    }
}

pub(super) fn describe_directory(kind: Kind, path: String) -> Change {
    Change { kind: kind.into(), path, directory: true, ..Change::default() }
}
