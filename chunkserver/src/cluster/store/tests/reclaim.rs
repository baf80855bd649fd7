//! Applies commands in random order, with retries and false reports. Checks that a sealed, published or trashed version
//! always keeps all of its chunks (P6).

use common::lifecycle::{Chunk, Replica};
use common::time::ClusterTime;
use proptest::prelude::{Just, Strategy, any, prop_oneof};
use proptest::{prop_assert, prop_assert_eq, proptest};

use super::log::{Log, abandon, chunk, number, open, seal};
use crate::cluster::store::{chunk as chunks, counter, disk, drop_order, manifest, replica, upload, version};

/// Uploads and attempts come from small ranges, so that they collide.
pub(super) const UPLOADS: u64 = 6;
pub(super) const ATTEMPTS: u64 = 8;

#[derive(Clone, Debug)]
pub(super) enum Step {
    Open(u64),
    Seal(u64, Vec<u64>),
    Outcome(u64, bool),
    Release(u64),
    Abandon(u64),
    Mark(u64),
    Doom(Vec<u64>),
    DoomDue,
    Dropped(u64, Vec<u64>),
    Execute(u64),
    Wait(u64),
}

pub(super) fn step() -> impl Strategy<Value = Step> {
    let upload = || 1..=UPLOADS;
    let attempts = || proptest::collection::vec(1..=ATTEMPTS, 0..4);
    prop_oneof![
        upload().prop_map(Step::Open),
        (upload(), attempts()).prop_map(|(upload, attempts)| Step::Seal(upload, attempts)),
        (upload(), any::<bool>()).prop_map(|(upload, published)| Step::Outcome(upload, published)),
        upload().prop_map(Step::Release),
        upload().prop_map(Step::Abandon),
        upload().prop_map(Step::Mark),
        attempts().prop_map(Step::Doom),
        Just(Step::DoomDue),
        (1..=2_u64, attempts()).prop_map(|(node, attempts)| Step::Dropped(node, attempts)),
        (1..=2_u64).prop_map(Step::Execute),
        (1..200_u64).prop_map(Step::Wait),
    ]
}

pub(super) fn execute(log: &mut Log, released: &mut u64, step: Step) {
    match step {
        Step::Open(upload) => {
            log.apply(open(upload, 100));
        }
        Step::Seal(upload, attempts) => {
            if let Some(number) = number(&log.apply(open(upload, 100))) {
                let chunks = attempts.iter().map(|sequence| chunk(*sequence, &[1, 2])).collect();
                log.apply(seal(upload, number, chunks));
            }
        }
        Step::Outcome(upload, published) => {
            log.record_outcome(upload, published);
        }
        Step::Release(version) => {
            *released += 1;
            log.release(&[(*released, version)]);
        }
        Step::Abandon(upload) => {
            log.apply(abandon(&[upload], None));
        }
        Step::Mark(version) => {
            log.mark(version, 2);
        }
        Step::Doom(attempts) => {
            log.doom(&attempts);
        }
        Step::DoomDue => {
            let now = ClusterTime::from_millis(log.now);
            let due = chunks::marked_past_deadline(&log.connection, now, 10).unwrap();
            log.doom(&due.iter().map(|attempt| attempt.sequence()).collect::<Vec<_>>());
        }
        Step::Dropped(node, attempts) => {
            log.report_dropped(node, &attempts);
        }
        Step::Execute(node) => {
            let orders = log.drop_orders(node);
            log.report_dropped(node, &orders.iter().map(|replica| replica.attempt().sequence()).collect::<Vec<_>>());
        }
        Step::Wait(millis) => log.now += millis,
    }
}

/// Returns the sealed, published and trashed versions, read directly from the table.
fn retained_versions(log: &Log) -> Vec<(u32, u32)> {
    let query = "SELECT version, chunk_count FROM versions WHERE state IN (1, 2, 4) ORDER BY version";
    raft_server::row::all(&log.connection, query, []).unwrap()
}

/// One command marks many versions, up to its chunk limit. The next command continues from that point.
#[test]
fn versions_are_marked_together() {
    let mut log = Log::with_nodes(2);
    for upload in 1..=6 {
        log.open_and_seal(upload, &[upload * 10, upload * 10 + 1]);
        log.record_outcome(upload, false);
    }
    let all: Vec<u64> = version::to_mark(&log.connection, 100).unwrap().iter().map(|version| version.get()).collect();
    assert_eq!(all.len(), 6);
    assert_eq!(log.mark_all(&all, 5).marked, 5);
    assert!(version::to_mark(&log.connection, 100).unwrap().len() < 6);
    assert_eq!(log.mark_all(&all, 100).marked, 7);
    assert!(version::to_mark(&log.connection, 100).unwrap().is_empty());
    assert_eq!(log.mark_all(&all, 100).marked, 0);
}

