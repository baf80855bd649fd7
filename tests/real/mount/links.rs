//! Hard links, and open files that another client renames.

use std::time::Duration;

use client::names::DeleteOptions;
use mount::{AttributeChange, Errno, LockKind};

use super::driver::{APPEND, Driver, READ, REPLACE, UPDATE, block_on};
use super::{Mode, SIZES, User, assert_same, random_bytes};

fn uncached_mount(user: &User) -> Driver {
    user.mount_with(Mode::Shared, |options| options.cache_ttl = Duration::ZERO)
}

#[test]
fn writer_and_reader_follow_a_rotated_log() {
    let user = User::new("followed-log");
    user.upload("log", b"one ");
    let mounts = [(); 3].map(|()| uncached_mount(&user));
    let [writer, reader, rotator] = &mounts;
    let log = writer.open("log", APPEND).unwrap();
    let tail = reader.open("log", READ).unwrap();
    rotator.make_directory("old").unwrap();
    rotator.rename("log", "old/log.1").unwrap();
    rotator.write("log", b"next").unwrap();
    assert_eq!(reader.read("log").unwrap(), b"next");
    log.append(b"two").unwrap();
    log.close().unwrap();
    assert_eq!(tail.stat().unwrap().size, 7);
    assert_eq!(tail.read_all().unwrap(), b"one two");
    tail.lock(LockKind::Read).unwrap();
    tail.close().unwrap();
    assert_eq!(user.paths(), ["log", "old", "old/log.1"]);
    mounts.into_iter().for_each(Driver::unmount);
}

#[test]
fn call_by_path_does_not_follow_a_cached_name() {
    let user = User::new("cached-name");
    let mount = user.mount_with(Mode::Shared, |options| options.cache_ttl = Duration::from_secs(3600));
    let other = uncached_mount(&user);
    for name in ["a", "b"] {
        mount.write(name, b"rotated").unwrap();
        other.rename(name, &format!("{name}.1")).unwrap();
        other.write(name, b"next").unwrap();
        if name == "a" { mount.set_xattr("a", "user.x", Some(b"1")) } else { mount.link("b", "c") }.unwrap();
    }
    assert_eq!(["a", "a.1"].map(|name| other.xattr_names(name).unwrap().len()), [1, 0]);
    user.assert_stored("c", b"next");
}

#[test]
fn open_file_keeps_writing_to_a_name_that_the_mount_has_never_seen() {
    User::in_each_mode("unseen-name", |user, mode| {
        for size in SIZES {
            let mut content = random_bytes(size, 1);
            let [kept, removed] = [format!("d/{size}"), size.to_string()];
            user.upload(&kept, &content);
            user.mount(Mode::Shared).link(&kept, &removed).unwrap();
            let mount = user.mount(mode);
            let file = mount.open(&removed, UPDATE).unwrap();
            file.write_at(0, b"a").unwrap();
            mount.remove(&removed).unwrap();
            mount.write(&removed, b"unrelated").unwrap();
            mount.sync().unwrap();
            assert_eq!(file.stat().unwrap().links, 1);
            file.write_at(1, b"b").unwrap();
            content[..2].copy_from_slice(b"ab");
            assert_same(&file.read_all().unwrap(), &content, &kept);
            file.close().unwrap();
            assert_same(&mount.read(&kept).unwrap(), &content, &kept);
            mount.unmount();
            user.assert_stored(&kept, &content);
            user.assert_stored(&removed, b"unrelated");
        }
    });
}

#[test]
fn removal_of_a_link_leaves_nothing_in_the_trash_unless_it_is_the_last_name() {
    User::in_each_mode("link-publish", |user, mode| {
        let mount = user.mount(mode);
        for (size, name) in SIZES.into_iter().zip(["a", "b", "c"]) {
            let file = mount.create("tmp", REPLACE).unwrap();
            file.write_at(0, &random_bytes(size, 1)).unwrap();
            mount.link("tmp", name).unwrap();
            mount.remove("tmp").unwrap();
            mount.sync().unwrap();
            user.assert_stored(name, &random_bytes(size, 1));
            file.close().unwrap();
        }
        mount.write("claim", b"host").unwrap();
        assert_eq!(["lock", "a"].map(|to| mount.link("claim", to)), [Ok(()), Err(Errno::EXIST)]);
        mount.sync().unwrap();
        assert_eq!(["claim", "lock"].map(|name| mount.remove(name)), [Ok(()); 2]);
        mount.unmount();
        assert_eq!(user.paths(), ["a", "b", "c"]);
        let trash = block_on(user.client.trash().list(&user.path("")).all()).unwrap();
        assert_eq!(Vec::from_iter(trash.into_iter().map(|item| item.path)), [user.path("lock")]);
    });
}

