//! Periodically reports this node's replicas to the leader, and drops those that the leader knows to be dead (no
//! version can use them).
//!
//! The comparison works in both directions. The leader also returns the replicas that its log records on this node but
//! that the report does not list. If the node really lacks such a replica, repair replaces it from the chunk's other
//! replicas (P5).
//!
//! The cost is proportional to the changes. A new leader gets one checksum per range of attempts and compares it with
//! the checksum in its log. The node lists only the ranges that differ. Once the leader has settled (confirmed) a whole
//! range, the node lists that range again only after it changes. An attempt is not settled if its upload is open or was
//! abandoned recently. If a settled chunk is released later, the leader sends a drop order for it. Everything is
//! compared again periodically, so that a lost drop order does not leak space permanently (P8).

mod describe;
mod ranges;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::{DiskId, Epoch, ReplicaId};
use proto::error::{ErrorCode, RpcError};
use proto::nodes::v1 as wire;
use server::background::Step;
use tokio::sync::Notify;

use super::LeaderLink;
use crate::cluster::Cluster;
use crate::cluster::api::report_inventory::ITEMS_PER_REQUEST_MAX;
use crate::id_list;
use chunkstore::Store;
use chunkstore::record::InventoryItem;
pub(crate) use ranges::SettledRanges;
use ranges::{RangeContent, Ranges};

/// Delay between two pages, so that the inventory of a full disk does not overload the leader.
const PAGE_PAUSE: Duration = Duration::from_millis(50);

/// Number of periods after which everything is compared again.
const PERIODS_PER_FULL_INVENTORY: u32 = 24;

/// Deadline for the disks to carry out the drops of one page.
const DROP_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Reporter {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) link: Arc<LeaderLink>,
    pub(crate) store: Store,
    /// Notified while the leader has not compared this node's disks with its log, or has postponed drops.
    pub(crate) wanted: Arc<Notify>,
}

pub(crate) async fn run(reporter: Reporter) {
    let (cluster, timings) = (&reporter.cluster, &reporter.cluster.config.timings);
    // A random factor keeps the nodes from reporting at the same time.
    let period = timings.inventory_period.get().mul_f64(0.75 + cluster.random.unit() / 2.0);
    let mut pace = cluster.periodic_loop("inventory", period);
    let (mut settled, mut since) = (SettledRanges::default(), cluster.clock.now());
    loop {
        cluster.clock.sleep(timings.inventory_delay.get()).await;
        let now = cluster.clock.now();
        if now.since(since) >= period * PERIODS_PER_FULL_INVENTORY {
            (settled, since) = (SettledRanges::default(), now);
        }
        let reported = Box::pin(report_changes(&reporter, &mut settled)).await;
        let outcome = reported.map(|items| {
            tracing::debug!(items, "inventory reported");
            Step::Idle
        });
        pace.pause(outcome, reporter.wanted.notified()).await;
    }
}

/// Compares every part of the disks that the current leader has not settled. Returns the number of items sent, or the
/// first error.
pub(crate) async fn report_changes(reporter: &Reporter, settled: &mut SettledRanges) -> Result<usize, RpcError> {
    settled.set_epoch(reporter.cluster.context.epoch());
    let disks: Vec<DiskId> = reporter.store.usage().iter().map(|disk| disk.disk).collect();
    let mut outcome: Result<usize, RpcError> = Ok(0);
    let mut failure = None;
    for disk in disks.iter().copied() {
        let reported = report_disk(reporter, settled, disk, &mut failure).await;
        outcome = outcome.and_then(|sum| reported.map(|items| sum + items));
    }
    if outcome.is_ok() {
        let disk_ids = id_list::encode(disks.iter().map(|disk| *disk.bytes()));
        let compared = wire::InventoryRequest { complete: true, disk_ids, ..empty_request(reporter) };
        let mut reply = reporter.link.report_inventory(compared).await?;
        while !reply.describe.is_empty() {
            let described = Box::pin(describe::records(&reporter.store, reply.describe)).await;
            reply =
                reporter.link.report_inventory(wire::InventoryRequest { described, ..empty_request(reporter) }).await?;
        }
    }
    failure.map_or(outcome, Err)
}

