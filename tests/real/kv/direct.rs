//! Sends requests to one chosen node, without the routing, the retries and the checks of the client library.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use common::error::Kind;
use common::random::Random;
use common::time::Clock;
use common::tls::Role;
use dbfs_tests::{Installation, eventually, transient};
use parking_lot::Mutex;
use proto::error::{ErrorCode, RpcError};
use proto::kv::v1::kv_client::KvClient;
use proto::kv::v1::operation::Change;
use proto::kv::v1::stores_client::StoresClient;
use proto::kv::v1::{ExecuteReply, ExecuteRequest, OpenStoreReply, OpenStoreRequest, Operation, Put, Target, WriteId};

use super::setup::log_in;
use crate::rights::callers::Caller;

/// Needed because a paused or partitioned node never answers.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// How a node must answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Mode {
    /// As the leader, or by forwarding to the leader.
    Forward,
    /// Only as the leader.
    Leader,
    /// Only from its own replica, which may be outdated.
    Stale,
}

/// The administrator's connections to all nodes, at their current addresses.
pub(super) struct DirectClient {
    store: String,
    admin: Caller,
    supernode: StoresClient,
    nodes: BTreeMap<String, KvClient>,
    /// The cached reply that holds the store's ticket. The cache is cleared after every failure, because the ticket may
    /// have expired.
    opened: Mutex<Option<OpenStoreReply>>,
}

impl DirectClient {
    pub(super) async fn connect(installation: &Installation, store: &str) -> Self {
        let mut admin = Caller::client(installation, "admin", &[]);
        admin.token = log_in(installation).await.1;
        let (supernode, nodes) = installation.processes.split_first().unwrap();
        let nodes = nodes.iter().map(|node| {
            (node.name.clone(), KvClient::new(admin.channel(&node.control, &Role::Chunkserver(node.cluster.clone()))))
        });
        Self {
            store: store.to_owned(),
            supernode: StoresClient::new(admin.channel(&supernode.control, &Role::Supernode)),
            nodes: nodes.collect(),
            admin,
            opened: Mutex::default(),
        }
    }

    async fn open(&self) -> Result<OpenStoreReply, RpcError> {
        let known = self.opened.lock().clone();
        if let Some(opened) = known {
            return Ok(opened);
        }
        let request = self.admin.request(OpenStoreRequest { name: self.store.clone() });
        let opened = self.supernode.clone().open_store(request).await?.into_inner();
        Ok(self.opened.lock().insert(opened).clone())
    }

    pub(super) async fn new_write_id(&self) -> WriteId {
        let session = Random::system().bytes::<16>().to_vec().into();
        WriteId { session, sequence: 1, born_millis: self.open().await.unwrap().issued_millis }
    }

    /// A connection to `node`, and a target that lets it forward requests.
    pub(super) async fn forwarder(&self, node: &str) -> (KvClient, Target) {
        self.opened.lock().take();
        (self.nodes[node].clone(), Target { ticket: self.open().await.unwrap().ticket, ..Target::default() })
    }

    pub(super) async fn execute(
        &self,
        node: &str,
        mode: Mode,
        operations: Vec<Operation>,
        write_id: Option<WriteId>,
    ) -> Result<ExecuteReply, RpcError> {
        let ticket = self.open().await?.ticket;
        let target = Some(Target { ticket, stale: mode == Mode::Stale, redirect: mode != Mode::Forward });
        let request = ExecuteRequest { target, operations, write_id, by_shard: false };
        let reply = self.nodes[node].clone().execute(request).await;
        if reply.is_err() {
            self.opened.lock().take();
        }
        Ok(reply?.into_inner())
    }

    pub(super) async fn get(&self, node: &str, mode: Mode, key: &str) -> Result<Option<Bytes>, RpcError> {
        let reading = self.execute(node, mode, vec![Operation { return_value: true, ..operation(key, None) }], None);
        let timeout = || Err(RpcError::new(Kind::Retry, ErrorCode::Deadline, format!("{node} does not answer")));
        let result = Clock::real().timeout(READ_TIMEOUT, reading).await.unwrap_or_else(timeout)?.results.remove(0);
        Ok(result.existed.then_some(result.value))
    }

    /// The node that leads the shard of `key` now. `dbfs kv info` may still name an earlier leader.
    pub(super) async fn leader_of(&self, key: &str) -> String {
        eventually("a leader of the shard", async || {
            for node in self.nodes.keys() {
                if transient(self.get(node, Mode::Leader, key).await).is_some() {
                    return Some(node.clone());
                }
            }
            None
        })
        .await
    }
}

pub(super) fn operation(key: &str, change: Option<Change>) -> Operation {
    Operation { key: key.to_owned().into(), change, ..Operation::default() }
}

pub(super) fn put(key: &str, value: impl Into<Bytes>) -> Operation {
    operation(key, Some(Change::Put(Put { value: value.into(), ..Put::default() })))
}
