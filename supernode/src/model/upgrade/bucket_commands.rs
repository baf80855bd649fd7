//! Applies the older log commands.

use proto::names_log::v1 as log;
use proto::tier::v1::SetPolicy;
use rusqlite::Connection;

use super::config;
use crate::buckets::apply::configure;
use crate::core::permission::{Action, Caller, check};
use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket;
use crate::model::buckets::update::{self, Update};
use crate::model::error::ApplyError;
use crate::model::fields::caller;

pub(crate) fn create(
    at: ApplyContext<'_>,
    caller: Caller,
    command: &log::CreateBucket,
    wall_millis: u64,
) -> Result<(), ApplyError> {
    let update = configure::validate(at, caller, &command.name, &mut config::of_create(command), true)?;
    Ok(update.create(at, wall_millis)?)
}

pub(crate) fn update(at: ApplyContext<'_>, caller: Caller, command: &log::UpdateBucket) -> Result<(), ApplyError> {
    Ok(configure::validate(at, caller, &command.name, &mut config::of_update(command), false)?.write(at)?)
}

pub(crate) fn set_copies(at: ApplyContext<'_>, command: &log::SetBucket) -> Result<log::Done, ApplyError> {
    check(caller(at, command.caller)?, Action::Administer("change buckets"))?;
    // This command reports a bad number before a missing bucket.
    update::check_copies(command.copies)?;
    let mut update = begin(at.tables, &command.name)?;
    update.set_copies(at.tables, command.copies)?;
    update.write(at)?;
    Ok(log::Done {})
}

/// The caller must be an administrator.
pub(crate) fn validate_cluster_policy(tables: &Connection, it: &log::SetClusterPolicy) -> Result<Update, ApplyError> {
    let mut update = begin(tables, &it.bucket)?;
    update.set_clusters(tables, &config::of_cluster_policy(it)).map(|()| update)
}

/// The caller must be an administrator.
pub(crate) fn validate_tier_policy(tables: &Connection, it: &SetPolicy) -> Result<Update, ApplyError> {
    let mut update = begin(tables, &it.bucket)?;
    update.set_tier(tables, &config::of_tier_policy(it)).map(|()| update)
}

fn begin(tables: &Connection, name: &str) -> Result<Update, ApplyError> {
    Ok(Update::of(bucket::by_name(tables, name)?.ok_or_else(|| Refusal::no_bucket(name))?))
}
