//! The owner of a bucket, which is a user or the account of a group.
//!
//! A group's members have [`Rights::OF_MEMBERS`] and see the usage. A member with a grant of `manage` at the bucket
//! also deletes it, as an owner would.

use common::ids::UserId;
use consensus::level_of_tables;
use proto::account::owning_group;
use proto::rights::Rights;
use rusqlite::Connection;

use crate::core::permission::{Action, Caller, check};
use crate::core::refusal::Refusal;
use crate::model::access::user::{self, User};
use crate::model::access::{by_key, group, rules};
use crate::model::error::ApplyError;
use crate::model::levels;
use crate::model::upgrade::old_levels;

/// The owner `USER` or `group:NAME`.
/// Errors: `NotFound`.
pub(crate) fn by_name(tables: &Connection, name: &str) -> Result<User, ApplyError> {
    let Some(name) = group_in(tables, name)? else {
        check_prefix(tables, name)?;
        return user::require_by_name(tables, name);
    };
    let group = group::by_name(tables, name)?.ok_or_else(|| Refusal::no_group(name))?;
    Ok(user::by_id(tables, group.id)?.ok_or_else(|| Refusal::no_group(name))?)
}

/// The owner `name` of a bucket that `caller` creates. An empty name means the caller. A member may not choose her
/// group, because its buckets count against nobody's quota.
pub(crate) fn of_new(tables: &Connection, caller: Caller, name: &str) -> Result<User, ApplyError> {
    if group_in(tables, name)?.is_none() {
        if caller.is_unrestricted_admin() {
            check_prefix(tables, name)?;
        }
        return user::account(tables, caller, name);
    }
    check(caller, Action::Administer("create buckets for groups"))?;
    by_name(tables, name)
}

/// Refuses a `name` that only a group has, with the spelling that selects the group. Only for administrators (P9).
fn check_prefix(tables: &Connection, name: &str) -> Result<(), ApplyError> {
    if level_of_tables(tables)? >= levels::GROUP_OWNERS
        && user::by_name(tables, name)?.is_none()
        && group::by_name(tables, name)?.is_some()
    {
        return Err(Refusal::no_user(name).hint(format!("for the group of that name, write group:{name}")).into());
    }
    Ok(())
}

/// Below the level, `group:NAME` is refused as an unknown user (P12).
fn group_in<'a>(tables: &Connection, name: &'a str) -> rusqlite::Result<Option<&'a str>> {
    Ok(if level_of_tables(tables)? >= levels::GROUP_OWNERS { owning_group(name) } else { None })
}

/// Whether `caller` may see the usage and the quotas of the buckets of `owner` (P9).
pub(crate) fn shows_usage_to(tables: &Connection, owner: UserId, caller: Caller) -> rusqlite::Result<bool> {
    Ok(caller.controls(owner) || is_member(tables, owner, caller)?)
}

/// The user who counts as the owner when `caller` deletes the bucket `name` of `owner`.
/// Errors: `Denied` for a member without `manage`, who already knows that the bucket exists.
pub(crate) fn acting(tables: &Connection, caller: Caller, name: &str, owner: UserId) -> Result<UserId, ApplyError> {
    if caller.admin || !is_member(tables, owner, caller)? {
        return Ok(owner);
    }
    let path = by_key::bucket_path(name)?;
    if rules::rights(tables, caller, &path)?.contains(Rights::MANAGE) {
        return Ok(caller.id);
    }
    let refusal = Refusal::needs_rights(path.as_str(), Rights::MANAGE);
    Err(refusal.hint("a group owns it, so only an administrator or a member with `manage` can delete it").into())
}

/// Whether `owner` is a group of `caller`, who uses no access key.
pub(super) fn is_member(tables: &Connection, owner: UserId, caller: Caller) -> rusqlite::Result<bool> {
    Ok(caller.key.is_none()
        && level_of_tables(tables)? >= old_levels::SHARING
        && group::has_member(tables, owner, caller.id)?)
}
