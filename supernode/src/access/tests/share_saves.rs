//! Tests that a share link survives a save of its file, and never serves an unrelated file (P9, P13).

use proto::access::v1::GrantKind;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::objects::alias;
use proto::objects::v1 as objects;
use proto::objects::v1::change::Action;
use proto::rights::Rights;

use super::shares::{create, id, link};
use crate::machine::fixture::TestGroup;
use crate::model::access::{rules, share};
use crate::model::names::slot::Slot;
use crate::model::upgrade::old_levels;

const FILE: &str = "/ada/d/doc";

/// A group in which bob has shared [`FILE`], and ada has an upload link to its directory.
fn prepare(group: TestGroup, versioned: bool) -> TestGroup {
    let mut group = group.with_versioning(versioned);
    run(&mut group, "put doc; put doc; put other; grant");
    assert_eq!(create(&mut group, "bob", link(1, FILE)), "ok");
    assert_eq!(create(&mut group, "ada", log::CreateShare { upload: true, ..link(2, "/ada/d") }), "ok");
    group
}

/// Like [`prepare`], but bob's link depends on an entry grant.
fn prepare_entry_grant(versioned: bool) -> TestGroup {
    let mut group = prepare(TestGroup::new(), versioned);
    assert_eq!(group.share("ada", FILE, "bob", Rights::READ), "ok");
    assert_eq!(group.change_grant("ada", FILE, "bob", GrantKind::Path, Rights::NONE), "ok");
    group
}

/// Runs steps on names in `/ada/d`, as ada unless a step names a user.
fn run(group: &mut TestGroup, steps: &str) {
    let path = |name: &str| format!("/ada/d/{name}");
    for step in steps.split("; ") {
        let (user, step) = step.split_once(": ").unwrap_or(("ada", step));
        let user = &user.replace("recipient", &format!("ada:{}", id(2)));
        group.now += 1;
        match step.split(' ').collect::<Vec<_>>()[..] {
            ["put", name] => _ = group.put_small(user, &path(name), &group.now.to_be_bytes()),
            ["upload", name] => _ = group.put(user, &path(name)),
            ["touch", name] => _ = group.put_small(user, &path(name), b""),
            ["mv", from, to] => assert_eq!(group.rename(user, &path(from), &path(to), true), "ok"),
            ["rm", name] => assert_eq!(group.delete(user, &path(name), false), "ok"),
            ["copy-key", from, to] => {
                let bucket = group.bucket("ada");
                let source_key = format!("d/{from}");
                let source_version = Slot::of_key(&group.tables, &bucket, &source_key).unwrap().current.unwrap().get();
                let copy = objects::CopyObject { source_key, source_version, description: None };
                group.change_key(&format!("d/{to}"), None, Action::CopyObject(copy)).unwrap();
            }
            ["delete-key", name] => _ = group.delete_key(&format!("d/{name}"), None),
            ["wait", seconds] => group.now += 1000 * seconds.parse::<u64>().unwrap(),
            ["grant"] => assert_eq!(group.grant(user, FILE, "bob", Rights::READ), "ok"),
            ["ungrant"] => assert_eq!(group.grant(user, FILE, "bob", Rights::NONE), "ok"),
            ["revoke"] => assert_eq!(group.change(user, Change::RevokeShare(id(1))), "ok"),
            ["move-folder"] => assert_eq!(group.rename(user, "/ada/d", "/ada/e", false), "ok"),
            _ => panic!("{step}"),
        }
    }
}

/// Whether a token of the link, whenever it was issued, can read `path`.
fn can_read(group: &TestGroup, path: &str) -> bool {
    let caller = group.user("bob").caller(&group.tables, id(1)).unwrap();
    rules::rights(&group.tables, caller, &path.parse().unwrap()).unwrap().contains(Rights::READ)
}

fn is_listed(group: &TestGroup) -> bool {
    !share::visible(&group.tables, group.as_caller("bob"), "", group.time()).unwrap().1.is_empty()
}

