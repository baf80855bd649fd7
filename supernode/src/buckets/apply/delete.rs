//! Deletes an empty bucket.

use common::error::Kind;
use common::ids::BucketId;
use common::time::ClusterTime;
use proto::error::ErrorCode;
use rusqlite::Connection;

use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::revoke_keys::BucketKeys;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::create_delete::{check_no_snapshots, find, has_entries, remove};
use crate::model::buckets::kv_store;
use crate::model::error::ApplyError;
use crate::model::mounts::lease::Leases;
use crate::model::names::{history, tree};
use crate::model::patches::blob;
use crate::model::snapshots::snapshot;
use crate::model::trash::trash_item;
use crate::model::versions::multipart;
use crate::model::write::writer::{Timing, Writer};

pub(crate) fn apply(at: ApplyContext<'_>, caller: Caller, name: &str) -> Result<(), ApplyError> {
    let (bucket, details) = find(at.tables, caller, name)?;
    if kv_store::is_store(at.tables, bucket.id)? {
        return Err(Refusal::store_bucket(name)
            .hint(format!("delete it and its keys with `dbfs kv drop {name}`"))
            .into());
    }
    let writer = Writer::exempt_from_rights(at, bucket.clone(), caller.id, Timing::default())?;
    let editor = writer.admit(Leases::Tree(&format!("/{}", bucket.name)), &[])?;
    check_no_snapshots(at.tables, &bucket)?;
    if has_entries(at.tables, &bucket, details)? {
        let place = match tree::is_empty(at.tables, bucket.directory)? {
            true if has_history(at.tables, bucket.id)? => "the version history of bucket",
            true => "the trash of bucket",
            false => "bucket",
        };
        let refusal = Refusal::new(Kind::Conflict, ErrorCode::NotEmpty, format!("{place} '{name}' is not empty"));
        return Err(refusal.hint("`dbfs bucket delete --force` deletes its content and its trash permanently").into());
    }
    editor.end_leases()?;
    Ok(remove(at, &bucket, details, BucketKeys::Revoked)?)
}

/// Whether the bucket holds only expired trash, and can therefore be deleted as soon as that trash is released.
pub(crate) fn is_releasing(
    tables: &Connection,
    caller: Caller,
    name: &str,
    now: ClusterTime,
) -> Result<bool, ApplyError> {
    let (bucket, details) = find(tables, caller, name)?;
    Ok(has_entries(tables, &bucket, details)?
        && tree::is_empty(tables, bucket.directory)?
        && !has_history(tables, bucket.id)?
        && !snapshot::exists_in(tables, bucket.id)?
        && !blob::any_waiting(tables, bucket.id, now)?
        && !trash_item::has_restorable(tables, bucket.id, now)?)
}

/// Whether the bucket has earlier versions, delete markers or unfinished multipart uploads.
fn has_history(tables: &Connection, bucket: BucketId) -> rusqlite::Result<bool> {
    Ok(history::first_key(tables, bucket, "")?.is_some() || multipart::next(tables, bucket, "", 0)?.is_some())
}
