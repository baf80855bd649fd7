//! Tests a node with little memory and many clients: all clients are served, and none locks the others out (P10).

use std::sync::Arc;
use std::time::Duration;

use chunkstore::record::RecordMeta;
use chunkstore::writer::Begun;
use common::error::Kind;
use common::ids::{ReplicaId, UserId};
use common::task;
use common::units::{ByteCount, Span};
use dbfs_chunkserver::data_plane::server::settings::DataPlaneSettings;
use dbfs_tests::eventually;
use proto::bulk::blocks;
use proto::bulk::dial::{Connection, Deadlines};
use proto::bulk::error::Error;
use proto::bulk::frame::{DATA_BYTES_MAX, RequestNumber};
use proto::bulk::grant::Operation;
use proto::bulk::message::{Failure, GetRequest, PutBegin};

use super::cluster_with;
use super::harness::{Cluster, content, digest, get, put, read_until_error, send_frame, start_partial_put};
use super::limits::connect_raw;

fn low_memory_settings() -> DataPlaneSettings {
    DataPlaneSettings {
        // Memory for the buffers of two client puts.
        write_in_flight_bytes_max: ByteCount::mib(16),
        principal_share_percent: 100,
        progress_period: Span::millis(40),
        gets_in_flight_max: 4,
        ..DataPlaneSettings::default()
    }
}

/// Sixteen clients compete for the memory of two puts. Each keeps its position in the queue and is served. The clients
/// would give up on a node that stays silent for long, but they get PROGRESS frames while they wait.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_clients_share_few_slots_and_all_succeed() {
    let cluster = Arc::new(cluster_with(2, low_memory_settings()).await);
    let quick =
        Deadlines { frame: Duration::from_millis(800), answer: Duration::from_millis(1600), ..Deadlines::default() };
    let held = exhaust_client_memory(&cluster).await;
    let clients = (100..116).map(|attempt| {
        let cluster = Arc::clone(&cluster);
        task::spawn(async move {
            let target = cluster.nodes[0].target();
            let dialer = cluster.dialer().with_deadlines(quick);
            let mut connection = dialer.connect(&target).await.unwrap();
            let sent = content(2 * DATA_BYTES_MAX + 5, attempt);
            put(&mut connection, &cluster.put_request(attempt, None), &sent).await
        })
    });
    let clients: Vec<_> = clients.collect();
    // Sleep for longer than any client would wait for a silent node.
    cluster.clock.sleep(Duration::from_millis(1200)).await;
    drop(held);
    for client in clients {
        client.await.unwrap().unwrap();
    }
}

/// Writes `content` directly to the store of node 0, so that the time limits of a put do not apply.
async fn store(cluster: &Cluster, attempt: u64, content: &bytes::Bytes) {
    let grant = cluster.grant(0, attempt, Operation::Read);
    let meta = RecordMeta {
        replica: ReplicaId::first(grant.attempt),
        upload: grant.upload,
        version: grant.version,
        index: grant.index,
        path_hint: String::new(),
    };
    let beginning = cluster.nodes[0].store.begin(meta, content.len() as u64, None);
    let Begun::Writing(mut writer) = beginning.await.unwrap() else {
        panic!("stored before");
    };
    let mut first_block = 0;
    for at in (0..content.len()).step_by(DATA_BYTES_MAX) {
        let data = content.slice(at..content.len().min(at + DATA_BYTES_MAX));
        let sums = blocks::checksums(grant.attempt, first_block, &data);
        first_block += sums.len() as u32;
        writer.append(data, &sums).await.unwrap();
    }
    writer.finish(digest(content)).await.unwrap();
}

/// Clients that hold all of a node's client memory must not block puts from other nodes. Otherwise two nodes that wait
/// for each other would deadlock.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_load_does_not_block_puts_between_nodes() {
    let settings = DataPlaneSettings { admission_wait_max: Span::millis(100), ..low_memory_settings() };
    let cluster = cluster_with(2, settings).await;
    let held = exhaust_client_memory(&cluster).await;
    let further = cluster.put_request(8, None);
    let error = put(&mut cluster.connect(0).await, &further, &content(1000, 8)).await.unwrap_err();
    assert_eq!(error.kind(), Kind::Busy, "{error}");
    let through_the_other = cluster.put_request_at(1, Some(0), 9, None);
    let receipt = put(&mut cluster.connect(1).await, &through_the_other, &content(1000, 9)).await;
    assert_eq!(receipt.unwrap().copies.len(), 2);
    drop(held);
}

