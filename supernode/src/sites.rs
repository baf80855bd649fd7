//! Finds the site of each supernode, and tells the Raft group, which spreads its voters over them. Also keeps
//! the sites of all machines in memory, so that `Hello` locates a client without a query.
//!
//! Invariant: the result depends only on replicated state. A new leader therefore knows the sites of members that are
//! cut off, and makes the same choice as its predecessor.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::spread::{Location, SiteRank};
use common::{address, site};
use consensus::{Member, Sites};
use proto::error::RpcError;
use proto::names_log::v1 as log;
use rusqlite::Connection;
use server::background::Step;

use crate::context::Context;
use crate::core::location_map::{LocationMap, host_of};
use crate::enrollment::domains::{LocatedMachine, locate_machines};
use crate::model::clusters::cluster;

pub(crate) async fn refresh(context: Arc<Context>) -> Result<Step, RpcError> {
    let topology = context.read_local(|tables| Ok(Topology::read(tables)?)).await?;
    context.group.set_sites(topology.locate(&context.group.status().members));
    *context.locations.lock() = topology.into_client_map();
    Ok(Step::Idle)
}

#[derive(Default)]
struct Topology {
    /// The machines of `dbfs server`, by their names.
    machines: BTreeMap<String, LocatedMachine>,
    /// Without the retired ones.
    clusters: Vec<LocatedCluster>,
    /// The machines of their nodes.
    nodes: LocationMap,
}

struct LocatedCluster {
    name: String,
    site: String,
}

impl LocatedCluster {
    fn domain(&self) -> &str {
        site::domain(&self.name, &self.site)
    }
}

impl Topology {
    fn read(tables: &Connection) -> rusqlite::Result<Self> {
        let mut topology = Self { machines: locate_machines(tables)?, ..Self::default() };
        for cluster in cluster::all(tables)?.iter().filter(|cluster| !cluster.retired) {
            topology.add_cluster(&cluster.name, &cluster.site, &cluster.members.0.members);
        }
        Ok(topology)
    }

    fn add_cluster(&mut self, name: &str, site: &str, nodes: &[log::Member]) {
        self.nodes.add_cluster(name, site, nodes);
        self.clusters.push(LocatedCluster { name: name.to_owned(), site: site.to_owned() });
    }

    fn into_client_map(self) -> LocationMap {
        let mut map = self.nodes;
        for (name, machine) in &self.machines {
            let names = Vec::from_iter(machine.hosts.iter().chain([name]).map(String::as_str));
            map.add_machine(&machine.cluster, &machine.domain, &names);
        }
        map
    }

    fn locate(&self, members: &[Member]) -> Sites {
        let mut of_members = BTreeMap::new();
        let mut locations = Vec::new();
        let mut remote = BTreeSet::new();
        let mut with_clusters = BTreeSet::new();
        for member in members {
            let site = self.site_of(member).unwrap_or_default();
            of_members.insert(member.node_id, site.to_owned());
            locations.push(Location { host: &member.host, zone: &member.zone, site, ..Location::default() });
            if self.clusters.iter().any(|cluster| cluster.domain() == site) {
                with_clusters.insert(site);
            } else {
                remote.insert(member.node_id);
            }
        }
        // Only between two sites is a supernode without a cluster likely to be far from the clients.
        if with_clusters.len() < 2 {
            remote.clear();
        }
        let without_site = self.clusters.iter().filter(|cluster| cluster.site.is_empty());
        let rank = SiteRank::of(&locations, &Vec::from_iter(without_site.map(|cluster| cluster.name.as_str())));
        Sites { of_members, rank, remote }
    }

    /// The failure domain of the cluster or site `name`, in any case of letters. Any other name is its own domain.
    fn resolve<'a>(&'a self, name: &'a str) -> &'a str {
        let is_named = |it: &&LocatedCluster| it.name.eq_ignore_ascii_case(name) || it.site.eq_ignore_ascii_case(name);
        self.clusters.iter().find(is_named).map_or(name, LocatedCluster::domain)
    }

    fn site_of<'a>(&'a self, member: &'a Member) -> Option<&'a str> {
        if !member.site.is_empty() {
            return Some(self.resolve(&member.site));
        }
        if let Some(machine) = self.machines.get(&member.host) {
            return Some(&machine.domain);
        }
        // A loopback address identifies no machine.
        self.nodes.site_of(host_of(&member.control)).filter(|_| !address::is_loopback(&member.control))
    }
}

#[cfg(test)]
mod tests {
    use common::ids::NodeId;
    use consensus::{MemberRecord, VotePolicy};

    use super::*;

    fn member(node: u64, host: &str) -> Member {
        let control = format!("{host}:7001");
        let record = MemberRecord { control, host: host.into(), zone: host.into(), ..MemberRecord::default() };
        Member { node_id: NodeId::new(node), record, voter: true, active: true, vote_policy: VotePolicy::Automatic }
    }

    fn topology(site_of_alpha: &str) -> Topology {
        let node = |host: &str| log::Member { control: format!("{host}:7100"), ..log::Member::default() };
        let machine = LocatedMachine { domain: "beta".to_owned(), ..LocatedMachine::default() };
        let machines = [("machine".to_owned(), machine)].into();
        let mut topology = Topology { machines, ..Topology::default() };
        topology.add_cluster("alpha", site_of_alpha, &["a", "both", "machine", "127.0.0.1"].map(node));
        topology.add_cluster("beta", "", &["b", "both"].map(node));
        topology
    }

    #[test]
    fn machine_with_two_clusters_of_one_site_is_in_that_site() {
        let mut topology = topology("paris");
        topology.add_cluster("gamma", "paris", &[log::Member { control: "a:7200".into(), ..log::Member::default() }]);
        assert_eq!(topology.site_of(&member(1, "a")), Some("paris"));
    }

    #[test]
    fn site_comes_from_the_configuration_then_the_machine_then_the_only_cluster() {
        let hosts = ["machine", "machine", "a", "b", "both", "127.0.0.1"];
        let mut members = Vec::from_iter((1..).zip(hosts).map(|(node, host)| member(node, host)));
        members[0].record.site = "nice".into();
        let sites = topology("paris").locate(&members);
        assert_eq!(Vec::from_iter(sites.of_members.into_values()), ["nice", "beta", "paris", "beta", "", ""]);
        assert_eq!(sites.remote, BTreeSet::from([1, 5, 6].map(NodeId::new)));
    }

    #[test]
    fn configured_site_may_name_a_cluster_and_ignores_case() {
        let mut members = [member(1, "x"), member(2, "y")];
        members[0].record.site = "Paris".into();
        members[1].record.site = "alpha".into();
        assert_eq!(Vec::from_iter(topology("paris").locate(&members).of_members.into_values()), ["paris", "paris"]);
    }

    #[test]
    fn no_supernode_is_remote_beside_one_site() {
        assert!(topology("paris").locate(&[member(1, "a"), member(2, "other")]).remote.is_empty());
    }

    #[test]
    fn clusters_without_a_site_rank_below_zones() {
        let mut members = [member(1, "a"), member(2, "b")];
        assert_eq!(topology("").locate(&members).rank, SiteRank::First);
        members[0].record.zone = "rack-1".into();
        assert_eq!(topology("").locate(&members).rank, SiteRank::Last);
        assert_eq!(topology("paris").locate(&members).rank, SiteRank::First);
    }
}
