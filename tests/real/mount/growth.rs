//! An open file that only grows is stored at the flush interval, without leaving versions behind.

use std::time::Duration;

use dbfs_tests::until;
use mount::Errno;

use super::driver::{APPEND, Driver, OpenFile, READ, REPLACE, UPDATE, block_on};
use super::merges::truncate;
use super::{Mode, User, random_bytes};

fn mount_with_interval(user: &User, mode: Mode) -> Driver {
    user.mount_with(mode, |it| it.flush_interval = Duration::from_millis(50))
}

/// Writes `bytes` at the end without `O_APPEND`, and waits until the servers have them.
fn grow(user: &User, path: &str, file: &OpenFile, bytes: &[u8]) {
    let offset = file.stat().unwrap().size as usize;
    file.write_at(offset, bytes).unwrap();
    until("an interim store", || {
        block_on(user.client.stat(&user.path(path))).is_ok_and(|it| it.size().get() == (offset + bytes.len()) as u64)
    });
}

/// Waits until the mount has stored every growing file that it is going to store.
fn pass_intervals(user: &User, mount: &Driver) {
    let clock = mount.create("clock", UPDATE).unwrap();
    (0..2).for_each(|_| grow(user, "clock", &clock, b"tick"));
    clock.close().unwrap();
}

/// The sizes of all versions in the bucket and its trash, ascending.
fn kept_sizes(user: &User) -> Vec<u64> {
    let versions = block_on(user.client.versions().list_below(&user.path(""), None).all()).unwrap();
    let trash = block_on(user.client.trash().list(&user.path("")).all()).unwrap();
    let mut sizes: Vec<_> = versions.iter().map(|it| it.size.get()).collect();
    sizes.extend(trash.iter().map(|it| it.size.unwrap().get()));
    sizes.sort_unstable();
    sizes
}

#[test]
fn growing_file_is_visible_and_leaves_only_the_replaced_version() {
    for (name, flags) in [("trash", "--quota 1GiB"), ("history", "--versioning on"), ("lock", "--object-lock")] {
        User::in_each_mode(&format!("growth-{name}"), |user, mode| {
            user.set_bucket(flags);
            user.upload("log", b"original");
            let mount = mount_with_interval(user, mode);
            let log = mount.open("log", REPLACE).unwrap();
            let parts = [10, 10, 20_000, 2_200_000].map(|length| random_bytes(length, 1));
            parts.iter().for_each(|part| grow(user, "log", &log, part));
            log.close().unwrap();
            user.assert_stored("log", &parts.concat());
            assert_eq!(kept_sizes(user), [8, 2_220_020], "{name}");

            let log = mount.open("log", APPEND).unwrap();
            log.append(b"!").and(log.close()).unwrap();
            mount.unmount();
            assert_eq!(kept_sizes(user).contains(&2_220_020), name == "lock", "only object lock keeps the closed file");
        });
    }
}

#[test]
fn slow_overwrite_that_is_refused_fails_and_leaves_the_old_content_in_the_trash() {
    User::in_each_mode("growth-refused", |user, mode| {
        user.set_bucket("--quota 60000");
        user.upload("last", &random_bytes(45_000, 1));
        let mount = mount_with_interval(user, mode);
        let file = mount.open("last", REPLACE).unwrap();
        grow(user, "last", &file, &[1; 1000]);
        file.write_at(1000, &[1; 30_000]).unwrap();
        pass_intervals(user, &mount);
        let outcomes = [file.write_at(31_000, &vec![1; 70_000]), file.fsync(), file.close()];
        assert_eq!(outcomes, [Err(Errno::DQUOT); 3]);
        assert!(mount.unmount_and_read_unsaved() == [("last".to_owned(), vec![1; 31_000])]);
        assert!(kept_sizes(user).contains(&45_000));
    });
}

#[test]
fn write_after_a_refused_one_fails_although_the_file_has_an_interim_version() {
    let user = User::new("growth-short");
    user.set_bucket("--quota 60000");
    let mount = mount_with_interval(&user, Mode::Shared);
    let file = mount.create("new", REPLACE).unwrap();
    grow(&user, "new", &file, b"header");
    pass_intervals(&user, &mount);
    assert_eq!([file.write_at(6, &vec![1; 70_000]), file.write_at(6, b"footer")], [Err(Errno::DQUOT); 2]);
}

