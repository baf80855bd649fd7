//! An in-memory names group that signs tickets, and publishes, releases and aborts as the test directs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::ids::{ClusterId, KeyId};
use common::net::Network;
use common::shutdown::Shutdown;
use common::task;
use common::time::Clock;
use common::tls::{ALPN_CONTROL, Identity, Reloadable};
use parking_lot::Mutex;
use proto::files::v1::GetManifestRequest;
use proto::registry::v1 as wire;
use proto::registry::v1::cluster_order::Order;
use proto::registry::v1::registry_server::{Registry, RegistryServer};
use proto::ticket::{Body, Purpose, SigningKey, v1 as ticket};
use server::control::{Limits, Routes, serve};
use tokio::runtime::Handle;
use tonic::{Request, Response, Status};

const NOW: u64 = 1_000_000;

#[derive(Default)]
pub(super) struct Received {
    pub(super) published: BTreeMap<u64, u32>,
    pub(super) recorded: BTreeSet<u64>,
    pub(super) abandoned: BTreeSet<u64>,
    pub(super) releases_recorded: u64,
    pub(super) status: Option<proto::names::v1::ClusterStatus>,
    pub(super) last_order: wire::OrderOutcome,
}

#[derive(Default)]
struct State {
    received: Received,
    refuse: BTreeSet<u64>,
    /// Uploads whose outcome this names group cannot decide.
    puzzling: BTreeSet<u64>,
    releases: Vec<wire::Release>,
    revocations: Vec<wire::Revocation>,
    aborted: BTreeSet<u64>,
    /// Number of answers that are lost after their publications were decided.
    lost_answers: u32,
    order: Option<wire::ClusterOrder>,
    /// The available quota to put on every ticket.
    size_max: Option<u64>,
    directory_size_max: Option<u64>,
    is_grantee: bool,
    /// The replication factor to put on every ticket; `None` means two.
    copies: Option<u32>,
}

#[derive(Clone)]
pub(super) struct FakeNames {
    key: Arc<SigningKey>,
    state: Arc<Mutex<State>>,
}

impl FakeNames {
    pub(super) async fn start(tls: &Identity, shutdown: Shutdown) -> (Self, String) {
        let names =
            Self { key: Arc::new(SigningKey::from_seed(KeyId::new(1), &[7; 32]).unwrap()), state: Arc::default() };
        let listener = Network::tcp(None).bind("127.0.0.1:0").await.unwrap();
        let address = listener.address();
        let config = Reloadable::new(tls.server_config(ALPN_CONTROL).unwrap());
        let routes = Routes::new().with(RegistryServer::new(names.clone()));
        task::spawn(serve(listener, config, routes, Handle::current(), shutdown, Clock::real(), Limits::default()));
        (names, address)
    }

    pub(super) fn received<T>(&self, look: impl FnOnce(&Received) -> T) -> T {
        look(&self.state.lock().received)
    }

    pub(super) fn refuse(&self, upload: u64) {
        self.state.lock().refuse.insert(upload);
    }

    pub(super) fn set_undecidable(&self, upload: u64, puzzling: bool) {
        let state = &mut self.state.lock().puzzling;
        if puzzling {
            state.insert(upload);
        } else {
            state.remove(&upload);
        }
    }

    pub(super) fn abort(&self, upload: u64) {
        self.state.lock().aborted.insert(upload);
    }

    pub(super) fn release(&self, version: u64) {
        let mut state = self.state.lock();
        let sequence = state.releases.last().map_or(1, |last| last.sequence + 1);
        state.releases.push(wire::Release { sequence, version });
    }

    pub(super) fn set_copies(&self, copies: u32) {
        self.state.lock().copies = Some(copies);
    }

    /// Issues an order, which heartbeat replies carry from now on. Returns its number.
    pub(super) fn issue(&self, order: Order) -> u64 {
        let number = self.state.lock().order.as_ref().map_or(1, |last| last.number + 1);
        self.issue_as(number, order);
        number
    }

    /// Issues `order` under a chosen `number`, which a retry repeats.
    pub(super) fn issue_as(&self, number: u64, order: Order) {
        self.state.lock().order = Some(wire::ClusterOrder { number, order: Some(order), ..Default::default() });
    }

    pub(super) fn set_quota(&self, size_max: u64) {
        self.state.lock().size_max = Some(size_max);
    }

    pub(super) fn set_directory_quota(&self, size_max: u64) {
        self.state.lock().directory_size_max = Some(size_max);
    }

    /// Ends all logins, which revokes every ticket issued so far.
    pub(super) fn end_logins(&self) {
        let mut state = self.state.lock();
        let sequence = state.revocations.len() as u64 + 1;
        state.revocations.push(wire::Revocation {
            sequence,
            user_id: 1,
            login_id: None,
            generation: 1,
            expires_millis: 2 * NOW,
        });
    }

    pub(super) fn lose_answers(&self, count: u32) {
        self.state.lock().lost_answers = count;
    }

    /// From now on, tickets are issued to a second user, who writes to the first user's bucket.
    pub(super) fn act_as_grantee(&self) {
        self.state.lock().is_grantee = true;
    }

    fn sign(&self, purpose: Purpose) -> prost::bytes::Bytes {
        let body = Body {
            issued_millis: NOW,
            expires_millis: NOW + 600_000,
            user_id: 1 + u64::from(self.state.lock().is_grantee),
            purpose: Some(purpose),
            ..Body::default()
        };
        self.key.sign(&body).into()
    }

