//! Rows of versions that are published, kept in the history, or trashed. A released version has no row here, and
//! appears only in the outbox.

use common::ids::{BucketId, Digest, UserId, VersionId};
use common::lifecycle::{Version as State, VersionEvent};
use prost::Message;
use proto::names_log::v1 as log;
use proto::objects::v1::{Attributes, Origin};
use raft_server::row::{self, Encoded, amount, sql, unreadable};
use rusqlite::Connection;

use crate::core::metadata::entry_weight;
use crate::model::access::user::UsageDelta;
use crate::model::buckets::bucket;
use crate::model::clusters::cluster::ClusterNumber;

raft_server::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct Version in versions {
        pub(crate) id: VersionId = version_id,
        pub(crate) state: State,
        pub(crate) bucket: BucketId = bucket_id,
        pub(crate) user: UserId = user_id,
        /// [`ClusterNumber::NONE`] if the content is stored inline, or consists of extents.
        pub(crate) cluster: ClusterNumber,
        pub(crate) size_bytes: u64,
        /// BLAKE3 of its content, the digest of its parts, or its patch digest until a fold replaces that.
        pub(crate) digest: Digest,
        pub(crate) modified_wall_millis: u64,
        /// In order of key.
        pub(crate) metadata: Encoded<log::MetadataList>,
        /// The id of the version's trash row, or 0 if the version is not in the trash.
        pub(crate) trash_id: u64,
    }
}

pub(crate) fn by_id(connection: &Connection, id: VersionId) -> rusqlite::Result<Option<Version>> {
    row::first(connection, "SELECT * FROM versions WHERE version_id = ?1", [sql(id)])
}

impl Version {
    pub(crate) fn attributes(&self) -> Attributes {
        self.metadata.0.attributes.clone().unwrap_or_default()
    }

    /// Set if the version was imported, or is a copy that keeps an imported ETag.
    pub(crate) fn origin(&self) -> Option<&Origin> {
        self.metadata.0.attributes.as_ref()?.origin.as_deref()
    }

    /// False for an S3 null version, which is written while versioning is not enabled.
    pub(crate) fn is_versioned(&self) -> bool {
        self.metadata.0.attributes.as_ref().is_some_and(|attributes| attributes.versioned)
    }

    /// Whether the file was written through S3.
    pub(crate) fn is_object(&self) -> bool {
        self.metadata.0.attributes.as_ref().is_some_and(|attributes| attributes.digests.is_some())
    }

    /// 0 if the version has its own content.
    pub(crate) fn extent_count(&self) -> u32 {
        self.metadata.0.attributes.as_ref().map_or(0, |attributes| attributes.extents)
    }

    /// Whether `digest` identifies the content, now or before its fold.
    pub(crate) fn has_digest(&self, digest: &[u8]) -> bool {
        let of_patch = self.metadata.0.attributes.as_ref().map(|attributes| attributes.patch_digest.as_ref());
        self.digest.bytes() == digest || (!digest.is_empty() && of_patch == Some(digest))
    }

    /// The version's contribution to the totals of the bucket's owner.
    pub(crate) fn totals(&self) -> rusqlite::Result<UsageDelta> {
        let entries = amount(entry_weight(self.metadata.0.encoded_len() as u64))?;
        Ok(UsageDelta { used: amount(self.size_bytes)?, entries, ..UsageDelta::default() })
    }
}

/// Returns a version that another row refers to, and that must therefore exist.
/// Errors: the version has no row, which means that the state is damaged.
pub(crate) fn referenced(connection: &Connection, id: VersionId) -> rusqlite::Result<Version> {
    by_id(connection, id)?
        .ok_or_else(|| unreadable(format!("a file or the trash refers to version {id}, which has no row")))
}

/// Applies the lifecycle `event` to the version. `trash_id` is the id of its new trash row, or 0 if it has none.
pub(in crate::model) fn transition(
    connection: &Connection,
    id: VersionId,
    event: VersionEvent,
    trash_id: u64,
) -> rusqlite::Result<()> {
    let state = referenced(connection, id)?.state.next(event).map_err(unreadable)?;
    row::execute(
        connection,
        "UPDATE versions SET state = ?2, trash_id = ?3 WHERE version_id = ?1",
        (sql(id), sql(state), sql(trash_id)),
    )
}

pub(crate) fn set_trash_id(connection: &Connection, id: VersionId, trash_id: u64) -> rusqlite::Result<()> {
    row::execute(connection, "UPDATE versions SET trash_id = ?2 WHERE version_id = ?1", (sql(id), sql(trash_id)))
}

pub(in crate::model) fn set_metadata(
    connection: &Connection,
    row: &Version,
    new: log::MetadataList,
) -> rusqlite::Result<()> {
    let weight = amount(entry_weight(new.encoded_len() as u64))?;
    bucket::charge(connection, row.bucket, 0, weight - row.totals()?.entries)?;
    row::execute(
        connection,
        "UPDATE versions SET metadata = ?2 WHERE version_id = ?1",
        (sql(row.id), sql(Encoded(new))),
    )
}

pub(crate) fn set_cluster(connection: &Connection, id: VersionId, cluster: ClusterNumber) -> rusqlite::Result<()> {
    row::execute(connection, "UPDATE versions SET cluster = ?2 WHERE version_id = ?1", (sql(id), sql(cluster)))
}

pub(in crate::model) fn set_digest(connection: &Connection, id: VersionId, digest: Digest) -> rusqlite::Result<()> {
    row::execute(connection, "UPDATE versions SET digest = ?2 WHERE version_id = ?1", (sql(id), sql(digest)))
}
