//! Writes and deletes the backups in a directory.
//!
//! Invariants:
//! - A backup appears under its final name only while it is complete and durable. Only its owner can read it (P9).
//! - The supernodes are copied before the clusters. A cluster seals a version before the supernodes publish it, so the
//!   backup contains the chunk list of every file that it lists, unless the file was permanently deleted while the
//!   backup was running.
//! - A backup has all shards of a key-value store or none. A store that cannot be copied is listed as missing, and does
//!   not fail the backup. Pruning keeps the latest backup that still contains the missing store.
//! - A scheduled backup leaves the reserve of its disk free (P11). Older scheduled backups give way to it, except the
//!   latest, and those that alone have a store or a master key.
//! - A restored copy of an installation and its original never delete each other's backups (P7).

use std::fmt::Display;
use std::fs::{File, TryLockError};
use std::io::{self, Write};
use std::ops::RangeInclusive;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use common::disk::{create_directories, rename_durably, space_at, sync_file, write_durably};
use common::encryption::object::Sealer;
use common::encryption::{DataKey, MasterKeys};
use common::error::chain;
use common::ids::ClusterId;
use common::random::Random;
use common::time::Clock;
use common::units::ByteCount;
use parking_lot::Mutex;
use proto::backup::v1::{ReadSnapshotRequest, SnapshotPiece};

use super::room;
use super::stored::{
    self, Author, Backup, Error, FORMAT, FORMAT_UNENCRYPTED, FORMAT_WITHOUT_STORES, GroupCopy, MANIFEST, Manifest,
    MissingStore, PREFIX, Series, StoreCopy, database_path, shard_group,
};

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

#[derive(Clone, Copy)]
struct CopyOptions<'a> {
    key: Option<&'a DataKey>,
    scheduled: bool,
}

/// The only writer of a directory of backups.
#[derive(Debug)]
pub struct Writer {
    directory: PathBuf,
    partial: PathBuf,
    clock: Clock,
    random: Random,
    keys: Option<MasterKeys>,
    /// The space that a scheduled backup leaves free.
    reserve_bytes: u64,
    author: Option<Author>,
    /// The timelines whose scheduled backups may be deleted.
    own_timelines: RangeInclusive<u64>,
    /// The id of the supernodes' group, which is copied first.
    installation: OnceLock<String>,
    /// Guards the backups that were deleted to make room.
    displaced: Arc<Mutex<Vec<Backup>>>,
    _lock: File,
}

impl Writer {
    /// Creates `directory` if necessary, waits for other writers, and removes the files of an interrupted backup. With
    /// `keys`, the backups are encrypted.
    pub async fn open(directory: &Path, keys: Option<MasterKeys>, clock: Clock, random: Random) -> Result<Self, Error> {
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
        Ok(Self {
            directory,
            partial,
            clock,
            random,
            keys,
            reserve_bytes: 0,
            author: None,
            own_timelines: 0..=0,
            installation: OnceLock::new(),
            displaced: Arc::default(),
            _lock: lock,
        })
    }

    /// Keeps scheduled backups out of the `reserve` of a server whose `data_dir` may be on the same file system. They
    /// leave twice the reserve, which is where the server's alert begins.
    #[must_use]
    pub fn beside(mut self, data_dir: &Path, reserve: ByteCount) -> Self {
        let file_system = |path| space_at(path).ok().and_then(|space| space.file_system);
        if file_system(data_dir) == file_system(&self.directory) {
            self.reserve_bytes = reserve.get().saturating_mul(2);
        }
        self
    }

    /// Names `author` in the new backups. Those of later timelines are never deleted.
    #[must_use]
    pub fn scheduled_by(mut self, author: Author) -> Self {
        self.author = Some(author);
        self.own_timelines = 0..=author.timeline;
        self
    }

    /// Like [`Writer::scheduled_by`], for a rebuilt `installation` that may run beside its original. The backups of
    /// earlier timelines are never deleted either.
    ///
    /// Returns `None` until the original has missed its next backup in this directory. A restore takes the latest
    /// backup, which must not be that of a copy.
    pub async fn scheduled_by_copy(mut self, author: Author, installation: ClusterId) -> Result<Option<Self>, Error> {
        let earlier =
            Series { installation: installation.to_string(), timelines: 0..=author.timeline.saturating_sub(1) };
        let now = self.clock.wall().as_millis();
        let is_recent = |backup: &Backup| {
            let interval_millis = backup.manifest.author.unwrap_or(author).interval_millis;
            now.abs_diff(backup.created().as_millis()) < interval_millis.saturating_add(interval_millis / 4)
        };
        let found = blocking(&self.directory, read_backups).await?;
        if found.iter().rfind(|backup| earlier.contains(backup)).is_some_and(is_recent) {
            return Ok(None);
        }
        self.author = Some(author);
        self.own_timelines = author.timeline..=author.timeline;
        Ok(Some(self))
    }

