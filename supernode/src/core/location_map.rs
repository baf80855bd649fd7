//! Finds the cluster and the site of the machine of a client or a supernode.
//!
//! The result is only a preference, so a missing answer is safe. A name or an address that belongs to several sites
//! gives none. Here, a cluster without a site counts as a site of its own name.

use std::collections::{BTreeMap, BTreeSet};

use common::address;
use common::site::domain;
use proto::names::v1::{ClientLocation, SiteProbe};
use proto::names_log::v1::Member;

/// More than one, so that a machine that is down does not hide its site.
const PROBES_PER_SITE_MAX: usize = 3;

/// The machines of an installation, and their clusters and sites.
#[derive(Debug, Default)]
pub(crate) struct LocationMap {
    /// The site of each cluster.
    sites: BTreeMap<String, String>,
    /// Whether an operator has given any cluster a site.
    has_named_site: bool,
    /// By host name or IP address, in lower case.
    machines: BTreeMap<String, BTreeSet<Location>>,
    /// For each site, the control address of one node on each of a few machines, by the host of that address.
    probes: BTreeMap<String, BTreeMap<String, String>>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Location {
    /// Empty: none.
    cluster: String,
    site: String,
}

/// The facts about a client. Each may be empty.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Clues<'a> {
    /// The site or the cluster that the client's settings name.
    pub(crate) setting: &'a str,
    /// The IP address from which it calls.
    pub(crate) address: &'a str,
    pub(crate) host: &'a str,
}

impl LocationMap {
    pub(crate) fn add_cluster(&mut self, name: &str, site: &str, members: &[Member]) {
        self.has_named_site |= !site.is_empty();
        let site = domain(name, site);
        self.sites.insert(name.to_owned(), site.to_owned());
        for member in members {
            let host = host_of(&member.control);
            self.add_machine(name, site, &[member.host.as_str(), host, host_of(&member.data)]);
            if !address::is_loopback(&member.control) {
                let probes = self.probes.entry(site.to_owned()).or_default();
                if probes.len() < PROBES_PER_SITE_MAX {
                    probes.entry(host.to_owned()).or_insert_with(|| member.control.clone());
                }
            }
        }
    }

    /// Adds a machine by its names and addresses, after all clusters. A site that has no cluster is left out.
    pub(crate) fn add_machine(&mut self, cluster: &str, site: &str, names: &[&str]) {
        if !self.sites.values().any(|known| known == site) {
            return;
        }
        let cluster = if self.sites.contains_key(cluster) { cluster } else { "" };
        let location = Location { cluster: cluster.to_owned(), site: site.to_owned() };
        for name in names.iter().filter(|name| !["", "localhost"].contains(*name)) {
            self.machines.entry(name.to_ascii_lowercase()).or_default().insert(location.clone());
        }
    }

    pub(crate) fn has_several_clusters(&self) -> bool {
        self.sites.len() > 1
    }

    /// The setting decides, then the address, then the host name, which machines of different owners can share.
    pub(crate) fn locate(&self, clues: Clues<'_>) -> ClientLocation {
        let named = self.find_setting(clues.setting);
        let is_site_unknown = named.is_none() && !clues.setting.is_empty();
        match named.or_else(|| self.find_machine(clues.address)).or_else(|| self.find_machine(clues.host)) {
            Some(Location { cluster, site }) => {
                ClientLocation { cluster, site, is_site_unknown, ..ClientLocation::default() }
            }
            None => ClientLocation { probes: self.list_probes(), is_site_unknown, ..ClientLocation::default() },
        }
    }

    /// The site of the machine with this host name or IP address.
    pub(crate) fn site_of(&self, name: &str) -> Option<&str> {
        let all = self.machines.get(&name.to_ascii_lowercase())?;
        let first = all.first()?;
        all.iter().all(|other| other.site == first.site).then_some(first.site.as_str())
    }

    fn find_setting(&self, name: &str) -> Option<Location> {
        if let Some((cluster, site)) = self.sites.iter().find(|(cluster, _)| cluster.eq_ignore_ascii_case(name)) {
            return Some(Location { cluster: cluster.clone(), site: site.clone() });
        }
        let site = self.sites.values().find(|site| site.eq_ignore_ascii_case(name))?;
        Some(Location { cluster: String::new(), site: site.clone() })
    }

