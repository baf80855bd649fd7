//! A record that is shorter than its writer has announced gives the rest of its space back (P8).

use common::units::ByteCount;
use futures::future::join_all;

use super::super::Store;
use super::lab::{Lab, ZEROS, append_all, assert_each_stored, begin, digest, write};

const MIB: usize = 1 << 20;
const WRITERS: u64 = 4;
/// Four such records almost fill a simulated disk.
const LENGTH_MAX: usize = 14 * MIB;
const LENGTH: usize = 100_000;

#[derive(Clone, Copy, Debug)]
enum End {
    Stored,
    StoredAsHole,
    AbandonedEmpty,
    AbandonedAfterWrites,
}

fn lab() -> Lab {
    let mut lab = Lab::simulated(1, 1);
    lab.config_mut().segment_bytes = ByteCount::mib(256);
    lab
}

async fn available_bytes(lab: &Lab) -> u64 {
    lab.disk().disk().space().await.unwrap().available.get()
}

async fn write_concurrently(store: &Store, end: End) {
    let first = if matches!(end, End::StoredAsHole) { ZEROS } else { 0 };
    let writers = join_all((first..first + WRITERS).map(|sequence| begin(store, sequence, LENGTH_MAX))).await;
    for (sequence, writer) in (first..).zip(writers) {
        let mut writer = writer.unwrap();
        match end {
            End::Stored | End::StoredAsHole => {
                append_all(&mut writer, sequence, LENGTH, 4).await.unwrap();
                writer.finish(digest(sequence)).await.unwrap();
            }
            End::AbandonedEmpty => {}
            End::AbandonedAfterWrites => append_all(&mut writer, sequence, MIB, 16).await.unwrap(),
        }
    }
    while store.usage()[0].in_flight.get() > 0 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn space_that_a_record_has_not_used_fits_the_next_record() {
    for end in [End::Stored, End::StoredAsHole, End::AbandonedEmpty, End::AbandonedAfterWrites] {
        let lab = lab();
        let store = lab.open().await.0;
        let before = available_bytes(&lab).await;

        write_concurrently(&store, end).await;

        let taken = before - available_bytes(&lab).await;
        assert!(taken < MIB as u64, "{end:?}: {taken}");
        let next = begin(&store, 9, WRITERS as usize * LENGTH_MAX).await;
        assert!(next.is_ok(), "{end:?}: {next:?}");
    }
}

#[tokio::test]
async fn trimmed_segment_takes_further_records_and_survives_a_power_cut() {
    let lab = lab();
    let store = lab.open().await.0;
    write_concurrently(&store, End::Stored).await;
    write(&store, 9, LENGTH).await.unwrap();
    assert_eq!(store.segments(store.usage()[0].disk).count as u64, WRITERS);

    let store = lab.after_power_cut().await.0;

    assert_each_stored(&store, (0..WRITERS).chain([9]), LENGTH).await;
}
