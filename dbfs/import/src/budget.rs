//! Limits the concurrent requests and the content in memory (P10).

use tokio::sync::{Semaphore, SemaphorePermit};

const MEMORY_BYTES: u32 = 128 << 20;

pub(super) struct Budgets {
    /// One unit for each version that is being copied, compared or removed.
    pub(super) slots: Budget,
    /// The bytes of small versions. A holder may wait for a newer version.
    pub(super) small: Budget,
    /// The bytes of parts and of large versions. A holder never waits for another version.
    pub(super) streams: Budget,
}

impl Budgets {
    pub(super) fn new(jobs: u16) -> Self {
        Self { slots: Budget::new(jobs.into()), small: Budget::new(MEMORY_BYTES), streams: Budget::new(MEMORY_BYTES) }
    }
}

pub(super) struct Budget {
    free: Semaphore,
    total: u32,
}

impl Budget {
    fn new(total: u32) -> Self {
        Self { free: Semaphore::new(total as usize), total }
    }

    /// Callers are served in order. A request for more than the budget waits for all of it.
    pub(super) async fn reserve(&self, units: u64) -> SemaphorePermit<'_> {
        self.free.acquire_many(units.min(self.total.into()) as u32).await.expect("the semaphore is never closed")
    }
}
