//! Keeps the share links of a file that a program saves in several steps.
//!
//! A link pauses when its file leaves the path. It resumes if the same user completes one of these sequences within
//! [`SAVE_MAX`]:
//!
//! 1. The old file moves to the name of a backup, and a new file takes its place.
//! 2. The old file moves to any name, a new file takes its place, and the old file is deleted.
//! 3. The new content is written to a temporary name, the old file is deleted, and that content takes its place.
//!
//! Invariant (P9): a paused link serves nothing. An operation that does not call these functions cannot resume it.

use std::cmp::Reverse;
use std::time::Duration;

use common::ids::{Digest, DirectoryId, UserId, VersionId};
use common::time::ClusterTime;
use raft_server::row::{self, sql};

use crate::core::node::NameIn;
use crate::core::save_names;
use crate::model::access::share::{self, Share};
use crate::model::access::share_pause::{self, Pause};
use crate::model::access::share_target::{self, FileLink};
use crate::model::names::slot::Slot;
use crate::model::versions::version::{self, Version};
use crate::model::write::editor::Editor;

pub(super) const SAVE_MAX: Duration = Duration::from_secs(60);
/// How many files of a directory the deletion of a shared file looks at (P10).
const SIBLINGS_MAX: u32 = 5000;
/// A copy must be among this many of the newest files in its directory.
const COPIES_MAX: usize = 8;

/// Whether the interface of a deletion can move files. S3 clients move a file by copying and deleting it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Moves {
    Directly,
    ByCopy,
}

/// The new place of a file that has left its path.
#[derive(Clone, Copy)]
pub(super) struct Aside<'a> {
    pub(super) place: NameIn<'a>,
    pub(super) path: &'a str,
}

