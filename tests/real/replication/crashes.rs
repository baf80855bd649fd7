//! At each step of a copy between clusters, kills either the process that performs the step or all processes
//! (supernode, source and target). The copy must complete and leave nothing behind.
use common::fail::VARIABLE;
use dbfs_tests::until;

use super::{Sites, destroy_cluster, other_cluster, wait_for_copies};
use crate::fail_points::RECLAIM_SOON;
use crate::settings::CHUNK;

/// The steps of a copy. The flag is true if the supernode performs the step, and false if the target does.
const STEPS: [(bool, &str); 8] = [
    (true, "replication.leased"),
    (false, "replication.located"),
    (false, "replica.stored:before"),
    (false, "replication.stored"),
    (false, "upload.sealed:before"),
    (false, "upload.sealed:after"),
    (true, "session.published:before"),
    (true, "session.published:after"),
];

#[test]
#[ignore = "soak"]
fn copy_survives_the_death_of_the_acting_party_at_every_step() {
    crash_at_every_step(false);
}

#[test]
#[ignore = "soak"]
fn copy_survives_the_death_of_all_parties_at_every_step() {
    crash_at_every_step(true);
}

fn crash_at_every_step(kills_all: bool) {
    let mut sites = Sites::start(2, 1, RECLAIM_SOON);
    let supernode = sites.installation.processes[0].name.clone();
    let mut targets = Vec::new();
    for step in 0..STEPS.len() {
        sites.run(&format!("bucket create step-{step}")).ok();
        targets
            .push(other_cluster(sites.upload(&format!("/step-{step}/file"), CHUNK + 1)["cluster"].as_str().unwrap()));
    }
    for (step, (is_supernode, point)) in STEPS.into_iter().enumerate() {
        let armed = if is_supernode { supernode.clone() } else { format!("{}-1", targets[step]) };
        sites.installation.restart(&armed, &[(VARIABLE, point)]);
        let (ran, restarts) =
            sites.installation.run_supervised(&["bucket", "set", &format!("step-{step}"), "--clusters", "2"]);
        ran.ok();
        until(point, || {
            let process = sites.installation.process(&armed);
            process.has_exited() || restarts > 0
        });
        if kills_all {
            sites.installation.kill_all();
        }
        sites.installation.start_missing();
        wait_for_copies(&sites.installation);
        assert_eq!(sites.clusters_of(&format!("/step-{step}/file")).len(), 2, "{point}");
    }
    sites.installation.wait_for_status("two chunks per file and cluster, and no open upload", |status| {
        (0..2).all(|at| status["clusters"][at]["chunks"] == 2 * STEPS.len()) && status["uploads_open"] == 0
    });
    destroy_cluster(&mut sites.installation, other_cluster(targets[0]));
    sites.check_files();
}

#[test]
#[ignore = "soak"]
fn sync_upload_survives_the_death_of_each_party_during_its_copy() {
    let mut sites = Sites::start(2, 1, &[("DBFS__SUPERNODE__PLACEMENT__CLUSTER_SILENCE_MAX", "1m")]);
    sites.run("bucket set admin --clusters 2 --cluster-ack sync").ok();
    sites.run("replication limit 2MiB").ok();
    for party in ["supernode", "source", "target"] {
        let received = |sites: &Sites| {
            ["alpha-1", "beta-1"].map(|node| sites.installation.metric(node, "dbfs_replication_received_bytes_total"))
        };
        let (before, path, digest) = (received(&sites), format!("/admin/{party}"), sites.generate(CHUNK + 1));
        let upload =
            sites.installation.command().arg("upload").arg(sites.installation.source()).arg(&path).spawn().unwrap();
        let now = until("the copy to begin", || Some(received(&sites)).filter(|now| *now != before));
        let target = if now[0] > before[0] { "alpha" } else { "beta" };
        let victim = match party {
            "supernode" => sites.installation.processes[0].name.clone(),
            "source" => format!("{}-1", other_cluster(target)),
            _ => format!("{target}-1"),
        };
        sites.installation.restart(&victim, &[]);
        sites.installation.supervise(upload, party).0.ok();
        assert_eq!(sites.clusters_of(&path).len(), 2);
        sites.files.insert(path, digest);
    }
    sites.check_files();
}

#[test]
#[ignore = "soak"]
fn copy_of_a_file_that_is_deleted_while_the_target_is_down_leaves_no_open_upload() {
    let mut sites = Sites::start(2, 1, RECLAIM_SOON);
    let target = format!("{}-1", other_cluster(sites.upload("/admin/file", CHUNK + 1)["cluster"].as_str().unwrap()));
    sites.installation.restart(&target, &[(VARIABLE, "replication.located")]);
    sites.run("bucket set admin --clusters 2").ok();
    until("the target to die", || sites.installation.process(&target).has_exited());
    sites.run("delete --yes /admin/file").ok();
    sites.installation.wait_for_status("the reclaim", |it| (0..2).all(|at| it["clusters"][at]["chunks"] == 0));
    sites.installation.start_missing();
    sites.installation.wait_for_status("the upload of the copy to end", |it| it["uploads_open"] == 0);
}
