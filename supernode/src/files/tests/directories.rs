//! Directories: move, delete, and empty the trash.

use common::ids::DirectoryId;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;

use crate::core::visible::Visible;
use crate::machine::fixture::{KEEP_MILLIS, TestGroup, to_metadata};
use crate::model::names::summary::FileSummary;
use crate::model::names::walk::{Budget, Start, Step, Walk};
use crate::model::schema::ROOT;
use crate::model::snapshots::snapshot::View;

pub(crate) fn all_files(bench: &TestGroup) -> Vec<String> {
    let start =
        &Start { directory: DirectoryId::new(ROOT), view: View::LIVE, visible: Visible::everything(), markers: true };
    let mut walk = Walk::<FileSummary>::new(&bench.tables, start, "", None, Budget::rows(100_000)).unwrap();
    let mut found = Vec::new();
    while let Step::File(_) = walk.step().unwrap() {
        found.push(format!("/{}", walk.position()));
    }
    found
}

#[test]
fn a_directory_moves_with_its_content_in_one_row() {
    let mut bench = TestGroup::new();
    for path in ["/ada/a/1", "/ada/a/b/2", "/ada/a/b/c/3", "/ada/other"] {
        bench.put("ada", path);
    }
    assert_eq!(bench.rename("ada", "/ada/a", "/ada/x/y", false), "ok");
    assert_eq!(all_files(&bench), ["/ada/other", "/ada/x/y/1", "/ada/x/y/b/2", "/ada/x/y/b/c/3"]);
    assert_eq!(bench.rename("ada", "/ada/x/y/b", "/ada/b", false), "ok");
    assert_eq!(all_files(&bench)[..2], ["/ada/b/2", "/ada/b/c/3"]);
    bench.check_accounts();
}

#[test]
fn invalid_or_conflicting_moves_are_refused() {
    let mut bench = TestGroup::new();
    bench.put("ada", "/ada/f");
    bench.put("ada", "/ada/g");
    bench.put("ada", "/ada/d/x");
    bench.make_directory("ada", "/ada/e");
    bench.put("bob", "/bob/f");
    for (from, to, code) in [
        ("/ada/d", "/ada/d/inside", "E_INTO_ITSELF"),
        ("/ada/d", "/ada/e", "E_EXISTS"),
        ("/ada/f", "/ada/g", "E_EXISTS"),
        ("/ada/f", "/ada/e", "E_EXISTS"),
        ("/ada/d", "/ada/f", "E_EXISTS"),
        ("/ada/f", "/ada/g/x", "E_NOT_A_DIRECTORY"),
        ("/ada/nothing", "/ada/n", "E_NOT_FOUND"),
        ("/ada", "/ada/n", "E_BUCKET"),
        ("/ada/f", "/ada", "E_EXISTS"),
        ("/ada/f", "/bob/n", "E_NOT_FOUND"),
        ("/bob/f", "/ada/n", "E_NOT_FOUND"),
        ("/ada/f", "/ada/f", "ok"),
        ("/ada/nothing", "/ada/nothing", "E_NOT_FOUND"),
    ] {
        assert_eq!(bench.rename("ada", from, to, false), code, "{from} to {to}");
    }
    assert_eq!(bench.rename("root", "/ada/f", "/bob/n", false), "E_OTHER_BUCKET");
    assert_eq!(bench.rename("ada", "/ada/d", "/ada/f", true), "E_NOT_A_DIRECTORY");
    assert_eq!(bench.rename("ada", "/ada/f", "/ada/e", true), "E_IS_A_DIRECTORY");
    assert_eq!(all_files(&bench).len(), 4);
    assert_eq!(bench.rename("ada", "/ada/f", "/ada/g", true), "ok");
    assert_eq!(all_files(&bench), ["/ada/d/x", "/ada/g", "/bob/f"]);
    assert_eq!(bench.count("trash"), 1);
    // A replaced version stays restorable for the same time as a deleted version.
    bench.now += KEEP_MILLIS - 1;
    assert_eq!(bench.expire(10).0, 0);
    bench.now += 1;
    assert_eq!(bench.expire(10).0, 1);
    bench.check_accounts();
}

