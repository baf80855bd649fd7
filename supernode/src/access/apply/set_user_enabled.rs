//! Enables or disables a user. Either way, all logins of the user end.

use common::ids::UserId;
use proto::names_log::v1 as log;
use raft_server::row::{self, sql};

use crate::core::permission::{Action, check};
use crate::core::refusal::Refusal;
use crate::model::access::revocation;
use crate::model::access::user::{self, check_not_last_admin};
use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;
use crate::model::fields::caller;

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
