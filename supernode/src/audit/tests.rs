//! The audit records that commands write, and the size limit of the log.

use proto::audit::v1::{BatchId, Record};
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::rights::Rights;

use crate::machine::fixture::TestGroup;
use crate::model::audit::{audit_log, eviction};
use crate::model::{counter, levels};

fn lines(group: &TestGroup, after: u64) -> Vec<String> {
    let line = |it: Record| format!("{} {} {}{}", it.user, it.action, it.path, if it.denied { " denied" } else { "" });
    audit_log::after(&group.tables, after, 10_000).unwrap().map(|record| line(record.unwrap())).collect()
}

#[test]
fn changes_and_denials_are_recorded_once_and_in_order() {
    let mut group = TestGroup::new();
    let start = counter::AUDIT.get(&group.tables).unwrap();
    group.try_put("bob", "/ada/small", 1);
    let small = group.put_command("bob", "/ada/small", b"x");
    let large = group.open("ada", "/ada/large");
    for _retry in 0..2 {
        group.grant("ada", "/ada", "bob", Rights::WRITE);
        group.code(Command::PutFile(small.clone()));
        group.publish(large, 100);
        group.delete("ada", "/ada/missing", false);
    }
    group.rename("ada", "/ada/small", "/ada/moved", false);
    group.delete("bob", "/ada/large", false);
    let expected = [
        "bob upload /ada/small denied",
        "ada grant.add /ada",
        "bob upload /ada/small",
        "ada upload /ada/large",
        "ada move /ada/small",
        "bob delete /ada/large denied",
    ];
    assert_eq!(lines(&group, start), expected);
}

#[test]
fn a_flood_is_trimmed_without_evicting_permission_changes() {
    let mut group = TestGroup::new();
    group.grant("ada", "/ada/shared", "bob", Rights::READ);
    for number in 0..500 {
        group.make_directory("bob", &format!("/ada/{number}"));
        group.make_directory("bob", &format!("/bob/{number}"));
    }
    assert!(eviction::needs_trim(&group.tables, 8000).unwrap());
    group.run(Command::TrimAudit(log::TrimAudit { bytes_max: 8000 })).unwrap();
    assert!(!eviction::needs_trim(&group.tables, 8000).unwrap());
    let stored: u64 = raft_server::row::one(&group.tables, "SELECT sum(20 + length(record)) FROM audit", []).unwrap();
    assert_eq!(audit_log::size_bytes(&group.tables).unwrap(), stored);
    let kept = |line: &str| lines(&group, 0).iter().any(|found| found == line);
    assert!(kept("ada grant.add /ada/shared") && kept("bob mkdir /bob/499") && kept("bob mkdir /ada/499 denied"));
    assert!(!kept("bob mkdir /bob/0") && !kept("bob mkdir /ada/0 denied"));
}

fn append(group: &mut TestGroup, record: Record, batch: Option<BatchId>) {
    group.run(Command::AppendAudit(log::AppendAudit { records: vec![record], batch })).unwrap();
}

fn trim_to_limit(group: &mut TestGroup) {
    while eviction::needs_trim(&group.tables, 8000).unwrap() {
        group.run(Command::TrimAudit(log::TrimAudit { bytes_max: 8000 })).unwrap();
    }
    assert!(audit_log::size_bytes(&group.tables).unwrap() <= 8000);
}

#[test]
fn no_flood_by_others_evicts_the_records_of_an_administrator() {
    let mut group = TestGroup::new();
    let narrow_key = group.create_key("root", "/ada/shared", Rights::ALL).unwrap();
    group.grant("root", "/ada/shared", "bob", Rights::READ);
    for number in 0..100 {
        for user in ["ada", &narrow_key] {
            let rights = if number % 2 == 0 { Rights::READ } else { Rights::WRITE };
            assert_eq!(group.grant(user, "/ada/shared/inner", "bob", rights), "ok");
        }
        let by_users = ["copy", "key.create", "bucket.set", "snapshot.create", "unknown"].map(|it| ("bob", it));
        let side_effects = ["share.end", "expire", "snapshot.delete"].map(|action| ("", action));
        for (user, action) in by_users.into_iter().chain(side_effects) {
            append(&mut group, Record { user: user.into(), action: action.into(), ..Record::default() }, None);
        }
        group.make_directory("bob", "/ada/denied");
    }
    trim_to_limit(&mut group);
    assert!(lines(&group, 0).contains(&"root grant.add /ada/shared".to_owned()));
}

#[test]
fn changes_of_data_evict_no_changes_of_permissions() {
    let mut group = TestGroup::new();
    group.grant("root", "/ada/first", "bob", Rights::READ);
    group.grant("ada", "/ada/second", "bob", Rights::READ);
    for action in ["copy", "expire", "object.tags", "object.lock", "multipart.create", "multipart.abort"] {
        for user in ["root", "bob"].repeat(100) {
            append(&mut group, Record { user: user.into(), action: action.into(), ..Record::default() }, None);
        }
    }
    trim_to_limit(&mut group);
    let kept = lines(&group, 0);
    assert!(["root grant.add /ada/first", "ada grant.add /ada/second"].iter().all(|it| kept.contains(&(*it).into())));
}

