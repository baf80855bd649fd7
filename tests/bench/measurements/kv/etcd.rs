//! A client for the gRPC API of etcd.
//!
//! The messages declare only the fields of `etcdserverpb` that the client uses. Reads are linearizable by default.

use dbfs_tests::{eventually, transient};
use prost::Message;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};
use tonic_prost::ProstCodec;

use crate::systems::Server;

/// Connects to the leader, or to a follower.
pub(super) async fn connect(cluster: &Server, to_leader: bool) -> Client {
    eventually("a leader of etcd", async || {
        for address in &cluster.addresses {
            let endpoint = Endpoint::new(format!("http://{address}")).unwrap();
            let mut client = Client(Grpc::new(transient(endpoint.connect().await)?));
            let status: StatusResponse = transient(client.call("/etcdserverpb.Maintenance/Status", ()).await)?;
            if status.leader != 0 && (status.header?.member_id == status.leader) == to_leader {
                return Some(client);
            }
        }
        None
    })
    .await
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
