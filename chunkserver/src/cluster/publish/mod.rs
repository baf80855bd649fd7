//! Publishes sealed versions: sends them to the names group in batches, and commits the outcomes.
//!
//! Invariants: a version is sent repeatedly until its outcome is committed here. A missing answer is never treated as a
//! refusal (P2, P4). No version is in two requests at a time. If the names group cannot decide on a version, that
//! version is sent again later and does not delay other versions.
//!
//! The names group commits an outcome before it answers, so waiting clients get the outcome as soon as the answer
//! arrives. This cluster commits the outcome only so that the next leader need not ask again. That commit can therefore
//! be delayed and batched.

mod answers;
pub(super) mod outcome;
pub(super) mod unpublished;
pub(super) mod waiters;

use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::VersionId;
use common::retry::Schedule;
use common::time::Instant;
use futures::stream::{FuturesUnordered, StreamExt};
use proto::cluster_log::v1 as log;
use proto::cluster_log::v1::reply::Reply;
use proto::error::{ErrorCode, RpcError};
use proto::registry::v1 as wire;
use tokio::sync::mpsc;

use super::Cluster;
use super::divergences;
use super::leadership::Leadership;
use super::store::version;
use answers::PublishResult;
use unpublished::SealedVersion;
use waiters::version_of;

/// Limit on versions in one request.
const BATCH_MAX: usize = 1000;
/// Limit on concurrent requests. A newly sealed version need not wait for the answer to a request that is already in
/// flight.
const REQUESTS_MAX: usize = 4;
/// Limit on versions, and on outcomes, that one scan of the tables returns.
const FOUND_MAX: u32 = 1000;
/// Limit on answered requests that wait while earlier outcomes are being committed.
const UNRECORDED_MAX: usize = 16;
/// Limit on the size of the origins in one commit, which keeps it below the limit of a command.
const ORIGIN_BYTES_MAX: usize = 4 << 20;
/// How often the tables are scanned for versions that this leadership does not know.
const LOOK_PERIOD: Duration = Duration::from_secs(1);
/// The minimum retry delay for a version that cannot be published until other clusters have copied it.
const HELD_PERIOD: Duration = Duration::from_millis(25);
/// The scan period while the group is idle.
const IDLE_LOOK_PERIOD: Duration = Duration::from_secs(10);
/// The cluster generation reported to the names group. It is constant, even if the cluster's group is rebuilt.
pub(crate) const GENERATION: u64 = 1;

/// Backoff between failed requests. The number of tries is unlimited, since every outcome must become known.
const RETRY: Schedule =
    Schedule { first: Duration::from_millis(20), longest: Duration::from_secs(1), tries_max: u32::MAX };

pub(super) async fn run(cluster: Arc<Cluster>, leadership: Arc<Leadership>) {
    let (answered, unrecorded) = mpsc::channel(UNRECORDED_MAX);
    tokio::join!(send_batches(&cluster, &leadership, answered), record_all(&cluster, &leadership, unrecorded),);
}

async fn send_batches(cluster: &Arc<Cluster>, leadership: &Leadership, answered: mpsc::Sender<PublishResult>) {
    let mut backoff = RETRY.start();
    let mut looked: Option<Instant> = None;
    let mut requests = FuturesUnordered::new();
    loop {
        let now = cluster.clock.now();
        // Finds versions that this leadership does not know, such as those sealed by an earlier leader.
        let look = looked.is_none_or(|looked| now.since(looked) >= LOOK_PERIOD);
        if look {
            looked = Some(now);
            cluster.outcomes.remove_cancelled();
            if let Err(error) = scan_untracked(cluster, leadership).await {
                tracing::debug!(%error, "cannot scan for unpublished versions");
            }
        }
        let has_held = leadership.unpublished.resume_held(now);
        if requests.len() < REQUESTS_MAX
            && let Some(request) = next_batch(leadership, look)
        {
            requests.push(request.send(cluster, leadership, &answered));
            continue;
        }
        let period = if has_held {
            HELD_PERIOD
        } else if cluster.group.is_idle() {
            IDLE_LOOK_PERIOD
        } else {
            LOOK_PERIOD
        };
        let outcome = tokio::select! {
            Some(outcome) = requests.next() => outcome,
            _ = cluster.clock.timeout(period, leadership.unpublished.added.notified()) => continue,
        };
        match outcome {
            Ok(()) => backoff.reset(),
            Err(error) => {
                tracing::debug!(%error, "publish request failed; retrying");
                let wait = backoff.next(&cluster.random, error.retry_after);
                cluster.clock.sleep(wait.unwrap_or(LOOK_PERIOD)).await;
            }
        }
    }
}

