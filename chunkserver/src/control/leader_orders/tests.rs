//! Tests how drop orders are executed while disks hang.

use std::time::Duration;

use bytes::Bytes;
use common::checksum::block_checksum;
use common::ids::{AttemptId, ClusterId, ClusterUploadSeq, Digest, NodeId, VersionId};
use common::random::Random;
use common::task;
use common::time::{Clock, ManualTime};
use common::units::ByteCount;
use dbfs_tests::eventually;
use dbfs_tests::simulated_disk::{Call, Faults, SimulatedDisk};

use super::*;
use chunkstore::config::StoreConfig;
use chunkstore::disk_identity::Identity;
use chunkstore::record::RecordMeta;
use chunkstore::writer::Begun;

const EPOCH: Epoch = Epoch::new(1);

/// A store on simulated disks. A test can make a disk hang, which blocks that disk's operations until `resume`.
struct Fixture {
    store: Store,
    orders: OrderExecutor,
    disks: Vec<SimulatedDisk>,
    time: ManualTime,
}

impl Fixture {
    async fn open(count: usize) -> Self {
        let time = ManualTime::default();
        let random = Random::seeded(7);
        let disk = |at| SimulatedDisk::new(&format!("disk {at}"), ByteCount::mib(64), time.clock(), random.clone());
        let disks: Vec<SimulatedDisk> = (0..count).map(disk).collect();
        let config = StoreConfig {
            reserve_bytes: ByteCount::mib(2),
            segment_bytes: ByteCount::new(512 << 10),
            ..StoreConfig::default()
        };
        let owner = Identity { cluster: ClusterId::new([7; 16]), node: NodeId::new(3) };
        let opened = disks.iter().map(|disk| (disk.disk(), None)).collect();
        let (store, _) = Store::open_on(&config, owner, Clock::real(), random, opened).await;
        Self { orders: OrderExecutor::new(store.clone(), None), store, disks, time }
    }

    fn hang(&self, disk: usize) {
        self.disks[disk].set_faults(Faults { delay_max: Duration::from_secs(3600), ..Faults::default() });
    }

    fn resume(&self) {
        for disk in &self.disks {
            disk.set_faults(Faults::default());
        }
        self.time.advance(Duration::from_secs(3600));
    }

    fn on_disk(&self, disk: usize, replicas: &[ReplicaId]) -> Vec<ReplicaId> {
        self.store.split_drops(replicas).by_disk[&self.store.usage()[disk].disk].clone()
    }

    /// Writes records until every disk has one. Returns them.
    async fn fill(&self) -> Vec<ReplicaId> {
        let mut replicas = Vec::new();
        for sequence in 1..100 {
            let attempt = AttemptId::new(EPOCH, sequence);
            let meta = RecordMeta {
                replica: ReplicaId::first(attempt),
                upload: ClusterUploadSeq::new(1),
                version: VersionId::new(1),
                index: 0,
                path_hint: String::new(),
            };
            let bytes = Bytes::from_static(&[9; 100_000]);
            let Begun::Writing(mut writer) = self.store.begin(meta, 100_000, None).await.unwrap() else {
                panic!("written twice");
            };
            let (first, second) = bytes.split_at(common::units::BLOCK_BYTES);
            let sums = [block_checksum(attempt, 0, first), block_checksum(attempt, 1, second)];
            writer.append(bytes, &sums).await.unwrap();
            writer.finish(Digest::new([1; 32])).await.unwrap();
            replicas.push(ReplicaId::first(attempt));
            if self.store.split_drops(&replicas).by_disk.len() == self.disks.len() {
                return replicas;
            }
        }
        panic!("the replicas were not spread over all disks");
    }
}

