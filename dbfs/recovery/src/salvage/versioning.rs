//! Carries the versioning, the object lock and the required encryption of buckets over to a running installation.
//!
//! Invariant (P6): a bucket of the target never keeps less than before. Lifecycle rules and history limits remove
//! versions by their original times, so they are printed and never set.

use std::collections::{BTreeMap, BTreeSet};

use cli::output::failure::Failure;
use cli::output::human;
use common::path::RemotePath;
use common::time::WallTime;
use common::units::Span;
use proto::error::ErrorCode;
use proto::objects::v1::change::Action;
use proto::objects::v1::{
    BucketRules, BucketSettings, GetBucketSettingsReply, GetBucketSettingsRequest, HistoryLimits, LifecycleRule,
    ObjectLock, VersioningState,
};
use raft_server::row::{self, Encoded};

use super::installation::{Installation, Key};
use super::names::Names;
use super::report::Report;

struct Bucket {
    source: BucketSettings,
    source_rules: Vec<LifecycleRule>,
    /// The target's bucket before this run changed its versioning.
    target: GetBucketSettingsReply,
}

impl Bucket {
    fn target_settings(&self) -> BucketSettings {
        self.target.settings.unwrap_or_default()
    }

    /// The state that keeps at least as much as either side.
    fn versioning(&self) -> VersioningState {
        match (self.source.versioning(), self.target_settings().versioning()) {
            (state, VersioningState::Off) | (VersioningState::Off, state) => state,
            (VersioningState::Suspended, VersioningState::Suspended) => VersioningState::Suspended,
            (VersioningState::Enabled, _) | (_, VersioningState::Enabled) => VersioningState::Enabled,
        }
    }

    fn target_rules(&self) -> impl Iterator<Item = &LifecycleRule> {
        self.target.rules.iter().flat_map(|rules| &rules.lifecycle).filter(|rule| rule.enabled)
    }
}

/// The source's buckets by name.
pub(super) struct Versioning(BTreeMap<String, Bucket>);

impl Versioning {
    /// `with_history` names the buckets that have earlier versions. Their settings may be unreadable.
    pub(super) fn read(names: &Names, target: &Installation, with_history: &BTreeSet<&str>) -> Result<Self, Failure> {
        let stores = names.stores();
        let mut buckets = BTreeMap::new();
        let (mut all, is_complete) = names.readable_rows::<String>("SELECT name FROM buckets ORDER BY bucket_id", ());
        if !is_complete {
            // The files of an unreadable bucket are copied too, and must respect the settings of the target.
            all.extend(target.wait(target.client.buckets().list())?.into_iter().map(|it| it.name));
        }
        for name in BTreeSet::from_iter(all) {
            if stores.contains(&name) {
                continue;
            }
            let query = "SELECT settings, rules FROM bucket_settings JOIN buckets USING (bucket_id) WHERE name = ?1";
            let (Encoded::<BucketSettings>(mut source), Encoded::<BucketRules>(rules)) =
                row::one(names.tables(), query, [&name]).unwrap_or_default();
            if source.versioning() == VersioningState::Off && with_history.contains(name.as_str()) {
                source.set_versioning(VersioningState::Enabled);
            }
            let request = GetBucketSettingsRequest { bucket: name.clone(), with_rules: true, ..Default::default() };
            let target = target.find(target.client.objects().bucket_settings(request))?;
            buckets.insert(name, Bucket { source, source_rules: rules.lifecycle, target: target.unwrap_or_default() });
        }
        Ok(Self(buckets))
    }

    /// The settings of the target's bucket before [`Versioning::enable`].
    pub(super) fn of_target(&self, bucket: &str) -> BucketSettings {
        self.0.get(bucket).map(Bucket::target_settings).unwrap_or_default()
    }

    /// Whether the target's bucket has a history after [`Versioning::enable`].
    pub(super) fn keeps_history(&self, bucket: &str) -> bool {
        self.0.get(bucket).is_some_and(|it| it.versioning() != VersioningState::Off)
    }

    /// Whether everyone has a right at `path` in the target.
    pub(super) fn is_public(&self, path: &RemotePath) -> bool {
        let covers = |public: &str| {
            format!("/{}", public.trim_matches('/')).parse::<RemotePath>().is_ok_and(|public| public.contains(path))
        };
        self.0
            .get(path.bucket().unwrap_or_default())
            .is_some_and(|it| it.target.public_acl || it.target.public_paths.iter().any(|it| covers(&it.path)))
    }

    /// Whether the target would remove a version of `key` if the key had `earlier` ones.
    pub(super) fn would_remove(&self, key: &Key, earlier: usize) -> bool {
        let Some(bucket) = self.0.get(&key.bucket).filter(|_| earlier > 0) else { return false };
        let limits = bucket.target_settings().history_limits.unwrap_or_default();
        limits.age_millis_max.is_some()
            || limits.versions_max.is_some_and(|count| earlier > count as usize)
            || bucket.target_rules().any(|rule| rule.noncurrent_days.is_some() && key.name.starts_with(&rule.prefix))
    }

