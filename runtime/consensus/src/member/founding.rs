//! Decides whether a new member may found the group. The member first asks all addresses in `join`, because a founder
//! that lost its disk must not found a second group beside the existing one.
//!
//! Invariant: a process founds a group only if every process at these addresses reports that it belongs to no group. A
//! process reports this even while it is starting ([`common::net::reject_connections_until`]), so processes that all
//! start for the first time do not wait for each other. If an existing group is not reachable through `join`, a second
//! group may be founded. `background/presence.rs` then marks the second group's founder as failed as soon as that
//! founder learns of the first group.

use std::time::Duration;

use common::net::Greeting;
use tokio::io::AsyncReadExt;

use crate::error::Error;
use crate::settings::Settings;
use crate::transport::SeedClient;

const ASK_AGAIN: Duration = Duration::from_millis(100);
/// How long to wait for the greeting of a starting process.
const GREETING_TIMEOUT: Duration = Duration::from_millis(500);
/// Interval at which a waiting founder logs the address that it waits for.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ProbeResult {
    /// A member of a group.
    Group,
    /// A starting process that belongs to no group.
    NoGroup,
    /// A process that does not say whether it belongs to a group.
    Unclear,
    Nobody,
}

/// The addresses in `join`, without this process's own.
pub(crate) fn peer_addresses(settings: &Settings) -> impl Iterator<Item = &String> {
    settings.join.iter().filter(|address| **address != settings.record.control)
}

/// Returns the address of a member of an existing group, or `None` once it is safe to found one.
/// Errors: [`Error::Closed`] if the process shuts down first.
pub(crate) async fn find_group(settings: &Settings, seed: &SeedClient) -> Result<Option<String>, Error> {
    settings.shutdown.guard(probe_addresses(settings, seed)).await.ok_or(Error::Closed)
}

async fn probe_addresses(settings: &Settings, seed: &SeedClient) -> Option<String> {
    let clock = &settings.clock;
    let mut told = clock.now();
    loop {
        let asked =
            peer_addresses(settings).map(|address| async move { (address, probe(settings, seed, address).await) });
        let seen = futures::future::join_all(asked).await;
        let first = |wanted: ProbeResult| seen.iter().find(|(_, seen)| *seen == wanted).map(|(address, _)| *address);
        if let Some(address) = first(ProbeResult::Group) {
            return Some(address.clone());
        }
        let (unclear, absent) = (first(ProbeResult::Unclear), first(ProbeResult::Nobody));
        let address = unclear.or(absent)?;
        let now = clock.now();
        if now.since(told) >= LOG_INTERVAL {
            told = now;
            match unclear {
                Some(_) => {
                    tracing::warn!(%address, "waiting to found a group: the process at this address may already belong to one")
                }
                None => tracing::warn!(%address, "waiting to found a group: this address is not responding yet"),
            }
        }
        clock.sleep(ASK_AGAIN).await;
    }
}

async fn probe(settings: &Settings, seed: &SeedClient, address: &str) -> ProbeResult {
    if seed.describe(address).await.is_ok() {
        return ProbeResult::Group;
    }
    let Ok(connection) = settings.network.connect(address).await else {
        return ProbeResult::Nobody;
    };
    let mut said = Vec::new();
    let mut saying = connection.take(Greeting::BYTES_MAX);
    let reading = saying.read_to_end(&mut said);
    let read = settings.clock.timeout(GREETING_TIMEOUT, reading).await;
    match read.and_then(|_| Greeting::read(&said)) {
        Some(Greeting::WithoutGroup) => ProbeResult::NoGroup,
        Some(Greeting::Starting) | None => ProbeResult::Unclear,
    }
}
