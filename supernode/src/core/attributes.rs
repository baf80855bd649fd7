//! Checks the attributes that a writer supplies, and decides what object lock allows.
//!
//! Invariant (P7): retention is measured in the group's replicated time, so a wrong wall clock cannot end it early.

use std::time::Duration;

use common::error::Kind;
use common::time::ClusterTime;
use prost::Message;
use proto::error::ErrorCode;
use proto::objects::v1::{Attributes, BucketSettings, DefaultRetention, Origin, Retention, VersioningState};
use proto::objects::{ATTRIBUTES_BYTES_MAX, etag};

use crate::core::refusal::Refusal;

pub(crate) const DAY_MILLIS: u64 = 24 * 3600 * 1000;

/// The time of a command, as replicated time and as wall-clock time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CommandTime {
    pub(crate) now: ClusterTime,
    pub(crate) wall_millis: u64,
}

pub(crate) fn check_size(attributes: &Attributes) -> Result<(), Refusal> {
    if attributes.encoded_len() <= ATTRIBUTES_BYTES_MAX {
        return Ok(());
    }
    Err(Refusal::invalid(ErrorCode::Metadata, format!("the headers and tags exceed {ATTRIBUTES_BYTES_MAX} bytes")))
}

/// Checks the attributes of a new version, and fills in defaults from the bucket's `settings`.
pub(crate) fn prepare_for_new_version(
    asked: Attributes,
    settings: &BucketSettings,
    at: CommandTime,
) -> Result<Attributes, Refusal> {
    check_size(&asked)?;
    if asked.retention.is_some() || asked.legal_hold {
        require_object_lock(settings)?;
    }
    let default = settings.object_lock.and_then(|lock| lock.default_retention).filter(|_| asked.origin.is_none());
    let retention = asked.retention.or(default.map(|default| retention_from(default, at.wall_millis)));
    Ok(Attributes {
        retention: retention.map(|retention| in_cluster_time(retention, at)),
        versioned: match &asked.origin {
            Some(origin) => !origin.version_id.is_empty(),
            None => settings.versioning() == VersioningState::Enabled,
        },
        owner: String::new(),
        parts: 0,
        extents: 0,
        patch_digest: Default::default(),
        ..asked
    })
}

/// A copy is a version of its own. Of the origin of `source`, it keeps only an ETag that the digests do not give.
pub(crate) fn origin_of_copy(source: &Attributes) -> Option<Box<Origin>> {
    let imported = source.origin.as_ref().map(|origin| &origin.etag).filter(|etag| !etag.is_empty())?;
    let derived = etag(Some(&Attributes { origin: None, ..source.clone() }), &[]);
    (*imported != derived).then(|| Box::new(Origin { etag: imported.clone(), ..Origin::default() }))
}

fn retention_from(DefaultRetention { compliance, days, years }: DefaultRetention, wall_millis: u64) -> Retention {
    // Leap days are rounded up, so that the retention is never shorter than the years asked for.
    let days = u64::from(days) + u64::from(years) * 365 + u64::from(years.div_ceil(4));
    let until_wall_millis = wall_millis.saturating_add(days.saturating_mul(DAY_MILLIS));
    Retention { compliance, until_wall_millis, until_millis: 0 }
}

fn in_cluster_time(retention: Retention, at: CommandTime) -> Retention {
    let left = Duration::from_millis(retention.until_wall_millis.saturating_sub(at.wall_millis));
    Retention { until_millis: (at.now + left).as_millis(), ..retention }
}

/// Checks `Write.assumes_versioning`.
pub(crate) fn check_assumption(settings: &BucketSettings, versioning: bool) -> Result<(), Refusal> {
    if !settings.requires_encryption && versioning == (settings.versioning() == VersioningState::Enabled) {
        return Ok(());
    }
    Err(Refusal::new(Kind::Conflict, ErrorCode::BucketState, "the bucket's settings have changed"))
}

pub(crate) fn require_object_lock(settings: &BucketSettings) -> Result<(), Refusal> {
    let missing = || Refusal::new(Kind::Conflict, ErrorCode::BucketState, "the bucket does not have object lock");
    settings.object_lock.map(drop).ok_or_else(missing)
}

/// The retention in force at `now`. If `bypass` is set, a retention in governance mode is ignored.
fn active_retention(attributes: &Attributes, now: ClusterTime, bypass: bool) -> Option<Retention> {
    attributes.retention.filter(|it| now.as_millis() < it.until_millis && (it.compliance || !bypass))
}

/// Checks that a version may be deleted or moved.
pub(crate) fn check_unlocked(path: &str, lock: &Attributes, now: ClusterTime, bypass: bool) -> Result<(), Refusal> {
    let reason = match active_retention(lock, now, bypass) {
        _ if lock.legal_hold => "it has a legal hold",
        Some(_) => "its retention has not ended",
        None => return Ok(()),
    };
    Err(Refusal::new(Kind::Conflict, ErrorCode::Locked, format!("{path} is protected by object lock: {reason}")))
}

/// Returns the retention to store when a caller asks for `new`. A retention in force can only be extended.
pub(crate) fn change_retention(
    attributes: &Attributes,
    new: Option<Retention>,
    at: CommandTime,
    bypass: bool,
) -> Result<Option<Retention>, Refusal> {
    let new = new.map(|retention| in_cluster_time(retention, at));
    match (active_retention(attributes, at.now, bypass), new) {
        (None, new) => Ok(new),
        (Some(old), Some(new))
            if new.compliance == old.compliance && new.until_wall_millis >= old.until_wall_millis =>
        {
            Ok(Some(Retention { until_millis: new.until_millis.max(old.until_millis), ..new }))
        }
        (Some(_), _) => {
            let message = "the version's retention cannot be shortened, and its mode cannot be changed";
            Err(Refusal::new(Kind::Conflict, ErrorCode::Locked, message))
        }
    }
}
