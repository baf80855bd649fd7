//! A lock that a mount keeps under a delegation excludes nobody, and never stands in for one that has ended.

use dbfs_tests::until;
use mount::{Errno, LockKind};

use super::delegations::{DELEGATING, occupy, occupy_new};
use super::driver::{Driver, OpenFile, UPDATE, block_on};
use super::{Mode, User};

fn count_locks(user: &User) -> u64 {
    block_on(user.client.mounts().list()).unwrap().iter().map(|status| status.lock_count).sum()
}

/// Returns a file in `directory` on which the mount keeps a write lock that no program holds.
fn keep_lock(user: &User, holder: &Driver, directory: &str) -> OpenFile {
    let others = count_locks(user);
    let file = holder.create(&format!("{directory}/kept"), UPDATE).unwrap();
    until("a kept lock", || {
        occupy(holder, directory);
        file.lock(LockKind::Write).unwrap();
        file.lock(LockKind::Unlock).unwrap();
        count_locks(user) > others
    });
    file
}

#[test]
fn recall_releases_the_locks_that_no_program_holds() {
    User::in_modes(&DELEGATING, "kept-locks", |user, mode| {
        let holder = user.mount(mode);
        occupy_new(&holder, "d");
        let held = holder.create("d/held", UPDATE).unwrap();
        held.lock(LockKind::Write).unwrap();
        let released = keep_lock(user, &holder, "d");
        let other = user.mount(Mode::NoDelegations);
        let others = ["d/held", "d/kept"].map(|path| other.open(path, UPDATE).unwrap());
        assert_eq!(others.each_ref().map(|file| file.lock(LockKind::Write)), [Err(Errno::AGAIN), Ok(())]);
        assert_eq!(released.lock(LockKind::Write), Err(Errno::AGAIN));
    });
}

#[test]
fn kept_lock_is_not_reported_to_another_mount() {
    let user = User::new("kept-test");
    let holder = user.mount(Mode::Shared);
    holder.make_directory("d").unwrap();
    let _file = keep_lock(&user, &holder, "d");
    let other = user.mount(Mode::NoDelegations);
    assert_eq!(other.open("d/kept", UPDATE).unwrap().test_lock(LockKind::Write), Ok(None));
}

#[test]
fn kept_lock_is_released_when_it_is_idle() {
    let user = User::with_short_trust("kept-idle");
    let holder = user.mount(Mode::Shared);
    holder.make_directory("d").unwrap();
    let _file = keep_lock(&user, &holder, "d");
    until("the release", || holder.knows_absent_names("d") && count_locks(&user) == 0);
}

#[test]
fn broken_lock_is_not_kept_under_a_later_delegation() {
    let user = User::new("kept-broken");
    let holder = user.mount(Mode::Shared);
    holder.make_directory("d").unwrap();
    let file = holder.create("d/f", UPDATE).unwrap().in_other_session();
    file.lock(LockKind::Write).unwrap();
    let mount_id = block_on(user.client.mounts().list()).unwrap()[0].mount_id;
    block_on(user.client.mounts().break_lease(mount_id)).unwrap();
    let other = user.mount(Mode::NoDelegations);
    let taken = other.open("d/f", UPDATE).unwrap();
    taken.lock(LockKind::Write).unwrap();
    drop(keep_lock(&user, &holder, "d"));
    file.lock(LockKind::Unlock).unwrap();
    assert_eq!(file.lock(LockKind::Write), Err(Errno::AGAIN));
}
