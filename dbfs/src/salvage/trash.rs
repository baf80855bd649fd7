//! Recreates the trash in a running installation: each item is uploaded to a staging directory, moved to its original
//! path and deleted. Earlier versions from the history and from snapshots become items of the trash too, unless they
//! are locked.
//!
//! Invariant (P6): salvage deletes only the item that it uploaded. The move fails if the path is taken, and the item is
//! then deleted from the staging directory instead. That directory's metadata records the progress, so that a later run
//! can continue after a crash.

use std::collections::BTreeMap;

use cli::output::failure::{Exit, Failure};
use client::names::{DeleteOptions, Entry};
use common::path::RemotePath;
use common::units::ByteCount;

use super::copy::Copier;
use super::installation::Installation;
use super::report::Origin;
use super::tree::{Item, Tree};
use super::{locks, snapshots};

/// Metadata keys of a staging directory. `UPLOADED` holds the [`identify`] value of the item once its upload is
/// complete. `NEW_PARENTS` holds the number of parent directories that the move to the original path creates.
const UPLOADED: &str = "uploaded";
const NEW_PARENTS: &str = "new-parents";

/// Returns the versions that must not go to the trash, because they or a snapshot of their bucket are locked.
pub(super) fn recreate(tree: &mut Tree<'_>, target: &Installation, copier: Copier<'_>) -> Result<Vec<Item>, Failure> {
    // The trash shows no digests, so the items of an earlier run are recognized by path and size.
    let mut present: BTreeMap<(String, Option<u64>), u64> = BTreeMap::new();
    for item in target.wait(target.client.trash(&RemotePath::root()).all())? {
        *present.entry((item.path.to_string(), item.size.map(ByteCount::get))).or_default() += 1;
    }
    let (mut locked, history): (Vec<_>, Vec<_>) =
        tree.history()?.into_iter().partition(|item| locks::is_locked(tree, item));
    if !history.is_empty() {
        let warning =
            "earlier versions go to the trash and expire there; to keep them, salvage to a directory with --trash";
        copier.report.console.warn(warning);
    }
    let items: Vec<Item> = tree.trash()?.into_iter().chain(history).collect();
    let frozen_buckets = locks::report_snapshots(tree);
    let is_frozen = |item: &Item| item.path.bucket().is_some_and(|bucket| frozen_buckets.contains(bucket));
    // An item in the trash expires, so it cannot stand in for the file of a locked snapshot.
    let covered = Vec::from_iter(items.iter().filter(|item| !is_frozen(item)).chain(&locked));
    let mut held = snapshots::files(tree, Some(&covered))?;
    locked.extend(held.extract_if(.., |item| is_frozen(item) || locks::is_locked(tree, item)));
    if !held.is_empty() {
        let warning =
            "files that only snapshots have go to the trash and expire there; to keep them, salvage to a directory";
        copier.report.console.warn(warning);
    }
    for item in items.into_iter().chain(held) {
        copier.report.check_interrupt()?;
        let kind = if item.origin == Origin::Trash { "" } else { "v" };
        let directory: RemotePath =
            format!("/{}/.dbfs-salvage-{kind}{}", item.path.bucket().unwrap_or_default(), item.id).parse()?;
        let staged = directory.join(item.path.name().unwrap_or_default())?;
        let is_present = [&staged, &item.path].iter().any(|path| {
            let count = present.get_mut(&(path.to_string(), item.size)).filter(|count| **count > 0);
            count.map(|count| *count -= 1).is_some()
        });
        let staging = Staging { target, item: &item, directory, staged };
        if let Err(failure) = staging.run(tree, copier, is_present) {
            copier.report.record_lost_entry(item.path.as_str(), item.origin, failure)?;
        }
    }
    Ok(locked)
}

struct Staging<'a> {
    target: &'a Installation,
    item: &'a Item,
    directory: RemotePath,
    /// The item's path in `directory`.
    staged: RemotePath,
}

impl Staging<'_> {
    fn run(&self, tree: &mut Tree<'_>, copier: Copier<'_>, is_present: bool) -> Result<(), Failure> {
        let Self { target, item, directory, staged } = self;
        let mut progress = target.stat(directory)?.map(|found| found.metadata).unwrap_or_default();
        if progress.is_empty() && !is_present {
            let place = |path: &RemotePath| path.as_str().replacen(item.path.as_str(), staged.as_str(), 1).parse();
            copier.copy(&place, |visit| tree.walk_item(item, visit))?;
            if let Some(uploaded) = target.stat(staged)?.filter(|_| !copier.report.is_dry_run) {
                let new_parents = self.parents().take_while(|parent| matches!(target.stat(parent), Ok(None))).count();
                progress.insert(UPLOADED.to_owned(), identify(&uploaded));
                progress.insert(NEW_PARENTS.to_owned(), new_parents.to_string());
                target.wait(target.client.make_directory(directory, progress.clone()))?;
            }
        }
        let Some(uploaded) = progress.get(UPLOADED).filter(|_| !copier.report.is_dry_run) else {
            return Ok(());
        };
        ignore_refusal(target.wait(target.client.rename(staged, &item.path, false)))?;
        common::fail::point("salvage.moved");
        for path in [&item.path, staged] {
            if let Some(found) = target.stat(path)?.filter(|found| identify(found) == *uploaded) {
                let options = DeleteOptions { recursive: true, permanent: false, if_version: found.version() };
                target.wait(target.client.delete(path, options))?;
            }
        }
        let new_parents = progress.get(NEW_PARENTS).and_then(|count| count.parse().ok()).unwrap_or(0);
        for path in self.parents().take(new_parents).chain([directory.clone()]) {
            if target.stat(&path)?.is_some_and(|found| !found.is_file()) {
                ignore_refusal(target.wait(target.client.delete(&path, DeleteOptions::default())))?;
            }
        }
        Ok(())
    }

    fn parents(&self) -> impl Iterator<Item = RemotePath> {
        std::iter::successors(self.item.path.parent(), RemotePath::parent)
    }
}

/// Identifies an entry even after a move. Returns the version of a file, or the creation time of a directory.
fn identify(entry: &Entry) -> String {
    entry.version().map_or_else(|| format!("created {}", entry.modified.as_millis()), |id| format!("version {id}"))
}

/// Ignores errors that say that a path is missing, taken or not empty.
fn ignore_refusal<T>(result: Result<T, Failure>) -> Result<(), Failure> {
    match result {
        Err(failure) if !matches!(failure.exit, Exit::NotFound | Exit::Conflict | Exit::Usage) => Err(failure),
        _ => Ok(()),
    }
}
