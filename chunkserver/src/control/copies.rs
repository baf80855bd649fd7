//! Leases copy jobs from the leader and executes them (work stealing).
//!
//! The node asks for as much work as it has capacity for, and for less while it is busy. The leader never pushes work.
//! A hung disk does not delay jobs on other disks. The jobs run on the data plane's threads. The node keeps reporting
//! the result of each job until the leader has committed that result. The node does not poll: heartbeat replies say
//! when there is work.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use common::ids::{ClusterUploadSeq, Digest, DiskId, NodeId, ReplicaId, VersionId};
use common::task;
use common::time::Instant;
use proto::error::RpcError;
use proto::nodes::v1 as wire;
use server::background::Step;
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

use super::LeaderLink;
use super::load::LoadView;
use crate::cluster::Cluster;
use crate::data_plane::copy::{PlannedCopy, copy};
use crate::data_plane::server::DataPlane;
use crate::erasure::compute;
use crate::id_list;
use chunkstore::record::RecordMeta;

/// How often the leases of running copy jobs are renewed. Well below the lease duration.
const RENEW_PERIOD: Duration = Duration::from_secs(5);
/// Limit on the copy jobs leased by this node.
const COPIES_MAX: u64 = 256;
/// Limit on the total bytes of the leased jobs. The limit is high enough that when one job ends, the next is already
/// leased.
const BYTES_MAX: u64 = 256 << 20;
/// The bytes that a node leases until it has shown that it copies quickly.
const WINDOW_BYTES_MIN: u64 = 4 << 20;
/// The window of leased bytes grows while a job ends within this time of its lease, and otherwise shrinks.
const JOB_TIME_MAX: Duration = Duration::from_secs(2);
/// An older job does not count against the window, because its disk may be hung.
const STUCK_AFTER: Duration = Duration::from_secs(20);
/// Even a busy node uses this share of `COPIES_MAX` and `BYTES_MAX`, in thousandths, because restoring redundancy has
/// priority.
const SHARE_MIN: u64 = 250;
/// A disk has no headroom when a write and an fsync together take this long.
const DISK_LATENCY_MAX: Duration = Duration::from_millis(500);
/// Concurrency permits per disk. A copy takes one permit per [`PERMIT_BYTES`], up to 8, so a disk runs 8 large copies
/// or 64 small ones at once.
const PERMITS_PER_DISK: usize = 64;
const PERMIT_BYTES: u64 = 128 << 10;
const PERMITS_PER_COPY_MAX: u64 = 8;
/// Limit on the concurrent copies that may encode or decode. Each holds a row of its chunk and the parity (P10).
const COMPUTATIONS_MAX: usize = 4;

pub(crate) struct CopyWorker {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) link: Arc<LeaderLink>,
    pub(crate) plane: DataPlane,
    pub(crate) load: LoadView,
    /// Runs the data plane.
    pub(crate) data: Handle,
    /// Notified when the leader has copy jobs to hand out.
    pub(crate) waiting: Arc<Notify>,
}

#[derive(Default)]
struct LeasedCopies {
    /// The copies in progress, with their lengths and the times of their leases.
    running: BTreeMap<ReplicaId, (u64, Instant)>,
    /// The bytes that the node leases beyond [`WINDOW_BYTES_MIN`]. With a fixed window, the first node to ask would
    /// take the work of many, and their links would stay idle.
    extra_bytes: u64,
    stored: BTreeSet<ReplicaId>,
    failed: BTreeSet<ReplicaId>,
}

