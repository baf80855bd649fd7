//! Decides which messages of other members reach Raft (P7).
//!
//! openraft trusts every message and persists its effects. This filter therefore first checks that:
//! - the sender has the committed key of the member that the message names ([`MemberKeys`]);
//! - a leader or candidate is a voter, and the vote in its message is its own;
//! - a leader could have won its election ([`Elections`]), and a candidate that interrupts a live leader was designated
//!   by that leader ([`AnnouncedTransfer`]);
//! - terms and log positions are plausible ([`PlausibleProgress`]);
//! - the members can apply the entries ([`EntryCheck`]).
//!
//! A refusal is logged as an error, because it means that a certificate of the group is being misused. If the cause
//! could be that the sender or the receiver is lagging, the refusal is logged as a warning instead.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::{Digest, NodeId};
use common::time::{Clock, Instant};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::entry::RaftEntry;
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use proto::error::{ErrorCode, RpcError};
use proto::raft::v1 as pb;
use server::control::Peer;
use tonic::Status;

use crate::engine::{Entry, Types, Vote};
use crate::health::Health;
use crate::raft::Raft;
use crate::transport::elections::{AnnouncedTransfer, Elections};
use crate::transport::entry_check::EntryCheck;
use crate::transport::history_check::HistoryCheck;
use crate::transport::peers::Peers;
use crate::transport::plausible_progress::PlausibleProgress;
use crate::transport::probation::Probation;
use crate::transport::retirement::{self, WAS_RETIRED};
use crate::transport::wire;

/// The same refusal is logged at most once in this interval.
const LOG_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of refusals logged per [`LOG_INTERVAL`].
const REFUSALS_LOGGED_MAX: usize = 32;

/// The sender of a message. Its certificate has the role that this group requires.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub(crate) public_key: Digest,
    /// `host:port`.
    pub(crate) address: String,
}

impl Caller {
    pub(crate) fn from_peer(peer: &Peer) -> Option<Self> {
        Some(Self { public_key: peer.public_key()?, address: peer.address().to_owned() })
    }
}

/// The filter for incoming messages. Cloning it is cheap.
#[derive(Clone)]
pub(crate) struct MessageFilter {
    pub(crate) raft: Raft,
    pub(crate) peers: Arc<Peers>,
    pub(crate) progress: Arc<PlausibleProgress>,
    pub(crate) refusal_log: Arc<RefusalLog>,
    pub(crate) elections: Arc<Elections>,
    pub(crate) transfer: Arc<AnnouncedTransfer>,
    pub(crate) probation: Arc<Probation>,
    pub(crate) entries: Arc<EntryCheck>,
    pub(crate) history: Arc<HistoryCheck>,
    pub(crate) health: Health,
}

impl MessageFilter {
    /// Checks that a message is for this member and comes from the member that it names. Returns that member's id.
    pub(crate) fn check_sender(&self, caller: &Caller, envelope: Option<&pb::Envelope>) -> Result<u64, Status> {
        self.peers.identity.check(envelope)?;
        let node = envelope.map_or(0, |envelope| envelope.from_node);
        match self.is_member(node, Some(caller.public_key), &caller.address) {
            true => Ok(node),
            false => Err(wrong_key_error(node)),
        }
    }

    /// Whether `public_key` is a key of member `node`. If not, logs a refusal of the process at `from`.
    pub(crate) fn is_member(&self, node: u64, public_key: Option<Digest>, from: &str) -> bool {
        let is_member = public_key.is_some_and(|key| self.peers.keys.has_key(node, key));
        if !is_member {
            self.peers.record_unknown_caller();
            let reason = "it does not have the key of that member";
            self.refusal_log.record(node, from, reason, self.progress.is_current());
        }
        is_member
    }

