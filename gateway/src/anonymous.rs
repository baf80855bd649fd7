//! Admits the requests that have no credentials, within the limits of `anonymous_state.rs`.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::Response;
use client::names::Login;
use common::ids::UserId;
use proto::error::ErrorCode;
use server::slots::{Holder, network_of};
use tokio::io::AsyncWriteExt;

use crate::auth::{Caller, KEY_TOKEN_AGE_MAX};
use crate::exchange::Exchange;
use crate::memory::SMALL_BYTES_MAX;
use crate::problem::Problem;
use crate::transfer::response_body::{self, Pipe};

/// How long a failed login is reused, so that requests do not cause one login each.
const FAILURE_AGE_MAX: Duration = Duration::from_secs(2);

/// Returns a caller with the rights of everyone. Errors: 503 at a limit, 403 if the supernodes have no public read.
pub(crate) async fn admit(exchange: &Exchange) -> Result<Caller, Problem> {
    let (gateway, network) = (&exchange.gateway, network_of(&SocketAddr::new(exchange.address, 0).to_string()));
    let permit = gateway.anonymous.admit(network, &gateway.config.limits, &gateway.metrics)?;
    let mut exchange = exchange.clone();
    exchange.anonymous = Some(Arc::new(permit));
    let login = Box::pin(log_in(&exchange)).await?;
    let account = UserId::new(match network {
        IpAddr::V4(address) => address.to_bits().into(),
        IpAddr::V6(address) => (address.to_bits() >> 64) as u64,
    });
    Ok(Caller::for_everyone(exchange, login, account))
}

async fn log_in(exchange: &Exchange) -> Result<Login, Problem> {
    let (state, clock) = (&exchange.gateway.anonymous, &exchange.gateway.seams.clock);
    let _turn = state.logging_in.lock().await;
    let cached = state.login.lock().clone();
    if let Some((outcome, _)) = cached.filter(|(_, until)| clock.now() < *until) {
        return outcome;
    }
    let outcome = exchange.client(None).users().login_anonymously().await.map_err(|error| match Problem::from(error) {
        problem if problem.status == StatusCode::FORBIDDEN => {
            Problem::new(StatusCode::FORBIDDEN, ErrorCode::Denied, "anonymous access is not allowed")
        }
        problem => problem,
    });
    let age_max = outcome.as_ref().map_or(FAILURE_AGE_MAX, |login| KEY_TOKEN_AGE_MAX.min(login.expires_in / 2));
    *state.login.lock() = Some((outcome.clone(), clock.now() + age_max));
    outcome
}

/// Makes `response` close its connection if anonymous callers already keep their share of connections open.
pub(crate) fn limit_keep_alive(exchange: &Exchange, response: &mut HeaderMap) {
    // A proxy sends the requests of users and of anonymous callers on the same connections.
    if matches!(exchange.slot.holder(), Holder::Principal(_)) {
        return;
    }
    let (gateway, slot) = (&exchange.gateway, Arc::downgrade(&exchange.slot));
    let mut kept = gateway.anonymous.kept_alive.lock();
    kept.retain(|other| other.strong_count() > 0 && !other.ptr_eq(&slot));
    if kept.len() < gateway.config.limits.anonymous_requests_max as usize {
        kept.push(slot);
    } else {
        response.insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
}

/// Runs `listing`, and sends its response like a download: from the caller's memory, and only while the client reads.
pub(crate) async fn stream_listing<E: From<Problem>>(
    caller: &Caller,
    listing: impl Future<Output = Result<Response, E>>,
) -> Result<Response, E> {
    let memory = caller.reserve(SMALL_BYTES_MAX).await?;
    let (mut parts, body) = listing.await?.into_parts();
    let bytes = axum::body::to_bytes(body, usize::MAX).await.map_err(Problem::internal)?;
    parts.headers.insert(header::CONTENT_LENGTH, bytes.len().into());
    let produce = |mut pipe: Pipe| async move { pipe.write_all(&bytes).await.map_err(Problem::internal) };
    Ok(Response::from_parts(parts, response_body::stream(&caller.exchange, memory, produce).await?))
}