#[test]
fn a_deleted_tree_is_one_row_and_released_in_steps() {
    let mut bench = TestGroup::new();
    for number in 0..20 {
        bench.put("ada", &format!("/ada/t/{}/{}/f{number}", number % 3, number % 2));
    }
    bench.put("ada", "/ada/t/top");
    bench.put("ada", "/ada/stays");
    assert_eq!(bench.delete("ada", "/ada/t", false), "E_NOT_EMPTY");
    assert_eq!(bench.delete("ada", "/ada/t", true), "ok");
    assert_eq!((bench.count("trash"), all_files(&bench).len()), (1, 1));
    // The path can be used again at once.
    bench.put("ada", "/ada/t");
    bench.now += 10_000;
    let (released, commands) = bench.expire(1);
    assert_eq!(released, 21);
    assert!(commands > 21, "one row at a time");
    assert_eq!((bench.count("trash"), bench.count("outbox")), (0, 21));
    assert_eq!(bench.count("directories"), 3);
    assert_eq!(bench.user("ada").used_bytes, 200);
    bench.check_accounts();
}

#[test]
fn deep_tree_expires_from_the_trash_in_bounded_steps() {
    let mut bench = TestGroup::new();
    let deep = "/d".repeat(200);
    bench.put("ada", &format!("/ada/t{deep}/f"));
    assert_eq!(bench.delete("ada", "/ada/t", true), "ok");
    bench.now += 10_000;
    assert_eq!(bench.expire(7).0, 1);
    assert_eq!((bench.count("trash"), bench.count("directories")), (0, 3));
}

#[test]
fn delete_checks_the_version_and_kind_of_its_target() {
    let mut bench = TestGroup::new();
    let old = bench.put("ada", "/ada/x");
    bench.put("ada", "/ada/x");
    let delete = |bench: &mut TestGroup, path: &str, if_version| {
        let command = log::Delete { recursive: true, if_version, ..bench.delete_command("ada", path) };
        bench.code(Command::Delete(log::Delete { trash_keep_millis: 0, ..command }))
    };
    assert_eq!(delete(&mut bench, "/ada/x", Some(old.get())), "E_VERSION");
    bench.make_directory("ada", "/ada/d");
    assert_eq!(delete(&mut bench, "/ada/d", Some(1)), "E_IS_A_DIRECTORY");
    assert_eq!(delete(&mut bench, "/ada", None), "E_BUCKET");
    for path in ["/ada/none", "/ada/x/y", "/bob", "/bob/x", "/none", "/"] {
        assert_eq!(delete(&mut bench, path, None), "E_NOT_FOUND", "{path}");
    }
    // A permanently deleted item is due for release at once.
    assert_eq!(delete(&mut bench, "/ada/x", Some(0)), "E_VERSION", "version 0 never matches");
    assert_eq!(delete(&mut bench, "/ada/x", None), "ok");
    assert_eq!(bench.expire(10).0, 1);
    assert_eq!(bench.delete("ada", "/ada/d", false), "ok");
    assert_eq!(bench.count("directories"), 3);
    bench.check_accounts();
}

#[test]
fn directories_are_made_with_their_parents() {
    let mut bench = TestGroup::new();
    bench.put("ada", "/ada/f");
    for (path, code) in [
        ("/ada/a/b/c", "ok"),
        ("/ada/a/b", "ok"),
        ("/ada", "ok"),
        ("/ada/f", "E_NOT_A_DIRECTORY"),
        ("/ada/f/x", "E_NOT_A_DIRECTORY"),
        ("/bob/x", "E_NOT_FOUND"),
        ("/none/x", "E_NOT_FOUND"),
        (&"/ada".repeat(256), "E_PATH"),
    ] {
        assert_eq!(bench.make_directory("ada", path), code, "{path}");
    }
    let entry = bench.stat("/ada/a/b").unwrap();
    assert_eq!((entry.path.as_str(), entry.owner.as_str()), ("/ada/a/b", "ada"));
}

