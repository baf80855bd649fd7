//! Validates and writes changes to a bucket's configuration. Every command that changes a setting uses [`Update`].
//!
//! Invariant: only [`Update::write`] and [`Update::create`] write, and they cannot refuse. A change with one invalid
//! setting therefore changes nothing. A table is read or written only if one of its settings is given, because it may
//! not exist at the group's feature level.
//!
//! The caller checks permissions first, because a refusal here reveals the bucket (P9).

use common::error::Kind;
use common::ids::{BucketId, DirectoryId, UserId};
use consensus::level_of_tables;
use prost::Message;
use proto::buckets::v1::BucketConfig;
use proto::erasure::{Code, v1 as erasure};
use proto::error::ErrorCode;
use proto::objects::v1::{BucketSettings, VersioningState};
use proto::{COPIES_DEFAULT, COPIES_MAX};
use raft_server::row::NUMBER_MAX;
use rusqlite::Connection;

use crate::core::headroom::{Headroom, Holder, Unit};
use crate::core::next_step::ClusterPolicy;
use crate::core::place::Place;
use crate::core::refusal::Refusal;
use crate::model::access::revoke_keys::BucketKeys;
use crate::model::access::user::User;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::buckets::create_delete::{self, charge, check_bucket_count};
use crate::model::buckets::restrictions::{self, Restrictions};
use crate::model::buckets::settings::{self, Configuration};
use crate::model::buckets::tier_table::{self, Policy};
use crate::model::buckets::{kv_store, owner, place_setting};
use crate::model::clusters::{condition, place, policy, scan, spread};
use crate::model::error::ApplyError;
use crate::model::fields::check_more_entries;
use crate::model::snapshots::snapshot::View;
use crate::model::versions::intermediate;
use crate::model::{levels, webhooks};

/// The provisional id of a bucket that has no row yet.
const NEW_BUCKET: BucketId = BucketId::new(0);
/// The longest delay, period or lifetime: 100 years.
pub(crate) const SPAN_MILLIS_MAX: u64 = 36_500 * 86_400_000;
const ERASURE_AFTER_MILLIS_DEFAULT: u64 = 3_600_000;
/// The size limit of a bucket's lifecycle, CORS and notification rules, tags and policy together.
const RULES_BYTES_MAX: usize = 64 << 10;

/// The validated changes to one bucket. A field that is `None` stays unchanged.
pub(crate) struct Update {
    /// The bucket before the change.
    bucket: Bucket,
    owner: Option<UserId>,
    quota_bytes: Option<Option<u64>>,
    audit_reads: Option<bool>,
    restrictions: Option<Restrictions>,
    copies: Option<u32>,
    clusters: Option<ClusterPolicy>,
    place: Option<Place>,
    /// Whether the existing files are spread over the present sites.
    spreads_files: bool,
    tier: Option<Option<Policy>>,
    settings: Option<Configuration>,
}

impl Update {
    pub(crate) const fn of(bucket: Bucket) -> Self {
        Self {
            bucket,
            owner: None,
            quota_bytes: None,
            audit_reads: None,
            restrictions: None,
            copies: None,
            clusters: None,
            place: None,
            spreads_files: false,
            tier: None,
            settings: None,
        }
    }

    /// For a bucket that [`Update::create`] will insert. No row has its provisional id, so all lookups return defaults.
    pub(crate) fn of_new(name: &str, owner: UserId) -> Self {
        let (id, directory) = (NEW_BUCKET, DirectoryId::new(0));
        Self::of(Bucket { id, name: name.to_owned(), owner, directory, copies: COPIES_DEFAULT, view: View::LIVE })
    }

    pub(crate) fn current_settings(&self, tables: &Connection) -> rusqlite::Result<BucketSettings> {
        match &self.settings {
            Some(edited) => Ok(edited.settings.0),
            None if self.bucket.id == NEW_BUCKET => settings::initial(tables),
            None => settings::of_bucket(tables, self.bucket.id),
        }
    }

    pub(crate) const fn bucket_id(&self) -> BucketId {
        self.bucket.id
    }

