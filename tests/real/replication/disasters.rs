//! A whole cluster is lost.
use std::io::Read;
use std::sync::atomic::{AtomicBool, Ordering};

use dbfs_tests::{Effect, Ran, Relay, Rule, until, write_generated};
use parking_lot::Mutex;

use super::{LENGTHS, Sites, destroy_cluster, other_cluster, wait_for_copies};
use crate::restart::StopOnDrop;
use crate::settings::CHUNK;

#[test]
fn sync_bucket_loses_no_acknowledged_file_and_regains_its_copies() {
    let mut sites = Sites::start(3, 1, &[]);
    sites.run("bucket set admin --clusters 2 --cluster-ack sync").ok();
    let receipt = sites.upload("/admin/first", CHUNK + 1);
    assert_eq!((receipt["cluster_ack"].as_str(), sites.clusters_of("/admin/first").len()), (Some("sync"), 2));
    let lost = receipt["cluster"].as_str().unwrap();

    let (acknowledged, is_over) = (Mutex::new(Vec::new()), AtomicBool::new(false));
    let (caller, scratch) = (sites.installation.caller(), sites.installation.scratch().to_owned());
    let upload_until_over = |client: u64| {
        let source = scratch.join(format!("source-{client}"));
        for seed in (client * 1000..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
            let (path, digest) =
                (format!("/admin/{seed}"), write_generated(&source, LENGTHS[1 + seed as usize % 2], seed));
            match caller.run(["upload", source.to_str().unwrap(), &path]) {
                Ran { code: 0, .. } => acknowledged.lock().push((path, digest)),
                failed => assert_eq!(failed.code, 5, "{failed:?}"),
            }
        }
    };
    std::thread::scope(|scope| {
        let _ending = StopOnDrop(&is_over);
        let _clients = [1, 2, 3].map(|client| scope.spawn(move || upload_until_over(client)));
        until("some uploads", || acknowledged.lock().len() >= 9);
        destroy_cluster(&mut sites.installation, lost);
    });
    sites.files.extend(acknowledged.into_inner());
    sites.check_files();

    until("the retirement", || sites.installation.try_run(["cluster", "retire", lost, "--yes"]));
    wait_for_copies(&sites.installation);
    assert_eq!(sites.run("replication status --json").ok().json()["files_lost"], 0);
    destroy_cluster(&mut sites.installation, other_cluster(lost));
    sites.check_files();
}

#[test]
#[ignore = "soak"]
fn async_bucket_loses_exactly_the_files_that_were_behind() {
    let mut sites = Sites::start(2, 1, &[]);
    let relay = Relay::between(&mut sites.installation);
    sites
        .installation
        .wait_for_status("both clusters", |it| (0..2).all(|at| it["clusters"][at]["accepts_files"] == true));
    sites.upload_each_length();
    sites.run("bucket set admin --clusters 2").ok();
    wait_for_copies(&sites.installation);

    let cut = |from: &str, to: &str| Rule { from: Some(from.to_owned()), to: Some(to.to_owned()), effect: Effect::Cut };
    relay.set(&sites.installation, vec![cut("alpha-1", "beta-1"), cut("beta-1", "alpha-1")]);
    // The earlier version of this file is in both clusters, and must not be served in place of this new version.
    let receipt = sites.upload("/admin/70000", 80_000);
    assert_eq!(receipt["cluster_ack"], "async");
    (0..3).for_each(|number| drop(sites.upload(&format!("/admin/late-{number}"), 80_000)));
    let lost = receipt["cluster"].as_str().unwrap();
    destroy_cluster(&mut sites.installation, lost);

    let status = sites.run("replication status --files --json").json();
    assert_eq!((status["files_behind"].as_u64(), status["bytes_behind"].as_u64()), (Some(4), Some(320_000)));
    let only_there = status["files"].as_array().unwrap().iter().filter(|file| file["clusters"][0] == lost);
    let behind: Vec<&str> = only_there.map(|file| file["path"].as_str().unwrap()).collect();
    assert!(behind.contains(&"/admin/70000"), "{status}");
    // Each failing download waits for the cluster, so run the downloads in parallel.
    std::thread::scope(|scope| {
        for path in sites.files.keys() {
            scope.spawn(|| assert_eq!(sites.download(path), if behind.contains(&path.as_str()) { 5 } else { 0 }));
        }
    });
    until("the retirement", || sites.installation.try_run(["cluster", "retire", lost, "--yes"]));
    until("the count of lost files", || sites.run("replication status --json").json()["files_lost"] == behind.len());
}

#[test]
fn download_continues_in_the_other_cluster() {
    let mut sites = Sites::start(2, 1, &[]);
    sites.run("bucket set admin --clusters 2 --cluster-ack sync").ok();
    let receipt = sites.upload("/admin/large", 16 * CHUNK);
    let first = receipt["cluster"].as_str().unwrap();
    let mut download = sites.installation.command().args(["download", "/admin/large", "-"]).spawn().unwrap();
    let (mut output, mut content) = (download.stdout.take().unwrap(), vec![0; 1000]);
    output.read_exact(&mut content).unwrap();
    destroy_cluster(&mut sites.installation, first);
    output.read_to_end(&mut content).unwrap();
    Ran::from(download.wait_with_output().unwrap()).ok();
    assert!(content == std::fs::read(sites.installation.source()).unwrap());
    let survivor = format!("{}-1", other_cluster(first));
    assert!(sites.installation.metric_with(&survivor, "dbfs_requests_total", "GetManifest") > 0.0);
}
