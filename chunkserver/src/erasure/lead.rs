//! While this node leads, carries out the plans of `plan.rs`.
//!
//! Invariant (P7): everything is committed under the epoch in which it was planned. The next leader finds the
//! conversions in the tables, and verifies them again.

use std::sync::Arc;
use std::time::Duration;

use common::time::Instant;
use common::units::CHUNK_BYTES_MAX;
use futures::stream::{self, StreamExt};
use proto::cluster_log::v1::{ConvertChunks, command::Command};
use proto::error::RpcError;
use server::background::Step;

use super::compute;
use super::plan::{CompleteStripe, Cursors, Plan, Planner};
use crate::cluster::core::balance::DiskUse;
use crate::cluster::core::stripe::Target;
use crate::cluster::core::verifications::Purpose;
use crate::cluster::store::overview::Overview;
use crate::cluster::store::topology::{ClusterTopology, domain};
use crate::cluster::{Cluster, Leadership};
use crate::data_plane::server::DataPlane;
use crate::id_list;

const PERIOD: Duration = Duration::from_millis(500);
/// The delay before an aborted conversion begins again.
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// How long other nodes are preferred to one that has failed to write a fragment.
const AVOID_FOR: Duration = Duration::from_secs(60);
/// Limit on concurrent verifications. Each holds one row and its parity (P10).
const VERIFICATIONS_MAX: usize = 4;
/// Conversion leaves this percentage of a disk free, and at least the room for one chunk.
const RESERVE_PERCENT: u64 = 5;

const FAILURES: &str = "some chunks cannot be converted; `dbfs heal status --files` lists unreadable files, and the logs show other causes";

struct Converter {
    cluster: Arc<Cluster>,
    plane: DataPlane,
    cursors: Cursors,
    /// A failure is reported until its conversion has been tried again.
    failing_until: Instant,
}

/// Never returns.
pub(crate) async fn run(cluster: Arc<Cluster>, plane: DataPlane) {
    let mut pace = cluster.periodic_loop("erasure", PERIOD);
    let mut converter = Converter { cluster, plane, cursors: Cursors::default(), failing_until: Instant::default() };
    loop {
        pace.pause(Box::pin(converter.step()).await, std::future::pending()).await;
    }
}

impl Converter {
    async fn step(&mut self) -> Result<Step, RpcError> {
        let Ok(leadership) = self.cluster.require_leadership() else { return Ok(Step::Idle) };
        let repairs = &leadership.repairs;
        repairs.begin_conversion_plan();
        let plan = self.plan(&leadership).await?;
        let now = self.cluster.clock.now();
        let [release, abort] =
            [plan.release, plan.abort].map(|drops| repairs.confirm_drops(Purpose::Commit, drops, now));
        let [begin, revert, release, abort] = [&plan.begin, &plan.revert, &release, &abort]
            .map(|attempts| id_list::encode(attempts.iter().map(|attempt| attempt.to_bytes())));
        self.commit(&leadership, ConvertChunks { begin, revert, release, abort, ..ConvertChunks::default() }).await?;
        self.cursors = plan.cursors;
        if plan.has_failures {
            self.failing_until = now + RETRY_AFTER + 4 * PERIOD;
        }
        let held_because = plan.held_because.or_else(|| (now < self.failing_until).then(|| FAILURES.to_owned()));
        let held_because = held_because.or(plan.needs_acceptance);
        if repairs.record_conversion_hold(held_because.as_deref()) {
            tracing::warn!(reason = held_because, "erasure coding is suspended");
        }
        repairs.offer_fragments(plan.waiting, &plan.continued);

        if !plan.revert.is_empty() {
            repairs.request_survey();
        }
        let has_finished = self.finish(&leadership, plan.complete).await?;
        // Repair needs a moment to notice the reverted chunks.
        Ok(if has_finished && plan.revert.is_empty() { Step::More } else { Step::Idle })
    }