    /// Sets the quota, the auditing of reads and the restrictions, as far as `config` contains them.
    pub(crate) fn set_limits(&mut self, tables: &Connection, config: &BucketConfig) -> Result<(), ApplyError> {
        (self.quota_bytes, self.audit_reads) = (config.quota_bytes.map(|limit| limit.max), config.audit_reads);
        let largest = self.quota_bytes.flatten().max(config.max_file_bytes.and_then(|limit| limit.max));
        if let Some(number) = largest.filter(|number| *number > NUMBER_MAX) {
            return Err(Refusal::number_too_large(number).into());
        }
        if config.max_file_bytes.is_some() || config.allowed_extensions.is_some() {
            let new = self.restrictions.insert(restrictions::of(tables, self.bucket.id)?);
            if let Some(limit) = config.max_file_bytes {
                new.max_file_bytes = limit.max;
            }
            if let Some(list) = &config.allowed_extensions {
                new.allowed_extensions =
                    proto::extensions::normalize(list.extensions.iter().map(String::as_str)).map_err(invalid)?;
            }
        }
        let restricts = |new: &Restrictions| new.max_file_bytes.is_some() || !new.allowed_extensions.is_empty();
        let affects_files = self.quota_bytes.flatten().is_some()
            || self.audit_reads == Some(true)
            || self.restrictions.as_ref().is_some_and(restricts);
        if affects_files && kv_store::is_store(tables, self.bucket.id)? {
            let hint = "only its owner can be changed here; set its quota with `dbfs kv set`";
            return Err(Refusal::store_bucket(&self.bucket.name).hint(hint).into());
        }
        Ok(())
    }

    /// Transfers an existing bucket to `name`, which is a user or `group:NAME`.
    pub(crate) fn set_owner(&mut self, at: ApplyContext<'_>, name: &str) -> Result<(), ApplyError> {
        let owner = owner::by_name(at.tables, name)?;
        if owner.id != self.bucket.owner {
            let details = bucket::details(at.tables, self.bucket.id)?.unwrap_or_default();
            check_bucket_count(at, &owner)?;
            check_quota(at.tables, &owner, details.used_bytes)?;
            check_more_entries(at, owner.entries, details.entries as usize)?;
            self.owner = Some(owner.id);
        }
        Ok(())
    }

    pub(crate) fn set_copies(&mut self, tables: &Connection, copies: u32) -> Result<(), ApplyError> {
        check_copies(copies)?;
        if copies != self.bucket.copies {
            kv_store::require_file_bucket(tables, &self.bucket)?;
        }
        self.copies = Some(copies);
        Ok(())
    }

    pub(crate) fn set_clusters(&mut self, tables: &Connection, config: &BucketConfig) -> Result<(), ApplyError> {
        let current = policy::of(tables, self.bucket.id)?;
        let clusters = config.clusters.unwrap_or(current.clusters);
        if clusters > 1 {
            kv_store::require_file_bucket(tables, &self.bucket)?;
        }
        let most = condition::all(tables)?.iter().filter(|cluster| !cluster.draining).count().max(1);
        if clusters != current.clusters && !(1..=most).contains(&(clusters as usize)) {
            let message = format!("cannot keep files in {clusters} clusters: the number must be from 1 to {most}");
            let hint = "`dbfs status` lists the clusters; draining clusters do not count";
            return Err(Refusal::invalid(ErrorCode::Clusters, message).hint(hint).into());
        }
        self.clusters = Some(ClusterPolicy { clusters, sync: config.cluster_sync.unwrap_or(current.sync) });
        self.spreads_files |= config.clusters > Some(1);
        Ok(())
    }

    /// Sets the place if `config` has one. Checks that it has enough clusters if it or their number changes.
    pub(crate) fn set_place(&mut self, tables: &Connection, config: &BucketConfig) -> Result<(), ApplyError> {
        let clusters = condition::all(tables)?;
        let current = place::of(tables, self.bucket.id)?;
        if let Some(given) = &config.place {
            let new = Place::new(given.names.clone());
            if !new.is_anywhere() {
                kv_store::require_file_bucket(tables, &self.bucket)?;
            }
            place_setting::check_names(&new, &clusters)?;
            self.place = (new != current).then_some(new);
            self.spreads_files = true;
        }
        let count_before = policy::of(tables, self.bucket.id)?.clusters;
        let count = config.clusters.unwrap_or(count_before);
        if self.place.is_some() || count != count_before {
            place_setting::check_size(self.place.as_ref().unwrap_or(&current), count, &clusters)?;
        }
        Ok(())
    }

