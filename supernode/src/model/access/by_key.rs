//! Permission checks by bucket and key.
//!
//! Invariant (P9): a caller who lacks a right gets the same refusal whether or not the S3 key exists. Only a caller who
//! may create buckets learns that a bucket does not exist. Such a caller can already find out which names are taken.

use common::error::Kind;
use common::path::RemotePath;
use proto::error::ErrorCode;
use proto::objects::{KEY_BYTES_MAX, NULL_VERSION, path_of_key};
use proto::rights::Rights;
use rusqlite::Connection;

use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::past;
use crate::model::access::rules::{self, Permit};
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::error::ApplyError;
use crate::model::fields::parse_path;
use crate::model::names::history::{self, SelectedVersion};
use crate::model::names::slot::Slot;
use crate::model::names::subtree_totals::PATH_DEPTH_MAX;

/// The path at which permissions for `key` are checked.
pub(crate) fn key_path(bucket: &str, key: &str) -> Result<RemotePath, Refusal> {
    let path = path_of_key(bucket, key).map_err(|error| Refusal::invalid(ErrorCode::Path, error))?;
    if key.is_empty() || path.components().count() > PATH_DEPTH_MAX {
        let message = format!("a key must not be empty, and can have at most {} directories", PATH_DEPTH_MAX - 2);
        return Err(Refusal::invalid(ErrorCode::Path, message));
    }
    Ok(path)
}

pub(crate) fn bucket_path(bucket: &str) -> Result<RemotePath, Refusal> {
    let path = RemotePath::root().join(bucket).ok().filter(|path| path.name() == Some(bucket));
    path.ok_or_else(|| Refusal::invalid(ErrorCode::BucketName, format!("{bucket:?} is not a bucket name")))
}

/// Checks that `caller` has all of the rights `needs` at `path`.
pub(crate) fn authorize(
    tables: &Connection,
    caller: Caller,
    path: &RemotePath,
    needs: Rights,
) -> Result<Permit, ApplyError> {
    match rules::authorize(tables, caller, path, needs) {
        Err(ApplyError::Refused(why)) if why.error_code() != ErrorCode::ReadOnly => {
            Err(refusal(tables, caller, path)?.into())
        }
        outcome => outcome,
    }
}

/// Like [`history::select`], for a caller who has the `permit` to read the key. A grant to everyone covers only the
/// current version, and not a key that merely has the name of a public directory.
pub(crate) fn select_version(
    tables: &Connection,
    caller: Caller,
    permit: &Permit,
    slot: &Slot,
    wanted: Option<u64>,
) -> Result<Option<SelectedVersion>, ApplyError> {
    if !permit.bucket.view.is_live() {
        let current = slot.current.filter(|id| wanted.is_none_or(|wanted| [id.get(), NULL_VERSION].contains(&wanted)));
        return Ok(current.map(|id| permit.bucket.view.version(tables, id)).transpose()?.map(SelectedVersion::Current));
    }
    let selected = history::select(tables, permit.bucket.id, slot, wanted)?;
    if !permit.is_public && matches!(selected, None | Some(SelectedVersion::Current(_))) {
        return Ok(selected);
    }
    let path = key_path(&permit.bucket.name, &slot.key)?;
    if !permit.is_public {
        return Ok(past::filter_version(tables, caller.with_public(false), &path, Rights::READ, selected)?);
    }
    let stored_at = slot.path();
    if stored_at != path.as_str() && !rules::rights(tables, caller, &parse_path(&stored_at)?)?.contains(Rights::READ) {
        return Ok(None);
    }
    Ok(selected.filter(|selected| matches!(selected, SelectedVersion::Current(_))))
}

/// The slot of `key`, if `caller` may write the key and any file that would get an alias because of it.
pub(crate) fn authorize_key(
    tables: &Connection,
    caller: Caller,
    bucket: &Bucket,
    key: &str,
) -> Result<Slot, ApplyError> {
    authorize(tables, caller, &key_path(&bucket.name, key)?, Rights::WRITE)?;
    slot_for_write(tables, caller, bucket, key)
}

/// Like [`authorize_key`], for a caller whose right to write the key is already checked.
pub(crate) fn slot_for_write(
    tables: &Connection,
    caller: Caller,
    bucket: &Bucket,
    key: &str,
) -> Result<Slot, ApplyError> {
    if key.len() > KEY_BYTES_MAX {
        return Err(Refusal::invalid(ErrorCode::Path, format!("a key has at most {KEY_BYTES_MAX} bytes")).into());
    }
    let slot = Slot::of_key(tables, bucket, key)?;
    if let Some(blocker) = slot.blocker_path() {
        authorize(tables, caller, &parse_path(blocker)?, Rights::WRITE)?;
    }
    Ok(slot)
}

/// Checks that `caller` has one of the rights `wanted` somewhere in `bucket`.
pub(crate) fn authorize_in_bucket(
    tables: &Connection,
    caller: Caller,
    bucket: &str,
    wanted: Rights,
) -> Result<Permit, ApplyError> {
    let path = bucket_path(bucket)?;
    if !rules::has_any_below(tables, caller, &path, wanted)? {
        return Err(refusal(tables, caller, &path)?.into());
    }
    authorize(tables, caller, &path, Rights::NONE)
}

/// True for a password login. An access key must cover `/`, and have either `manage` or all of the other rights.
pub(crate) fn may_create_buckets(tables: &Connection, caller: Caller) -> rusqlite::Result<bool> {
    Ok(has_at_root(tables, caller, Rights::MANAGE)?
        || has_at_root(tables, caller, Rights::ALL.without(Rights::MANAGE))?)
}

/// Checks that `caller` may change the settings of `bucket`. S3 clients expect an ordinary access key to allow this, so
/// a key for `/` with every right except `manage` is accepted too. The key's user still needs `manage`.
pub(crate) fn authorize_manage(tables: &Connection, caller: Caller, bucket: &str) -> Result<Permit, ApplyError> {
    let is_full = has_at_root(tables, caller, Rights::ALL.without(Rights::MANAGE))?;
    let caller = if is_full { Caller { key: None, ..caller } } else { caller };
    authorize(tables, caller, &bucket_path(bucket)?, Rights::MANAGE)
}

fn has_at_root(tables: &Connection, caller: Caller, wanted: Rights) -> rusqlite::Result<bool> {
    let (scope, rights) = rules::key_scope(tables, caller)?;
    Ok(!caller.is_anonymous() && scope.is_root() && rights.contains(wanted))
}

pub(crate) fn denied(path: &RemotePath) -> Refusal {
    Refusal::new(Kind::Denied, ErrorCode::Denied, format!("access to {path} is denied")).mark_denied(path.as_str())
}

fn refusal(tables: &Connection, caller: Caller, path: &RemotePath) -> rusqlite::Result<Refusal> {
    let name = path.bucket().unwrap_or_default();
    let is_missing = bucket::resolve(tables, path)?.is_none() && may_create_buckets(tables, caller)?;
    Ok(if is_missing { Refusal::no_bucket(name) } else { denied(path) })
}
