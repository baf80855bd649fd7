//! Delivers one request to a replica that can answer it.
//!
//! The request is tried in short rounds. A single long call would back off to waits of a second, and would notice a new
//! leader late. Between rounds, the request also picks up a new ticket and new addresses.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use common::error::Kind;
use proto::control::Rpc;
use proto::error::ErrorCode;
use proto::kv::v1::Target;

use super::ticket::OpenStore;
use crate::error::Error;
use crate::routing::{Call, CallSpec, EncodedReply, decode};

/// How long a round keeps starting new attempts.
const ROUND: Duration = Duration::from_millis(150);
/// The shortest wait between rounds.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// The slowest transfer rate that is assumed when computing the timeout of an attempt.
const BYTES_PER_MILLI_MIN: u64 = 1000;

type BuildCall<'a> = dyn Fn(CallSpec<'a>, Target) -> Call<'a> + Sync + 'a;

#[derive(Clone, Copy)]
pub(super) struct Route {
    /// The name of the call, for messages.
    pub(super) call: &'static str,
    pub(super) shard: u32,
    /// Whether any replica may answer.
    pub(super) stale: bool,
    /// The size of the request, if it may be large.
    pub(super) bytes: u64,
}

impl OpenStore {
    /// Sends the request that `message` builds until a replica answers or the time is up.
    pub(super) async fn request<Q: Rpc>(
        self: &Arc<Self>,
        route: Route,
        message: impl Fn(Target) -> Q + Send + Sync,
    ) -> Result<Q::Reply, Error> {
        decode::<Q>(self.call(route, &|spec, target| Call::new(spec, message(target)))).await
    }

    /// Like [`OpenStore::request`], but `call` builds the encoded request of each round.
    pub(super) fn call<'a>(self: &'a Arc<Self>, route: Route, call: &'a BuildCall<'a>) -> EncodedReply<'a> {
        Box::pin(self.run_rounds(route, call))
    }

    async fn run_rounds<'a>(self: &'a Arc<Self>, route: Route, call: &BuildCall<'a>) -> Result<Bytes, Error> {
        let (router, clock) = (&self.client.0, self.clock());
        let group = self.shards.get(route.shard as usize).expect("the shard was derived from the number of shards");
        let spec = if route.stale { CallSpec::member(route.call, group) } else { CallSpec::leader(route.call, group) };
        let (begun, limits) = (clock.now(), &router.settings.limits);
        let (mut was_refused, mut last_answer) = (false, None);
        loop {
            let ticket = self.ticket().await?;
            // The timeout grows, so that a slow shard eventually has enough time to answer.
            let extra = clock.now().since(begun) / 2 + Duration::from_millis(route.bytes / BYTES_PER_MILLI_MIN);
            let round = CallSpec { give_up_after: Some(ROUND), server_wait: extra.min(limits.call_timeout), ..spec };
            let target = Target { ticket: ticket.bytes.clone(), stale: route.stale, redirect: true };
            let error = match router.call(call(round, target)).await {
                Ok(reply) => {
                    self.has_made_progress.fetch_or(!route.stale, Ordering::Relaxed);
                    return Ok(reply);
                }
                Err(error) => error,
            };
            // Retry once with a new ticket. The old ticket may have expired by the node's clock, or may have been
            // issued before the caller was granted the required right.
            if error.is_denied() && !was_refused {
                was_refused = true;
                self.renew(&ticket).await?;
                continue;
            }
            // An untrusted certificate is retried like a temporary error, because after a restart another process may
            // listen at a node's old address.
            let code = error.error_code();
            if !error.kind().is_passing() && code != ErrorCode::Untrusted {
                return Err(error);
            }
            let is_busy = error.kind() == Kind::Busy || matches!(code, ErrorCode::TicketKey | ErrorCode::Deadline);
            let elapsed = clock.now().since(begun);
            let is_silence = matches!(code, ErrorCode::Transport | ErrorCode::Unreachable | ErrorCode::Untrusted);
            let is_patient = is_busy || self.has_made_progress.load(Ordering::Relaxed);
            if elapsed >= if is_patient { limits.patient_give_up_after } else { limits.give_up_after } {
                return Err(last_answer.filter(|_| is_silence).unwrap_or(error));
            }
            if !is_busy {
                self.renew_in_background(&ticket);
            }
            let asked_for = if let Error::Call { source, .. } = &error { source.retry_after } else { Duration::ZERO };
            if !is_silence {
                last_answer = Some(error);
            }
            clock.sleep(asked_for.max(PAUSE_MIN + elapsed / 32)).await;
        }
    }
}
