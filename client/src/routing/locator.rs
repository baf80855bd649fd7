//! The client's location, as the supernodes report it and as the client measures it.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use common::time::Instant;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use proto::names::v1::{ClientLocation, ClusterLocation};

use super::round_trips::find_near_sites;
use crate::settings::Seams;

#[derive(Default)]
pub(super) struct Locator {
    /// Guards the latest reply and the latest measurement.
    pub(super) state: Mutex<State>,
    /// The task for which the first transfers wait.
    pub(super) first_search: OnceLock<Shared<BoxFuture<'static, ()>>>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) reported: ClientLocation,
    /// The near sites among those of `reported.probes`.
    measured: BTreeSet<String>,
    /// When the latest measurement began.
    pub(super) measured_at: Option<Instant>,
    /// Whether a transfer has needed the location.
    pub(super) is_used: bool,
}

impl State {
    pub(super) fn learn(&mut self, reported: ClientLocation) {
        // An expired token does not move the client.
        if reported.needs_login {
            self.reported.needs_login = true;
            return;
        }
        if reported.probes != self.reported.probes {
            self.measured.clear();
            self.measured_at = None;
        }
        self.reported = reported;
    }

    /// Empty if the site is unknown, or if several are equally near.
    pub(super) fn site(&self) -> &str {
        self.measured.first().filter(|_| self.measured.len() == 1).unwrap_or(&self.reported.site)
    }

    /// 0 for the client's own cluster, 1 for one in a near site, and 2 for any other.
    fn distance(&self, cluster: &ClusterLocation) -> u8 {
        let is_own_site = !cluster.site.is_empty() && cluster.site == self.reported.site;
        if cluster.name == self.reported.cluster {
            0
        } else if is_own_site || self.measured.contains(&cluster.site) {
            1
        } else {
            2
        }
    }

    pub(super) fn sort<'a>(&self, clusters: &'a [ClusterLocation]) -> Vec<&'a ClusterLocation> {
        let mut sorted = Vec::from_iter(clusters);
        // The supernodes list silent clusters after those with a damaged copy, and that order is kept.
        sorted.sort_by_key(|cluster| if cluster.is_impaired { u8::MAX } else { self.distance(cluster) });
        sorted
    }
}

impl Locator {
    pub(super) async fn measure(self: Arc<Self>, seams: Seams) {
        let probes = self.state.lock().reported.probes.clone();
        let near = find_near_sites(&seams, &probes).await;
        let mut state = self.state.lock();
        if state.reported.probes == probes {
            state.measured = near;
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::names::v1::SiteProbe;

    use super::*;

    fn order(state: &State, impaired: &str) -> String {
        let cluster = |name: &str, site: &str| ClusterLocation {
            name: name.to_owned(),
            site: site.to_owned(),
            is_impaired: name == impaired,
            ..ClusterLocation::default()
        };
        let clusters = [cluster("alpha", "paris"), cluster("gamma", "lyon"), cluster("beta", "lyon")];
        Vec::from_iter(state.sort(&clusters).iter().map(|cluster| cluster.name.as_str())).join(" ")
    }

    fn in_beta() -> ClientLocation {
        ClientLocation { cluster: "beta".to_owned(), site: "lyon".to_owned(), ..ClientLocation::default() }
    }

    #[test]
    fn healthy_clusters_come_first_then_own_cluster_then_own_site() {
        let mut state = State::default();
        assert_eq!(order(&state, ""), "alpha gamma beta");
        state.learn(in_beta());
        assert_eq!(order(&state, ""), "beta gamma alpha");
        assert_eq!(order(&state, "beta"), "gamma alpha beta");
        state.learn(ClientLocation { needs_login: true, ..ClientLocation::default() });
        assert_eq!(state.site(), "lyon");
    }

    #[test]
    fn measured_sites_count_until_the_supernodes_know_the_machine() {
        let mut state = State::default();
        state.learn(ClientLocation { probes: vec![SiteProbe::default()], ..ClientLocation::default() });
        state.measured.insert("lyon".to_owned());
        assert_eq!(order(&state, ""), "gamma beta alpha");
        assert_eq!(state.site(), "lyon");
        state.measured.insert("nice".to_owned());
        assert_eq!(state.site(), "");
        state.learn(ClientLocation { site: "paris".to_owned(), ..ClientLocation::default() });
        assert_eq!(order(&state, ""), "alpha gamma beta");
        assert_eq!(state.site(), "paris");
    }
}
