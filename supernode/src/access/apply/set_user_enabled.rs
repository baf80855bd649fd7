//! Enables or disables a user. Either way, all logins of the user end.

use common::ids::UserId;
use consensus::{FeatureLevel, SpaceUse};
use proto::names_log::v1 as log;
use raft_server::row::{self, sql};

use super::describe;
use crate::core::permission::{Action, check};
use crate::core::refusal::Refusal;
use crate::model::access::revocation;
use crate::model::access::user::{self, check_not_last_admin};
use crate::model::apply_context::ApplyContext;
use crate::model::audit::event::Topic;
use crate::model::command::{ApplyResult, Audit, DONE, Declaration, Effects, LogCommand, RpcReply, largest};
use crate::model::delegations::terms::RightsLoss;
use crate::model::fields::caller;

impl LogCommand for log::SetUserEnabled {
    fn declare(&self) -> Declaration<'_> {
        let Self { caller, user_id, enabled } = *self;
        let action = if enabled { "user.enable" } else { "user.disable" };
        Declaration {
            level: FeatureLevel::FIRST,
            space: SpaceUse::Frees,
            largest_number: largest(caller, [user_id]),
            audit: Audit::of(caller, move |at| describe::event(at, Topic::Settings, action, user_id, "")),
            effects: Effects::on_rights(Some(RightsLoss::User(user_id))),
            reply: RpcReply::built(move |at, _, _| describe::reply(at, user_id)),
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        check(caller(at, self.caller)?, Action::Administer("enable or disable users"))?;
        let Some(target) = user::by_id(at.tables, UserId::new(self.user_id))? else {
            return Err(Refusal::no_user("").into());
        };
        if target.enabled == self.enabled {
            return Ok(DONE);
        }
        if !self.enabled {
            check_not_last_admin(at, &target)?;
        }
        row::execute(at.tables, "UPDATE users SET enabled = ?2 WHERE user_id = ?1", (sql(target.id), self.enabled))?;
        revocation::end_all(at.tables, target.id)?;
        Ok(DONE)
    }
}
