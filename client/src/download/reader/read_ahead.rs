//! Detects runs of sequential reads, and fetches the bytes after each run in the background.
//!
//! Invariant (P10): every piece holds permits of the client's read-ahead budget for as long as its bytes exist. Reading
//! ahead affects only speed: a read fetches whatever no piece supplies, and so reports only its own errors.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use common::task;
use common::time::{Clock, Instant};
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::task::AbortOnDropHandle;

use super::ranges::RangeReader;
use crate::buffer::FRAME_BYTES;
use crate::download::in_order::PIECE_BYTES;
use crate::download::range::Extent;
use crate::error::Error;

/// The number of runs that one reader tracks.
const RUNS_MAX: usize = 8;
/// A run is sequential once this many reads cover it without a gap.
const SEQUENTIAL_READS_MIN: u64 = 3;
/// A read continues a run if it is out of order by at most this many reads of its length.
const REORDERED_READS_MAX: u64 = 8;
/// A partly read piece is dropped once its run is this far past it.
const LAG_BYTES_MAX: u64 = 8 << 20;
const PIECE_BYTES_MIN: u64 = 256 << 10;
/// The window is this many times the bytes that the run has read.
const WINDOW_PER_READ_BYTE: u64 = 4;
/// The window holds at most what the run reads in about this time. On a slow link, a larger one would commit to its
/// nodes long before their load is known.
const WINDOW_TIME: Duration = Duration::from_secs(5);
/// The window of the slowest runs.
const SLOW_WINDOW_BYTES: u64 = 4 << 20;
/// The rate of a run is that of about this period.
const RATE_PERIOD: Duration = Duration::from_secs(20);
/// More pieces spread the window over more nodes.
const PIECES_PER_WINDOW: u64 = 8;
/// A file up to this size is fetched as a whole when its first byte is read.
const WHOLE_FILE_BYTES_MAX: u64 = 1 << 20;
/// A run without reads is dropped after one to two times this period.
const IDLE_PERIOD: Duration = Duration::from_secs(5);

/// Clones share the runs. Dropping the last clone cancels the fetches.
#[derive(Clone, Default)]
pub(super) struct ReadAhead(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The least recently used first.
    runs: Vec<Run>,
    /// Whether [`drop_idle_runs`] is running.
    is_watched: bool,
}

/// Reads that follow each other.
struct Run {
    /// From the lowest to the highest byte read.
    span: Extent,
    reads: u64,
    read_bytes: u64,
    rate: Rate,
    /// The offset up to which pieces were started; `None` until the run is sequential.
    fetched_to: Option<u64>,
    /// In ascending order.
    pieces: Vec<Piece>,
    used: Instant,
    /// Each read in progress holds a clone. On a slow link, one read can outlast [`IDLE_PERIOD`].
    in_use: Arc<()>,
}

/// The bytes that a run has read recently, and how long that took.
#[derive(Default)]
struct Rate {
    bytes: u64,
    time: Duration,
}

#[derive(Clone)]
struct Piece {
    extent: Extent,
    unread_bytes: u64,
    /// Resolves to `None` if the fetch failed.
    fetched: Shared<BoxFuture<'static, Option<Arc<Fetched>>>>,
}

struct Fetched {
    frames: Vec<Bytes>,
    _permit: OwnedSemaphorePermit,
}

impl ReadAhead {
    /// Returns the bytes of `extent`, which must lie within the file.
    pub(super) async fn read(&self, ranges: &Arc<RangeReader>, extent: Extent) -> Result<Vec<Bytes>, Error> {
        let version = ranges.version();
        let is_inline = version.content.is_some() && version.part.is_none();
        if is_inline || version.entry.is_lost() || extent.length() == 0 {
            return ranges.read(extent).await;
        }
        let (mut frames, mut left) = (Vec::new(), extent);
        let (pieces, _in_use) = self.record_read(ranges, extent);
        for Piece { extent: held, fetched, .. } in pieces {
            let Some((fetched, wanted)) = fetched.await.zip(left.within(held.start, held.end)) else { continue };
            if left.start < held.start {
                frames.extend(ranges.read(Extent { start: left.start, end: held.start }).await?);
            }
            frames.extend(wanted.slice(&fetched.frames));
            left.start = held.start + wanted.end;
        }
        if left.length() > 0 {
            frames.extend(ranges.read(left).await?);
        }
        Ok(frames)
    }