/// Small puts of all users go through one connection between two nodes. If one user's share of the delegate's memory is
/// used up, only that user waits.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_at_the_memory_limit_does_not_delay_forwarded_puts_of_others() {
    let settings = DataPlaneSettings { principal_share_percent: 10, ..low_memory_settings() };
    let cluster = Arc::new(cluster_with(3, settings).await);
    let (primary, delegate) = (&cluster.nodes[0], &cluster.nodes[1]);
    let mut large = cluster.connect(2).await;
    let begin = cluster.put_request_at(2, Some(1), 1, None);
    let holding = start_partial_put(&mut large, &begin, 1).await;
    let received = || delegate.counters().received_bytes.get();
    eventually("the delegate receives the frame", async || received() >= DATA_BYTES_MAX as u64).await;

    let same_user = task::spawn({
        let cluster = Arc::clone(&cluster);
        async move {
            let begin = cluster.put_request_at(0, Some(1), 2, Some(1000));
            put(&mut cluster.connect(0).await, &begin, &content(1000, 2)).await
        }
    });
    eventually("the small put is forwarded", async || primary.counters().forwarded_bytes.get() >= 1000).await;
    for attempt in 10..20 {
        let begin = cluster.put_request_as(UserId::new(2), 0, Some(1), attempt, Some(1000));
        let receipt = put(&mut cluster.connect(0).await, &begin, &content(1000, attempt)).await;
        assert_eq!(receipt.unwrap().copies.len(), 2);
    }
    assert!(!same_user.is_finished());
    holding.abort().await.unwrap();
    assert_eq!(same_user.await.unwrap().unwrap().copies.len(), 2);
}

/// Starts puts that reserve all memory for clients and then send nothing more.
async fn exhaust_client_memory(cluster: &Cluster) -> Vec<Connection> {
    start_stalled_puts(cluster, [1, 2].map(|attempt| cluster.put_request(attempt, None))).await
}

/// Starts two puts that send one frame and then nothing more.
async fn start_stalled_puts(cluster: &Cluster, puts: [PutBegin; 2]) -> Vec<Connection> {
    let mut held = Vec::new();
    for begin in &puts {
        let mut connection = cluster.connect(0).await;
        start_partial_put(&mut connection, begin, 1).await;
        held.push(connection);
    }
    let received = || cluster.nodes[0].counters().received_bytes.get();
    eventually("both puts are in progress", async || received() >= 2 * DATA_BYTES_MAX as u64).await;
    held
}

/// Starts `count` gets of user 7 that are never read.
async fn start_stalled_gets(cluster: &Cluster, count: usize, length: usize) -> Vec<Connection> {
    let mut stuck = Vec::new();
    for _ in 0..count {
        let mut connection = cluster.connect(0).await;
        drop(connection.get(&get_request_as(cluster, 7, length as u64)).await.unwrap());
        stuck.push(connection);
    }
    stuck
}

/// Two users hold all memory and would keep it for an hour. A third user is served anyway.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_writer_is_evicted_for_a_waiting_one() {
    let hour = Span::seconds(3600);
    let settings = DataPlaneSettings {
        principal_share_percent: 50,
        progress_timeout: hour,
        transfer_grace: hour,
        ..low_memory_settings()
    };
    let cluster = cluster_with(1, settings).await;
    let begin = |user, attempt| cluster.put_request_as(UserId::new(user), 0, None, attempt, None);
    let _held = start_stalled_puts(&cluster, [begin(7, 1), begin(8, 2)]).await;
    put(&mut cluster.connect(0).await, &begin(9, 3), &content(1000, 3)).await.unwrap();
    assert_eq!(cluster.nodes[0].counters().slow_peers_ended.get(), 1, "evicting one slow peer is enough");
}

