//! Rows of unfinished multipart uploads. Their parts are versions without a name, listed in `extents`.

use common::ids::{BucketId, UserId, VersionId};
use common::lifecycle::VersionEvent;
use common::time::ClusterTime;
use prost::Message;
use proto::names_log::v1 as log;
use raft_server::row::{self, Encoded, NUMBER_MAX, TableRow, amount, sql};
use rusqlite::Connection;

use crate::core::metadata::entry_weight;
use crate::core::refusal::Refusal;
use crate::model::buckets::bucket;
use crate::model::error::ApplyError;
use crate::model::trash::trash_item;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;
use crate::model::versions::extents::{self, Extent};
use crate::model::versions::version;

const TABLES: AddedAt = AddedAt(old_levels::OBJECTS);

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct Multipart in multiparts {
        /// Also the id of the version that the upload creates.
        pub(crate) id: VersionId = multipart_id,
        pub(crate) bucket: BucketId = bucket_id,
        pub(crate) key: String,
        pub(crate) user: UserId = user_id,
        /// The metadata and attributes of the version.
        pub(crate) metadata: Encoded<log::MetadataList>,
        pub(crate) created_wall_millis: u64,
        /// When it was created, or last received a part.
        pub(crate) touched: ClusterTime = touched_millis,
    }
}

impl Multipart {
    fn weight(&self) -> rusqlite::Result<i64> {
        amount(entry_weight(self.metadata.0.encoded_len() as u64))
    }

    pub(crate) fn create(&self, tables: &Connection) -> rusqlite::Result<()> {
        self.insert(tables)?;
        bucket::charge(tables, self.bucket, 0, self.weight()?)
    }

    /// Makes `blob` the part `number`, and discards an earlier upload of that part.
    pub(crate) fn add_part(
        &self,
        tables: &Connection,
        number: u32,
        blob: VersionId,
        now: ClusterTime,
    ) -> rusqlite::Result<()> {
        if let Some(earlier) = extents::take(tables, self.id, number)? {
            self.discard_part(tables, earlier)?;
        }
        Extent { version: self.id, number, blob, start_bytes: 0 }.insert(tables)?;
        let statement = "UPDATE multiparts SET touched_millis = ?2 WHERE multipart_id = ?1";
        row::execute(tables, statement, (sql(self.id), sql(now)))
    }

    /// The total size of the uploaded parts, apart from the part `number`. Needs level `DIRECTORY_QUOTAS`.
    pub(crate) fn bytes_without_part(&self, tables: &Connection, number: u32) -> rusqlite::Result<u64> {
        let query = "SELECT part_bytes - coalesce((SELECT size_bytes FROM extents e
                         CROSS JOIN versions v ON v.version_id = e.blob_id WHERE e.version_id = ?1 AND number = ?2), 0)
                     FROM multipart_sizes WHERE multipart_id = ?1";
        row::one(tables, query, (sql(self.id), number))
    }

    pub(crate) fn discard_part(&self, tables: &Connection, blob: VersionId) -> rusqlite::Result<()> {
        version::transition(tables, blob, VersionEvent::Trash, 0)?;
        trash_item::schedule_release(tables, self.bucket, blob)
    }

    /// Deletes the upload and returns its parts, which the caller must keep or discard.
    pub(crate) fn remove(&self, tables: &Connection) -> rusqlite::Result<Vec<Extent>> {
        row::execute(tables, "DELETE FROM multiparts WHERE multipart_id = ?1", [sql(self.id)])?;
        bucket::charge(tables, self.bucket, 0, -self.weight()?)?;
        extents::take_all(tables, self.id)
    }

    pub(crate) fn abort(&self, tables: &Connection) -> rusqlite::Result<()> {
        self.remove(tables)?.into_iter().try_for_each(|part| self.discard_part(tables, part.blob))
    }
}

pub(crate) fn by_id(tables: &Connection, id: u64) -> rusqlite::Result<Option<Multipart>> {
    row::first(tables, "SELECT * FROM multiparts WHERE multipart_id = ?1", [sql(id.min(NUMBER_MAX))])
}

/// The upload `id`, if it writes to `key` in `bucket`.
pub(crate) fn find(tables: &Connection, bucket: BucketId, key: &str, id: u64) -> Result<Multipart, ApplyError> {
    let found = by_id(tables, id)?.filter(|upload| upload.bucket == bucket && upload.key == key);
    Ok(found.ok_or_else(|| Refusal::no_multipart(id))?)
}

/// The next upload in `bucket` after (`key`, `id`), in order of key and then id.
pub(crate) fn next(tables: &Connection, bucket: BucketId, key: &str, id: u64) -> rusqlite::Result<Option<Multipart>> {
    let query = "SELECT * FROM multiparts WHERE bucket_id = ?1 AND (key, multipart_id) > (?2, ?3)
                 ORDER BY key, multipart_id LIMIT 1";
    TABLES.first(tables, query, (sql(bucket), key, sql(id.min(NUMBER_MAX))))
}

/// The upload that has been idle longest, if it has received no part since `since`.
pub(crate) fn longest_idle(tables: &Connection, since: ClusterTime) -> rusqlite::Result<Option<Multipart>> {
    let query = "SELECT * FROM multiparts WHERE touched_millis < ?1 ORDER BY touched_millis LIMIT 1";
    row::first(tables, query, [sql(since)])
}
