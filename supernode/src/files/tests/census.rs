//! Checks that every stored total equals a recount after any sequence of commands. The totals are quota usage, open
//! uploads, releases in the outbox, and the files and bytes below each directory.

use common::ids::UploadId;
use proptest::prelude::{ProptestConfig, Strategy, prop, prop_oneof};
use proptest::{prop_assert_eq, proptest};
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use raft_server::row;

use super::model::path;
use crate::files::read::list::{Listing, recursive};
use crate::machine::fixture::{ALPHA, KEEP_MILLIS, TestGroup, refusal};
use crate::model::totals::installation;

#[derive(Clone, Debug)]
enum Step {
    Put(String, u64),
    /// Opens an upload without ending it. If the flag is `true`, its session exists only in the leader's memory.
    Open(String, bool),
    /// Publishes, or aborts, one of the uploads opened so far.
    Publish(usize),
    Abort(usize),
    /// The leader fails, and the sessions in its memory are lost.
    Crash,
    MakeDirectory(String),
    Rename(String, String, bool),
    Delete {
        path: String,
        permanent: bool,
    },
    Restore(usize, Option<String>),
    /// Restores the file or subdirectory at this path from every trash item that contains it.
    RestorePart(String),
    EmptyTrash(String),
    Later,
    Expire(u32),
    /// The cluster records the releases and outcomes that it received.
    Record,
    Forget,
}

fn step() -> impl Strategy<Value = Step> {
    let at = || 0_usize..8;
    prop_oneof![
        5 => (path(), 0_u64..50).prop_map(|(path, size)| Step::Put(path, size)),
        2 => (path(), prop::bool::ANY).prop_map(|(path, alone)| Step::Open(path, alone)),
        2 => at().prop_map(Step::Publish),
        1 => at().prop_map(Step::Abort),
        1 => prop::strategy::Just(Step::Crash),
        2 => path().prop_map(Step::MakeDirectory),
        3 => (path(), path(), prop::bool::ANY).prop_map(|(from, to, replace)| Step::Rename(from, to, replace)),
        4 => (path(), prop::bool::ANY).prop_map(|(path, permanent)| Step::Delete { path, permanent }),
        2 => (at(), prop::option::of(path())).prop_map(|(at, to)| Step::Restore(at, to)),
        2 => path().prop_map(Step::RestorePart),
        1 => path().prop_map(Step::EmptyTrash),
        1 => prop::strategy::Just(Step::Later),
        2 => (1_u32..5).prop_map(Step::Expire),
        1 => prop::strategy::Just(Step::Record),
        1 => prop::strategy::Just(Step::Forget),
    ]
}

#[derive(Default)]
struct OpenedUploads(Vec<(UploadId, Option<log::Opening>)>);

fn apply_step(bench: &mut TestGroup, opened: &mut OpenedUploads, step: &Step) {
    match step {
        Step::Put(path, size) => {
            if let Ok(id) = bench.open_with(bench.open_command("ada", path)) {
                bench.publish(id, *size);
            }
        }
        Step::Open(path, true) => {
            let opening = bench.open_in_memory(bench.open_command("ada", path));
            opened.0.push((UploadId::new(opening.upload_id), Some(opening)));
        }
        Step::Open(path, false) => {
            if let Ok(id) = bench.open_with(bench.open_command("ada", path)) {
                opened.0.push((id, None));
            }
        }
        Step::Publish(at) if *at < opened.0.len() => {
            let (id, opening) = opened.0.remove(*at);
            let mut command = bench.publish_command(id, 30);
            command.items[0].opening = opening;
            bench.code(Command::Publish(command));
        }
        Step::Abort(at) if *at < opened.0.len() => {
            let (id, opening) = opened.0.remove(*at);
            let command = log::AbortUpload { caller: Some(bench.caller("ada")), upload_id: id.get(), opening };
            bench.code(Command::AbortUpload(command));
        }
        Step::Publish(_) | Step::Abort(_) => {}
        Step::Crash => {
            bench.code(Command::CloseUploads(log::CloseUploads {}));
        }
        Step::MakeDirectory(path) => {
            bench.make_directory("ada", path);
        }
        Step::Rename(from, to, replace) => {
            bench.rename("ada", from, to, *replace);
        }
        Step::Delete { path, permanent } => {
            let trash_keep_millis = if *permanent { 0 } else { KEEP_MILLIS };
            let command = log::Delete { recursive: true, trash_keep_millis, ..bench.delete_command("ada", path) };
            bench.code(Command::Delete(command));
        }
        Step::Restore(at, to) => restore(bench, *at, to.as_deref()),
        Step::RestorePart(path) => {
            for id in in_trash(bench) {
                bench.restore("ada", id, path, "");
            }
        }
        Step::EmptyTrash(path) => {
            let trash_ids = in_trash(bench).into_iter().take(2).collect();
            let command =
                log::EmptyTrash { caller: Some(bench.caller("ada")), path: path.clone(), trash_ids, parts: true };
            bench.code(Command::EmptyTrash(command));
        }
        Step::Later => bench.now += KEEP_MILLIS,
        Step::Expire(limit) => {
            bench.code(Command::ExpireTrash(log::ExpireTrash { limit: *limit, purge: None, ..Default::default() }));
        }
        Step::Record => acknowledge_all(bench),
        Step::Forget => {
            let all: Vec<u64> = (1..100).collect();
            bench.code(bench.forget_command(&all, 0, 10));
        }
    }
}