#[test]
fn a_command_of_a_newer_build_stops_the_member() {
    let bench = TestGroup::new();
    let error = crate::machine::apply::apply(bench.context(), log::Command::default()).unwrap_err();
    assert!(error.to_string().contains("newer build"));
}

#[test]
fn trash_items_are_restored_by_id() {
    let mut bench = TestGroup::new();
    bench.put("ada", "/ada/f");
    bench.put("ada", "/ada/t/1");
    bench.put("ada", "/ada/t/u/2");
    bench.delete("ada", "/ada/f", false);
    bench.delete("ada", "/ada/t", true);
    assert_eq!(bench.restore("bob", 1, "", ""), "E_NOT_FOUND");
    assert_eq!(bench.restore("ada", 77, "", ""), "E_NOT_FOUND");
    assert_eq!(bench.restore("ada", 1, "", "/bob/f"), "E_NOT_FOUND");
    assert_eq!(bench.restore("root", 1, "", "/bob/f"), "E_OTHER_BUCKET");
    assert_eq!(bench.restore("ada", 1, "", "/ada/back/f"), "ok");
    assert_eq!(bench.restore("ada", 1, "", ""), "E_NOT_FOUND");
    bench.put("ada", "/ada/t");
    assert_eq!(bench.restore("ada", 2, "", ""), "E_EXISTS");
    assert_eq!(bench.restore("ada", 2, "", "/ada/t/x"), "E_NOT_A_DIRECTORY");
    assert_eq!(bench.restore("ada", 2, "", "/ada/v"), "ok");
    assert_eq!(all_files(&bench), ["/ada/back/f", "/ada/t", "/ada/v/1", "/ada/v/u/2"]);
    bench.now += 10_000;
    assert_eq!(bench.expire(10).0, 0);
    bench.check_accounts();
    // The item is due, though not released yet.
    bench.delete("ada", "/ada/t", false);
    bench.now += 10_000;
    assert_eq!(bench.restore("ada", 3, "", ""), "E_NOT_FOUND");
}

#[test]
fn the_trash_is_emptied_by_path() {
    let mut bench = TestGroup::new();
    for path in ["/ada/a/1", "/ada/a/2", "/ada/a-b", "/ada/c"] {
        bench.put("ada", path);
        bench.delete("ada", path, false);
    }
    bench.put("bob", "/bob/x");
    bench.delete("bob", "/bob/x", false);
    let empty = |bench: &mut TestGroup, user: &str, path: &str, trash_ids: &[u64]| {
        let caller = Some(bench.caller(user));
        let command = log::EmptyTrash { caller, path: path.to_owned(), trash_ids: trash_ids.to_vec(), parts: false };
        match bench.run(Command::EmptyTrash(command)) {
            Ok(Reply::Worked(worked)) => Ok(worked.count),
            other => Err(other.unwrap_err().code().to_owned()),
        }
    };
    let all = [1, 2, 3, 4, 5, 99];
    assert_eq!(empty(&mut bench, "bob", "/ada/a", &all), Err("E_NOT_FOUND".to_owned()));
    assert_eq!(empty(&mut bench, "ada", "/ada/a", &[1]), Ok(1));
    assert_eq!(empty(&mut bench, "ada", "/ada/a", &all), Ok(1), "skips expired items and other users' items");
    assert_eq!(bench.expire(10).0, 2);
    assert_eq!(bench.count("trash"), 3);
    empty(&mut bench, "ada", "/ada", &all).unwrap();
    assert_eq!(bench.expire(10).0, 2);
    bench.check_accounts();
}

