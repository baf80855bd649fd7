//! Counts and admits every request, and gives it a request id and a time limit.
//!
//! Invariant: a handler runs in its own task. If the caller disconnects or times out, only the wait ends. The handler
//! runs to completion, because a commit in progress needs the bookkeeping that follows it. A caller that cannot safely
//! retry its request therefore gets "outcome unknown" on a timeout.
//!
//! Callers send their timeout. Shortly before the timeout expires, the server replies with an error that says whether
//! its group has a quorum. The caller can thus distinguish an overloaded server, which is worth waiting for, from a
//! server that cannot make progress. If the server loses its quorum during a request, it replies without waiting for
//! the timeout, so that the caller looks for the new leader (P16).

use std::any::Any;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use crate::control::Peer;
use crate::slots::{HeldBytes, Holder};
use common::error::Kind;
use common::random::Random;
use common::task;
use common::time::Clock;
use futures::TryFutureExt;
use futures::future::BoxFuture;
use prost::Message;
pub use proto::control::Answer;
use proto::control::Rpc;
use proto::error::{ErrorCode, RpcError};
use proto::load::{Amounts, LoadKey};
use proto::trace::{REQUEST_ID_HEADER, TRACE_PARENT_HEADER, TraceParent};
use proto::{IDEMPOTENCY_KEY_HEADER, trace_span};
use tonic::{Request, Response, Status};
use tracing::Instrument;

use crate::admission::Admission;
use crate::load::meter::LoadMeter;
use crate::metrics::RequestMetrics;

/// Requests that end within this time never check the quorum.
const FIRST_QUORUM_CHECK_AFTER: Duration = Duration::from_millis(100);
const QUORUM_CHECK_PERIOD: Duration = Duration::from_millis(500);

/// Implements a gRPC service for a tuple struct around an `Arc<$state>`. Each call is given as a closure that takes
/// that `Arc` and the request, and returns an [`Answer`].
///
/// The closures are defined as constants, separate from the method signatures, to save build time. Otherwise the
/// lifetime bounds that `async_trait` declares would make the compiler prove for each method that the state is `Sync`.
/// Those proofs take longer than checking all other code of a server.
#[macro_export]
macro_rules! calls {
    ($service:ident for $server:ident($state:ty) { $($call:ident($request:ty) -> $reply:ty = $answer:expr;)+ }) => {
        impl $service for $server {
            $(fn $call<'a: 'b, 'b>(&'a self, request: tonic::Request<$request>) -> $crate::dispatch::Answer<'b, $reply> {
                const ANSWER: fn(&std::sync::Arc<$state>, tonic::Request<$request>) -> $crate::dispatch::Answer<'_, $reply> = $answer;
                ANSWER(&self.0, request)
            })+
        }
    };
}

/// Runs the handlers of one server's requests.
#[derive(Clone)]
pub struct Dispatcher {
    pub clock: Clock,
    pub random: Random,
    pub metrics: RequestMetrics,
    /// The load of clients at this process.
    pub load: LoadMeter,
    /// How long a caller waits for an admitted request; `None` if each handler limits its own time.
    pub request_time_max: Option<Duration>,
    /// Whether the Raft group that serves the requests has a quorum.
    pub has_quorum: QuorumCheck,
}

/// Says whether a group has a quorum, as far as this process knows.
#[derive(Clone)]
pub struct QuorumCheck(Arc<dyn Fn() -> bool + Send + Sync>);

impl QuorumCheck {
    pub fn new(check: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self(Arc::new(check))
    }
}

/// A request without its message.
struct RequestInfo {
    call: &'static str,
    /// The length of the encoded message.
    bytes: usize,
    repeatable: bool,
    head: Request<()>,
}

struct AnyReply {
    /// The length of the encoded message.
    bytes: usize,
    message: Box<dyn Any + Send>,
}

type AnyHandler = BoxFuture<'static, Result<AnyReply, RpcError>>;

/// Passes the amounts of a request to `count` when it is dropped, so that a failed or abandoned request counts too.
struct Tally<C: FnMut(Amounts)> {
    amounts: Amounts,
    count: C,
}

impl<C: FnMut(Amounts)> Tally<C> {
    fn finish(mut self, reply_bytes: usize) {
        self.amounts.read_bytes = reply_bytes as u64;
        drop(self);
    }
}

impl<C: FnMut(Amounts)> Drop for Tally<C> {
    fn drop(&mut self) {
        (self.count)(self.amounts);
    }
}

