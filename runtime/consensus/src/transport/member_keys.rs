//! The public keys of each member.
//!
//! The committed member records are authoritative. A member that lags behind, or has no records yet, may not know the
//! current leader. Such a member also trusts the reports of known voters ([`MemberKeys::learn_members`]). If too few
//! known voters respond, the member trusts the reports of all processes that it asks. The reports are ignored once the
//! member has caught up.
//!
//! After a power cut the records may be older than the log. A member therefore also trusts the keys in its own log
//! ([`MemberKeys::read_log`]). Otherwise the voters might not recognize each other, and could not elect a leader to
//! commit the entries that hold the keys.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use common::ids::Digest;
use openraft::entry::RaftEntry;
use openraft::{EntryPayload, RaftLogReader};
use parking_lot::Mutex;
use proto::raft::v1 as pb;
use tokio::sync::watch;

use crate::engine::{Entry, Payload};
use crate::log::LogStore;
use crate::schema::{self, Kind};
use crate::state::{AppliedPosition, MemberRow};
use crate::status::MemberRecord;

/// A process's description of its group, and the public key with which the process authenticated.
pub(crate) struct PeerDescription {
    pub(crate) reply: pb::DescribeReply,
    pub(crate) public_key: Digest,
}

pub(crate) struct MemberKeys {
    members: watch::Receiver<Arc<[MemberRow]>>,
    position: watch::Receiver<AppliedPosition>,
    /// The latest report from other members.
    reported: Mutex<ReportedMembers>,
    /// The members named in log entries that were not yet applied at startup.
    logged: Mutex<ReportedMembers>,
}

/// Members that the committed records may lack.
#[derive(Default)]
struct ReportedMembers {
    /// The log index at which this information was current. The information is ignored once this member has applied
    /// that index.
    as_of: u64,
    members: BTreeMap<u64, ReportedMember>,
}

#[derive(Default)]
struct ReportedMember {
    public_keys: Vec<Digest>,
    votes: bool,
}

impl ReportedMembers {
    /// Adds the member that `entry` refers to, if any. Leaves `votes` unset, because Raft tracks the voters in the log.
    fn add(&mut self, entry: &Entry) {
        let EntryPayload::Normal(Payload(payload)) = &entry.payload else {
            return;
        };
        // Skip an entry that this build cannot read. The member fails later, when it applies the entry.
        let (node, record) = match schema::decode_entry(payload).ok().and_then(|entry| entry.kind) {
            Some(Kind::Join(join)) if join.node != 0 => (join.node, join.record),
            Some(Kind::Join(join)) => (entry.index(), join.record),
            Some(Kind::Announce(announce)) => (announce.node, announce.record),
            _ => return,
        };
        let public_keys = MemberRecord::from(record.unwrap_or_default()).public_keys;
        self.members.entry(node).or_default().public_keys.extend(public_keys);
    }
}

impl MemberKeys {
    pub(crate) fn new(members: watch::Receiver<Arc<[MemberRow]>>, position: watch::Receiver<AppliedPosition>) -> Self {
        Self { members, position, reported: Mutex::default(), logged: Mutex::default() }
    }

    /// Learns the keys in the part of `log` that is not applied yet.
    pub(crate) async fn read_log(&self, mut log: LogStore) -> io::Result<()> {
        let Some(last) = log.last() else {
            return Ok(());
        };
        let mut logged = ReportedMembers { as_of: last.index(), members: BTreeMap::new() };
        let mut next = self.position.borrow().index().get() + 1;
        while next <= last.index() {
            let entries = log.limited_get_log_entries(next, last.index() + 1).await?;
            let Some(read) = entries.last() else {
                break;
            };
            next = read.index() + 1;
            entries.iter().for_each(|entry| logged.add(entry));
        }
        *self.logged.lock() = logged;
        Ok(())
    }

    pub(crate) fn has_key(&self, node: u64, public_key: Digest) -> bool {
        self.is_committed(node, public_key)
            || self.any_report_matches(node, |member| member.public_keys.contains(&public_key))
    }

