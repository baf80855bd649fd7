//! Changes a user's password, and ends all logins of the user.

use consensus::{FeatureLevel, SpaceUse};
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use raft_server::row::{self, sql};

use super::describe;
use crate::core::refusal::Refusal;
use crate::model::access::revocation;
use crate::model::access::user::{self, User};
use crate::model::apply_context::ApplyContext;
use crate::model::audit::event::Topic;
use crate::model::command::{ApplyResult, Audit, DONE, Declaration, Effects, LogCommand, RpcReply, largest};
use crate::model::delegations::terms::RightsLoss;
use crate::model::fields::account;

impl LogCommand for log::SetPassword {
    fn declare(&self) -> Declaration<'_> {
        let Self { caller, user_id, password_hash: _ } = *self;
        Declaration {
            level: FeatureLevel::FIRST,
            space: SpaceUse::Frees,
            largest_number: largest(caller, [user_id]),
            audit: Audit::of(caller, move |at| describe::event(at, Topic::Settings, "user.password", user_id, "")),
            effects: Effects::on_rights(Some(RightsLoss::User(user_id))),
            reply: RpcReply::built(move |at, _, _| describe::reply(at, user_id)),
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let user = account(at, self.caller, self.user_id)?;
        if let Some(user) = user::by_id(at.tables, user)?.filter(User::uses_sso) {
            let message = format!("'{}' logs in through single sign-on, and cannot have a password", user.name);
            return Err(Refusal::invalid(ErrorCode::Password, message).hint("programs can use an access key").into());
        }
        row::execute(
            at.tables,
            "UPDATE users SET password_hash = ?2 WHERE user_id = ?1",
            (sql(user), &self.password_hash),
        )?;
        revocation::end_all(at.tables, user)?;
        Ok(DONE)
    }
}
