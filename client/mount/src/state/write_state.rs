//! How far the latest change of a file has come on its way to the servers.
//!
//! ```text
//! Clean --write--> Dirty --close, fsync--> Submitted --published--> Clean
//!                    ^                       |
//!                    |                    refused
//!                    |                       v
//!                    `-----write, fsync--- Failed --last close--> Abandoned
//! ```
//!
//! A program may write while an earlier submission is being published, so a write leads from every state to `Dirty`.
//! An interim submission leaves the file `Dirty` until it is published.
//!
//! Invariant (P15): a failure is kept until a new submission supersedes it, or until a caller takes it.

use crate::error::{Error, Result};

/// A publication that was refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) error: Error,
    /// Whether a call has returned the error. The program may still have ignored it.
    pub(crate) is_reported: bool,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self { error, is_reported: false }
    }
}

/// The file may be read and written in every state but `Abandoned`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) enum WriteState {
    /// Nothing is unpublished, so the file may follow the versions of other clients. A write makes it `Dirty`.
    #[default]
    Clean,
    /// Some change is in no submission. A `close`, an `fsync`, an unlock or a rename over another file submits it.
    Dirty {
        /// The failure of an earlier submission.
        earlier: Option<Failure>,
    },
    /// Every change is in a submission that waits or is being sent. The outcome of its publication moves the file on.
    Submitted,
    /// The changes have not reached the file, and are still staged. `fsync` submits them again, and the last `close`
    /// abandons them.
    Failed(Failure),
    /// Nothing is unpublished, because the refused changes have left the file. The next `close` or `fsync`
    /// reports that, and makes the file `Clean`.
    Diverted(Failure),
    /// Refused content has left for the recovery directory. The node must not be opened again: its name gets a new one.
    Abandoned,
}

impl WriteState {
    pub(crate) const fn has_unpublished_changes(&self) -> bool {
        match self {
            Self::Dirty { .. } | Self::Submitted | Self::Failed(_) => true,
            Self::Clean | Self::Diverted(_) | Self::Abandoned => false,
        }
    }

    pub(crate) const fn failure(&self) -> Option<&Failure> {
        match self {
            Self::Dirty { earlier } => earlier.as_ref(),
            Self::Failed(failure) | Self::Diverted(failure) => Some(failure),
            Self::Clean | Self::Submitted | Self::Abandoned => None,
        }
    }

    pub(super) fn mark_dirty(&mut self) {
        *self = Self::Dirty { earlier: self.failure().cloned() };
    }

    /// The last change was published or dropped.
    pub(super) fn mark_clean(&mut self) {
        if self.has_unpublished_changes() {
            *self = self.failure().cloned().map_or(Self::Clean, Self::Diverted);
        }
    }

    pub(super) fn set_failure(&mut self, failure: Option<Failure>) {
        *self = match self {
            Self::Clean | Self::Diverted(_) => failure.map_or(Self::Clean, Self::Diverted),
            Self::Dirty { .. } => Self::Dirty { earlier: failure },
            Self::Submitted | Self::Failed(_) => failure.map_or(Self::Submitted, Self::Failed),
            Self::Abandoned => Self::Abandoned,
        };
    }

    /// The result of a `close` or an `fsync`. A failure is repeated for as long as changes are unpublished.
    pub(super) fn report(&mut self) -> Result<()> {
        match self {
            Self::Failed(failure) | Self::Dirty { earlier: Some(failure) } => {
                failure.is_reported = true;
                Err(failure.error.clone())
            }
            Self::Diverted(failure) => {
                let error = failure.error.clone();
                *self = Self::Clean;
                Err(error)
            }
            Self::Clean | Self::Dirty { earlier: None } | Self::Submitted | Self::Abandoned => Ok(()),
        }
    }
}
