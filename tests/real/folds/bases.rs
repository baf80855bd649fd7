//! Folds over each kind of stored content.

use std::time::Duration;

use dbfs_tests::{S3Server, own_ports, reserve};
use serde_json::Value;

use super::*;
use crate::clients::connect_with;
use crate::settings::{DROP_SOON, Overrides};
use crate::shared_cache::Redis;

const CONVERT_SOON: Overrides =
    &[("DBFS__CHUNKSERVER__TIER__PERIOD", "200ms"), ("DBFS__CHUNKSERVER__CACHE__BYTES_MAX", "0")];

impl FoldFixture {
    /// Uploads a file whose only chunk is larger than those of its fold.
    async fn upload_stream(&mut self, path: &str) {
        let content = self.generate(LENGTH);
        let source = Source::stream(std::io::Cursor::new(content.clone()));
        self.client.upload(source, &remote(path), UploadOptions::default()).await.unwrap();
        self.files.insert(path.to_owned(), content);
    }

    /// Folds two files whose chunks have given up their replicas, and waits until the new chunks have done so too.
    async fn fold_converted_files(&mut self) {
        self.upload(FILE, LENGTH).await;
        self.upload_stream("/admin/stream").await;
        self.wait_for_conversion();
        for (path, written) in [(FILE, MIB), ("/admin/stream", LENGTH)] {
            self.write(path, MIB + 5, 4096).await;
            assert_eq!(self.fold(path).await, written);
        }
        self.wait_for_conversion();
        let link = self.replace_with_link("/admin/stream").await;
        self.fold(&link).await;
        self.wait_for_conversion();
        for path in self.files.keys() {
            self.assert_readable(path).await;
            assert_eq!(self.read_through_cache(path).await, LENGTH);
        }
    }

    fn wait_for_conversion(&self) {
        for path in self.files.keys() {
            until(&format!("the replicas of {path} to be dropped"), || {
                let chunks = self.run(&format!("placement --json {path}")).json()["chunks"].take();
                let is_done = chunks.as_array().unwrap().iter().all(|chunk| chunk["copies"][0] == Value::Null);
                if is_done { Ok(()) } else { Err(chunks.to_string()) }
            });
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fold_writes_only_the_changed_chunks_of_any_base() {
    let mut fixture = FoldFixture::start(Shape::ONE_CLUSTER, &[]).await;
    fixture.upload(FILE, LENGTH).await;
    fixture.write(FILE, MIB - 1, 2).await;
    assert_eq!(fixture.fold(FILE).await, 2 * MIB);
    // These patches fill more than one window.
    for number in 0..5 {
        fixture.write(FILE, LENGTH + number * 300_000, 300_000).await;
    }
    assert_eq!(fixture.fold(FILE).await, 1_570_001);
    fixture.resize(FILE, 3 * MIB).await;
    assert_eq!(fixture.fold(FILE).await, MIB, "a version has at least one chunk of its own");
    fixture.punch(FILE, 0, MIB).await;
    fixture.resize(FILE, 2 * MIB + 7).await;
    fixture.resize(FILE, 4 * MIB + 1).await;
    assert_eq!(fixture.fold(FILE).await, 3 * MIB + 1);
    fixture.resize(FILE, 70_000).await;
    assert_eq!(fixture.fold(FILE).await, 70_000);

    fixture.upload("/admin/empty", 0).await;
    fixture.upload("/admin/inline", 100).await;
    fixture.upload_stream("/admin/stream").await;
    fixture.upload_parts("parts", &[5 * MIB + 333, MIB + 1]).await;
    for path in ["/admin/empty", "/admin/inline", "/admin/stream", "/admin/parts"] {
        fixture.write(path, 50, 10).await;
        fixture.write(path, fixture.files[path].len() + 20_000, 10).await;
        assert_eq!(fixture.fold(path).await, fixture.files[path].len());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "soak"]
async fn shared_cache_never_hides_a_patch() {
    let Some(redis) = Redis::start(own_ports(1).to_string()) else { return };
    let mut fixture = FoldFixture::start(shape(1, 1), &[]).await;
    fixture.client = connect_with(&fixture.installation, redis.settings(Duration::from_secs(1))).await;
    fixture.upload(FILE, 50_000).await;
    for offset in [5, 50_000] {
        let hits = fixture.client.connection().cache_counts().unwrap().hits;
        eventually("a read from the cache", async || {
            fixture.assert_readable(FILE).await;
            fixture.client.connection().cache_counts().unwrap().hits > hits
        })
        .await;
        fixture.write(FILE, offset, 10).await;
        fixture.assert_readable(FILE).await;
        fixture.fold(FILE).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "soak"]
async fn coded_base_is_folded_and_the_result_is_coded() {
    let mut fixture = FoldFixture::start(Shape::ONE_CLUSTER, &[CONVERT_SOON, DROP_SOON].concat()).await;
    fixture.run("bucket set admin --erasure 2+1 --erasure-after 0s");
    fixture.fold_converted_files().await;

    fixture.installation.process("alpha-3").kill();
    fixture.write(FILE, 5, 10).await;
    fixture.fold(FILE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "soak"]
async fn tiered_base_is_folded_without_a_recall_and_the_result_is_moved() {
    let _admitted = reserve(shape(1, 1).processes() + 1);
    let Some(server) = S3Server::start() else { return };
    let mut fixture = FoldFixture::start(shape(1, 1), &[CONVERT_SOON, DROP_SOON].concat()).await;
    fixture.run(&format!("tier add cold {}", server.flags().join(" ")));
    fixture.run("bucket set admin --tier cold --tier-mode move --tier-after 0s");
    fixture.fold_converted_files().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "soak"]
async fn huge_sparse_fold_takes_little_memory_and_delays_no_other() {
    const HUGE: &str = "/admin/huge";
    let mut fixture = FoldFixture::start(shape(1, 1), &[]).await;
    fixture.upload(HUGE, 100_000).await;
    fixture.upload(FILE, LENGTH).await;
    fixture.write(FILE, 5, 10).await;
    fixture.send(HUGE, mounts::Patch { size: 100 << 30, ..Default::default() }).await;
    let demand = tokio::spawn(fixture.demand_fold(HUGE));
    until("the huge fold to progress", || fixture.metric_sum("dbfs_fold_written_bytes_total") > 512 * MIB);
    assert!(fixture.fold(FILE).await < 50 << 30);
    assert!(fixture.installation.process("alpha-1").peak_memory() < 256 << 20);
    demand.abort();
}
