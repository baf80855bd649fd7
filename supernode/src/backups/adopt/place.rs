//! Chooses the place of an adopted file: its upload path, or `lost+found`.
//!
//! Invariant (P9): a file returns only to the bucket that it was written to, and only if its owner is the same, or that
//! owner's heir. Only administrators can read `lost+found`. A file there keeps the limit on the clusters that may store
//! it.

use common::ids::{BucketId, UserId, VersionId};
use common::path::RemotePath;
use proto::backup::v1::Origin;
use proto::objects::path_of_key;
use raft_server::row::{self, NUMBER_MAX, unreadable};
use rusqlite::Connection;

use crate::core::place::Place as ClusterPlace;
use crate::model::access::heirs;
use crate::model::access::revoke_keys::BucketKeys;
use crate::model::access::user::{self, User};
use crate::model::apply_context::ApplyContext;
use crate::model::backups::staged::{self, Found};
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::buckets::{create_delete, kv_store, place_setting, settings};
use crate::model::clusters::{self, cluster, spread};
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
    let owner = heirs::owner(tables, UserId::new(origin.owner_id.min(NUMBER_MAX)))?;
    Ok(bucket::by_id(tables, BucketId::new(origin.bucket_id))?.filter(|bucket| bucket.owner == owner))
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

/// The clusters that may store the file of these `parts` in `lost+found`: the place of its original bucket. If that
/// bucket is unknown and may have had a place, they are the clusters that store the file.
pub(super) fn allowed_clusters(tables: &Connection, parts: &[Found]) -> rusqlite::Result<ClusterPlace> {
    if let Some(first) = parts.first()
        && let Some(bucket) = bucket::by_id(tables, BucketId::new(first.origin.bucket_id))?
    {
        return clusters::place::of(tables, bucket.id);
    }
    let mut names = Vec::new();
    if !spread::buckets_with_place(tables)?.is_empty() {
        for location in parts.iter().flat_map(|part| &part.locations) {
            names.extend(cluster::by_number(tables, location.cluster)?.map(|cluster| cluster.name));
        }
    }
    Ok(ClusterPlace::new(names))
}

/// An unused path in the `lost+found` of `bucket`. As in `dbfs salvage`, the newest version of a path gets the plain
/// name.
pub(super) fn lost_and_found(
    tables: &Connection,
    bucket: Bucket,
    id: VersionId,
    path: &str,
    is_whole: bool,
) -> rusqlite::Result<Place> {
    let suffix = suffix(id, is_whole);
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
/// Each value of `allowed` has a spare bucket of its own.
pub(super) fn private_bucket(
    at: ApplyContext<'_>,
    admin: &User,
    wall_millis: u64,
    allowed: &ClusterPlace,
) -> rusqlite::Result<Bucket> {
    let tables = at.tables;
    let numbered = (2_u64..).map(|number| format!("{SPARE_BUCKET}-{number}"));
    let own = allowed.is_anywhere().then(|| admin.name.clone());
    for name in own.into_iter().chain([SPARE_BUCKET.to_owned()]).chain(numbered) {
        let is_reserved = user::by_name(tables, &name)?.is_some_and(|user| user.id != admin.id);
        if !is_reserved && bucket::by_name(tables, &name)?.is_none() {
            let id = create_delete::insert(at, &name, admin.id, wall_millis, BucketKeys::Revoked)?;
            if !allowed.is_anywhere() {
                place_setting::insert(tables, id, allowed)?;
            }
        }
        if let Some(bucket) = bucket::by_name(tables, &name)?
            && bucket.owner == admin.id
            && clusters::place::of(tables, bucket.id)? == *allowed
            && is_suitable(tables, &bucket)?
        {
            return Ok(bucket);
        }
    }
    Err(unreadable("no bucket name is unused"))
}

/// Whether no grant or link reaches `lost+found`, and its files can be deleted.
fn is_suitable(tables: &Connection, bucket: &Bucket) -> rusqlite::Result<bool> {
    let links = "SELECT EXISTS (SELECT 1 FROM share_targets WHERE prefix = ?1)
                     OR EXISTS (SELECT 1 FROM share_targets WHERE prefix >= ?2 || '/' AND prefix < ?2 || '0')";
    let root = format!("/{}/", bucket.name);
    let top = format!("/{}/{DIRECTORY}", bucket.name);
    Ok(bucket::details(tables, bucket.id)?.is_none_or(|details| details.grants == 0)
        && !row::one::<bool>(tables, links, (root, top))?
        && !kv_store::is_store(tables, bucket.id)?
        && settings::of_bucket(tables, bucket.id)?.object_lock.is_none())
}
