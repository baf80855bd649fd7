//! The supernodes refuse every change that relies on a lost lock, even before its mount notices (P7, P15).

use mount::{AttributeChange, Errno, LockKind};

use super::driver::{APPEND, Driver, OpenFile, REPLACE, UPDATE, block_on};
use super::{Mode, SIZES, User, random_bytes};

/// Another mount takes the lock on `locked` from `loser`, adds a line to the ledger, and releases the lock.
fn take_over(user: &User, loser: &Driver, locked: &str) {
    block_on(user.client.mounts().break_lease(loser.filesystem.id())).unwrap();
    let winner = user.mount(Mode::NoDelegations);
    let lock = winner.open(locked, UPDATE).unwrap();
    lock.flock(LockKind::Write).unwrap();
    let ledger = winner.open("ledger", APPEND).unwrap();
    ledger.append(b"2 by b\n").and(ledger.close()).unwrap();
    drop(lock);
    winner.unmount();
}

fn assert_conflict_copy_ends_with(user: &User, stem: &str, bytes: &[u8]) {
    let copies: Vec<_> = user.paths().into_iter().filter(|it| it.starts_with(&format!("{stem}.conflict-"))).collect();
    let reader = user.mount(Mode::NoDelegations);
    assert!(copies.iter().any(|copy| reader.read(copy).unwrap().ends_with(bytes)), "{copies:?}");
}

fn hold_lock(mount: &Driver, name: &str) -> OpenFile {
    let lock = mount.open(name, APPEND).unwrap();
    lock.flock(LockKind::Write).unwrap();
    lock
}

#[test]
fn append_under_a_lost_lock_becomes_a_conflict_copy() {
    let user = User::new("fenced-append");
    user.upload("lock", b"");
    for (seed, size) in (0..).zip(SIZES) {
        for (mode, locked) in [(Mode::Shared, "ledger"), (Mode::Shared, "lock"), (Mode::WriteBack, "lock")] {
            user.upload("ledger", b"1 by a\n");
            let mount = user.mount(mode);
            let _lock = hold_lock(&mount, locked);
            let ledger = mount.open("ledger", APPEND).unwrap();
            let line = random_bytes(size, 2 * seed + u64::from(locked == "lock"));
            ledger.append(&line).unwrap();
            take_over(&user, &mount, locked);
            assert_eq!(ledger.fsync(), Err(Errno::STALE), "{mode:?}, {size} bytes, lock on {locked}");
            user.assert_stored("ledger", b"1 by a\n2 by b\n");
            assert_conflict_copy_ends_with(&user, "ledger", &line);
        }
    }
}

#[test]
fn names_and_other_files_do_not_change_under_a_lost_lock() {
    let user = User::new("fenced-names");
    ["lock", "ledger", "new", "state"].into_iter().for_each(|name| user.upload(name, b"old\n"));
    let mount = user.mount(Mode::NoDelegations);
    let lock = hold_lock(&mount, "lock");
    let state = mount.open("state", REPLACE).unwrap();
    take_over(&user, &mount, "lock");
    let outcomes = [mount.rename("new", "ledger"), mount.remove("ledger"), mount.make_directory("d")];
    assert_eq!(outcomes, [Err(Errno::IO); 3]);
    state.write_at(0, b"outdated").unwrap();
    assert_eq!(state.close(), Err(Errno::STALE));
    assert_conflict_copy_ends_with(&user, "state", b"outdated");
    user.assert_stored("state", b"old\n");
    user.assert_stored("ledger", b"old\n2 by b\n");

    drop(lock);
    mount.write("state", b"without a lock").unwrap();
}

#[test]
fn new_files_and_their_attributes_are_refused_under_a_lost_lock() {
    let user = User::new("fenced-new");
    ["lock", "ledger"].into_iter().for_each(|name| user.upload(name, b""));
    let mount = user.mount(Mode::NoDelegations);
    let _lock = hold_lock(&mount, "lock");
    let marker = mount.create("marker", REPLACE).unwrap();
    marker.set_attributes(AttributeChange { mode: Some(0o600), ..AttributeChange::default() }).unwrap();
    take_over(&user, &mount, "lock");
    let outcomes = [mount.symlink(b"marker", "current"), mount.create("done", REPLACE).map(drop), marker.close()];
    assert_eq!(outcomes, [Err(Errno::IO); 3]);
    assert_eq!(user.paths(), ["ledger", "lock", "marker"]);
    assert_eq!(user.mount(Mode::NoDelegations).stat("marker").unwrap().mode & 0o777, 0o644);
}

#[test]
fn write_that_is_stored_after_an_orderly_release_needs_no_lock() {
    let user = User::new("fenced-release");
    ["lock", "ledger"].into_iter().for_each(|name| user.upload(name, b""));
    let mount = user.mount(Mode::NoDelegations);
    let lock = hold_lock(&mount, "lock");
    let ledger = mount.open("ledger", APPEND).unwrap();
    ledger.append(b"late\n").and(lock.flock(LockKind::Unlock)).unwrap();
    take_over(&user, &mount, "lock");
    ledger.close().unwrap();
    user.assert_stored("ledger", b"2 by b\nlate\n");
}