const SAVES: [&str; 14] = [
    "put ~WRD0.tmp; mv doc ~WRL1.tmp; mv ~WRD0.tmp doc; rm ~WRL1.tmp",
    "put A1B2; mv doc C3D4; mv A1B2 doc; rm C3D4",
    "mv doc doc~; touch doc; put doc; rm doc~",
    "mv doc doc~; wait 59; upload doc",
    "mv doc doc~; rm doc~; put doc",
    "mv doc doc~; mv doc~ doc",
    "mv doc doc~; put doc; rm doc; mv doc~ doc",
    "mv doc backups/doc; touch doc; put doc; rm backups/doc",
    "put new; mv doc swap; mv new doc; mv swap new; rm new",
    "put doc.sb-1/doc; mv doc doc.sb-1/old; mv doc.sb-1/doc doc",
    "put ps1.tmp; put ._ps1.tmp; rm doc; mv ps1.tmp doc",
    "copy-key doc doc~; delete-key doc; put doc; delete-key doc~",
    "put new; copy-key doc old; delete-key doc; copy-key new doc; delete-key new; delete-key old",
    "put doc.part; delete-key doc; copy-key doc.part doc; delete-key doc.part",
];

#[test]
fn link_and_grant_survive_every_way_to_save() {
    for versioned in [false, true] {
        for save in SAVES {
            let mut group = prepare(TestGroup::new(), versioned);
            let expiry = |group: &TestGroup| share::by_login(&group.tables, id(1)).unwrap().unwrap().key.expires;
            let before = (expiry(&group), group.count("share_components"));
            for _ in 0..2 {
                run(&mut group, save);
                assert!(can_read(&group, FILE) && is_listed(&group), "{save}, versioned: {versioned}");
            }
            assert_eq!((expiry(&group), group.count("share_components")), before, "{save}");
            assert_eq!(group.count("share_pauses"), 0);
        }
    }
}

/// The link must not work after any step of the second column.
const UNRELATED: [(&str, &str); 22] = [
    ("put other", "rm doc; put doc"),
    ("put other", "rm doc; mv other doc"),
    ("put other", "rm doc; put doc.part; mv doc.part doc"),
    ("put stale.tmp", "rm doc; put doc; mv stale.tmp doc"),
    ("touch empty.tmp", "rm doc; touch doc"),
    ("put other", "mv doc doc-2025; put doc; put doc; wait 60; rm doc-2025"),
    ("put other", "mv doc kept; put doc; root: rm kept"),
    ("put other", "mv doc kept; root: put doc; rm kept"),
    ("put other", "mv doc kept; rm kept; put doc"),
    ("put other", "mv doc kept; mv kept doc; put doc"),
    ("put other", "mv doc kept; put doc; mv kept archived; put kept; rm kept"),
    ("put other", "mv doc kept; put doc; mv doc doc~; put doc; rm doc~; rm kept"),
    ("put other", "mv doc doc~; mv doc~ kept; put doc"),
    ("put other", "mv doc doc~; wait 60; put doc"),
    ("put other", "mv doc doc~; root: put doc; put doc"),
    ("put other", "mv doc doc~; recipient: upload doc"),
    ("put other", "mv doc doc~; put doc/below; delete-key doc/below; put doc"),
    ("put other", "mv doc doc~; move-folder; put doc"),
    ("put other", "mv doc doc~; bob: revoke; put doc"),
    ("put other", "mv doc doc~; ungrant; grant; put doc"),
    ("copy-key doc kept", "delete-key doc; put doc"),
    ("copy-key doc doc.bak; wait 60", "delete-key doc; put doc"),
];

#[test]
fn link_never_serves_an_unrelated_file() {
    for versioned in [false, true] {
        for (before, steps) in UNRELATED {
            let mut group = prepare(TestGroup::new(), versioned);
            run(&mut group, before);
            for step in steps.split("; ") {
                run(&mut group, step);
                assert!(!can_read(&group, FILE) && !is_listed(&group), "{step} of {steps}, versioned: {versioned}");
            }
        }
    }
}

