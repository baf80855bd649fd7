//! Recreates the trash in a running installation: each item is uploaded to a staging directory, moved to its original
//! path and deleted. In a bucket with versioning, only the deletion of a single version reaches the trash, so a
//! directory becomes one item for each file there.
//!
//! Invariant (P6): salvage deletes only the item that it uploaded. The move fails if the path is taken, and the item is
//! then deleted from the staging directory instead. That directory's metadata records the progress, so that a later run
//! can continue after a crash.

use std::collections::BTreeMap;

use cli::output::failure::{Exit, Failure};
use client::names::{DeleteOptions, Entry, TrashItem};
use common::ids::VersionId;
use common::path::RemotePath;
use common::units::ByteCount;
use proto::error::ErrorCode;
use proto::objects::v1::change::Action;
use proto::objects::v1::{BucketSettings, Unit, VersioningState};

use super::copy::Copier;
use super::file::{FileContent, FileReader};
use super::installation::{Installation, Key};
use super::report::Report;
use super::tree::{Item, Tree};
use super::versioning::Versioning;

/// Metadata keys of a staging directory. `UPLOADED` holds the [`identify`] value of the item once its upload is
/// complete. `NEW_PARENTS` holds the number of parent directories that the move to the original path creates.
const UPLOADED: &str = "uploaded";
const NEW_PARENTS: &str = "new-parents";

/// The items in the target's trash by path and size, without the lost files. A directory has no size.
struct Listing(BTreeMap<(String, Option<u64>), Vec<TrashItem>>);

impl Listing {
    fn read(target: &Installation) -> Result<Self, Failure> {
        let mut items = BTreeMap::<_, Vec<_>>::new();
        let entries = target.wait(target.client.trash().entries(&RemotePath::root()).all())?;
        for item in entries.into_iter().filter(|entry| !entry.lost) {
            items.entry((item.path.to_string(), item.size.map(ByteCount::get))).or_default().push(item);
        }
        Ok(Self(items))
    }

