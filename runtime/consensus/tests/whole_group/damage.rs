//! Tests that a member whose log or tables are damaged gets them back from the others, and never votes with a log that
//! lost entries.

use std::fs::File;
use std::io::{Seek, SeekFrom, Write};
use std::path::Path;
use std::time::Duration;

use crate::orders::order;
use crate::support::{
    Node, Set, cluster, leader, propose_somewhere, retry_read, run_for, running, set, set_join_addresses, times, voters,
};
use dbfs_consensus::{Error, GroupStatus, MemberOrder, Restored, Settings, restore_member};
use dbfs_tests::eventually;
use dbfs_tests::partition::Cuts;
use proto::raft_log::v1::Membership;

fn is_voter(nodes: &[Node], at: usize, id: common::ids::NodeId) -> bool {
    nodes[at].group().status().member(id).is_some_and(|member| member.voter)
}

/// The name of a data loss, and the function that causes it.
type Loss = (&'static str, fn(&Path));

/// Damages every page of a database from its middle on.
fn damage_pages(path: &Path) {
    let length = std::fs::metadata(path).unwrap().len();
    let mut file = File::options().write(true).open(path).unwrap();
    for page in length / 8192..length / 4096 {
        file.seek(SeekFrom::Start(page * 4096 + 2000)).unwrap();
        file.write_all(&[0xa5; 64]).unwrap();
    }
}

/// Whether the log of `node` contains, after index `after`, a Raft configuration that lacks `id`.
fn was_removed(node: &Node, id: u64, after: u64) -> bool {
    let flags = rusqlite::OpenFlags::SQLITE_OPEN_READ_ONLY;
    let log = rusqlite::Connection::open_with_flags(node.directory().join("log.db"), flags).unwrap();
    let mut rows = log.prepare("SELECT payload FROM log WHERE idx > ?1").unwrap();
    let payloads = rows.query_map([after.cast_signed()], |row| row.get::<_, Vec<u8>>(0)).unwrap();
    payloads.map(Result::unwrap).any(|payload| match payload.split_first() {
        Some((2, membership)) => {
            let membership: Membership = prost::Message::decode(membership).unwrap();
            !membership.nodes.contains(&id)
        }
        _ => false,
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_damaged_data_fetches_it_from_the_others() {
    let (_installation, mut nodes) = cluster(3, |_| {}).await;
    set_join_addresses(&mut nodes);
    let losses: [Loss; 3] = [
        ("a log without its first page", |directory| {
            let mut log = File::options().write(true).open(directory.join("log.db")).unwrap();
            log.write_all(&[0xa5; 4096]).unwrap();
        }),
        ("no log", |directory| std::fs::remove_file(directory.join("log.db")).unwrap()),
        ("no tables", |directory| std::fs::remove_file(directory.join("state.current")).unwrap()),
    ];
    for (number, (what, lose)) in losses.into_iter().enumerate() {
        let at = leader(&nodes).await;
        let lost = (at + 1) % 3;
        let id = nodes[lost].group().status().node_id;
        nodes[at].group().propose(set("k")).await.unwrap();
        eventually("all vote", async || is_voter(&nodes, at, id)).await;
        nodes[lost].stop().await;
        let old = nodes[lost].save(&format!("old-{number}"));
        lose(&nodes[lost].directory());
        let before = nodes[at].group().status().applied.get();
        nodes[lost].start().await;
        assert_eq!(nodes[lost].group().status().node_id, id, "{what}: it keeps its id");
        let at = leader(&nodes).await;
        assert!(was_removed(&nodes[at], id.get(), before), "{what}: its old votes do not count");
        assert_eq!(times(nodes[lost].group(), "k").await, number as u64 + 1, "{what}");
        eventually("the member to become a voter again", async || is_voter(&nodes, at, id)).await;

        // The old copy of the directory is refused, even if the leader does not know how much the member had stored.
        nodes[lost].stop().await;
        nodes[at].restart().await;
        leader(&nodes).await;
        let own = std::mem::replace(&mut nodes[lost].settings.directory, old);
        let refused = nodes[lost].try_start().await.unwrap_err();
        assert!(matches!(&refused, Error::Refused { reason } if reason.contains("old copy")), "{what}: {refused}");
        nodes[lost].settings.directory = own;
        nodes[lost].start().await;
    }
}

/// Damages pages that startup does not read, and waits until the member has failed and recovered. If `reads` is set, a
/// query finds the damage; otherwise the scrubber does.
async fn damage_pages_and_heal(scrub_period: Duration, reads: bool) {
    let (_installation, mut nodes) = cluster(3, |settings| settings.timings.scrub_period = scrub_period).await;
    set_join_addresses(&mut nodes);
    let at = leader(&nodes).await;
    let lost = (at + 1) % 3;
    for number in 0..50 {
        let value = vec![number; 20_000];
        nodes[at].group().propose(Set { key: format!("key-{number}"), value }).await.unwrap();
    }
    assert_eq!(times(nodes[lost].group(), "key-49").await, 1);
    nodes[lost].stop().await;
    damage_pages(&nodes[lost].directory().join("state-1.db"));
    nodes[lost].start().await;
    let group = nodes[lost].group().clone();
    let read = |tables: &rusqlite::Connection| {
        tables.query_row("SELECT max(hex(value)) FROM counters", [], |row| row.get::<_, String>(0))
    };
    if reads {
        assert!(group.scan_local(read).await.is_err());
    }
    nodes[lost].failure().await;
    nodes[lost].stop().await;
    nodes[lost].start().await;
    let read = retry_read(async || nodes[lost].group().scan(read).await).await;
    assert_eq!(read, "31".repeat(20_000));
}

/// After the failure, the member's next start checks every page.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_that_reads_damaged_pages_stops_and_recovers_on_restart() {
    damage_pages_and_heal(Duration::from_secs(3600), true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn background_check_finds_unread_damaged_pages_and_the_member_recovers() {
    damage_pages_and_heal(Duration::from_secs(2), false).await;
}

/// The member's tables are behind its log, as after a crash, so Raft reads the damaged entry while it starts.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_meets_damage_while_raft_starts_heals_at_its_next_start() {
    let (_installation, mut nodes) = cluster(3, |_| {}).await;
    set_join_addresses(&mut nodes);
    let lost = (leader(&nodes).await + 1) % 3;
    let directory = nodes[lost].directory();
    nodes[lost].stop().await;
    let earlier = nodes[lost].save("earlier");
    nodes[lost].start().await;
    for number in 0..50 {
        let at = leader(&nodes).await;
        nodes[at].group().propose(Set { key: format!("key-{number}"), value: vec![number; 20_000] }).await.unwrap();
    }
    assert_eq!(times(nodes[lost].group(), "key-49").await, 1);
    nodes[lost].stop().await;
    std::fs::copy(earlier.join("state-1.db"), directory.join("state-1.db")).unwrap();
    let mut log = std::fs::read(directory.join("log.db")).unwrap();
    // Corrupt a byte beyond the entry's first page, because opening the log might read that page.
    let inside = log.windows(4000).position(|bytes| bytes.iter().all(|byte| *byte == 25)).unwrap();
    log[inside + 2000] ^= 1;
    std::fs::write(directory.join("log.db"), log).unwrap();

    let failed = nodes[lost].try_start().await.unwrap_err();
    assert!(failed.to_string().contains("Read Logs"), "{failed}");
    nodes[lost].start().await;
    assert_eq!(times(nodes[lost].group(), "key-25").await, 1);
}

/// The founder fetches only the first part of its lost log, and that part lists the founder as the only voter.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founder_that_fetches_its_log_does_not_elect_itself() {
    let cuts = Cuts::default();
    let tune = |settings: &mut Settings| settings.network = cuts.network(&settings.record.control);
    let (_installation, mut nodes) = cluster(1, tune).await;
    for number in 0..100 {
        let value = vec![number; 200_000];
        nodes[0].group().propose(Set { key: format!("key-{number}"), value }).await.unwrap();
    }
    for name in ["n2", "n3"] {
        let mut node = Node::joiner(&nodes[..1], name, tune).await;
        node.start().await;
        nodes.push(node);
    }
    eventually("all vote", async || nodes.iter().all(|node| voters(&node.group().status()).len() == 3)).await;
    set_join_addresses(&mut nodes);
    nodes[0].stop().await;
    std::fs::remove_file(nodes[0].directory().join("log.db")).unwrap();
    propose_somewhere(&running(&nodes), set("k")).await;
    let others = [nodes[1].address.clone(), nodes[2].address.clone()];
    let founder = nodes[0].address.clone();
    others.iter().for_each(|other| cuts.break_after(other, &founder, 2 << 20));
    nodes[0].start().await;
    eventually("a partial log transfer", async || others.iter().any(|other| cuts.sent(other, &founder) >= 2 << 20))
        .await;
    cuts.isolate(&founder, others.iter());
    // Long enough for several elections.
    run_for(nodes[1].group(), Duration::from_secs(4)).await;
    assert_eq!(nodes[0].group().status().epoch, None);
    cuts.heal();
    assert_eq!(times(nodes[0].group(), "k").await, 1);
    eventually("all vote", async || nodes.iter().any(|node| node.group().voters() == 3)).await;
}

/// Two members have acknowledged a command. One is down, and the other's log has lost its tail, as if a crash had torn
/// it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_that_lost_its_log_tail_does_not_vote() {
    let (_installation, mut nodes) = cluster(3, |_| {}).await;
    set_join_addresses(&mut nodes);
    let at = leader(&nodes).await;
    let (cut, behind) = ((at + 1) % 3, (at + 2) % 3);
    nodes[behind].stop().await;
    nodes[cut].stop().await;
    let earlier = nodes[cut].save("earlier");
    nodes[cut].start().await;
    propose_somewhere(&running(&nodes), set("k")).await;
    nodes[cut].cut_off().await;
    nodes[at].cut_off().await;
    std::fs::copy(nodes[cut].directory().join("log.db-end"), earlier.join("log.db-end")).unwrap();
    nodes[cut].settings.directory = earlier;

    nodes[behind].start().await;
    let starting = tokio::time::timeout(Duration::from_secs(3), nodes[cut].try_start()).await;
    assert!(starting.is_err(), "the member started without the acknowledged command");
    nodes[at].start().await;
    nodes[cut].start().await;
    assert!(times(nodes[cut].group(), "k").await > 0);
}

/// Two members have acknowledged a command. One of them is restored from a backup, and the other is the last to stand
/// for election.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_restored_from_a_backup_does_not_elect_a_stale_leader() {
    let (_installation, mut nodes) = cluster(3, |_| {}).await;
    set_join_addresses(&mut nodes);
    let at = leader(&nodes).await;
    let (restored, behind) = ((at + 1) % 3, (at + 2) % 3);
    nodes[behind].stop().await;
    nodes[restored].stop().await;
    let backup = nodes[restored].save("backup");
    nodes[restored].start().await;
    propose_somewhere(&running(&nodes), set("k")).await;
    nodes[restored].cut_off().await;
    nodes[at].cut_off().await;
    nodes[restored].settings.directory = backup;
    nodes[at].settings.timings.election_min *= 3;
    nodes[at].settings.timings.election_max *= 3;

    for node in [at, restored, behind] {
        nodes[node].start().await;
    }
    assert_eq!(leader(&nodes).await, at);
    assert!(times(nodes[restored].group(), "k").await > 0);
}

/// The member's old votes become invalid only when the group removes the member, which needs a quorum.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_member_keeps_its_files_until_a_quorum_is_available() {
    let (_installation, mut nodes) = cluster(3, |settings: &mut Settings| {
        settings.timings.propose_timeout = Duration::from_secs(2);
    })
    .await;
    set_join_addresses(&mut nodes);
    let at = leader(&nodes).await;
    nodes[at].group().propose(set("k")).await.unwrap();
    let (lost, away) = ((at + 1) % 3, (at + 2) % 3);
    nodes[lost].stop().await;
    nodes[away].stop().await;
    damage_pages(&nodes[lost].directory().join("log.db"));
    std::fs::write(nodes[lost].directory().join("failed"), "").unwrap();
    let starting = tokio::time::timeout(Duration::from_secs(3), nodes[lost].try_start()).await;
    assert!(starting.is_err(), "the member started without a log");
    assert!(nodes[lost].directory().join("log.db").exists());
    nodes[away].start().await;
    propose_somewhere(&[nodes[at].group(), nodes[away].group()], set("k")).await;
    nodes[lost].start().await;
    assert_eq!(times(nodes[lost].group(), "k").await, 2);
    assert_eq!(running(&nodes).len(), 3);
}

