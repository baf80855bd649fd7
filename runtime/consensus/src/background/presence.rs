//! Announces this member's record to the leader and learns the addresses of the other members, so that the group
//! still works after addresses have changed.

use std::sync::Arc;
use std::time::Duration;

use prost::bytes::Bytes;
use proto::error::{ErrorCode, RpcError};
use proto::raft::v1 as pb;
use tonic::{Request, Status};

use crate::member::fence;
use crate::member::founding::peer_addresses;
use crate::member::own_key::OwnKey;
use crate::propose::log_proposer::LogProposer;
use crate::schema::{Announce, Kind, Record};
use crate::settings::Settings;
use crate::state::MemberRow;
use crate::status::MemberRecord;
use crate::transport::{PeerDescription, Peers, encode_record, retirement};

const PERIOD: Duration = Duration::from_secs(1);
/// After this time without a message from a leader, this member searches for one.
const ISOLATED_AFTER: Duration = Duration::from_secs(5);
/// How many periods pass between searches for a group that existed before this member founded its own. A leader
/// searches only if it is the sole member.
const OLDER_GROUP_CHECK_PERIODS: u32 = 3;
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(5);
/// During its first periods at a new address, a member waits only [`EARLY_PROBE_TIMEOUT`] for addresses that are not in
/// `join`. If its whole machine has moved, they are silent, and would delay the answers from the new addresses.
const EARLY_PERIODS: u32 = 8;
const EARLY_PROBE_TIMEOUT: Duration = Duration::from_millis(300);

pub(crate) struct Presence {
    pub(crate) proposer: LogProposer,
    pub(crate) peers: Arc<Peers>,
    pub(crate) settings: Settings,
    pub(crate) own_key: Arc<OwnKey>,
    /// The nonce with which this member joined or founded the group.
    pub(crate) nonce: Bytes,
}

impl Presence {
    pub(crate) async fn run(self) {
        let mut announced = false;
        let mut periods = 0_u32;
        let mut keys = self.own_key.changes();
        let mut leading = self.proposer.member_view.timekeeper.watch();
        let recorded = self.peers.recorded_address(self.peers.identity.node.get());
        let has_moved = recorded.is_some_and(|address| address != self.settings.record.control);
        loop {
            periods = periods.wrapping_add(1);
            let is_early = has_moved && periods <= EARLY_PERIODS;
            // A leader without a quorum has no epoch, so it announces itself like any other member. This matters if the
            // group replaced this member during a partition: the others neither call nor answer this member until it
            // has announced itself.
            if self.proposer.member_view.epoch().is_some() {
                announced = self.commit_own_record().await;
                if periods.is_multiple_of(OLDER_GROUP_CHECK_PERIODS) {
                    self.fail_if_older_group_exists().await;
                }
            } else {
                if self.peers.take_unknown_callers() {
                    self.probe_addresses(is_early).await;
                }
                let silence = self.proposer.member_view.timekeeper.since_leader_contact();
                let isolated = silence.is_none_or(|silence| silence > ISOLATED_AFTER);
                if !announced || isolated || self.is_site_due() {
                    announced = self.announce_to_leader(is_early).await;
                }
            }
            tokio::select! {
                () = self.proposer.clock.tick(PERIOD) => {}
                // Never an error: the sender lives as long as `self`.
                _ = keys.changed() => announced = false,
                // Joins and the feature level wait for a founder's record.
                Ok(()) = leading.changed(), if !announced => {}
            }
        }
    }

    /// Whether the group has left the site out of this member's record, and can store it by now.
    fn is_site_due(&self) -> bool {
        let view = &self.proposer.member_view;
        let is_outdated =
            |row: &MemberRow| row.node == view.identity.node.get() && row.record.site != self.settings.record.site;
        view.records_sites() && view.state.members.borrow().iter().any(is_outdated)
    }

    /// Commits this leader's own record, unless it is committed already.
    async fn commit_own_record(&self) -> bool {
        let node = self.peers.identity.node.get();
        let record = self.proposer.member_view.committable(self.own_key.with_public_keys(&self.settings.record));
        if is_current(&self.proposer, node, &record) {
            return true;
        }
        let (nonce, public_key) = (self.nonce.clone(), Bytes::new());
        let announce = Announce { node, record: Some(Record::from(&record)), nonce, public_key };
        self.proposer.commit(Kind::Announce(announce)).await.is_ok()
    }

