//! Several `dbfs append` at once to one file, each with more than a patch can hold.

use std::path::Path;

use dbfs_tests::{Caller, Ran};

const WRITERS: usize = 3;
/// The lines of each writer: 3 MiB.
const RECORDS: usize = 3 << 10;
const RECORD_BYTES: usize = 1 << 10;

/// A line that repeats its writer, its sequence number and its round.
fn record(round: u64, writer: usize, sequence: usize) -> String {
    let words = format!("{writer} {sequence} {round} ");
    let mut line = words.repeat(RECORD_BYTES.div_ceil(words.len()));
    line.truncate(RECORD_BYTES - 1);
    line.push('\n');
    line
}

/// Returns the outcome of each writer.
pub(super) fn append(caller: &Caller, source: &Path, remote: &str, round: u64) -> Vec<Ran> {
    let log = format!("{remote}/log");
    std::thread::scope(|scope| {
        let mut writers = Vec::new();
        for writer in 0..WRITERS {
            let path = source.join(writer.to_string());
            let records: String = (0..RECORDS).map(|sequence| record(round, writer, sequence)).collect();
            std::fs::write(&path, records).unwrap();
            let log = log.as_str();
            writers.push(scope.spawn(move || caller.run(["append", path.to_str().unwrap(), log])));
        }
        writers.into_iter().map(|writer| writer.join().unwrap()).collect()
    })
}

pub(super) fn verify(back: &Path, round: u64, acknowledged: &[bool]) -> Result<(), String> {
    let log = std::fs::read(back.join("log")).unwrap_or_default();
    let counts = count_records(&String::from_utf8_lossy(&log), round)?;
    match (0..WRITERS).find(|writer| acknowledged[*writer] && counts[*writer] != RECORDS) {
        Some(writer) => Err(format!("lost: writer {writer} has {} of {RECORDS} records", counts[writer])),
        None => Ok(()),
    }
}

/// The number of records of each writer. Fails unless they are whole, and each is there once and in order.
fn count_records(log: &str, round: u64) -> Result<[usize; WRITERS], String> {
    let mut counts = [0; WRITERS];
    for line in log.split_inclusive('\n') {
        let mut numbers = line.split(' ').map_while(|word| word.parse::<usize>().ok());
        let writer = numbers.next().unwrap_or(WRITERS);
        let sequence = numbers.next().unwrap_or(RECORDS);
        if writer >= WRITERS || line != record(round, writer, sequence) {
            return Err(format!("torn: the line after the records {counts:?}"));
        }
        if sequence != counts[writer] {
            let kind = if sequence < counts[writer] { "duplicate" } else { "lost" };
            return Err(format!("{kind}: writer {writer} has record {sequence} in place of {}", counts[writer]));
        }
        counts[writer] += 1;
    }
    Ok(counts)
}

#[test]
fn repeated_missing_and_torn_records_are_found() {
    let first = record(1, 0, 0);
    let second = record(1, 0, 1);
    let other = record(1, 2, 0);
    assert_eq!(count_records(&format!("{first}{other}{second}"), 1), Ok([2, 0, 1]));
    assert!(count_records(&first.repeat(2), 1).unwrap_err().starts_with("duplicate"));
    assert!(count_records(&format!("{second}{first}"), 1).unwrap_err().starts_with("lost"));
    assert!(count_records(&format!("{}{other}", first.trim_end()), 1).unwrap_err().starts_with("torn"));
}
