//! Finds out whether a member that says it leads was elected (P7).
//!
//! openraft believes every leader of a higher term. But a leader has the votes of a majority, and the vote of a member only
//! ever rises: a voter whose last vote is below the leader's term has not voted for it. So a member that has voted for
//! somebody else asks the other voters. If so many have not voted for the leader that the rest is no majority, it was not
//! elected.
//!
//! Voters that do not answer count as votes for the leader: a bare majority must be able to go on. A member that has heard no
//! leader for a while may know the voters of long ago, and believes everybody.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common::time::{Clock, Instant};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::engine::{self, Vote};
use crate::log::LogStore;
use crate::transport::peers::Peers;

/// How long the other voters have to answer. Meanwhile the leader waits.
const ANSWERED_WITHIN: Duration = Duration::from_millis(300);
/// The others are asked again about the same leader after this time.
const ASK_AGAIN: Duration = Duration::from_secs(1);
/// By how much the news of a transfer of leadership may be later than the election that it allows.
const ANNOUNCED_WITHIN: Duration = Duration::from_millis(500);

pub(crate) struct Elections {
    peers: Arc<Peers>,
    log: LogStore,
    clock: Clock,
    /// The last leader that was found to be elected.
    elected: Mutex<Option<Vote>>,
    /// The last one that was not, and when that was found out.
    refused: Mutex<Option<(Vote, Instant)>>,
}

impl Elections {
    pub(crate) fn new(peers: Arc<Peers>, log: LogStore, clock: Clock) -> Self {
        Self { peers, log, clock, elected: Mutex::default(), refused: Mutex::default() }
    }

    /// Whether this member has voted for the leader of `vote`, or follows it already. Raft refuses one of a lower term.
    pub(crate) fn knows(&self, vote: &Vote) -> bool {
        let is_it = |known: &Vote| known.leader_id == vote.leader_id;
        let own = self.log.vote();
        own.is_some_and(|own| is_it(&own) || own.leader_id.term > vote.leader_id.term)
            || self.elected.lock().as_ref().is_some_and(is_it)
    }

    /// Whether the leader of `vote` can have been elected by `configs`, the sets of voters in force.
    pub(crate) async fn may_lead(&self, vote: &Vote, configs: &[BTreeSet<u64>]) -> bool {
        let is_it = |known: &Vote| known.leader_id == vote.leader_id;
        let now = self.clock.now();
        let is_known = |(known, at): &(Vote, Instant)| is_it(known) && now.since(*at) < ASK_AGAIN;
        if self.refused.lock().as_ref().is_some_and(is_known) {
            return false;
        }
        let may_lead = self.ask(vote, configs).await;
        if may_lead {
            *self.elected.lock() = Some(*vote);
        } else {
            *self.refused.lock() = Some((*vote, now));
        }
        may_lead
    }

    async fn ask(&self, vote: &Vote, configs: &[BTreeSet<u64>]) -> bool {
        let (us, leader) = (self.peers.identity.node.get(), vote.leader_id.voted_for);
        let (mut yes, mut no) = (BTreeSet::from([leader]), BTreeSet::from([us]));
        let others: BTreeSet<u64> = configs.iter().flatten().copied().collect();
        let others = others.into_iter().filter(|node| ![us, leader].contains(node));
        let asked = others.map(|node| async move {
            let answer = self.clock.timeout(ANSWERED_WITHIN, self.peers.describe(node)).await;
            (node, answer.flatten().and_then(|said| said.vote).map(engine::vote))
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
    configs.iter().all(|voters| voters.intersection(nodes).count() * 2 > voters.len())
}

/// The last transfer of leadership that the leader has announced, or this member as the leader. Only the election that it
/// allows may interrupt a leader that is heard.
pub(crate) struct AnnouncedTransfer {
    clock: Clock,
    /// The term and the candidate of that election.
    election: watch::Sender<Option<(u64, u64)>>,
}

impl AnnouncedTransfer {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { clock, election: watch::Sender::new(None) }
    }

    /// Records that `leader` wants member `to` to lead.
    pub(crate) fn record(&self, leader: &Vote, to: u64) {
        self.election.send_replace(Some((leader.leader_id.term.saturating_add(1), to)));
    }

    /// Whether the candidate of `vote` was announced, or is at once.
    pub(crate) async fn allows(&self, vote: &Vote) -> bool {
        let election = Some((vote.leader_id.term, vote.leader_id.voted_for));
        let mut elections = self.election.subscribe();
        let announced = elections.wait_for(|announced| *announced == election);
        matches!(self.clock.timeout(ANNOUNCED_WITHIN, announced).await, Some(Ok(_)))
    }
}
