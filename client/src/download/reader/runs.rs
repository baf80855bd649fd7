//! Groups the reads of a file into runs, and chooses the pieces to fetch ahead of each. It does no I/O.
//!
//! The kernel splits and reorders a program's reads, so three adjacent reads may be one record rather than the start of
//! a scan. A run's window therefore grows with the bytes that it has read without gaps, forward or backward. Runs
//! are measured in whole blocks, because nodes send nothing smaller.
//!
//! Invariant: a run's window is at most half of the bytes that it has read. The exception is a *scan*: a run from the
//! start of the file, or of a reader that has no short runs. Those usually continue, and a slow ramp would cost a round
//! trip at each step.

use std::sync::Arc;
use std::time::Duration;

use common::time::Instant;
use common::units::BLOCK_BYTES;

use crate::download::in_order::PIECE_BYTES;
use crate::download::range::Extent;

const BLOCK: u64 = BLOCK_BYTES as u64;
/// The number of runs that one reader tracks.
const RUNS_MAX: usize = 32;
/// A run of fewer reads has no window, however large they are.
const SEQUENTIAL_READS_MIN: u64 = 3;
/// A read continues a run if it is out of order by at most this many reads of its length.
const REORDERED_READS_MAX: u64 = 8;
/// A byte that a run has skipped cancels this many that it has read.
const GAP_PENALTY: u64 = 3;
/// A partly read piece is dropped once its run is this far past it.
const LAG_BYTES_MAX: u64 = 8 << 20;
/// Neighboring runs overlap by up to this much, because the kernel reads around the first page of each.
const OVERLAP_BYTES_MAX: u64 = 256 << 10;
/// The smallest window, and the size of its pieces.
const WINDOW_BYTES_MIN: u64 = 256 << 10;
/// The window of a scan is this many times the bytes that it has read. That of another run is this part of them.
const WINDOW_FACTOR: u64 = 4;
/// Any run is a scan if it begins below this offset. The kernel may have cached the bytes before.
const SCAN_ORIGIN_MAX: u64 = 1 << 20;
/// A run that has a window and has read less than this is short: most of a scan's window would be wasted on it.
const LONG_RUN_BYTES_MIN: u64 = 32 << 20;
/// The window holds at most the bytes that the run reads in about this time. On a slow link, a larger one would commit
/// to its nodes long before their load is known.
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
pub(super) const IDLE_PERIOD: Duration = Duration::from_secs(5);

/// The runs of one reader, the least recently used first. `F` is the fetch of a piece.
pub(super) struct Runs<F>(Vec<Run<F>>);

#[derive(Clone, Copy)]
pub(super) struct Bounds {
    pub(super) file_bytes: u64,
    pub(super) window_bytes_max: u64,
}

#[derive(Clone)]
pub(super) struct Piece<F> {
    pub(super) extent: Extent,
    pub(super) fetch: F,
    unread_bytes: u64,
}

/// The pieces that overlap a read, in ascending order.
pub(super) struct OverlappingPieces<F> {
    pub(super) pieces: Vec<Piece<F>>,
    /// Keeps the run from counting as idle. On a slow link, one read can outlast [`IDLE_PERIOD`].
    pub(super) in_use: Arc<()>,
}

/// Reads that follow each other.
struct Run<F> {
    track: Track,
    /// Whether the reader had no short run when this one began.
    is_trusted: bool,
    rate: Rate,
    /// In ascending order.
    pieces: Vec<Piece<F>>,
    used: Instant,
    in_use: Arc<()>,
}

/// The blocks that a run has read.
struct Track {
    /// The start of the first read.
    origin: u64,
    /// From the lowest to the highest block.
    span: Extent,
    last_read: Extent,
    reads: u64,
    /// At most the length of `span`.
    read_bytes: u64,
}

/// The bytes that a run has read recently, and how long that took.
#[derive(Default)]
struct Rate {
    bytes: u64,
    time: Duration,
}

