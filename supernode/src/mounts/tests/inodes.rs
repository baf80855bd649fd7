//! Inode numbers and the times of directories, through every interface.

use proto::metadata::MODIFIED_NANOS;

use super::*;
use crate::model::upgrade::old_levels;

#[test]
fn number_survives_overwrites_and_moves_but_not_copies_or_restores() {
    let mut group = TestGroup::new();
    let first = group.put("ada", "/ada/f");
    let Inode { number, lineage, changed_nanos, .. } = group.inode("/ada/f");
    assert_eq!((lineage, changed_nanos), (first.get(), 1_000_000_000));
    let second = group.put("ada", "/ada/f");
    assert_eq!(group.inode("/ada/f").lineage, second.get());
    group.put_key("ada", "f", b"s3").unwrap();
    group.copy_file("/ada/f", None, "/ada/g").unwrap();
    group.copy_file("/ada/g", None, "/ada/f").unwrap();
    let before = group.inode("/ada/f");
    assert_eq!(group.rename("ada", "/ada/f", "/ada/d/f", false), "ok");
    assert_eq!((group.inode("/ada/d/f"), before.number), (before, number));
    assert_eq!(group.restore("ada", 1, "", ""), "ok");
    assert!(![number, group.inode("/ada/g").number].contains(&group.inode("/ada/f").number));
    assert_ne!(group.inode("/ada/f").lineage, lineage);
    group.check_accounts();
}

#[test]
fn number_follows_the_file_through_its_history() {
    let mut group = TestGroup::new().with_versioning(true);
    let versions = [b"1", b"2", b"3"].map(|content| group.put_key("ada", "f", content).unwrap());
    let number = group.inode("/ada/f").number;
    group.delete_key("f", Some(versions[2]));
    let before = group.inode("/ada/f");
    assert_eq!(group.rename("ada", "/ada/f", "/ada/g", false), "ok");
    assert_eq!((group.inode("/ada/g"), before.number), (before, number));
    let marker = row::one(&group.tables, "SELECT version_id FROM history WHERE marker", []).unwrap();
    group.delete_key("f", Some(marker));
    assert_ne!(group.inode("/ada/f").number, number);
    group.check_accounts();
}

#[test]
fn directory_times_change_with_every_name_within_one_millisecond() {
    let mut group = TestGroup::new();
    group.make_directory("ada", "/ada/d");
    let changes: [fn(&mut TestGroup); 11] = [
        |it| _ = it.put("ada", "/ada/d/f"),
        |it| _ = it.rename("ada", "/ada/d/f", "/ada/d/g", false),
        |it| _ = it.delete("ada", "/ada/d/g", false),
        |it| _ = it.restore("ada", 1, "", ""),
        |it| _ = it.rename("ada", "/ada/d/g", "/ada/g", false),
        |it| _ = it.put_key("ada", "d/implicit/k", b""),
        |it| _ = it.delete_key("d/implicit/k", None),
        |it| _ = it.make_directory("ada", "/ada/d/e/f"),
        |it| _ = it.rename("ada", "/ada/d/e", "/ada/e", false),
        |it| _ = it.rename("ada", "/ada/e", "/ada/d/new/e", false),
        |it| _ = it.delete("ada", "/ada/d/new", true),
    ];
    for (at, change) in changes.into_iter().enumerate() {
        let old = group.inode("/ada/d");
        change(&mut group);
        let new = group.inode("/ada/d");
        assert!(new.modified_nanos > old.modified_nanos && new.changed_nanos > old.changed_nanos, "change {at}");
    }
    let old = group.inode("/ada");
    group.put("ada", "/ada/g");
    assert_eq!(group.inode("/ada"), old, "new content changes no name");
    group.empty_trash_fully();
}

#[test]
fn set_time_of_a_directory_lasts_until_its_names_change() {
    let mut group = TestGroup::at_level(old_levels::LOST_CONTENT);
    group.write_directory("/ada/d", 7, &[(MODIFIED_NANOS, "-5")]);
    let versions = [group.put("ada", "/ada/d/f"), group.put("ada", "/ada/d/f")];
    group.migrate(old_levels::MOUNTS);
    assert_eq!(group.inode("/ada/d/f").number, 2 * versions[1].get(), "the earlier level stored no inode");
    assert_eq!(group.inode("/ada/d").modified_nanos, -5);
    group.write_directory("/ada/d", 7, &[(MODIFIED_NANOS, "6")]);
    assert_eq!(group.inode("/ada/d").modified_nanos, 6);
    assert_eq!(group.write(SHARED, "/ada/d/g", CHOSEN, b""), "ok");
    assert_eq!(group.set_attributes(SHARED, "/ada/d", &[("posix.mode", "700")], &[]), "ok");
    let Inode { modified_nanos, changed_nanos, .. } = group.inode("/ada/d");
    assert_eq!([modified_nanos, changed_nanos], [TIME_NANOS; 2]);
    assert_eq!(group.set_attributes(SHARED, "/ada/d", &[(MODIFIED_NANOS, "8")], &[]), "ok");
    assert_eq!(group.inode("/ada/d").modified_nanos, 8);
}

#[test]
fn unusable_numbers_are_refused_or_replaced() {
    let mut group = TestGroup::new();
    assert_eq!(group.mkdir(SHARED, "/ada/d", CHOSEN), "ok");
    for number in [0, 1, CHOSEN - 1, CHOSEN, 2 * CHOSEN, u64::MAX] {
        assert_eq!(group.mkdir(SHARED, "/ada/e", number), "E_NUMBER");
    }
    for number in [3, 2 * CHOSEN, u64::MAX] {
        assert_eq!(group.write(SHARED, "/ada/f", number, b""), "E_NUMBER");
        let place = Some(Place { directory: number, name: String::new() });
        assert_eq!(code(group.look_up("ada", place, number)), "E_NOT_FOUND");
    }
    assert_eq!([0, 1].map(|number| group.write(SHARED, "/ada/f", number, b"")), ["ok"; 2]);
    assert!(group.inode("/ada/f").number > ROOT_NUMBER);
}
