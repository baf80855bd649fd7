//! Calls a group of control servers over loopback, with real certificates, while the caller's links are cut.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use common::error::Kind;
use common::net::{Listen, Pending, Transport};
use common::random::Random;
use common::shutdown::Shutdown;
use common::task;
use common::tls::{ALPN_CONTROL, Authority, Identity};
use dbfs_tests::eventually;
use parking_lot::Mutex;
use proto::control::{CallSpec, GroupClient, MemberChannel, Patience, RemoteGroup};
use proto::error::{ErrorCode, RpcError};
use tokio::io::{AsyncReadExt, copy_bidirectional, duplex};
use tokio::net::TcpSocket;
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::*;
use crate::control::messages::Route;
use crate::control::{Limits, Peer, Routes, serve};
use crate::slots::network_of;

/// The leader's description of the caller, which connects from another address than the servers.
const THE_CLIENT: &str = "127.0.0.2, internal: false";
/// A timeout that no test reaches.
const NEVER: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy, PartialEq, Debug)]
enum Cut {
    Refused,
    Silent,
}

/// The caller's network, with its cuts by destination.
#[derive(Default)]
struct CallerNetwork(watch::Sender<BTreeMap<String, Cut>>);

impl Transport for CallerNetwork {
    fn bind<'a>(&'a self, _address: &'a str) -> Pending<'a, io::Result<Box<dyn Listen>>> {
        unreachable!("a caller does not listen")
    }

    fn connect<'a>(&'a self, address: &'a str) -> Pending<'a, io::Result<Connection>> {
        let address = address.to_owned();
        let mut cuts = self.0.subscribe();
        Box::pin(async move {
            if cuts.wait_for(|cuts| cuts.get(&address) != Some(&Cut::Silent)).await.unwrap().contains_key(&address) {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            let socket = TcpSocket::new_v4()?;
            socket.bind("127.0.0.2:0".parse().unwrap())?;
            let mut stream = socket.connect(address.parse().unwrap()).await?;
            let (near, mut far) = duplex(1 << 16);
            task::spawn(async move {
                tokio::select! {
                    biased;
                    _ = cuts.wait_for(|cuts| cuts.contains_key(&address)) => {}
                    _ = copy_bidirectional(&mut far, &mut stream) => return,
                }
                let _ = cuts.wait_for(|cuts| cuts.get(&address) != Some(&Cut::Silent)).await;
            });
            Ok(Box::new(near) as Connection)
        })
    }
}

/// Redirects to the leader. The leader describes the caller, in an error that is not retried.
fn member_route(other_leader: Option<String>, answers: Arc<AtomicUsize>) -> Route {
    Route::new(false, move |request| {
        answers.fetch_add(1, Ordering::Relaxed);
        let peer = request.extensions().get::<Peer>().unwrap();
        let caller = format!("{}, internal: {}", network_of(peer.address()), peer.is_internal());
        let answer = match other_leader.clone() {
            None => RpcError::new(Kind::Conflict, "E_TEST", caller),
            leader => RpcError::not_leader(leader),
        };
        std::future::ready(Ok(tonic::Status::from(answer).into_http()))
    })
}

struct Members {
    addresses: Arc<Mutex<Vec<String>>>,
    key: Digest,
}

impl Membership for Members {
    fn has_address(&self, address: &str) -> bool {
        self.addresses.lock().iter().any(|member| member == address)
    }

