//! Makes a path equal to an entry of a snapshot, in bounded steps.
//!
//! A restore first takes a snapshot, and then applies the differences between the two snapshots. Neither can change, so
//! the next step needs only a position. Restored files are new versions that share the content of the old ones.
//!
//! A file that someone writes during the restore is never deleted by it, but may be replaced.

use common::error::Kind;
use common::ids::{BucketId, DirectoryId, UserId, VersionId};
use common::path::RemotePath;
use proto::buckets::v1 as wire;
use proto::error::ErrorCode;
use proto::mounts::v1::Inode;
use proto::objects::v1::Attributes;
use proto::quota_room::Amount;
use proto::rights::Rights;
use raft_server::row::{self, Encoded, TableRow, sql, unreadable};
use rusqlite::Connection;

use super::compare::{Comparison, Pair, Visitor, entry_at};
use crate::core::node::Content;
use crate::core::refusal::Refusal;
use crate::core::tense::Series;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket::Bucket;
use crate::model::counter;
use crate::model::error::{ApplyError, split_refusal};
use crate::model::fields::{exists, parse_path, path_in};
use crate::model::mounts::lease::Leases;
use crate::model::names::former::Past;
use crate::model::names::slot::Slot;
use crate::model::names::subtree_totals::SubtreeTotals;
use crate::model::names::tree::{self, PathLookup};
use crate::model::names::{inode, linked, real_key};
use crate::model::snapshots::snapshot::{self, Snapshot, View};
use crate::model::snapshots::view::Named;
use crate::model::versions::version::{self, Version};
use crate::model::versions::{extents, loss};
use crate::model::write::author::{Address, Author};
use crate::model::write::directory_room::FormerPlace;
use crate::model::write::editor::{Editor, Exemption};
use crate::model::write::entry_grants::Restored;
use crate::model::write::writer::{Timing, Writer};

/// The names and extents that one step handles.
const ROWS_PER_STEP: u32 = if cfg!(test) { 4 } else { 250 };

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(super) struct Restore in snapshot_restores {
        bucket: BucketId = bucket_id,
        source: u64 = source_id,
        undo: u64 = undo_id,
        /// The restored entry, relative to the bucket.
        path: String,
        /// `None` once the restore is finished.
        position: Option<String>,
        pub(super) progress: Encoded<wire::Restore>,
    }
}

pub(super) fn latest(tables: &Connection, bucket: BucketId) -> rusqlite::Result<Option<Restore>> {
    row::first(tables, "SELECT * FROM snapshot_restores WHERE bucket_id = ?1", [sql(bucket)])
}

pub(super) fn unfinished(tables: &Connection, bucket: BucketId) -> rusqlite::Result<Option<Restore>> {
    Ok(latest(tables, bucket)?.filter(|restore| restore.position.is_some()))
}

pub(super) fn buckets_with_unfinished(tables: &Connection) -> rusqlite::Result<Vec<BucketId>> {
    row::all(tables, "SELECT bucket_id FROM snapshot_restores WHERE bucket_id > 0 AND position IS NOT NULL", [])
}

pub(super) fn is_in_use(tables: &Connection, snapshot: &Snapshot) -> rusqlite::Result<bool> {
    Ok(unfinished(tables, snapshot.bucket)?
        .is_some_and(|restore| [restore.source, restore.undo].contains(&snapshot.id)))
}

