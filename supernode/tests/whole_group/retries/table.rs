//! Sends the rows of the table, and keeps each for later retries.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use common::random::Random;
use common::task;
use dbfs_tests::eventually;
use futures::future::LocalBoxFuture;
use prost::bytes::Bytes;
use proto::access::v1 as access;
use proto::control::{Rpc, send_encoded};
use proto::names::v1 as names;
use proto::registry::v1::OrderOutcome;
use tokio::task::JoinSet;
use tonic::transport::Channel;

use crate::groups::ThreeSupernodes;
use crate::support::{Cluster, Installation, Outcome, ROOT_PASSWORD, hello, new_user, opened};

pub const PASSWORD: &str = "long enough";
const HEARTBEAT_PERIOD: Duration = Duration::from_millis(100);

#[derive(Clone, Copy)]
pub struct Key {
    pub bytes: [u8; 16],
    pub born_millis: u64,
}

/// A login at all supernodes.
#[derive(Clone)]
pub struct Sender {
    channels: Vec<Channel>,
    token: String,
}

impl Sender {
    pub async fn send<Q: Rpc>(&self, request: &Q, key: Option<Key>) -> Outcome<Q::Reply> {
        Ok(Q::decode_reply(self.send_to_leader(Q::PATH, request.encode_request(), key).await?).unwrap())
    }

    /// Retries temporary errors, as clients do.
    fn send_to_leader(
        &self,
        path: &'static str,
        message: Bytes,
        key: Option<Key>,
    ) -> LocalBoxFuture<'_, Outcome<Bytes>> {
        Box::pin(eventually(path, async move || {
            let mut errors = Vec::new();
            for channel in &self.channels {
                let mut request = tonic::Request::new(message.clone());
                let headers = request.metadata_mut();
                headers.insert(proto::AUTHORIZATION_HEADER, format!("Bearer {}", self.token).parse().unwrap());
                if let Some(key) = key {
                    let digits = format!("{:032x}", u128::from_be_bytes(key.bytes));
                    headers.insert(proto::IDEMPOTENCY_KEY_HEADER, digits.parse().unwrap());
                    headers.insert(proto::IDEMPOTENCY_BORN_HEADER, key.born_millis.into());
                }
                match opened(send_encoded(channel.clone(), path, request).await) {
                    Err(error) if error.kind.is_passing() => errors.push(error.to_string()),
                    outcome => return Ok(outcome),
                }
            }
            Err(errors.join("; "))
        }))
    }

    async fn log_in(&mut self, user: &str, password: &str) {
        let request = names::LoginRequest { user: user.into(), password: password.into() };
        self.token = self.send(&request, None).await.unwrap().token;
    }
}

/// The condition under which a retry is answered.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub enum Needs {
    /// The token has not expired.
    Token,
    /// The login has not ended.
    Login,
    /// The disks have space too.
    Space,
}

/// Compares an encoded reply with the first one. The text describes the attempt.
type Check = Box<dyn Fn(Bytes, &str)>;

struct Row {
    path: &'static str,
    request: Bytes,
    key: Key,
    needs: Needs,
    check: Check,
}

pub struct Table {
    pub root: Sender,
    /// The administrator `ops`, who sends the rows.
    pub ops: Sender,
    pub installation: Arc<Installation>,
    addresses: Vec<String>,
    born_millis: u64,
    rows: Vec<Row>,
    clusters: JoinSet<()>,
}

impl Table {
    pub async fn new(three: &ThreeSupernodes) -> Self {
        let installation = Arc::clone(&three.installation);
        let addresses = Vec::from_iter(three.supernodes.iter().map(|one| one.address.clone()));
        let channels = addresses.iter().map(|address| installation.gateway_channel(address)).collect();
        let mut root = Sender { channels, token: String::new() };
        root.log_in("root", ROOT_PASSWORD).await;
        let born_millis = eventually("inline files", async || {
            let reply = root.send(&hello(), None).await.unwrap();
            (reply.inline_file_bytes_max > 0).then_some(reply.names_time_millis)
        })
        .await;
        let mut table = Self {
            ops: root.clone(),
            root,
            installation,
            addresses,
            born_millis,
            rows: Vec::new(),
            clusters: JoinSet::new(),
        };
        table.as_root(new_user("ops", PASSWORD, names::UserRole::Admin)).await;
        table.ops.log_in("ops", PASSWORD).await;
        table
    }

    pub fn new_key(&self) -> Key {
        Key { bytes: Random::system().bytes(), born_millis: self.born_millis }
    }

