//! The client side of openraft's network: sends votes, log streams and snapshots to one member.

use std::fs::File;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use common::time::Clock;
use futures::future::{BoxFuture, TryFutureExt};
use futures::stream::{BoxStream, Stream, StreamExt};
use openraft::alias::{SnapshotOf, VoteOf};
use openraft::base::{BoxFuture as RaftFuture, BoxStream as RaftStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout as RpcTimeout, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::{EmptyNode, OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use prost::Message;
use proto::raft::v1 as pb;
use tonic::{Code, Status};

use crate::blocking::blocking;
use crate::cluster_time::Timekeeper;
use crate::engine::{self, Types, Vote};
use crate::space::MemberSpace;
use crate::state::{self, SnapshotFile};
use crate::transport::chase::chase;
use crate::transport::elections::AnnouncedTransfer;
use crate::transport::heartbeats::{Heartbeats, ReplyStream, RpcResult};
use crate::transport::history_check::HistoryCheck;
use crate::transport::pacing::{Pace, Pacing};
use crate::transport::peers::{Client, Lane, Peers};
use crate::transport::plausible_progress::PlausibleProgress;
use crate::transport::probation::Probation;
use crate::transport::sending::{PartSender, wait_until_silent};
use crate::transport::wire;

/// Snapshot parts read ahead of the network.
const SNAPSHOT_PARTS_AHEAD: usize = 2;
/// The shortest time limit of a call: a new connection needs a TLS handshake.
const CALL_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// Creates a [`PeerConnection`] to each member, for openraft.
#[derive(Clone)]
pub(crate) struct PeerNetwork {
    pub(crate) peers: Arc<Peers>,
    pub(crate) history: Arc<HistoryCheck>,
    pub(crate) pacing: Arc<Pacing>,
    pub(crate) progress: Arc<PlausibleProgress>,
    pub(crate) timekeeper: Arc<Timekeeper>,
    pub(crate) transfer: Arc<AnnouncedTransfer>,
    pub(crate) probation: Arc<Probation>,
    pub(crate) space: Arc<MemberSpace>,
    pub(crate) state: Arc<state::Shared>,
    pub(crate) clock: Clock,
    pub(crate) snapshot_silence_max: Duration,
}

/// Sends openraft's requests to one member.
pub(crate) struct PeerConnection {
    links: PeerNetwork,
    target: u64,
    pace: Arc<Pace>,
    /// Set if openraft uses this connection only for heartbeats. openraft sends each heartbeat as a stream of one
    /// request.
    heartbeats: Option<Heartbeats>,
}

impl RaftNetworkFactory<Types> for PeerNetwork {
    type Network = PeerConnection;

    async fn new_client(&mut self, target: u64, _node: &EmptyNode) -> PeerConnection {
        self.connection(target)
    }

    async fn new_heartbeat_client(&mut self, target: u64, _node: &EmptyNode) -> PeerConnection {
        PeerConnection { heartbeats: Some(Heartbeats::default()), ..self.connection(target) }
    }
}

impl PeerNetwork {
    fn connection(&self, target: u64) -> PeerConnection {
        PeerConnection { links: self.clone(), target, pace: self.pacing.of(target), heartbeats: None }
    }

    fn time_limit(&self, option: &RPCOption) -> Duration {
        option.soft_ttl().max(CALL_TIMEOUT_MIN) + self.peers.liveness.allowance()
    }

    /// Checks the vote in a reply of member `target`, because Raft adopts any higher vote.
    fn check_reply(&self, target: u64, vote: &Vote) -> RpcResult<()> {
        self.progress.check_vote(vote).map_err(|reason| {
            tracing::error!(target_node = target, reason, "ignored the reply of a member");
            unreachable(reason)
        })
    }
}

impl PeerConnection {
    fn client(&self) -> RpcResult<Client> {
        self.links.peers.client(self.target).map_err(unreachable)
    }

    async fn call_with_timeout<T>(
        &self,
        action: RPCTypes,
        option: &RPCOption,
        call: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> RpcResult<T> {
        let limit = self.links.time_limit(option);
        let peers = &self.links.peers;
        match self.links.clock.timeout(limit, call).await {
            Some(Ok(reply)) => {
                peers.record_contact(self.target, None);
                Ok(reply.into_inner())
            }
            Some(Err(status)) => {
                peers.record_contact(self.target, Some(status.message()));
                Err(to_rpc_error(&status))
            }
            None => {
                peers.record_contact(self.target, Some("the call timed out"));
                Err(RPCError::Timeout(RpcTimeout {
                    action,
                    id: peers.identity.node.get(),
                    target: self.target,
                    timeout: limit,
                }))
            }
        }
    }

    /// Fails unless the history of the member is part of that of this leader.
    fn inspect(&self, vote: &Vote) -> BoxFuture<'_, Result<(), Status>> {
        Box::pin(self.links.history.inspect(&self.links.peers, self.target, vote.leader_id.term))
    }

    async fn ask_vote(
        &self,
        request: &VoteRequest<Types>,
        option: &RPCOption,
        rehearsal: bool,
    ) -> RpcResult<VoteResponse<Types>> {
        if !self.links.probation.may_elect(request.vote.leader_id.voted_for, request.last_log_id).await {
            return Err(unreachable("another voter has a longer log"));
        }
        let mut client = self.client()?;
        let request = wire::encode_vote_request(&self.links.peers.identity, self.target, request, rehearsal);
        let reply = self.call_with_timeout(RPCTypes::Vote, option, client.vote(request)).await?;
        if reply.granted && !self.links.history.contains(reply.applied).await.map_err(unreachable)? {
            tracing::warn!(
                node = self.target,
                "ignored the vote of a member that has applied entries which this one lacks"
            );
            return Err(unreachable("the voter has another history"));
        }
        let reply = wire::decode_vote_reply(&reply).map_err(|status| to_rpc_error(&status))?;
        self.links.check_reply(self.target, &reply.vote)?;
        Ok(reply)
    }

    /// Opens a stream, but only after the first request is ready. After a failure, openraft delays that request as a
    /// backoff. Opening the stream earlier would bypass the backoff and reconnect to a dead member without a pause.
    ///
    /// The future is boxed and owns all its data: otherwise the compiler cannot resolve openraft's and tonic's
    /// generics.
    fn open_stream(
        links: &PeerNetwork,
        target: u64,
        lane: Lane,
        input: BoxStream<'static, AppendEntriesRequest<Types>>,
        option: &RPCOption,
    ) -> BoxFuture<'static, RpcResult<ReplyStream>> {
        let link = links.connection(target);
        let option = option.clone();
        Box::pin(async move {
            let (first, rest) = input.into_future().await;
            let Some(first) = first else {
                return Ok(futures::stream::empty().boxed());
            };
            let inspecting = link.inspect(&first.vote);
            let input = futures::stream::iter([first]).chain(rest).boxed();
            let mut client = link.links.peers.client_of_lane(target, lane).map_err(unreachable)?;
            let links = link.links.clone();
            let replied = links.clone();
            let requests = input.map(move |request| {
                let time = links.timekeeper.estimate();
                let without_quorum = links.peers.liveness.leads_without_quorum();
                pb::AppendRequest {
                    without_quorum,
                    ..wire::encode_append(&links.peers.identity, target, time, request)
                }
            });
            let requests: BoxStream<'static, pb::AppendRequest> = Box::pin(requests);
            let calling: BoxFuture<'_, _> = Box::pin(client.append(requests));
            let calling: BoxFuture<'_, _> = Box::pin(inspecting.and_then(|()| calling));
            let replies = link.call_with_timeout(RPCTypes::AppendEntries, &option, calling).await?;
            let results = replies.map(move |reply| -> RpcResult<_> {
                let reply = reply.map_err(|status| to_rpc_error(&status))?;
                replied.peers.liveness.record_report(target, wire::decode_report(reply.report.as_ref()));
                if let Some(space) = wire::space(&reply) {
                    replied.space.record(target, space, replied.clock.now());
                }
                let result = wire::decode_append_reply(&reply).map_err(|status| to_rpc_error(&status))?;
                match &result {
                    Ok(stored) => link.pace.record_acknowledgement(*stored, replied.progress.log.committed()),
                    Err(AppendError::HigherVote(vote)) => replied.check_reply(target, vote)?,
                    Err(_) => {}
                }
                Ok(result)
            });
            let results: ReplyStream = Box::pin(results);
            Ok(results)
        })
    }

    async fn send_snapshot(
        &self,
        vote: &VoteOf<Types>,
        snapshot: SnapshotOf<Types, SnapshotFile>,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let SnapshotFile::Outgoing(outgoing) = snapshot.snapshot else {
            return Err(to_streaming_error(&io::Error::other("this is not an outgoing snapshot")));
        };
        if self.links.history.is_excluded(self.target) {
            return Err(unreachable("the member has diverged").into());
        }
        let clock = &self.links.clock;
        let silence_max = self.links.snapshot_silence_max;
        let silent = || unreachable("the member does not answer during a snapshot transfer");
        let inspected = clock.timeout(silence_max, self.inspect(vote)).await.ok_or_else(silent)?;
        inspected.map_err(|status| to_rpc_error(&status))?;
        let copy = outgoing.copy().await.map_err(|error| to_streaming_error(&error))?;
        // Keeps the copy for other members, and for a retry if this transfer breaks off.
        let transfers = &self.links.state.transfers;
        transfers.keep(Arc::clone(&outgoing), clock.now());
        let mut client = self.links.peers.snapshot_client(self.target).map_err(unreachable)?;
        let envelope = self.links.peers.identity.envelope(self.target);
        let asked = client.snapshot_held(pb::SnapshotHeldRequest {
            envelope: envelope.clone(),
            length: copy.length,
            digest: copy.digest.bytes().to_vec().into(),
        });
        let answered = clock.timeout(silence_max, asked).await.ok_or_else(silent)?;
        let held = answered.map_err(|status| to_rpc_error(&status))?.into_inner().bytes;
        let header = pb::SnapshotHeader {
            envelope,
            vote: Some(engine::vote_to_schema(vote)),
            meta: state::meta_to_schema(&snapshot.meta).encode_to_vec().into(),
            length: copy.length,
            digest: copy.digest.bytes().to_vec().into(),
            offset: held,
        };
        tracing::info!(target_node = self.target, bytes = copy.length, held, "sending a snapshot");
        let path = copy.file.path().to_owned();
        let file = blocking(|| File::open(path)).await.map_err(|error| to_streaming_error(&error))?;
        let (parts, mut receiver) = tokio::sync::mpsc::channel(SNAPSHOT_PARTS_AHEAD);
        let sender = PartSender { parts, clock: clock.clone(), silence_max };
        let feeding = async {
            sender.send_all(header, file, self.links.state.files.cipher(), held..copy.length).await?;
            wait_until_silent(&self.links.peers, self.target, clock, silence_max).await;
            io::Result::Ok(())
        };
        let parts = futures::stream::poll_fn(move |context| receiver.poll_recv(context));
        let reply = tokio::select! {
            biased;
            reply = client.install_snapshot(parts) => reply,
            fed = feeding => {
                fed.map_err(|error| to_streaming_error(&error))?;
                return Err(silent().into());
            }
        };
        let reply = reply.map_err(|status| to_rpc_error(&status))?.into_inner();
        let vote = wire::decode_vote(reply.vote.as_ref()).map_err(|status| to_rpc_error(&status))?;
        self.links.check_reply(self.target, &vote)?;
        self.links.state.events.snapshots_sent.add(1);
        Ok(SnapshotResponse::new(vote))
    }
}

impl RaftNetworkV2<Types> for PeerConnection {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<AppendResult<Types>> {
        let once = futures::stream::once(async { request }).boxed();
        let mut replies = Self::open_stream(&self.links, self.target, Lane::Log, once, &option).await?;
        replies.next().await.unwrap_or_else(|| Err(unreachable("the stream ended without a reply")))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> RaftFuture<'s, RpcResult<RaftStream<'s, RpcResult<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        let (links, target) = (&self.links, self.target);
        let pace = &self.pace;
        // openraft sends no further heartbeat until this one returns, and sets no time limit itself.
        let heartbeat_limit = links.time_limit(&option);
        let lane = if self.heartbeats.is_some() { Lane::Control } else { Lane::Log };
        let open = move |requests| Self::open_stream(links, target, lane, requests, &option);
        let (mut input, heartbeats) = (input.boxed(), self.heartbeats.as_mut());
        Box::pin(async move {
            let Some(heartbeats) = heartbeats else {
                let replies: RaftStream<'s, _> = open(Arc::clone(pace).regulate(input)).await?;
                return Ok(replies);
            };
            let reply = match input.next().await {
                Some(mut heartbeat) => {
                    if let Some(pause) = heartbeats.pause(links.clock.now(), || links.peers.confirms_reads(target)) {
                        links.clock.sleep(pause).await;
                    }
                    pace.limit_commit_index(&mut heartbeat);
                    let is_expected = heartbeats.was_answered();
                    let sending =
                        links.clock.timeout(heartbeat_limit, heartbeats.send(heartbeat, links.clock.now(), open));
                    let outcome = tokio::select! {
                        biased;
                        outcome = sending => outcome,
                        () = chase(&links.peers, target, &links.clock), if is_expected => None,
                    };
                    outcome.ok_or_else(|| unreachable("the heartbeat timed out"))??
                }
                None => None,
            };
            Ok(futures::stream::iter(reply.map(Ok)).boxed())
        })
    }

    async fn vote(&mut self, request: VoteRequest<Types>, option: RPCOption) -> RpcResult<VoteResponse<Types>> {
        self.ask_vote(&request, &option, false).await
    }

    async fn pre_vote(&mut self, request: VoteRequest<Types>, option: RPCOption) -> RpcResult<VoteResponse<Types>> {
        self.ask_vote(&request, &option, true).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: SnapshotOf<Types, SnapshotFile>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        tokio::select! {
            sent = self.send_snapshot(&vote, snapshot) => sent,
            closed = cancel => Err(StreamingError::Closed(closed)),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<Types>> {
        self.links.transfer.record(request.from_leader(), *request.to_node_id());
        self.pace.expedite();
        let mut client = self.client()?;
        let message = wire::encode_transfer(&self.links.peers.identity, self.target, &request);
        let reply = self.call_with_timeout(RPCTypes::TransferLeader, &option, client.transfer_lead(message)).await?;
        match reply.accepted {
            true => Ok(Ok(())),
            false => Err(unreachable("the member declined the leadership transfer")),
        }
    }
}

fn unreachable(reason: impl ToString) -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::from_string(reason))
}

/// Converts a failed call into openraft's error: back off, unless the failure was momentary.
fn to_rpc_error(status: &Status) -> RPCError<Types> {
    let text = format!("{}: {}", status.code(), status.message());
    match status.code() {
        Code::Cancelled | Code::Aborted => RPCError::Network(NetworkError::from_string(text)),
        _ => unreachable(text),
    }
}

fn to_streaming_error(error: &io::Error) -> StreamingError<Types> {
    tracing::warn!(%error, "could not send a snapshot");
    unreachable(error).into()
}
