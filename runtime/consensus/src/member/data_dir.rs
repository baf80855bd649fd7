//! A member's data directory. A lock file admits one process at a time; the `identity` file permanently binds the
//! directory to one member.
//!
//! Invariant: if the directory has a data key, locking the directory requires the master key and encrypts any database
//! that is still unencrypted. A missing or wrong master key therefore never looks like damage.

use std::fs::{File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use common::disk::{create_directories, rename_durably, sync_directory, write_durably};
use common::encryption::key_file::{self, Unlocked};
use common::encryption::{Cipher, DataKey, MasterKeys, room};
use common::ids::JoinNonce;
use common::net::Greeting;
use prost::bytes::Bytes;

use crate::error::Error;
use crate::member::conversion::{database_files, encrypt_files};
use crate::schema::{self, ENCRYPTED_IDENTITY_FORMAT, IDENTITY_FORMAT, Identity, Stage};
use crate::settings::Settings;
use crate::state::remove_if_exists;
use crate::vfs::guard::unblock_wal_index;

const LOCK: &str = "lock";
const IDENTITY: &str = "identity";
/// The marker file that a failed member leaves.
const MARK: &str = "failed";
/// The remedy for damage to the files that identify a member, which no other member has.
pub(crate) const LOST_IDENTITY_HINT: &str = "if this server's own directory is damaged, run `dbfs node reset \
    --keep-chunks` for a node, or replace a supernode; if the group has no other member, restore a backup";
/// The file name prefixes of the log and the state machine.
const STORES: [&str; 4] = ["log.db", "state", "incoming-", "outgoing-"];

/// The subdirectory with a rebuild's files is renamed at each stage. It is `STAGING` while the files are written,
/// `COMMITTED` once the rebuild is committed, and `INSTALLING` once the old files have been moved aside.
const STAGING: &str = "rebuild.partial";
const COMMITTED: &str = "rebuild.committed";
const INSTALLING: &str = "rebuild.installing";

/// A locked directory. Unlocked when dropped.
pub(crate) struct DataDir {
    path: PathBuf,
    cipher: Cipher,
    _lock: File,
}

impl DataDir {
    /// Locks the directory at `path`, creating it if absent. Completes an interrupted rebuild or encryption.
    pub(crate) fn lock(path: &Path, keys: Option<&MasterKeys>) -> Result<Self, Error> {
        let refuse = |reason: String| refusal(path, reason);
        // Mode 0700: the directory holds keys and password hashes.
        create_directories(path, 0o700).map_err(|error| refuse(format!("cannot be created: {error}")))?;
        let file = File::options()
            .create(true)
            .truncate(false)
            .write(true)
            .open(path.join(LOCK))
            .map_err(|error| refuse(format!("cannot be locked: {error}")))?;
        file.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => refuse("another process is using it".to_owned()),
            TryLockError::Error(error) => refuse(format!("cannot be locked: {error}")),
        })?;
        let unlocked = key_file::read(path, keys)?;
        let mut directory = Self { path: path.to_owned(), cipher: Cipher::NONE, _lock: file };
        directory.finish_rebuild().map_err(|error| refuse(format!("its rebuild cannot be completed: {error}")))?;
        match unlocked {
            Some(Unlocked { key, .. }) => directory.encrypt_with(&key)?,
            None if directory.has_encrypted_databases() => return Err(key_file::lost(path).into()),
            None => {}
        }
        Ok(directory)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) const fn cipher(&self) -> &Cipher {
        &self.cipher
    }

    /// Encrypts the directory if it has no data key yet, and wraps its data key with the current master key.
    pub(crate) fn ensure_encrypted(&mut self, keys: &MasterKeys) -> Result<(), Error> {
        room::check(&self.path).map_err(|error| refusal(&self.path, error.to_string()))?;
        let found = key_file::read(&self.path, Some(keys))?;
        let Unlocked { key, is_current } =
            found.unwrap_or_else(|| Unlocked { key: DataKey::generate(), is_current: false });
        for name in key_file::NAMES.into_iter().filter(|_| !is_current) {
            write_durably(&self.path.join(name), &key_file::encode(&key, keys), 0o600)
                .map_err(|error| refusal(&self.path, format!("its data key cannot be written: {error}")))?;
        }
        if self.cipher.is_active() { Ok(()) } else { self.encrypt_with(&key) }
    }

    /// Upgrades the identity file to [`ENCRYPTED_IDENTITY_FORMAT`], and encrypts all unencrypted files with `key`. The
    /// key must already be stored durably.
    fn encrypt_with(&mut self, key: &DataKey) -> Result<(), Error> {
        self.cipher = Cipher::new(key);
        match read_identity(&self.path) {
            Ok(identity) if identity.format < ENCRYPTED_IDENTITY_FORMAT => self.save(&identity)?,
            // Do not change a directory from a newer build. The caller refuses it when it reads the identity.
            Ok(identity) if identity.format > ENCRYPTED_IDENTITY_FORMAT => return Ok(()),
            Ok(_) | Err(_) => {}
        }
        encrypt_files(&self.path, &self.cipher)
            .map_err(|error| refusal(&self.path, format!("its databases cannot be encrypted: {error}")))
    }

    /// Lets an earlier release open the encrypted databases that this process has only read. None may be open.
    pub(crate) fn release_to_earlier_programs(&self) {
        database_files(&self.path).unwrap_or_default().iter().for_each(|path| unblock_wal_index(path));
    }

    pub(crate) fn has_databases(&self) -> bool {
        !database_files(&self.path).is_ok_and(|files| files.is_empty())
    }

    fn has_encrypted_databases(&self) -> bool {
        read_identity(&self.path).is_ok_and(|found| found.format == ENCRYPTED_IDENTITY_FORMAT) && self.has_databases()
    }

    pub(crate) fn log_path(&self) -> PathBuf {
        self.path.join("log.db")
    }

    /// Reads the member's identity and checks that it belongs to the group `label`. Returns `None` if the directory
    /// is empty.
    pub(crate) fn identity(&self, label: &str) -> Result<Option<Identity>, Error> {
        let damaged = |reason: String| damage_refusal(&self.path, reason, LOST_IDENTITY_HINT);
        let sealed = match std::fs::read(self.path.join(IDENTITY)) {
            Ok(sealed) => sealed,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return match self.find_unexpected_file()? {
                    None => Ok(None),
                    Some(name) => Err(damaged(format!(
                        "it holds '{name}' but no identity: it is damaged, or data_dir names the wrong directory"
                    ))),
                };
            }
            Err(error) => return Err(damaged(format!("its identity cannot be read: {error}"))),
        };
        let identity = schema::unseal("its identity", &sealed).map_err(|error| damaged(error.to_string()))?;
        self.check(identity, label).map(Some)
    }

    /// Like [`DataDir::identity`], but also returns `None` if the file is damaged or missing.
    pub(crate) fn readable_identity(&self, label: &str) -> Result<Option<Identity>, Error> {
        read_identity(&self.path).ok().map(|identity| self.check(identity, label)).transpose()
    }

    fn check(&self, identity: Identity, label: &str) -> Result<Identity, Error> {
        if identity.format > ENCRYPTED_IDENTITY_FORMAT {
            return Err(refusal(&self.path, "it was written by a newer version"));
        }
        if identity.group != label {
            return Err(refusal(&self.path, format!("it belongs to the group '{}', not to '{label}'", identity.group)));
        }
        Ok(identity)
    }

    fn seal(&self, identity: &Identity) -> Vec<u8> {
        let format = if self.cipher.is_active() { ENCRYPTED_IDENTITY_FORMAT } else { IDENTITY_FORMAT };
        schema::seal(&Identity { format, ..identity.clone() })
    }

    pub(crate) fn save(&self, identity: &Identity) -> Result<(), Error> {
        write_durably(&self.path.join(IDENTITY), &self.seal(identity), 0o600)
            .map_err(|error| refusal(&self.path, format!("its identity cannot be written: {error}")))
    }

    /// Leaves a marker that makes the next start verify every page of the log and the state machine.
    pub(crate) fn write_failure_marker(&self) {
        // If the marker cannot be written, the member tries again at its next failure.
        if let Err(error) = std::fs::write(self.path.join(MARK), "") {
            tracing::warn!(%error, "the next start will not check all data of this member");
        }
    }

    /// Leaves the failure marker after a start could not read the log or the state machine, and returns the error.
    pub(crate) fn fail_start(&self, reason: impl std::fmt::Display) -> Error {
        self.write_failure_marker();
        let hint = "if the metadata is damaged, start the server again: it checks every page, and fetches a new copy \
                    from the other members";
        damage_refusal(&self.path, reason, hint)
    }

    pub(crate) fn has_failure_marker(&self) -> bool {
        self.path.join(MARK).exists()
    }

    pub(crate) fn clear_failure_marker(&self) -> io::Result<()> {
        remove_if_exists(&self.path.join(MARK))
    }

    /// Removes the log and the state machine.
    pub(crate) fn remove_stores(&self) -> io::Result<()> {
        for entry in std::fs::read_dir(&self.path)? {
            let entry = entry?;
            if STORES.iter().any(|store| entry.file_name().to_string_lossy().starts_with(store)) {
                remove_if_exists(&entry.path())?;
            }
        }
        sync_directory(&self.path)?;
        self.clear_failure_marker()
    }

    /// Moves the log and the state machine, if any, to a subdirectory. It is named after `number`: the new timeline, or
    /// the log index of a divergence.
    pub(crate) fn set_stores_aside(&self, number: u64) -> io::Result<()> {
        let aside = self.path.join(format!("superseded-{number}"));
        for entry in std::fs::read_dir(&self.path)? {
            let name = entry?.file_name();
            if STORES.iter().any(|store| name.to_string_lossy().starts_with(store)) {
                create_directories(&aside, 0o700)?;
                rename_durably(&self.path.join(&name), &aside.join(&name))?;
            }
        }
        if let Ok(identity) = std::fs::read(self.path.join(IDENTITY))
            && aside.exists()
        {
            write_durably(&aside.join(IDENTITY), &identity, 0o600)?;
        }
        sync_directory(&self.path)
    }

    /// The directory in which a rebuild writes the new log and state machine.
    pub(crate) fn staging_path(&self) -> PathBuf {
        self.path.join(STAGING)
    }

    /// Replaces the member's files with the staged ones. After a crash, the next [`DataDir::lock`] finds either the
    /// old files or the new ones.
    pub(crate) fn commit_rebuild(&self, identity: &Identity) -> io::Result<()> {
        write_durably(&self.staging_path().join(IDENTITY), &self.seal(identity), 0o600)?;
        common::fail::point("rebuild.staged");
        rename_durably(&self.staging_path(), &self.path.join(COMMITTED))?;
        common::fail::point("rebuild.committed");
        self.finish_rebuild()
    }

    /// Completes a committed rebuild, and discards an uncommitted one.
    pub(crate) fn finish_rebuild(&self) -> io::Result<()> {
        let [staging, committed, installing] = [STAGING, COMMITTED, INSTALLING].map(|name| self.path.join(name));
        if staging.exists() {
            std::fs::remove_dir_all(staging)?;
        }
        if committed.exists() {
            self.set_stores_aside(read_identity(&committed)?.timeline)?;
            rename_durably(&committed, &installing)?;
        }
        if installing.exists() {
            for entry in std::fs::read_dir(&installing)? {
                let entry = entry?;
                rename_durably(&entry.path(), &self.path.join(entry.file_name()))?;
                common::fail::point("rebuild.installing");
            }
            std::fs::remove_dir(installing)?;
            sync_directory(&self.path)?;
        }
        Ok(())
    }

    /// Returns the name of an unexpected file, if any. Ignores files that a crash can leave behind before the first
    /// identity is written.
    fn find_unexpected_file(&self) -> Result<Option<String>, Error> {
        let unreadable = |error: io::Error| refusal(&self.path, format!("cannot be read: {error}"));
        for entry in std::fs::read_dir(&self.path).map_err(unreadable)? {
            let name = entry.map_err(unreadable)?.file_name();
            let name = name.to_string_lossy();
            if name != LOCK && !key_file::NAMES.iter().chain([&IDENTITY]).any(|own| name.starts_with(own)) {
                return Ok(Some(name.into_owned()));
            }
        }
        Ok(None)
    }
}

