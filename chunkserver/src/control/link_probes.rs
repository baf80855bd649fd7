//! Finds broken data links while no request uses them, so that heartbeats report them before a client runs into one.
//!
//! A check opens a TCP connection and closes it, which needs no TLS handshake and keeps no descriptor. A failed check
//! decides nothing: it makes the pool probe the node with a real connection ([`proto::bulk::link`]).

use std::io;
use std::time::Duration;

use common::net::Network;
use futures::{StreamExt, stream};
use proto::bulk::dial::Target;
use proto::error::RpcError;
use server::background::{PeriodicLoop, Step};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::data_plane::server::DataPlane;

pub(crate) const PERIOD: Duration = Duration::from_secs(3);
const CHECK_TIMEOUT: Duration = Duration::from_millis(500);
const CHECKS_AT_ONCE_MAX: usize = 16;

pub(crate) async fn run(plane: DataPlane, network: Network, pace: PeriodicLoop) {
    pace.wait_first().run(|| check_all(&plane, &network)).await;
}

async fn check_all(plane: &DataPlane, network: &Network) -> Result<Step, RpcError> {
    let others = stream::iter(plane.context().other_nodes());
    others.for_each_concurrent(CHECKS_AT_ONCE_MAX, |target| check(plane, network, target)).await;
    Ok(Step::Idle)
}

async fn check(plane: &DataPlane, network: &Network, target: Target) {
    // The pool probes a broken link by itself.
    if plane.peers().is_broken(&target) {
        return;
    }
    let outcome = plane.clock().timeout(CHECK_TIMEOUT, connect_and_close(network, &target.address)).await;
    if !matches!(outcome, Some(Ok(()))) {
        plane.peers().check_link(&target);
    }
}

/// Waits until the node reacts to the closed connection, because a proxy accepts connections even if the node is cut
/// off.
async fn connect_and_close(network: &Network, address: &str) -> io::Result<()> {
    let mut stream = network.connect(address).await?;
    stream.shutdown().await?;
    stream.read(&mut [0]).await.map(drop)
}