/// Scans the tables for undecided versions and unreported outcomes that this leadership does not know.
async fn scan_untracked(cluster: &Cluster, leadership: &Leadership) -> Result<(), RpcError> {
    let (undecided, unreported) = cluster
        .read_local(|connection| {
            Ok((version::undecided(connection, FOUND_MAX)?, version::outcomes_unreported(connection, FOUND_MAX)?))
        })
        .await?;
    for row in undecided {
        leadership.unpublished.add(row.into());
    }
    leadership.unpublished.add_recorded(unreported);
    Ok(())
}

/// Builds the next request from sealed versions that are not in a request yet. The request also reports recorded
/// outcomes. If no sealed version is waiting, returns `None` unless `time` is true and there are outcomes to report.
fn next_batch(leadership: &Leadership, time: bool) -> Option<PublishBatch> {
    let list = &leadership.unpublished;
    let batch = list.take(BATCH_MAX);
    let acknowledged = match batch.is_empty() && !time {
        true => Vec::new(),
        false => list.take_recorded(BATCH_MAX),
    };
    let empty = batch.is_empty() && acknowledged.is_empty();
    (!empty).then_some(PublishBatch { batch, acknowledged })
}

/// One request: versions to publish, and recorded outcomes to report.
struct PublishBatch {
    batch: Vec<SealedVersion>,
    acknowledged: Vec<VersionId>,
}

impl PublishBatch {
    /// Schedules a retry for the versions that wait for copies in other clusters, and returns the outcomes of the other
    /// versions. The retry delay grows with a version's age, because each request costs the names group a commit.
    fn defer_held(
        &self,
        cluster: &Cluster,
        leadership: &Leadership,
        mut outcomes: Vec<wire::PublishOutcome>,
    ) -> Vec<wire::PublishOutcome> {
        let is_held =
            |outcome: &wire::PublishOutcome| outcome.undecided && outcome.refused_code == ErrorCode::Replicating;
        for (sealed, _) in self.batch.iter().zip(&outcomes).filter(|(_, outcome)| is_held(outcome)) {
            let age =
                Duration::from_millis(cluster.clock.wall().as_millis().saturating_sub(sealed.modified.as_millis()));
            leadership.unpublished.hold(*sealed, cluster.clock.now() + (age / 8).clamp(HELD_PERIOD, LOOK_PERIOD));
        }
        outcomes.retain(|outcome| !is_held(outcome));
        outcomes
    }

    async fn send(
        self,
        cluster: &Arc<Cluster>,
        leadership: &Leadership,
        answered: &mpsc::Sender<PublishResult>,
    ) -> Result<(), RpcError> {
        // Reserve a slot for the answer before sending the request. This bounds the number of unrecorded answers.
        let Ok(place) = answered.reserve().await else {
            return Ok(());
        };
        match request_publish(cluster, leadership, &self.batch, &self.acknowledged).await {
            Ok(outcomes) => {
                let outcomes = self.defer_held(cluster, leadership, outcomes);
                let (undecided, outcomes): (Vec<_>, Vec<_>) =
                    outcomes.into_iter().partition(|outcome| outcome.undecided);
                if let Some(first) = undecided.first() {
                    tracing::error!(
                        versions = undecided.len(),
                        upload = first.upload_id,
                        code = first.refused_code,
                        reason = first.refused_message,
                        "the names group cannot decide whether to publish sealed versions; they are sent again"
                    );
                    // The next scan of the tables finds the undecided versions again. Until then they delay no other
                    // version.
                    leadership.unpublished.finish(undecided.iter().map(version_of));
                }
                for outcome in &outcomes {
                    cluster.outcomes.notify(outcome);
                }
                if !outcomes.is_empty() || !self.acknowledged.is_empty() {
                    place.send(PublishResult { outcomes, acknowledged: self.acknowledged });
                }
                Ok(())
            }
            Err(error) => {
                leadership.unpublished.add_recorded(self.acknowledged);
                leadership.unpublished.requeue(self.batch);
                Err(error)
            }
        }
    }
}

