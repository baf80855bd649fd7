//! The headers of a slow operation's result, as far as they are known before it ends. `keep_alive` sends them.

use std::sync::Arc;

use axum::http::HeaderMap;
use common::ids::VersionId;
use parking_lot::Mutex;

/// Clones share the headers.
#[derive(Clone, Default)]
pub(super) struct EarlyHeaders(Arc<Mutex<Known>>);

#[derive(Default)]
struct Known {
    headers: Option<HeaderMap>,
    needs_version: bool,
    names_version: bool,
}

impl EarlyHeaders {
    /// Call this once the request has passed its checks, because any later error loses its status.
    pub(super) fn announce(&self, headers: HeaderMap, needs_version: bool) {
        *self.0.lock() = Known { headers: Some(headers), needs_version, names_version: false };
    }

    /// Names the version that the operation will publish.
    pub(super) fn set_version(&self, version: VersionId) {
        if let Known { headers: Some(headers), needs_version: needed @ true, names_version } = &mut *self.0.lock() {
            headers.insert("x-amz-version-id", version.get().into());
            *needed = false;
            *names_version = true;
        }
    }

    /// Whether the client may have received a version id. The operation must then publish that version or fail.
    pub(super) fn names_version(&self) -> bool {
        self.0.lock().names_version
    }

    pub(super) fn take(&self) -> Option<HeaderMap> {
        self.0.lock().headers.take()
    }

    pub(super) fn are_complete(&self) -> bool {
        let known = self.0.lock();
        known.headers.is_some() && !known.needs_version
    }
}
