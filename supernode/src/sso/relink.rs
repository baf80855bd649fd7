//! Applies an administrator's change to the identity of a user.
//!
//! Invariant (P9): an identity belongs to at most one user, and a user loses it only if the command names that user.

use common::error::Kind;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use raft_server::row::{self, sql};

use crate::core::permission::{Action, Caller, check};
use crate::core::refusal::Refusal;
use crate::core::user_name::{self, Identity};
use crate::model::access::{revocation, user};
use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;

/// Returns whether the identity has changed.
pub(crate) fn apply(at: ApplyContext<'_>, caller: Caller, command: &log::RelinkUser) -> Result<bool, ApplyError> {
    check(caller, Action::Administer("relink users"))?;
    let identity = Identity { issuer: &command.issuer, claim: &command.claim, subject: &command.subject };
    identity.check()?;
    let target = user::require_by_name(at.tables, &command.user)?;
    if !target.uses_sso() {
        let message = format!("'{}' has a password, and cannot be linked to the identity provider", target.name);
        return Err(Refusal::invalid(ErrorCode::Invalid, message).into());
    }
    match user::by_identity(at.tables, &identity.encode())? {
        Some(holder) if holder.id == target.id => return Ok(false),
        Some(holder) if holder.name == command.replace => {
            // Otherwise its access keys would keep working after the person's real account is disabled.
            row::execute(at.tables, "UPDATE users SET enabled = 0 WHERE user_id = ?1", [sql(holder.id)])?;
            revocation::end_all(at.tables, holder.id)?;
            user::set_identity(at.tables, holder.id, &user_name::replaced_identity(&holder.name, &target.name))?;
        }
        Some(holder) => {
            let message = format!("that identity belongs to user '{}'", holder.name);
            return Err(Refusal::new(Kind::Conflict, ErrorCode::UserExists, message).into());
        }
        None => {}
    }
    // Another subject may be another person.
    if Identity::parse(&target.password_hash).is_none_or(|former| former.subject != identity.subject) {
        revocation::end_all(at.tables, target.id)?;
    }
    user::set_identity(at.tables, target.id, &identity.encode())?;
    Ok(true)
}
