//! One restore undoes the deletion of a directory, however it was deleted.

use proto::rights::Rights;

use super::*;

const CASES: [(bool, Deletion); 3] = [(true, Deletion::Command), (true, Deletion::Mount), (false, Deletion::Mount)];

fn many_files() -> Vec<String> {
    (0..30).map(|number| format!("/ada/home/sub/{number}")).chain(FILES.map(str::to_owned)).collect()
}

#[test]
fn directory_returns_with_its_files_but_not_with_those_deleted_earlier() {
    for (is_versioned, deletion) in CASES {
        for to in ["/ada/home", "/ada/other"] {
            let mut group = TestGroup::with_home(is_versioned);
            let files = many_files();
            let files: Vec<&str> = files.iter().map(String::as_str).collect();
            for path in [&files[..], &["/ada/home/old", "/ada/outside"]].concat() {
                group.put_small("ada", path, path.as_bytes());
            }
            let before = group.attributes(&DIRECTORIES);
            group.unlink(SHARED, "/ada/home/old", false);
            if matches!(deletion, Deletion::Mount) {
                group.now += 62_000;
            }
            group.delete("ada", "/ada/outside", false);
            group.delete_home(deletion, &files);
            assert!(group.restore_all("/ada/home", "", to) > 1);

            let moved = |path: &str| path.replace("/ada/home", to);
            assert!(files.iter().all(|path| group.entry(&moved(path)).digest == digest(path.as_bytes())));
            assert_eq!(DIRECTORIES.map(|path| group.attributes(&[&moved(path)])).concat(), before);
            assert!(group.node(&moved("/ada/home/old")).is_none() && group.node("/ada/outside").is_none());
            assert_eq!(group.item("/ada/home"), None);
            assert_eq!(group.count("directory_restores") + group.count("trashed_series"), 0);
        }
    }
}

#[test]
fn slow_subdirectory_does_not_end_the_series_of_its_parent() {
    let mut group = TestGroup::with_home(true);
    (0..4).for_each(|number| _ = group.put("ada", &format!("/ada/home/sub/{number}")));
    for path in ["a", "sub/0", "sub/1", "sub/2", "sub/3", "sub/f"] {
        group.unlink(SHARED, &format!("/ada/home/{path}"), false);
        group.now += 30_000;
    }
    for (path, is_directory) in [("/sub", true), ("/empty", true), ("/z", false), ("", true)] {
        assert_eq!(group.unlink(SHARED, &format!("/ada/home{path}"), is_directory), "ok");
    }
    group.restore_all("/ada/home", "", "");
    assert!(FILES.iter().all(|path| group.node(path).is_some()));
}

#[test]
fn part_of_a_versioned_directory_returns_with_its_files_and_replaces_nothing() {
    let mut group = TestGroup::with_home(true);
    let files = many_files();
    files.iter().for_each(|path| _ = group.put("ada", path));
    group.delete_home(Deletion::Command, &files.iter().map(String::as_str).collect::<Vec<_>>());
    assert!(group.restore_all("/ada/home", "/ada/home/sub", "") > 1);
    assert!(files.iter().all(|path| group.node(path).is_some() == path.contains("sub")));
    group.put_small("ada", "/ada/home/a", b"new");
    group.restore_all("/ada/home", "", "");
    assert!(files.iter().all(|path| group.node(path).is_some()));
    assert_eq!(group.entry("/ada/home/a").digest, digest(b"new"));
}

#[test]
fn shared_directory_with_a_marker_returns_to_another_path() {
    let mut group = TestGroup::with_home(true);
    group.put_key("ada", "home/sub/", b"").unwrap();
    assert_eq!(group.share("ada", "/ada/home", "bob", Rights::READ), "ok");
    group.delete_home(Deletion::Command, &FILES);
    group.restore_all("/ada/home", "", "/ada/other");
    assert!(FILES.iter().all(|path| group.node(&path.replace("home", "other")).is_some()));
}

#[test]
fn quota_pauses_a_restore_to_another_path() {
    let mut group = TestGroup::with_home(true);
    group.delete_home(Deletion::Command, &FILES);
    let item = group.item("/ada/home").unwrap();
    let set_quota = |group: &TestGroup, bytes: Option<i64>| {
        group.tables.execute("UPDATE users SET quota_bytes = ?1 WHERE name = 'ada'", [bytes]).unwrap();
    };
    set_quota(&group, Some(450));
    assert_eq!(group.restore("ada", item, "", "/ada/other"), "ok");
    assert_eq!(group.restore("ada", item, "", "/ada/other"), "E_QUOTA");
    assert_eq!(group.restore("ada", item, "", ""), "E_EXISTS");
    set_quota(&group, None);
    group.restore_all("/ada/home", "", "/ada/other");
    assert!(FILES.iter().all(|path| group.node(&path.replace("home", "other")).is_some()));
}

