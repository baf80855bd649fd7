//! Reads from the names group, proposes commands to it, and converts its errors for callers.

use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::{BucketId, ClusterId, Epoch};
use common::time::ClusterTime;
use consensus::{FeatureLevel, Group, Machine, level_of_tables};
use futures::future::BoxFuture;
use proto::audit::v1::Source;
use proto::error::{ErrorCode, RpcError};
use proto::names_log::v1 as log;
use proto::names_log::v1::change_delegations::Change;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use proto::rights::BUCKETS_PER_USER_MAX;
use rusqlite::Connection;
use server::admission::busy;

use crate::context::downgrade::{downgrade, downgrade_members};
use crate::context::memory::refused_writes::RefusedWrites;
use crate::context::proposal_clock::{ProposalClock, ProposalDate};
use crate::context::recalls::Recalls;
use crate::core::refusal::Refusal;
use crate::model::apply_context::decode_refusal;
use crate::model::clusters::cluster::{self, Cluster};
use crate::model::error::{ApplyError, split_refusal};
use crate::model::levels;
use crate::model::names::change_time::OTHER_MOUNT;

/// Retry delay that callers get while the group cannot answer.
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// Retry delay that callers get while no cluster accepts new files.
const NO_CLUSTER_RETRY_AFTER: Duration = Duration::from_secs(1);
pub(crate) const DELEGATIONS_PER_COMMAND_MAX: usize = 1000;

/// A handle to the names group.
#[derive(Clone, Debug)]
pub(crate) struct NamesGroup {
    pub(crate) group: Group<NamesMachine>,
    pub(crate) recalls: Arc<Recalls>,
    pub(crate) proposal_clock: Arc<ProposalClock>,
    pub(crate) refused_writes: Arc<RefusedWrites>,
    /// Maximum number of files and directories per user.
    pub(crate) entries_per_user_max: u64,
    pub(crate) buckets_per_user_max: u64,
}

impl NamesGroup {
    pub(crate) fn now(&self) -> ClusterTime {
        self.group.now()
    }

    /// The epoch in which this supernode leads.
    /// Errors: `NotLeader`, with the leader's address if it is known.
    pub(crate) fn require_leader(&self) -> Result<Epoch, RpcError> {
        self.group.epoch().ok_or_else(|| {
            let other = self.group.other_leader();
            RpcError::not_leader(other.map(|leader| leader.record.control)).retry_after(RETRY_AFTER)
        })
    }

    /// Whether the group's feature level allows `body`. For work that is skipped until an upgrade has finished.
    pub(crate) fn accepts(&self, body: Command) -> bool {
        self.group.level() >= NamesMachine::level_of(&log::Command { body: Some(body), ..log::Command::default() })
    }

    /// Checks that the group has the `level` that `features` need. A follower may not have applied the latest level
    /// yet, so a linearizable read confirms a refusal.
    pub(crate) async fn confirm_level(&self, level: FeatureLevel, features: &str) -> Result<(), RpcError> {
        if self.group.level() >= level || self.read(|tables| Ok(level_of_tables(tables)?)).await? >= level {
            return Ok(());
        }
        Err(self.level_error(level, features))
    }

    /// Like [`NamesGroup::confirm_level`], for the leader.
    pub(crate) fn require_level(&self, level: FeatureLevel, features: &str) -> Result<(), RpcError> {
        if self.group.level() >= level { Ok(()) } else { Err(self.level_error(level, features)) }
    }

    /// Whether the group has the latest level of this build.
    pub(crate) fn is_upgraded(&self) -> bool {
        self.group.level() >= levels::LATEST
    }

    /// The error is retryable if the group is about to raise its feature level.
    fn level_error(&self, level: FeatureLevel, features: &str) -> RpcError {
        let is_due = self.group.status().members.iter().all(|member| !member.active || member.record.level >= level);
        let kind = if is_due { Kind::Retry } else { Kind::Invalid };
        let message = format!("{features} need feature level {level}");
        RpcError::new(kind, ErrorCode::FeatureLevel, message).hint("upgrade all supernodes")
    }

