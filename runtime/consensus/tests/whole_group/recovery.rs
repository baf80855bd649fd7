//! Tests that a group survives purged logs, power cuts, partitions, lost replies, copied directories and foreign
//! messages.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crate::support::{
    Installation, Node, Set, addresses, cluster, copy_directory, join_envelope, join_request, leader,
    propose_somewhere, running, set, set_join_addresses, start_all, times, voters,
};
use common::task;
use common::tls::{Authority, Identity, Role};
use dbfs_consensus::{Error, Settings};
use dbfs_tests::eventually;
use dbfs_tests::partition::Cuts;
use proto::raft::v1 as pb;
use proto::raft::v1::raft_client::RaftClient;

fn short_log(settings: &mut Settings) {
    settings.limits.snapshot_entries = 50;
    settings.limits.log_keep_entries = 10;
    settings.limits.log_cache_bytes = 4096;
}

/// The index of the first entry in a member's log file.
fn first_entry(directory: &Path) -> u64 {
    let flags = rusqlite::OpenFlags::SQLITE_OPEN_READ_ONLY;
    let log = rusqlite::Connection::open_with_flags(directory.join("log.db"), flags).unwrap();
    let first: Option<i64> = log.query_row("SELECT min(idx) FROM log", [], |row| row.get(0)).unwrap();
    first.unwrap_or(0).cast_unsigned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_far_behind_are_sent_the_whole_state() {
    let (_installation, mut nodes) = cluster(3, short_log).await;
    let at = leader(&nodes).await;
    let behind = (at + 1) % 3;
    nodes[at].group().propose(set("early")).await.unwrap();
    nodes[behind].cut_off().await;
    for _ in 0..300 {
        nodes[at].group().propose(set("k")).await.unwrap();
    }
    eventually("the log is purged", async || first_entry(&nodes[at].directory()) > 100).await;
    nodes[behind].start().await;
    assert_eq!(times(nodes[behind].group(), "k").await, 300);
    assert_eq!(times(nodes[behind].group(), "early").await, 1);
    assert!(nodes[behind].directory().join("state-2.db").exists());
    // The new file is in use before the old one is removed.
    let old = nodes[behind].directory().join("state-1.db");
    eventually("the old state is gone", async || !old.exists()).await;
    // The member continues from the snapshot, even after a restart.
    nodes[at].group().propose(set("k")).await.unwrap();
    nodes[behind].restart().await;
    assert_eq!(times(nodes[behind].group(), "k").await, 301);
    let mut fourth = Node::joiner(&nodes[at..=at], "n4", short_log).await;
    fourth.start().await;
    assert_eq!(times(fourth.group(), "k").await, 301);
    assert_eq!(fourth.group().status().members.len(), 4);
    // The receiver replies before the sender removes its copy.
    eventually("the sender removes its snapshot copies", async || {
        let files = std::fs::read_dir(nodes[at].directory()).unwrap();
        let mut names = files.map(|entry| entry.unwrap().file_name());
        !names.any(|name| name.to_string_lossy().starts_with("outgoing"))
    })
    .await;
}

/// A snapshot transfer that breaks off resumes where it stopped, although the group keeps committing and its logs are
/// short.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_snapshot_transfer_resumes() {
    const VALUES: usize = 40;
    const VALUE_BYTES: usize = 200 << 10;
    let cuts = Cuts::default();
    let tune = |settings: &mut Settings| {
        short_log(settings);
        settings.limits.log_keep_bytes = 1 << 30;
        settings.network = cuts.network(&settings.record.control);
    };
    let (_installation, nodes) = cluster(1, tune).await;
    let group = nodes[0].group().clone();
    for number in 0..VALUES {
        let value = vec![number as u8; VALUE_BYTES];
        let key = format!("large-{number}");
        group.propose(Set { key, value }).await.unwrap();
    }
    let over = Arc::new(AtomicBool::new(false));
    let (proposing, ending) = (group.clone(), Arc::clone(&over));
    let proposing = task::spawn(async move {
        while !ending.load(Ordering::SeqCst) {
            proposing.propose(set("k")).await.unwrap();
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    });
    eventually("the log is purged", async || first_entry(&nodes[0].directory()) > 100).await;
    let mut joiner = Node::joiner(&nodes, "n2", tune).await;
    let whole = (VALUES * VALUE_BYTES) as u64;
    cuts.break_after(&nodes[0].address, &joiner.address, whole * 3 / 4);
    joiner.start().await;
    let applied = group.status().applied;
    eventually("the new member catches up", async || joiner.group().status().applied >= applied).await;
    assert_eq!(times(joiner.group(), "large-0").await, 1);
    let sent = cuts.sent(&nodes[0].address, &joiner.address);
    assert!(sent > whole && sent < whole * 3 / 2, "{sent} bytes sent of {whole}");
    over.store(true, Ordering::SeqCst);
    proposing.await.unwrap();
    eventually("it votes", async || group.voters() == 2).await;
}

/// Copies the files of one store as a power cut would leave them: the database, then its write-ahead log. No
/// checkpoint runs in these tests while a store is open, so the database does not change during the copy.
fn copy_store(from: &Path, to: &Path, name: &str) {
    std::fs::create_dir_all(to).unwrap();
    for suffix in ["", "-wal"] {
        let file = format!("{name}{suffix}");
        match std::fs::copy(from.join(&file), to.join(&file)) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                // If the source lacks this file, remove any earlier copy of it.
                let _ = std::fs::remove_file(to.join(&file));
            }
            copied => drop(copied.unwrap()),
        }
    }
}

