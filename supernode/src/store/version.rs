//! Rows of versions that are published or in the trash. A released version has no row here, and appears only in the
//! outbox.

use common::ids::{BucketId, Digest, UserId, VersionId};
use common::lifecycle::{Version as State, VersionEvent};
use prost::Message;
use proto::names_log::v1 as log;
use rusqlite::Connection;
use service::row::{self, Encoded, amount, sql, unreadable};

use super::cluster::ClusterNumber;
use super::replication::{backlog, location};
use super::schema::has_replication;
use super::user::Change;
use super::{bucket, content, moves, user};
use crate::core::metadata::entry_weight;

service::row! {
    #[derive(Clone, Debug)]
    pub(crate) struct Version in versions {
        pub(crate) id: VersionId = version_id,
        pub(crate) state: State,
        pub(crate) bucket: BucketId = bucket_id,
        pub(crate) user: UserId = user_id,
        /// [`ClusterNumber::NONE`] if the content is stored inline.
        pub(crate) cluster: ClusterNumber,
        pub(crate) size_bytes: u64,
        /// BLAKE3 of its content.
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
    /// The version's contribution to the totals of the bucket's owner.
    pub(crate) fn totals(&self) -> rusqlite::Result<Change> {
        let entries = amount(entry_weight(self.metadata.0.encoded_len() as u64))?;
        Ok(Change { used: amount(self.size_bytes)?, entries, ..Change::default() })
    }
}

/// Returns a version that another row refers to, and that must therefore exist.
/// Errors: the version has no row, which means that the state is damaged.
fn referenced(connection: &Connection, id: VersionId) -> rusqlite::Result<Version> {
    by_id(connection, id)?
        .ok_or_else(|| unreadable(format!("a file or the trash refers to version {id}, which has no row")))
}

/// Applies the lifecycle `event` to the version. `trash_id` is the id of its new trash row, or 0 if it has none.
pub(crate) fn transition(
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

pub(crate) fn set_cluster(connection: &Connection, id: VersionId, cluster: ClusterNumber) -> rusqlite::Result<()> {
    row::execute(connection, "UPDATE versions SET cluster = ?2 WHERE version_id = ?1", (sql(id), sql(cluster)))
}

/// Releases a version from the trash and deletes its row. Inline content is deleted too; for other content, a release
/// stays in each cluster's outbox until the cluster has recorded it. This cannot be undone (P6: the intent was
/// committed earlier, and the version has waited in the trash). Returns the version's size in bytes.
pub(crate) fn release(connection: &Connection, id: VersionId) -> rusqlite::Result<u64> {
    let version = referenced(connection, id)?;
    version.state.next(VersionEvent::Release).map_err(unreadable)?;
    row::execute(connection, "DELETE FROM versions WHERE version_id = ?1", [sql(id)])?;
    if version.cluster == ClusterNumber::NONE {
        content::remove(connection, id)?;
    }
    for found in location::of(connection, id, version.cluster)? {
        location::release(connection, found)?;
    }
    if has_replication(connection)? {
        backlog::remove(connection, id)?;
    }
    moves::remove(connection, id)?;
    let Change { used, entries, .. } = version.totals()?;
    let owner = bucket::owner(connection, version.bucket)?;
    user::change(connection, owner, Change { used: -used, entries: -entries, ..Change::default() })?;
    Ok(version.size_bytes)
}