    pub(crate) fn set_tier(&mut self, tables: &Connection, config: &BucketConfig) -> Result<(), ApplyError> {
        kv_store::require_file_bucket(tables, &self.bucket)?;
        let current = tier_table::policy(tables, self.bucket.id)?;
        let tier = match config.tier.as_deref() {
            None => current.map(|policy| policy.tier),
            Some("") => None,
            Some(name) => match tier_table::require_by_name(tables, name)? {
                tier if tier.removing => return Err(invalid(format!("tier {name} is being removed"))),
                tier => Some(tier.id),
            },
        };
        let moves = config.tier_moves.or(current.map(|policy| policy.moves)).unwrap_or(false);
        let after = config.tier_after_millis.or(current.map(|policy| policy.after_millis));
        let after_millis = after.filter(|_| moves).unwrap_or(0);
        if tier.is_none() && (config.tier_moves.is_some() || config.tier_after_millis.is_some()) {
            return Err(invalid("a tier mode or delay needs a tier"));
        }
        if !moves && config.tier_after_millis.is_some() {
            return Err(invalid("a delay applies only to the tier mode `move`"));
        }
        if after_millis > SPAN_MILLIS_MAX {
            return Err(invalid("the delay must be at most 100 years"));
        }
        let policy = tier.map(|tier| Policy { bucket: self.bucket.id, tier, moves, after_millis });
        self.tier = (policy != current).then_some(policy);
        Ok(())
    }

    pub(crate) fn set_erasure(&mut self, tables: &Connection, config: &BucketConfig) -> Result<(), ApplyError> {
        let current = self.current_settings(tables)?.erasure;
        let code = config.erasure.or(current.and_then(|it| it.code)).filter(|code| *code != erasure::Code::default());
        code.map(Code::try_from).transpose().map_err(invalid)?;
        if code.is_none() && config.erasure_after_millis.is_some() {
            return Err(invalid("an erasure delay needs an erasure code"));
        }
        if config.erasure_after_millis > Some(SPAN_MILLIS_MAX) {
            return Err(invalid("the erasure delay must be at most 100 years"));
        }
        let after = config.erasure_after_millis.or(current.map(|policy| policy.after_millis));
        let policy = erasure::Policy { code, after_millis: after.unwrap_or(ERASURE_AFTER_MILLIS_DEFAULT) };
        let keeps_code = code == current.and_then(|it| it.code);
        self.edit_settings(tables, |it| {
            let settings = &mut it.settings.0;
            settings.erasure = code.map(|_| policy);
            // An administrator accepts one conversion, and not those to later codes.
            settings.accept_lower_tolerance =
                config.accept_lower_tolerance.unwrap_or(settings.accept_lower_tolerance && keeps_code);
        })
    }

    /// Changes the settings and rules that are stored as protobuf messages.
    pub(crate) fn edit_settings(
        &mut self,
        tables: &Connection,
        edit: impl FnOnce(&mut Configuration),
    ) -> Result<(), ApplyError> {
        kv_store::require_file_bucket(tables, &self.bucket)?;
        let before = self.current_settings(tables)?;
        let mut new = self.settings.take().map_or_else(|| settings::configuration(tables, self.bucket.id), Ok)?;
        new.settings.0 = before;
        edit(&mut new);
        check_settings(&before, &new.settings.0)?;
        if !new.settings.0.records_changes && !new.rules.0.notifications.is_empty() {
            let message = "the bucket's notification rules need its change feed";
            let hint = "first remove the rules, with an empty PutBucketNotificationConfiguration";
            return Err(Refusal::new(Kind::Conflict, ErrorCode::BucketState, message).hint(hint).into());
        }
        if new.rules.0.encoded_len() > RULES_BYTES_MAX {
            return Err(invalid(format!("the bucket's rules and tags exceed {RULES_BYTES_MAX} bytes")));
        }
        self.settings = Some(new);
        Ok(())
    }

    /// Inserts the bucket of [`Update::of_new`] with its settings.
    pub(crate) fn create(mut self, at: ApplyContext<'_>, wall_millis: u64) -> rusqlite::Result<()> {
        self.bucket.id =
            create_delete::insert(at, &self.bucket.name, self.bucket.owner, wall_millis, BucketKeys::Revoked)?;
        if let Some(new) = self.place.take() {
            place_setting::insert(at.tables, self.bucket.id, &new)?;
        }
        // A new bucket has no files, but below the level of sites the start of a scan is replicated state.
        self.store(at, !spread::is_enforced(at.tables)?)
    }

    pub(crate) fn write(self, at: ApplyContext<'_>) -> rusqlite::Result<()> {
        self.store(at, true)
    }

