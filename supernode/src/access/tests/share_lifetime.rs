//! Tests that a share link ends with its object, its creator's rights and its bucket's consent, and that managers see
//! it (P9).

use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body as Command;
use proto::objects::v1 as objects;
use proto::objects::v1::BucketSettings;
use proto::objects::v1::change::Action;
use proto::rights::Rights;

use super::shares::{create, id, link};
use crate::access::read;
use crate::machine::fixture::{TestGroup, WINDOW_MILLIS, ok};
use crate::model::access::review_shares::{self, Cause};
use crate::model::access::share;
use crate::model::buckets::update::Update;
use crate::model::levels;
use crate::model::upgrade::old_levels;
use crate::objects::tests::objects::change;

const FILE: u64 = 1;
const FOLDER: u64 = 2;
const INBOX: u64 = 3;
const ALL: [u64; 3] = [FILE, FOLDER, INBOX];

/// A name, a change, and the links that survive it.
type Case = (&'static str, fn(&mut TestGroup), &'static [u64]);

fn upload_link(number: u64, path: &str) -> log::CreateShare {
    log::CreateShare { upload: true, ..link(number, path) }
}

fn add_links(group: &mut TestGroup, user: &str) {
    group.put("ada", "/ada/a/d/f");
    for new in [link(FILE, "/ada/a/d/f"), link(FOLDER, "/ada/a/d"), upload_link(INBOX, "/ada/a/d")] {
        ok(create(group, user, new));
    }
}

/// The numbers of the stored links that are not paused.
fn stored(group: &TestGroup) -> Vec<u64> {
    let find = |number| share::by_login(&group.tables, id(number)).unwrap();
    (1..20).filter(|number| find(*number).is_some_and(|share| !share.is_paused())).collect()
}

fn delete_and_copy_in_one_command(group: &mut TestGroup) {
    let source_version = group.put("ada", "/ada/a/d/g").get();
    let copy = objects::CopyObject { source_key: "a/d/g".into(), source_version, description: None };
    let changes =
        vec![change("a/d/f", None, Action::Delete(objects::Unit {})), change("a/d/f", None, Action::CopyObject(copy))];
    let caller = Some(group.caller("ada"));
    ok(group.code(Command::ChangeObjects(log::ChangeObjects { caller, changes, ..Default::default() })));
    assert_eq!(group.count("files"), 2);
}

fn expire_file(group: &mut TestGroup) {
    let version = group.put("ada", "/ada/a/d/f").get();
    ok(group.code(Command::ExpireObjects(group.expiry_command("a/d/f", version, true))));
}

fn set_rules(group: &mut TestGroup, edit: fn(&mut BucketSettings)) {
    let mut update = Update::of(group.bucket("ada"));
    update.edit_settings(&group.tables, |it| edit(&mut it.settings.0)).unwrap();
    let at = group.context();
    update.write(at).unwrap();
    review_shares::apply(at, Cause { wall_millis: group.now, by_key: false }).unwrap();
}

fn millis_left(group: &TestGroup, number: u64) -> Option<u64> {
    share::by_login(&group.tables, id(number)).unwrap()?.key.millis_left(group.time())
}

#[test]
fn link_ends_with_its_object_and_survives_overwrites() {
    let cases: [Case; 10] = [
        ("overwrite", |it| _ = it.put("ada", "/ada/a/d/f"), &ALL),
        (
            "replace by a move",
            |it| {
                it.put("ada", "/ada/new");
                ok(it.rename("ada", "/ada/new", "/ada/a/d/f", true));
            },
            &ALL,
        ),
        ("delete", |it| ok(it.delete("ada", "/ada/a/d/f", false)), &[FOLDER, INBOX]),
        ("move", |it| ok(it.rename("ada", "/ada/a/d/f", "/ada/a/d/g", false)), &[FOLDER, INBOX]),
        ("move the folder", |it| ok(it.rename("ada", "/ada/a/d", "/ada/a/e", false)), &[]),
        ("move an ancestor", |it| ok(it.rename("ada", "/ada/a", "/ada/b", false)), &[]),
        (
            "delete an ancestor",
            |it| {
                ok(it.delete("ada", "/ada/a/d/f", false));
                ok(it.delete("ada", "/ada/a", true));
            },
            &[],
        ),
        ("delete the key", |it| _ = it.delete_key("a/d/f", None), &[INBOX]),
        ("expire", expire_file, &[INBOX]),
        ("delete and copy", delete_and_copy_in_one_command, &[FOLDER, INBOX]),
    ];
    for versioned in [false, true] {
        for (name, change, left) in cases {
            let mut group = TestGroup::new().with_versioning(versioned);
            add_links(&mut group, "ada");
            change(&mut group);
            group.put("ada", "/ada/a/d/f");
            assert_eq!(stored(&group), left, "{name}, versioned: {versioned}");
            assert_eq!(group.count("share_targets"), group.count("shares"));
            assert_eq!(group.audit().filter(|it| it.action == "share.end").count(), ALL.len() - left.len(), "{name}");
        }
    }
}

