//! Serves the Redis protocol (RESP2 and RESP3) for all stores of the cluster. A connection's access key selects its
//! store. Requests for other nodes are forwarded, so clients never see `MOVED`.
//!
//! Forwarded requests are retried during an election. A client with an outdated slot map only incurs an extra network
//! hop. Redirecting with `MOVED` would break clients that are not cluster-aware.
//!
//! Read `connection.rs` first, then `session.rs` and `operations.rs`.

mod connection;
mod parser;
mod reply;

mod login;
mod session;
mod table;

mod cluster;
mod job;
mod lua;
mod operations;
mod pattern;
mod pipeline;
mod scan;
mod script_run;
mod transaction;

use std::sync::Arc;
use std::time::Duration;

use common::address;
use common::net::Listen;
use common::shutdown::Shutdown;
use common::task;
use parking_lot::Mutex;
use server::admission::Admission;
use server::certificate::PublicCertificate;
use server::metrics::register_connections;
use server::slots::{ConnectionCounts, ConnectionLimits, ConnectionSlots};
use tokio::task::JoinSet;

use crate::node::Node;

/// In the data directory. Holds the port that was chosen because `kv.listen` is empty.
const PORT_FILE: &str = "resp-port";
const BIND_AGAIN: Duration = Duration::from_secs(1);
/// After this time, the heartbeats have brought the news of a drain to all nodes.
const DRAIN_KNOWN_AFTER: Duration = Duration::from_secs(3);
/// Limits the load that unauthenticated clients can put on the supernodes (P10).
const LOGINS_MAX: u32 = 16;
const LOGINS_WAITING_MAX: u32 = 512;
const LOGIN_WAIT_MAX: Duration = Duration::from_secs(5);

/// Accepts connections until `shutdown`, and returns once they have answered their commands.
pub(crate) async fn run(node: Arc<Node>, shutdown: Shutdown) {
    let Some((mut listener, certificate)) = shutdown.guard(listen_with_retry(&node)).await else {
        return;
    };
    let (clock, counts) = (&node.seams.clock, ConnectionCounts::default());
    if let Err(error) = register_connections(&node.seams.metrics, "resp", &counts) {
        tracing::warn!(%error, "cannot register the metrics of Redis connections");
    }
    let limits = ConnectionLimits {
        unauthenticated_max: 256,
        principals_max: node.config.connections_max,
        principal_share_percent: 75,
        members_max: 1,
        held_bytes_max: node.config.memory_bytes_max.get(),
    };
    let slots = ConnectionSlots::new("resp", limits, counts, clock.clone());
    let logins = Admission::shared(LOGINS_MAX, LOGINS_WAITING_MAX, LOGIN_WAIT_MAX, clock.clone());
    let tls = certificate.as_ref().map(PublicCertificate::config);
    if let Some(certificate) = certificate {
        let seams = node.seams.clone();
        let shutdown = shutdown.clone();
        task::spawn(async move { shutdown.guard(certificate.follow(&seams.clock, &seams.metrics, || ())).await });
    }
    let (closing, mut connections, mut id) = (Mutex::new(shutdown.child()), JoinSet::new(), 0);
    let accepting = async {
        while let Some((stream, slot)) = slots.accept(listener.as_mut(), &shutdown).await {
            id += 1;
            let session = session::Session::new(Arc::clone(&node), Arc::new(slot), logins.clone(), id);
            connections.spawn(task::boxed(connection::serve(stream, tls.clone(), session, closing.lock().clone())));
            while connections.try_join_next().is_some() {}
        }
    };
    let close_all = || std::mem::replace(&mut *closing.lock(), shutdown.child()).trigger();
    tokio::join!(accepting, shutdown.guard(on_each_drain(&node, close_all)));
    drop(listener);
    while connections.join_next().await.is_some() {}
}

/// Calls `close_all` once in each drain. A cluster-aware client then reloads its slot map and leaves this node. Any
/// other client reconnects, and is served as before.
async fn on_each_drain(node: &Node, close_all: impl Fn()) -> Option<()> {
    let mut is_draining = node.is_draining.subscribe();
    loop {
        is_draining.wait_for(|is_draining| *is_draining).await.ok()?;
        node.seams.clock.sleep(DRAIN_KNOWN_AFTER).await;
        if *is_draining.borrow() {
            tracing::info!("this node is draining; closing its Redis connections once");
            close_all();
        }
        is_draining.wait_for(|is_draining| !is_draining).await.ok()?;
    }
}

/// A busy port or a bad certificate must not stop the node, so this function logs the problem and retries.
async fn listen_with_retry(node: &Node) -> (Box<dyn Listen>, Option<PublicCertificate>) {
    let mut logged = String::new();
    loop {
        match listen(node).await {
            Ok(listening) => return listening,
            Err(error) if error != logged => {
                tracing::error!(error, "cannot serve the Redis protocol; retrying");
                logged = error;
            }
            Err(_) => {}
        }
        node.seams.clock.sleep(BIND_AGAIN).await;
    }
}

async fn listen(node: &Node) -> Result<(Box<dyn Listen>, Option<PublicCertificate>), String> {
    let config = &node.config;
    let load = || PublicCertificate::load(&node.identity_dir, &config.certificate_file, &config.key_file);
    let certificate = config.tls.then(load).transpose()?;
    let split = |text| address::parse(text).map_err(|error| error.advice());
    let listener = match config.listen.is_empty() {
        true => bind_remembered_port(node, split(&node.control_listen)?.0).await?,
        false => bind(node, &config.listen).await?,
    };
    let bound = listener.address();
    let announced = if !config.advertise.is_empty() {
        config.advertise.clone()
    } else if config.listen.is_empty() || address::check_reachable(&bound).is_err() {
        format!("{}:{}", split(&node.control_announced)?.0, split(&bound)?.1)
    } else {
        bound.clone()
    };
    tracing::info!(address = announced, tls = config.tls, "serving the Redis protocol");
    *node.resp_address.lock() = announced;
    Ok((listener, certificate))
}

async fn bind(node: &Node, address: &str) -> Result<Box<dyn Listen>, String> {
    node.seams.network.bind(address).await.map_err(|error| format!("cannot listen on {address}: {error}"))
}

/// Binds the port of the previous start, or else any free port, which it stores for the next start.
async fn bind_remembered_port(node: &Node, host: &str) -> Result<Box<dyn Listen>, String> {
    let file = node.replica_settings.directory.with_file_name(PORT_FILE);
    if let Ok(port) = tokio::fs::read_to_string(&file).await {
        match bind(node, &format!("{host}:{}", port.trim())).await {
            Ok(listener) => return Ok(listener),
            Err(error) => tracing::warn!(error, "the Redis protocol moves to another port; set kv.listen to fix it"),
        }
    }
    let listener = bind(node, &format!("{host}:0")).await?;
    let port = format!("{}\n", address::parse(&listener.address()).unwrap_or_default().1);
    let storing = tokio::task::spawn_blocking(move || common::disk::write_durably(&file, port.as_bytes(), 0o600));
    if let Ok(Err(error)) = storing.await {
        tracing::warn!(%error, "cannot store the port of the Redis protocol; the next start chooses another");
    }
    Ok(listener)
}

#[cfg(test)]
mod fuzz;
