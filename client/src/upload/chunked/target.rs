//! The session of a [`super::ChunkedUpload`], which moves to another cluster as long as the caller has every chunk.
//!
//! Invariant (P4): the next session is opened only after the abort of the previous one has committed.

use std::sync::Arc;

use common::ids::UploadId;
use parking_lot::Mutex;

use super::saved::Header;
use crate::error::Error;
use crate::upload::session::OpenedUpload;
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

    /// Aborts the session, which has given up its cluster with `cause`. Opens the next one, unless the target is
    /// pinned. Callers must take turns.
    pub(super) async fn fail_over(&self, cause: Error) -> Result<Arc<OpenedUpload>, Error> {
        let failed = self.session();
        let router = &failed.router;
        failed_upload::abort(router, failed.upload).await?;
        let failovers_left = self.state.lock().failovers_left.checked_sub(1);
        let Some(failovers_left) = failovers_left else { return Err(cause) };
        let header = Header { key: new_key(router).await?, ..self.header.clone() };
        let session = match header.open(router).await {
            Ok((session, _)) => session,
            Err(error) => return Err(header.options.condition.explain_failure(router, &failed.path, error).await),
        };
        *self.state.lock() = State { session: Arc::clone(&session), failovers_left };
        // The chunks are already cut. The caller aborts the new session like any that has failed.
        if session.chunk_bytes == failed.chunk_bytes { Ok(session) } else { Err(cause) }
    }
}