#[test]
fn upload_link_binds_to_the_directory_that_appears_later() {
    let mut group = TestGroup::new();
    ok(create(&mut group, "ada", upload_link(INBOX, "/ada/a/d")));
    group.put("ada", "/ada/a/d/f");
    assert_eq!(stored(&group), [INBOX]);
    ok(group.delete("ada", "/ada/a/d", true));
    assert_eq!((group.count("shares"), group.count("share_components")), (0, 0));
}

#[test]
fn links_grants_and_administrators_keys_end_with_their_bucket() {
    let mut group = TestGroup::new();
    add_links(&mut group, "root");
    ok(create(&mut group, "root", link(4, "/ada")));
    ok(create(&mut group, "root", upload_link(5, "/ada/missing")));
    ok(create(&mut group, "root", link(6, "/bob")));
    for path in ["/ada", "/ada/a", "/bob", "/"] {
        group.create_key("root", path, Rights::READ).unwrap();
    }
    ok(group.grant("ada", "/ada/a", "bob", Rights::READ));
    ok(group.delete("ada", "/ada/a", true));
    assert_eq!(stored(&group), [4, 5, 6]);
    group.empty_trash_fully();
    ok(group.change("ada", Change::DeleteBucket("ada".into())));
    assert_eq!((stored(&group), group.count("grants"), group.count("access_keys")), (vec![6], 0, 3));
}

#[test]
fn owners_key_for_a_deleted_bucket_does_not_open_the_next_one() {
    // Below the level, a deletion leaves the key.
    for (level, keys_left) in [(levels::BUCKET_KEYS, 1), (old_levels::POSIX_ACCESS, 2)] {
        let mut group = TestGroup::at_level(level);
        let limited = group.create_key("ada", "/ada", Rights::ALL).unwrap();
        let unlimited = group.create_key("ada", "/", Rights::ALL).unwrap();
        ok(group.change("ada", Change::DeleteBucket("ada".into())));
        assert_eq!(group.count("access_keys"), keys_left);
        if level < levels::BUCKET_KEYS {
            group.migrate(levels::BUCKET_KEYS);
        }
        ok(group.create_bucket("ada", "ada"));
        assert_eq!(group.try_put(&limited, "/ada/f", 1), "E_TOKEN_REVOKED");
        ok(group.try_put(&unlimited, "/ada/f", 1));
    }
}

#[test]
fn link_ends_permanently_when_its_creator_loses_the_right() {
    let cases: [Case; 5] = [
        ("wider grant", |it| ok(it.grant("ada", "/ada/a", "@team", Rights::ALL)), &ALL),
        ("narrower grant", |it| ok(it.grant("ada", "/ada/a", "@team", Rights::READ)), &[FILE]),
        ("leave", |it| ok(it.set_member("team", "bob", false)), &[]),
        ("delete the group", |it| ok(it.change("root", Change::DeleteGroup("team".into()))), &[]),
        ("disable", |it| ok(it.set_enabled("root", "bob", false)), &[]),
    ];
    for (name, change, left) in cases {
        let mut group = TestGroup::new();
        ok(group.change("root", Change::CreateGroup("team".into())));
        ok(group.set_member("team", "bob", true));
        ok(group.grant("ada", "/ada/a", "@team", Rights::ALL));
        add_links(&mut group, "bob");
        change(&mut group);
        ok(group.grant("ada", "/ada", "bob", Rights::ALL));
        assert_eq!(stored(&group), left, "{name}");
    }
}

#[test]
fn links_of_a_former_owner_or_administrator_end() {
    let mut group = TestGroup::new();
    add_links(&mut group, "ada");
    let transfer = log::UpdateBucket { name: "ada".into(), owner: Some("bob".into()), ..Default::default() };
    ok(group.change("root", Change::UpdateBucket(transfer)));
    for (admin, left) in [(true, 1), (false, 0)] {
        ok(group.set_role("root", "ada", admin));
        if admin {
            ok(create(&mut group, "ada", link(4, "/bob")));
        }
        assert_eq!(stored(&group).len(), left);
    }
}

