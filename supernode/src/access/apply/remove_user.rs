//! Removes a user who owns no bucket. Their files in other buckets stay. User ids are never reused, so a new user with
//! the same name inherits nothing.

use common::error::Kind;
use proto::error::ErrorCode;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::permission::{Action, Caller, check};
use crate::core::refusal::Refusal;
use crate::model::access::user::{self, User, check_not_last_admin};
use crate::model::access::{grant, heirs, revocation};
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket;
use crate::model::error::ApplyError;

pub(crate) fn apply(at: ApplyContext<'_>, caller: Caller, name: &str) -> Result<(), ApplyError> {
    check(caller, Action::Administer("remove users"))?;
    let target = user::require_by_name(at.tables, name)?;
    check_removable(at, caller, &target)?;
    let owned: Vec<String> = bucket::of_owner(at.tables, target.id)?.into_iter().map(|bucket| bucket.name).collect();
    if !owned.is_empty() {
        let message = format!("user '{name}' still owns these buckets: {}", owned.join(", "));
        let hint = "delete them with `dbfs bucket delete`, or transfer them with `dbfs bucket set NAME --owner USER`";
        return Err(Refusal::new(Kind::Conflict, ErrorCode::UserOwnsBuckets, message).hint(hint).into());
    }
    Ok(remove(at.tables, &target)?)
}

pub(super) fn check_removable(at: ApplyContext<'_>, caller: Caller, target: &User) -> Result<(), ApplyError> {
    if target.id == caller.id {
        let refusal = Refusal::invalid(ErrorCode::Invalid, "you cannot remove your own account");
        return Err(refusal.hint("ask another administrator").into());
    }
    check_not_last_admin(at, target)
}

/// Deletes the user with their logins, grants, memberships, access keys and links. Triggers delete their mounts.
pub(super) fn remove(tables: &Connection, target: &User) -> rusqlite::Result<()> {
    let user = target.id;
    revocation::end_all(tables, user)?;
    grant::remove_grantee(tables, user)?;
    row::execute(tables, "DELETE FROM group_members WHERE user_id = ?1", [sql(user)])?;
    row::execute(tables, "DELETE FROM access_keys WHERE user_id = ?1", [sql(user)])?;
    row::execute(tables, "DELETE FROM users WHERE user_id = ?1", [sql(user)])?;
    heirs::record_removal(tables, user, &target.name)
}
