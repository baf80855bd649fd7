//! A member's view of its group: status, leader and members, combined from Raft's metrics and the committed member
//! records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use common::ids::{Epoch, NodeId};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant as _, ServerState};
use parking_lot::Mutex;

use crate::cluster_time::Timekeeper;
use crate::error::Error;
use crate::health::Health;
use crate::liveness::{Liveness, fitness};
use crate::machine::FeatureLevel;
use crate::membership::{Departures, LAG_ENTRIES_MAX, MembershipTargets};
use crate::raft::Raft;
use crate::settings::Timings;
use crate::state::{MemberRow, Shared};
use crate::status::{Condition, GroupStatus, Member, MemberFaults, MemberRecord, Reachability, Role, Sites};
use crate::transport::Identity;

pub(crate) struct MemberView {
    pub(crate) raft: Raft,
    pub(crate) state: Arc<Shared>,
    pub(crate) timekeeper: Arc<Timekeeper>,
    pub(crate) identity: Identity,
    pub(crate) health: Health,
    pub(crate) liveness: Arc<Liveness>,
    pub(crate) timings: Timings,
    /// The members that should leave, as set by [`crate::Group::set_departures`].
    pub(crate) departures: Mutex<Departures>,
    pub(crate) promises_two_failures: AtomicBool,
    pub(crate) sites: Mutex<Arc<Sites>>,
    /// See [`crate::Machine::SITE_LEVEL`].
    pub(crate) site_level: Option<FeatureLevel>,
    /// The term for which this member's election timer has last made it a candidate. A transfer does not count.
    pub(crate) candidate_term: AtomicU64,
    pub(crate) targets: MembershipTargets,
    /// Notified when this member's leadership must start again with a new epoch.
    pub(crate) renewed: tokio::sync::Notify,
}

