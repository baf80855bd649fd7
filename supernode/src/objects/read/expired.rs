//! Finds the expired versions and multipart uploads of one bucket, page by page.

use common::ids::BucketId;
use common::time::ClusterTime;
use proto::names_log::v1 as log;
use raft_server::row::NUMBER_MAX;
use rusqlite::Connection;

use super::Object;
use super::list::{self, Scope};
use crate::core::attributes::{DAY_MILLIS, check_unlocked};
use crate::model::access::past::PastRights;
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::names::history;
use crate::model::names::slot::Slot;
use crate::model::versions::multipart;
use crate::objects::core::expiry::{Candidate, Policy, VersionRank};
use crate::objects::core::key_pager::{KeyPager, KeyRanges};

/// Small, so that the `ExpireObjects` command for one page does not delay requests.
const ITEMS_PER_PAGE: u32 = if cfg!(test) { 3 } else { 256 };

pub(crate) struct Scan {
    bucket: BucketId,
    policy: Policy,
    /// The last key and id that were examined.
    position: (String, Option<u64>),
    /// How many noncurrent versions of that key were examined. They are newer than the versions that remain.
    newer: u32,
    /// The version at `position`, if it has expired. The next page starts from this version, so its removal is deferred
    /// by one page.
    deferred: Option<log::ExpiredVersion>,
    /// Multipart uploads are examined after all versions.
    at_uploads: bool,
}

impl Scan {
    pub(crate) const fn new(bucket: BucketId, policy: Policy) -> Self {
        Self { bucket, policy, position: (String::new(), None), newer: 0, deferred: None, at_uploads: false }
    }

    /// Examines one page. Also returns the scan that continues after it, if there is more.
    pub(crate) fn step(
        mut self,
        tables: &Connection,
        now: ClusterTime,
        wall_millis: u64,
    ) -> rusqlite::Result<(log::ExpireObjects, Option<Self>)> {
        let mut expired = log::ExpireObjects { bucket_id: self.bucket.get(), ..log::ExpireObjects::default() };
        let Some(bucket) = bucket::by_id(tables, self.bucket)? else { return Ok((expired, None)) };
        if self.at_uploads {
            let has_more = self.examine_uploads(tables, wall_millis, &mut expired.multipart_ids)?;
            return Ok((expired, has_more.then_some(self)));
        }
        let (mut key, id) = self.position.clone();
        let scope = if self.policy.expires_current_versions() { Scope::All } else { Scope::KeysWithHistory };
        let mut pager = KeyPager::new(KeyRanges::All, "", "", ITEMS_PER_PAGE, &key, id.is_some());
        let objects =
            list::page(tables, &bucket, scope, PastRights::UNLIMITED, &mut pager, id.map(|id| (key.as_str(), id)))?;
        // If a user has deleted the version at `position`, this page may repeat versions. Reset the count, which is
        // safe because a lower count can only expire fewer versions.
        if history::find(tables, self.bucket, &key, id.unwrap_or(NUMBER_MAX))?.is_none() {
            self.newer = 0;
        }
        expired.versions.extend(self.deferred.take());
        for object in &objects {
            if object.key != key {
                (key, self.newer) = (object.key.clone(), 0);
            }
            if self.is_expired(tables, &bucket, object, now, wall_millis)? {
                let (version, latest) = (object.version.get(), object.latest);
                expired.versions.push(log::ExpiredVersion { key: key.clone(), version, latest });
            }
            self.newer += u32::from(!object.latest && !object.is_marker());
        }
        self.deferred = expired.versions.pop_if(|last| pager.truncated && Some(last.version) == pager.last.1);
        self.at_uploads = !pager.truncated;
        self.position = if self.at_uploads { (String::new(), None) } else { pager.last };
        Ok((expired, Some(self)))
    }

    fn is_expired(
        &self,
        tables: &Connection,
        bucket: &Bucket,
        object: &Object,
        now: ClusterTime,
        wall: u64,
    ) -> rusqlite::Result<bool> {
        let is_imported = object.attributes.origin.as_ref().is_some_and(|origin| !origin.source.is_empty());
        let imported_start = start_of_imported_age(object.entry.modified_wall_millis);
        let place = match object.since.map(|since| now.as_millis().saturating_sub(since.as_millis())) {
            None if is_imported => VersionRank::Current { modified_wall_millis: imported_start },
            None => VersionRank::Current { modified_wall_millis: object.entry.modified_wall_millis },
            Some(age_millis) if object.latest => {
                let sequence = history::by_version(tables, object.version)?.map_or(NUMBER_MAX, |row| row.sequence);
                if history::before(tables, self.bucket, &object.key, sequence)?.is_some() {
                    return Ok(false);
                }
                match is_imported {
                    // The import may not have copied the earlier versions yet.
                    true if age_millis < DAY_MILLIS => return Ok(false),
                    true => VersionRank::ImportedLoneMarker { age_millis: wall.saturating_sub(imported_start) },
                    false => VersionRank::LoneMarker,
                }
            }
            Some(_) if check_unlocked("", &object.attributes, now, false).is_err() => return Ok(false),
            Some(age_millis) if is_imported => VersionRank::Earlier {
                age_millis: imported_age(tables, bucket, object, age_millis, wall)?,
                newer: self.newer,
            },
            Some(age_millis) => VersionRank::Earlier { age_millis, newer: self.newer },
        };
        let size_bytes = object.entry.file.as_ref().map_or(0, |file| file.size_bytes);
        Ok(self.policy.expires(&Candidate { key: &object.key, size_bytes, tags: &object.attributes.tags, place }, wall))
    }

    /// Stops at the first expired upload, because it may have thousands of parts. Returns whether more may follow.
    fn examine_uploads(&mut self, tables: &Connection, wall: u64, expired: &mut Vec<u64>) -> rusqlite::Result<bool> {
        for _ in 0..ITEMS_PER_PAGE {
            let (key, id) = &self.position;
            let Some(upload) = multipart::next(tables, self.bucket, key, id.unwrap_or(0))? else { return Ok(false) };
            let is_expired = self.policy.aborts(&upload.key, wall.saturating_sub(upload.created_wall_millis));
            self.position = (upload.key, Some(upload.id.get()));
            if is_expired {
                expired.push(upload.id.get());
                break;
            }
        }
        Ok(true)
    }
}

/// S3 and MinIO count the days of a rule from the next midnight in UTC.
const fn start_of_imported_age(wall_millis: u64) -> u64 {
    (wall_millis / DAY_MILLIS + 1) * DAY_MILLIS
}

/// How long an imported version has been noncurrent: as in S3, since the time of its successor. A successor from
/// elsewhere may have been moved here long after its time, so `in_history_millis` then limits the age.
fn imported_age(
    tables: &Connection,
    bucket: &Bucket,
    object: &Object,
    in_history_millis: u64,
    wall_millis: u64,
) -> rusqlite::Result<u64> {
    let slot = Slot::of_key(tables, bucket, &object.key)?;
    let sequence = history::by_version(tables, object.version)?.map_or(NUMBER_MAX, |row| row.sequence);
    let Some(successor) = history::successor(tables, bucket.id, &slot, sequence)? else { return Ok(in_history_millis) };
    let replaced = successor.modified_wall_millis().max(object.entry.modified_wall_millis);
    let age_millis = wall_millis.saturating_sub(start_of_imported_age(replaced));
    let source = object.attributes.origin.as_ref().map(|origin| &origin.source);
    let has_same_source = successor.origin(tables, &slot)?.is_some_and(|origin| Some(&origin.source) == source);
    Ok(if has_same_source { age_millis } else { age_millis.min(in_history_millis) })
}