#[test]
fn deleted_long_paths_do_not_block_a_move() {
    let mut bench = TestGroup::new();
    let (deep, place) = (vec!["d".repeat(200); 10].join("/"), vec!["p".repeat(200); 12].join("/"));
    bench.put("ada", &format!("/ada/tree/a/{deep}/file"));
    bench.put("ada", &format!("/ada/tree/b/{deep}/file"));
    // Create more files than a move may scan when it checks path lengths.
    for name in 0..150 {
        bench.put("ada", &format!("/ada/tree/{name}"));
    }
    assert_eq!(bench.make_directory("ada", &format!("/ada/{place}")), "ok");
    let to = format!("/ada/{place}/tree");
    assert_eq!(bench.rename("ada", "/ada/tree", &to, false), "E_PATH");
    assert_eq!(bench.delete("ada", "/ada/tree/a", true), "ok");
    assert_eq!(bench.rename("ada", "/ada/tree", &to, false), "E_PATH");
    assert_eq!(bench.delete("ada", "/ada/tree/b", true), "ok");
    assert_eq!(bench.rename("ada", "/ada/tree", &to, false), "ok");
    bench.check_accounts();
}

/// Every command that creates files or directories counts them, and is refused at the limit.
#[test]
fn files_and_directories_of_a_user_are_limited() {
    let mut bench = TestGroup::new();
    let caller = Some(bench.caller("ada"));
    let make = |path: &str, metadata_bytes: usize| {
        let metadata = to_metadata(&[("k", &"v".repeat(metadata_bytes))]);
        Command::MakeDirectory(log::MakeDirectory { caller, path: path.into(), wall_millis: 1, metadata, existing: 0 })
    };
    assert_eq!(bench.code_within(2, make("/ada/a/b/c", 1)), "E_TOO_MANY_ENTRIES");
    assert_eq!(bench.code_within(3, make("/ada/a/b/c", 1)), "ok");
    assert_eq!(bench.code_within(3, make("/ada/a/b/c", 1)), "ok", "nothing is added");
    // Metadata takes space, too.
    assert_eq!(bench.code_within(10, make("/ada/a/b/c", 8000)), "ok");
    assert_eq!(bench.user("ada").entries, 10);
    assert_eq!(bench.code_within(12, make("/ada/a/b", 8000)), "E_TOO_MANY_ENTRIES");
    assert_eq!(bench.code_within(10, make("/ada/a/b/c", 0)), "ok");
    assert_eq!(bench.user("ada").entries, 3);
    let opening = bench.open_command("ada", "/ada/x/y");
    assert_eq!(bench.code_within(4, Command::OpenUpload(opening.clone())), "E_TOO_MANY_ENTRIES");
    let id = bench.open_with(opening).unwrap();
    let publishing = Command::Publish(bench.publish_command(id, 100));
    assert_eq!(bench.code_within(4, publishing), "ok", "only the upload is refused, not the command");
    assert_eq!(bench.state(id), common::lifecycle::Session::Refused);
    bench.put("ada", "/ada/f");
    let rename = |to: &str| {
        let (from, to) = ("/ada/f".to_owned(), to.to_owned());
        Command::Rename(log::Rename { caller, from, to, ..log::Rename::default() })
    };
    assert_eq!(bench.code_within(4, rename("/ada/new/f")), "E_TOO_MANY_ENTRIES");
    assert_eq!(bench.code_within(4, rename("/ada/a/f")), "ok");
    // Trash items count until they are released, and a restore may create parents.
    assert_eq!(bench.delete("ada", "/ada/a", true), "ok");
    assert_eq!(bench.user("ada").entries, 4);
    assert_eq!(bench.code_within(4, bench.restore_command("ada", 1, "", "/ada/new/a")), "E_TOO_MANY_ENTRIES");
    assert_eq!(bench.code_within(4, bench.restore_command("ada", 1, "", "/ada/a")), "ok");
    bench.check_accounts();
    assert_eq!(bench.delete("ada", "/ada/a", true), "ok");
    bench.empty_trash_fully();
    assert_eq!(bench.user("ada").entries, 0);
    bench.check_accounts();
}
