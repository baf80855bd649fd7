//! The audit records that commands write, and the size limit of the log.

use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::rights::Rights;

use crate::machine::fixture::TestGroup;
use crate::model::audit::audit_log;
use crate::model::counter;

fn lines(group: &TestGroup, after: u64) -> Vec<String> {
    let line = |it: proto::audit::v1::Record| {
        format!("{} {} {}{}", it.user, it.action, it.path, if it.denied { " denied" } else { "" })
    };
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
