//! Decides which of the kernel's speculative reads of a file the mount declines.
//!
//! The kernel reads up to 1 MiB around a page fault. If that request fails, it reports nothing, and reads only the
//! page that the program needs. Declining therefore makes a random fault as cheap as a small `pread`.
//!
//! FUSE does not say why the kernel reads, so the mount guesses. The pages of a declined request stay in the kernel's
//! cache without content, and are then read one by one. Those reads reveal a wrong guess: the kernel must then drop the
//! empty pages, and the mount serves twice as many bytes as last time before it guesses again.
//!
//! Invariant: a request that a program would see fail is never declined. Through the cache, such a request covers one
//! folio, and a folio is aligned to its size. The caller keeps out the reads that bypass the cache.

use std::collections::BTreeSet;
use std::ops::Range;

const BLOCK: u64 = common::units::BLOCK_BYTES as u64;
/// The scattered reads that are served before the first is declined. Few programs that seek get that far.
pub(crate) const ALLOWANCE_BYTES_MIN: u64 = 2 << 20;
const ALLOWANCE_BYTES_MAX: u64 = 256 << 20;
/// A program that reads this much of a declined range needed the kernel to read ahead.
const NEEDED_BYTES_MIN: u64 = 128 << 10;
/// A thread that has read this much of a declined range probably needs the rest too.
const WAITING_BYTES_MIN: u64 = 16 << 10;
/// A fault is retried at once. A thread that has more declined requests than this is prefetching on purpose.
const UNRETRIED_MAX: u32 = 16;
/// A run may skip this much, because the kernel leaves out the pages that it has.
const SKIPPED_BYTES_MAX: u64 = 256 << 10;
/// A file is served once its single pages have cost this part of its size.
const DENSE_FILE_DIVISOR: u64 = 4;
const RUNS_MAX: usize = 128;
const DECLINED_RANGES_MAX: usize = 256;

/// The guesses about one file. They outlast its handles, because some programs map a file again for every batch.
pub(crate) struct ReadAround {
    /// The bytes of scattered reads that are still served.
    allowance_bytes: u64,
    /// The allowance after the last wrong guess. Each right guess lowers it.
    penalty_bytes: u64,
    /// The cost of the reads in declined ranges, in bytes fetched.
    retried_bytes: u64,
    /// Doubles whenever the whole file is served. If the faults continue, the file does not fit in the cache.
    dense_factor: u64,
    /// Where the runs of large reads have ended, the least recently used first.
    run_ends: Vec<u64>,
    /// The least recently used first.
    declined: Vec<DeclinedRange>,
    /// The thread of the last large read, and its requests that were declined since any was retried.
    thread: u32,
    unretried: u32,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub(crate) is_declined: bool,
    /// The pages that the kernel must drop. No range is empty.
    pub(crate) dropped: Vec<Range<u64>>,
}

struct DeclinedRange {
    range: Range<u64>,
    thread: u32,
    /// The latest adjacent reads. Their pages are in use, and are not dropped.
    last_read: Range<u64>,
    read_bytes: u64,
}

impl Default for ReadAround {
    fn default() -> Self {
        Self {
            allowance_bytes: ALLOWANCE_BYTES_MIN,
            penalty_bytes: ALLOWANCE_BYTES_MIN,
            retried_bytes: 0,
            dense_factor: 1,
            run_ends: Vec::new(),
            declined: Vec::new(),
            thread: 0,
            unretried: 0,
        }
    }
}

