//! Finds the largest single failure that the installation survives now: every file stays readable, and every Raft
//! group that remains keeps its quorum. Gateways store nothing and are not considered. `across_clusters.rs` adds
//! the loss of a whole cluster or site.
//!
//! Invariant: the result is a lower bound. If the report cannot prove that a failure is harmless, it is not claimed.

mod across_clusters;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use common::human::count;
use serde::Serialize;

use super::machines::{answers, describe_shared_file_system};
use crate::model::REPORT_AGE_MAX;
use crate::names::{ClusterState, Member, NodeInfo, NodeState, ProcessKind, Report, Safety};

/// With fewer machines, one of them holds a majority of each group's votes.
const MACHINES_MIN: usize = 3;

/// The extent of a single failure. Each includes the ones before it, except that only `Zone` includes a zone.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum MayFail {
    /// Some process is indispensable.
    Nothing,
    /// Any one supernode or node.
    Process,
    /// Any one disk, with the processes whose metadata it holds.
    Disk,
    /// All processes of any one host.
    Machine,
    /// All hosts of any one zone.
    Zone,
    /// Any one cluster, with its machines and the supernodes on them.
    Cluster,
    /// All clusters and supernodes of any one site.
    Site,
}

/// The failure that an installation survives. It is displayed as, for example, `any one disk; REASON`.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct FaultTolerance {
    /// The largest failure.
    pub may_fail: MayFail,
    /// The larger failure that is survived once the copies in progress have arrived, if they are recent. The text and
    /// the reason then describe that failure with a reservation, so that they are stable during asynchronous writes.
    pub once_copied: Option<MayFail>,
    /// Why no larger failure is survived, and any reservations; may be empty.
    pub reason: String,
    /// The hardware to add or the command to run; may be empty.
    pub advice: String,
}

impl fmt::Display for FaultTolerance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.once_copied.unwrap_or(self.may_fail) {
            MayFail::Nothing => "nothing",
            MayFail::Process => "any one process",
            MayFail::Disk => "any one disk",
            MayFail::Machine => "any one machine",
            MayFail::Zone => "any one zone",
            MayFail::Cluster => "any one cluster",
            MayFail::Site => "any one site",
        })?;
        [&self.reason, &self.advice].iter().filter(|it| !it.is_empty()).try_for_each(|part| write!(f, "; {part}"))
    }
}

/// The largest single failure that every cluster survives by itself.
pub(super) fn within_clusters(report: &Report) -> FaultTolerance {
    let has_zones = servers(report).any(|member| zone_of(member) != member.host);
    let extents = [MayFail::Process, MayFail::Disk, MayFail::Machine];
    let mut may_fail = MayFail::Nothing;
    let mut reasons = Vec::new();
    for extent in extents.into_iter().chain(has_zones.then_some(MayFail::Zone)) {
        if let Err(reason) = Scenario::new(report, extent).check() {
            reasons.push(reason);
            break;
        }
        may_fail = extent;
    }
    if may_fail == MayFail::Disk {
        reasons.extend(report.machines.iter().find_map(describe_shared_file_system));
    }
    if may_fail > MayFail::Nothing && !shows_disks(report) {
        reasons.push("only an administrator's status considers disks, stores and all buckets".to_owned());
    }
    let reason = reasons.join("; ").replace(char::is_control, " ");
    FaultTolerance { may_fail, once_copied: None, reason, advice: advise(report) }
}

fn advise(report: &Report) -> String {
    let missing = count(MACHINES_MIN.saturating_sub(report.machines.len()) as u64, "machine");
    match &report.machines[..] {
        [_] if shows_disks(report) && nodes(report).count() == 1 => {
            format!("add a disk with `dbfs node disk add DIR`, or {missing} with `dbfs invite`")
        }
        [_] | [_, _] if count_hosts(report) < MACHINES_MIN => format!("add {missing} with `dbfs invite`"),
        _ => String::new(),
    }
}

fn nodes(report: &Report) -> impl Iterator<Item = &NodeInfo> {
    report.clusters.iter().flat_map(|cluster| &cluster.nodes)
}

fn servers(report: &Report) -> impl Iterator<Item = &Member> {
    report.names.members.iter().chain(nodes(report).map(|node| &node.member))
}