pub(crate) async fn run(worker: CopyWorker) {
    let worker = Arc::new(worker);
    let mut pace = worker.cluster.periodic_loop("copies", RENEW_PERIOD);
    let mut permits = BTreeMap::<DiskId, Arc<Semaphore>>::new();
    let computations = Arc::new(Semaphore::new(COMPUTATIONS_MAX));
    let (mut work, mut tasks) = (LeasedCopies::default(), JoinSet::new());
    loop {
        if work.is_empty() {
            worker.waiting.notified().await;
        }
        let outcome = report_and_lease(&worker, &mut work).await.map(|copies| {
            for planned in copies {
                let of_disk = permits.entry(planned.disk).or_insert_with(|| Arc::new(Semaphore::new(PERMITS_PER_DISK)));
                let copying =
                    execute_copy(Arc::clone(&worker), Arc::clone(of_disk), Arc::clone(&computations), planned);
                tasks.spawn_on(task::boxed(copying), &worker.data);
            }
            // If there is no work, restart the loop, which waits until a heartbeat reply announces work.
            if work.is_empty() { Step::More } else { Step::Idle }
        });
        let ended = async {
            match tasks.join_next().await {
                Some(ended) => Some(ended),
                None => std::future::pending().await,
            }
        };
        let mut first = None;
        pace.pause(outcome, async { first = ended.await }).await;
        while let Some(ended) = first.take().or_else(|| tasks.try_join_next()) {
            if let Ok((replica, is_stored)) = ended {
                work.end(replica, is_stored, worker.cluster.clock.now());
            }
        }
    }
}

impl LeasedCopies {
    fn is_empty(&self) -> bool {
        self.running.is_empty() && self.stored.is_empty() && self.failed.is_empty()
    }

    fn end(&mut self, replica: ReplicaId, is_stored: bool, now: Instant) {
        if let Some((length, leased)) = self.running.remove(&replica) {
            self.extra_bytes = match now.since(leased) < JOB_TIME_MAX {
                true => (self.extra_bytes + length).min(BYTES_MAX),
                false => self.extra_bytes.saturating_sub(length),
            };
        }
        let list = if is_stored { &mut self.stored } else { &mut self.failed };
        list.insert(replica);
    }

    /// The bytes that the node can lease in addition, if it uses `share` of its capacity.
    fn free_bytes(&self, share: u64, now: Instant) -> u64 {
        let all: u64 = self.running.values().map(|(length, _)| length).sum();
        let moving = self.running.values().filter(|(_, leased)| now.since(*leased) < STUCK_AFTER);
        let of_window = (WINDOW_BYTES_MIN + self.extra_bytes).saturating_sub(moving.map(|(length, _)| length).sum());
        of_window.min((BYTES_MAX * share / 1000).saturating_sub(all))
    }
}

/// Returns how much of its copying capacity this node should use, in thousandths.
fn capacity_share(worker: &CopyWorker) -> u64 {
    let in_flight = u64::try_from(worker.plane.counters().in_flight_bytes.get()).unwrap_or(0);
    let memory = in_flight * 1000 / worker.plane.settings().write_in_flight_bytes_max.get().max(1);
    // The leader puts new replicas on the disk with the most free space.
    let disks = worker.plane.store().usage().into_iter().filter(|disk| disk.refuses_because.is_none());
    let latency = disks.max_by_key(|disk| disk.free).map(|disk| disk.latency).filter(|latency| latency.is_fresh);
    let latency = latency.map(|latency| latency.write + latency.sync);
    let load = worker.load.get();
    headroom([load.cpu_permille.into(), memory, load.network_permille.into()], latency.unwrap_or_default())
}

/// The unused share of the busiest resource. `loads` and the result are in thousandths.
fn headroom(loads: [u64; 3], disk_latency: Duration) -> u64 {
    let disk = u64::try_from(disk_latency.as_millis() * 1000 / DISK_LATENCY_MAX.as_millis()).unwrap_or(u64::MAX);
    1000_u64.saturating_sub(loads.into_iter().fold(disk, u64::max)).max(SHARE_MIN)
}

/// Reports finished copy jobs, and leases new ones.
async fn report_and_lease(worker: &CopyWorker, work: &mut LeasedCopies) -> Result<Vec<PlannedCopy>, RpcError> {
    let share = capacity_share(worker);
    let bytes_max = work.free_bytes(share, worker.cluster.clock.now());
    let free = if bytes_max == 0 { 0 } else { (COPIES_MAX * share / 1000).saturating_sub(work.running.len() as u64) };
    let request = wire::LeaseCopiesRequest {
        cluster_id: worker.cluster.cluster_id().bytes().to_vec().into(),
        node_id: worker.cluster.node_id().get(),
        stored: id_list::encode(work.stored.iter().map(|id| id.to_bytes())),
        failed: id_list::encode(work.failed.iter().map(|id| id.to_bytes())),
        running: id_list::encode(work.running.keys().map(|id| id.to_bytes())),
        bytes_max,
        copies_max: u32::try_from(free).unwrap_or(u32::MAX),
        incarnation: worker.cluster.incarnation.to_vec().into(),
    };
    let reply = worker.link.lease_copies(request).await?;
    work.stored.clear();
    work.failed.clear();
    let copies: Vec<PlannedCopy> = reply.copies.iter().filter_map(parse_planned_copy).collect();
    let now = worker.cluster.clock.now();
    work.running.extend(copies.iter().map(|copy| (copy.meta.replica, (copy.length, now))));
    Ok(copies)
}

