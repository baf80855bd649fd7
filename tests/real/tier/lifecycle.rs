//! Tests mirroring, moving, reading and deleting files, and removing a tier. S3 works throughout.

use dbfs_tests::{Shape, until};

use super::{CHUNK, FILE, LENGTH, ONE_NODE, RECLAIM_SOON, THREE_NODES, TierFixture, WITH_CACHE};
use crate::replication::wait_for_copies;
use crate::snapshots::leave_to_snapshots;

const HELD: &str = "/admin@old/file";

#[test]
fn files_are_mirrored_then_moved_then_recalled() {
    let Some(mut tiered) = TierFixture::start(THREE_NODES, &[RECLAIM_SOON, WITH_CACHE]) else { return };
    tiered.upload("/admin/file", LENGTH);
    tiered.upload("/admin/empty", 0);
    // Only a snapshot holds the first file.
    tiered.run("snapshot create admin old").ok();
    leave_to_snapshots(&tiered.installation, "/admin/file", LENGTH);
    let content = tiered.files.remove("/admin/file").unwrap();
    tiered.files.insert(HELD.to_owned(), content);
    for mode in ["mirror", "move --tier-after 30d"] {
        let status = tiered.set_mode(mode);
        assert!(status["objects"] == 3 && status["moved_bytes"] == 0, "{mode}: {status}");
        assert!(tiered.has_replicas(HELD, 2), "{mode}");
    }

    assert_eq!(tiered.set_mode("move --tier-after 0s")["moved_bytes"], LENGTH);
    tiered.wait_until_dropped();
    tiered.installation.wait_until_healthy();
    let (start, end) = (CHUNK as usize - 5, CHUNK as usize + 70_000);
    assert!(tiered.download(&format!("--range {start}-{end} {HELD}")).unwrap() == tiered.files[HELD][start..=end]);
    assert!(tiered.metric_sum("dbfs_tier_read_bytes_total") < CHUNK, "a short range fetches only its blocks");
    until("a read that the cache serves completely", || {
        let before = tiered.metric_sum("dbfs_tier_read_bytes_total");
        tiered.assert_readable();
        tiered.metric_sum("dbfs_tier_read_bytes_total") == before
    });

    tiered.upload("/admin/uncached", LENGTH);
    assert_eq!(tiered.wait_until_idle()["moved_bytes"], 2 * LENGTH);
    tiered.wait_until_dropped();
    tiered.run_with_timeout("tier remove cold --yes").ok();
    assert_eq!(tiered.objects.list("chunks"), []);
    tiered.server.kill();
    assert!(tiered.has_replicas(HELD, 2) && tiered.has_replicas("/admin/uncached", 2));
    tiered.assert_readable();
}

#[test]
fn tier_is_removed_while_every_node_still_has_a_leaving_replica() {
    let Some(tiered) = TierFixture::with_file(ONE_NODE, &[], LENGTH, "move") else { return };
    tiered.run_with_timeout("tier remove cold --yes").ok();
    assert!(tiered.has_replicas(FILE, 1));
    tiered.assert_readable();
}

#[test]
#[ignore = "soak"]
fn small_chunks_are_packed_and_deleted_data_leaves_the_tier() {
    let repack_soon = &[("DBFS__CHUNKSERVER__TIER__REPACK_AFTER", "1s")];
    let Some(mut tiered) = TierFixture::start(ONE_NODE, &[RECLAIM_SOON, repack_soon]) else { return };
    let paths = Vec::from_iter((0..10).map(|number| format!("/admin/{number}")));
    paths.iter().for_each(|path| tiered.upload(path, 20_000));
    // Files that are still queued when the policy changes are packed one round before the others.
    assert!(matches!(tiered.set_mode("move")["objects"].as_u64(), Some(1 | 2)));
    tiered.wait_until_dropped();

    tiered.run("delete --yes /admin/0").ok();
    paths[2..].iter().for_each(|path| tiered.delete(path));
    until("the objects to be repacked", || {
        matches!(tiered.objects.list("chunks").iter().map(|(_, size)| *size).sum::<u64>(), 40_000..41_000)
    });
    tiered.run("trash restore /admin/0").ok();
    tiered.assert_readable();

    paths[..2].iter().for_each(|path| tiered.delete(path));
    until("the last object to be deleted", || tiered.objects.list("chunks").is_empty());
    tiered.installation.wait_for_status("the chunk count to reach 0", |it| it["clusters"][0]["chunks"] == 0);
}

