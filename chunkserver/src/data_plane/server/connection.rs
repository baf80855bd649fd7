//! The reading half of a connection: tracks the requests in progress and passes frames to their tasks.
//!
//! Invariant: a frame of an unknown request is skipped silently, because the peer may have sent it before receiving the
//! response that ended the request. A protocol violation ends the connection with a goodbye frame that states the
//! reason. When the reader ends, it closes the inboxes of unfinished puts and aborts unfinished gets. Puts that have
//! received all their blocks run to completion, even if the peer never gets the response.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use common::error::Kind;
use common::ids::UserId;
use common::shutdown::Shutdown;
use common::task;
use common::time::Instant;
use proto::bulk::activity::{Activity, while_moving};
use proto::bulk::frame::{DATA_BYTES_MAX, DataHead, FrameType, Malformed, RequestNumber};
use proto::bulk::grant;
use proto::bulk::message::{Failure, GetRequest, Goodbye, PutBegin, PutEnd};
use proto::bulk::transport::{self, Frame, FrameReader};
use proto::error::ErrorCode;
use proto::load::Amounts;
use proto::ticket::Principal;
use server::slots::ConnectionSlot;
use tokio::io::AsyncRead;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::AbortHandle;
use tracing::Instrument;

use super::awaited_peers::PeerWait;
use super::client_load::ClientLoad;
use super::failure;
use super::peer::{NodeClaim, Peer};
use super::plane::DataPlane;
use super::responses::{Response, ResponseWriter};
use crate::data_plane::read;
use crate::data_plane::write::{self, Blocks, PutReceiver};

/// A connection and its requests in progress.
pub(super) struct ServedConnection<'a, R> {
    plane: DataPlane,
    peer: Peer,
    /// Set while the peer claims to be a node but has not been recognised as one.
    claim: Option<NodeClaim>,
    slot: &'a ConnectionSlot,
    /// For a client's connection, the login of the first valid grant. The connection closes when that login ends.
    login: Arc<OnceLock<Principal>>,
    activity: Activity,
    reader: FrameReader<R>,
    responses: ResponseWriter,
    load: ClientLoad,
    /// Puts that are still receiving blocks.
    puts: HashMap<RequestNumber, PutReceiver>,
    /// Gets in progress, to be aborted when the peer cancels them or disconnects.
    gets: HashMap<RequestNumber, AbortHandle>,
    /// Limits the requests in progress.
    slots: Arc<Semaphore>,
    opened: Instant,
    /// The user of the most recent put, and how far the peer has fallen behind the safe rate on that put. The safe rate
    /// is the transfer rate that protects a peer from eviction.
    writer: (UserId, Duration),
}

/// Why a connection ends.
enum CloseReason {
    /// The peer closed it.
    Closed,
    Broken(transport::Error),
    /// This node closes it and states the reason.
    Goodbye(Goodbye),
}

impl From<Malformed> for CloseReason {
    fn from(malformed: Malformed) -> Self {
        CloseReason::Goodbye(Goodbye::new(Kind::Invalid, ErrorCode::Malformed, malformed.to_string()))
    }
}

impl From<transport::Error> for CloseReason {
    fn from(error: transport::Error) -> Self {
        match error {
            // The peer is gone: there is nobody to send a goodbye to.
            transport::Error::Malformed(Malformed::Truncated) => CloseReason::Broken(error),
            transport::Error::Malformed(malformed) => malformed.into(),
            transport::Error::Io(_) => CloseReason::Broken(error),
        }
    }
}

impl<'a, R: AsyncRead + Unpin> ServedConnection<'a, R> {
    pub(super) fn new(
        plane: DataPlane,
        (peer, claim): (Peer, Option<NodeClaim>),
        slot: &'a ConnectionSlot,
        activity: Activity,
        reader: FrameReader<R>,
        responses: ResponseWriter,
        load: ClientLoad,
    ) -> Self {
        let requests_max = plane.settings().requests_per_connection_max as usize;
        let slots = Arc::new(Semaphore::new(requests_max));
        let (free, motion) = (Arc::clone(&slots), responses.request_progress().clone());
        // A transfer may take minutes, so the time of the last request does not show whether the connection is in use.
        slot.busy_while(move || free.available_permits() < requests_max || motion.is_writing());
        Self {
            opened: plane.clock().now(),
            plane,
            peer,
            claim,
            slot,
            login: Arc::default(),
            activity,
            reader,
            responses,
            load,
            puts: HashMap::new(),
            gets: HashMap::new(),
            slots,
            writer: (Principal::NOBODY.user, Duration::ZERO),
        }
    }