    fn has_key(&self, public_key: Digest) -> bool {
        public_key == self.key
    }
}

/// Three members, of which the first leads, and a caller without a certificate.
struct Fixture {
    addresses: Vec<String>,
    committed: Arc<Mutex<Vec<String>>>,
    tunnels: Vec<ConnectionCounts>,
    answers: Arc<AtomicUsize>,
    anonymous: ClientConfig,
    member: ClientConfig,
    /// Has the members' role, but not a member's key.
    outsider: ClientConfig,
    network: Arc<CallerNetwork>,
    client: GroupClient,
    group: RemoteGroup,
}

impl Fixture {
    /// A member without tunnels behaves like a server of an older release.
    async fn start(has_tunnels: [bool; 3]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::open_or_create(directory.path()).unwrap();
        let [identity, outsider] = ["member", "outsider"].map(|name| {
            authority.issue(&Role::Supernode, &[], &directory.path().join(name)).unwrap();
            Identity::load(&directory.path().join(name)).unwrap()
        });
        let member = identity.client_config(ALPN_CONTROL).unwrap();
        let committed = Arc::<Mutex<Vec<String>>>::default();
        let answers = Arc::default();
        let mut tunnels = Vec::new();
        for has_tunnels in has_tunnels {
            let listener = Network::tcp(None).bind("127.0.0.1:0").await.unwrap();
            let other_leader = committed.lock().first().cloned();
            committed.lock().push(listener.address());
            let mut routes = Routes::new().with_route("test.Member", member_route(other_leader, Arc::clone(&answers)));
            let counts = ConnectionCounts::default();
            tunnels.push(counts.clone());
            if has_tunnels {
                let members = Box::new(Members { addresses: Arc::clone(&committed), key: identity.public_key() });
                let tls = Reloadable::new(member.clone());
                let relay = Relay::new(members, Role::Supernode, Network::tcp(None), tls, counts, Clock::real());
                routes = routes.with_relay(relay);
            }
            let tls = Reloadable::new(identity.server_config(ALPN_CONTROL).unwrap());
            let limits = Limits { handshake_timeout: NEVER, ..Limits::default() };
            task::spawn(serve(listener, tls, routes, Handle::current(), Shutdown::new(), Clock::real(), limits));
        }
        let ca = std::fs::read_to_string(directory.path().join("ca.pem")).unwrap();
        let anonymous = tls::client_config(&ca, ALPN_CONTROL).unwrap();
        let outsider = outsider.client_config(ALPN_CONTROL).unwrap();
        let network = Arc::new(CallerNetwork::default());
        let transport = Network::from_transport(network.clone());
        let client = GroupClient::new(transport, Arc::new(anonymous.clone()), Clock::real(), Random::seeded(1));
        let addresses = committed.lock().clone();
        let group = RemoteGroup::new("supernodes", Role::Supernode, addresses.clone());
        Self { addresses, committed, tunnels, answers, anonymous, member, outsider, network, client, group }
    }

    fn cut(&self, member: usize, cut: Cut) {
        self.network.0.send_modify(|cuts| cuts.extend([(self.addresses[member].clone(), cut)]));
    }

    async fn call_for(&self, patience: Duration) -> RpcError {
        let send = |member: MemberChannel| member.send("/test.Member/Ask", member.request(Bytes::new()));
        let spec = CallSpec::leader("test", &self.group).within(NEVER);
        self.client.call(spec, &|| Patience::of(patience), &send).await.unwrap_err().into()
    }

    async fn call(&self) -> String {
        self.call_for(Duration::from_secs(30)).await.message
    }

    fn tunnels_at(&self, member: usize) -> u64 {
        self.tunnels[member].open().iter().map(|(_, count)| count).sum()
    }

