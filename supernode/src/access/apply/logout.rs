//! Ends one login of a user, or all of them.

use common::time::ClusterTime;
use consensus::{FeatureLevel, SpaceUse};
use proto::names_log::v1 as log;

use super::describe;
use crate::model::access::revocation;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::event::Topic;
use crate::model::command::{ApplyResult, Audit, DONE, Declaration, Effects, LogCommand, RpcReply, largest};
use crate::model::delegations::terms::RightsLoss;
use crate::model::fields::account;

impl LogCommand for log::Logout {
    fn declare(&self) -> Declaration<'_> {
        let Self { caller, user_id, login_id, expires_millis } = *self;
        let detail = if login_id.is_none() { "all logins" } else { "" };
        Declaration {
            level: FeatureLevel::FIRST,
            // Ending a login must not wait for disk space.
            space: SpaceUse::Frees,
            largest_number: largest(caller, [user_id, login_id.unwrap_or(0), expires_millis]),
            audit: Audit::of(caller, move |at| describe::event(at, Topic::Reads, "logout", user_id, detail)),
            effects: Effects::on_rights(Some(RightsLoss::User(user_id))),
            reply: RpcReply::built(move |at, _, _| describe::reply(at, user_id)),
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let user = account(at, self.caller, self.user_id)?;
        match self.login_id {
            Some(login) => {
                let expires = ClusterTime::from_millis(self.expires_millis);
                revocation::end_login(at.tables, user, login, expires, at.now)?;
            }
            None => revocation::end_all(at.tables, user)?,
        }
        Ok(DONE)
    }
}
