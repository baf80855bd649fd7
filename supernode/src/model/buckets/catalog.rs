//! The catalog of bucket settings: the feature level that each one needs, who may give it, its audit text, and how it
//! is stored and reported.
//!
//! Invariant: a field of [`BucketConfig`] that has no row, or that [`report`] omits, does not compile. The texts, the
//! refusals and their order are replicated state.

use consensus::FeatureLevel;
use proto::buckets::v1::{BucketConfig, Extensions, Limit};
use proto::erasure::v1::Code;
use proto::objects::v1::{BucketSettings, SnapshotSchedule, VersioningState};
use rusqlite::Connection;

use crate::model::access::public::FULL_BLOCK;
use crate::model::buckets::bucket::{Bucket, Details};
use crate::model::buckets::update::{SPAN_MILLIS_MAX, invalid};
use crate::model::buckets::{place_setting, restrictions, settings, tier_table};
use crate::model::clusters::policy;
use crate::model::error::ApplyError;
use crate::model::levels;

/// The level of the settings of release 0.4.0. The row of a later setting has the number of the level that added it.
const FIRST: FeatureLevel = FeatureLevel::FIRST;

/// The callers who may give a setting.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Setter {
    /// An administrator. For example, quotas count logical bytes, so extra copies use space that nobody is charged for,
    /// and a single copy gives up the durability guarantee (P1).
    Admin,
    /// Also the creator of a new bucket.
    Creator,
    /// Also a caller with the right `manage` at the bucket, or their access key with the default rights.
    Manager,
    /// Like `Manager`, but an access key needs `manage` itself, because the setting protects against programs.
    StrictManager,
}

/// A setting that a request contains.
pub(crate) struct Setting {
    level: FeatureLevel,
    setter: Setter,
    /// Empty if the audit record omits the setting.
    pub(crate) audit_text: String,
}

/// A row is `field: level, setter, audit text;`. The rows in one pair of brackets share an audit record.
macro_rules! catalog {
    ($([$($field:ident: $level:expr, $setter:ident, $audit_text:expr;)+])+) => {
        /// The settings that `config` contains, grouped by audit record.
        pub(crate) fn records(config: &BucketConfig) -> Vec<Vec<Setting>> {
            let BucketConfig { $($($field,)+)+ } = config.clone();
            vec![$(
                [$($field.map(|$field| Setting { level: $level, setter: Setter::$setter, audit_text: $audit_text })),+]
                    .into_iter()
                    .flatten()
                    .collect()
            ),+]
        }
    };
}

catalog! {
    [
        owner: FIRST, Creator, if owner.is_empty() { String::new() } else { format!("owner={owner}") };
        quota_bytes: FIRST, Creator, limit("quota", quota_bytes);
        audit_reads: FIRST, Admin, format!("audit_reads={audit_reads}");
        max_file_bytes: FIRST, Admin, limit("max_file_size", max_file_bytes);
        allowed_extensions: FIRST, Admin, list_text("allowed_extensions", &allowed_extensions.extensions);
    ]
    [copies: FIRST, Admin, format!("copies={copies}");]
    [
        clusters: FIRST, Admin, format!("clusters={clusters}");
        cluster_sync: FIRST, Admin, format!("cluster_ack={}", if cluster_sync { "sync" } else { "async" });
        place: levels::SITES, Admin, list_text("place", &place.names);
    ]
    [
        tier: FIRST, Admin, format!("tier={}", if tier.is_empty() { "none" } else { tier.as_str() });
        tier_moves: FIRST, Admin, format!("tier_mode={}", if tier_moves { "move" } else { "mirror" });
        tier_after_millis: FIRST, Admin, format!("tier_after={tier_after_millis}ms");
    ]
    [
        erasure: FIRST, Admin, erasure_text(erasure);
        erasure_after_millis: FIRST, Admin, format!("erasure_after={erasure_after_millis}ms");
        accept_lower_tolerance: FIRST, Admin, switch("accept_lower_tolerance", accept_lower_tolerance);
    ]
    [versioning: FIRST, Manager, versioning_text(versioning).to_owned();]
    [
        keep_versions: FIRST, Manager, limit("keep_versions", keep_versions);
        keep_versions_millis: FIRST, Manager, limit("keep_versions_millis", keep_versions_millis);
    ]
    [object_lock: FIRST, Manager, switch("object_lock", object_lock);]
    [
        trash_millis: FIRST, StrictManager,
            if trash_millis == 0 { "trash=off".to_owned() } else { format!("trash={trash_millis}ms") };
        trash_strict: FIRST, StrictManager, switch("trash_strict", trash_strict);
    ]
    [
        links: FIRST, Manager, switch("links", links);
        link_millis_max: FIRST, Manager, limit("link_max_age_millis", link_millis_max);
    ]
    [public: FIRST, Manager, switch("public", public);]
    [snapshots: FIRST, StrictManager, format!("snapshots={snapshots}");]
    [changes: FIRST, Manager, switch("changes", changes);]
}

