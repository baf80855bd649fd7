//! The leader's worker for one tier. Each round deletes, uploads, moves and audits a bounded number of objects.
//!
//! Invariant (P8): the steps of a round never overlap, and a tier has one worker. If the deletion step finds an
//! unfinished object, the worker cannot still be uploading it, so the object can be deleted.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use proto::error::RpcError;
use proto::tier::v1::Survey;
use proto::tier_log::v1::{Objects, step::Step as TierStep};
use rusqlite::Connection;
use server::background::Step;

use super::audit::Audit;
use super::node::{Tier, Tiering, retryable_error};
use super::upload::Uploads;
use super::verify::{Condition, Round};
use super::{ownership, replica_bucket, scrub};
use crate::cluster::Leadership;
use crate::cluster::store::tiering::chunks;
use crate::cluster::store::tiering::objects::{self, ObjectState};
use crate::cluster::tier_health::Activity;

/// The pause between probes, and after a failed round, as a multiple of `tier.period`.
const PROBE_PERIODS: u32 = 6;
const DELETIONS_MAX: u32 = 1000;
/// Limit on the chunks that one step examines when it looks for chunks that are due to be moved.
const MOVES_MAX: u32 = 64;

struct Worker {
    tiering: Arc<Tiering>,
    leadership: Arc<Leadership>,
    id: u64,
}

/// Never returns.
pub(super) async fn run(tiering: Arc<Tiering>, leadership: Arc<Leadership>, id: u64) {
    let worker = Worker { tiering, leadership, id };
    tokio::join!(Box::pin(worker.probe()), Box::pin(worker.claim()), Box::pin(worker.work()));
}

impl Worker {
    async fn tier(&self) -> Result<Arc<Tier>, RpcError> {
        let overview = self.tiering.cluster.overview.current().await?;
        self.tiering
            .open(&overview.tiering.tier(self.id).ok_or_else(|| retryable_error("the tier was removed"))?.definition.0)
    }

    fn record<T>(&self, activity: Activity, outcome: &Result<T, RpcError>) {
        let problems = &mut self.leadership.tiers.lock().problems;
        match outcome {
            Ok(_) => problems.remove(&(self.id, activity)),
            Err(error) if error.hint.is_empty() => problems.insert((self.id, activity), error.message.clone()),
            Err(error) => problems.insert((self.id, activity), format!("{}; {}", error.message, error.hint)),
        };
    }

    /// Probes the S3 buckets periodically, to detect a failure even while the worker is idle or busy with a slow
    /// upload.
    async fn probe(&self) {
        let cluster = &self.tiering.cluster;
        let step = || async {
            let outcome = async { Ok(self.tier().await?.buckets.primary.probe().await?) }.await;
            self.record(Activity::Probe, &outcome);
            let of_replica = match &self.tier().await?.buckets.replica {
                Some(replica) => replica
                    .probe()
                    .await
                    .map_err(|error| retryable_error(format!("replica bucket: {error}")).hint(error.hint())),
                None => Ok(()),
            };
            self.record(Activity::ReplicaProbe, &of_replica);
            outcome.and(of_replica).map(|()| Step::Idle)
        };
        cluster.periodic_loop("tier_probe", PROBE_PERIODS * cluster.config.tier.period.get()).run(step).await;
    }

    /// Refreshes the claim to the tier at an even pace, even after a failure or during a slow round.
    async fn claim(&self) {
        let cluster = &self.tiering.cluster;
        let step = || async {
            let outcome = if self.awaits_takeover().await? {
                Ok(())
            } else {
                ownership::refresh(cluster, &self.leadership, &*self.tier().await?).await.map_err(RpcError::from)
            };
            self.record(Activity::Ownership, &outcome);
            Ok(Step::Idle)
        };
        cluster.periodic_loop("tier_claim", ownership::refresh_period(cluster)).run(step).await;
    }

    async fn awaits_takeover(&self) -> Result<bool, RpcError> {
        Ok(self.tiering.cluster.overview.current().await?.tiering.read_only.contains(&self.id))
    }

    async fn work(&self) {
        let (cluster, period) = (&self.tiering.cluster, self.tiering.cluster.config.tier.period.get());
        let (mut pace, mut uploads, mut audit) =
            (cluster.periodic_loop("tier", period), Uploads::new(), Audit::default());
        loop {
            let is_down = self.leadership.tiers.lock().problems.contains_key(&(self.id, Activity::Probe));
            let outcome = if is_down { Ok(Step::Idle) } else { self.round(&mut uploads, &mut audit).await };
            self.record(Activity::Round, &outcome);
            let has_failed = outcome.is_err();
            pace.pause(outcome, std::future::pending()).await;
            if has_failed {
                cluster.clock.sleep(PROBE_PERIODS * period).await;
            }
        }
    }