#[test]
#[ignore = "soak"]
fn moved_file_is_read_through_and_copied_to_another_cluster() {
    let Some(mut tiered) = TierFixture::with_file(Shape { clusters: 2, ..ONE_NODE }, &[RECLAIM_SOON], LENGTH, "move")
    else {
        return;
    };
    tiered.wait_until_dropped();
    for node in ["alpha-1", "beta-1"] {
        let home = tiered.installation.process(node).control.clone();
        assert!(tiered.download(&format!("--endpoints {home} {FILE}")).unwrap() == tiered.files[FILE], "{node}");
    }

    let first = tiered.run("stat --json /admin/file").ok().json()["clusters"][0].clone();
    tiered.run("bucket set admin --clusters 2").ok();
    wait_for_copies(&tiered.installation);
    tiered.wait_for_status("the copy to be moved too", |status| status["moved_bytes"] == 2 * LENGTH);
    tiered.installation.kill(first.as_str().unwrap());
    tiered.assert_readable();
}

#[test]
#[ignore = "soak"]
fn fewer_clusters_keep_the_copy_whose_object_is_intact() {
    let Some(mut tiered) = TierFixture::start(Shape { clusters: 2, ..ONE_NODE }, &[RECLAIM_SOON]) else { return };
    tiered.run("bucket set admin --clusters 2 --cluster-ack sync").ok();
    (0..6).for_each(|number| tiered.upload(&format!("/admin/{number}"), CHUNK));
    tiered.set_mode("move");
    tiered.wait_for_status("both copies to be moved", |status| status["moved_bytes"] == 12 * CHUNK);
    tiered.wait_until_dropped();
    // Each cluster has its own directory.
    let objects = tiered.objects.read_all("chunks");
    let (directory, _) = objects[0].0.rsplit_once('/').unwrap();
    for (name, content) in objects.iter().filter(|(name, _)| name.starts_with(directory)) {
        tiered.objects.put_damaged(name, content);
    }
    tiered.run("bucket set admin --clusters 1").ok();
    wait_for_copies(&tiered.installation);
    assert_eq!(tiered.run("replication status --json").ok().json()["files_surplus"], 0);
    tiered.assert_readable();
}

#[test]
fn bad_tiers_and_policies_are_refused_and_secrets_are_not_shown() {
    let Some(tiered) = TierFixture::start(ONE_NODE, &[]) else { return };
    let (endpoint, file) = (tiered.server.endpoint(), tiered.server.credentials_file());
    let add = |bucket| format!("tier add other --endpoint {endpoint} --bucket {bucket} --credentials-file {file}");
    let add_beside_first = |flags| {
        let endpoint = tiered.proxy.endpoint();
        format!("tier add other --endpoint {endpoint} --bucket archive --credentials-file {file} {flags}")
    };
    tiered.add_tier("").ok();
    assert_eq!(tiered.add_tier("--prefix elsewhere").code, 6);
    for (line, code) in [
        (add("missing").as_str(), 2),
        (&add("second --replica-bucket missing"), 2),
        (&add("second --prefix a/../b"), 2),
        (&add("second -n"), 0),
        (&add_beside_first(""), 2),
        (&add_beside_first("--prefix other -n"), 0),
        ("bucket set admin --tier other", 3),
        ("bucket set admin --tier-mode move", 2),
        ("bucket set admin --tier cold --tier-after 1d", 2),
        ("tier verify other", 3),
        ("tier remove cold", 2),
    ] {
        let ran = tiered.run(line);
        assert_eq!(ran.code, code, "{line}: {ran:?}");
    }
    let credentials = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, format!("\u{feff}{}", credentials.replace('\n', "\r\n"))).unwrap();
    tiered.run(&add("second -n")).ok();
    std::fs::write(&file, credentials.replace("example-secret", "wrong-secret")).unwrap();
    let refused = tiered.run(&add("second"));
    assert!(
        refused.code == 2 && refused.err.contains("E_TIER") && !refused.err.contains("wrong-secret"),
        "{refused:?}"
    );
    assert_eq!(tiered.run("tier list --json").ok().json()["buckets"], 0);

    let outputs = ["tier list --json", "status --json", "audit --json"].map(|line| tiered.run(line).ok().out);
    assert!(!(tiered.installation.logs() + &outputs.concat()).contains(dbfs_tests::S3Server::SECRET));
}