    /// With `scans_files`, starts the scans that apply the new settings to existing files.
    fn store(self, at: ApplyContext<'_>, scans_files: bool) -> rusqlite::Result<()> {
        at.demand_new_rules(&self.bucket)?;
        let tables = at.tables;
        let id = self.bucket.id;
        if let Some(owner) = self.owner {
            let details = bucket::details(tables, id)?.unwrap_or_default();
            charge(tables, self.bucket.owner, details, -1)?;
            charge(tables, owner, details, 1)?;
            bucket::set_owner(tables, id, owner)?;
        }
        if self.quota_bytes.is_some() || self.audit_reads.is_some() {
            let old = bucket::details(tables, id)?.unwrap_or_default();
            let quota_bytes = self.quota_bytes.unwrap_or(old.quota_bytes);
            bucket::set_details(tables, id, quota_bytes, self.audit_reads.unwrap_or(old.audit_reads))?;
        }
        if let Some(new) = self.restrictions {
            restrictions::set(tables, id, &new)?;
        }
        if let Some(copies) = self.copies {
            bucket::set_copies(tables, id, copies)?;
        }
        if let Some(new) = self.clusters {
            if scans_files && policy::of(tables, id)?.clusters != new.clusters {
                scan::restart(tables)?;
            }
            policy::set(tables, id, new)?;
        }
        if let Some(new) = &self.place {
            place_setting::replace(tables, id, new)?;
        }
        if self.spreads_files && spread::renew(tables, id)? && scans_files {
            scan::restart(tables)?;
        }
        if let Some(new) = self.tier {
            // The files that return from a tier must then move to the bucket's place.
            if scans_files && !place::of(tables, id)?.is_anywhere() {
                scan::restart(tables)?;
            }
            tier_table::set_policy(tables, id, new.map(|policy| Policy { bucket: id, ..policy }))?;
        }
        let Some(new) = self.settings else { return Ok(()) };
        let old = settings::of_bucket(tables, id)?;
        if new.settings.0.object_lock.is_some() && old.object_lock.is_none() {
            intermediate::keep_locked(tables, id)?;
        }
        // The acceptance decides which clusters can be the target of a move.
        let changes_acceptance = new.settings.0.accept_lower_tolerance != old.accept_lower_tolerance;
        if scans_files && changes_acceptance && spread::is_enforced(tables)? {
            scan::restart_backlog(tables)?;
        }
        let notifications = new.rules.0.notifications.clone();
        settings::store(tables, Configuration { bucket: id, ..new })?;
        webhooks::rules::subscribe(tables, id, &notifications)
    }
}

/// Checks that the quota of a bucket's new `owner` has room for its `bytes`. Only administrators get here.
fn check_quota(tables: &Connection, owner: &User, bytes: u64) -> Result<(), ApplyError> {
    let quota = owner.quota(0);
    let Err(plain) = quota.admit(bytes) else { return Ok(()) };
    if level_of_tables(tables)? < levels::DIRECTORY_QUOTAS {
        return Err(plain.into());
    }
    let holder = Holder::User(owner.name.clone());
    let headroom = Headroom { holder, unit: Unit::Bytes, left: quota.room().unwrap_or(0), limit: quota.limit() };
    Err(headroom.refuse(bytes).into())
}

pub(crate) fn check_copies(copies: u32) -> Result<(), Refusal> {
    if (1..=COPIES_MAX).contains(&copies) {
        return Ok(());
    }
    Err(Refusal::invalid(ErrorCode::Copies, format!("{copies} is no number of copies: a chunk has 1 to {COPIES_MAX}")))
}

fn check_settings(before: &BucketSettings, after: &BucketSettings) -> Result<(), Refusal> {
    let message = if after.versioning() == VersioningState::Off && after.versioning != before.versioning {
        "versioning can be suspended, but not turned off"
    } else if after.object_lock.is_some() && after.versioning() != VersioningState::Enabled {
        "object lock needs versioning to be enabled"
    } else if after.object_lock.is_none() && before.object_lock.is_some() {
        "object lock cannot be turned off"
    } else {
        return Ok(());
    };
    Err(Refusal::new(Kind::Conflict, ErrorCode::BucketState, message))
}

pub(crate) fn invalid(reason: impl std::fmt::Display) -> ApplyError {
    Refusal::invalid(ErrorCode::Invalid, reason).into()
}
