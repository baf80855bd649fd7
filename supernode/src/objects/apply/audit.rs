//! The audit records of changes by S3 key. As in all audit records, the strings are replicated state.

use std::collections::BTreeSet;

use proto::names_log::v1 as log;
use proto::objects::v1::change::Action;
use proto::objects::v1::{Change, Outcome, PublicAccessBlock, PublicPath, Retention, VersioningState};
use proto::objects::{IMPORT_DIGEST_BYTES, is_version_id, path_of_key};
use proto::rights::Rights;
use proto::webhooks::v1::Rule;
use proto::webhooks::{RULES_MAX, name_in_arn};

use crate::model::apply_context::ApplyContext;
use crate::model::audit::audit_record::{add_caller, bucket_event, limit, store};
use crate::model::audit::event::{Event, Topic};
use crate::model::error::ApplyError;
use crate::model::names::slot::Slot;

pub(super) fn record(
    at: ApplyContext<'_>,
    command: &log::ChangeObjects,
    change: &Change,
    result: &Result<Outcome, ApplyError>,
) -> rusqlite::Result<()> {
    let Some(event) = describe(change).filter(|_| !result.as_ref().is_ok_and(|outcome| outcome.more)) else {
        return Ok(());
    };
    let event = add_caller(at, command.caller.unwrap_or_default(), command.source.clone(), event)?;
    store(at, event, result.as_ref().err())
}

pub(super) fn record_expiry(at: ApplyContext<'_>, slot: &Slot, version: u64, wall_millis: u64) -> rusqlite::Result<()> {
    let event = Topic::OtherData.event("expire", &slot.path(), "", &format!("version={version}"));
    store(at, event.with_time(wall_millis), None)
}

fn describe(change: &Change) -> Option<Event> {
    let path = |key: &str| path_of_key(&change.bucket, key).map(|path| path.to_string()).unwrap_or_default();
    let of_key = |topic: Topic, action, detail: &str| {
        let version = describe_version(change);
        let bypass = if change.bypass_governance { " bypass_governance" } else { "" };
        Some(topic.event(action, &path(&change.key), "", format!("{detail}{version}{bypass}").trim_start()))
    };
    let of_copy = |from: &str, to: &str| Some(Topic::OtherData.event("copy", from, to, ""));
    let of_bucket = |action, detail: &str| Some(bucket_event(action, &change.bucket, detail));
    let setting = match change.action.as_ref()? {
        Action::SetDigests(_) => return None,
        Action::Delete(_) => return of_key(Topic::Data, "delete", ""),
        Action::CopyObject(it) => return of_copy(&path(&it.source_key), &path(&change.key)),
        Action::CopyFile(it) => return of_copy(&it.from, &it.to),
        Action::SetTags(_) => return of_key(Topic::OtherData, "object.tags", ""),
        Action::SetLegalHold(on) => return of_key(Topic::OtherData, "object.lock", &format!("legal_hold={on}")),
        Action::SetRetention(it) => return of_key(Topic::OtherData, "object.lock", &describe_retention(it.retention)),
        Action::ImportMarker(_) => return of_key(Topic::Data, "delete", "imported"),
        Action::CompleteImport(_) => return of_key(Topic::Data, "upload", "imported"),
        Action::ImportAttributes(it) => {
            let detail = format!("imported {} legal_hold={}", describe_retention(it.retention), it.legal_hold);
            return of_key(Topic::OtherData, "object.lock", &detail);
        }
        Action::CreateMultipart(_) | Action::ImportMultipart(_) => {
            return of_key(Topic::OtherData, "multipart.create", "");
        }
        Action::CompleteMultipart(it) => return of_key(Topic::Data, "upload", &format!("parts={}", it.parts.len())),
        Action::AbortMultipart(_) => return of_key(Topic::OtherData, "multipart.abort", ""),
        Action::CreateBucket(it) => return of_bucket("bucket.create", &format!("object_lock={}", it.object_lock)),
        Action::DeleteBucket(_) => return of_bucket("bucket.delete", ""),
        Action::SetVersioning(state) if *state == i32::from(VersioningState::Enabled) => "versioning=on".to_owned(),
        Action::SetVersioning(_) => "versioning=suspended".to_owned(),
        Action::SetHistoryLimits(it) => {
            let versions = limit("keep_versions", it.versions_max.map(u64::from));
            format!("{versions} {}", limit("keep_versions_millis", it.age_millis_max))
        }
        Action::SetObjectLock(it) => it.default_retention.map_or_else(
            || "object_lock=on".to_owned(),
            |it| format!("object_lock={} days={} years={}", mode(it.compliance), it.days, it.years),
        ),
        Action::SetRequiresEncryption(on) => format!("requires_encryption={on}"),
        Action::SetLifecycle(it) => format!("lifecycle_rules={}", it.rules.len()),
        Action::SetCors(it) => format!("cors_rules={}", it.rules.len()),
        Action::RememberImports(digests) => format!("past_imports={}", digests.len() / IMPORT_DIGEST_BYTES),
        Action::SetBucketTags(it) => format!("tags={}", it.tags.len()),
        Action::SetNotifications(it) => describe_notifications(&it.rules),
        Action::SetPolicy(it) => describe_policy(&it.paths),
        Action::SetPublicAcl(on) => format!("acl={}", if *on { "public-read" } else { "private" }),
        Action::SetPublicAccessBlock(it) => {
            let PublicAccessBlock { block_acls, ignore_acls, block_policy, restrict_policy } =
                it.block.unwrap_or_default();
            let acls = format!("block_acls={block_acls} ignore_acls={ignore_acls}");
            format!("{acls} block_policy={block_policy} restrict_policy={restrict_policy}")
        }
    };
    of_bucket("bucket.set", &setting)
}

fn describe_notifications(rules: &[Rule]) -> String {
    let names: BTreeSet<_> = rules.iter().take(RULES_MAX).filter_map(|rule| name_in_arn(&rule.arn)).collect();
    format!("notification_rules={} webhooks={}", rules.len(), Vec::from_iter(names).join(","))
}

fn describe_version(change: &Change) -> String {
    match change.version {
        Some(_) if is_version_id(&change.version_id) => format!(" version={}", change.version_id),
        Some(number) => format!(" version={number}"),
        None => String::new(),
    }
}

const fn mode(compliance: bool) -> &'static str {
    if compliance { "compliance" } else { "governance" }
}

fn describe_retention(retention: Option<Retention>) -> String {
    let until = retention.map(|it| format!("{} until_millis={}", mode(it.compliance), it.until_wall_millis));
    format!("retention={}", until.as_deref().unwrap_or("none"))
}

/// Names only the first paths, which bounds the size of the record.
fn describe_policy(paths: &[PublicPath]) -> String {
    let named = paths.iter().take(8).map(|it| format!(" {}={}", Rights::from_known_bits(it.rights), it.path));
    format!("public_paths={}{}", paths.len(), named.collect::<String>())
}