    /// Waits until this supernode is no longer the leader, and returns the error of [`NamesGroup::require_leader`].
    pub(crate) async fn leadership_lost(&self) -> RpcError {
        let mut status = self.group.watch();
        loop {
            if let Err(error) = self.require_leader() {
                return error;
            }
            if status.changed().await.is_err() {
                return group_error(consensus::Error::Closed);
            }
        }
    }

    /// Runs `query` on tables that hold every write acknowledged before this call, by any supernode (linearizable).
    /// Errors: the refusal of the query, or an error if the group cannot answer now.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Connection) -> Result<T, ApplyError> + Send + 'static,
    ) -> Result<T, RpcError> {
        to_rpc_result(self.group.read(move |tables| split_refusal(query(tables))).await)
    }

    /// Like [`NamesGroup::read`], but for a query that reads many rows. The query does not block short queries.
    pub(crate) async fn scan<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Connection) -> Result<T, ApplyError> + Send + 'static,
    ) -> Result<T, RpcError> {
        to_rpc_result(self.group.scan(move |tables| split_refusal(query(tables))).await)
    }

    /// Runs `query` on the tables as applied on this supernode. On the leader they hold every write that it
    /// acknowledged; on a follower they may be stale.
    pub(crate) async fn read_local<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Connection) -> Result<T, ApplyError> + Send + 'static,
    ) -> Result<T, RpcError> {
        to_rpc_result(self.group.read_local(move |tables| split_refusal(query(tables))).await)
    }

    /// Like [`NamesGroup::read_local`], but for a query that reads many rows.
    pub(crate) async fn scan_local<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Connection) -> Result<T, ApplyError> + Send + 'static,
    ) -> Result<T, RpcError> {
        to_rpc_result(self.group.scan_local(move |tables| split_refusal(query(tables))).await)
    }

    /// Runs `query` on a snapshot that may miss the most recently applied commands. Use it only for checks that are
    /// repeated when the command is applied.
    pub(crate) async fn read_lagging<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Connection) -> Result<T, ApplyError> + Send + 'static,
    ) -> Result<T, RpcError> {
        to_rpc_result(self.group.read_lagging(move |tables| split_refusal(query(tables))).await)
    }

    /// Runs the linearizable `read` of the mount `viewer` so that it also sees every change that was dated before this
    /// call. Only the leader knows those. A caller that is no mount shows no change times, and does not wait.
    pub(crate) async fn read_for_mount<T>(
        &self,
        viewer: u64,
        read: BoxFuture<'_, Result<T, RpcError>>,
    ) -> Result<T, RpcError> {
        if viewer == OTHER_MOUNT {
            return read.await;
        }
        let epoch = self.require_leader()?;
        self.wait_for_dated_changes(epoch, viewer).await?;
        let outcome = read.await;
        self.confirm_epoch(epoch)?;
        outcome
    }

    /// Waits until the changes that were dated before this call are applied or have failed, except those of the mount
    /// `viewer`. The changes of earlier leaders were decided before `epoch` began.
    pub(crate) async fn wait_for_dated_changes(&self, epoch: Epoch, viewer: u64) -> Result<(), RpcError> {
        let abandoned = tokio::select! {
            biased;
            abandoned = self.proposal_clock.wait_for_pending(viewer) => abandoned,
            error = self.leadership_lost() => return Err(error),
        };
        if let Some(abandoned) = abandoned {
            // This command changes nothing, but follows the abandoned ones in the log.
            Box::pin(self.propose_in(epoch, Command::StoreReply(log::Done {}))).await?;
            self.proposal_clock.record_settled(abandoned);
        }
        Ok(())
    }

    /// Checks after a linearizable read that this supernode still leads in `epoch`. A deposed leader would have read as
    /// a follower, without the knowledge of its successor.
    pub(crate) fn confirm_epoch(&self, epoch: Epoch) -> Result<(), RpcError> {
        if self.require_leader()? == epoch { Ok(()) } else { Err(busy("the leader has changed")) }
    }

    /// The registered cluster with this id, from the local tables.
    /// Errors: `Retry`: the cluster is not registered.
    pub(crate) async fn cluster(&self, id: ClusterId) -> Result<Cluster, RpcError> {
        let found = self.read_local(move |tables| Ok(cluster::by_id(tables, id)?)).await?;
        Ok(found.ok_or_else(Refusal::unknown_cluster)?)
    }

    /// Commits `body` and returns the state machine's reply.
    /// Errors: the command was refused, or the group failed, in which case the outcome may be unknown.
    pub(crate) async fn propose(&self, body: Command, dedupe: Option<log::Dedupe>) -> Result<Reply, RpcError> {
        reply_body(self.propose_from(None, body, dedupe).await?)
    }

    /// A cluster's `members` as a proposal would store them, so that they can be compared with the stored ones.
    pub(crate) fn storable_members(&self, mut members: Vec<log::Member>) -> Vec<log::Member> {
        downgrade_members(&mut members, self.group.level());
        members
    }

    /// Like [`NamesGroup::propose`], with the `source` for the audit log. A refusal is returned as a reply.
    pub(crate) async fn propose_from(
        &self,
        source: Option<Source>,
        mut body: Command,
        dedupe: Option<log::Dedupe>,
    ) -> Result<log::Reply, RpcError> {
        downgrade(&mut body, self.group.level());
        let entries_per_user_max = Some(self.entries_per_user_max);
        let buckets_per_user_max = Some(self.buckets_per_user_max).filter(|max| *max != BUCKETS_PER_USER_MAX);
        let date = self.date(&body);
        let proposed_nanos = date.as_ref().map(|date| date.nanos);
        let other_site_answers = stores_versions(&body).then(|| self.other_site_answers()).flatten();
        let body = Some(body);
        let command = log::Command {
            dedupe,
            entries_per_user_max,
            source,
            body,
            buckets_per_user_max,
            proposed_nanos,
            other_site_answers,
        };
        let reply = self.finish_proposal(date, self.group.propose(command).await)?;
        if let Some(bucket) = reply.refusing_bucket {
            self.refused_writes.record(BucketId::new(bucket), self.now());
        }
        Ok(reply)
    }

    /// Like [`NamesGroup::propose`], but for work that belongs to one epoch: the command is refused if `epoch` has
    /// ended before it is applied. Waits for the delegations that conflict with it.
    /// Errors: the same as for [`NamesGroup::propose`], and `NotLeader` if `epoch` has ended.
    pub(crate) async fn propose_in(&self, epoch: Epoch, mut body: Command) -> Result<Reply, RpcError> {
        downgrade(&mut body, self.group.level());
        loop {
            let date = self.date(&body);
            let proposed_nanos = date.as_ref().map(|date| date.nanos);
            let command = log::Command { body: Some(body.clone()), proposed_nanos, ..log::Command::default() };
            let reply = self.finish_proposal(date, self.group.propose_in(epoch, command).await)?;
            match &reply.recall {
                Some(recall) if reply.refusal.is_some() => self.recalls.wait_for(recall).await,
                _ => return reply_body(reply),
            }
        }
    }

    /// The value for [`log::Command::other_site_answers`].
    pub(crate) fn other_site_answers(&self) -> Option<bool> {
        self.group.other_site_answers().filter(|_| self.group.level() >= levels::SITES)
    }

    /// Waits until the supernodes of two sites have all committed commands, if there are two sites.
    /// Errors: `OutcomeUnknown`, because the commands survive unless this site is lost.
    pub(crate) async fn wait_for_other_site(&self) -> Result<(), RpcError> {
        self.group.wait_for_other_site().await.map_err(|_| {
            let message = "the write is stored in one site, but no supernode in another site has confirmed it";
            RpcError::new(Kind::Retry, ErrorCode::OutcomeUnknown, message)
                .hint("see `dbfs status`, and check the file when the other site answers again")
                .retry_after(RETRY_AFTER)
        })
    }

    /// Waits until a caller may get `reply`, which may be a stored one.
    pub(crate) async fn confirm_reply(&self, reply: &log::Reply) -> Result<(), RpcError> {
        if reply.awaits_other_site { self.wait_for_other_site().await } else { Ok(()) }
    }

    fn date(&self, body: &Command) -> Option<ProposalDate<'_>> {
        (self.group.level() >= levels::CHANGE_TIMES).then(|| self.proposal_clock.date(body))
    }

    /// Releases the reads that wait for the command, and announces the recall that it has begun.
    fn finish_proposal(
        &self,
        date: Option<ProposalDate<'_>>,
        outcome: Result<log::Reply, consensus::Error>,
    ) -> Result<log::Reply, RpcError> {
        if let Some(date) = date {
            date.finish(outcome.as_ref().err());
        }
        let reply = outcome.map_err(group_error)?;
        if let Some(recall) = &reply.recall {
            self.recalls.record_demands(recall);
            self.recalls.changed.notify_one();
        }
        Ok(reply)
    }

    /// Commits the recall that a query needs, and waits a short time for it to end.
    pub(crate) fn recall<'a>(&'a self, recall: &'a log::Recall) -> BoxFuture<'a, Result<(), RpcError>> {
        Box::pin(async move {
            self.recalls.record_demands(recall);
            if !self.recalls.is_open(recall) {
                self.lower_delegations(self.require_leader()?, Change::Recall, &recall.delegations).await?;
            }
            self.recalls.wait_for(recall).await;
            Ok(())
        })
    }

    /// Commits a recall or a revocation of `delegations`.
    pub(crate) async fn lower_delegations(
        &self,
        epoch: Epoch,
        change: fn(log::Recall) -> Change,
        delegations: &[proto::mounts::v1::Delegation],
    ) -> Result<(), RpcError> {
        for some in delegations.chunks(DELEGATIONS_PER_COMMAND_MAX) {
            let change = Some(change(log::Recall { delegations: some.to_vec(), ..Default::default() }));
            let command = log::ChangeDelegations { change, ..Default::default() };
            self.propose_in(epoch, Command::ChangeDelegations(command)).await?;
            self.recalls.changed.notify_one();
        }
        Ok(())
    }
}

