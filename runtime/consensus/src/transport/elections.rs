//! Verifies that a member which claims to be the leader was elected (P7).
//!
//! openraft accepts any leader with a higher term, but a real leader has the votes of a majority. The term of a
//! member's vote never decreases, so a voter whose last vote is below the leader's term cannot have voted for that
//! leader. A member that did not vote for the leader therefore asks the other voters for their last vote. It refuses
//! the leader if their answers rule out a majority for that leader.
//!
//! A voter that does not respond is assumed to have voted for the leader, so that a bare majority can still make
//! progress. A member that has not heard from a leader for a while skips the check, because its list of voters may be
//! outdated.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common::time::{Clock, Instant};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::engine::{self, Vote};
use crate::liveness::fitness;
use crate::log::LogStore;
use crate::transport::peers::Peers;

/// Time after which the other voters are asked again about a refused leader.
const ASK_AGAIN: Duration = Duration::from_secs(1);
/// During a leadership transfer, the candidate's vote request may arrive before the old leader's announcement of the
/// transfer. The request then waits up to this long for the announcement.
const ANNOUNCED_WITHIN: Duration = Duration::from_millis(500);

pub(crate) struct Elections {
    peers: Arc<Peers>,
    log: LogStore,
    clock: Clock,
    /// The last leader that was found to be elected.
    elected: Mutex<Option<Vote>>,
    /// The last leader that was found not to be elected, and the time of that check.
    refused: Mutex<Option<(Vote, Instant)>>,
}

impl Elections {
    pub(crate) fn new(peers: Arc<Peers>, log: LogStore, clock: Clock) -> Self {
        Self { peers, log, clock, elected: Mutex::default(), refused: Mutex::default() }
    }

    /// Whether the leader of `vote` needs no check. That is the case if this member voted for that leader, already
    /// follows it, or has a higher term (Raft then rejects the leader).
    pub(crate) fn can_skip_check(&self, vote: &Vote) -> bool {
        let is_it = |known: &Vote| known.leader_id == vote.leader_id;
        let own = self.log.vote();
        own.is_some_and(|own| is_it(&own) || own.leader_id.term > vote.leader_id.term)
            || self.elected.lock().as_ref().is_some_and(is_it)
    }

    /// Whether the leader of `vote` could have won a majority in the voter sets `configs`.
    pub(crate) async fn may_lead(&self, vote: &Vote, configs: &[BTreeSet<u64>]) -> bool {
        let is_it = |known: &Vote| known.leader_id == vote.leader_id;
        let now = self.clock.now();
        let is_known = |(known, at): &(Vote, Instant)| is_it(known) && now.since(*at) < ASK_AGAIN;
        if self.refused.lock().as_ref().is_some_and(is_known) {
            return false;
        }
        let may_lead = self.query_voters(vote, configs).await;
        if may_lead {
            *self.elected.lock() = Some(*vote);
        } else {
            *self.refused.lock() = Some((*vote, now));
        }
        may_lead
    }

    async fn query_voters(&self, vote: &Vote, configs: &[BTreeSet<u64>]) -> bool {
        let (us, leader) = (self.peers.identity.node.get(), vote.leader_id.voted_for);
        let (mut yes, mut no) = (BTreeSet::from([leader]), BTreeSet::from([us]));
        let others: BTreeSet<u64> = configs.iter().flatten().copied().collect();
        let others = others.into_iter().filter(|node| ![us, leader].contains(node));
        let asked = others.map(|node| async move {
            let answer = self.peers.poll_voter(node).await;
            (node, answer.and_then(|said| said.vote).map(engine::vote))
        });
        let mut answers: FuturesUnordered<_> = asked.collect();
        while !is_majority(configs, &yes) {
            let Some((node, answer)) = answers.next().await else {
                break;
            };
            match answer {
                Some(last) if last.leader_id == vote.leader_id => drop(yes.insert(node)),
                Some(last) if last.leader_id.term <= vote.leader_id.term => drop(no.insert(node)),
                _ => {}
            }
        }
        let rest: BTreeSet<u64> = configs.iter().flatten().copied().filter(|node| !no.contains(node)).collect();
        is_majority(configs, &rest)
    }
}

/// Whether `nodes` are a majority in each of `configs`.
fn is_majority(configs: &[BTreeSet<u64>], nodes: &BTreeSet<u64>) -> bool {
    configs.iter().all(|voters| fitness::is_majority(voters, |voter| nodes.contains(voter)))
}

/// The last leadership transfer that a leader (possibly this member) announced. An election may interrupt a live leader
/// only if this transfer permits it.
pub(crate) struct AnnouncedTransfer {
    clock: Clock,
    /// The leader's vote, and the member that is to take over.
    election: watch::Sender<Option<(Vote, u64)>>,
}

impl AnnouncedTransfer {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { clock, election: watch::Sender::new(None) }
    }

    /// Records that `leader` is transferring leadership to member `to`.
    pub(crate) fn record(&self, leader: &Vote, to: u64) {
        self.election.send_replace(Some((*leader, to)));
    }

    /// Whether the leader of `vote` has announced a transfer.
    pub(crate) fn is_from(&self, vote: &Vote) -> bool {
        self.election.borrow().is_some_and(|(leader, _)| leader == *vote)
    }

    /// Waits up to [`ANNOUNCED_WITHIN`] for a leader to announce that the candidate of `vote` takes over.
    pub(crate) async fn wait_for(&self, vote: &Vote) {
        let is_it = |(leader, to): (Vote, u64)| {
            (leader.leader_id.term.saturating_add(1), to) == (vote.leader_id.term, vote.leader_id.voted_for)
        };
        let mut elections = self.election.subscribe();
        let announced = elections.wait_for(|announced| announced.is_some_and(is_it));
        self.clock.timeout(ANNOUNCED_WITHIN, announced).await;
    }
}
