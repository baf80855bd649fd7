//! Fails every disk operation of the store, one at a time, with each kind of error, during a start and during normal
//! operation. Acknowledged records must survive every failure.

use std::collections::BTreeSet;

use common::disk::health::DiskState;
use common::error::Kind;
use common::ids::Epoch;
use dbfs_tests::simulated_disk::{Call, Faults};

use super::super::error::Error;
use super::super::{DiskHandle, Store};
use super::crash::{Model, Step, in_runtime};
use super::lab::{IDENTITY, Lab, append_all, assert_stored, begin, open_simulated, payload, read, replica, write};

/// One error of each kind: bad medium, temporary, no space, access denied, read-only medium.
const CODES: [i32; 5] = [libc::EIO, libc::EMFILE, libc::ENOSPC, libc::EACCES, libc::EROFS];

/// Records that were acknowledged and not dropped, with their lengths.
const STORED: [(u64, usize); 8] =
    [(0, 300), (2, 70_000), (3, 66_000), (5, 20), (6, 140_000), (8, 67_000), (10, 68_000), (11, 700)];
const DROPPED: [u64; 3] = [1, 4, 7];
const ROTTEN: u64 = 9;

/// Returns a disk after a crash. It has a checkpoint, journals, and segments that neither the checkpoint nor the
/// journals cover yet. Some of the disk's records are dropped, damaged, or abandoned after a partial write.
async fn crashed_lab(seed: u64) -> Lab {
    let mut lab = Lab::simulated(seed, 1);
    lab.config_mut().segment_bytes = common::units::ByteCount::new(128 << 10);
    let (store, _) = lab.open().await;
    for (sequence, length) in [(0, 300), (1, 4000), (2, 70_000), (3, 66_000), (4, 150_000), (5, 20)] {
        write(&store, sequence, length).await.unwrap();
    }
    store.checkpoint().await.unwrap();
    store.drop_replicas(Epoch::new(2), &[replica(1), replica(4)]).await.unwrap();
    for (sequence, length) in [(6, 140_000), (7, 500), (8, 67_000), (9, 80_000), (10, 68_000)] {
        write(&store, sequence, length).await.unwrap();
    }
    corrupt_payload(&lab, ROTTEN);
    assert_eq!(read(&store, ROTTEN).await.unwrap_err().kind(), Kind::Corrupt);
    store.drop_replicas(Epoch::new(3), &[replica(7)]).await.unwrap();
    write(&store, 11, 700).await.unwrap();
    let mut writer = begin(&store, 12, 2 << 20).await.unwrap();
    append_all(&mut writer, 12, 1_200_000, 16).await.unwrap();
    lab.disk().end_process();
    drop(writer);
    if seed.is_multiple_of(2) {
        lab.disk().restart();
    }
    lab
}

/// Damages one payload byte of the record `sequence`, in whichever file it is.
fn corrupt_payload(lab: &Lab, sequence: u64) {
    let content = payload(sequence, 4096);
    let wanted = &content[..64];
    for name in lab.disk().names() {
        let bytes = lab.disk().content(&name).unwrap();
        let pages = bytes.chunks(4096).position(|page| page.starts_with(wanted));
        if let Some(page) = pages {
            assert!(lab.disk().flip(&name, page as u64 * 4096 + 70, 1));
            return;
        }
    }
    panic!("the record {sequence} is nowhere");
}

fn inject_errors(lab: &Lab, from: u64, count: u64, code: i32) {
    let first = lab.disk().calls() + from;
    lab.disk()
        .set_faults(Faults { calls_failing: vec![(first..first.saturating_add(count), code)], ..Faults::default() });
}

/// Every acknowledged record is present and readable; dropped and damaged ones are not served.
async fn assert_all_present(store: &Store, context: &str) {
    for (sequence, length) in STORED {
        match read(store, sequence).await {
            Ok(content) => assert!(content == payload(sequence, length), "{context}: {sequence}"),
            Err(error) => panic!("{context}: {sequence}: {error}"),
        }
        assert_stored(store, sequence, length).await;
    }
    for sequence in DROPPED {
        let gone = read(store, sequence).await.unwrap_err();
        assert!(matches!(gone, Error::Dropped { .. }), "{context}: {sequence}: {gone}");
    }
    // The last record was never acknowledged. If recovery could not read its partial data, it may be marked suspect.
    let suspects = store.suspects(9).into_iter().map(|item| item.replica);
    let suspects: Vec<_> = suspects.filter(|found| *found != replica(12)).collect();
    assert_eq!(suspects, [replica(ROTTEN)], "{context}");
    assert_eq!(store.epoch(), Epoch::new(3), "{context}");
}