fn in_trash(bench: &TestGroup) -> Vec<u64> {
    row::all(&bench.tables, "SELECT trash_id FROM trash WHERE path != '' ORDER BY trash_id", []).unwrap()
}

fn restore(bench: &mut TestGroup, at: usize, to: Option<&str>) {
    if let Some(id) = in_trash(bench).get(at) {
        bench.restore("ada", *id, "", to.unwrap_or_default());
    }
}

fn acknowledge_all(bench: &mut TestGroup) {
    let sequence = row::one(&bench.tables, "SELECT releases_made FROM clusters", []).unwrap();
    let command = log::ReleasesRecorded { cluster_id: ALPHA.to_vec().into(), sequence };
    bench.code(Command::ReleasesRecorded(command));
}

fn count_listed(bench: &TestGroup) -> u64 {
    let path = "/".parse().unwrap();
    let asked = Listing::first_page(&path, 1000, 10_000);
    let page = recursive(&bench.tables, bench.as_caller("root"), &asked).unwrap();
    assert_eq!(page.token, "");
    page.entries.len() as u64
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]
    #[test]
    fn totals_equal_a_recount(steps in prop::collection::vec(step(), 1..40)) {
        let mut bench = TestGroup::new();
        let mut opened = OpenedUploads::default();
        for step in &steps {
            apply_step(&mut bench, &mut opened, step);
            bench.check_accounts();
            prop_assert_eq!(installation(&bench.tables).unwrap().files, count_listed(&bench));
        }
        // When everything is deleted and released, nothing is left.
        bench.delete("ada", "/ada/a", true);
        bench.delete("ada", "/ada/a-b", true);
        bench.delete("ada", "/ada/b", true);
        prop_assert_eq!(installation(&bench.tables).unwrap().files, 0);
        bench.now += KEEP_MILLIS;
        bench.expire(3);
        bench.check_accounts();
        prop_assert_eq!(installation(&bench.tables).unwrap().bytes, 0);
        prop_assert_eq!((bench.count("versions"), bench.count("trash"), bench.count("directories")), (0, 0, 3));
    }
}

#[test]
fn a_tree_that_is_deleted_is_not_counted_any_more() {
    let mut bench = TestGroup::new();
    for name in 0..50 {
        bench.put("ada", &format!("/ada/d/{}/{name}", name % 3));
    }
    bench.put("ada", "/ada/x");
    assert_eq!(bench.delete("ada", "/ada/d", true), "ok");
    assert_eq!(installation(&bench.tables).unwrap().files, 1);
    restore(&mut bench, 0, None);
    assert_eq!(installation(&bench.tables).unwrap().files, 51);
    bench.check_accounts();
}

#[test]
fn commands_cannot_create_paths_beyond_the_length_limit() {
    let mut bench = TestGroup::new();
    let name = |letter: char| letter.to_string().repeat(200);
    let deep = (0..10).map(|_| name('d')).collect::<Vec<_>>().join("/");
    bench.put("ada", &format!("/ada/tree/{deep}/file"));
    let place = (0..12).map(|_| name('p')).collect::<Vec<_>>().join("/");
    assert_eq!(bench.make_directory("ada", &format!("/ada/{place}")), "ok");
    assert_eq!(bench.rename("ada", "/ada/tree", &format!("/ada/{place}/tree"), false), "E_PATH");
    assert_eq!(bench.rename("ada", "/ada/tree", "/ada/other", false), "ok");
    assert_eq!(bench.delete("ada", "/ada/other", true), "ok");
    assert_eq!(bench.restore("ada", 1, "", &format!("/ada/{place}/back")), "E_PATH");
    assert_eq!(bench.restore("ada", 1, "", "/ada/back"), "ok");
    // The number of components is limited as well as the length.
    let many = vec!["n"; 200].join("/");
    assert_eq!(bench.make_directory("ada", &format!("/ada/m/{many}")), "ok");
    assert_eq!(bench.make_directory("ada", &format!("/ada/o/{many}")), "ok");
    assert_eq!(bench.rename("ada", "/ada/m", &format!("/ada/o/{many}/m"), false), "E_PATH");
    // If an overlong path exists anyway, a listing fails instead of omitting it.
    bench.tables.execute("UPDATE directories SET name = ?1 WHERE name = 'back'", ["b".repeat(3000)]).unwrap();
    let path = "/ada".parse().unwrap();
    let asked = Listing::first_page(&path, 1000, 10_000);
    let refusal = refusal(recursive(&bench.tables, bench.as_caller("ada"), &asked));
    assert!(refusal.message().contains("too long for any request"), "{refusal}");
}
