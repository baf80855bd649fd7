//! Read indexes for linearizable reads. Uses Raft's ReadIndex protocol, never a lease; one heartbeat round serves all
//! waiting reads.
//!
//! Invariant: the round that confirms a read's index begins after the read was requested.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use common::task;
use common::time::Clock;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{LinearizerOption, ReadPolicy};
use proto::error::RpcError;
use proto::raft::v1 as pb;
use tokio::sync::{mpsc, oneshot};

use crate::error::Error;
use crate::propose::log_proposer::LogProposer;
use crate::settings::Settings;
use crate::transport::Peers;

/// If the group has lost its quorum, a read fails after this time instead of its full timeout.
const NO_QUORUM_WAIT: Duration = Duration::from_millis(500);
/// Pause between two attempts during an election.
const ASK_AGAIN: Duration = Duration::from_millis(50);

type IndexWaiter = oneshot::Sender<Result<u64, Error>>;

/// A handle to a task that batches requests for a read index. Cloning it is cheap.
#[derive(Clone)]
pub(crate) struct ReadIndexBatcher(mpsc::Sender<IndexWaiter>);

impl ReadIndexBatcher {
    /// Starts the task. `confirm` runs one round. A request that arrives during a round is answered by the next one.
    pub(crate) fn open<F, Fut>(waiting_max: usize, confirm: F) -> Self
    where
        F: Fn() -> Fut + Send + 'static,
        Fut: Future<Output = Result<u64, Error>> + Send,
    {
        let (asks, mut waiting) = mpsc::channel::<IndexWaiter>(waiting_max.max(1));
        task::spawn(async move {
            while let Some(first) = waiting.recv().await {
                let mut round = vec![first];
                while let Ok(next) = waiting.try_recv() {
                    round.push(next);
                }
                let outcome = confirm().await;
                for ask in round {
                    // The caller may have given up.
                    let _ = ask.send(outcome.clone());
                }
            }
        });
        Self(asks)
    }

    pub(crate) async fn index(&self) -> Result<u64, Error> {
        let (ask, answer) = oneshot::channel();
        self.0.try_send(ask).map_err(|refused| match refused {
            mpsc::error::TrySendError::Full(_) => Error::Busy,
            mpsc::error::TrySendError::Closed(_) => Error::Closed,
        })?;
        answer.await.map_err(|_| Error::Closed)?
    }
}

/// Opens two batchers of read-index requests. One works only on the leader. The other works on any member, by asking
/// the leader.
pub(crate) fn open(
    settings: &Settings,
    proposer: &LogProposer,
    peers: &Arc<Peers>,
) -> (ReadIndexBatcher, ReadIndexBatcher) {
    let (limit, waiting_max) = (settings.timings.read_timeout, settings.limits.reads_waiting_max);
    let confirming = proposer.clone();
    let here = ReadIndexBatcher::open(waiting_max, move || {
        let proposer = confirming.clone();
        async move { confirm_leading(&proposer, limit).await }
    });
    let anywhere =
        Arc::new(LeaderReadIndex { proposer: proposer.clone(), peers: Arc::clone(peers), here: here.clone(), limit });
    let anywhere = ReadIndexBatcher::open(waiting_max, move || {
        let anywhere = Arc::clone(&anywhere);
        async move { anywhere.confirm().await }
    });
    (here, anywhere)
}

/// Runs one ReadIndex round on this member, which must be the leader.
async fn confirm_leading(proposer: &LogProposer, limit: Duration) -> Result<u64, Error> {
    proposer.member_view.health.check()?;
    let liveness = &proposer.member_view.liveness;
    let option = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(liveness.leader_lease());
    let round = proposer.raft.get_read_linearizer(option);
    match proposer.clock.timeout(limit + liveness.allowance(), round).await {
        // Before its own epoch, a restarted leader would show the time of its log under the epoch of its predecessor.
        Some(Ok(linearizer)) => Ok(linearizer.read_log_id().index().max(proposer.leadership()?.epoch.get())),
        Some(Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(_)))) => {
            Err(proposer.member_view.not_leader())
        }
        Some(Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)))) | None => {
            Err(Error::retry("no quorum responded"))
        }
        Some(Err(RaftError::Fatal(fatal))) => Err(proposer.fatal(&fatal)),
    }
}

