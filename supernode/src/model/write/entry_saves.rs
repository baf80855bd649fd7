//! Keeps the entry grants of a file that a program saves in several steps. `saves.rs` lists the sequences.
//!
//! The first step of a save looks like any move or deletion, so the grant follows the old file or pauses. It returns to
//! its path when the same user completes the save. If nobody does, the grant simply stays with the old file.

use common::ids::{Digest, UserId, VersionId};
use common::time::ClusterTime;
use raft_server::row::{self, TableRow, sql};

use crate::core::save_names;
use crate::model::access::entry_grant::{self, EntryGrant};
use crate::model::access::grant::end_of;
use crate::model::names::slot::Slot;
use crate::model::versions::version;
use crate::model::write::editor::Editor;
use crate::model::write::saves::{Moves, SAVE_MAX};
use crate::model::write::writer::Writer;

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct Save in entry_saves {
        grant: u64 = grant_id,
        /// The prefix that the file has left.
        origin: String,
        /// The user who took the file away. Nobody else can complete the save.
        user: UserId = user_id,
        deadline: ClusterTime = deadline_millis,
        /// Whether the old file has the name of a backup.
        is_backup: bool,
        /// The content that was ready under a temporary name when the old file was deleted.
        draft: Option<Digest>,
        /// Whether a new file is at the origin, so that deleting the old one completes the save.
        is_replaced: bool,
    }
}

impl Writer<'_> {
    pub(super) fn end_save(&self, grant: &EntryGrant) -> rusqlite::Result<()> {
        row::execute(self.at.tables, "DELETE FROM entry_saves WHERE grant_id = ?1", [sql(grant.id)])
    }
}

impl Editor<'_> {
    /// Call this after the file at `from` has moved to `to`.
    pub(super) fn move_file_grants(&self, from: &str, to: &str) -> rusqlite::Result<()> {
        let mut saves = Vec::new();
        for grant in self.grants_in_tree(from)? {
            let is_backup = save_names::is_backup(from, to);
            match self.open_save(&grant)? {
                // A save that fails puts its backup back.
                Some(save) if !save.is_replaced && save.origin == format!("{to}/") => self.complete(&grant, &save)?,
                Some(save) if save.is_replaced && !is_backup => {}
                Some(save) if save.is_backup && save_names::is_backup(save.origin.trim_end_matches('/'), to) => {}
                _ => saves.push(Save { is_backup, ..self.new_save(&grant) }),
            }
        }
        self.move_grants(from, to)?;
        saves.iter().try_for_each(|save| self.store_save(save))
    }

    /// Call this before the file at `slot` is deleted, and [`Editor::pause_grants`] afterwards.
    pub(super) fn prepare_file_grants(&self, slot: &Slot, moves: Moves) -> rusqlite::Result<()> {
        let Some(deleted) = slot.current.filter(|_| self.rights_of.is_some()) else { return Ok(()) };
        let path = slot.current_path();
        let mut remaining = Vec::new();
        for grant in self.grants_in_tree(&path)? {
            match self.open_save(&grant)? {
                Some(save) if save.is_replaced => self.complete(&grant, &save)?,
                // A client that delays its uploads deletes the backup before the new file arrives.
                Some(save) if save.is_backup => {}
                _ => remaining.push(grant),
            }
        }
        if remaining.is_empty() {
            return Ok(());
        }
        let siblings = self.newest_files(slot.above)?;
        let deleted = version::referenced(self.at.tables, deleted)?;
        // All empty files look like copies of each other.
        if moves == Moves::ByCopy
            && deleted.size_bytes > 0
            && let Some(name) = self.find_copy(&siblings, &deleted)?
            && let to = format!("{}/{name}", slot.directory_path)
            && self.may_bring_grants_to(&to)?
        {
            return self.move_file_grants(&path, &to);
        }
        let draft = self.find_draft(&siblings, &slot.name)?;
        remaining.iter().try_for_each(|grant| match draft {
            Some(_) => self.store_save(&Save { draft, ..self.new_save(grant) }),
            None => self.end_save(grant),
        })
    }

    /// Call this after `id` has become the file at `slot`.
    pub(super) fn continue_saves(&self, slot: &Slot, id: VersionId) -> rusqlite::Result<()> {
        let tables = self.at.tables;
        if !self.has_entry_grants()? {
            return Ok(());
        }
        let query = "SELECT * FROM entry_saves WHERE origin = ?1 ORDER BY grant_id";
        for save in row::all::<Save>(tables, query, [format!("{}/", slot.path())])? {
            let grant = entry_grant::by_id(tables, save.grant)?;
            let is_next = self.continues(save.user, save.deadline)? && slot.current.is_some() == save.is_replaced;
            match save.draft {
                Some(draft) if is_next && version::referenced(tables, id)?.has_digest(draft.bytes()) => {
                    self.complete(&grant, &save)?;
                }
                None if is_next && save.is_backup => self.complete(&grant, &save)?,
                None if is_next => self.store_save(&Save { is_replaced: true, ..save })?,
                Some(_) | None => self.end_save(&grant)?,
            }
        }
        Ok(())
    }

    /// Ends the saves whose origin is below `path`, or whose new file is at `path`. That path now loses its entry.
    pub(super) fn abandon_saves_in(&self, path: &str) -> rusqlite::Result<()> {
        if !self.has_entry_grants()? {
            return Ok(());
        }
        let statement = "DELETE FROM entry_saves WHERE origin >= ?1 AND origin < ?2 AND (origin > ?1 OR is_replaced)";
        row::execute(self.at.tables, statement, (format!("{path}/"), end_of(path)))
    }

    /// The save of `grant`, if this write can be its next step.
    fn open_save(&self, grant: &EntryGrant) -> rusqlite::Result<Option<Save>> {
        let query = "SELECT * FROM entry_saves WHERE grant_id = ?1";
        let Some(save) = row::first::<Save>(self.at.tables, query, [sql(grant.id)])? else { return Ok(None) };
        Ok(self.continues(save.user, save.deadline)?.then_some(save))
    }

    fn new_save(&self, grant: &EntryGrant) -> Save {
        Save {
            grant: grant.id,
            origin: grant.prefix.clone(),
            user: self.user,
            deadline: self.at.now + SAVE_MAX,
            is_backup: false,
            draft: None,
            is_replaced: false,
        }
    }

    fn store_save(&self, save: &Save) -> rusqlite::Result<()> {
        row::execute(self.at.tables, "DELETE FROM entry_saves WHERE grant_id = ?1", [sql(save.grant)])?;
        save.insert(self.at.tables)
    }

    fn complete(&self, grant: &EntryGrant, save: &Save) -> rusqlite::Result<()> {
        self.end_save(grant)?;
        if self.find_entry(&self.bucket, grant, save.origin.trim_end_matches('/'))?.is_none() {
            return Ok(());
        }
        grant.return_to(self.at.tables, &save.origin)?;
        self.audit_grant("grant.resume", grant, &save.origin, "reason=saved")
    }
}
