//! Lists the quotas of directories and buckets.
//!
//! Invariant (P9): a caller learns the limit and the usage of a directory that she may list. Of a directory above a
//! path where she may write, she learns only the room. Neither a page nor its token depends on any other quota.

use common::ids::DirectoryId;
use common::path::RemotePath;
use proto::buckets::v1 as wire;
use proto::rights::Rights;
use rusqlite::Connection;

use crate::core::directory_quota::{DirectoryQuota, Limits, contains};
use crate::core::headroom::Unit;
use crate::core::page;
use crate::core::permission::Caller;
use crate::core::quota::{Quota, Scope};
use crate::core::refusal::Refusal;
use crate::model::access::rules;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::buckets::usage;
use crate::model::error::ApplyError;
use crate::model::fields::{parse_path, path_in};
use crate::model::mounts::registration::is_share_link;
use crate::model::names::tree::{self, PathLookup};
use crate::model::quotas::{room, table};

/// The most quotas in a page, and the most buckets that it covers.
const PAGE_MAX: usize = if cfg!(test) { 2 } else { 1000 };

/// One page of the quotas above, at and below `path`. A position is the name of a finished bucket, or else the path of
/// the last quota.
pub(super) fn list(
    at: ApplyContext<'_>,
    caller: Caller,
    path: &RemotePath,
    page_token: &str,
) -> Result<wire::ListPathQuotasReply, ApplyError> {
    let position = page::position(page_token)?.unwrap_or_default();
    let mut reply = wire::ListPathQuotasReply::default();
    if is_share_link(at.tables, caller)? {
        return Ok(reply);
    }
    let buckets =
        if path.is_root() { buckets_from(at.tables, caller, &position)? } else { bucket_of(at.tables, caller, path)? };
    for bucket in &buckets {
        let top = if path.is_root() { path_in(bucket, "")? } else { path.clone() };
        let after = if contains(&format!("/{}", bucket.name), &position) { position.as_str() } else { "" };
        reply.quotas.extend(list_in(at, caller, bucket, &top, after, PAGE_MAX - reply.quotas.len())?);
        if let Some(last) = reply.quotas.get(PAGE_MAX - 1) {
            reply.next_page_token = page::token(&last.path);
            return Ok(reply);
        }
    }
    reply.next_page_token = buckets.get(PAGE_MAX - 1).map(|last| page::token(&last.name)).unwrap_or_default();
    Ok(reply)
}

/// Up to [`PAGE_MAX`] buckets in which `caller` has a right, and which the listing has not finished at `position`.
fn buckets_from(tables: &Connection, caller: Caller, position: &str) -> Result<Vec<Bucket>, ApplyError> {
    let unfinished = position.strip_prefix('/').and_then(|path| path.split('/').next());
    let name = unfinished.unwrap_or(position);
    let visible = rules::visible(tables, caller, &RemotePath::root(), Rights::ALL)?;
    let buckets = match rules::buckets_in(tables, &visible)? {
        Some(buckets) => buckets,
        None => {
            bucket::by_name(tables, name)?.into_iter().chain(bucket::after(tables, name, PAGE_MAX as u32)?).collect()
        }
    };
    let is_left = |bucket: &Bucket| bucket.name.as_str() > name || Some(bucket.name.as_str()) == unfinished;
    Ok(buckets.into_iter().filter(is_left).take(PAGE_MAX).collect())
}

/// The bucket of `path`, or none for a snapshot.
/// Errors: `caller` has no right at or below `path`, or can see that it does not exist.
fn bucket_of(tables: &Connection, caller: Caller, path: &RemotePath) -> Result<Vec<Bucket>, ApplyError> {
    let (bucket, rules) = rules::rules(tables, caller, path)?;
    let has_right = rules::has_any_below(tables, caller, path, Rights::ALL)?;
    let bucket = bucket.filter(|_| has_right).ok_or_else(|| Refusal::no_path(path))?;
    if rules.may_see_entry(caller)
        && matches!(tree::lookup(tables, &bucket, path)?, PathLookup::Nothing { .. } | PathLookup::BelowFile(_))
    {
        return Err(Refusal::no_path(path).into());
    }
    Ok(Vec::from_iter(bucket.view.is_live().then_some(bucket)))
}