/// The lowest feature level at which every member knows all settings of `config`.
pub(crate) fn level_of(config: Option<&BucketConfig>) -> FeatureLevel {
    config.into_iter().flat_map(records).flatten().map(|setting| setting.level).max().unwrap_or(FIRST)
}

/// Whether `config` contains a setting whose row names one of `setters`.
pub(super) fn needs_any(config: &BucketConfig, setters: &[Setter]) -> bool {
    records(config).iter().flatten().any(|setting| setters.contains(&setting.setter))
}

/// Checks the settings that depend on no other setting or table, and puts them into `stored`.
pub(super) fn store(config: &BucketConfig, mut stored: BucketSettings) -> Result<BucketSettings, ApplyError> {
    if config.trash_millis > Some(SPAN_MILLIS_MAX) {
        return Err(invalid("the trash period must be at most 100 years"));
    }
    let link_millis_max = config.link_millis_max.map(|limit| limit.max);
    if link_millis_max.flatten().is_some_and(|millis| !(1..=SPAN_MILLIS_MAX).contains(&millis)) {
        return Err(invalid("the maximum age of links must be above 0 and at most 100 years"));
    }
    config.snapshots.map(SnapshotSchedule::check).transpose().map_err(invalid)?;
    stored.trash_millis = config.trash_millis.or(stored.trash_millis);
    stored.purges_trash = config.trash_strict.map_or(stored.purges_trash, |strict| !strict);
    stored.forbids_links = config.links.map_or(stored.forbids_links, |allowed| !allowed);
    stored.link_millis_max = link_millis_max.unwrap_or(stored.link_millis_max);
    if let Some(is_allowed) = config.public {
        stored.public_access_block = (!is_allowed).then_some(FULL_BLOCK);
    }
    stored.snapshots = config.snapshots.or(stored.snapshots).filter(|schedule| schedule.periods().next().is_some());
    stored.records_changes = config.changes.unwrap_or(stored.records_changes);
    Ok(stored)
}

/// All settings of `bucket`, whose owner has the name `owner`.
pub(super) fn report(
    tables: &Connection,
    bucket: &Bucket,
    owner: String,
    details: Details,
) -> Result<BucketConfig, ApplyError> {
    let restrictions = restrictions::of(tables, bucket.id)?;
    let policy = policy::of(tables, bucket.id)?;
    let tier = tier_table::named_policy(tables, bucket.id)?;
    let stored = settings::of_bucket(tables, bucket.id)?;
    let limits = stored.history_limits.unwrap_or_default();
    Ok(BucketConfig {
        owner: Some(owner),
        quota_bytes: Some(details.quota_bytes.into()),
        audit_reads: Some(details.audit_reads),
        max_file_bytes: Some(restrictions.max_file_bytes.into()),
        allowed_extensions: Some(Extensions { extensions: restrictions.allowed_extensions }),
        copies: Some(bucket.copies),
        clusters: Some(policy.clusters),
        cluster_sync: Some(policy.sync),
        place: place_setting::report(tables, bucket.id)?,
        tier_moves: tier.as_ref().map(|tier| tier.moves),
        tier_after_millis: tier.as_ref().filter(|tier| tier.moves).map(|tier| tier.after_millis),
        tier: Some(tier.map(|tier| tier.tier).unwrap_or_default()),
        erasure: Some(stored.erasure.and_then(|policy| policy.code).unwrap_or_default()),
        erasure_after_millis: stored.erasure.map(|policy| policy.after_millis),
        accept_lower_tolerance: Some(stored.accept_lower_tolerance),
        versioning: Some(stored.versioning),
        keep_versions: Some(limits.versions_max.map(u64::from).into()),
        keep_versions_millis: Some(limits.age_millis_max.into()),
        object_lock: Some(stored.object_lock.is_some()),
        trash_millis: stored.trash_millis,
        trash_strict: Some(!stored.purges_trash),
        links: Some(!stored.forbids_links),
        link_millis_max: Some(stored.link_millis_max.into()),
        public: Some(stored.public_access_block != Some(FULL_BLOCK)),
        snapshots: Some(stored.snapshots.unwrap_or_default()),
        changes: Some(stored.records_changes),
    })
}

fn switch(name: &str, on: bool) -> String {
    format!("{name}={}", if on { "on" } else { "off" })
}

fn limit(name: &str, limit: Limit) -> String {
    limit.max.map_or_else(|| format!("{name}=none"), |max| format!("{name}={max}"))
}

fn list_text(name: &str, list: &[String]) -> String {
    if list.is_empty() { format!("{name}=any") } else { format!("{name}={}", list.join(",")) }
}

fn erasure_text(code: Code) -> String {
    if code == Code::default() { "erasure=off".to_owned() } else { format!("erasure={}+{}", code.data, code.parity) }
}

fn versioning_text(state: i32) -> &'static str {
    match VersioningState::try_from(state) {
        Ok(VersioningState::Off) | Err(_) => "versioning=off",
        Ok(VersioningState::Enabled) => "versioning=on",
        Ok(VersioningState::Suspended) => "versioning=suspended",
    }
}
