//! Finds the users, groups and buckets of the source whose names mean something else in the target.
//!
//! Invariant (P9): a name alone never merges two accounts. Those that an earlier run has created are recognized by
//! their content, so that a salvage can be repeated.

use std::collections::BTreeSet;

use cli::output::failure::Failure;
use client::access::{Grantee, Rights};
use client::buckets::BucketDetails;
use client::names::ListOptions;
use common::path::RemotePath;
use proto::account::owning_group;
use proto::error::ErrorCode;

use super::grants::GrantedPaths;
use super::installation::Installation;
use super::mark::Mark;
use super::names::Names;

raft_server::row! {
    pub(super) struct UserRow in users {
        pub(super) name: String,
        pub(super) password_hash: String,
        pub(super) admin: bool,
        pub(super) enabled: bool,
    }
}

/// The source's `users` that differ from the target's user of their name. The administrator who runs the salvage
/// stands for an administrator of that name, because both can read everything.
pub(super) fn of_users(users: &[UserRow], target: &Installation) -> Result<Vec<String>, Failure> {
    let taken = BTreeSet::from_iter(target.wait(target.client.users().list())?.into_iter().map(|user| user.name));
    let known = target.wait(target.client.sso().identities())?;
    let is_same = |user: &UserRow| {
        known.has_credential(&user.name, &user.password_hash) || (user.admin && user.name == target.user)
    };
    Ok(users.iter().filter(|user| taken.contains(&user.name) && !is_same(user)).map(|user| user.name.clone()).collect())
}

/// The source's groups, as `group:NAME`, whose name has further members, rights or buckets in the target. An
/// unreadable group may have any name, and unreadable members, grants and buckets count as further ones.
pub(super) fn of_groups(names: &Names, target: &Installation) -> Result<Vec<String>, Failure> {
    let query = "SELECT name FROM user_groups ORDER BY name";
    let (groups, is_complete) = names.optional_rows::<String>("user_groups", query, ());
    if groups.is_empty() && is_complete {
        return Ok(Vec::new());
    }
    let query = "SELECT g.name, u.name FROM group_members JOIN user_groups g USING (group_id)
        JOIN users u USING (user_id) ORDER BY user_id";
    let members = BTreeSet::from_iter(names.readable_rows::<(String, String)>(query, ()).0);
    let mut grants: Vec<(String, String, Rights)> = Vec::new();
    for table in ["grants", "entry_grants"] {
        let query = format!(
            "SELECT name, rtrim(prefix, '/'), rights FROM {table} JOIN user_groups ON group_id = grantee ORDER BY prefix"
        );
        grants.extend(names.readable_rows::<(String, String, Rights)>(&query, ()).0);
    }
    let mut different = BTreeSet::new();
    for group in target.wait(target.client.groups().list(None).all())? {
        if group.members.into_iter().any(|member| !members.contains(&(group.name.clone(), member))) {
            different.insert(group.name);
        }
    }
    for grant in target.wait(target.client.grants().list(&RemotePath::root()).all())? {
        let Grantee::Group(group) = grant.grantee else { continue };
        let covers = |(name, path, rights): &(String, String, Rights)| {
            *name == group && path == grant.path.as_str() && rights.contains(grant.rights)
        };
        if !grants.iter().any(covers) {
            different.insert(group);
        }
    }
    let query = "SELECT b.name, u.name FROM buckets b JOIN users u ON user_id = owner ORDER BY bucket_id";
    let owners = BTreeSet::from_iter(names.readable_rows::<(String, String)>(query, ()).0);
    for bucket in target.wait(target.client.buckets().list())? {
        if !owners.contains(&(bucket.name, bucket.owner.clone())) {
            different.extend(owning_group(&bucket.owner).map(str::to_owned));
        }
    }
    different.retain(|name| !is_complete || groups.contains(name));
    Ok(different.iter().map(|name| format!("group:{name}")).collect())
}

/// Fails unless all `namesakes` are among the `merged` ones.
pub(super) fn require_merged(mut namesakes: Vec<String>, merged: &[String]) -> Result<(), Failure> {
    namesakes.retain(|name| !merged.contains(name));
    if namesakes.is_empty() {
        return Ok(());
    }
    let list = namesakes.join(",");
    let message = format!("these names may belong to other people in the target than in the source: {list}");
    Err(Failure::of(ErrorCode::UserExists, message).hint(format!(
        "if they are the same, add --merge {list}, and otherwise remove them from the target, or \
         salvage to a local directory"
    )))
}

/// Whether the target's bucket has entries of its own: it is not empty, and no earlier run has left `mark` in it.
pub(super) fn has_own_entries(
    bucket: &BucketDetails,
    mark: Option<&Mark>,
    target: &Installation,
) -> Result<bool, Failure> {
    let name = &bucket.name;
    if mark.map_or(Ok(false), |mark| mark.is_in(name, target))? {
        return Ok(false);
    }
    if bucket.used.get() > 0 {
        return Ok(true);
    }
    // Empty files and directories use no space.
    let mut pages = target.client.files().list_with_markers(&RemotePath::root().join(name)?, ListOptions::default());
    Ok(target.wait(pages.next_page())?.is_some_and(|entries| !entries.is_empty()))
}

/// Fails if a grant or a share of the source could open one of the `unconfirmed` buckets.
pub(super) fn require_no_grants(unconfirmed: &[String], granted: &GrantedPaths) -> Result<(), Failure> {
    let exposed = unconfirmed.iter().filter(|name| granted.may_be_in(name));
    let list = Vec::from_iter(exposed.map(|name| format!("/{name}"))).join(",");
    if list.is_empty() {
        return Ok(());
    }
    let message = format!("the source's grants could also apply to the files that the target has in {list}");
    Err(Failure::of(ErrorCode::BucketExists, message).hint(format!(
        "if that is acceptable, add --merge {list}, and otherwise move those files to another bucket and empty \
         the trash"
    )))
}
