//! Removes the versions and multipart uploads that the leader has found to be expired. Each is checked again here.

use common::ids::BucketId;
use consensus::{FeatureLevel, SpaceUse};
use proto::changes::v1::change::Cause;
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;
use proto::ticket::Principal;

use super::audit;
use crate::model::access::review_shares;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::{bucket, settings};
use crate::model::command::{ApplyResult, Declaration, Effects, LogCommand};
use crate::model::error::{ApplyError, split_refusal};
use crate::model::mounts::lease::Leases;
use crate::model::names::history::{self, SelectedVersion};
use crate::model::names::slot::Slot;
use crate::model::safeguard::{self, Target, grace};
use crate::model::trash::series;
use crate::model::versions::multipart;
use crate::model::write::delete::Deletion;
use crate::model::write::writer::{Timing, Writer};

/// Each version has its own audit record.
impl LogCommand for log::ExpireObjects {
    fn declare(&self) -> Declaration<'_> {
        let link_review = Some(review_shares::Cause { wall_millis: self.wall_millis, by_key: true });
        let effects = Effects { link_review, ..Effects::WATCHED };
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Frees, [self.bucket_id, self.wall_millis], effects)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let id = BucketId::new(self.bucket_id);
        let mut worked = log::Worked::default();
        let is_unchanged = settings::configuration(at.tables, id)?.revision == self.revision;
        let Some(bucket) = bucket::by_id(at.tables, id)?.filter(|_| is_unchanged) else {
            return Ok(Reply::Worked(worked));
        };
        for upload in &self.multipart_ids {
            if let Some(upload) = multipart::by_id(at.tables, *upload)?.filter(|upload| upload.bucket == id)
                && safeguard::allows(at.tables, Target::Upload(upload.id))?
            {
                upload.abort(at.tables)?;
            }
        }
        let timing = Timing { wall_millis: self.wall_millis, trash_keep_millis: self.trash_keep_millis };
        let writer = Writer::exempt_from_rights(at, bucket, Principal::NOBODY.user, timing)?;
        // A rebuild may have lost a legal hold or a change of the rules.
        let writer = writer.with_trash_period_min(grace::remaining(at.tables, at.now)?);
        for expired in &self.versions {
            let slot = Slot::of_key(at.tables, &writer.bucket, &expired.key)?;
            if split_refusal(expire(&writer, &slot, expired))? == Ok(true) {
                audit::record_expiry(at, &slot, expired.version, self.wall_millis)?;
                worked.count += 1;
            }
        }
        Ok(Reply::Worked(worked))
    }
}

/// Returns false if the version is gone or held, or has changed its place among the versions of its key.
/// Errors: the version is locked or leased.
fn expire(writer: &Writer<'_>, slot: &Slot, expired: &log::ExpiredVersion) -> Result<bool, ApplyError> {
    let tables = writer.at.tables;
    let bucket = writer.bucket.id;
    let Some(selected) = history::select(tables, bucket, slot, Some(expired.version))? else {
        return Ok(false);
    };
    let target = match &selected {
        SelectedVersion::Earlier(_, version) => Target::EarlierVersion { version, current: slot.current },
        SelectedVersion::Current(_) | SelectedVersion::Marker(_) => Target::LatestVersion,
    };
    if !safeguard::allows(tables, target)? {
        return Ok(false);
    }
    let is_due = match &selected {
        SelectedVersion::Current(_) if expired.latest => {
            writer.admit(Leases::Avoided(&slot.path()), &[])?.with_cause(Cause::Lifecycle).delete_key(slot)?;
            return Ok(true);
        }
        SelectedVersion::Current(_) => false,
        SelectedVersion::Earlier(..) => !expired.latest,
        // Removing the latest marker would bring an older version back.
        SelectedVersion::Marker(record) => {
            slot.current.is_some()
                || history::newest(tables, bucket, &slot.key)?.is_some_and(|it| it.version != record.version)
                || history::before(tables, bucket, &slot.key, record.sequence)?.is_none()
        }
    };
    if is_due {
        writer.admit(Leases::Exempt, &[])?.with_cause(Cause::Lifecycle).delete_version(
            slot,
            &selected,
            Deletion::Restorable,
        )?;
        if let SelectedVersion::Earlier(record, _) = &selected {
            series::record_expired_version(tables, slot, record)?;
        }
    }
    Ok(is_due)
}
