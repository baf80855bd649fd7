//! Counts the misplaced chunks ([`crate::cluster::core::spread`]). [`super::rebalance`] moves them.
//!
//! No index can find these chunks, because misplacement depends on the nodes' zones and hosts. Counting them therefore
//! scans all chunks, at a low rate. A scan starts at once when the failure domains change. The scan is repeated while
//! the tables change, because an upload that avoids unresponsive or full nodes can create misplaced chunks. No scan is
//! needed if every choice of nodes is equally safe.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use common::ids::{AttemptId, LogIndex};
use common::time::Instant;
use proto::error::RpcError;
use rusqlite::Connection;
use server::background::Step;

use super::survey::{PAGE, Page, ScanCursor, read_page};
use crate::cluster::core::spread::Domains;
use crate::cluster::leadership::Leadership;
use crate::cluster::store::chunk;
use crate::cluster::store::topology::ClusterTopology;
use crate::cluster::{Cluster, Leader};

/// How often the failure domains are checked.
const PERIOD: Duration = Duration::from_millis(500);
/// Pause between two pages of a scan.
const PAGE_PAUSE: Duration = Duration::from_millis(20);
/// The pause after a scan is this duration multiplied by the number of pages read. Scans therefore run for only a small
/// share of the time, whatever the size of the cluster.
const REST_PER_PAGE: Duration = Duration::from_secs(1);

/// A repeated scan of all chunks.
#[derive(Debug)]
pub(super) struct Scan {
    pass: ScanCursor,
    pages: u32,
    /// When the last page was read.
    advanced: Instant,
}

impl Default for Scan {
    fn default() -> Self {
        Self { pass: ScanCursor::START, pages: 0, advanced: Instant::default() }
    }
}

impl Scan {
    /// Restarts the scan if it is complete and the pause after it has passed.
    pub(super) fn restart_if_due(&mut self, now: Instant) {
        if self.is_done() && now.since(self.advanced) >= REST_PER_PAGE.saturating_mul(self.pages) {
            *self = Self::default();
        }
    }

    pub(super) fn is_at_start(&self) -> bool {
        self.pass == ScanCursor::START
    }

    pub(super) fn is_done(&self) -> bool {
        self.pass == ScanCursor::Done
    }

    /// Reads the current page of `query`, or returns `None` if the scan is complete.
    pub(super) async fn page_of(
        &self,
        cluster: &Cluster,
        topology: &Arc<ClusterTopology>,
        query: fn(&Connection, Option<AttemptId>, u32) -> rusqlite::Result<Vec<AttemptId>>,
    ) -> Result<Option<Page>, RpcError> {
        let after: Option<AttemptId> = match self.pass {
            ScanCursor::After(after) => after,
            ScanCursor::Done => return Ok(None),
        };
        read_page(cluster, topology, move |tables| query(tables, after, PAGE)).await.map(Some)
    }

    pub(super) fn advance(&mut self, pass: ScanCursor, now: Instant) {
        *self = Self { pass, pages: self.pages.saturating_add(1), advanced: now };
    }
}

/// Returns the number of misplaced chunks, or `None` if they have not been counted for the current failure domains.
pub(crate) fn count(leadership: &Leadership, topology: &ClusterTopology) -> Option<u64> {
    let domains = topology.domains();
    if domains.is_uniform() {
        return Some(0);
    }
    leadership.repairs.count_misplaced(&domains)
}

/// The count in progress.
#[derive(Debug, Default)]
struct Counter {
    domains: Domains,
    scan: Scan,
    /// The revision of the tables when the scan began.
    revision: Option<LogIndex>,
    found: u64,
}

pub(crate) async fn run(Leader { cluster, leadership }: Leader) {
    let mut pace = cluster.periodic_loop("misplaced", PERIOD);
    let mut counter = Counter::default();
    loop {
        let outcome = counter.step(&cluster, &leadership).await;
        pace.pause(outcome, pending()).await;
    }
}

impl Counter {
    async fn step(&mut self, cluster: &Cluster, leadership: &Leadership) -> Result<Step, RpcError> {
        let revision = cluster.group.revision();
        let topology = cluster.topology.current().await?;
        let domains = topology.domains();
        if domains != self.domains {
            *self = Self { domains, ..Self::default() };
            leadership.repairs.forget_misplaced();
        }
        if self.domains.is_uniform() {
            return Ok(Step::Idle);
        }
        if self.revision != Some(revision) {
            self.scan.restart_if_due(cluster.clock.now());
        }
        if self.scan.is_at_start() {
            (self.revision, self.found) = (Some(revision), 0);
        }
        let Some(page) = self.scan.page_of(cluster, &topology, chunk::page).await? else {
            return Ok(Step::Idle);
        };
        for (chunk, copies) in &page.chunks {
            self.found += u64::from(self.domains.is_misplaced(chunk.with_copies(copies)));
        }
        self.scan.advance(page.next, cluster.clock.now());
        // A partial count is a lower bound, so it is reported as soon as it exceeds the previous count.
        if self.scan.is_done() || self.found > count(leadership, &topology).unwrap_or(0) {
            leadership.repairs.record_misplaced(self.domains.clone(), self.found);
        }
        cluster.clock.sleep(PAGE_PAUSE).await;
        Ok(Step::More)
    }
}
