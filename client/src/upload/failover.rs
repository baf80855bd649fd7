//! Decides that an upload gives up its cluster (`docs/internals/decisions.md#writes-fail-over`).
//!
//! Every operation that waits for the cluster runs in [`OpenedUpload::watch`]. While no chunk makes progress, the watch
//! probes the cluster's leader, and asks the supernodes for advice.
//!
//! Invariant: an upload gives up its cluster only if another cluster would take the file, the cluster is retired, or
//! the upload has already ended. This module only stops the operations. Before the content goes elsewhere, their
//! callers commit an abort, because the cluster could otherwise return and publish it over a later version (P4).

use std::time::Duration;

use common::error::Kind;
use common::ids::ClusterId;
use common::time::{Clock, Instant};
use futures::future::BoxFuture;
use proto::error::ErrorCode;
use proto::files::v1 as files;
use proto::names::v1 as names;

use super::session::OpenedUpload;
use crate::error::Error;
use crate::routing::CallSpec;

/// How often one write starts again in another cluster before it fails.
pub const FAILOVERS_MAX: u32 = 3;

/// A cluster counts as failed after this much silence, which is longer than an election.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// The stall after which the supernodes are asked, so that their advice is at hand when the silence is too long.
const ASK_AFTER: Duration = Duration::from_millis(3500);
/// The pause between two questions about a cluster that answers. Each question costs a commit.
const ASK_PAUSE: Duration = Duration::from_secs(3);
/// The stall after which the leader is probed, and the pause between probes that it answers.
const PROBE_PERIOD: Duration = Duration::from_secs(1);
const FAILED_PROBE_PAUSE: Duration = Duration::from_millis(250);
/// If the supernodes take longer to answer, they or this client have just been cut off too.
const PROMPT_ANSWER_MAX: Duration = Duration::from_millis(1500);

impl OpenedUpload {
    /// Runs `work`, which needs the cluster. Fails with `E_CLUSTER_UNREACHABLE` once the upload has given that up.
    pub(super) async fn watch<T>(&self, work: BoxFuture<'_, Result<T, Error>>) -> Result<T, Error> {
        self.check_cluster()?;
        let outcome = match self.may_fail_over() {
            false => work.await,
            true => tokio::select! {
                biased;
                outcome = work => outcome,
                error = Box::pin(self.wait_for_failure()) => Err(error),
            },
        };
        let Err(error) = outcome else { return outcome };
        Box::pin(self.examine_after(&error)).await;
        self.check_cluster()?;
        Err(error)
    }

    /// Returns once the upload has given up its cluster, or has ended for another reason.
    async fn wait_for_failure(&self) -> Error {
        let clock = self.clock();
        let begun = clock.now();
        clock.sleep(PROBE_PERIOD).await;
        let _turn = self.liveness.watcher.acquire().await;
        // The previous watcher may have given up the cluster, and its caller is then aborting the upload.
        if let Err(error) = self.check_cluster() {
            return error;
        }
        let mut next_question = begun;
        let mut asking_since = None;
        loop {
            let stall = self.liveness.stall(begun, clock.now());
            let mut reply = None;
            if stall >= ASK_AFTER && clock.now() >= next_question {
                let is_suspect = self.liveness.silence(begun, clock.now()) >= ASK_AFTER;
                match self.ask_for_advice(is_suspect, &mut asking_since).await {
                    Err(error) if error.is_upload_over() => return error,
                    outcome => reply = outcome.ok(),
                }
                next_question = clock.now() + if is_suspect { PROBE_PERIOD } else { ASK_PAUSE };
            }
            // The probe comes after the question, so that it sees a cluster that has returned meanwhile.
            let is_alive = stall < PROBE_PERIOD || self.probe().await;
            if let Some(reply) = reply.filter(|_| self.liveness.stall(begun, clock.now()) >= ASK_AFTER) {
                self.decide(&reply, self.liveness.silence(begun, clock.now()) >= SILENCE_MAX);
            }
            if let Err(error) = self.check_cluster() {
                return error;
            }
            clock.sleep(if is_alive { PROBE_PERIOD } else { FAILED_PROBE_PAUSE }).await;
        }
    }

