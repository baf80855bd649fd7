//! This node's heartbeat: reports its state and completed drops, applies the leader's reply, and forwards orders.
//!
//! Invariants: a hung disk does not stop heartbeats, because [`super::leader_orders`] executes the orders in other
//! tasks. Replies from an epoch below the highest known one are ignored (P7). Keys, addresses and cluster time are kept
//! in memory. A node that cannot persist a new leader's epoch therefore still learns these values and serves reads.
//! Drops are reported until a leader has committed them, so a lost reply only causes a repeated report.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use common::ids::{AttemptId, Epoch, KeyId, NodeId, ReplicaId};
use common::time::ClusterTime;
use common::units::ByteCount;
use consensus::GroupStatus;
use futures::future::OptionFuture;
use proto::bulk::grant::{DataPlaneKey, DataPlaneKeys};
use proto::error::{ErrorCode, RpcError};
use proto::names::v1::{FileSystemSpace, Load};
use proto::nodes::v1 as wire;
use server::background::{PeriodicLoop, Step};
use tokio::sync::{Notify, watch};

use super::LeaderLink;
use super::leader_orders::OrderExecutor;
use super::load::LoadView;
use super::scrub::ScrubProgress;
use crate::cache::ReadCache;
use crate::cluster::Cluster;
use crate::cluster::api::heartbeat::{BROKEN_LINKS_MAX, REPORTS_PER_REQUEST_MAX};
use crate::data_plane::server::DataPlane;
use crate::disk_totals;
use crate::id_list;
use crate::node::{HeartbeatUpdate, Unresponsive};
use chunkstore::{DiskUsage, Store};

/// If this process is refused as a duplicate for longer than this time, another process with the same identity must be
/// running.
const REFUSED_AFTER_RESTART_MAX: Duration = Duration::from_secs(5);
/// Limit on damaged records that one heartbeat reads from the store. Records that were already reported do not count.
const SUSPECTS_MAX: usize = 4096;
/// CPU load at which the machine counts as busy.
const BUSY_PERMILLE: u32 = 500;

pub(crate) struct HeartbeatSender {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) link: Arc<LeaderLink>,
    pub(crate) store: Store,
    /// If `None`, heartbeats do not report on key-value stores.
    pub(crate) kv: Option<Arc<kv::Node>>,
    /// If `None`, heartbeats do not report on the read cache.
    pub(crate) cache: Option<Arc<ReadCache>>,
    /// If `None`, heartbeats do not report on transfers, hot chunks and data links.
    pub(crate) plane: Option<DataPlane>,
    pub(crate) orders: OrderExecutor,
    /// Notified when the leader has copy jobs to hand out.
    pub(crate) copies_wait: Arc<Notify>,
    /// Notified while the leader wants an inventory.
    pub(crate) inventory_wanted: Arc<Notify>,
    pub(crate) load: LoadView,
    pub(crate) scrubbed: ScrubProgress,
    /// Replicas that disk recovery found missing at startup.
    pub(crate) lost: Vec<ReplicaId>,
}

#[derive(Default)]
struct PendingReports {
    suspect: BTreeSet<ReplicaId>,
    /// Replicas already reported as suspect to this leader. Each replica is reported only once per leadership.
    said: BTreeSet<ReplicaId>,
    said_to: Epoch,
    /// Replicas reported to the previous leader. They are reported again, but not counted as new damage in the metric.
    counted: BTreeSet<ReplicaId>,
}

