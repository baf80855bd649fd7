//! The client of a replicated group: finds a member that can answer a call, follows its leader, and decides about
//! retries.
//!
//! Invariant: a call is retried only after transient errors, with growing waits and within a deadline (P10).
//!
//! There are two deadlines: a normal deadline for a group that does not answer, and a longer deadline for a busy group.
//! A `Busy` answer shows that the group is alive, so it counts against the busy deadline and restarts the normal
//! deadline. The same holds for `E_DEADLINE`, which a server sends only while its group has a quorum. The busy deadline
//! also applies if a member appears overloaded: it accepts new connections but does not answer, or it is silent while
//! its followers still name it as the leader.
//!
//! A request that waits for the recall of a delegation has a third deadline, which the server names in its answers.
//!
//! Consecutive calls to one group share the deadline. If the group has no quorum, a caller therefore waits for one
//! deadline in total, not one per call. An unresponsive member delays a call by at most `FIRST_TRY_MAX` before the next
//! member is asked. `route.rs` avoids broken network paths. Everything in [`RemoteGroup`] is only a hint.
//!
//! A lost attempt (no answer, or an "outcome unknown" answer) may have been applied. Requests that change state are
//! therefore idempotent, or carry a key by which the servers recognise a retry (P4).
//!
//! Control requests carry the caller's deadline. Just before the deadline, the server replies `E_DEADLINE` if its group
//! has a quorum, and `E_NO_LEADER` otherwise. By default, a client gives up after 7 s without any response. That limit
//! rises to 35 s once the client has sent or received file data, or if the server appears overloaded rather than dead.

mod group;
mod retry;
mod route;
#[cfg(test)]
mod tests;

use std::time::Duration;

use bytes::Bytes;
use common::error::{Kind, chain};
use common::net::Network;
use common::random::Random;
use common::time::Clock;
use common::tls::{Reloadable, Role};
use futures::future::{BoxFuture, join_all};
use rustls::ClientConfig;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use super::channels::ChannelPool;
use super::unary::{Answer, Rpc, malformed, send_encoded};
use crate::RECALL_WAIT_HEADER;
use crate::error::{ErrorCode, RpcError};
use crate::trace::{TRACE_PARENT_HEADER, TraceParent};
pub use group::RemoteGroup;
pub use retry::CallError;
use retry::{FIRST_TRY_MAX, RetryState};
use route::RouteFinder;

/// The group, member and time limits of a call.
#[derive(Clone, Copy)]
pub struct CallSpec<'a> {
    /// The name of the call, for messages: `stat`.
    pub call: &'static str,
    /// The group to call.
    pub group: &'a RemoteGroup,
    /// Whether only the leader can answer.
    pub of_leader: bool,
    /// Extra time added to each attempt's timeout, for calls in which the server works or waits before it answers.
    pub server_wait: Duration,
    /// How long to keep retrying. If `None`, the caller's [`Patience`] applies, and consecutive calls share its
    /// deadline.
    pub give_up_after: Option<Duration>,
    /// Like `give_up_after`, but applies while the group is busy. If `None`, the caller's [`Patience`] applies.
    pub busy_give_up_after: Option<Duration>,
    /// Whether an answer proves that the whole group works, rather than just one member.
    pub of_group: bool,
}

impl<'a> CallSpec<'a> {
    /// A call that any member can answer.
    pub fn any(call: &'static str, group: &'a RemoteGroup) -> Self {
        Self {
            call,
            group,
            of_leader: false,
            server_wait: Duration::ZERO,
            give_up_after: None,
            busy_give_up_after: None,
            of_group: true,
        }
    }

    /// A call that any member can answer from its local state, without a quorum.
    pub fn member(call: &'static str, group: &'a RemoteGroup) -> Self {
        Self { of_group: false, ..Self::any(call, group) }
    }

    /// A call that only the leader can answer.
    pub fn leader(call: &'static str, group: &'a RemoteGroup) -> Self {
        Self { of_leader: true, ..Self::any(call, group) }
    }

