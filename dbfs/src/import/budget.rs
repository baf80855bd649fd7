//! Limits the content in memory (P10).

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const BUDGET_BYTES: u32 = 128 << 20;

pub(super) struct Budget(Arc<Semaphore>);

impl Default for Budget {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(BUDGET_BYTES as usize)))
    }
}

impl Budget {
    /// Callers are served in order. A request for more than the budget waits for all of it.
    pub(super) async fn reserve(&self, bytes: u64) -> OwnedSemaphorePermit {
        let permits = bytes.min(BUDGET_BYTES.into()) as u32;
        Arc::clone(&self.0).acquire_many_owned(permits).await.expect("the semaphore is never closed")
    }
}