fn to_rpc_result<T>(outcome: Result<Result<T, Refusal>, consensus::Error>) -> Result<T, RpcError> {
    Ok(outcome.map_err(group_error)??)
}

/// The content of a reply, or the refusal.
pub(crate) fn reply_body(reply: log::Reply) -> Result<Reply, RpcError> {
    match reply.refusal {
        Some(refusal) => Err(decode_refusal(refusal).into()),
        None => reply.body.ok_or_else(unexpected_reply),
    }
}

/// Whether `body` stores the content that a client writes, or opens an upload for it.
const fn stores_versions(body: &Command) -> bool {
    matches!(
        body,
        Command::OpenUpload(_)
            | Command::Publish(_)
            | Command::PutFile(_)
            | Command::ChangeFiles(_)
            | Command::ChangeObjects(_)
    )
}

/// The error for a reply whose type does not match the command.
pub(crate) fn unexpected_reply() -> RpcError {
    RpcError::new(Kind::Fatal, ErrorCode::Internal, "the reply of the names group does not match the command")
}

impl From<Refusal> for RpcError {
    fn from(refusal: Refusal) -> Self {
        let wait = match refusal.kind() {
            Kind::Busy => RETRY_AFTER,
            Kind::Retry => NO_CLUSTER_RETRY_AFTER,
            _ => Duration::ZERO,
        };
        RpcError::new(refusal.kind(), refusal.code(), refusal.message()).hint(refusal.hint_text()).retry_after(wait)
    }
}

/// Converts an error of the names group into the error that the caller gets.
pub(crate) fn group_error(error: consensus::Error) -> RpcError {
    let error = raft_server::group_error::group_error(&error);
    let wait = if error.kind.is_passing() { RETRY_AFTER } else { Duration::ZERO };
    error.retry_after(wait)
}

/// The state machine of the names group. Its only state is in the tables. `machine/` implements it, above the features
/// to which it dispatches.
#[derive(Clone, Copy, Debug, Default)]
pub struct NamesMachine;
