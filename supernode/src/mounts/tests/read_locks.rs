//! Read locks below the lease of another mount.

use super::*;

const OTHER: Writer<'_> = ("ada", 3, false);
const FILE: &str = "/ada/d/f";

fn leased() -> TestGroup {
    let mut group = TestGroup::new();
    group.put("ada", FILE);
    assert_eq!([HOLDER, SHARED, OTHER].map(|writer| group.mount(writer, Step::Begin, "/ada/d")), ["ok"; 3]);
    group
}

/// Returns whether the lock is below a lease.
fn lock_in_place(group: &mut TestGroup, writer: Writer<'_>, mode: LockMode) -> Result<bool, String> {
    let lock = set_lock(group.place(FILE), group.inode(FILE).number, mode);
    group.outcome_in_place(writer, lock).map(|outcome| outcome.is_below_lease)
}

#[test]
fn lease_admits_only_the_read_locks_of_clients_that_keep_their_version() {
    let mut group = leased();
    assert_eq!(group.lock(SHARED, FILE, LockMode::Shared), "E_LEASED");
    assert_eq!(group.look_up("ada", group.place(FILE), SHARED.1).unwrap().lock(), LockMode::Exclusive);
    assert_eq!(lock_in_place(&mut group, SHARED, LockMode::Shared), Ok(true));
    assert_eq!(lock_in_place(&mut group, SHARED, LockMode::Exclusive), Err("E_LEASED".into()));
    // A shared WebDAV lock is a write lock.
    assert_eq!(group.lock_path(("ada", 8), Step::Begin, FILE, "shared"), "E_LEASED");
}

#[test]
fn only_a_write_lock_ends_an_expired_lease() {
    for (mode, renewal) in [(LockMode::Shared, "ok"), (LockMode::Exclusive, "E_LEASE_LOST")] {
        let mut group = leased();
        group.now += LEASE_MILLIS;
        assert_eq!(lock_in_place(&mut group, SHARED, mode), Ok(mode == LockMode::Shared));
        assert_eq!(group.mount(HOLDER, Step::Renew, "/ada/d"), renewal);
    }
}

#[test]
fn read_lock_that_outlasts_a_lease_excludes_write_locks_but_not_the_next_lease() {
    let mut group = leased();
    assert_eq!(lock_in_place(&mut group, SHARED, LockMode::Shared), Ok(true));
    assert_eq!([Step::End, Step::Begin, Step::End].map(|step| group.mount(HOLDER, step, "/ada/d")), ["ok"; 3]);
    assert_eq!(group.lock(OTHER, FILE, LockMode::Exclusive), "E_LEASED");
    assert_eq!(group.lock_path(("ada", 8), Step::Begin, FILE, ""), "E_LEASED");
    assert_eq!(lock_in_place(&mut group, OTHER, LockMode::Shared), Ok(false));
    assert_eq!(group.mount(HOLDER, Step::Begin, "/ada/d"), "E_LEASED");
}