fn count_hosts(report: &Report) -> usize {
    BTreeSet::from_iter(servers(report).map(|member| &member.host).filter(|host| !host.is_empty())).len()
}

/// Whether the report was made for an administrator.
fn shows_disks(report: &Report) -> bool {
    nodes(report).any(|node| !node.disks.is_empty())
}

fn zone_of(member: &Member) -> &str {
    if member.zone.is_empty() { &member.host } else { &member.zone }
}

/// The failure of any one domain, up to a zone. Each check returns the reason why that may do harm.
struct Scenario<'a> {
    report: &'a Report,
    extent: MayFail,
    /// The location of each process, by host and name. Processes without one may share a disk with any other, so a
    /// host that runs such a process is left out and counts as one disk.
    locations: BTreeMap<&'a str, BTreeMap<&'a str, &'a str>>,
}

impl<'a> Scenario<'a> {
    fn new(report: &'a Report, extent: MayFail) -> Self {
        let mut locations = BTreeMap::<&str, BTreeMap<&str, &str>>::new();
        for machine in &report.machines {
            let located = machine.processes.iter().filter(|process| !process.location.is_empty());
            locations.insert(&machine.name, located.map(|it| (it.name.as_str(), it.location.as_str())).collect());
        }
        for member in servers(report).filter(|member| answers(member)) {
            if locations.get(member.host.as_str()).is_some_and(|known| !known.contains_key(member.name.as_str())) {
                locations.remove(member.host.as_str());
            }
        }
        Self { report, extent, locations }
    }

    /// Names the domain that `member` fails with.
    fn domain_of(&self, member: &Member) -> String {
        let location = self.locations.get(member.host.as_str()).and_then(|known| known.get(member.name.as_str()));
        match (self.extent, location) {
            (MayFail::Nothing | MayFail::Process, _) => member.name.clone(),
            (MayFail::Disk, Some(location)) => format!("{location} on {}", member.host),
            (MayFail::Disk | MayFail::Machine, _) => format!("machine {}", member.host),
            (MayFail::Zone | MayFail::Cluster | MayFail::Site, _) => format!("zone {}", zone_of(member)),
        }
    }

    fn check(&self) -> Result<(), String> {
        self.check_reports()?;
        let fails_host = self.extent == MayFail::Machine || self.extent == MayFail::Disk && self.locations.is_empty();
        if fails_host && count_hosts(self.report) == 1 {
            return Err("all servers run on one machine".to_owned());
        }
        for cluster in &self.report.clusters {
            let safety = self.report.safety_of(&cluster.name);
            self.check_redundancy(cluster, &safety)?;
            self.check_placement(cluster, &safety)?;
        }
        self.check_voters("the supernodes", self.report.names.members.iter())?;
        for cluster in &self.report.clusters {
            let members = || cluster.nodes.iter().map(|node| &node.member);
            self.check_voters(&format!("cluster {}", cluster.name), members())?;
            for shard in &self.report.safety_of(&cluster.name).shards {
                let current = members().filter(|member| shard.up_to_date.contains(&member.node));
                self.check_quorum(&format!("a shard of store {}", shard.store), shard.voters, current)?;
            }
        }
        Ok(())
    }

    /// Checks that the state of all groups is known, and that the servers which answer also work.
    fn check_reports(&self) -> Result<(), String> {
        let Report { names, clusters, broken_links, stalled_servers, .. } = self.report;
        let is_silent =
            |it: &&ClusterState| it.leader.is_none() || it.report_age.is_none_or(|age| age > REPORT_AGE_MAX);
        if names.leader.is_none() {
            Err("the supernodes have no leader".to_owned())
        } else if clusters.is_empty() {
            Err("there is no cluster".to_owned())
        } else if let Some(cluster) = clusters.iter().find(is_silent) {
            Err(format!("the state of cluster {} is unknown", cluster.name))
        } else if broken_links.iter().any(|link| matches!(link.from_kind, ProcessKind::Supernode | ProcessKind::Node)) {
            Err("some servers cannot reach each other".to_owned())
        } else if !stalled_servers.is_empty() {
            Err("a metadata disk hangs".to_owned())
        } else {
            Ok(())
        }
    }

