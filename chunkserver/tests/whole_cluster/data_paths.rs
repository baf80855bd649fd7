//! Tests that the cluster finds, avoids and reports broken data links and stalled disks, and uses them again (P16).

use std::collections::BTreeSet;

use common::units::Span;
use dbfs_tests::eventually;
use dbfs_tests::simulated_disk::Faults;
use proto::bulk::error::Error;
use proto::error::ErrorCode;
use proto::files::v1::ChunkPlan;
use proto::names::v1::NodeStatus;

use super::installation::{CHUNK, Installation, content, published, shorten_dead_after};

fn status(installation: &Installation, node: usize) -> NodeStatus {
    let name = &installation.nodes[node].config.node;
    installation.status().nodes.into_iter().find(|it| it.member.as_ref().unwrap().name == *name).unwrap()
}

fn ids(installation: &Installation) -> [u64; 3] {
    [0, 1, 2].map(|node| status(installation, node).member.unwrap().node_id)
}

fn cut(installation: &Installation, from: usize, to: usize) {
    installation.nodes[from].firewall.block(&installation.nodes[to].config.listen.data);
}

fn pair(plan: &ChunkPlan) -> [u64; 2] {
    [&plan.primary, &plan.delegate].map(|node| node.as_ref().unwrap().node_id)
}

/// Waits for a plan with the given primary and delegate.
async fn plan_for(installation: &Installation, wanted: [u64; 2]) -> ChunkPlan {
    let third: Vec<u64> = ids(installation).into_iter().filter(|id| !wanted.contains(id)).collect();
    eventually("a plan for the pair", async || {
        Some(installation.plan(9, 0, &third).await).filter(|plan| pair(plan) == wanted)
    })
    .await
}

async fn store_on(installation: &Installation, wanted: [u64; 2]) {
    let put = async || installation.put(&plan_for(installation, wanted).await, b"chunk").await;
    eventually("a chunk on the pair", put).await;
}

async fn wait_until_plans_avoid(installation: &Installation, is_faulty: impl Fn(&[u64; 2]) -> bool) {
    eventually("plans without the fault", async || {
        let mut pairs = BTreeSet::new();
        for index in 0..40 {
            pairs.insert(pair(&installation.plan(9, index, &[]).await));
        }
        if pairs.iter().any(&is_faulty) { Err(pairs) } else { Ok(()) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cut_link_fails_its_put_early_and_is_avoided_until_it_heals() {
    let installation = Installation::start().await;
    let [from, to, _] = ids(&installation);
    store_on(&installation, [from, to]).await;
    let plan = plan_for(&installation, [from, to]).await;

    cut(&installation, 0, 1);
    let Err(Error::Failed(failure)) = installation.put(&plan, b"chunk").await else { panic!("the put must fail") };
    assert_eq!(failure.code, ErrorCode::DelegateUnreachable, "the put waited for its deadline");
    assert_eq!(failure.node.get(), to);
    installation.eventually("the link is reported", || status(&installation, 0).unreachable_data_nodes == [to]).await;
    assert!(!status(&installation, 1).data_unreachable, "one node's report condemned another node");
    wait_until_plans_avoid(&installation, |pair| *pair == [from, to]).await;
    store_on(&installation, [to, from]).await;

    installation.nodes[0].firewall.open();
    installation.eventually("the report ends", || status(&installation, 0).unreachable_data_nodes.is_empty()).await;
    store_on(&installation, [from, to]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_cluster_finds_a_blocked_data_port_and_replaces_its_replicas() {
    let installation = Installation::start_with(shorten_dead_after).await;
    let [first, second, blocked] = ids(&installation);
    let mut request = installation.send_to_all_nodes(1, &content(1, 9 * CHUNK)).await;
    published(installation.seal_from_copies(1, &mut request).await);

    cut(&installation, 0, 2);
    cut(&installation, 1, 2);
    installation.eventually("the node is reported", || status(&installation, 2).data_unreachable).await;
    wait_until_plans_avoid(&installation, |pair| pair.contains(&blocked)).await;
    installation.eventually("the unreachable replicas are surplus", || status(&installation, 2).copies == 0).await;
    eventually("two reachable replicas of each chunk", async || {
        let chunks = installation.manifest(0, 1).await.unwrap().chunks;
        chunks.iter().all(|chunk| {
            BTreeSet::from_iter(chunk.replicas.iter().map(|it| it.node_id)) == BTreeSet::from([first, second])
        })
    })
    .await;

    installation.nodes.iter().for_each(|node| node.firewall.open());
    store_on(&installation, [first, blocked]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_disk_fails_its_put_early_and_is_read_last() {
    let (installation, disks) = Installation::start_on_simulated_disks(Span::seconds(3600), |_| {}).await;
    let [stalled, other, _] = ids(&installation);
    let mut request = installation.send_to_all_nodes(1, &content(1, 18 * CHUNK)).await;
    published(installation.seal_from_copies(1, &mut request).await);
    let plans = [plan_for(&installation, [other, stalled]).await, plan_for(&installation, [stalled, other]).await];

    disks[..2].iter().for_each(|disk| disk.set_faults(Faults { calls_hanging: 0..u64::MAX, ..Faults::default() }));
    // The second put goes to the node's other disk.
    for plan in &plans {
        let error = installation.put(plan, b"chunk").await.unwrap_err();
        assert_eq!(error.node().get(), stalled, "{error}");
        assert!(error.to_string().contains("the disk is not responding"), "the put waited for its deadline: {error}");
    }
    wait_until_plans_avoid(&installation, |pair| pair.contains(&stalled)).await;
    eventually("the stalled replicas come last", async || {
        installation.manifest(1, 1).await.unwrap().chunks.iter().all(|chunk| chunk.replicas[0].node_id != stalled)
    })
    .await;

    disks.iter().for_each(|disk| disk.set_faults(Faults::default()));
    store_on(&installation, [stalled, other]).await;
}
