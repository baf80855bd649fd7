//! Restores a directory that was deleted file by file, together with its series of deletions (`trash/series.rs`).
//!
//! The directory returns first, so that its attributes protect the content. Then come the trash items of the series,
//! newest first, the versions below its delete markers, and the empty directories and hard links that left no item.
//!
//! Invariants: no entry is replaced. One command does bounded work (P10). While work remains, an empty directory stands
//! in for the restored one in the trash, so that the same command continues, with its caller's rights at that time.
//! If files are missing, the others return and the stand-in stays, so that each further command gets the same reply.
//! The holder of an entry grant restores only the entries that were deleted while it was in force (P9). The directory's
//! own grants follow it to another path only in the last step, because their holders need them to reach the stand-in.

use common::error::Kind;
use common::ids::DirectoryId;
use common::path::RemotePath;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::objects::key_of_path;
use proto::objects::v1::Attributes;
use proto::rights::Rights;
use raft_server::row::{self, TableRow, sql};

use crate::core::node::{Content, NameIn};
use crate::core::refusal::Refusal;
use crate::core::tense::{self, SeriesPosition, Tense};
use crate::model::access::by_key;
use crate::model::access::past::PastRights;
use crate::model::error::{ApplyError, split_refusal};
use crate::model::fields::parse_path;
use crate::model::names::former::{self, Past};
use crate::model::names::history::{self, Record, SelectedVersion};
use crate::model::names::slot::Slot;
use crate::model::names::tree::{self, PathLookup};
use crate::model::schema::TRASH;
use crate::model::trash::series::{self, Series};
use crate::model::trash::{deadline, trash_item, trash_merge};
use crate::model::versions::loss;
use crate::model::versions::version::{self, Version};
use crate::model::write::author::Authorized;
use crate::model::write::directory_room::FormerPlace;
use crate::model::write::editor::Editor;
use crate::model::write::entry_grants::Restored;
use crate::model::write::new_version::NewVersion;
use crate::model::write::restore::Trashed;

/// The trash items and keys that one command visits.
const ROWS_PER_STEP: u32 = if cfg!(test) { 12 } else { 500 };

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct Progress in directory_restores {
        trash_id: u64,
        /// The directory that stands in for the restored one.
        stand_in: DirectoryId = directory_id,
        target: String,
        /// Whether the directory's own entry grants have yet to follow it to `target`.
        defers_grants: bool,
        /// The trash items from this id on are done.
        before_id: u64,
        /// The next key of the history. `None` when all are done.
        history_key: Option<String>,
        /// The next key of the former entries.
        former_key: String,
    }
}

/// The result of a visit to the next item or key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Visit {
    Restored,
    Skipped,
    /// A file of the series cannot be restored.
    Missing,
    Finished,
}