#[test]
fn manager_lists_and_revokes_the_links_of_others_below_the_managed_path() {
    let mut group = TestGroup::new();
    add_links(&mut group, "root");
    group.put("ada", "/ada/a/d-2");
    ok(create(&mut group, "root", link(4, "/ada/a/d-2")));
    ok(group.grant("ada", "/ada", "bob", Rights::READ));
    ok(create(&mut group, "bob", link(5, "/ada/a/d-2")));
    let listed = |group: &TestGroup, user: &str, path: &str| {
        let now = group.time();
        let caller = group.as_caller(user);
        let (mut numbers, mut after) = (Vec::new(), (String::new(), 0));
        loop {
            let page = read::list_shares(&group.tables, caller, &path.parse().unwrap(), (&after.0, after.1), now, 2);
            let page = page.unwrap();
            let Some(last) = page.last() else { return numbers };
            after = last.position();
            numbers.extend(page.iter().map(|share| share.key.id.login() - id(0)));
        }
    };
    assert_eq!(listed(&group, "ada", "/"), [4, 5, FOLDER, INBOX, FILE]);
    assert_eq!(listed(&group, "ada", "/ada/a/d"), [FOLDER, INBOX, FILE]);
    assert_eq!(listed(&group, "bob", "/ada"), [5]);
    assert_eq!(group.change("bob", Change::RevokeShare(id(FILE))), "E_SHARE_NOT_FOUND");
    ok(group.grant("ada", "/ada/a/d", "bob", Rights::MANAGE));
    assert_eq!(listed(&group, "bob", "/"), [5, FOLDER, INBOX, FILE]);
    assert_eq!(group.change("bob", Change::RevokeShare(id(4))), "E_SHARE_NOT_FOUND");
    ok(group.change("bob", Change::RevokeShare(id(FILE))));
    let key = group.create_key("ada", "/", Rights::READ).unwrap();
    assert!(listed(&group, &key, "/").is_empty());
    ok(group.change("ada", Change::RevokeShare(id(5))));
    group.now += 2 * WINDOW_MILLIS;
    assert!(listed(&group, "ada", "/").is_empty());
}

#[test]
fn bucket_rules_apply_to_new_and_existing_links() {
    let mut group = TestGroup::new();
    add_links(&mut group, "ada");
    group.now += 600;
    ok(create(&mut group, "ada", link(4, "/ada")));
    group.now += 400;
    set_rules(&mut group, |it| it.link_millis_max = Some(1000));
    assert_eq!((stored(&group), millis_left(&group, 4)), (vec![4], Some(600)));
    let explicit = |lifetime_millis| log::CreateShare { explicit_lifetime: true, lifetime_millis, ..link(5, "/ada") };
    assert_eq!([1001, 1000].map(|millis| create(&mut group, "ada", explicit(millis))), ["E_INVALID", "ok"]);
    ok(create(&mut group, "ada", link(6, "/ada")));
    set_rules(&mut group, |it| it.link_millis_max = None);
    assert_eq!([4, 6].map(|number| millis_left(&group, number)), [Some(600), Some(1000)]);
    set_rules(&mut group, |it| it.forbids_links = true);
    assert_eq!(create(&mut group, "root", upload_link(7, "/ada")), "E_DENIED");
    assert_eq!(create(&mut group, "bob", link(7, "/ada")), "E_NOT_FOUND");
    set_rules(&mut group, |it| it.forbids_links = false);
    assert!(stored(&group).is_empty());
}

#[test]
fn migration_binds_meaningful_links_and_deletes_the_others() {
    let mut group = TestGroup::at_level(old_levels::BUCKET_CONFIG);
    ok(group.grant("ada", "/ada", "bob", Rights::READ));
    for path in ["/ada/kept/f", "/ada/kept/g", "/ada/deleted", "/ada/replaced/f"] {
        group.put("ada", path);
    }
    for (user, new) in [
        ("ada", link(1, "/ada/kept/f")),
        ("ada", link(2, "/ada/kept/g")),
        ("ada", upload_link(3, "/ada/later")),
        ("ada", link(4, "/ada/deleted")),
        ("ada", link(5, "/ada/replaced")),
        ("bob", link(6, "/ada/kept/f")),
        ("root", upload_link(7, "/bob")),
    ] {
        let (caller, change) = (Some(group.caller(user)), Some(Change::CreateShare(new)));
        ok(group.code(Command::ChangeAccess(log::ChangeAccess { caller, wall_millis: group.now, change })));
    }
    group.now += 100;
    ok(group.delete("ada", "/ada/deleted", false));
    ok(group.delete("ada", "/ada/replaced", true));
    for path in ["/ada/replaced/f", "/ada/kept/f", "/ada/later/f"] {
        group.put("ada", path);
    }
    ok(group.grant("ada", "/ada", "bob", Rights::NONE));
    ok(group.change("root", Change::DeleteBucket("bob".into())));
    assert_eq!(stored(&group).len(), 7);

    group.migrate(old_levels::SHARE_TARGETS);
    assert_eq!(stored(&group), [1, 2, 3]);
    ok(group.delete("ada", "/ada/kept/g", false));
    set_rules(&mut group, |it| it.link_millis_max = Some(1000));
    assert_eq!((stored(&group), millis_left(&group, 1)), (vec![1, 3], Some(900)));
}
