//! Compares this member's history with that of another, before Raft relies on their terms and indexes.
//!
//! Invariant (P2, P6): a member that has applied entries which the leader lacks receives no entries, no snapshot and no
//! read index from that leader, and its vote does not count. Its log and its tables therefore stay as they are.
//!
//! The leader inspects a member before each stream. A rollback on either side breaks the connection, so the messages
//! of a stream need no check. The leader asks, and not the follower, because a link may work in one direction only.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, OnceLock};

use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::entry::RaftEntry;
use openraft::{RaftLogReader, RaftMetrics};
use parking_lot::Mutex;
use proto::backup::v1::{DivergenceCause, HistoryMark};
use proto::raft::v1 as pb;
use tonic::Status;

use crate::engine::{self, Entry, Types};
use crate::history::fingerprints::{Verdict, checksum};
use crate::history::records;
use crate::log::LogStore;
use crate::machine::FeatureLevel;
use crate::state::Shared;
use crate::transport::peers::Peers;

/// The maximum number of unapplied entries that are compared.
const UNAPPLIED_MAX: u64 = 512;

/// Evidence against a member, or against the whole group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Finding {
    /// The term in which this member found it, as the leader.
    pub(crate) term: u64,
    pub(crate) cause: DivergenceCause,
    pub(crate) detail: String,
}

pub(crate) struct HistoryCheck {
    log: LogStore,
    state: Arc<Shared>,
    level: Option<FeatureLevel>,
    /// Set once Raft has started.
    pub(crate) metrics: OnceLock<WatchReceiverOf<Types, RaftMetrics<Types>>>,
    /// Guards the findings that are not committed yet, by member.
    findings: Mutex<BTreeMap<u64, Finding>>,
}

impl HistoryCheck {
    pub(crate) fn new(log: LogStore, state: Arc<Shared>, level: Option<FeatureLevel>) -> Self {
        Self { log, state, level, metrics: OnceLock::new(), findings: Mutex::default() }
    }

    /// Whether all members have a build that takes part.
    pub(crate) fn is_enabled(&self) -> bool {
        self.level.is_some_and(|level| self.state.position.borrow().level >= level)
    }

    pub(crate) fn is_excluded(&self, node: u64) -> bool {
        records::excluding(&self.state.divergences.borrow(), node).is_some()
    }

    pub(crate) fn take_findings(&self) -> BTreeMap<u64, Finding> {
        std::mem::take(&mut self.findings.lock())
    }

    /// Answers another member's inspection, without the digest.
    pub(crate) async fn describe(&self) -> io::Result<pb::InspectReply> {
        let applied = self.state.mark();
        let position = self.state.fingerprints.lock().last().id;
        let first = applied.map_or(position.index, |mark| mark.index) + 1;
        let describe = |entry: &Entry| pb::EntryChecksum {
            log_id: Some(engine::log_id_to_schema(&entry.log_id())),
            checksum: checksum(entry),
        };
        let unapplied = self.read(first, UNAPPLIED_MAX).await?.iter().map(describe).collect();
        let last_index = self.last_index();
        let term = self.log.term().max(position.term);
        Ok(pb::InspectReply { applied, unapplied, last_index, term, ..pb::InspectReply::default() })
    }

    /// Whether the applied entries and the log together contain the history of `mark`.
    pub(crate) async fn contains(&self, mark: Option<HistoryMark>) -> io::Result<bool> {
        let Some(mark) = mark else { return Ok(true) };
        let mut link = match self.state.check_mark(&mark) {
            Verdict::Compatible => return Ok(true),
            Verdict::Contradicts => return Ok(false),
            Verdict::Beyond(_) if mark.index > self.last_index() => return Ok(false),
            Verdict::Beyond(link) => link,
        };
        while link.id.index < mark.index {
            let entries = self.read(link.id.index + 1, mark.index - link.id.index).await?;
            if entries.first().map(RaftEntry::index) != Some(link.id.index + 1) {
                return Err(io::Error::other("the log has changed during the comparison"));
            }
            link = entries.iter().fold(link, |link, entry| link.followed_by(entry));
        }
        Ok(link.fingerprint == Some(mark.fingerprint))
    }

