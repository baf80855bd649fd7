//! Handles the peer requests that need this member's state: read index, join, announce, describe.

use std::sync::Arc;

use common::ids::{Digest, JoinNonce};
use common::task;
use openraft::async_runtime::watch::WatchReceiver;
use prost::bytes::Bytes;
use tokio::sync::Mutex;

use crate::background::presence::is_current;
use crate::background::voters;
use crate::engine::{AnnounceOutcome, ApplyResult, JoinRefusal, LogId};
use crate::error::Error;
use crate::propose::log_proposer::LogProposer;
use crate::propose::read_index::ReadIndexBatcher;
use crate::schema::{Announce, Join, Kind, Record};
use crate::status::{Condition, Member, MemberRecord};
use crate::transport::PeerRequestHandler;
use crate::transport::retirement::WAS_RETIRED;

pub(crate) struct MemberRequests {
    pub(crate) proposer: LogProposer,
    /// Confirms read indexes if this member is the leader. It does not forward requests.
    pub(crate) here: ReadIndexBatcher,
    pub(crate) members_max: usize,
    /// Held while a returning member's join is committed. The lock is fair, so these joins commit in arrival order.
    pub(crate) rejoining: Arc<Mutex<()>>,
}

impl MemberRequests {
    /// Logs a warning if another running member has the joiner's name.
    fn warn_of_duplicate_name(&self, joiner: &MemberRecord) {
        let view = &self.proposer.member_view;
        let reach = view.reachability();
        let is_twin = |member: &&Member| {
            let condition = reach.get(&member.node_id).map(|reach| reach.condition);
            member.record.name == joiner.name
                && member.record.control != joiner.control
                && condition == Some(Condition::UpToDate)
        };
        if let Some(twin) = view.members().iter().find(is_twin) {
            tracing::warn!(name = joiner.name, node = %twin.node_id, running = twin.record.control,
                joining = joiner.control, "two members have the same name: configure a unique name for each");
        }
    }
}

#[tonic::async_trait]
impl PeerRequestHandler for MemberRequests {
    async fn read_index(&self) -> Result<u64, Error> {
        self.here.index().await
    }

    async fn join(
        &self,
        returning: Option<u64>,
        nonce: JoinNonce,
        record: MemberRecord,
        public_key: Digest,
    ) -> Result<u64, Error> {
        self.proposer.leadership()?;
        let view = &self.proposer.member_view;
        if !view.state.members.borrow().iter().any(|row| row.node == view.identity.node.get()) {
            // Joins wait until the founder's record is committed. If another member became the leader before that, the
            // founder could never announce itself, because no member would know the founder's key.
            return Err(Error::retry("the founder's own record is not committed yet"));
        }
        self.warn_of_duplicate_name(&record);
        let join = Kind::Join(Join {
            nonce: nonce.bytes().to_vec().into(),
            record: Some(Record::from(&view.committable(record))),
            members_max: self.members_max as u64,
            public_key: public_key.bytes().to_vec().into(),
            node: returning.unwrap_or_default(),
        });
        // A member that restarts while it waits sends a second join, with a new nonce. If its first join were committed
        // last, the running process would be refused as an old copy.
        let turn = match returning {
            Some(_) => Some(Arc::clone(&self.rejoining).lock_owned().await),
            None => None,
        };
        // A separate task commits the join, so that the commit continues if the joiner disconnects.
        let proposer = self.proposer.clone();
        let committed = task::spawn(async move {
            let _turn = turn;
            if let Some(node) = returning {
                voters::remove(&proposer, node).await?;
            }
            proposer.commit(join).await
        });
        match committed.await.map_err(|_| Error::OutcomeUnknown)?? {
            ApplyResult::Joined(Ok(node)) => Ok(node.get()),
            ApplyResult::Joined(Err(JoinRefusal::Other(reason))) => Err(Error::Refused { reason }),
            ApplyResult::Joined(Err(JoinRefusal::Retired(node))) => {
                let reason = format!("node {} {WAS_RETIRED}", node.get());
                Err(Error::Retired { node, refusal: Box::new(Error::Refused { reason }) })
            }
            _ => Err(Error::OutcomeUnknown),
        }
    }

    fn leading(&self) -> Result<(), Error> {
        self.proposer.leadership().map(drop)
    }

    async fn announce(&self, node: u64, record: MemberRecord, public_key: Digest) -> Result<AnnounceOutcome, Error> {
        self.proposer.leadership()?;
        let record = self.proposer.member_view.committable(record);
        if is_current(&self.proposer, node, &record) {
            return Ok(AnnounceOutcome::Recorded);
        }
        let announce = Kind::Announce(Announce {
            node,
            record: Some(Record::from(&record)),
            nonce: Bytes::new(),
            public_key: public_key.bytes().to_vec().into(),
        });
        let proposer = self.proposer.clone();
        match task::spawn(async move { proposer.commit(announce).await }).await.map_err(|_| Error::OutcomeUnknown)?? {
            ApplyResult::Announced(announced) => Ok(announced),
            _ => Err(Error::OutcomeUnknown),
        }
    }

    fn stored_by(&self, node: u64) -> Option<LogId> {
        self.proposer.raft.metrics().borrow_watched().replication.as_ref()?.get(&node).copied().flatten()
    }

    fn describe(&self) -> (Option<Member>, Arc<[Member]>) {
        (self.proposer.member_view.leader(), self.proposer.member_view.members())
    }

    fn sees_quorum(&self) -> bool {
        self.proposer.member_view.sees_quorum()
    }
}