    /// Runs every step even if an earlier one fails, because a server may refuse only one kind of request.
    async fn round(&self, uploads: &mut Uploads, audit: &mut Audit) -> Result<Step, RpcError> {
        let is_read_only = self.awaits_takeover().await? || self.leadership.tiers.lock().taken_over.contains(&self.id);
        let tier = self.tier().await?;
        let round = Round { tiering: &self.tiering, leadership: &self.leadership, tier, is_read_only };
        let outcomes = [
            Box::pin(delete_empty(&round, audit)).await,
            Box::pin(verify_suspects(&round)).await.map(|()| false),
            Box::pin(uploads.step(&round)).await,
            Box::pin(replica_bucket::check_arrivals(&round)).await,
            Box::pin(move_due(&round)).await,
            Box::pin(audit.step(&round)).await,
            Box::pin(scrub::step(&round)).await,
            Box::pin(survey(&round, audit)).await.map(|()| false),
        ];
        let has_more = outcomes.into_iter().collect::<Result<Vec<bool>, _>>()?.contains(&true);
        Ok(if has_more { Step::More } else { Step::Idle })
    }
}

/// Deletes objects that no chunk refers to. Returns whether there are more.
async fn delete_empty(round: &Round<'_>, audit: &mut Audit) -> Result<bool, RpcError> {
    let (cluster, id) = (round.cluster(), round.tier.definition.id);
    let query = move |tables: &Connection| objects::unreferenced(tables, id, DELETIONS_MAX);
    let empty = cluster.read_local(query).await?;
    if empty.is_empty() || !round.may_destroy().await? {
        return Ok(false);
    }
    if empty.iter().any(|object| object.state == ObjectState::Writing) {
        audit.expect_late_write(cluster);
    }
    round.commit(TierStep::Doom(Objects { objects: empty.iter().map(|object| object.number).collect() })).await?;
    common::fail::point("tier.doomed");
    let doomed = cluster.read_local(query).await?.into_iter().filter(|object| object.state == ObjectState::Doomed);
    let numbers: Vec<u64> = doomed.map(|object| object.number).collect();
    // Objects that the bucket retains are forgotten too. The audit retries their deletion.
    stream::iter(numbers.clone())
        .map(|number| round.delete(number))
        .buffer_unordered(round.transfers_max())
        .try_collect::<()>()
        .await?;
    common::fail::point("tier.deleted");
    let has_more = numbers.len() == DELETIONS_MAX as usize;
    round.commit(TierStep::Forget(Objects { objects: numbers })).await?;
    Ok(has_more)
}

/// Counts the objects that a takeover of the tier would delete.
async fn survey(round: &Round<'_>, audit: &Audit) -> Result<(), RpcError> {
    let (id, health) = (round.tier.definition.id, &round.leadership.tiers);
    let is_audited = health.lock().audited.contains(&id);
    if round.is_read_only && is_audited {
        let survey = round.cluster().scan_local(move |tables| objects::survey(tables, id)).await?;
        health.lock().surveys.insert(id, Survey { unexamined_objects: audit.unexamined, ..survey });
    } else {
        health.lock().surveys.remove(&id);
    }
    Ok(())
}

/// Verifies the objects of this tier that nodes have failed to read (P5), or that the supernodes will rely on (P6).
async fn verify_suspects(round: &Round<'_>) -> Result<(), RpcError> {
    let suspects = round.leadership.tiers.lock().suspects.numbers();
    for number in suspects {
        let object = round.cluster().read_local(move |tables| objects::find(tables, number)).await?;
        if object.is_none_or(|object| object.tier == round.tier.definition.id) {
            let begun = round.cluster().clock.now();
            let condition = round.verify_stored(number).await?;
            let mut health = round.leadership.tiers.lock();
            health.suspects.remove(number);
            if condition != Condition::Archived {
                health.recent_reads.add(number, begun);
            }
        }
    }
    Ok(())
}

/// Verifies the objects whose chunks are due to be moved. Committing a successful verification drops the replicas of
/// those chunks. Returns whether more objects are due.
async fn move_due(round: &Round<'_>) -> Result<bool, RpcError> {
    let (cluster, id) = (round.cluster(), round.tier.definition.id);
    let (overview, now) = (cluster.overview.current().await?, cluster.group.now());
    if !overview.tiering.has_moves_due(id, now) || !round.may_destroy().await? {
        return Ok(false);
    }
    // The rule that has archived some objects would make the moved chunks unreadable too.
    if round.leadership.tiers.lock().count_archived(id) > 0 {
        return Ok(false);
    }
    let mut due = cluster.read_local(move |tables| chunks::pending_moves(tables, id, MOVES_MAX)).await?;
    due.retain(|chunk| chunk.move_at <= Some(now));
    // An object that is expected in the replica bucket is verified when it arrives there.
    if let Some(unreplicated) = round.leadership.tiers.lock().unreplicated.get(&id) {
        due.retain(|chunk| !unreplicated.may_contain(chunk.object));
    }
    let numbers = std::collections::BTreeSet::from_iter(due.iter().map(|chunk| chunk.object));
    let checks = stream::iter(numbers).map(|number| round.verify_stored(number));
    checks.buffer_unordered(round.transfers_max()).try_collect::<Vec<_>>().await?;
    Ok(due.len() == MOVES_MAX as usize)
}
