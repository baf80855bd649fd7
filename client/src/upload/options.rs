//! The options of an upload.

use std::collections::BTreeMap;

use common::shutdown::Shutdown;
use proto::objects::Purpose;

use super::checkpoint::Checkpoint;
use super::condition::Condition;
use super::key::UploadKey;
use crate::progress::Progress;

/// What happens to the upload when [`UploadOptions::shutdown`] fires.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum OnInterrupt {
    /// The upload is aborted at the supernodes. The call returns [`crate::Error::UploadFailed`] wrapping
    /// [`crate::Error::Interrupted`].
    #[default]
    Abort,
    /// The upload stays open and can be resumed. The call returns [`crate::Error::UploadInterrupted`].
    Keep,
}

/// The options of an upload. By default, the upload creates or replaces the file, and resumes no earlier upload.
#[derive(Clone, Debug, Default)]
pub struct UploadOptions {
    /// The precondition of publication.
    pub condition: Condition,
    /// Metadata stored with the version.
    pub metadata: BTreeMap<String, String>,
    /// `None` for a plain file. With a purpose other than an update, the upload leaves `checkpoint` empty.
    pub purpose: Option<Box<Purpose>>,
    /// A key from [`crate::Client::upload_key`], to retry an earlier upload; `None` for a new one.
    pub key: Option<UploadKey>,
    /// The counters that the upload updates.
    pub progress: Progress,
    /// Receives the state needed to resume the upload.
    pub checkpoint: Checkpoint,
    /// Stops the upload when it fires.
    pub shutdown: Shutdown,
    /// What happens to the upload when `shutdown` fires.
    pub on_interrupt: OnInterrupt,
}