/// Up to `limit` quotas of `bucket` that concern `top`, and whose paths sort after `after`.
fn list_in(
    at: ApplyContext<'_>,
    caller: Caller,
    bucket: &Bucket,
    top: &RemotePath,
    after: &str,
    limit: usize,
) -> Result<Vec<wire::PathQuota>, ApplyError> {
    let tables = at.tables;
    let mut quotas = with_bucket(tables, bucket)?;
    quotas.retain(|it| {
        it.path.as_str() > after && (contains(&it.path, top.as_str()) || contains(top.as_str(), &it.path))
    });
    let mut listed = Vec::new();
    if quotas.is_empty() {
        return Ok(listed);
    }
    let writable = rules::visible(tables, caller, top, Rights::WRITE)?;
    let writable =
        Vec::from_iter(writable.subtrees().map(|below| format!("{top}/{below}").trim_end_matches('/').to_owned()));
    for quota in quotas {
        if listed.len() == limit {
            break;
        }
        let written = writable.iter().find(|path| contains(&quota.path, path));
        let sees_usage = room::may_list(tables, caller, &quota.path)?;
        if !sees_usage && written.is_none() {
            continue;
        }
        let described = describe(at, caller, bucket, &parse_path(written.unwrap_or(&quota.path))?, quota)?;
        listed.push(if sees_usage { described } else { hide_usage(described) });
    }
    Ok(listed)
}

/// The quotas of `bucket` and of its directories, in order of path.
fn with_bucket(tables: &Connection, bucket: &Bucket) -> rusqlite::Result<Vec<DirectoryQuota>> {
    let mut quotas = table::of_bucket(tables, bucket.id)?;
    let directory = bucket.directory;
    let limits = limits_of(tables, bucket, directory)?;
    if !limits.is_empty() {
        quotas.retain(|quota| quota.directory != directory);
        let used = table::usage(tables, directory)?;
        quotas.insert(0, DirectoryQuota { directory, path: format!("/{}", bucket.name), limits, used });
    }
    Ok(quotas)
}

/// The limits of `directory`. Those of a bucket's own directory include the bucket's limit on bytes.
pub(super) fn limits_of(tables: &Connection, bucket: &Bucket, directory: DirectoryId) -> rusqlite::Result<Limits> {
    let limits = table::limits(tables, directory)?;
    if directory != bucket.directory {
        return Ok(limits);
    }
    Ok(Limits { bytes: bucket::details(tables, bucket.id)?.and_then(|details| details.quota_bytes), ..limits })
}

/// All figures of `quota`. The room in a bucket includes the trash that `caller` may purge by writing at `written`.
pub(super) fn describe(
    at: ApplyContext<'_>,
    caller: Caller,
    bucket: &Bucket,
    written: &RemotePath,
    quota: DirectoryQuota,
) -> rusqlite::Result<wire::PathQuota> {
    let tables = at.tables;
    let mut used_bytes = quota.used.bytes;
    let mut room_bytes = quota.left(Unit::Bytes);
    if quota.directory == bucket.directory {
        used_bytes = bucket::details(tables, bucket.id)?.unwrap_or_default().used_bytes;
        let viewer = room::Viewer { tables, caller, bucket, path: written };
        let usage = viewer.narrow(at, usage::of_bucket(tables, bucket)?)?;
        room_bytes = Quota::new(quota.limits.bytes, used_bytes, 0).with_usage(Scope::Bucket, usage).room();
    }
    Ok(wire::PathQuota {
        usage_hidden: false,
        limit_bytes: quota.limits.bytes,
        used_bytes: Some(used_bytes),
        room_bytes,
        limit_files: quota.limits.files,
        used_files: Some(quota.used.files),
        room_files: quota.left(Unit::Files),
        path: quota.path,
    })
}

fn hide_usage(quota: wire::PathQuota) -> wire::PathQuota {
    let wire::PathQuota { path, room_bytes, room_files, .. } = quota;
    wire::PathQuota { path, usage_hidden: true, room_bytes, room_files, ..Default::default() }
}