    /// Adds a read to its run, and starts the pieces that are due. Returns the pieces that overlap the read, and a
    /// value that keeps the run from counting as idle.
    fn record_read(&self, ranges: &Arc<RangeReader>, read: Extent) -> (Vec<Piece>, Arc<()>) {
        let (version, mut state) = (ranges.version(), self.0.lock());
        let (clock, size) = (&version.router.settings.seams.clock, version.entry.size().get());
        let now = clock.now();
        let mut run = state.take_run(read).unwrap_or_else(|| Run::at(read.start, now));
        run.rate.record(read.length(), now.since(run.used));
        run.used = now;
        if read.start == 0 && read.end < size && size <= WHOLE_FILE_BYTES_MAX && run.pieces.is_empty() {
            run.pieces.extend(Piece::start(ranges, Extent::whole(size)));
            run.fetched_to = Some(size);
        }
        let pieces = run.consume(read);
        if run.is_continued_by(read) {
            run.advance(read);
            run.start_pieces(ranges);
        }
        if !run.pieces.is_empty() && !std::mem::replace(&mut state.is_watched, true) {
            task::spawn(drop_idle_runs(Arc::downgrade(&self.0), clock.clone()));
        }
        let in_use = Arc::clone(&run.in_use);
        if !run.pieces.is_empty() || run.span.end < size {
            state.put_run(run);
        }
        (pieces, in_use)
    }
}

impl State {
    fn take_run(&mut self, read: Extent) -> Option<Run> {
        let overlaps = |piece: &Piece| read.within(piece.extent.start, piece.extent.end).is_some();
        let holder = self.runs.iter().position(|run| run.pieces.iter().any(overlaps));
        let at = holder.or_else(|| self.runs.iter().rposition(|run| run.is_continued_by(read)))?;
        Some(self.runs.remove(at))
    }

    fn put_run(&mut self, run: Run) {
        if self.runs.len() >= RUNS_MAX {
            let at = self.runs.iter().position(|run| run.pieces.is_empty());
            self.runs.remove(at.unwrap_or(0));
        }
        self.runs.push(run);
    }
}

impl Run {
    fn at(offset: u64, now: Instant) -> Self {
        let span = Extent { start: offset, end: offset };
        Self {
            span,
            reads: 0,
            read_bytes: 0,
            rate: Rate::default(),
            fetched_to: None,
            pieces: Vec::new(),
            used: now,
            in_use: Arc::default(),
        }
    }

    fn is_continued_by(&self, read: Extent) -> bool {
        read.start.abs_diff(self.span.end) <= read.length().saturating_mul(REORDERED_READS_MAX)
    }

    fn advance(&mut self, read: Extent) {
        // Forget a gap that no read has filled, so that the run can still become sequential.
        if self.fetched_to.is_none() && self.reads >= 2 * REORDERED_READS_MAX {
            *self = Self::at(read.start, self.used);
        }
        self.span = Extent { start: self.span.start.min(read.start), end: self.span.end.max(read.end) };
        self.reads += 1;
        self.read_bytes += read.length();
        if self.reads >= SEQUENTIAL_READS_MIN && self.read_bytes == self.span.length() {
            self.fetched_to.get_or_insert(self.span.end);
        }
    }

    /// Returns the pieces that overlap `read`, and drops those that no later read should need.
    fn consume(&mut self, read: Extent) -> Vec<Piece> {
        let mut found = Vec::new();
        self.pieces.retain_mut(|piece| {
            if let Some(overlap) = read.within(piece.extent.start, piece.extent.end) {
                piece.unread_bytes = piece.unread_bytes.saturating_sub(overlap.length());
                found.push(piece.clone());
            }
            piece.unread_bytes > 0 && piece.extent.end + LAG_BYTES_MAX > self.span.end
        });
        found
    }

