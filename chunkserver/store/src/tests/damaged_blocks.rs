//! Tests that damage makes only the affected blocks unreadable.

use common::error::Kind;
use dbfs_tests::simulated_disk::Faults;

use super::super::Store;
use super::super::error::Error;
use super::super::schema::{BLOCK, PAGE};
use super::damage::{flip, place, suspects};
use super::lab::{Lab, attempt, copy, open_simulated, payload, read_range, replica, write, write_copy};

const BLOCKS: u64 = 20;
const LENGTH: u64 = BLOCKS * BLOCK;
/// The offset of the block checksums in a record of [`LENGTH`] bytes.
const CHECKSUMS_AT: u64 = PAGE + LENGTH + 112;

/// Reads attempt 0 to its end, continuing after each damaged block. Returns the damaged blocks.
async fn unreadable_blocks(store: &Store) -> Vec<u64> {
    let (expected, mut next, mut damaged) = (payload(0, LENGTH as usize), 0, Vec::new());
    while next < BLOCKS {
        let mut reader = store.open_read(attempt(0), next * BLOCK..LENGTH).await.unwrap();
        while let Some(read) = reader.next().await.transpose() {
            match read {
                Ok(part) => {
                    let at = (next * BLOCK) as usize;
                    assert!(part.bytes == expected.slice(at..at + part.bytes.len()));
                    next += part.checksums.len() as u64;
                }
                Err(error) => {
                    assert!(matches!(error, Error::Corrupt { block, .. } if u64::from(block) == next), "{error}");
                    damaged.push(next);
                    next += 1;
                    break;
                }
            }
        }
    }
    damaged
}

#[tokio::test]
async fn a_suspect_record_serves_its_intact_blocks_also_after_a_restart() {
    let cases: [(&[u64], &[u64]); 4] = [
        (&[PAGE + 3 * BLOCK, PAGE + 4 * BLOCK + 9, PAGE + LENGTH - 1], &[3, 4, 19]),
        // The header, a field of the trailer, and the checksum of block 7.
        (&[20], &[]),
        (&[PAGE + LENGTH + 20], &[]),
        (&[CHECKSUMS_AT + 7 * 8], &[7]),
    ];
    for (offsets, lost) in cases {
        let (lab, store) = open_simulated(21, 1).await;
        write(&store, 0, LENGTH as usize).await.unwrap();
        store.checkpoint().await.unwrap();
        offsets.iter().for_each(|offset| flip(&lab, 0, *offset));
        assert_eq!(store.verify(replica(0)).await.unwrap_err().kind(), Kind::Corrupt);
        assert_eq!(unreadable_blocks(&store).await, lost);
        let (store, _) = lab.after_power_cut().await;
        assert_eq!(suspects(&store), [replica(0)]);
        assert_eq!(unreadable_blocks(&store).await, lost);
    }
}

#[tokio::test]
async fn an_unreadable_sector_costs_one_block() {
    let (lab, store) = open_simulated(22, 1).await;
    write(&store, 0, LENGTH as usize).await.unwrap();
    let (name, start) = place(&lab, 0);
    lab.disk().set_faults(Faults { unreadable: vec![(name, start + PAGE + 5 * BLOCK)], ..Faults::default() });
    assert_eq!(unreadable_blocks(&store).await, [5]);
    assert_eq!(suspects(&store), [replica(0)]);
}

#[tokio::test]
async fn damaged_generations_on_one_node_are_combined() {
    let (lab, store) = open_simulated(23, 1).await;
    write(&store, 0, LENGTH as usize).await.unwrap();
    write_copy(&store, copy(0, 2), LENGTH as usize).await.unwrap();
    for (nth, block) in [(1, 2), (0, 9), (1, 17)] {
        flip(&lab, nth, PAGE + block * BLOCK);
    }
    for _ in 0..2 {
        assert!(read_range(&store, 0, 0..LENGTH).await.unwrap() == payload(0, LENGTH as usize));
    }
    assert_eq!(suspects(&store), [replica(0), copy(0, 2)]);
}

/// The last record of a segment is kept, although no checkpoint or later header proves that it was durable.
#[tokio::test]
async fn a_changed_byte_in_the_last_record_is_not_mistaken_for_a_torn_write() {
    let (lab, store) = open_simulated(24, 1).await;
    write(&store, 0, LENGTH as usize).await.unwrap();
    flip(&lab, 0, PAGE + 6 * BLOCK);
    let (store, reports) = lab.after_kill().await;
    assert_eq!((reports[0].suspects, reports[0].torn), (1, 0));
    assert_eq!(unreadable_blocks(&store).await, [6]);
}

#[tokio::test]
async fn checksums_of_another_replica_verify_only_the_intact_blocks() {
    for is_unreadable in [false, true] {
        let [lab, other_lab] = [25, 26].map(|seed| Lab::simulated(seed, 1));
        let (store, _) = lab.open().await;
        let (other, _) = other_lab.open().await;
        write(&store, 0, LENGTH as usize).await.unwrap();
        write(&other, 0, LENGTH as usize).await.unwrap();
        [CHECKSUMS_AT + 7 * 8, PAGE + 8 * BLOCK].into_iter().for_each(|offset| flip(&lab, 0, offset));
        if is_unreadable {
            let (name, start) = place(&lab, 0);
            lab.disk().set_faults(Faults { unreadable: vec![(name, start + PAGE + LENGTH)], ..Faults::default() });
        }
        let mut reader = store.open_read(attempt(0), 7 * BLOCK..LENGTH).await.unwrap();
        assert!(matches!(reader.next().await, Err(Error::Corrupt { block: 7, .. })) && reader.lacks_checksums());

        reader.add_checksums(other.block_checksums(attempt(0)).await.unwrap());
        let part = reader.next().await.unwrap().unwrap();
        let mut intact = other.open_read(attempt(0), 7 * BLOCK..8 * BLOCK).await.unwrap();
        let expected = intact.next().await.unwrap().unwrap();
        assert!(part.bytes == expected.bytes && part.checksums == expected.checksums);
        assert!(matches!(reader.next().await, Err(Error::Corrupt { block: 8, .. })));
    }
}