impl Editor<'_> {
    /// Restores `trashed` to `target` in the same bucket, or continues to do so.
    pub(crate) fn restore(&self, trashed: &Trashed<'_>, target: &Authorized<'_>) -> Result<log::Restored, ApplyError> {
        if let Content::Directory(id) = trashed.content()?
            && let Some(series) = series::of_item(self.at.tables, trashed.item.id)?
        {
            return self.restore_with_series(trashed, target, id, series);
        }
        Ok(log::Restored { path: self.restore_entry(trashed, target)?, ..log::Restored::default() })
    }

    /// `id` is the directory of `trashed`.
    fn restore_with_series(
        &self,
        trashed: &Trashed<'_>,
        target: &Authorized<'_>,
        id: DirectoryId,
        mut series: Series,
    ) -> Result<log::Restored, ApplyError> {
        let tables = self.at.tables;
        let item = trashed.item;
        let from = parse_path(trashed.path)?;
        let prefix = key_of_path(&from) + "/";
        let past = PastRights::of(tables, target.caller)?;
        // The evicted rows may have been hard links or empty directories of the series.
        series.is_incomplete |= former::has_evicted(tables, self.bucket.id, series.start().moment)?;
        let query = "SELECT * FROM directory_restores WHERE trash_id = ?1 AND directory_id = ?2";
        let earlier: Option<Progress> = row::first(tables, query, (sql(item.id), sql(id)))?;
        let is_first = earlier.is_none();
        let progress = match earlier {
            Some(progress) if progress.target == target.path.as_str() => progress,
            Some(progress) => return Err(restored_elsewhere(&from, &progress.target)),
            None => self.restore_directory(trashed, target, id, &prefix)?,
        };
        let mut step = Step { editor: self, target, series, from, past, prefix, progress };
        let is_finished = step.run(is_first)?;
        let is_incomplete = step.series.is_incomplete;
        let mut progress = step.progress;
        let path = progress.target.clone();
        if is_finished && progress.defers_grants {
            let restored = if is_first { Some(id) } else { trash_merge::recreated(tables, id)? };
            if restored.map(PathLookup::Directory) == Some(tree::lookup(tables, &self.bucket, &target.path)?) {
                self.resume_grants_of_directory(trashed.restored_to(&target.path))?;
            }
            progress.defers_grants = false;
        }
        // A copy to another path may have purged the item. The next command then fails.
        let is_purged =
            (!is_first || trashed.part.is_some()) && deadline::restorable(tables, item.id, self.at.now)?.is_none();
        let statement = "DELETE FROM directory_restores WHERE trash_id = ?1 AND directory_id = ?2";
        row::execute(tables, statement, (sql(item.id), sql(id)))?;
        if !is_purged && (!is_finished || is_incomplete) {
            if is_first {
                progress.stand_in = self.add_stand_in(trashed, &step.series, id)?;
            }
            progress.insert(tables)?;
            if is_incomplete {
                series::mark_incomplete(tables, item.id)?;
            }
        } else if !is_purged && !is_first {
            tree::remove(tables, id)?;
            trashed.part.as_ref().map_or_else(|| trash_item::remove(tables, item.id), |_| Ok(()))?;
        }
        Ok(log::Restored { path, unfinished: !is_finished, incomplete: is_finished && is_incomplete })
    }

    /// Restores the directory `id` of `trashed` without its series, whose keys begin with `prefix`.
    fn restore_directory(
        &self,
        trashed: &Trashed<'_>,
        target: &Authorized<'_>,
        id: DirectoryId,
        prefix: &str,
    ) -> Result<Progress, ApplyError> {
        let defers_grants =
            target.path.as_str() != trashed.path && matches!(target.lookup()?, PathLookup::Nothing { .. });
        let planned = self.plan_resumption(trashed.restored_to(&target.path))?;
        let resumption = if defers_grants { planned.without_grants_of(trashed.path) } else { planned };
        Ok(Progress {
            trash_id: trashed.item.id,
            stand_in: id,
            target: self.restore_entry_with(trashed, target, resumption)?,
            defers_grants,
            before_id: trashed.item.id,
            history_key: Some(prefix.to_owned()),
            former_key: prefix.to_owned(),
        })
    }

    /// Puts an empty directory at the place in the trash that the directory `restored` has left.
    fn add_stand_in(
        &self,
        trashed: &Trashed<'_>,
        series: &Series,
        restored: DirectoryId,
    ) -> rusqlite::Result<DirectoryId> {
        let tables = self.at.tables;
        let name = trashed.item.id.to_string();
        let place = match &trashed.part {
            Some(part) => NameIn { directory: part.parent, name: &part.name },
            None => NameIn { directory: DirectoryId::new(TRASH), name: &name },
        };
        let id = tree::create_directory(tables, &self.bucket, place, self.wall_millis, &[])?;
        if trashed.part.is_none() {
            trashed.item.insert_with(tables, id)?;
            series.insert(tables)?;
        }
        trash_merge::record(tables, id, restored, 1).map(|()| id)
    }
}

fn restored_elsewhere(from: &RemotePath, target: &str) -> ApplyError {
    let refusal = Refusal::new(Kind::Conflict, ErrorCode::Exists, format!("{from} is partly restored to {target}"));
    refusal.hint("restore it to that path again").into()
}

struct Step<'a> {
    editor: &'a Editor<'a>,
    target: &'a Authorized<'a>,
    series: Series,
    from: RemotePath,
    past: PastRights,
    /// The common prefix of the keys below `from`.
    prefix: String,
    progress: Progress,
}