    /// Checks that every chunk survives the loss of one node.
    fn check_redundancy(&self, cluster: &ClusterState, safety: &Safety) -> Result<(), String> {
        let name = &cluster.name;
        // A node's copies count as available until it is declared dead.
        let hides_deficit = |node: &&NodeInfo| {
            let is_silent = node.state == NodeState::Suspect || !answers(&node.member);
            is_silent && may_hold_copies(node, safety) && (node.copies > 0 || !shows_disks(self.report))
        };
        if let Some(node) = cluster.nodes.iter().find(hides_deficit) {
            Err(format!("the copies on {} are unavailable", node.member.name))
        } else if cluster.durability.copies < 2 {
            Err(format!("cluster {name} can keep only one copy of each file"))
        } else if cluster.under_replicated_chunks > 0 || cluster.repair.unreadable_chunks > 0 {
            Err(format!("some chunks of cluster {name} lack a copy"))
        } else if self.report.buckets_with_one_copy > 0 {
            Err("a bucket has `--copies 1`".to_owned())
        } else if safety.unreplicated_chunks > 0 {
            Err(format!("some files in cluster {name} were uploaded with a single copy"))
        } else if !cluster.unreadable_unknown_because.is_empty() {
            Err(format!("cluster {name} is still checking its copies"))
        } else {
            Ok(())
        }
    }

    /// Checks that no domain holds all copies of a chunk, or too many of its fragments.
    fn check_placement(&self, cluster: &ClusterState, safety: &Safety) -> Result<(), String> {
        let name = &cluster.name;
        let mut domains = BTreeSet::new();
        let mut holders = cluster.nodes.iter().filter(|node| may_hold_copies(node, safety));
        if self.extent == MayFail::Process || holders.all(|node| domains.insert(self.domain_of(&node.member))) {
            return Ok(());
        }
        let erasure = self.report.erasure_of(name);
        let (place, spread, tolerated) = match self.extent {
            MayFail::Zone => ("zone", cluster.durability.zones, erasure.tolerance.map(|it| it.zones)),
            _ => ("machine", cluster.durability.hosts, erasure.tolerance.map(|it| it.hosts)),
        };
        let is_empty = cluster.chunks == 0 && shows_disks(self.report);
        if spread < 2 {
            Err(format!("all copies in cluster {name} share one {place}"))
        } else if cluster.misplaced_chunks.is_some_and(|chunks| chunks > 0) {
            Err(format!("the copies in cluster {name} are not spread yet"))
        } else if tolerated == Some(0) {
            Err(format!("one {place} holds more fragments than an erasure code in cluster {name} can lose"))
        } else if cluster.misplaced_chunks.is_none() && !is_empty || tolerated.is_none() && erasure.coded_chunks > 0 {
            Err(format!("cluster {name} has not checked the placement of its chunks yet"))
        } else {
            Ok(())
        }
    }

    fn check_voters(&self, group: &str, members: impl Iterator<Item = &'a Member>) -> Result<(), String> {
        match &Vec::from_iter(members.filter(|member| member.voter))[..] {
            [only] => Err(format!("files have 2 copies, but {} is the only voter of {group}", only.name)),
            voters => self.check_quorum(group, voters.len(), voters.iter().copied()),
        }
    }

    /// Checks that those of `voters` that answer are a majority of `total` without any one domain.
    fn check_quorum(&self, group: &str, total: usize, voters: impl Iterator<Item = &'a Member>) -> Result<(), String> {
        let domains = Vec::from_iter(voters.filter(|voter| answers(voter)).map(|voter| self.domain_of(voter)));
        let is_critical = |lost: &&String| domains.iter().filter(|domain| domain != lost).count() * 2 <= total;
        if domains.len().saturating_sub(1) * 2 <= total {
            return Err(format!("the quorum of {group} has no voter to spare ({} of {total} running)", domains.len()));
        }
        domains.iter().find(is_critical).map_or(Ok(()), |domain| Err(format!("the quorum of {group} needs {domain}")))
    }
}

/// Whether the cluster may count on copies on `node`.
fn may_hold_copies(node: &NodeInfo, safety: &Safety) -> bool {
    !matches!(node.state, NodeState::Dead | NodeState::Drained | NodeState::Gone)
        && !safety.arbiters.contains(&node.member.node)
}

#[cfg(test)]
mod tests;
