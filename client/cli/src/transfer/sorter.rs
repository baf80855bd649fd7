//! An external merge sort: sorts lists of any length in bounded memory.
//!
//! Invariants: the sort is stable. Memory holds at most one unsorted run and one block of every run that is being
//! merged. The number of runs grows with the logarithm of the number of records, because `MERGED_MAX` runs of one
//! level are merged into one run of the next.
//!
//! The runs are spools, so a sort survives a full or missing temporary directory. `extsort` and `ext-sort` create their
//! own files, and keep one open for every run. `grenad` merges records with equal keys, and rewrites all its data
//! whenever it reaches its limit on runs. A temporary SQLite database is slower, above all for the walk, which sorts
//! every directory. Without a journal, a failed write also corrupts it, so a list could not continue in memory.

use std::marker::PhantomData;

use itertools::{Either, Itertools};
use prost::Message;
use proto::error::ErrorCode;

use crate::output::failure::Failure;
use crate::transfer::spool::{Spool, SpoolStorage};

/// The total size of the records that are sorted in memory as one run.
const RUN_BYTES: usize = 16 << 20;
/// The estimated memory overhead per record.
const RECORD_OVERHEAD_BYTES: usize = 96;
/// How much of each run is in memory during a merge.
const BLOCK_BYTES: usize = 64 << 10;
const MERGED_MAX: usize = 32;

/// A record with its sort key.
#[derive(Clone, PartialEq, Message)]
struct KeyedRecord {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    record: Vec<u8>,
}

/// Yields records in the order of their keys.
pub(crate) type Sorted<T> = Box<dyn Iterator<Item = Result<T, Failure>> + Send>;

/// Accepts records in any order.
#[derive(Debug)]
pub(crate) struct Sorter<T> {
    place: SpoolStorage,
    run_bytes: usize,
    new: Vec<KeyedRecord>,
    new_bytes: usize,
    /// The sorted runs, by level. Runs of the first level were sorted in memory. Runs of each further level were merged
    /// from the level before. Within a level, runs are ordered from oldest to newest. All runs of a level hold newer
    /// records than the runs of the next level.
    levels: Vec<Vec<Spool<KeyedRecord>>>,
    of: PhantomData<fn(T)>,
}

impl<T: Message + Default + 'static> Sorter<T> {
    pub(crate) fn new(place: &SpoolStorage) -> Self {
        Self::with_run_bytes(place, RUN_BYTES)
    }

    fn with_run_bytes(place: &SpoolStorage, run_bytes: usize) -> Self {
        Self { place: place.clone(), run_bytes, new: Vec::new(), new_bytes: 0, levels: Vec::new(), of: PhantomData }
    }

    /// Adds a record, sorted by the bytes of `key`.
    pub(crate) fn push(&mut self, key: impl Into<Vec<u8>>, record: &T) -> Result<(), Failure> {
        let keyed = KeyedRecord { key: key.into(), record: record.encode_to_vec() };
        self.new_bytes += keyed.key.len() + keyed.record.len() + RECORD_OVERHEAD_BYTES;
        self.new.push(keyed);
        if self.new_bytes >= self.run_bytes {
            self.end_run()?;
        }
        Ok(())
    }

    pub(crate) fn sorted(mut self) -> Result<Sorted<T>, Failure> {
        let mut new = std::mem::take(&mut self.new);
        new.sort_by(|left, right| left.key.cmp(&right.key));
        let runs = self.levels.iter().rev().flatten().map(Spool::reader);
        let runs = runs.map(Either::Left).chain([Either::Right(new.into_iter().map(Ok))]);
        let mut merged = merge(runs.collect()).peekable();
        if let Some(Err(failure)) = merged.peek() {
            return Err(failure.clone());
        }
        Ok(Box::new(merged.map(|keyed| {
            T::decode(keyed?.record.as_slice()).map_err(|error| Failure::of(ErrorCode::LocalFile, error.to_string()))
        })))
    }

    fn end_run(&mut self) -> Result<(), Failure> {
        self.new.sort_by(|left, right| left.key.cmp(&right.key));
        let mut run = Spool::with_block_bytes(&self.place, BLOCK_BYTES);
        self.new.drain(..).try_for_each(|keyed| run.push(&keyed))?;
        self.new_bytes = 0;
        for level in 0.. {
            if self.levels.len() == level {
                self.levels.push(Vec::new());
            }
            let Some(runs) = self.levels.get_mut(level) else {
                break;
            };
            runs.push(run);
            if runs.len() < MERGED_MAX {
                break;
            }
            let full = std::mem::take(runs);
            run = Spool::with_block_bytes(&self.place, BLOCK_BYTES);
            for keyed in merge(full.iter().map(Spool::reader).collect()) {
                run.push(&keyed?)?;
            }
        }
        Ok(())
    }
}