    async fn open_hop(&self, config: &ClientConfig, header: &Header) -> io::Result<Connection> {
        tunnel::open(&Network::tcp(None), &self.addresses[1], &Role::Supernode, config, header).await
    }
}

#[tokio::test]
async fn caller_cut_from_the_leader_is_served_as_itself_and_returns_to_the_direct_path() {
    let check = async |cut, is_connected| {
        let fixture = Fixture::start([true; 3]).await;
        if is_connected {
            assert_eq!(fixture.call().await, THE_CLIENT);
        }
        fixture.cut(0, cut);
        assert_eq!(fixture.call().await, THE_CLIENT, "{cut:?}");
        let tunnels = || fixture.tunnels_at(1) + fixture.tunnels_at(2);
        assert!(tunnels() > 0);
        let is_listed = async || {
            let limit = Duration::from_millis(500);
            fixture.client.find_unreachable(&Role::Supernode, &fixture.addresses, limit).await == fixture.addresses[..1]
        };
        eventually("only the leader is unreachable", is_listed).await;

        fixture.network.0.send_modify(BTreeMap::clear);
        eventually("the tunnel is closed", async || fixture.call().await == THE_CLIENT && tunnels() == 0).await;
    };
    let cases = [(Cut::Refused, false), (Cut::Refused, true), (Cut::Silent, false), (Cut::Silent, true)];
    futures::future::join_all(cases.map(|(cut, is_connected)| check(cut, is_connected))).await;
}

#[tokio::test]
async fn silent_member_does_not_use_up_the_only_attempt() {
    let mut fixture = Fixture::start([false; 3]).await;
    let order = vec![fixture.addresses[1].clone(), fixture.addresses[0].clone()];
    fixture.group = RemoteGroup::new("supernodes", Role::Supernode, order);
    fixture.cut(1, Cut::Silent);
    assert_eq!(fixture.call_for(Duration::ZERO).await.message, THE_CLIENT);
    assert_eq!(fixture.answers.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn silent_relay_is_replaced() {
    let fixture = Fixture::start([true; 3]).await;
    fixture.cut(0, Cut::Refused);
    assert_eq!(fixture.call().await, THE_CLIENT);
    fixture.cut(if fixture.tunnels_at(1) > 0 { 1 } else { 2 }, Cut::Silent);
    assert_eq!(fixture.call().await, THE_CLIENT);
}

#[tokio::test]
async fn old_relay_is_skipped_and_old_leader_causes_a_retryable_error() {
    let fixture = Fixture::start([true, false, true]).await;
    fixture.cut(0, Cut::Refused);
    assert_eq!(fixture.call().await, THE_CLIENT);

    let fixture = Fixture::start([false, true, true]).await;
    fixture.cut(0, Cut::Refused);
    let error = fixture.call_for(Duration::from_millis(300)).await;
    assert!(matches!(error.error_code(), ErrorCode::Transport | ErrorCode::NoLeader), "{error:?}");
    assert!(error.kind.is_passing());
}

#[tokio::test]
async fn relay_forwards_only_to_committed_members() {
    let fixture = Fixture::start([true; 3]).await;
    let header = Header::To(fixture.addresses[2].clone());
    assert!(fixture.open_hop(&fixture.anonymous, &header).await.is_ok());
    fixture.committed.lock().pop();
    assert!(fixture.open_hop(&fixture.anonymous, &header).await.is_err());
    assert!(fixture.open_hop(&fixture.member, &header).await.is_err());
}

#[tokio::test]
async fn only_a_member_may_state_the_address_of_a_caller() {
    let fixture = Fixture::start([true; 3]).await;
    let header = Header::From("127.0.0.3:1".parse().unwrap());
    assert!(fixture.open_hop(&fixture.member, &header).await.is_ok());
    assert!(fixture.open_hop(&fixture.anonymous, &header).await.is_err());
    assert!(fixture.open_hop(&fixture.outsider, &header).await.is_err());
}

#[tokio::test]
async fn tunnels_do_not_nest() {
    let fixture = Fixture::start([true; 3]).await;
    let hop = fixture.open_hop(&fixture.anonymous, &Header::To(fixture.addresses[0].clone())).await.unwrap();
    let mut config = fixture.anonymous.clone();
    config.alpn_protocols = vec![tunnel::ALPN.to_vec()];
    let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
    assert!(connector.connect(tls::expected_name(&Role::Supernode).unwrap(), hop).await.is_err());
}

#[tokio::test]
async fn address_with_too_many_tunnels_loses_its_own() {
    let fixture = Fixture::start([true; 3]).await;
    let header = Header::To(fixture.addresses[0].clone());
    let network = Network::from_transport(fixture.network.clone());
    let other = tunnel::open(&network, &fixture.addresses[1], &Role::Supernode, &fixture.anonymous, &header).await;
    let tunnels_max = limit_by_descriptors(TUNNELS_MAX, DESCRIPTORS_EACH);
    let mut hops = Vec::new();
    for _ in 0..tunnels_max {
        hops.push(fixture.open_hop(&fixture.anonymous, &header).await.unwrap());
    }
    assert_eq!(fixture.tunnels_at(1), tunnels_max as u64);
    assert!(hops[0].read_u8().await.is_err());
    let connector = tokio_rustls::TlsConnector::from(Arc::new(fixture.anonymous.clone()));
    assert!(connector.connect(tls::expected_name(&Role::Supernode).unwrap(), other.unwrap()).await.is_ok());
}
