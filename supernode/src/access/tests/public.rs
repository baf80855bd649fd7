//! Grants to everyone: their origins, their guards, and the data that they do not reveal (P9).

use common::ids::{UserId, VersionId};
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::objects::v1 as objects;
use proto::objects::v1::change::Action;
use proto::objects::v1::{PublicAccessBlock, PublicPath};
use proto::rights::Rights;

use super::shares;
use crate::access::read;
use crate::core::permission::Caller;
use crate::machine::fixture::TestGroup;
use crate::model::access::{by_key, grant, public, rules};
use crate::model::buckets::settings;
use crate::model::names::slot::Slot;
use crate::model::versions::resolve::{resolve, resolve_moved};
use crate::objects::read::list;
use crate::objects::tests::objects::change;

const ANYONE: Caller = Caller::anonymous().with_public(true);

fn rights(group: &TestGroup, path: &str) -> Rights {
    rules::rights(&group.tables, ANYONE, &path.parse().unwrap()).unwrap()
}

fn policy(paths: &[(&str, Rights)]) -> Action {
    let paths = paths.iter().map(|(path, rights)| PublicPath { path: (*path).into(), rights: rights.bits() });
    Action::SetPolicy(objects::SetPolicy { policy: "text".into(), paths: paths.collect() })
}

fn block(block: PublicAccessBlock) -> Action {
    Action::SetPublicAccessBlock(objects::SetPublicAccessBlock { block: Some(block) })
}

fn code(group: &mut TestGroup, user: &str, action: Action) -> String {
    group.change_object(user, change("", None, action)).err().unwrap_or("ok".into())
}

/// The version that anyone gets for `key`.
fn get(group: &TestGroup, key: &str, version: Option<u64>) -> Option<u64> {
    let permit = by_key::authorize(&group.tables, ANYONE, &by_key::key_path("ada", key).unwrap(), Rights::READ).ok()?;
    let slot = Slot::of_key(&group.tables, &permit.bucket, key).unwrap();
    let selected = by_key::select_version(&group.tables, ANYONE, &permit, &slot, version).unwrap()?;
    Some(selected.into_version().expect("a delete marker is revealed").id.get())
}

#[test]
fn only_current_versions_below_the_path_are_public() {
    let mut group = TestGroup::new();
    let trashed = group.put_key("ada", "pub/f", b"trashed").unwrap();
    group.put_key("ada", "pub/f", b"null version").unwrap();
    group.enable_versioning();
    let [earlier, current, secret, namesake, _] =
        ["pub/f", "pub/f", "secret", "pub", "pub/gone"].map(|key| group.put_key("ada", key, b"x").unwrap());
    group.delete_key("pub/gone", None);
    assert_eq!(group.grant("ada", "/ada/pub", "*", Rights::READ), "ok");
    assert_eq!([None, Some(current)].map(|version| get(&group, "pub/f", version)), [Some(current); 2]);
    assert_eq!(["secret", "pub", "pub/gone"].map(|key| get(&group, key, None)), [None; 3]);
    assert_eq!(get(&group, "pub/f", Some(earlier)), None);

    assert_eq!(group.grant("ada", "/ada", "*", Rights::PUBLIC), "ok");
    let path = "/ada/pub/f".parse().unwrap();
    for caller in [ANYONE, group.as_caller("bob").with_public(true)] {
        for id in [trashed, earlier, secret, namesake].map(VersionId::new) {
            assert!(resolve(&group.tables, caller, &path, Some(id), Default::default()).is_err());
            assert!(resolve_moved(&group.tables, caller, &path, id, false, Default::default()).is_err());
        }
        // A download that began before the file was replaced proves that with its ticket.
        assert!(resolve_moved(&group.tables, caller, &path, VersionId::new(earlier), true, Default::default()).is_ok());
        let listed = |versions| {
            let request =
                objects::ListObjectsRequest { bucket: "ada".into(), versions, limit: 9, ..Default::default() };
            list::objects(&group.tables, caller, &request).ok().map(|page| page.0.len())
        };
        assert_eq!([false, true].map(listed), [Some(3), None]);
    }
}

