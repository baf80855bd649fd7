//! The format of a backup on disk.
//!
//! ```text
//! DIR/backup-MILLIS/manifest.json       the format, the time, each group's id, length and digest, and a checksum
//! DIR/backup-MILLIS/GROUP.db            the database of `supernodes` or of a cluster
//! DIR/backup-MILLIS/kv.STORE.SHARD.db   the database of a shard of a key-value store
//! DIR/.dbfs-partial/                    the backup being written or deleted
//! DIR/.dbfs-lock                        locked by the writer
//! ```
//!
//! Format 2 adds key-value stores to the manifest. A backup of an installation without stores has format 1, so earlier
//! releases can read it.
//!
//! Format 3 is encrypted. The manifest holds the backup's wrapped data key, and each database is a
//! [`common::encryption::object`]. Lengths and digests describe the stored files, so verification needs no key.
//!
//! Each database is encrypted with its group's name as the object name, and the wrapped key is in the manifest's
//! `data_key`.
//!
//! In the manifest, `stores` lists each shard's file with its length and digest. `missing_stores` lists the stores that
//! could not be copied. A scheduled backup has an `author`, which earlier releases ignore, and which the manifest's
//! checksum therefore omits.

use std::fs::File;
use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use common::encryption::{self, KeyId, MasterKeys, WrappedKey};
use common::time::WallTime;
use consensus::rebuild::BackupFile;
use proto::backup::v1::BackupRecord;
use serde::{Deserialize, Serialize};

pub(super) const FORMAT_WITHOUT_STORES: u32 = 1;
pub(super) const FORMAT_UNENCRYPTED: u32 = 2;
pub(super) const FORMAT: u32 = 3;
pub(super) const MANIFEST: &str = "manifest.json";
pub(super) const PREFIX: &str = "backup-";

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot use {path}")]
    Io { path: PathBuf, source: io::Error },
    #[error("the backup is damaged: {path}: {reason}")]
    Damaged { path: PathBuf, reason: String },
    #[error("{path} has backup format {format}, but this build reads only formats up to {FORMAT}")]
    Format { path: PathBuf, format: u32 },
}

impl Error {
    pub(super) fn at(path: &Path) -> impl Fn(io::Error) -> Self {
        move |source| Self::Io { path: path.to_owned(), source }
    }

    pub(super) fn damaged(path: &Path, reason: impl ToString) -> Self {
        Self::Damaged { path: path.to_owned(), reason: reason.to_string() }
    }

