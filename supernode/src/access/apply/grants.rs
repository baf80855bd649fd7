//! Adds and removes the rights of one grantee at one path.

use common::error::Kind;
use common::path::RemotePath;
use proto::access::v1::GrantKind;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::rights::{GRANT_PATH_BYTES_MAX, GRANTS_PER_BUCKET_MAX, Rights};

use super::entry_grants::Change;
use super::groups;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::core::tense::Tense;
use crate::model::access::grant::{self, Grant};
use crate::model::access::{entry_grant, rules, user};
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::buckets::kv_store;
use crate::model::error::ApplyError;
use crate::model::fields;
use crate::model::names::tree::{self, PathLookup};

/// Returns whether a grant has changed.
pub(crate) fn change(at: ApplyContext<'_>, caller: Caller, command: &log::ChangeGrant) -> Result<bool, ApplyError> {
    let (path, kind) = parse_subject(at, command)?;
    let (affected, added) = (parse_rights(command.add | command.remove)?, Rights::from_known_bits(command.add));
    let bucket = &rules::authorize(at.tables, caller, &path, Rights::MANAGE)?.bucket;
    let grantee = match command.to_group {
        true => groups::id_of(at, &command.grantee)?,
        false => user::require_by_name(at.tables, &command.grantee)?.id,
    };
    let manages_path = manages_path(at, caller, &path)?;
    let change = Change { bucket, path: &path, grantee, kind, affected, added, manages_path };
    let is_changed = change.concerns_path() && change_for_path(at, &change)?;
    Ok(change_for_entries(at, &change)? || is_changed)
}

pub(super) fn parse_subject(
    at: ApplyContext<'_>,
    command: &log::ChangeGrant,
) -> Result<(RemotePath, GrantKind), ApplyError> {
    let kind = GrantKind::try_from(command.kind).map_err(|error| Refusal::invalid(ErrorCode::Invalid, error))?;
    let path = match fields::parse_path(&command.path) {
        // A move may have made the path of an entry grant too long for a new grant.
        Ok(path) if command.add == 0 && !entry_grant::at(at.tables, &grant::prefix_of(&path))?.is_empty() => path,
        _ => parse_grant_path(&command.path)?,
    };
    Ok((path, kind))
}

/// Never refuses a change that also concerns the grant for the path.
pub(super) fn change_for_entries(at: ApplyContext<'_>, change: &Change<'_>) -> Result<bool, ApplyError> {
    let found = change.find(at)?;
    match change.kind {
        GrantKind::Entry if found.is_empty() && !change.added.is_empty() => {
            let new = change.prepare(at)?;
            check_count(at, change.bucket, 1)?;
            new.create(at.tables)?;
            Ok(true)
        }
        GrantKind::PausedEntry if !change.added.is_empty() => {
            Err(Refusal::invalid(ErrorCode::Rights, "the share of a deleted entry takes no new rights").into())
        }
        _ => Ok(change.update(at, &found)?),
    }
}

fn change_for_path(at: ApplyContext<'_>, change: &Change<'_>) -> Result<bool, ApplyError> {
    let &Change { bucket, path, grantee, affected, added, .. } = change;
    let prefix = grant::prefix_of(path);
    let before = grant::find(at.tables, &prefix, grantee)?.map_or(Rights::NONE, |grant| grant.rights);
    let rights = before.without(affected).union(added);
    if !change.manages_path && !before.contains(added) {
        return Err(only_through_share(path).into());
    }
    if before.is_empty() && !rights.is_empty() {
        check_new(at, bucket, path, grant::may_name_file(at.tables)?)?;
    }
    grant::set(at.tables, &Grant { prefix, grantee, bucket: bucket.id, rights })?;
    Ok(rights != before)
}

/// Whether `caller` manages `path` whatever entry has it.
pub(super) fn manages_path(at: ApplyContext<'_>, caller: Caller, path: &RemotePath) -> rusqlite::Result<bool> {
    Ok(rules::rights(at.tables, caller.in_tense(Tense::Timeless), path)?.contains(Rights::MANAGE))
}

/// A grant for a path would outlive the entry grant from which the caller has the right to add it (P9).
pub(super) fn only_through_share(path: &RemotePath) -> Refusal {
    let message = format!("you manage {path} only through a share, so you cannot add a grant that stays at that path");
    let refusal = Refusal::new(Kind::Denied, ErrorCode::Denied, message).mark_denied(path.as_str());
    refusal.hint("share it in the console, or ask the bucket's owner")
}

/// Checks that `bucket` may get another grant, at `path`.
pub(super) fn check_new(
    at: ApplyContext<'_>,
    bucket: &Bucket,
    path: &RemotePath,
    allows_file: bool,
) -> Result<(), ApplyError> {
    check_scope(at, bucket, path)?;
    let found = tree::lookup(at.tables, bucket, path)?;
    if matches!(found, PathLookup::BelowFile(_)) || (matches!(found, PathLookup::File { .. }) && !allows_file) {
        let refusal = Refusal::invalid(ErrorCode::Path, format!("{path} is not a directory"));
        return Err(refusal.hint("grant the rights on a bucket or directory").into());
    }
    check_count(at, bucket, 1)
}

/// Checks that `bucket` may get `more` grants.
pub(super) fn check_count(at: ApplyContext<'_>, bucket: &Bucket, more: usize) -> Result<(), ApplyError> {
    let grants = bucket::details(at.tables, bucket.id)?.unwrap_or_default().grants + more as u64;
    if grants <= GRANTS_PER_BUCKET_MAX {
        return Ok(());
    }
    // No client can see these rows, so deleting them before a refusal changes nothing.
    if grants - entry_grant::remove_ended(at.tables, bucket, at.now)? <= GRANTS_PER_BUCKET_MAX {
        return Ok(());
    }
    let has = if more == 1 { "already has" } else { "would have more than" };
    Err(Refusal::access_limit(format!("bucket '{}' {has} {GRANTS_PER_BUCKET_MAX} grants", bucket.name)).into())
}

pub(super) fn parse_grant_path(text: &str) -> Result<RemotePath, Refusal> {
    let path = parse_scope_path(text)?;
    if path.is_root() {
        return Err(Refusal::invalid(ErrorCode::Path, "rights are granted on a bucket or directory, not on /"));
    }
    Ok(path)
}

/// Refuses a grant or access key below the root of a store, where it would have no effect.
pub(super) fn check_scope(at: ApplyContext<'_>, bucket: &Bucket, path: &RemotePath) -> Result<(), ApplyError> {
    if path.components().count() > 1 && kv_store::is_store(at.tables, bucket.id)? {
        let hint = format!("rights apply to the whole store: use the path /{}", bucket.name);
        return Err(Refusal::store_bucket(&bucket.name).hint(hint).into());
    }
    Ok(())
}

/// Parses the path of a grant or access key.
pub(super) fn parse_scope_path(text: &str) -> Result<RemotePath, Refusal> {
    if text.len() > GRANT_PATH_BYTES_MAX {
        let message = format!("the path of a grant or access key may have at most {GRANT_PATH_BYTES_MAX} bytes");
        return Err(Refusal::invalid(ErrorCode::Path, message));
    }
    fields::parse_path(text)
}

/// Parses a set of at least one right.
pub(super) fn parse_rights(bits: u32) -> Result<Rights, Refusal> {
    let invalid =
        || Refusal::invalid(ErrorCode::Rights, "name one or more of the rights list, read, write, delete and manage");
    Rights::from_bits(bits).filter(|rights| !rights.is_empty()).ok_or_else(invalid)
}