#[test]
fn each_flag_of_the_block_guards_its_own_origin() {
    let none = PublicAccessBlock::default();
    for (flags, in_force, codes) in [
        (PublicAccessBlock { block_acls: true, ..none }, [true, true], ["E_DENIED", "ok"]),
        (PublicAccessBlock { ignore_acls: true, ..none }, [false, true], ["ok", "ok"]),
        (PublicAccessBlock { block_policy: true, ..none }, [true, true], ["ok", "E_DENIED"]),
        (PublicAccessBlock { restrict_policy: true, ..none }, [true, false], ["ok", "ok"]),
    ] {
        let origins = [Action::SetPublicAcl(true), policy(&[("/ada/pub", Rights::READ)])];
        for ((origin, in_force), expected) in origins.into_iter().zip(in_force).zip(codes) {
            let mut group = TestGroup::new();
            group.configure(origin.clone());
            group.configure(block(flags));
            assert_eq!(rights(&group, "/ada/pub/f").contains(Rights::READ), in_force, "{flags:?} {origin:?}");
            assert_eq!(code(&mut group, "ada", origin), expected, "{flags:?}");
            assert_eq!(group.grant("ada", "/ada/more", "*", Rights::READ), codes[1], "{flags:?}");
            for path in ["/ada", "/ada/pub", "/ada/more"] {
                assert_eq!(group.grant("ada", path, "*", Rights::NONE), "ok");
            }
            assert_eq!(group.count("grants"), 0);
        }
    }
}

#[test]
fn policy_replaces_the_grants_and_loses_its_text_when_they_change() {
    let mut group = TestGroup::new();
    let id = group.bucket("ada").id;
    let text = |group: &TestGroup| settings::configuration(&group.tables, id).unwrap().rules.0.policy;
    group.grant("ada", "/ada/old", "*", Rights::READ);
    group.configure(policy(&[("/ada/a", Rights::READ), ("/ada/a", Rights::LIST)]));
    assert_eq!(["/ada/old/f", "/ada/a/f"].map(|path| rights(&group, path)), [Rights::NONE, Rights::PUBLIC]);
    group.configure(Action::SetPublicAcl(true));
    group.grant("ada", "/ada/a", "*", Rights::PUBLIC);
    assert_eq!(text(&group), "text");
    let remove = log::ChangeGrant { path: "/ada".into(), to_everyone: true, remove: 1, ..Default::default() };
    assert_eq!(group.change("ada", Change::Grant(remove)), "ok");
    assert_eq!((rights(&group, "/ada/f"), text(&group)), (Rights::READ, String::new()));
    assert!(public::acl_rights(&group.tables, "ada").unwrap().is_empty());
    assert_eq!(group.change("ada", Change::DeleteBucket("ada".into())), "ok");
    assert_eq!(group.count("grants"), 0);
}

#[test]
fn bad_grants_to_everyone_change_nothing() {
    let mut group = TestGroup::new();
    group.put("ada", "/ada/file");
    group.change("root", Change::CreateStore(crate::stores::tests::store("db", 7)));
    assert_eq!(group.grant("ada", "/ada", "*", Rights::WRITE), "E_RIGHTS");
    assert_eq!(group.grant("ada", "/ada/file", "*", Rights::READ), "E_PATH");
    assert_eq!(group.grant("bob", "/ada", "*", Rights::READ), "E_NOT_FOUND");
    assert_eq!(group.grant("root", "/db", "*", Rights::READ), "E_KV_BUCKET");
    assert_eq!(code(&mut group, "bob", Action::SetPublicAcl(true)), "E_DENIED");
    assert_eq!(code(&mut group, "ada", policy(&[("/ada", Rights::READ), ("/bob", Rights::READ)])), "E_PATH");
    assert_eq!(code(&mut group, "ada", policy(&[("/ada", Rights::DELETE)])), "E_RIGHTS");
    let many: Vec<String> = (0..=proto::rights::GRANTS_PER_BUCKET_MAX).map(|it| format!("/ada/{it}")).collect();
    let many: Vec<_> = many.iter().map(|path| (path.as_str(), Rights::READ)).collect();
    assert_eq!(code(&mut group, "ada", policy(&many)), "E_ACCESS_LIMIT");
    assert_eq!(group.count("grants"), 0);
}

