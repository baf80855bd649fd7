//! A read lock below the lease of another mount keeps one version of its file (P3).

use mount::{Errno, LockKind};

use super::driver::{Driver, READ, UPDATE};
use super::{Mode, SIZES, User, assert_same, random_bytes};

fn store(holder: &Driver, content: &[u8]) {
    holder.write("f", content).unwrap();
    holder.sync().unwrap();
}

#[test]
fn reader_keeps_its_version_while_the_holder_changes_and_deletes_the_file() {
    let user = User::new("read-lock");
    let holder = user.mount(Mode::Exclusive);
    let other = user.mount(Mode::Shared);
    for size in SIZES {
        let [first, mut second] = [1, 2].map(|seed| random_bytes(size, seed));
        store(&holder, &first);
        let reader = other.open("f", READ).unwrap();
        assert_eq!(
            [LockKind::Read, LockKind::Write].map(|kind| reader.test_lock(kind)),
            [Ok(None), Ok(Some(LockKind::Read))]
        );
        assert_eq!([LockKind::Read, LockKind::Write].map(|kind| reader.lock(kind)), [Ok(()), Err(Errno::AGAIN)]);
        store(&holder, &second);
        assert_same(&other.read("f").unwrap(), &second, "a new descriptor");
        assert_same(&reader.read_all().unwrap(), &first, "the replaced version");

        reader.lock(LockKind::Unlock).unwrap();
        reader.flock(LockKind::Read).unwrap();
        let writer = holder.open("f", UPDATE).unwrap();
        writer.write_at(0, b"changed").unwrap();
        writer.fsync().unwrap();
        writer.close().unwrap();
        assert!(other.read("f").unwrap().starts_with(b"changed"));
        reader.stat().unwrap();
        assert_same(&reader.read_all().unwrap(), &second, "the version before a small write");

        reader.flock(LockKind::Unlock).unwrap();
        reader.lock(LockKind::Read).unwrap();
        holder.remove("f").unwrap();
        holder.sync().unwrap();
        second[..7].copy_from_slice(b"changed");
        assert_same(&reader.read_all().unwrap(), &second, "the deleted version");
        reader.close().unwrap();
    }
}

#[test]
fn read_lock_on_an_outdated_version_does_not_become_a_write_lock() {
    let user = User::new("outdated-lock");
    let other = user.mount(Mode::Shared);
    for is_changed in [false, true] {
        let holder = user.mount(Mode::Exclusive);
        store(&holder, b"old");
        let file = other.open("f", READ).unwrap();
        file.lock(LockKind::Read).unwrap();
        if is_changed {
            store(&holder, b"new");
        }
        holder.unmount();
        assert_eq!(file.lock(LockKind::Write), if is_changed { Err(Errno::AGAIN) } else { Ok(()) });
        assert_eq!(file.read_all().unwrap(), b"old");
        assert_eq!([LockKind::Unlock, LockKind::Write].map(|kind| file.lock(kind)), [Ok(()); 2]);
        assert_eq!(file.read_all().unwrap(), if is_changed { b"new" } else { b"old" });
        file.close().unwrap();
    }
}

#[test]
fn read_lock_through_a_hard_link_outside_the_lease_keeps_its_version() {
    let user = User::new("linked-lock");
    user.upload("d/f", b"old");
    let other = user.mount(Mode::Shared);
    other.link("d/f", "outside").unwrap();
    let holder = Driver::attach(&user.client, user.path("d"), Mode::Exclusive, |_| {}).unwrap();
    let reader = other.open("outside", READ).unwrap();
    reader.lock(LockKind::Read).unwrap();
    store(&holder, b"new");
    assert_eq!([other.read("outside").unwrap(), reader.read_all().unwrap()], [b"new", b"old"]);
}
