//! The election timer. It replaces openraft's timer, whose timeouts cannot grow with the load.
//!
//! openraft has one fixed lease for two purposes: its leader accepts no write unless a round trip fits into the lease,
//! and its followers hold no election within it. That lease is therefore configured long, and this crate applies its
//! own: here before an election, and in `transport/votes.rs` before a vote. No read depends on either lease (P7).
//!
//! A leader serves nothing until it has applied its log, so a member that is behind lets another voter stand first. It
//! waits only for a voter whose log can win, and only for a limited time (P16). If it wins all the same, it replicates
//! its log and hands over (`watchdog.rs`).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use common::random::Random;
use futures::future::join_all;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use tokio::sync::watch;

use crate::engine::{self, Fatal, Vote};
use crate::liveness::backlog::overdue_entries;
use crate::log::LogStore;
use crate::propose::log_proposer::LogProposer;
use crate::transport::Peers;

/// No member has this id.
const NOBODY: u64 = 0;
/// After this many election timeouts without a leader, a member stands for election even if it is behind.
const DEFERRED_TIMEOUTS_MAX: u32 = 2;

pub(crate) struct ElectionTimer {
    pub(crate) proposer: LogProposer,
    pub(crate) peers: Arc<Peers>,
    pub(crate) log: LogStore,
    pub(crate) random: Random,
    /// This member does not stand for election until its log has reached this index.
    pub(crate) elects_after: u64,
}

impl ElectionTimer {
    pub(crate) async fn run(self, mut roles: watch::Receiver<()>) {
        let LogProposer { raft, member_view: view, clock, .. } = &self.proposer;
        let step_max = view.timings.election_min / 2;
        let mut known_vote = None;
        let mut logged_vote = None;
        let mut attempted_at = clock.now();
        let mut jitter = self.random.unit();
        loop {
            let current = raft.server_metrics().borrow_watched().clone();
            if known_vote.replace(current.vote) != Some(current.vote) {
                view.liveness.restart_election_timer();
                jitter = self.random.unit();
            }
            let leads = current.state == ServerState::Leader;
            let has_joined = self.log.last().map_or(0, |last| last.index()) >= self.elects_after;
            // openraft's timer still elects a sole voter at once, and ends a transfer that no member takes up.
            let uses_raft_timer = has_joined && (leads || current.membership_config.voter_ids().eq([current.id]));
            if raft.runtime_config().is_elect_enabled() != uses_raft_timer {
                raft.runtime_config().elect(uses_raft_timer);
            }
            let mut step = clock.until_tick(step_max);
            if has_joined && !leads {
                let timeout = self.timeout(jitter);
                let lease = if current.vote.committed { view.timings.election_max / 2 } else { Duration::ZERO };
                let until_silent = (lease + timeout).saturating_sub(view.liveness.quiet_for());
                step = step.min(until_silent.max((attempted_at + timeout).since(clock.now())));
            }
            if step.is_zero() {
                if current.state != ServerState::Learner && self.should_defer(current.vote).await {
                    attempted_at = clock.now();
                    continue;
                }
                if current.state != ServerState::Learner && logged_vote.replace(current.vote) != Some(current.vote) {
                    tracing::info!(group = view.identity.label, silence = ?view.liveness.quiet_for(),
                        "no message from a working leader; standing for election");
                }
                if self.stand_for_election(current.vote).await.is_err() {
                    return;
                }
                attempted_at = clock.now();
                jitter = self.random.unit();
                continue;
            }
            let due = clock.now() + step;
            tokio::select! {
                biased;
                changed = roles.changed() => if changed.is_err() { return },
                () = clock.sleep(step) => {}
            }
            view.liveness.discount_pause(clock.now().since(due));
        }
    }

    /// The wait after a leader's lease, and between two attempts. Without load, the lease and this wait add up to
    /// between `election_min` and `election_max`. `jitter` is between 0 and 1. A remote member waits longer than
    /// all others.
    fn timeout(&self, jitter: f64) -> Duration {
        let view = &self.proposer.member_view;
        let allowance = view.liveness.allowance();
        let shortest = view.timings.candidate_timeout_min();
        let spread = (view.timings.election_max / 2).saturating_sub(shortest) + allowance;
        let deference = if view.sites().remote.contains(&view.identity.node) { spread } else { Duration::ZERO };
        shortest + allowance + deference + spread.mul_f64(jitter)
    }

    /// Whether this member is behind, and should leave the election after `vote` to a voter that is not.
    async fn should_defer(&self, vote: Vote) -> bool {
        let LogProposer { raft, member_view: view, .. } = &self.proposer;
        let us = view.identity.node.get();
        let deferred_max = (view.timings.election_max + view.liveness.allowance()) * DEFERRED_TIMEOUTS_MAX;
        if view.liveness.backlog(us).is_none() || view.liveness.quiet_for() > deferred_max {
            return false;
        }
        let others = view.voter_ids().into_iter().filter(|voter| *voter != us);
        let calls: Vec<_> = others.map(|voter| self.peers.poll_voter(voter)).collect();
        let answers = join_all(calls).await;
        let last = self.log.last();
        let due = view.liveness.due_index();
        let has_better_candidate = answers
            .into_iter()
            .flatten()
            .any(|said| said.last_log.map(engine::log_id) >= last && overdue_entries(said.applied, due).is_none());
        // Another election may have begun during the calls.
        let has_voted = raft.server_metrics().borrow_watched().vote != vote;
        has_better_candidate || has_voted
    }

    /// Starts a pre-vote. Raft ignores this on a learner.
    async fn stand_for_election(&self, vote: Vote) -> Result<(), Fatal> {
        let raft = &self.proposer.raft;
        self.proposer.member_view.candidate_term.store(vote.leader_id.term.saturating_add(1), Ordering::Relaxed);
        // A transfer to nobody ends openraft's lease for the leader of `vote`, and has no other effect.
        let _ = raft.handle_transfer_leader(TransferLeaderRequest::new(vote, NOBODY, None)).await?;
        raft.trigger().elect(true).await
    }
}
