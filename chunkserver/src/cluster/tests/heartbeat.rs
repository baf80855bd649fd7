//! Tests a node's heartbeat and inventory loops, with disks in memory.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::error::Kind;
use common::ids::{AttemptId, ClusterUploadSeq, Digest, Epoch, ReplicaId, VersionId};
use common::lifecycle::Replica;
use common::net::Network;
use common::random::Random;
use common::task;
use common::time::{Clock, ManualTime};
use common::units::{ByteCount, Span};
use dbfs_tests::eventually;
use dbfs_tests::simulated_disk::{Faults, SimulatedDisk};
use proto::files::v1::{ChunkReceipt, ReportCopiesRequest};

use super::support::{Member, attempt};
use crate::cluster::store::replica;
use crate::control::heartbeat::{self, HeartbeatSender};
use crate::control::inventory::{self, Reporter};
use crate::control::leader_orders::OrderExecutor;
use crate::control::scrub::ScrubProgress;
use crate::control::{LeaderLink, load::LoadView};
use chunkstore::Store;
use chunkstore::config::StoreConfig;
use chunkstore::disk_identity::Identity;
use chunkstore::record::RecordMeta;
use chunkstore::writer::Begun;

/// Opens the store of the member's node, on a simulated disk. The manual clock `time` controls the disk's delays.
async fn open(member: &Member, time: &ManualTime) -> (Store, SimulatedDisk) {
    let random = Random::seeded(5);
    let disk = SimulatedDisk::new("disk", ByteCount::mib(64), time.clock(), random.clone());
    (open_on(member, &disk, random).await, disk)
}

pub(super) async fn open_on(member: &Member, disk: &SimulatedDisk, random: Random) -> Store {
    let owner = Identity { cluster: member.cluster_id(), node: member.cluster.node_id() };
    let config = StoreConfig { reserve_bytes: ByteCount::mib(2), ..StoreConfig::default() };
    Store::open_on(&config, owner, Clock::real(), random, vec![(disk.disk(), None)]).await.0
}

fn link(member: &Member) -> Arc<LeaderLink> {
    let cluster = Arc::clone(&member.cluster);
    Arc::new(LeaderLink::new(cluster, Network::tcp(None), member.tls()))
}

pub(super) fn reporter(member: &Member, store: Store) -> Reporter {
    Reporter { cluster: Arc::clone(&member.cluster), link: link(member), store, wanted: Arc::default() }
}

fn heartbeat_sender(member: &Member, store: &Store) -> HeartbeatSender {
    HeartbeatSender {
        cluster: Arc::clone(&member.cluster),
        link: link(member),
        store: store.clone(),
        kv: None,
        plane: None,
        cache: None,
        orders: OrderExecutor::new(store.clone(), None),
        load: LoadView::default(),
        scrubbed: ScrubProgress::default(),
        copies_wait: Arc::default(),
        inventory_wanted: Arc::default(),
        lost: Vec::new(),
    }
}

/// The content of every attempt.
const CONTENT: &[u8] = &[0xa7; 3000];

/// Stores the chunk that `receipt` names, and returns its attempt.
pub(super) async fn write(store: &Store, receipt: &ChunkReceipt) -> AttemptId {
    let attempt = attempt(receipt);
    let meta = RecordMeta {
        replica: ReplicaId::first(attempt),
        upload: ClusterUploadSeq::new(receipt.upload_number),
        version: VersionId::new(receipt.version),
        index: receipt.index,
        path_hint: String::new(),
    };
    let length = CONTENT.len() as u64;
    let Begun::Writing(mut writer) = store.begin(meta, length, None).await.unwrap() else {
        panic!("written twice");
    };
    let sums = proto::bulk::blocks::checksums(attempt, 0, CONTENT);
    writer.append(Bytes::from_static(CONTENT), &sums).await.unwrap();
    writer.finish(Digest::new([1; 32])).await.unwrap();
    attempt
}

/// Publishes a version whose only chunk is in `store`. Returns the attempt.
async fn publish(member: &Member, store: &Store, upload: u64) -> AttemptId {
    let request = member.store(upload, CONTENT).await;
    let attempt = write(store, &request.receipts[0]).await;
    member.publish(request).await;
    attempt
}

/// Heartbeats continue while the disk hangs. If the leader orders drops meanwhile, the node reports them once the disk
/// answers again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_disk_hangs_stays_live() {
    let member = Member::start().await;
    let cluster = Arc::clone(&member.cluster);
    let time = ManualTime::default();
    let (store, disk) = open(&member, &time).await;
    publish(&member, &store, 3).await;
    let beating = task::spawn(heartbeat::run(heartbeat_sender(&member, &store)));
    eventually("the epoch is durable", async || store.epoch() == cluster.require_leadership().unwrap().epoch).await;

    disk.set_faults(Faults { delay_max: Duration::from_secs(3600), ..Faults::default() });
    member.names.release(3);
    let node = cluster.node_id();
    let steps = disk.steps();
    eventually("the order has reached the disk", async || disk.steps() > steps).await;
    for _ in 0..3 {
        let heard = || cluster.require_leadership().unwrap().nodes.reports()[&node].at;
        let before = heard();
        eventually("a heartbeat arrives while the node's disk hangs", async || heard() > before).await;
    }
    let dropped = || cluster.metrics.reclaimed.with_label_values(&["dropped"]).get();
    assert_eq!(dropped(), 0);
    disk.set_faults(Faults::default());
    eventually("the drop is reported", async || {
        time.advance(Duration::from_secs(3600));
        dropped() > 0
    })
    .await;
    beating.abort();
}

