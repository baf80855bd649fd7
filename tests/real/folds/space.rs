//! Folds hold no more space than they need.

use client::upload::AppendOptions;

use super::*;
use crate::fail_points::RECLAIM_SOON;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn appended_blobs_are_reclaimed_after_the_fold_and_a_reader_continues() {
    let mut fixture = FoldFixture::start(shape(1, 1), RECLAIM_SOON).await;
    fixture.upload(FILE, MIB).await;
    let mut readers = Vec::new();
    for _ in 0..4 {
        let content = fixture.generate(MIB);
        fixture.files.get_mut(FILE).unwrap().extend(&content);
        fixture.client.append(Source::bytes(content), &remote(FILE), AppendOptions::default()).await.unwrap();
        readers.push(fixture.client.open_reader(&remote(FILE), None).await.unwrap());
    }
    let content = fixture.files[FILE].clone();
    for reader in &readers {
        assert!(reader.read_at(MIB as u64, 10).await.unwrap() == content[MIB..][..10]);
    }
    fixture.fold(FILE).await;
    fixture.rename(FILE, "/admin/rotated").await;
    // The fold has kept the first chunk, and written four.
    until("the appended blobs to be dropped", || {
        let found = fixture.metric_sum("dbfs_disk_chunks");
        transient(if found == 5 { Ok(()) } else { Err(found) })
    });
    for (reader, chunks) in readers.iter().zip(2..) {
        assert!(reader.read_at(0, 5 * MIB).await.unwrap() == content[..chunks * MIB]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn folded_write_costs_one_chunk() {
    let mut fixture = FoldFixture::start(shape(1, 1), &[]).await;
    fixture.upload(FILE, LENGTH).await;
    fixture.write(FILE, 5, 2).await;
    fixture.fold(FILE).await;
    until("the status to show the space", || {
        let found = fixture.run("status --json").json()["space"]["trash_bytes"].as_u64();
        found.inspect(|bytes| assert_eq!(*bytes, MIB as u64))
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_holes_cost_nothing_and_delay_no_fold() {
    let mut fixture = FoldFixture::start(shape(1, 1), &[("DBFS__SUPERNODE__TIMINGS__FOLD_AFTER", "100ms")]).await;
    for path in (0..16).map(|number| format!("/admin/image{number}")) {
        fixture.upload(&path, 1).await;
        fixture.send(&path, mounts::Patch { size: 1 << 40, ..Default::default() }).await;
    }
    fixture.upload(FILE, LENGTH).await;
    fixture.write(FILE, 5, 2).await;
    eventually("the idle fold", async || fixture.is_folded(FILE).await).await;
    assert!(fixture.metric_sum("dbfs_fold_written_bytes_total") < 16 * MIB);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bucket_is_released_at_once_after_an_append_a_fold_and_an_overwrite() {
    const LOG: &str = "/logs/log";
    let mut fixture = FoldFixture::start(shape(1, 1), &[]).await;
    fixture.run("bucket create logs");
    fixture.upload(LOG, MIB).await;
    fixture.write(LOG, MIB, 10).await;
    fixture.fold(LOG).await;
    fixture.write(LOG, 0, 10).await;
    fixture.run("bucket delete --force --yes logs");
    assert_eq!(fixture.run("status --json").json()["patches"]["bytes"], 0);
}
