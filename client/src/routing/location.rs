//! The client's cluster and site, and the order in which it prefers the clusters that store a version.
//!
//! Every reply to `Hello` says where the client's machine is, so a running client follows changes. For a machine that
//! the supernodes do not know, the client measures which sites are near, but only once it transfers a file. A client
//! with a home cluster measures nothing, because it may be permitted to reach only that cluster.
//!
//! Invariant: the location is only a preference. No call fails because of it, and no cluster is left out of a read.

use std::sync::Arc;
use std::time::Duration;

use common::task;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use proto::names::v1::{ClientLocation, ClusterLocation, HelloReply};

use super::Router;

const MEASURE_PERIOD: Duration = Duration::from_secs(60);
const HELLO_WAIT_MAX: Duration = Duration::from_secs(2);
/// A longer first measurement ends in the background. A site that is really near answers all rounds within this time.
const MEASURE_WAIT_MAX: Duration = Duration::from_millis(100);

impl Router {
    pub(super) fn learn_location(&self, reply: &HelloReply) {
        let mut reported = reply.location.clone().unwrap_or_default();
        if self.with_home(|_| ()).is_some() {
            reported.probes.clear();
        }
        let now = self.settings.seams.clock.now();
        let mut state = self.entry.locator.state.lock();
        if reported.is_site_unknown && !state.reported.is_site_unknown {
            tracing::warn!(site = self.settings.site, "ignoring the configured site: no site or cluster has that name");
        }
        state.learn(reported);
        let is_due = state.measured_at.is_none_or(|at| now.since(at) >= MEASURE_PERIOD);
        if is_due && state.is_used && !state.reported.probes.is_empty() {
            state.measured_at = Some(now);
            task::spawn(Arc::clone(&self.entry.locator).measure(self.settings.seams.clone()));
        }
    }

    /// Waits until the client has tried once to find its location. It returns at once if `Hello` has given it.
    pub(crate) async fn locate(self: &Arc<Self>) {
        if let Some(search) = self.start_first_search() {
            search.await;
        }
    }

    fn start_first_search(self: &Arc<Self>) -> Option<Shared<BoxFuture<'static, ()>>> {
        let locator = &self.entry.locator;
        let mut state = locator.state.lock();
        state.is_used |= !state.reported.needs_login && state.reported.probes.is_empty();
        if state.is_used {
            return None;
        }
        drop(state);
        let start = || task::spawn(Arc::clone(self).search()).map(drop).boxed().shared();
        Some(locator.first_search.get_or_init(start).clone())
    }

    async fn search(self: Arc<Self>) {
        let locator = &self.entry.locator;
        let seams = &self.settings.seams;
        // A client that has logged in after its first `Hello` repeats it.
        let needs_login = locator.state.lock().reported.needs_login;
        if needs_login {
            seams.clock.timeout(HELLO_WAIT_MAX, Box::pin(self.hello())).await;
        }
        locator.state.lock().measured_at = Some(seams.clock.now());
        let measurement = task::spawn(Arc::clone(locator).measure(seams.clone()));
        seams.clock.timeout(MEASURE_WAIT_MAX, measurement).await;
        locator.state.lock().is_used = true;
    }

    /// The location as the supernodes report it, with the site that the client has measured if they know none.
    pub(crate) async fn own_location(self: &Arc<Self>) -> ClientLocation {
        self.locate().await;
        let state = self.entry.locator.state.lock();
        ClientLocation { site: state.site().to_owned(), ..state.reported.clone() }
    }

    /// The site in which the client's new files should stay; empty if it is unknown.
    pub(crate) async fn writer_site(self: &Arc<Self>) -> String {
        self.locate().await;
        self.entry.locator.state.lock().site().to_owned()
    }

    /// Orders the clusters that store a version: healthy ones first, and among those the nearest. Equal clusters keep
    /// the supernodes' order.
    pub(crate) fn sort_by_distance<'a>(&self, clusters: &'a [ClusterLocation]) -> Vec<&'a ClusterLocation> {
        self.entry.locator.state.lock().sort(clusters)
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use common::net::{Connection, Listen, Network, Pending, Transport};
    use common::tls::Reloadable;
    use proto::names::v1::SiteProbe;
    use rustls::RootCertStore;

    use super::*;
    use crate::routing::home::Home;
    use crate::settings::{Seams, Settings};

    /// Counts the attempts to connect, and answers none.
    #[derive(Default)]
    struct Silence(AtomicUsize);

    impl Transport for Silence {
        fn bind<'a>(&'a self, _: &'a str) -> Pending<'a, io::Result<Box<dyn Listen>>> {
            unreachable!("a client binds no address")
        }

        fn connect<'a>(&'a self, _: &'a str) -> Pending<'a, io::Result<Connection>> {
            self.0.fetch_add(1, Ordering::Relaxed);
            Box::pin(std::future::pending())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn silent_sites_delay_a_transfer_briefly_and_are_not_dialled_with_a_home_cluster() {
        for has_home in [false, true] {
            let silence = Arc::new(Silence::default());
            let seams = Seams { network: Network::from_transport(Arc::<Silence>::clone(&silence)), ..Seams::real() };
            let tls = common::tls::client_builder().with_root_certificates(RootCertStore::empty());
            let tls = Reloadable::new(tls.with_no_client_auth());
            let settings = Settings { seams: seams.clone(), ..Settings::new(Vec::new(), "") };
            let router = Arc::new(Router::with_tls(settings, tls.clone(), tls));
            let home = Home { location: ClusterLocation::default(), host: String::new(), zone: String::new() };
            *router.entry.home.lock() = has_home.then_some(home);
            let location = Some(ClientLocation { probes: vec![SiteProbe::default()], ..ClientLocation::default() });
            router.learn_location(&HelloReply { location, ..HelloReply::default() });
            let begun = seams.clock.now();
            router.locate().await;
            assert!(seams.clock.now().since(begun) < 2 * MEASURE_WAIT_MAX);
            assert_eq!(silence.0.load(Ordering::Relaxed), usize::from(!has_home));
        }
    }
}
