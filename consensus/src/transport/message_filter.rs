//! Decides which messages of other members reach Raft (P7).
//!
//! openraft believes every message, and stores what it makes of it. So the gate checks first that
//! - the sender has the key that the group has committed for the member that the message names ([`MemberKeys`]);
//! - whoever leads or stands for election votes, and speaks for itself;
//! - whoever leads can have been elected ([`Elections`]), and who wants to interrupt a leader was asked to by it
//!   ([`AnnouncedTransfer`]);
//! - terms and log positions are some that the group can have reached ([`PlausibleProgress`]);
//! - entries are such that the members can apply them ([`EntryCheck`]).
//!
//! A refusal is an error in the log: somebody uses a certificate of the group for what no member does. It is a warning
//! if this member, or the other one, may only lag behind.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::Digest;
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
use crate::member::health::Health;
use crate::raft::Raft;
use crate::transport::elections::{AnnouncedTransfer, Elections};
use crate::transport::entry_check::EntryCheck;
use crate::transport::peers::Peers;
use crate::transport::plausible_progress::PlausibleProgress;
use crate::transport::probation::Probation;
use crate::transport::wire;

/// A refusal is logged again after this time.
const TELL_AGAIN: Duration = Duration::from_secs(1);
/// Refusals that are logged in this time, at most.
const REFUSALS_LOGGED_MAX: usize = 32;

/// The process that sent a message, with a certificate of the group's role.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub(crate) public_key: Digest,
    /// `host:port`.
    pub(crate) address: String,
}

impl Caller {
    pub(crate) fn of(peer: &Peer) -> Option<Self> {
        Some(Self { public_key: peer.public_key()?, address: peer.address().to_owned() })
    }
}

/// Cloning it is cheap.
#[derive(Clone)]
pub(crate) struct MessageFilter {
    pub(crate) raft: Raft,
    pub(crate) peers: Arc<Peers>,
    pub(crate) horizon: Arc<PlausibleProgress>,
    pub(crate) alarm: Arc<RefusalLog>,
    pub(crate) elections: Arc<Elections>,
    pub(crate) transfer: Arc<AnnouncedTransfer>,
    pub(crate) probation: Arc<Probation>,
    pub(crate) entries: Arc<EntryCheck>,
    pub(crate) health: Health,
}

impl MessageFilter {
    /// Checks that a message is for this member and comes from the member that it names. Returns that member's id.
    pub(crate) fn member(&self, caller: &Caller, envelope: Option<&pb::Envelope>) -> Result<u64, Status> {
        self.peers.identity.check(envelope)?;
        let node = envelope.map_or(0, |envelope| envelope.from_node);
        match self.is_member(node, Some(caller.public_key), &caller.address) {
            true => Ok(node),
            false => Err(not_the_member(node)),
        }
    }

    /// Whether `public_key` is a key of member `node`. Otherwise raises the alarm about the process at `from`.
    pub(crate) fn is_member(&self, node: u64, public_key: Option<Digest>, from: &str) -> bool {
        let is_member = public_key.is_some_and(|key| self.peers.keys.has(node, key));
        if !is_member {
            self.peers.record_unknown_caller();
            let reason = "it does not have the key of that member";
            self.alarm.raise(node, from, reason, self.horizon.is_current());
        }
        is_member
    }

    /// Checks a message of a leader, and returns its vote.
    pub(crate) async fn leader(
        &self,
        caller: &Caller,
        envelope: Option<&pb::Envelope>,
        vote: Option<&pb::Vote>,
    ) -> Result<Vote, Status> {
        let vote = self.voter(caller, envelope, vote, true)?;
        // While no leader is heard, this member may know the voters of long ago.
        if !self.elections.knows(&vote) && self.horizon.is_current() {
            self.check_elected(&vote, caller).await?;
        }
        Ok(vote)
    }