    async fn plan(&self, leadership: &Leadership) -> Result<Plan, RpcError> {
        let cluster = &self.cluster;
        let repairs = &leadership.repairs;
        let overview = cluster.overview.current().await?;
        let now = cluster.group.now();
        if !overview.stripes.has_work(now) {
            return Ok(Plan::default());
        }
        let topology = leadership.nodes.with_doubtful_disks(cluster.topology.current().await?);
        let held_because = suspension(leadership, &overview);
        // Until the disks are compared with the log, a recorded replica or fragment may not exist.
        if held_because.is_some() || !leadership.nodes.is_all_compared(&topology) {
            return Ok(Plan { held_because, ..Plan::default() });
        }
        let working_tiers = leadership.tiers.lock().working(&overview.tiering);
        let targets = targets(leadership, &topology, cluster.clock.now());
        let plan = Plan { cursors: self.cursors.clone(), ..Plan::default() };
        let leases = repairs.fragment_leases();
        let is_repairing = repairs.is_active();
        let planner = Planner { overview, topology, targets, now, leases, is_repairing, working_tiers, plan };
        cluster.scan_local(move |tables| planner.plan(tables)).await
    }

    /// Verifies the stripes, and drops the replicas of the intact ones. Returns whether there were any.
    async fn finish(&self, leadership: &Leadership, complete: Vec<CompleteStripe>) -> Result<bool, RpcError> {
        let verify = |CompleteStripe { attempt, code }| async move {
            let Err(failure) = compute::verify(&self.cluster, &self.plane, attempt).await else { return Some(attempt) };
            tracing::warn!(%attempt, code = failure.code.as_str(), "cannot verify the fragments of a chunk: {}", failure.message);
            leadership.repairs.record_stripe_failure(attempt, code);
            None
        };
        // After a failure the rest is planned again, because every read of a hung node would wait for its timeout.
        let mut verified = stream::iter(complete).map(verify).buffer_unordered(VERIFICATIONS_MAX);
        let mut finish = Vec::new();
        while let Some(Some(attempt)) = verified.next().await {
            finish.push(attempt.to_bytes().to_vec().into());
        }
        drop(verified);
        self.commit(leadership, ConvertChunks { finish, ..ConvertChunks::default() }).await
    }

    /// Returns false if `command` lists no chunk.
    async fn commit(&self, leadership: &Leadership, command: ConvertChunks) -> Result<bool, RpcError> {
        if command == ConvertChunks::default() {
            return Ok(false);
        }
        let drop_delay_millis = self.cluster.config.timings.drop_delay.as_millis();
        let command = ConvertChunks { retry_millis: RETRY_AFTER.as_millis() as u64, drop_delay_millis, ..command };
        self.cluster.commit(leadership.epoch, Command::ConvertChunks(command)).await.map(|_| true)
    }
}

/// Why nothing may be converted.
fn suspension(leadership: &Leadership, overview: &Overview) -> Option<String> {
    if overview.tiering.is_held {
        return Some("reclamation is suspended until an administrator confirms the cluster's state".to_owned());
    }
    leadership.repairs.held_because().map(|reason| format!("repair is suspended ({reason})"))
}

fn targets(leadership: &Leadership, topology: &ClusterTopology, now: Instant) -> Vec<Target> {
    let failed_at = leadership.repairs.fragment_failures();
    let reports = leadership.nodes.reports();
    let target = |usage: DiskUse| {
        let report = reports.get(&usage.node)?.disk(topology.disks.get(&usage.disk)?.id)?;
        let free_bytes = report.free_bytes;
        let reserve = (report.used_bytes.saturating_add(free_bytes) / 100 * RESERVE_PERCENT).max(CHUNK_BYTES_MAX);
        let spare_bytes = if usage.takes_writes { free_bytes.saturating_sub(reserve) } else { 0 };
        let has_failed = failed_at.get(&usage.node).is_some_and(|at| now < *at + AVOID_FOR);
        Some(Target { domain: domain(topology.nodes.get(&usage.node)?), usage, spare_bytes, has_failed })
    };
    leadership.nodes.disk_uses(topology).into_values().filter_map(target).collect()
}
