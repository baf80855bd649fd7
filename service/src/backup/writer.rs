//! Writes and deletes the backups in a directory.
//!
//! Invariants:
//! - A backup appears under its final name only while it is complete and durable. Only its owner can read it (P9).
//! - The supernodes are copied before the clusters. A cluster seals a version before the supernodes publish it, so the
//!   backup contains the manifest of every file that it lists, unless the file was permanently deleted between the two
//!   copies.

use std::fs::{File, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use common::disk::{create_directories, rename_durably, sync_file, write_durably};
use common::ids::ClusterId;
use common::random::Random;
use common::time::Clock;
use proto::backup::v1::{ReadSnapshotRequest, SnapshotPiece};

use super::stored::{self, Backup, Error, FORMAT, GroupCopy, MANIFEST, Manifest, PREFIX, database_path};

const LOCK_POLL_PERIOD: Duration = Duration::from_millis(100);

/// Why a backup was not written.
#[derive(Debug)]
pub enum WriteError<E> {
    Fetch(E),
    Store(Error),
}

impl<E> From<Error> for WriteError<E> {
    fn from(error: Error) -> Self {
        Self::Store(error)
    }
}

/// The only writer of a directory of backups.
#[derive(Debug)]
pub struct Writer {
    directory: PathBuf,
    partial: PathBuf,
    clock: Clock,
    random: Random,
    _lock: File,
}

impl Writer {
    /// Creates `directory` if necessary, waits for other writers, and removes the files of an interrupted backup.
    pub async fn open(directory: &Path, clock: Clock, random: Random) -> Result<Self, Error> {
        let directory = std::path::absolute(directory).map_err(Error::at(directory))?;
        let lock = blocking(&directory, |directory| {
            create_directories(directory, 0o700)?;
            create_private(&directory.join(".dbfs-lock"))
        })
        .await?;
        loop {
            match lock.try_lock() {
                Ok(()) => break,
                Err(TryLockError::WouldBlock) => clock.sleep(LOCK_POLL_PERIOD).await,
                Err(TryLockError::Error(error)) => return Err(Error::at(&directory)(error)),
            }
        }
        let partial = directory.join(".dbfs-partial");
        blocking(&partial, remove_tree).await?;
        Ok(Self { directory, partial, clock, random, _lock: lock })
    }

    /// Writes a backup of the supernodes and `clusters`. Calls `fetch` to read each group's database.
    pub async fn write<E, F: Future<Output = Result<SnapshotPiece, E>>>(
        &self,
        clusters: Vec<String>,
        scheduled: bool,
        fetch: impl Fn(ReadSnapshotRequest) -> F,
    ) -> Result<Backup, WriteError<E>> {
        let created_wall_millis = self.clock.wall().as_millis();
        blocking(&self.partial, |partial| create_directories(partial, 0o700)).await?;
        let mut groups = Vec::new();
        for name in std::iter::once(proto::SUPERNODES.to_owned()).chain(clusters) {
            groups.push(self.copy_group(name, &fetch).await?);
            common::fail::point("backup.copied");
        }
        let mut manifest = Manifest { format: FORMAT, created_wall_millis, scheduled, groups, blake3: String::new() };
        manifest.blake3 = manifest.digest();
        let path = self.directory.join(format!("{PREFIX}{created_wall_millis}"));
        let publish = move |partial: &Path| {
            write_durably(&partial.join(MANIFEST), &serde_json::to_vec_pretty(&manifest)?, 0o600)?;
            rename_durably(partial, &path)?;
            Ok(Backup { path, manifest })
        };
        Ok(blocking(&self.partial, publish).await?)
    }

    async fn copy_group<E, F: Future<Output = Result<SnapshotPiece, E>>>(
        &self,
        name: String,
        fetch: &impl Fn(ReadSnapshotRequest) -> F,
    ) -> Result<GroupCopy, WriteError<E>> {
        let path = database_path(&self.partial, &name)?;
        let file = Arc::new(blocking(&path, create_private).await?);
        let (snapshot_id, mut hasher) = (self.random.number(), Box::new(blake3::Hasher::new()));
        let last = loop {
            let request = ReadSnapshotRequest { group: name.clone(), snapshot_id, offset: hasher.count() };
            let piece = fetch(request).await.map_err(WriteError::Fetch)?;
            hasher.update(&piece.data);
            let (file, data) = (Arc::clone(&file), piece.data.clone());
            blocking(&path, move |_| file.as_ref().write_all(&data)).await?;
            if piece.length > 0 && hasher.count() >= piece.length {
                break piece;
            }
        };
        let digest = hasher.finalize();
        if digest != *last.digest {
            return Err(Error::damaged(&path, "the received bytes do not match the leader's digest").into());
        }
        blocking(&path, move |_| sync_file(&file)).await?;
        let id = ClusterId::try_from(last.group_id.as_ref()).map_err(|error| Error::damaged(&path, error))?;
        Ok(GroupCopy { name, id: id.to_string(), bytes: last.length, blake3: digest.to_string() })
    }

    /// Deletes the oldest scheduled backups so that `keep` remain, and returns the deleted ones. Considers only backups
    /// of the same installation as `latest`.
    pub async fn prune(&self, latest: Backup, keep: usize) -> Result<Vec<Backup>, Error> {
        let partial = self.partial.clone();
        blocking(&self.directory, move |directory| {
            let owner = |backup: &Backup| backup.manifest.groups.first().map(|names| names.id.clone());
            let found = stored::find(directory).map_err(io::Error::other)?;
            let mut old: Vec<Backup> = found.iter().filter_map(|path| Backup::open(path).ok()).collect();
            old.retain(|one| one.manifest.scheduled && one.path != latest.path && owner(one) == owner(&latest));
            old.truncate((old.len() + 1).saturating_sub(keep));
            for backup in &old {
                rename_durably(&backup.path, &partial)?;
                remove_tree(&partial)?;
            }
            Ok(old)
        })
        .await
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        // If this fails, the next writer removes the files.
        let _ = remove_tree(&self.partial);
    }
}

fn create_private(path: &Path) -> io::Result<File> {
    File::options().write(true).create(true).truncate(false).mode(0o600).open(path)
}

fn remove_tree(path: &Path) -> io::Result<()> {
    if path.exists() { std::fs::remove_dir_all(path) } else { Ok(()) }
}

/// Runs `work` on another thread, so that a slow backup disk does not delay Raft.
async fn blocking<T: Send + 'static>(
    path: &Path,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> Result<T, Error> {
    let own = path.to_owned();
    let done = tokio::task::spawn_blocking(move || work(&own)).await;
    done.unwrap_or_else(|error| Err(io::Error::other(error))).map_err(Error::at(path))
}