    pub(super) fn upload_ticket(&self, cluster: ClusterId, upload: u64, chunk_bytes: u64) -> prost::bytes::Bytes {
        let size_max = self.state.lock().size_max;
        let directory_size_max = self.state.lock().directory_size_max;
        let copies = self.state.lock().copies.unwrap_or(2);
        let charged_to = self.state.lock().is_grantee.then_some(1);
        self.sign(Purpose::Upload(ticket::Upload {
            charged_to,
            upload_id: upload,
            cluster_id: cluster.bytes().to_vec().into(),
            chunk_bytes,
            size_max,
            directory_size_max,
            path_hint: "/a/b".to_owned(),
            bucket: "a".to_owned(),
            copies,
        }))
    }

    pub(super) fn read_ticket(&self, cluster: ClusterId, version: u64) -> prost::bytes::Bytes {
        self.read_ticket_in("a", cluster, version)
    }

    /// Asks for the whole manifest of `version`.
    pub(super) fn manifest_request(&self, cluster: ClusterId, version: u64) -> GetManifestRequest {
        GetManifestRequest { ticket: self.read_ticket(cluster, version), version, ..GetManifestRequest::default() }
    }

    pub(super) fn read_ticket_in(&self, bucket: &str, cluster: ClusterId, version: u64) -> prost::bytes::Bytes {
        self.sign(Purpose::Read(ticket::Read {
            bucket: bucket.to_owned(),
            version,
            cluster_id: cluster.bytes().to_vec().into(),
            ..ticket::Read::default()
        }))
    }
}

#[tonic::async_trait]
impl Registry for FakeNames {
    async fn begin_moves(
        &self,
        _: Request<wire::BeginMovesRequest>,
    ) -> Result<Response<wire::BeginMovesReply>, Status> {
        Ok(Response::new(wire::BeginMovesReply::default()))
    }

    async fn get_tier_rules(
        &self,
        _: Request<wire::TierRulesRequest>,
    ) -> Result<Response<wire::TierRulesReply>, Status> {
        Ok(Response::new(wire::TierRulesReply::default()))
    }

    async fn poll_copies(
        &self,
        _: Request<wire::PollCopiesRequest>,
    ) -> Result<Response<wire::PollCopiesReply>, Status> {
        Ok(Response::new(wire::PollCopiesReply::default()))
    }

    async fn poll_folds(&self, _: Request<wire::PollFoldsRequest>) -> Result<Response<wire::PollFoldsReply>, Status> {
        Ok(Response::new(wire::PollFoldsReply::default()))
    }

    async fn read_fold(
        &self,
        _: Request<wire::ReadFoldRequest>,
    ) -> Result<Response<proto::names::v1::ResolveReply>, Status> {
        Err(Status::not_found("there is no such fold"))
    }

    async fn heartbeat(
        &self,
        request: Request<wire::HeartbeatRequest>,
    ) -> Result<Response<wire::HeartbeatReply>, Status> {
        let request = request.into_inner();
        let mut state = self.state.lock();
        state.received.status = request.status;
        state.received.last_order = request.last_order.unwrap_or_default();
        state.received.releases_recorded = request.releases_recorded;
        state.received.abandoned.extend(&request.abandoned_uploads);
        for upload in &request.abandoned_uploads {
            state.aborted.remove(upload);
        }
        let waiting = state.releases.iter();
        let releases = waiting.filter(|release| release.sequence > request.releases_recorded);
        Ok(Response::new(wire::HeartbeatReply {
            releases: releases.copied().collect(),
            abandoned_recorded: request.abandoned_uploads,
            aborted_uploads: state.aborted.iter().copied().collect(),
            order: state.order.clone(),
            ..wire::HeartbeatReply::default()
        }))
    }

    async fn get_ticket_rules(
        &self,
        request: Request<wire::TicketRulesRequest>,
    ) -> Result<Response<wire::TicketRules>, Status> {
        let known = request.into_inner().revocations_known;
        let key = self.key.verifying_key();
        let state = self.state.lock();
        let ended = state.revocations.iter().filter(|one| one.sequence > known);
        Ok(Response::new(wire::TicketRules {
            names_time_millis: NOW,
            keys: vec![wire::VerifyingKey { key_id: key.id().get(), key: key.public().to_vec().into() }],
            revocations: ended.copied().collect(),
            ..wire::TicketRules::default()
        }))
    }

    async fn publish(&self, request: Request<wire::PublishRequest>) -> Result<Response<wire::PublishReply>, Status> {
        let request = request.into_inner();
        let mut state = self.state.lock();
        state.received.recorded.extend(&request.outcomes_recorded);
        let mut outcomes = Vec::new();
        for item in &request.items {
            *state.received.published.entry(item.upload_id).or_default() += 1;
            let mut outcome = wire::PublishOutcome { upload_id: item.upload_id, ..wire::PublishOutcome::default() };
            if state.puzzling.contains(&item.upload_id) {
                outcome.undecided = true;
                outcome.refused_code = "E_STATE_LOST".to_owned();
            } else if state.refuse.contains(&item.upload_id) {
                outcome.refused_code = "E_CONDITION".to_owned();
                outcome.refused_message = "it changed".to_owned();
            } else {
                outcome.published = true;
            }
            outcomes.push(outcome);
        }
        if state.lost_answers > 0 && !request.items.is_empty() {
            state.lost_answers -= 1;
            return Err(Status::unavailable("the answer is lost"));
        }
        Ok(Response::new(wire::PublishReply { outcomes, names_mark: None }))
    }
}