    /// Whether `node` is a voter, according to the applied membership or the reports of others.
    pub(crate) fn is_voter(&self, node: u64) -> bool {
        self.is_applied_voter(node) || self.any_report_matches(node, |member| member.votes)
    }

    /// Whether member `node` has a committed record that lacks `public_key`.
    pub(crate) fn contradicts_committed_keys(&self, node: u64, public_key: Digest) -> bool {
        let is_known = self.members.borrow().iter().any(|row| row.node == node);
        is_known && !self.is_committed(node, public_key)
    }

    fn is_committed(&self, node: u64, public_key: Digest) -> bool {
        let members = self.members.borrow();
        members.iter().any(|row| row.node == node && row.record.public_keys.contains(&public_key))
    }

    fn is_applied_voter(&self, node: u64) -> bool {
        let membership = Arc::clone(&self.position.borrow().membership);
        membership.voter_ids().any(|voter| voter == node)
    }

    fn any_report_matches(&self, node: u64, holds: impl Fn(&ReportedMember) -> bool) -> bool {
        let applied = self.position.borrow().index().get();
        [&self.reported, &self.logged].into_iter().any(|source| {
            let source = source.lock();
            applied < source.as_of && source.members.get(&node).is_some_and(&holds)
        })
    }

    /// Returns the replies in `found` that can be trusted. If the known voters that replied form a majority together
    /// with this member, only their replies are trusted. If they are a minority, all replies are trusted. Trusting only
    /// a minority would not work, because all its members may have missed the leader's key change. They would then
    /// reject that leader, and be too few to elect another.
    fn trusted_replies<'a>(&self, found: &[&'a PeerDescription]) -> Vec<&'a PeerDescription> {
        let is_known = |said: &PeerDescription| {
            self.is_committed(said.reply.node, said.public_key) && self.is_applied_voter(said.reply.node)
        };
        let known: Vec<_> = found.iter().copied().filter(|said| is_known(said)).collect();
        let answered: BTreeSet<u64> = known.iter().map(|said| said.reply.node).collect();
        let membership = Arc::clone(&self.position.borrow().membership);
        let is_majority = 2 * (answered.len() + 1) > membership.voter_ids().count();
        if answered.is_empty() || !is_majority { found.to_vec() } else { known }
    }

    /// Learns the members from the replies of processes in this group.
    pub(crate) fn learn_members(&self, found: &[&PeerDescription]) {
        let trusted_replies = self.trusted_replies(found);
        let Some(latest) = trusted_replies.into_iter().max_by_key(|said| said.reply.applied) else {
            return;
        };
        let members = latest.reply.members.iter().map(|member| {
            let public_keys = schema::public_keys(&member.public_keys);
            (member.node, ReportedMember { public_keys, votes: member.voter })
        });
        *self.reported.lock() = ReportedMembers { as_of: latest.reply.applied, members: members.collect() };
    }
}

#[cfg(test)]
mod tests {
    use common::ids::Digest;

    use super::*;
    use crate::engine::{Membership, StoredMembership};
    use crate::fixture::{entry, id};

    fn key(number: u8) -> Digest {
        Digest::new([number; 32])
    }

    fn description(by: u64, public_key: Digest, applied: u64, members: &[(u64, u8, bool)]) -> PeerDescription {
        let members = members.iter().map(|(node, number, voter)| pb::Member {
            node: *node,
            voter: *voter,
            public_keys: vec![key(*number).bytes().to_vec().into()],
            ..pb::Member::default()
        });
        let reply = pb::DescribeReply { node: by, applied, members: members.collect(), ..pb::DescribeReply::default() };
        PeerDescription { reply, public_key }
    }

    fn record(number: u8) -> MemberRecord {
        MemberRecord { public_keys: vec![key(number)], ..MemberRecord::default() }
    }

    fn row(node: u8) -> MemberRow {
        MemberRow {
            node: node.into(),
            nonce: prost::bytes::Bytes::new(),
            active: true,
            record: record(node),
            aside_since: common::time::ClusterTime::default(),
            vote_policy: proto::names::v1::VotePolicy::Automatic,
        }
    }

