//! Tests messages that carry a certificate of the group but are unauthorized or implausible (P7): no member accepts
//! them, and the group keeps working. Also tests changes of member keys.

use std::sync::Arc;
use std::time::Duration;

use crate::support::{
    Node, addresses, cluster, cut_off_all, join_request, leader, propose_somewhere, running, set, start_all,
};
use common::tls::Identity;
use dbfs_tests::eventually;
use prost::Message;
use proto::error::RpcError;
use proto::raft::v1 as pb;
use proto::raft_log::v1::{Membership, SnapshotMeta};
use tonic::{Code, Status};

/// A rogue process's claims about itself and the group.
#[derive(Clone, Copy, Debug)]
struct Claim {
    from: u64,
    term: u64,
    /// The member that the rogue's vote names.
    node: u64,
    last: pb::LogId,
}

async fn send_append(to: &Node, identity: &Identity, append: pb::AppendRequest) -> Result<(), Status> {
    let replies = to.caller(identity).append(futures::stream::iter([append])).await?;
    replies.into_inner().message().await.map(drop)
}

/// Sends each kind of state-changing message. Returns the refusal of each, or `None` if it was accepted.
async fn send_all_messages(to: &Node, identity: &Identity, claim: Claim) -> Vec<Option<Status>> {
    let mut client = to.caller(identity);
    let status = to.group().status();
    let envelope = Some(to.envelope(claim.from));
    let (term, node) = (claim.term, claim.node);
    let (stands, leads) = (pb::Vote { term, node, committed: false }, pb::Vote { term, node, committed: true });
    let last = Some(claim.last);
    let vote = |rehearsal| pb::VoteRequest {
        envelope: envelope.clone(),
        vote: Some(stands),
        last_log: last,
        rehearsal,
        lead_transferred: true,
    };
    let transfer = pb::TransferLeadRequest {
        envelope: envelope.clone(),
        from_leader: Some(leads),
        to_node: status.node_id.get(),
        last_log: last,
    };
    let append = pb::AppendRequest {
        envelope: envelope.clone(),
        vote: Some(leads),
        previous: last,
        committed: last,
        cluster_time: u64::MAX,
        ..pb::AppendRequest::default()
    };
    let meta = SnapshotMeta { applied: last, membership: Some(Membership::default()), ..SnapshotMeta::default() };
    let header = pb::SnapshotHeader {
        envelope: envelope.clone(),
        vote: Some(leads),
        meta: meta.encode_to_vec().into(),
        ..pb::SnapshotHeader::default()
    };
    let header = pb::SnapshotPart { part: Some(pb::snapshot_part::Part::Header(header)) };
    let appended = send_append(to, identity, append).await;
    [
        client.vote(vote(false)).await.map(drop),
        client.vote(vote(true)).await.map(drop),
        client.transfer_lead(transfer).await.map(drop),
        appended,
        client.install_snapshot(futures::stream::iter([header])).await.map(drop),
    ]
    .map(Result::err)
    .into()
}

/// Announces member `from` at another address.
async fn announce(to: &Node, identity: &Identity, from: u64) -> Result<(), Status> {
    let member = pb::Member {
        control_address: "127.0.0.1:1".to_owned(),
        public_keys: vec![identity.public_key().bytes().to_vec().into()],
        ..pb::Member::default()
    };
    let envelope = pb::Envelope { to_node: 0, ..to.envelope(from) };
    let request = pb::AnnounceRequest {
        envelope: Some(envelope),
        member: Some(member),
        incarnation: vec![5; 16].into(),
        ..pb::AnnounceRequest::default()
    };
    to.caller(identity).announce(request).await.map(drop)
}