/// The member's directory is lost. Its id is known from other data that the node stores.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_without_its_directory_is_restored_under_its_id() {
    let (installation, mut nodes) = cluster(3, |_| {}).await;
    set_join_addresses(&mut nodes);
    let at = leader(&nodes).await;
    let lost = (at + 1) % 3;
    let GroupStatus { cluster_id, node_id: id, .. } = nodes[lost].group().status();
    nodes[at].group().propose(set("k")).await.unwrap();
    eventually("all vote", async || is_voter(&nodes, at, id)).await;
    let running = restore_member(&nodes[lost].settings, cluster_id, id, true).await.unwrap_err();
    assert!(matches!(running, Error::Directory { .. }), "{running}");
    nodes[lost].stop().await;
    let kept = nodes[lost].directory().with_extension("kept");
    std::fs::rename(nodes[lost].directory(), &kept).unwrap();

    let name = Some(nodes[lost].name.clone());
    let planned = restore_member(&nodes[lost].settings, cluster_id, id, true).await.unwrap();
    assert_eq!(planned, Restored { name: name.clone(), replaced: None });
    assert!(!nodes[lost].directory().exists(), "a dry run writes nothing");
    // The node is started by mistake and joins as a new member.
    nodes[lost].start().await;
    let mistake = nodes[lost].group().status().node_id;
    assert_ne!(mistake, id);
    nodes[lost].stop().await;
    let restored = restore_member(&nodes[lost].settings, cluster_id, id, false).await.unwrap();
    assert_eq!(restored, Restored { name, replaced: Some(mistake) });
    let before = nodes[at].group().status().applied.get();
    nodes[lost].start().await;
    assert_eq!(nodes[lost].group().status().node_id, id);
    let at = leader(&nodes).await;
    assert!(was_removed(&nodes[at], id.get(), before), "its old votes do not count");
    assert_eq!(times(nodes[lost].group(), "k").await, 1);
    eventually("the member to become a voter again", async || is_voter(&nodes, at, id)).await;

    // The lost directory reappears.
    nodes[lost].stop().await;
    let own = std::mem::replace(&mut nodes[lost].settings.directory, kept);
    let refused = nodes[lost].try_start().await.unwrap_err();
    assert!(matches!(&refused, Error::Refused { reason } if reason.contains("old copy")), "{refused}");
    nodes[lost].settings.directory = own;

    // The member's key is lost as well.
    std::fs::remove_dir_all(nodes[lost].directory()).unwrap();
    nodes[lost].settings.identity = installation.identity("a new key");
    let key = nodes[lost].settings.identity.public_key();
    let refused = restore_member(&nodes[lost].settings, cluster_id, id, false).await.unwrap_err();
    assert!(matches!(&refused, Error::Order { code: proto::error::ErrorCode::NodeKey, .. }), "{refused}");
    order(&nodes, id, MemberOrder::AcceptKey(key)).await;
    restore_member(&nodes[lost].settings, cluster_id, id, false).await.unwrap();
    nodes[lost].start().await;
    assert_eq!(nodes[lost].group().status().node_id, id);
    assert_eq!(times(nodes[lost].group(), "k").await, 1);
}

/// A single member cannot know which entries the others had acknowledged.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_member_is_restored_without_its_group() {
    let (_installation, mut nodes) = cluster(3, |_| {}).await;
    set_join_addresses(&mut nodes);
    leader(&nodes).await;
    let GroupStatus { cluster_id, node_id, .. } = nodes[0].group().status();
    for node in &mut nodes {
        node.stop().await;
    }
    std::fs::remove_dir_all(nodes[0].directory()).unwrap();
    let refused = restore_member(&nodes[0].settings, cluster_id, node_id, false).await.unwrap_err();
    assert!(matches!(&refused, Error::Retry { reason } if reason.contains("cannot rebuild")), "{refused}");
    assert!(!nodes[0].directory().join("identity").exists());
}
