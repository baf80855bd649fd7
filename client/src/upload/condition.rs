//! The precondition of an upload.

use std::sync::Arc;

use common::ids::VersionId;
use common::path::RemotePath;
use futures::future::BoxFuture;
use proto::error::ErrorCode;
use proto::names::v1::StatRequest;

use crate::error::Error;
use crate::model::Entry;
use crate::routing::Router;

/// The precondition of publication, which the names group checks when it publishes the version.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub enum Condition {
    /// No condition: creates the file or replaces it.
    #[default]
    Any,
    /// The path has no file. The error is `E_EXISTS`, or `E_CONTENT_LOST` if the caller can see that the file is lost.
    Absent,
    /// The path has a file.
    Present,
    /// The path's current version is this one.
    Version(VersionId),
}

impl Condition {
    /// The error to report for a write to `path` that has failed with `error`. `E_EXISTS` tells a writer that its
    /// content is stored already, so a lost file gets another error (P14).
    pub(crate) fn explain_failure<'a>(
        self,
        router: &'a Arc<Router>,
        path: &'a RemotePath,
        error: Error,
    ) -> BoxFuture<'a, Error> {
        Box::pin(async move {
            if self != Self::Absent || error.error_code() != ErrorCode::Exists {
                return error;
            }
            let found = router.stat(StatRequest { path: path.to_string(), details: false }).await;
            let cause = match found.and_then(Entry::try_from) {
                Ok(entry) if entry.is_lost() => Error::content_lost(path),
                Err(unanswered) if unanswered.kind().is_passing() => unanswered,
                _ => return error,
            };
            match error {
                Error::UploadFailed { path, upload, .. } => {
                    Error::UploadFailed { path, upload, source: Box::new(cause) }
                }
                _ => cause,
            }
        })
    }
}
