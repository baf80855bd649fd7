//! Enables or disables a user. Either way, all logins of the user end.

use common::error::Kind;
use common::ids::UserId;
use consensus::level_of_tables;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use service::row::{self, sql};

use crate::core::permission::{Action, check};
use crate::core::refusal::Refusal;
use crate::model::access::revocation;
use crate::model::access::user::{self, User};
use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;
use crate::model::fields::caller;
use crate::model::levels;

pub(crate) fn apply(at: ApplyContext<'_>, command: &log::SetUserEnabled) -> Result<log::Done, ApplyError> {
    check(caller(at, command.caller)?, Action::Administer("enable or disable users"))?;
    let Some(target) = user::by_id(at.tables, UserId::new(command.user_id))? else {
        return Err(Refusal::no_user("").into());
    };
    if target.enabled == command.enabled {
        return Ok(log::Done {});
    }
    if !command.enabled {
        check_not_last_admin(at, &target)?;
    }
    row::execute(at.tables, "UPDATE users SET enabled = ?2 WHERE user_id = ?1", (sql(target.id), command.enabled))?;
    revocation::end_all(at.tables, target.id)?;
    Ok(log::Done {})
}

/// Refuses to disable, demote or remove the last enabled administrator who does not depend on the identity provider.
pub(super) fn check_not_last_admin(at: ApplyContext<'_>, target: &User) -> Result<(), ApplyError> {
    if !target.admin || !target.enabled || target.uses_sso() || enabled_administrators(at)? > 1 {
        return Ok(());
    }
    let local = if level_of_tables(at.tables)? >= levels::SINGLE_SIGN_ON { " with a password" } else { "" };
    let message = format!("'{}' is the last enabled administrator{local}", target.name);
    let refusal = Refusal::new(Kind::Conflict, ErrorCode::LastAdmin, message);
    Err(refusal.hint("create or enable another administrator first").into())
}

/// Counts enabled administrators with a password, up to 2.
fn enabled_administrators(at: ApplyContext<'_>) -> rusqlite::Result<u64> {
    let query = "SELECT count(*) FROM
        (SELECT 1 FROM users WHERE admin = 1 AND enabled = 1 AND password_hash NOT GLOB 'sso:*' LIMIT 2)";
    row::one(at.tables, query, [])
}
