//! The progress of copies across clusters. The JSON form is a contract with scripts: see `docs/reference/json.md`.

use std::time::Duration;

use common::ids::VersionId;
use common::units::ByteCount;
use proto::names::v1 as names;
use proto::replication::v1 as wire;
use serde::Serialize;
use utoipa::ToSchema;

use crate::json;

/// The state of replication in the installation. File counts include the trash, and uploads that await synchronous
/// replication.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[schema(as = Replication)]
#[non_exhaustive]
pub struct ReplicationStatus {
    /// The number of buckets that keep their files in more than one cluster.
    pub replicated_buckets: u64,
    /// The number of files that need a copy in another cluster.
    pub files_behind: u64,
    /// The total size of these files.
    #[serde(serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub bytes_behind: ByteCount,
    /// How long the oldest of these files has waited. Null if no file is behind.
    #[serde(rename = "oldest_age_millis", serialize_with = "json::millis")]
    #[schema(value_type = Option<u64>)]
    pub oldest_age: Option<Duration>,
    /// The number of files that were stored only in retired clusters. They do not count as behind.
    pub files_lost: u64,
    /// The number of files with a surplus copy. That copy is kept until all clusters of the file report to the
    /// supernodes, and the other copies have been read.
    pub files_surplus: u64,
    /// The number of files with a copy outside their bucket's place, except those that were moved to a tier.
    pub files_misplaced: u64,
    /// The number of files that are moving out of a nearly full cluster.
    pub files_rebalancing: u64,
    /// The names of up to 100 replicated buckets whose older files may have all copies in one site, although they may
    /// use several.
    pub buckets_in_one_site: Vec<String>,
    /// Why files do not move, with the remedies.
    pub move_problems: Vec<String>,
    /// Whether existing files are being checked or read after a change. If so, the counts may still grow.
    pub scanning: bool,
    /// The recent copy rate of all clusters together.
    #[serde(serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub bytes_per_second: ByteCount,
    /// The rate limit of each receiving cluster. Null if unlimited.
    #[serde(serialize_with = "json::bytes")]
    #[schema(value_type = Option<u64>)]
    pub bytes_per_second_max: Option<ByteCount>,
    /// The estimated time to copy the backlog at the recent rate. Null if files are behind and the rate is 0.
    #[serde(rename = "eta_millis", serialize_with = "json::millis")]
    #[schema(value_type = Option<u64>)]
    pub eta: Option<Duration>,
    /// The files that are behind, grouped by source and target cluster.
    pub routes: Vec<Route>,
    /// The names of the clusters that are draining or drained.
    pub draining: Vec<String>,
    /// The number of files that these clusters still store.
    pub files_to_drain: u64,
    /// How many of them cannot move because their content is lost; at most 1000.
    pub files_blocking_drain: u64,
}

impl ReplicationStatus {
    /// Whether every file that is not lost is in as many clusters as its bucket requires, and only in its place.
    pub const fn is_caught_up(&self) -> bool {
        self.files_behind == 0 && self.files_misplaced == 0 && !self.scanning
    }

    /// Whether `cluster` is draining or drained.
    pub fn is_draining(&self, cluster: &str) -> bool {
        self.draining.iter().any(|name| name == cluster)
    }

    /// Whether `cluster` is draining, and no file is left in any draining cluster.
    pub fn is_drained(&self, cluster: &str) -> bool {
        self.is_draining(cluster) && self.files_to_drain == 0 && !self.scanning
    }
}

/// The files that wait to be copied from one cluster to another.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[schema(as = ReplicationRoute)]
#[non_exhaustive]
pub struct Route {
    /// The name of the cluster that has the files.
    pub source: String,
    /// The name of the cluster that receives them; null if no further cluster exists.
    pub target: Option<String>,
    /// The number of files.
    pub files: u64,
    /// Their total size.
    #[serde(rename = "bytes", serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub size: ByteCount,
    /// Why no copies are being made, or the error of a recent copy; empty if there is no problem.
    pub problem: String,
}

/// A version that still needs a copy in another cluster, or is lost.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct BacklogEntry {
    /// The file's version.
    #[schema(value_type = u64)]
    pub version: VersionId,
    /// The name of its bucket.
    pub bucket: String,
    /// The length of its content.
    #[serde(serialize_with = "json::bytes")]
    #[schema(value_type = u64)]
    pub size: ByteCount,
    /// How long it has waited.
    #[serde(rename = "age_millis", serialize_with = "json::millis")]
    #[schema(value_type = u64)]
    pub age: Duration,
    /// The names of the clusters that store it; empty if it is lost.
    pub clusters: Vec<String>,
}

impl From<names::ReplicationStatus> for ReplicationStatus {
    fn from(wire: names::ReplicationStatus) -> Self {
        let eta_millis = match wire.files_behind {
            0 => Some(0),
            _ => wire.bytes_behind.saturating_mul(1000).checked_div(wire.bytes_per_second),
        };
        Self {
            replicated_buckets: wire.replicated_buckets,
            files_behind: wire.files_behind,
            bytes_behind: ByteCount::new(wire.bytes_behind),
            oldest_age: wire.oldest_age_millis.map(Duration::from_millis),
            files_lost: wire.files_lost,
            files_surplus: wire.files_surplus,
            files_misplaced: wire.files_misplaced,
            files_rebalancing: wire.files_rebalancing,
            buckets_in_one_site: wire.buckets_in_one_site,
            move_problems: wire.move_problems,
            scanning: wire.scanning,
            bytes_per_second: ByteCount::new(wire.bytes_per_second),
            bytes_per_second_max: wire.bytes_per_second_max.map(ByteCount::new),
            eta: eta_millis.map(Duration::from_millis),
            routes: wire.routes.into_iter().map(Route::from).collect(),
            draining: wire.draining,
            files_to_drain: wire.files_to_drain,
            files_blocking_drain: wire.files_blocking_drain,
        }
    }
}

impl From<names::ReplicationRoute> for Route {
    fn from(wire: names::ReplicationRoute) -> Self {
        let target = Some(wire.target).filter(|name| !name.is_empty());
        Self { source: wire.source, target, files: wire.files, size: ByteCount::new(wire.bytes), problem: wire.problem }
    }
}

impl From<wire::BacklogEntry> for BacklogEntry {
    fn from(wire: wire::BacklogEntry) -> Self {
        Self {
            version: VersionId::new(wire.version),
            bucket: wire.bucket,
            size: ByteCount::new(wire.size),
            age: Duration::from_millis(wire.age_millis),
            clusters: wire.clusters,
        }
    }
}
