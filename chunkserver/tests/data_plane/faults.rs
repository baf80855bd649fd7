//! Tests that errors name the node that failed, and that failed puts leave nothing behind.

use std::time::Duration;

use common::error::Kind;
use common::ids::{Digest, NodeId};
use dbfs_tests::eventually;
use proto::bulk::blocks;
use proto::bulk::dial::{Connection, Deadlines};
use proto::bulk::error::Error;
use proto::bulk::frame::DATA_BYTES_MAX;
use proto::bulk::message::{Failure, PutBegin};

use super::cluster;
use super::harness::{Cluster, attempt_id, content, digest, get, put, send_frame, start_partial_put};

async fn is_stored(cluster: &Cluster, node: usize, attempt: u64) -> bool {
    let request = cluster.get_request(node, attempt, 0, 1);
    match get(&mut cluster.connect(node).await, &request).await {
        Ok(_) => true,
        Err(error) => {
            assert_eq!(error.kind(), Kind::NotFound, "{error}");
            false
        }
    }
}

/// Puts `data` with the checksums of `intact`, and with `digest`. Returns the node's refusal.
async fn put_corrupt(
    connection: &mut Connection,
    begin: &PutBegin,
    intact: &[u8],
    data: &[u8],
    digest: Digest,
) -> Failure {
    let mut sending = connection.put(begin).unwrap();
    let error = match sending.send(data, &blocks::checksums(begin.attempt, 0, intact)).await {
        Ok(()) => sending.finish(digest).await.unwrap_err(),
        Err(error) => error,
    };
    let Error::Failed(failure) = error else { panic!("{error}") };
    failure
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn block_corrupted_in_transit_is_refused() {
    let cluster = cluster(2).await;
    for (attempt, hint) in [(1, None), (2, Some(200_000))] {
        let sent = content(200_000, attempt);
        let mut changed = sent.to_vec();
        changed[70_000] ^= 1;
        let mut connection = cluster.connect(0).await;
        let begin = cluster.put_request(attempt, hint);
        let failure = put_corrupt(&mut connection, &begin, &sent, &changed, digest(&sent)).await;
        assert_eq!((failure.kind, failure.block), (Kind::Corrupt, Some(1)));
        assert!(connection.is_reusable());
        for node in [0, 1] {
            assert!(!is_stored(&cluster, node, attempt).await, "node {node}");
        }
    }
}

/// The delegate verifies the blocks itself, even those from a node of its cluster.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delegate_refuses_a_corrupt_block_from_the_primary() {
    let cluster = cluster(2).await;
    let mut connection = cluster.connect_as(cluster.node_tls(1), 1, 1).await;
    for (attempt, hint) in [(1, None), (2, Some(200_000))] {
        let sent = content(200_000, attempt);
        let mut changed = sent.to_vec();
        changed[150_000] ^= 4;
        let begin = cluster.delegate_request(attempt, hint);
        let failure = put_corrupt(&mut connection, &begin, &sent, &changed, digest(&changed)).await;
        assert_eq!((failure.kind, failure.block), (Kind::Corrupt, Some(2)));
        assert_eq!(failure.node, NodeId::new(2));
        assert!(!is_stored(&cluster, 1, attempt).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blocks_of_another_attempt_are_refused() {
    let cluster = cluster(2).await;
    let sent = content(1000, 1);
    let begin = cluster.put_request(1, None);
    let mut connection = cluster.connect(0).await;
    let mut sending = connection.put(&begin).unwrap();
    let sums = blocks::checksums(attempt_id(2), 0, &sent);
    sending.send(&sent, &sums).await.unwrap();
    let error = sending.finish(digest(&sent)).await.unwrap_err();
    assert_eq!(error.kind(), Kind::Corrupt);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn put_error_identifies_the_failed_delegate() {
    let cluster = cluster(2).await;
    let mut connection = cluster.connect(0).await;
    let begin = cluster.put_request(1, None);
    let mut sending = start_partial_put(&mut connection, &begin, 2).await;
    eventually("the delegate has received something", async || cluster.nodes[1].counters().received_bytes.get() > 0)
        .await;
    cluster.nodes[1].serving.abort();
    cluster.nodes[1].shutdown.trigger();
    let mut frame = 2;
    let error = loop {
        if let Err(error) = send_frame(&mut sending, &begin, frame).await {
            break error;
        }
        frame += 1;
        assert!(frame < 64, "the failure is noticed while sending");
    };
    assert_eq!(error.node(), NodeId::new(2), "{error}");
    assert!(error.kind().is_passing(), "{error}");
    assert!(connection.is_reusable(), "the connection to the primary stays usable");
    assert!(!is_stored(&cluster, 0, 1).await);
    eventually("all memory is released", async || cluster.is_idle()).await;

    // The next put's error names the failed node too, although nothing listens at its address any more.
    for (attempt, hint) in [(2, None), (3, Some(1000))] {
        let error = put(&mut connection, &cluster.put_request(attempt, hint), &content(1000, 1)).await.unwrap_err();
        assert_eq!(error.node(), NodeId::new(2), "{error}");
        assert_eq!(error.kind(), Kind::Retry, "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disconnected_or_aborted_put_frees_its_resources() {
    let cluster = cluster(2).await;
    for attempt in [1, 2] {
        let mut connection = cluster.connect(0).await;
        let begin = cluster.put_request(attempt, None);
        let sending = start_partial_put(&mut connection, &begin, 3).await;
        eventually("the put is in progress on both nodes", async || {
            cluster.nodes.iter().all(|node| node.counters().in_flight_bytes.get() > 0)
        })
        .await;
        if attempt == 1 {
            drop(sending);
            drop(connection);
        } else {
            sending.abort().await.unwrap();
            assert!(connection.is_reusable());
        }
        eventually("all memory is released", async || cluster.is_idle()).await;
        for node in [0, 1] {
            assert!(!is_stored(&cluster, node, attempt).await);
        }
    }
    // The same attempt can be sent again once the nodes have discarded the first put.
    let sent = content(100_000, 1);
    loop {
        match put(&mut cluster.connect(0).await, &cluster.put_request(1, None), &sent).await {
            Ok(_) => break,
            Err(error) => assert_eq!(error.kind(), Kind::Conflict, "{error}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reader_disconnect_stops_the_get() {
    let cluster = cluster(1).await;
    let sent = cluster.store_one_copy(32 << 20).await;
    let mut connection = cluster.connect(0).await;
    let request = cluster.get_request(0, 1, 0, sent.len() as u64);
    let mut reading = connection.get(&request).await.unwrap();
    let mut buffer = vec![0; DATA_BYTES_MAX];
    reading.next(&mut buffer).await.unwrap();
    drop(connection);
    let counters = cluster.nodes[0].counters();
    eventually("the connection is gone", async || counters.connections.get() == 0).await;
    assert!(counters.sent_bytes.get() < sent.len() as u64);
    assert_eq!(counters.gets.get(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutdown_closes_connections_and_refuses_new_ones() {
    let cluster = cluster(1).await;
    let mut connection = cluster.connect(0).await;
    cluster.nodes[0].shutdown.trigger();
    eventually("the connection is no longer reusable", async || !connection.is_reusable()).await;
    eventually("serving ends", async || cluster.nodes[0].serving.is_finished()).await;
    let quick = Deadlines { connect: Duration::from_secs(1), ..Deadlines::default() };
    let dialer = cluster.dialer().with_deadlines(quick);
    let error = dialer.connect(&cluster.nodes[0].target()).await.unwrap_err();
    assert_eq!(error.kind(), Kind::Retry);
}
