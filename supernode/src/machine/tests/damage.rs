//! If a row holds a value that no build writes, every reader returns an error and none substitutes a default (P5).

use common::ids::{ClusterId, DirectoryId, IdempotencyKey, UploadId, UserId, VersionId};
use common::time::ClusterTime;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::rights::Rights;
use raft_server::row;
use rusqlite::Connection;

use crate::files::read::list::{Listing, recursive};
use crate::machine::fixture::{ALPHA, TestGroup};
use crate::model::access::entry_grant;
use crate::model::access::entry_period::Period;
use crate::model::access::heirs;
use crate::model::access::{access_key, grant, key, key_details, key_use, revocation, share, share_target, user};
use crate::model::audit::audit_log;
use crate::model::backups::{backup, recovery};
use crate::model::buckets::{
    bucket, dropped_store, kv_store, restrictions, settings, tier_ownership, tier_table, usage,
};
use crate::model::clusters::cluster::{self, ClusterNumber};
use crate::model::clusters::departure::Departure;
use crate::model::clusters::holders::Holdings;
use crate::model::clusters::overview::Overview;
use crate::model::clusters::reconcile::StoredFile;
use crate::model::clusters::{backlog, cache_rule, policy, site, spread};
use crate::model::error::ApplyError;
use crate::model::names::entry::stat;
use crate::model::names::{arrival, history, past_imports, subtree_totals};
use crate::model::totals::installation;
use crate::model::trash::{deadline, purge, reschedule, spare, trash_item};
use crate::model::uploads::{lost, moves, session};
use crate::model::versions::{content, edited, extents, multipart, version};
use crate::model::write::entry_saves::Save;
use crate::model::{counter, quotas, requests};
use crate::replication::tests::World;
use crate::uploads::progress;

/// Columns that identify rows. Changing their value makes a query find a different row or none, rather than fail.
const NAMES_OF_ROWS: [&str; 29] = [
    "chain_id",
    "patch_id",
    "snapshot_id",
    "child_id",
    "mount_id",
    "blob_id",
    "multipart_id",
    "low",
    "high",
    "store_id",
    "number",
    "group_id",
    "grantee",
    "position",
    "original_id",
    "user_id",
    "bucket_id",
    "owner",
    "directory_id",
    "parent_id",
    "version_id",
    "upload_id",
    "trash_id",
    "cluster",
    "target",
    "sequence",
    "first",
    "key_id",
    "request_id",
];