    /// A machine with nodes of several clusters of one site is in that site, and in no cluster.
    fn find_machine(&self, name: &str) -> Option<Location> {
        let site = self.site_of(name)?.to_owned();
        let all = self.machines.get(&name.to_ascii_lowercase())?;
        let only = all.first().filter(|_| all.len() == 1);
        Some(Location { cluster: only.map(|it| it.cluster.clone()).unwrap_or_default(), site })
    }

    /// Empty if there is nothing to choose between.
    fn list_probes(&self) -> Vec<SiteProbe> {
        let mut all = Vec::new();
        if self.has_named_site && self.probes.len() > 1 {
            for (site, addresses) in &self.probes {
                all.extend(addresses.values().map(|it| SiteProbe { site: site.clone(), address: it.clone() }));
            }
        }
        all
    }
}

pub(crate) fn host_of(endpoint: &str) -> &str {
    address::parse(endpoint).map_or("", |(host, _)| host.trim_matches(['[', ']']))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(host: &str, control: &str) -> Member {
        Member { host: host.to_owned(), control: control.to_owned(), ..Member::default() }
    }

    fn two_sites() -> LocationMap {
        let mut map = LocationMap::default();
        map.add_cluster("alpha", "", &[member("a1", "10.0.0.1:1"), member("twin", "[fd00::2]:1")]);
        map.add_cluster("beta", "lyon", &[member("B1", "10.0.1.1:1"), member("twin", "10.0.1.2:1")]);
        map.add_cluster("gamma", "lyon", &[member("b1", "10.0.1.1:2"), member("g2", "10.0.1.3:1")]);
        map.add_machine("gamma", "lyon", &["web", "10.0.1.9", "localhost"]);
        map.add_machine("", "nice", &["voter"]);
        map
    }

    #[test]
    fn setting_decides_before_address_and_host() {
        struct Row {
            clues: Clues<'static>,
            expected: &'static str,
        }
        let none = Clues::default();
        let rows = [
            Row { clues: Clues { address: "10.0.0.1", host: "g2", ..none }, expected: "alpha/alpha" },
            Row { clues: Clues { address: "fd00::2", ..none }, expected: "alpha/alpha" },
            Row { clues: Clues { address: "10.9.9.9", host: "G2", ..none }, expected: "gamma/lyon" },
            Row { clues: Clues { host: "web", ..none }, expected: "gamma/lyon" },
            Row { clues: Clues { host: "b1", ..none }, expected: "/lyon" },
            Row { clues: Clues { address: "10.0.1.2", host: "twin", ..none }, expected: "beta/lyon" },
            Row { clues: Clues { host: "twin", ..none }, expected: "/" },
            Row { clues: Clues { host: "localhost", ..none }, expected: "/" },
            Row { clues: Clues { host: "voter", ..none }, expected: "/" },
            Row { clues: Clues { setting: "Lyon", host: "a1", ..none }, expected: "/lyon" },
            Row { clues: Clues { setting: "beta", host: "a1", ..none }, expected: "beta/lyon" },
            Row { clues: Clues { setting: "rome", host: "a1", ..none }, expected: "alpha/alpha" },
        ];
        let map = two_sites();
        for Row { clues, expected } in rows {
            let found = map.locate(clues);
            assert_eq!(format!("{}/{}", found.cluster, found.site), expected, "{clues:?}");
            assert_eq!(found.is_site_unknown, clues.setting == "rome", "{clues:?}");
            assert_eq!(found.probes.len(), if found.site.is_empty() { 5 } else { 0 }, "{clues:?}");
        }
    }

    #[test]
    fn clusters_without_sites_or_on_loopback_are_not_probed() {
        let probes = |site: &str, control: &str| {
            let mut map = LocationMap::default();
            map.add_cluster("alpha", "", &[member("a", "10.0.0.1:1")]);
            map.add_cluster("beta", site, &[member("b", control)]);
            map.locate(Clues::default()).probes.len()
        };
        assert_eq!(probes("lyon", "10.0.1.1:1"), 2);
        assert_eq!(probes("", "10.0.1.1:1"), 0);
        assert_eq!(probes("lyon", "127.0.0.1:1"), 0);
    }
}