async fn execute_copy(
    worker: Arc<CopyWorker>,
    permits: Arc<Semaphore>,
    computations: Arc<Semaphore>,
    planned: PlannedCopy,
) -> (ReplicaId, bool) {
    let replica = planned.meta.replica;
    let needed = planned.length.div_ceil(PERMIT_BYTES).clamp(1, PERMITS_PER_COPY_MAX);
    let _computation = if planned.has_stripe { computations.acquire().await.ok() } else { None };
    let _permits = permits.acquire_many(u32::try_from(needed).unwrap_or(1)).await;
    // Run in a child task, which is aborted with this one, so that a panic counts as an ordinary failed copy.
    let copying = task::spawn(async move {
        match planned.has_stripe {
            true => compute::copy(&worker.cluster, &worker.plane, planned).await,
            false => copy(&worker.plane, &planned, None).await,
        }
    });
    match AbortOnDropHandle::new(copying).await {
        Ok(Ok(_)) => return (replica, true),
        Ok(Err(failure)) => {
            tracing::warn!(%replica, code = failure.code.as_str(), "cannot copy a chunk: {}", failure.message);
        }
        Err(error) => tracing::error!(%replica, %error, "a copy panicked"),
    }
    (replica, false)
}

/// Parses a planned copy. A malformed one is skipped, and its lease expires.
fn parse_planned_copy(copy: &wire::PlannedCopy) -> Option<PlannedCopy> {
    let sources = copy.sources.iter().map(|source| (NodeId::new(source.node_id), source.grant.clone()));
    Some(PlannedCopy {
        meta: RecordMeta {
            replica: ReplicaId::try_from(copy.replica.as_ref()).ok()?,
            upload: ClusterUploadSeq::new(copy.upload_number),
            version: VersionId::new(copy.version),
            index: copy.index,
            path_hint: String::new(),
        },
        disk: DiskId::try_from(copy.disk_id.as_ref()).ok()?,
        length: copy.length,
        digest: Digest::try_from(copy.digest.as_ref()).ok()?,
        sources: sources.collect(),
        has_stripe: copy.has_stripe,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_leases_more_only_while_it_copies_quickly() {
        const MIB: u64 = 1 << 20;
        let replica = ReplicaId::new(common::ids::AttemptId::default(), common::ids::Generation::new(1));
        let start = Instant::default();
        let mut work = LeasedCopies::default();
        let mut copy = |took| {
            work.running.insert(replica, (8 * MIB, start));
            work.end(replica, true, start + took);
            work.free_bytes(1000, start + took) / MIB
        };
        let quick = JOB_TIME_MAX / 2;
        assert_eq!([quick, quick, JOB_TIME_MAX, JOB_TIME_MAX, JOB_TIME_MAX].map(&mut copy), [12, 20, 12, 4, 4]);
        work.running.insert(replica, (8 * MIB, start));
        assert_eq!(work.free_bytes(1000, start), 0);
        assert_eq!(work.free_bytes(1000, start + STUCK_AFTER), WINDOW_BYTES_MIN, "a hung disk stops no other job");
    }

    #[test]
    fn the_scarcest_resource_limits_the_copies() {
        assert_eq!(headroom([0; 3], Duration::ZERO), 1000);
        assert_eq!(headroom([100, 200, 600], DISK_LATENCY_MAX / 2), 400);
        assert_eq!(headroom([100, 200, 300], DISK_LATENCY_MAX / 2), 500);
        assert_eq!(headroom([0; 3], DISK_LATENCY_MAX * 9), SHARE_MIN);
    }
}
