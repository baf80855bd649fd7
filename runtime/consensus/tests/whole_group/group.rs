//! Tests one group, mostly of three members: founding, joining, proposing, reading, losing leaders, restarting, full
//! disks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::support::{
    Counters, Installation, Node, addresses, cluster, cut_off_all, leader, propose_somewhere, running, set,
    set_join_addresses, start_all, times, voters, without_elections,
};
use common::ids::{Epoch, NodeId};
use common::net::{Greeting, Listen, Network, reject_connections_until};
use common::task;
use dbfs_consensus::{Error, Group, Role};
use dbfs_tests::eventually;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_proposers_and_readers_agree() {
    let (_installation, nodes) = cluster(3, |_| {}).await;
    let at = leader(&nodes).await;
    let mut tasks = Vec::new();
    for task in 0..32 {
        let group = nodes[at].group().clone();
        tasks.push(task::spawn(async move {
            let mut last = 0;
            for round in 1..=20 {
                let done = group.propose(set(format!("key-{task}"))).await.unwrap();
                assert_eq!(done.times, round);
                assert!(done.sequence > last, "sequences are unique and grow");
                last = done.sequence;
            }
        }));
    }
    let refused = nodes[at].group().propose(set("")).await.unwrap();
    assert_eq!(refused.times, 0);
    for task in tasks {
        task.await.unwrap();
    }
    for node in &nodes {
        for task in 0..32 {
            assert_eq!(times(node.group(), &format!("key-{task}")).await, 20, "on {}", node.name);
        }
    }
    let follower = (at + 1) % 3;
    match nodes[follower].group().propose(set("x")).await {
        Err(Error::NotLeader { leader: Some(leader) }) => assert_eq!(leader.control, nodes[at].address),
        other => panic!("a follower accepted a proposal: {other:?}"),
    }
    assert_eq!(nodes[follower].group().status().role, Role::Follower);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_on_any_member_sees_acknowledged_writes() {
    let (_installation, nodes) = cluster(3, |_| {}).await;
    let at = leader(&nodes).await;
    for round in 1..=50_u64 {
        nodes[at].group().propose(set("k")).await.unwrap();
        let reader = &nodes[round as usize % 3];
        assert_eq!(times(reader.group(), "k").await, round, "read on {}", reader.name);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failover_elects_a_new_leader_and_fences_the_old_epoch() {
    let (_installation, mut nodes) = cluster(3, |_| {}).await;
    let at = leader(&nodes).await;
    let old = nodes[at].group().status().epoch.unwrap();
    let done = nodes[at].group().propose_in(old, set("k")).await.unwrap();
    assert_eq!(done.epoch, old.get());
    let before = done.now;
    nodes[at].cut_off().await;
    let next = leader(&nodes).await;
    assert_ne!(next, at);
    let new = nodes[next].group().status().epoch.unwrap();
    assert!(new > old);
    let refused = nodes[next].group().propose_in(old, set("k")).await;
    assert!(matches!(refused, Err(Error::Stale { asked }) if asked == old), "{refused:?}");
    let future = Epoch::new(new.get() + 1000);
    assert!(nodes[next].group().propose_in(future, set("k")).await.is_err());
    let done = nodes[next].group().propose_in(new, set("k")).await.unwrap();
    assert_eq!((done.times, done.epoch), (2, new.get()));
    assert!(done.now >= before, "cluster time advances");
    nodes[at].start().await;
    assert_eq!(times(nodes[at].group(), "k").await, 2);
    assert_eq!(nodes[at].group().status().role, Role::Follower);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn graceful_shutdown_transfers_leadership_immediately() {
    // Without a transfer of leadership, no member would stand for election during this test.
    let (_installation, mut nodes) = cluster(3, without_elections).await;
    let at = leader(&nodes).await;
    nodes[at].stop().await;
    let next = leader(&nodes).await;
    assert_ne!(next, at);
    let done = nodes[next].group().propose(set("k")).await.unwrap();
    assert_eq!(done.times, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn committed_commands_survive_a_restart_of_all_members() {
    let (_installation, mut nodes) = cluster(3, |_| {}).await;
    let at = leader(&nodes).await;
    for _ in 0..10 {
        nodes[at].group().propose(set("k")).await.unwrap();
    }
    let now = nodes[at].group().now();
    cut_off_all(&mut nodes).await;
    for node in nodes.iter_mut().rev() {
        // `found` is ignored on a restart.
        node.settings.found = true;
        node.start().await;
    }
    let at = leader(&nodes).await;
    assert_eq!(times(nodes[at].group(), "k").await, 10);
    let done = nodes[at].group().propose(set("k")).await.unwrap();
    assert_eq!(done.times, 11);
    assert!(done.now >= now.as_millis(), "time never goes back");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn time_advances_without_proposals() {
    let (_installation, nodes) = cluster(3, |settings| settings.timings.tick = Duration::from_millis(400)).await;
    let at = leader(&nodes).await;
    let (applied, now) = (nodes[at].group().status().applied, nodes[at].group().now());
    eventually("ticks are committed everywhere", async || {
        nodes.iter().all(|node| {
            let status = node.group().status();
            status.applied > applied && status.now.since(now) > Duration::from_millis(900)
        })
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ticks_leave_a_group_idle_and_a_command_changes_its_revision() {
    let (_installation, nodes) = cluster(3, |settings| {
        (settings.timings.tick, settings.timings.idle_after) = (Duration::from_millis(200), Duration::from_secs(1));
    })
    .await;
    let groups = running(&nodes);
    eventually("all are idle", async || groups.iter().all(|group| group.is_idle())).await;
    let before: Vec<_> = groups.iter().map(|group| group.revision()).collect();
    assert!(groups.iter().zip(&before).all(|(group, before)| group.status().applied > *before));
    propose_somewhere(&groups, set("k")).await;
    for (group, before) in groups.iter().zip(before) {
        assert!(times(group, "k").await > 0 && group.revision() > before);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_emptied_disk_joins_as_a_new_member_and_ends_as_voter() {
    let (_installation, mut nodes) = cluster(3, |settings| {
        settings.timings.voter_replace_after = Duration::from_secs(3);
    })
    .await;
    let at = leader(&nodes).await;
    nodes[at].group().propose(set("k")).await.unwrap();
    let lost = (at + 1) % 3;
    let old = nodes[lost].group().status().node_id;
    nodes[lost].cut_off().await;
    std::fs::remove_dir_all(nodes[lost].directory()).unwrap();
    nodes[lost].settings.join = addresses(&nodes);
    nodes[lost].start().await;
    let new = nodes[lost].group().status().node_id;
    assert_ne!(old, new);
    eventually("the new member replaces the old voter", async || {
        let status = nodes[lost].group().status();
        let voter = |node| status.member(node).is_some_and(|member| member.voter);
        voter(new) && !voter(old)
    })
    .await;
    eventually("the old member is deactivated", async || {
        let status = nodes[at].group().status();
        status.member(old).is_some_and(|member| !member.active)
    })
    .await;
    assert_eq!(times(nodes[lost].group(), "k").await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn founder_joins_an_existing_group_instead_of_founding() {
    let (installation, mut nodes) = cluster(1, |_| {}).await;
    let mut second = Node::new(&installation, "second").await;
    second.settings.found = true;
    second.settings.join = vec![nodes[0].address.clone(), second.address.clone()];
    second.start().await;
    let (first_id, second_id) = (nodes[0].group().status().cluster_id, second.group().status().cluster_id);
    assert_eq!(first_id, second_id, "the second founder joins the existing group");
    nodes.push(second);
    eventually("both vote", async || voters(&nodes[0].group().status()).len() == 2).await;
    let groups = running(&nodes);
    assert_eq!(propose_somewhere(&groups, set("k")).await.times, 1);
}

/// A process that is starting and does not serve yet: it answers connections with `greeting`.
fn spawn_starting_process(mut listener: Box<dyn Listen>, greeting: Greeting) -> tokio::task::JoinHandle<()> {
    task::spawn(async move { reject_connections_until(listener.as_mut(), greeting, std::future::pending()).await })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn founder_waits_only_for_seeds_that_may_have_a_group() {
    let installation = Installation::new();
    let mut founder = Node::new(&installation, "founder").await;
    let listener = Network::tcp(None).bind("127.0.0.1:0").await.unwrap();
    founder.settings.found = true;
    founder.settings.join = vec![listener.address(), founder.address.clone()];
    // A member that is recovering, or one that hangs.
    let address = listener.address();
    let seed = spawn_starting_process(listener, Greeting::Starting);
    let waiting = tokio::time::timeout(Duration::from_secs(2), founder.try_start());
    assert!(waiting.await.is_err(), "founded a group although a starting peer may have one");
    seed.abort();
    let _ = seed.await;
    let silent = Network::tcp(None).bind(&address).await.unwrap();
    // Longer than the timeout of a probe.
    let waiting = tokio::time::timeout(Duration::from_secs(4), founder.try_start());
    assert!(waiting.await.is_err(), "founded a group although a peer was silent");
    // All processes start for the first time, at the same moment.
    let seed = spawn_starting_process(silent, Greeting::WithoutGroup);
    founder.start().await;
    seed.abort();
    eventually("the group is founded", async || founder.group().status().members.len() == 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founder_that_lost_its_disk_founds_nothing_while_the_others_are_away() {
    let (_installation, mut nodes) = cluster(3, |_| {}).await;
    let id = nodes[1].group().status().cluster_id;
    let addresses = addresses(&nodes);
    cut_off_all(&mut nodes).await;
    let (founder, others) = nodes.split_first_mut().unwrap();
    std::fs::remove_dir_all(founder.directory()).unwrap();
    founder.settings.join = addresses;
    let waiting = tokio::time::timeout(Duration::from_secs(3), founder.try_start());
    assert!(waiting.await.is_err(), "founded a group although no peer answered");
    // The founder also waits if only one other member runs, because that member has no leader.
    others[0].start().await;
    let waiting = tokio::time::timeout(Duration::from_secs(3), founder.try_start());
    assert!(waiting.await.is_err(), "founded a group although a peer already has one");
    others[1].start().await;
    founder.start().await;
    assert_eq!(founder.group().status().cluster_id, id, "the founder joins the existing group");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn duplicate_group_stops_when_it_finds_the_original() {
    let (_installation, mut nodes) = cluster(3, |_| {}).await;
    let addresses = addresses(&nodes);
    cut_off_all(&mut nodes).await;
    std::fs::remove_dir_all(nodes[0].directory()).unwrap();
    nodes[0].start().await;
    eventually("a second group is founded", async || nodes[0].group().status().members.len() == 1).await;
    nodes[0].stop().await;
    nodes[0].settings.join = addresses;
    nodes[0].start().await;
    start_all(&mut nodes[1..]).await;
    assert!(nodes[0].failure().await.contains("second group"));
    assert_eq!(nodes[leader(&nodes[1..]).await + 1].group().status().members.len(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_has_one_process_and_one_group() {
    let (installation, mut nodes) = cluster(1, |_| {}).await;
    let mut twin = Node::new(&installation, "twin").await;
    twin.settings.directory = nodes[0].directory();
    twin.settings.found = true;
    let refused = twin.try_start().await.unwrap_err();
    assert!(refused.to_string().contains("another process"), "{refused}");
    nodes[0].stop().await;
    twin.settings.label = "cluster".to_owned();
    let refused = twin.try_start().await.unwrap_err();
    assert!(refused.to_string().contains("the group 'names'"), "{refused}");
    twin.settings.label = "names".to_owned();
    let log = nodes[0].directory().join("log.db");
    std::fs::rename(&log, log.with_extension("gone")).unwrap();
    let refused = twin.try_start().await.unwrap_err();
    assert!(refused.to_string().contains("log.db: it is missing"), "{refused}");
    std::fs::rename(log.with_extension("gone"), &log).unwrap();
    twin.start().await;
    let mut foreign = Node::new(&installation, "foreign").await;
    std::fs::create_dir_all(foreign.directory()).unwrap();
    std::fs::write(foreign.directory().join("notes.txt"), "not yours").unwrap();
    foreign.settings.found = true;
    let refused = foreign.try_start().await.unwrap_err();
    assert!(refused.to_string().contains("notes.txt"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_find_each_other_after_all_have_moved() {
    let (_installation, mut nodes) = cluster(3, |_| {}).await;
    let at = leader(&nodes).await;
    nodes[at].group().propose(set("k")).await.unwrap();
    for node in &mut nodes {
        node.cut_off().await;
        node.move_elsewhere().await;
    }
    set_join_addresses(&mut nodes);
    start_all(&mut nodes).await;
    let groups = running(&nodes);
    assert_eq!(propose_somewhere(&groups, set("k")).await.times, 2);
    eventually("the new addresses are committed", async || {
        let status = nodes[0].group().status();
        addresses(&nodes).iter().all(|address| status.members.iter().any(|member| member.control == *address))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn state_machine_failure_stops_the_member() {
    let (_installation, nodes) = cluster(1, |_| {}).await;
    let group = nodes[0].group();
    group.propose(set("k")).await.unwrap();
    let broken = group.propose(set("break")).await;
    // The command was in the log when the member failed.
    assert!(matches!(broken, Err(Error::OutcomeUnknown)), "{broken:?}");
    eventually("the status reports the failure", async || {
        let status = group.status();
        status.role == Role::Stopped && status.fatal.is_some() && status.epoch.is_none()
    })
    .await;
    assert!(matches!(group.propose(set("k")).await, Err(Error::Fatal { .. })));
    assert!(matches!(group.barrier().await, Err(Error::Fatal { .. })));
}

/// Reads the status on several threads while commands are applied. Times out if reading and applying deadlock: no code
/// may wait for a lock that its own caller holds.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_and_applying_never_wait_for_each_other() {
    let (_installation, nodes) = cluster(1, |_| {}).await;
    let group = nodes[0].group().clone();
    let over = Arc::new(AtomicBool::new(false));
    for _ in 0..3 {
        let (group, over) = (group.clone(), Arc::clone(&over));
        std::thread::spawn(move || {
            while !over.load(Ordering::Relaxed) {
                assert_eq!(group.status().members.len(), 1);
            }
        });
    }
    for round in 0..1500 {
        let proposing = group.propose(set(format!("key-{round}")));
        tokio::time::timeout(Duration::from_secs(60), proposing).await.unwrap().unwrap();
    }
    over.store(true, Ordering::Relaxed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restart_epoch_keeps_the_leader_and_fences_the_old_epoch() {
    let (_installation, nodes) = cluster(3, |_| {}).await;
    let group = nodes[leader(&nodes).await].group();
    let old = group.epoch().unwrap();
    group.propose_in(old, set("k")).await.unwrap();
    group.restart_epoch();
    eventually("it leads again", async || group.epoch().is_some_and(|epoch| epoch > old)).await;
    let stale = group.propose_in(old, set("k")).await.unwrap_err();
    assert!(matches!(stale, Error::Stale { .. }), "{stale:?}");
    group.propose_in(group.epoch().unwrap(), set("k")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_follower_disk_blocks_only_commands_that_add_data() {
    let (_installation, mut nodes) = cluster(3, |settings| {
        // Even half of this reserve is more than any disk has.
        settings.limits.disk_reserve_bytes = if settings.found { 0 } else { u64::MAX };
    })
    .await;
    assert_eq!(leader(&nodes).await, 0, "the founder leads");
    let group = nodes[0].group().clone();
    eventually("the leader learns of the full disk", async || group.check_space().is_err()).await;
    let short = nodes[1].group().status().node_id;
    for refused in [
        group.propose(set("k")).await,
        group.propose_in(group.epoch().unwrap(), set("k")).await,
        group.propose(set("concludes")).await,
    ] {
        assert!(matches!(&refused, Err(Error::Full { node, name }) if *node == short && name == "n2"), "{refused:?}");
    }
    assert_eq!(group.propose(set("frees")).await.unwrap().times, 1);
    // A follower returns `NotLeader` before it checks the space.
    let elsewhere = nodes[1].group().propose(set("k")).await;
    assert!(matches!(elsewhere, Err(Error::NotLeader { .. })), "{elsewhere:?}");
    for node in &mut nodes[1..] {
        node.stop().await;
        node.settings.limits.disk_reserve_bytes = 0;
        node.start().await;
    }
    eventually("there is space again", async || group.check_space().is_ok()).await;
    assert_eq!(propose_somewhere(&running(&nodes), set("k")).await.times, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn absent_members_are_set_aside_and_forgotten_but_can_rejoin() {
    let (_installation, mut nodes) = cluster(4, |settings| {
        settings.timings.voter_replace_after = Duration::from_secs(3);
        settings.timings.member_forget_after = Duration::from_secs(4);
        settings.timings.tick = Duration::from_millis(200);
        settings.limits.members_max = 4;
    })
    .await;
    let group = nodes[leader(&nodes).await].group().clone();
    let aside = |node: NodeId| move |group: &Group<Counters>| group.status().member(node).map(|member| member.active);
    let last = nodes[3].group().status().node_id;
    let look = aside(last);
    nodes[3].cut_off().await;
    eventually("the member is deactivated", async || look(&group) == Some(false)).await;
    // A new member can replace the deactivated member, although the group still has the deactivated member's record.
    let kept = nodes[3].directory().with_extension("kept");
    std::fs::rename(nodes[3].directory(), &kept).unwrap();
    nodes[3].start().await;
    let replacement = nodes[3].group().status().node_id;
    assert_ne!(replacement, last);
    eventually("the member's record is removed", async || look(&group).is_none()).await;
    nodes[3].cut_off().await;
    std::fs::remove_dir_all(nodes[3].directory()).unwrap();
    std::fs::rename(&kept, nodes[3].directory()).unwrap();
    nodes[3].start().await;
    eventually("the member rejoins with its old id", async || look(&group) == Some(true)).await;
    propose_somewhere(&running(&nodes), set("k")).await;
    eventually("the returned member catches up", async || {
        let status = nodes[3].group().status();
        status.node_id == last && status.applied >= group.status().applied
    })
    .await;
    assert_eq!(times(nodes[3].group(), "k").await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_that_are_proposed_together_share_an_entry() {
    let (_installation, nodes) = cluster(1, |_| {}).await;
    let group = nodes[leader(&nodes).await].group();
    let propose = async |number: u32| {
        // Long enough for another thread to dequeue the commands, if `together` did not hold them back.
        std::thread::sleep(Duration::from_millis(5));
        group.propose(set(format!("key-{number}"))).await.unwrap().index
    };
    let indices = group.together(futures::future::join_all((0..10).map(propose))).await;
    assert_eq!(indices, [indices[0]; 10]);
}
