//! A recovery takes neither an absent disk nor an old deadline for proof that content is unwanted (P6).

use dbfs_tests::Shape;
use serde_json::json;

use super::backups::{create, destroy, destroy_and_restore, restore};
use super::*;
use crate::voters::wait_for_live_nodes;

const MIB: usize = 1 << 20;

#[derive(Clone, Copy, PartialEq)]
enum Absence {
    NodesStopped,
    DisksUnmounted,
}

/// Exchanges the chunk directory of a stopped node with a spare one, which is empty at first.
fn swap_disk(installation: &Installation, node: &str) {
    let [disk, spare, moving] =
        ["data/chunks", "spare", "moving"].map(|name| installation.data().join(node).join(name));
    std::fs::create_dir_all(&spare).unwrap();
    for (from, to) in [(&disk, &moving), (&spare, &disk), (&moving, &spare)] {
        common::disk::rename_durably(from, to).unwrap();
    }
}

/// Confirms the restore of the servers with `prefix` while two disks are absent. `directory` receives the later files.
fn confirm_without_two_disks(prefix: &str, absence: Absence, directory: &str) {
    let mut installation = Installation::with_one_supernode(Shape::ONE_CLUSTER, &settings());
    create(&installation);
    let mut names = Vec::new();
    until("a file that only the two other nodes have", || {
        let name = format!("later-{}", names.len());
        put(&installation, &name, CHUNKED + names.len() as u64);
        names.push(name);
        wait_for_replicas(&installation, 2 * names.len() as u32);
        installation.metric("alpha-1", "dbfs_disk_chunks") < names.len() as f64
    });
    destroy(&mut installation, prefix);
    restore(&installation, &["--yes"]).ok();
    for name in ["supernode-1", "alpha-1"].into_iter().filter(|name| name.starts_with(prefix)) {
        installation.restart(name, &[]);
    }
    let unmounted: &[&str] = if absence == Absence::DisksUnmounted { &["alpha-2", "alpha-3"] } else { &[] };
    for node in unmounted {
        swap_disk(&installation, node);
        installation.restart(node, &[]);
    }
    wait_for_live_nodes(&installation, 1 + unmounted.len());
    let absent = json!(["1 disk of node alpha-2", "1 disk of node alpha-3"]);
    until("the absent disks", || report(&installation)["absent_disks"] == absent);
    installation.run(["backup", "confirm", "--yes"]).fails(5, "E_DISK_ABSENT");
    confirm_with(&installation, &["--force"]);

    for node in unmounted {
        installation.kill(node);
        swap_disk(&installation, node);
    }
    installation.start_missing();
    until("the recovery to reopen", || installation.status()?["backup"]["unconfirmed"].get(0).cloned());
    until("all disks", || report(&installation)["absent_disks"].is_null());
    confirm(&installation);
    for name in names {
        assert_intact_at(&installation, &format!("{directory}/{name}"), &name);
    }
}

#[test]
fn disks_that_return_after_a_forced_confirmation_give_files_their_content() {
    confirm_without_two_disks("alpha", Absence::NodesStopped, "/admin");
}

#[test]
fn disks_that_return_after_a_forced_confirmation_give_unknown_files_a_name() {
    confirm_without_two_disks("", Absence::DisksUnmounted, "/admin/lost+found/admin");
}

#[test]
fn restore_of_all_groups_keeps_later_updates_and_overdue_trash() {
    let mut installation = Installation::start(Shape::SMALLEST);
    // A restore advances cluster time by more than this.
    installation.run(["bucket", "set", "admin", "--trash", "9m"]).ok();
    for name in ["appended", "edited", "untraceable", "undeleted"] {
        put(&installation, name, 2 * MIB as u64 + 5);
    }
    installation.run(["mv", "/admin/edited", "/admin/moved"]).ok();
    installation.run(["delete", "--yes", "/admin/undeleted"]).ok();
    create(&installation);
    installation.run(["trash", "restore", "/admin/undeleted"]).ok();
    update(&installation, "appended", "appended", |content| content.extend(vec![7; MIB]));
    let appended = update(&installation, "appended", "appended", |content| content.extend(b"again"));
    let edited = update(&installation, "edited", "moved", |content| content[0] ^= 1);
    installation.run(["mv", "/admin/untraceable", "/admin/elsewhere"]).ok();
    update(&installation, "untraceable", "elsewhere", |content| content.push(1));

    destroy_and_restore(&mut installation, "");
    until("all disks", || report(&installation)["absent_disks"].is_null());
    assert_eq!(report(&installation)["overdue_trash"], json!(["/admin/undeleted"]));
    let refused = installation.run(["backup", "confirm", "--yes"]);
    let is_named = ["/admin/elsewhere", "/admin/undeleted", "legal holds"].map(|text| refused.err.contains(text));
    assert_eq!((refused.code, is_named), (8, [true; 3]), "{refused:?}");
    confirm_with(&installation, &["--force"]);
    for (name, remote, version) in [("appended", "appended", appended), ("edited", "moved", edited)] {
        assert_intact_at(&installation, &format!("/admin/lost+found/admin/{remote}.~maybe-partial-{version}~"), name);
    }
    until("the trash to be examined", || {
        let listed = installation.run(["trash", "list", "--json", "/admin/undeleted"]).ok().json();
        listed["held"] == "recovery" && listed["due_in_millis"] != 0
    });
    installation.run(["trash", "restore", "/admin/undeleted"]).ok();
    assert_intact(&installation, "undeleted");
}
