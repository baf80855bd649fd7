//! The settings and rules of buckets.

use common::ids::BucketId;
use consensus::level_of_tables;
use proto::erasure::v1::Policy;
use proto::objects::v1::{BucketRules, BucketSettings};
use raft_server::row::{self, Encoded, TableRow, sql};
use rusqlite::Connection;

use crate::model::buckets::bucket::Bucket;
use crate::model::changes::feed;
use crate::model::command_cache;
use crate::model::counter::{ERASURE_BUCKETS, TIER_POLICY};
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(old_levels::OBJECTS);

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct Configuration in bucket_settings {
        pub(crate) bucket: BucketId = bucket_id,
        /// Grows with every change.
        pub(crate) revision: u64,
        pub(crate) settings: Encoded<BucketSettings>,
        pub(crate) rules: Encoded<BucketRules>,
    }
}

/// The settings of a new bucket. Older buckets have no `purges_trash`, so their trash stays strict.
pub(super) fn initial(tables: &Connection) -> rusqlite::Result<BucketSettings> {
    Ok(BucketSettings {
        purges_trash: level_of_tables(tables)? >= old_levels::TRASH_RULES,
        ..BucketSettings::default()
    })
}

/// Stores the settings of a new bucket, unless they are the default.
pub(super) fn insert_initial(tables: &Connection, bucket: BucketId) -> rusqlite::Result<()> {
    let settings = initial(tables)?;
    if settings == BucketSettings::default() {
        return Ok(());
    }
    store(tables, Configuration { bucket, revision: 0, settings: Encoded(settings), rules: Encoded::default() })
}

/// Reads only the settings, which are small.
pub(crate) fn of_bucket(tables: &Connection, bucket: BucketId) -> rusqlite::Result<BucketSettings> {
    let query = "SELECT settings FROM bucket_settings WHERE bucket_id = ?1";
    let read = || Ok(TABLES.first::<Encoded<BucketSettings>>(tables, query, [sql(bucket)])?.unwrap_or_default().0);
    command_cache::get_or_read(tables, |cache| &mut cache.buckets.settings, &bucket, read)
}

pub(crate) fn configuration(tables: &Connection, bucket: BucketId) -> rusqlite::Result<Configuration> {
    let found = row::first(tables, "SELECT * FROM bucket_settings WHERE bucket_id = ?1", [sql(bucket)])?;
    Ok(found.unwrap_or(Configuration { bucket, revision: 0, settings: Encoded::default(), rules: Encoded::default() }))
}

/// The configuration of the first bucket after `bucket` that has one.
pub(crate) fn next_after(tables: &Connection, bucket: BucketId) -> rusqlite::Result<Option<Configuration>> {
    row::first(tables, "SELECT * FROM bucket_settings WHERE bucket_id > ?1 ORDER BY bucket_id LIMIT 1", [sql(bucket)])
}

/// Like [`next_after`], but reads only the settings.
pub(crate) fn settings_after(
    tables: &Connection,
    bucket: BucketId,
) -> rusqlite::Result<Option<(BucketId, BucketSettings)>> {
    let query = "SELECT bucket_id, settings FROM bucket_settings WHERE bucket_id > ?1 ORDER BY bucket_id LIMIT 1";
    Ok(row::first(tables, query, [sql(bucket)])?.map(|(bucket, Encoded(settings))| (bucket, settings)))
}

/// The settings that readers of `bucket` see. A snapshot has no history, locks or rules.
pub(crate) fn shown(tables: &Connection, bucket: &Bucket) -> rusqlite::Result<BucketSettings> {
    if bucket.view.is_live() { of_bucket(tables, bucket.id) } else { Ok(BucketSettings::default()) }
}

pub(super) fn store(tables: &Connection, changed: Configuration) -> rusqlite::Result<()> {
    record_erasure_policy(tables, changed.bucket, changed.settings.0.erasure)?;
    let old = of_bucket(tables, changed.bucket)?;
    if old.records_changes != changed.settings.0.records_changes {
        feed::reset(tables, changed.bucket, !old.records_changes, changed.revision)?;
    }
    if old.accept_lower_tolerance != changed.settings.0.accept_lower_tolerance {
        TIER_POLICY.next(tables)?;
    }
    row::execute(tables, "DELETE FROM bucket_settings WHERE bucket_id = ?1", [sql(changed.bucket)])?;
    Configuration { revision: changed.revision + 1, ..changed }.insert(tables)
}

/// Announces a changed policy to the clusters. Call it before the settings of `bucket` are replaced or deleted.
pub(super) fn record_erasure_policy(
    tables: &Connection,
    bucket: BucketId,
    new: Option<Policy>,
) -> rusqlite::Result<()> {
    let old = of_bucket(tables, bucket)?.erasure;
    if old == new {
        return Ok(());
    }
    let others = ERASURE_BUCKETS.get(tables)?.saturating_sub(old.is_some().into());
    ERASURE_BUCKETS.set(tables, others + u64::from(new.is_some()))?;
    TIER_POLICY.next(tables).map(drop)
}