    /// Reads until the connection ends, `gone` is triggered (the writer has stopped, or the connection is evicted), or
    /// `shutdown` is triggered.
    pub(super) async fn run(mut self, gone: &Shutdown, shutdown: &Shutdown) {
        let reporting =
            send_progress(self.plane.clone(), self.activity.clone(), self.responses.clone(), Arc::clone(&self.login));
        let end = tokio::select! {
            end = self.read_all() => end.err().unwrap_or(CloseReason::Closed),
            () = reporting => CloseReason::Goodbye(revoked()),
            () = gone.triggered() => CloseReason::Closed,
            () = shutdown.triggered() => {
                CloseReason::Goodbye(Goodbye::new(Kind::Retry, ErrorCode::ShuttingDown, "this node is shutting down"))
            }
        };
        self.puts.clear();
        for get in self.gets.values() {
            get.abort();
        }
        match end {
            CloseReason::Closed => {}
            CloseReason::Broken(error) => {
                let error = common::error::chain(&error);
                tracing::debug!(peer = ?self.peer, %error, "a data connection failed");
            }
            CloseReason::Goodbye(goodbye) => {
                tracing::debug!(peer = ?self.peer, code = goodbye.code.as_str(), "closing a data connection");
                self.responses.send(RequestNumber::CONNECTION, Response::Goodbye(goodbye)).await;
            }
        }
    }

    async fn read_all(&mut self) -> Result<(), CloseReason> {
        while let Some(frame) = self.next().await? {
            self.handle_frame(frame).await?;
        }
        Ok(())
    }

    /// Returns the next frame. Fails on a timeout, whose length depends on the requests in progress.
    async fn next(&mut self) -> Result<Option<Frame>, CloseReason> {
        let plane = self.plane.clone();
        let settings = plane.settings();
        let slots = settings.requests_per_connection_max as usize;
        let (idle, progress) = (settings.idle_timeout.get(), settings.progress_timeout.get());
        loop {
            self.puts.retain(|_, put| !put.is_over());
            self.fail_overdue_puts().await;
            let due = !self.puts.is_empty();
            let limit = if due { progress } else { idle };
            // Also limit the total time, in case a frame trickles in byte by byte.
            let longest = match due {
                true => settings.transfer_timeout(DATA_BYTES_MAX as u64),
                false => idle.saturating_mul(1000),
            };
            let count = || self.activity.read();
            let awaiting = due.then(|| begin_writer_wait(&self.plane, self.peer, self.writer, self.slot));
            let next = while_moving(plane.clock(), limit, count, self.reader.next(), || {});
            let next = plane.clock().timeout(longest, next).await.flatten();
            self.writer.1 = awaiting.map_or(Duration::ZERO, |wait| wait.end(0, plane.clock().now()));
            if let Some(next) = next {
                return Ok(next?);
            }
            if due {
                if self.puts.values().any(|put| !put.is_over()) {
                    return Err(self.too_slow());
                }
                continue;
            }
            // A connection does not count as idle while its requests are waiting for this node.
            if self.slots.available_permits() == slots {
                let message = format!("no request for {idle:?}");
                return Err(CloseReason::Goodbye(Goodbye::new(Kind::Retry, ErrorCode::Idle, message)));
            }
        }
    }

    /// Fails small puts whose only frame did not arrive in time.
    async fn fail_overdue_puts(&mut self) {
        let now = self.plane.clock().now();
        let overdue: Vec<RequestNumber> =
            self.puts.iter().filter(|(_, put)| put.is_overdue(now)).map(|(request, _)| *request).collect();
        for request in overdue {
            self.puts.remove(&request);
            let failure = failure::too_slow(self.plane.me(), "the chunk did not arrive in time");
            self.fail(request, failure).await;
        }
    }

    fn too_slow(&self) -> CloseReason {
        let limit = self.plane.settings().progress_timeout.get();
        let message = format!("no data of the next block arrived within {limit:?}");
        CloseReason::Goodbye(Goodbye::new(Kind::Retry, ErrorCode::TooSlow, message))
    }