/// A names group with rows in every table.
fn populated_group() -> TestGroup {
    let mut bench = crate::mounts::tests::patches::fill_tables(TestGroup::new());
    let mut opening = bench.open_command("ada", "/ada/d/x");
    opening.metadata = vec![log::Metadata { key: "k".to_owned(), value: "v".to_owned() }];
    opening.condition = Some(log::Condition { if_absent: true, ..log::Condition::default() });
    opening.source = Some(Default::default());
    let open = bench.open_with(opening).unwrap();
    fill_gateway_tables(&mut bench, open);
    bench.grant("ada", "/ada/d", "bob", Rights::LIST);
    bench.create_key("ada", "/", Rights::READ).unwrap();
    let chosen = log::CreateKey { lifetime_millis: Some(1000), ..crate::access::tests::chosen_keys::chosen(1) };
    bench.change("root", log::change_access::Change::CreateKey(chosen));
    bench.run(crate::access::tests::chosen_keys::login(1, false)).unwrap();
    bench.change("root", log::change_access::Change::CreateStore(crate::stores::tests::store("db", 7)));
    bench.change("root", log::change_access::Change::CreateStore(crate::stores::tests::store("old", 8)));
    bench.grant("ada", "/old", "bob", Rights::LIST);
    bench.change("root", log::change_access::Change::DropStore("old".into()));
    bench.put("ada", "/ada/d/y");
    bench.put_small("ada", "/ada/d/small", b"small");
    bench.begin_moves(0, 0);
    bench.put("ada", "/ada/z");
    bench.delete("ada", "/ada/z", false);
    bench.put("ada", "/ada/gone");
    bench.delete_keeping("/ada/gone", 0);
    bench.expire(10);
    let rotate = log::RotateSigningKey { seed: vec![7; 32].into(), replaces: None };
    bench.run(Command::RotateSigningKey(rotate)).unwrap();
    bench.apply(bench.keyed("ada", [9; 16], Command::MakeDirectory(bench.directory_command("ada", "/ada/e"))));
    let bob = bench.caller("bob");
    let logout =
        log::Logout { caller: Some(bob), user_id: bob.user_id, login_id: Some(bob.login_id), expires_millis: 1 };
    bench.run(Command::Logout(logout)).unwrap();
    bench.open_in_memory(bench.open_command("ada", "/ada/lost"));
    bench.run(Command::CloseUploads(log::CloseUploads {})).unwrap();
    crate::snapshots::tests::tables::fill(&mut bench);
    fill_object_tables(&mut bench);
    crate::mounts::tests::fill_tables(&mut bench);
    crate::losses::tests::fill_tables(&mut bench);
    bench.tables.execute("INSERT INTO postponed_trash VALUES (1, 1000)", []).unwrap();
    let mut world = World::new(bench, 2);
    world.set_policy(2, true);
    world.report(1, true, Vec::new());
    let held = world.upload(0, "/ada/held").unwrap();
    world.publish(&held);
    world.set_policy(2, false);
    let bench = world.group;
    bench
        .tables
        .execute_batch("INSERT INTO backups VALUES (1, x''); INSERT INTO cluster_timelines VALUES (1, 1)")
        .unwrap();
    let tier = "INSERT INTO tiers VALUES (1, 'cold', x'', zeroblob(32), 0, 0);
                INSERT INTO bucket_tiers SELECT min(bucket_id), 1, 0, 0 FROM buckets";
    bench.tables.execute_batch(tier).unwrap();
    let recovery = "INSERT INTO tier_owners VALUES (1, 1, 1); INSERT INTO adoptions VALUES (1, 1, 1, 0, 1, '', x'')";
    bench.tables.execute_batch(recovery).unwrap();
    bench.tables.execute_batch("UPDATE user_defaults SET quota_bytes = 1").unwrap();
    bench.tables.execute_batch("UPDATE users SET quota_bytes = 1000000; UPDATE uploads SET if_version = 1").unwrap();
    let limited = "INSERT INTO directory_quotas SELECT directory_id, bucket_id, 1000000, 1000000 FROM buckets LIMIT 1";
    bench.tables.execute_batch(limited).unwrap();
    bench.tables.execute_batch("UPDATE bucket_details SET quota_bytes = 1000000").unwrap();
    bench.tables.execute_batch("UPDATE bucket_restrictions SET max_file_bytes = 1000").unwrap();
    bench
}

fn fill_object_tables(bench: &mut TestGroup) {
    bench.enable_versioning();
    bench.put_key("ada", "twice//written", b"first").unwrap();
    bench.put_key("ada", "twice//written", b"second").unwrap();
    bench.put_key("ada", "marked/", b"").unwrap();
    let upload = bench.begin_multipart();
    bench.put_part(upload, 1, 5);
    let unfinished = "INSERT INTO trash_purges VALUES (1, 1, 1); INSERT INTO trash_reschedules VALUES (1, 1, 1)";
    bench.tables.execute_batch(unfinished).unwrap();
    bench.tables.execute_batch("INSERT INTO removed_buckets VALUES ('removed', 1)").unwrap();
}

fn read_object_tables(tables: &Connection) -> rusqlite::Result<()> {
    for one in bucket::all(tables, 100)? {
        settings::configuration(tables, one.id)?;
        usage::of_bucket(tables, &one)?;
        spare::bytes(tables, one.id)?;
        quotas::table::limits(tables, one.directory)?;
        arrival::vacated_seconds(tables, one.id)?;
    }
    arrival::vacated_seconds_of_removed(tables, "removed")?;
    for id in ids(tables, "SELECT version_id FROM edited_versions") {
        edited::by_id(tables, VersionId::new(id))?;
    }
    purge::next(tables)?;
    reschedule::next(tables)?;
    for id in ids(tables, "SELECT version_id FROM history") {
        history::by_version(tables, VersionId::new(id))?;
    }
    for id in ids(tables, "SELECT multipart_id FROM multiparts") {
        multipart::by_id(tables, id)?.map(|upload| upload.bytes_without_part(tables, 0)).transpose()?;
        extents::all(tables, VersionId::new(id))?;
    }
    Ok(())
}

fn fill_gateway_tables(bench: &mut TestGroup, open: UploadId) {
    crate::uploads::tests::progress::save(bench, "ada", open, 0, 1);
    crate::buckets::tests::restrictions::restrict(bench, Some(1000), &[]);
    let link = log::CreateShare { max_downloads: Some(1), ..crate::access::tests::shares::link(1, "/ada") };
    bench.change("ada", log::change_access::Change::CreateShare(link));
    bench.make_directory("ada", "/ada/shared");
    assert_eq!(bench.share("ada", "/ada/shared", "bob", Rights::READ), "ok");
    bench.tables.execute("INSERT INTO entry_saves VALUES (1, '/ada/e/', 1, 1, 0, zeroblob(32), 0)", []).unwrap();
}

