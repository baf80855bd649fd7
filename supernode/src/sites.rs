//! Finds the site of each supernode, and tells the Raft group, which spreads its voters over them.
//!
//! Invariant: the result depends only on replicated state. A new leader therefore knows the sites of members that are
//! cut off, and makes the same choice as its predecessor.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::spread::{Location, SiteRank};
use common::{address, site};
use consensus::{Member, Sites};
use proto::error::RpcError;
use rusqlite::Connection;
use server::background::Step;

use crate::context::Context;
use crate::enrollment::domains::domains;
use crate::model::clusters::cluster;

pub(crate) async fn refresh(context: Arc<Context>) -> Result<Step, RpcError> {
    let topology = context.read_local(|tables| Ok(Topology::read(tables)?)).await?;
    context.group.set_sites(topology.locate(&context.group.status().members));
    Ok(Step::Idle)
}

struct Topology {
    /// The failure domains of the machines of `dbfs server`, by their names.
    machines: BTreeMap<String, String>,
    /// Without the retired ones.
    clusters: Vec<LocatedCluster>,
}

struct LocatedCluster {
    name: String,
    site: String,
    /// The control addresses of its nodes.
    addresses: Vec<String>,
}

impl LocatedCluster {
    fn domain(&self) -> &str {
        site::domain(&self.name, &self.site)
    }
}

impl Topology {
    fn read(tables: &Connection) -> rusqlite::Result<Self> {
        let clusters = cluster::all(tables)?.into_iter().filter(|cluster| !cluster.retired).map(|cluster| {
            let addresses = cluster.members.0.members.into_iter().map(|member| member.control).collect();
            LocatedCluster { name: cluster.name, site: cluster.site, addresses }
        });
        Ok(Self { machines: domains(tables)?, clusters: clusters.collect() })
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

    fn site_of<'a>(&'a self, member: &'a Member) -> Option<&'a str> {
        if !member.site.is_empty() {
            return Some(&member.site);
        }
        if let Some(domain) = self.machines.get(&member.host) {
            return Some(domain);
        }
        let host = public_host(&member.control)?;
        let is_there = |cluster: &&LocatedCluster| cluster.addresses.iter().any(|it| public_host(it) == Some(host));
        let mut clusters = self.clusters.iter().filter(is_there);
        let first = clusters.next()?;
        clusters.next().is_none().then(|| first.domain())
    }
}

/// The host in `control`, unless it is a loopback address, which identifies no machine.
fn public_host(control: &str) -> Option<&str> {
    let (host, _) = address::parse(control).ok()?;
    (!address::is_loopback(control)).then_some(host)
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
        let cluster = |name: &str, site: &str, hosts: &[&str]| LocatedCluster {
            name: name.into(),
            site: site.into(),
            addresses: hosts.iter().map(|host| format!("{host}:7100")).collect(),
        };
        let alpha = cluster("alpha", site_of_alpha, &["a", "both", "machine", "127.0.0.1"]);
        let machines = [("machine".to_owned(), "beta".to_owned())].into();
        Topology { machines, clusters: vec![alpha, cluster("beta", "", &["b", "both"])] }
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
