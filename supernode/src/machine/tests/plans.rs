//! Cost tests for statements and commands: none may scan a growing table, and none may cost more as the data grows.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use dbfs_tests::{statements, unbounded};
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use rusqlite::Connection;

use crate::machine::fixture::{ALPHA, TestGroup, WINDOW_MILLIS, register_command, user_command};
use crate::model::backups::recovery;
use crate::model::names::entry;
use crate::model::search::index;
use crate::model::upgrade::migrations;
use crate::model::{levels, schema};

/// Tables that may be scanned, such as those with one row per cluster, store, signing key or counter. The inverted
/// index `documents` is listed because its query plans say `SCAN` for every lookup.
const SMALL: &[&str] = &[
    "revoked_server_keys",
    "authority",
    "settings",
    "invitations",
    "machines",
    "foundings",
    "sqlite_schema",
    "clusters",
    "cluster_links",
    "tiers",
    "webhooks",
    "kv_stores",
    "kv_dropped",
    "backlog_totals",
    "holder_totals",
    "departure_totals",
    "signing_keys",
    "counters",
    "names_schema",
    "position",
    "documents",
];
/// Statements for status reports, metrics and limits. They read a bounded number of rows per user or group, which is
/// acceptable because only administrators create users and groups.
const OF_ALL_USERS: [&str; 19] = [
    "SELECT coalesce(sum(bytes_below), 0) FROM buckets CROSS JOIN directories USING (directory_id)",
    "SELECT coalesce(sum(history_bytes), 0) FROM bucket_usage",
    "SELECT coalesce(sum(part_bytes), 0) FROM bucket_usage",
    "SELECT b.name, u.name, x.used_bytes - bytes_below - history_bytes - part_bytes - snapshot_bytes AS trash_bytes \
     FROM buckets b CROSS JOIN bucket_details x USING (bucket_id) CROSS JOIN bucket_usage USING (bucket_id) \
     CROSS JOIN directories USING (directory_id) CROSS JOIN users u ON u.user_id = b.owner \
     WHERE trash_bytes > 0 ORDER BY trash_bytes DESC, b.name LIMIT ?1",
    "SELECT * FROM change_feeds ORDER BY bucket_id",
    "SELECT count(name) FROM snapshots",
    "SELECT coalesce(sum(snapshot_bytes), 0) FROM bucket_usage",
    "SELECT count(*), count(lease) FROM mounts \
     WHERE expires_millis > ?1 AND mount_id NOT IN (SELECT mount_id FROM path_locks)",
    "SELECT count(*) FROM shares",
    "SELECT count(*) FROM bucket_policies WHERE clusters > 1",
    "SELECT count(*) FROM user_groups",
    "SELECT count(*) FROM access_keys",
    "SELECT count(*), coalesce(sum(grants), 0) FROM bucket_details",
    "SELECT count(*) FROM users WHERE name NOT GLOB 'group:*'",
    "SELECT count(*) FROM users WHERE quota_bytes > 0 AND used_bytes > quota_bytes / 10 * 9",
    "SELECT * FROM users WHERE name NOT GLOB 'group:*' ORDER BY used_bytes DESC, user_id LIMIT ?1",
    "SELECT count(*) FROM buckets WHERE copies = 1",
    "SELECT coalesce(sum(used_bytes), 0) FROM users",
    "SELECT coalesce(sum(d.files_below), 0) FROM buckets b CROSS JOIN directories d ON d.directory_id = b.directory_id",
];
/// Statements that run once, when the group raises its feature level.
const MIGRATIONS: [&str; 3] = [
    "SELECT * FROM access_keys k WHERE expires_millis IS NOT NULL \
     AND NOT EXISTS (SELECT 1 FROM key_ages a WHERE a.key_id = k.key_id) ORDER BY key_id LIMIT ?1",
    "UPDATE directories SET metadata = x'2001' WHERE files_below = 0 AND metadata = x'';",
    "SELECT target, name FROM trash WHERE kind = 1 AND instr(name, '~') ORDER BY trash_id",
];