fn read_gateway_tables(tables: &Connection) -> rusqlite::Result<()> {
    share_target::below(tables, "/", ("", 0), ClusterTime::default(), 100)?;
    entry_grant::at(tables, "/ada/shared/")?;
    row::all::<Period>(tables, "SELECT * FROM entry_periods", [])?;
    row::all::<Save>(tables, "SELECT * FROM entry_saves", [])?;
    for one in user::after(tables, "", 100)? {
        share::of_user(tables, one.id)?;
        progress::used_bytes(tables, one.id)?;
    }
    for id in ids(tables, "SELECT upload_id FROM uploads") {
        progress::of_upload(tables, UploadId::new(id))?;
    }
    bucket::all(tables, 100)?.iter().try_for_each(|bucket| restrictions::of(tables, bucket.id).map(drop))
}

fn fill_site_tables(tables: &Connection) {
    let rows = "INSERT OR REPLACE INTO assigned_sites VALUES (1, 1);
                INSERT OR REPLACE INTO bucket_spreads SELECT bucket_id, 1 FROM buckets;
                INSERT OR REPLACE INTO cache_resets VALUES (1, 1);
                INSERT OR REPLACE INTO cluster_observations VALUES (1, 1, 0, 1, 1, 1);
                INSERT INTO departures VALUES (1 << 40, 1, 0, 0, 1, 2)";
    tables.execute_batch(rows).unwrap();
}

fn read_site_tables(tables: &Connection) -> rusqlite::Result<()> {
    for one in cluster::all(tables)? {
        site::after_report(tables, &one, "lyon")?;
        cache_rule::last_reset(tables, one.number)?;
    }
    for one in bucket::all(tables, 100)? {
        spread::last_cluster(tables, one.id)?;
    }
    row::all::<Departure>(tables, "SELECT * FROM departures", [])?;
    Holdings::read(tables).map(drop)
}

fn ids(tables: &Connection, statement: &str) -> Vec<u64> {
    row::all(tables, statement, []).unwrap()
}

