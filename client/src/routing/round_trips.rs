//! Finds the nearest sites by the time that a TCP connection takes. The kernel answers it, so a busy node is not far.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use proto::names::v1::SiteProbe;

use crate::settings::Seams;

/// A site is far only if it is clearly slower in each of this many rounds.
const ROUNDS: usize = 3;
/// "Clearly slower" means by this much more than twice the time of the fastest site.
const MARGIN: Duration = Duration::from_millis(2);
const FIRST_ANSWER_WAIT_MAX: Duration = Duration::from_millis(500);
const PROBES_MAX: usize = 64;

/// The sites that are not far. Empty if none answers, or if none is far.
pub(super) async fn find_near_sites(seams: &Seams, probes: &[SiteProbe]) -> BTreeSet<String> {
    let mut near = BTreeSet::new();
    for _ in 0..ROUNDS {
        near.extend(race(seams, probes).await);
        if near.is_empty() || probes.iter().all(|probe| near.contains(&probe.site)) {
            return BTreeSet::new();
        }
    }
    near
}

/// The sites that are not clearly slower in one round. It does not wait for the others.
async fn race(seams: &Seams, probes: &[SiteProbe]) -> BTreeSet<String> {
    let clock = &seams.clock;
    let begun = clock.now();
    let mut attempts = FuturesUnordered::new();
    for probe in probes.iter().take(PROBES_MAX) {
        attempts.push(async move { seams.network.connect(&probe.address).await.is_ok().then(|| probe.site.clone()) });
    }
    let mut near = BTreeSet::new();
    let mut limit = FIRST_ANSWER_WAIT_MAX;
    while let Some(Some(answer)) = clock.timeout(limit.saturating_sub(clock.now().since(begun)), attempts.next()).await
    {
        let Some(site) = answer else { continue };
        if near.is_empty() {
            limit = clock.now().since(begun) * 2 + MARGIN;
        }
        near.insert(site);
    }
    near
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::Arc;

    use common::net::{Connection, Listen, Network, Pending, Transport};
    use common::time::Clock;

    use super::*;

    /// An address is the round-trip time in milliseconds. Any other address refuses connections.
    struct Delays;

    impl Transport for Delays {
        fn bind<'a>(&'a self, _: &'a str) -> Pending<'a, io::Result<Box<dyn Listen>>> {
            unreachable!("a client binds no address")
        }

        fn connect<'a>(&'a self, address: &'a str) -> Pending<'a, io::Result<Connection>> {
            Box::pin(async move {
                let millis = address.parse::<u64>().map_err(io::Error::other)?;
                Clock::real().sleep(Duration::from_millis(millis)).await;
                let connection: Connection = Box::new(tokio::io::empty());
                Ok(connection)
            })
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_clear_difference_makes_a_site_far() {
        let seams = Seams { network: Network::from_transport(Arc::new(Delays)), ..Seams::real() };
        for (delays, expected) in [
            ("lyon=1 paris=20", "lyon"),
            ("lyon=down lyon=9000 lyon=1 paris=20", "lyon"),
            ("lyon=1 nice=2 paris=20", "lyon nice"),
            ("lyon=1 paris=2", ""),
            ("lyon=30 paris=50", ""),
            ("lyon=down paris=9000", ""),
        ] {
            let pairs = delays.split(' ').filter_map(|pair| pair.split_once('='));
            let probes = Vec::from_iter(pairs.map(|(site, at)| SiteProbe { site: site.into(), address: at.into() }));
            let begun = seams.clock.now();
            assert_eq!(Vec::from_iter(find_near_sites(&seams, &probes).await).join(" "), expected, "{delays}");
            assert!(seams.clock.now().since(begun) < Duration::from_secs(1), "{delays}");
        }
    }
}