impl ReadAround {
    /// Judges a request that fills the kernel's cache.
    pub(crate) fn judge(&mut self, read: Range<u64>, thread: u32, file_bytes: u64) -> Verdict {
        let overlaps = |declined: &DeclinedRange| declined.range.start < read.end && read.start < declined.range.end;
        if let Some(at) = self.declined.iter().position(overlaps) {
            return Verdict { is_declined: false, dropped: self.record_retry(at, read, file_bytes) };
        }
        let length = read.end - read.start;
        if length <= BLOCK {
            return Verdict::default();
        }
        if std::mem::replace(&mut self.thread, thread) != thread {
            self.unretried = 0;
        }
        let mut dropped = Vec::new();
        let run = self.run_ends.iter().rposition(|&end| (end..=end + SKIPPED_BYTES_MAX).contains(&read.start));
        let may_be_one_folio = read.start.is_multiple_of(length.next_power_of_two());
        if run.is_none() && !may_be_one_folio {
            if self.unretried >= UNRETRIED_MAX {
                dropped = self.back_off();
            }
            if self.allowance_bytes == 0 {
                return self.decline(read);
            }
            self.allowance_bytes = self.allowance_bytes.saturating_sub(length);
        }
        if let Some(at) = run.or((self.run_ends.len() >= RUNS_MAX).then_some(0)) {
            self.run_ends.remove(at);
        }
        self.run_ends.push(read.end);
        Verdict { is_declined: false, dropped }
    }

    /// The file's last handle is gone. Returns the pages that the kernel must drop.
    pub(crate) fn close(&mut self) -> Vec<Range<u64>> {
        self.run_ends = Vec::new();
        self.take_empty_pages()
    }

    fn decline(&mut self, read: Range<u64>) -> Verdict {
        let oldest = (self.declined.len() >= DECLINED_RANGES_MAX).then(|| self.declined.remove(0));
        self.declined.push(DeclinedRange {
            last_read: read.start..read.start,
            range: read,
            thread: self.thread,
            read_bytes: 0,
        });
        self.unretried += 1;
        Verdict { is_declined: true, dropped: oldest.into_iter().flat_map(DeclinedRange::empty_pages).collect() }
    }

    /// Records a read in the declined range `at`, and returns the pages to drop.
    fn record_retry(&mut self, at: usize, read: Range<u64>, file_bytes: u64) -> Vec<Range<u64>> {
        let mut declined = self.declined.remove(at);
        let length = read.end - read.start;
        let is_first = declined.read_bytes == 0;
        if !is_first && read.start == declined.last_read.end {
            declined.last_read.end = read.end;
            self.retried_bytes += length;
        } else {
            declined.last_read = read.clone();
            self.retried_bytes += length.max(BLOCK);
        }
        declined.read_bytes += length;
        // A faulting page lies in the middle of its request. A `read` call needs the first page.
        let is_read_call = is_first && read.start <= declined.range.start;
        let is_needed = declined.read_bytes >= NEEDED_BYTES_MIN.min((declined.range.end - declined.range.start) / 2);
        self.declined.push(declined);
        self.unretried = 0;
        if is_read_call || is_needed {
            return self.back_off();
        }
        // Single pages have cost a large part of the file, so the program probably uses all of it.
        if self.retried_bytes / self.dense_factor >= file_bytes / DENSE_FILE_DIVISOR {
            self.dense_factor = self.dense_factor.saturating_mul(2);
            self.retried_bytes = 0;
            self.allowance_bytes = file_bytes;
            return self.take_empty_pages();
        }
        if is_first {
            self.penalty_bytes = (self.penalty_bytes - BLOCK).max(ALLOWANCE_BYTES_MIN);
        }
        Vec::new()
    }

    /// Each thread that is reading a declined range page by page gets an allowance, so that all can start a run.
    fn back_off(&mut self) -> Vec<Range<u64>> {
        let in_use = self.declined.iter().filter(|declined| declined.read_bytes >= WAITING_BYTES_MIN);
        let threads: BTreeSet<u32> = in_use.map(|declined| declined.thread).collect();
        self.penalty_bytes = (2 * self.penalty_bytes).min(ALLOWANCE_BYTES_MAX);
        self.allowance_bytes = (self.penalty_bytes * threads.len().max(1) as u64).min(ALLOWANCE_BYTES_MAX);
        self.take_empty_pages()
    }