/// One user has enough stalled readers to use up the read memory.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_readers_do_not_starve_others_of_memory() {
    let settings = DataPlaneSettings { progress_timeout: Span::seconds(3600), ..DataPlaneSettings::default() };
    let cluster = cluster_with(1, settings).await;
    let sent = cluster.store_one_copy(48 << 20).await;
    let _stuck = start_stalled_gets(&cluster, 60, sent.len()).await;
    let sent_bytes = || cluster.nodes[0].counters().sent_bytes.get();
    eventually("the stalled readers are served", async || sent_bytes() > 60 << 20).await;
    // Wait until the node stops sending, because memory may still become free until then.
    let mut before = 0;
    while sent_bytes() != before {
        before = sent_bytes();
        cluster.clock.sleep(Duration::from_millis(500)).await;
    }
    let read = get(&mut cluster.connect(0).await, &get_request_as(&cluster, 8, 10)).await.unwrap();
    assert_eq!(read, sent[..10]);
}

fn get_request_as(cluster: &Cluster, principal: u64, length: u64) -> GetRequest {
    let mut grant = cluster.grant(0, 1, Operation::Read);
    grant.principal.user = UserId::new(principal);
    cluster.get_request_with(grant, length)
}

/// Opens a connection, and reads one byte over it as `principal`.
async fn connect_and_read(cluster: &Cluster, principal: u64) -> Connection {
    let mut connection = cluster.connect(0).await;
    get(&mut connection, &get_request_as(cluster, principal, 1)).await.unwrap();
    connection
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_user_cannot_take_all_read_slots() {
    let settings = DataPlaneSettings {
        principal_share_percent: 75,
        admission_wait_max: Span::millis(100),
        ..low_memory_settings()
    };
    let cluster = cluster_with(1, settings).await;
    let sent = cluster.store_one_copy(32 << 20).await;
    let _stuck = start_stalled_gets(&cluster, 3, sent.len()).await;
    let counters = cluster.nodes[0].counters();
    eventually("the stalled readers are served", async || counters.sent_bytes.get() > 3 << 20).await;
    let mut connection = cluster.connect(0).await;
    let error = get(&mut connection, &get_request_as(&cluster, 7, 10)).await.unwrap_err();
    assert_eq!(error.kind(), Kind::Busy, "{error}");
    assert!(error.retry_after() > Duration::ZERO);
    let other = get(&mut connection, &get_request_as(&cluster, 8, 10)).await.unwrap();
    assert_eq!(other, sent[..10]);
}

/// A node with one byte stored, `count_max` slots for client connections, and one slot for a connection without a
/// grant.
async fn with_connections(count_max: u32) -> Cluster {
    let settings = DataPlaneSettings {
        unauthenticated_connections_max: 1,
        client_connections_max: count_max,
        ..DataPlaneSettings::default()
    };
    let cluster = cluster_with(1, settings).await;
    cluster.store_one_copy(1).await;
    let counters = cluster.nodes[0].counters();
    eventually("no connection is left", async || counters.connections.get() == 0).await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_user_does_not_take_all_connections() {
    let cluster = with_connections(4).await;
    let mut held = Vec::new();
    for _ in 0..3 {
        held.push(connect_and_read(&cluster, 7).await);
    }
    let begin = cluster.put_request_as(UserId::new(7), 0, None, 2, None);
    // Open the connections one at a time, because there is only one slot for a connection without a grant.
    let mut reading = cluster.connect(0).await;
    let read = get(&mut reading, &get_request_as(&cluster, 7, 1)).await.unwrap_err();
    let mut writing = cluster.connect(0).await;
    let written = put(&mut writing, &begin, b"y").await.unwrap_err();
    for error in [read, written] {
        let Error::Refused { goodbye, .. } = error else {
            panic!("{error}");
        };
        assert_eq!((goodbye.kind, goodbye.code.as_str()), (Kind::Busy, "E_CONNECTIONS_BUSY"));
        assert!(goodbye.retry_after > Duration::ZERO);
    }
    assert!(!reading.is_reusable() && !writing.is_reusable(), "refused connections must not be reusable");
    // A second user gets the last slot. A third user evicts a connection of the user who has the most.
    let mut other = connect_and_read(&cluster, 8).await;
    assert!(held.iter_mut().all(Connection::is_reusable));
    let third = connect_and_read(&cluster, 9).await;
    eventually("the first connection is evicted", async || !held[0].is_reusable()).await;
    assert!(held[1].is_reusable() && held[2].is_reusable() && other.is_reusable());
    // Once a connection of the first user ends, the user may open another one.
    drop((held.pop(), third));
    eventually("two connections close", async || cluster.nodes[0].counters().connections.get() == 2).await;
    connect_and_read(&cluster, 7).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_without_a_grant_are_evicted_for_authenticated_ones() {
    let cluster = with_connections(3).await;
    let mut silent = cluster.connect(0).await;
    // A client that requests a chunk for which its grant is not valid, and never reads.
    let (_reader, mut writer) = connect_raw(&cluster).await;
    let foreign = cluster.get_request_with(cluster.grant(0, 5, Operation::Read), 1);
    writer.control(RequestNumber::new(1), &foreign);
    writer.flush().await.unwrap();
    let mut connections = Vec::new();
    for principal in 7..10 {
        connections.push(connect_and_read(&cluster, principal).await);
    }
    eventually("the silent connection is evicted", async || !silent.is_reusable()).await;
    // Now every connection has presented a valid grant, so none is evicted.
    let mut refused = cluster.connect(0).await;
    let error = get(&mut refused, &get_request_as(&cluster, 10, 1)).await.unwrap_err();
    assert!(error.kind().is_passing(), "{error}");
    assert!(connections.iter_mut().all(Connection::is_reusable));
}

/// A connection is evicted even if it cannot be closed cleanly because its client does not read.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connection_that_never_reads_is_evicted() {
    let cluster = with_connections(1).await;
    let (_reader, mut writer) = connect_raw(&cluster).await;
    let without_grant = GetRequest { grant: Vec::new(), ..get_request_as(&cluster, 9, 1) };
    let data = vec![1; DATA_BYTES_MAX];
    let sums = [0; 16];
    let mut number = RequestNumber::new(1);
    // Send until the node can no longer write its refusals and stops reading.
    loop {
        for _ in 0..5000 {
            number = number.next();
            writer.control(number, &without_grant);
        }
        let writing = writer.data(number, 0, &sums, &data);
        let written = cluster.clock.timeout(Duration::from_secs(1), writing).await;
        if written.is_none() {
            break;
        }
    }
    connect_and_read(&cluster, 7).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfer_below_the_minimum_rate_is_aborted() {
    let settings = DataPlaneSettings {
        transfer_grace: Span::millis(300),
        bytes_per_second_min: ByteCount::mib(64),
        ..low_memory_settings()
    };
    let cluster = cluster_with(1, settings).await;
    let sent = content(32 << 20, 1);
    let begin = cluster.put_request_at(0, None, 1, None);
    // Each frame arrives soon enough not to count as a stall, but the transfer as a whole is too slow.
    let mut connection = cluster.connect(0).await;
    let mut sending = connection.put(&begin).unwrap();
    let mut frame = 0;
    let error = loop {
        if let Err(error) = send_frame(&mut sending, &begin, frame).await {
            break error;
        }
        frame += 1;
        cluster.clock.sleep(Duration::from_millis(100)).await;
    };
    assert!(error.to_string().contains("slow"), "{error}");
    // Each frame is read soon enough, but the transfer as a whole is too slow.
    store(&cluster, 3, &sent).await;
    let request = cluster.get_request(0, 3, 0, sent.len() as u64);
    let mut connection = cluster.connect(0).await;
    let mut reading = connection.get(&request).await.unwrap();
    let error = read_until_error(&mut reading, Duration::from_millis(100)).await;
    assert!(error.to_string().contains("slow"), "{error}");
    // A small put whose data never arrives, on a connection that is not silent.
    let (mut reader, mut writer) = connect_raw(&cluster).await;
    writer.control(RequestNumber::new(1), &cluster.put_request_at(0, None, 2, Some(1000)));
    let chatting = async {
        loop {
            writer.cancel(RequestNumber::new(99));
            writer.flush().await.unwrap();
            cluster.clock.sleep(Duration::from_millis(50)).await;
        }
    };
    let frame = tokio::select! {
        frame = reader.next() => frame.unwrap().unwrap(),
        () = chatting => unreachable!(),
    };
    let failure: Failure = frame.decode().unwrap();
    assert_eq!((failure.kind, failure.code.as_str()), (Kind::Retry, "E_TOO_SLOW"));
    eventually("all memory is released", async || cluster.nodes[0].counters().in_flight_bytes.get() == 0).await;
}
