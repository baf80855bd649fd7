//! Members whose history or tables contradict those of the majority.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use common::checksum::crc64;
use common::encryption::Cipher;
use dbfs_consensus::copied::has_diverged;
use dbfs_consensus::derived;
use dbfs_tests::eventually;
use dbfs_tests::partition::Cuts;
use prost::Message;
use proto::backup::v1::{Divergence, DivergenceCause};
use proto::raft::v1::{Envelope, InspectRequest, LogId};
use proto::raft_log::v1::{Command, Commands, Entry, entry::Kind};
use tokio::time::{sleep, timeout};

use crate::support::{
    Node, cluster, copy_directory, count, leader, propose_somewhere, running, set, times, without_elections,
};

async fn write(nodes: &[Node], key: &str, commands: u32) {
    for _ in 0..commands {
        propose_somewhere(&running(nodes), set(key)).await;
    }
    for group in running(nodes) {
        assert!(times(group, key).await > 0);
    }
}

async fn restart(nodes: &mut [Node], wanted: [usize; 2]) {
    futures::future::join_all(nodes.iter_mut().map(Node::cut_off)).await;
    for at in wanted {
        nodes[at].start().await;
    }
}

fn roll_back(node: &Node, copy: &Path) {
    std::fs::remove_dir_all(node.directory()).unwrap();
    copy_directory(copy, &node.directory());
}

/// Members 0 and 1 set the key `lost` in each of `terms` terms. Then member 1 is rolled back, and runs with member 2.
/// Both histories begin with an election from the same state, so they use the same term.
async fn fork(nodes: &mut [Node], terms: u32, commands: u32) {
    futures::future::join_all(nodes.iter_mut().map(Node::cut_off)).await;
    let copy = nodes[1].save("copy");
    for _ in 0..terms {
        restart(nodes, [0, 1]).await;
        write(nodes, "lost", commands).await;
    }
    futures::future::join_all(nodes.iter_mut().map(Node::cut_off)).await;
    roll_back(&nodes[1], &copy);
    restart(nodes, [1, 2]).await;
    write(nodes, "kept", 1).await;
}

/// How often `key` was set in the database that no member has open in `directory`.
fn stored_times(directory: &Path, key: &str) -> u64 {
    let generation = std::fs::read_to_string(directory.join("state.current")).unwrap();
    let path = directory.join(format!("state-{}.db", generation.trim()));
    count(&derived::open_reader(&path, &Cipher::NONE).unwrap(), key).unwrap()
}