#[test]
fn no_statement_scans_an_unbounded_table() {
    let tables = Connection::open_in_memory().unwrap();
    migrations::create_at(&tables, levels::LATEST).unwrap();
    schema::create_machine_tables(&tables).unwrap();
    schema::create_imported_history(&tables).unwrap();
    schema::create_webhook_tables(&tables).unwrap();
    schema::create_change_tables(&tables).unwrap();
    schema::create_share_pauses(&tables).unwrap();
    tables.execute_batch(recovery::DIGEST_INDEX).unwrap();
    tables.execute_batch(index::TABLES).unwrap();
    let times = [entry::directory_times(&tables, true).unwrap()];
    let variants: [(&str, &[&str]); 4] = [
        ("operator", &[">", ">="]),
        ("reach", &["path = ?1 AND is_deep", "path > ?1 || '/' AND path < ?1 || '0'"]),
        ("commit", &["last_commit"]),
        ("times", times.as_slice()),
    ];
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let all = statements(&sources, &variants);
    assert!(all.len() > 70, "only {} statements were found", all.len());
    let mut bad = Vec::new();
    for one in all.iter().filter(|one| !OF_ALL_USERS.iter().chain(&MIGRATIONS).any(|allowed| *allowed == one.sql)) {
        let plan = plan(&tables, &one.sql);
        let lines = unbounded(&one.sql, &plan, SMALL);
        if !lines.is_empty() {
            bad.push(format!("{}: {}\n    {lines:?}", one.file.display(), one.sql));
        }
    }
    assert!(bad.is_empty(), "{}", bad.join("\n"));
}

fn plan(tables: &Connection, sql: &str) -> Vec<String> {
    let mut statement =
        tables.prepare(&format!("EXPLAIN QUERY PLAN {sql}")).unwrap_or_else(|error| panic!("{error}: {sql}"));
    let mut rows = statement.raw_query();
    let mut lines = Vec::new();
    while let Some(row) = rows.next().unwrap() {
        lines.push(row.get(3).unwrap());
    }
    lines
}

/// Counts the SQLite virtual machine instructions that `work` takes.
fn count_vm_steps(bench: &mut TestGroup, work: impl FnOnce(&mut TestGroup)) -> u64 {
    let count = Arc::new(AtomicU64::new(0));
    let counting = Arc::clone(&count);
    let count_one = move || {
        counting.fetch_add(1, Ordering::Relaxed);
        false
    };
    bench.tables.progress_handler(1, Some(count_one)).unwrap();
    work(bench);
    bench.tables.progress_handler(0, None::<fn() -> bool>).unwrap();
    count.load(Ordering::Relaxed)
}

fn cost(bench: &mut TestGroup, command: Command) -> u64 {
    count_vm_steps(bench, |bench| drop(bench.run(command).unwrap()))
}

/// A names group with `size` rows of each kind.
fn populated_group(size: u64) -> TestGroup {
    let mut bench = TestGroup::new();
    let root = bench.caller("root");
    for at in 0..size {
        bench.put("ada", &format!("/ada/many/f{at}"));
        bench.put("ada", &format!("/ada/trash/t{at}"));
        assert_eq!(bench.delete("ada", &format!("/ada/trash/t{at}"), false), "ok");
        let given_up = bench.open("ada", &format!("/ada/up{at}"));
        bench.abort("ada", given_up).unwrap();
        let made = keyed_directory(&bench, &format!("/ada/dirs/d{at}"), at);
        assert!(bench.apply(made).refusal.is_none());
        let name = format!("user{at}");
        bench.run(Command::CreateUser(user_command(&name, at == 0, false, Some(root)))).unwrap();
    }
    for name in ["one", "two", "three"] {
        bench.put("ada", &format!("/ada/{name}"));
    }
    bench
}

fn keyed_directory(bench: &TestGroup, path: &str, key: u64) -> log::Command {
    bench.keyed("ada", u128::from(key).to_be_bytes(), Command::MakeDirectory(bench.directory_command("ada", path)))
}