async fn record_all(cluster: &Cluster, leadership: &Leadership, mut unrecorded: mpsc::Receiver<PublishResult>) {
    while let Some(answered) = answers::gather(&cluster.clock, &mut unrecorded).await {
        let outcomes = answered.outcomes.clone();
        let versions: Vec<VersionId> = outcomes.iter().map(version_of).collect();
        match commit_outcomes(cluster, leadership, answered).await {
            Ok(()) => {
                leadership.unpublished.add_recorded(versions.iter().copied());
                // Notify again, for clients that began to wait between the answer and the commit.
                outcomes.iter().for_each(|outcome| cluster.outcomes.notify(outcome));
            }
            Err(error) => tracing::warn!(%error, "cannot record outcomes; their versions are sent again"),
        }
        leadership.unpublished.finish(versions);
    }
}

async fn request_publish(
    cluster: &Cluster,
    leadership: &Leadership,
    batch: &[SealedVersion],
    acknowledged: &[VersionId],
) -> Result<Vec<wire::PublishOutcome>, RpcError> {
    let affiliation = Some(cluster.affiliation().await?);
    let begun = cluster.clock.now();
    let items = batch.iter().map(|row| wire::PublishItem {
        upload_id: row.version.upload().get(),
        size: row.size,
        digest: row.digest.bytes().to_vec().into(),
        modified_wall_millis: row.modified.as_millis(),
        trace_parent: row.trace.map(|trace| trace.to_string()).unwrap_or_default(),
        replica: row.replica.map(Into::into),
        kept: leadership.unpublished.kept_by(row.version),
    });
    let request = wire::PublishRequest {
        cluster_id: cluster.cluster_id().bytes().to_vec().into(),
        affiliation,
        generation: GENERATION,
        epoch: leadership.epoch.get(),
        items: items.collect(),
        outcomes_recorded: acknowledged.iter().map(|version| version.upload().get()).collect(),
        cluster_mark: cluster.group.mark(),
    };
    let reply = cluster.supernodes.publish(&request).await?;
    if reply.names_mark.is_some() {
        leadership.names_witness.lock().record(reply.names_mark);
        *leadership.published_mark.lock() = reply.names_mark;
    }
    let in_order = reply.outcomes.len() == request.items.len()
        && reply.outcomes.iter().zip(&request.items).all(|(outcome, item)| outcome.upload_id == item.upload_id);
    if !in_order {
        let message = "the names group's reply does not match the publish request";
        return Err(RpcError::new(Kind::Retry, ErrorCode::Publish, message));
    }
    let took = cluster.clock.now().since(begun);
    cluster.metrics.publish_seconds.observe(took.as_secs_f64());
    cluster.metrics.publish_batch.observe(batch.len() as f64);
    Ok(reply.outcomes)
}

async fn commit_outcomes(cluster: &Cluster, leadership: &Leadership, answered: PublishResult) -> Result<(), RpcError> {
    let PublishResult { mut outcomes, acknowledged } = answered;
    let mut room = ORIGIN_BYTES_MAX;
    for outcome in &mut outcomes {
        match room.checked_sub(outcome.origin.len()) {
            Some(left) => room = left,
            None => outcome.origin.clear(),
        }
    }
    let refused = outcomes.iter().filter(|outcome| !outcome.published).count();
    let published = outcomes.len() - refused;
    let command = log::PublishOutcomes {
        outcomes: outcomes.into_iter().map(to_log).collect(),
        acknowledged: acknowledged.iter().map(|version| version.get()).collect(),
    };
    let command = log::command::Command::PublishOutcomes(command);
    if let Reply::Contradictions(contradictions @ 1..) =
        divergences::commit_with_mark(cluster, leadership, command).await?
    {
        tracing::error!(contradictions, "the names group returned outcomes that contradict recorded ones");
    }
    if refused > 0 {
        leadership.reclaimable.notify_one();
    }
    let count = |outcome: &str, count: usize| {
        cluster.metrics.outcomes.with_label_values(&[outcome]).inc_by(count as u64);
    };
    count("published", published);
    count("refused", refused);
    Ok(())
}

fn to_log(outcome: wire::PublishOutcome) -> log::Outcome {
    log::Outcome {
        upload_id: outcome.upload_id,
        published: outcome.published,
        refused_code: refusal_code(&outcome),
        refused_message: outcome.refused_message,
        origin: outcome.origin,
    }
}

/// Returns the refusal's code, or `E_REFUSED` if it has none: an empty code means that the version was published.
pub(crate) fn refusal_code(outcome: &wire::PublishOutcome) -> String {
    if !outcome.published && outcome.refused_code.is_empty() {
        return ErrorCode::Refused.into();
    }
    outcome.refused_code.clone()
}