/// Reads every row of every table, as requests and commands do.
fn read_everything(tables: &Connection) -> Result<(), ApplyError> {
    for one in user::after(tables, "", 100)? {
        for owned in bucket::of_owner(tables, one.id)? {
            bucket::details(tables, owned.id)?;
            policy::of(tables, owned.id)?;
            tier_table::policy(tables, owned.id)?;
        }
        for key in access_key::of_user(tables, one.id)? {
            key_details::of_key(tables, key.id)?;
            crate::model::access::expiry::deadline(tables, &key)?;
            key_use::last_wall_millis(tables, key.id)?;
        }
        grant::held_below(tables, one.id, "/", Rights::ALL, 10)?;
        requests::find(tables, one.id, IdempotencyKey::new([9; 16]))?;
        let root = common::path::RemotePath::root();
        let listed = Listing { directories: true, ..Listing::first_page(&root, 100, 1000) };
        recursive(tables, one.unrestricted_caller(), &listed)?;
    }
    read_gateway_tables(tables)?;
    read_object_tables(tables)?;
    crate::mounts::tests::read_tables(tables)?;
    crate::mounts::tests::patches::read_tables(tables)?;
    crate::snapshots::tests::tables::read(tables)?;
    key::all(tables)?;
    kv_store::all(tables)?;
    dropped_store::all(tables)?;
    dropped_store::grants(tables, 8)?;
    tier_table::all(tables)?;
    tier_ownership::owning_timeline(tables, 1, ClusterNumber::new(1))?;
    crate::backups::adopt::tests::read_tables(tables)?;
    backup::all(tables)?;
    recovery::cluster_timeline(tables, ClusterNumber::new(1))?;
    Overview::read(tables)?;
    read_site_tables(tables)?;
    counter::BACKLOG_SCAN.get(tables)?;
    past_imports::is_scanning(tables)?;
    for task in backlog::page(tables, VersionId::new(0), 100)? {
        StoredFile::find(tables, task.version)?;
    }
    audit_log::after(tables, 0, 100)?.try_for_each(|record| record.map(drop))?;
    revocation::after(tables, 0, 100)?;
    for one in cluster::all(tables)? {
        cluster::pending_releases(tables, one.number, 0, 10)?;
    }
    for id in ids(tables, "SELECT upload_id FROM uploads") {
        session::by_id(tables, UploadId::new(id))?;
        audit_log::load_source(tables, UploadId::new(id))?;
    }
    for id in ids(tables, "SELECT version_id FROM versions") {
        let row = version::by_id(tables, VersionId::new(id))?;
        if let Some(row) = row.filter(|row| row.cluster == ClusterNumber::NONE && row.extent_count() == 0) {
            content::read_checked(tables, row.id, row.size_bytes)?;
            moves::stored_as(tables, row.id)?;
        }
    }
    for id in ids(tables, "SELECT directory_id FROM directories") {
        subtree_totals::of(tables, DirectoryId::new(id))?;
        subtree_totals::markers(tables, DirectoryId::new(id))?;
    }
    crate::model::access::user_defaults::quota_bytes(tables)?;
    heirs::by_name(tables, "leaver")?;
    let root = user::by_id(tables, UserId::new(1))?.map(|root| root.unrestricted_caller());
    if let Some(root) = root {
        stat(tables, root, &"/ada/d".parse().unwrap())?;
    }
    trash_item::items_of_all(tables, 1000, 100)?;
    trash_item::due(tables, ClusterTime::from_millis(1 << 40))?;
    deadline::restorable(tables, 1, ClusterTime::from_millis(1 << 60))?;
    for counter in [counter::USER, counter::BUCKET, counter::CLUSTER, counter::SIGNING_KEY] {
        counter.get(tables)?;
    }
    for counter in [counter::UPLOADS_CLOSED, counter::TRASH, counter::DIRECTORY, counter::UPLOAD] {
        counter.get(tables)?;
    }
    counter::REVOCATION.get(tables)?;
    counter::INLINE_BYTES.get(tables)?;
    counter::MOVED_UP_TO.get(tables)?;
    for id in ids(tables, "SELECT first FROM uploads_lost") {
        lost::contains(tables, UploadId::new(id))?;
    }
    lost::forget(tables, ClusterTime::default(), 1000)?;
    crate::losses::tests::read_tables(tables)?;
    cluster::by_id(tables, ClusterId::new(ALPHA))?;
    installation(tables)?;
    Ok(())
}

/// Returns (table, column) for every column whose SQL type is `of`.
fn columns(tables: &Connection, of: &str) -> Vec<(String, String)> {
    let mut statement = tables
        .prepare(
            "SELECT m.name, c.name FROM sqlite_schema m JOIN pragma_table_info(m.name) c
             WHERE m.type = 'table' AND m.name != 'names_schema' AND m.name NOT LIKE 'consensus%'
             AND c.type = ?1 ORDER BY 1, 2",
        )
        .unwrap();
    let rows = statement.query_map([of], |row| Ok((row.get(0)?, row.get(1)?)));
    rows.unwrap().collect::<rusqlite::Result<_>>().unwrap()
}

fn assert_damage_fails_read(bench: &TestGroup, table: &str, column: &str, value: &str) {
    let rows: i64 = bench.count(table);
    assert!(rows > 0, "nothing in {table}");
    bench.tables.execute_batch("SAVEPOINT damage").unwrap();
    // Damages only one row, so that unique columns stay unique.
    let order = if table == "uploads" || table == "users" { "DESC" } else { "ASC" };
    let statement = format!(
        "UPDATE {table} SET {column} = {value}
         WHERE {column} IN (SELECT {column} FROM {table} WHERE {column} NOT NULL ORDER BY {column} {order} LIMIT 1)"
    );
    bench.tables.execute(&statement, []).unwrap();
    let outcome = read_everything(&bench.tables);
    assert!(
        matches!(outcome, Err(ApplyError::Sql(_))),
        "{table}.{column} = {value} was read as if nothing were wrong: {outcome:?}"
    );
    bench.tables.execute_batch("ROLLBACK TO damage; RELEASE damage").unwrap();
}