pub(crate) fn read_identity(path: &Path) -> io::Result<Identity> {
    schema::unseal("its identity", &std::fs::read(path.join(IDENTITY))?)
}

/// Changes the identity in the directory at `path`, which this process has locked.
pub(crate) fn update_identity(path: &Path, change: impl FnOnce(Identity) -> Identity) -> io::Result<()> {
    write_durably(&path.join(IDENTITY), &schema::seal(&change(read_identity(path)?)), 0o600)
}

impl Settings {
    /// The greeting that this process sends on connections until [`crate::Group::open`] returns
    /// ([`common::net::reject_connections_until`]).
    pub fn greeting(&self) -> Greeting {
        match read_identity(&self.directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Greeting::WithoutGroup,
            Ok(identity) if identity.stage() == Stage::Joining => Greeting::WithoutGroup,
            _ => Greeting::Starting,
        }
    }

    /// An identity at `stage`, without a group id, a node id or a nonce.
    pub(crate) fn blank_identity(&self, stage: Stage) -> Identity {
        Identity { format: IDENTITY_FORMAT, group: self.label.clone(), stage: stage.into(), ..Identity::default() }
    }

    pub(crate) fn new_nonce(&self) -> Bytes {
        Bytes::copy_from_slice(JoinNonce::new(self.random.bytes()).bytes())
    }
}