    /// The same call with `timeout` for its first attempt. Use it for calls that need more than the default timeout.
    #[must_use]
    pub fn within(self, timeout: Duration) -> Self {
        Self { server_wait: timeout.saturating_sub(FIRST_TRY_MAX), ..self }
    }

    fn record_answer(self, address: &str) {
        self.group.record_answer(address, self.of_leader);
        if self.of_group {
            self.group.record_group_answer();
        }
    }
}

/// How long a caller waits for a group.
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    /// The longest timeout of one attempt.
    pub call_timeout: Duration,
    /// No further attempt begins once the group has not answered for this time.
    pub give_up_after: Duration,
    /// Like `give_up_after`, for a group that works but is busy.
    pub busy_give_up_after: Duration,
    /// The limit up to which a server may raise `busy_give_up_after`, for a call that waits for a recall.
    pub recall_wait_max: Duration,
}

impl Patience {
    /// Uses one duration for all limits.
    pub const fn of(limit: Duration) -> Self {
        Self { call_timeout: limit, give_up_after: limit, busy_give_up_after: limit, recall_wait_max: limit }
    }

    /// The call's time limit: the limit for a busy group if `is_busy`, otherwise the limit for a silent
    /// group.
    fn limit(&self, ask: CallSpec<'_>, is_busy: bool) -> Duration {
        let busy = ask.busy_give_up_after.unwrap_or(self.busy_give_up_after);
        ask.give_up_after.unwrap_or(if is_busy { busy } else { self.give_up_after })
    }
}

/// The channel for one attempt at a call.
pub struct MemberChannel {
    /// The member's control address.
    pub address: String,
    /// The connection, or the reason why there is none.
    channel: Result<Channel, Status>,
    time_limit: Duration,
}

impl MemberChannel {
    /// Wraps `message` in a request that carries the attempt's deadline and the trace of the request being handled.
    pub fn request(&self, message: Bytes) -> Request<Bytes> {
        let mut request = Request::new(message);
        request.set_timeout(self.time_limit);
        if let Some(trace) = TraceParent::handled() {
            request.metadata_mut().insert(TRACE_PARENT_HEADER, trace.header());
        }
        request
    }

    /// Sends `request` to the RPC `path` of this member.
    pub fn send(&self, path: &'static str, request: Request<Bytes>) -> Answer<'static, Bytes> {
        match self.channel.clone() {
            Ok(channel) => send_encoded(channel, path, request),
            Err(status) => Box::pin(std::future::ready(Err(status))),
        }
    }
}

/// Makes one attempt at a call, and returns the encoded reply.
pub type SendAttempt<'a> = dyn Fn(MemberChannel) -> Answer<'a, Bytes> + Sync + 'a;

/// Calls groups. Clones share their connections.
#[derive(Clone)]
pub struct GroupClient {
    channels: ChannelPool,
    clock: Clock,
    random: Random,
    shares_deadlines: bool,
}

impl GroupClient {
    /// A client with its own connections. For the requirements on `tls`, see [`super::connect`].
    pub fn new(network: Network, tls: impl Into<Reloadable<ClientConfig>>, clock: Clock, random: Random) -> Self {
        Self { channels: ChannelPool::new(network, tls.into(), clock.clone()), clock, random, shares_deadlines: true }
    }

    /// Gives every call its own deadline. Use it if the calls belong to different users, so that one user's failed call
    /// does not shorten the retries of the next.
    #[must_use]
    pub fn with_separate_deadlines(self) -> Self {
        Self { shares_deadlines: false, ..self }
    }

    /// If the last handshake with `address` showed a role other than `expected`, returns that role.
    pub fn other_role_at(&self, address: &str, expected: &Role) -> Option<Role> {
        self.channels.link(address, expected).ok()?.handshakes().other_role.lock().clone()
    }

