//! The headers of a slow operation's result, as far as they are known before it ends. `keep_alive` sends them.

use std::sync::Arc;

use axum::http::HeaderMap;
use common::ids::VersionId;
use parking_lot::Mutex;

const VERSION_HEADER: &str = "x-amz-version-id";

/// Clones share the headers.
#[derive(Clone, Default)]
pub(super) struct EarlyHeaders(Arc<Mutex<Known>>);

#[derive(Default)]
struct Known {
    headers: Option<HeaderMap>,
    needs_version: bool,
    /// The operation can start again in another cluster, with another version id.
    may_restart: bool,
    has_sent_version: bool,
}

/// How much of the headers is known.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Readiness {
    Incomplete,
    /// The version id would change if a cluster failed. Sending it rules out that failover.
    Provisional,
    Complete,
}

impl EarlyHeaders {
    /// Call this once the request has passed its checks, because any later error loses its status.
    pub(super) fn announce(&self, headers: HeaderMap, needs_version: bool) {
        let mut known = self.0.lock();
        known.headers = Some(headers);
        known.needs_version = needs_version;
    }

    /// Names the version that the operation will publish. Returns whether the headers have it.
    pub(super) fn set_version(&self, version: VersionId, may_restart: bool) -> bool {
        let known = &mut *self.0.lock();
        let Some(headers) = known.headers.as_mut().filter(|_| known.needs_version) else { return false };
        headers.insert(VERSION_HEADER, version.get().into());
        known.needs_version = false;
        known.may_restart = may_restart;
        true
    }

    /// Removes the version id. Returns false if it has been sent, so that the operation may publish no other version.
    pub(super) fn withdraw_version(&self) -> bool {
        let mut known = self.0.lock();
        if let Some(headers) = &mut known.headers {
            headers.remove(VERSION_HEADER);
        }
        !known.has_sent_version
    }

    pub(super) fn take(&self) -> Option<HeaderMap> {
        let mut known = self.0.lock();
        let headers = known.headers.take()?;
        known.has_sent_version = headers.contains_key(VERSION_HEADER);
        Some(headers)
    }

    pub(super) fn readiness(&self) -> Readiness {
        let known = self.0.lock();
        if known.may_restart {
            Readiness::Provisional
        } else if known.headers.is_some() && !known.needs_version {
            Readiness::Complete
        } else {
            Readiness::Incomplete
        }
    }
}
