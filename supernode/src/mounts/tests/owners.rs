//! The owners and ACLs that the supernodes pass on and keep.

use proto::metadata::{ACL, DEFAULT_ACL, GID, MODE, UID};

use super::SHARED;
use crate::machine::fixture::TestGroup;
use crate::model::upgrade::old_levels;

const SHARED_ACL: &str = "u::rw-,u:7:rw-,g::---,m::rw-,o::---";

fn values<const N: usize>(group: &TestGroup, path: &str, keys: [&str; N]) -> [String; N] {
    keys.map(|key| group.entry(path).metadata.get(key).cloned().unwrap_or_default())
}

#[test]
fn new_entries_inherit_and_new_content_keeps_the_acl_from_the_level_of_posix_access() {
    for (level, expected) in
        [(old_levels::SAFEGUARDS, ["", "", ""]), (old_levels::POSIX_ACCESS, ["+5", "+6", SHARED_ACL])]
    {
        let mut group = TestGroup::at_level(level);
        group.put("ada", "/ada/d/old");
        group.set_attributes(SHARED, "/ada/d", &[(UID, "5"), (GID, "6"), (DEFAULT_ACL, SHARED_ACL)], &[]);
        group.set_attributes(SHARED, "/ada/d/old", &[(MODE, "0600"), (ACL, SHARED_ACL)], &[]);
        group.put("ada", "/ada/d/old");
        group.put("ada", "/ada/d/e/new");
        group.make_directory("ada", "/ada/d/x/y");
        for path in ["/ada/d/e", "/ada/d/e/new", "/ada/d/x", "/ada/d/x/y"] {
            assert_eq!(values(&group, path, [UID, GID, ACL]), expected, "{path}");
        }
        assert_eq!(values(&group, "/ada/d/old", [UID, MODE, ACL]), ["", "0600", expected[2]]);
        group.check_accounts();
    }
}

#[test]
fn chmod_that_ignores_the_acl_sets_the_mask_and_leaves_a_narrow_mode() {
    let mut group = TestGroup::new();
    group.put("ada", "/ada/f");
    group.set_attributes(SHARED, "/ada/f", &[(MODE, "0600"), (ACL, SHARED_ACL)], &[]);
    group.set_attributes(SHARED, "/ada/f", &[(UID, "5")], &[]);
    assert_eq!(values(&group, "/ada/f", [MODE, ACL]), ["0600", SHARED_ACL]);
    for (mode, mask) in [("0640", "m::r--"), ("0600", "m::---")] {
        group.set_attributes(SHARED, "/ada/f", &[(MODE, mode)], &[]);
        assert_eq!(values(&group, "/ada/f", [MODE, ACL]), ["0600", &SHARED_ACL.replace("m::rw-", mask)]);
    }
}

#[test]
fn inherited_owner_does_not_keep_the_parents_of_a_deleted_object() {
    let mut group = TestGroup::new();
    group.make_directory("ada", "/ada/d");
    group.set_attributes(SHARED, "/ada/d", &[(UID, "5")], &[]);
    for key in ["d/implicit/below/f", "d/made/f"] {
        group.put_key("ada", key, b"1").unwrap();
        group.make_directory("ada", "/ada/d/made");
        group.delete_key(key, None);
    }
    assert!(group.node("/ada/d/implicit").is_none());
    assert_eq!(values(&group, "/ada/d/made", [UID]), ["+5"]);
    group.check_accounts();
}
