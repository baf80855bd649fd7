//! The task that writes one event stream.
//!
//! Invariants: an event's id continues after that event, so a client that reconnects misses and repeats nothing. The
//! supernodes check the caller's login and rights for every batch (P9). A client that stops reading is disconnected
//! (P10).

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::http::StatusCode;
use client::access::KeyCredentials;
use client::changes::{Batch, Watcher};
use common::task;
use futures::stream;
use proto::error::ErrorCode;
use serde_json::json;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use crate::auth::Caller;
use crate::exchange::Exchange;
use crate::problem::Problem;
use crate::stream_slots::StreamSlot;

/// Longer than a poll, whose checkpoint also keeps the connection alive.
const KEEP_ALIVE_PERIOD: Duration = Duration::from_secs(20);
/// After this many keep-alives without a batch, the stream ends, because another gateway may reach the supernodes.
const KEEP_ALIVES_MAX: u32 = 6;
const QUEUED_EVENTS_MAX: usize = 16;

pub(super) struct Subscription {
    pub(super) caller: Caller,
    /// The request's access key, until its token expires. From then on, the client renews the token itself.
    pub(super) key: Option<KeyCredentials>,
    pub(super) watcher: Watcher,
    pub(super) once: bool,
    pub(super) _slot: StreamSlot,
}

impl Subscription {
    /// Starts the task, which ends when the body is dropped.
    pub(super) fn into_body(self, first: Batch) -> Body {
        let (sender, mut receiver) = mpsc::channel(QUEUED_EVENTS_MAX);
        let output = Output { exchange: self.caller.exchange.clone(), sender };
        let task = AbortOnDropHandle::new(task::spawn(self.run(output, first)));
        Body::from_stream(stream::poll_fn(move |context| {
            let _task = &task;
            receiver.poll_recv(context).map(|event| event.map(Ok::<_, Infallible>))
        }))
    }

    async fn run(mut self, output: Output, first: Batch) {
        let problem = match output.exchange.gateway.closing.guard(Box::pin(self.send_from(&output, first))).await {
            Some(Ok(())) => return,
            Some(Err(problem)) => problem,
            None => Problem::busy("the gateway is shutting down").hint("reconnect with the id of the last event"),
        };
        let id = output.exchange.id();
        tracing::debug!(id, detail = problem.detail, "change stream ended");
        let event = format!("event: problem\ndata: {}\n\n", json!(problem.document(id)));
        let _ = output.send(event).await;
    }

    async fn send_from(&mut self, output: &Output, mut batch: Batch) -> Result<(), Problem> {
        loop {
            for change in batch.changes {
                let data = serde_json::to_string(&change).map_err(Problem::internal)?;
                output.send(format!("id: {}\ndata: {data}\n\n", change.cursor)).await?;
            }
            let data = json!({ "kind": "checkpoint", "cursor": batch.cursor });
            output.send(format!("event: checkpoint\nid: {}\ndata: {data}\n\n", batch.cursor)).await?;
            if self.once && !batch.more {
                return Ok(());
            }
            batch = tokio::select! {
                batch = self.next_batch() => batch?,
                problem = output.keep_alive() => return Err(problem),
            };
        }
    }

    async fn next_batch(&mut self) -> Result<Batch, Problem> {
        loop {
            let outcome = if self.once { self.watcher.read() } else { self.watcher.wait() }.await;
            let has_expired = outcome.as_ref().is_err_and(|error| error.error_code() == ErrorCode::Unauthenticated);
            let Some(key) = self.key.take_if(|_| has_expired) else { return Ok(outcome?) };
            self.caller.login_with_key(key).await?;
        }
    }
}

struct Output {
    exchange: Exchange,
    sender: mpsc::Sender<String>,
}

impl Output {
    async fn send(&self, event: String) -> Result<(), Problem> {
        if let Some(Ok(())) = self.exchange.wait_for_peer(&mut Duration::default(), self.sender.send(event)).await {
            return Ok(());
        }
        // A dropped body, as after HEAD, leaves the connection usable.
        if !self.sender.is_closed() {
            self.exchange.slot.end().trigger();
        }
        Err(Problem::invalid("the client stopped reading"))
    }

    /// Sends comments while the supernodes do not answer, so that proxies keep the connection open.
    async fn keep_alive(&self) -> Problem {
        for _ in 0..KEEP_ALIVES_MAX {
            self.exchange.gateway.seams.clock.sleep(KEEP_ALIVE_PERIOD).await;
            if let Err(problem) = self.send(": waiting for the supernodes\n\n".to_owned()).await {
                return problem;
            }
        }
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, ErrorCode::Unreachable, "the supernodes are unavailable or busy")
            .hint("reconnect with the id of the last event")
    }
}