impl MemberView {
    /// All members, by id. During a change of voters, a member counts as a voter only if it is in both the old and the
    /// new voter set, because the group may still need the old set.
    pub(crate) fn members(&self) -> Arc<[Member]> {
        let voters: BTreeSet<u64> = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            let committed = metrics.committed_membership_config.membership();
            let mut configs = committed.get_joint_config().iter();
            let first = configs.next().cloned().unwrap_or_default();
            configs.fold(first, |in_all, config| &in_all & config)
        };
        let rows = self.state.members.borrow().clone();
        rows.iter()
            .map(|row| Member {
                node_id: NodeId::new(row.node),
                record: row.record.clone(),
                voter: voters.contains(&row.node),
                active: row.active,
                vote_policy: row.vote_policy,
            })
            .collect()
    }

    pub(crate) fn sites(&self) -> Arc<Sites> {
        Arc::clone(&self.sites.lock())
    }

    pub(crate) fn records_sites(&self) -> bool {
        self.site_level.is_some_and(|level| self.state.position.borrow().level >= level)
    }

    /// The part of `record` that may enter the log. A member of release 0.4.0 stops at an entry with a site (P12).
    pub(crate) fn committable(&self, record: MemberRecord) -> MemberRecord {
        if self.records_sites() { record } else { MemberRecord { site: String::new(), ..record } }
    }

    pub(crate) fn leader_id(&self) -> Option<u64> {
        self.raft.server_metrics().borrow_watched().current_leader
    }

    pub(crate) fn leader(&self) -> Option<Member> {
        let leader = self.leader_id()?;
        let members = self.members();
        members.iter().find(|member| member.node_id.get() == leader).cloned()
    }

    /// The leader, unless this member is the leader itself or no longer hears from the leader. A silent leader is not
    /// returned, because callers would wait a long time for its answer.
    pub(crate) fn other_leader(&self) -> Option<Member> {
        self.leader().filter(|leader| leader.node_id != self.identity.node && !self.lost_quorum())
    }

    /// The error for callers that assume this member is the leader.
    pub(crate) fn not_leader(&self) -> Error {
        Error::NotLeader { leader: self.other_leader().map(Box::new) }
    }

    /// Whether a quorum answered this leader recently.
    pub(crate) fn has_quorum(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let alone = metrics.membership_config.voter_ids().eq([metrics.id]);
        alone || metrics.last_quorum_acked.is_some_and(|at| at.elapsed() < self.quorum_timeout())
    }

    pub(crate) fn propose_timeout(&self) -> Duration {
        self.timings.propose_timeout + self.liveness.allowance()
    }

    pub(crate) fn quorum_timeout(&self) -> Duration {
        self.timings.election_max + self.timings.heartbeat + self.liveness.allowance()
    }

    /// If this member is the leader, ends its epoch and begins a new one.
    pub(crate) fn restart_epoch(&self) {
        self.timekeeper.end_leadership();
        self.renewed.notify_one();
    }

    /// The members that cannot serve as the leader. Only the leader has the reports of all members.
    pub(crate) fn unfit(&self) -> BTreeSet<u64> {
        let voters = self.voter_ids();
        let reports = self.liveness.reports();
        let allowance = self.liveness.allowance();
        // A member that is behind may not have applied the joins of all voters, including its own.
        let mut members = voters.clone();
        members.extend(self.state.members.borrow().iter().map(|row| row.node));
        members.retain(|node| {
            self.liveness.backlog(*node).is_some() || !fitness::is_fit(*node, &voters, &reports, allowance)
        });
        members
    }

    pub(crate) fn faults_of(&self, node: NodeId) -> MemberFaults {
        let report = self.liveness.reports().remove(&node.get()).unwrap_or_default();
        MemberFaults {
            unreachable: report.unreachable.into_iter().map(NodeId::new).collect(),
            disk_stalled: report.write_wait > fitness::STALLED_AFTER + self.silence_max(),
            is_calling: self.liveness.is_calling(node.get()),
        }
    }

    /// This member's epoch, if it is the established leader and a quorum answered recently.
    pub(crate) fn epoch(&self) -> Option<Epoch> {
        let leading = self.timekeeper.leadership()?;
        let in_force = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            metrics.state == ServerState::Leader && metrics.vote.leader_id.term == leading.term
        };
        (in_force && self.health.check().is_ok() && self.has_quorum()).then_some(leading.epoch)
    }

    /// The epoch that the layer sees. Below the floor there is none, so the layer's leader starts no work.
    pub(crate) fn serving_epoch(&self) -> Option<Epoch> {
        self.epoch().filter(|_| self.state.check_floor().is_ok())
    }

    /// Whether the group has a quorum, as far as this member knows. True if this member is the leader and has a quorum,
    /// or if the cluster time received from a leader is advancing. False if this member has a stalled disk.
    pub(crate) fn sees_quorum(&self) -> bool {
        let is_recent = |age: Duration| age <= self.silence_max();
        self.health.check().is_ok()
            && !self.liveness.is_stalled()
            && (self.epoch().is_some()
                || (self.timekeeper.leadership().is_none()
                    && self.timekeeper.time_since_advance().is_some_and(is_recent)))
    }

    /// Whether this member knows that the group has no quorum. On the leader, this means that no quorum answered
    /// recently. On other members, it means that the cluster time sent by leaders has not advanced for longer than an
    /// election takes. Returns false on a member that has just started.
    pub(crate) fn lost_quorum(&self) -> bool {
        match self.timekeeper.leadership() {
            Some(_) => self.epoch().is_none(),
            None => self.timekeeper.time_since_advance().is_some_and(|age| age > self.silence_max()),
        }
    }

    /// Whether only `Tick` entries were applied for `timings.idle_after`.
    pub(crate) fn is_idle(&self) -> bool {
        let position = self.state.position.borrow();
        position.time.since(position.changed.1) >= self.timings.idle_after
    }

    /// After this much silence, an election is either over or cannot succeed.
    fn silence_max(&self) -> Duration {
        self.timings.election_max * 2 + self.liveness.allowance()
    }

    /// The reachability of each member, including this one; empty if this member is not the leader.
    pub(crate) fn reachability(&self) -> BTreeMap<NodeId, Reachability> {
        let Some(leading_for) = self.timekeeper.leading_for() else {
            return BTreeMap::new();
        };
        let (heartbeats, replication, last) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let last = metrics.last_log_index.unwrap_or(0);
            (metrics.heartbeat.clone(), metrics.replication.clone(), last)
        };
        let (heartbeats, replication) = (heartbeats.unwrap_or_default(), replication.unwrap_or_default());
        let of = |row: &MemberRow| {
            let is_us = row.node == self.identity.node.get();
            let answered = heartbeats.get(&row.node).copied().flatten();
            let silent_for = match answered {
                _ if is_us => Duration::ZERO,
                Some(at) => at.elapsed(),
                None => leading_for,
            };
            let matching = replication.get(&row.node).copied().flatten();
            let backlog = self.liveness.backlog(row.node);
            let lag_entries = match matching {
                _ if is_us => Some(0),
                matching => matching.map(|id| last.saturating_sub(id.index())).max(backlog),
            };
            let condition = match () {
                () if !row.active => Condition::SetAside,
                () if silent_for > self.silence_max() => Condition::Silent,
                () if !is_us && backlog.is_some() => Condition::CatchingUp,
                () if lag_entries.is_some_and(|lag| lag > LAG_ENTRIES_MAX) => Condition::CatchingUp,
                () => Condition::UpToDate,
            };
            let reach = Reachability { silent_for, lag_entries, condition };
            (NodeId::new(row.node), reach)
        };
        self.state.members.borrow().iter().map(of).collect()
    }

    /// The size of the smallest voter set in the latest and the committed configuration. The committed configuration
    /// counts too, because an uncommitted change may be rolled back.
    pub(crate) fn voters(&self) -> usize {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let both = [metrics.committed_membership_config.membership(), metrics.membership_config.membership()];
        both.into_iter().flat_map(|membership| membership.get_joint_config()).map(BTreeSet::len).min().unwrap_or(0)
    }

    /// The number of members that are guaranteed to store a committed entry.
    pub(crate) fn quorum_size(&self) -> usize {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        // During a change of voters an entry needs a majority of both sets, and the two majorities may overlap.
        membership.get_joint_config().iter().map(|voters| voters.len() / 2 + 1).max().unwrap_or(0)
    }

    /// The ids of all voters; during a change of voters, those of the old and the new set.
    pub(crate) fn voter_ids(&self) -> BTreeSet<u64> {
        self.raft.server_metrics().borrow_watched().membership_config.voter_ids().collect()
    }

    pub(crate) fn status(&self) -> GroupStatus {
        let fatal = self.health.reason();
        let (state, term, current_leader) = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            (metrics.state, metrics.vote.leader_id.term, metrics.current_leader)
        };
        let role = match state {
            _ if fatal.is_some() => Role::Stopped,
            ServerState::Leader => Role::Leader,
            ServerState::Follower => Role::Follower,
            ServerState::Candidate => Role::Candidate,
            ServerState::Learner => Role::Learner,
            ServerState::Shutdown => Role::Stopped,
        };
        let members = self.members();
        let leader = members.iter().find(|member| Some(member.node_id.get()) == current_leader).cloned();
        // Borrow the position only once: a second borrow could deadlock with a writer that waits for the first.
        let (applied, level) = {
            let position = self.state.position.borrow();
            (position.index(), position.level)
        };
        GroupStatus {
            cluster_id: self.identity.cluster,
            node_id: self.identity.node,
            role,
            term,
            leader,
            epoch: self.serving_epoch(),
            applied,
            level,
            wal_bytes: self.state.wal_bytes.load(std::sync::atomic::Ordering::Relaxed),
            reads_held: self.state.readers.gate.hold_count(),
            now: self.timekeeper.now(),
            members,
            fatal,
        }
    }
}