    /// The window doubles whenever the bytes read have doubled, as far as the rate requires.
    fn window(&self) -> u64 {
        let by_rate = self.rate.bytes_in(WINDOW_TIME).max(SLOW_WINDOW_BYTES);
        (WINDOW_PER_READ_BYTE * self.read_bytes).min(by_rate).max(2 * PIECE_BYTES_MIN).next_power_of_two()
    }

    /// Fills the window.
    fn start_pieces(&mut self, ranges: &Arc<RangeReader>) {
        let (version, Some(fetched_to)) = (ranges.version(), self.fetched_to) else { return };
        let window = self.window().min(version.router.settings.limits.download_window_bytes_max.get());
        let rest = Extent { start: fetched_to.max(self.span.end), end: version.entry.size().get() };
        for extent in rest.pieces((window / PIECES_PER_WINDOW).clamp(PIECE_BYTES_MIN, PIECE_BYTES)) {
            let is_due = extent.end <= self.span.end + window;
            let Some(piece) = is_due.then(|| Piece::start(ranges, extent)).flatten() else { return };
            self.pieces.push(piece);
            self.fetched_to = Some(extent.end);
        }
    }
}

impl Rate {
    /// Records a read of `bytes` that began `pause` after the previous one.
    fn record(&mut self, bytes: u64, pause: Duration) {
        self.bytes += bytes;
        self.time += pause;
        if self.time > RATE_PERIOD {
            self.bytes /= 2;
            self.time /= 2;
        }
    }

    fn bytes_in(&self, period: Duration) -> u64 {
        (self.bytes as f64 * period.as_secs_f64() / self.time.as_secs_f64().max(f64::EPSILON)) as u64
    }
}

impl Piece {
    /// Starts to fetch `extent`. Returns `None` if the budget has no room.
    fn start(ranges: &Arc<RangeReader>, extent: Extent) -> Option<Self> {
        let buffers = u32::try_from(extent.length().div_ceil(FRAME_BYTES as u64)).ok()?;
        let permit = Arc::clone(&ranges.version().router.read_ahead_buffers).try_acquire_many_owned(buffers).ok()?;
        let ranges = Arc::clone(ranges);
        let task = task::spawn(async move {
            let frames = ranges.read(extent).await.inspect_err(|error| tracing::debug!(%error, "cannot read ahead"));
            Some(Arc::new(Fetched { frames: frames.ok()?, _permit: permit }))
        });
        let fetched = AbortOnDropHandle::new(task).map(|joined| joined.ok().flatten()).boxed().shared();
        Some(Self { extent, unread_bytes: extent.length(), fetched })
    }
}

/// Returns the pieces of an idle reader to the budget. Ends when no run is left.
async fn drop_idle_runs(state: Weak<Mutex<State>>, clock: Clock) {
    loop {
        clock.sleep(IDLE_PERIOD).await;
        let Some(state) = state.upgrade() else { return };
        let (mut state, now) = (state.lock(), clock.now());
        state.runs.retain(|run| now.since(run.used) < IDLE_PERIOD || Arc::strong_count(&run.in_use) > 1);
        state.is_watched = !state.runs.is_empty();
        if !state.is_watched {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Continues `run` with `count` reads of 1 MiB, and returns its window in MiB.
    fn window_after(run: &mut Run, count: u64, pause: Duration) -> u64 {
        for _ in 0..count {
            run.rate.record(MIB, pause);
            run.advance(Extent { start: run.span.end, end: run.span.end + MIB });
        }
        run.window() / MIB
    }

    #[test]
    fn window_follows_the_recent_rate() {
        let mut run = Run::at(0, Instant::default());
        assert_eq!(window_after(&mut run, 4, Duration::ZERO), 16);
        assert_eq!(window_after(&mut run, 3600, Duration::from_secs(1)), 8);
        assert!(window_after(&mut run, 100, Duration::from_millis(5)) >= 32);
    }
}