impl Dispatcher {
    /// Answers one request named `call` with `handler`, after `lane` has admitted it. Returns the handler's error,
    /// `Busy`, or an error saying that the request took too long.
    pub fn serve<'a, Q, R, F>(
        &'a self,
        lane: &'a Admission,
        call: &'static str,
        request: Request<Q>,
        handler: impl FnOnce(Q) -> F,
    ) -> Answer<'a, R>
    where
        Q: Rpc,
        R: Message + 'static,
        F: Future<Output = Result<R, RpcError>> + Send + 'static,
    {
        self.serve_counted(lane, call, request, |_| {}, handler)
    }

    /// Like [`Dispatcher::serve`], and counts the request as load of `key`. The request of another server does not
    /// count: if it acts for a client, it has counted the client's own request.
    pub fn serve_for<'a, Q, R, F>(
        &'a self,
        lane: &'a Admission,
        call: &'static str,
        request: Request<Q>,
        key: LoadKey,
        handler: impl FnOnce(Q) -> F,
    ) -> Answer<'a, R>
    where
        Q: Rpc,
        R: Message + 'static,
        F: Future<Output = Result<R, RpcError>> + Send + 'static,
    {
        let is_client = !Peer::of(&request).is_some_and(Peer::is_internal);
        let count = move |amounts| {
            if is_client {
                self.load.count(key, amounts);
            }
        };
        self.serve_counted(lane, call, request, count, handler)
    }

    /// Like [`Dispatcher::serve`]. Calls `count` once with the sizes of both messages, however the request ends.
    pub fn serve_counted<'a, Q, R, F>(
        &'a self,
        lane: &'a Admission,
        call: &'static str,
        request: Request<Q>,
        count: impl FnMut(Amounts) + Send + 'a,
        handler: impl FnOnce(Q) -> F,
    ) -> Answer<'a, R>
    where
        Q: Rpc,
        R: Message + 'static,
        F: Future<Output = Result<R, RpcError>> + Send + 'static,
    {
        let repeatable = is_repeatable(&request);
        let (metadata, extensions, message) = request.into_parts();
        let head = Request::from_parts(metadata, extensions, ());
        let received = RequestInfo { call, bytes: message.encoded_len(), repeatable, head };
        let handler =
            handler(message).map_ok(|reply| AnyReply { bytes: reply.encoded_len(), message: Box::new(reply) });
        let tally = Tally { amounts: Amounts { written_bytes: received.bytes as u64, ..Amounts::REQUEST }, count };
        let typed = move |reply: AnyReply| -> R {
            tally.finish(reply.bytes);
            *reply.message.downcast().expect("the handler has returned this type")
        };
        Box::pin(self.answer(lane, received, Box::pin(handler)).map_ok(move |reply| reply.map(typed)))
    }

    /// This function is boxed and not generic, so that it is compiled once rather than for each call of each service
    /// (`docs/contributing.md#build-time`).
    fn answer<'a>(&'a self, lane: &'a Admission, received: RequestInfo, handler: AnyHandler) -> Answer<'a, AnyReply> {
        Box::pin(self.run(lane, received, handler))
    }

    async fn run(
        &self,
        lane: &Admission,
        received: RequestInfo,
        handler: AnyHandler,
    ) -> Result<Response<AnyReply>, Status> {
        let RequestInfo { call, bytes, repeatable, head: request } = received;
        let begun = self.clock.now();
        let trace = match sent_trace(&request) {
            Some(caller) => caller.child(&self.random),
            None => TraceParent::new(&self.random),
        };
        let id = trace.id();
        let holder = Peer::of(&request).map(Peer::holder);
        let answer_within = reply_timeout(&request).filter(|_| repeatable);
        let memory = request.extensions().get::<Arc<HeldBytes>>().cloned();
        drop(request);
        let _in_progress = self.metrics.record_request(call, bytes);
        let span = trace_span!(INFO, "request", trace, call, code = tracing::field::Empty);
        let handler = trace.handle(handler);
        let handler = async move {
            let outcome = handler.await;
            drop(memory);
            outcome
        };
        let admitted = self.admit_and_run(lane, holder, handler).instrument(span.clone());
        let outcome = match answer_within {
            Some(limit) => tokio::select! {
                biased;
                outcome = admitted => outcome,
                () = self.wait_for_deadline_or_quorum_loss(limit) => Err(self.deadline_error()),
            },
            None => admitted.await,
        };
        let outcome = outcome.map_err(|error| match error.error_code() {
            ErrorCode::Deadline | ErrorCode::Panic | ErrorCode::OutcomeUnknown if !repeatable => {
                RpcError::outcome_unknown(Kind::Conflict)
            }
            _ => error,
        });
        let counted = outcome.as_ref().map(|reply| reply.bytes).map_err(|error| error.kind);
        self.metrics.record_reply(call, counted, self.clock.now().since(begun));
        let _entered = span.enter();
        match outcome {
            Ok(reply) => {
                let mut reply = Response::new(reply);
                let id = id.to_string().parse().expect("digits are valid in a header");
                reply.metadata_mut().insert(REQUEST_ID_HEADER, id);
                tracing::debug!("request answered");
                Ok(reply)
            }
            Err(error) => {
                span.record("code", &error.code);
                if error.kind == Kind::Fatal {
                    tracing::error!(%error, "request failed");
                } else {
                    tracing::debug!(kind = %error.kind, %error, "request failed");
                }
                Err(RpcError { request_id: id.to_string(), ..error }.into())
            }
        }
    }

    async fn admit_and_run<R, F>(&self, lane: &Admission, holder: Option<Holder>, handler: F) -> Result<R, RpcError>
    where
        R: Send + 'static,
        F: Future<Output = Result<R, RpcError>> + Send + 'static,
    {
        let begun = self.clock.now();
        let permit = lane.admit_for(holder).await;
        self.metrics.wait_seconds.observe(self.clock.now().since(begun).as_secs_f64());
        let permit = permit?;
        let task = async move {
            // Let the other ready tasks run first. Otherwise each request of a burst would finish before the next one
            // asks for a permit. None would enter the fair queue, and other users' requests would wait for the whole
            // burst.
            tokio::task::yield_now().await;
            let outcome = handler.await;
            drop(permit);
            outcome
        };
        let running = task::spawn(task.in_current_span());
        let ended = match self.request_time_max {
            Some(limit) => self.clock.timeout(limit, running).await,
            None => Some(running.await),
        };
        match ended {
            Some(Ok(outcome)) => outcome,
            Some(Err(error)) => {
                tracing::error!(%error, "a request handler panicked");
                Err(RpcError::new(Kind::Retry, ErrorCode::Panic, "the request could not be handled"))
            }
            None => Err(self.deadline_error()),
        }
    }

    /// Returns after `limit`, or once two consecutive checks miss a quorum that an earlier check saw. A request that
    /// began without a quorum gets its whole time, because it may not need one.
    async fn wait_for_deadline_or_quorum_loss(&self, limit: Duration) {
        let deadline = self.clock.now() + limit;
        self.clock.sleep(limit.min(FIRST_QUORUM_CHECK_AFTER)).await;
        let mut had_quorum = false;
        let mut was_missing = false;
        loop {
            let is_missing = !(self.has_quorum.0)();
            let left = deadline.since(self.clock.now());
            if left.is_zero() || (had_quorum && was_missing && is_missing) {
                return;
            }
            had_quorum |= !is_missing;
            was_missing = is_missing;
            self.clock.sleep(left.min(QUORUM_CHECK_PERIOD)).await;
        }
    }

    /// The error for a request that was not finished in time.
    fn deadline_error(&self) -> RpcError {
        if (self.has_quorum.0)() {
            RpcError::new(Kind::Retry, ErrorCode::Deadline, "the request took too long; it may still take effect")
        } else {
            RpcError::new(Kind::Retry, ErrorCode::NoLeader, "the group cannot answer now: it has no quorum")
        }
    }
}

