//! When a delegation is granted, and when its conditions end.

use super::*;
use crate::machine::fixture::only;

/// Whether each kind is available at `path`.
fn available(group: &mut TestGroup, writer: Writer<'_>, path: &str) -> [bool; 3] {
    [Read, Create, WriteBack].map(|kind| {
        let granted = group.delegate(writer, path, kind);
        granted.inspect(|id| table::lower(&group.tables, *id, NONE).unwrap()).is_some()
    })
}

#[test]
fn delegations_of_two_mounts_overlap_only_if_both_are_for_reading() {
    for held in [Read, Create, WriteBack] {
        let mut group = mounted();
        for path in ["/ada/up/d/e", "/ada/up/d/a", "/ada/up/d-1", "/ada/up/d0"] {
            assert_eq!(group.make_directory("ada", path), "ok");
        }
        // The first one sorts between the second one and `e`.
        assert!(["/ada/up/d/a", ROOT].iter().all(|path| group.delegate(DELEGATE, path, held).is_some()));
        for path in ["/ada", ROOT, "/ada/up/d/e"] {
            assert_eq!(available(&mut group, SHARED, path), [held == Read, false, false], "{held:?} {path}");
            assert_eq!(available(&mut group, DELEGATE, path), [true; 3]);
        }
        assert_eq!(["/ada/up/d-1", "/ada/up/d0"].map(|path| available(&mut group, SHARED, path)), [[true; 3]; 2]);
    }
}

#[test]
fn grant_needs_a_shared_mount_of_the_caller_and_rights_on_the_whole_tree() {
    let mut group = mounted();
    let bob = ("bob", 8, false);
    assert_eq!(group.mount(bob, Step::Begin, "/"), "ok");
    assert_eq!(group.grant("ada", ROOT, "*", Rights::PUBLIC), "ok");
    for (rights, expected) in [
        (Rights::LIST, [false; 3]),
        (Rights::PUBLIC.union(Rights::WRITE), [true, false, false]),
        (Rights::ALL.without(Rights::MANAGE), [true; 3]),
    ] {
        assert_eq!(group.grant("ada", ROOT, "bob", rights), "ok");
        assert_eq!([ROOT, "/ada/up"].map(|path| available(&mut group, bob, path)), [expected, [false; 3]]);
    }
    for mount in [DELEGATE.1, 99, u64::MAX] {
        assert_eq!(available(&mut group, ("bob", mount, false), ROOT), [false; 3]);
    }
    assert_eq!(group.take_snapshot(), "ok");
    assert_eq!(["/", "/ada@s/up"].map(|path| available(&mut group, SHARED, path)), [[false; 3]; 2]);
    assert_eq!((0..130).filter_map(|_| group.delegate(bob, ROOT, Read)).count(), 128);
}

#[test]
fn leases_locks_and_bucket_rules_limit_the_kind() {
    let mut group = leased();
    assert_eq!(group.mkdir(HOLDER, "/ada/up/d/e", CHOSEN), "ok");
    assert_eq!(["/ada", ROOT, "/ada/up/d/e"].map(|path| available(&mut group, SHARED, path)), [[false; 3]; 3]);

    let mut group = mounted();
    assert_eq!(group.lock(SHARED, "/ada/up/d/f", LockMode::Shared), "ok");
    assert_eq!([DELEGATE, SHARED].map(|it| available(&mut group, it, ROOT)), [[true, true, false], [true; 3]]);
    assert_eq!(group.lock_path(("ada", 9), Step::Begin, "/ada/up/d/x", ""), "ok");
    assert_eq!(available(&mut group, SHARED, ROOT), [true, true, false]);
    crate::buckets::tests::restrictions::restrict(&mut group, Some(1000), &[]);
    assert_eq!(available(&mut group, SHARED, ROOT), [true, false, false]);
    assert_eq!(group.configure_bucket("root", "ada", only!(audit_reads: true)), "ok");
    assert_eq!(available(&mut group, SHARED, ROOT), [false; 3]);
}