    /// Examines the cluster if an operation has used up its retries with `error`.
    async fn examine_after(&self, error: &Error) {
        let is_exhausted = matches!(error.kind(), Kind::Retry | Kind::NotLeader)
            && matches!(error, Error::Call { .. } | Error::Unreachable { .. } | Error::ChunkNotStored { .. });
        if !is_exhausted || !self.may_fail_over() || self.liveness.is_given_up() || error.is_upload_over() {
            return;
        }
        if let Ok(reply) = self.ask_for_advice(true, &mut None).await {
            let is_silent = matches!(error, Error::ChunkNotStored { .. }) || !self.probe().await;
            self.decide(&reply, is_silent);
        }
    }

    /// Opens the upload again for its advice. `asking_since` is the time of the first question that got no answer.
    async fn ask_for_advice(
        &self,
        is_suspect: bool,
        asking_since: &mut Option<Instant>,
    ) -> Result<names::UploadSession, Error> {
        let clock = self.clock();
        let asked = *asking_since.get_or_insert(clock.now());
        let mut reply = Box::pin(self.reopen(is_suspect.then_some(self.cluster_id))).await?;
        *asking_since = None;
        if clock.now().since(asked) > PROMPT_ANSWER_MAX {
            // The cluster needs a moment to reach the supernodes again, and so does this client to reach the cluster.
            reply.failover.iter_mut().for_each(|advice| advice.is_down = false);
            clock.sleep(PROBE_PERIOD).await;
        }
        Ok(reply)
    }

    /// Whether the cluster's leader answers one attempt. A refusal is an answer too.
    async fn probe(&self) -> bool {
        let ticket = self.ticket.latest();
        let request = files::PlanChunksRequest { ticket, upload_id: self.upload.get(), ..Default::default() };
        let spec = CallSpec {
            give_up_after: Some(Duration::ZERO),
            of_group: false,
            ..CallSpec::leader("probe the cluster", &self.cluster.group)
        };
        let is_answered = match self.router.ask(spec, request).await {
            Ok(_) => true,
            Err(error) => match error.error_code() {
                ErrorCode::Deadline => true,
                ErrorCode::Untrusted => false,
                _ => !matches!(error.kind(), Kind::Retry | Kind::NotLeader),
            },
        };
        if is_answered {
            self.liveness.record_answer(self.clock().now());
        }
        is_answered
    }

    /// Gives up the cluster if it has failed, and `reply` shows a better way than waiting for it.
    fn decide(&self, reply: &names::UploadSession, is_silent: bool) {
        let Some(advice) = reply.failover.as_ref().filter(|it| is_silent || it.is_down || it.is_retired) else {
            return;
        };
        self.router.cluster_failures.record_unreachable(self.cluster_id, self.clock().now());
        let state = reply.status.as_ref().map_or(names::UploadState::Open, |status| status.state());
        if state != names::UploadState::Open {
            // The abort finds the outcome, which the cluster can no longer report.
            self.liveness.give_up(advice.is_retired || state == names::UploadState::Published);
            return;
        }
        self.leave(advice);
    }

    /// Gives up the cluster without a wait if the supernodes knew that it was down when they found the upload.
    pub(super) fn follow_first_advice(&self, can_move: bool) {
        let Some(advice) = self.first_advice.as_ref().filter(|advice| advice.is_down) else { return };
        if can_move {
            self.leave(advice);
        } else if advice.has_other_clusters || advice.is_retired {
            self.liveness.give_up(advice.is_retired);
        }
    }

    /// Gives up the failed cluster if another one would take the file, or it is retired.
    fn leave(&self, advice: &names::FailoverAdvice) {
        match ClusterId::try_from(advice.other_cluster_id.as_ref()) {
            Ok(other) if self.liveness.give_up(advice.is_retired) => {
                tracing::info!(upload = %self.upload, cluster = self.cluster_name, "leaving a failed cluster");
                self.router.cluster_failures.record_failover(other);
            }
            Err(_) if advice.is_retired => {
                self.liveness.give_up(true);
            }
            _ => {}
        }
    }

    fn clock(&self) -> &Clock {
        &self.router.settings.seams.clock
    }
}