/// Copies a member's state machine after each purge of its log, until `stop` is set. The copy is what a power cut
/// would leave if nothing was synced after the fsync that precedes the purge. Returns the index of the first log entry
/// at the last copy.
async fn copy_at_each_purge(from: PathBuf, to: PathBuf, stop: Arc<AtomicBool>) -> u64 {
    let mut purged = 0;
    while !stop.load(Ordering::SeqCst) {
        let first = first_entry(&from);
        if first > purged {
            copy_store(&from, &to, "state-1.db");
            purged = first;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    purged
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_commands_survive_a_group_power_cut_after_a_purge() {
    let (installation, mut nodes) = cluster(3, short_log).await;
    let at = leader(&nodes).await;
    let acknowledged: Vec<Arc<AtomicU64>> = (0..4).map(|_| Arc::default()).collect();
    let mut tasks = Vec::new();
    for (task, count) in acknowledged.iter().enumerate() {
        let (group, count) = (nodes[at].group().clone(), Arc::clone(count));
        tasks.push(task::spawn(async move {
            while group.propose(set(format!("key-{task}"))).await.is_ok() {
                count.fetch_add(1, Ordering::SeqCst);
            }
        }));
    }
    let image = |node: &Node| installation.root.path().join(format!("image-{}", node.name));
    let stop = Arc::new(AtomicBool::new(false));
    let copying: Vec<_> = nodes
        .iter()
        .map(|node| {
            let copying = copy_at_each_purge(node.directory(), image(node), Arc::clone(&stop));
            task::spawn(copying)
        })
        .collect();
    eventually("each log was purged twice", async || nodes.iter().all(|node| first_entry(&node.directory()) > 150))
        .await;
    // Members purge their logs until they stop, so stop all of them at about the same time.
    futures::future::join_all(nodes.iter_mut().map(Node::cut_off)).await;
    stop.store(true, Ordering::SeqCst);
    let mut purged = Vec::new();
    for copying in copying {
        purged.push(copying.await.unwrap());
    }
    for task in tasks {
        task.await.unwrap();
    }
    // The logs are fully durable. Each state machine is the oldest version that the remaining log entries can still
    // bring up to date.
    let mut old = 0;
    for (node, purged) in nodes.iter_mut().zip(purged) {
        let (from, image) = (node.directory(), image(node));
        copy_store(&from, &image, "log.db");
        if first_entry(&image) == purged {
            old += 1;
        } else {
            copy_store(&from, &image, "state-1.db");
        }
        for file in ["identity", "state.current"] {
            std::fs::copy(from.join(file), image.join(file)).unwrap();
        }
        node.settings.directory = image;
    }
    assert!(old > 0, "every log was purged again before the power was cut");
    start_all(&mut nodes).await;
    leader(&nodes).await;
    let must: Vec<u64> = acknowledged.iter().map(|count| count.load(Ordering::SeqCst)).collect();
    for node in &nodes {
        for (task, must) in must.iter().enumerate() {
            let found = times(node.group(), &format!("key-{task}")).await;
            // Each task may have had one command in flight.
            let fits = *must <= found && found <= must + 1;
            assert!(fits, "{} key-{task}: {found}, acknowledged {must}", node.name);
        }
    }
    assert!(must.iter().sum::<u64>() > 100, "{must:?}");
}

/// The voters recognize each other by committed keys. After this power cut the keys are only in the logs, and no log
/// has a commit index.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_group_recovers_voter_keys_from_its_logs_after_a_power_cut() {
    let installation = Installation::new();
    let mut nodes: Vec<Node> = Vec::new();
    for name in ["n1", "n2", "n3"] {
        let mut node = Node::new(&installation, name).await;
        node.settings.found = nodes.is_empty();
        node.settings.join = addresses(&nodes);
        node.start().await;
        // Nothing that is applied later reaches the disk.
        copy_store(&node.directory(), &installation.root.path().join(format!("image-{name}")), "state-1.db");
        nodes.push(node);
    }
    eventually("all vote", async || nodes.iter().all(|node| voters(&node.group().status()).len() == 3)).await;
    for node in &mut nodes {
        let (from, image) = (node.directory(), installation.root.path().join(format!("image-{}", node.name)));
        copy_store(&from, &image, "log.db");
        for file in ["identity", "state.current", "key.pem"] {
            std::fs::copy(from.join(file), image.join(file)).unwrap();
        }
        node.settings.directory = image;
    }
    futures::future::join_all(nodes.iter_mut().map(Node::cut_off)).await;
    set_join_addresses(&mut nodes);
    start_all(&mut nodes).await;
    propose_somewhere(&running(&nodes), set("k")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_stay_consistent_when_the_leader_is_partitioned() {
    let cuts = Cuts::default();
    let (_installation, nodes) = cluster(3, |settings| {
        settings.network = cuts.network(&settings.record.control);
        // Only requests to the isolated leader have to time out.
        if settings.found {
            settings.timings.propose_timeout = Duration::from_secs(3);
            settings.timings.read_timeout = Duration::from_secs(3);
        }
    })
    .await;
    let at = leader(&nodes).await;
    let addresses = addresses(&nodes);
    nodes[at].group().propose(set("k")).await.unwrap();
    let old = nodes[at].group().status().epoch.unwrap();
    cuts.isolate(&addresses[at], addresses.iter().filter(|address| **address != addresses[at]));
    // The isolated leader may still accept a command. That command may or may not be applied, but it must not be
    // acknowledged.
    let doubtful = nodes[at].group().propose(set("doubtful")).await;
    assert!(doubtful.is_err(), "{doubtful:?}");
    eventually("the isolated leader stops reporting an epoch", async || nodes[at].group().status().epoch.is_none())
        .await;
    let read = nodes[at].group().barrier().await;
    assert!(matches!(read, Err(Error::Retry { .. })), "{read:?}");
    let others: Vec<_> = nodes.iter().filter(|node| node.address != addresses[at]).collect();
    eventually("another leads", async || others.iter().any(|node| node.group().status().epoch.is_some())).await;
    let groups: Vec<_> = others.iter().map(|node| node.group()).collect();
    let stamped = propose_somewhere(&groups, set("k")).await.now;
    assert!(nodes[at].group().now().as_millis() <= stamped, "its cluster time is not ahead of the new leader's");
    cuts.heal();
    assert_eq!(times(nodes[at].group(), "k").await, 2);
    let lost = times(nodes[at].group(), "doubtful").await;
    assert!(lost <= 1);
    for group in groups {
        assert_eq!(times(group, "doubtful").await, lost);
    }
    let again = leader(&nodes).await;
    assert!(nodes[again].group().status().epoch.unwrap() > old);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_whose_answer_was_lost_makes_no_second_member() {
    let (_installation, nodes) = cluster(3, |_| {}).await;
    let at = leader(&nodes).await;
    let identity = &nodes[at].settings.identity;
    let mut client = nodes[at].caller(identity);
    let join = join_request(identity, 7);
    let first = client.join(join.clone()).await.unwrap().into_inner();
    let second = client.join(join.clone()).await.unwrap().into_inner();
    assert_eq!(first.node, second.node);
    assert_eq!(second.members.len(), 4);
    let mut other = join.clone();
    other.nonce = vec![8; 16].into();
    assert_ne!(client.join(other).await.unwrap().into_inner().node, first.node);
    let mut foreign = join;
    foreign.envelope = Some(pb::Envelope { group: "cluster".to_owned(), ..join_envelope() });
    let refused = client.join(foreign).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::FailedPrecondition);
    assert_eq!(running(&nodes).len(), 3);
}

/// A node with a copy of the data directory of `node`, at another address.
async fn clone_of(node: &Node, installation: &Arc<Installation>, name: &str) -> Node {
    let mut clone = Node::new(installation, name).await;
    copy_directory(&node.directory(), &clone.directory());
    clone.settings.join = node.settings.join.clone();
    clone.settings.identity = Arc::clone(&node.settings.identity);
    clone
}

/// Disables ticks. Only the test's own commands are then committed, so a copied directory stays current until the next
/// command.
fn without_ticks(settings: &mut Settings) {
    settings.timings.tick = Duration::from_secs(3600);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_and_original_of_a_member_never_both_run() {
    let (installation, mut nodes) = cluster(3, without_ticks).await;
    let at = leader(&nodes).await;
    nodes[at].group().propose(set("k")).await.unwrap();
    let original = (at + 1) % 3;
    let id = nodes[original].group().status().node_id;
    assert_eq!(times(nodes[original].group(), "k").await, 1);

    // The original runs: the copy does not start, and the members keep the original's address.
    let mut copy = clone_of(&nodes[original], &installation, "copy").await;
    let error = copy.try_start().await.unwrap_err();
    assert!(matches!(&error, Error::Refused { reason } if reason.contains(&nodes[original].address)), "{error}");
    let known = |nodes: &[Node], at: usize| {
        let status = nodes[at].group().status();
        status.member(id).unwrap().control.clone()
    };
    assert_eq!(known(&nodes, at), nodes[original].address);

    // The original has stopped: the copy can start as the member, at its own address.
    nodes[original].stop().await;
    copy.start().await;
    eventually("the member has moved", async || known(&nodes, at) == copy.address).await;
    nodes[at].group().propose(set("k")).await.unwrap();
    assert_eq!(times(copy.group(), "k").await, 2);

    // The original starts again. Its log lacks the entries that the copy has stored since, so it is refused.
    let outcome = nodes[original].try_start().await;
    assert!(matches!(outcome, Err(Error::Refused { .. })), "{outcome:?}");
    assert_eq!(known(&nodes, at), copy.address);
    // The copy, which is the member now, restarts at another address and is accepted at once.
    copy.stop().await;
    copy.move_elsewhere().await;
    copy.start().await;
    eventually("the member has moved again", async || known(&nodes, at) == copy.address).await;
}

/// A voter that lost entries which it had acknowledged could help to elect a leader that lacks those entries.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_copy_does_not_take_the_place_of_its_original() {
    let (installation, mut nodes) = cluster(3, without_ticks).await;
    let at = leader(&nodes).await;
    let original = (at + 1) % 3;
    let mut copy = clone_of(&nodes[original], &installation, "copy").await;
    // Without the third member, the commit proves that the leader has the original's acknowledgement.
    let third = (at + 2) % 3;
    nodes[third].stop().await;
    nodes[at].group().propose(set("k")).await.unwrap();
    nodes[third].start().await;
    assert_eq!(times(nodes[third].group(), "k").await, 1);
    nodes[original].stop().await;
    let error = copy.try_start().await.unwrap_err();
    assert!(matches!(&error, Error::Refused { reason } if reason.contains("old copy")), "{error}");
    nodes[original].start().await;
    assert_eq!(times(nodes[original].group(), "k").await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_that_does_not_see_its_original_is_refused_by_the_leader() {
    let cuts = Cuts::default();
    let (installation, nodes) = cluster(3, |settings| {
        without_ticks(settings);
        settings.network = cuts.network(&settings.record.control);
    })
    .await;
    let at = leader(&nodes).await;
    let original = &nodes[(at + 1) % 3];
    nodes[at].group().propose(set("k")).await.unwrap();
    assert_eq!(times(original.group(), "k").await, 1);
    let mut copy = clone_of(original, &installation, "copy").await;
    copy.settings.network = cuts.network(&copy.address);
    cuts.isolate(&copy.address, [&original.address]);
    copy.start().await;
    let reason = copy.failure().await;
    assert!(reason.contains(&original.address) && reason.contains("stop one of the two"), "{reason}");
    let status = nodes[at].group().status();
    let known = status.member(original.group().status().node_id).unwrap();
    assert_eq!(known.control, original.address);
    nodes[at].group().propose(set("k")).await.unwrap();
    assert_eq!(times(original.group(), "k").await, 2);
}

/// A client of the member at `node`, with a certificate of `role`.
fn caller(node: &Node, role: &Role) -> RaftClient<tonic::transport::Channel> {
    let root = node.directory().parent().unwrap().to_owned();
    let own = root.join(format!("certificate of {}", role.server_name()));
    let authority = Authority::open_or_create(&root).unwrap();
    authority.issue(role, &[], &own).unwrap();
    node.caller(&Identity::load(&own).unwrap())
}

/// Sends every kind of request to a member and returns the status codes.
async fn send_all_requests(
    mut client: RaftClient<tonic::transport::Channel>,
    envelope: &pb::Envelope,
) -> Vec<tonic::Code> {
    let envelope = Some(envelope.clone());
    // A member that accepted this vote would follow the caller.
    let vote = Some(pb::Vote { term: 1000, node: 9, committed: true });
    let last = Some(pb::LogId { term: 1000, index: 1000 });
    let member = Some(pb::Member { control_address: "127.0.0.1:1".to_owned(), level: 1, ..pb::Member::default() });
    let asked_for_vote = pb::VoteRequest {
        envelope: envelope.clone(),
        vote,
        last_log: last,
        lead_transferred: true,
        ..pb::VoteRequest::default()
    };
    let lead = pb::TransferLeadRequest { envelope: envelope.clone(), from_leader: vote, to_node: 1, last_log: last };
    let append = pb::AppendRequest { envelope: envelope.clone(), vote, ..pb::AppendRequest::default() };
    let header = pb::SnapshotHeader { envelope: envelope.clone(), vote, ..pb::SnapshotHeader::default() };
    let part = pb::SnapshotPart { part: Some(pb::snapshot_part::Part::Header(header)) };
    let held = pb::SnapshotHeldRequest {
        envelope: envelope.clone(),
        digest: vec![0; 32].into(),
        ..pb::SnapshotHeldRequest::default()
    };
    let read = pb::ReadIndexRequest { envelope: envelope.clone(), applied: None };
    let announce =
        pb::AnnounceRequest { envelope: envelope.clone(), member: member.clone(), ..pb::AnnounceRequest::default() };
    let join = pb::JoinRequest { envelope, nonce: vec![9; 16].into(), member, unencrypted: true };
    let appended = match client.append(futures::stream::iter([append])).await {
        Ok(replies) => replies.into_inner().message().await.map(drop),
        Err(status) => Err(status),
    };
    let outcomes = [
        client.vote(asked_for_vote).await.map(drop),
        client.transfer_lead(lead).await.map(drop),
        appended,
        client.install_snapshot(futures::stream::iter([part])).await.map(drop),
        client.snapshot_held(held).await.map(drop),
        client.read_index(read).await.map(drop),
        client.announce(announce).await.map(drop),
        client.join(join).await.map(drop),
    ];
    let code = |outcome: Result<(), tonic::Status>| outcome.err().map_or(tonic::Code::Ok, |status| status.code());
    outcomes.into_iter().map(code).collect()
}

fn envelope_to(node: &Node) -> pb::Envelope {
    node.envelope(node.group().status().node_id.get())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_with_the_wrong_role_group_version_or_target_are_refused() {
    let (_installation, nodes) = cluster(1, |_| {}).await;
    let before = nodes[0].group().status();
    let envelope = envelope_to(&nodes[0]);
    let non_member = caller(&nodes[0], &Role::Chunkserver("alpha".to_owned()));
    assert_eq!(send_all_requests(non_member, &envelope).await, [tonic::Code::PermissionDenied; 8]);
    let member = caller(&nodes[0], &Role::Supernode);
    let of_another_group = pb::Envelope { cluster_id: vec![7; 16].into(), ..envelope.clone() };
    let refused = [tonic::Code::FailedPrecondition; 8];
    assert_eq!(send_all_requests(member.clone(), &of_another_group).await, refused);
    let of_an_old_build = pb::Envelope { protocol_version: proto::PROTOCOL_VERSION_MIN - 1, ..envelope.clone() };
    assert_eq!(send_all_requests(member.clone(), &of_an_old_build).await, refused);
    assert_eq!(nodes[0].group().status().members.len(), 1);
    // Do not compare the last request, a join: a node answers joins even if they are addressed to another node.
    let to_another_node = pb::Envelope { to_node: 77, ..envelope };
    assert_eq!(send_all_requests(member, &to_another_node).await[..7], refused[..7]);
    let after = nodes[0].group().status();
    assert_eq!((after.term, after.epoch), (before.term, before.epoch));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_arrives_damaged_is_not_installed() {
    let (_installation, nodes) = cluster(1, |_| {}).await;
    nodes[0].group().propose(set("k")).await.unwrap();
    let term = nodes[0].group().status().term;
    let mut client = nodes[0].caller(&nodes[0].settings.identity);
    let (sent, damaged) = (vec![1; 5000], vec![2; 5000]);
    let digest = blake3::hash(&sent).as_bytes().to_vec();
    let header = pb::SnapshotHeader {
        envelope: Some(envelope_to(&nodes[0])),
        vote: Some(pb::Vote { term, node: 1, committed: true }),
        // An encoded `schema::SnapshotMeta` with an empty membership.
        meta: vec![0x1a, 0].into(),
        length: 5000,
        digest: digest.clone().into(),
        offset: 0,
    };
    let parts = [pb::snapshot_part::Part::Header(header), pb::snapshot_part::Part::Bytes(damaged.into())];
    let parts = parts.map(|part| pb::SnapshotPart { part: Some(part) });
    let refused = client.install_snapshot(futures::stream::iter(parts)).await.unwrap_err();
    assert!(refused.message().contains("arrived damaged"), "{refused}");
    let asked = pb::SnapshotHeldRequest { envelope: Some(envelope_to(&nodes[0])), length: 5000, digest: digest.into() };
    let held = client.snapshot_held(asked).await.unwrap().into_inner();
    assert_eq!(held.bytes, 0, "a damaged transfer is not resumed");
    assert_eq!(times(nodes[0].group(), "k").await, 1);
}