#[test]
fn edited_or_only_truncated_file_waits_for_its_close() {
    User::in_each_mode("no-growth", |user, mode| {
        let names = ["edited", "truncated"];
        names.iter().for_each(|name| user.upload(name, b"original"));
        let mount = mount_with_interval(user, mode);
        let edited = mount.open("edited", UPDATE).unwrap();
        edited.write_at(7, b"longer").unwrap();
        let _truncated = mount.open("truncated", REPLACE).unwrap();
        let log = mount.create("log", REPLACE).unwrap();
        (0..2).for_each(|_| grow(user, "log", &log, b"line"));
        names.iter().for_each(|name| user.assert_stored(name, b"original"));
    });
}

#[test]
fn interim_store_does_not_hide_an_overlap_and_close_reports_its_conflict() {
    let user = User::new("growth-conflict");
    let one = mount_with_interval(&user, Mode::Shared);
    let other = user.mount(Mode::Shared);
    let file = one.create("f", UPDATE).unwrap();
    let foreign = other.open("f", UPDATE).unwrap();
    foreign.write_at(2, b"X").and(foreign.close()).unwrap();
    file.write_at(0, b"ab").unwrap();
    pass_intervals(&user, &one);
    file.write_at(2, b"c").unwrap();
    until("the conflict", || one.filesystem.statistics().conflicts == 1);
    file.write_at(3, b"d").unwrap();
    assert_eq!(file.close(), Err(Errno::STALE));
    user.assert_stored("f", b"\0\0X");
    user.assert_stored(&user.paths()[2], b"abcd");
}

#[test]
fn truncation_to_0_applies_to_the_current_version_which_goes_to_the_trash() {
    let user = User::new("growth-rotation");
    let [rotator, appender] = super::sharing::two_mounts(&user);
    user.upload("log", b"old");
    for (written, kept_size) in [(&b""[..], 11), (b"rotated", 8)] {
        let log = appender.open("log", APPEND).unwrap();
        log.append(b"line").and(log.fsync()).unwrap();
        let file = rotator.open("log", UPDATE).unwrap();
        log.append(b"more").and(log.close()).unwrap();
        truncate(&file, 0);
        file.write_at(0, written).and(file.close()).unwrap();
        user.assert_stored("log", written);
        assert!(kept_sizes(&user).contains(&kept_size));
    }
    assert_eq!(user.paths(), ["log"]);
}

#[test]
fn reader_follows_the_edits_of_a_mount_but_not_an_upload() {
    let user = User::new("growth-follow");
    let [reader, writer] = [(); 2].map(|()| user.mount_with(Mode::NoDelegations, |it| it.cache_ttl = Duration::ZERO));
    user.upload("log", b"first");
    let followed = reader.open("log", READ).unwrap();
    let poll = || followed.stat().and_then(|_| followed.read_all()).unwrap();
    writer.write("log", b"new").unwrap();
    let log = writer.open("log", APPEND).unwrap();
    log.append(b"er").and(log.close()).unwrap();
    assert_eq!(poll(), b"newer");
    let file = writer.open("log", UPDATE).unwrap();
    file.write_at(0, b"f").and(file.fsync()).unwrap();
    assert_eq!(poll(), b"fewer");
    truncate(&file, 3);
    file.close().unwrap();
    assert_eq!(poll(), b"few");
    user.upload("log", b"replacement");
    assert_eq!(poll(), b"few");
}

#[test]
fn truncation_after_an_append_leaves_the_log_in_the_trash() {
    let user = User::new("growth-undo");
    let mounts = super::sharing::two_mounts(&user);
    for mount in &mounts {
        let log = mount.create("log", APPEND).unwrap();
        log.append(b"line").and(log.close()).unwrap();
    }
    let [first, last] = mounts;
    first.unmount();
    last.write("log", b"").unwrap();
    assert_eq!(kept_sizes(&user), [0, 8]);
}
