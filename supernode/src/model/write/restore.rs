//! Moves a file or directory from the trash back into the tree. It never replaces a file.

use common::ids::{DirectoryId, VersionId};
use common::lifecycle::VersionEvent;
use common::path::RemotePath;
use proto::objects::key_of_copy;
use proto::quota_room::Amount;

use crate::core::node::{Content, NameIn};
use crate::core::refusal::Refusal;
use crate::core::tense::Series;
use crate::model::access::by_key;
use crate::model::error::ApplyError;
use crate::model::fields::{check_entries, exists, parse_path};
use crate::model::names::former::Past;
use crate::model::names::slot::{self, Slot};
use crate::model::names::tree::{self, PathLookup};
use crate::model::names::{arrival, inode, linked, real_key, subtree_totals};
use crate::model::quotas;
use crate::model::trash::trash_item::{self, Item};
use crate::model::trash::trash_merge::{self, Merge};
use crate::model::trash::trash_part::Part;
use crate::model::trash::{purge, trashed_keys};
use crate::model::versions::{edited, version};
use crate::model::write::author::Authorized;
use crate::model::write::directory_room::FormerPlace;
use crate::model::write::editor::Editor;
use crate::model::write::entry_grants::{Restored, Resumption};

/// A trash item, or a part of a deleted directory.
pub(crate) struct Trashed<'a> {
    pub(crate) item: &'a Item,
    pub(crate) part: Option<Part>,
    /// Its path before the deletion.
    pub(crate) path: &'a str,
}

impl Trashed<'_> {
    pub(super) fn content(&self) -> rusqlite::Result<Content> {
        self.part.as_ref().map_or_else(|| self.item.content(), |part| Ok(part.content))
    }

    /// Describes its restore to `to` for the entry grants.
    pub(super) fn restored_to<'b>(&'b self, to: &'b RemotePath) -> Restored<'b> {
        Restored { from: self.path, to: to.as_str(), moment: Series::Trash.at(self.item.id), snapshot: None }
    }
}

impl Editor<'_> {
    /// Restores `trashed` to `target` in the same bucket, and creates missing parents. Returns the new path.
    pub(super) fn restore_entry(&self, trashed: &Trashed<'_>, target: &Authorized<'_>) -> Result<String, ApplyError> {
        self.restore_entry_with(trashed, target, self.plan_resumption(trashed.restored_to(&target.path))?)
    }

    /// Like [`Editor::restore_entry`], but resumes only the grants of `resumption`.
    pub(super) fn restore_entry_with(
        &self,
        trashed: &Trashed<'_>,
        target: &Authorized<'_>,
        resumption: Resumption,
    ) -> Result<String, ApplyError> {
        let past = if target.path.as_str() == trashed.path { Past::Trash(trashed.item.id) } else { Past::Elsewhere };
        let path = self.restoring(past)?.move_back(trashed, target)?;
        self.resume_grants(resumption)?;
        Ok(path)
    }

    fn move_back(&self, trashed: &Trashed<'_>, target: &Authorized<'_>) -> Result<String, ApplyError> {
        let tables = self.at.tables;
        let to = &target.path;
        let part = trashed.part.as_ref();
        let content = trashed.content()?;
        purge::admit_restore(self.at, &self.bucket, content, |quota, bytes| target.check_quota(quota, bytes))?;
        let before = match content {
            Content::Directory(id) => {
                subtree_totals::check_move(tables, id, to)??;
                let existing =
                    if let PathLookup::Directory(existing) = target.lookup()? { Some(existing) } else { None };
                self.tree_before_restore(id, existing, to)?
            }
            Content::Version(_) => self.restrictions()?.check_name(to).map(|()| None)?,
        };
        let former = FormerPlace { path: trashed.path, past: Past::Trash(trashed.item.id) };
        target.check_restored(former, || match content {
            Content::Version(id) => Ok(Amount::file(version::referenced(tables, id)?.size_bytes)),
            Content::Directory(id) => quotas::table::usage(tables, id),
        })?;
        let slot = match target_key(target, &parse_path(trashed.path)?, content, part)? {
            Some(key) => by_key::authorize_key(tables, target.caller, &self.bucket, &key)?,
            None => free_slot(target, content, to.as_str() == trashed.path)?,
        };
        if matches!(content, Content::Version(_)) && slot.current.is_some() {
            return Err(already_exists(&parse_path(&slot.path())?));
        }
        // The trash does not give way, because the purge could reach the item itself.
        if !slot.parents.is_empty() {
            check_entries(self.at, self.bucket.owner, slot.parents.len())?;
        }

        if matches!(content, Content::Directory(_)) {
            self.at.demand_link_counts(&self.bucket)?;
        }
        self.end_leases()?;
        for directory in part.iter().map(|part| part.parent).chain([slot.above]) {
            self.touch(directory)?;
        }
        let parent = self.make_parents(&slot)?;
        let path = match content {
            Content::Version(id) => self.link_restored(id, part, &slot, parent).map(|()| slot.path())?,
            Content::Directory(id) => {
                let name = to.name().unwrap_or_default();
                self.free_for_directory(parent, name)?;
                tree::move_directory(tables, id, parent, name)?;
                arrival::record_directory(tables, id, self.wall_millis)?;
                inode::touch_moved(self.at, id, self.wall_millis)?;
                self.record_restored_tree(before, id, to)?;
                to.to_string()
            }
        };
        match part {
            None => trash_item::remove(tables, trashed.item.id)?,
            Some(part) if to.as_str() == trashed.path => {
                trash_merge::record(tables, part.parent, parent, slot.parents.len())?
            }
            Some(_) => {}
        }
        Ok(path)
    }

    fn link_restored(
        &self,
        id: VersionId,
        part: Option<&Part>,
        slot: &Slot,
        parent: DirectoryId,
    ) -> rusqlite::Result<()> {
        let tables = self.at.tables;
        let file = match part {
            Some(part) => linked::file_at(tables, NameIn { directory: part.parent, name: &part.name })?,
            None => version::referenced(tables, id)?.metadata.0.linked_file,
        };
        match part {
            // A file inside a deleted directory is still in the published state.
            Some(part) => tree::unlink(tables, part.parent, &part.name)?,
            None => version::transition(tables, id, VersionEvent::Restore, 0)?,
        }
        edited::revive(tables, id)?;
        arrival::record_file(tables, &version::referenced(tables, id)?, None, self.wall_millis)?;
        inode::revive(self.at, id, None, self.wall_millis)?;
        slot.link(tables, parent, id)?;
        self.relink(NameIn { directory: parent, name: &slot.name }, file)?;
        self.record_write(slot, id)
    }
}