/// A node without a writable disk still serves reads, for which it needs the leader's keys. Its disks persist the epoch
/// as soon as they can, so that a restarted node does not accept a lower epoch (P7).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_epoch_is_adopted_even_if_no_disk_can_store_it() {
    let member = Member::start().await;
    let cluster = Arc::clone(&member.cluster);
    let time = ManualTime::default();
    let (store, disk) = open(&member, &time).await;
    let beating = task::spawn(heartbeat::run(heartbeat_sender(&member, &store)));
    let before = cluster.require_leadership().unwrap().epoch;
    eventually("the epoch is durable", async || store.epoch() == before).await;
    disk.set_faults(Faults { calls_failing: vec![(0..u64::MAX, libc::EROFS)], ..Faults::default() });
    cluster.group.restart_epoch();
    eventually("the node learns of the new epoch", async || cluster.context.epoch() > before).await;
    assert_eq!(store.epoch(), before);
    disk.set_faults(Faults::default());
    let kept = store.clone();
    let maintaining = task::spawn(async move { kept.maintain(common::shutdown::Shutdown::new()).await });
    eventually("the new epoch is durable", async || store.epoch() > before).await;
    beating.abort();
    maintaining.abort();
}

/// Flips a bit of the only record on the disk.
fn damage(disk: &SimulatedDisk) {
    let place = disk.names().into_iter().find_map(|name| {
        let content = disk.content(&name)?;
        let at = content.windows(CONTENT.len()).position(|bytes| bytes == CONTENT)?;
        Some((name, at))
    });
    let (name, at) = place.unwrap();
    assert!(disk.flip(&name, at as u64 + 7, 1));
}

async fn state_of(member: &Member, attempt: AttemptId) -> Replica {
    let replicas = member.cluster.read_local(move |connection| replica::of_attempt(connection, attempt));
    replicas.await.unwrap()[0].state
}

/// Waits until the log says that the copy is damaged.
async fn wait_until_suspect(member: &Member, attempt: AttemptId) {
    eventually("the copy is suspect", async || state_of(member, attempt).await == Replica::Suspect).await;
}

/// A reader's report makes the node verify a copy. Only the node's own finding counts (P5, P9).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_reported_by_a_reader_is_verified_by_its_node() {
    for (is_damaged, is_stored) in [(true, true), (false, false), (false, true)] {
        let member = Member::start().await;
        let (store, disk) = open(&member, &ManualTime::default()).await;
        let attempt = if is_stored {
            publish(&member, &store, 1).await
        } else {
            let request = member.store(1, CONTENT).await;
            let attempt = attempt(&request.receipts[0]);
            member.seal(request).await;
            attempt
        };
        if is_damaged {
            damage(&disk);
        }
        let grant = member.manifest(1).await.unwrap().chunks[0].replicas[0].grant.clone();
        let report = ReportCopiesRequest { read_grants: vec![grant] };
        member.files.clone().report_copies(report).await.unwrap();
        let leadership = member.cluster.require_leadership().unwrap();
        let node = member.cluster.node_id();
        assert_eq!(leadership.repairs.due_reader_reports(node), [attempt]);
        let beating = task::spawn(heartbeat::run(heartbeat_sender(&member, &store)));
        eventually("the node has verified the copy", async || leadership.repairs.due_reader_reports(node).is_empty())
            .await;
        if is_damaged || !is_stored {
            wait_until_suspect(&member, attempt).await;
        } else {
            assert_eq!(state_of(&member, attempt).await, Replica::Stored);
        }
        beating.abort();
    }
}

/// Reading a corrupt block fails, and the leader learns that this copy is damaged (P5).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_copy_is_reported_to_the_leader() {
    let member = Member::start().await;
    let (store, disk) = open(&member, &ManualTime::default()).await;
    let attempt = publish(&member, &store, 1).await;
    damage(&disk);
    let mut reader = store.open_read(attempt, 0..10).await.unwrap();
    assert_eq!(reader.next().await.unwrap_err().kind(), Kind::Corrupt);

    let beating = task::spawn(heartbeat::run(heartbeat_sender(&member, &store)));
    wait_until_suspect(&member, attempt).await;
    beating.abort();
}

/// An attempt is dropped from the disk if no version references it and no upload can still seal it (P8). All other
/// attempts are kept (P6).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inventory_drops_only_dead_attempts() {
    let member = Member::start_with(|config| {
        config.timings.inventory_delay = Span::millis(0);
        config.timings.inventory_period = Span::millis(50);
    })
    .await;
    let (store, _disk) = open(&member, &ManualTime::default()).await;
    let named = publish(&member, &store, 1).await;
    let open = member.store(2, CONTENT).await.receipts.remove(0);
    let in_flight = write(&store, &open).await;
    // This attempt's upload number is in the same reserved block, but no upload has it, as if its leader had died.
    let attempt = AttemptId::new(Epoch::new(1), 1 << 30).to_bytes().to_vec().into();
    let unowned = ChunkReceipt { attempt, upload_number: open.upload_number + 50, version: 3, ..open };
    let dead = write(&store, &unowned).await;

    let reporting = task::spawn(inventory::run(reporter(&member, store.clone())));
    let stored = || {
        let items = store.inventory(None, None, 9);
        items.iter().map(|item| item.replica.attempt()).collect::<Vec<_>>()
    };
    eventually("the dead attempt is dropped", async || !stored().contains(&dead)).await;
    let mut expected = [named, in_flight];
    expected.sort_unstable();
    assert_eq!(stored(), expected);
    reporting.abort();
}
