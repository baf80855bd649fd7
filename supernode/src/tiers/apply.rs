//! Applies an administrator's changes to tiers and to the tier policies of buckets. Also completes a tier's removal.

use common::error::Kind;
use consensus::{FeatureLevel, SpaceUse};
use proto::account::check_name_of;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::tier::v1::AddTier;
use proto::tier::v1::change::Change;
use raft_server::row::Encoded;
use rusqlite::Connection;

use crate::buckets::apply::compat::bucket_change;
use crate::core::permission::{Action, check};
use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::event::{Event, Topic};
use crate::model::buckets::tier_ownership;
use crate::model::buckets::tier_table::{self, Tier};
use crate::model::buckets::update::Update;
use crate::model::clusters::{scan, spread};
use crate::model::command::{ApplyResult, Audit, DONE, Declaration, Effects, LogCommand, RpcReply, largest};
use crate::model::counter::{TIER_ADDED, TIER_POLICY, TIER_VERIFY};
use crate::model::error::ApplyError;
use crate::model::fields::caller;
use crate::model::upgrade::bucket_commands::{of_tier_policy, validate_tier_policy};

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

impl LogCommand for log::ChangeTiers {
    fn declare(&self) -> Declaration<'_> {
        let Self { caller, change: _, tier_id, secret: _, is_empty: _ } = *self;
        Declaration {
            level: FeatureLevel::FIRST,
            space: SpaceUse::Frees,
            largest_number: largest(caller, [tier_id]),
            audit: Audit::of(caller, move |_| Ok(describe(self))),
            effects: Effects::WATCHED,
            reply: RpcReply::Proposed,
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        check(caller(at, self.caller)?, Action::Administer("change tiers"))?;
        let tables = at.tables;
        match validate_change(tables, self)? {
            ValidatedChange::Unchanged => {}
            ValidatedChange::Add(tier) => {
                tier_table::set(tables, &tier)?;
                if self.is_empty && tier.id == self.tier_id {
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
                // The files that return from the tier must then move to their bucket's place.
                if !spread::buckets_with_place(tables)?.is_empty() {
                    scan::restart(tables)?;
                }
                tier_table::set(tables, &Tier { removing: true, ..tier })?;
            }
            ValidatedChange::Verify(tier) => {
                tier_table::set(tables, &Tier { verify_order: TIER_VERIFY.next(tables)?, ..tier })?
            }
            ValidatedChange::Policy(update) => update.write(at)?,
        }
        Ok(DONE)
    }
}

fn describe(command: &log::ChangeTiers) -> Event {
    let of_tier = |action, name: &str, detail| Topic::Settings.event(action, "", &format!("tier:{name}"), detail);
    match command.change.as_ref().and_then(|change| change.change.as_ref()) {
        None => Event::empty(),
        Some(Change::Add(it)) => of_tier("tier.add", &it.name, ""),
        Some(Change::Remove(name)) => of_tier("tier.remove", name, ""),
        Some(Change::Verify(name)) => of_tier("tier.verify", name, ""),
        Some(Change::TakeOver(it)) => of_tier("tier.take-over", &it.name, if it.force { "forced" } else { "" }),
        Some(Change::Policy(it)) => bucket_change(&it.bucket, &of_tier_policy(it)),
    }
}

/// Deletes a tier that every cluster has reported as unused. Does nothing if the tier policies have changed since
/// `policy_revision`, because those reports are then outdated (P6).
impl LogCommand for log::ForgetTier {
    fn declare(&self) -> Declaration<'_> {
        let Self { tier_id, policy_revision: _ } = *self;
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Frees, [tier_id], Effects::WATCHED)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let is_removing = tier_table::all(at.tables)?.iter().any(|tier| tier.id == self.tier_id && tier.removing);
        if is_removing && TIER_POLICY.get(at.tables)? == self.policy_revision {
            tier_table::delete(at.tables, self.tier_id)?;
            tier_ownership::forget(at.tables, self.tier_id)?;
        }
        Ok(DONE)
    }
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
