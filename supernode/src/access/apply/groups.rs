//! Creates and deletes groups, and changes their members.

use std::collections::BTreeMap;

use common::error::Kind;
use common::ids::UserId;
use proto::account::check_name_of;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::rights::{GROUPS_MAX, GROUPS_PER_USER_MAX};
use raft_server::row::{self, TableRow, sql};
use rusqlite::Connection;

use crate::core::permission::{Action, Caller, check};
use crate::core::refusal::Refusal;
use crate::model::access::group::{self, Group};
use crate::model::access::{grant, user};
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket;
use crate::model::counter;
use crate::model::error::ApplyError;

const CHANGE_GROUPS: Action<'_> = Action::Administer("change groups");

pub(crate) fn create(at: ApplyContext<'_>, caller: Caller, name: &str) -> Result<(), ApplyError> {
    check(caller, CHANGE_GROUPS)?;
    check_name_of("group", name).map_err(|message| Refusal::invalid(ErrorCode::GroupName, message))?;
    if group::by_name(at.tables, name)?.is_some() {
        return Err(
            Refusal::new(Kind::Conflict, ErrorCode::GroupExists, format!("group '{name}' already exists")).into()
        );
    }
    if group::count(at.tables)? >= GROUPS_MAX {
        return Err(Refusal::access_limit(format!("the installation already has {GROUPS_MAX} groups")).into());
    }
    Ok(insert(at.tables, name).map(drop)?)
}

pub(crate) fn insert(tables: &Connection, name: &str) -> rusqlite::Result<UserId> {
    let id = UserId::new(counter::USER.next(tables)?);
    Group { id, name: name.to_owned() }.insert(tables).map(|()| id)
}

pub(crate) fn delete(at: ApplyContext<'_>, caller: Caller, name: &str) -> Result<(), ApplyError> {
    check(caller, CHANGE_GROUPS)?;
    let group = id_of(at, name)?;
    let owned = Vec::from_iter(bucket::of_owner(at.tables, group)?.into_iter().map(|bucket| bucket.name));
    if !owned.is_empty() {
        let message = format!("group '{name}' still owns these buckets: {}", owned.join(", "));
        let hint = "delete them with `dbfs bucket delete`, or transfer them with `dbfs bucket set NAME --owner OWNER`";
        return Err(Refusal::new(Kind::Conflict, ErrorCode::GroupOwnsBuckets, message).hint(hint).into());
    }
    grant::remove_grantee(at.tables, group)?;
    row::execute(at.tables, "DELETE FROM group_members WHERE group_id = ?1", [sql(group)])?;
    Ok(row::execute(at.tables, "DELETE FROM user_groups WHERE group_id = ?1", [sql(group)])?)
}

/// Returns whether a membership has changed.
pub(crate) fn change_members(
    at: ApplyContext<'_>,
    caller: Caller,
    command: &log::ChangeMembers,
) -> Result<bool, ApplyError> {
    check(caller, CHANGE_GROUPS)?;
    let group = id_of(at, &command.group)?;
    let mut wanted: BTreeMap<&String, bool> = command.remove.iter().map(|name| (name, false)).collect();
    wanted.extend(command.add.iter().map(|name| (name, true)));
    let (mut changes, mut confirmed) = (Vec::new(), Vec::new());
    for (name, joins) in wanted {
        let (uses_sso, user) = user::require_by_name(at.tables, name).map(|user| (user.uses_sso(), user.id))?;
        if group::has_member(at.tables, group, user)? == joins {
            confirmed.extend((joins && uses_sso).then_some(user));
            continue;
        }
        if joins && group::of_user(at.tables, user)?.len() as u64 >= GROUPS_PER_USER_MAX {
            return Err(
                Refusal::access_limit(format!("user '{name}' is already in {GROUPS_PER_USER_MAX} groups")).into()
            );
        }
        changes.push((user, joins));
    }
    for (user, joins) in &changes {
        let statement = match joins {
            true => "INSERT INTO group_members (user_id, group_id) VALUES (?1, ?2)",
            false => "DELETE FROM group_members WHERE user_id = ?1 AND group_id = ?2",
        };
        row::execute(at.tables, statement, [sql(*user), sql(group)])?;
    }
    // A membership that an administrator has confirmed no longer depends on the identity provider.
    let mut changed = !changes.is_empty();
    for user in confirmed {
        let statement = "DELETE FROM claimed_members WHERE user_id = ?1 AND group_id = ?2 RETURNING 1";
        changed |= row::first::<bool>(at.tables, statement, [sql(user), sql(group)])?.is_some();
    }
    Ok(changed)
}

pub(super) fn id_of(at: ApplyContext<'_>, name: &str) -> Result<UserId, ApplyError> {
    Ok(group::by_name(at.tables, name)?.ok_or_else(|| Refusal::no_group(name))?.id)
}
