//! The access log: one line of JSON for each request to any port of the gateway.
//!
//! Invariant: a request has exactly one line, however it ends. Its [`Record`] lives in the handler's future and then in
//! the response's body, and writes the line when it is dropped.
//!
//! Invariant: no line has a secret. `request.rs` selects the parts of the head that are logged, handlers add verified
//! facts through `notes.rs`, and `line.rs` has all fields.

mod line;
pub(crate) mod notes;
pub(crate) mod request;

use std::io;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::extract::{MatchedPath, Request};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use common::line_log::{Destination, LineLog};
use common::time::WallTime;
use headers::{ContentLength, HeaderMapExt};
use hyper::body::{Frame, SizeHint};

use self::line::Line;
use self::request::Summary;
use crate::config::AccessLog;
use crate::exchange::Exchange;
use crate::metrics::Metrics;

/// Returns `None` if the log is off.
pub(crate) fn start(config: &AccessLog, metrics: &Metrics) -> io::Result<Option<LineLog>> {
    if !config.enabled {
        return Ok(None);
    }
    let destination = if config.output_file.as_os_str().is_empty() {
        // A descriptor of its own, so that a stalled reader never holds the lock of stdout.
        Destination::Stream(io::stdout().as_fd().try_clone_to_owned()?.into())
    } else {
        Destination::File { path: config.output_file.clone(), bytes_max: config.file_bytes_max.get() }
    };
    let dropped = metrics.access_log_dropped_lines.clone();
    LineLog::start(destination, Box::new(move |lines| dropped.inc_by(lines))).map(Some)
}

/// The middleware. It must be the outermost one, so that it sees the response that the client gets.
pub(crate) async fn handle(request: Request, next: Next) -> Response {
    let route = request.extensions().get::<MatchedPath>().map_or("unknown", MatchedPath::as_str);
    let summary = Summary::of(&request, route);
    if matches!(summary.route.as_str(), "/healthz" | "/readyz") {
        return next.run(request).await;
    }
    let exchange = Exchange::from_extensions(request.extensions());
    let time = exchange.gateway.seams.clock.wall();
    let mut record = Record { exchange, summary, time, received: Arc::default(), sent: Arc::default(), head: None };
    let meter = Arc::clone(&record.received);
    let request = request.map(|body| Body::new(MeteredBody { body, meter, _record: None }));
    let response = next.run(request).await;
    record.head = Some(Head {
        request_id: record.exchange.id(),
        status: response.status(),
        elapsed: record.exchange.elapsed(),
        body_bytes: if record.summary.method == "HEAD" { Some(0) } else { announced_bytes(&response) },
    });
    let meter = Arc::clone(&record.sent);
    response.map(|body| Body::new(MeteredBody { body, meter, _record: Some(record) }))
}

fn announced_bytes(response: &Response) -> Option<u64> {
    if matches!(response.status(), StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED) {
        return Some(0);
    }
    let of_header = response.headers().typed_get::<ContentLength>().map(|length| length.0);
    response.body().size_hint().exact().or(of_header)
}

struct Record {
    exchange: Exchange,
    summary: Summary,
    time: WallTime,
    received: Arc<Meter>,
    sent: Arc<Meter>,
    /// `None` until the handler has answered.
    head: Option<Head>,
}

struct Head {
    /// The id that the response names.
    request_id: String,
    status: StatusCode,
    elapsed: Duration,
    /// The connection drops the body after this many bytes, without reading its end.
    body_bytes: Option<u64>,
}

impl Drop for Record {
    fn drop(&mut self) {
        let Some(log) = &self.exchange.gateway.access_log else { return };
        let facts = self.exchange.notes.take();
        let head = self.head.as_ref();
        let request_id = head.map_or_else(|| self.exchange.id(), |head| head.request_id.clone());
        let may_be_damaged = facts.user.is_none() && head.is_none_or(|head| head.status.as_u16() >= 400);
        let sent_bytes = self.sent.bytes.load(Ordering::Relaxed);
        let has_sent_all = head.is_some_and(|head| head.body_bytes == Some(sent_bytes));
        log.append(&line::encode(&Line {
            time: self.time.to_rfc3339(),
            request_id: &request_id,
            address: self.exchange.address,
            interface: if facts.s3_operation.is_some() { "s3" } else { self.summary.interface },
            user: facts.user.as_deref(),
            access_key_id: facts.access_key_id.as_deref(),
            method: self.summary.method,
            operation: facts.s3_operation.unwrap_or(self.summary.route.as_str()),
            path: facts.path.as_ref().or(self.summary.path.as_ref()).map(|path| line::shorten(path, may_be_damaged)),
            status: head.map(|head| head.status.as_u16()),
            error: facts.error.as_deref(),
            complete: has_sent_all || self.sent.has_ended.load(Ordering::Relaxed),
            received_bytes: self.received.bytes.load(Ordering::Relaxed),
            sent_bytes,
            first_byte_millis: head.map(|head| line::to_millis(head.elapsed)),
            duration_millis: line::to_millis(self.exchange.elapsed()),
        }));
    }
}

#[derive(Default)]
struct Meter {
    bytes: AtomicU64,
    has_ended: AtomicBool,
}

struct MeteredBody {
    body: Body,
    meter: Arc<Meter>,
    /// Set for the body of a response.
    _record: Option<Record>,
}

impl HttpBody for MeteredBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let polled = ready!(Pin::new(&mut self.body).poll_frame(context));
        match &polled {
            Some(Ok(frame)) => {
                self.meter.bytes.fetch_add(frame.data_ref().map_or(0, Bytes::len) as u64, Ordering::Relaxed);
            }
            Some(Err(_)) => {}
            None => self.meter.has_ended.store(true, Ordering::Relaxed),
        }
        Poll::Ready(polled)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