/// Restores `home`, which has lost `sub/f`.
fn check_incomplete_restore(group: &mut TestGroup) {
    group.restore_incomplete("/ada/home", "");
    assert_eq!(FILES.map(|path| group.node(path).is_some()), [true, false, true]);
}

#[test]
fn restore_reports_a_file_that_has_left_the_trash() {
    for is_released in [false, true] {
        let mut group = TestGroup::with_home(false);
        group.remove_link("/ada/home/sub/f");
        let query = "SELECT due_millis FROM trash WHERE path = '/ada/home/sub/f'";
        let due: u64 = row::one(&group.tables, query, []).unwrap();
        group.now += 2000;
        group.delete_home(Deletion::Mount, &["/ada/home/a", "/ada/home/z"]);
        group.now = due;
        if is_released {
            assert_eq!(group.expire(100).0, 1);
        }
        check_incomplete_restore(&mut group);
    }
}

#[test]
fn release_of_a_deep_file_takes_more_of_the_row_budget() {
    let mut group = TestGroup::new();
    for name in ["f", "g"] {
        let path = format!("/ada{}/{name}", "/d".repeat(31));
        group.put("ada", &path);
        assert_eq!(group.delete("ada", &path, false), "ok");
    }
    group.now += KEEP_MILLIS;
    assert_eq!(group.expire(5), (2, 2));
}

/// Purges the oldest item of the trash, which must be `sub/f`.
fn purge_file(group: &mut TestGroup) {
    let bucket_id = group.bucket("ada").id.get();
    let purge = Some(log::PurgeForDisks { bucket_id, bytes: 1, ..Default::default() });
    assert!(group.item("/ada/home/sub/f").is_some());
    group.run(Command::ExpireTrash(log::ExpireTrash { limit: 100, purge, ..Default::default() })).unwrap();
    assert_eq!(group.item("/ada/home/sub/f"), None);
}

fn suspend_versioning(group: &mut TestGroup) {
    for state in [VersioningState::Enabled, VersioningState::Suspended] {
        group.configure(ObjectAction::SetVersioning(state.into()));
    }
}

#[test]
fn restore_reports_a_file_that_was_purged_during_the_deletion() {
    for deletion in [Deletion::Mount, Deletion::Command] {
        let mut group = TestGroup::with_home(false);
        match deletion {
            Deletion::Mount => _ = group.remove_link("/ada/home/sub/f"),
            Deletion::Command => {
                suspend_versioning(&mut group);
                group.delete_part_of_home("/ada/home/sub/f");
            }
        }
        purge_file(&mut group);
        group.now += 2000;
        group.delete_home(deletion, &["/ada/home/a", "/ada/home/z"]);
        check_incomplete_restore(&mut group);
    }
}

#[test]
fn restore_reports_a_file_that_was_purged_from_a_subdirectory_with_suspended_versioning() {
    let mut group = TestGroup::with_home(false);
    suspend_versioning(&mut group);
    group.delete_home(Deletion::Command, &["/ada/home/sub/f", "/ada/home/a", "/ada/home/z"]);
    purge_file(&mut group);
    check_incomplete_restore(&mut group);
}

#[test]
fn restore_reports_a_file_that_was_purged_between_its_steps() {
    let mut group = TestGroup::with_home(false);
    group.remove_link("/ada/home/sub/f");
    for number in 0..12 {
        let path = format!("/ada/home/{number}");
        group.put("ada", &path);
        group.remove_link(&path);
    }
    group.delete_home(Deletion::Mount, &["/ada/home/a", "/ada/home/z"]);
    assert!(group.restore_step("/ada/home", "", "").unfinished);
    purge_file(&mut group);
    check_incomplete_restore(&mut group);
}

/// Removes an earlier version of `sub/f`, as a limit on the history does.
fn expire_version(group: &mut TestGroup, version: u64) {
    let expiry =
        log::ExpireObjects { trash_keep_millis: KEEP_MILLIS, ..group.expiry_command("home/sub/f", version, false) };
    group.run(Command::ExpireObjects(expiry)).unwrap();
}

#[test]
fn restore_reports_a_version_that_a_rule_has_removed() {
    let mut group = TestGroup::with_home(true);
    let version = group.put("ada", "/ada/home/sub/f").get();
    group.delete_home(Deletion::Command, &FILES);
    expire_version(&mut group, version);
    check_incomplete_restore(&mut group);
}

