//! Computes the recent write throughput from the difference between two statuses.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use client::names::Report;
use common::time::Instant;

use crate::output::human;

/// The period over which the rate is averaged.
const WINDOW: Duration = Duration::from_secs(10);

/// The growth of the stored data over a period. Deletions reduce it, so it is a lower bound on the write throughput.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Throughput {
    bytes: u64,
    files: u64,
    span: Duration,
}

impl fmt::Display for Throughput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let files = self.files as f64 / self.span.as_secs_f64();
        write!(f, "{} and {files:.0} files/s stored", human::rate(self.bytes, self.span))
    }
}

/// Samples of the stored bytes and the file count within the last [`WINDOW`].
#[derive(Debug, Default)]
pub(super) struct History(VecDeque<(Instant, u64, u64)>);

impl History {
    /// Records a status. Returns the throughput since the oldest retained status, or `None` on the first call.
    pub(super) fn add(&mut self, now: Instant, installation: &Report) -> Option<Throughput> {
        let (bytes, files) = (installation.size.get(), installation.files);
        self.0.push_back((now, bytes, files));
        while self.0.get(1).is_some_and(|(then, ..)| now.since(*then) >= WINDOW) {
            self.0.pop_front();
        }
        let (then, bytes_then, files_then) = *self.0.front()?;
        let span = now.since(then);
        (!span.is_zero()).then(|| Throughput {
            bytes: bytes.saturating_sub(bytes_then),
            files: files.saturating_sub(files_then),
            span,
        })
    }
}