    /// Returns the backups that were deleted to make room, also by a write that has failed.
    pub fn take_displaced(&self) -> Vec<Backup> {
        std::mem::take(&mut self.displaced.lock())
    }

    /// Writes a backup of the supernodes, `clusters` and `stores`. Each store is given as its name and number of
    /// shards. Calls `fetch` to read each group's database.
    pub async fn write<E: Display, F: Future<Output = Result<SnapshotPiece, E>>>(
        &self,
        clusters: Vec<String>,
        stores: Vec<(String, u32)>,
        scheduled: bool,
        fetch: impl Fn(ReadSnapshotRequest) -> F,
    ) -> Result<Backup, WriteError<E>> {
        let created_wall_millis = self.clock.wall().as_millis();
        blocking(&self.partial, |partial| create_directories(partial, 0o700)).await?;
        let key = self.keys.as_ref().map(|_| DataKey::generate());
        let key = key.as_ref();
        let options = CopyOptions { key, scheduled };
        let mut groups = Vec::new();
        for name in std::iter::once(proto::SUPERNODES.to_owned()).chain(clusters) {
            groups.push(self.copy_group(name, options, &fetch).await?);
            common::fail::point("backup.copied");
        }
        let mut manifest = Manifest {
            format: match key {
                Some(_) => FORMAT,
                None if stores.is_empty() => FORMAT_WITHOUT_STORES,
                None => FORMAT_UNENCRYPTED,
            },
            created_wall_millis,
            scheduled,
            groups,
            stores: Vec::new(),
            missing_stores: Vec::new(),
            data_key: key.zip(self.keys.as_ref()).map(|(key, keys)| key.wrap(keys)),
            author: self.author,
            blake3: String::new(),
        };
        for (name, shards) in stores {
            match self.copy_store(&name, shards, options, &fetch).await? {
                Ok(shards) => manifest.stores.push(StoreCopy { name, shards }),
                Err(reason) => manifest.missing_stores.push(MissingStore { name, reason }),
            }
        }
        manifest.blake3 = manifest.digest();
        let path = self.directory.join(format!("{PREFIX}{created_wall_millis}"));
        let publish = move |partial: &Path| {
            write_durably(&partial.join(MANIFEST), &serde_json::to_vec_pretty(&manifest)?, 0o600)?;
            rename_durably(partial, &path)?;
            Ok(Backup { path, manifest })
        };
        Ok(blocking(&self.partial, publish).await?)
    }

    /// Copies all shards of a store. `Ok(Err(..))` says why that failed; the store's files are then removed.
    async fn copy_store<E: Display, F: Future<Output = Result<SnapshotPiece, E>>>(
        &self,
        store: &str,
        shards: u32,
        options: CopyOptions<'_>,
        fetch: &impl Fn(ReadSnapshotRequest) -> F,
    ) -> Result<Result<Vec<GroupCopy>, String>, Error> {
        let mut copies = Vec::new();
        for name in (0..shards).map(|shard| shard_group(store, shard)) {
            let mut copied = self.copy_group(name.clone(), options, fetch).await;
            // A change of the shard's leader ends a copy in progress, so retry the copy once.
            if matches!(copied, Err(WriteError::Fetch(_))) && self.discard(&name).await? > 0 {
                copied = self.copy_group(name.clone(), options, fetch).await;
            }
            let reason = match copied {
                Ok(copy) => {
                    copies.push(copy);
                    continue;
                }
                Err(WriteError::Fetch(error)) => error.to_string(),
                Err(WriteError::Store(error)) => chain(&error),
            };
            for group in copies.into_iter().map(|copy| copy.name).chain([name]) {
                self.discard(&group).await?;
            }
            return Ok(Err(reason));
        }
        Ok(Ok(copies))
    }