pub(crate) async fn run(beat: HeartbeatSender) {
    let mut unreported = PendingReports { suspect: beat.lost.iter().copied().collect(), ..PendingReports::default() };
    let clock = &beat.cluster.clock;
    let mut pace = beat.cluster.periodic_loop("heartbeat", beat.cluster.config.timings.heartbeat_period.get());
    let mut status = beat.cluster.group.watch();
    let mut refused_since = None;
    loop {
        let known = leader(&mut status);
        // A new leader places no chunk here before it has a heartbeat, and the previous leader may never answer.
        let sent = tokio::select! {
            biased;
            sent = send_heartbeat(&beat, &mut unreported, &mut pace) => sent,
            () = wait_for_new_leader(&mut status, known) => continue,
        };
        let outcome = match sent {
            Err(error) if error.code == ErrorCode::SecondIncarnation => {
                let since = *refused_since.get_or_insert(clock.now());
                // A restarted process is refused until the previous process's heartbeats have timed out.
                if clock.now().since(since) < REFUSED_AFTER_RESTART_MAX { Ok(Step::NotYet) } else { Err(error) }
            }
            outcome => {
                refused_since = None;
                outcome
            }
        };
        let news = async {
            tokio::select! {
                () = wait_for_new_leader(&mut status, known) => {}
                () = beat.orders.wait_for_progress() => {}
                Some(()) = OptionFuture::from(beat.kv.as_deref().map(kv::Node::wait_for_urgent_report)) => {}
            }
        };
        pace.pause(outcome, news).await;
    }
}

fn leader(status: &mut watch::Receiver<GroupStatus>) -> Option<NodeId> {
    status.borrow_and_update().leader.as_ref().map(|leader| leader.node_id)
}

/// Waits until a node other than `known` becomes the leader.
async fn wait_for_new_leader(status: &mut watch::Receiver<GroupStatus>, known: Option<NodeId>) {
    while status.changed().await.is_ok() {
        let now = leader(status);
        if now.is_some() && now != known {
            return;
        }
    }
    std::future::pending().await
}

async fn send_heartbeat(
    beat: &HeartbeatSender,
    unreported: &mut PendingReports,
    pace: &mut PeriodicLoop,
) -> Result<Step, RpcError> {
    collect_suspects(beat, unreported);
    let request = request(beat, unreported);
    let dropped = id_list::decode(&request.dropped_replicas);
    let suspect: Vec<ReplicaId> = id_list::decode(&request.suspect_replicas);
    let verified = id_list::decode(&request.verified_replicas);
    let reply = beat.link.heartbeat(request).await?;
    pace.set_period(next_period(beat, &reply));
    let more = beat.orders.ack_drops(&dropped);
    beat.orders.ack_verifications(&verified);
    for replica in suspect {
        unreported.suspect.remove(&replica);
        unreported.said.insert(replica);
    }
    if reply.rival_heard {
        tracing::error!(node = %beat.cluster.node_id(),
            "another process claims to be this node and was refused; it uses a copy of this data directory and must be stopped");
    }
    let epoch = Epoch::new(reply.epoch);
    if epoch < beat.store.epoch().max(beat.cluster.context.epoch()) {
        return Ok(Step::Idle);
    }
    beat.orders.persist_epoch(epoch);
    if epoch != unreported.said_to {
        unreported.said_to = epoch;
        unreported.counted = std::mem::take(&mut unreported.said);
    }
    apply_reply(beat, epoch, &reply);
    if let Some(kv) = &beat.kv {
        kv.learn(reply.kv.unwrap_or_default());
    }
    beat.store.set_draining(id_list::decode(&reply.draining_disks));
    beat.scrubbed.apply_settings(reply.scrub_paused, ClusterTime::from_millis(reply.scrub_ordered_millis));
    if reply.compare {
        beat.inventory_wanted.notify_one();
    }
    if reply.copies_wait {
        beat.copies_wait.notify_one();
    }
    beat.orders.verify_replicas(&id_list::decode::<ReplicaId>(&reply.verify_replicas));
    let drops: Vec<ReplicaId> = id_list::decode(&reply.drop_replicas);
    if !drops.is_empty() {
        beat.orders.drop_replicas(epoch, &drops);
    }
    Ok(if more { Step::More } else { Step::Idle })
}

