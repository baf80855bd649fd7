//! Inserts and deletes the rows of buckets.
//!
//! Invariant: a bucket is deleted only when no version, directory or trash item refers to it. Releasing those rows
//! requires looking up the bucket's owner.

use common::error::Kind;
use common::ids::{BucketId, DirectoryId, UserId};
use consensus::level_of_tables;
use proto::COPIES_DEFAULT;
use proto::account::owning_group;
use proto::error::ErrorCode;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::permission::{Action, Caller, check};
use crate::core::refusal::Refusal;
use crate::model::access::grant;
use crate::model::access::revoke_keys::{self, BucketKeys};
use crate::model::access::user::{self, UsageDelta, User};
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket::{self, Bucket, Details};
use crate::model::buckets::{owner, settings};
use crate::model::counter;
use crate::model::error::ApplyError;
use crate::model::names::subtree_totals::SubtreeTotals;
use crate::model::names::{arrival, inode, tree};
use crate::model::schema::ROOT;
use crate::model::snapshots::snapshot::{self, View};
use crate::model::upgrade::old_levels;

/// Checks that `name` is free, and that `owner` may have another bucket.
pub(crate) fn check_new(at: ApplyContext<'_>, caller: Caller, name: &str, owner: &User) -> Result<(), ApplyError> {
    // A user's name stays reserved for them, so that nobody else receives files that are meant for that user.
    let is_reserved = !caller.admin && user::by_name(at.tables, name)?.is_some_and(|user| user.id != owner.id);
    if is_reserved || bucket::by_name(at.tables, name)?.is_some() {
        let message = format!("the bucket name '{name}' is already in use");
        return Err(Refusal::new(Kind::Conflict, ErrorCode::BucketExists, message).into());
    }
    if let Some((live, _)) = proto::snapshots::split_s3(name)
        && level_of_tables(at.tables)? >= old_levels::SNAPSHOTS
        && bucket::by_name(at.tables, live)?.is_some()
    {
        let message = format!("the name '{name}' is reserved for a snapshot of bucket '{live}'");
        return Err(Refusal::invalid(ErrorCode::BucketName, message).into());
    }
    check_bucket_count(at, owner)
}

pub(crate) fn check_no_snapshots(tables: &Connection, bucket: &Bucket) -> Result<(), ApplyError> {
    if snapshot::exists_in(tables, bucket.id)? {
        let refusal =
            Refusal::new(Kind::Conflict, ErrorCode::NotEmpty, format!("bucket '{}' has snapshots", bucket.name));
        return Err(refusal.hint("delete them with `dbfs snapshot delete`").into());
    }
    Ok(())
}

/// Inserts the rows of an empty bucket.
pub(crate) fn insert(
    at: ApplyContext<'_>,
    name: &str,
    owner: UserId,
    wall_millis: u64,
    keys: BucketKeys,
) -> rusqlite::Result<BucketId> {
    revoke_keys::revoke_before_reuse(at, name, keys)?;
    let id = BucketId::new(counter::BUCKET.next(at.tables)?);
    let directory = DirectoryId::new(counter::DIRECTORY.next(at.tables)?);
    let created = Bucket { id, name: name.to_owned(), owner, directory, copies: COPIES_DEFAULT, view: View::LIVE };
    bucket::insert(at.tables, &created)?;
    arrival::record_bucket_creation(at.tables, &created)?;
    let top = tree::NewDirectory {
        id: directory,
        bucket: id,
        parent: DirectoryId::new(ROOT),
        name,
        wall_millis,
        inside: SubtreeTotals::NOTHING,
        metadata: &[],
    };
    tree::insert(at.tables, top)?;
    inode::touch(at, DirectoryId::new(ROOT), wall_millis)?;
    settings::insert_initial(at.tables, id)?;
    Ok(id)
}

/// Deletes the rows and the grants of an empty bucket.
pub(crate) fn remove(
    at: ApplyContext<'_>,
    bucket: &Bucket,
    details: Details,
    keys: BucketKeys,
) -> rusqlite::Result<()> {
    charge(at.tables, bucket.owner, details, -1)?;
    settings::record_erasure_policy(at.tables, bucket.id, None)?;
    arrival::record_bucket_removal(at, bucket)?;
    row::execute(at.tables, "DELETE FROM buckets WHERE bucket_id = ?1", [sql(bucket.id)])?;
    row::execute(at.tables, "DELETE FROM directories WHERE directory_id = ?1", [sql(bucket.directory)])?;
    inode::touch(at, DirectoryId::new(ROOT), 0)?;
    revoke_keys::revoke_with_bucket(at, &bucket.name, keys)?;
    grant::remove_below(at.tables, &format!("/{}/", bucket.name))
}

/// Whether the bucket or its trash has a file or directory.
pub(crate) fn has_entries(tables: &Connection, bucket: &Bucket, details: Details) -> rusqlite::Result<bool> {
    // A bucket's entry count includes the metadata of its root directory, but not the root directory itself. An empty
    // bucket's count is therefore the root's weight minus 1, and any entry raises it to at least that weight.
    Ok(details.entries >= tree::bucket_and_weight(tables, bucket.directory)?.1)
}

pub(crate) fn find(tables: &Connection, caller: Caller, name: &str) -> Result<(Bucket, Details), ApplyError> {
    let (found, missing) = (bucket::by_name(tables, name)?, Refusal::no_bucket(name));
    let owner = found.as_ref().map(|bucket| owner::acting(tables, caller, name, bucket.owner)).transpose()?;
    check(caller, Action::Own { owner, missing: &missing })?;
    let bucket = found.ok_or(missing)?;
    let details = bucket::details(tables, bucket.id)?.unwrap_or_default();
    Ok((bucket, details))
}

pub(crate) fn check_bucket_count(at: ApplyContext<'_>, owner: &User) -> Result<(), ApplyError> {
    let owned = bucket::of_owner(at.tables, owner.id)?.len() as u64;
    if owned < at.buckets_max {
        return Ok(());
    }
    let message = match owning_group(&owner.name) {
        Some(group) => format!("group '{group}' already owns {owned} buckets"),
        None => format!("user '{}' already owns {owned} buckets", owner.name),
    };
    if level_of_tables(at.tables)? < old_levels::BUCKET_LIMIT {
        return Err(Refusal::access_limit(message).into());
    }
    let message = format!("{message}, and supernode.limits.buckets_per_user_max is {}", at.buckets_max);
    Err(Refusal::access_limit(message).hint("delete a bucket, or ask an administrator to raise the limit").into())
}

/// Adds a bucket's totals to those of `owner`, or subtracts them if `sign` is -1.
pub(crate) fn charge(tables: &Connection, owner: UserId, details: Details, sign: i64) -> rusqlite::Result<()> {
    let (used, entries) = (sign * row::amount(details.used_bytes)?, sign * row::amount(details.entries)?);
    user::adjust_usage(tables, owner, UsageDelta { used, entries, ..UsageDelta::default() })
}
