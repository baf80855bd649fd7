//! The registry of clusters, and the outbox of releases for each of them.

use common::ids::{ClusterGeneration, ClusterId, VersionId};
use proto::names_log::v1 as log;
use raft_server::row::{self, Column, Encoded, sql};
use rusqlite::types::ToSqlOutput;
use rusqlite::{Connection, Row};

/// A short id by which the tables refer to a cluster. It is never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ClusterNumber(u64);

impl ClusterNumber {
    /// No cluster: the content is stored inline in the names group.
    pub(crate) const NONE: Self = Self(0);

    /// Wraps a number that a committed command has assigned.
    pub(crate) const fn new(number: u64) -> Self {
        Self(number)
    }
}

impl Column for ClusterNumber {
    fn read(row: &Row<'_>, at: usize) -> rusqlite::Result<Self> {
        u64::read(row, at).map(Self)
    }

    fn parameter(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        self.0.parameter()
    }
}

raft_server::row! {
    #[derive(Clone, Debug, PartialEq)]
    pub(crate) struct Cluster in clusters {
        pub(crate) number: ClusterNumber = cluster,
        pub(crate) id: ClusterId = cluster_id,
        /// The name in the certificates of its nodes.
        pub(crate) name: String,
        /// Counts the times that the cluster's state was created or rebuilt.
        pub(crate) generation: ClusterGeneration,
        pub(crate) site: String,
        /// The addresses of its members.
        pub(crate) members: Encoded<log::MemberList>,
        /// Sequence number of the last release created for this cluster.
        pub(crate) releases_made: u64,
        /// Sequence number of the last release that the cluster's log has recorded.
        pub(crate) releases_recorded: u64,
        /// Whether the cluster is permanently retired. A retired cluster receives nothing, and its requests are
        /// refused.
        pub(crate) retired: bool,
    }
}

pub(crate) fn by_id(connection: &Connection, id: ClusterId) -> rusqlite::Result<Option<Cluster>> {
    row::first(connection, "SELECT * FROM clusters WHERE cluster_id = ?1", [sql(id)])
}

/// The number of the cluster with this id, without reading the rest of its row.
pub(crate) fn number_of(connection: &Connection, id: ClusterId) -> rusqlite::Result<Option<ClusterNumber>> {
    row::first(connection, "SELECT cluster FROM clusters WHERE cluster_id = ?1", [sql(id)])
}

pub(crate) fn by_number(connection: &Connection, number: ClusterNumber) -> rusqlite::Result<Option<Cluster>> {
    row::first(connection, "SELECT * FROM clusters WHERE cluster = ?1", [sql(number)])
}

pub(crate) fn by_name(connection: &Connection, name: &str) -> rusqlite::Result<Option<Cluster>> {
    row::first(connection, "SELECT * FROM clusters WHERE name = ?1", [name])
}

/// All clusters in order of name.
pub(crate) fn all(connection: &Connection) -> rusqlite::Result<Vec<Cluster>> {
    row::all(connection, "SELECT * FROM clusters ORDER BY name", [])
}

/// Stores what a registered cluster reports about itself.
pub(crate) fn update(
    connection: &Connection,
    cluster: ClusterNumber,
    generation: ClusterGeneration,
    site: &str,
    members: log::MemberList,
) -> rusqlite::Result<()> {
    row::execute(
        connection,
        "UPDATE clusters SET generation = ?2, site = ?3, members = ?4 WHERE cluster = ?1",
        (sql(cluster), sql(generation), site, sql(Encoded(members))),
    )
}

pub(crate) fn retire(connection: &Connection, cluster: ClusterNumber) -> rusqlite::Result<()> {
    row::execute(connection, "UPDATE clusters SET retired = 1 WHERE cluster = ?1", [sql(cluster)])
}

/// Adds a release to the cluster's outbox, unless the cluster is retired.
pub(crate) fn add_release(connection: &Connection, cluster: ClusterNumber, version: VersionId) -> rusqlite::Result<()> {
    let query = "SELECT releases_made + 1 FROM clusters WHERE cluster = ?1 AND retired = 0";
    let Some(sequence) = row::first::<u64>(connection, query, [sql(cluster)])? else {
        return Ok(());
    };
    let statement = "UPDATE clusters SET releases_made = ?2 WHERE cluster = ?1";
    row::execute(connection, statement, (sql(cluster), sql(sequence)))?;
    row::execute(
        connection,
        "INSERT INTO outbox (cluster, sequence, version_id) VALUES (?1, ?2, ?3)",
        (sql(cluster), sql(sequence), sql(version)),
    )
}

/// Deletes the releases up to `sequence` from the outbox, because the cluster's log has recorded them.
pub(crate) fn acknowledge_releases(
    connection: &Connection,
    cluster: ClusterNumber,
    sequence: u64,
) -> rusqlite::Result<()> {
    let parameters = (sql(cluster), sql(sequence));
    row::execute(connection, "DELETE FROM outbox WHERE cluster = ?1 AND sequence <= ?2", parameters)?;
    row::execute(connection, "UPDATE clusters SET releases_recorded = ?2 WHERE cluster = ?1", parameters)
}

/// Returns up to `limit` releases from the outbox as (sequence, version), in order, starting after sequence number
/// `after`.
pub(crate) fn pending_releases(
    connection: &Connection,
    cluster: ClusterNumber,
    after: u64,
    limit: u32,
) -> rusqlite::Result<Vec<(u64, VersionId)>> {
    row::all(
        connection,
        "SELECT sequence, version_id FROM outbox WHERE cluster = ?1 AND sequence > ?2 ORDER BY sequence LIMIT ?3",
        (sql(cluster), sql(after), limit),
    )
}