/// The cost of each command, in an order in which every command has something to do.
fn costs(mut bench: TestGroup) -> Vec<(&'static str, u64)> {
    let (ada, root) = (bench.caller("ada"), bench.caller("root"));
    let opened = bench.open("ada", "/ada/new");
    let published = bench.publish_command(opened, 100);
    let open = [bench.open("ada", "/ada/given-up"), bench.open("ada", "/ada/abandoned")];
    let opening = bench.open_command("ada", "/ada/newer");
    let lasting = bench.open_command("ada", "/ada/lasting");
    let unrecorded = bench.open_in_memory(lasting);
    let small = bench.put_command("ada", "/ada/small", &[7; 1000]);
    let trash_ids: Vec<u64> = (1..=5).collect();
    let disable = log::SetUserEnabled { caller: Some(root), user_id: bench.user("user0").id.get(), enabled: false };
    let empty = log::EmptyTrash { caller: Some(ada), path: "/ada".to_owned(), trash_ids, parts: false };
    let delete = |path| Command::Delete(log::Delete { recursive: true, ..bench.delete_command("ada", path) });
    let rename =
        log::Rename { caller: Some(ada), from: "/ada/dirs".into(), to: "/ada/moved".into(), ..Default::default() };
    let moves = log::BeginMoves { cluster_id: ALPHA.to_vec().into(), kept_bytes_max: 0, lease_millis: 0 };
    let abort = log::AbortUpload { caller: Some(ada), upload_id: open[0].get(), opening: None };
    let abandoned = log::AbandonedUploads { cluster_id: ALPHA.to_vec().into(), upload_ids: vec![open[1].get()] };
    let expiry = log::ExpireSessions { idle_millis: 0, limit: 5, reserving_millis: Some(0) };
    let recorded = log::ReleasesRecorded { cluster_id: ALPHA.to_vec().into(), sequence: 2 };
    let commands = [
        ("publish", Command::Publish(published)),
        ("bootstrap", Command::CreateUser(user_command("late", true, true, None))),
        ("create user", Command::CreateUser(user_command("later", false, false, Some(root)))),
        ("disable", Command::SetUserEnabled(disable)),
        ("empty trash", Command::EmptyTrash(empty)),
        ("expire trash", Command::ExpireTrash(log::ExpireTrash { limit: 3, ..Default::default() })),
        ("restore", bench.restore_command("ada", 10, "", "")),
        ("delete", delete("/ada/one")),
        ("delete a tree", delete("/ada/many")),
        ("rename", Command::Rename(rename)),
        ("put a file", Command::PutFile(small)),
        ("begin moves", Command::BeginMoves(moves)),
        ("open", Command::OpenUpload(opening)),
        ("record", Command::RecordUploads(log::RecordUploads { openings: vec![unrecorded] })),
        ("abort", Command::AbortUpload(abort)),
        ("abandoned", Command::AbandonedUploads(abandoned)),
        ("close uploads", Command::CloseUploads(log::CloseUploads {})),
        ("reserve", Command::ReserveUploads(log::ReserveUploads { count: 10, closed_up_to: 0 })),
        ("expire sessions", Command::ExpireSessions(expiry)),
        ("releases recorded", Command::ReleasesRecorded(recorded)),
    ];
    let mut all = Vec::from_iter(commands.map(|(name, command)| (name, cost(&mut bench, command))));
    bench.now += 3 * WINDOW_MILLIS;
    let forget = bench.forget_command(&[3, 6], 6, 5);
    all.push(("forget", cost(&mut bench, forget)));
    let again = keyed_directory(&bench, "/ada/dirs2", u64::MAX);
    all.push(("with a key", count_vm_steps(&mut bench, |bench| assert!(bench.apply(again).refusal.is_none()))));
    all.push(("mount", count_vm_steps(&mut bench, crate::mounts::tests::fill_tables)));
    all.extend(costs_of_accounts_and_clusters(bench));
    all
}

fn costs_of_accounts_and_clusters(mut bench: TestGroup) -> Vec<(&'static str, u64)> {
    let (ada, root) = (bench.caller("ada"), bench.caller("root"));
    let logout = |login_id| {
        let expires_millis = u64::MAX >> 1;
        Command::Logout(log::Logout { caller: Some(root), user_id: ada.user_id, login_id, expires_millis })
    };
    let password = log::SetPassword { caller: Some(root), user_id: ada.user_id, password_hash: "another".to_owned() };
    let commands = [
        ("register", register_command("beta", [9; 16])),
        ("report", register_command("alpha", ALPHA)),
        ("rotate", Command::RotateSigningKey(log::RotateSigningKey { seed: vec![1; 32].into(), replaces: None })),
        ("log out", logout(Some(1))),
        ("log out everywhere", logout(None)),
        ("set password", Command::SetPassword(password)),
        ("retire", Command::RetireCluster(log::RetireCluster { caller: Some(root), name: "alpha".to_owned() })),
        ("settle", Command::SettleRetired(log::SettleRetired { limit: 3 })),
    ];
    commands.map(|(name, command)| (name, cost(&mut bench, command))).into()
}

#[test]
fn command_cost_does_not_grow_with_table_size() {
    let (few, many) = (costs(populated_group(20)), costs(populated_group(200)));
    for ((name, few), (_, many)) in few.iter().zip(&many) {
        assert!(*few > 0, "{name} was not measured");
        assert!(*many <= few + few / 5 + 40, "{name}: {few} steps become {many}");
    }
}