fn is_poisoned(store: &Store) -> bool {
    let is_poisoned = |handle: &DiskHandle| matches!(handle.disk.disk.state(), DiskState::Poisoned(_));
    store.0.disks().any(is_poisoned)
}

/// Why the only disk refuses writes.
fn reason(store: &Store) -> Option<String> {
    let offline = store.offline().into_iter().map(|disk| disk.reason).next();
    offline.or_else(|| store.usage()[0].refuses_because.clone())
}

/// For a disk that is not recovered, every result is either correct or a temporary error.
async fn assert_correct_or_retryable(store: &Store, context: &str) {
    for (sequence, length) in STORED {
        match read(store, sequence).await {
            Ok(content) => assert!(content == payload(sequence, length), "{context}: {sequence}"),
            Err(error) => assert_eq!(error.kind(), Kind::Retry, "{context}: {sequence}: {error}"),
        }
    }
    for sequence in DROPPED.into_iter().chain([ROTTEN, 12]) {
        assert!(read(store, sequence).await.is_err(), "{context}: {sequence} came back");
    }
}

/// Recovers while `count` operations fail, starting with the operation `from`. Returns false once recovery ends
/// before that operation.
async fn run_startup_with_errors(lab: Lab, from: u64, count: u64, code: i32, met: &mut BTreeSet<Call>) -> bool {
    let context = format!("{count} calls from {from} fail with {code}");
    let first = lab.disk().calls() + 1;
    inject_errors(&lab, from, count, code);
    let (store, _) = lab.open_as(IDENTITY).await;
    let calls = lab.disk().calls_from(first);
    let reached = calls.len() as u64 >= from;
    met.extend(calls);
    lab.disk().set_faults(Faults::default());
    // If two reads of a page fail, its record stays suspect until the next start reads the page.
    let is_bad_page = code == libc::EIO && count == 2;
    if !is_bad_page {
        assert_correct_or_retryable(&store, &context).await;
        let is_poisoned = is_poisoned(&store);
        store.0.retry_all_disks().await;
        if is_poisoned {
            assert_correct_or_retryable(&store, &context).await;
            assert!(reason(&store).is_some(), "{context}");
            assert!(write(&store, 20, 100).await.is_err(), "{context}");
        } else {
            assert_all_present(&store, &context).await;
            assert_eq!(reason(&store), None, "{context}");
            write(&store, 20, 100).await.unwrap();
        }
    }
    drop(store);
    for store in [lab.after_kill().await.0, lab.after_power_cut().await.0] {
        drop(store);
    }
    let (store, reports) = lab.after_power_cut().await;
    assert_eq!(reports[0].lost, [], "{context}");
    assert_all_present(&store, &context).await;
    reached
}

#[test]
fn io_error_at_any_step_of_startup_loses_nothing() {
    let mut met = BTreeSet::new();
    let walk = async {
        let labs = [crashed_lab(0).await, crashed_lab(1).await];
        for (count, stride) in [(1, 1), (2, 3), (u64::MAX, 3)] {
            for code in CODES {
                let mut from = 1;
                let lab = |from: u64| labs[from as usize % labs.len()].fork(from);
                while run_startup_with_errors(lab(from), from, count, code, &mut met).await {
                    from += stride;
                }
            }
        }
    };
    in_runtime(walk);
    let all = [
        Call::Open,
        Call::Create,
        Call::Update,
        Call::List,
        Call::Remove,
        Call::Rename,
        Call::SyncDirectory,
        Call::Space,
        Call::Read,
        Call::Write,
        Call::Sync,
        Call::Allocate,
        Call::Punch,
        Call::Truncate,
        Call::Length,
    ];
    assert_eq!(met, BTreeSet::from(all), "startup makes every kind of call");
}

