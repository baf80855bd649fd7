//! Tests that an entry grant stays with its file or directory, and never passes to another one (P9).

use common::ids::UserId;
use proto::access::v1::GrantKind;
use proto::names_log::v1::change_access::Change;
use proto::objects::v1 as objects;
use proto::objects::v1::change::Action;
use proto::rights::Rights;

use super::shares::{create, id, link};
use crate::access::read::{self, EntryListing};
use crate::machine::fixture::{KEEP_MILLIS, TestGroup, ok};
use crate::model::access::entry_grant::Position;
use crate::model::access::{rules, share};
use crate::model::levels;
use crate::objects::tests::objects::change;

pub(super) const EDITOR: Rights = Rights::ALL.without(Rights::MANAGE);
pub(super) const HR: &str = "/ada/a/hr";
pub(super) const PAY: &str = "/ada/a/hr/pay";
const PAUSED: &str = "/ada/a/hr (paused)";

impl TestGroup {
    pub(crate) fn share(&mut self, user: &str, path: &str, grantee: &str, rights: Rights) -> String {
        self.change_grant(user, path, grantee, GrantKind::Entry, rights)
    }

    pub(super) fn has(&self, user: &str, path: &str, rights: Rights) -> bool {
        rules::rights(&self.tables, self.as_caller(user), &path.parse().unwrap()).unwrap().contains(rights)
    }

    /// The paths of the entry grants that `user` manages or holds, read in pages of one.
    pub(super) fn shares_of(&self, user: &str) -> Vec<String> {
        let path = &"/".parse().unwrap();
        let mut after = Position { prefix: String::new(), grantee: UserId::new(0), id: 0 };
        let mut paths = Vec::new();
        loop {
            let asked = EntryListing { path, after: &after, is_held: false, with_paused: true, limit: 1 };
            let Some(grant) = read::list_of_entries(&self.tables, self.as_caller(user), &asked).unwrap().pop() else {
                return paths;
            };
            paths.push(format!("{}{}", grant.path(), if grant.is_paused { " (paused)" } else { "" }));
            after = grant.position();
        }
    }
}

/// A group in which bob may edit the directory [`HR`], which holds [`PAY`].
pub(super) fn shared(versioned: bool) -> TestGroup {
    let mut group = TestGroup::new().with_versioning(versioned);
    group.put("ada", PAY);
    ok(group.share("ada", HR, "bob", EDITOR));
    group
}

/// Returns the id of the newest trash item.
pub(super) fn trash(group: &mut TestGroup, path: &str) -> u64 {
    ok(group.delete("ada", path, true));
    group.newest_trash()
}

/// Deletes `key`, or one of its versions. Returns the version that the reply names.
pub(super) fn delete_key(group: &mut TestGroup, user: &str, key: &str, version: Option<u64>) -> Result<u64, String> {
    group.change_object(user, change(key, version, Action::Delete(objects::Unit {}))).map(|outcome| outcome.version)
}

pub(super) fn restore_version(group: &mut TestGroup, user: &str, path: &str, version: u64) -> Result<(), String> {
    let copy = objects::CopyFile { from: path.into(), to: path.into(), from_version: Some(version) };
    group.change_object(user, objects::Change { action: Some(Action::CopyFile(copy)), ..Default::default() }).map(drop)
}

#[test]
fn next_entry_of_that_name_is_not_shared() {
    let departures: [fn(&mut TestGroup); 5] = [
        |group| ok(group.delete("ada", HR, true)),
        |group| ok(group.delete("ada", "/ada/a", true)),
        |group| ok(group.rename("ada", HR, "/ada/old", false)),
        |group| ok(group.rename("ada", "/ada/a", "/ada/b", false)),
        |group| [PAY, HR].iter().for_each(|path| ok(group.delete("ada", path, false))),
    ];
    for (number, depart) in departures.into_iter().enumerate() {
        let mut group = shared(false);
        ok(group.share("ada", PAY, "bob", Rights::READ));
        depart(&mut group);
        group.put("ada", PAY);
        assert!(!group.has("bob", PAY, Rights::READ) && !group.has("bob", HR, Rights::LIST), "{number}");
        assert!(!rules::has_any_below(&group.tables, group.as_caller("bob"), &HR.parse().unwrap(), EDITOR).unwrap());
    }
}