    /// Like [`Error::at`], but reports a missing file as damage. For files that every backup must have.
    fn at_required_file(path: &Path) -> impl Fn(io::Error) -> Self {
        move |error| match error.kind() {
            io::ErrorKind::NotFound => Self::damaged(path, "it is missing"),
            _ => Self::at(path)(error),
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Manifest {
    pub(super) format: u32,
    pub created_wall_millis: u64,
    /// Whether the supernodes made the backup on their schedule. Retention deletes only scheduled backups.
    pub scheduled: bool,
    /// The supernodes come first.
    pub groups: Vec<GroupCopy>,
    /// The key-value stores whose shards are all in the backup.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stores: Vec<StoreCopy>,
    /// The key-value stores that could not be copied.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_stores: Vec<MissingStore>,
    /// Present if the backup is encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_key: Option<WrappedKey>,
    /// Absent in manual backups, and in those of 0.4.0 and earlier.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) author: Option<Author>,
    pub(super) blake3: String,
}

/// The schedule that has written a backup. A restored copy of an installation differs from it only in the timeline.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Author {
    /// The timeline of the supernodes.
    pub timeline: u64,
    pub interval_millis: u64,
}

/// The scheduled backups of one installation on some of its timelines.
pub(super) struct Series {
    /// The id of the supernodes' group.
    pub(super) installation: String,
    pub(super) timelines: RangeInclusive<u64>,
}

impl Series {
    pub(super) fn contains(&self, Backup { manifest, .. }: &Backup) -> bool {
        manifest.scheduled
            && manifest.groups.first().is_some_and(|names| names.id == self.installation)
            && self.timelines.contains(&manifest.author.map_or(0, |author| author.timeline))
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GroupCopy {
    pub name: String,
    pub id: String,
    pub bytes: u64,
    pub blake3: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StoreCopy {
    pub name: String,
    /// In order of index.
    pub shards: Vec<GroupCopy>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MissingStore {
    pub name: String,
    pub reason: String,
}

/// The group name of a shard in a snapshot request and in a backup.
pub fn shard_group(store: &str, shard: u32) -> String {
    format!("kv.{store}.{shard}")
}

/// The store and the shard that a group name refers to, if it names a shard.
pub fn parse_shard_group(group: &str) -> Option<(&str, u32)> {
    let (store, shard) = group.strip_prefix("kv.")?.rsplit_once('.')?;
    Some((store, shard.parse().ok()?))
}

impl Manifest {
    /// The copies of all groups and shards.
    pub fn databases(&self) -> impl Iterator<Item = &GroupCopy> {
        self.groups.iter().chain(self.stores.iter().flat_map(|store| &store.shards))
    }

    pub fn store(&self, name: &str) -> Option<&StoreCopy> {
        self.stores.iter().find(|store| store.name == name)
    }

    /// The digest of the manifest, computed over its compact JSON form without `author`, and with `blake3` empty.
    pub(super) fn digest(&self) -> String {
        let text = serde_json::to_vec(&Self { author: None, blake3: String::new(), ..self.clone() });
        blake3::hash(&text.expect("numbers and strings serialize")).to_string()
    }
}

/// A backup with an intact manifest.
#[derive(Clone, Debug)]
pub struct Backup {
    pub path: PathBuf,
    pub manifest: Manifest,
}

impl Backup {
    pub fn open(directory: &Path) -> Result<Self, Error> {
        let path = directory.join(MANIFEST);
        let text = std::fs::read(&path).map_err(Error::at_required_file(&path))?;
        let manifest: Manifest = serde_json::from_slice(&text).map_err(|error| Error::damaged(&path, error))?;
        if !(FORMAT_WITHOUT_STORES..=FORMAT).contains(&manifest.format) {
            return Err(Error::Format { path, format: manifest.format });
        }
        if manifest.digest() != manifest.blake3 {
            return Err(Error::damaged(&path, "it fails its checksum"));
        }
        Ok(Self { path: directory.to_owned(), manifest })
    }

    pub const fn created(&self) -> WallTime {
        WallTime::from_millis(self.manifest.created_wall_millis)
    }

    /// The master key that opens this backup, if it is encrypted.
    pub fn key(&self) -> Option<KeyId> {
        self.manifest.data_key.as_ref().map(WrappedKey::master)
    }

    /// This backup's entry in the backup history. `host` is the machine that stores the backup.
    pub fn record(&self, host: &str) -> BackupRecord {
        BackupRecord {
            created_wall_millis: self.manifest.created_wall_millis,
            host: host.to_owned(),
            path: self.path.display().to_string(),
            bytes: self.manifest.databases().map(|group| group.bytes).fold(0, u64::saturating_add),
            scheduled: self.manifest.scheduled,
            key_id: Some(self.key().map(|key| key.to_string()).unwrap_or_default()),
            lacks_stores: !self.manifest.missing_stores.is_empty(),
        }
    }

    /// Reads the whole database of `group` and checks its digest.
    pub fn verify(&self, group: &GroupCopy) -> Result<Verified, Error> {
        let path = database_path(&self.path, &group.name)?;
        let mut hasher = blake3::Hasher::new();
        File::open(&path).and_then(|file| hasher.update_reader(file)).map_err(Error::at_required_file(&path))?;
        if hasher.finalize().to_string() != group.blake3 {
            return Err(Error::damaged(&path, "it fails its checksum"));
        }
        let id = group.id.parse().map_err(|_| Error::damaged(&path, "its group id is invalid"))?;
        let file = BackupFile { path, group: id, created: self.created(), sealed_with: None };
        Ok(Verified { file, name: group.name.clone(), data_key: self.manifest.data_key.clone() })
    }
}

/// An intact database of a backup.
#[derive(Clone, Debug)]
pub struct Verified {
    file: BackupFile,
    name: String,
    data_key: Option<WrappedKey>,
}

impl Verified {
    /// Makes the database readable. `keys` are needed only if the backup is encrypted.
    pub fn unlock(self, keys: Option<&MasterKeys>) -> Result<BackupFile, encryption::Error> {
        let backup = common::disk::parent(&self.file.path);
        let key = self.data_key.map(|wrapped| wrapped.unwrap_with(keys, backup)).transpose()?;
        Ok(BackupFile { sealed_with: key.map(|key| (key, self.name)), ..self.file })
    }
}

pub(super) fn database_path(backup: &Path, group: &str) -> Result<PathBuf, Error> {
    match group.contains('/') {
        true => Err(Error::damaged(backup, format!("'{group}' is not the name of a group"))),
        false => Ok(backup.join(format!("{group}.db"))),
    }
}

/// Lists the backups in `directory`, oldest first. If `directory` is itself a backup, lists only that one.
pub fn find(directory: &Path) -> Result<Vec<PathBuf>, Error> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory).map_err(Error::at(directory))? {
        let entry = entry.map_err(Error::at(directory))?;
        let millis = entry.file_name().to_str().and_then(|name| name.strip_prefix(PREFIX)?.parse::<u64>().ok());
        found.extend(millis.map(|millis| (millis, entry.path())));
    }
    if found.is_empty() && directory.join(MANIFEST).exists() {
        return Ok(vec![directory.to_owned()]);
    }
    found.sort();
    Ok(found.into_iter().map(|(_, path)| path).collect())
}