#[test]
fn audit_log_shows_each_change_of_the_link_once() {
    for (steps, expected) in [
        ("mv doc doc~; put doc", &["share.pause", "share.resume"][..]),
        ("mv doc doc~; root: put doc", &["share.pause", "share.end"]),
        ("mv doc kept; root: put doc", &["share.end"]),
        ("mv doc kept; put doc; rm kept", &["share.end", "share.resume"]),
    ] {
        let mut group = prepare(TestGroup::new(), false);
        run(&mut group, steps);
        let actions: Vec<_> = group.audit().filter(|it| it.detail.starts_with("reason=")).map(|it| it.action).collect();
        assert_eq!(actions, expected, "{steps}");
    }
}

#[test]
fn save_ends_the_link_at_earlier_levels() {
    let mut group = prepare(TestGroup::at_level(old_levels::LINK_PASSWORDS), false);
    run(&mut group, "mv doc doc~; put doc");
    assert!(share::by_login(&group.tables, id(1)).unwrap().is_none());
}

#[test]
fn link_follows_its_file_to_an_alias_and_back() {
    let aliased = format!("/ada/d/{}", alias("doc", 0));
    for versioned in [false, true] {
        let mut group = prepare(TestGroup::new(), versioned);
        run(&mut group, "copy-key other doc/below; copy-key other doc");
        assert!(can_read(&group, &aliased) && !can_read(&group, "/ada/d/doc/below"));
        run(&mut group, "delete-key doc/below");
        assert!(can_read(&group, FILE) && !can_read(&group, &aliased));
        run(&mut group, "copy-key other doc/below; delete-key doc; copy-key other doc");
        assert!(!is_listed(&group));

        // The grant does not cover an ordinary file that merely has the name of the alias.
        run(&mut group, "delete-key doc");
        group.put("ada", &aliased);
        assert!(rules::rights(&group.tables, group.as_caller("bob"), &aliased.parse().unwrap()).unwrap().is_empty());
    }
}

#[test]
fn entry_grant_and_its_holders_link_survive_every_way_to_save() {
    for versioned in [false, true] {
        for save in SAVES {
            let mut group = prepare_entry_grant(versioned);
            for _ in 0..2 {
                run(&mut group, save);
                assert_eq!(group.shares_of("bob"), [FILE], "{save}, versioned: {versioned}");
                assert!(can_read(&group, FILE), "{save}, versioned: {versioned}");
            }
            assert_eq!(group.count("entry_saves"), 0, "{save}");
        }
    }
}

#[test]
fn entry_grant_never_covers_an_unrelated_file() {
    // These end only a link: the grant follows its file back, or the step names the link.
    let only_for_links = ["mv kept doc", "revoke", "grant", "put doc/below"];
    for versioned in [false, true] {
        for (before, steps) in UNRELATED.iter().filter(|(_, steps)| !only_for_links.iter().any(|it| steps.contains(it)))
        {
            let mut group = prepare_entry_grant(versioned);
            run(&mut group, before);
            for step in steps.split("; ") {
                run(&mut group, step);
                assert!(!group.has("bob", FILE, Rights::READ), "{step} of {steps}, versioned: {versioned}");
            }
        }
    }
}

#[test]
fn entry_grant_stays_with_a_file_that_is_kept_under_another_name() {
    for steps in [
        "mv doc kept; put doc",
        "copy-key doc kept; delete-key doc; put doc",
        "mv doc kept; mv kept kept~; put kept; rm kept~; put doc",
    ] {
        let mut group = prepare_entry_grant(false);
        run(&mut group, steps);
        assert_eq!(group.shares_of("bob"), ["/ada/d/kept"], "{steps}");
    }
}

#[test]
fn entry_grant_follows_its_file_to_an_alias_and_back() {
    let mut group = prepare_entry_grant(false);
    run(&mut group, "copy-key other doc/below; copy-key other doc");
    assert_eq!(group.shares_of("bob"), [format!("/ada/d/{}", alias("doc", 0))]);
    run(&mut group, "delete-key doc/below");
    assert_eq!(group.shares_of("bob"), [FILE]);
}