/// Returns the next heartbeat period. The leader of an idle cluster asks for fewer heartbeats. A busy machine keeps the
/// normal period anyway, because its heartbeats may be late.
fn next_period(beat: &HeartbeatSender, reply: &wire::HeartbeatReply) -> Duration {
    let timings = &beat.cluster.config.timings;
    let usual = timings.heartbeat_period.get();
    match beat.load.get().cpu_permille < BUSY_PERMILLE {
        true => Duration::from_millis(reply.next_in_millis).clamp(usual, timings.idle_heartbeat_period()),
        false => usual,
    }
}

fn collect_suspects(beat: &HeartbeatSender, unreported: &mut PendingReports) {
    // A reported record stays suspect until it is dropped, so the store keeps returning it first. Raise the limit by
    // the number of reported records, so that new records are returned too.
    let limit = SUSPECTS_MAX + unreported.said.len();
    let found = beat.store.suspects(limit).into_iter().map(|item| item.replica);
    let fresh: Vec<ReplicaId> = found.filter(|replica| !unreported.said.contains(replica)).collect();
    for replica in fresh.into_iter().chain(beat.store.take_lost()).chain(beat.orders.take_missing()) {
        if unreported.suspect.insert(replica) && !unreported.counted.contains(&replica) {
            beat.cluster.metrics.damaged.inc();
        }
    }
}

fn request(beat: &HeartbeatSender, unreported: &PendingReports) -> wire::HeartbeatRequest {
    // Read before the usage, so that the space of these replicas is being reclaimed or free in it.
    let dropped = beat.orders.unreported_drops(REPORTS_PER_REQUEST_MAX);
    let reclaiming_bytes = beat.store.reclaiming_bytes();
    let (mut usage, now) = (beat.store.usage(), beat.cluster.context.now());
    if let Some(cache) = &beat.cache {
        usage.iter_mut().for_each(|disk| count_as_free(disk, cache.bytes_on(disk.file_system.file_system)));
    }
    let used = usage.iter().map(|disk| wire::DiskReport {
        disk_id: disk.disk.bytes().to_vec().into(),
        capacity_bytes: disk.capacity.get(),
        used_bytes: disk.used.get(),
        free_bytes: if disk.lacks_space { 0 } else { disk.free.get() },
        refuses_because: disk.refuses_because.clone().unwrap_or_default(),
        path: disk.path.clone(),
        failing: disk.is_failing,
        read_micros: micros(disk.latency.read),
        write_micros: micros(disk.latency.write),
        sync_micros: micros(disk.latency.sync),
        waiting_millis: millis(disk.waiting),
        latency_is_fresh: disk.latency.is_fresh,
        unverified_millis: beat.scrubbed.age(disk, now).map(millis),
        file_system: disk.file_system.file_system.map(|id| FileSystemSpace {
            id,
            capacity_bytes: disk.file_system.total.get(),
            free_bytes: disk.file_system.available.get(),
        }),
    });
    let offline = beat.store.offline().into_iter().map(|disk| wire::DiskReport {
        refuses_because: disk.reason,
        path: disk.path,
        ..wire::DiskReport::default()
    });
    let disks: Vec<wire::DiskReport> = used.chain(offline).collect();
    let space = disk_totals::sum(disks.iter().map(disk_totals::from_report));
    let suspect = unreported.suspect.iter().take(REPORTS_PER_REQUEST_MAX);
    let plane = beat.plane.as_ref();
    let counters = plane.map(DataPlane::counters);
    let hot = plane.map(|plane| plane.hot_chunks(usage.iter().map(|disk| disk.records).sum())).unwrap_or_default();
    wire::HeartbeatRequest {
        broken_links: broken_links(beat),
        hot_attempts: id_list::encode(hot.into_iter().map(AttemptId::to_bytes)),
        cluster_id: beat.cluster.cluster_id().bytes().to_vec().into(),
        node_id: beat.cluster.node_id().get(),
        incarnation: beat.cluster.incarnation.to_vec().into(),
        received_bytes: Some(counters.map_or(0, |it| it.received_bytes.get() + it.copied_bytes.get())),
        load: Some(Load {
            cpu_permille: beat.load.get().cpu_permille,
            memory_permille: beat.load.get().memory_permille,
            capacity_bytes: space.capacity_bytes,
            used_bytes: disks.iter().map(|disk| disk.used_bytes).fold(0, u64::saturating_add),
            free_bytes: space.free_bytes,
            in_flight_bytes: counters.map_or(0, |it| u64::try_from(it.in_flight_bytes.get()).unwrap_or(0)),
            requests_queued: beat.cluster.lookups.queued() + plane.map_or(0, DataPlane::queued),
            cache_bytes: beat.cache.as_ref().map_or(0, |cache| cache.bytes()),
            cache_bytes_max: beat.cache.as_ref().map_or(0, |cache| cache.bytes_max()),
            reserved_bytes: usage.iter().map(|disk| disk.in_flight.get()).sum(),
        }),
        disks,
        reclaiming_bytes,
        stored_bytes: beat.cluster.context.stored().take().collect(),
        unreadable_objects: std::mem::take(&mut *beat.cluster.unreadable_objects.lock()).numbers(),
        encrypted: beat.cluster.group.master_keys().is_some(),
        kv: beat.kv.as_ref().and_then(|kv| kv.report()),
        dropped_replicas: id_list::encode(dropped.into_iter().map(ReplicaId::to_bytes)),
        suspect_replicas: id_list::encode(suspect.map(|replica| replica.to_bytes())),
        verified_replicas: id_list::encode(beat.orders.unreported_verifications().into_iter().map(ReplicaId::to_bytes)),
        // Read after `verified_replicas`, so that it includes every failure among them.
        failed_verifications: id_list::encode(beat.orders.failed_verifications().into_iter().map(ReplicaId::to_bytes)),
    }
}

