//! Stores metadata backups in a tier as `backups/GROUP/BACKUP/FILE`. `GROUP` is the id of the supernodes' group.
//!
//! Invariant: a backup's manifest is written last and deleted first, so a backup that has a manifest is complete.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use common::disk;
use common::time::WallTime;
use futures::TryStreamExt;
use tokio::fs::{self, File};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::Error;
use crate::bucket::{Bucket, write_error};
use crate::storage_class::StorageClass;

const DIRECTORY: &str = "backups";
const MANIFEST: &str = "manifest.json";
/// The part size of a multipart upload. S3 allows 10,000 parts, which limits a file to 156 GiB.
const PART_BYTES: u64 = 16 << 20;

/// Maps each group to its backups, by creation time and name.
type Listing = BTreeMap<String, BTreeMap<(u64, String), StoredBackup>>;

#[derive(Default)]
struct StoredBackup {
    files: Vec<String>,
    is_archived: bool,
}

fn local_io_error(path: &Path) -> impl Fn(io::Error) -> Error {
    move |error| Error::unavailable(&format!("use {}", path.display()), &error)
}

/// Uploads the local `backup`, and reads it back to verify it.
pub async fn store(bucket: &Bucket, group: &str, backup: &Path) -> Result<(), Error> {
    let (mut entries, mut files) = (fs::read_dir(backup).await.map_err(local_io_error(backup))?, Vec::new());
    while let Some(entry) = entries.next_entry().await.map_err(local_io_error(backup))? {
        files.push(entry.file_name().to_string_lossy().into_owned());
    }
    files.sort_by_key(|file| file == MANIFEST);
    let directory = format!("{DIRECTORY}/{group}/{}", backup.file_name().unwrap_or_default().display());
    for file in files {
        let name = format!("{directory}/{file}");
        let digest = upload(bucket, &name, &backup.join(file)).await?;
        let (mut body, mut hasher) = (bucket.get(&name, None).await?, blake3::Hasher::new());
        while let piece = body.next(usize::MAX).await?
            && !piece.is_empty()
        {
            hasher.update(&piece);
        }
        if hasher.finalize() != digest {
            return bucket.delete(&name).await.and(Err(Error::Damaged(name)));
        }
    }
    Ok(())
}

/// Uploads the file at `path` as the object `name`, and returns the file's digest.
async fn upload(bucket: &Bucket, name: &str, path: &Path) -> Result<blake3::Hash, Error> {
    let (mut file, mut hasher) = (File::open(path).await.map_err(local_io_error(path))?, blake3::Hasher::new());
    let mut upload = bucket.put_multipart(name).await?;
    let send = async {
        loop {
            let mut part = Vec::new();
            if (&mut file).take(PART_BYTES).read_to_end(&mut part).await.map_err(local_io_error(path))? == 0 {
                return upload.complete().await.map_err(write_error(name));
            }
            hasher.update(&part);
            upload.put_part(part.into()).await.map_err(write_error(name))?;
        }
    };
    if let Err(error) = send.await {
        // Ignore a failure to abort, because the upload's own error is more useful to the caller.
        let _ = upload.abort().await;
        return Err(error);
    }
    Ok(hasher.finalize())
}

/// The creation time and the directory of the newest backup of `group`, complete or not.
pub async fn newest(bucket: &Bucket, group: &str) -> Result<Option<(WallTime, String)>, Error> {
    let newest = list(bucket).await?.remove(group).and_then(|backups| backups.into_keys().next_back());
    Ok(newest.map(|(millis, backup)| (WallTime::from_millis(millis), format!("{DIRECTORY}/{group}/{backup}"))))
}

/// Keeps the newest `keep` complete backups of `group`, and deletes the group's other backups. Returns warnings for the
/// administrator.
pub async fn prune(bucket: &Bucket, group: &str, keep: usize) -> Result<Vec<String>, Error> {
    let (directory, mut kept, mut archived, mut retained) = (format!("{DIRECTORY}/{group}"), Vec::new(), 0, None);
    let backups = list(bucket).await?.remove(group).unwrap_or_default();
    for ((millis, backup), StoredBackup { mut files, is_archived }) in backups.into_iter().rev() {
        if is_complete(&files) && kept.len() < keep {
            kept.push(millis);
            archived += u64::from(is_archived);
            continue;
        }
        files.sort_by_key(|file| file != MANIFEST);
        for file in files {
            retained = bucket.delete(&format!("{directory}/{backup}/{file}")).await?.or(retained);
        }
    }
    // Retry earlier deletions. Skip the backups that would still be kept, because someone else has deleted those.
    let oldest = kept.last().copied().filter(|_| kept.len() == keep).unwrap_or(0);
    let mut next = Some(String::new());
    while let Some(after) = next {
        let page = bucket.list_hidden(&directory, &after).await?;
        for name in page.names.iter().filter(|name| creation_millis(name).is_some_and(|millis| millis < oldest)) {
            retained = bucket.delete_versions(&format!("{directory}/{name}")).await?.or(retained);
        }
        (next, retained) = (page.next, retained.or(page.retained));
    }
    let archived = (archived > 0).then(|| {
        let count = common::human::count(archived, "backup");
        format!("the S3 provider has archived {count}, which `dbfs backup fetch` cannot read without a restore there")
    });
    Ok(retained.map(|retained| retained.to_string()).into_iter().chain(archived).collect())
}

