//! Appends entries to the log under this member's leadership, and returns their outcomes.

use std::sync::Arc;

use common::time::{Clock, ClusterTime};
use futures::future::BoxFuture;
use openraft::impls::ProgressResponder;
use prost::bytes::Bytes;
use tokio::sync::oneshot;

use crate::cluster_time::OwnLeadership;
use crate::engine::{self, ApplyResult, Fatal, Payload, Types, WriteError};
use crate::error::Error;
use crate::membership::member_view::MemberView;
use crate::raft::Raft;
use crate::schema::{self, Kind};

#[derive(Clone)]
pub(crate) struct LogProposer {
    pub(crate) raft: Raft,
    pub(crate) member_view: Arc<MemberView>,
    pub(crate) clock: Clock,
}

type Outcome = Result<openraft::raft::ClientWriteResponse<Types>, WriteError>;

/// An entry that is appended but not yet applied.
pub(crate) struct PendingEntry(oneshot::Receiver<Outcome>);

impl LogProposer {
    /// This member's leadership, or an error that names the leader.
    pub(crate) fn leadership(&self) -> Result<OwnLeadership, Error> {
        self.member_view.health.check()?;
        if let Some(leading) = self.member_view.timekeeper.leadership() {
            return Ok(leading);
        }
        match self.member_view.leader_id() {
            Some(leader) if leader == self.member_view.identity.node.get() => {
                Err(Error::retry("this member has just become the leader and is not ready yet"))
            }
            _ => Err(self.member_view.not_leader()),
        }
    }

    /// Appends `payload` if this member is the leader in `term`. Entries are appended in the order of the calls. Like
    /// [`LogProposer::outcome`], this function returns a boxed future so that openraft is compiled only in this crate.
    pub(crate) fn append(&self, term: u64, payload: Bytes) -> BoxFuture<'_, Result<PendingEntry, Error>> {
        Box::pin(async move {
            if !self.member_view.has_quorum() {
                return Err(self.member_view.not_leader());
            }
            let (responder, outcome) = ProgressResponder::complete_only();
            self.raft
                .write(Payload(payload))
                .with_leader(engine::leader(term))
                .responder(responder)
                .await
                .map_err(|fatal| self.fatal(&fatal))?;
            Ok(PendingEntry(outcome))
        })
    }

    /// Waits until this member has applied the entry, and returns its result.
    pub(crate) fn outcome(&self, pending: PendingEntry) -> BoxFuture<'_, Result<ApplyResult, Error>> {
        Box::pin(async move {
            match self.clock.timeout(self.member_view.propose_timeout(), pending.0).await {
                Some(Ok(Ok(written))) => Ok(written.data),
                // Refused before it was appended.
                Some(Ok(Err(WriteError::ForwardToLeader(forward)))) => Err(match forward.leader_id {
                    Some(leader) if leader == self.member_view.identity.node.get() => {
                        Error::retry("no quorum responded")
                    }
                    _ => self.member_view.not_leader(),
                }),
                Some(Ok(Err(WriteError::PreconditionFailed(_)))) => Err(self.member_view.not_leader()),
                // The entry was appended, but then it was truncated, it was not confirmed in time, or this member
                // stopped. Another leader may still have committed it.
                Some(Ok(Err(WriteError::LogEntryDiscarded(_))) | Err(_)) | None => Err(Error::OutcomeUnknown),
                Some(Ok(Err(WriteError::ChangeMembershipError(error)))) => Err(Error::retry(error.to_string())),
            }
        })
    }

    /// Appends one of this crate's internal entries and waits until it is applied.
    pub(crate) async fn commit(&self, kind: Kind) -> Result<ApplyResult, Error> {
        let leading = self.leadership()?;
        let stamp = self.member_view.timekeeper.stamp();
        self.commit_at(leading.term, stamp, kind).await
    }

    pub(crate) async fn commit_at(&self, term: u64, stamp: ClusterTime, kind: Kind) -> Result<ApplyResult, Error> {
        let payload = schema::encode_entry(stamp, kind);
        let pending = self.append(term, payload).await?;
        self.outcome(pending).await
    }

    /// Converts a fatal Raft error into the error that callers get, and records a failure in `health`.
    pub(crate) fn fatal(&self, fatal: &Fatal) -> Error {
        if !matches!(fatal, Fatal::Stopped) {
            self.member_view.health.fail(fatal);
        }
        self.member_view.health.stopped_error()
    }
}
