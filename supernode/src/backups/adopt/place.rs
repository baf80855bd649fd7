//! Chooses the place of an adopted file: its upload path, or `lost+found`.
//!
//! Invariant (P9): a file returns only to the bucket that it was written to, and only if its owner is the same.
//! Only administrators can read `lost+found`.

use common::ids::{BucketId, VersionId};
use common::path::RemotePath;
use proto::backup::v1::Origin;
use proto::objects::path_of_key;
use raft_server::row::{self, unreadable};
use rusqlite::Connection;

use crate::model::access::revoke_keys::BucketKeys;
use crate::model::access::user::{self, User};
use crate::model::apply_context::ApplyContext;
use crate::model::backups::staged;
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::buckets::{create_delete, kv_store, settings};
use crate::model::clusters;
use crate::model::names::slot::Slot;
use crate::model::names::tree;

const DIRECTORY: &str = "lost+found";
/// The bucket for [`DIRECTORY`] if the administrator's own bucket is not suitable.
const SPARE_BUCKET: &str = "lost-found";

pub(super) struct Place {
    pub(super) bucket: Bucket,
    pub(super) slot: Slot,
}

pub(super) fn original_bucket(tables: &Connection, origin: &Origin) -> rusqlite::Result<Option<Bucket>> {
    Ok(bucket::by_id(tables, BucketId::new(origin.bucket_id))?.filter(|bucket| bucket.owner.get() == origin.owner_id))
}

/// Returns `None` if the bucket is gone, or if the path is a directory or lies below a file.
pub(super) fn original(tables: &Connection, origin: &Origin) -> rusqlite::Result<Option<Place>> {
    let (Some(bucket), Ok(path)) = (original_bucket(tables, origin)?, origin.path.parse::<RemotePath>()) else {
        return Ok(None);
    };
    let slot = if path.bucket() != Some(bucket.name.as_str()) {
        None
    } else if origin.key.is_empty() {
        Slot::of_path(tables, &path, tree::lookup(tables, &bucket, &path)?)?
    } else if path_of_key(&bucket.name, &origin.key).is_ok() {
        Some(Slot::of_key(tables, &bucket, &origin.key)?).filter(|slot| slot.blocker_path().is_none())
    } else {
        None
    };
    Ok(slot.map(|slot| Place { bucket, slot }))
}

/// The end of a name that tells the version `id` from others with the same path.
pub(super) fn suffix(id: VersionId, is_whole: bool) -> String {
    format!(".~{}{id}~", if is_whole { "" } else { "maybe-partial-" })
}

/// An unused path in `lost+found`. As in `dbfs salvage`, the newest version of a path gets the plain name.
pub(super) fn lost_and_found(
    at: ApplyContext<'_>,
    admin: &User,
    wall_millis: u64,
    id: VersionId,
    path: &str,
    is_whole: bool,
) -> rusqlite::Result<Place> {
    let tables = at.tables;
    let suffix = suffix(id, is_whole);
    let bucket = private_bucket(at, admin, wall_millis)?;
    let top = format!("/{}/{DIRECTORY}", bucket.name);
    let is_known = path.starts_with('/');
    let plain = (is_known && is_whole && !staged::has_path(tables, path)?).then(|| format!("{top}{path}"));
    let names = plain.into_iter().chain(is_known.then(|| format!("{top}{path}{suffix}")));
    let names = names.chain([format!("{top}/{}", suffix.trim_start_matches('.'))]);
    // The last resort is needed if `lost+found` is a file.
    let names = names.chain((1_u64..).map(|number| format!("{top}-{number}{suffix}")));
    for path in names.filter_map(|text| text.parse::<RemotePath>().ok()) {
        let slot = Slot::of_path(tables, &path, tree::lookup(tables, &bucket, &path)?)?;
        if let Some(slot) = slot.filter(|slot| slot.current.is_none()) {
            return Ok(Place { bucket, slot });
        }
    }
    Err(unreadable("lost+found has no unused name"))
}

/// The administrator's own bucket if it is private, and otherwise a spare bucket, which is created if necessary.
fn private_bucket(at: ApplyContext<'_>, admin: &User, wall_millis: u64) -> rusqlite::Result<Bucket> {
    let tables = at.tables;
    let numbered = (2_u64..).map(|number| format!("{SPARE_BUCKET}-{number}"));
    for name in [admin.name.clone(), SPARE_BUCKET.to_owned()].into_iter().chain(numbered) {
        let is_reserved = user::by_name(tables, &name)?.is_some_and(|user| user.id != admin.id);
        if !is_reserved && bucket::by_name(tables, &name)?.is_none() {
            create_delete::insert(at, &name, admin.id, wall_millis, BucketKeys::Revoked)?;
        }
        if let Some(bucket) = bucket::by_name(tables, &name)?
            && bucket.owner == admin.id
            && is_suitable(tables, &bucket)?
        {
            return Ok(bucket);
        }
    }
    Err(unreadable("no bucket name is unused"))
}

/// Whether no grant or link reaches `lost+found`, its files can be deleted, and no place would move them.
fn is_suitable(tables: &Connection, bucket: &Bucket) -> rusqlite::Result<bool> {
    let links = "SELECT EXISTS (SELECT 1 FROM share_targets WHERE prefix = ?1)
                     OR EXISTS (SELECT 1 FROM share_targets WHERE prefix >= ?2 || '/' AND prefix < ?2 || '0')";
    let root = format!("/{}/", bucket.name);
    let top = format!("/{}/{DIRECTORY}", bucket.name);
    Ok(bucket::details(tables, bucket.id)?.is_none_or(|details| details.grants == 0)
        && !row::one::<bool>(tables, links, (root, top))?
        && clusters::place::of(tables, bucket.id)?.is_anywhere()
        && !kv_store::is_store(tables, bucket.id)?
        && settings::of_bucket(tables, bucket.id)?.object_lock.is_none())
}
