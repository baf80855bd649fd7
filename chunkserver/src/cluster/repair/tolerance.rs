//! Finds how many nodes, hosts and zones may fail before a coded chunk is unreadable. As in [`super::misplaced`], a
//! slow scan is repeated while the tables change. It starts again at once when a disk is lost or returns.

use std::future::pending;
use std::time::Duration;

use common::ids::LogIndex;
use proto::erasure::v1::Tolerance;
use proto::error::RpcError;
use server::background::Step;

use super::misplaced::Scan;
use crate::cluster::core::redundancy::{Copy, ReplicaAvailability};
use crate::cluster::leadership::Leadership;
use crate::cluster::store::{stripe, tolerance};
use crate::cluster::{Cluster, Leader};

const PERIOD: Duration = Duration::from_millis(500);
const PAGE_PAUSE: Duration = Duration::from_millis(100);

#[derive(Default)]
struct Search {
    scan: Scan,
    absent_disks: Vec<i64>,
    /// The revision of the tables when the scan began.
    revision: Option<LogIndex>,
    lowest: Option<Tolerance>,
}

pub(crate) async fn run(Leader { cluster, leadership }: Leader) {
    let mut pace = cluster.periodic_loop("tolerance", PERIOD);
    let mut search = Search::default();
    loop {
        pace.pause(search.step(&cluster, &leadership).await, pending()).await;
    }
}

impl Search {
    async fn step(&mut self, cluster: &Cluster, leadership: &Leadership) -> Result<Step, RpcError> {
        let revision = cluster.group.revision();
        if cluster.overview.view().await?.stripes.widest().is_none() {
            *self = Self::default();
            leadership.repairs.record_tolerance(None);
            return Ok(Step::Idle);
        }
        let topology = cluster.topology.current().await?;
        let absent = topology.disks.values().filter(|disk| topology.availability(disk) == ReplicaAvailability::Away);
        let absent_disks = absent.map(|disk| disk.disk).collect();
        if absent_disks != self.absent_disks {
            *self = Self { absent_disks, ..Self::default() };
        } else if self.revision != Some(revision) {
            self.scan.restart_if_due(cluster.clock.now());
        }
        if self.scan.is_at_start() {
            (self.revision, self.lowest) = (Some(revision), None);
        }
        let Some(page) = self.scan.page_of(cluster, &topology, stripe::page).await? else { return Ok(Step::Idle) };
        let coded = page.chunks.iter().filter_map(|(chunk, _)| chunk.stripe.as_ref().filter(|it| it.is_coded));
        let found = coded.map(|it| tolerance::of_fragments(&topology, it.code, &it.holders(Copy::is_good)));
        self.lowest = found.chain(self.lowest).reduce(Tolerance::lowest);
        self.scan.advance(page.next, cluster.clock.now());
        if self.scan.is_done() {
            leadership.repairs.record_tolerance(self.lowest);
        } else if let Some(lowest) = self.lowest {
            leadership.repairs.lower_tolerance(lowest);
        }
        cluster.clock.sleep(PAGE_PAUSE).await;
        Ok(Step::More)
    }
}
