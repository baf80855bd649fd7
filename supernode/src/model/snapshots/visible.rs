//! Finds the snapshots that a caller may list. Only the current rights at the whole bucket count (P9).

use common::path::RemotePath;
use proto::rights::Rights;
use raft_server::row::NUMBER_MAX;
use rusqlite::Connection;

use crate::core::permission::Caller;
use crate::model::access::rules;
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::error::ApplyError;
use crate::model::fields::path_in;
use crate::model::names::tree::{self, PathLookup};
use crate::model::snapshots::saved;
use crate::model::snapshots::snapshot::{self, Snapshot, View};

/// The snapshots of `bucket`, or none if `caller` may not list them.
pub(crate) fn visible(tables: &Connection, caller: Caller, bucket: &Bucket) -> Result<Vec<Snapshot>, ApplyError> {
    let snapshots = snapshot::of_bucket(tables, bucket.id)?;
    let rights = || rules::rights(tables, caller.with_public(false), &path_in(bucket, "")?).map_err(ApplyError::from);
    Ok(if !snapshots.is_empty() && rights()?.contains(Rights::LIST) { snapshots } else { Vec::new() })
}

/// The name of the newest snapshot that has the entry at `path`, or an earlier entry under its name. Empty if there is
/// none that `caller` may list. Works at every feature level.
pub(crate) fn holder(tables: &Connection, caller: Caller, path: &RemotePath) -> Result<String, ApplyError> {
    let Some(bucket) = bucket::by_name(tables, path.bucket().unwrap_or_default())? else { return Ok(String::new()) };
    let Some(newest) = snapshot::newest(tables, bucket.id, NUMBER_MAX)? else { return Ok(String::new()) };
    let (directory, saved) = match tree::lookup(tables, &bucket, path)? {
        PathLookup::File { directory, version } => (directory, saved::last_of_version(tables, version)?),
        PathLookup::Directory(id) => (tree::parent_of(tables, id)?, saved::of_directory(tables, id, newest.id)?),
        PathLookup::Nothing { .. } | PathLookup::BelowFile(_) => return Ok(String::new()),
    };
    let is_in_newest = View::of(&newest).entry(tables, directory, path.name().unwrap_or_default())?.is_some();
    let id_max = if is_in_newest { newest.id } else { saved.map_or(0, |saved| saved.snapshot) };
    let found = snapshot::newest(tables, bucket.id, id_max)?;
    let may_list = rules::rights(tables, caller.with_public(false), &path_in(&bucket, "")?)?.contains(Rights::LIST);
    Ok(found.filter(|_| may_list).map(|snapshot| snapshot.name).unwrap_or_default())
}
