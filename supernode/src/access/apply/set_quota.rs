//! Sets a user's quota. Existing files are kept even if they exceed it.

use common::ids::UserId;
use proto::names_log::v1 as log;
use raft_server::row::{self, sql};

use crate::core::permission::{Action, check};
use crate::core::refusal::Refusal;
use crate::model::access::user;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket;
use crate::model::error::ApplyError;
use crate::model::fields::caller;

pub(crate) fn apply(at: ApplyContext<'_>, command: &log::SetQuota) -> Result<log::Done, ApplyError> {
    check(caller(at, command.caller)?, Action::Administer("set quotas"))?;
    let Some(target) = user::by_id(at.tables, UserId::new(command.user_id))? else {
        return Err(Refusal::no_user("").into());
    };
    bucket::of_owner(at.tables, target.id)?.iter().try_for_each(|bucket| at.demand_new_rules(bucket))?;
    row::execute(
        at.tables,
        "UPDATE users SET quota_bytes = ?2 WHERE user_id = ?1",
        (sql(target.id), command.quota_bytes.map(sql)),
    )?;
    Ok(log::Done {})
}