#[test]
fn grant_follows_moves_of_its_entry_and_its_ancestors() {
    for versioned in [false, true] {
        let mut group = shared(versioned);
        ok(group.change("root", Change::CreateGroup("team".into())));
        ok(group.set_member("team", "bob", true));
        ok(group.share("ada", PAY, "@team", Rights::READ));
        ok(group.rename("ada", "/ada/a", "/ada/b/c", false));
        ok(group.rename("ada", "/ada/b/c/hr", "/ada/people", false));
        ok(group.rename("ada", "/ada/people/pay", "/ada/pay", false));
        assert_eq!(group.shares_of("bob"), ["/ada/pay", "/ada/people"]);
        assert!(group.has("bob", "/ada/people/new", EDITOR) && group.has("bob", "/ada/pay", Rights::READ));
        ok(group.change("root", Change::DeleteGroup("team".into())));
        assert_eq!(group.shares_of("ada"), ["/ada/people"]);
    }
}

#[test]
fn holder_moves_the_entry_only_to_a_path_that_they_may_read() {
    let mut group = shared(false);
    ok(group.grant("ada", "/ada/inbox", "bob", Rights::WRITE));
    ok(group.grant("ada", "/ada/team", "bob", EDITOR));
    assert_eq!(group.rename("bob", HR, "/ada/inbox/reports", false), "E_DENIED");
    let item = trash(&mut group, HR);
    ok(group.restore("bob", item, "", "/ada/inbox/reports"));
    assert!(!group.has("bob", "/ada/inbox/reports", Rights::READ));

    let mut group = shared(false);
    ok(group.grant("ada", "/ada/team", "bob", EDITOR));
    ok(group.rename("bob", HR, "/ada/team/hr", false));
    assert_eq!(group.shares_of("bob"), ["/ada/team/hr"]);
}

#[test]
fn shared_directory_survives_an_s3_client_that_empties_it() {
    for versioned in [false, true] {
        let mut group = shared(versioned);
        group.put_key("ada", "a/hr/", b"").unwrap();
        for key in ["a/hr/pay", "a/hr/"] {
            delete_key(&mut group, "ada", key, None).unwrap();
        }
        group.put_key("ada", "a/hr/pay", b"new").unwrap();
        assert!(group.has("bob", PAY, Rights::READ));
    }
}

#[test]
fn restore_from_the_trash_resumes_the_grant() {
    struct Case {
        user: &'static str,
        deleted: &'static str,
        part: &'static str,
        to: &'static str,
        expected: &'static str,
    }
    for Case { user, deleted, part, to, expected } in [
        Case { user: "bob", deleted: HR, part: "", to: "", expected: HR },
        Case { user: "bob", deleted: HR, part: PAY, to: "", expected: HR },
        Case { user: "bob", deleted: "/ada/a", part: HR, to: "", expected: HR },
        Case { user: "ada", deleted: "/ada/a", part: "", to: "/ada/b", expected: "/ada/b/hr" },
        Case { user: "ada", deleted: HR, part: "", to: "/ada/old", expected: "/ada/old" },
        Case { user: "ada", deleted: HR, part: PAY, to: "/ada/pay", expected: PAUSED },
    ] {
        let mut group = shared(false);
        let item = trash(&mut group, deleted);
        assert_eq!(group.shares_of("bob"), [PAUSED]);
        ok(group.restore(user, item, part, to));
        assert_eq!(group.shares_of("bob"), [expected], "{deleted} {part} {to}");
    }
}

#[test]
fn holder_restores_a_directory_whose_files_were_deleted_one_by_one() {
    let mut group = shared(false);
    group.put("ada", "/ada/a/hr/other");
    let items = [PAY, "/ada/a/hr/other"].map(|path| trash(&mut group, path));
    trash(&mut group, HR);
    items.into_iter().for_each(|item| ok(group.restore("bob", item, "", "")));
    assert_eq!(group.shares_of("bob"), [HR]);
}

#[test]
fn one_restore_resumes_the_grants_of_a_directory_that_was_deleted_file_by_file() {
    for versioned in [false, true] {
        for (user, to, top) in [("bob", "", HR), ("ada", "/ada/old", "/ada/old")] {
            let mut group = shared(versioned);
            ok(group.share("ada", PAY, "bob", Rights::READ));
            trash(&mut group, PAY);
            let item = trash(&mut group, HR);
            ok(group.restore(user, item, "", to));
            assert_eq!(group.shares_of("bob"), [top.to_owned(), format!("{top}/pay")], "versioned: {versioned}");
        }
    }
}

#[test]
fn holder_restores_a_directory_without_the_entries_deleted_before_it_was_shared() {
    for versioned in [false, true] {
        for to in [HR, "/ada/team/hr"] {
            let mut group = TestGroup::new().with_versioning(versioned);
            for path in [PAY, "/ada/a/hr/secret"] {
                group.put("ada", path);
            }
            ok(group.make_directory("ada", "/ada/a/hr/layoffs"));
            for path in ["/ada/a/hr/secret", "/ada/a/hr/layoffs"] {
                trash(&mut group, path);
            }
            ok(group.grant("ada", "/ada/team", "bob", EDITOR));
            ok(group.share("ada", HR, "bob", EDITOR));
            trash(&mut group, PAY);
            let item = trash(&mut group, HR);
            ok(group.restore("bob", item, "", to));
            let exists = |name: &str| group.stat(&format!("{to}/{name}")).is_ok();
            assert_eq!(["pay", "secret", "layoffs"].map(exists), [true, false, false], "{to}, versioned: {versioned}");
        }
    }
}

