//! One restore undoes the deletion of a directory, however it was deleted.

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
fn quota_pauses_a_restore_to_another_path() {
    let mut group = TestGroup::with_home(true);
    group.delete_home(Deletion::Command, &FILES);
    let item = group.item("/ada/home").unwrap();
    let set_quota = |group: &TestGroup, bytes: Option<i64>| {
        group.tables.execute("UPDATE users SET quota_bytes = ?1 WHERE name = 'ada'", [bytes]).unwrap();
    };
    set_quota(&group, Some(450));
    assert_eq!(restore(&mut group, item, "", "/ada/other"), "ok");
    assert_eq!(restore(&mut group, item, "", "/ada/other"), "E_QUOTA");
    assert_eq!(restore(&mut group, item, "", ""), "E_EXISTS");
    set_quota(&group, None);
    group.restore_all("/ada/home", "", "/ada/other");
    assert!(FILES.iter().all(|path| group.node(&path.replace("home", "other")).is_some()));
}
