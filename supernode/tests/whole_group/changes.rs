//! The long poll of `changes.proto`, and the loop that trims the feeds.

use common::units::Span;
use proto::buckets::v1::{BucketConfig, ConfigureBucketRequest};
use proto::changes::v1::changes_client::ChangesClient;
use proto::changes::v1::{WatchReply, WatchRequest};

use crate::support::{Client, Installation, Outcome, opened, small, small_with};

struct Watcher<'a> {
    installation: &'a Installation,
    address: &'a str,
    client: &'a Client,
}

impl Watcher<'_> {
    /// Turns the feed on, and returns the first cursor.
    async fn begin(&self) -> String {
        let config = Some(BucketConfig { changes: Some(true), ..Default::default() });
        let request = ConfigureBucketRequest { name: "root".into(), config, ..Default::default() };
        opened(self.client.buckets.clone().configure_bucket(self.client.request(request)).await).unwrap();
        self.watch("", 20_000).await.unwrap().cursor
    }

    async fn watch(&self, cursor: &str, wait_millis: u32) -> Outcome<WatchReply> {
        let request = WatchRequest { path: "/root/in".into(), cursor: cursor.into(), limit: 0, wait_millis };
        opened(ChangesClient::new(self.installation.channel(self.address)).watch(self.client.request(request)).await)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn poll_outlasts_other_changes_and_ends_with_the_first_of_its_own() {
    let (installation, supernode, root, cluster) = small().await;
    let watcher = Watcher { installation: &installation, address: &supernode.address, client: &root };
    let cursor = watcher.begin().await;
    cluster.put(&root, "/root/inbox").await;
    let (reply, _) = tokio::join!(watcher.watch(&cursor, 20_000), cluster.put(&root, "/root/in"));
    let reply = reply.unwrap();
    let paths: Vec<_> = reply.events.into_iter().map(|event| event.change.unwrap().path).collect();
    assert_eq!(paths, ["/root/in"]);
    assert_eq!(watcher.watch(&reply.cursor, 50).await.unwrap().events, []);
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cursor_expires_with_the_changes_after_it() {
    let installation = Installation::new();
    let mut config = installation.config("s1");
    config.timings.change_feed_keep = Span::seconds(1);
    let (_, supernode, root, cluster) = small_with(&installation, config).await;
    let watcher = Watcher { installation: &installation, address: &supernode.address, client: &root };
    let cursor = watcher.begin().await;
    cluster.put(&root, "/root/in").await;
    let error =
        dbfs_tests::eventually("the expiry", async || watcher.watch(&cursor, 0).await.err().ok_or("valid")).await;
    assert_eq!(error.code, "E_CURSOR_EXPIRED");
    assert!(error.message.contains("list /root/in again"), "{error}");
    supernode.stop().await;
}