impl Editor<'_> {
    /// Call this when the file at `from` moves.
    pub(super) fn note_move(&self, from: &Slot, to: Aside<'_>) -> rusqlite::Result<()> {
        let tables = self.at.tables;
        for FileLink { share, is_aside } in share_target::of_file(tables, from.current_place())? {
            let is_backup = save_names::is_backup(&share.key.path, to.path);
            let returns = share.key.path == to.path;
            match share_pause::of_share(tables, &share)? {
                None => self.pause(&share, Pause { is_backup, ..self.new_pause(&share) })?,
                // A save that fails puts its backup back.
                Some(pause) if is_aside && returns && pause.is_backup => {}
                Some(pause) if is_aside && !returns && pause.is_backup == is_backup => {}
                Some(pause) if is_aside && !returns && pause.is_replaced => {}
                Some(pause) => pause.abandon(tables)?,
            }
            share_target::watch_name(tables, share.key.id, is_aside.then(|| from.current_place()), to.place)?;
        }
        Ok(())
    }

    /// Call this before the file at `slot` is deleted.
    pub(super) fn note_deletion(&self, slot: &Slot, moves: Moves) -> rusqlite::Result<()> {
        let tables = self.at.tables;
        self.prepare_file_grants(slot, moves)?;
        let Some(deleted) = slot.current.filter(|_| self.rights_of.is_some()) else { return Ok(()) };
        let links = share_target::of_file(tables, slot.current_place())?;
        if links.is_empty() {
            return Ok(());
        }
        let siblings = self.newest_files(slot.above)?;
        if moves == Moves::ByCopy
            && links.iter().any(|link| !link.is_aside)
            && let Some(name) = self.find_copy(&siblings, &version::referenced(tables, deleted)?)?
        {
            let path = format!("{}/{name}", slot.directory_path);
            return self.note_move(slot, Aside { place: NameIn { directory: slot.above, name }, path: &path });
        }
        let draft = self.find_draft(&siblings, &slot.name)?;
        for FileLink { share, is_aside } in links {
            match share_pause::of_share(tables, &share)? {
                None if draft.is_some() => self.pause(&share, Pause { draft, ..self.new_pause(&share) })?,
                None => {}
                // A client that delays its uploads deletes the backup before the new file arrives.
                Some(pause) if is_aside && pause.is_backup => {}
                Some(pause) if is_aside && pause.is_replaced && self.continues(pause.user, pause.deadline)? => {
                    self.resume(&share, pause)?
                }
                Some(pause) => pause.abandon(tables)?,
            }
        }
        Ok(())
    }

    /// Call this after `id` has become the file at `place`. `replaces`: the place already had a file.
    pub(super) fn note_arrival(&self, place: NameIn<'_>, id: VersionId, replaces: bool) -> rusqlite::Result<()> {
        let tables = self.at.tables;
        for FileLink { share, is_aside } in share_target::of_file(tables, place)? {
            let Some(pause) = share_pause::of_share(tables, &share)?.filter(|_| !is_aside) else { continue };
            if !self.continues(pause.user, pause.deadline)? || replaces != pause.is_replaced {
                pause.abandon(tables)?;
                continue;
            }
            match pause.draft {
                Some(draft) if version::referenced(tables, id)?.has_digest(draft.bytes()) => {
                    self.resume(&share, pause)?;
                }
                Some(_) => pause.abandon(tables)?,
                None if pause.is_backup => self.resume(&share, pause)?,
                None => Pause { is_replaced: true, ..pause }.store(tables)?,
            }
        }
        Ok(())
    }

    /// Whether this write can be the next step of a save by `user`. The recipient of an upload link writes as its
    /// creator.
    pub(super) fn continues(&self, user: UserId, deadline: ClusterTime) -> rusqlite::Result<bool> {
        let key = self.rights_of.and_then(|caller| caller.key);
        let upload_link = key.map_or(Ok(None), |key| share::by_login(self.at.tables, key.login()))?;
        Ok(self.user == user && self.at.now < deadline && upload_link.is_none())
    }

    fn new_pause(&self, share: &Share) -> Pause {
        Pause {
            id: share.key.id,
            user: self.user,
            deadline: self.at.now + SAVE_MAX,
            expires: share.key.expires,
            is_backup: false,
            draft: None,
            is_replaced: false,
        }
    }

    /// Leaves an expired link to the review, which deletes it.
    fn pause(&self, share: &Share, pause: Pause) -> rusqlite::Result<()> {
        if !share.key.is_valid_at(self.at.now) {
            return Ok(());
        }
        pause.store(self.at.tables)?;
        let action = if pause.expects_save() { "share.pause" } else { "share.end" };
        share.audit(self.at.tables, action, "deleted_or_moved", self.wall_millis)
    }

    fn resume(&self, share: &Share, pause: Pause) -> rusqlite::Result<()> {
        pause.resume(self.at.tables)?;
        share.audit(self.at.tables, "share.resume", "saved", self.wall_millis)
    }

    /// The files of `directory`, newest first. In a large directory, only those whose names sort last, as `~` does.
    pub(super) fn newest_files(&self, directory: DirectoryId) -> rusqlite::Result<Vec<(String, VersionId)>> {
        let query = "SELECT name, version_id FROM files WHERE directory_id = ?1 ORDER BY name DESC LIMIT +?2";
        let mut files: Vec<(String, VersionId)> = row::all(self.at.tables, query, (sql(directory), SIBLINGS_MAX))?;
        files.sort_by_key(|(_, id)| Reverse(*id));
        Ok(files)
    }

    /// The content that one of `files` has ready for the file `name`.
    pub(super) fn find_draft(&self, files: &[(String, VersionId)], name: &str) -> rusqlite::Result<Option<Digest>> {
        let draft = files.iter().find(|(sibling, _)| save_names::is_draft(name, sibling));
        let draft = draft.map(|(_, id)| version::referenced(self.at.tables, *id)).transpose()?;
        // Many unrelated files begin empty.
        Ok(draft.filter(|row| row.size_bytes > 0).map(|row| row.digest))
    }

    /// The name of a copy of `original` that the user has just made.
    pub(super) fn find_copy<'a>(
        &self,
        files: &'a [(String, VersionId)],
        original: &Version,
    ) -> rusqlite::Result<Option<&'a str>> {
        for (name, id) in files.iter().take(COPIES_MAX).filter(|(_, id)| *id > original.id) {
            let row = version::referenced(self.at.tables, *id)?;
            let age = Duration::from_millis(self.wall_millis.saturating_sub(row.modified_wall_millis));
            if row.digest == original.digest && row.user == self.user && age < SAVE_MAX {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }
}