#[tokio::test]
async fn a_disk_that_hangs_delays_neither_the_caller_nor_another_disk() {
    let lab = Fixture::open(2).await;
    let replicas = lab.fill().await;
    let expected = lab.on_disk(1, &replicas);
    lab.orders.persist_epoch(EPOCH);
    eventually("the epoch is durable", async || lab.store.epoch() == EPOCH).await;
    lab.hang(0);
    let hung = lab.store.usage()[0].disk;
    // Repeat the order, as a leader would. One task per disk executes it, and no further task is queued.
    for _ in 0..50 {
        lab.orders.drop_replicas(EPOCH, &replicas);
    }
    lab.orders.wait_for_progress().await;
    eventually("the healthy disk finishes its drops", async || lab.orders.unreported_drops(100) == expected).await;
    assert!(lab.orders.0.state.lock().in_progress.contains_key(&Work::DropOn(hung)));
    assert!(!lab.orders.ack_drops(&expected));
    lab.resume();
    eventually("the resumed disk finishes its drops", async || {
        lab.orders.unreported_drops(100).len() == replicas.len() - expected.len()
    })
    .await;
}

#[tokio::test]
async fn drop_is_reported_only_once_its_space_is_free() {
    let lab = Fixture::open(1).await;
    let replicas = lab.fill().await;
    let disk = &lab.disks[0];
    let used = lab.store.usage()[0].used;
    // The disk answers one call at a time, until the punch hangs. The leader repeats its order meanwhile.
    let first = disk.calls() + 1;
    while !disk.calls_from(first).contains(&Call::Punch) {
        let next = disk.calls() + 1;
        disk.set_faults(Faults { calls_hanging: next..u64::MAX, ..Faults::default() });
        lab.orders.drop_replicas(EPOCH, &replicas);
        eventually("the next call", async || disk.calls() >= next).await;
    }
    lab.orders.drop_replicas(EPOCH, &replicas);
    assert_eq!(lab.orders.unreported_drops(100), []);

    lab.resume();
    eventually("the drop is reported", async || lab.orders.unreported_drops(100) == replicas).await;
    assert!(lab.store.usage()[0].used < used);
}

#[tokio::test]
async fn hung_disk_does_not_block_verification_of_other_disks() {
    let lab = Fixture::open(2).await;
    let replicas = lab.fill().await;
    let unknown = ReplicaId::first(AttemptId::new(EPOCH, 1_000));
    let expected = lab.on_disk(1, &replicas);
    lab.hang(0);
    lab.orders.verify_replicas(&replicas);
    eventually("the healthy disk is verified", async || lab.orders.unreported_verifications() == expected).await;
    lab.resume();
    eventually("all replicas are verified", async || lab.orders.unreported_verifications() == replicas).await;
    lab.orders.verify_replicas(&[unknown]);
    eventually("the unknown replica is missing", async || lab.orders.take_missing().contains(&unknown)).await;
    assert_eq!(lab.orders.failed_verifications(), [unknown]);
}

#[tokio::test(start_paused = true)]
async fn an_epoch_is_durable_once_one_disk_has_it() {
    let lab = Fixture::open(2).await;
    let durable = || lab.store.epoch();
    lab.hang(1);
    lab.orders.persist_epoch(Epoch::new(4));
    assert_eq!(durable(), Epoch::default());
    eventually("the epoch is durable on one disk", async || durable() == Epoch::new(4)).await;
    lab.hang(0);
    lab.orders.persist_epoch(Epoch::new(5));
    Clock::real().sleep(Duration::from_millis(20)).await;
    assert_eq!(durable(), Epoch::new(4), "no disk has persisted the new epoch");
    lab.resume();
    eventually("the new epoch is durable", async || durable() == Epoch::new(5)).await;
}

#[tokio::test]
async fn panicking_task_releases_its_permit() {
    let lab = Fixture::open(1).await;
    for work in [Work::PersistEpoch, Work::DropOn(lab.store.usage()[0].disk)] {
        let permit = lab.orders.0.try_acquire(work).unwrap();
        assert!(lab.orders.0.try_acquire(work).is_none(), "one task at a time");
        let task: tokio::task::JoinHandle<()> = task::spawn(async move {
            let _permit = permit;
            panic!("a test")
        });
        assert!(task.await.unwrap_err().is_panic());
        assert!(lab.orders.0.try_acquire(work).is_some(), "{work:?}");
    }
}
