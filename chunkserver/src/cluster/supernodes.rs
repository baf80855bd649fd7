//! Client of the names group.
//!
//! Invariant: one supernode that answers is enough. Further addresses are learned from redirects and replies; the
//! configured ones are never forgotten. Every call has a deadline (P10).

mod originals;

use std::time::Duration;

use common::error::Kind;
use common::net::Network;
use common::random::Random;
use common::time::Clock;
use common::tls::{Reloadable, Role};
use futures::future::{join, join_all};
use parking_lot::Mutex;
use proto::control::{CallSpec, GroupClient, Patience, RemoteGroup};
use proto::error::{ErrorCode, RpcError};
use proto::names::v1::ResolveReply;
use proto::registry::v1 as wire;
use rustls::ClientConfig;

use originals::Originals;

/// Retries are short, because the callers are loops that try again with newer state.
const PATIENCE: Patience = Patience::of(Duration::from_secs(5));
const ONE_ATTEMPT: Patience = Patience::of(Duration::ZERO);
const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of a long poll. It includes the 1 s that the supernode waits for new work.
const POLL_TIMEOUT: Duration = Duration::from_secs(4);
/// Timeout of one window of patches, which may cross a slow link.
const WINDOW_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of one batch of publications.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(5);

/// The names group, as this cluster knows it.
pub(crate) struct Supernodes {
    client: GroupClient,
    pub(crate) group: RemoteGroup,
    /// Guards the result of the last [`Supernodes::find_foreign`].
    foreign: Mutex<Vec<String>>,
    /// Guards the result of the last [`Supernodes::find_unreachable`].
    unreachable: Mutex<Vec<String>>,
    /// Guards the supernodes that were last seen running beside a restored copy.
    originals: Mutex<Originals>,
    clock: Clock,
}

struct ProbeAnswer {
    address: String,
    /// The supernode's timeline.
    outcome: Result<u64, RpcError>,
}

impl ProbeAnswer {
    /// The refusal of a supernode that belongs to another names group, or to an earlier timeline than the request.
    fn refusal(&self) -> Option<&RpcError> {
        self.outcome.as_ref().err().filter(|error| error.code == ErrorCode::NamesGroup)
    }
}

fn refusing(answers: Vec<ProbeAnswer>) -> Vec<String> {
    answers.into_iter().filter(|answer| answer.refusal().is_some()).map(|answer| answer.address).collect()
}

fn followed_timeline(request: &wire::TicketRulesRequest) -> u64 {
    request.affiliation.as_ref().map_or(0, |said| said.names_timeline)
}

impl Supernodes {
    /// Creates a client from the configured control addresses of the supernodes.
    pub(crate) fn new(
        configured: Vec<String>,
        network: Network,
        tls: impl Into<Reloadable<ClientConfig>>,
        clock: Clock,
        random: Random,
    ) -> Self {
        let client = GroupClient::new(network, tls, clock.clone(), random);
        Self {
            client,
            group: RemoteGroup::new("supernodes", Role::Supernode, configured),
            foreign: Mutex::default(),
            unreachable: Mutex::default(),
            originals: Mutex::default(),
            clock,
        }
    }

    /// Whether no supernode is configured.
    pub(crate) fn is_empty(&self) -> bool {
        self.group.order(true).is_empty()
    }

    /// Reports state and load. Returns releases and aborted uploads. `allowance` lengthens the timeout.
    /// Errors: no leading supernode could be reached, or it refused the request.
    pub(crate) async fn heartbeat(
        &self,
        request: &wire::HeartbeatRequest,
        allowance: Duration,
    ) -> Result<wire::HeartbeatReply, RpcError> {
        let call = CallSpec { server_wait: allowance, ..CallSpec::leader("heartbeat", &self.group) };
        self.client.ask(call, PATIENCE, request).await
    }

    /// Returns the data that a node needs to validate tickets and grants. Any supernode may answer. An answer on a
    /// later timeline makes the node follow it, so only the cluster's leader gets one, and only if no original runs.
    /// Errors: no supernode with a quorum could be reached.
    pub(crate) async fn ticket_rules(
        &self,
        request: &wire::TicketRulesRequest,
        allowance: Duration,
        is_leader: bool,
    ) -> Result<wire::TicketRules, RpcError> {
        let call = CallSpec { server_wait: allowance, ..CallSpec::any("ticket rules", &self.group) };
        let mut rules = self.client.ask(call, PATIENCE, request).await?;
        if let Some(addresses) = Box::pin(self.find_originals(request, rules.names_timeline)).await {
            let group = RemoteGroup::new("supernodes", Role::Supernode, addresses);
            rules = self.client.ask(CallSpec { group: &group, ..call }, PATIENCE, request).await?;
        }
        if rules.names_timeline > followed_timeline(request) && !is_leader {
            let message = "the supernodes were rebuilt, and the cluster's leader does not follow them yet";
            return Err(RpcError::new(Kind::Retry, ErrorCode::NamesGroup, message));
        }
        self.group.learn(&rules.supernodes);
        Ok(rules)
    }

