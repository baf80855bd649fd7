//! Stops a member that its group has recorded as diverged, and keeps it out until an administrator confirms that.
//!
//! Invariants:
//! - One member cannot stop another (P7). Two must report the record, unless there is only one other voter.
//! - The quarantine is stored in the identity file. The member never serves from its databases again, and never deletes
//!   them (P6).

use std::collections::BTreeSet;
use std::time::Duration;

use proto::backup::v1::Divergence;
use proto::raft::v1::DescribeReply;

use crate::error::Error;
use crate::history::records;
use crate::member::data_dir::{self, DataDir};
use crate::member::fence;
use crate::membership::member_view::MemberView;
use crate::schema::Identity;
use crate::settings::Settings;
use crate::state::stored_members;
use crate::transport::{PeerDescription, Peers, SeedClient};

pub(crate) const REASON: &str = "its metadata has diverged from that of its group";
const REMEDY: &str = "see \"Diverged metadata\" in docs/operate/recovery.md";
const ASK_PERIOD: Duration = Duration::from_secs(2);

/// Stops this member if the replies in `found` prove that the group has recorded it as diverged.
pub(crate) fn enter_if_recorded(
    settings: &Settings,
    view: &MemberView,
    peers: &Peers,
    found: &[(String, PeerDescription)],
) {
    let is_member = |said: &&PeerDescription| {
        peers.identity.is_peer(&said.reply) && peers.keys.has_key(said.reply.node, said.public_key)
    };
    let replies = Vec::from_iter(found.iter().map(|(_, said)| said).filter(is_member).map(|said| &said.reply));
    let Some(record) = find_attested(&replies, peers.identity.node.get(), &view.voter_ids()) else { return };
    // Lagging members may still report a record from before this member rejoined.
    if data_dir::read_identity(&settings.directory).is_ok_and(|own| record.index <= own.elects_after) {
        return;
    }
    let mark = |own| Identity { diverged_at: record.index, ..own };
    if let Err(error) = data_dir::update_identity(&settings.directory, mark) {
        tracing::error!(%error, "cannot record that this member has diverged");
    }
    view.health.fail(format!("{REASON}: {}. Its database is kept; {REMEDY}", record.detail));
}

/// The record against `node` that enough other members report.
fn find_attested<'a>(replies: &[&'a DescribeReply], node: u64, voters: &BTreeSet<u64>) -> Option<&'a Divergence> {
    let others = replies.iter().filter(|reply| reply.node != node);
    let reports = others.filter_map(|reply| Some((reply.node, records::excluding(&reply.divergences, node)?)));
    reports.clone().map(|(_, record)| record).find(|record| {
        let same = reports.clone().filter(|(_, other)| other.id == record.id && other.index == record.index);
        let witnesses: BTreeSet<u64> = same.map(|(witness, _)| witness).collect();
        witnesses.len() >= 2 || voters.iter().filter(|voter| **voter != node).eq(&witnesses)
    })
}

/// Waits until the group has no unconfirmed record of this member.
pub(crate) async fn wait_for_confirmation(
    settings: &Settings,
    seed: &SeedClient,
    directory: &DataDir,
    own: &Identity,
) -> Result<(), Error> {
    tracing::error!(group = settings.label, "this member waits for `dbfs backup confirm`, because {REASON}; {REMEDY}");
    let members = stored_members(directory.path(), directory.cipher()).unwrap_or_default();
    let addresses = fence::addresses(settings, &members);
    let is_confirmed = |reply: &DescribeReply| {
        reply.cluster_id == own.cluster
            && reply.applied >= own.diverged_at
            && records::excluding(&reply.divergences, own.node).is_none_or(|record| record.confirmed)
    };
    let waiting = async {
        loop {
            let found = fence::describe_all(settings, seed, addresses.clone(), ASK_PERIOD).await;
            if found.iter().any(|(_, said)| is_confirmed(&said.reply)) {
                return;
            }
            settings.clock.sleep(ASK_PERIOD).await;
        }
    };
    settings.shutdown.guard(waiting).await.ok_or(Error::Closed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_member_cannot_stop_another_unless_it_is_the_only_other_voter() {
        let stops = |witnesses: &[u64], voters: &[u64]| {
            let divergences = vec![Divergence { node_id: 1, ..Divergence::default() }];
            let reply =
                |node: &u64| DescribeReply { node: *node, divergences: divergences.clone(), ..Default::default() };
            let replies = Vec::from_iter(witnesses.iter().map(reply));
            find_attested(&Vec::from_iter(&replies), 1, &voters.iter().copied().collect()).is_some()
        };
        assert!(stops(&[2, 3], &[1, 2, 3]));
        assert!(stops(&[2], &[2]));
        assert!(!stops(&[1, 2, 2], &[1, 2, 3]));
        assert!(!stops(&[3], &[2]));
        assert!(!stops(&[2], &[1]));
    }
}
