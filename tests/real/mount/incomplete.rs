//! Every writer learns its room from `write`, and a file whose content was refused replaces no other (P15).

use mount::{AttributeChange, Errno, OpenMode};

use super::driver::{APPEND, Driver, REPLACE, block_on};
use super::{MODES, Mode, User, random_bytes};

const CHECKPOINT_BYTES: usize = 45_000;

/// A member who may use only the directory `d` of the bucket of `owner`.
fn member_of(owner: &User) -> User {
    let member = User::new(&format!("{}-member", &owner.name["mount-".len()..]));
    owner.upload("d/last", b"");
    let rights = "list,read,write,delete";
    owner.tenant.run(["grant", "add", owner.path("d").as_str(), "--user", &member.name, "--rights", rights]).ok();
    member
}

fn check_member_is_refused_by_write(owner: &User) {
    let member = member_of(owner);
    for (seed, mode) in (0..).zip(MODES) {
        let mount = Driver::attach(&member.client, owner.path("d"), mode, |_| {}).unwrap();
        let good = random_bytes(CHECKPOINT_BYTES, seed);
        // This fits only because the write may purge the trash of the last round.
        mount.remove("last").and(mount.sync()).unwrap();
        mount.write("last.tmp", &good).and(mount.rename("last.tmp", "last")).and(mount.sync()).unwrap();
        assert_eq!(block_on(mount.filesystem.space()).unwrap().free_bytes, 15_000, "{mode:?}");

        let file = mount.create("last.tmp", REPLACE).unwrap();
        assert_eq!(file.write_at(0, &good), Err(Errno::DQUOT), "{mode:?}");
        let extension = AttributeChange { size: Some(CHECKPOINT_BYTES as u64), ..AttributeChange::default() };
        assert_eq!(file.set_attributes(extension), Err(Errno::DQUOT), "{mode:?}");
        file.close().ok();
        assert!(mount.rename("last.tmp", "last").is_err(), "{mode:?}");
        mount.remove("last.tmp").ok();
        mount.unmount();
        owner.assert_stored("d/last", &good);
    }
}

#[test]
fn write_of_a_member_fails_at_the_quota_of_the_bucket() {
    let owner = User::new("room-bucket");
    owner.set_bucket("--quota 60000");
    check_member_is_refused_by_write(&owner);
}

#[test]
fn write_of_a_member_fails_at_the_quota_of_the_owner() {
    let owner = User::new("room-owner");
    owner.tenant.installation().run(["user", "set", &owner.name, "--quota", "60000"]).ok();
    check_member_is_refused_by_write(&owner);
}

/// Writes `name` in a way that only its store can be refused.
fn refuse_store(user: &User, mount: &Driver, name: &str) {
    let file = mount.open(name, REPLACE).unwrap();
    file.write_at(0, &[1; CHECKPOINT_BYTES]).unwrap();
    user.set_bucket("--quota 1000");
    assert_eq!(file.close().and(mount.sync()), Err(Errno::DQUOT));
    user.set_bucket("--quota none");
}

#[test]
fn closed_file_whose_store_was_refused_replaces_nothing_until_it_is_written_again() {
    User::in_each_mode("incomplete", |user, mode| {
        user.upload("last", b"good");
        user.upload("empty", b"");
        user.upload("outdated", b"an earlier save");
        let mount = user.mount(mode);
        for name in ["empty", "outdated"] {
            refuse_store(user, &mount, name);
            mount.drop_caches();
            assert_eq!(mount.rename(name, "last"), Err(Errno::DQUOT), "{name}");
            mount.rename(name, "aside").and(mount.link("aside", name)).unwrap();
            assert_eq!(mount.rename(name, "last"), Err(Errno::DQUOT), "{name}");
            mount.remove("aside").unwrap();
        }
        assert_eq!(mount.read("outdated").unwrap(), b"an earlier save");
        user.assert_stored("last", b"good");
        for (name, content) in [("empty", &b""[..]), ("outdated", b"new")] {
            mount.write(name, content).and(mount.rename(name, "last")).and(mount.sync()).unwrap();
            user.assert_stored("last", content);
        }
        assert_eq!(mount.unmount_and_read_unsaved().len(), 2);
    });
}

#[test]
fn fragment_replaces_nothing_through_other_clients() {
    let user = User::new("fragment");
    user.upload("last", b"good");
    user.upload("new", b"");
    let first = user.mount(Mode::Shared);
    refuse_store(&user, &first, "new");
    assert_eq!(first.unmount_and_read_unsaved().len(), 1);
    for mode in MODES {
        let mount = user.mount(mode);
        assert_eq!(mount.rename("new", "last"), Err(Errno::IO), "{mode:?}");
        assert_eq!(mount.read("new"), Err(Errno::IO), "a program that copies the file instead");
        mount.unmount();
    }
    let error = block_on(user.client.rename(&user.path("new"), &user.path("last"), true)).unwrap_err();
    assert_eq!(error.code(), "E_INCOMPLETE");
    user.assert_stored("last", b"good");
    user.upload("new", b"complete");
    block_on(user.client.rename(&user.path("new"), &user.path("last"), true)).unwrap();
}

#[test]
fn file_that_a_refused_write_has_cut_short_replaces_nothing_although_it_was_synced() {
    User::in_each_mode("synced-part", |user, mode| {
        user.set_bucket("--quota 10000");
        user.upload("last", b"good");
        let mount = user.mount(mode);
        let file = mount.create("new", REPLACE).unwrap();
        file.write_at(0, b"header").unwrap();
        assert_eq!(file.write_at(6, &[0; CHECKPOINT_BYTES]), Err(Errno::DQUOT));
        file.fsync().unwrap();
        assert_eq!(mount.rename("new", "last"), Err(Errno::DQUOT));
        file.close().unwrap();
        assert_eq!(mount.rename("new", "last"), Err(Errno::DQUOT));
        user.assert_stored("new", b"header");
        mount.unmount();
        user.assert_stored("last", b"good");
    });
}

#[test]
fn refused_overwrite_does_not_leave_its_truncation() {
    User::in_each_mode("truncation", |user, mode| {
        user.set_bucket("--quota 10000");
        user.upload("last", b"good");
        let mount = user.mount(mode);
        for opened in [REPLACE, OpenMode { truncates: true, ..APPEND }] {
            let file = mount.open("last", opened).unwrap();
            let content = [0; CHECKPOINT_BYTES];
            let written = if opened.appends { file.append(&content) } else { file.write_at(0, &content) };
            assert_eq!([written, file.fsync(), file.close()], [Err(Errno::DQUOT); 3], "{opened:?}");
            user.assert_stored("last", b"good");
        }
        mount.unmount();
    });
}