    /// Removes the file of `group` if it exists, and returns its length.
    async fn discard(&self, group: &str) -> Result<u64, Error> {
        blocking(&database_path(&self.partial, group)?, |path| match path.metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            found => std::fs::remove_file(path).and(found).map(|file| file.len()),
        })
        .await
    }

    async fn copy_group<E, F: Future<Output = Result<SnapshotPiece, E>>>(
        &self,
        name: String,
        options: CopyOptions<'_>,
        fetch: &impl Fn(ReadSnapshotRequest) -> F,
    ) -> Result<GroupCopy, WriteError<E>> {
        let path = database_path(&self.partial, &name)?;
        let file = Arc::new(blocking(&path, create_private).await?);
        let (snapshot_id, mut hasher) = (self.random.number(), Box::new(blake3::Hasher::new()));
        // `hasher` covers the received bytes, and `stored` covers the bytes in the file.
        let (mut sealer, mut stored) =
            (options.key.map(|key| Sealer::new(key, &name)), Box::new(blake3::Hasher::new()));
        let last = loop {
            let request = ReadSnapshotRequest { group: name.clone(), snapshot_id, offset: hasher.count() };
            let piece = fetch(request).await.map_err(WriteError::Fetch)?;
            if let Ok(id) = ClusterId::try_from(piece.group_id.as_ref()) {
                self.installation.get_or_init(|| id.to_string());
            }
            if options.scheduled {
                self.make_room(piece.length.saturating_sub(hasher.count())).await?;
            }
            hasher.update(&piece.data);
            let is_last = piece.length > 0 && hasher.count() >= piece.length;
            let mut data = sealer.as_mut().map_or_else(|| piece.data.to_vec(), |sealer| sealer.push(&piece.data));
            data.extend(sealer.take_if(|_| is_last).into_iter().flat_map(Sealer::finish));
            stored.update(&data);
            let file = Arc::clone(&file);
            blocking(&path, move |_| file.as_ref().write_all(&data)).await?;
            if is_last {
                break piece;
            }
        };
        if hasher.finalize() != *last.digest {
            return Err(Error::damaged(&path, "the received bytes do not match the leader's digest").into());
        }
        blocking(&path, move |_| sync_file(&file)).await?;
        let id = ClusterId::try_from(last.group_id.as_ref()).map_err(|error| Error::damaged(&path, error))?;
        Ok(GroupCopy { name, id: id.to_string(), bytes: stored.count(), blake3: stored.finalize().to_string() })
    }

    fn own_series(&self) -> Series {
        let installation = self.installation.get().cloned().unwrap_or_default();
        Series { installation, timelines: self.own_timelines.clone() }
    }

    /// Ensures that `bytes` more fit on the disk.
    async fn make_room(&self, bytes: u64) -> Result<(), Error> {
        let need = room::Need { bytes, reserve_bytes: self.reserve_bytes };
        let deletable = self.own_series();
        let displaced = Arc::clone(&self.displaced);
        // An interrupted deletion leaves its rest in the partial backup, which the next writer removes.
        let doomed = self.partial.join("displaced");
        blocking(&self.directory, move |directory| {
            let available = space_at(directory)?.available.get();
            if need.fits_in(available) {
                return Ok(());
            }
            let plan = room::plan(read_backups(directory)?, &deletable, available, need);
            for backup in plan.displaced {
                tracing::warn!(path = %backup.path.display(), "deleting an old backup, because its disk is nearly full");
                rename_durably(&backup.path, &doomed)?;
                displaced.lock().push(backup);
                remove_tree(&doomed)?;
            }
            plan.refusal.map_or(Ok(()), |message| Err(io::Error::new(io::ErrorKind::StorageFull, message)))
        })
        .await
    }

    /// Deletes all but the newest `keep` scheduled backups, and returns the deleted ones. Considers only backups of the
    /// same installation as `latest`, which this writer has written. For each store that is missing from `latest`, the
    /// most recent scheduled backup that has the store also remains. So does the most recent one of each earlier master
    /// key that the writer still has, because the new key may not have been copied to a safe place yet.
    pub async fn prune(&self, latest: Backup, keep: usize) -> Result<Vec<Backup>, Error> {
        let partial = self.partial.clone();
        let deletable = self.own_series();
        let earlier_keys = Vec::from_iter(self.keys.iter().flat_map(MasterKeys::ids).skip(1));
        blocking(&self.directory, move |directory| {
            let mut old = read_backups(directory)?;
            old.retain(|one| deletable.contains(one) && one.path != latest.path);
            let last_with = |store: &MissingStore| old.iter().rfind(|one| one.manifest.store(&store.name).is_some());
            let of_keys = earlier_keys.iter().filter_map(|key| old.iter().rfind(|one| one.key() == Some(*key)));
            let of_stores = latest.manifest.missing_stores.iter().filter_map(last_with);
            let needed: Vec<PathBuf> = of_stores.chain(of_keys).map(|one| one.path.clone()).collect();
            old.truncate((old.len() + 1).saturating_sub(keep));
            old.retain(|one| !needed.contains(&one.path));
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

/// The backups in `directory` that have an intact manifest, oldest first.
fn read_backups(directory: &Path) -> io::Result<Vec<Backup>> {
    let found = stored::find(directory).map_err(io::Error::other)?;
    Ok(found.iter().filter_map(|path| Backup::open(path).ok()).collect())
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
    // Boxed, so that callers with the same output share Tokio's task code.
    let work: Box<dyn FnOnce() -> io::Result<T> + Send> = Box::new(move || work(&own));
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|error| Err(io::Error::other(error))).map_err(Error::at(path))
}

#[cfg(test)]
mod tests;