    /// Sends the request of another client.
    pub async fn as_root<Q: Rpc>(&self, request: Q) -> Q::Reply {
        self.root.send(&request, Some(self.new_key())).await.expect(Q::PATH)
    }

    /// Adds a row whose replies must be equal. Returns the first reply.
    pub async fn row<Q: Rpc<Reply: Debug + PartialEq>>(&mut self, request: Q) -> Q::Reply {
        self.row_with(request, Needs::Token, |reply| reply).await
    }

    /// Like [`Table::row`], but compares only one `part` of the replies.
    pub async fn row_with<Q: Rpc, T: Debug + PartialEq + 'static>(
        &mut self,
        request: Q,
        needs: Needs,
        part: fn(Q::Reply) -> T,
    ) -> T {
        let key = self.new_key();
        let request = request.encode_request();
        let send = || self.ops.send_to_leader(Q::PATH, request.clone(), Some(key));
        let (first, concurrent) = futures::future::join(send(), send()).await;
        let first = first.expect(Q::PATH);
        let decode = move |reply| part(Q::decode_reply(reply).unwrap());
        let expected = decode(first.clone());
        let check: Check = Box::new(move |reply, when| assert_eq!(decode(reply), expected, "{} {when}", Q::PATH));
        check(concurrent.expect(Q::PATH), "during the first attempt");
        check(send().await.expect(Q::PATH), "directly after the first attempt");
        self.rows.push(Row { path: Q::PATH, request, key, needs, check });
        decode(first)
    }

    pub fn paths(&self) -> BTreeSet<&str> {
        self.rows.iter().map(|row| row.path).collect()
    }

    /// Sends the rows again whose needs are `met`, and checks that none of them changes anything.
    pub async fn retry_all(&mut self, when: &str, met: Needs) {
        // An order that is executed again now gets no answer.
        self.clusters.shutdown().await;
        let before = self.describe_state().await;
        // In this order, a row that is applied again is not undone by a later one.
        for row in self.rows.iter().rev().filter(|row| row.needs <= met) {
            let reply = self.ops.send_to_leader(row.path, row.request.clone(), Some(row.key)).await;
            (row.check)(reply.unwrap_or_else(|error| panic!("{} {when}: {error}", row.path)), when);
        }
        assert_eq!(self.describe_state().await, before, "{when}");
    }

    async fn describe_state(&self) -> Vec<String> {
        let users = self.as_root(names::ListUsersRequest::default()).await.users;
        let buckets = self.as_root(proto::buckets::v1::ListBucketConfigsRequest::default()).await.buckets;
        let groups = self.as_root(access::ListGroupsRequest::default()).await.groups;
        let files =
            self.as_root(names::ListRequest { path: "/ops".into(), recursive: true, ..Default::default() }).await;
        let trash = self.as_root(proto::trash::v1::ListRequest { path: "/ops".into(), ..Default::default() }).await;
        let mut state = Vec::from_iter(users.into_iter().map(|user| user.name));
        state.extend(buckets.iter().map(|bucket| format!("{} {:?}", bucket.name, bucket.config)));
        state.extend(groups.iter().map(|group| format!("{group:?}")));
        state.extend(files.entries.iter().map(|entry| format!("{} {}", entry.path, entry.version)));
        state.extend(trash.items.iter().map(|item| item.trash_id.to_string()));
        state
    }

    /// Simulates a cluster, which answers each new order with a different plan.
    pub async fn add_cluster(&mut self, name: &str, number: u8) {
        let connect = |address: &String| Cluster::new(&self.installation, address, name, number);
        let links = Vec::from_iter(self.addresses.iter().map(connect));
        let mut report = links[0].report();
        for node in &mut report.status.as_mut().unwrap().nodes {
            node.set_state(names::NodeState::Live);
            node.load.as_mut().unwrap().free_bytes = 1 << 37;
            node.disks[0].free_bytes = 1 << 37;
        }
        let (registered, mut is_registered) = tokio::sync::watch::channel(false);
        self.clusters.spawn(task::boxed(async move {
            let mut plans = BTreeMap::new();
            for link in links.iter().cycle() {
                while let Ok(reply) = link.send(report.clone()).await {
                    registered.send_replace(true);
                    report.last_order = reply.order.map(|order| {
                        let next = format!("plan {}", plans.len());
                        let plan = plans.entry(order.number).or_insert(next).clone();
                        OrderOutcome { number: order.number, refused: None, plan }
                    });
                    tokio::time::sleep(HEARTBEAT_PERIOD).await;
                }
                tokio::time::sleep(HEARTBEAT_PERIOD).await;
            }
        }));
        eventually("the cluster to register", async || *is_registered.borrow_and_update()).await;
    }
}
