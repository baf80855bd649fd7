//! Adds and removes the rights of one grantee at one path.

use common::path::RemotePath;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::rights::{GRANT_PATH_BYTES_MAX, GRANTS_PER_BUCKET_MAX, Rights};

use super::groups;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::grant::{self, Grant};
use crate::model::access::{rules, user};
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::buckets::kv_store;
use crate::model::error::ApplyError;
use crate::model::fields;
use crate::model::names::tree::{self, PathLookup};

/// Returns whether the grant has changed.
pub(crate) fn change(at: ApplyContext<'_>, caller: Caller, command: &log::ChangeGrant) -> Result<bool, ApplyError> {
    let path = parse_grant_path(&command.path)?;
    let (affected, added) = (parse_rights(command.add | command.remove)?, Rights::from_known_bits(command.add));
    let permit = rules::authorize(at.tables, caller, &path, Rights::MANAGE)?;
    let grantee = match command.to_group {
        true => groups::id_of(at, &command.grantee)?,
        false => user::require_by_name(at.tables, &command.grantee)?.id,
    };
    let (prefix, bucket) = (grant::prefix_of(&path), permit.bucket);
    let before = grant::find(at.tables, &prefix, grantee)?.map_or(Rights::NONE, |grant| grant.rights);
    let rights = before.without(affected).union(added);
    if before.is_empty() && !rights.is_empty() {
        check_new(at, &bucket, &path, grant::may_name_file(at.tables)?)?;
    }
    grant::set(at.tables, &Grant { prefix, grantee, bucket: bucket.id, rights })?;
    Ok(rights != before)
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
    if bucket::details(at.tables, bucket.id)?.unwrap_or_default().grants + more as u64 <= GRANTS_PER_BUCKET_MAX {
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
