//! WebDAV locks, among themselves and against the leases and locks of mounts.

use proto::rights::Rights;

use super::*;
use crate::mounts::read::list;

const LIFETIME_MILLIS: u64 = 1000;

impl TestGroup {
    /// `mode` has the words `shared` and `deep`.
    pub(super) fn lock_path(&mut self, (user, mount_id): (&str, u64), step: Step, path: &str, mode: &str) -> String {
        let (shared, deep) = (mode.contains("shared"), mode.contains("deep"));
        let lifetime_millis = if mode.contains("forever") { u64::MAX } else { LIFETIME_MILLIS };
        let lock = Some(wire::PathLock { shared, deep, owner: String::new(), lifetime_millis });
        let mount = wire::MountDescription { path: path.into(), lock, ..Default::default() };
        self.register_mount(user, mount_id, step, mount)
    }

    fn locks_at(&self, user: &str, path: &str, below: bool) -> Vec<u64> {
        let found = list::path_locks(&self.tables, self.as_caller(user), &path.parse().unwrap(), below, self.time());
        found.unwrap().iter().map(|status| status.mount_id).collect()
    }
}

#[test]
fn path_locks_conflict_if_they_overlap_and_one_is_exclusive() {
    for (held, (path, mode), expected) in [
        ("", ("/ada/d", "shared"), "E_LEASED"),
        ("", ("/ada/d/f", ""), "ok"),
        ("", ("/ada", ""), "ok"),
        ("", ("/ada", "deep"), "E_LEASED"),
        ("deep", ("/ada/d/e/f", "shared"), "E_LEASED"),
        ("deep", ("/ada/d2", "deep"), "ok"),
        ("shared deep", ("/ada/d/f", "shared"), "ok"),
        ("shared", ("/ada/d", ""), "E_LEASED"),
    ] {
        let mut group = TestGroup::new();
        assert_eq!(group.lock_path(("ada", 8), Step::Begin, "/ada/d", held), "ok");
        assert_eq!(group.lock_path(("ada", 9), Step::Begin, path, mode), expected, "{held}: {path} {mode}");
    }
}

#[test]
fn path_locks_and_mounts_exclude_each_other() {
    let (mut group, dav) = (TestGroup::new(), ("ada", 9));
    group.put("ada", "/ada/d/f");
    assert_eq!(group.mount(SHARED, Step::Begin, "/ada"), "ok");
    assert_eq!(group.lock_path(dav, Step::Begin, "/ada/d/f", "shared"), "ok");
    assert_eq!(group.look_up("ada", group.place("/ada/d/f"), SHARED.1).unwrap().lock(), LockMode::Shared);
    assert_eq!(group.mount(HOLDER, Step::Begin, "/ada/d"), "E_LEASED");
    let modes = [LockMode::Exclusive, LockMode::Shared];
    assert_eq!(modes.map(|mode| group.lock(SHARED, "/ada/d/f", mode)), ["E_LEASED", "ok"]);
    assert_eq!(registration::count_live(&group.tables, group.time()).unwrap(), (1, 0));
    assert_eq!(group.lock_path(dav, Step::End, "", ""), "ok");
    assert_eq!(["/ada/d/f", "/ada"].map(|path| group.lock_path(dav, Step::Begin, path, "deep")), ["E_LEASED"; 2]);
    assert_eq!([group.mount(SHARED, Step::End, ""), group.mount(HOLDER, Step::Begin, "/ada/d")], ["ok"; 2]);
    assert_eq!(["/ada/d/new", "/ada"].map(|path| group.lock_path(dav, Step::Begin, path, "deep")), ["E_LEASED"; 2]);
    group.now += LEASE_MILLIS;
    assert_eq!(group.lock_path(dav, Step::Begin, "/ada/d/new", ""), "ok");
    assert_eq!(group.write(HOLDER, "/ada/d/new", CHOSEN, b""), "E_LEASE_LOST");
}

#[test]
fn path_lock_is_limited_in_lifetime_and_number() {
    let mut group = TestGroup::new();
    let codes = [5, 6, 7, 8, 9].map(|id| group.lock_path(("ada", id), Step::Begin, &format!("/ada/{id}"), ""));
    assert_eq!(codes, ["ok", "ok", "ok", "ok", "E_ACCESS_LIMIT"]);
    assert_eq!(group.mount(SHARED, Step::Begin, "/ada"), "ok");
    assert_eq!(group.lock_path(("ada", 5), Step::Renew, "/ada/5", "forever"), "ok");
    group.now += LIFETIME_MILLIS;
    assert_eq!(group.lock_path(("ada", 6), Step::Renew, "/ada/6", ""), "E_LEASE_LOST");
    assert_eq!(group.lock_path(("ada", 9), Step::Begin, "/ada/6", ""), "ok");
    assert_eq!((group.locks_at("ada", "/", true), group.count("path_locks")), (vec![5, 9], 2));
    group.now += 3600 * 1000;
    assert_eq!(group.locks_at("ada", "/", true), [0; 0]);
}

#[test]
fn path_lock_needs_the_right_to_write_and_belongs_to_its_user() {
    let mut group = TestGroup::new();
    group.grant("ada", "/ada/d", "bob", Rights::READ);
    let reader = group.create_key("ada", "/", Rights::READ).unwrap();
    assert_eq!(group.lock_path(("bob", 7), Step::Begin, "/ada/d/f", ""), "E_DENIED");
    assert_eq!(group.lock_path(("ada", 8), Step::Begin, "/ada/d/f", ""), "ok");
    assert_eq!(group.lock_path(("ada", 9), Step::Begin, "/ada/secret", ""), "ok");
    assert_eq!(["bob", &reader].map(|user| group.lock_path((user, 8), Step::End, "", "")), ["E_DENIED"; 2]);
    assert_eq!(group.mount(("ada", 8, false), Step::Renew, "/ada"), "E_INVALID");
    assert_eq!([group.locks_at("bob", "/ada/d/f", true), group.locks_at("bob", "/ada/d", true)], [vec![8], vec![]]);
    group.grant("ada", "/ada/d", "bob", Rights::LIST);
    assert_eq!([group.locks_at("bob", "/ada", true), group.locks_at("bob", "/ada/secret", false)], [vec![8], vec![]]);
    let listed = list::mounts(&group.tables, group.as_caller("root"), "", group.time()).unwrap().mounts;
    assert_eq!(listed[0].locked_paths, ["/ada/d/f"]);
    assert_eq!(group.change_mounts("root", Change::BreakLease(8)), "ok");
    assert_eq!(group.locks_at("ada", "/ada", true), [9]);
}