    /// Returns those of `addresses` at which no process of `role` answers this caller directly within `time_limit`.
    /// Pings all of them at once, over the pooled connections.
    pub async fn find_unreachable(&self, role: &Role, addresses: &[String], time_limit: Duration) -> Vec<String> {
        let mut pings = Vec::new();
        for address in addresses {
            pings.push(async move {
                let link = self.channels.link(address, role).ok()?;
                let answer = self.clock.timeout(time_limit, link.answers_directly()).await;
                (answer != Some(true)).then(|| address.clone())
            });
        }
        join_all(pings).await.into_iter().flatten().collect()
    }

    /// Sends `request` until a member answers or the time is up.
    pub async fn ask<Q: Rpc>(&self, ask: CallSpec<'_>, patience: Patience, request: &Q) -> Result<Q::Reply, RpcError> {
        let message = request.encode_request();
        let send = |member: MemberChannel| member.send(Q::PATH, member.request(message.clone()));
        self.ask_with::<Q>(ask, patience, &send).await
    }

    /// Like [`GroupClient::ask`], but `send` makes each attempt.
    pub async fn ask_with<Q: Rpc>(
        &self,
        ask: CallSpec<'_>,
        patience: Patience,
        send: &SendAttempt<'_>,
    ) -> Result<Q::Reply, RpcError> {
        let reply = self.call(ask, &|| patience, send).await?;
        Ok(Q::decode_reply(reply).map_err(malformed)?)
    }