/// Merges sorted runs. For equal keys, records of the earlier run come first. A failed read comes before any further
/// record, so that no caller acts on a list with a gap.
fn merge(
    runs: Vec<impl Iterator<Item = Result<KeyedRecord, Failure>>>,
) -> impl Iterator<Item = Result<KeyedRecord, Failure>> {
    let numbered = runs.into_iter().enumerate().map(|(number, run)| run.map_ok(move |keyed| (number, keyed)));
    let merged = numbered.kmerge_by(|left, right| match (left, right) {
        (Ok((left_run, left)), Ok((right_run, right))) => (&left.key, left_run) < (&right.key, right_run),
        _ => right.is_ok(),
    });
    merged.map_ok(|(_, keyed)| keyed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transfer::spool::tests::place_in;

    #[test]
    fn any_number_of_records_is_sorted_in_little_memory() {
        const RECORDS: u64 = 100_000;
        const RUN: usize = 4096;
        let directory = tempfile::tempdir().unwrap();
        let mut sorter = Sorter::<u64>::with_run_bytes(&place_in(directory.path()), RUN);
        let random = common::random::Random::seeded(7);
        for number in 0..RECORDS {
            // Many records share a key.
            let key = random.number() % 1000;
            sorter.push(key.to_be_bytes(), &(key * RECORDS + number)).unwrap();
            assert!(sorter.new.len() <= RUN / RECORD_OVERHEAD_BYTES);
            assert!(sorter.levels.iter().all(|runs| runs.len() < MERGED_MAX));
        }
        assert!(sorter.levels.len() >= 3, "{} levels", sorter.levels.len());
        let sorted: Vec<u64> = sorter.sorted().unwrap().map(Result::unwrap).collect();
        assert_eq!(sorted.len() as u64, RECORDS);
        // The values within a key were added in ascending order, so this also checks that the sort is stable.
        assert!(sorted.is_sorted());
    }

    #[test]
    fn failed_read_comes_before_later_records() {
        let record = |key| Ok(KeyedRecord { key: vec![key], record: Vec::new() });
        let intact = [record(1), record(3)];
        let broken = [record(2), Err(Failure::of(ErrorCode::LocalFile, "cannot read"))];
        let merged = merge(vec![intact.into_iter(), broken.into_iter()]);
        let keys: Vec<_> = merged.map(|keyed| Some(keyed.ok()?.key[0])).take(3).collect();
        assert_eq!(keys, [Some(1), Some(2), None]);
    }

    #[test]
    fn few_records_need_no_file() {
        let directory = tempfile::tempdir().unwrap();
        let mut sorter = Sorter::<String>::new(&place_in(&directory.path().join("missing")));
        for (key, name) in [("b", "1"), ("a", "2"), ("b", "3"), ("a", "4")] {
            sorter.push(key, &name.to_owned()).unwrap();
        }
        let sorted: Vec<String> = sorter.sorted().unwrap().map(Result::unwrap).collect();
        assert_eq!(sorted, ["2", "4", "1", "3"]);
    }
}
