//! Sets a user's quota. Existing files are kept even if they exceed it.

use common::ids::UserId;
use consensus::{FeatureLevel, SpaceUse};
use proto::names_log::v1 as log;
use raft_server::row::{self, sql};

use super::describe;
use crate::core::permission::{Action, check};
use crate::core::refusal::Refusal;
use crate::model::access::user;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::audit_record::limit;
use crate::model::audit::event::Topic;
use crate::model::buckets::bucket;
use crate::model::command::{ApplyResult, Audit, DONE, Declaration, Effects, LogCommand, RpcReply, largest};
use crate::model::fields::caller;

impl LogCommand for log::SetQuota {
    fn declare(&self) -> Declaration<'_> {
        let Self { caller, user_id, quota_bytes } = *self;
        let quota = move || limit("quota", quota_bytes);
        Declaration {
            level: FeatureLevel::FIRST,
            space: SpaceUse::Frees,
            largest_number: largest(caller, [user_id, quota_bytes.unwrap_or(0)]),
            audit: Audit::of(caller, move |at| describe::event(at, Topic::Settings, "user.quota", user_id, &quota())),
            effects: Effects::WATCHED,
            reply: RpcReply::built(move |at, _, _| describe::reply(at, user_id)),
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        check(caller(at, self.caller)?, Action::Administer("set quotas"))?;
        let Some(target) = user::by_id(at.tables, UserId::new(self.user_id))? else {
            return Err(Refusal::no_user("").into());
        };
        bucket::of_owner(at.tables, target.id)?.iter().try_for_each(|bucket| at.demand_new_rules(bucket))?;
        row::execute(
            at.tables,
            "UPDATE users SET quota_bytes = ?2 WHERE user_id = ?1",
            (sql(target.id), self.quota_bytes.map(sql)),
        )?;
        Ok(DONE)
    }
}
