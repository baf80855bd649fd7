//! The reasons why a key is unusable.

use std::path::PathBuf;

use super::key_id::KeyId;

/// A master key or a data key is unusable. `path` is the directory or backup that the data key belongs to.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages say what the fields are")]
pub enum Error {
    /// The master keys cannot be read. `origin` names the file or the command.
    #[error("cannot get the master key from {origin}: {reason}")]
    Source { origin: String, reason: String },
    /// The data is encrypted, but there is no master key.
    #[error("{path} is encrypted with master key {needed}, but no key was given")]
    Missing { path: PathBuf, needed: KeyId },
    /// The data is encrypted with another master key.
    #[error("{path} is encrypted with master key {needed}, but the given keys are: {given}")]
    Wrong { path: PathBuf, needed: KeyId, given: String },
    /// The wrapped data key is missing, unreadable or damaged.
    #[error("{path} is encrypted, but its data key is unusable: {reason}")]
    DataKey { path: PathBuf, reason: String },
}

impl Error {
    /// Whether the right master key would resolve the error. If so, the stored data is intact.
    pub const fn needs_master_key(&self) -> bool {
        !matches!(self, Error::DataKey { .. })
    }
}
