//! Tests that nodes wait for a slow link, but give up on a stalled one.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use common::net::Connection as Stream;
use common::task;
use common::time::Clock;
use common::units::Span;
use dbfs_chunkserver::data_plane::server::settings::DataPlaneSettings;
use dbfs_tests::eventually;
use proto::bulk::dial::{Connection, Deadlines, Target};
use proto::bulk::error::Error;
use proto::bulk::pipeline::Pipeline;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::cluster_with;
use super::harness::{Cluster, content, get, put, small_put};

/// The longest permitted wait without any progress. A whole transfer over the narrow link takes many times as long.
const STALL: Duration = Duration::from_millis(400);
const LENGTH: usize = 120_000;

fn short_timeout_settings() -> DataPlaneSettings {
    DataPlaneSettings {
        progress_timeout: Span::millis(400),
        progress_period: Span::millis(40),
        ..DataPlaneSettings::default()
    }
}

/// The number of bytes that one direction of a narrow link will carry before it stalls.
type Budget = Arc<AtomicUsize>;

const ENDLESS: usize = usize::MAX / 2;

/// A link to a node that carries 60 KB/s in each direction until its budget is used up. Then it carries nothing more,
/// but stays open.
struct NarrowLink {
    address: String,
    up: Budget,
    down: Budget,
}

impl NarrowLink {
    async fn to(cluster: &Cluster, node: usize) -> Self {
        let network = cluster.network.clone();
        let mut listener = network.bind("127.0.0.1:0").await.unwrap();
        let link = Self {
            address: listener.address(),
            up: Arc::new(AtomicUsize::new(ENDLESS)),
            down: Arc::new(AtomicUsize::new(ENDLESS)),
        };
        let target = cluster.nodes[node].address.clone();
        let (up, down) = (link.up.clone(), link.down.clone());
        task::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                let far: Stream = network.connect(&target).await.unwrap();
                let (near_read, near_write) = tokio::io::split(near);
                let (far_read, far_write) = tokio::io::split(far);
                task::spawn(carry(near_read, far_write, up.clone()));
                task::spawn(carry(far_read, near_write, down.clone()));
            }
        });
        link
    }

    async fn connect(&self, cluster: &Cluster, node: usize) -> Connection {
        let deadlines = Deadlines { frame: STALL, answer: STALL, ..Deadlines::default() };
        let target = Target { node: cluster.nodes[node].id, address: self.address.clone() };
        let dialer = cluster.dialer().with_deadlines(deadlines);
        dialer.connect(&target).await.unwrap()
    }
}

async fn carry(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin, budget: Budget) {
    let clock = Clock::real();
    let mut buffer = [0; 1200];
    while let Ok(count) = from.read(&mut buffer).await {
        if count == 0 || to.write_all(&buffer[..count]).await.is_err() {
            // Forward the end of the stream, too.
            let _ = to.shutdown().await;
            return;
        }
        let left = budget.load(Ordering::SeqCst);
        if left < count {
            return std::future::pending().await;
        }
        budget.fetch_sub(count, Ordering::SeqCst);
        clock.sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_link_is_waited_for_in_both_directions() {
    let cluster = cluster_with(2, short_timeout_settings()).await;
    let link = NarrowLink::to(&cluster, 0).await;
    let sent = content(LENGTH, 1);
    let begun = cluster.clock.now();
    let mut connection = link.connect(&cluster, 0).await;
    put(&mut connection, &cluster.put_request(1, None), &sent).await.unwrap();
    assert!(cluster.clock.now().since(begun) > STALL * 2, "the link is too fast for this test");
    let request = cluster.get_request(0, 1, 0, LENGTH as u64);
    assert_eq!(get(&mut connection, &request).await.unwrap(), sent);

    // Small chunks that share a connection wait for each other, and none of them fails.
    let pipeline = Pipeline::start(link.connect(&cluster, 0).await);
    let small = |attempt| small_put(cluster.put_request(attempt, Some(20_000)), content(20_000, attempt));
    let puts = (2..8).map(|attempt| pipeline.put(small(attempt)));
    for outcome in futures::future::join_all(puts).await {
        outcome.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_delegate_is_waited_for() {
    let cluster = cluster_with(2, short_timeout_settings()).await;
    let link = NarrowLink::to(&cluster, 1).await;
    let direct =
        NarrowLink { address: cluster.nodes[0].address.clone(), up: Budget::default(), down: Budget::default() };
    let mut addresses = cluster.addresses();
    addresses.insert(cluster.nodes[1].id, link.address.clone());
    cluster.announce_addresses(&addresses);
    let mut connection = direct.connect(&cluster, 0).await;
    for (attempt, hint) in [(1, None), (2, Some(LENGTH as u64))] {
        let receipt =
            put(&mut connection, &cluster.put_request(attempt, hint), &content(LENGTH, attempt)).await.unwrap();
        assert_eq!(receipt.copies.len(), 2);
    }
    // The link stalls half-way: the client receives nothing, and gives up after its time limit.
    link.up.store(LENGTH / 2, Ordering::SeqCst);
    let begin = cluster.put_request(3, None);
    let error = put(&mut connection, &begin, &content(LENGTH, 3)).await.unwrap_err();
    assert!(error.kind().is_passing(), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn link_stalled_in_one_direction_times_out() {
    let cluster = cluster_with(2, short_timeout_settings()).await;
    let sent = content(LENGTH, 1);
    put(&mut cluster.connect(0).await, &cluster.put_request(1, None), &sent).await.unwrap();

    for (attempt, direction) in [(2, "up"), (3, "down")] {
        let link = NarrowLink::to(&cluster, 0).await;
        let mut connection = link.connect(&cluster, 0).await;
        match direction {
            "up" => link.up.store(LENGTH / 2, Ordering::SeqCst),
            _ => link.down.store(0, Ordering::SeqCst),
        }
        let error = put(&mut connection, &cluster.put_request(attempt, None), &sent).await.unwrap_err();
        let noticed = matches!(error, Error::Timeout { .. } | Error::Refused { .. });
        assert!(noticed, "{direction}: {error}");
        eventually("the nodes have also detected the stall", async || cluster.is_idle()).await;
    }
    let link = NarrowLink::to(&cluster, 0).await;
    let mut connection = link.connect(&cluster, 0).await;
    link.down.store(LENGTH / 2, Ordering::SeqCst);
    let request = cluster.get_request(0, 1, 0, LENGTH as u64);
    let error = get(&mut connection, &request).await.unwrap_err();
    assert!(matches!(error, Error::Timeout { .. }), "{error}");
}
