//! Tests the cost of SQL statements. No statement may scan a table that grows, and no command's cost may depend on the
//! amount of data.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use dbfs_tests::{statements, unbounded};
use proto::cluster_log::v1 as wire;
use rusqlite::Connection;
use wire::command::Command as C;

use super::log::{Log, abandon, attempt_bytes, chunk, open, replica_bytes, seal};
use crate::cluster::store::schema;

/// Tables with one row, or with one row per node, disk, key, counter or key-value store.
const SMALL: [&str; 11] = [
    "examined_disks",
    "names_group",
    "nodes",
    "disks",
    "keys",
    "counters",
    "notices",
    "kv_placements",
    "tiers",
    "tier_totals",
    "stripe_totals",
];

#[test]
fn no_statement_scans_an_unbounded_table() {
    let mut connection = Connection::open_in_memory().unwrap();
    let transaction = connection.transaction().unwrap();
    schema::create_latest(&transaction).unwrap();
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/cluster");
    let all = statements(&sources, &[]);
    assert!(all.len() > 40, "only {} statements were found", all.len());
    let mut bad = Vec::new();
    for one in &all {
        // The `UNION` query reads only the manifest rows of one chunk: the row that the chunk was written for, and the
        // rows that share the chunk.
        if one.sql.contains(" UNION ") {
            continue;
        }
        let lines = unbounded(&one.sql, &plan(&transaction, &one.sql), &SMALL);
        if !lines.is_empty() {
            bad.push(format!("{}: {}\n    {lines:?}", one.file.display(), one.sql));
        }
    }
    assert!(bad.is_empty(), "{}", bad.join("\n"));
}

fn plan(connection: &Connection, sql: &str) -> Vec<String> {
    let mut statement =
        connection.prepare(&format!("EXPLAIN QUERY PLAN {sql}")).unwrap_or_else(|error| panic!("{error}: {sql}"));
    let mut rows = statement.raw_query();
    let mut lines = Vec::new();
    while let Some(row) = rows.next().unwrap() {
        lines.push(row.get(3).unwrap());
    }
    lines
}

/// Returns how many instructions of SQLite's virtual machine it takes to apply `command`.
fn count_vm_steps(log: &mut Log, command: C) -> u64 {
    let count = Arc::new(AtomicU64::new(0));
    let counting = Arc::clone(&count);
    let count_one = move || {
        counting.fetch_add(1, Ordering::Relaxed);
        false
    };
    log.connection.progress_handler(1, Some(count_one)).unwrap();
    log.apply(command);
    log.connection.progress_handler(0, None::<fn() -> bool>).unwrap();
    count.load(Ordering::Relaxed)
}

/// Returns the cost of each command when the state has `size` rows of every kind.
#[allow(clippy::too_many_lines, reason = "one entry per command")]
fn costs(size: u64) -> Vec<(&'static str, u64)> {
    let mut log = Log::with_nodes(3);
    for upload in 1..=size {
        log.open_and_seal(upload, &[upload]);
        log.record_outcome(upload, false);
        log.mark(upload, 10);
        log.apply(abandon(&[10_000 + upload], None));
    }
    log.now += 1_000;
    log.doom(&(1..=size).collect::<Vec<_>>());
    log.open_and_seal(20_000, &[20_000]);
    let opened = 30_001;
    let number = super::log::number(&log.apply(open(opened, u64::MAX >> 1))).unwrap();
    log.declare_dead(2);
    let commands = [
        (
            "outcome",
            C::PublishOutcomes(wire::PublishOutcomes {
                outcomes: vec![wire::Outcome { upload_id: 20_000, published: false, ..wire::Outcome::default() }],
                acknowledged: vec![1],
            }),
        ),
        ("mark", C::MarkVersions(wire::MarkVersions { versions: vec![20_000], chunks_max: 10, undo_window_millis: 0 })),
        ("doom", C::DoomChunks(wire::DoomChunks { attempts: vec![attempt_bytes(20_000)], drop_delay_millis: 0 })),
        ("dropped", C::ChunksDropped(wire::ChunksDropped { node_id: 1, replicas: vec![replica_bytes(1)] })),
        (
            "forget",
            C::ForgetUploads(wire::ForgetUploads { ended_before_millis: u64::MAX >> 1, upload_ids: vec![10_001] }),
        ),
        ("abandon", abandon(&[30_000], None)),
        (
            "leave",
            C::MoveNodes(wire::MoveNodes {
                moves: vec![wire::MoveNode { node_id: 2, r#move: wire::NodeMove::Leave.into() }],
            }),
        ),
    ];
    let node_seen = wire::NodeSeen { node_id: 1, disk_ids: vec![vec![1; 16].into()], ..wire::NodeSeen::default() };
    let more = [
        ("reserve", C::ReserveNumbers(wire::ReserveNumbers { count: 10 })),
        ("open", open(40_000, u64::MAX >> 1)),
        ("touch", C::TouchUploads(wire::TouchUploads { upload_ids: vec![40_000], hold_millis: 0 })),
        ("seal", seal(opened, number, vec![chunk(50_000, &[1, 3]), chunk(50_001, &[1, 3])])),
        ("suspect", C::SuspectReplicas(wire::SuspectReplicas { node_id: 1, replicas: vec![replica_bytes(50_000)] })),
        (
            "begin copies",
            C::BeginCopies(wire::BeginCopies {
                node_id: 4,
                copies: vec![wire::PlannedCopy { attempt: attempt_bytes(50_000), disk_id: vec![4; 16].into() }],
            }),
        ),
        (
            "end copies",
            C::EndCopies(wire::EndCopies { node_id: 1, stored: vec![replica_bytes(50_001)], failed: Vec::new() }),
        ),
        (
            "drop surplus",
            C::DropSurplus(wire::DropSurplus {
                node_id: 1,
                replicas: vec![replica_bytes(50_001)],
                drop_delay_millis: 0,
            }),
        ),
        (
            "set repair",
            C::SetRepair(wire::SetRepair {
                paused: Some(true),
                accept_losses: true,
                rebalance_paused: Some(false),
                accept_unplanned: true,
                scrub_paused: Some(true),
                scrub_now: true,
                scrub_cancel: true,
            }),
        ),
        (
            "forget replicas",
            C::ForgetReplicas(wire::ForgetReplicas { node_id: 2, replicas_max: 5, replicas: vec![replica_bytes(1)] }),
        ),
        ("abandons reported", C::AbandonsReported(wire::AbandonsReported { upload_ids: vec![10_002] })),
        (
            "release",
            C::ReleaseVersions(wire::ReleaseVersions {
                releases: vec![wire::Release { sequence: 1, version: opened }],
            }),
        ),
        ("node seen", C::NodeSeen(node_seen)),
        ("rotate", C::RotateKeys(wire::RotateKeys { secret: vec![1; 32].into(), kept_max: 2 })),
        ("hold reclaim", C::HoldReclaim(wire::HoldReclaim { node_id: 1 })),
    ];
    let all = commands.into_iter().chain(more);
    all.map(|(name, command)| (name, count_vm_steps(&mut log, command))).collect()
}

#[test]
fn command_cost_does_not_grow_with_table_size() {
    for ((name, few), (_, many)) in costs(20).iter().zip(&costs(200)) {
        assert!(*few > 0, "{name} was not measured");
        assert!(*many <= few + few / 5 + 40, "{name}: {few} steps become {many}");
    }
}