/// Neighbouring ranges of a disk that are sent together.
struct Page {
    /// The last replica before these ranges.
    after: Option<ReplicaId>,
    items: Vec<InventoryItem>,
}

async fn report_disk(
    reporter: &Reporter,
    settled: &mut SettledRanges,
    disk: DiskId,
    failure: &mut Option<RpcError>,
) -> Result<usize, RpcError> {
    if !settled.is_compared(disk) {
        compare_ranges(reporter, settled, disk).await?;
    }
    let mut reported = 0;
    let mut drop_failure = None;
    let mut page = Page { after: None, items: Vec::new() };
    for range in Ranges::of(&reporter.store, disk) {
        // Yield, because these threads also send heartbeats.
        tokio::task::yield_now().await;
        let before = page.items.last().map(|item| item.replica).or(page.after);
        let is_settled = settled.contains(before, &range);
        if is_settled || page.items.len() + range.len() > ITEMS_PER_REQUEST_MAX {
            if !page.items.is_empty() {
                reported += report_page(reporter, settled, disk, &page, before, &mut drop_failure).await?;
                reporter.cluster.clock.sleep(PAGE_PAUSE).await;
            }
            let after = if is_settled { range.last().map(|item| item.replica) } else { before };
            page = Page { after, items: Vec::new() };
        }
        if !is_settled {
            page.items.extend(range);
        }
    }
    // The log may have replicas beyond the last one that the disk has.
    reported += report_page(reporter, settled, disk, &page, None, &mut drop_failure).await?;
    *failure = drop_failure.or(failure.take());
    Ok(reported)
}

/// Asks the leader to compare the sums of all ranges of a disk with its log. Ranges with equal sums are settled.
async fn compare_ranges(reporter: &Reporter, settled: &mut SettledRanges, disk: DiskId) -> Result<(), RpcError> {
    let mut ranges = Ranges::of(&reporter.store, disk);
    let (mut last, mut before, mut is_whole) = (None, None::<RangeContent>, true);
    loop {
        let mut page = Vec::new();
        for range in ranges.by_ref().take(ITEMS_PER_REQUEST_MAX) {
            // Yield, because these threads also send heartbeats.
            tokio::task::yield_now().await;
            page.extend(RangeContent::of(last, &range));
            last = range.last().map(|item| item.replica);
        }
        if page.is_empty() {
            break;
        }
        let sums = page.iter().map(|range| wire::ReplicaRange {
            first: range.first.to_bytes().to_vec().into(),
            replicas: u32::try_from(range.sum.replicas).unwrap_or(u32::MAX),
            hashes: range.sum.hashes,
        });
        let compared = wire::InventoryRequest {
            disk_id: disk.bytes().to_vec().into(),
            after: before.map(|range| range.first.to_bytes().to_vec().into()).unwrap_or_default(),
            ranges: sums.collect(),
            ..empty_request(reporter)
        };
        let reply = reporter.link.report_inventory(compared).await?;
        let equal = reply.equal_ranges.into_iter().collect();
        is_whole = settled.settle_equal(Epoch::new(reply.epoch), disk, &page, &equal, is_whole);
        before = page.last().copied();
    }
    settled.set_compared(disk);
    Ok(())
}

