//! Tests of the adoption of folds. One group plays the lost history, and another the backup.

use proto::mounts::v1 as mounts;

use super::*;
use crate::model::names::inode;
use crate::model::patches::{fold, member};

/// The versions of a file that was patched twice.
struct Backup {
    group: TestGroup,
    older: VersionId,
    newer: VersionId,
}

/// Creates the same tables each time.
fn backup() -> Backup {
    let mut group = TestGroup::new();
    let base = group.put("ada", "/ada/log");
    let older = append(&mut group, base, "a");
    let newer = append(&mut group, older, "b");
    Backup { group, older, newer }
}

/// Appends to `/ada/log`, and keeps its version `current` in the trash.
fn append(group: &mut TestGroup, current: VersionId, text: &'static str) -> VersionId {
    let top = group.bucket("ada").directory;
    let place =
        mounts::Place { directory: inode::of_directory(&group.tables, top).unwrap().number, name: "log".into() };
    let inode = inode::of_version(&version::referenced(&group.tables, current).unwrap());
    let target = mounts::Target { place: Some(place), inode: Some(inode), ..Default::default() };
    let patch = mounts::Patch { target: Some(target), appended: text.into(), ..Default::default() };
    let change = mounts::Change { action: Some(mounts::change::Action::Patch(patch)), ..Default::default() };
    group.now += 10;
    let command = log::ChangeFiles {
        caller: Some(group.caller("ada")),
        request: Some(mounts::ChangeFilesRequest { changes: vec![change], in_place: true, ..Default::default() }),
        wall_millis: group.now,
        trash_keep_millis: 1_000_000,
        copies: 2,
        inline_file_bytes_max: 1000,
        patch_bytes_max: 1 << 20,
        ..Default::default()
    };
    let Ok(Reply::FilesChanged(reply)) = group.run(Command::ChangeFiles(command)) else { panic!("refused") };
    assert_eq!(reply.outcomes[0].refusal, None);
    VersionId::new(reply.outcomes[0].version)
}

fn begin_fold(group: &mut TestGroup, version: VersionId) -> fold::Fold {
    let member = member::by_id(&group.tables, version).unwrap().unwrap();
    let begun = vec![log::PatchPosition { chain_id: member.chain, sequence: member.sequence, is_postponed: false }];
    group
        .run(Command::LeaseFolds(log::LeaseFolds { cluster_id: ALPHA.to_vec().into(), begun, running: Vec::new() }))
        .unwrap();
    fold::of_chain(&group.tables, member.chain).unwrap().unwrap()
}

/// Returns the blob as its cluster lists it.
fn run_fold(group: &mut TestGroup, version: VersionId) -> StoredVersion {
    let fold = begin_fold(group, version);
    group.now += 10;
    group.publish(fold.upload, fold.size_bytes);
    let origin = origin::of_upload(&group.tables, fold.upload).unwrap();
    StoredVersion { modified_wall_millis: group.now, ..stored(&origin, fold.size_bytes) }
}

fn blob_of(group: &TestGroup, version: VersionId) -> u64 {
    extents::at(&group.tables, version, 0).unwrap().blob.get()
}

#[test]
fn fold_of_known_patches_becomes_their_base_and_changes_no_name() {
    let Backup { mut group, older, newer } = backup();
    let blob = run_fold(&mut backup().group, older);
    group.rename("ada", "/ada/log", "/ada/rotated", false);
    roll_back(&group);
    begin_fold(&mut group, older);
    stage(&mut group, ALPHA, std::slice::from_ref(&blob));
    adopt(&mut group);
    assert_eq!([older, newer].map(|version| blob_of(&group, version)), [blob.id; 2]);
    assert_eq!([group.count("files"), group.count("folds")], [1, 0]);
}

#[test]
fn later_folds_return_in_the_order_of_their_patches() {
    let Backup { group: mut lost, newer, .. } = backup();
    let third = append(&mut lost, newer, "c");
    let fourth = append(&mut lost, third, "d");
    let blobs = [fourth, third].map(|version| run_fold(&mut lost, version));
    let mut group = backup().group;
    roll_back(&group);
    stage(&mut group, ALPHA, &blobs);
    assert_eq!(adopt(&mut group), [1, 0].map(|at| format!("{} /ada/log", blobs[at].id)));
    assert_eq!(version::referenced(&group.tables, VersionId::new(blobs[0].id)).unwrap().extent_count(), 0);
}

#[test]
fn fold_replaces_nothing_that_was_patched_or_folded_after_the_rebuild() {
    let Backup { group: mut lost, older, newer } = backup();
    let third = append(&mut lost, newer, "c");
    let [known, later] = [older, third].map(|version| run_fold(&mut lost, version));
    let mut group = backup().group;
    roll_back(&group);
    let repeated = run_fold(&mut group, older);
    stage(&mut group, ALPHA, std::slice::from_ref(&known));
    assert_eq!(adopt(&mut group), [format!("{} /ada/log*", known.id)]);

    let same_sequence = append(&mut group, newer, "x");
    stage(&mut group, ALPHA, std::slice::from_ref(&later));
    assert_eq!(adopt(&mut group), [format!("{} /ada/log*", later.id)]);
    assert_eq!(blob_of(&group, same_sequence), repeated.id);
}