/// Asks the leader, local or remote, for a read index. Retries until it succeeds or `limit` has passed.
pub(crate) struct LeaderReadIndex {
    pub(crate) proposer: LogProposer,
    pub(crate) peers: Arc<Peers>,
    pub(crate) here: ReadIndexBatcher,
    pub(crate) limit: Duration,
}

impl LeaderReadIndex {
    pub(crate) async fn confirm(&self) -> Result<u64, Error> {
        let clock: &Clock = &self.proposer.clock;
        let began = clock.now();
        loop {
            match self.ask_leader().await {
                Err(Error::NotLeader { .. } | Error::Retry { .. }) => {}
                outcome => return outcome,
            }
            let waited = clock.now().since(began);
            if self.proposer.member_view.leader_id().is_some_and(|leader| self.is_unreachable(leader)) {
                return Err(Error::retry("this member cannot connect to the leader"));
            }
            if waited >= NO_QUORUM_WAIT && self.proposer.member_view.lost_quorum() {
                return Err(Error::retry("the group has lost its quorum"));
            }
            if waited > self.limit + self.peers.liveness.allowance() {
                return Err(Error::retry("no leader confirmed the read index in time"));
            }
            clock.sleep(ASK_AGAIN).await;
        }
    }

    async fn ask_leader(&self) -> Result<u64, Error> {
        let us = self.proposer.member_view.identity.node.get();
        let leader = self.proposer.member_view.leader_id();
        let leader = leader.ok_or_else(|| self.proposer.member_view.not_leader())?;
        if leader == us && self.proposer.member_view.lost_quorum() {
            // Fail at once, because a heartbeat round would just wait for unresponsive members.
            return Err(Error::retry("this leader has lost its quorum"));
        }
        if leader == us {
            return self.here.index().await;
        }
        let mut client = self.peers.client(leader)?;
        let mut request = tonic::Request::new(pb::ReadIndexRequest {
            envelope: self.peers.identity.envelope(leader),
            applied: self.proposer.member_view.state.mark(),
        });
        request.set_timeout(self.limit + self.peers.liveness.allowance());
        tokio::select! {
            biased;
            reply = client.read_index(request) => match reply {
                Ok(reply) => Ok(reply.into_inner().index),
                Err(status) => Err(Error::retry(RpcError::from(status).message)),
            },
            () = self.until_lost(leader) => Err(Error::retry("the leader does not answer")),
        }
    }

    /// Returns when `leader` is replaced or unreachable, because all later reads wait behind the call to it.
    async fn until_lost(&self, leader: u64) {
        loop {
            self.proposer.clock.sleep(self.proposer.member_view.timings.heartbeat).await;
            if self.proposer.member_view.leader_id() != Some(leader) || self.is_unreachable(leader) {
                return;
            }
        }
    }

    fn is_unreachable(&self, node: u64) -> bool {
        self.peers.liveness.own_report().unreachable.contains(&node)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use tokio::sync::Semaphore;

    use super::*;

    #[tokio::test]
    async fn request_during_a_round_is_answered_by_the_next_round() {
        let (rounds, may_end) = (Arc::new(AtomicU64::new(0)), Arc::new(Semaphore::new(0)));
        let (begun, ending) = (Arc::clone(&rounds), Arc::clone(&may_end));
        let gate = ReadIndexBatcher::open(16, move || {
            let (begun, ending) = (Arc::clone(&begun), Arc::clone(&ending));
            async move {
                let round = begun.fetch_add(1, Ordering::SeqCst) + 1;
                ending.acquire().await.unwrap().forget();
                Ok(round)
            }
        });
        let asked = |gate: &ReadIndexBatcher| {
            let gate = gate.clone();
            task::spawn(async move { gate.index().await.unwrap() })
        };
        let first = asked(&gate);
        while rounds.load(Ordering::SeqCst) == 0 {
            tokio::task::yield_now().await;
        }
        let late = [asked(&gate), asked(&gate)];
        tokio::task::yield_now().await;
        may_end.add_permits(2);
        assert_eq!(first.await.unwrap(), 1);
        for late in late {
            assert_eq!(late.await.unwrap(), 2, "late requests share the next round");
        }
    }
}