/// Recovery neither truncates nor seals a segment with an unreadable page, so the records after that page survive.
#[tokio::test]
async fn temporarily_unreadable_records_are_recovered() {
    let lengths = [100_000, 3000, 150_000];
    for page in 0..70 {
        let (lab, store) = open_simulated(31, 1).await;
        for (sequence, length) in (0..).zip(lengths) {
            write(&store, sequence, length).await.unwrap();
        }
        drop(store);
        lab.disk().end_process();
        let unreadable = lab.files("segment-").into_iter().map(|name| (name, page * 4096)).collect();
        lab.disk().set_faults(Faults { unreadable, ..Faults::default() });
        let (store, _) = lab.open().await;
        for (sequence, length) in (0..).zip(lengths) {
            if let Ok(content) = read(&store, sequence).await {
                assert!(content == payload(sequence, length));
            }
        }
        write(&store, 10, 5000).await.unwrap();
        store.checkpoint().await.unwrap();
        for round in 0..2 {
            let store = lab.after_power_cut().await.0;
            for (sequence, length) in (0..).zip(lengths).chain([(10, 5000)]) {
                match read(&store, sequence).await {
                    Ok(content) => assert!(content == payload(sequence, length)),
                    Err(error) => panic!("page {page}, round {round}: {sequence}: {error}"),
                }
            }
        }
    }
}

/// Runs a workload in which `count` operations fail, starting with the operation `from`, and ends it with a kill or a
/// power cut. Returns false if the workload ends before that operation.
async fn run_workload_with_errors(
    lab: Lab,
    is_killed: bool,
    from: u64,
    count: u64,
    code: i32,
    met: &mut BTreeSet<Call>,
) -> bool {
    let context = format!("{count} calls from {from} fail with {code}");
    let store = lab.open().await.0;
    let mut model = Model::default();
    model.run(&store, &Step::Write(vec![300, 70_000, 20])).await;
    let first = lab.disk().calls() + 1;
    inject_errors(&lab, from, count, code);
    let life = [
        Step::Raise,
        Step::Write(vec![1_060_000, 500]),
        Step::Drop(3),
        Step::Write(vec![540_000]),
        Step::Checkpoint,
        Step::Drop(4),
        Step::Checkpoint,
        Step::Abandon(100_000),
        Step::Write(vec![90_000, 4000]),
        Step::Checkpoint,
        Step::Drop(2),
        Step::Checkpoint,
    ];
    for step in &life {
        model.run(&store, step).await;
    }
    let calls = lab.disk().calls_from(first);
    let reached = calls.len() as u64 >= from;
    met.extend(calls);
    lab.disk().set_faults(Faults::default());
    model.check(&store, &context).await;
    let poisoned = is_poisoned(&store);
    store.0.retry_all_disks().await;
    assert_eq!(reason(&store).is_some(), poisoned, "{context}");
    let more = [Step::Write(vec![50, 70_000]), Step::Checkpoint, Step::Drop(5), Step::Checkpoint];
    for step in &more {
        model.run(&store, step).await;
    }
    if !poisoned {
        let last = read(&store, model.last()).await.unwrap();
        assert_eq!(last.len(), 70_000, "{context}");
    }
    drop(store);
    let restarted = if is_killed { lab.after_kill().await.0 } else { lab.after_power_cut().await.0 };
    model.check(&restarted, &context).await;
    drop(restarted);
    // Everything that a process has made visible must be durable.
    model.check(&lab.after_power_cut().await.0, &context).await;
    reached
}

/// After a failed fsync the page cache contains data that the medium lacks. Where direct reads are not supported, the
/// next process rewrites the data that it finds.
#[test]
fn cached_data_is_not_treated_as_durable_after_a_failed_fsync() {
    let mut met = BTreeSet::new();
    let walk = async {
        for from in 1.. {
            let lab = Lab::simulated(from, 1);
            lab.disk().refuse_direct_io();
            if !run_workload_with_errors(lab, true, from, 1, libc::EIO, &mut met).await {
                break;
            }
        }
    };
    in_runtime(walk);
    assert!(met.contains(&Call::Sync));
}

#[test]
fn io_error_at_any_step_of_operation_loses_nothing() {
    let mut met = BTreeSet::new();
    for (code, count, stride) in [(libc::EIO, 1, 1), (libc::EMFILE, 1, 2), (libc::ENOSPC, 9, 3), (libc::EROFS, 5, 3)] {
        let walk = async {
            let mut from = 1;
            loop {
                let (lab, is_killed) = (Lab::simulated(from, 1), from.is_multiple_of(2));
                if !run_workload_with_errors(lab, is_killed, from, count, code, &mut met).await {
                    break;
                }
                from += stride;
            }
        };
        in_runtime(walk);
    }
    for call in [
        Call::Create,
        Call::Update,
        Call::List,
        Call::Remove,
        Call::Rename,
        Call::SyncDirectory,
        Call::Write,
        Call::Sync,
        Call::Allocate,
        Call::Punch,
        Call::Truncate,
    ] {
        assert!(met.contains(&call), "{call:?}");
    }
}