impl<F> Default for Runs<F> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<F: Clone> Runs<F> {
    /// Adds a read to its run, and calls `start` for each piece that is due, until that returns `None`.
    pub(super) fn record(
        &mut self,
        read: Extent,
        bounds: Bounds,
        now: Instant,
        start: impl Fn(Extent) -> Option<F>,
    ) -> OverlappingPieces<F> {
        let size = bounds.file_bytes;
        let start = |extent: Extent| Some(Piece { extent, fetch: start(extent)?, unread_bytes: extent.length() });
        let blocks = Extent { start: read.start / BLOCK * BLOCK, end: read.end.next_multiple_of(BLOCK).min(size) };
        let mut run = self
            .take_run(read, blocks, size)
            .unwrap_or_else(|| Run::at(blocks.start, !self.0.iter().any(Run::is_short), now));
        run.rate.record(read.length(), now.since(run.used));
        run.used = now;
        if read.start == 0 && read.end < size && size <= WHOLE_FILE_BYTES_MAX && run.pieces.is_empty() {
            run.pieces.extend(start(Extent::whole(size)));
        }
        if run.track.is_near(blocks) || run.track.distance(blocks) <= LAG_BYTES_MAX {
            run.track.advance(blocks);
            let window = run.window().min(bounds.window_bytes_max);
            let unread = self.unread_around(run.track.span, size);
            while let Some(piece) = run.next_piece(read, window, unread).and_then(start) {
                let position = if run.track.is_backward() { 0 } else { run.pieces.len() };
                run.pieces.insert(position, piece);
            }
        }
        let overlapping = OverlappingPieces { pieces: run.consume(read), in_use: Arc::clone(&run.in_use) };
        self.put_run(run);
        overlapping
    }

    pub(super) fn has_pieces(&self) -> bool {
        self.0.iter().any(|run| !run.pieces.is_empty())
    }

    pub(super) fn drop_idle(&mut self, now: Instant) {
        self.0.retain(|run| now.since(run.used) < IDLE_PERIOD || Arc::strong_count(&run.in_use) > 1);
    }

    /// The run that has a piece of `read`, or else the nearest one that has not reached the end of the file.
    fn take_run(&mut self, read: Extent, blocks: Extent, size: u64) -> Option<Run<F>> {
        let overlaps = |piece: &Piece<F>| read.within(piece.extent.start, piece.extent.end).is_some();
        let holder = self.0.iter().position(|run| run.pieces.iter().any(overlaps));
        let nearest = || {
            let tracks = self.0.iter().map(|run| &run.track).enumerate();
            let near = tracks.filter(|(_, track)| track.head() < size && track.is_near(blocks));
            near.min_by_key(|(_, track)| track.distance(blocks)).map(|(at, _)| at)
        };
        let at = holder.or_else(nearest)?;
        Some(self.0.remove(at))
    }

    fn put_run(&mut self, run: Run<F>) {
        if self.0.len() >= RUNS_MAX {
            let at = self.0.iter().position(|run| run.window() == 0);
            self.0.remove(at.unwrap_or(0));
        }
        self.0.push(run);
    }

    /// Extends `span` to the neighboring runs. Threads that divide a file among them each stop where another began.
    fn unread_around(&self, span: Extent, size: u64) -> Extent {
        let spans = || self.0.iter().filter(|run| run.window() > 0).map(|run| run.track.span);
        let ends_below = spans().map(|other| other.end).filter(|end| *end <= span.start + OVERLAP_BYTES_MAX);
        let starts_above = spans().map(|other| other.start).filter(|start| start + OVERLAP_BYTES_MAX >= span.end);
        Extent { start: ends_below.fold(0, u64::max), end: starts_above.fold(size, u64::min) }
    }
}

impl<F: Clone> Run<F> {
    fn at(origin: u64, is_trusted: bool, now: Instant) -> Self {
        Self {
            track: Track::at(origin),
            is_trusted,
            rate: Rate::default(),
            pieces: Vec::new(),
            used: now,
            in_use: Arc::default(),
        }
    }

    fn is_short(&self) -> bool {
        self.window() > 0 && self.track.dense_bytes() < LONG_RUN_BYTES_MIN
    }