    /// Asks the other voters whether the leader of `vote` can have been elected.
    async fn check_elected(&self, vote: &Vote, caller: &Caller) -> Result<(), Status> {
        let voters = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            metrics.membership_config.membership().get_joint_config().clone()
        };
        match self.elections.may_lead(vote, &voters).await {
            true => Ok(()),
            false => self.refuse(vote.leader_id.voted_for, caller, "it leads, and the voters have not elected it"),
        }
    }

    /// Whether this member knows a higher term than that of `vote`. Any voter can claim to have led in such a term, so that nothing in
    /// its message is believed: Raft only answers with the higher vote.
    pub(crate) fn is_stale(&self, vote: &Vote) -> bool {
        vote.leader_id.term < self.horizon.log.term()
    }

    /// Checks a message of a candidate, or of a leader if `leads`, and returns its vote.
    pub(crate) fn voter(
        &self,
        caller: &Caller,
        envelope: Option<&pb::Envelope>,
        vote: Option<&pb::Vote>,
        leads: bool,
    ) -> Result<Vote, Status> {
        let node = self.member(caller, envelope)?;
        let vote = wire::vote(vote)?;
        let refuse = |reason: &str| self.refuse(node, caller, reason);
        if vote.leader_id.voted_for != node || vote.committed != leads {
            return refuse("it speaks for another member");
        }
        if !self.votes(node) {
            self.peers.record_unknown_caller();
            let reason = "it has no vote";
            // A voter that was replaced while it was away stands for election until it hears of it.
            self.alarm.raise(node, &caller.address, reason, leads && self.horizon.is_current());
            return Err(implausible(node, reason));
        }
        match self.horizon.check_vote(&vote) {
            Ok(()) => Ok(vote),
            Err(reason) => refuse(&reason),
        }
    }

    /// Checks a request of a leader to append entries, and records the cluster time in it.
    pub(crate) async fn append(
        &self,
        caller: &Caller,
        request: pb::AppendRequest,
    ) -> Result<AppendEntriesRequest<Types>, Status> {
        let vote = self.leader(caller, request.envelope.as_ref(), request.vote.as_ref()).await?;
        let cluster_time = request.cluster_time;
        let mut request = wire::append(request)?;
        if self.is_stale(&vote) {
            return Ok(AppendEntriesRequest { entries: Vec::new(), ..request });
        }
        let entries = request.entries.iter().map(RaftEntry::log_id);
        let horizon = &self.horizon;
        let checked = horizon.check_entries(&vote, request.prev_log_id.into_iter().chain(entries));
        self.pass(&vote, caller, checked.and_then(|()| horizon.check_position(&vote, request.leader_commit)))?;
        if self.entries.may_follow(request.prev_log_id, horizon.log.last()) {
            self.check_entries(&vote, caller, &request.entries).await?;
        } else {
            // The leader looks for the last entry that both have. It is told that this one is missing here.
            request.entries.clear();
        }
        horizon.timekeeper.record_leader_time(cluster_time);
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
            // The group has gone on without this build.
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                // Also if this member hears no leader: it does not end on the word of one voter.
                self.check_elected(vote, caller).await?;
                self.health.fail(&error);
                Err(Status::failed_precondition(error.to_string()))
            }
            checked => self.pass(vote, caller, checked.map_err(|error| error.to_string())),
        }
    }

    /// Refuses a message with `vote` whose log positions were checked, if there was something wrong with them.
    pub(crate) fn pass(&self, vote: &Vote, caller: &Caller, checked: Result<(), String>) -> Result<(), Status> {
        checked.or_else(|reason| self.refuse(vote.leader_id.voted_for, caller, &reason))
    }

    fn refuse<T>(&self, node: u64, caller: &Caller, reason: &str) -> Result<T, Status> {
        self.alarm.raise(node, &caller.address, reason, true);
        Err(implausible(node, reason))
    }

    /// Whether `node` votes: by the log of this member, committed or not, or by what others said.
    pub(crate) fn votes(&self, node: u64) -> bool {
        let by_log = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            let both = [&metrics.membership_config, &metrics.committed_membership_config];
            both.iter().any(|membership| membership.voter_ids().any(|voter| voter == node))
        };
        by_log || self.peers.keys.votes(node)
    }
}

/// The refusal of a process that does not have the key of member `node`.
pub(crate) fn not_the_member(node: u64) -> Status {
    let message = format!("the caller does not have the key that the group has committed for node {node}");
    RpcError::new(Kind::Denied, ErrorCode::MemberKey, message)
        .hint("start the node with the identity that it had, or with an empty data directory")
        .into()
}

/// The refusal of a member that was retired. It ends the member, as [`not_the_member`] does.
pub(crate) fn retired(node: u64) -> Status {
    let message = format!(
        "node {node} was retired from the group for good: to use its machine again, start a new node with empty directories"
    );
    RpcError::new(Kind::Denied, ErrorCode::MemberKey, message).into()
}

fn implausible(node: u64, reason: &str) -> Status {
    RpcError::new(Kind::Denied, ErrorCode::Implausible, format!("node {node} is refused: {reason}")).into()
}

/// Logs refused messages.
pub(crate) struct RefusalLog {
    clock: Clock,
    group: String,
    /// What was logged lately, by sender and reason.
    told: Mutex<BTreeMap<(u64, String), Instant>>,
}

impl RefusalLog {
    pub(crate) fn new(clock: Clock, group: String) -> Self {
        Self { clock, group, told: Mutex::default() }
    }

    /// Reports that a message of the process at `from`, which says that it is member `node`, was refused. Unless that
    /// `is_certain`, a member that lags behind may explain it.
    pub(crate) fn raise(&self, node: u64, from: &str, reason: &str, is_certain: bool) {
        let now = self.clock.now();
        let mut told = self.told.lock();
        told.retain(|_, at| now.since(*at) < TELL_AGAIN);
        let refusal = (node, reason.to_owned());
        if told.len() >= REFUSALS_LOGGED_MAX || told.contains_key(&refusal) {
            return;
        }
        told.insert(refusal, now);
        let group = &self.group;
        if is_certain {
            tracing::error!(%group, node, from, reason,
                "refused a message in the name of a member: find out who uses a certificate of the group");
        } else {
            tracing::warn!(%group, node, from, reason, "refused a message of a member");
        }
    }
}