    /// Like [`GroupClient::ask_with`], but returns the encoded reply. `patience` is read again for each attempt,
    /// because it may grow during a call.
    pub fn call<'a>(
        &'a self,
        ask: CallSpec<'a>,
        patience: &'a (dyn Fn() -> Patience + Sync),
        send: &'a SendAttempt<'_>,
    ) -> BoxFuture<'a, Result<Bytes, CallError>> {
        Box::pin(self.retry(ask, patience, send))
    }

    async fn retry(
        &self,
        ask: CallSpec<'_>,
        patience: &(dyn Fn() -> Patience + Sync),
        send: &SendAttempt<'_>,
    ) -> Result<Bytes, CallError> {
        let begun = self.clock.now();
        // With a shared deadline, the time limit may have started before this call.
        let shares_deadline = self.shares_deadlines && ask.of_group && ask.give_up_after.is_none();
        let mut since = if shares_deadline { ask.group.unanswered_since(begun) } else { begun };
        let mut retries = RetryState::new();
        // Set when a member does not answer but is known to be alive. Cleared when any member reports a specific error.
        let mut is_slow = false;
        let mut recall_wait = Duration::ZERO;
        loop {
            let Some(mut address) = retries.pick(&ask.group.order(ask.of_leader)) else {
                let nobody = RpcError::new(Kind::Retry, ErrorCode::Transport, "no address is known");
                return Err(retries.into_error(nobody));
            };
            let left = patience().limit(ask, is_slow).saturating_sub(self.clock.now().since(since));
            let time_limit = retries.time_limit(patience().call_timeout, left) + ask.server_wait;
            let error = match self.try_once(ask, &mut address, &mut retries, time_limit, send).await {
                Ok(value) => {
                    ask.record_answer(&address);
                    return Ok(value);
                }
                // A cluster has been missing for seconds. Asking other members would only hide that reason.
                Err(Failure::Error(error)) if error.code == ErrorCode::NotEnoughClusters => {
                    return Err(CallError::Answered(Box::new(error)));
                }
                Err(Failure::Error(error)) => {
                    is_slow =
                        retries.redirects_to_silent_leader(&error) || (is_slow && error.code == ErrorCode::Transport);
                    error
                }
                Err(Failure::Recall { error, wait }) => {
                    is_slow = false;
                    recall_wait = wait.min(patience().recall_wait_max);
                    ask.group.record_recall(recall_wait, self.clock.now());
                    error
                }
                Err(Failure::Silence { lives }) => {
                    is_slow |= lives;
                    retries.record_timeout(&address, self.clock.now());
                    RpcError::new(Kind::Retry, ErrorCode::Transport, format!("{address} does not answer"))
                }
            };
            let now = self.clock.now();
            retries.record_leader_hint(&address, &error, now);
            let leader = retries.redirect_target(&address, &error, now);
            tracing::debug!(call = ask.call, %address, %error, code = %error.code, leader, "attempt failed");
            if matches!(error.kind, Kind::NotLeader | Kind::Retry) || error.code == ErrorCode::Untrusted {
                ask.group.record_failure(&address, leader);
            }
            if error.code == ErrorCode::Deadline {
                // Give the next attempt more time.
                retries.record_timeout(&address, now);
            }
            // Busy means that the member is up but cannot serve the request now: it is overloaded, or does not yet know
            // the ticket's signing key.
            let is_busy =
                error.kind == Kind::Busy || matches!(error.error_code(), ErrorCode::TicketKey | ErrorCode::Deadline);
            let limit = patience().limit(ask, is_busy || is_slow);
            let limit = retries.extend_for_election(limit, since).min(patience().limit(ask, true)).max(limit);
            let limit = if is_busy && ask.give_up_after.is_none() { limit.max(recall_wait) } else { limit };
            let counted_from = if is_busy { begun } else { since };
            // The wait counts toward the limit, and no attempt begins after the limit. The exception is an immediate
            // redirect, which shows that the group has a leader again.
            let is_due =
                |wait: &Duration| now.since(counted_from) + *wait < limit || (leader.is_some() && wait.is_zero());
            let wait = retries.schedule_retry(&address, &error, leader, &ask.group.order(false), &self.random);
            let Some(wait) = wait.filter(is_due) else {
                if ask.of_group && error.kind.is_passing() && !is_busy {
                    ask.group.record_timeout(since, now);
                }
                return Err(retries.into_error(error));
            };
            if is_busy {
                since = now + wait;
            }
            self.clock.sleep(wait).await;
        }
    }

    /// Makes one attempt. If another member connects sooner than `address`, asks that member and updates `address`.
    async fn try_once(
        &self,
        ask: CallSpec<'_>,
        address: &mut String,
        retries: &mut RetryState,
        time_limit: Duration,
        send: &SendAttempt<'_>,
    ) -> Result<Bytes, Failure> {
        let routes = RouteFinder { channels: &self.channels, clock: &self.clock, group: ask.group };
        let route = routes.find(address, retries, time_limit).await;
        let route = route.map_err(|error| Failure::Error(RpcError::new(Kind::Fatal, ErrorCode::Tls, chain(&error))))?;
        if route.address != *address {
            ask.group.record_failure(address, None);
            retries.record_asked(&route.address);
            address.clone_from(&route.address);
        }
        let channel = route.path.as_ref().map(|path| path.channel.clone()).map_err(Status::clone);
        let member = MemberChannel { address: address.clone(), channel, time_limit };
        let answer = tokio::select! {
            biased;
            answer = self.clock.timeout(time_limit, send(member)) => answer,
            () = routes.wait_until_broken(&route, time_limit) => None,
        };
        match answer {
            Some(Ok(response)) => Ok(response.into_inner()),
            // The server or the transport may report the timeout before the local timer fires. That counts as no answer
            // too.
            Some(Err(status)) if !matches!(status.code(), Code::DeadlineExceeded | Code::Cancelled) => {
                let wait = status.metadata().get(RECALL_WAIT_HEADER).and_then(|it| it.to_str().ok()?.parse().ok());
                let error = RpcError::from(status);
                if let Some(millis) = wait {
                    return Err(Failure::Recall { error, wait: Duration::from_millis(millis) });
                }
                let is_lost = error.kind == Kind::Retry && error.code == ErrorCode::Transport;
                if is_lost || error.code == ErrorCode::Untrusted {
                    route.discard();
                }
                Err(Failure::Error(error))
            }
            _ => {
                route.discard();
                Err(Failure::Silence { lives: route.has_new_handshake() })
            }
        }
    }
}

/// Why an attempt failed.
enum Failure {
    Error(RpcError),
    /// The request waits for the recall of a delegation, which ends within `wait`.
    Recall {
        error: RpcError,
        wait: Duration,
    },
    /// The member did not answer in time. `lives` is true if it completed a handshake in the meantime.
    Silence {
        lives: bool,
    },
}
