//! The limits that a bucket sets on the size and the extension of its files.

use common::ids::BucketId;
use common::path::RemotePath;
use proto::error::ErrorCode;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::refusal::Refusal;
use crate::model::buckets::kv_store;
use crate::model::buckets::settings;
use crate::model::command_cache;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(old_levels::BUCKET_RESTRICTIONS);

#[derive(Clone, Debug, Default)]
pub(crate) struct Restrictions {
    pub(crate) max_file_bytes: Option<u64>,
    /// Normalized by [`proto::extensions`]. Empty allows every name.
    pub(crate) allowed_extensions: Vec<String>,
    /// The bucket of a key-value store accepts no files.
    is_store: bool,
}

impl Restrictions {
    /// Checks a new version.
    pub(crate) fn check(&self, path: &RemotePath, size_bytes: u64) -> Result<(), Refusal> {
        self.check_name(path)?;
        let Some(max) = self.max_file_bytes.filter(|max| size_bytes > *max) else { return Ok(()) };
        let message = format!("the file has {size_bytes} bytes, and the bucket allows at most {max} bytes per file");
        Err(Refusal::invalid(ErrorCode::FileTooLarge, message))
    }

    /// Checks the target of a move or restore. The size is not checked, because the bucket already stores the file.
    pub(crate) fn check_name(&self, path: &RemotePath) -> Result<(), Refusal> {
        if self.is_store {
            return Err(Refusal::store_bucket(path.bucket().unwrap_or_default()));
        }
        let name = path.name().unwrap_or_default();
        if proto::extensions::allow(&self.allowed_extensions, name) {
            return Ok(());
        }
        let allowed = self.allowed_extensions.join(", ");
        let message = format!("'{name}' has none of the extensions that the bucket allows: {allowed}");
        Err(Refusal::invalid(ErrorCode::ExtensionNotAllowed, message))
    }
}

pub(crate) fn of(tables: &Connection, bucket: BucketId) -> rusqlite::Result<Restrictions> {
    let query = "SELECT max_file_bytes, allowed_extensions FROM bucket_restrictions WHERE bucket_id = ?1";
    let read = || TABLES.first(tables, query, [sql(bucket)]);
    let found = command_cache::get_or_read(tables, |cache| &mut cache.buckets.restrictions, &bucket, read)?;
    // The bucket of a key-value store always has a row of restrictions. A bucket without a row is therefore not a
    // store, and the `is_store` query can be skipped.
    let Some((max_file_bytes, list)) = found else {
        return Ok(Restrictions::default());
    };
    let allowed_extensions = list.split_terminator(',').map(str::to_owned).collect();
    Ok(Restrictions { max_file_bytes, allowed_extensions, is_store: kv_store::is_store(tables, bucket)? })
}

pub(crate) fn set(tables: &Connection, bucket: BucketId, restrictions: &Restrictions) -> rusqlite::Result<()> {
    row::execute(
        tables,
        "INSERT OR REPLACE INTO bucket_restrictions (bucket_id, max_file_bytes, allowed_extensions) VALUES (?1, ?2, ?3)",
        (sql(bucket), sql(restrictions.max_file_bytes), restrictions.allowed_extensions.join(",")),
    )
}

/// Whether the bucket may refuse a change for a reason that a mount cannot see.
pub(crate) fn has_rules(tables: &Connection, bucket: BucketId) -> rusqlite::Result<bool> {
    let limits = of(tables, bucket)?;
    Ok(limits.max_file_bytes.is_some()
        || !limits.allowed_extensions.is_empty()
        || settings::of_bucket(tables, bucket)?.object_lock.is_some())
}
