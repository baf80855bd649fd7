//! Applies an administrator's changes to tiers and to the tier policies of buckets. Also completes a tier's removal.

use common::error::Kind;
use proto::account::check_name_of;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::tier::v1::AddTier;
use proto::tier::v1::change::Change;
use raft_server::row::Encoded;
use rusqlite::Connection;

use crate::core::permission::{Action, check};
use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::tier_ownership;
use crate::model::buckets::tier_table::{self, Tier};
use crate::model::buckets::update::Update;
use crate::model::counter::{TIER_ADDED, TIER_POLICY, TIER_VERIFY};
use crate::model::error::ApplyError;
use crate::model::fields::caller;
use crate::model::upgrade::bucket_commands::validate_tier_policy;

const TIERS_MAX: usize = 16;

/// A change that has passed its checks.
enum ValidatedChange {
    Unchanged,
    Add(Tier),
    Remove(Tier),
    Verify(Tier),
    TakeOver(Tier),
    Policy(Box<Update>),
}

pub(crate) fn apply(at: ApplyContext<'_>, command: &log::ChangeTiers) -> Result<log::Done, ApplyError> {
    check(caller(at, command.caller)?, Action::Administer("change tiers"))?;
    let tables = at.tables;
    match validate_change(tables, command)? {
        ValidatedChange::Unchanged => {}
        ValidatedChange::Add(tier) => {
            tier_table::set(tables, &tier)?;
            if command.is_empty && tier.id == command.tier_id {
                tier_ownership::take_over(tables, tier.id)?;
            }
            TIER_ADDED.set(tables, at.now.as_millis())?;
        }
        ValidatedChange::TakeOver(tier) => {
            tier_ownership::take_over(tables, tier.id)?;
            // Makes a scheduled backup due, because none was copied to the tier while it was read-only.
            TIER_ADDED.set(tables, at.now.as_millis())?;
        }
        ValidatedChange::Remove(tier) => {
            tier_table::clear_policies(tables, tier.id)?;
            tier_table::set(tables, &Tier { removing: true, ..tier })?;
        }
        ValidatedChange::Verify(tier) => {
            tier_table::set(tables, &Tier { verify_order: TIER_VERIFY.next(tables)?, ..tier })?
        }
        ValidatedChange::Policy(update) => update.write(at)?,
    }
    Ok(log::Done {})
}

/// Deletes a tier that every cluster has reported as unused. Does nothing if the tier policies have changed since
/// `command.policy_revision`, because those reports are then outdated (P6).
pub(crate) fn forget(at: ApplyContext<'_>, command: &log::ForgetTier) -> Result<log::Done, ApplyError> {
    let is_removing = tier_table::all(at.tables)?.iter().any(|tier| tier.id == command.tier_id && tier.removing);
    if is_removing && TIER_POLICY.get(at.tables)? == command.policy_revision {
        tier_table::delete(at.tables, command.tier_id)?;
        tier_ownership::forget(at.tables, command.tier_id)?;
    }
    Ok(log::Done {})
}

/// Checks `command` without writing anything.
pub(crate) fn validate(tables: &Connection, command: &log::ChangeTiers) -> Result<(), ApplyError> {
    validate_change(tables, command).map(drop)
}

fn validate_change(tables: &Connection, command: &log::ChangeTiers) -> Result<ValidatedChange, ApplyError> {
    match command.change.as_ref().and_then(|change| change.change.as_ref()) {
        None => Err(invalid("the request names no change")),
        Some(Change::Add(add)) => validate_add(tables, command, add),
        Some(Change::Remove(name)) => tier_table::require_by_name(tables, name)
            .map(|tier| if tier.removing { ValidatedChange::Unchanged } else { ValidatedChange::Remove(tier) }),
        Some(Change::Verify(name)) => tier_table::require_by_name(tables, name).map(ValidatedChange::Verify),
        Some(Change::TakeOver(it)) => tier_table::require_by_name(tables, &it.name).map(ValidatedChange::TakeOver),
        Some(Change::Policy(wanted)) => Ok(ValidatedChange::Policy(Box::new(validate_tier_policy(tables, wanted)?))),
    }
}

fn validate_add(tables: &Connection, command: &log::ChangeTiers, add: &AddTier) -> Result<ValidatedChange, ApplyError> {
    check_name_of("tier", &add.name).map_err(|reason| invalid(&reason))?;
    if add.name == "none" {
        return Err(invalid("a tier cannot be named `none`"));
    }
    let (all, location) = (tier_table::all(tables)?, Encoded(add.location.clone().unwrap_or_default()));
    match all.iter().find(|tier| tier.name == add.name) {
        Some(known) if known.location == location && !known.removing => Ok(ValidatedChange::Unchanged),
        Some(known) if add.replace => Ok(ValidatedChange::Add(Tier { location, removing: false, ..known.clone() })),
        Some(known) => {
            let state = if known.removing { "is being removed" } else { "exists with other settings" };
            Err(Refusal::new(Kind::Conflict, ErrorCode::TierExists, format!("tier {} {state}", add.name)).into())
        }
        None if all.len() >= TIERS_MAX => {
            Err(Refusal::invalid(ErrorCode::Limit, format!("there can be at most {TIERS_MAX} tiers")).into())
        }
        None => {
            let is_new_id = command.tier_id != 0 && all.iter().all(|tier| tier.id != command.tier_id);
            let secret = command.secret.as_ref().try_into().ok().filter(|_| is_new_id);
            let secret = secret.ok_or_else(|| invalid("the new tier needs an id and a secret"))?;
            let (id, name) = (command.tier_id, add.name.clone());
            Ok(ValidatedChange::Add(Tier { id, name, location, secret, removing: false, verify_order: 0 }))
        }
    }
}

fn invalid(reason: &str) -> ApplyError {
    Refusal::invalid(ErrorCode::Invalid, reason).into()
}