/// Each takes a right from `bob`, or changes the rules of his writes. The second argument is his login.
const REVOCATIONS: [fn(&mut TestGroup, log::Caller) -> String; 8] = [
    |it, _| it.grant("ada", "/ada/up", "@team", Rights::PUBLIC),
    |it, _| it.set_member("team", "bob", false),
    |it, _| it.change("root", AccessChange::DeleteGroup("team".into())),
    |it, bob| it.change("bob", AccessChange::RevokeKey(bob.login_id)),
    |it, _| it.set_enabled("root", "bob", false),
    |it, bob| {
        let caller = Some(it.caller("root"));
        it.code(Command::Logout(log::Logout { caller, user_id: bob.user_id, login_id: None, expires_millis: 1 }))
    },
    |it, _| it.set_quota(1),
    |it, _| it.configure_bucket("root", "ada", only!(audit_reads: true)),
];

#[test]
fn revocation_waits_for_the_delegations_that_depend_on_it() {
    for (at, revoke) in REVOCATIONS.into_iter().enumerate() {
        let mut group = mounted();
        let rights = Rights::ALL.without(Rights::MANAGE);
        assert_eq!(group.change("root", AccessChange::CreateGroup("team".into())), "ok");
        assert_eq!(group.set_member("team", "bob", true), "ok");
        assert_eq!(group.grant("ada", "/ada/up", "@team", rights), "ok");
        let key = group.create_key("bob", "/", rights).unwrap();
        let bob = (key.as_str(), 8, false);
        assert_eq!(group.mount(bob, Step::Begin, ROOT), "ok");
        assert!(group.delegate(bob, ROOT, WriteBack).is_some());
        assert_eq!(group.grant("ada", "/ada", "bob", Rights::LIST), "ok");

        let login = group.caller(&key);
        assert_eq!(revoke(&mut group, login), "E_BUSY", "revocation {at}");
        assert_eq!(group.count("delegations WHERE allowed = 0 AND is_urgent"), 1, "revocation {at}");
        assert_eq!(group.write(bob, "/ada/up/d/queued", CHOSEN, b"data"), "ok", "revocation {at}");
        group.obey_recalls(bob);
        assert_eq!(revoke(&mut group, login), "ok", "revocation {at}");
    }
}

#[test]
fn removed_mount_keeps_writers_out_unless_it_has_ended_itself() {
    for removal in [Change::BreakLease(DELEGATE.1), Change::ForgetSilentMillis(0)] {
        let mut group = delegated(Read);
        group.now += 1;
        assert_eq!(group.change_mounts("ada", removal), "ok");
        assert_eq!(group.allowed(DELEGATE), [NONE]);
        let key = group.create_key("ada", "/", Rights::LIST).unwrap();
        for other in ["bob", &key].map(|user| (user, DELEGATE.1, false)) {
            group.obey_recalls(other);
            assert_eq!([Step::End, Step::Renew].map(|step| group.mount(other, step, "/")), ["ok", "E_DENIED"]);
        }
        assert_eq!(group.write(("root", DELEGATE.1, false), "/ada/up/d/x", CHOSEN, b""), "E_BUSY");
        assert_eq!(group.mount(DELEGATE, Step::End, ""), "ok");
        assert_eq!(group.try_put("ada", "/ada/up/d/x", 1), "ok");
    }
}

#[test]
fn late_revocation_lowers_only_to_the_kind_that_was_decided() {
    let mut group = delegated(WriteBack);
    assert_eq!(group.try_put("ada", "/ada/up/d/x", 1), "E_BUSY");
    let delegations = [1, u64::MAX].map(|id| wire::Delegation { id, kind: Read.into() }).to_vec();
    group.change_delegations("root", DelegationChange::Revoke(log::Recall { delegations, ..Default::default() }));
    assert_eq!(group.count("delegations WHERE kind = 1 AND allowed = 0"), 1);
}

#[test]
fn rebuild_recalls_all_delegations_and_skips_the_ids_of_the_lost_history() {
    let mut group = delegated(Read);
    group.restore_backup(1000);
    assert_eq!(group.allowed(DELEGATE), [NONE]);
    assert_eq!(group.mount(DELEGATE, Step::Renew, "/ada"), "ok");
    assert_eq!(group.delegate(DELEGATE, ROOT, Read), Some(1001));
}