impl Step<'_> {
    /// Returns whether the restore is finished. A refusal after a write ends the step, and the next one reports it.
    fn run(&mut self, mut has_written: bool) -> Result<bool, ApplyError> {
        for _ in 0..ROWS_PER_STEP {
            let position = self.progress.clone();
            match split_refusal(self.visit_next())? {
                Ok(Visit::Finished) => return Ok(true),
                Ok(Visit::Missing) => self.series.is_incomplete = true,
                Ok(visit) => has_written |= visit == Visit::Restored,
                Err(refusal) if is_occupied(&refusal) => {}
                Err(refusal) if !has_written => return Err(refusal.into()),
                Err(_) => {
                    self.progress = position;
                    break;
                }
            }
        }
        Ok(false)
    }

    fn visit_next(&mut self) -> Result<Visit, ApplyError> {
        let tables = self.editor.at.tables;
        let bucket = self.editor.bucket.id;
        if self.progress.before_id > self.series.after_trash_id + 1 {
            let item = trash_item::items(tables, bucket, self.progress.before_id, 1)?.pop();
            let item = item.filter(|item| item.id > self.series.after_trash_id);
            self.progress.before_id = item.as_ref().map_or(0, |item| item.id);
            return item.map_or(Ok(Visit::Skipped), |item| self.restore_item(&item));
        }
        if let Some(next) = &self.progress.history_key {
            let key = history::first_key(tables, bucket, next)?.filter(|key| key.starts_with(&self.prefix));
            self.progress.history_key = key.as_ref().map(|key| format!("{key}\0"));
            return key.map_or(Ok(Visit::Skipped), |key| self.restore_version(&key));
        }
        let key = former::first_key(tables, bucket, &self.progress.former_key)?;
        let Some(key) = key.filter(|key| key.starts_with(&self.prefix)) else { return Ok(Visit::Finished) };
        self.progress.former_key = format!("{key}\0");
        self.restore_former(&key)
    }

    /// Whether the caller could also restore on its own an entry that was deleted at `moment`.
    fn may_restore(&self, moment: SeriesPosition) -> rusqlite::Result<bool> {
        let to_move = if self.target.path == self.from { Rights::NONE } else { Rights::READ.union(Rights::DELETE) };
        self.past.allows(self.editor.at.tables, &self.from, Tense::At(moment), Rights::LIST.union(to_move))
    }

    fn restore_item(&mut self, item: &trash_item::Item) -> Result<Visit, ApplyError> {
        let at = self.editor.at;
        let below = item.path.strip_prefix(self.from.as_str()).filter(|below| below.starts_with('/'));
        let Some(below) = below else { return Ok(Visit::Skipped) };
        if !self.may_restore(tense::Series::Trash.at(item.id))? {
            return Ok(Visit::Skipped);
        }
        // An earlier version may have moved from the history to the trash during the deletion.
        if series::sequence_of(at.tables, item)? <= self.series.after_sequence {
            return Ok(Visit::Skipped);
        }
        if item.content()?.version().is_some()
            && let Some(deleted) = self.deleted_version(&(key_of_path(&self.from) + below))?
            && !series::is_newer(at.tables, item, &deleted)?
        {
            return Ok(Visit::Skipped);
        }
        if !deadline::is_restorable(at.tables, item, at.now)? {
            return Ok(if series::needs(at.tables, item)? { Visit::Missing } else { Visit::Skipped });
        }
        self.series.is_incomplete |= series::is_incomplete(at.tables, item.id)?;
        let target =
            self.target.authorize_other(parse_path(&format!("{}{below}", self.target.path))?, Rights::WRITE)?;
        match split_refusal(self.editor.restore_entry(&Trashed { item, part: None, path: &item.path }, &target))? {
            Ok(_) => Ok(Visit::Restored),
            // A newer file stands for a deleted one, but a newer directory does not stand for a deleted one's files.
            Err(refusal) if is_occupied(&refusal) && item.content()?.version().is_none() => {
                Ok(if series::needs(at.tables, item)? { Visit::Missing } else { Visit::Skipped })
            }
            Err(refusal) => Err(refusal.into()),
        }
    }

    /// The version of `key` that the series has moved to the history last.
    fn deleted_version(&self, key: &str) -> rusqlite::Result<Option<Record>> {
        let before = |sequence: u64| history::before(self.editor.at.tables, self.editor.bucket.id, key, sequence);
        // A rule or a later write may have removed the delete marker.
        let deleted = match before(self.series.last_sequence + 1)? {
            Some(last) if last.marker => before(last.sequence)?,
            last => last,
        };
        Ok(deleted.filter(|it| !it.marker && it.sequence > self.series.after_sequence))
    }

    fn restore_version(&self, key: &str) -> Result<Visit, ApplyError> {
        let tables = self.editor.at.tables;
        let bucket = &self.editor.bucket;
        let Some(deleted) = self.deleted_version(key)? else { return Ok(Visit::Skipped) };
        let moment = tense::Series::History.at(deleted.sequence);
        if !self.may_restore(moment)? {
            return Ok(Visit::Skipped);
        }
        let is_in_place = self.target.path == self.from;
        if is_in_place {
            let slot = Slot::of_key(tables, bucket, key)?;
            if slot.current.is_some() {
                return Ok(Visit::Skipped);
            }
            // A key that was written since keeps its later history, and gets a copy.
            let newest = history::newest(tables, bucket.id, key)?;
            if let Some(marker) = newest.filter(|it| it.marker && it.sequence <= self.series.last_sequence) {
                self.editor.remove(&slot, &SelectedVersion::Marker(marker))?;
                return Ok(Visit::Restored);
            }
        }
        let from = format!("/{}/{key}", bucket.name);
        let to = format!("/{}/{}", bucket.name, self.target_key(key));
        let resumption = self.editor.plan_resumption(Restored { from: &from, to: &to, moment, snapshot: None })?;
        let past = if is_in_place { Past::History(deleted.sequence) } else { Past::Elsewhere };
        let visit = self.copy(key, &version::referenced(tables, deleted.version)?, past)?;
        self.editor.resume_grants(resumption)?;
        Ok(visit)
    }

    fn restore_former(&self, key: &str) -> Result<Visit, ApplyError> {
        let editor = self.editor;
        let tables = editor.at.tables;
        let Some(row) = former::deleted(tables, editor.bucket.id, key, self.series.start(), self.series.trash_id)?
        else {
            return Ok(Visit::Skipped);
        };
        // The row has only the numbers of the deletions before it. One of them must prove that the grant was in force.
        let left = row.moment();
        if !self.may_restore(tense::Series::Trash.at(left.trash_id))?
            && !self.may_restore(tense::Series::History.at(left.sequence))?
        {
            return Ok(Visit::Skipped);
        }
        if let Some(digest) = row.digest {
            let file = row.metadata.0.linked_file;
            let Some(mut other) = editor.find_linked(file, &|other| other.digest == digest, usize::MAX)? else {
                let is_taken = Slot::of_key(tables, &editor.bucket, &self.target_key(key))?.current.is_some();
                return Ok(if is_taken { Visit::Skipped } else { Visit::Missing });
            };
            other.metadata.0.linked_file = file;
            return self.copy(key, &other, Past::Elsewhere);
        }
        let path = parse_path(&format!("/{}/{}", editor.bucket.name, self.target_key(key)))?;
        let PathLookup::Nothing { above, missing } = tree::lookup(tables, &editor.bucket, &path)? else {
            return Ok(Visit::Skipped);
        };
        editor.check_entries(missing.len())?;
        editor.touch(above)?;
        editor.record_new_directories(above, &missing)?;
        let id = tree::create_directories(tables, editor.bucket.id, above, &missing, editor.wall_millis)?;
        editor.pass_access_down(above, tree::parent_of(tables, id)?)?;
        tree::set_metadata(tables, id, row.metadata.0)?;
        Ok(Visit::Restored)
    }

    /// Stores a copy of `source` for the deleted `key`, like any other new file.
    fn copy(&self, key: &str, source: &Version, past: Past) -> Result<Visit, ApplyError> {
        let tables = self.editor.at.tables;
        let bucket = &self.editor.bucket;
        let former_path = format!("/{}/{key}", bucket.name);
        let key = self.target_key(key);
        if Slot::of_key(tables, bucket, &key)?.current.is_some() {
            return Ok(Visit::Skipped);
        }
        if loss::of_version(tables, source.id)?.is_some() {
            return Ok(Visit::Missing);
        }
        let target = self.target.authorize_other(by_key::key_path(&bucket.name, &key)?, Rights::WRITE)?;
        let former = Some(FormerPlace { path: &former_path, past: Past::Trash(self.series.trash_id) });
        let new = NewVersion { size_bytes: source.size_bytes, former, ..NewVersion::default() };
        let mut admitted = target.offer(new)?.admit_at_key(&key)?;
        admitted.editor = admitted.editor.restoring(past)?;
        let Attributes { headers, tags, .. } = source.attributes();
        admitted.store_copy(
            source,
            source.metadata.0.entries.clone(),
            Attributes { headers, tags, ..Attributes::default() },
        )?;
        Ok(Visit::Restored)
    }

    fn target_key(&self, key: &str) -> String {
        format!("{}/{}", key_of_path(&self.target.path), key.strip_prefix(&self.prefix).unwrap_or(key))
    }
}

/// Whether a newer entry has the path.
fn is_occupied(refusal: &Refusal) -> bool {
    matches!(refusal.error_code(), ErrorCode::Exists | ErrorCode::NotADirectory)
}