/// A disk that drops nothing does not block the other disks of its node.
#[test]
fn every_disk_of_a_node_gets_its_share_of_orders() {
    let mut log = Log::with_nodes(2);
    log.apply_heartbeat(1, &[1, 9]);
    let chunks = (1..=8).map(|sequence| {
        let mut chunk = chunk(sequence, &[1, 2]);
        if sequence > 6 {
            chunk.copies[0].disk_id = vec![9; 16].into();
        }
        chunk
    });
    log.open_and_seal_with(2, 1, chunks.collect());
    log.record_outcome(1, false);
    log.mark(1, 100);
    log.now += 1000;
    log.doom(&[1, 2, 3, 4, 5, 6, 7, 8]);
    log.now += 1000;
    let now = ClusterTime::from_millis(log.now);
    let node = common::ids::NodeId::new(1);
    let orders = drop_order::due(&log.connection, node, None, now, 4).unwrap();
    let orders: Vec<u64> = orders.iter().map(|replica| replica.attempt().sequence()).collect();
    assert_eq!(orders, [1, 2, 7, 8]);
}

#[test]
fn batch_lookup_finds_dense_and_sparse_attempts() {
    let log = Log::with_sealed(2, &Vec::from_iter((0..60).map(|at| at * 3 + 1)));
    let id = |sequence| super::log::attempt(sequence);
    for wanted in [vec![1, 2, 4, 178], vec![1, 178, 500], vec![0, 177], (0..200).collect()] {
        let wanted = wanted.into_iter().map(id).collect();
        let found = chunks::versions_of(&log.connection, &wanted).unwrap();
        for attempt in &wanted {
            let expected = chunks::find(&log.connection, *attempt).unwrap();
            assert_eq!(found.get(attempt).copied(), expected.map(|chunk| chunk.version));
        }
    }
}

proptest! {
    #[test]
    fn retained_versions_keep_all_chunks_and_replicas(steps in proptest::collection::vec(step(), 1..120)) {
        let mut log = Log::with_nodes(2);
        let mut released = 0;
        for step in steps {
            execute(&mut log, &mut released, step);
            for (version, count) in retained_versions(&log) {
                let placed = manifest::placed_chunks(&log.connection, common::ids::VersionId::new(version.into()), 0, 100).unwrap();
                prop_assert_eq!(placed.len() as u32, count, "version {} has a hole", version);
                for one in placed {
                    prop_assert!(matches!(one.chunk.state, Chunk::Live | Chunk::Marked));
                    prop_assert_eq!(one.replicas.len(), 2);
                    prop_assert!(one.replicas.iter().all(|copy| copy.state == Replica::Stored));
                }
            }
        }
    }

    #[test]
    fn released_and_abandoned_data_is_eventually_reclaimed(steps in proptest::collection::vec(step(), 1..80)) {
        let mut log = Log::with_nodes(2);
        let mut released = 0;
        for step in steps {
            execute(&mut log, &mut released, step);
        }
        for upload in 1..=UPLOADS {
            log.record_outcome(upload, false);
            released += 1;
            log.release(&[(released, upload)]);
            log.apply(abandon(&[upload], None));
        }
        for _ in 0..8 {
            for version in 1..=UPLOADS {
                log.mark(version, 2);
                log.mark(version, 2);
            }
            log.now += 1_000;
            execute(&mut log, &mut released, Step::DoomDue);
            log.now += 1_000;
            execute(&mut log, &mut released, Step::Execute(1));
            execute(&mut log, &mut released, Step::Execute(2));
        }
        prop_assert_eq!(retained_versions(&log), Vec::new());
        for table in ["chunks", "replicas", "manifest", "drops"] {
            let left: u32 = log.connection.query_row(&format!("SELECT count(*) FROM {table}"), [], |row| row.get(0)).unwrap();
            prop_assert_eq!(left, 0, "rows left in {}", table);
        }
        for counter in [counter::CHUNKS, counter::CHUNK_BYTES, counter::UPLOADS_OPEN, counter::SHORT_CHUNKS] {
            prop_assert_eq!(log.counter(counter), 0, "{:?}", counter);
        }
        prop_assert!(disk::all(&log.connection).unwrap().iter().all(|disk| disk.replicas == 0));
        prop_assert!(upload::inactive_since(&log.connection, ClusterTime::from_millis(u64::MAX >> 1), 10).unwrap().is_empty());
        prop_assert!(replica::of_attempt(&log.connection, common::ids::AttemptId::default()).unwrap().is_empty());
    }
}