    async fn handle_frame(&mut self, frame: Frame) -> Result<(), CloseReason> {
        if matches!(frame.frame_type, FrameType::PutBegin | FrameType::Get) {
            self.check_age()?;
        }
        match frame.frame_type {
            FrameType::PutBegin => self.begin_put(frame.request, frame.decode()?).await,
            FrameType::Data => self.receive_blocks(&frame).await,
            FrameType::PutEnd => self.end_put(frame.request, frame.decode()?).await,
            FrameType::Cancel => {
                self.puts.remove(&frame.request);
                if let Some(get) = self.gets.remove(&frame.request) {
                    get.abort();
                }
                Ok(())
            }
            FrameType::Get => self.begin_get(frame.request, frame.decode()?).await,
            FrameType::Goodbye => Err(CloseReason::Closed),
            FrameType::Hello | FrameType::Progress | FrameType::Stored | FrameType::GetEnd | FrameType::Failed => {
                Err(Malformed::Unexpected(frame.frame_type).into())
            }
        }
    }

    /// Fails if the connection is so old that the peer's certificate may no longer be valid. Clients reconnect before
    /// this limit.
    fn check_age(&self) -> Result<(), CloseReason> {
        let most = self.plane.settings().connection_age_max.get();
        if self.plane.clock().now().since(self.opened) <= most {
            return Ok(());
        }
        let message = format!("the connection is older than {most:?}");
        Err(CloseReason::Goodbye(Goodbye::new(Kind::Retry, ErrorCode::OldConnection, message)))
    }

    /// Checks again whether the peer is the node that it claims to be. Connections between nodes are long-lived, and
    /// this node may have learned of the other node only after the connection was opened.
    fn recheck_node_claim(&mut self) {
        let Some(claim) = self.claim.take() else {
            return;
        };
        let (shown, from) = (claim.certificates.as_slice(), self.slot.address());
        let is_node = self.plane.is_node(claim.node, Some(shown), from);
        if is_node && shown.first().is_some_and(|own| self.slot.admit_member(own)) {
            self.peer = Peer::Node(claim.node);
        } else {
            self.claim = Some(claim);
        }
    }

    async fn begin_put(&mut self, request: RequestNumber, begin: PutBegin) -> Result<(), CloseReason> {
        if self.puts.contains_key(&request) {
            return Err(Malformed::Field("request").into());
        }
        self.recheck_node_claim();
        let permitted =
            self.acquire_request_slot().and_then(|slot| Ok((slot, write::check(&self.plane, self.peer, begin)?)));
        self.load.count(permitted.as_ref().map(|(_, permit)| permit.load_key()).unwrap_or_default(), Amounts::REQUEST);
        let put = match permitted {
            Ok((slot, permit)) => {
                self.bind_to_principal(permit.principal())?;
                self.writer = (permit.principal().user, Duration::ZERO);
                permit.admit(&self.plane, slot, self.responses.request_progress()).await
            }
            Err(failure) => Err(failure),
        };
        match put {
            Ok(put) => {
                let started = put.start(&self.plane, request, &self.responses);
                self.puts.insert(request, started);
            }
            Err(failure) => self.fail(request, failure).await,
        }
        Ok(())
    }

    async fn receive_blocks(&mut self, frame: &Frame) -> Result<(), CloseReason> {
        let Some(put) = self.puts.get_mut(&frame.request) else {
            return Ok(());
        };
        let head = DataHead::decode(&frame.body)?;
        let mut buffer = match put.buffer(&self.plane).await {
            Ok(Some(buffer)) => buffer,
            Ok(None) => {
                // The task of the put has ended and has reported why.
                self.puts.remove(&frame.request);
                return Ok(());
            }
            Err(failure) => {
                self.puts.remove(&frame.request);
                self.fail(frame.request, failure).await;
                return Ok(());
            }
        };
        let Some(room) = buffer.prefix_mut(frame.data_length) else {
            let failure = failure::malformed(self.plane.me(), "the data exceeds the length hint");
            self.puts.remove(&frame.request);
            self.fail(frame.request, failure).await;
            return Ok(());
        };
        let awaiting = begin_writer_wait(&self.plane, self.peer, self.writer, self.slot);
        let (settings, clock) = (self.plane.settings(), self.plane.clock());
        let (limit, longest) = (settings.progress_timeout.get(), settings.transfer_timeout(frame.data_length as u64));
        let count = || self.activity.read();
        let reading = while_moving(clock, limit, count, self.reader.data(room), || {});
        match clock.timeout(longest, reading).await.flatten() {
            Some(read) => read?,
            None => return Err(self.too_slow()),
        }
        self.writer.1 = awaiting.end(frame.data_length, self.plane.clock().now());
        self.plane.counters().received_bytes.inc_by(frame.data_length as u64);
        self.load.count(put.load_key(), Amounts { written_bytes: frame.data_length as u64, ..Amounts::default() });
        // A copy from another cluster does not count as client load. If it did, it would throttle the copies that go
        // from this cluster to that one.
        if self.writer.0 != Principal::NOBODY.user {
            self.plane.copy_pace().record_user_block(self.plane.clock().now());
        }
        let blocks =
            Blocks { first_block: head.first_block, checksums: head.checksums, data: buffer.freeze(frame.data_length) };
        put.push_blocks(blocks).await;
        Ok(())
    }