/// `path` starts with the name of a backup.
fn creation_millis(path: &str) -> Option<u64> {
    path.split('/').next()?.strip_prefix("backup-")?.parse().ok()
}

/// Downloads the newest `count` complete backups of each group into `directory`, unless they are there already. Returns
/// their paths. The caller verifies them.
pub async fn fetch(bucket: &Bucket, directory: &Path, count: usize) -> Result<Vec<PathBuf>, Error> {
    let mut fetched = Vec::new();
    for (group, backups) in list(bucket).await? {
        let complete = backups.into_iter().rev().filter(|(_, backup)| is_complete(&backup.files));
        for ((_, backup), StoredBackup { files, .. }) in complete.take(count) {
            let (target, partial) = (directory.join(&backup), directory.join(format!(".{backup}.partial")));
            if !target.exists() {
                disk::create_directories(&partial, 0o700).map_err(local_io_error(&partial))?;
                for file in files {
                    download(bucket, &format!("{DIRECTORY}/{group}/{backup}/{file}"), &partial.join(file)).await?;
                }
                let published = disk::sync_directory(&partial).and_then(|()| disk::rename_durably(&partial, &target));
                published.map_err(local_io_error(&target))?;
            }
            fetched.push(target);
        }
    }
    Ok(fetched)
}

async fn download(bucket: &Bucket, name: &str, path: &Path) -> Result<(), Error> {
    let mut body = bucket.get(name, None).await?;
    let created = File::options().write(true).create(true).truncate(true).mode(0o600).open(path).await;
    let mut file = created.map_err(local_io_error(path))?;
    while let piece = body.next(usize::MAX).await?
        && !piece.is_empty()
    {
        file.write_all(&piece).await.map_err(local_io_error(path))?;
    }
    file.flush().await.map_err(local_io_error(path))?;
    disk::sync_file(&file.into_std().await).map_err(local_io_error(path))
}

fn is_complete(files: &[String]) -> bool {
    files.iter().any(|file| file == MANIFEST)
}

/// Lists the backups, ignoring objects that are not named like backup files. A listing has no names with `..`, so the
/// results are safe to use in local paths.
async fn list(bucket: &Bucket) -> Result<Listing, Error> {
    let (mut objects, mut listing) = (bucket.list_with_classes(DIRECTORY, ""), Listing::new());
    while let Some(object) = objects.try_next().await? {
        if let [group, backup, file] = Vec::from_iter(object.name.split('/'))[..]
            && let Some(millis) = creation_millis(backup)
        {
            let backups = listing.entry(group.to_owned()).or_default();
            let stored = backups.entry((millis, backup.to_owned())).or_default();
            stored.files.push(file.to_owned());
            stored.is_archived |= object.class == StorageClass::Archived;
        }
    }
    Ok(listing)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::FakeS3;

    #[tokio::test]
    async fn pruning_keeps_the_newest_complete_backups_and_those_of_other_groups() {
        let (bucket, scratch) = (FakeS3::start().await.bucket(), tempfile::tempdir().unwrap());
        for (group, millis, is_complete) in
            [("a", 8, true), ("a", 9, true), ("a", 10, true), ("a", 11, false), ("b", 1, true)]
        {
            let backup = scratch.path().join(format!("backup-{millis}"));
            std::fs::create_dir(&backup).unwrap();
            for file in ["supernodes.db", MANIFEST].into_iter().take(1 + usize::from(is_complete)) {
                std::fs::write(backup.join(file), millis.to_string()).unwrap();
            }
            store(&bucket, group, &backup).await.unwrap();
        }
        let target = scratch.path().join("fetched");
        let paths = |numbers: &[u32]| Vec::from_iter(numbers.iter().map(|it| target.join(format!("backup-{it}"))));
        assert_eq!(fetch(&bucket, &target, 1).await.unwrap(), paths(&[10, 1]));
        assert_eq!(std::fs::read(target.join("backup-10/supernodes.db")).unwrap(), b"10");
        prune(&bucket, "a", 2).await.unwrap();
        assert_eq!(fetch(&bucket, &target, 9).await.unwrap(), paths(&[10, 9, 1]));
        assert_eq!(list(&bucket).await.unwrap()["a"].len(), 2);
    }

    #[tokio::test]
    async fn pruning_frees_versions_once_their_lock_ends_and_spares_backups_that_others_deleted() {
        let (server, scratch) = (FakeS3::start().await, tempfile::tempdir().unwrap());
        let bucket = server.bucket();
        server.state().is_versioned = true;
        server.state().is_locked = true;
        for millis in 1..=4 {
            let backup = scratch.path().join(format!("backup-{millis}"));
            std::fs::create_dir(&backup).unwrap();
            std::fs::write(backup.join(MANIFEST), "{}").unwrap();
            store(&bucket, "a", &backup).await.unwrap();
        }
        bucket.delete("backups/a/backup-3/manifest.json").await.unwrap();
        assert!(prune(&bucket, "a", 2).await.unwrap()[0].contains("Object Lock"));
        assert_eq!(server.stored_versions(), 4);
        server.state().is_locked = false;
        assert!(prune(&bucket, "a", 2).await.unwrap().is_empty());
        assert_eq!(server.stored_versions(), 3);

        server.state().class = "GLACIER";
        assert!(prune(&bucket, "a", 2).await.unwrap()[0].contains("archived 2 backups"));
        assert!(matches!(fetch(&bucket, &scratch.path().join("fetched"), 1).await, Err(Error::Archived(_))));
    }
}