/// Whether the caller can safely retry `request`.
fn is_repeatable<Q: Rpc>(request: &Request<Q>) -> bool {
    Q::IS_IDEMPOTENT || request.metadata().contains_key(IDEMPOTENCY_KEY_HEADER)
}

/// The maximum allowance for connection setup and for sending the reply, which are slow when all CPUs are busy. The
/// allowance is subtracted from the caller's timeout. It is small, so that calls that deliberately wait on the server
/// do not end early.
const ON_THE_WAY_MAX: Duration = Duration::from_secs(1);

/// The caller's timeout, minus an allowance for the transit of request and reply.
fn reply_timeout<Q>(request: &Request<Q>) -> Option<Duration> {
    let limit = parse_grpc_timeout(request.metadata().get("grpc-timeout")?.to_str().ok()?)?;
    Some(limit - (limit / 3).min(ON_THE_WAY_MAX))
}

/// Reads a time limit as gRPC sends it: up to eight digits and a unit.
fn parse_grpc_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let number = digits.parse().ok().filter(|_| digits.len() <= 8)?;
    Some(match unit {
        "H" => Duration::from_secs(number * 3600),
        "M" => Duration::from_secs(number * 60),
        "S" => Duration::from_secs(number),
        "m" => Duration::from_millis(number),
        "u" => Duration::from_micros(number),
        "n" => Duration::from_nanos(number),
        _ => return None,
    })
}