    /// Asks each known address once whether its supernode belongs to another names group. Logs each newly found foreign
    /// supernode. Also notices a restored copy of the supernodes while their original still runs.
    pub(crate) async fn find_foreign(&self, request: &wire::TicketRulesRequest) {
        let answers = self.probe_all(request).await;
        if let Some(latest) = answers.iter().filter_map(|answer| answer.outcome.as_ref().ok()).max() {
            Box::pin(self.find_originals(request, *latest)).await;
        }
        let mut foreign = self.foreign.lock();
        let known = std::mem::take(&mut *foreign);
        for answer in answers {
            let Some(error) = answer.refusal() else { continue };
            let address = answer.address.clone();
            if !known.contains(&address) {
                tracing::error!(%address, %error, hint = error.hint, "refusing a supernode of another names group");
            }
            foreign.push(address);
        }
    }

    /// The addresses at which a supernode of another names group answered the latest probe.
    pub(crate) fn foreign(&self) -> Vec<String> {
        self.foreign.lock().clone()
    }

    /// Pings each known address directly.
    pub(crate) async fn find_unreachable(&self) {
        let found = self.client.find_unreachable(&Role::Supernode, &self.group.order(false), PING_TIMEOUT).await;
        *self.unreachable.lock() = found;
    }

    /// The addresses that did not answer the latest ping.
    pub(crate) fn unreachable(&self) -> Vec<String> {
        self.unreachable.lock().clone()
    }

    /// The addresses to ask instead of a supernode that has answered `request` on `timeline`. `None` if its answer
    /// counts.
    async fn find_originals(&self, request: &wire::TicketRulesRequest, timeline: u64) -> Option<Vec<String>> {
        if timeline <= followed_timeline(request) {
            return None;
        }
        // An original refuses a cluster that follows the copy, even without a quorum. Others refuse both requests.
        let mut following = request.clone();
        following.affiliation.get_or_insert_default().names_timeline = timeline;
        let (if_following, at_present) = join(self.probe_all(&following), self.probe_all(request)).await;
        let foreign = refusing(at_present);
        let mut running = refusing(if_following);
        running.retain(|address| !foreign.contains(address));
        self.originals.lock().observe(timeline, running, self.clock.now())
    }

    /// Sends `request` once to each known address.
    async fn probe_all(&self, request: &wire::TicketRulesRequest) -> Vec<ProbeAnswer> {
        join_all(self.group.order(false).into_iter().map(|address| self.probe(address, request))).await
    }

    async fn probe(&self, address: String, request: &wire::TicketRulesRequest) -> ProbeAnswer {
        let alone = RemoteGroup::new("supernodes", Role::Supernode, vec![address.clone()]);
        let outcome = self.client.ask(CallSpec::any("probe", &alone), ONE_ATTEMPT, request).await;
        ProbeAnswer { address, outcome: outcome.map(|rules| rules.names_timeline) }
    }

    /// Asks the names group for small files to move to this cluster.
    /// Errors: the same as [`Supernodes::heartbeat`].
    pub(crate) async fn begin_moves(
        &self,
        request: &wire::BeginMovesRequest,
    ) -> Result<wire::BeginMovesReply, RpcError> {
        self.client.ask(CallSpec::leader("begin moves", &self.group), PATIENCE, request).await
    }

    /// Returns the files that this cluster should be copying from other clusters.
    /// Errors: the same as [`Supernodes::heartbeat`].
    pub(crate) async fn poll_copies(
        &self,
        request: &wire::PollCopiesRequest,
    ) -> Result<wire::PollCopiesReply, RpcError> {
        let call = CallSpec::leader("poll copies", &self.group).within(POLL_TIMEOUT);
        self.client.ask(call, PATIENCE, request).await
    }

    /// Returns the files whose patches this cluster should be folding.
    /// Errors: the same as [`Supernodes::heartbeat`].
    pub(crate) async fn poll_folds(&self, request: &wire::PollFoldsRequest) -> Result<wire::PollFoldsReply, RpcError> {
        let call = CallSpec::leader("poll folds", &self.group).within(POLL_TIMEOUT);
        self.client.ask(call, PATIENCE, request).await
    }

    /// Returns a window of the content that a fold must store.
    /// Errors: the same as [`Supernodes::heartbeat`].
    pub(crate) async fn read_fold(&self, request: &wire::ReadFoldRequest) -> Result<ResolveReply, RpcError> {
        self.client.ask(CallSpec::leader("read fold", &self.group).within(WINDOW_TIMEOUT), PATIENCE, request).await
    }

    /// Returns the tier policies of versions.
    /// Errors: the same as [`Supernodes::heartbeat`].
    pub(crate) async fn tier_rules(&self, request: &wire::TierRulesRequest) -> Result<wire::TierRulesReply, RpcError> {
        self.client.ask(CallSpec::leader("tier rules", &self.group), PATIENCE, request).await
    }

    /// Requests the publication of sealed versions. Returns the outcomes.
    /// Errors: the same as [`Supernodes::heartbeat`].
    pub(crate) async fn publish(&self, request: &wire::PublishRequest) -> Result<wire::PublishReply, RpcError> {
        let call = CallSpec::leader("publish", &self.group).within(PUBLISH_TIMEOUT);
        self.client.ask(call, PATIENCE, request).await
    }
}
