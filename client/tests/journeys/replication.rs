//! Files in two clusters: downloads fail over between them, and uploads wait for synchronous copies.

use std::sync::atomic::Ordering;
use std::time::Duration;

use client::download::{DownloadOptions, DownloadReport, MissingRange, Sink};
use client::replication::ClusterAck;
use client::upload::Source;
use client::{Client, Error};
use common::error::Kind;
use common::time::Clock;
use common::units::{BLOCK_BYTES, ByteCount};
use dbfs_tests::eventually;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1::ClusterPolicy;
use tokio::io::AsyncReadExt;

use crate::fake::Fake;
use crate::fake::data::GetFault;
use crate::fake::world::Fault;
use crate::{content, path, store};

const CHUNK: usize = 4 * BLOCK_BYTES;
/// The client's timeouts. They exceed [`TEST_TIMEOUT`], so a read from a hung cluster can succeed only by hedging.
const NEVER: Duration = Duration::from_secs(3600);
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Two clusters that store the same file. The supernode of `first` resolves the file's path.
struct Clusters {
    first: Fake,
    second: Fake,
    client: Client,
    bytes: Vec<u8>,
}

impl Clusters {
    async fn start(chunks: usize) -> Self {
        let first = Fake::start(1, 2).await;
        let (second, bytes) = (first.start_sibling().await, content(chunks * CHUNK, 30));
        for fake in [&first, &second] {
            fake.world.state().chunk_bytes = CHUNK as u64;
            store(&fake.client().await, "/me/f", &bytes).await;
        }
        let mut settings = first.settings();
        let limits = &mut settings.limits;
        (limits.data_stall_timeout, limits.give_up_after, limits.patient_give_up_after) = (NEVER, NEVER, NEVER);
        limits.download_window_bytes_max = ByteCount::new(CHUNK as u64);
        let clusters = Self { client: first.client_with(settings).await, first, second, bytes };
        clusters.resolve_to(&[&clusters.first, &clusters.second]);
        clusters
    }

    fn resolve_to(&self, holders: &[&Fake]) {
        let locations = holders.iter().map(|fake| fake.world.state().location()).collect();
        self.first.world.state().holders = Some(locations);
    }

    async fn download(&self, sink: Sink, options: DownloadOptions) -> Result<DownloadReport, Error> {
        let file = path("/me/f");
        let download = self.client.download(&file, sink, options);
        Clock::real().timeout(TEST_TIMEOUT, download).await.expect("the download does not hang")
    }

    async fn verify(&self) -> DownloadReport {
        let report = self.download(Sink::discard(), DownloadOptions::default()).await.unwrap();
        assert!(report.digest_verified);
        report
    }

    /// Streams the file, and calls `fault` after its first byte. The second cluster must take over.
    async fn verify_with(&self, fault: impl FnOnce()) {
        let (writer, mut reader) = tokio::io::duplex(BLOCK_BYTES);
        let read = async {
            let mut bytes = vec![reader.read_u8().await.unwrap()];
            fault();
            reader.read_to_end(&mut bytes).await.unwrap();
            bytes
        };
        let (report, bytes) = tokio::join!(self.download(Sink::writer(writer), DownloadOptions::default()), read);
        assert!(report.unwrap().digest_verified && bytes == self.bytes);
        assert!(self.second.total(|node| &node.gets) > 0);
    }
}

fn kill(fake: &Fake) {
    for (number, node) in fake.nodes.iter().enumerate() {
        node.down.store(true, Ordering::SeqCst);
        fake.stop_member(number);
    }
}

fn hang(fake: &Fake) {
    fake.nodes.iter().for_each(|node| node.hangs.store(true, Ordering::SeqCst));
    fake.fail_calls("get manifest", &Fault::Silence(NEVER));
}

/// Removes the file from the cluster, as a drain does.
fn release(fake: &Fake) {
    fake.nodes.iter().for_each(|node| node.wipe());
    let unknown = RpcError::new(Kind::NotFound, ErrorCode::VersionUnknown, "released");
    fake.fail_calls("get manifest", &Fault::Refuse(unknown));
}

fn damage(fake: &Fake, block: u64) {
    fake.nodes.iter().for_each(|node| node.damaged_blocks.lock().extend([block]));
}

#[tokio::test]
async fn download_continues_if_its_cluster_dies_or_hangs() {
    for fault in [kill, hang] {
        let clusters = Clusters::start(8).await;
        clusters.verify_with(|| fault(&clusters.first)).await;
    }
}

#[tokio::test]
async fn download_finds_a_cluster_that_received_the_file_after_it_began() {
    for fault in [kill, hang, release] {
        let clusters = Clusters::start(8).await;
        clusters.resolve_to(&[&clusters.first]);
        let move_file = || {
            clusters.resolve_to(&[&clusters.second]);
            fault(&clusters.first);
        };
        clusters.verify_with(move_file).await;
    }
}

#[tokio::test]
async fn later_downloads_avoid_a_hung_cluster() {
    let clusters = Clusters::start(1).await;
    hang(&clusters.first);
    for _ in 0..20 {
        clusters.verify().await;
    }
    // On a busy machine, a few requests to the second cluster may be hedged.
    assert!((1..10).contains(&clusters.first.world.count("get manifest")));
}

#[tokio::test]
async fn blocks_of_two_clusters_are_combined_and_each_learns_of_its_damage() {
    let clusters = Clusters::start(1).await;
    damage(&clusters.first, 0);
    damage(&clusters.second, 1);
    damage(&clusters.first, 2);
    damage(&clusters.second, 3);
    assert_eq!(clusters.verify().await.bad.len(), 4);
    for fake in [&clusters.first, &clusters.second] {
        eventually("both copies to be reported", async || (fake.world.state().reported.len() == 2).then_some(())).await;
    }
}

#[tokio::test]
async fn only_a_block_that_is_damaged_in_both_clusters_is_missing() {
    let clusters = Clusters::start(1).await;
    damage(&clusters.first, 0);
    damage(&clusters.second, 0);
    damage(&clusters.first, 2);
    let error = clusters.download(Sink::discard(), DownloadOptions::default()).await.unwrap_err();
    assert_eq!(error.kind(), Kind::Corrupt);
    let options = DownloadOptions { skip_damaged: true, ..DownloadOptions::default() };
    let report = clusters.download(Sink::file(clusters.first.directory.path().join("got")), options).await.unwrap();
    assert_eq!(report.damaged.unwrap().missing, [MissingRange { first: 0, last: BLOCK_BYTES as u64 - 1 }]);
}

#[tokio::test]
async fn wrong_content_does_not_discredit_nodes_with_the_same_ids_in_another_cluster() {
    let clusters = Clusters::start(1).await;
    clusters.first.set_get_fault(Some(GetFault::OtherContent));
    assert!(!clusters.verify().await.bad.is_empty());
}

#[tokio::test]
async fn sync_upload_waits_past_the_timeout_and_reports_only_confirmed_clusters() {
    let fake = Fake::start(1, 2).await;
    let client = fake.client_with_limits(|limits| limits.outcome_wait_max = Duration::ZERO).await;
    fake.world.state().cluster_policy = Some(ClusterPolicy { clusters: 2, sync: true });
    fake.world.state().publish_after_asked = 3;
    let source = Source::bytes(content(10, 1));
    let details = client.uploads().send(source, &path("/me/f"), Default::default()).await.unwrap();
    // The fake publishes the file in one cluster, as the supernodes do if the policy changes during the upload.
    assert_eq!((details.cluster_ack, details.clusters), (Some(ClusterAck::Async), vec!["alpha".to_owned()]));
}