/// Checks a restore from `source`, takes the first snapshot with `take`, and does the first step.
pub(super) fn begin(
    author: Author<'_>,
    bucket: &Bucket,
    source: &Snapshot,
    asked: &wire::RestoreSnapshot,
    take: impl FnOnce() -> Result<Snapshot, ApplyError>,
) -> Result<wire::Restore, ApplyError> {
    let at = author.at;
    let original = path_in(bucket, &asked.path)?;
    let to = if asked.to.is_empty() { original.clone() } else { parse_path(&asked.to)? };
    let target = author.authorize(Address::Path(&to), Rights::WRITE.union(Rights::DELETE))?;
    let from = original.as_str().replacen(&bucket.name, &format!("{}@{}", bucket.name, source.name), 1);
    if target.bucket.id != bucket.id {
        let refusal = Refusal::invalid(ErrorCode::OtherBucket, format!("{from} and {to} are in different buckets"));
        return Err(refusal.hint("copy it with `dbfs cp`").into());
    }
    match unfinished(at.tables, bucket.id)?.map(|restore| restore.progress.0) {
        Some(running) if running.from == from && running.to == to.as_str() => return Ok(running),
        Some(running) => {
            let message = format!("the restore of {} is still in progress", running.from);
            return Err(Refusal::new(Kind::Conflict, ErrorCode::BucketState, message)
                .hint("wait until it has finished")
                .into());
        }
        None => {}
    }
    let missing = || Refusal::new(Kind::NotFound, ErrorCode::NotFound, format!("there is nothing at {from}"));
    let content = entry_at(at.tables, bucket, View::of(source), &asked.path)?.ok_or_else(missing)?.content;
    match target.lookup()? {
        PathLookup::BelowFile(file) => {
            if to != original || !real_key::may_return_below_file(at.tables, bucket, &to, content)? {
                return Err(Refusal::not_a_directory(&file).into());
            }
            // That file gets an alias.
            author.authorize(Address::Path(&parse_path(&file)?), Rights::WRITE)?;
        }
        PathLookup::Directory(id) if to == original && content.version().is_some() => {
            target.check_not_pinned(id, &to)?
        }
        _ if to == original => {}
        PathLookup::Nothing { .. } => {
            let former = FormerPlace { path: original.as_str(), past: Past::Snapshot(View::of(source)) };
            target.check_restored(former, || amount_of(at.tables, View::of(source), content))?;
            target.check_room_for(content, totals_of(at.tables, View::of(source), content)?)?
        }
        _ => return Err(exists(to.as_str()).hint("restore it to a new path, or to its original path").into()),
    }
    target.admit_tree()?;
    let undo = take()?;
    let progress = Encoded(wire::Restore { from, to: to.to_string(), undo_snapshot: undo.name, ..Default::default() });
    let path = asked.path.clone();
    let position = Some(String::new());
    Ok(step(
        at,
        bucket,
        author.timing,
        Restore { bucket: bucket.id, source: source.id, undo: undo.id, path, position, progress },
    )?)
}

fn totals_of(tables: &Connection, view: View, content: Content) -> rusqlite::Result<SubtreeTotals> {
    match content {
        Content::Version(id) => {
            Ok(SubtreeTotals { bytes: version::referenced(tables, id)?.size_bytes, ..SubtreeTotals::NOTHING })
        }
        Content::Directory(id) => view.directory(tables, id).map(|it| SubtreeTotals {
            files: it.files_below,
            bytes: it.bytes_below,
            longest: it.longest_below,
            deepest: it.deepest_below,
        }),
    }
}

fn amount_of(tables: &Connection, view: View, content: Content) -> rusqlite::Result<Amount> {
    match content {
        Content::Version(id) => Ok(Amount::file(version::referenced(tables, id)?.size_bytes)),
        Content::Directory(id) => {
            let saved = view.directory(tables, id)?;
            Ok(Amount { bytes: saved.bytes_below, files: saved.files_below.saturating_sub(saved.markers_below) })
        }
    }
}

