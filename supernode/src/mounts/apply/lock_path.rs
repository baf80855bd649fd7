//! Takes and renews WebDAV locks.

use common::error::Kind;
use common::ids::BucketId;
use common::path::RemotePath;
use common::time::ClusterTime;
use proto::error::ErrorCode;
use proto::mounts::v1::{PathLock, Step};
use proto::names_log::v1::demand::Reach;
use proto::rights::Rights;
use raft_server::row::{self, NUMBER_MAX, TableRow, sql};

use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::rules;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::kv_store;
use crate::model::error::ApplyError;
use crate::model::fields::parse_path;
use crate::model::mounts::lock::{self, Lock};
use crate::model::mounts::path_lock::{self, Claim};
use crate::model::mounts::registration::{self, Mount};
use crate::model::names::inode;
use crate::model::names::tree::{self, PathLookup};
use crate::model::versions::version;

const LOCKS_PER_USER_MAX: usize = if cfg!(test) { 4 } else { 1000 };
const LIFETIME_MILLIS_MAX: u64 = 3600 * 1000;
const OWNER_BYTES_MAX: usize = 4096;

/// Stores the registration `new`, whose id `known` has so far. Returns whether a lock began.
pub(super) fn register(
    at: ApplyContext<'_>,
    caller: Caller,
    step: Step,
    known: Option<Mount>,
    new: Mount,
) -> Result<bool, ApplyError> {
    let tables = at.tables;
    let description = &new.description.0;
    let is_valid = |lock: &&PathLock| lock.owner.len() <= OWNER_BYTES_MAX && !description.exclusive;
    let lock = description.lock.as_ref().filter(is_valid).ok_or_else(|| {
        let message = format!("a WebDAV lock has no lease, and an owner of at most {OWNER_BYTES_MAX} bytes");
        Refusal::invalid(ErrorCode::Invalid, message)
    })?;
    let lifetime = lock.lifetime_millis.min(LIFETIME_MILLIS_MAX);
    let expires = ClusterTime::from_millis(at.now.as_millis().saturating_add(lifetime).min(NUMBER_MAX));
    let path = parse_path(&description.path)?;
    let bucket = rules::authorize(tables, caller, &path, Rights::WRITE)?.bucket;
    if step == Step::Renew || known.is_some() {
        if !known.is_some_and(|it| it.is_path_lock() && it.is_live(at.now) && it.description.0.path == path.as_str()) {
            let message = format!("the lock on {path} has expired or was broken");
            return Err(Refusal::new(Kind::Conflict, ErrorCode::LeaseLost, message).into());
        }
        let statement = "UPDATE mounts SET renewed_millis = ?2, expires_millis = ?3 WHERE mount_id = ?1";
        row::execute(tables, statement, (sql(new.id), sql(at.now), sql(expires)))?;
        return Ok(false);
    }
    kv_store::require_file_bucket(tables, &bucket)?;
    let own = registration::of_user(tables, caller.id)?.into_iter().filter(Mount::is_path_lock);
    let (live, ended): (Vec<_>, Vec<_>) = own.partition(|it| it.is_live(at.now));
    if live.len() >= LOCKS_PER_USER_MAX {
        return Err(Refusal::access_limit(format!("you already hold {LOCKS_PER_USER_MAX} WebDAV locks")).into());
    }
    at.demand_lock(&path, if lock.deep { Reach::Tree } else { Reach::Entry })?;
    let claim = Claim { path: &path, is_deep: lock.deep, is_shared: lock.shared };
    // If a lease conflicts too, the refusal names the WebDAV lock.
    path_lock::check(at, claim)?;
    let mut locks = locks_of_mounts(at, bucket.id, tree::lookup(tables, &bucket, &path)?, &path, lock.deep)?;
    locks.retain(|other| other.is_exclusive || !lock.shared);
    path_lock::take_over(at, claim, path.as_str(), &locks)?;
    ended.iter().try_for_each(|it| registration::remove(tables, it.id))?;
    let statement = "INSERT INTO path_locks (mount_id, path, is_deep, is_shared) VALUES (?1, ?2, ?3, ?4)";
    row::execute(tables, statement, (sql(new.id), path.as_str(), lock.deep, lock.shared))?;
    Mount { expires, ..new }.insert(tables)?;
    Ok(true)
}

fn locks_of_mounts(
    at: ApplyContext<'_>,
    bucket: BucketId,
    found: PathLookup,
    path: &RemotePath,
    is_deep: bool,
) -> rusqlite::Result<Vec<Lock>> {
    let inode = match found {
        PathLookup::File { version, .. } => inode::of_version(&version::referenced(at.tables, version)?),
        PathLookup::Directory(_) if is_deep => return lock::below(at.tables, bucket, path),
        PathLookup::Directory(id) => inode::of_directory(at.tables, id)?,
        PathLookup::Nothing { .. } | PathLookup::BelowFile(_) => return Ok(Vec::new()),
    };
    lock::of_file(at.tables, bucket, inode.number)
}
