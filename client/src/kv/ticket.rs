//! Holds the state shared by all handles of a store. Renews the store's ticket and addresses.
//!
//! Invariant: each ticket is renewed by one call to the supernodes, however many requests need it. A request waits for
//! that call only if the ticket has expired or was refused.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use common::error::Kind;
use common::task;
use common::time::{Clock, Instant};
use common::tls::Role;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use proto::error::{ErrorCode, RpcError};
use proto::kv::WriteSessions;
use proto::kv::v1 as wire;
use proto::names::v1::Endpoint;
use tokio::sync::OnceCell;

use super::info::checked_definition;
use crate::client::Client;
use crate::error::Error;
use crate::routing::{RemoteGroup, RequestQueue};

/// The shortest time between two renewals in the background.
const RENEWAL_INTERVAL_MIN: Duration = Duration::from_millis(500);

/// Operations that wait to be merged into a request. The reply `None` tells a caller to send its operation alone.
pub(super) type Queue = RequestQueue<wire::Operation, Option<wire::OperationResult>>;

pub(super) struct OpenStore {
    pub(super) client: Client,
    pub(super) name: String,
    /// Distinguishes the store from a later one with the same name.
    id: u64,
    /// The Raft group of each shard. Each group lists all nodes of the cluster, because any node redirects to the
    /// shard's leader.
    pub(super) shards: Vec<RemoteGroup>,
    /// Each shard's read queue and write queue. Reads have their own queue, so that they do not wait for a disk flush.
    pub(super) queues: Vec<(Queue, Queue)>,
    pub(super) sessions: WriteSessions,
    /// Whether the leader of a shard has served a request. From then on, requests wait longer for a leader.
    pub(super) has_made_progress: AtomicBool,
    current: Mutex<Arc<Ticket>>,
}

pub(super) struct Ticket {
    pub(super) bytes: Bytes,
    /// When the ticket was issued, by the supernodes' clock.
    pub(super) issued_millis: u64,
    /// When the client last asked for a ticket.
    asked_at: Instant,
    /// When to renew the ticket: after two thirds of its lifetime.
    renew_at: Instant,
    expires_at: Instant,
    /// Whether a task renews this ticket in the background.
    has_renewer: AtomicBool,
    renewal: OnceCell<Result<(), Error>>,
}

impl Ticket {
    fn new(reply: &wire::OpenStoreReply, now: Instant) -> Self {
        let lifetime = Duration::from_millis(reply.expires_in_millis);
        Self {
            bytes: reply.ticket.clone(),
            issued_millis: reply.issued_millis,
            asked_at: now,
            renew_at: now + lifetime * 2 / 3,
            expires_at: now + lifetime,
            has_renewer: AtomicBool::new(false),
            renewal: OnceCell::new(),
        }
    }

    /// Returns a copy of this ticket for which renewal can be tried again. Unless the renewal's `error` is temporary,
    /// the copy is marked as expired.
    fn after_failed_renewal(&self, error: &Error, now: Instant) -> Self {
        Self {
            bytes: self.bytes.clone(),
            asked_at: now,
            expires_at: if error.kind().is_passing() { self.expires_at } else { now },
            has_renewer: AtomicBool::new(false),
            renewal: OnceCell::new(),
            ..*self
        }
    }
}

impl OpenStore {
    pub(super) fn new(client: Client, name: &str) -> BoxFuture<'_, Result<Self, Error>> {
        Box::pin(async move {
            let reply = open(&client, name).await?;
            let definition = checked_definition(reply.definition.clone())?;
            let group = |shard| {
                let whom = format!("replicas of shard {shard} of store {name}");
                RemoteGroup::new(whom, Role::Chunkserver(reply.cluster.clone()), Vec::new())
            };
            let store = Self {
                shards: (0..definition.shards).map(group).collect(),
                queues: (0..definition.shards).map(|_| Default::default()).collect(),
                current: Mutex::new(Arc::new(Ticket::new(&reply, client.0.settings.seams.clock.now()))),
                client,
                name: definition.name,
                id: definition.id,
                sessions: WriteSessions::default(),
                has_made_progress: AtomicBool::new(false),
            };
            store.learn_addresses(&reply.nodes);
            Ok(store)
        })
    }

    pub(super) fn shard_count(&self) -> u32 {
        self.shards.len() as u32
    }

    pub(super) fn clock(&self) -> &Clock {
        &self.client.0.settings.seams.clock
    }

    /// Returns a ticket that has not expired.
    pub(super) async fn ticket(self: &Arc<Self>) -> Result<Arc<Ticket>, Error> {
        let (ticket, now) = (Arc::clone(&self.current.lock()), self.clock().now());
        if now >= ticket.expires_at {
            self.renew(&ticket).await?;
            return Ok(Arc::clone(&self.current.lock()));
        }
        if now >= ticket.renew_at {
            self.renew_in_background(&ticket);
        }
        Ok(ticket)
    }

    /// Starts to fetch a new ticket and the current addresses, unless that was tried a moment ago.
    pub(super) fn renew_in_background(self: &Arc<Self>, ticket: &Arc<Ticket>) {
        let is_due = self.clock().now().since(ticket.asked_at) >= RENEWAL_INTERVAL_MIN;
        if is_due && !ticket.has_renewer.swap(true, Ordering::Relaxed) {
            let (store, ticket) = (Arc::clone(self), Arc::clone(ticket));
            task::spawn(async move {
                if let Err(error) = store.renew(&ticket).await {
                    tracing::debug!(store = store.name, %error, "cannot renew the ticket");
                }
            });
        }
    }

    /// Renews the ticket `old`, or waits for a renewal that is already in progress.
    pub(super) fn renew<'a>(&'a self, old: &'a Ticket) -> BoxFuture<'a, Result<(), Error>> {
        let replace = move || async move {
            let (outcome, now) = (self.reopen().await, self.clock().now());
            *self.current.lock() = Arc::new(match &outcome {
                Ok(reply) => Ticket::new(reply, now),
                Err(error) => old.after_failed_renewal(error, now),
            });
            outcome.map(drop)
        };
        Box::pin(
            async move { old.renewal.get_or_init(replace).await.as_ref().copied().map_err(Error::clone_for_batch) },
        )
    }

    async fn reopen(&self) -> Result<wire::OpenStoreReply, Error> {
        let reply = open(&self.client, &self.name).await?;
        if reply.definition.as_ref().is_none_or(|definition| definition.id != self.id) {
            let message = format!("store '{}' was dropped, and another store now has its name", self.name);
            let source =
                RpcError::new(Kind::NotFound, ErrorCode::KvStoreNotFound, message).hint("open the store again");
            return Err(Error::Call { call: "open store", source: Box::new(source) });
        }
        self.learn_addresses(&reply.nodes);
        Ok(reply)
    }

    fn learn_addresses(&self, nodes: &[String]) {
        let endpoint = |control: &String| Endpoint { control: control.clone(), ..Endpoint::default() };
        let members: Vec<Endpoint> = nodes.iter().map(endpoint).collect();
        self.shards.iter().for_each(|shard| shard.learn(&members));
    }
}

async fn open(client: &Client, name: &str) -> Result<wire::OpenStoreReply, Error> {
    client.read("open store", wire::OpenStoreRequest { name: name.to_owned() }).await
}
