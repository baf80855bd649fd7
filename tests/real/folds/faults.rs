//! Folds in several clusters, and while leaders, clusters and disks fail.

use common::fail::VARIABLE;
use dbfs_tests::{Role, is_ready};

use super::*;
use crate::fail_points::restart_all;
use crate::placement::set_capacity;
use crate::replication::wait_for_copies;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sync_bucket_copies_only_new_chunks_and_survives_a_lost_cluster() {
    let mut fixture = FoldFixture::start(shape(2, 1), &[]).await;
    fixture.run("bucket set admin --clusters 2 --cluster-ack sync");
    fixture.upload(FILE, LENGTH).await;
    for round in 1..=2 {
        fixture.write(FILE, round * MIB, 10).await;
        assert_eq!(fixture.fold(FILE).await, MIB);
        assert_eq!(fixture.metric_sum("dbfs_replication_received_bytes_total"), LENGTH + round * MIB);
    }
    let link = fixture.replace_with_link(FILE).await;
    assert_eq!(fixture.read_through_cache(&link).await, LENGTH);
    let has_folded = fixture.installation.metric("alpha-1", "dbfs_fold_written_bytes_total") > 0.0;
    fixture.installation.kill(if has_folded { "alpha" } else { "beta" });
    fixture.assert_readable(&link).await;
    assert_eq!(fixture.read_through_cache(&link).await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "soak"]
async fn fold_regains_its_copies_after_a_cluster_is_retired() {
    let mut fixture = FoldFixture::start(shape(3, 1), &[]).await;
    fixture.run("bucket set admin --clusters 2 --cluster-ack sync");
    fixture.upload(FILE, LENGTH).await;
    let holders = fixture.clusters_of(FILE);
    fixture.write(FILE, 5, 10).await;
    fixture.installation.kill(&holders[0]);
    fixture.fold(FILE).await;
    fixture.run(&format!("cluster retire {} --yes", holders[0]));
    wait_for_copies(&fixture.installation);
    fixture.installation.kill(&holders[1]);
    fixture.assert_readable(FILE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "soak"]
async fn fold_keeps_no_chunk_unread_if_fewer_clusters_will_store_its_result() {
    let mut fixture = FoldFixture::start(shape(2, 1), &[]).await;
    fixture.run("bucket set admin --clusters 2");
    fixture.upload(FILE, LENGTH).await;
    fixture.upload("/admin/other", LENGTH).await;
    wait_for_copies(&fixture.installation);
    fixture.installation.kill("beta");
    // A first fold may begin before the silence is noticed, and is then refused.
    fixture.write(FILE, 5, 10).await;
    assert!(fixture.fold(FILE).await >= LENGTH);
    fixture.run("bucket set admin --clusters 1");
    fixture.write("/admin/other", 5, 10).await;
    assert_eq!(fixture.fold("/admin/other").await, LENGTH);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "soak"]
async fn drain_moves_folded_and_patched_files() {
    let mut fixture = FoldFixture::start(Shape::FULL, &[]).await;
    fixture.upload(FILE, LENGTH).await;
    let drained = fixture.clusters_of(FILE).remove(0);
    fixture.write(FILE, 5, 10).await;
    fixture.fold(FILE).await;
    fixture.write(FILE, MIB, 10).await;
    // The base is still on its way, so the other cluster reads it from the draining one.
    fixture.run("replication limit 1MiB");
    fixture.run(&format!("cluster drain {drained}"));
    fixture.fold(FILE).await;
    fixture.write(FILE, 2 * MIB, 10).await;
    fixture.run(&format!("cluster retire {drained} --yes"));
    fixture.installation.kill(&drained);
    assert_eq!(fixture.fold(FILE).await, MIB);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "soak"]
async fn fold_completes_although_a_leader_dies_at_any_step() {
    let mut fixture = FoldFixture::start(Shape::ONE_CLUSTER, &[]).await;
    fixture.upload(FILE, LENGTH).await;
    for (role, point) in [
        (Role::Chunkserver, "fold.stored"),
        (Role::Chunkserver, "upload.sealed:after"),
        (Role::Supernode, "session.published:before"),
        (Role::Supernode, "session.published:after"),
    ] {
        restart_all(&mut fixture.installation, role, &[(VARIABLE, point)]);
        fixture.installation.wait_until_healthy();
        fixture.write(FILE, MIB - 5, 10).await;
        let demand = tokio::spawn(fixture.demand_fold(FILE));
        until(&format!("a process to reach {point}"), || fixture.installation.start_missing() > 0);
        demand.abort();
        restart_all(&mut fixture.installation, role, &[]);
        fixture.installation.wait_until_healthy();
        fixture.assert_readable(FILE).await;
        fixture.fold(FILE).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "soak"]
async fn full_cluster_keeps_the_patches_until_it_has_room() {
    let mut fixture = FoldFixture::start(shape(1, 1), &[]).await;
    fixture.upload(FILE, LENGTH).await;
    fixture.write(FILE, 5, 10).await;
    set_capacity(&mut fixture.installation, "alpha-1", "3MiB");
    until("the smaller disk", || {
        fixture.run("node info --json alpha-1").json()["disks"][0]["capacity_bytes"] == 3 * MIB
    });
    let demand = tokio::spawn(fixture.demand_fold(FILE));
    until("the fold to fail", || fixture.metric_sum("dbfs_fold_failures_total") > 0);
    demand.abort();
    fixture.assert_readable(FILE).await;
    set_capacity(&mut fixture.installation, "alpha-1", "1GiB");
    until("the node to start", || is_ready(&fixture.installation.process("alpha-1").metrics));
    fixture.fold(FILE).await;
}
