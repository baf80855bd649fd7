//! Keeps the connection of a slow operation busy, so that neither the client nor a proxy times out.
//!
//! As in S3, a slow operation is answered with status 200, the XML declaration and white space. Its result or its error
//! follows in the body. The operation runs inside that body, so it is cancelled if the client disconnects.

use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use common::time::Clock;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};

use super::call::Call;
use super::early_headers::{EarlyHeaders, Readiness};
use super::error::{Code, Result};
use super::operations::Operation;
use super::report::{count, error_response};
use super::xml::write::DECLARATION;

const PERIOD: Duration = Duration::from_secs(1);
/// How many periods the status is held back while the headers of the result are unknown.
const SILENT_PERIODS_MAX: u32 = 5;
/// The same while a failover could change the version id. The AWS SDKs wait at least 30 s for a status.
const PROVISIONAL_PERIODS_MAX: u32 = 20;

/// Marks a response whose operation is still running. The metrics count it when it ends.
#[derive(Clone)]
pub(super) struct Unfinished;

/// Runs the future that `start` makes from a clone of `call`. Its response must be a small XML document.
pub(super) async fn run(
    call: &Call,
    operation: Operation,
    start: impl FnOnce(Call) -> BoxFuture<'static, Result<Response>>,
) -> Result<Response> {
    let exchange = call.caller.exchange.clone();
    let clock = exchange.gateway.seams.clock.clone();
    respond(clock, &call.early_headers, start(call.clone()), move |outcome| {
        let response = outcome.unwrap_or_else(|error| {
            // The cached login may be out of date. The client's next attempt renews it.
            error_response(
                &exchange,
                operation.name(),
                error.recode(Code::InvalidAccessKeyId, Code::ServiceUnavailable),
            )
        });
        count(&exchange, operation.name(), response.status());
        response
    })
    .await
}

/// `finish` converts an outcome that comes after the status was sent.
async fn respond(
    clock: Clock,
    early: &EarlyHeaders,
    mut work: BoxFuture<'static, Result<Response>>,
    finish: impl FnOnce(Result<Response>) -> Response + Send + 'static,
) -> Result<Response> {
    for periods in 1..=PROVISIONAL_PERIODS_MAX {
        if let Some(outcome) = clock.timeout(PERIOD, &mut work).await {
            return outcome;
        }
        match early.readiness() {
            Readiness::Complete => break,
            Readiness::Incomplete if periods >= SILENT_PERIODS_MAX => break,
            Readiness::Incomplete | Readiness::Provisional => {}
        }
    }
    let rest = stream::unfold(Some((clock, work, finish)), |state| async move {
        let (clock, mut work, finish) = state?;
        let Some(outcome) = clock.timeout(PERIOD, &mut work).await else {
            return Some((Ok(Bytes::from_static(b" ")), Some((clock, work, finish))));
        };
        let document = to_bytes(finish(outcome).into_body(), usize::MAX).await;
        Some((document.map(|mut document| document.split_off(DECLARATION.len())), None))
    });
    let body = Body::from_stream(stream::iter([Ok(Bytes::from_static(DECLARATION.as_bytes()))]).chain(rest));
    // The second header tells nginx not to buffer the white space.
    let own = [(header::CONTENT_TYPE.as_str(), "application/xml"), ("x-accel-buffering", "no")];
    let headers = early.take();
    Ok((axum::Extension(Unfinished), headers, own, body).into_response())
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use axum::http::{HeaderMap, StatusCode};
    use common::ids::VersionId;
    use common::time::ManualTime;
    use futures::FutureExt;
    use tokio::sync::oneshot;

    use super::*;
    use crate::s3::error::Error;
    use crate::s3::xml::write::Writer;

    /// Runs an operation that ends when the sender sends. Returns the number of periods until its response began.
    fn begin(time: &ManualTime, early: &EarlyHeaders) -> (usize, Response, oneshot::Sender<Result<Response>>) {
        let (sender, outcome) = oneshot::channel();
        let finish = |outcome: Result<Response>| outcome.unwrap_or_else(|error| error.into_response("id"));
        let mut responding = pin!(respond(time.clock(), early, outcome.map(|it| it.unwrap()).boxed(), finish));
        let began = (0..100).find_map(|periods| {
            let response = responding.as_mut().now_or_never();
            time.advance(PERIOD);
            Some((periods, response?.unwrap()))
        });
        began.map(|(periods, response)| (periods, response, sender)).unwrap()
    }

    #[test]
    fn quick_error_keeps_its_status() {
        let (clock, early) = (ManualTime::default().clock(), EarlyHeaders::default());
        let outcome = respond(clock, &early, async { Err(Error::denied("no")) }.boxed(), Result::unwrap);
        assert_eq!(outcome.now_or_never().unwrap().unwrap_err().code, Code::AccessDenied);
    }

    #[test]
    fn slow_operation_sends_white_space_and_then_its_result_or_error() {
        let result = Ok(Writer::without_namespace("R").into_response());
        for (outcome, start) in [(result, "<R></R>"), (Err(Error::denied("no")), "<Error><Code>AccessDenied</Code>")] {
            let time = ManualTime::default();
            let (periods, response, sender) = begin(&time, &EarlyHeaders::default());
            assert_eq!((periods, response.status()), (5, StatusCode::OK));
            let mut body = response.into_body().into_data_stream();
            let mut next = || body.next().now_or_never().map(|piece| piece.map(|piece| piece.unwrap()));
            assert_eq!(next().unwrap().unwrap(), DECLARATION);
            assert_eq!(next(), None);
            time.advance(PERIOD);
            assert_eq!(next().unwrap().unwrap(), " ");
            sender.send(outcome).unwrap();
            assert!(next().unwrap().unwrap().starts_with(start.as_bytes()));
            assert_eq!(next(), Some(None));
        }
    }

    #[test]
    fn status_waits_for_the_version_id_and_a_disconnect_cancels_the_operation() {
        let (time, early) = (ManualTime::default(), EarlyHeaders::default());
        early.announce(HeaderMap::new(), true);
        assert_eq!(early.readiness(), Readiness::Incomplete);
        assert!(early.set_version(VersionId::new(7), false));
        let (periods, response, sender) = begin(&time, &early);
        assert_eq!((periods, response.headers()["x-amz-version-id"].as_bytes()), (1, &b"7"[..]));
        assert!(!sender.is_closed());
        drop(response);
        assert!(sender.is_closed());
    }

    #[test]
    fn version_id_may_change_until_it_is_sent() {
        let early = EarlyHeaders::default();
        early.announce(HeaderMap::new(), true);
        assert!(early.set_version(VersionId::new(7), true));
        assert!(early.withdraw_version());
        early.announce(HeaderMap::new(), true);
        assert!(early.set_version(VersionId::new(8), true));
        let (periods, response, _sender) = begin(&ManualTime::default(), &early);
        assert_eq!((periods, response.headers()["x-amz-version-id"].as_bytes()), (20, &b"8"[..]));
        assert!(!early.withdraw_version());
    }
}