    /// The window doubles whenever the bytes read have doubled, as far as the rate requires.
    fn window(&self) -> u64 {
        let dense_bytes = self.track.dense_bytes();
        let may_be_one_record = self.track.origin > 0 && dense_bytes < WINDOW_BYTES_MIN;
        if self.track.reads < SEQUENTIAL_READS_MIN || may_be_one_record {
            return 0;
        }
        let is_scan = self.is_trusted || self.track.origin < SCAN_ORIGIN_MAX;
        let ramp_bytes = if is_scan { dense_bytes * WINDOW_FACTOR } else { dense_bytes / WINDOW_FACTOR };
        let window = ramp_bytes.min(self.rate.bytes_in(WINDOW_TIME).max(SLOW_WINDOW_BYTES)).next_power_of_two();
        if window < WINDOW_BYTES_MIN { 0 } else { window }
    }

    /// The next piece within `window` and `unread`. Even without a window, it has the block in which `read` stops,
    /// which the next read would otherwise fetch again.
    fn next_piece(&self, read: Extent, window: u64, unread: Extent) -> Option<Extent> {
        let span = self.track.span;
        if self.track.reads < 2 || self.track.dense_bytes() == 0 {
            return None;
        }
        let length = (window / PIECES_PER_WINDOW).clamp(WINDOW_BYTES_MIN, PIECE_BYTES).min(window.max(BLOCK));
        if self.track.is_backward() {
            let is_leading = self.track.last_read.start == span.start;
            let edge = if is_leading { read.start.next_multiple_of(BLOCK).min(read.end) } else { span.start };
            let end = self.pieces.first().map_or(edge, |piece| piece.extent.start.min(edge));
            let start = (end.saturating_sub(1) / length * length).max(unread.start);
            (start < end && start + window >= span.start).then_some(Extent { start, end })
        } else {
            let is_leading = self.track.last_read.end == span.end && read.end < span.end;
            let edge = if is_leading { (read.end / BLOCK * BLOCK).max(read.start) } else { span.end };
            let start = self.pieces.last().map_or(edge, |piece| piece.extent.end.max(edge));
            Extent { start, end: unread.end }.pieces(length).next().filter(|piece| piece.end <= span.end + window)
        }
    }

    /// Returns the pieces that overlap `read`, and drops those that no later read should need.
    fn consume(&mut self, read: Extent) -> Vec<Piece<F>> {
        let mut found = Vec::new();
        let track = &self.track;
        self.pieces.retain_mut(|piece| {
            if let Some(overlap) = read.within(piece.extent.start, piece.extent.end) {
                piece.unread_bytes = piece.unread_bytes.saturating_sub(overlap.length());
                found.push(piece.clone());
            }
            piece.unread_bytes > 0 && track.lag(piece.extent) < LAG_BYTES_MAX
        });
        found
    }
}

impl Track {
    const fn at(origin: u64) -> Self {
        let empty = Extent { start: origin, end: origin };
        Self { origin, span: empty, last_read: empty, reads: 0, read_bytes: 0 }
    }

    const fn is_backward(&self) -> bool {
        self.origin - self.span.start > self.span.end - self.origin
    }

    /// The end of the span at which it grows.
    const fn head(&self) -> u64 {
        if self.is_backward() { self.span.start } else { self.span.end }
    }

    /// How far `blocks` are from continuing the track.
    const fn distance(&self, blocks: Extent) -> u64 {
        self.head().abs_diff(if self.is_backward() { blocks.end } else { blocks.start })
    }

    const fn is_near(&self, blocks: Extent) -> bool {
        self.distance(blocks) <= blocks.length().saturating_mul(REORDERED_READS_MAX)
    }

    /// How far the head has passed `extent`.
    const fn lag(&self, extent: Extent) -> u64 {
        if self.is_backward() {
            extent.start.saturating_sub(self.span.start)
        } else {
            self.span.end.saturating_sub(extent.end)
        }
    }

    /// The bytes read, less the penalty for the gaps between them.
    const fn dense_bytes(&self) -> u64 {
        self.read_bytes.saturating_sub(GAP_PENALTY * (self.span.length() - self.read_bytes))
    }

