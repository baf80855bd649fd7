//! Tests that after any sequence of commands, every stored counter equals a recount, so `dbfs status` shows correct
//! numbers.

use std::collections::BTreeMap;

use common::ids::AttemptId;
use common::lifecycle::{Chunk, Upload};
use proptest::prelude::{Strategy, prop_oneof};
use proptest::{prop_assert_eq, proptest};
use proto::cluster_log::v1::SuspectReplicas;
use proto::cluster_log::v1::command::Command as C;
use raft_server::row::{self, sql};

use super::log::{Log, chunk, number, open, replica_bytes, seal_with_copies};
use super::reclaim::{self, ATTEMPTS, UPLOADS};
use crate::cluster::store::replica::ReplicaRow;
use crate::cluster::store::{counter, disk};
use crate::replica_sum::{ReplicaSum, range_of};

#[derive(Clone, Debug)]
enum Step {
    Reclaim(reclaim::Step),
    /// Seals chunks with one copy each and the given replication factor.
    SealOne(u64, Vec<u64>, u32),
    /// A node reports damaged copies.
    Suspect(u64, Vec<u64>),
}

fn step() -> impl Strategy<Value = Step> {
    let attempts = || proptest::collection::vec(1..=ATTEMPTS, 1..3);
    prop_oneof![
        6 => reclaim::step().prop_map(Step::Reclaim),
        3 => (1..=UPLOADS, attempts(), 1..=4_u32)
            .prop_map(|(upload, attempts, copies)| Step::SealOne(upload, attempts, copies)),
        1 => (1..=2_u64, attempts()).prop_map(|(node, attempts)| Step::Suspect(node, attempts)),
    ]
}

fn count(log: &Log, query: &str, parameters: impl rusqlite::Params) -> u64 {
    log.connection.query_row(query, parameters, |row| row.get::<_, i64>(0)).unwrap().cast_unsigned()
}

fn recounted(log: &Log) -> [u64; 4] {
    let kept = || [sql(Chunk::Live), sql(Chunk::Marked)];
    [
        count(log, "SELECT count(*) FROM chunks WHERE state IN (?1, ?2)", kept()),
        count(log, "SELECT coalesce(sum(length), 0) FROM chunks WHERE state IN (?1, ?2)", kept()),
        count(
            log,
            "SELECT count(*) FROM chunks c WHERE state IN (?1, ?2)
             AND (SELECT count(*) FROM replicas r WHERE r.attempt = c.attempt AND r.state = 2) < c.copies",
            kept(),
        ),
        count(log, "SELECT count(*) FROM uploads WHERE state = ?1", [sql(Upload::Open)]),
    ]
}

type Sums = BTreeMap<(i64, AttemptId), ReplicaSum>;

fn recorded_sums(log: &Log) -> Sums {
    let mut rows = log.connection.prepare("SELECT disk, first, replicas, hashes FROM replica_sums").unwrap();
    let read = |row: &rusqlite::Row<'_>| {
        let sum = ReplicaSum { replicas: row.get(2)?, hashes: row.get(3)? };
        Ok(((row.get(0)?, AttemptId::from_bytes(row.get(1)?)), sum))
    };
    rows.query_map([], read).unwrap().map(Result::unwrap).collect()
}

fn recounted_sums(log: &Log) -> Sums {
    let mut sums = Sums::new();
    for row in row::all::<ReplicaRow>(&log.connection, "SELECT * FROM replicas", []).unwrap() {
        let sum = sums.entry((row.disk, range_of(row.attempt))).or_default();
        *sum = *sum + ReplicaSum::of(row.id());
    }
    sums
}

proptest! {
    #[test]
    fn counts_equal_a_recount(steps in proptest::collection::vec(step(), 1..80)) {
        let mut log = Log::with_nodes(2);
        let mut released = 0;
        for step in steps {
            match step {
                Step::Reclaim(step) => reclaim::execute(&mut log, &mut released, step),
                Step::SealOne(upload, attempts, copies) => {
                    if let Some(number) = number(&log.apply(open(upload, 100))) {
                        let chunks = attempts.iter().map(|sequence| chunk(*sequence, &[1])).collect();
                        log.apply(seal_with_copies(copies, upload, number, chunks));
                    }
                }
                Step::Suspect(node_id, attempts) => {
                    let replicas = attempts.into_iter().map(replica_bytes).collect();
                    log.apply(C::SuspectReplicas(SuspectReplicas { node_id, replicas }));
                }
            }
            let counters = [
                counter::CHUNKS,
                counter::CHUNK_BYTES,
                counter::SHORT_CHUNKS,
                counter::UPLOADS_OPEN,
            ];
            prop_assert_eq!(counters.map(|counter| log.counter(counter)), recounted(&log));
            let too_modest = "SELECT count(*) FROM chunks c JOIN manifest m ON m.attempt = c.attempt
                              JOIN versions v ON v.version = m.version WHERE v.state IN (1, 2, 4) AND c.copies < v.copies";
            prop_assert_eq!(count(&log, too_modest, []), 0, "a chunk's replication factor is below that of a version that holds it");
            prop_assert_eq!(recorded_sums(&log), recounted_sums(&log));
            for disk in disk::all(&log.connection).unwrap() {
                let wanted = "SELECT count(*) FROM replicas WHERE disk = ?1 AND state < 4";
                let there = count(&log, wanted, [disk.disk]);
                prop_assert_eq!(disk.replicas, there);
                let staying = "SELECT coalesce(sum(length), 0) FROM replicas r JOIN chunks c ON c.attempt = r.attempt
                               WHERE disk = ?1 AND r.state IN (1, 2, 3)";
                prop_assert_eq!(disk.bytes, count(&log, staying, [disk.disk]));
            }
        }
    }
}