#[test]
fn restore_reports_a_removed_version_whose_key_is_in_use_again() {
    let mut group = TestGroup::with_home(true);
    let version = group.entry("/ada/home/sub/f").version;
    group.delete_home(Deletion::Command, &FILES);
    group.put("ada", "/ada/home/sub/f");
    expire_version(&mut group, version);
    group.restore_incomplete("/ada/home", "/ada/other");
}

#[test]
fn file_returns_although_its_key_was_written_and_left_again() {
    let mut group = TestGroup::with_home(true);
    group.put_small("ada", "/ada/home/a", b"deleted");
    group.delete_home(Deletion::Command, &FILES);
    group.put_small("ada", "/ada/home/a", b"later");
    assert_eq!(group.rename("ada", "/ada/home", "/ada/later", false), "ok");
    group.restore_all("/ada/home", "", "");
    assert_eq!(group.entry("/ada/home/a").digest, digest(b"deleted"));
}

#[test]
fn file_returns_although_a_write_has_replaced_its_delete_marker() {
    let mut group = TestGroup::with_home(true);
    group.put_small("ada", "/ada/home/a", b"deleted");
    suspend_versioning(&mut group);
    group.delete_home(Deletion::Command, &FILES);
    group.put_small("ada", "/ada/home/a", b"later");
    group.restore_all("/ada/home", "", "/ada/other");
    assert_eq!(group.entry("/ada/other/a").digest, digest(b"deleted"));
}

#[test]
fn version_that_expires_during_the_deletion_does_not_take_the_place_of_the_file() {
    let mut group = TestGroup::with_home(true);
    let earlier = group.entry("/ada/home/sub/f").version;
    group.put_small("ada", "/ada/home/sub/f", b"deleted");
    group.delete_part_of_home("/ada/home/sub/f");
    expire_version(&mut group, earlier);
    group.delete_home(Deletion::Command, &["/ada/home/a", "/ada/home/z"]);
    group.restore_all("/ada/home", "", "");
    assert_eq!(group.entry("/ada/home/sub/f").digest, digest(b"deleted"));
}

#[test]
fn file_that_was_deleted_earlier_is_no_part_of_the_deletion_during_which_its_version_expires() {
    for is_purged in [false, true] {
        let mut group = TestGroup::with_home(true);
        let version = group.entry("/ada/home/sub/f").version;
        assert_eq!(group.delete("ada", "/ada/home/sub/f", false), "ok");
        group.now += 62_000;
        group.delete_part_of_home("/ada/home/a");
        expire_version(&mut group, version);
        group.delete_home(Deletion::Command, &["/ada/home/z"]);
        if is_purged {
            purge_file(&mut group);
        }
        group.restore_all("/ada/home", "", "");
        assert!(group.node("/ada/home/a").is_some() && group.node("/ada/home/sub/f").is_none());
        assert_eq!(group.item("/ada/home/sub/f").is_none(), is_purged);
    }
}

#[test]
fn upload_that_opened_first_and_was_published_last_returns() {
    let mut group = TestGroup::with_home(true);
    let slow = group.open("ada", "/ada/home/sub/f");
    let earlier = group.put("ada", "/ada/home/sub/f").get();
    assert_eq!(group.publish(slow, 100), "ok");
    group.delete_part_of_home("/ada/home/sub/f");
    expire_version(&mut group, earlier);
    group.delete_home(Deletion::Command, &["/ada/home/a", "/ada/home/z"]);
    group.restore_all("/ada/home", "", "");
    assert_eq!(group.entry("/ada/home/sub/f").version, slow.get());
}

#[test]
fn null_version_returns_instead_of_the_version_that_it_replaced_during_the_deletion() {
    let mut group = TestGroup::with_home(true);
    suspend_versioning(&mut group);
    group.delete_part_of_home("/ada/home/a");
    group.put_small("ada", "/ada/home/z", b"deleted");
    group.delete_home(Deletion::Command, &["/ada/home/sub/f", "/ada/home/z"]);
    group.restore_all("/ada/home", "", "");
    assert_eq!(group.entry("/ada/home/z").digest, digest(b"deleted"));
    assert_eq!(group.count("trashed_sequences"), 0);
}

#[test]
fn restore_reports_a_subdirectory_that_cannot_be_merged() {
    let mut group = TestGroup::with_home(false);
    for path in ["/ada/home/sub/restored", "/ada/home/sub/replaced"] {
        group.put("ada", path);
    }
    for path in ["/ada/home/sub", "/ada/home/empty", "/ada/home/a", "/ada/home/z", "/ada/home"] {
        assert_eq!(group.delete("ada", path, true), "ok");
    }
    group.restore_all("/ada/home/sub", "/ada/home/sub/restored", "");
    group.put("ada", "/ada/home/sub/replaced");
    check_incomplete_restore(&mut group);
}
