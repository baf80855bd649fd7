//! The progress of a long sequential write.

use std::ops::Range;
use std::sync::Arc;

use client::upload::Draft;
use tokio::sync::Semaphore;

use crate::error::Error;

/// How many chunks of one file are sent in parallel.
pub(crate) const CHUNKS_IN_FLIGHT_MAX: u32 = 4;

/// Sends the chunks of a long sequential write before the file is closed.
pub(crate) struct Stream {
    /// The latest consecutive writes.
    pub(crate) run: Range<u64>,
    /// The end of the chunks in `run` that have been started.
    pub(crate) sent: u64,
    pub(crate) draft: Option<Draft>,
    /// Why a chunk was refused. The next write reports it.
    pub(crate) error: Option<Error>,
    pub(crate) slots: Arc<Semaphore>,
}

impl Default for Stream {
    fn default() -> Self {
        let slots = Arc::new(Semaphore::new(CHUNKS_IN_FLIGHT_MAX as usize));
        Self { run: 0..0, sent: 0, draft: None, error: None, slots }
    }
}

impl Stream {
    pub(crate) const fn record_write(&mut self, range: Range<u64>) {
        if range.start != self.run.end {
            self.run.start = range.start;
            self.sent = range.start;
        }
        self.run.end = range.end;
    }

    pub(crate) fn restart(&mut self) {
        *self = Self { slots: Arc::clone(&self.slots), run: 0..0, sent: 0, draft: None, error: None };
    }
}
