//! After any sequence of commands, the usage of each quota equals a recount, and only a restore has passed a limit.

use std::collections::BTreeMap;

use common::ids::UploadId;
use proptest::prelude::{Just, ProptestConfig, Strategy, prop, prop_oneof};
use proptest::proptest;
use proto::quota_room::Amount;

use super::*;
use crate::core::directory_quota::DirectoryQuota;
use crate::core::headroom::Unit;
use crate::files::read::list::{Listing, recursive};
use crate::model::quotas::table;

#[derive(Clone, Debug)]
enum Operation {
    Limit {
        path: String,
        bytes: Option<u64>,
        files: Option<u64>,
    },
    Put {
        path: String,
        size: usize,
    },
    /// Opens an upload whose session exists only in the leader's memory.
    Open(String),
    /// Publishes the oldest open upload twice, as a cluster does after a lost answer.
    Publish(u64),
    /// The leader fails, and the sessions in its memory are lost.
    Crash,
    Append {
        path: String,
        size: usize,
    },
    Copy {
        from: String,
        to: String,
    },
    Link {
        from: String,
        to: String,
    },
    Rename {
        from: String,
        to: String,
    },
    Delete(String),
    DeleteKey(String),
    /// Restores the newest item of the trash.
    Restore(Option<String>),
    Snapshot,
    RestoreSnapshot(String),
    EmptyTrash,
}

fn path() -> impl Strategy<Value = String> {
    let names = prop::collection::vec(prop::sample::select(vec!["a", "b"]), 1..4);
    names.prop_map(|names| format!("/ada/{}", names.join("/")))
}

fn operation() -> impl Strategy<Value = Operation> {
    let limits = (path(), prop::option::of(0_u64..80), prop::option::of(0_u64..4));
    prop_oneof![
        4 => limits.prop_map(|(path, bytes, files)| Operation::Limit { path, bytes, files }),
        8 => (path(), 0_usize..40).prop_map(|(path, size)| Operation::Put { path, size }),
        2 => path().prop_map(Operation::Open),
        2 => (0_u64..40).prop_map(Operation::Publish),
        1 => Just(Operation::Crash),
        3 => (path(), 1_usize..20).prop_map(|(path, size)| Operation::Append { path, size }),
        3 => (path(), path()).prop_map(|(from, to)| Operation::Copy { from, to }),
        3 => (path(), path()).prop_map(|(from, to)| Operation::Link { from, to }),
        4 => (path(), path()).prop_map(|(from, to)| Operation::Rename { from, to }),
        2 => path().prop_map(Operation::Delete),
        2 => path().prop_map(Operation::DeleteKey),
        2 => prop::option::of(path()).prop_map(Operation::Restore),
        1 => Just(Operation::Snapshot),
        2 => path().prop_map(Operation::RestoreSnapshot),
        1 => Just(Operation::EmptyTrash),
    ]
}

fn is_file(group: &TestGroup, path: &str) -> bool {
    group.stat(path).is_ok_and(|entry| entry.file.is_some())
}

fn has_parent(group: &TestGroup, path: &str) -> bool {
    group.stat(path.rsplit_once('/').unwrap().0).is_ok_and(|entry| entry.file.is_none())
}

fn key_of(path: &str) -> &str {
    path.strip_prefix("/ada/").unwrap()
}

/// Most operations may be refused.
fn apply(group: &mut TestGroup, opened: &mut Vec<log::Opening>, operation: &Operation) {
    match operation {
        Operation::Limit { path, bytes, files } => drop(group.set_path_quota("ada", path, *bytes, *files)),
        Operation::Put { path, size } => drop(group.try_put("ada", path, *size)),
        Operation::Open(path) => opened.push(group.open_in_memory(group.open_command("ada", path))),
        Operation::Publish(size) if !opened.is_empty() => {
            let opening = opened.remove(0);
            let mut command = group.publish_command(UploadId::new(opening.upload_id), *size);
            command.items[0].opening = Some(opening);
            assert_eq!(group.run_publish(command.clone()), group.run_publish(command));
        }
        Operation::Crash => drop(group.code(Command::CloseUploads(log::CloseUploads {}))),
        Operation::Append { path, size } if is_file(group, path) => drop(append(group, path, *size)),
        Operation::Copy { from, to } => drop(group.copy_file(from, None, to)),
        Operation::Link { from, to } if is_file(group, from) && has_parent(group, to) => {
            group.link(SHARED, from, to);
        }
        Operation::Rename { from, to } => drop(group.rename("ada", from, to, true)),
        Operation::Delete(path) => drop(group.delete("ada", path, true)),
        Operation::DeleteKey(path) => drop(group.delete_key(key_of(path), None)),
        Operation::Restore(to) => {
            group.restore("ada", group.newest_trash(), "", to.as_deref().unwrap_or_default());
        }
        Operation::Snapshot => {
            let _ = group.delete_snapshot("ada", "s");
            group.snapshot("s");
            group.maintain_snapshots();
        }
        Operation::RestoreSnapshot(path) => {
            let _ = group.begin_restore("s", key_of(path), "");
            group.maintain_snapshots();
        }
        Operation::EmptyTrash => group.empty_trash_fully(),
        Operation::Publish(_) | Operation::Append { .. } | Operation::Link { .. } => {}
    }
}

fn quotas(group: &TestGroup) -> BTreeMap<DirectoryId, DirectoryQuota> {
    let quotas = table::of_bucket(&group.tables, group.bucket("ada").id).unwrap();
    quotas.into_iter().map(|quota| (quota.directory, quota)).collect()
}

fn recount(group: &TestGroup, path: &str) -> Amount {
    let path = path.parse().unwrap();
    let page = recursive(&group.tables, group.as_caller("ada"), &Listing::first_page(&path, 1000, 10_000)).unwrap();
    let sizes = Vec::from_iter(page.entries.iter().filter_map(|entry| Some(entry.file.as_ref()?.size_bytes)));
    Amount { bytes: sizes.iter().sum(), files: sizes.len() as u64 }
}

/// Runs and checks `operations`.
fn run(operations: &[Operation]) -> TestGroup {
    let mut group = TestGroup::new();
    for path in ["/ada/a", "/ada/b"] {
        ok(group.make_directory("ada", path));
        ok(group.set_path_quota("ada", path, Some(60), Some(3)));
    }
    let mut opened = Vec::new();
    for operation in operations {
        let before = quotas(&group);
        apply(&mut group, &mut opened, operation);
        let is_restore = matches!(operation, Operation::Restore(_) | Operation::RestoreSnapshot(_));
        for (id, quota) in quotas(&group) {
            assert_eq!(quota.used, recount(&group, &quota.path), "{operation:?}");
            let Some(old) = before.get(&id).filter(|_| !is_restore) else { continue };
            for unit in Unit::ALL {
                let allowed = quota.limits.of(unit).unwrap_or(u64::MAX).max(unit.count(old.used));
                assert!(unit.count(quota.used) <= allowed, "{operation:?} turned {old:?} into {quota:?}");
            }
        }
    }
    group.check_accounts();
    assert_eq!(group.count("directory_quotas WHERE directory_id NOT IN (SELECT directory_id FROM directories)"), 0);
    group
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn usage_equals_a_recount_and_no_write_passes_a_limit(operations in prop::collection::vec(operation(), 1..50)) {
        // The second run stands for a member that replays the log.
        assert!(run(&operations).dump() == run(&operations).dump(), "the replay differs");
    }
}