fn id(node: &Node) -> u64 {
    node.group().status().node_id.get()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rogue_peer_with_a_valid_certificate_cannot_stop_the_group() {
    let (installation, mut nodes) = cluster(4, |_| {}).await;
    let leads = leader(&nodes).await;
    nodes[leads].group().propose(set("k")).await.unwrap();
    let before = nodes[leads].group().status();
    let learner = nodes.iter().position(|node| !before.member(node.group().status().node_id).unwrap().voter);
    let learner = learner.unwrap();
    let voter = (0..4).find(|at| ![leads, learner].contains(at)).unwrap();
    let non_member = installation.identity("a non-member");
    let of = |at: usize| (Arc::clone(&nodes[at].settings.identity), id(&nodes[at]));
    let ((learners, learner), (voters, voter), lead) = (of(learner), of(voter), id(&nodes[leads]));
    let near = pb::LogId { term: before.term, index: before.applied.get() };
    let claim = |from, term, node| Claim { from, term, node, last: near };
    let (next, highest) = (before.term + 1, u64::MAX);
    let rogues = [
        ("a non-member as a member", &non_member, claim(lead, next, lead)),
        ("a non-member as itself", &non_member, claim(99, next, 99)),
        ("a member as the leader", &voters, claim(lead, next, lead)),
        ("a learner for itself", &learners, claim(learner, next, learner)),
        ("a voter for another member", &voters, claim(voter, next, lead)),
        ("a voter in the highest term", &voters, claim(voter, highest, voter)),
        ("a voter in a term that nobody can have reached", &voters, claim(voter, next + 100_000, voter)),
    ];
    for (who, identity, claim) in rogues {
        for node in &nodes {
            for refusal in send_all_messages(node, identity, claim).await {
                assert_eq!(refusal.map(|status| status.code()), Some(Code::PermissionDenied), "{who}");
            }
        }
    }
    // Use the leader's key, so that only the log index is wrong.
    let follower = nodes.iter().find(|node| id(node) == voter).unwrap();
    for ahead in [1 << 32, u64::MAX - near.index] {
        let last = pb::LogId { index: near.index + ahead, ..near };
        for refusal in send_all_messages(follower, &of(leads).0, Claim { last, ..claim(lead, before.term, lead) }).await
        {
            assert!(refusal.as_ref().is_some_and(|status| status.message().contains("far beyond")), "{refusal:?}");
        }
    }
    for (identity, from) in [(&non_member, lead), (&voters, lead), (&non_member, 99), (&voters, learner)] {
        let refused = announce(&nodes[leader(&nodes).await], identity, from).await.unwrap_err();
        assert_eq!(RpcError::from(refused).code, "E_MEMBER_KEY");
    }
    // Restart all members to verify that none of the messages was persisted.
    cut_off_all(&mut nodes).await;
    start_all(&mut nodes).await;
    assert!(propose_somewhere(&running(&nodes), set("k")).await.times > 1);
    let after = nodes[leader(&nodes).await].group().status();
    assert!(after.term < before.term + 100, "{} after {}", after.term, before.term);
    assert_eq!(after.members.len(), 4);
    assert!(after.members.iter().all(|member| member.control != "127.0.0.1:1"));
}

/// A voter claims that it is the leader of the next term and that its election may interrupt the current leader. No
/// member has voted for it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_voter_leads_without_an_election() {
    let (_installation, nodes) = cluster(3, |_| {}).await;
    let leads = leader(&nodes).await;
    nodes[leads].group().propose(set("k")).await.unwrap();
    let before = nodes[leads].group().status();
    let rogue = (leads + 1) % 3;
    let (own, node) = (Arc::clone(&nodes[rogue].settings.identity), id(&nodes[rogue]));
    let last = pb::LogId { term: before.term, index: before.applied.get() };
    let claim = Claim { from: node, term: before.term + 1, node, last };
    for to in [leads, (leads + 2) % 3] {
        let refusals = send_all_messages(&nodes[to], &own, claim).await;
        let codes = refusals.iter().map(|refusal| refusal.as_ref().map(Status::code));
        let refused = Some(Code::PermissionDenied);
        // A candidate gets an answer, but no vote.
        assert_eq!(codes.collect::<Vec<_>>(), [None, None, refused, refused, refused]);
    }
    nodes[leads].group().propose(set("k")).await.unwrap();
    let after = nodes[leads].group().status();
    assert_eq!((after.term, after.epoch), (before.term, before.epoch));
}

/// A voter claims to be the leader of an earlier term or of the next one. It sends an entry in a newer build's format,
/// and a timestamp far in the future.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rogue_voter_cannot_stop_a_member_or_advance_its_time() {
    let (_installation, nodes) = cluster(3, |_| {}).await;
    let leads = leader(&nodes).await;
    nodes[leads].group().propose(set("k")).await.unwrap();
    let (rogue, follower) = (&nodes[(leads + 1) % 3], &nodes[(leads + 2) % 3]);
    let current = nodes[leads].group().status().term;
    for (to, term) in [(&nodes[leads], 0), (follower, 0), (follower, current + 1)] {
        // The payload has an entry tag, but no entry kind that this build knows.
        let unknown = pb::Entry { log_id: Some(pb::LogId::default()), payload: vec![1].into() };
        for entries in [vec![unknown], Vec::new()] {
            let vote = Some(pb::Vote { term, node: id(rogue), committed: true });
            let envelope = Some(to.envelope(id(rogue)));
            let cluster_time = u64::MAX;
            let append = pb::AppendRequest { envelope, vote, entries, cluster_time, ..pb::AppendRequest::default() };
            let _ = send_append(to, &rogue.settings.identity, append).await;
        }
    }
    assert!(nodes.iter().all(|node| node.group().status().fatal.is_none()));
    assert!(follower.group().now() <= nodes[leader(&nodes).await].group().now());
}

