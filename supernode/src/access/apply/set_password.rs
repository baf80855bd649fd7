//! Changes a user's password, and ends all logins of the user.

use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use raft_server::row::{self, sql};

use crate::core::refusal::Refusal;
use crate::model::access::revocation;
use crate::model::access::user::{self, User};
use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;
use crate::model::fields::account;

pub(crate) fn apply(at: ApplyContext<'_>, command: &log::SetPassword) -> Result<log::Done, ApplyError> {
    let user = account(at, command.caller, command.user_id)?;
    if let Some(user) = user::by_id(at.tables, user)?.filter(User::uses_sso) {
        let message = format!("'{}' logs in through single sign-on, and cannot have a password", user.name);
        return Err(Refusal::invalid(ErrorCode::Password, message).hint("programs can use an access key").into());
    }
    row::execute(
        at.tables,
        "UPDATE users SET password_hash = ?2 WHERE user_id = ?1",
        (sql(user), &command.password_hash),
    )?;
    revocation::end_all(at.tables, user)?;
    Ok(log::Done {})
}