/// The key to restore `content` to, if the target's path is an alias, or collides with an S3 object.
fn target_key(
    target: &Authorized<'_>,
    from: &RemotePath,
    content: Content,
    part: Option<&Part>,
) -> rusqlite::Result<Option<String>> {
    if !target.has_stable_keys()? {
        return Ok(None);
    }
    let tables = target.at.tables;
    let rest = match (content, part) {
        (Content::Directory(_), _) => None,
        (Content::Version(_), Some(part)) => slot::key_of_alias(tables, part.parent, &part.name)?,
        (Content::Version(id), None) => trashed_keys::rest(tables, version::referenced(tables, id)?.trash_id)?,
    };
    let key = real_key::with_rest(from, rest);
    if *from == target.path && real_key::collides_with_object(tables, &target.bucket, from, content.version())? {
        return Ok(Some(key));
    }
    let is_below_file = matches!(target.lookup()?, PathLookup::BelowFile(_));
    Ok(key_of_copy(&key, from, &target.path).filter(|_| !is_below_file))
}

/// The slot at the target's path. A directory there is merged into `content`, after which no check can fail.
fn free_slot(target: &Authorized<'_>, content: Content, is_in_place: bool) -> Result<Slot, ApplyError> {
    let to = &target.path;
    let found = match target.lookup()? {
        PathLookup::BelowFile(file) => return Err(Refusal::not_a_directory(&file).into()),
        PathLookup::File { .. } => return Err(already_exists(to)),
        PathLookup::Directory(existing) => {
            merge(target, content, existing, is_in_place)?;
            tree::lookup(target.at.tables, &target.bucket, to)?
        }
        nothing @ PathLookup::Nothing { .. } => nothing,
    };
    Slot::of_path(target.at.tables, to, found)?.ok_or_else(|| already_exists(to))
}

/// Moves the entries of the directory `existing` into the restored directory `content`, and removes `existing`. This is
/// allowed only if an earlier partial restore created `existing` as a substitute for `content`, or if `existing` is at
/// the original path and holds nothing but a quota. A member could not remove such a directory first.
fn merge(
    target: &Authorized<'_>,
    content: Content,
    existing: DirectoryId,
    is_in_place: bool,
) -> Result<(), ApplyError> {
    let tables = target.at.tables;
    let to = &target.path;
    let Content::Directory(id) = content else { return Err(already_exists(to)) };
    let may_merge = trash_merge::recreated(tables, id)? == Some(existing)
        || (is_in_place
            && quotas::table::is_limited(tables, target.bucket.id, existing)?
            && tree::is_empty(tables, existing)?);
    if !may_merge {
        return Err(already_exists(to));
    }
    Ok(Merge::plan(tables, id, existing, to)??.run(target.at, target.wall_millis)?)
}

fn already_exists(path: &RemotePath) -> ApplyError {
    exists(path.as_str()).hint("restore it under another path").into()
}
