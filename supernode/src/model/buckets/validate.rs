//! Checks any part of a bucket's configuration, for a new or an existing bucket.
//!
//! Invariant: all permissions are checked before any value, and all values before the first write.

use proto::account::check_name_of;
use proto::buckets::v1::BucketConfig;
use proto::error::ErrorCode;
use proto::objects::v1::{BucketSettings, HistoryLimits, ObjectLock, VersioningState};
use proto::rights::Rights;
use rusqlite::Connection;

use crate::core::permission::{Action, Caller, check};
use crate::core::refusal::Refusal;
use crate::model::access::by_key::{authorize_manage, bucket_path};
use crate::model::access::rules;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::catalog::{self, Setter, needs_any};
use crate::model::buckets::create_delete::{check_new, find};
use crate::model::buckets::update::{Update, invalid};
use crate::model::buckets::{config, owner};
use crate::model::error::ApplyError;

/// Checks a change without writing anything. Replaces the history settings of `config` by those that take effect.
pub(crate) fn validate(
    at: ApplyContext<'_>,
    caller: Caller,
    name: &str,
    config: &mut BucketConfig,
    create: bool,
) -> Result<Update, ApplyError> {
    let mut update =
        if create { authorize_new(at, caller, name, config) } else { authorize(at, caller, name, config) }?;
    update.set_limits(at.tables, config)?;
    if let Some(owner) = config.owner.as_ref().filter(|_| !create) {
        update.set_owner(at, owner)?;
    }
    if let Some(copies) = config.copies {
        update.set_copies(at.tables, copies)?;
    }
    if config.clusters.is_some() || config.cluster_sync.is_some() {
        update.set_clusters(at.tables, config)?;
    }
    if config.place.is_some() || config.clusters.is_some() {
        update.set_place(at.tables, config)?;
    }
    if config.tier.is_some() || config.tier_moves.is_some() || config.tier_after_millis.is_some() {
        update.set_tier(at.tables, config)?;
    }
    if config.erasure.is_some() || config.erasure_after_millis.is_some() || config.accept_lower_tolerance.is_some() {
        update.set_erasure(at.tables, config)?;
    }
    if has_managed_settings(config) {
        set_history(at.tables, &mut update, config)?;
    }
    let old = update.current_settings(at.tables)?;
    let new = catalog::store(config, old)?;
    if new != old {
        update.edit_settings(at.tables, |it| it.settings.0 = new)?;
    }
    Ok(update)
}

fn has_managed_settings(config: &BucketConfig) -> bool {
    needs_any(config, &[Setter::Manager, Setter::StrictManager])
}

fn authorize_new(
    at: ApplyContext<'_>,
    caller: Caller,
    name: &str,
    config: &BucketConfig,
) -> Result<Update, ApplyError> {
    let owner = owner::of_new(at.tables, caller, config.owner())?;
    if needs_any(config, &[Setter::Admin]) {
        check(caller, Action::Administer("choose these settings of a bucket"))?;
    }
    check_name_of("bucket", name).map_err(|message| Refusal::invalid(ErrorCode::BucketName, message))?;
    check_new(at, caller, name, &owner)?;
    Ok(Update::of_new(name, owner.id))
}

fn authorize(at: ApplyContext<'_>, caller: Caller, name: &str, config: &BucketConfig) -> Result<Update, ApplyError> {
    if needs_any(config, &[Setter::Admin, Setter::Creator]) || config.is_empty() {
        check(caller, Action::Administer("change buckets"))?;
        return Ok(Update::of(find(at.tables, caller, name)?.0));
    }
    if !config::is_visible(at.tables, caller, name)? {
        return Err(Refusal::no_bucket(name).mark_denied(&format!("/{name}")).into());
    }
    if needs_any(config, &[Setter::StrictManager]) {
        rules::authorize(at.tables, caller, &bucket_path(name)?, Rights::MANAGE)?;
    }
    Ok(Update::of(authorize_manage(at.tables, caller, name)?.bucket))
}

fn set_history(tables: &Connection, update: &mut Update, config: &mut BucketConfig) -> Result<(), ApplyError> {
    let old = update.current_settings(tables)?;
    let was_locked = old.object_lock.is_some();
    let mut new = old;
    let versioning = config.versioning.map(VersioningState::try_from).transpose().map_err(invalid)?;
    let versioning = match versioning.or((config.object_lock == Some(true)).then_some(VersioningState::Enabled)) {
        Some(VersioningState::Off) if old.versioning() == VersioningState::Off => None,
        Some(VersioningState::Off) => Some(VersioningState::Suspended),
        other => other,
    };
    config.versioning = versioning.map(Into::into);
    new.versioning = config.versioning.unwrap_or(old.versioning);
    // Enabling object lock again would remove the bucket's default retention.
    config.object_lock.take_if(|on| *on == was_locked);
    if let Some(on) = config.object_lock {
        new.object_lock = on.then(ObjectLock::default);
    }
    if config.keep_versions.is_some() || config.keep_versions_millis.is_some() {
        new.history_limits = Some(complete_limits(&old, config)?);
    }
    if !has_managed_settings(config) {
        return Ok(());
    }
    update.edit_settings(tables, |it| it.settings.0 = new)
}

/// Fills in the limit that `config` omits, and returns both.
fn complete_limits(old: &BucketSettings, config: &mut BucketConfig) -> Result<HistoryLimits, ApplyError> {
    let old = old.history_limits.unwrap_or_default();
    let count = config.keep_versions.get_or_insert(old.versions_max.map(u64::from).into()).max;
    let too_many = |_| invalid(format!("a bucket can keep at most {} versions of a file, or all", u32::MAX));
    Ok(HistoryLimits {
        versions_max: count.map(u32::try_from).transpose().map_err(too_many)?,
        age_millis_max: config.keep_versions_millis.get_or_insert(old.age_millis_max.into()).max,
    })
}
