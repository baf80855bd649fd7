//! Tests that a node's inventory lists only the ranges that have changed or that the leader has not settled
//! (confirmed).

use common::checksum::crc64;
use common::ids::{Epoch, ReplicaId};
use common::random::Random;
use common::time::Clock;
use common::units::ByteCount;
use dbfs_tests::simulated_disk::SimulatedDisk;
use proto::files::v1 as wire;

use super::heartbeat::{open_on, write};
use super::support::{DISK, Member, attempt};
use crate::control::inventory::{Reporter, SettledRanges, report_changes};
use crate::node::HeartbeatUpdate;
use chunkstore::Store;

/// Returns a reporter whose store is on the disk that the cluster has recorded for this member.
async fn reporter(member: &Member) -> Reporter {
    let random = Random::seeded(6);
    let new_disk = || SimulatedDisk::new("disk", ByteCount::mib(64), Clock::real(), random.clone());
    let open = async |disk: &SimulatedDisk| open_on(member, disk, random.clone()).await;
    let (other, disk) = (new_disk(), new_disk());
    let other_id = open(&other).await.usage()[0].disk;
    let identity = String::from_utf8(other.content("identity").unwrap()).unwrap();
    let (body, _) = identity.split_once("check: ").unwrap();
    let body = body.replace(&other_id.to_string(), &DISK.to_string());
    disk.plant("identity", format!("{body}check: {:016x}\n", crc64(body.as_bytes())).as_bytes());
    let store = open(&disk).await;
    assert_eq!(store.usage()[0].disk, DISK);
    super::heartbeat::reporter(member, store)
}

/// Stores the chunks named in the receipts of `request`.
async fn store_chunks(store: &Store, request: &wire::SealRequest) {
    for receipt in &request.receipts {
        write(store, receipt).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settled_ranges_are_not_reported_again() {
    let member = Member::start().await;
    let reporter = reporter(&member).await;
    let mut settled = SettledRanges::default();
    let (sealed, open) = (member.store(1, &[1; 9000]).await, member.store(2, &[2; 100]).await);
    member.publish(sealed.clone()).await;
    store_chunks(&reporter.store, &sealed).await;
    // The log has the same sums.
    assert_eq!(report_changes(&reporter, &mut settled).await.unwrap(), 0);

    // An attempt of an open upload may become dead later, so its range is listed every time.
    store_chunks(&reporter.store, &open).await;
    for _ in 0..3 {
        assert_eq!(report_changes(&reporter, &mut settled).await.unwrap(), 4);
    }
    member.abandon(2).await.unwrap();
    let orphan = attempt(&open.receipts[0]);
    while reporter.store.stored(orphan).await.is_ok() {
        assert_eq!(report_changes(&reporter, &mut settled).await.unwrap(), 4);
    }
    // This leader has already settled the remaining replicas.
    assert_eq!(report_changes(&reporter, &mut settled).await.unwrap(), 0);
}

/// A lost drop order leaves an orphan in a settled range. The next leader gets a full report and finds the orphan.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_leader_receives_the_full_inventory_and_finds_orphans() {
    let member = Member::start().await;
    let reporter = reporter(&member).await;
    let mut settled = SettledRanges::default();
    let (kept, released) = (member.store(1, &[1; 100]).await, member.store(2, &[2; 100]).await);
    for request in [&kept, &released] {
        member.publish(request.clone()).await;
        store_chunks(&reporter.store, request).await;
    }
    assert_eq!(report_changes(&reporter, &mut settled).await.unwrap(), 0);
    let orphan = attempt(&released.receipts[0]);
    member.names.release(2);
    while member.cluster.metrics.reclaimed.with_label_values(&["dropped"]).get() == 0 {
        // The node reports the replica as dropped, but keeps it on disk.
        member.send_heartbeat_with(&[DISK], &[ReplicaId::first(orphan)]).await;
    }
    assert_eq!(report_changes(&reporter, &mut settled).await.unwrap(), 0);
    assert!(reporter.store.stored(orphan).await.is_ok());

    let context = &member.cluster.context;
    context.learn(HeartbeatUpdate {
        unresponsive: Default::default(),
        time: context.now(),
        epoch: Epoch::new(context.epoch().get() + 1),
        keys: (*context.keys()).clone(),
        peers: Default::default(),
    });
    assert_eq!(report_changes(&reporter, &mut settled).await.unwrap(), 2);
    assert!(reporter.store.stored(orphan).await.is_err());
    let kept = attempt(&kept.receipts[0]);
    assert!(reporter.store.stored(kept).await.is_ok());
}