    async fn end_put(&mut self, request: RequestNumber, end: PutEnd) -> Result<(), CloseReason> {
        if let Some(put) = self.puts.remove(&request)
            && let Err(failure) = put.end(end, &self.plane, request, &self.responses).await
        {
            self.fail(request, failure).await;
        }
        Ok(())
    }

    async fn begin_get(&mut self, request: RequestNumber, get: GetRequest) -> Result<(), CloseReason> {
        self.gets.retain(|_, get| !get.is_finished());
        if self.gets.contains_key(&request) {
            return Err(Malformed::Field("request").into());
        }
        self.recheck_node_claim();
        let admitted =
            self.acquire_request_slot().and_then(|slot| Ok((slot, read::admit(&self.plane, self.peer, &get)?)));
        self.load.count(admitted.as_ref().map(|(_, get)| get.load_key()).unwrap_or_default(), Amounts::REQUEST);
        match admitted {
            Ok((slot, get)) => {
                self.bind_to_principal(get.principal())?;
                let (plane, responses) = (self.plane.clone(), self.responses.clone());
                let span = get.span();
                let sending = async move {
                    get.run(&plane, request, &responses).await;
                    drop(slot);
                };
                let task = task::spawn(sending.instrument(span));
                self.gets.insert(request, task.abort_handle());
            }
            Err(failure) => self.fail(request, failure).await,
        }
        Ok(())
    }

    /// Charges a client's connection to the principal of its first valid grant, by moving the connection to one of that
    /// principal's slots. If that principal has used up its share of slots, this function closes the connection, and
    /// the client uses another connection.
    fn bind_to_principal(&self, principal: Principal) -> Result<(), CloseReason> {
        if self.slot.admit_principal(principal.user) {
            if self.peer == Peer::Client {
                // The connection stays bound to its first login.
                let _ = self.login.set(principal);
            }
            return Ok(());
        }
        Err(CloseReason::Goodbye(self.plane.connection_limit_goodbye()))
    }

    fn acquire_request_slot(&self) -> Result<OwnedSemaphorePermit, Failure> {
        let slot = Arc::clone(&self.slots).try_acquire_owned();
        slot.map_err(|_| self.plane.busy(ErrorCode::RequestsBusy, "too many concurrent requests on this connection"))
    }

    async fn fail(&mut self, request: RequestNumber, failure: Failure) {
        self.plane.counters().count_failure(failure.kind);
        self.responses.send(request, Response::Failed(failure)).await;
    }
}

/// Starts waiting for the data of a put by `user`. The peer is already `delay` behind the safe rate.
fn begin_writer_wait(
    plane: &DataPlane,
    peer: Peer,
    (user, delay): (UserId, Duration),
    slot: &ConnectionSlot,
) -> PeerWait {
    plane.writers(peer != Peer::Client).begin_wait(user, plane.clock().now(), delay, slot.end())
}

/// The goodbye for a connection whose login has ended.
fn revoked() -> Goodbye {
    let error = grant::Error::Revoked;
    Goodbye::new(error.kind(), error.code(), error.to_string())
}

/// Sends PROGRESS periodically while payload arrives or a request waits for its turn. Returns once `login` has ended.
async fn send_progress(
    plane: DataPlane,
    activity: Activity,
    responses: ResponseWriter,
    login: Arc<OnceLock<Principal>>,
) {
    let period = plane.settings().progress_period.get();
    let motion = responses.request_progress();
    let mut reported = (activity.payload(), motion.steps());
    while !login.get().is_some_and(|login| plane.has_login_ended(login)) {
        plane.clock().sleep(period).await;
        let now = (activity.payload(), motion.steps());
        if now != reported || motion.has_queued() {
            reported = now;
            responses.send_progress();
        }
    }
}