#[test]
fn damaged_rows_fail_their_readers() {
    let bench = populated_group();
    let edited = "INSERT INTO edited_versions VALUES (1 << 40, 1, 1, x'', 0, 1, 1);
                  INSERT INTO spare_trash VALUES (1 << 40, 1, 1, 0)";
    bench.tables.execute_batch(edited).unwrap();
    bench.tables.execute_batch("INSERT INTO heirs VALUES (1 << 40, 'leaver', 1)").unwrap();
    fill_site_tables(&bench.tables);
    read_everything(&bench.tables).unwrap();
    let blobs = columns(&bench.tables, "BLOB");
    assert!(blobs.len() >= 9, "{blobs:?}");
    // Skips the key and the command digest of stored replies, because they are only used to match a request to its
    // reply.
    let by_key =
        |table: &str, column: &str| (table, column) == ("requests", "idempotency_key") || column == "command_digest";
    // Only gateways can decode the progress of uploads, and the digests of imports are only compared in SQL.
    let is_opaque = |table: &str| table.contains("progress") || table == "past_imports";
    for (table, column) in blobs.iter().filter(|(table, column)| !by_key(table, column) && !is_opaque(table)) {
        assert_damage_fails_read(&bench, table, column, "x'ff'");
    }
    for (table, column) in columns(&bench.tables, "INTEGER") {
        // These columns are only compared in SQL, and are never read.
        let unread = [
            ("requests", "latest_millis"),
            ("kv_stores", "earlier"),
            ("user_defaults", "id"),
            ("used_tokens", "expires_millis"),
            ("loss_totals", "cause"),
            ("bucket_holders", "replicated"),
            ("bucket_holders", "versions"),
            ("unreadable_versions", "inode"),
            ("unreadable_versions", "last_trash_id"),
            ("unreadable_versions", "last_snapshot_id"),
            ("path_locks", "is_deep"),
            ("path_locks", "is_shared"),
            ("tier_owners", "tier_id"),
            ("held_versions", "after_id"),
            ("held_versions", "last_id"),
            ("held_versions", "size_bytes"),
            ("unsent_paths", "delegation_id"),
            ("unsent_paths", "scope"),
            ("spare_trash", "turn"),
            // Every value of these two is valid.
            ("deletion_series", "channel"),
            ("former_entries", "is_moved"),
            ("spare_trash", "cost_bytes"),
        ]
        .contains(&(&table, &column));
        // Only trimming fills and reads these tables. `audit/tests.rs` damages them.
        let is_audit_index = table.starts_with("audit_");
        // Times before 1970 are valid.
        if !unread && !is_audit_index && !column.ends_with("_nanos") && !NAMES_OF_ROWS.contains(&column.as_str()) {
            assert_damage_fails_read(&bench, &table, &column, "-1");
        }
    }
}

#[test]
fn numbers_too_large_for_the_tables_do_not_stop_the_member() {
    let mut bench = populated_group();
    let largest = u64::MAX;
    let ada = bench.caller("ada");
    let mut opening = bench.open_command("ada", "/ada/n");
    opening.condition = Some(log::Condition { if_version: Some(largest), ..log::Condition::default() });
    let commands = [
        Command::OpenUpload(opening),
        Command::AbortUpload(log::AbortUpload { caller: Some(ada), upload_id: largest, opening: None }),
        Command::Delete(log::Delete { if_version: Some(largest), ..bench.delete_command("ada", "/ada/d/y") }),
        bench.restore_command("ada", largest, "", ""),
        Command::CreateUser(log::CreateUser {
            caller: Some(bench.caller("root")),
            name: "eve".to_owned(),
            quota_bytes: Some(largest),
            ..log::CreateUser::default()
        }),
        Command::MaintainSnapshots(log::MaintainSnapshots { bucket_id: largest, ..Default::default() }),
        Command::ChangeSnapshot(log::ChangeSnapshot { caller: Some(ada), wall_millis: largest, ..Default::default() }),
        Command::ReleasesRecorded(log::ReleasesRecorded { cluster_id: ALPHA.to_vec().into(), sequence: largest }),
    ];
    for command in commands {
        let name = format!("{command:?}");
        assert_eq!(bench.code(command), "E_NUMBER", "{name}");
    }
    // An invalid number in a batch does not block the other items.
    let id = bench.open("ada", "/ada/m");
    let mut publishing = bench.publish_command(id, 1);
    publishing.items.extend(bench.publish_command(UploadId::new(largest), 1).items);
    publishing.outcomes_recorded = vec![largest];
    assert_eq!(bench.code(Command::Publish(publishing)), "ok");
    assert_eq!(bench.state(id), common::lifecycle::Session::Published);
    let abandoned = log::AbandonedUploads { cluster_id: ALPHA.to_vec().into(), upload_ids: vec![largest] };
    assert_eq!(bench.code(Command::AbandonedUploads(abandoned)), "ok");
    // The retention time makes the expiry time overflow.
    bench.delete_keeping("/ada/d/y", largest);
    bench.check_accounts();
}