    /// Whether a lifecycle rule of the target deletes the current version of `key`.
    pub(super) fn would_expire(&self, key: &Key) -> bool {
        let mut rules = self.0.get(&key.bucket).into_iter().flat_map(Bucket::target_rules);
        rules.any(|rule| expires_files(rule) && key.name.starts_with(&rule.prefix))
    }

    /// Turns on versioning, object lock and required encryption.
    pub(super) fn enable(&self, target: &Installation, report: &Report) -> Result<(), Failure> {
        for (name, bucket) in &self.0 {
            let present = bucket.target_settings();
            if bucket.versioning() != present.versioning() {
                change(target, report, name, Action::SetVersioning(bucket.versioning().into()))?;
            }
            if bucket.source.object_lock.is_some() && present.object_lock.is_none() {
                change(target, report, name, Action::SetObjectLock(ObjectLock::default()))?;
            }
            if bucket.source.requires_encryption && !present.requires_encryption {
                require_encryption(target, report, name)?;
            }
        }
        Ok(())
    }

    /// Sets the default retentions, which must not lock the salvaged files. Prints the limits and the rules.
    pub(super) fn finish(&self, target: &Installation, report: &Report) -> Result<(), Failure> {
        for (name, bucket) in &self.0 {
            let present = bucket.target_settings().object_lock.unwrap_or_default().default_retention;
            if let Some(lock) =
                bucket.source.object_lock.filter(|it| it.default_retention.is_some() && present.is_none())
            {
                change(target, report, name, Action::SetObjectLock(lock))?;
            }
            if let Some(options) = bucket.source.history_limits.and_then(limit_options) {
                let remedy = format!("set them with `dbfs bucket set {name} {options}`");
                report.console.warn(&format!("the history limits of bucket {name} are not carried over; {remedy}"));
            }
            for rule in &bucket.source_rules {
                let text = format!("the lifecycle rule {:?} of bucket {name} is not carried over", rule.id);
                report.console.warn(&format!("{text}: {}", describe_rule(rule)));
            }
            for rule in bucket.target_rules().filter(|rule| expires_files(rule)) {
                let text =
                    format!("the target's lifecycle rule {:?} of bucket {name} applies to salvaged files", rule.id);
                report.console.warn(&text);
            }
        }
        Ok(())
    }
}

/// Reports a loss unless all servers of the target encrypt their data.
fn require_encryption(target: &Installation, report: &Report, bucket: &str) -> Result<(), Failure> {
    let request = GetBucketSettingsRequest { bucket: bucket.to_owned(), with_encryption: true, ..Default::default() };
    let failure = match target.find(target.client.objects().bucket_settings(request)) {
        Ok(Some(reply)) if !reply.encrypted => {
            Failure::of(ErrorCode::BucketState, "not all servers of the target encrypt their data")
        }
        Ok(_) => return change(target, report, bucket, Action::SetRequiresEncryption(true)),
        Err(failure) => failure,
    };
    report.record_loss(&format!("required encryption of bucket {bucket}"), failure)
}

fn change(target: &Installation, report: &Report, bucket: &str, action: Action) -> Result<(), Failure> {
    report.check_interrupt()?;
    let whole = Key { bucket: bucket.to_owned(), name: String::new() };
    match (!report.is_dry_run).then(|| target.change(&whole, None, action)) {
        Some(Err(failure)) => report.record_loss(&format!("bucket {bucket}"), failure),
        _ => Ok(()),
    }
}

const fn expires_files(rule: &LifecycleRule) -> bool {
    rule.expire_days.is_some() || rule.expire_wall_millis.is_some()
}

fn limit_options(limits: HistoryLimits) -> Option<String> {
    let count = limits.versions_max.map(|count| format!("--keep-versions {count}"));
    let age = limits.age_millis_max.map(|millis| format!("--keep-versions-for {}", Span::millis(millis)));
    count.into_iter().chain(age).reduce(|first, second| format!("{first} {second}"))
}

/// The fields of `rule`, under the names that S3 gives them.
fn describe_rule(rule: &LifecycleRule) -> String {
    let tags = rule.tags.iter().map(|tag| format!("Tag {:?}={:?}", tag.name, tag.value));
    let fields = [
        Some(format!("Status {}", if rule.enabled { "Enabled" } else { "Disabled" })),
        (!rule.prefix.is_empty()).then(|| format!("Prefix {:?}", rule.prefix)),
        tags.reduce(|first, second| format!("{first}, {second}")),
        rule.larger_than.map(|bytes| format!("ObjectSizeGreaterThan {bytes}")),
        rule.smaller_than.map(|bytes| format!("ObjectSizeLessThan {bytes}")),
        rule.expire_days.map(|days| format!("Expiration Days {days}")),
        rule.expire_wall_millis.map(|time| format!("Expiration Date {}", human::date(WallTime::from_millis(time)))),
        rule.expire_markers.map(|is_on| format!("ExpiredObjectDeleteMarker {is_on}")),
        rule.noncurrent_days.map(|days| format!("NoncurrentDays {days}")),
        rule.noncurrent_kept.map(|count| format!("NewerNoncurrentVersions {count}")),
        rule.abort_days.map(|days| format!("AbortIncompleteMultipartUpload DaysAfterInitiation {days}")),
    ];
    Vec::from_iter(fields.into_iter().flatten()).join(", ")
}
