//! Accepts connections and serves HTTP/1.1 on them.
//!
//! Invariant (P10): the number of connections and the buffer of each are bounded. Unauthenticated connections cannot
//! evict authenticated ones.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::Router;
use axum::http::{HeaderValue, header};
use axum::middleware::from_fn;
use common::net::{Connection, Listen};
use common::task;
use common::tls::Reloadable;
use futures::TryFutureExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use rustls::ServerConfig;
use server::metrics::register_connections;
use server::seams::Seams;
use server::slots::{ConnectionCounts, ConnectionLimits, ConnectionSlot, ConnectionSlots};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio_util::io::InspectWriter;
use tokio_util::task::TaskTracker;
use tower::ServiceExt;

use crate::error::Error;
use crate::exchange::Exchange;
use crate::state::Gateway;
use crate::transfer::tus;
use crate::{access_log, anonymous_state, routes, s3};

const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(10);
/// The size of a connection's read buffer, which also limits the size of a request's line and headers.
const BUFFER_BYTES_MAX: usize = 64 << 10;
/// More metadata headers than this do not fit the buffer, so that their number alone never causes a bare 431.
const S3_HEADERS_MAX: usize = 4096;
/// How long the gateway reads and discards the rest of a refused request. Closing at once would reset the connection,
/// and a client that is still sending would never see the status.
const LINGER_MAX: Duration = Duration::from_secs(20);

/// The protocol of a port.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Web,
    S3,
}

impl Protocol {
    const fn name(self) -> &'static str {
        match self {
            Self::Web => "web",
            Self::S3 => "s3",
        }
    }
}

/// A bound port.
pub(crate) struct Port {
    protocol: Protocol,
    socket: Box<dyn Listen>,
    counts: ConnectionCounts,
}

impl Port {
    pub(crate) async fn bind(protocol: Protocol, address: &str, seams: &Seams) -> Result<Self, Error> {
        let counts = ConnectionCounts::default();
        register_connections(&seams.metrics, protocol.name(), &counts)?;
        let bound = seams.network.bind(address).await;
        let socket = bound.map_err(|source| Error::Listen { address: address.to_owned(), source })?;
        Ok(Self { protocol, socket, counts })
    }

    pub(crate) fn address(&self) -> String {
        self.socket.address()
    }

    pub(crate) fn number(&self) -> String {
        self.address().rsplit(':').next().unwrap_or_default().to_owned()
    }
}

pub(crate) async fn serve(gateway: &Gateway, Port { protocol, mut socket, counts }: Port, tls: Option<Reloadable>) {
    let limits = ConnectionLimits {
        unauthenticated_max: 512 + anonymous_state::connections_max(&gateway.config.limits),
        principals_max: gateway.config.limits.connections_max as usize,
        principal_share_percent: 75,
        members_max: 1,
        held_bytes_max: 64 << 20,
    };
    let slots = ConnectionSlots::new(protocol.name(), limits, counts, gateway.seams.clock.clone());
    let router = match protocol {
        Protocol::Web => routes::router(gateway),
        Protocol::S3 => s3::Service::router(gateway),
    };
    let router = if gateway.access_log.is_some() { router.layer(from_fn(access_log::handle)) } else { router };
    let tasks = TaskTracker::new();
    while let Some((mut stream, slot)) = slots.accept(socket.as_mut(), &gateway.closing).await {
        let (gateway, router, tls, slot) = (Arc::clone(gateway), router.clone(), tls.clone(), Arc::new(slot));
        let weak = Arc::downgrade(&slot);
        // Each request in progress holds a reference to the slot, so more than one reference means that the connection
        // is busy.
        slot.busy_while(move || weak.strong_count() > 1);
        tasks.spawn(task::boxed(async move {
            if let Some(tls) = tls {
                let handshake = slot.handshake(HANDSHAKE_TIME_MAX, accept_https(&slot, tls.current(), stream));
                stream = gateway.closing.guard(handshake).await??;
            }
            slot.end().guard(serve_connection(&gateway, protocol, router, stream, &slot)).await
        }));
    }
    drop(socket);
    tasks.close();
    if gateway.seams.clock.timeout(gateway.config.shutdown.grace.get(), tasks.wait()).await.is_none() {
        tracing::warn!(connections = tasks.len(), "gateway.shutdown.grace has passed: cancelling running requests");
    }
    slots.close();
}

/// Answers a request in plain HTTP with an error that browsers and curl can show.
async fn accept_https(slot: &ConnectionSlot, tls: Arc<ServerConfig>, stream: Connection) -> io::Result<Connection> {
    // All later reads are larger than this buffer, and bypass it.
    let mut stream = BufReader::with_capacity(1, stream);
    // HTTP begins with a method, and TLS with a control character.
    if !stream.fill_buf().await?.first().is_some_and(u8::is_ascii_uppercase) {
        return Ok(slot.accept_tls(tls, Box::new(stream)).await?);
    }
    let text = "This port uses TLS. Write https:// instead of http://.\n";
    let head = "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close";
    stream.write_all(format!("{head}\r\nContent-Length: {}\r\n\r\n{text}", text.len()).as_bytes()).await?;
    stream.shutdown().await?;
    // Closing a socket with unread data would reset the connection, and discard the answer.
    tokio::io::copy(&mut stream.take(BUFFER_BYTES_MAX as u64), &mut tokio::io::sink()).await?;
    Err(io::Error::new(io::ErrorKind::InvalidData, "the client sent plain HTTP"))
}

async fn serve_connection(
    gateway: &Gateway,
    protocol: Protocol,
    router: Router,
    mut stream: Connection,
    slot: &Arc<ConnectionSlot>,
) {
    let written = Arc::new(AtomicU64::new(0));
    let counting = InspectWriter::new(&mut stream, |bytes: &[u8]| {
        written.fetch_add(bytes.len() as u64, Ordering::Relaxed);
    });
    let service = hyper::service::service_fn(|mut request: hyper::Request<Incoming>| {
        if protocol == Protocol::Web {
            tus::override_method(&mut request);
        }
        let exchange = Exchange::new(gateway, slot, &written, request.headers());
        request.extensions_mut().insert(exchange);
        *gateway.last_request.lock() = Some(gateway.seams.clock.now());
        router.clone().oneshot(request).map_ok(|mut response| {
            // Make the client reconnect, so that it moves to another gateway before its connection is closed.
            if gateway.seams.shutdown.is_triggered() {
                response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            response
        })
    });
    let mut builder = http1::Builder::new();
    if protocol == Protocol::S3 {
        builder.max_headers(S3_HEADERS_MAX);
    }
    let mut connection = Box::pin(
        builder
            .timer(TokioTimer::new())
            .header_read_timeout(gateway.config.limits.stall_timeout.get())
            .max_buf_size(BUFFER_BYTES_MAX)
            // S3 clients derive metadata keys from header names without normalizing their case.
            .title_case_headers(protocol == Protocol::Web)
            .serve_connection(TokioIo::new(counting), service),
    );
    let seams = &gateway.seams;
    match gateway.closing.guard(connection.as_mut()).await {
        Some(Err(error)) if !error.is_parse() => tracing::debug!(from = slot.address(), %error, "connection failed"),
        Some(_) => {
            drop(connection);
            let mut nowhere = tokio::io::sink();
            gateway.closing.guard(seams.clock.timeout(LINGER_MAX, tokio::io::copy(&mut stream, &mut nowhere))).await;
        }
        None => {
            connection.as_mut().graceful_shutdown();
            let _ = connection.await;
        }
    }
}
