//! Tests that nodes serve clients that speak version 1 of the bulk protocol (P12).

use common::net::Duplex;
use common::tls::{Role, expected_name};
use common::units::Span;
use dbfs_chunkserver::data_plane::server::settings::DataPlaneSettings;
use proto::bulk::blocks;
use proto::bulk::frame::{DATA_BYTES_MAX, FrameType, HEADER_BYTES, Header, PREFACE, RequestNumber};
use proto::bulk::message::{Body, Hello, PutEnd};
use proto::bulk::receipt::Receipt;
use proto::bulk::transport::FrameWriter;
use tokio::io::{AsyncReadExt, ReadHalf, WriteHalf};

use super::cluster_with;
use super::harness::{CLUSTER, CLUSTER_ID, Cluster, content, digest};

/// A client that sees every frame. The real frame reader hides PROGRESS frames.
struct RawClient {
    reading: ReadHalf<Box<dyn Duplex>>,
    writer: FrameWriter<WriteHalf<Box<dyn Duplex>>>,
}

impl RawClient {
    /// Connects to the first node, as a client that speaks only `version`.
    async fn connect(cluster: &Cluster, version: u32) -> Self {
        let stream = cluster.network.connect(&cluster.nodes[0].address).await.unwrap();
        let name = expected_name(&Role::Chunkserver(CLUSTER.to_owned())).unwrap();
        let stream = tokio_rustls::TlsConnector::from(cluster.client_tls()).connect(name, stream).await.unwrap();
        let stream: Box<dyn Duplex> = Box::new(stream);
        let (reading, writing) = tokio::io::split(stream);
        let mut client = Self { reading, writer: FrameWriter::new(writing) };
        client.writer.preface();
        let ours = Hello { version_min: version, version_max: version, ..Hello::of(CLUSTER_ID, None) };
        client.send(RequestNumber::CONNECTION, &ours).await;
        assert_eq!(client.read(PREFACE.len()).await, PREFACE.to_vec());
        let theirs = Hello::decode(&client.receive(FrameType::Hello).await.0).unwrap();
        assert!((theirs.version_min..=theirs.version_max).contains(&version), "{theirs:?}");
        client
    }

    async fn send<B: Body>(&mut self, request: RequestNumber, body: &B) {
        self.writer.control(request, body);
        self.writer.flush().await.unwrap();
    }

    /// Begins a put of unknown length to two nodes, and sends `data` in one frame.
    async fn begin_put(&mut self, cluster: &Cluster, attempt: u64, data: &[u8]) {
        let (request, begin) = (RequestNumber::new(1), cluster.put_request(attempt, None));
        self.writer.control(request, &begin);
        self.writer.data(request, 0, &blocks::checksums(begin.attempt, 0, data), data).await.unwrap();
        self.writer.flush().await.unwrap();
    }

    /// Returns the body and the payload of the next frame, which must be of the type `expected`.
    async fn receive(&mut self, expected: FrameType) -> (Vec<u8>, Vec<u8>) {
        let header: [u8; HEADER_BYTES] = self.read(HEADER_BYTES).await.try_into().unwrap();
        let header = Header::decode(&header).unwrap();
        assert_eq!(header.frame_type, expected);
        (self.read(header.body_length).await, self.read(header.data_length).await)
    }

    async fn read(&mut self, length: usize) -> Vec<u8> {
        let mut bytes = vec![0; length];
        self.reading.read_exact(&mut bytes).await.unwrap();
        bytes
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_of_version_1_writes_and_reads_without_progress_frames() {
    let settings = DataPlaneSettings { progress_period: Span::millis(10), ..DataPlaneSettings::default() };
    let cluster = cluster_with(2, settings).await;
    let data = content(DATA_BYTES_MAX, 1);
    let mut old = RawClient::connect(&cluster, 1).await;
    old.begin_put(&cluster, 1, &data).await;
    // A put that starts later receives a PROGRESS frame. If the node sent such frames to the old client, one would have
    // arrived by now.
    let mut new = RawClient::connect(&cluster, 2).await;
    new.begin_put(&cluster, 2, &data).await;
    new.receive(FrameType::Progress).await;

    let length = data.len() as u64;
    old.send(RequestNumber::new(1), &PutEnd { length, digest: digest(&data) }).await;
    let receipt = <Receipt as Body>::decode(&old.receive(FrameType::Stored).await.0).unwrap();
    assert_eq!((receipt.statement.length, receipt.copies.len()), (length, 2));

    old.send(RequestNumber::new(2), &cluster.get_request(0, 1, 0, length)).await;
    let mut found = Vec::new();
    while found.len() < data.len() {
        found.extend(old.receive(FrameType::Data).await.1);
    }
    old.receive(FrameType::GetEnd).await;
    assert!(found == data);
}