    fn advance(&mut self, blocks: Extent) {
        // Forget gaps that no read has filled, so that the run can still become sequential.
        if self.reads >= 2 * REORDERED_READS_MAX && self.dense_bytes() == 0 {
            *self = Self::at(blocks.start);
        }
        let repeated_bytes = blocks.within(self.last_read.start, self.last_read.end).map_or(0, Extent::length);
        self.span = Extent { start: self.span.start.min(blocks.start), end: self.span.end.max(blocks.end) };
        self.last_read = blocks;
        self.reads += 1;
        self.read_bytes = self.span.length().min(self.read_bytes + blocks.length() - repeated_bytes);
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

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const KIB: u64 = 1 << 10;
    const MIB: u64 = 1 << 20;
    const BOUNDS: Bounds = Bounds { file_bytes: 256 * MIB, window_bytes_max: 32 * MIB };

    struct Row {
        name: &'static str,
        reads: Vec<Extent>,
        fetched_mib_max: u64,
        /// The reads that need bytes which no earlier read has asked for.
        misses_max: usize,
    }

    fn count_blocks(extent: Extent) -> u64 {
        extent.end.div_ceil(BLOCK) - extent.start / BLOCK
    }

    fn check(row: &Row) {
        let mut runs = Runs::default();
        let blocks = Cell::new(0);
        let mut misses = 0;
        for (index, &read) in row.reads.iter().enumerate() {
            let start = |extent| {
                blocks.set(blocks.get() + count_blocks(extent));
                Some(index)
            };
            let pieces = runs.record(read, BOUNDS, Instant::default(), start).pieces;
            assert!(pieces.is_sorted_by(|one, next| one.extent.end <= next.extent.start), "{}", row.name);
            let starts = [read.start].into_iter().chain(pieces.iter().map(|piece| piece.extent.end));
            let ends = pieces.iter().map(|piece| piece.extent.start).chain([read.end]);
            let gaps = starts.zip(ends).map(|(start, end)| Extent { start, end }).filter(|gap| gap.length() > 0);
            let missed_blocks: u64 = gaps.map(count_blocks).sum();
            blocks.set(blocks.get() + missed_blocks);
            misses += usize::from(missed_blocks > 0 || pieces.iter().any(|piece| piece.fetch == index));
        }
        let fetched_mib = (blocks.get() * BLOCK).div_ceil(MIB);
        assert!(fetched_mib <= row.fetched_mib_max, "{}: {fetched_mib} MiB", row.name);
        assert!(misses <= row.misses_max, "{}: {misses} misses", row.name);
    }

    /// `count` reads of `length` bytes, one every `stride` bytes.
    fn strided(first: u64, count: u64, length: u64, stride: u64) -> Vec<Extent> {
        (0..count).map(|step| Extent::clamped(first + step * stride, length, BOUNDS.file_bytes)).collect()
    }

    /// Adjacent reads of one block each.
    fn mapped(first: u64, bytes: u64) -> Vec<Extent> {
        strided(first, bytes / BLOCK, BLOCK, BLOCK)
    }

    /// `count` records of `bytes` at scattered offsets, which are not aligned to blocks.
    fn records(count: u64, bytes: u64) -> Vec<Extent> {
        (1..=count).flat_map(|step| mapped(step * 97 % 251 * MIB + 20 * KIB, bytes)).collect()
    }

    #[test]
    fn sequential_reads_rarely_wait_for_their_own_fetch() {
        let forward = mapped(0, 256 * MIB);
        let swapped = (0..forward.len()).map(|index| forward[index ^ 1]).collect();
        let shifted = mapped(64 * MIB + 20 * KIB, 64 * MIB);
        let reversed = shifted.iter().rev().copied().collect();
        let threads = (0..forward.len()).map(|index| forward[index % 16 * 256 + index / 16]).collect();
        let neighbors = (0..2048).map(|index| mapped(index % 2 * 128 * MIB + index / 2 * 2 * BLOCK, 2 * BLOCK));
        let neighbors = neighbors.flatten().chain(mapped(128 * MIB, BLOCK)).collect();
        let after_stride = [strided(0, 64, 4 * KIB, 256 * KIB), mapped(16 * MIB, 240 * MIB)].concat();
        let twice = [forward.as_slice(), &forward].concat();
        let footer = strided(256 * MIB - BLOCK, 1, BLOCK, 0);
        let after_footer = [footer.as_slice(), &mapped(0, 64 * MIB)].concat();
        let second_run = [footer.as_slice(), &shifted].concat();
        let after_long_run = [mapped(0, 64 * MIB), mapped(128 * MIB, 64 * MIB)].concat();
        let small = strided(0, 4096, 16 * KIB, 16 * KIB);
        [
            Row { name: "forward", reads: forward, fetched_mib_max: 256, misses_max: 4 },
            Row { name: "reordered", reads: swapped, fetched_mib_max: 256, misses_max: 4 },
            Row { name: "from the middle", reads: shifted, fetched_mib_max: 97, misses_max: 4 },
            Row { name: "after a footer", reads: after_footer, fetched_mib_max: 97, misses_max: 4 },
            Row { name: "second run", reads: second_run, fetched_mib_max: 97, misses_max: 5 },
            Row { name: "after a long run", reads: after_long_run, fetched_mib_max: 193, misses_max: 8 },
            Row { name: "small reads", reads: small, fetched_mib_max: 97, misses_max: 2 },
            Row { name: "backward", reads: reversed, fetched_mib_max: 98, misses_max: 4 },
            Row { name: "16 threads", reads: threads, fetched_mib_max: 256, misses_max: 80 },
            Row { name: "overlapping neighbors", reads: neighbors, fetched_mib_max: 257, misses_max: 16 },
            Row { name: "after a stride", reads: after_stride, fetched_mib_max: 244, misses_max: 96 },
            Row { name: "twice", reads: twice, fetched_mib_max: 512, misses_max: 8 },
            Row { name: "every block", reads: strided(0, 8192, KIB, 32 * KIB), fetched_mib_max: 257, misses_max: 8 },
        ]
        .iter()
        .for_each(check);
    }

    #[test]
    fn scattered_reads_fetch_little_more_than_their_blocks() {
        let footer = strided(256 * MIB - BLOCK, 1, BLOCK, 0);
        let columns = footer.into_iter().chain((0..16).flat_map(|group| mapped(group * 16 * MIB, MIB))).collect();
        let fields = (0..256).flat_map(|record| strided(record * 256 * KIB, 4, 4 * KIB, 4 * KIB)).collect();
        let falling = strided(0, 256, 128 * KIB, 512 * KIB).into_iter().rev().collect();
        [
            Row { name: "page faults", reads: records(200, BLOCK), fetched_mib_max: 25, misses_max: 200 },
            Row { name: "split records", reads: records(100, 256 * KIB), fetched_mib_max: 44, misses_max: 400 },
            Row { name: "large reads", reads: strided(0, 32, 2 * MIB, 8 * MIB), fetched_mib_max: 64, misses_max: 32 },
            Row { name: "columns after a footer", reads: columns, fetched_mib_max: 24, misses_max: 145 },
            Row { name: "strided", reads: strided(0, 1024, KIB, 2 * BLOCK), fetched_mib_max: 64, misses_max: 1024 },
            Row { name: "strided records", reads: fields, fetched_mib_max: 57, misses_max: 896 },
            Row { name: "strided backward", reads: falling, fetched_mib_max: 32, misses_max: 256 },
        ]
        .iter()
        .for_each(check);
    }

    /// Continues `run` with `count` reads of 1 MiB, and returns its window in MiB.
    fn window_after(run: &mut Run<()>, count: u64, pause: Duration) -> u64 {
        for _ in 0..count {
            run.rate.record(MIB, pause);
            run.track.advance(Extent { start: run.track.span.end, end: run.track.span.end + MIB });
        }
        run.window() / MIB
    }

    #[test]
    fn window_follows_the_recent_rate() {
        let mut run = Run::at(0, true, Instant::default());
        assert_eq!(window_after(&mut run, 4, Duration::ZERO), 16);
        assert_eq!(window_after(&mut run, 3600, Duration::from_secs(1)), 8);
        assert!(window_after(&mut run, 100, Duration::from_millis(5)) >= 32);
    }
}
