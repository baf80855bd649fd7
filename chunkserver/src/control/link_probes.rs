//! Finds broken data links while no request uses them, so that heartbeats report them before a client runs into one.
//!
//! A check opens a TCP connection and closes it, which needs no TLS handshake and keeps no descriptor. A failed check
//! decides nothing: it makes the pool probe the node with a real connection ([`proto::bulk::link`]).

use std::time::Duration;

use common::net::Network;
use common::time::Clock;
use futures::{StreamExt, stream};
use proto::bulk::dial::Target;
use proto::error::RpcError;
use server::background::{PeriodicLoop, Step};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::data_plane::server::DataPlane;

pub(crate) const PERIOD: Duration = Duration::from_secs(3);
/// These limits allow for a congested link, which the handshakes of probes would load further.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
const CHECKS_AT_ONCE_MAX: usize = 32;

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
    if connect_and_close(plane.clock(), network, &target.address).await.is_none() {
        plane.peers().check_link(&target);
    }
}

/// Waits until the node reacts to the closed connection, because a proxy accepts connections even if the node is cut
/// off. Returns `None` on failure.
async fn connect_and_close(clock: &Clock, network: &Network, address: &str) -> Option<()> {
    let mut stream = clock.timeout(CONNECT_TIMEOUT, network.connect(address)).await?.ok()?;
    stream.shutdown().await.ok()?;
    clock.timeout(CLOSE_TIMEOUT, stream.read(&mut [0])).await.map(drop)
}
