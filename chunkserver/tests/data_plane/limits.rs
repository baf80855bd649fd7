//! Tests that memory, connections and waiting times are limited (P10).

use std::time::Duration;

use common::error::Kind;
use common::ids::NodeId;
use common::tls::Role;
use common::units::{ByteCount, Span};
use dbfs_chunkserver::data_plane::server::settings::DataPlaneSettings;
use dbfs_tests::eventually;
use proto::bulk::blocks;
use proto::bulk::error::Error;
use proto::bulk::frame::{FrameType, HEADER_BYTES, RequestNumber};
use proto::bulk::handshake;
use proto::bulk::message::{Failure, Goodbye, Hello};
use proto::bulk::pool::{Limits, Pool};
use proto::bulk::transport::{FrameReader, FrameWriter};
use tokio::io::AsyncWriteExt;

use super::harness::{CLUSTER, CLUSTER_ID, Cluster, attempt_id, content, get, put, send_frame, start_partial_put};
use super::{cluster, cluster_with};

/// The timeout under test. All others keep their defaults.
const TIMEOUT: Span = Span::seconds(1);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_beyond_the_memory_limit_are_refused_as_busy() {
    // Enough frames to exceed the capacity of the socket buffers.
    const FRAMES: u32 = 48;
    let settings = DataPlaneSettings {
        write_in_flight_bytes_max: ByteCount::mib(16),
        put_buffers_max: 3,
        admission_wait_max: Span::millis(50),
        principal_share_percent: 100,
        ..DataPlaneSettings::default()
    };
    let cluster = cluster_with(2, settings).await;
    let (mut connections, mut refused) = (Vec::new(), 0);
    for attempt in 1..=6 {
        let mut connection = cluster.connect(0).await;
        let begin = cluster.put_request(attempt, None);
        let mut sending = connection.put(&begin).unwrap();
        let mut outcome = Ok(());
        // An admitted put reads every frame. A waiting put reads none, so `send` stalls until the put is refused.
        for number in 0..FRAMES {
            if outcome.is_ok() {
                outcome = send_frame(&mut sending, &begin, number).await;
            }
        }
        match outcome {
            Ok(()) => connections.push(connection),
            Err(error) => {
                assert_eq!(error.kind(), Kind::Busy, "{error}");
                assert!(error.retry_after() > Duration::ZERO);
                assert!(connection.is_reusable());
                refused += 1;
            }
        }
    }
    // Half of the 16 MiB is for clients. Each put may hold three buffers of slightly more than 1 MiB.
    assert_eq!((connections.len(), refused), (2, 4));
    for node in &cluster.nodes {
        assert!(node.counters().in_flight_bytes.get() <= 8 << 20);
    }
    drop(connections);
    eventually("all memory is released", async || cluster.is_idle()).await;
    put(&mut cluster.connect(0).await, &cluster.put_request(9, None), &content(100, 1)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_client_is_disconnected() {
    // An idle connection.
    let cluster = cluster_with(1, DataPlaneSettings { idle_timeout: TIMEOUT, ..DataPlaneSettings::default() }).await;
    let mut connection = cluster.connect(0).await;
    eventually("the idle connection is closed", async || !connection.is_reusable()).await;
    let request = cluster.get_request(0, 1, 0, 1);
    assert!(get(&mut connection, &request).await.is_err());
    eventually("the idle connection is released", async || cluster.nodes[0].counters().connections.get() == 0).await;
    // A put that stalls.
    let cluster =
        cluster_with(2, DataPlaneSettings { progress_timeout: TIMEOUT, ..DataPlaneSettings::default() }).await;
    let counters = cluster.nodes[0].counters();
    let mut connection = cluster.connect(0).await;
    let begin = cluster.put_request(1, None);
    let mut sending = start_partial_put(&mut connection, &begin, 1).await;
    eventually("the put has begun", async || counters.received_bytes.get() > 0).await;
    eventually("the stalled put is cancelled", async || counters.in_flight_bytes.get() == 0).await;
    let error = loop {
        if let Err(error) = send_frame(&mut sending, &begin, 1).await {
            break error;
        }
    };
    assert!(matches!(error, Error::Refused { .. } | Error::Broken { .. }), "{error}");
    drop(connection);
    eventually("the stalled connection is released", async || counters.connections.get() == 0).await;
    // A connection that never starts TLS.
    let cluster =
        cluster_with(1, DataPlaneSettings { handshake_timeout: TIMEOUT, ..DataPlaneSettings::default() }).await;
    let counters = cluster.nodes[0].counters();
    let silent = cluster.network.connect(&cluster.nodes[0].address).await.unwrap();
    let mut reader = FrameReader::new(silent);
    assert!(reader.preface().await.is_err());
    eventually("all connections are gone", async || counters.connections.get() == 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_reader_is_disconnected() {
    let cluster =
        cluster_with(1, DataPlaneSettings { progress_timeout: TIMEOUT, ..DataPlaneSettings::default() }).await;
    let sent = cluster.store_one_copy(32 << 20).await;
    let mut connection = cluster.connect(0).await;
    let request = cluster.get_request(0, 1, 0, sent.len() as u64);
    let reading = connection.get(&request).await.unwrap();
    let counters = cluster.nodes[0].counters();
    eventually("the connection is gone", async || counters.connections.get() == 0).await;
    drop(reading);
    assert!(counters.sent_bytes.get() < sent.len() as u64);
}

type Halves = (
    FrameReader<tokio::io::ReadHalf<Box<dyn common::net::Duplex>>>,
    FrameWriter<tokio::io::WriteHalf<Box<dyn common::net::Duplex>>>,
);

/// Opens a connection to send frames that the real client would not send.
pub(crate) async fn connect_raw(cluster: &Cluster) -> Halves {
    connect_raw_as(cluster, 0, None).await
}

/// Opens a connection like [`connect_raw`], but to `node`, and claims to be the node `me`.
async fn connect_raw_as(cluster: &Cluster, node: usize, me: Option<NodeId>) -> Halves {
    let tls = cluster.node_tls(1);
    let stream = cluster.network.connect(&cluster.nodes[node].address).await.unwrap();
    let name = common::tls::expected_name(&Role::Chunkserver(CLUSTER.to_owned())).unwrap();
    let stream = tokio_rustls::TlsConnector::from(tls).connect(name, stream).await.unwrap();
    let stream: Box<dyn common::net::Duplex> = Box::new(stream);
    let (reading, writing) = tokio::io::split(stream);
    let (mut reader, mut writer) = (FrameReader::new(reading), FrameWriter::new(writing));
    handshake::ask(&mut reader, &mut writer, &Hello::of(CLUSTER_ID, me)).await.unwrap();
    (reader, writer)
}

/// The client's pool also limits its connections, and reuses only those whose last request is complete.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pool_limits_its_connections() {
    let cluster = cluster(1).await;
    let limits = Limits { connections_max: 2, wait_max: Duration::from_millis(50), ..Limits::default() };
    let pool = Pool::new(cluster.dialer(), limits);
    let target = cluster.nodes[0].target();
    let (mut one, other) = (pool.connection(&target).await.unwrap(), pool.connection(&target).await.unwrap());
    let none = pool.connection(&target).await.unwrap_err();
    assert!(matches!(none, Error::NoneFree { .. }), "{none}");
    assert_eq!(none.kind(), Kind::Busy);
    drop(other);
    drop(one.put(&cluster.put_request_at(0, None, 1, None)).unwrap());
    drop(one);
    assert_eq!(pool.connections(), 1, "the connection with an unfinished put must not be kept");
    let mut again = pool.connection(&target).await.unwrap();
    let begin = cluster.put_request_at(0, None, 2, None);
    put(&mut again, &begin, &content(1000, 1)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn malformed_frame_closes_the_connection() {
    let cluster = cluster(1).await;
    let garbage = [0x55; HEADER_BYTES];
    let (mut reader, writer) = connect_raw(&cluster).await;
    let mut stream = writer.into_inner();
    stream.write_all(&garbage).await.unwrap();
    stream.flush().await.unwrap();
    let frame = reader.next().await.unwrap().unwrap();
    let goodbye: Goodbye = frame.decode().unwrap();
    assert_eq!((goodbye.kind, goodbye.code.as_str()), (Kind::Invalid, "E_MALFORMED"));
    assert!(reader.next().await.unwrap().is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn excess_requests_and_reused_request_numbers_are_refused() {
    let settings = DataPlaneSettings { requests_per_connection_max: 2, ..DataPlaneSettings::default() };
    let cluster = cluster_with(1, settings).await;
    let (mut reader, mut writer) = connect_raw(&cluster).await;
    // Puts whose blocks never arrive.
    for number in 1..=3 {
        let begin = cluster.put_request_at(0, None, number, None);
        writer.control(RequestNumber::new(number as u32), &begin);
    }
    writer.flush().await.unwrap();
    let frame = reader.next().await.unwrap().unwrap();
    let failure: Failure = frame.decode().unwrap();
    assert_eq!((failure.kind, failure.code.as_str()), (Kind::Busy, "E_REQUESTS_BUSY"));
    assert_eq!(frame.request, RequestNumber::new(3));
    // A new request that reuses the number of a request in progress does not replace that request.
    writer.control(RequestNumber::new(1), &cluster.put_request_at(0, None, 4, None));
    writer.flush().await.unwrap();
    let goodbye: Goodbye = reader.next().await.unwrap().unwrap().decode().unwrap();
    assert_eq!(goodbye.code, "E_MALFORMED");
}

/// New connections evict those that are silent or have only sent a hello frame, even before the timeout.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_connections_do_not_lock_out_clients() {
    let settings = DataPlaneSettings {
        unauthenticated_connections_max: 2,
        handshake_timeout: Span::seconds(60),
        ..DataPlaneSettings::default()
    };
    let cluster = cluster_with(2, settings).await;
    let (mut silent, mut greeted) = (Vec::new(), Vec::new());
    for node in &cluster.nodes {
        for _ in 0..50 {
            silent.push(cluster.network.connect(&node.address).await.unwrap());
        }
    }
    for _ in 0..4 {
        greeted.push(cluster.connect(0).await);
    }
    // The primary reaches its delegate, too.
    let mut connection = cluster.connect(0).await;
    put(&mut connection, &cluster.put_request(1, None), &content(1000, 1)).await.unwrap();
    assert!(cluster.nodes[0].plane.slots().evicted() >= 50);
    for _ in 0..3 {
        greeted.push(cluster.connect(0).await);
    }
    assert!(connection.is_reusable(), "a connection that has presented a grant must not be evicted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trickle_of_small_frames_is_refused() {
    let cluster = cluster(1).await;
    let (mut reader, mut writer) = connect_raw(&cluster).await;
    let request = RequestNumber::new(1);
    writer.control(request, &cluster.put_request_at(0, None, 1, None));
    let data = content(65_536, 1);
    for block in 0..64 {
        let sums = blocks::checksums(attempt_id(1), block, &data);
        writer.data(request, block, &sums, &data).await.unwrap();
    }
    writer.flush().await.unwrap();
    let frame = reader.next().await.unwrap().unwrap();
    let failure: Failure = frame.decode().unwrap();
    assert_eq!(failure.kind, Kind::Invalid);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancelled_get_stops_sending() {
    // The second get is served once the first has ended.
    let settings = DataPlaneSettings { gets_in_flight_max: 1, ..DataPlaneSettings::default() };
    let cluster = cluster_with(1, settings).await;
    let sent = cluster.store_one_copy(32 << 20).await;
    let (mut reader, mut writer) = connect_raw(&cluster).await;
    let (first, second) = (RequestNumber::new(1), RequestNumber::new(2));
    writer.control(first, &cluster.get_request(0, 1, 0, sent.len() as u64));
    writer.flush().await.unwrap();
    let begun = reader.next().await.unwrap().unwrap();
    assert_eq!((begun.frame_type, begun.request), (FrameType::Data, first));
    writer.cancel(first);
    writer.control(second, &cluster.get_request(0, 1, 0, 1));
    writer.flush().await.unwrap();
    let mut blocks = 0;
    loop {
        let frame = reader.next().await.unwrap().unwrap();
        match (frame.frame_type, frame.request == first) {
            (FrameType::Data, true) => blocks += frame.data_length,
            (FrameType::Data, false) => {}
            (ended, of_first) => {
                assert_eq!((ended, of_first), (FrameType::GetEnd, false));
                break;
            }
        }
    }
    assert!(blocks < sent.len());
    eventually("the node has counted the get", async || cluster.nodes[0].counters().gets.get() == 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_beyond_the_limit_are_refused_with_a_reason() {
    let settings =
        DataPlaneSettings { client_connections_max: 1, peer_connections_max: 1, ..DataPlaneSettings::default() };
    let cluster = cluster_with(2, settings).await;
    // Nodes have their own connection limit. This client takes the only client slot, but its put still reaches the
    // delegate.
    let mut held = cluster.connect(0).await;
    put(&mut held, &cluster.put_request(1, None), &content(100_000, 1)).await.unwrap();
    let (mut reader, mut writer) = connect_raw(&cluster).await;
    writer.control(RequestNumber::new(1), &cluster.get_request(0, 1, 0, 1));
    writer.flush().await.unwrap();
    let goodbye: Goodbye = reader.next().await.unwrap().unwrap().decode().unwrap();
    assert_eq!((goodbye.kind, goodbye.code.as_str()), (Kind::Busy, "E_CONNECTIONS_BUSY"));
    assert!(goodbye.retry_after > Duration::ZERO);
    assert!(held.is_reusable());
    // The primary's connection occupies the delegate's only slot for nodes.
    let (mut reader, _writer) = connect_raw_as(&cluster, 1, Some(NodeId::new(1))).await;
    let goodbye: Goodbye = reader.next().await.unwrap().unwrap().decode().unwrap();
    assert_eq!(goodbye.code, "E_CONNECTIONS_BUSY");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_connection_takes_no_new_requests() {
    let settings = DataPlaneSettings { connection_age_max: Span::millis(200), ..DataPlaneSettings::default() };
    let cluster = cluster_with(1, settings).await;
    let mut old = cluster.connect(0).await;
    let mut number = 1;
    let error = loop {
        match put(&mut old, &cluster.put_request_at(0, None, number, None), &content(1000, number)).await {
            Ok(_) => number += 1,
            Err(error) => break error,
        }
    };
    let Error::Refused { goodbye, .. } = &error else { panic!("{error}") };
    assert_eq!((goodbye.kind, goodbye.code.as_str()), (Kind::Retry, "E_OLD_CONNECTION"));
    // A pool replaces a connection before it gets too old, and lets the requests on the old connection finish.
    let pool = Pool::new(cluster.dialer(), Limits { age_max: Duration::ZERO, ..Limits::default() });
    let target = cluster.nodes[0].target();
    let _first = pool.pipeline(&target).await.unwrap();
    let _second = pool.pipeline(&target).await.unwrap();
    eventually("both connections are open", async || cluster.nodes[0].counters().connections.get() == 2).await;
}
