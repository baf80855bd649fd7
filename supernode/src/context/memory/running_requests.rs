//! The idempotency keys of the running requests whose attempts the log does not put in order. Each of them holds a
//! permit, which bounds the set.

use std::collections::BTreeSet;

use common::error::Kind;
use common::ids::{IdempotencyKey, UserId};
use parking_lot::Mutex;
use proto::error::ErrorCode;

use crate::core::refusal::Refusal;

#[derive(Debug, Default)]
pub(crate) struct RunningRequests(Mutex<BTreeSet<(UserId, IdempotencyKey)>>);

/// Releases its key when dropped.
pub(crate) struct RunningRequest<'a> {
    all: &'a RunningRequests,
    user: UserId,
    key: IdempotencyKey,
}

impl RunningRequests {
    /// Errors: `Busy`: an attempt with this key is running.
    pub(crate) fn begin(&self, user: UserId, key: IdempotencyKey) -> Result<RunningRequest<'_>, Refusal> {
        if !self.0.lock().insert((user, key)) {
            return Err(Refusal::new(
                Kind::Busy,
                ErrorCode::Busy,
                "an earlier attempt of the request is still running",
            ));
        }
        Ok(RunningRequest { all: self, user, key })
    }
}

impl Drop for RunningRequest<'_> {
    fn drop(&mut self) {
        self.all.0.lock().remove(&(self.user, self.key));
    }
}
