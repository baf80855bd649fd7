//! A three-member etcd cluster on loopback with default settings, and a client for its gRPC API.
//!
//! The messages declare only the fields of `etcdserverpb` that the client uses. Reads are linearizable by default.

use std::process::{Command, Stdio};

use dbfs_tests::{Foreground, eventually, own_ports, transient};
use prost::Message;
use tempfile::TempDir;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};
use tonic_prost::ProstCodec;

const MEMBERS: u16 = 3;

pub(super) struct Cluster {
    _members: Vec<Foreground>,
    client_urls: Vec<String>,
    _directory: TempDir,
}

impl Cluster {
    pub(super) fn start() -> Self {
        let (directory, first) = (tempfile::tempdir().unwrap(), own_ports(2 * u32::from(MEMBERS)));
        let url = |offset: u16| format!("http://127.0.0.1:{}", first + offset);
        let peers: Vec<String> = (0..MEMBERS).map(|member| format!("{member}={}", url(MEMBERS + member))).collect();
        let start = |member: u16| {
            let (name, client, peer) = (member.to_string(), url(member), url(MEMBERS + member));
            let mut etcd = Command::new("etcd");
            etcd.args(["--name", &name, "--initial-cluster", &peers.join(",")]);
            etcd.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
            etcd.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
            etcd.arg("--data-dir").arg(directory.path().join(&name));
            Foreground(etcd.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
        };
        let members = (0..MEMBERS).map(start).collect();
        Self { _members: members, client_urls: (0..MEMBERS).map(url).collect(), _directory: directory }
    }

    /// Connects to the leader, or to a follower.
    pub(super) async fn connect(&self, to_leader: bool) -> Client {
        eventually("a leader of etcd", async || {
            for url in &self.client_urls {
                let mut client = Client(Grpc::new(transient(Endpoint::new(url.clone()).unwrap().connect().await)?));
                let status: StatusResponse = transient(client.call("/etcdserverpb.Maintenance/Status", ()).await)?;
                if status.leader != 0 && (status.header?.member_id == status.leader) == to_leader {
                    return Some(client);
                }
            }
            None
        })
        .await
    }
}

#[derive(Clone)]
pub(super) struct Client(Grpc<Channel>);

impl Client {
    pub(super) async fn get(&mut self, key: String) -> Option<Vec<u8>> {
        let mut range: RangeResponse = self.call("/etcdserverpb.KV/Range", KeyRequest { key }).await.unwrap();
        range.kvs.pop().map(|pair| pair.value)
    }

    pub(super) async fn put(&mut self, key: String, value: &[u8]) {
        self.call("/etcdserverpb.KV/Put", PutRequest { key, value: value.to_vec() }).await.unwrap()
    }

    pub(super) async fn delete(&mut self, key: String) {
        self.call("/etcdserverpb.KV/DeleteRange", KeyRequest { key }).await.unwrap()
    }

    async fn call<Q, R>(&mut self, path: &'static str, request: Q) -> Result<R, Status>
    where
        Q: Message + 'static,
        R: Message + Default + 'static,
    {
        self.0.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let reply = self.0.unary(Request::new(request), PathAndQuery::from_static(path), ProstCodec::default()).await?;
        Ok(reply.into_inner())
    }
}

/// A `RangeRequest` or a `DeleteRangeRequest` for one key.
#[derive(Clone, Message)]
struct KeyRequest {
    #[prost(string, tag = "1")]
    key: String,
}

#[derive(Clone, Message)]
struct PutRequest {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

#[derive(Clone, Message)]
struct RangeResponse {
    #[prost(message, repeated, tag = "2")]
    kvs: Vec<KeyValue>,
}

#[derive(Clone, Message)]
struct KeyValue {
    #[prost(bytes = "vec", tag = "5")]
    value: Vec<u8>,
}

#[derive(Clone, Message)]
struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<ResponseHeader>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

#[derive(Clone, Message)]
struct ResponseHeader {
    #[prost(uint64, tag = "2")]
    member_id: u64,
}
