//! Divides the free file descriptors of the process among files and connections, so that a low `ulimit -n` makes
//! transfers slower but does not fail them.
//!
//! Local files, data connections and control connections each get a third of the descriptors.

use proto::bulk::pool;
use rustix::process::{Resource, getrlimit};

use crate::settings::Limits;

/// The bounds on the number of pooled connections to one cluster. The minimum leaves enough connections to probe two
/// nodes when a chunk's transfer stalls.
const CONNECTIONS_MIN: usize = 4;
const CONNECTIONS_MAX: usize = 128;
/// If descriptors are scarce, those for data connections are divided among this many clusters. Additional clusters keep
/// no idle connections.
const POOLED_CLUSTERS: usize = 2;
/// A download needs two descriptors for its temporary part file, and one that pins its directory. At the end it needs
/// one for the replaced file, or to fsync the directory.
const DESCRIPTORS_PER_FILE: usize = 4;
/// The usual number of files that are transferred in parallel and share a cluster's connections.
const FILES_USUAL: usize = 16;
/// Descriptors count as scarce if `ulimit -n` is below this value, or if fewer than `FREE_MIN` are free.
const LIMIT_USUAL: usize = 1024;
const FREE_MIN: usize = 192;
/// If `ulimit -n` is above this value, the open descriptors are not counted.
const COUNTED_LIMIT_MAX: usize = 16_384;
/// The estimate of open descriptors if `/proc` is not mounted.
const OPEN_USUAL: usize = 12;

#[derive(Clone, Copy, Debug)]
pub(crate) struct DescriptorBudget {
    limit: usize,
    free: usize,
}

impl DescriptorBudget {
    /// The descriptors that this process has free now.
    pub(crate) fn of_process() -> Self {
        let limit = getrlimit(Resource::Nofile).current.and_then(|limit| usize::try_from(limit).ok());
        let limit = limit.unwrap_or(usize::MAX);
        if limit > COUNTED_LIMIT_MAX {
            return Self { limit, free: limit };
        }
        let open = std::fs::read_dir("/proc/self/fd").map_or(OPEN_USUAL, Iterator::count);
        Self { limit, free: limit.saturating_sub(open) }
    }

    const fn is_scarce(self) -> bool {
        self.limit < LIMIT_USUAL || self.free < FREE_MIN
    }

    fn connections_per_cluster(self) -> usize {
        if self.is_scarce() {
            (self.free / 3 / POOLED_CLUSTERS).clamp(CONNECTIONS_MIN, CONNECTIONS_MAX)
        } else {
            CONNECTIONS_MAX
        }
    }

    pub(crate) fn files_at_once(self) -> usize {
        (self.free / 3 / DESCRIPTORS_PER_FILE).max(1)
    }

    /// The maximum number of data connections that a gateway keeps open for idle logins: half of the descriptors for
    /// data connections.
    pub(crate) fn idle_connections_max(self) -> usize {
        (self.free / 3 / 2).min(POOLED_CLUSTERS * CONNECTIONS_MAX)
    }

    /// Whether small chunks may use pipelines. Pipelines are disabled if descriptors are scarce: a pool never evicts a
    /// pipeline, so one pipeline per node could fill a small pool.
    pub(crate) const fn allows_pipelines(self) -> bool {
        !self.is_scarce()
    }

    /// The limits for the connection pool of a new cluster. `clusters` is the number of clusters that already have a
    /// pool.
    pub(crate) fn pool_limits(self, clusters: usize) -> pool::Limits {
        let limits = pool::Limits { connections_max: self.connections_per_cluster(), ..pool::Limits::default() };
        if self.is_scarce() && clusters >= POOLED_CLUSTERS {
            return pool::Limits { idle_per_target_max: 0, ..limits };
        }
        limits
    }

    /// Lowers the number of parallel chunks to what the pools can serve.
    pub(crate) fn restrict(self, limits: &mut Limits) {
        if self.is_scarce() {
            let chunks = (self.connections_per_cluster() / FILES_USUAL).max(1);
            limits.upload_chunks_in_flight_max = limits.upload_chunks_in_flight_max.min(chunks);
            limits.download_chunks_in_flight_max = limits.download_chunks_in_flight_max.min(chunks);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The parallel files, the connections per cluster, and the parallel chunks per file.
    fn shares(limit: usize, free: usize) -> (usize, usize, usize) {
        let (budget, mut limits) = (DescriptorBudget { limit, free }, Limits::default());
        budget.restrict(&mut limits);
        (budget.files_at_once(), budget.pool_limits(0).connections_max, limits.download_chunks_in_flight_max)
    }

    #[test]
    fn parallelism_follows_the_free_descriptors() {
        assert_eq!(shares(1024, 1014), (84, 128, 32));
        assert_eq!(shares(256, 246), (20, 41, 2));
        assert_eq!(shares(40, 30), (2, 5, 1));
        assert_eq!(shares(1024, 30), (2, 5, 1));
        assert_eq!(shares(10, 0), (1, 4, 1));
    }
}
