//! Sets the role of a user. Demoting an administrator ends all their logins, which revokes their tickets for other
//! users' data.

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

impl LogCommand for log::SetRole {
    fn declare(&self) -> Declaration<'_> {
        let Self { caller, user_id, admin } = *self;
        let role = describe::role(admin);
        Declaration {
            level: FeatureLevel::FIRST,
            space: SpaceUse::Frees,
            largest_number: largest(caller, [user_id]),
            audit: Audit::of(caller, move |at| describe::event(at, Topic::Administration, "user.role", user_id, role)),
            effects: Effects::on_rights(Some(RightsLoss::User(user_id))),
            reply: RpcReply::built(move |at, _, _| describe::reply(at, user_id)),
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        check(caller(at, self.caller)?, Action::Administer("set roles"))?;
        let Some(target) = user::by_id(at.tables, UserId::new(self.user_id))? else {
            return Err(Refusal::no_user("").into());
        };
        if target.admin == self.admin {
            return Ok(DONE);
        }
        if !self.admin {
            check_not_last_admin(at, &target)?;
            revocation::end_all(at.tables, target.id)?;
        }
        row::execute(at.tables, "UPDATE users SET admin = ?2 WHERE user_id = ?1", (sql(target.id), self.admin))?;
        Ok(DONE)
    }
}
