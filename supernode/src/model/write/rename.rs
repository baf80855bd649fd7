//! Moves a file or directory within one bucket, and creates missing parents. Only one row moves, whatever the directory
//! contains. With versioning, each moved key that has a history also keeps its last version and gets a delete marker.

use common::error::Kind;
use common::ids::{DirectoryId, VersionId};
use common::path::RemotePath;
use proto::error::ErrorCode;
use proto::objects::key_of_copy;

use crate::core::node::NameIn;
use crate::core::refusal::Refusal;
use crate::model::access::by_key;
use crate::model::buckets::bucket::Bucket;
use crate::model::buckets::kv_store;
use crate::model::error::ApplyError;
use crate::model::fields::exists;
use crate::model::mounts::lease::Leases;
use crate::model::mounts::lock;
use crate::model::names::file_name::{self, FileName};
use crate::model::names::former::Departure;
use crate::model::names::slot::Slot;
use crate::model::names::tree::{self, PathLookup};
use crate::model::names::{arrival, below, inode, subtree_totals};
use crate::model::versions::{loss, version};
use crate::model::write::author::Authorized;
use crate::model::write::editor::{Disposal, Editor};
use crate::model::write::saves::Aside;

/// A moved file that has a history adds a copy and a delete marker.
const HISTORY_ENTRIES: usize = 2;

/// What a move may replace. An entry replaces only one of its own kind.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Replace {
    Nothing,
    File,
    FileOrEmptyDirectory,
}

/// A move between two authorized paths.
pub(crate) struct Move<'a> {
    pub(crate) source: &'a Authorized<'a>,
    pub(crate) target: &'a Authorized<'a>,
    pub(crate) replace: Replace,
    /// The move of a file counts as made before the quotas that it enters were set.
    pub(crate) ignores_quotas: bool,
}