fn broken_links(beat: &HeartbeatSender) -> Vec<wire::BrokenLink> {
    let now = beat.cluster.clock.now();
    let outages = beat.plane.iter().flat_map(|plane| plane.peers().outages());
    let links = outages.map(|(node, outage)| wire::BrokenLink {
        node_id: node.get(),
        age_millis: millis(now.since(outage.since)),
        probe_age_millis: millis(now.since(outage.probed)),
    });
    links.take(BROKEN_LINKS_MAX).collect()
}

/// Adds the space of the read cache to the free space of `disk`, because the cache releases that space as the disk
/// fills.
fn count_as_free(disk: &mut DiskUsage, cached_bytes: u64) {
    let available = ByteCount::new(disk.file_system.available.get() + cached_bytes);
    // The cache's space helps only if the file system limits the disk's free space. If `free` differs from
    // `file_system.available`, the configured capacity is the limit.
    if disk.free == disk.file_system.available {
        let unused = ByteCount::new(disk.capacity.get().saturating_sub(disk.used.get()));
        disk.free = available.min(unused).max(disk.free);
    }
    disk.file_system.available = available;
}

fn micros(span: Duration) -> u64 {
    u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
}

fn millis(span: Duration) -> u64 {
    micros(span) / 1000
}

fn apply_reply(beat: &HeartbeatSender, epoch: Epoch, reply: &wire::HeartbeatReply) {
    let keys = reply.keys.iter().map(|key| DataPlaneKey::new(KeyId::new(key.key_id), &key.key)).collect();
    let peers =
        reply.nodes.iter().map(|node| (NodeId::new(node.node_id), node.data.clone())).collect::<BTreeMap<_, _>>();
    beat.cluster.context.learn(HeartbeatUpdate {
        time: ClusterTime::from_millis(reply.cluster_time_millis),
        epoch,
        keys: DataPlaneKeys::new(keys),
        peers,
        unresponsive: Unresponsive {
            nodes: reply.unreachable_nodes.iter().copied().map(NodeId::new).collect(),
            disks: id_list::decode(&reply.stalled_disks).into_iter().collect(),
        },
    });
}
