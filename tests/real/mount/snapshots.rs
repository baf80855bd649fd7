//! A mount shows a snapshot read-only, beside the live files, and follows a restore.

use client::ErrorCode;
use common::path::RemotePath;
use mount::{AttributeChange, Errno, LockKind};

use super::driver::{APPEND, Driver, READ, REPLACE, UPDATE, block_on};
use super::{Mode, SIZES, User, assert_same, random_bytes};

/// Takes the snapshot `old`, and returns its path.
fn take(user: &User) -> RemotePath {
    block_on(user.client.snapshots().create(&user.name, Some("old"), None)).unwrap();
    format!("/{}@old", user.name).parse().unwrap()
}

#[test]
fn mount_of_the_root_enters_a_snapshot_and_refuses_changes_there() {
    let user = User::new("snapshot-root");
    let content = random_bytes(SIZES[2], 1);
    user.upload("d/f", &content);
    take(&user);
    let mount = Driver::attach(&user.client, RemotePath::root(), Mode::Shared, |_| {}).unwrap();
    let live = format!("{}/d/f", user.name);
    for top in [format!("{}--at--old", user.name), format!("{}@old", user.name)] {
        let [file, directory, new] = ["d/f", "d", "new"].map(|path| format!("{top}/{path}"));
        let refusals = [
            mount.open(&file, UPDATE).map(drop),
            mount.open(&file, REPLACE).map(drop),
            mount.create(&new, REPLACE).map(drop),
            mount.make_directory(&new),
            mount.symlink(b"d", &new),
            mount.remove(&file),
            mount.rename(&file, &live),
            mount.rename(&live, &new),
            mount.set_attributes(&file, AttributeChange { size: Some(1), ..Default::default() }).map(drop),
            mount.set_attributes(&directory, AttributeChange { mode: Some(0o700), ..Default::default() }).map(drop),
            mount.set_xattr(&file, "user.note", Some(b"new")),
        ];
        assert_eq!(refusals, [Err(Errno::ROFS); 11], "{top}");
    }

    // Both paths have the same version.
    let old = format!("{}@old/d/f", user.name);
    let (writer, reader) = (mount.open(&live, UPDATE).unwrap(), mount.open(&old, READ).unwrap());
    assert_ne!(writer.stat().unwrap().number, reader.stat().unwrap().number);
    assert_eq!(mount.list("").unwrap(), [user.name.as_str()]);
    writer.lock(LockKind::Write).unwrap();
    assert_eq!(reader.test_lock(LockKind::Write), Ok(None));
    reader.flock(LockKind::Write).unwrap();
    let other = mount.open(&old, READ).unwrap();
    assert_eq!([other.lock(LockKind::Read), other.close()], [Ok(()); 2]);
    writer.write_at(0, b"changed").unwrap();
    writer.close().unwrap();
    assert_same(&reader.read_all().unwrap(), &content, &old);
    reader.close().unwrap();

    block_on(user.client.snapshots().delete(&user.name, "old")).unwrap();
    assert_eq!(mount.read(&old).map(drop), Err(Errno::NOENT));
    mount.unmount();
}

#[test]
fn snapshot_keeps_the_stored_versions_that_a_mount_discards() {
    const PATHS: [&str; 4] = ["appended", "deleted", "open", "replaced"];
    User::in_each_mode("snapshot", |user, mode| {
        let mount = user.mount(mode);
        let files: Vec<_> = SIZES.iter().flat_map(|size| PATHS.map(|path| (format!("{path}-{size}"), *size))).collect();
        files.iter().for_each(|(path, size)| mount.write(path, &random_bytes(*size, 1)).unwrap());
        mount.sync().unwrap();
        let unstored = SIZES.map(|size| mount.open(&format!("appended-{size}"), APPEND).unwrap());
        unstored.iter().for_each(|file| file.append(b"more").unwrap());
        let old = take(user);
        for (size, appended) in SIZES.into_iter().zip(unstored) {
            appended.close().unwrap();
            let open = mount.open(&format!("open-{size}"), READ).unwrap();
            ["deleted", "open"].into_iter().for_each(|path| mount.remove(&format!("{path}-{size}")).unwrap());
            mount.write(&format!("replaced-{size}"), b"new").unwrap();
            open.close().unwrap();
        }
        mount.sync().unwrap();

        let refusal = Driver::attach(&user.client, old.clone(), Mode::Exclusive, |_| {}).map(drop).unwrap_err();
        assert_eq!(refusal.error_code(), ErrorCode::ReadOnly);
        let snapshot = Driver::attach(&user.client, old.clone(), Mode::Shared, |_| {}).unwrap();
        let check = |mount: &Driver| {
            files
                .iter()
                .for_each(|(path, size)| assert_same(&mount.read(path).unwrap(), &random_bytes(*size, 1), path));
        };
        check(&snapshot);
        let restored = block_on(user.client.snapshots().restore(&old, None));
        if mode == Mode::Exclusive {
            assert_eq!(restored.unwrap_err().error_code(), ErrorCode::Leased);
        } else {
            restored.unwrap();
            check(&mount);
            // A restored file shares its content with the snapshot.
            for (path, size) in files.iter().filter(|(path, _)| path.starts_with("replaced")) {
                let file = mount.open(path, APPEND).unwrap();
                file.append(b"more").and(file.close()).unwrap();
                user.assert_stored(path, &[random_bytes(*size, 1), b"more".to_vec()].concat());
            }
            check(&snapshot);
        }
        [mount, snapshot].into_iter().for_each(Driver::unmount);
    });
}