#[test]
fn public_path_is_a_source_of_copies_but_not_of_links() {
    let mut group = TestGroup::new();
    group.put("ada", "/ada/pub/f");
    group.grant("ada", "/ada/pub", "*", Rights::READ);
    group.grant("ada", "/ada/in", "bob", Rights::WRITE);
    let copy = objects::CopyFile { from: "/ada/pub/f".into(), from_version: None, to: "/ada/in/f".into() };
    assert_eq!(code(&mut group, "bob", Action::CopyFile(copy)), "ok");
    assert_eq!(group.try_put("bob", "/ada/pub/f", 1), "E_DENIED");
    assert_eq!(shares::create(&mut group, "bob", shares::link(1, "/ada/pub/f")), "E_DENIED");
    group.grant("ada", "/ada/pub", "bob", Rights::READ);
    assert_eq!(shares::create(&mut group, "bob", shares::link(1, "/ada/pub/f")), "ok");
    group.grant("ada", "/ada/pub", "bob", Rights::NONE);
    assert_eq!(group.count("shares"), 0);
}

#[test]
fn listing_shows_strangers_only_the_grants_in_force_at_the_path() {
    let mut group = TestGroup::new();
    for path in ["/ada", "/ada/a", "/ada/a/b", "/ada/c"] {
        group.grant("ada", path, "*", Rights::READ);
    }
    group.configure(Action::SetPublicAcl(true));
    let listed = |group: &TestGroup, user, path: &str| {
        let (caller, mut found) = (group.as_caller(user).with_public(true), Vec::new());
        for _ in 0..9 {
            let after = found.last().map_or(("", UserId::new(0)), grant::Grant::position);
            found.extend(read::list_public(&group.tables, caller, &path.parse().unwrap(), after, 1).unwrap());
        }
        found.iter().map(|grant| grant.path()).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(listed(&group, "ada", "/"), "/ada /ada /ada/a /ada/a/b /ada/c");
    assert_eq!([listed(&group, "bob", "/"), listed(&group, "bob", "/ada/a")], ["", "/ada /ada /ada/a"]);
    group.configure(block(public::FULL_BLOCK));
    assert_eq!([listed(&group, "ada", "/ada/a"), listed(&group, "bob", "/ada/a")], ["/ada /ada /ada/a /ada/a/b", ""]);
}

#[test]
fn public_share_stays_with_its_directory_until_a_policy_replaces_it() {
    let mut group = TestGroup::new();
    group.put("ada", "/ada/site/index");
    assert_eq!(code(&mut group, "ada", policy(&[("/ada/other", Rights::READ)])), "ok");
    assert_eq!(group.share("ada", "/ada/site/index", "*", Rights::READ), "E_PATH");
    assert_eq!(group.share("ada", "/ada/site", "*", Rights::PUBLIC), "ok");
    assert_eq!(group.rename("ada", "/ada/site", "/ada/www", false), "ok");
    assert_eq!([rights(&group, "/ada/www/index"), rights(&group, "/ada/site/index")], [Rights::PUBLIC, Rights::NONE]);
    let id = group.bucket("ada").id;
    assert_eq!(settings::configuration(&group.tables, id).unwrap().rules.0.policy, "");
    let paths: Vec<_> = public::of_policy(&group.tables, "ada").unwrap().into_iter().map(|it| it.prefix).collect();
    assert_eq!(paths, ["/ada/other/", "/ada/www/"]);

    assert_eq!(code(&mut group, "ada", block(public::FULL_BLOCK)), "ok");
    assert_eq!(rights(&group, "/ada/www/index"), Rights::NONE);
    assert_eq!(group.share("ada", "/ada/www", "*", Rights::READ), "E_DENIED");
    assert_eq!(code(&mut group, "ada", block(PublicAccessBlock::default())), "ok");

    assert_eq!(group.delete("ada", "/ada/www", true), "ok");
    group.put("ada", "/ada/www/private");
    assert_eq!(rights(&group, "/ada/www/private"), Rights::NONE);
    assert!(!rules::has_any_below(&group.tables, ANYONE, &"/ada".parse().unwrap(), Rights::LIST).unwrap());
    assert_eq!(code(&mut group, "ada", policy(&[])), "ok");
    assert_eq!(group.count("entry_grants"), 0);
}