    /// Marks this member as failed if it founded a group although another one already existed. This happens if no
    /// member of the existing group was reachable when this member started.
    async fn fail_if_older_group_exists(&self) {
        if self.proposer.member_view.state.members.borrow().len() > 1 {
            return;
        }
        for address in peer_addresses(&self.settings) {
            let Ok(PeerDescription { reply, .. }) = self.peers.seed().describe(address).await else {
                continue;
            };
            if reply.cluster_id.as_ref() != self.peers.identity.cluster.bytes() && reply.members.len() > 1 {
                let members = reply.members.len();
                self.proposer.member_view.health.fail(format!(
                    "it founded a second group, but {address} already belongs to a group of {members} members: move this member's directory away and restart it without `found`"
                ));
                return;
            }
        }
    }

    /// Announces this member to the leader. If the last known leader does not accept the announcement, searches for the
    /// current leader.
    async fn announce_to_leader(&self, is_early: bool) -> bool {
        if let Some(known) = self.proposer.member_view.leader()
            && known.node_id != self.peers.identity.node
            && (!is_early || self.settings.join.contains(&known.control))
            && self.announce_to(&known.control).await
        {
            return true;
        }
        match self.probe_addresses(is_early).await {
            Some(leader) => self.announce_to(&leader).await,
            None => false,
        }
    }

    async fn announce_to(&self, leader: &str) -> bool {
        let (retired, refusal) = match self.try_announce(leader).await {
            Ok(()) => return true,
            Err(status) => (retirement::recognize(&status), RpcError::from(status)),
        };
        if matches!(refusal.error_code(), ErrorCode::SecondIncarnation | ErrorCode::MemberKey) {
            tracing::error!(node = %self.peers.identity.node, "{}", refusal.message);
            let health = &self.proposer.member_view.health;
            match retired {
                Some(node) => health.retire(node, refusal.message),
                None => health.fail(refusal.message),
            }
        } else {
            tracing::debug!(%leader, error = refusal.message, "could not announce this member to the leader; retrying");
        }
        false
    }

    async fn try_announce(&self, leader: &str) -> Result<(), Status> {
        let mut client = self.peers.seed().client(leader).map_err(|error| Status::unavailable(error.to_string()))?;
        let record = self.own_key.with_public_keys(&self.settings.record);
        let mut request = Request::new(pb::AnnounceRequest {
            envelope: self.peers.identity.envelope(0),
            member: Some(encode_record(self.peers.identity.node.get(), &record)),
            nonce: self.nonce.clone(),
            incarnation: self.peers.identity.incarnation.to_vec().into(),
        });
        request.set_timeout(ANNOUNCE_TIMEOUT);
        client.announce(request).await.map(drop)
    }

    /// Probes all known addresses. Records the members, their keys and their addresses, and returns the leader's
    /// address.
    async fn probe_addresses(&self, is_early: bool) -> Option<String> {
        let members = self.proposer.member_view.state.members.borrow().clone();
        let addresses = fence::addresses(&self.settings, &members);
        let asked = addresses.iter().map(|address| async move {
            let asking = self.peers.seed().describe(address);
            let said = match is_early && !self.settings.join.contains(address) {
                true => self.proposer.clock.timeout(EARLY_PROBE_TIMEOUT, asking).await?.ok()?,
                false => asking.await.ok()?,
            };
            let own = &self.peers.identity;
            let is_ours = own.is_peer(&said.reply);
            // Skip this process itself: one of the addresses may be an alias of this process's address.
            (is_ours && said.reply.node != own.node.get()).then_some((address, said))
        });
        let found: Vec<_> = futures::future::join_all(asked).await.into_iter().flatten().collect();
        let said: Vec<&PeerDescription> = found.iter().map(|(_, said)| said).collect();
        self.peers.keys.learn_members(&said);
        let members = found.into_iter().filter(|(_, said)| self.peers.keys.has_key(said.reply.node, said.public_key));
        let mut leader = None;
        for (address, PeerDescription { reply, .. }) in members {
            self.peers.record_hint(reply.node, address);
            let leads = |found: &pb::Member| found.node == reply.node;
            if reply.leader.as_ref().is_some_and(leads) {
                leader = Some(address.clone());
            } else if leader.is_none() {
                leader = reply.leader.map(|found| found.control_address);
            }
        }
        leader
    }
}

/// Whether `record` is the committed record of `node`, and `node` is active.
pub(crate) fn is_current(proposer: &LogProposer, node: u64, record: &MemberRecord) -> bool {
    let members = proposer.member_view.state.members.borrow();
    members.iter().any(|member| member.node == node && member.active && member.record == *record)
}
