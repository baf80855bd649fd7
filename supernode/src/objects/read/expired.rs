//! Finds the expired versions and multipart uploads of one bucket, page by page.

use common::ids::BucketId;
use common::time::ClusterTime;
use proto::names_log::v1 as log;
use rusqlite::Connection;
use service::row::NUMBER_MAX;

use super::Object;
use super::list::{self, Scope};
use crate::core::attributes::check_unlocked;
use crate::model::buckets::bucket;
use crate::model::names::history;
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
        let objects = list::page(tables, &bucket, scope, &mut pager, id.map(|id| (key.as_str(), id)))?;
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
            if self.is_expired(tables, object, now, wall_millis)? {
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

    fn is_expired(&self, tables: &Connection, object: &Object, now: ClusterTime, wall: u64) -> rusqlite::Result<bool> {
        let place = match object.since {
            None => VersionRank::Current { modified_wall_millis: object.entry.modified_wall_millis },
            Some(_) if object.latest => {
                let sequence = history::by_version(tables, object.version)?.map_or(NUMBER_MAX, |row| row.sequence);
                if history::before(tables, self.bucket, &object.key, sequence)?.is_some() {
                    return Ok(false);
                }
                VersionRank::LoneMarker
            }
            Some(_) if check_unlocked("", &object.attributes, now, false).is_err() => return Ok(false),
            Some(since) => VersionRank::Earlier {
                age_millis: now.as_millis().saturating_sub(since.as_millis()),
                newer: self.newer,
            },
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
