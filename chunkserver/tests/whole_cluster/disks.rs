//! Tests that a disk is the unit of failure. A failed disk's chunks are copied elsewhere, while its node keeps serving
//! the other disk and keeps its vote.

use chunkstore::config::StoreConfig;
use common::units::Span;
use dbfs_tests::simulated_disk::Faults;
use proto::names::v1::{DiskStatus, NodeState};

use super::installation::{CHUNK, Installation, content, published, shorten_dead_after, shorten_drop_delay};
use super::repair::wait_for_readable_copies;

async fn assert_survives_disk_fault(faults: Faults, disk_hang_after: Span) {
    let (installation, disks) = Installation::start_on_simulated_disks(disk_hang_after, |timings| {
        shorten_dead_after(timings);
        shorten_drop_delay(timings);
    })
    .await;
    let sent = content(1, 30 * CHUNK);
    // With these short deadlines, nodes on a busy machine may become suspect, and their chunks are then sent again.
    let mut request = installation.send_to_all_nodes(1, &sent).await;
    published(installation.seal_from_copies(1, &mut request).await);
    // Use the disks of the leader's node, which must remain the leader.
    let (leader, id) = (installation.leader(), installation.leader_id());
    let [failing, other] = [0, 1].map(|disk| &disks[leader * 2 + disk]);
    let status = |name: &str| -> Option<DiskStatus> {
        let node = installation.node_status(id)?;
        assert_eq!(node.state(), NodeState::Live);
        node.disks.into_iter().find(|disk| disk.path == name)
    };
    let copies = |name: &str| status(name).map_or(0, |disk| disk.copies);
    installation.eventually("copies on both disks", || copies(failing.name()) > 0 && copies(other.name()) > 0).await;
    let before = copies(other.name());

    failing.set_faults(faults);
    // Read the chunks, so that the node notices the fault.
    wait_for_readable_copies(&installation, leader, &sent, async |_| {}).await;
    let is_failing = || status(failing.name()).is_some_and(|disk| disk.failing);
    installation.eventually("the disk is reported", is_failing).await;
    installation.eventually("no replica is assigned to the disk", || copies(failing.name()) == 0).await;
    wait_for_readable_copies(&installation, leader, &sent, async |_| {}).await;
    assert!(copies(other.name()) >= before && is_failing());
    let sent = content(2, 9 * CHUNK);
    installation.upload(2, &sent).await;
    assert!(installation.read(leader, 2).await == sent);

    failing.set_faults(Faults::default());
    let is_used = || status(failing.name()).is_some_and(|disk| disk.refuses_because.is_empty());
    installation.eventually("the disk is used again", is_used).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_chunks_of_a_disk_that_fails_are_copied_elsewhere() {
    assert_survives_disk_fault(
        Faults { calls_failing: vec![(0..u64::MAX, libc::EIO)], ..Faults::default() },
        StoreConfig::default().disk_hang_after,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_chunks_of_a_disk_that_hangs_are_copied_elsewhere() {
    assert_survives_disk_fault(Faults { calls_hanging: 0..u64::MAX, ..Faults::default() }, Span::seconds(2)).await;
}