    /// Checks a message of a leader, and returns its vote.
    pub(crate) async fn check_leader(
        &self,
        caller: &Caller,
        envelope: Option<&pb::Envelope>,
        vote: Option<&pb::Vote>,
    ) -> Result<Vote, Status> {
        let vote = self.check_voter(caller, envelope, vote, true)?;
        // Without a live leader the check is skipped, because this member's list of voters may be outdated.
        if !self.elections.can_skip_check(&vote) && self.progress.is_current() {
            self.check_elected(&vote, caller).await?;
        }
        Ok(vote)
    }

    /// Asks the other voters whether the leader of `vote` could have won its election.
    async fn check_elected(&self, vote: &Vote, caller: &Caller) -> Result<(), Status> {
        let membership = Arc::clone(&self.raft.server_metrics().borrow_watched().membership_config);
        match self.elections.may_lead(vote, membership.membership().get_joint_config()).await {
            true => Ok(()),
            false => {
                self.refuse(vote.leader_id.voted_for, caller, "it claims to lead, but the voters have not elected it")
            }
        }
    }

    /// Whether this member knows a higher term than that of `vote`. Any voter can claim to have been the leader in an
    /// old term, so nothing in such a message is trusted. Raft only answers it with the higher vote.
    pub(crate) fn is_stale(&self, vote: &Vote) -> bool {
        vote.leader_id.term < self.progress.log.term()
    }

    /// Checks a message and returns its vote. The sender is a leader if `leads` is set, and otherwise a candidate.
    pub(crate) fn check_voter(
        &self,
        caller: &Caller,
        envelope: Option<&pb::Envelope>,
        vote: Option<&pb::Vote>,
        leads: bool,
    ) -> Result<Vote, Status> {
        let node = self.check_sender(caller, envelope)?;
        let vote = wire::decode_vote(vote)?;
        if vote.leader_id.voted_for != node || vote.committed != leads {
            return self.refuse(node, caller, "its message names another member as the sender");
        }
        if !self.is_voter(node) {
            self.peers.record_unknown_caller();
            let reason = "it has no vote";
            // This can be harmless: a voter that was replaced while it was down keeps standing for election until it
            // learns that it is no longer a voter. A replaced leader keeps sending heartbeats in its old term.
            let is_certain = leads && !self.is_stale(&vote) && self.progress.is_current();
            self.refusal_log.record(node, &caller.address, reason, is_certain);
            return Err(implausible_error(node, reason));
        }
        self.refuse_if_implausible(&vote, caller, self.progress.check_vote(&vote)).map(|()| vote)
    }

    /// Checks a leader's append request, and records the cluster time that the request carries.
    pub(crate) async fn check_append(
        &self,
        caller: &Caller,
        request: pb::AppendRequest,
    ) -> Result<AppendEntriesRequest<Types>, Status> {
        let vote = self.check_leader(caller, request.envelope.as_ref(), request.vote.as_ref()).await?;
        let time = wire::leader_time(&request);
        let without_quorum = request.without_quorum;
        let mut request = wire::decode_append(request)?;
        if self.is_stale(&vote) {
            return Ok(AppendEntriesRequest { entries: Vec::new(), ..request });
        }
        let entries = request.entries.iter().map(RaftEntry::log_id);
        let progress = &self.progress;
        let checked = progress.check_entries(&vote, request.prev_log_id.into_iter().chain(entries));
        let checked = checked.and_then(|()| progress.check_position(&vote, request.leader_commit));
        self.refuse_if_implausible(&vote, caller, checked)?;
        if self.entries.is_contiguous(request.prev_log_id, progress.log.last()) {
            self.check_entries(&vote, caller, &request.entries).await?;
        } else {
            // The leader is searching for the last common entry. Raft will reply that the previous entry is missing
            // here.
            request.entries.clear();
        }
        progress.timekeeper.record_leader_time(vote.leader_id.term, time);
        if !without_quorum {
            self.peers.liveness.restart_election_timer();
        }
        Ok(request)
    }