/// Waits until member `odd` has stopped, and checks that the others work and report only that member.
async fn expect_stop(nodes: &mut [Node], odd: usize, cause: DivergenceCause) -> Divergence {
    let reason = eventually("the odd member to stop", async || {
        let group = nodes[odd].group();
        let read = timeout(Duration::from_secs(1), group.read(|tables| count(tables, "lost"))).await;
        assert!(!matches!(read, Ok(Ok(1..))), "it serves its own history");
        group.status().fatal
    })
    .await;
    assert!(reason.contains("diverged"), "{reason}");
    nodes[odd].stop().await;
    assert!(has_diverged(&nodes[odd].directory()));
    write(nodes, "afterwards", 1).await;
    let [record] = running(nodes)[0].divergences().try_into().unwrap();
    assert_eq!((&record.name, record.cause()), (&nodes[odd].name, cause));
    record
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_with_a_longer_lost_history_stays_out_until_confirmed() {
    let (_installation, mut nodes) = cluster(3, |_| {}).await;
    fork(&mut nodes, 1, 60).await;
    nodes[0].start().await;
    let record = expect_stop(&mut nodes, 0, DivergenceCause::History).await;
    assert!(timeout(Duration::from_secs(1), nodes[0].try_start()).await.is_err(), "a restart waits");
    nodes[0].vacate();
    assert!(stored_times(&nodes[0].directory(), "lost") >= 60);

    eventually("the confirmation", async || nodes[leader(&nodes).await].group().confirm_divergences(|_| true).await)
        .await;
    nodes[0].settings.join = nodes[1].settings.join.clone();
    nodes[0].start().await;
    write(&nodes, "rejoined", 1).await;
    assert_eq!(times(nodes[0].group(), "lost").await, 0);
    assert_eq!(nodes[0].group().divergences(), []);
    assert!(stored_times(&nodes[0].directory().join(format!("superseded-{}", record.index)), "lost") >= 60);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn longer_log_of_the_leader_does_not_continue_a_lost_history() {
    let (_installation, mut nodes) = cluster(3, |_| {}).await;
    fork(&mut nodes, 1, 1).await;
    write(&nodes, "kept", 30).await;
    nodes[0].start().await;
    expect_stop(&mut nodes, 0, DivergenceCause::History).await;
    assert_eq!(stored_times(&nodes[0].directory(), "kept"), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_does_not_replace_a_lost_history() {
    let (_installation, mut nodes) = cluster(4, |settings| {
        settings.limits.snapshot_entries = 10;
        settings.limits.log_keep_entries = 1;
    })
    .await;
    let status = nodes[0].group().status();
    nodes.sort_by_key(|node| !status.member(node.group().status().node_id).unwrap().voter);
    fork(&mut nodes, 1, 1).await;
    write(&nodes, "kept", 80).await;
    eventually("a member that merely lags to need a snapshot", async || {
        nodes[3].stop().await;
        write(&nodes, "kept", 20).await;
        sleep(Duration::from_secs(2)).await;
        nodes[3].start().await;
        write(&nodes, "kept", 1).await;
        nodes[3].group().figures().snapshots_installed > 0
    })
    .await;
    nodes[0].start().await;
    expect_stop(&mut nodes, 0, DivergenceCause::History).await;
    assert!(stored_times(&nodes[0].directory(), "lost") > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_history_with_a_later_term_wins_no_election() {
    let (_installation, mut nodes) = cluster(3, |_| {}).await;
    fork(&mut nodes, 3, 5).await;
    restart(&mut nodes, [0, 1]).await;
    let mut status = nodes[0].group().watch();
    let elected = status.wait_for(|status| status.role == dbfs_consensus::Role::Leader);
    assert!(timeout(nodes[0].settings.timings.election_max * 2, elected).await.is_err());
    nodes[2].start().await;
    expect_stop(&mut nodes, 0, DivergenceCause::History).await;
    assert!(times(nodes[1].group(), "kept").await > 0);
}

/// Gives a stopped follower one more entry of its leader's term. That is its state after the leader was rolled back
/// with its memory, and has forgotten the entry.
fn append_forgotten_entry(node: &Node, is_committed: bool) {
    let log = derived::open_writer(&node.directory().join("log.db"), &Cipher::NONE).unwrap();
    let (index, term): (i64, i64) =
        log.query_row("SELECT idx + 1, term FROM log ORDER BY idx DESC", [], |row| row.try_into()).unwrap();
    let commands = vec![Command { epoch: None, body: set("lost").encode_to_vec().into() }];
    let entry = Entry { format: 1, cluster_time: 0, kind: Some(Kind::Commands(Commands { commands })) };
    let payload = [vec![1], entry.encode_to_vec()].concat();
    let checksum = crc64(&[index.to_be_bytes(), term.to_be_bytes(), crc64(&payload).to_be_bytes()].concat());
    log.execute("INSERT INTO log VALUES (?1, ?2, ?3, ?4)", (index, term, payload, checksum.cast_signed())).unwrap();
    if is_committed {
        let mut id = LogId { term: term.cast_unsigned(), index: index.cast_unsigned() }.encode_to_vec();
        id.extend(crc64(&id).to_be_bytes());
        log.execute("REPLACE INTO meta VALUES ('committed', ?1)", [id]).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entry_that_a_running_leader_has_forgotten_is_found_whether_applied_or_not() {
    for is_committed in [true, false] {
        let (_installation, mut nodes) = cluster(3, without_elections).await;
        nodes[1].stop().await;
        append_forgotten_entry(&nodes[1], is_committed);
        write(&nodes, "kept", 3).await;
        nodes[1].start().await;
        expect_stop(&mut nodes, 1, DivergenceCause::History).await;
        assert_eq!(stored_times(&nodes[1].directory(), "lost"), u64::from(is_committed));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_that_is_rolled_back_past_its_startup_checks_stops() {
    let cuts = Cuts::default();
    let (_installation, mut nodes) = cluster(3, |settings| {
        without_elections(settings);
        settings.network = cuts.network(&settings.record.control);
    })
    .await;
    nodes[1].stop().await;
    let copy = nodes[1].save("copy");
    nodes[1].start().await;
    // The leader needs the acknowledgements of member 1 for these commands.
    nodes[2].stop().await;
    write(&nodes, "kept", 3).await;
    nodes[2].start().await;
    nodes[1].stop().await;
    roll_back(&nodes[1], &copy);
    cuts.isolate(&nodes[1].address, [&nodes[0].address, &nodes[2].address]);
    nodes[1].start().await;
    cuts.heal();
    expect_stop(&mut nodes, 1, DivergenceCause::Rollback).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_or_leader_with_other_tables_stops() {
    for distance in [1, 0] {
        let (_installation, mut nodes) = cluster(3, |settings| {
            settings.timings.compare_period = Duration::from_millis(200);
            settings.limits.compared_rows_max = 3;
        })
        .await;
        eventually("comparisons under load", async || {
            write(&nodes, "kept", 1).await;
            running(&nodes).iter().any(|group| group.figures().comparisons >= 2)
        })
        .await;
        assert_eq!(nodes[0].group().divergences(), []);
        let odd = (leader(&nodes).await + distance) % 3;
        nodes[odd].machine.is_faulty.store(true, Ordering::Relaxed);
        propose_somewhere(&running(&nodes), set("kept")).await;
        expect_stop(&mut nodes, odd, DivergenceCause::Tables).await;
    }
}

/// The server outlives the member here, as that of a hosted member does.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_member_no_longer_answers_with_its_history() {
    let (_installation, nodes) = cluster(1, |_| {}).await;
    let group = nodes[0].group();
    let envelope = Envelope { to_node: 0, ..nodes[0].envelope(group.status().node_id.get()) };
    let request = InspectRequest { envelope: Some(envelope), digest_index: 0 };
    let mut caller = nodes[0].caller(&group.identity());
    let reply = eventually("the member to answer", async || caller.inspect(request.clone()).await).await;
    assert!(reply.into_inner().applied.is_some());

    group.propose(set("break")).await.unwrap_err();
    nodes[0].failure().await;
    let refusal = caller.inspect(request).await.unwrap_err();
    assert!(refusal.message().contains("this member failed"), "{refusal:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_begins_an_era_when_a_member_falls_silent() {
    let (_installation, mut nodes) = cluster(3, |_| {}).await;
    let at = leader(&nodes).await;
    let before = eventually("the first era", async || nodes[at].group().mark()).await;
    nodes[(at + 1) % 3].cut_off().await;
    eventually("another era", async || nodes[at].group().mark().is_some_and(|mark| mark.era != before.era)).await;
}