/// One certificate cannot fill the whole group or take over another joiner's id.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn joins_per_certificate_are_limited() {
    let (installation, nodes) = cluster(1, |_| {}).await;
    let join = async |identity: &Identity, nonce: u8| {
        let joined = nodes[0].caller(identity).join(join_request(identity, nonce)).await;
        joined.map(|reply| reply.into_inner().node).map_err(|status| RpcError::from(status).message)
    };
    let (rogue, honest) = (installation.identity("rogue"), installation.identity("honest"));
    let first = join(&rogue, 1).await.unwrap();
    assert_eq!(join(&rogue, 1).await, Ok(first));
    assert!(join(&honest, 1).await.unwrap_err().contains("another key"));
    for nonce in 2..=8 {
        join(&rogue, nonce).await.unwrap();
    }
    assert!(join(&rogue, 9).await.unwrap_err().contains("issue an identity"));
    join(&honest, 10).await.unwrap();
}

/// All voters are replaced while one member is down, so that member knows none of the new voters.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_was_away_follows_leaders_that_it_does_not_know() {
    let (installation, mut nodes) = cluster(3, |settings| {
        settings.timings.voter_replace_after = Duration::from_secs(1);
    })
    .await;
    let mut away = nodes.remove(2);
    let mut gone = nodes;
    away.cut_off().await;
    let mut later: Vec<Node> = Vec::new();
    for name in ["n4", "n5", "n6"] {
        let mut node = Node::new(&installation, name).await;
        node.settings.join = gone.iter().chain(&later).map(|node| node.address.clone()).collect();
        node.settings.timings.voter_replace_after = Duration::from_secs(1);
        node.start().await;
        let new = node.group().status().node_id;
        later.push(node);
        let votes = || {
            let members = gone.iter().chain(&later).filter(|node| node.is_running());
            let mut members = members.map(|node| node.group().status());
            members.all(|status| status.member(new).is_some_and(|member| member.voter))
        };
        eventually("the new member votes", async || votes()).await;
        if let Some(mut node) = gone.pop() {
            node.stop().await;
        }
    }
    propose_somewhere(&running(&later), set("k")).await;
    away.settings.join = addresses(&later);
    away.start().await;
    let applied = later[leader(&later).await].group().status().applied;
    eventually("the member catches up", async || away.group().status().applied >= applied).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_changes_its_key() {
    let (installation, mut nodes) = cluster(3, |_| {}).await;
    let at = (leader(&nodes).await + 1) % 3;
    let old = Arc::clone(&nodes[at].settings.identity);
    // The first key change happens while the member is stopped.
    let new = installation.identity("new");
    nodes[at].cut_off().await;
    nodes[at].settings.identity = Arc::clone(&new);
    nodes[at].start().await;
    assert_eq!(nodes[at].group().identity().public_key(), old.public_key());
    // While the member runs, it uses its old key to have the group commit the new one.
    nodes[at].group().adopt_key(&new).await.unwrap();
    assert_eq!(nodes[at].group().identity().public_key(), old.public_key());
    nodes[at].restart().await;
    assert_eq!(nodes[at].group().identity().public_key(), new.public_key());
    let node = nodes[at].group().status().node_id;
    let keys = |nodes: &[Node]| {
        let status = nodes[(at + 1) % 3].group().status();
        status.member(node).unwrap().public_keys.clone()
    };
    eventually("the old key is gone", async || keys(&nodes) == [new.public_key()]).await;
    // Another key change while the member is stopped. The member keeps using the committed key.
    let newest = installation.identity("newest");
    nodes[at].cut_off().await;
    nodes[at].settings.identity = Arc::clone(&newest);
    nodes[at].start().await;
    assert_eq!(nodes[at].group().identity().public_key(), new.public_key());
    nodes[at].group().adopt_key(&newest).await.unwrap();
    eventually("both keys are committed", async || keys(&nodes) == [new.public_key(), newest.public_key()]).await;
    // Another change without a restart. This time the call is cancelled before the group has answered.
    let last = installation.identity("last");
    let adopting = nodes[at].group().adopt_key(&last);
    assert!(tokio::time::timeout(Duration::ZERO, adopting).await.is_err());
    eventually("the key for the next start remains valid", async || {
        keys(&nodes) == [new.public_key(), newest.public_key(), last.public_key()]
    })
    .await;
    nodes[at].restart().await;
    assert_eq!(nodes[at].group().identity().public_key(), newest.public_key());
    eventually("only the key in use remains", async || keys(&nodes) == [newest.public_key()]).await;
    // Without a committed key, the member is refused.
    nodes[at].cut_off().await;
    std::fs::remove_file(nodes[at].directory().join("key.pem")).unwrap();
    nodes[at].settings.identity = installation.identity("a non-member");
    nodes[at].start().await;
    let why = nodes[at].failure().await;
    assert!(why.contains("does not have the key"), "{why}");
    propose_somewhere(&[nodes[(at + 1) % 3].group(), nodes[(at + 2) % 3].group()], set("k")).await;
}