impl Move<'_> {
    /// Returns the new path, which differs from the target's if the file needs an alias. `disposal` applies to the
    /// replaced file.
    pub(crate) fn apply(&self, disposal: Disposal) -> Result<String, ApplyError> {
        let from = &self.source.path;
        let to = &self.target.path;
        if self.source.bucket.id != self.target.bucket.id {
            kv_store::require_file_bucket(self.target.at.tables, &self.target.bucket)?;
            let refusal = Refusal::invalid(ErrorCode::OtherBucket, format!("{from} and {to} are in different buckets"));
            return Err(refusal.hint("copy it and delete the original").into());
        }
        let found = self.source.lookup()?;
        if from == to && matches!(found, PathLookup::Directory(_) | PathLookup::File { .. }) {
            return Ok(to.to_string());
        }
        let moved = check_source(&self.source.bucket, from, to, &found)?;
        self.source.check_grants_may_move(from, to)?;
        let editor =
            self.source.admit(Leases::Move { from: from.as_str(), to: to.as_str() }, &[])?.with_disposal(disposal);
        let path = match moved {
            MovedEntry::Directory(id) => {
                self.move_directory(&editor, id)?;
                to.to_string()
            }
            MovedEntry::File(version) => {
                let source = self.source.slot()?.ok_or_else(|| Refusal::no_path(from))?;
                let destination = match key_of_copy(&source.key, from, to) {
                    Some(key) if editor.has_stable_keys()? => self.check_key(&key)?,
                    _ => self.check_destination(moved)?,
                };
                self.move_file(&editor, version, &source, &destination)?;
                editor.touch(source.above)?;
                destination.path()
            }
        };
        editor.end_leases()?;
        Ok(path)
    }

    fn move_directory(&self, editor: &Editor<'_>, id: DirectoryId) -> Result<(), ApplyError> {
        let at = editor.at;
        let bucket = &editor.bucket;
        let from = &self.source.path;
        let to = &self.target.path;
        let (destination, replaced) = match self.target.lookup()? {
            PathLookup::Directory(replaced) if self.replace == Replace::FileOrEmptyDirectory => {
                let vacant = PathLookup::Nothing { above: tree::parent_of(at.tables, replaced)?, missing: Vec::new() };
                (Slot::of_path(at.tables, to, vacant)?.ok_or_else(|| exists(to.as_str()))?, Some(replaced))
            }
            _ => (self.check_destination(MovedEntry::Directory(id))?, None),
        };
        editor.check_entries(destination.parents.len())?;
        subtree_totals::check_move(at.tables, id, to)??;
        if editor.settings.object_lock.is_some() && subtree_totals::of(at.tables, id)?.files > 0 {
            let message = format!("{from} cannot be moved as a whole, because its bucket has object lock");
            return Err(Refusal::new(Kind::Conflict, ErrorCode::Locked, message).hint("move or copy its files").into());
        }
        let mut slots = Vec::new();
        if editor.keeps_history() && editor.has_stable_keys()? {
            slots = below::with_history(at.tables, bucket, from)?.ok_or_else(|| too_much_history(from))?;
            editor.check_entries(destination.parents.len() + HISTORY_ENTRIES * slots.len())?;
        }
        editor.check_not_pinned(id, from)?;
        replaced.map(|replaced| editor.check_not_pinned(replaced, to)).transpose()?;
        let old_parent = tree::parent_of(at.tables, id)?;
        self.target.check_moved_directory(id, old_parent, destination.above)?;
        let detail = editor.choose_detail(id, &[from, to])?;
        if let Some(replaced) = replaced {
            editor.delete_empty_directory(replaced, to)?;
            editor.free_for_directory(destination.above, &destination.name)?;
        }
        for slot in &slots {
            slot.current.map(|current| editor.close_history(slot, current)).transpose()?;
        }
        at.demand_own_move(from)?;
        let parent = editor.make_parents(&destination)?;
        tree::move_directory(at.tables, id, parent, &destination.name)?;
        editor.move_grants(from.as_str(), to.as_str())?;
        arrival::record_directory(at.tables, id, editor.wall_millis)?;
        arrival::record_tree_departure(at, bucket.id)?;
        inode::touch_moved(at, id, editor.wall_millis)?;
        editor.remember(from, Departure::Moved(id, tree::metadata(at.tables, id)?))?;
        editor.record_moved_tree(detail, id, from, to)?;
        editor.touch(old_parent)?;
        editor.touch(destination.above)?;
        if editor.has_stable_keys()? {
            editor.restore_name(old_parent, from.name().unwrap_or_default())?;
        }
        Ok(())
    }

    fn move_file(
        &self,
        editor: &Editor<'_>,
        version: VersionId,
        source: &Slot,
        destination: &Slot,
    ) -> Result<(), ApplyError> {
        let at = editor.at;
        if destination.current == Some(version) {
            return Ok(editor.restore_name(destination.above, &destination.name)?);
        }
        if destination.current.is_some() && self.replace == Replace::Nothing {
            return Err(exists(&destination.path()).hint("set `replace` to overwrite it").into());
        }
        // A file without content must not replace a readable one (P14).
        if let Some(replaced) = destination.current
            && loss::of_version(at.tables, replaced)?.is_none()
        {
            loss::require_content(at.tables, version, &source.path())?;
        }
        let keeps_copy = editor.has_stable_keys()? && editor.has_history(source)?;
        editor.check_entries(destination.parents.len() + if keeps_copy { HISTORY_ENTRIES } else { 0 })?;
        editor.restrictions()?.check_name(&self.target.path)?;
        editor.check_movable(source, version)?;
        let row = version::referenced(at.tables, version)?;
        destination.check_replaceable_by(&row)?;
        if !self.ignores_quotas {
            self.target.check_moved_file(source, destination, row.size_bytes)?;
        }
        arrival::record_file(at.tables, &row, destination.current, editor.wall_millis)?;
        arrival::record_file_departure(at, version)?;
        let parent = editor.vacate(destination)?;
        let moved = editor.close_history(source, version)?;
        let place = NameIn { directory: parent, name: &destination.name };
        let caller = self.source.caller;
        let known = source.file_name(at.tables)?;
        let may_have_links = known.is_some();
        let name = match known {
            Some(known) => FileName { user: caller.id, key: caller.key, ..known },
            None => FileName { file: moved, ..FileName::new(&row, place, caller) },
        };
        if parent != source.above {
            lock::follow(at.tables, &name, parent)?;
            destination.current.map(|_| editor.touch(parent)).transpose()?;
        }
        destination.take_from(at.tables, source, parent, moved)?;
        editor.record_move(source, destination, moved)?;
        editor.note_move(source, Aside { place, path: &destination.path() })?;
        editor.note_arrival(place, moved, destination.current.is_some())?;
        editor.move_file_grants(&source.current_path(), &destination.path())?;
        editor.continue_saves(destination, moved)?;
        name.insert_at(at.tables, place)?;
        if may_have_links {
            file_name::touch(at, place)?;
        }
        Ok(inode::touch_file(at, moved)?)
    }

    /// The slot of `key`, for which the target's name is an alias.
    fn check_key(&self, key: &str) -> Result<Slot, ApplyError> {
        if let PathLookup::BelowFile(file) = self.target.lookup()? {
            return Err(Refusal::not_a_directory(&file).into());
        }
        by_key::authorize_key(self.target.at.tables, self.target.caller, &self.target.bucket, key)
    }

    fn check_destination(&self, moved: MovedEntry) -> Result<Slot, ApplyError> {
        let to = self.target.path.as_str();
        let replaces = self.replace != Replace::Nothing;
        let refusal = match (self.target.lookup()?, moved) {
            (PathLookup::BelowFile(file), _) => Refusal::not_a_directory(&file),
            (PathLookup::File { .. }, _) if !replaces => exists(to).hint("set `replace` to overwrite it"),
            (PathLookup::File { .. }, MovedEntry::Directory(_)) => Refusal::not_a_directory(to),
            (PathLookup::Directory(_), MovedEntry::File(_)) if replaces => Refusal::is_a_directory(to),
            _ => return Ok(self.target.slot()?.ok_or_else(|| exists(to))?),
        };
        Err(refusal.into())
    }
}

fn too_much_history(from: &RemotePath) -> Refusal {
    let message =
        format!("{from} has more than {} files and as many histories, so it cannot move in one step", below::KEYS_MAX);
    Refusal::new(Kind::Conflict, ErrorCode::Versioned, message)
        .hint(format!("move its entries: dbfs mv '{from}/*' DST/"))
}

#[derive(Clone, Copy)]
enum MovedEntry {
    File(VersionId),
    Directory(DirectoryId),
}

fn check_source(
    bucket: &Bucket,
    from: &RemotePath,
    to: &RemotePath,
    source: &PathLookup,
) -> Result<MovedEntry, Refusal> {
    match source {
        PathLookup::Nothing { .. } | PathLookup::BelowFile(_) => Err(Refusal::no_path(from)),
        PathLookup::File { version, .. } => Ok(MovedEntry::File(*version)),
        PathLookup::Directory(id) if *id == bucket.directory => {
            Err(Refusal::invalid(ErrorCode::Bucket, format!("{from} is a bucket, which cannot be moved")))
        }
        PathLookup::Directory(_) if from.contains(to) => {
            Err(Refusal::invalid(ErrorCode::IntoItself, format!("{from} cannot be moved into itself")))
        }
        PathLookup::Directory(id) => Ok(MovedEntry::Directory(*id)),
    }
}