/// Sends a page that lists all replicas of the disk up to `through`, and executes the orders in the reply. Returns the
/// number of items sent. `drop_failure` keeps the first error from executing drops on the disk. The disk is still
/// compared after such a failure, and does not delay other disks.
async fn report_page(
    reporter: &Reporter,
    settled: &mut SettledRanges,
    disk: DiskId,
    page: &Page,
    through: Option<ReplicaId>,
    drop_failure: &mut Option<RpcError>,
) -> Result<usize, RpcError> {
    let bound = |id: Option<ReplicaId>| id.map(|id| id.to_bytes().to_vec().into()).unwrap_or_default();
    let items = page.items.iter().map(|item| wire::InventoryItem {
        replica: item.replica.to_bytes().to_vec().into(),
        upload_number: item.upload.get(),
        version: item.version.get(),
        index: item.index,
        length: item.length,
    });
    let listed = wire::InventoryRequest {
        disk_id: disk.bytes().to_vec().into(),
        items: items.collect(),
        after: bound(page.after),
        through: bound(through),
        ..empty_request(reporter)
    };
    let mut known = BTreeSet::new();
    let reply = loop {
        let reply = reporter.link.report_inventory(listed.clone()).await?;
        let absent = confirm_missing(reporter, disk, &reply)?;
        if absent.is_empty() {
            break reply;
        }
        // A reply lists a limited number of missing replicas. Replicas reported as absent no longer count as stored, so
        // the next reply should list different ones.
        if absent.iter().all(|replica| known.contains(replica)) {
            let message = "the leader keeps asking for copies that were already reported as absent";
            return Err(RpcError::new(Kind::Retry, ErrorCode::Store, message));
        }
        known.extend(absent.iter().copied());
        let absent = id_list::encode(absent.into_iter().map(ReplicaId::to_bytes));
        reporter.link.report_inventory(wire::InventoryRequest { absent, ..empty_request(reporter) }).await?;
    };
    if reply.settled == page.items.len() as u64 && reply.missing.is_empty() {
        settled.add(Epoch::new(reply.epoch), page.after, &page.items);
    }
    if reply.awaits_verification {
        reporter.wanted.notify_one();
    }
    if drop_failure.is_none() {
        *drop_failure = apply_inventory_reply(reporter, &reply).await.err();
    }
    Ok(page.items.len())
}

/// A request that lists nothing.
fn empty_request(reporter: &Reporter) -> wire::InventoryRequest {
    wire::InventoryRequest {
        cluster_id: reporter.cluster.cluster_id().bytes().to_vec().into(),
        node_id: reporter.cluster.node_id().get(),
        incarnation: reporter.cluster.incarnation.to_vec().into(),
        ..wire::InventoryRequest::default()
    }
}

/// Returns the replicas that the leader reports as missing and that this node really lacks. The node may have stored
/// the other reported replicas after it built its inventory.
///
/// Errors: the disk is not recovered yet, so it may still hold the replicas.
fn confirm_missing(
    reporter: &Reporter,
    disk: DiskId,
    reply: &wire::InventoryReply,
) -> Result<Vec<ReplicaId>, RpcError> {
    let mut absent = Vec::new();
    for replica in id_list::decode(&reply.missing) {
        match reporter.store.holds(replica, disk) {
            Some(true) => {}
            Some(false) => absent.push(replica),
            None => return Err(RpcError::new(Kind::Retry, ErrorCode::Store, "the disk is not recovered yet")),
        }
    }
    Ok(absent)
}

async fn apply_inventory_reply(reporter: &Reporter, reply: &wire::InventoryReply) -> Result<(), RpcError> {
    if !reply.beyond_high_water.is_empty() {
        tracing::error!(
            replicas = reply.beyond_high_water.len(),
            "this node stores chunks which its cluster never planned: the cluster's metadata was lost, or this disk belongs to another cluster"
        );
    }
    let orders: Vec<ReplicaId> = id_list::decode(&reply.drop_replicas);
    if orders.is_empty() {
        return Ok(());
    }
    let epoch = Epoch::new(reply.epoch);
    let refused =
        |error: chunkstore::error::Error| RpcError::new(Kind::Retry, ErrorCode::Store, format!("cannot drop: {error}"));
    let dropping = reporter.store.drop_replicas(epoch, &orders);
    let late = || RpcError::new(Kind::Retry, ErrorCode::Store, "dropping replicas timed out on a disk");
    let dropped = reporter.cluster.clock.timeout(DROP_TIMEOUT, dropping).await;
    let dropped = dropped.ok_or_else(late)?.map_err(refused)?;
    // The next inventory finds any dead replicas that remain.
    tracing::info!(replicas = dropped.replicas.len(), left = dropped.left, %epoch, "dropped dead replicas");
    Ok(())
}
