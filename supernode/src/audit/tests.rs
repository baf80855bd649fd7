//! The audit records that commands write, and the size limit of the log.

use proto::audit::v1::{BatchId, Record};
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::rights::Rights;

use crate::machine::fixture::TestGroup;
use crate::model::audit::audit_log;
use crate::model::counter;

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
    assert!(audit_log::needs_trim(&group.tables, 8000).unwrap());
    group.run(Command::TrimAudit(log::TrimAudit { bytes_max: 8000 })).unwrap();
    assert!(!audit_log::needs_trim(&group.tables, 8000).unwrap());
    let stored: u64 = service::row::one(&group.tables, "SELECT sum(20 + length(record)) FROM audit", []).unwrap();
    assert_eq!(audit_log::size_bytes(&group.tables).unwrap(), stored);
    let kept = |line: &str| lines(&group, 0).iter().any(|found| found == line);
    assert!(kept("ada grant.add /ada/shared") && kept("bob mkdir /bob/499") && kept("bob mkdir /ada/499 denied"));
    assert!(!kept("bob mkdir /bob/0") && !kept("bob mkdir /ada/0 denied"));
}

fn append(group: &mut TestGroup, record: Record, batch: Option<BatchId>) {
    group.run(Command::AppendAudit(log::AppendAudit { records: vec![record], batch })).unwrap();
}

fn trim_to_limit(group: &mut TestGroup) {
    while audit_log::needs_trim(&group.tables, 8000).unwrap() {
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