/// Does the next step, unless a mount has leased the target. Returns the progress.
pub(super) fn step(
    at: ApplyContext<'_>,
    bucket: &Bucket,
    timing: Timing,
    mut restore: Restore,
) -> rusqlite::Result<wire::Restore> {
    let load = |id| snapshot::newest(at.tables, bucket.id, id)?.ok_or_else(|| unreadable("a restore has no snapshot"));
    let undo = load(restore.undo)?;
    let progress = &mut restore.progress.0;
    // `begin` has checked the rights and the limits for the whole restore.
    let writer = Writer::exempt_from_rights(at, bucket.clone(), undo.user.unwrap_or(UserId::new(0)), timing)?;
    match split_refusal(writer.admit(Leases::Tree(&progress.to), &[Exemption::Limits]))? {
        Err(refusal) => refusal.message().clone_into(&mut progress.waits_for),
        Ok(editor) => {
            editor.end_leases()?;
            at.demand_link_counts(bucket)?;
            let source = load(restore.source)?;
            let comparison = Comparison::new(at.tables, bucket.id, View::of(&undo), View::of(&source))?;
            let top = progress.to.splitn(3, '/').nth(2).unwrap_or_default().to_owned();
            let [old, new] = [(comparison.old, &top), (comparison.new, &restore.path)]
                .map(|(view, path)| entry_at(at.tables, bucket, view, path));
            // Under a new name, an aliased file gets a new key.
            let new = new?.map(|named| Named { rest: named.rest.filter(|_| top == restore.path), ..named });
            let original = format!("/{}/{}", bucket.name, restore.path);
            let resumption = editor.plan_resumption(Restored {
                from: original.trim_end_matches('/'),
                to: &progress.to,
                moment: Series::Snapshots.at(source.id),
                snapshot: Some(comparison.new),
            })?;
            let is_in_place = top == restore.path;
            let editor =
                editor.restoring(if is_in_place { Past::Snapshot(comparison.new) } else { Past::Elsewhere })?;
            let copy_id = (!is_in_place).then_some(undo.id);
            let mut step =
                Step { editor: &editor, comparison: &comparison, top, copy_id, left: ROWS_PER_STEP, progress };
            restore.position =
                comparison.walk(&mut step, &Pair { old: old?, new }, &restore.position.unwrap_or_default())?;
            editor.resume_grants(resumption)?;
            (progress.finished, progress.waits_for) = (restore.position.is_none(), String::new());
        }
    }
    row::execute(at.tables, "DELETE FROM snapshot_restores WHERE bucket_id = ?1", [sql(bucket.id)])?;
    restore.insert(at.tables).map(|()| restore.progress.0)
}

/// Changes the live tree from the old state of `comparison` to the new one.
struct Step<'a> {
    editor: &'a Editor<'a>,
    comparison: &'a Comparison<'a>,
    /// The target, relative to the bucket.
    top: String,
    /// Identifies a restore to another path.
    copy_id: Option<u64>,
    left: u32,
    progress: &'a mut wire::Restore,
}