#[test]
fn holder_restores_a_directory_to_another_path_in_several_steps() {
    for versioned in [false, true] {
        let mut group = shared(versioned);
        ok(group.grant("ada", "/ada/team", "bob", EDITOR));
        for number in 0..20 {
            group.put("ada", &format!("{HR}/{number}"));
            trash(&mut group, &format!("{HR}/{number}"));
        }
        trash(&mut group, PAY);
        let item = trash(&mut group, HR);
        ok(group.restore("bob", item, "", "/ada/team/hr"));
        assert_eq!(group.count("directory_restores"), 1);
        for _ in 0..10 {
            if group.count("directory_restores") > 0 {
                ok(group.restore("bob", item, "", "/ada/team/hr"));
            }
        }
        assert_eq!(group.count("files"), 21, "versioned: {versioned}");
        assert_eq!(group.shares_of("bob"), ["/ada/team/hr"]);
    }
}

#[test]
fn grant_follows_a_directory_that_returns_without_some_files() {
    let mut group = shared(false);
    trash(&mut group, PAY);
    group.now += KEEP_MILLIS / 2;
    let item = trash(&mut group, HR);
    group.now += KEEP_MILLIS / 2;
    ok(group.restore("ada", item, "", "/ada/old"));
    assert_eq!(group.count("trashed_series WHERE is_incomplete"), 1);
    assert_eq!(group.shares_of("bob"), ["/ada/old"]);
}

#[test]
fn holder_restores_an_empty_directory() {
    let mut group = TestGroup::new();
    ok(group.make_directory("ada", HR));
    ok(group.share("ada", HR, "bob", EDITOR));
    let item = trash(&mut group, HR);
    ok(group.restore("bob", item, "", ""));
    assert_eq!(group.shares_of("bob"), [HR]);
}

#[test]
fn restore_never_reaches_or_shares_the_next_entry() {
    let mut group = shared(false);
    ok(group.grant("ada", "/ada/team", "bob", EDITOR));
    let old = trash(&mut group, HR);
    group.put("ada", "/ada/a/hr/secret");
    assert_eq!(group.restore("bob", old, PAY, ""), "E_EXISTS");
    let new = trash(&mut group, HR);
    assert_ne!(group.restore("bob", new, "", ""), "ok");
    ok(group.restore("ada", new, "", ""));
    ok(group.restore("ada", old, PAY, ""));
    assert_eq!(group.shares_of("bob"), [PAUSED]);
    ok(group.restore("bob", old, "", "/ada/team/hr"));
    assert_eq!(group.shares_of("bob"), ["/ada/team/hr"]);
}

#[test]
fn viewer_cannot_restore() {
    let mut group = shared(false);
    ok(group.share("ada", HR, "bob", Rights::PUBLIC));
    let item = trash(&mut group, HR);
    assert_ne!(group.restore("bob", item, "", ""), "ok");
}

#[test]
fn restore_from_the_history_resumes_the_grant() {
    for path in [HR, PAY] {
        for by_marker in [false, true] {
            let mut group = shared(true);
            ok(group.share("ada", HR, "bob", Rights::NONE));
            ok(group.share("ada", path, "bob", EDITOR));
            let version = group.put("ada", PAY).get();
            let marker = delete_key(&mut group, "ada", "a/hr/pay", None).unwrap();
            group.delete("ada", HR, true);
            assert_eq!(group.shares_of("bob"), [format!("{path} (paused)")]);
            match by_marker {
                true => _ = delete_key(&mut group, "ada", "a/hr/pay", Some(marker)).unwrap(),
                false => restore_version(&mut group, "bob", PAY, version).unwrap(),
            }
            assert_eq!(group.shares_of("bob"), [path]);
        }
    }
}

#[test]
fn restore_from_a_snapshot_resumes_only_the_grant_of_that_entry() {
    for (snapshot, expected) in [("older", PAUSED), ("unshared", HR), ("shared", HR), ("newer", PAUSED)] {
        let mut group = TestGroup::new();
        group.put("ada", PAY);
        group.snapshot("older");
        trash(&mut group, HR);
        group.put("ada", PAY);
        group.snapshot("unshared");
        ok(group.share("ada", HR, "bob", EDITOR));
        group.snapshot("shared");
        trash(&mut group, HR);
        group.put("ada", PAY);
        group.snapshot("newer");
        trash(&mut group, HR);
        for (to, expected) in [("/ada/copy", PAUSED), ("", expected)] {
            group.begin_restore(snapshot, "a", to).unwrap();
            group.maintain_snapshots();
            assert_eq!(group.shares_of("bob"), [expected], "{snapshot} to {to}");
        }
    }
}

