//! Copies the files that only snapshots have to a running installation. They become ordinary files, which never expire.
//!
//! Invariant (P9): only grants on the whole bucket apply to a snapshot, none to everyone does, and the modes of its
//! directories are not copied. So these files stay out of public paths and of paths that have their own grants in the
//! source, and their directory has the mode 700.

use std::collections::{BTreeMap, BTreeSet};

use cli::output::failure::Failure;
use common::path::RemotePath;
use proto::error::ErrorCode;
use proto::metadata::MODE;

use super::copy::Copier;
use super::grants::GrantedPaths;
use super::installation::Installation;
use super::report::Origin;
use super::tree::{Entry, Item, Tree};
use super::versioning::Versioning;
use super::{locks, snapshots};

/// Holds `NAME/PATH` for the snapshot `NAME`.
const DIRECTORY: &str = ".dbfs-snapshots";
/// Holds `VERSION/PATH` instead if the version or a snapshot of its bucket is locked.
const LOCKED_DIRECTORY: &str = ".dbfs-locked";

/// Leaves out the versions in `history`.
pub(super) fn copy(
    tree: &mut Tree<'_>,
    history: BTreeSet<u64>,
    granted: &GrantedPaths,
    versioning: &Versioning,
    target: &Installation,
    copier: Copier<'_>,
) -> Result<(), Failure> {
    let mut frozen_buckets = BTreeSet::new();
    for lock in locks::of_snapshots(tree) {
        let failure = Failure::of(ErrorCode::BucketState, "lock a new snapshot to protect its files again");
        copier.report.record_loss(&lock.to_string(), failure)?;
        frozen_buckets.insert(lock.bucket);
    }
    let mut directories = BTreeMap::<String, Vec<Item>>::new();
    for mut item in snapshots::files(tree, history, |bucket, name| format!("/{bucket}/{DIRECTORY}/{name}"))? {
        let bucket = item.path.bucket().unwrap_or_default().to_owned();
        let mut directory = format!("/{bucket}/{DIRECTORY}");
        if frozen_buckets.contains(&bucket) || locks::is_locked(tree, &item) {
            directory = format!("/{bucket}/{LOCKED_DIRECTORY}");
            let path = Vec::from_iter(item.path.components().skip(3)).join("/");
            match format!("{directory}/{}/{path}", item.id).parse::<RemotePath>() {
                Ok(path) => item.path = path,
                Err(error) => {
                    copier.report.record_lost_entry(item.path.as_str(), item.origin, error.into())?;
                    continue;
                }
            }
        }
        let is_exposed = versioning.is_public(&item.path) || granted.may_cover_below_bucket(&item.path);
        if is_exposed && !target.has_intact(&item.path)? {
            let reason = "only a snapshot has it, and this path is public or may have a grant of its own";
            let failure = Failure::of(ErrorCode::BucketState, reason);
            copier.report.record_lost_entry(item.path.as_str(), item.origin, failure)?;
        } else {
            directories.entry(directory).or_default().push(item);
        }
    }
    for (directory, items) in directories {
        let warning = "grants on the whole bucket apply there, including a later one to everyone";
        copier.report.console.warn(&format!("files that only snapshots have go to {directory}; {warning}"));
        let metadata = [(MODE.to_owned(), "700".to_owned())].into();
        let top = Entry { metadata, ..Entry::bare(directory.parse()?, None, Origin::Tree) };
        copier.copy(&|path| Ok(path.clone()), |send| send(top))?;
        copier.copy(&|path| Ok(path.clone()), |send| items.iter().try_for_each(|item| tree.walk_item(item, send)))?;
    }
    Ok(())
}