pub(crate) fn refusal(path: &Path, reason: impl std::fmt::Display) -> Error {
    Error::Directory { path: path.to_owned(), reason: reason.to_string(), hint: None }
}

/// A [`refusal`] whose cause may be damage, so that the operator must not be sent to the configuration.
pub(crate) fn damage_refusal(path: &Path, reason: impl std::fmt::Display, hint: &'static str) -> Error {
    Error::Directory { path: path.to_owned(), reason: reason.to_string(), hint: Some(hint) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_of_another_group_or_a_newer_build_is_refused() {
        let place = tempfile::tempdir().unwrap();
        let directory = DataDir::lock(place.path(), None).unwrap();
        let mut identity = Identity { format: IDENTITY_FORMAT, group: "names".to_owned(), ..Identity::default() };
        directory.save(&identity).unwrap();
        assert_eq!(directory.identity("names").unwrap(), Some(identity.clone()));
        let refused = directory.identity("cluster-alpha").unwrap_err();
        assert!(refused.to_string().contains("the group 'names'"), "{refused}");
        identity.format = ENCRYPTED_IDENTITY_FORMAT + 1;
        std::fs::write(place.path().join(IDENTITY), schema::seal(&identity)).unwrap();
        let refused = directory.identity("names").unwrap_err();
        assert!(refused.to_string().contains("newer version"), "{refused}");
    }
}