fn append_many(group: &mut TestGroup, user: &str, action: &str, count: usize) {
    let record =
        |number| Record { user: user.into(), action: action.into(), path: format!("/{number}"), ..Record::default() };
    let records = (0..count).map(record).collect();
    group.run(Command::AppendAudit(log::AppendAudit { records, batch: None })).unwrap();
}

fn has_line(group: &TestGroup, line: &str) -> bool {
    lines(group, 0).iter().any(|found| found == line)
}

#[test]
fn flood_evicts_only_the_oldest_records_of_its_own_user() {
    for action in ["copy", "grant.add", "download"] {
        let mut group = TestGroup::new();
        append_many(&mut group, "ada", action, 3);
        for _flood in 0..2 {
            append_many(&mut group, "bob", action, 2500);
            trim_to_limit(&mut group);
            assert!(has_line(&group, &format!("ada {action} /0")));
            assert!(has_line(&group, &format!("bob {action} /2499")));
            assert!(!has_line(&group, &format!("bob {action} /0")));
        }
    }
}

#[test]
fn two_floods_share_their_class_and_the_index_matches_the_log() {
    let mut group = TestGroup::new();
    for user in ["ada", "bob"] {
        append_many(&mut group, user, "copy", 1500);
        trim_to_limit(&mut group);
    }
    let kept = |prefix: &str| lines(&group, 0).iter().filter(|line| line.starts_with(prefix)).count();
    assert!(kept("ada copy") > 20 && kept("ada copy").abs_diff(kept("bob copy")) <= 4);
    let total = |query: &str| raft_server::row::one::<u64>(&group.tables, query, []).unwrap();
    assert_eq!(audit_log::size_bytes(&group.tables).unwrap(), total("SELECT sum(20 + length(record)) FROM audit"));
    let stored = total("SELECT sum(20 + length(record)) FROM audit WHERE position >> 55 = 6");
    for table in ["audit_classes", "audit_users", "audit_index"] {
        assert_eq!(total(&format!("SELECT sum(bytes) FROM {table} WHERE class = 6")), stored, "{table}");
    }
}

#[test]
fn denied_logins_with_invented_names_count_as_one_user() {
    let mut group = TestGroup::new();
    group.make_directory("bob", "/ada/denied");
    for number in 0..200 {
        let user = format!("guess{number}");
        append(&mut group, Record { user, action: "login".into(), denied: true, ..Record::default() }, None);
    }
    trim_to_limit(&mut group);
    assert!(has_line(&group, "bob mkdir /ada/denied denied"));
}

#[test]
fn earlier_level_evicts_the_oldest_records_and_its_log_is_indexed_after_the_upgrade() {
    let mut group = TestGroup::at_level(levels::PREVIOUS_LEVEL);
    append_many(&mut group, "ada", "delete", 1);
    append_many(&mut group, "bob", "delete", 200);
    trim_to_limit(&mut group);
    assert!(!has_line(&group, "ada delete /0"));
    append_many(&mut group, "ada", "delete", 1);
    group.migrate(levels::AUDIT_RULES);
    append_many(&mut group, "bob", "delete", 200);
    trim_to_limit(&mut group);
    assert!(has_line(&group, "ada delete /0"));
}

#[test]
fn damaged_index_fails_the_trim() {
    for table in ["audit_classes", "audit_users", "audit_index"] {
        let mut group = TestGroup::new();
        append_many(&mut group, "bob", "copy", 200);
        trim_to_limit(&mut group);
        group.tables.execute(&format!("UPDATE {table} SET bytes = -1"), []).unwrap();
        assert!(eviction::trim(&group.tables, 4000).is_err(), "{table}");
    }
}

#[test]
fn repeated_batch_is_stored_once_and_a_restarted_supernode_is_heard() {
    let mut group = TestGroup::new();
    let start = counter::AUDIT.get(&group.tables).unwrap();
    let first = 1 << 40;
    for (node_id, number, path) in [
        (1, first, "/first"),
        (1, first, "/repeated"),
        (2, first, "/other"),
        (1, first + 1, "/second"),
        (1, first, "/delayed"),
        (1, 7, "/restarted"),
    ] {
        let record = Record { user: "ada".into(), action: "download".into(), path: path.into(), ..Record::default() };
        append(&mut group, record, Some(BatchId { node_id, number }));
    }
    let expected = ["/first", "/other", "/second", "/restarted"].map(|path| format!("ada download {path}"));
    assert_eq!(lines(&group, start), expected);
}
