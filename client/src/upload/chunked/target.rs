//! The session of a [`super::ChunkedUpload`], which moves to another cluster as long as the caller has every chunk.
//!
//! Invariant (P4): the next session is opened only after the abort of the previous one has committed. Its key is
//! derived from the previous one, so that the first id of a resumable upload still leads to it.

use std::sync::Arc;

use common::error::Kind;
use common::ids::UploadId;
use parking_lot::Mutex;
use proto::error::{ErrorCode, RpcError};

use super::progress;
use super::saved::Header;
use crate::error::Error;
use crate::upload::session::{OpenedUpload, UploadOutcome};
use crate::upload::{FAILOVERS_MAX, failed_upload, new_key};

pub(super) struct Target {
    header: Header,
    state: Mutex<State>,
}

struct State {
    session: Arc<OpenedUpload>,
    failovers_left: u32,
}

/// Follows the id of a [`super::ChunkedUpload`] through its failovers.
pub struct CurrentId(pub(super) Arc<Target>);

impl CurrentId {
    /// The same as [`super::ChunkedUpload::id`].
    pub fn get(&self) -> UploadId {
        self.0.session().upload
    }
}

impl Target {
    pub(super) fn new(header: Header, session: Arc<OpenedUpload>) -> Self {
        Self { header, state: Mutex::new(State { session, failovers_left: FAILOVERS_MAX }) }
    }

    pub(super) fn session(&self) -> Arc<OpenedUpload> {
        Arc::clone(&self.state.lock().session)
    }

    /// The request that finds the current session.
    pub(super) fn header(&self) -> Header {
        Header { key: self.session().key, ..self.header.clone() }
    }

    pub(super) fn pin(&self) {
        self.state.lock().failovers_left = 0;
    }

    /// Makes the current session of a resumable upload findable by its id.
    pub(super) async fn save_header(&self) -> Result<(), Error> {
        let session = self.session();
        progress::save(&session.router, session.upload, 0, 0, self.header().encode(), Vec::new()).await
    }

    /// The error of a resumable upload that stays open, although this request has given up its cluster.
    pub(super) fn suspension_error(&self) -> Error {
        let message = format!("cluster {}, which stores the upload, is unavailable", self.session().cluster_name);
        let error = RpcError::new(Kind::Retry, ErrorCode::ClusterSilent, message);
        Error::Call { call: "upload", source: Box::new(error.hint("continue the upload when the cluster returns")) }
    }

    /// Aborts the session, which has given up its cluster with `cause`. Opens the next one, unless the target is
    /// pinned. A pinned, resumable upload is aborted only if its cluster is retired. Callers must take turns.
    pub(super) async fn fail_over(&self, cause: Error) -> Result<Arc<OpenedUpload>, Error> {
        let failed = self.session();
        let router = &failed.router;
        let is_resumable = self.header.options.resumable;
        if is_resumable && self.state.lock().failovers_left == 0 {
            if !failed.first_advice.as_ref().is_some_and(|advice| advice.is_retired) {
                return Err(self.suspension_error());
            }
            failed_upload::abort(router, failed.upload).await?;
            return Err(Error::NotResumable("its cluster was retired".to_owned()));
        }
        // Aborting succeeds again after a cancellation, and a further session would undo that cancellation.
        if is_resumable && matches!(Box::pin(self.header().find(router)).await?, (_, UploadOutcome::Aborted)) {
            return Err(Error::NotResumable("it was cancelled or has expired".to_owned()));
        }
        failed_upload::abort(router, failed.upload).await?;
        // Another process may have advanced the upload before the abort, and an offset must never decrease.
        if is_resumable && progress::load_offset(router, failed.upload).await? > Some(0) {
            return Err(Error::NotResumable("its cluster has failed".to_owned()));
        }
        let failovers_left = self.state.lock().failovers_left.checked_sub(1);
        let Some(failovers_left) = failovers_left else { return Err(cause) };
        let header = Header { key: failed.key.successor(new_key(router).await?.born), ..self.header.clone() };
        let session = match header.open(router).await {
            Ok((session, _)) => session,
            Err(error) => return Err(header.options.condition.explain_failure(router, &failed.path, error).await),
        };
        *self.state.lock() = State { session: Arc::clone(&session), failovers_left };
        if is_resumable {
            self.save_header().await?;
        }
        if session.chunk_bytes == failed.chunk_bytes {
            return Ok(session);
        }
        // The chunks are already cut. The caller continues a resumable upload, and aborts any other.
        Err(if is_resumable { self.suspension_error() } else { cause })
    }
}