    async fn check_entries(&self, vote: &Vote, caller: &Caller, entries: &[Entry]) -> Result<(), Status> {
        if entries.is_empty() {
            return Ok(());
        }
        let (committed, last) = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            (Arc::clone(&metrics.committed_membership_config), Arc::clone(&metrics.membership_config))
        };
        match self.entries.check(entries, &committed, &last) {
            // The group uses a format that this build does not support.
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                // Verify the sender's election even if there is no live leader. Otherwise any single voter could make
                // this member fail.
                self.check_elected(vote, caller).await?;
                self.health.fail(&error);
                Err(Status::failed_precondition(error.to_string()))
            }
            checked => self.refuse_if_implausible(vote, caller, checked.map_err(|error| error.to_string())),
        }
    }

    /// Refuses a message if the check of its log positions failed. `checked` is the result of that check, and
    /// `vote` is the vote in the message.
    pub(crate) fn refuse_if_implausible(
        &self,
        vote: &Vote,
        caller: &Caller,
        checked: Result<(), String>,
    ) -> Result<(), Status> {
        checked.or_else(|reason| self.refuse(vote.leader_id.voted_for, caller, &reason))
    }

    fn refuse<T>(&self, node: u64, caller: &Caller, reason: &str) -> Result<T, Status> {
        self.refusal_log.record(node, &caller.address, reason, true);
        Err(implausible_error(node, reason))
    }

    /// Whether `node` is a voter, according to this member's log (committed or not) or the reports of others.
    pub(crate) fn is_voter(&self, node: u64) -> bool {
        let by_log = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            let both = [&metrics.membership_config, &metrics.committed_membership_config];
            both.iter().any(|membership| membership.voter_ids().any(|voter| voter == node))
        };
        by_log || self.peers.keys.is_voter(node)
    }
}

/// The refusal of a process that does not have the key of member `node`.
pub(crate) fn wrong_key_error(node: u64) -> Status {
    let message = format!("the caller does not have the key that the group has committed for node {node}");
    RpcError::new(Kind::Denied, ErrorCode::MemberKey, message)
        .hint("start the node with its previous identity, or with an empty data directory")
        .into()
}

/// The error for a retired member. A member fails when it receives this error or [`wrong_key_error`].
pub(crate) fn retired_error(node: u64) -> Status {
    let message =
        format!("node {node} {WAS_RETIRED}: to use its machine again, start a new node with empty directories");
    retirement::mark(RpcError::new(Kind::Denied, ErrorCode::MemberKey, message).into(), NodeId::new(node))
}

fn implausible_error(node: u64, reason: &str) -> Status {
    RpcError::new(Kind::Denied, ErrorCode::Implausible, format!("node {node} is refused: {reason}")).into()
}

pub(crate) struct RefusalLog {
    clock: Clock,
    group: String,
    /// Recently logged refusals, by sender and reason.
    told: Mutex<BTreeMap<(u64, String), Instant>>,
}

impl RefusalLog {
    pub(crate) fn new(clock: Clock, group: String) -> Self {
        Self { clock, group, told: Mutex::default() }
    }

    /// Logs the refusal of a message from the process at `from`, which claims to be member `node`. `is_certain` is
    /// false if a lagging member could explain the refusal.
    pub(crate) fn record(&self, node: u64, from: &str, reason: &str, is_certain: bool) {
        let now = self.clock.now();
        let mut told = self.told.lock();
        told.retain(|_, at| now.since(*at) < LOG_INTERVAL);
        let refusal = (node, reason.to_owned());
        if told.len() >= REFUSALS_LOGGED_MAX || told.contains_key(&refusal) {
            return;
        }
        told.insert(refusal, now);
        let group = &self.group;
        if is_certain {
            tracing::error!(%group, node, from, reason,
                "refused a message that impersonates a member: a group certificate may be compromised");
        } else {
            tracing::warn!(%group, node, from, reason, "refused a message from a member");
        }
    }
}