/// The trace context that the caller sent. Its id lets the user find the request in the log.
fn sent_trace<Q>(request: &Request<Q>) -> Option<TraceParent> {
    TraceParent::parse(request.metadata().get(TRACE_PARENT_HEADER)?.to_str().ok()?)
}

#[cfg(test)]
mod tests {
    use common::ids::UserId;
    use proto::names::v1::{DeleteRequest, Entry, StatRequest};

    use super::*;
    use crate::metrics::MetricTable;

    type Handler = fn() -> Result<Entry, RpcError>;

    fn deletion(has_key: bool) -> Request<DeleteRequest> {
        let mut request = Request::new(DeleteRequest::default());
        if has_key {
            let key = "0102030405060708090a0b0c0d0e0f10".parse().unwrap();
            request.metadata_mut().insert(IDEMPOTENCY_KEY_HEADER, key);
        }
        request
    }

    /// A dispatcher without a request timeout.
    fn dispatcher(clock: &Clock) -> Dispatcher {
        let metrics = RequestMetrics::create(&[]).unwrap();
        Dispatcher {
            clock: clock.clone(),
            random: Random::seeded(1),
            load: LoadMeter::new(clock.clone(), metrics.clone()),
            metrics,
            request_time_max: None,
            has_quorum: QuorumCheck::new(|| true),
        }
    }

