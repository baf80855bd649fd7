//! Keeps a member with an outdated copy of its data directory from electing a leader that is missing entries (P1).
//!
//! Raft elections are safe because a voter remembers the entries that it has acknowledged. A member restored from a
//! backup has forgotten some of them, and nothing in its directory reveals that. A leader detects and refuses such a
//! member (`duplicate_identity.rs`), but without a leader the member goes undetected. Every member is therefore
//! on probation after it starts. During probation, a member asks the other voters where their logs end. It supports a
//! candidate, including itself, only if none of the reported logs is ahead of the candidate's log. An acknowledged
//! entry is then lost only if all other members that store the entry are down as well.
//!
//! Probation ends when the member hears from a leader, or after a few election timeouts. Without this timeout, one
//! voter could block all elections by lying about its log, or by having the longest log while being unable to win (P7).

use std::sync::Arc;

use common::time::{Clock, Instant};
use futures::future::join_all;
use tokio::sync::watch;

use crate::cluster_time::Timekeeper;
use crate::engine::{self, LogId};
use crate::settings::Settings;
use crate::state::AppliedPosition;
use crate::transport::peers::Peers;

/// How long probation lasts, in multiples of `election_max`.
const ELECTIONS_MAX: u32 = 5;

pub(crate) struct Probation {
    peers: Arc<Peers>,
    position: watch::Receiver<AppliedPosition>,
    timekeeper: Arc<Timekeeper>,
    clock: Clock,
    ends: Instant,
}

impl Probation {
    pub(crate) fn begin(
        settings: &Settings,
        peers: Arc<Peers>,
        position: watch::Receiver<AppliedPosition>,
        timekeeper: Arc<Timekeeper>,
    ) -> Self {
        let clock = settings.clock.clone();
        let ends = clock.now() + settings.timings.election_max * ELECTIONS_MAX;
        Self { peers, position, timekeeper, clock, ends }
    }

    /// Whether this member may help to elect `candidate`, whose log ends with `last`.
    pub(crate) async fn may_elect(&self, candidate: u64, last: Option<LogId>) -> bool {
        if self.timekeeper.since_leader_contact().is_some() || self.clock.now() >= self.ends {
            return true;
        }
        let us = self.peers.identity.node.get();
        let voters: Vec<u64> = self.position.borrow().membership.voter_ids().collect();
        let others = voters.into_iter().filter(|voter| ![us, candidate].contains(voter));
        let answers = join_all(others.map(|voter| self.peers.poll_voter(voter))).await;
        answers.into_iter().flatten().all(|said| said.last_log.map(engine::log_id) <= last)
    }
}