#[test]
fn open_sees_that_another_client_has_replaced_one_name() {
    let user = User::new("replaced-name");
    let mount = user.mount_with(Mode::Shared, |options| options.cache_ttl = Duration::from_secs(3600));
    mount.write("a", b"linked").unwrap();
    ["b", "c", "d", "e"].iter().for_each(|name| mount.link("a", name).unwrap());
    for name in ["c", "a"] {
        user.upload(name, b"replaced");
        mount.stat("e").unwrap();
        assert_eq!(mount.read(name).unwrap(), b"replaced");
    }
    ["b", "e"].iter().for_each(|name| user.upload(name, b"replaced"));
    mount.set_attributes("d", AttributeChange { size: Some(4), ..Default::default() }).unwrap();
    assert_eq!((mount.read("d").unwrap(), mount.stat("d").unwrap().links), (b"link".to_vec(), 1));
    mount.unmount();
}

#[test]
fn quota_refuses_a_link_and_a_write_that_does_not_fit_under_every_name() {
    User::in_each_mode("link-quota", |user, mode| {
        user.set_bucket("--quota 250");
        user.upload("a", &[1; 100]);
        let mount = user.mount(mode);
        assert_eq!(["b", "c"].map(|to| mount.link("a", to)), [Ok(()), Err(Errno::DQUOT)]);
        mount.unmount();
        user.set_bucket("--quota 1000");
        let mount = user.mount(mode);
        assert_eq!(mount.open("b", APPEND).unwrap().append(&[2; 500]), Err(Errno::DQUOT));
        mount.unmount();
    });
}

#[test]
fn queued_link_that_is_refused_goes_to_the_recovery_directory() {
    let user = User::new("link-refused");
    user.upload("a.txt", b"content");
    let mount = user.mount(Mode::Exclusive);
    user.set_bucket("--max-file-size 1");
    mount.link("a.txt", "b.txt").unwrap();
    assert_eq!(mount.sync(), Err(Errno::FBIG));
    assert_eq!((mount.list("").unwrap().len(), mount.stat("a.txt").unwrap().links), (1, 1));
    assert_eq!(mount.unmount_and_read_unsaved(), [("b.txt".to_owned(), b"content".to_vec())]);
}

/// Gives a new file two names, and returns its content with the names. Name 0 has the content, and name 1 shares it.
fn upload_with_link(user: &User, prefix: &str, size: usize) -> (Vec<u8>, [String; 2]) {
    let names = [0, 1].map(|number| format!("{prefix}-{size}-{number}"));
    let content = random_bytes(size, 1);
    user.upload(&names[0], &content);
    let mount = user.mount(Mode::Shared);
    mount.link(&names[0], &names[1]).unwrap();
    mount.unmount();
    (content, names)
}

#[test]
fn disjoint_writes_merge_after_either_mount_removes_a_name() {
    let user = User::new("removed-base");
    let mounts = [Mode::NoDelegations; 2]
        .map(|mode| user.mount_with(mode, |options| options.cache_ttl = Duration::from_secs(3600)));
    for size in SIZES {
        for (remover, removed) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
            let (mut content, names) = upload_with_link(&user, &format!("{remover}-{removed}"), size);
            let kept = &names[1 - removed];
            let [late, early] = mounts.each_ref().map(|mount| mount.open(kept, UPDATE).unwrap());
            // After this lookup, the open file is based on the version at that name.
            mounts[0].stat(&names[removed]).unwrap();
            mounts[remover].remove(&names[removed]).unwrap();
            content[..size / 2].fill(1);
            early.write_at(0, &content[..size / 2]).unwrap();
            early.close().unwrap();
            late.write_at(size - 4, b"late").unwrap();
            content[size - 4..].copy_from_slice(b"late");
            assert_eq!(late.close(), Ok(()), "{kept}");
            user.assert_stored(kept, &content);
        }
    }
}

#[test]
fn open_file_stays_readable_after_all_its_names_are_removed() {
    let user = User::new("removed-links");
    for size in SIZES {
        for first in 0..2 {
            let (content, names) = upload_with_link(&user, &first.to_string(), size);
            let mount = user.mount(Mode::NoDelegations);
            let file = mount.open(&names[1 - first], READ).unwrap();
            mount.remove(&names[first]).unwrap();
            block_on(user.client.delete(&user.path(&names[1 - first]), DeleteOptions::default())).unwrap();
            assert_same(&file.read_all().unwrap(), &content, &names[first]);
            file.close().unwrap();
            mount.unmount();
        }
    }
}