impl Step<'_> {
    fn bucket(&self) -> &Bucket {
        &self.editor.bucket
    }

    /// Files are found by key, because an alias depends on the other names in its directory.
    fn slot(&self, below: &str, named: Option<&Named>) -> rusqlite::Result<Slot> {
        let path = format!("{}{below}", self.top);
        let (directory, name) = path.split_at(path.rfind('/').map_or(0, |slash| slash + 1));
        let rest = named.and_then(|named| named.rest.as_deref()).unwrap_or(name);
        Slot::of_key(self.editor.at.tables, self.bucket(), &format!("{}{rest}", directory.trim_start_matches('/')))
    }

    fn lookup(&self, below: &str) -> rusqlite::Result<Option<PathLookup>> {
        let path = format!("{}{below}", self.progress.to).parse::<RemotePath>().ok();
        path.map(|path| tree::lookup(self.editor.at.tables, self.bucket(), &path)).transpose()
    }

    fn write(&mut self, below: &str, named: Option<&Named>, id: VersionId) -> rusqlite::Result<()> {
        let editor = self.editor;
        let tables = self.editor.at.tables;
        let source = self.comparison.new.version(tables, id)?;
        let Attributes { digests, headers, tags, .. } = source.attributes();
        let asked = Attributes { digests, headers, tags, ..Attributes::default() };
        // A file without content must not replace a readable one (P14).
        let (None, Ok(metadata)) =
            (loss::of_version(tables, id)?, editor.build_metadata(source.metadata.0.entries.clone(), Some(asked)))
        else {
            self.progress.lost_files += 1;
            return Ok(());
        };
        let slot = self.slot(below, named)?;
        let file = self.linked_file(&source)?;
        let id = counter::next_upload_id(tables)?.version();
        editor.reinstate_row(&extents::share(tables, &source, Version { id, metadata, ..source.clone() })?)?;
        let replaced = slot.current.map(|id| version::referenced(tables, id)).transpose()?;
        inode::revive(editor.at, id, replaced.as_ref(), editor.wall_millis)?;
        inode::inherit_mark(tables, id, &source)?;
        self.left = self.left.saturating_sub(source.extent_count().saturating_sub(1));
        self.progress.restored_files += u64::from(slot.rest() != Some(""));
        self.progress.restored_bytes = self.progress.restored_bytes.saturating_add(source.size_bytes);
        editor.reinstate_current(&slot, id)?;
        editor.relink_key(&slot.key, file)
    }

    /// The id that the restored names of `source` share, or 0 if it has no hard links. At another path, they are linked
    /// with each other, but not with the original.
    fn linked_file(&self, source: &Version) -> rusqlite::Result<u64> {
        let file = match source.metadata.0.linked_file {
            0 => linked::file_of(self.editor.at.tables, source.id, inode::of_version(source).number)?,
            saved => saved,
        };
        Ok(self.copy_id.filter(|_| file != 0).map_or(file, |copy_id| linked::id_of_copy(file, copy_id)))
    }

    /// Creates the directory `id` of the snapshot if it is missing, and closes it before its content arrives (P9).
    fn prepare_directory(&self, below: &str, id: DirectoryId) -> rusqlite::Result<()> {
        let saved = self.comparison.new.directory(self.editor.at.tables, id)?;
        let mut found = self.lookup(below)?;
        let mut is_new = false;
        if let Some(PathLookup::Nothing { above, missing }) = &found {
            self.editor.reinstate_directories(*above, missing, saved.created_wall_millis)?;
            found = self.lookup(below)?;
            is_new = true;
        }
        let Some(PathLookup::Directory(live)) = found else { return Ok(()) };
        self.editor.reinstate_directory_access(live, saved.metadata.unwrap_or_default(), is_new)
    }
}

impl Visitor for Step<'_> {
    fn is_full(&self) -> bool {
        self.left == 0
    }

    fn enter(&mut self, below: &str, pair: &Pair) -> rusqlite::Result<()> {
        self.left -= 1;
        let tables = self.editor.at.tables;
        let (old, new) = pair.files();
        let directories = pair.directories();
        let has_same_key = pair.old.as_ref().map(|old| &old.rest) == pair.new.as_ref().map(|new| &new.rest);
        if let Some(old) = old {
            let slot = self.slot(below, pair.old.as_ref())?;
            match new.filter(|_| has_same_key) {
                Some(new)
                    if slot.current == Some(old)
                        && loss::of_version(tables, old)?.is_none()
                        && self.comparison.is_same_file(old, new)? =>
                {
                    return Ok(());
                }
                None if slot.current == Some(old) => {
                    self.editor.revert_file(&slot)?;
                    self.progress.deleted_files += u64::from(slot.rest() != Some(""));
                }
                _ => {}
            }
        }
        match (new, directories) {
            (Some(new), (None, _)) => self.write(below, pair.new.as_ref(), new)?,
            (_, (_, Some(id))) => self.prepare_directory(below, id)?,
            _ => {}
        }
        Ok(())
    }

    fn leave(&mut self, below: &str, pair: &Pair) -> rusqlite::Result<()> {
        let editor = self.editor;
        let tables = self.editor.at.tables;
        let (old, new) = pair.directories();
        if old.or(new).is_none() {
            return Ok(());
        }
        match (self.lookup(below)?, new) {
            (Some(PathLookup::Directory(live)), Some(id)) => {
                let saved = self.comparison.new.directory(tables, id)?;
                let Inode { modified_nanos, .. } = inode::of_directory_in(tables, self.comparison.new, id)?;
                editor.reinstate_directory_metadata(live, saved.metadata.unwrap_or_default(), modified_nanos)?;
            }
            (Some(PathLookup::Directory(live)), None) => editor.revert_directory(live)?,
            _ => {}
        }
        // A file that replaces a directory has waited for the name.
        pair.files().1.map_or(Ok(()), |id| self.write(below, pair.new.as_ref(), id))
    }
}