    #[test]
    fn write_is_repeatable_only_with_an_idempotency_key() {
        assert!(is_repeatable(&Request::new(StatRequest::default())));
        assert!(is_repeatable(&deletion(true)) && !is_repeatable(&deletion(false)));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn requests_that_arrive_together_take_turns() {
        const EARLIER: usize = 50;
        let clock = Clock::real();
        let dispatcher = dispatcher(&clock);
        let lane = Admission::shared(2, 99, Duration::from_secs(60), clock);
        let (ended, mut order) = tokio::sync::mpsc::channel(EARLIER + 1);
        let serve = move |user| {
            let (dispatcher, lane, ended) = (dispatcher.clone(), lane.clone(), ended.clone());
            task::spawn(async move {
                let handler = async move {
                    ended.try_send(user).unwrap();
                    Ok(())
                };
                dispatcher.admit_and_run(&lane, Some(Holder::Principal(UserId::new(user))), handler).await
            })
        };
        // Spawn the requests from the worker thread that serves them. That thread runs the newest task first.
        let arriving = task::spawn(async move {
            let flood: Vec<_> = (0..EARLIER).map(|_| serve(1)).collect();
            (flood, serve(2), task::spawn(async {}))
        });
        arriving.await.unwrap().1.await.unwrap().unwrap();
        let mut before = 0;
        while order.recv().await != Some(2) {
            before += 1;
        }
        assert!(before < EARLIER / 5, "{before} requests of another user were served first");
    }

    #[tokio::test]
    async fn a_request_is_logged_under_the_id_that_its_caller_sends() {
        const SENT: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
        let clock = Clock::real();
        let dispatcher = dispatcher(&clock);
        let lane = Admission::new(9, 9, Duration::ZERO, clock);
        let id_of = async |header: Option<&str>| {
            let mut request = deletion(false);
            if let Some(header) = header {
                request.metadata_mut().insert(TRACE_PARENT_HEADER, header.parse().unwrap());
            }
            let refusal = async { Err::<Entry, _>(RpcError::new(Kind::Invalid, "E_X", "no")) };
            let status = dispatcher.serve(&lane, "Delete", request, |_| refusal).await.unwrap_err();
            RpcError::from(status).request_id
        };
        assert_eq!(id_of(Some(&format!("00-{SENT}-00f067aa0ba902b7-01"))).await, SENT);
        for header in [None, Some(SENT), Some("00-\\n-1-1")] {
            let own = id_of(header).await;
            assert!(own.len() == 32 && own != SENT, "{own}");
        }
    }

    #[tokio::test]
    async fn answered_refused_and_abandoned_requests_each_count_once() {
        let clock = Clock::real();
        let dispatcher = dispatcher(&clock);
        let lane = Admission::new(9, 9, Duration::ZERO, clock);
        let request = || Request::new(StatRequest { path: "/a/b".to_owned(), ..StatRequest::default() });
        let serve = |outcome: Result<Entry, RpcError>| {
            dispatcher.serve_for(&lane, "Stat", request(), LoadKey::default(), |_| std::future::ready(outcome))
        };
        let entry = Entry { path: "/a/b/c".to_owned(), ..Entry::default() };
        serve(Ok(entry.clone())).await.unwrap();
        serve(Err(RpcError::not_leader(None))).await.unwrap_err();
        drop(serve(Ok(entry.clone())));
        let metrics = &dispatcher.metrics;
        assert_eq!(metrics.client_requests.get(), 3);
        assert_eq!(metrics.client_written_bytes.get(), 3 * request().get_ref().encoded_len() as u64);
        assert_eq!(metrics.client_read_bytes.get(), entry.encoded_len() as u64);
    }

    #[test]
    fn grpc_timeouts_are_parsed() {
        let read = ["1H", "2M", "3S", "1500m", "1500000u", "7n", "", "S", "1x", "-1S", "123456789S", "1\u{e4}"]
            .map(parse_grpc_timeout);
        let millis = Duration::from_millis(1500);
        let hour = Duration::from_secs(3600);
        let some = [hour, hour / 30, millis * 2, millis, millis, Duration::from_nanos(7)].map(Some);
        assert_eq!(read, [&some[..], &[None; 6]].concat()[..]);
    }

    #[tokio::test(start_paused = true)]
    async fn timeout_error_precedes_the_deadline_and_reports_a_missing_quorum() {
        let late = async |has_quorum: bool| {
            let clock = Clock::real();
            let dispatcher = Dispatcher { has_quorum: QuorumCheck::new(move || has_quorum), ..dispatcher(&clock) };
            let lane = Admission::new(1, 9, Duration::from_secs(60), clock.clone());
            let _taken = lane.admit().await.unwrap();
            let mut request = Request::new(StatRequest::default());
            request.set_timeout(Duration::from_secs(10));
            let handler = |_| async { Ok(Entry::default()) };
            let (begun, served) = (clock.now(), dispatcher.serve(&lane, "Stat", request, handler).await);
            assert_eq!(clock.now().since(begun).as_secs(), 9);
            RpcError::from(served.unwrap_err()).code
        };
        assert_eq!((late(true).await, late(false).await), ("E_DEADLINE".to_owned(), "E_NO_LEADER".to_owned()));
    }

    #[tokio::test(start_paused = true)]
    async fn lasting_loss_of_the_quorum_ends_a_waiting_request() {
        for (lost_millis, seconds, code) in [(2000..60_000, 2, "E_NO_LEADER"), (2000..2400, 29, "E_DEADLINE")] {
            let clock = Clock::real();
            let begun = clock.now();
            let time = clock.clone();
            let has_quorum = QuorumCheck::new(move || !lost_millis.contains(&time.now().since(begun).as_millis()));
            let dispatcher = Dispatcher { has_quorum, ..dispatcher(&clock) };
            let lane = Admission::new(1, 9, Duration::ZERO, clock.clone());
            let mut request = deletion(true);
            request.set_timeout(Duration::from_secs(30));
            let handler = |_| std::future::pending::<Result<Entry, RpcError>>();
            let status = dispatcher.serve(&lane, "Delete", request, handler).await.unwrap_err();
            assert_eq!(RpcError::from(status).code, code);
            assert_eq!(clock.now().since(begun).as_secs(), seconds);
        }
    }

    #[tokio::test]
    async fn only_repeatable_requests_get_a_retryable_error() {
        let clock = Clock::real();
        let unlimited = dispatcher(&clock);
        let limited = Dispatcher { request_time_max: Some(Duration::from_millis(1)), ..unlimited.clone() };
        let lane = Admission::new(9, 9, Duration::ZERO, clock);
        let ended = async |handler: Handler, hangs: bool, repeatable: bool| {
            let handler = async move {
                if hangs {
                    std::future::pending::<()>().await;
                }
                handler()
            };
            let dispatcher = if hangs { &limited } else { &unlimited };
            let served = dispatcher.serve(&lane, "Delete", deletion(repeatable), |_| handler).await;
            let status = served.unwrap_err();
            let error = RpcError::from(status);
            (error.kind, error.code)
        };
        let lost = || Err(RpcError::outcome_unknown(Kind::Retry));
        let cases: [(Handler, bool, &str); 3] = [
            (|| Ok(Entry::default()), true, "E_DEADLINE"),
            (|| panic!("as the test asked"), false, "E_PANIC"),
            (lost, false, "E_OUTCOME_UNKNOWN"),
        ];
        for (handler, hangs, code) in cases {
            assert_eq!(ended(handler, hangs, true).await, (Kind::Retry, code.to_owned()));
            let unknown = (Kind::Conflict, "E_OUTCOME_UNKNOWN".to_owned());
            assert_eq!(ended(handler, hangs, false).await, unknown, "{code}");
        }
        let refused = || Err(RpcError::not_leader(None));
        assert_eq!(ended(refused, false, false).await.0, Kind::NotLeader);
    }
}
