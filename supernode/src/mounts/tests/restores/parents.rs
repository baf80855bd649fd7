//! The attributes of the directories that a restore or a copy creates or meets.

use proto::names::v1::ExistingDirectory;

use super::*;

const FILE: &str = "/ada/home/sub/f";
const PARENTS: [&str; 2] = ["/ada/home", "/ada/home/sub"];

#[test]
fn parents_return_from_the_trash_and_merge_with_their_originals() {
    for deletion in [Deletion::Command, Deletion::Mount] {
        let mut group = TestGroup::with_home(false);
        let before = group.attributes(&PARENTS);
        group.delete_home(deletion, &FILES);
        // Another directory of the same name does not count.
        group.put("ada", "/ada/home/sub/other");
        group.set_attributes(SHARED, "/ada/home", &[(MODE, "0777")], &[]);
        let home = group.item("/ada/home");
        group.rename("ada", "/ada/home", "/ada/other", false);
        match group.item(FILE) {
            Some(item) => assert_eq!(group.restore("ada", item, "", ""), "ok"),
            None => assert_eq!(group.restore("ada", home.unwrap(), FILE, ""), "ok"),
        }
        assert_eq!(group.attributes(&PARENTS), before, "{deletion:?}");
        group.set_attributes(SHARED, "/ada/home", &[(UID, "6")], &[]);
        group.restore_all("/ada/home", "", "");
        assert!(FILES.iter().all(|path| group.node(path).is_some()));
        assert_eq!(group.entry("/ada/home").metadata[UID], "6");
    }
}

#[test]
fn parents_return_from_the_history_after_the_trash_has_expired() {
    for deletion in [Deletion::Command, Deletion::Mount] {
        for removes_marker in [false, true] {
            let mut group = TestGroup::with_home(true);
            let before = group.attributes(&PARENTS);
            let version = group.entry(FILE).version;
            group.delete_home(deletion, &FILES);
            pass_days(&mut group, 20);
            assert_eq!(group.count("trash"), 0);
            if removes_marker {
                let query = "SELECT version_id FROM history WHERE key = 'home/sub/f' AND marker";
                let marker = row::one(&group.tables, query, []).unwrap();
                group.delete_key("home/sub/f", Some(marker));
            } else {
                group.copy_file(FILE, Some(version), FILE).unwrap();
            }
            assert_eq!(group.attributes(&PARENTS), before, "{deletion:?}");
            group.check_accounts();
        }
    }
}

/// Removes a directory every day, which checks the older rows.
fn pass_days(group: &mut TestGroup, days: u64) {
    for _ in 0..days {
        group.now += DAY_MILLIS;
        group.expire(100);
        group.make_directory("ada", "/ada/daily");
        group.delete("ada", "/ada/daily", false);
    }
}

#[test]
fn former_directories_are_forgotten_with_their_files() {
    let mut group = TestGroup::with_home(false);
    group.delete_home(Deletion::Mount, &FILES);
    pass_days(&mut group, 20);
    assert_eq!(group.count("former_entries WHERE key != 'daily'"), 0);
}

#[test]
fn former_directories_are_bounded_and_their_eviction_widens_no_access() {
    let mut group = TestGroup::with_home(false);
    group.delete_home(Deletion::Mount, &FILES);
    group.make_directory("ada", "/ada/0");
    assert_eq!(group.set_attributes(SHARED, "/ada/0", &[("user.large", &"x".repeat(7500))], &[]), "ok");
    for number in 0..80 {
        assert_eq!(group.rename("ada", &format!("/ada/{number}"), &format!("/ada/{}", number + 1), false), "ok");
    }
    assert!(group.count("former_entries") < 60);

    group.restore_all(FILE, "", "");
    for path in PARENTS {
        assert_eq!(group.entry(path).metadata[MODE], "0700");
    }
    group.restore_incomplete("/ada/home", "/ada/other");
}

#[test]
fn parents_return_after_a_move_of_their_directory() {
    let mut group = TestGroup::with_home(false);
    let before = group.attributes(&PARENTS);
    group.delete("ada", FILE, false);
    group.rename("ada", "/ada/home", "/ada/moved", false);
    group.restore_all(FILE, "", "");
    assert_eq!(group.attributes(&PARENTS), before);
}

#[test]
fn snapshot_restores_parents_and_closes_a_directory_before_it_fills_it() {
    let mut group = TestGroup::with_home(false);
    let before = group.attributes(&PARENTS);
    group.snapshot("s");
    group.delete_home(Deletion::Mount, &FILES);
    assert!(group.begin_restore("s", "home/sub/f", "").unwrap().finished);
    assert_eq!(group.attributes(&PARENTS), before);

    assert!(!group.begin_restore("s", "home", "/ada/copy").unwrap().finished);
    assert_eq!(group.attributes(&["/ada/copy", "/ada/copy/sub"]), before);
    group.maintain_snapshots();
    group.check_accounts();
}

#[test]
fn restored_version_inherits_nothing() {
    let mut group = TestGroup::with_home(true);
    let before = group.entry(FILE);
    group.delete("ada", FILE, false);
    group.copy_file(FILE, Some(before.version), FILE).unwrap();
    assert_eq!(group.entry(FILE).metadata, before.metadata);
}

#[test]
fn existing_directory_keeps_what_its_writer_does_not_update() {
    let mut group = TestGroup::with_home(false);
    let before = group.attributes(&PARENTS);
    let write = |group: &mut TestGroup, existing: ExistingDirectory| {
        let command = log::MakeDirectory {
            caller: Some(group.caller("ada")),
            path: "/ada/home".into(),
            metadata: vec![log::Metadata { key: MODE.into(), value: "0755".into() }],
            existing: existing.into(),
            wall_millis: 1,
        };
        assert_eq!(group.code(Command::MakeDirectory(command)), "ok");
    };
    write(&mut group, ExistingDirectory::Keep);
    assert_eq!(group.attributes(&PARENTS), before);
    write(&mut group, ExistingDirectory::Update);
    let updated = group.entry("/ada/home").metadata;
    assert_eq!([UID, MODE, "user.note"].map(|key| updated[key].as_str()), ["5", "0755", "1"]);
    assert!(!updated.contains_key(ACL));
}