    /// Inspects member `node`, as the leader of `term`. Fails unless the member may receive the log.
    pub(crate) async fn inspect(&self, peers: &Peers, node: u64, term: u64) -> Result<(), Status> {
        if !self.is_enabled() {
            return Ok(());
        }
        let acknowledged = self.acknowledged_by(node, term);
        let said = peers.inspect(node, 0).await?;
        // The member may have stored more in the meantime, or may have left the group to fetch its data again.
        let acknowledged = acknowledged.min(self.acknowledged_by(node, term));
        let judged = self.judge(&said, term, acknowledged).await;
        let Some(finding) = judged.map_err(|error| Status::unavailable(error.to_string()))? else {
            self.findings.lock().remove(&node);
            return Ok(());
        };
        let refusal = Status::failed_precondition(finding.detail.clone());
        self.findings.lock().insert(node, finding);
        Err(refusal)
    }

    async fn judge(&self, said: &pb::InspectReply, term: u64, acknowledged: u64) -> io::Result<Option<Finding>> {
        let found = |cause, detail| Ok(Some(Finding { term, cause, detail }));
        // A later leader may have committed entries that this one lacks. Only applied entries prove anything then.
        let is_deposed = said.term > term;
        let agrees = match is_deposed {
            true => said.applied.is_none_or(|mark| self.state.check_mark(&mark) != Verdict::Contradicts),
            false => self.contains(said.applied).await?,
        };
        if !agrees {
            let index = said.applied.unwrap_or_default().index;
            let detail = format!("it has applied changes up to log index {index} that the majority lacks");
            return found(DivergenceCause::History, detail);
        }
        if is_deposed {
            return Ok(None);
        }
        if let Some(index) = self.find_reused_id(&said.unapplied, term).await? {
            return found(DivergenceCause::History, format!("its log entry {index} differs from that of the majority"));
        }
        if said.applied.is_some() && said.last_index < acknowledged {
            let detail = format!("it was rolled back from log index {acknowledged} to {}", said.last_index);
            return found(DivergenceCause::Rollback, detail);
        }
        Ok(None)
    }

    /// Finds an entry that Raft would mistake for one of the leader of `term`, now or later.
    async fn find_reused_id(&self, theirs: &[pb::EntryChecksum], term: u64) -> io::Result<Option<u64>> {
        let Some(first) = theirs.first().and_then(|entry| entry.log_id) else { return Ok(None) };
        let last_index = self.last_index();
        let ours = self.read(first.index, UNAPPLIED_MAX.min(theirs.len() as u64)).await?;
        let ours: BTreeMap<_, _> = ours.iter().map(|entry| (entry.log_id(), checksum(entry))).collect();
        Ok(theirs.iter().find_map(|entry| {
            let id = entry.log_id?;
            let differs = ours.get(&engine::log_id(id)).is_some_and(|checksum| *checksum != entry.checksum);
            (differs || (id.term == term && id.index > last_index)).then_some(id.index)
        }))
    }

    fn acknowledged_by(&self, node: u64, term: u64) -> u64 {
        let Some(metrics) = self.metrics.get() else { return 0 };
        let metrics = metrics.borrow_watched();
        let replication = metrics.replication.as_ref().filter(|_| metrics.current_term == term);
        replication.and_then(|all| *all.get(&node)?).map_or(0, |id| id.index())
    }

    /// After a snapshot was installed, the log may still end before the snapshot's position.
    fn last_index(&self) -> u64 {
        let logged = self.log.last().map_or(0, |last| last.index());
        logged.max(self.state.fingerprints.lock().last().id.index)
    }

    async fn read(&self, first: u64, count: u64) -> io::Result<Vec<Entry>> {
        self.log.clone().limited_get_log_entries(first, first.saturating_add(count)).await
    }
}