#[test]
fn restore_of_a_snapshot_without_the_entry_pauses_the_grant() {
    let mut group = TestGroup::new();
    group.snapshot("empty");
    group.put("ada", PAY);
    [HR, PAY].iter().for_each(|path| ok(group.share("ada", path, "bob", EDITOR)));
    group.begin_restore("empty", "", "").unwrap();
    group.maintain_snapshots();
    group.put("ada", PAY);
    assert!(!group.has("bob", PAY, Rights::READ));
}

#[test]
fn grant_ends_when_nothing_can_be_restored() {
    let mut group = shared(false);
    trash(&mut group, HR);
    group.empty_trash_fully();
    assert!(group.shares_of("ada").is_empty() && group.shares_of("bob").is_empty());

    // Its row does not count against the limit.
    group.tables.execute("UPDATE bucket_details SET grants = 20000", []).unwrap();
    ok(group.grant("ada", "/ada/x", "bob", EDITOR));
    assert_eq!(group.count("entry_grants") + group.count("entry_periods"), 0);
}

#[test]
fn each_kind_of_change_reaches_only_its_grants() {
    let kinds = [
        (GrantKind::Path, false, &[HR, PAUSED][..]),
        (GrantKind::Entry, true, &[PAUSED]),
        (GrantKind::PausedEntry, true, &[HR]),
        (GrantKind::Unspecified, false, &[]),
    ];
    for (kind, keeps_rule, expected) in kinds {
        let mut group = shared(false);
        trash(&mut group, HR);
        group.put("ada", PAY);
        ok(group.share("ada", HR, "bob", EDITOR));
        ok(group.grant("ada", HR, "bob", Rights::ALL));
        ok(group.change_grant("ada", HR, "bob", kind, Rights::NONE));
        let mut shares = group.shares_of("ada");
        shares.sort();
        assert_eq!(shares, expected, "{kind:?}");
        assert_eq!(group.has("bob", HR, Rights::MANAGE), keeps_rule, "{kind:?}");
    }
}

#[test]
fn only_an_existing_entry_in_a_bucket_can_be_shared() {
    let mut group = shared(false);
    assert_eq!(group.share("ada", "/ada/none", "bob", EDITOR), "E_NOT_FOUND");
    assert_eq!(group.share("ada", "/ada", "bob", EDITOR), "E_BUCKET");
    let mut old = TestGroup::at_level(levels::PREVIOUS_LEVEL);
    old.put("ada", PAY);
    assert_eq!(old.share("ada", HR, "bob", EDITOR), "E_FEATURE_LEVEL");
}

#[test]
fn manager_of_an_entry_cannot_outlive_it() {
    let mut group = shared(false);
    ok(group.share("ada", HR, "root", Rights::READ));
    trash(&mut group, HR);
    group.put("ada", PAY);
    ok(group.share("ada", HR, "bob", Rights::ALL));
    assert_eq!(group.grant("bob", HR, "bob", EDITOR), "E_DENIED");
    assert_eq!(group.grant("bob", HR, "*", Rights::READ), "E_DENIED");
    ok(group.share("bob", PAY, "root", Rights::READ));
    assert_eq!(group.shares_of("bob"), [PAUSED, HR, PAY]);
}

#[test]
fn holders_link_ends_with_the_grant() {
    let mut group = shared(false);
    ok(create(&mut group, "bob", link(1, PAY)));
    ok(group.share("ada", HR, "bob", Rights::LIST));
    assert!(share::by_login(&group.tables, id(1)).unwrap().is_none());
}

#[test]
fn audit_log_follows_the_grant() {
    let mut group = shared(false);
    ok(group.rename("ada", HR, "/ada/hr", false));
    let item = trash(&mut group, "/ada/hr");
    ok(group.restore("bob", item, "", ""));
    let of_grants = group.audit().filter(|it| it.action.starts_with("grant.") && it.target == "user:bob");
    let lines: Vec<_> = of_grants.map(|it| format!("{} {} {} {}", it.user, it.action, it.path, it.detail)).collect();
    let expected = [
        "ada grant.add /ada/a/hr list,read,write,delete remove=manage share",
        "ada grant.move /ada/hr list,read,write,delete share from=/ada/a/hr",
        "ada grant.pause /ada/hr list,read,write,delete share reason=deleted",
        "bob grant.resume /ada/hr list,read,write,delete share reason=restored",
    ];
    assert_eq!(lines, expected);
}