    /// The members are 1 to `count`, and the first `voters` of them vote, as of log index 10.
    fn keys(count: u8, voters: u64) -> (MemberKeys, watch::Sender<AppliedPosition>) {
        let (_, rows) = watch::channel((1..=count).map(row).collect::<Arc<[_]>>());
        let nodes: BTreeMap<u64, _> = (1..=u64::from(count)).map(|node| (node, openraft::EmptyNode {})).collect();
        let membership = Membership::new(vec![(1..=voters).collect()], nodes);
        let membership = Arc::new(StoredMembership::new(None, membership.unwrap()));
        let applied = AppliedPosition { log_id: Some(id(1, 10)), membership, ..AppliedPosition::default() };
        let (position, applied) = watch::channel(applied);
        (MemberKeys::new(rows, applied), position)
    }

    #[test]
    fn lagging_member_trusts_keys_from_known_voters() {
        let (keys, position) = keys(2, 1);
        assert!(keys.has_key(1, key(1)) && keys.is_voter(1) && !keys.is_voter(2));
        assert!(!keys.has_key(1, key(2)) && !keys.has_key(3, key(3)));
        let rogue = [(4, 4, true), (1, 4, true)];
        let (of_a_learner, of_a_non_member) = (description(2, key(2), 99, &rogue), description(1, key(4), 99, &rogue));
        let of_a_voter = description(1, key(1), 20, &[(3, 3, true)]);
        keys.learn_members(&[&of_a_learner, &of_a_voter, &of_a_non_member]);
        assert!(keys.has_key(3, key(3)) && keys.is_voter(3));
        assert!(!keys.has_key(4, key(4)) && !keys.has_key(1, key(4)) && !keys.is_voter(4));
        // From this index on, the member's own tables take precedence.
        position.send_modify(|applied| applied.log_id = Some(id(1, 20)));
        assert!(!keys.has_key(3, key(3)) && !keys.is_voter(3));
        // No known voter responds.
        keys.learn_members(&[&description(5, key(5), 30, &[(5, 5, true)])]);
        assert!(keys.has_key(5, key(5)) && keys.is_voter(5) && keys.has_key(1, key(1)));
    }

    #[test]
    fn keys_from_unknown_members_are_trusted_if_too_few_known_voters_reply() {
        let (keys, _position) = keys(5, 5);
        // Node 1 has a new key. This member and node 2 have applied the log up to index 10, and node 3 up to index 20.
        let all = [(1, 9, true), (2, 2, true), (3, 3, true)];
        let (changed, lagging, current) = (
            description(1, key(9), 30, &all),
            description(2, key(2), 10, &[(1, 1, true)]),
            description(3, key(3), 20, &all[1..]),
        );
        keys.learn_members(&[&changed, &lagging, &current]);
        assert!(!keys.has_key(1, key(9)));
        keys.learn_members(&[&changed, &lagging]);
        assert!(keys.has_key(1, key(9)));
    }

    #[test]
    fn keys_in_the_log_count_until_it_is_applied() {
        let (keys, position) = keys(2, 1);
        let stored = |number| Some(schema::Record::from(&record(number)));
        let join = schema::Join { record: stored(11), ..schema::Join::default() };
        let announce = schema::Announce { node: 1, record: stored(3), ..schema::Announce::default() };
        let mut logged = ReportedMembers { as_of: 12, ..ReportedMembers::default() };
        logged.add(&entry(id(1, 11), 0, Kind::Join(join)));
        logged.add(&entry(id(1, 12), 0, Kind::Announce(announce)));
        *keys.logged.lock() = logged;
        assert!(keys.has_key(11, key(11)) && keys.has_key(1, key(3)) && keys.has_key(1, key(1)));
        assert!(!keys.has_key(11, key(3)) && !keys.is_voter(11));
        position.send_modify(|applied| applied.log_id = Some(id(1, 12)));
        assert!(!keys.has_key(11, key(11)) && !keys.has_key(1, key(3)));
    }
}