    /// The most recently used come first, because a program is about to read them.
    fn take_empty_pages(&mut self) -> Vec<Range<u64>> {
        self.unretried = 0;
        std::mem::take(&mut self.declined).into_iter().rev().flat_map(DeclinedRange::empty_pages).collect()
    }
}

impl DeclinedRange {
    fn empty_pages(self) -> impl Iterator<Item = Range<u64>> {
        let sides = [self.last_read.end..self.range.end, self.range.start..self.last_read.start];
        sides.into_iter().filter(|side| !side.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: u64 = 4 << 10;
    const MIB: u64 = 1 << 20;
    const FILE_BYTES: u64 = 1 << 40;

    /// The start of the scattered request `number`.
    const fn place(number: u64) -> u64 {
        number * 8 * MIB + PAGE
    }

    fn read(state: &mut ReadAround, start: u64, length: u64) -> Verdict {
        state.judge(start..start + length, 1, FILE_BYTES)
    }

    /// A file whose allowance is used up.
    fn declining() -> ReadAround {
        ReadAround { allowance_bytes: 0, ..ReadAround::default() }
    }

    /// A fault in the middle of the request `number`. Returns the verdict on that request.
    fn fault(state: &mut ReadAround, number: u64) -> Verdict {
        let verdict = read(state, place(number), MIB);
        if verdict.is_declined {
            assert_eq!(read(state, place(number) + MIB / 2, PAGE), Verdict::default());
        }
        verdict
    }

    /// The pages after and before the fault `number`.
    fn around(number: u64) -> [Range<u64>; 2] {
        let start = place(number);
        [start + MIB / 2 + PAGE..start + MIB, start..start + MIB / 2]
    }

    /// The numbers of the declined ones among `count` scattered `read` calls.
    fn declined_calls(state: &mut ReadAround, count: u64) -> Vec<u64> {
        let is_declined = |&number: &u64| {
            let is_declined = read(state, place(number), MIB).is_declined;
            if is_declined {
                let rest = place(number) + PAGE..place(number) + MIB;
                assert_eq!(read(state, place(number), PAGE), Verdict { is_declined: false, dropped: vec![rest] });
            }
            is_declined
        };
        (0..count).filter(is_declined).collect()
    }

    #[test]
    fn scattered_faults_are_declined_after_the_allowance_also_in_the_next_mapping() {
        let mut state = ReadAround::default();
        assert_eq!([0, 1, 2, 3].map(|number| fault(&mut state, number).is_declined), [false, false, true, true]);
        assert_eq!(state.close(), [around(3), around(2)].concat());
        assert!(fault(&mut state, 4).is_declined);
    }

    #[test]
    fn request_that_may_be_one_folio_is_served() {
        for length in [PAGE, BLOCK, 2 * BLOCK, 3 * BLOCK, MIB] {
            assert!(!read(&mut declining(), 0, length).is_declined);
            assert!(!read(&mut declining(), 7 * length.next_power_of_two(), length).is_declined);
        }
    }

    #[test]
    fn range_is_not_declined_twice() {
        let mut state = declining();
        assert!(read(&mut state, place(1), MIB).is_declined);
        assert!(!read(&mut state, place(1), MIB).is_declined);
    }

    #[test]
    fn interleaved_runs_are_served_although_they_skip_cached_pages() {
        let mut state = ReadAround::default();
        for step in 0..1000 {
            for origin in [place(1), place(1000)] {
                assert_eq!(read(&mut state, origin + step * (MIB + PAGE), MIB), Verdict::default());
            }
        }
        assert_eq!(state.run_ends.len(), 2);
    }

    #[test]
    fn read_calls_are_declined_ever_more_rarely() {
        let mut state = ReadAround::default();
        assert_eq!(declined_calls(&mut state, 1000), [2, 7, 16, 33, 66, 131, 260, 517, 774]);
        assert_eq!(state.run_ends.len(), RUNS_MAX);
    }

    #[test]
    fn right_guesses_lower_the_penalty() {
        let mut state = ReadAround { penalty_bytes: 8 * MIB, ..declining() };
        (1000..1100).for_each(|number| assert!(fault(&mut state, number).is_declined));
        state.close();
        assert_eq!(declined_calls(&mut state, 6), [0, 5]);
    }

    #[test]
    fn pass_over_a_declined_range_drops_all_empty_pages() {
        let mut state = declining();
        fault(&mut state, 1);
        fault(&mut state, 2);
        let mut pages = (place(1)..place(1) + MIB).step_by(PAGE as usize);
        let verdict = pages.by_ref().map(|start| read(&mut state, start, PAGE)).find(|it| !it.dropped.is_empty());
        let next = pages.next().unwrap();
        let [after, before] = around(2);
        assert!(next <= place(1) + NEEDED_BYTES_MIN);
        assert_eq!(verdict.unwrap().dropped, [next..place(1) + MIB, after, before]);
        assert!(!read(&mut state, next, MIB).is_declined);
    }

    #[test]
    fn wrong_guess_gives_an_allowance_to_each_thread_that_reads_page_by_page() {
        let allowance_mib = |threads: u32, bytes: u64| {
            let mut state = declining();
            for number in 1..=32 {
                let start = place(number.into());
                let middle = start + MIB / 2;
                assert!(state.judge(start..start + MIB, number % threads, FILE_BYTES).is_declined);
                state.judge(middle..middle + bytes, number % threads, FILE_BYTES);
            }
            assert!(read(&mut state, place(0), MIB).is_declined);
            read(&mut state, place(0), PAGE);
            state.allowance_bytes / MIB
        };
        assert_eq!(allowance_mib(32, WAITING_BYTES_MIN), 128);
        assert_eq!(allowance_mib(1, WAITING_BYTES_MIN), 4);
        assert_eq!(allowance_mib(32, PAGE), 4);
    }

    #[test]
    fn prefetching_thread_is_served_but_simultaneous_faults_are_not() {
        let count_declined = |threads: u32| {
            let mut state = declining();
            let mut judge = |number: u32| {
                let start = place(number.into());
                state.judge(start..start + MIB, number % threads, FILE_BYTES)
            };
            (0..64).take_while(|&number| judge(number).is_declined).count()
        };
        assert_eq!(count_declined(1), UNRETRIED_MAX as usize);
        assert_eq!(count_declined(64), 64);
    }

    #[test]
    fn file_is_served_once_its_faults_have_cost_a_quarter_of_its_size() {
        let mut state = ReadAround { retried_bytes: FILE_BYTES / 4 - BLOCK, ..declining() };
        assert!(read(&mut state, place(0), MIB).is_declined);
        assert_eq!(read(&mut state, place(0) + MIB / 2, PAGE).dropped, around(0));
        assert!((1..1000).all(|number| !fault(&mut state, number).is_declined));
    }

    #[test]
    fn file_that_exceeds_the_cache_is_served_ever_more_rarely() {
        let mut state = declining();
        let serves_file = |&number: &u64| {
            let start = place(0);
            let middle = start + MIB / 2;
            // The earlier allowance is used up, and the kernel has evicted the pages.
            state.allowance_bytes = 0;
            state.close();
            assert!(state.judge(start..start + MIB, 1, 4 * MIB).is_declined, "fault {number}");
            state.judge(middle..middle + PAGE, 1, 4 * MIB);
            state.allowance_bytes > 0
        };
        assert_eq!((1..=250).filter(serves_file).collect::<Vec<u64>>(), [16, 48, 112, 240]);
    }

    #[test]
    fn oldest_range_is_dropped_at_the_limit() {
        let mut state = declining();
        let limit = DECLINED_RANGES_MAX as u64;
        (0..limit).for_each(|number| assert!(fault(&mut state, number).dropped.is_empty()));
        assert_eq!(fault(&mut state, limit), Verdict { is_declined: true, dropped: around(0).into() });
    }
}