    /// Whether the trash has a copy of the item that no other item has claimed. `is_copy` compares the content.
    fn claim(
        &mut self,
        staged: &Staged,
        mut is_copy: impl FnMut(&TrashItem) -> Result<bool, Failure>,
    ) -> Result<bool, Failure> {
        for path in [&staged.path, &staged.item.path] {
            let Some(items) = self.0.get_mut(&(path.to_string(), staged.item.size)) else { continue };
            for (index, item) in items.iter().enumerate() {
                if is_copy(item)? {
                    items.remove(index);
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn claim_by_content(
        &mut self,
        staged: &Staged,
        tree: &mut Tree<'_>,
        target: &Installation,
    ) -> Result<bool, Failure> {
        let id = VersionId::new(staged.item.target);
        let mut content = None;
        self.claim(staged, |item| {
            let Some(version) = item.version else { return has_same_files(tree, &staged.item, target, item) };
            let Some(digest) = target.digest_of(&item.path, version)? else { return Ok(false) };
            // A file that cannot be read is reported when it is copied.
            let content = content.get_or_insert_with(|| tree.content(id, &staged.item.path).ok());
            Ok(content.as_ref().is_some_and(|it| it.has_digest(digest.bytes(), &tree.report.shutdown).unwrap_or(false)))
        })
    }
}

/// The files of the deleted `directory`. `None` if it has left the trash, or has a lost file.
fn list_intact(target: &Installation, directory: &TrashItem) -> Result<Option<BTreeMap<String, VersionId>>, Failure> {
    let mut files = BTreeMap::new();
    let mut pending = vec![directory.clone()];
    while let Some(directory) = pending.pop() {
        let Some(children) = target.find(target.client.trash().children(&directory).all())? else { return Ok(None) };
        if children.iter().any(|child| child.lost) {
            return Ok(None);
        }
        files.extend(children.iter().filter_map(|child| Some((child.path.to_string(), child.version?))));
        pending.extend(children.into_iter().filter(|item| item.version.is_none()));
    }
    Ok(Some(files))
}

/// Whether the target's deleted directory `copy` has exactly the readable files of `item`, with their content. If so,
/// reports the unreadable ones, which another copy would lack too (P14).
fn has_same_files(tree: &mut Tree<'_>, item: &Item, target: &Installation, copy: &TrashItem) -> Result<bool, Failure> {
    let Some(mut files) = list_intact(target, copy)? else { return Ok(false) };
    let report = tree.report;
    let mut is_same = true;
    let mut unreadable = Vec::new();
    tree.walk_item(item, &mut |entry| {
        let Some(content) = entry.content.as_ref().filter(|_| is_same && !entry.is_marker()) else { return Ok(()) };
        let path = entry.path.as_str().replacen(item.path.as_str(), copy.path.as_str(), 1);
        if let Some(version) = files.remove(&path) {
            let digest = target.digest_of(&copy.path, version)?;
            is_same = digest.is_some_and(|it| content.has_digest(it.bytes(), &report.shutdown).unwrap_or(false));
        } else if let Err(failure) = content.open(&report.shutdown).and_then(FileReader::verify) {
            unreadable.push((entry.path.clone(), failure));
        } else {
            is_same = false;
        }
        report.check_interrupt()
    })?;
    if !is_same || !files.is_empty() {
        return Ok(false);
    }
    for (path, failure) in unreadable {
        report.record_lost_entry(path.as_str(), item.origin, failure)?;
    }
    Ok(true)
}

/// An item and its place before the move.
pub(super) struct Staged {
    item: Item,
    directory: RemotePath,
    /// The item's path in `directory`.
    path: RemotePath,
}

impl Staged {
    fn new(item: Item, label: &str) -> Result<Self, Failure> {
        let directory: RemotePath =
            format!("/{}/.dbfs-salvage-{label}", item.path.bucket().unwrap_or_default()).parse()?;
        let path = directory.join(item.path.name().unwrap_or_default())?;
        Ok(Self { item, directory, path })
    }

    /// One item for each file in this directory.
    fn split(&self, tree: &mut Tree<'_>) -> Result<Vec<Self>, Failure> {
        let mut files = Vec::new();
        tree.walk_item(&self.item, &mut |entry| {
            if let Some(size) = entry.content.as_ref().filter(|_| !entry.is_marker()).map(FileContent::size) {
                let item =
                    Item { path: entry.path, target: entry.number, size: Some(size), rest: entry.rest, ..self.item };
                files.push(Self::new(item, &format!("{}-{}", self.item.id, entry.number))?);
            }
            Ok(())
        })?;
        Ok(files)
    }
}

/// Returns the items that the target's trash should have afterwards.
pub(super) fn recreate(
    tree: &mut Tree<'_>,
    versioning: &Versioning,
    target: &Installation,
    copier: Copier<'_>,
) -> Result<Vec<Staged>, Failure> {
    let mut listing = Listing::read(target)?;
    let mut recreated = Vec::new();
    for item in tree.trash()? {
        let settings = versioning.of_target(item.path.bucket().unwrap_or_default());
        let label = item.id.to_string();
        let whole = Staged::new(item, &label)?;
        let is_present = listing.claim_by_content(&whole, tree, target)?;
        let parts = if !is_present && whole.item.size.is_none() && settings.versioning() != VersioningState::Off {
            let files = whole.split(tree)?.into_iter();
            let claim = |file| Ok((listing.claim_by_content(&file, tree, target)?, file));
            files.map(claim).collect::<Result<Vec<_>, Failure>>()?
        } else {
            vec![(is_present, whole)]
        };
        for (is_present, staged) in parts {
            copier.report.check_interrupt()?;
            let staging = Staging { target, settings, staged: &staged };
            match staging.run(tree, copier, is_present) {
                Ok(is_deleted) => recreated.extend(is_deleted.then_some(staged)),
                Err(failure) => {
                    copier.report.record_lost_entry(staged.item.path.as_str(), staged.item.origin, failure)?;
                }
            }
        }
    }
    Ok(recreated)
}

/// Reports the items that the target has already purged, because it keeps no trash or has needed the room (P14).
pub(super) fn report_purged(recreated: &[Staged], target: &Installation, report: &Report) -> Result<(), Failure> {
    let mut listing = Listing::read(target)?;
    for staged in recreated {
        if !listing.claim(staged, |item| Ok(item.version.is_some() || list_intact(target, item)?.is_some()))? {
            let message = "the target's trash has not kept it; salvage to a directory with --trash";
            let failure = Failure::of(ErrorCode::BucketState, message);
            report.record_lost_entry(staged.item.path.as_str(), staged.item.origin, failure)?;
        }
    }
    Ok(())
}

struct Staging<'a> {
    target: &'a Installation,
    /// Those of the target's bucket.
    settings: BucketSettings,
    staged: &'a Staged,
}

impl Staging<'_> {
    /// Returns whether the item was put into the trash, by this run or an earlier one.
    fn run(&self, tree: &mut Tree<'_>, copier: Copier<'_>, is_present: bool) -> Result<bool, Failure> {
        let target = self.target;
        let Staged { item, directory, path: staged } = self.staged;
        let mut progress = target.stat(directory)?.map(|found| found.metadata).unwrap_or_default();
        if progress.is_empty() && !is_present {
            if self.settings.object_lock.is_some_and(|lock| lock.default_retention.is_some()) {
                let message = "the bucket's default retention would lock it; salvage to a directory with --trash";
                return Err(Failure::of(ErrorCode::BucketState, message));
            }
            let place = |path: &RemotePath| path.as_str().replacen(item.path.as_str(), staged.as_str(), 1).parse();
            copier.copy(&place, |visit| tree.walk_item(item, visit))?;
            if let Some(uploaded) = target.stat(staged)?.filter(|_| !copier.report.is_dry_run) {
                let new_parents = self.parents().take_while(|parent| matches!(target.stat(parent), Ok(None))).count();
                progress.insert(UPLOADED.to_owned(), identify(target, &uploaded)?);
                progress.insert(NEW_PARENTS.to_owned(), new_parents.to_string());
                target.wait(target.client.make_directory(directory, progress.clone()))?;
            }
        }
        let Some(uploaded) = progress.get(UPLOADED).filter(|_| !copier.report.is_dry_run) else {
            return Ok(is_present);
        };
        let keeps_history = self.settings.versioning() != VersioningState::Off;
        let key_at = |path| Key::of(path, item.rest.as_deref());
        // The move would change the history of the original key.
        if !keeps_history || target.versions(&key_at(&item.path))?.is_empty() {
            ignore_refusal(target.wait(target.client.rename(staged, &item.path, false)))?;
        }
        common::fail::point("salvage.moved");
        for path in [&item.path, staged] {
            let Some(found) = target.stat(path)? else { continue };
            if identify(target, &found)? != *uploaded {
                continue;
            }
            if let Some(version) = found.version().filter(|_| keeps_history) {
                target.change(&key_at(path), Some(version.get()), Action::Delete(Unit {}))?;
            } else {
                let options = DeleteOptions { recursive: true, permanent: false, if_version: found.version() };
                target.wait(target.client.delete(path, options))?;
            }
        }
        let new_parents = progress.get(NEW_PARENTS).and_then(|count| count.parse().ok()).unwrap_or(0);
        for path in self.parents().take(new_parents).chain([directory.clone()]) {
            if target.stat(&path)?.is_some_and(|found| !found.is_file()) {
                // The directory must not become an item itself.
                let options = DeleteOptions { permanent: true, ..DeleteOptions::default() };
                ignore_refusal(target.wait(target.client.delete(&path, options)))?;
            }
        }
        Ok(true)
    }

    fn parents(&self) -> impl Iterator<Item = RemotePath> {
        std::iter::successors(self.staged.item.path.parent(), RemotePath::parent)
    }
}

/// Identifies an entry even after a move. Returns the version of a file, or the inode number of a directory.
fn identify(target: &Installation, entry: &Entry) -> Result<String, Failure> {
    Ok(match entry.version() {
        Some(id) => format!("version {id}"),
        None => format!("inode {}", target.inode_number(&entry.path)?),
    })
}

/// Ignores errors that say that a path is missing, taken or not empty.
fn ignore_refusal<T>(result: Result<T, Failure>) -> Result<(), Failure> {
    match result {
        Err(failure) if !matches!(failure.exit, Exit::NotFound | Exit::Conflict | Exit::Usage) => Err(failure),
        _ => Ok(()),
    }
}
