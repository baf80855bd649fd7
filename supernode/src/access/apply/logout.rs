//! Ends one login of a user, or all of them.

use common::time::ClusterTime;
use proto::names_log::v1 as log;

use crate::model::access::revocation;
use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;
use crate::model::fields::account;

pub(crate) fn apply(at: ApplyContext<'_>, command: &log::Logout) -> Result<log::Done, ApplyError> {
    let user = account(at, command.caller, command.user_id)?;
    match command.login_id {
        Some(login) => {
            let expires = ClusterTime::from_millis(command.expires_millis);
            revocation::end_login(at.tables, user, login, expires, at.now)?;
        }
        None => revocation::end_all(at.tables, user)?,
    }
    Ok(log::Done {})
}
