//! Derives the overall health and a list of problems from an installation's status. Performs no I/O.

mod document;
mod erasure;
mod folds;
mod gateways;
mod links;
mod losses;
mod machines;
mod replication;
mod safety;
mod sites;
mod space;
mod stores;
mod tiers;
mod tolerance;
mod voters;
mod webhooks;

use std::collections::BTreeSet;
use std::time::Duration;

use common::human;
use proto::{no_key, no_space};
use serde::Serialize;
use utoipa::ToSchema;

use crate::model::REPORT_AGE_MAX;
use crate::names::{ClusterState, DiskInfo, GroupState, Member, NodeInfo, NodeState, Repair, Replication, Report};

pub use crate::status::members;
pub use document::StatusDocument;
pub use tolerance::{FaultTolerance, MayFail};

/// The reason that a draining cluster gives for refusing new files.
const DRAINING: &str = "it is draining";
/// The state of a server that is no longer needed.
const DRAINED: &str = "drained: its machine may be switched off";

/// The overall health.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// All guarantees hold.
    Healthy,
    /// The installation works, but something needs repair or attention.
    Degraded,
    /// A part of the installation does not work now.
    Unavailable,
}

/// A condition that an operator should know about.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[schema(as = Finding)]
#[non_exhaustive]
pub struct Problem {
    /// The health that the installation would have if this were its only problem.
    pub health: Health,
    /// A description for the operator.
    pub text: String,
    /// The suggested fix.
    pub fix: &'static str,
}

impl Problem {
    const fn new(health: Health, text: String, fix: &'static str) -> Self {
        Self { health, text, fix }
    }
}

const NO_LEADER: &str = "the group of supernodes has no leader: a majority of them must run";

const START_OR_RETIRE: &str = "start it, or retire it if it is lost: `dbfs node decommission --force`";
const START_MAJORITY: &str = "start a majority of its voters, and check that they reach each other";
const CHECK_SERVER: &str = "if this persists, check the server's process and log, and run `dbfs doctor --config` there";
const CHECK_CLUSTER: &str = "start a majority of its voters, and check that they reach the supernodes";
const FREE_METADATA: &str =
    "free some space under its `data_dir`, for example by moving old backups away, or delete files and empty the trash";
const ADD_VOTERS: &str = "start or add members, or lower `voters` in the configuration";
const AWAIT_DRAIN: &str = "wait for the drain to finish with `dbfs node drain --wait`";
const END_DRAIN: &str = "return it to service with `dbfs node undrain`, or retire it with `dbfs node decommission`";
const AWAIT_REPAIR: &str = "start the nodes that are down, or wait for the repair (see `dbfs heal status`)";

fn summarize(found: Vec<Problem>) -> (Health, Vec<String>) {
    let worst = found.iter().map(|problem| problem.health).max().unwrap_or(Health::Healthy);
    (worst, found.into_iter().map(|problem| problem.text).collect())
}

/// Returns the problems of the Raft groups, the nodes and their disks.
fn problems(installation: &Report) -> Vec<Problem> {
    let mut found = Vec::new();
    check_names_group(&installation.names, &mut found);
    if installation.clusters.is_empty() {
        found.push(Problem::new(
            Health::Unavailable,
            "no cluster has registered, so no file can be stored".to_owned(),
            "start the chunkservers of a cluster, and check `supernodes` in their configuration",
        ));
    }
    for cluster in installation.clusters_outside_outages() {
        if installation.names.leader.is_some() {
            check_cluster(cluster, &mut found);
        } else {
            let text = format!("the state of cluster {} is unknown until the supernodes have a leader", cluster.name);
            found.push(Problem::new(Health::Unavailable, text, "restore the majority of the supernodes first"));
        }
    }
    found
}

fn check_names_group(names: &GroupState, found: &mut Vec<Problem>) {
    if names.leader.is_none() {
        found.push(Problem::new(Health::Unavailable, NO_LEADER.to_owned(), START_MAJORITY));
        return;
    }
    for member in &names.members {
        let (known, node) = (format!("supernode {}", member.name), NodeInfo::of_supernode(member));
        match node.state {
            // An administrator requested this state, so it is healthy.
            NodeState::Drained => found.push(Problem::new(
                Health::Healthy,
                format!("{known} is {}", describe_drained_node(&node)),
                END_DRAIN,
            )),
            NodeState::Draining => {
                let text = format!("{known} is being drained: {}", node.needed_because);
                found.push(Problem::new(Health::Degraded, text, AWAIT_DRAIN));
            }
            _ => check_member(&known, member, found),
        }
    }
    check_voters("the group of supernodes", names.voters_wanted, &names.members, found);
    let answers = |member: &&Member| matches!(member.replication, Replication::UpToDate);
    check_distinct_names("supernodes", names.members.iter().filter(answers), found);
}

/// Reports names shared by several running members of a group, because commands cannot tell those members apart.
fn check_distinct_names<'a>(kind: &str, running: impl Iterator<Item = &'a Member>, found: &mut Vec<Problem>) {
    let mut known = BTreeSet::new();
    let repeated: BTreeSet<&str> =
        running.map(|member| member.name.as_str()).filter(|name| !known.insert(*name)).collect();
    for name in repeated {
        let text = format!("several {kind} have the name {name}: give each its own in its configuration");
        found.push(Problem::new(
            Health::Degraded,
            text,
            "change `name` or `node` in the configuration of one of them, and restart it",
        ));
    }
}

/// Adds the problem of one member, if the group's leader reports one.
fn check_member(name: &str, member: &Member, found: &mut Vec<Problem>) {
    let text = match member.replication {
        Replication::UpToDate => return,
        Replication::Unknown => format!("{name} is in an unknown state"),
        Replication::Silent => match member.silent_for {
            Some(silent) => format!("{name} has not answered for {}", human::span(silent)),
            None => format!("{name} does not answer"),
        },
        Replication::CatchingUp => match member.lag_entries {
            Some(lag) => format!("{name} lacks {lag} entries of the log and is catching up"),
            None => format!("{name} is catching up"),
        },
        Replication::SetAside => format!("{name} was excluded from its group after a long silence"),
    };
    found.push(Problem::new(Health::Degraded, text, CHECK_SERVER));
}

fn check_voters<'a>(group: &str, wanted: u32, members: impl IntoIterator<Item = &'a Member>, found: &mut Vec<Problem>) {
    let voters = members.into_iter().filter(|member| member.voter).count();
    if voters < wanted as usize {
        let text = format!("{group} has {voters} of the {wanted} voters that it should have");
        found.push(Problem::new(Health::Degraded, text, ADD_VOTERS));
    }
}

fn check_cluster(cluster: &ClusterState, found: &mut Vec<Problem>) {
    let name = &cluster.name;
    let age = cluster.report_age.filter(|age| *age <= REPORT_AGE_MAX);
    match (cluster.report_age, &cluster.leader) {
        (None, _) => found.push(Problem::new(
            Health::Unavailable,
            format!("cluster {name} has not reported to the supernode that answers"),
            CHECK_CLUSTER,
        )),
        (Some(age), _) if age > REPORT_AGE_MAX => found.push(Problem::new(
            Health::Unavailable,
            format!("cluster {name} last reported {} ago", human::span(age)),
            CHECK_CLUSTER,
        )),
        (Some(_), None) => {
            found.push(Problem::new(Health::Unavailable, format!("cluster {name} has no leader"), START_MAJORITY))
        }
        (Some(_), Some(_)) => {}
    }
    if age.is_some() {
        check_group(cluster, found);
    }
    check_nodes_and_disks(cluster, found);
    if cluster.under_replicated_chunks > 0 {
        let chunks = human::count(cluster.under_replicated_chunks, "chunk");
        let progress = describe_repair_progress(&cluster.repair);
        let text = format!("{chunks} of cluster {name} have fewer copies than promised{progress}");
        found.push(Problem::new(Health::Degraded, text, AWAIT_REPAIR));
        if cluster.repair.needs_nodes {
            let text = format!(
                "cluster {name} has fewer nodes than some files should have copies or fragments: add nodes, or lower \
                 the copies or the erasure code of their buckets"
            );
            found.push(Problem::new(Health::Degraded, text, "`dbfs bucket ls` shows the copies of each bucket"));
        }
    }
    check_copies(cluster, found);
    if !cluster.repair.held_because.is_empty() {
        let text = format!("cluster {name} repairs nothing: {}", cluster.repair.held_because);
        found.push(Problem::new(
            Health::Degraded,
            text,
            "`dbfs heal status` shows why repair is suspended; `dbfs heal start` resumes it",
        ));
    }
    if !cluster.accepts_files {
        check_accepts_files(cluster, found);
    }
    found.extend(cluster.durability.reduced.then(|| reduced_durability(cluster)));
}

fn reduced_durability(cluster: &ClusterState) -> Problem {
    let copies = human::copies(cluster.durability.copies);
    let text = format!("cluster {} runs with reduced durability: it promises {copies}", cluster.name);
    Problem::new(Health::Degraded, text, "add nodes, then remove `durability: reduced` from their configuration")
}

/// Whether the cluster refuses new files because an administrator drains it.
pub fn is_draining(cluster: &ClusterState) -> bool {
    cluster.refuses_because == DRAINING
}

/// Adds a problem that explains why the cluster accepts no new files.
fn check_accepts_files(cluster: &ClusterState, found: &mut Vec<Problem>) {
    let (name, reason) = (&cluster.name, &cluster.refuses_because);
    let problem = if no_space::is_supernode_metadata(reason) {
        let text = format!("no files, directories or users can be added: {reason}");
        Problem::new(Health::Unavailable, text, FREE_METADATA)
    } else if is_draining(cluster) {
        // An administrator requested this state, so it is healthy.
        let fix = "wait with `dbfs cluster drain --wait` and retire it, or use `dbfs cluster drain --cancel`";
        Problem::new(Health::Healthy, format!("cluster {name} accepts no new files: {reason}"), fix)
    } else {
        let fix = match no_space::is_node_metadata(reason) {
            true => FREE_METADATA,
            false if reason == no_key::CLUSTER => no_key::REMEDY,
            false => "start its nodes, or add nodes or disks if it is full",
        };
        Problem::new(Health::Degraded, format!("cluster {name} accepts no new files: {reason}"), fix)
    };
    // If a supernode's disk is full, every cluster gives the same reason. List that problem only once.
    if !found.contains(&problem) {
        found.push(problem);
    }
}

fn check_nodes_and_disks(cluster: &ClusterState, found: &mut Vec<Problem>) {
    let name = &cluster.name;
    for node in &cluster.nodes {
        let text = |what: &str| format!("node {} of cluster {name} is {what}", node.member.name);
        if node.disks.iter().any(|disk| disk.refuses_because == no_key::NODE) {
            let text = text("not encrypted, so it receives no data of this encrypted installation");
            found.push(Problem::new(Health::Degraded, text, no_key::REMEDY));
        }
        match node.state {
            NodeState::Live | NodeState::Gone => {}
            NodeState::Suspect => found.push(Problem::new(Health::Degraded, text("silent"), CHECK_SERVER)),
            NodeState::Dead => found.push(Problem::new(Health::Degraded, text("dead"), START_OR_RETIRE)),
            NodeState::Joining => found.push(Problem::new(
                Health::Degraded,
                text("joining"),
                "wait until it has opened its disks; its log shows the progress",
            )),
            NodeState::Draining => {
                let why = format!("being drained: {}", node.needed_because);
                found.push(Problem::new(Health::Degraded, text(why.trim_end_matches(": ")), AWAIT_DRAIN));
            }
            // An administrator requested this state, so it is healthy.
            NodeState::Drained => {
                found.push(Problem::new(Health::Healthy, text(&describe_drained_node(node)), END_DRAIN))
            }
            // The cluster's missing report is already listed as a problem.
            NodeState::Unknown if cluster.report_age.is_none() => {}
            NodeState::Unknown => found.push(Problem::new(
                Health::Degraded,
                text("in an unknown state"),
                "upgrade the `dbfs` command to the servers' version",
            )),
        }
    }
    for (node, disk) in cluster.nodes.iter().flat_map(|node| node.disks.iter().map(move |disk| (node, disk))) {
        let (path, name, reason) = (&disk.path, &node.member.name, &disk.refuses_because);
        if disk.draining {
            let health = if disk.copies == 0 { Health::Healthy } else { Health::Degraded };
            found.push(Problem::new(
                health,
                format!("disk {path} of node {name} is {}", describe_disk_drain(disk)),
                "once the disk is empty, run `dbfs node disk remove` on its machine",
            ));
        } else if !reason.is_empty() && reason != no_key::NODE {
            found.push(Problem::new(
                Health::Degraded,
                format!("disk {path} of node {name} takes no new data: {reason}"),
                "free space on the disk, or replace it if it is faulty (see `dbfs node info`)",
            ));
        }
    }
}

/// Reports unreadable chunks, chunks with a single copy, suspended reclamation or scrubbing, and inconsistent metadata.
fn check_copies(cluster: &ClusterState, found: &mut Vec<Problem>) {
    let (name, repair) = (&cluster.name, &cluster.repair);
    let have = |count| if count == 1 { "has" } else { "have" };
    let lost = repair.unreadable_chunks;
    if lost > 0 {
        let chunks = human::count(lost, "chunk");
        let text = format!(
            "{chunks} of cluster {name} {} no copy that can be read: `dbfs heal status --files` names the files",
            have(lost)
        );
        found.push(Problem::new(
            Health::Unavailable,
            text,
            "bring back the nodes and disks that are missing, or upload these files again",
        ));
    }
    let single = single_copy_chunks(repair);
    if single > 0 {
        let chunks = human::count(single, "chunk");
        found.push(Problem::new(
            Health::Degraded,
            format!("{chunks} of cluster {name} {} a single copy", have(single)),
            AWAIT_REPAIR,
        ));
    }
    if !repair.reclaim_held_because.is_empty() {
        let text = format!("cluster {name} does not free all space: {}", repair.reclaim_held_because);
        found.push(Problem::new(
            Health::Degraded,
            text,
            "find out where these chunks come from, then run `dbfs heal start --accept-unplanned`",
        ));
    }
    if cluster.scrub_paused {
        let text = format!("scrubbing is paused in cluster {name}, so damage is found only when data is read");
        found.push(Problem::new(Health::Degraded, text, "`dbfs scrub start` resumes it"));
    }
    if repair.contradictions > 0 {
        let rows = human::count(repair.contradictions, "row");
        let text = format!("the metadata of cluster {name} is inconsistent in {rows}: please report this bug");
        found.push(Problem::new(
            Health::Degraded,
            text,
            "attach the file that `dbfs debug bundle` writes to the report",
        ));
    }
}

/// The number of chunks with exactly one readable copy.
pub const fn single_copy_chunks(repair: &Repair) -> u64 {
    repair.at_risk_chunks.saturating_sub(repair.unreadable_chunks)
}

/// Describes the progress of a disk's drain.
pub fn describe_disk_drain(disk: &DiskInfo) -> String {
    match disk.copies {
        0 => "drained: it may be removed".to_owned(),
        copies => format!("being drained, copies still to be moved: {copies}"),
    }
}

/// Describes whether the machine of a drained node may be switched off.
pub fn describe_drained_node(node: &NodeInfo) -> String {
    match node.needed_because.as_str() {
        "" => DRAINED.to_owned(),
        reason => format!("drained, and still needed: {reason}"),
    }
}

/// Describes the data left to copy, and the remaining time at the current rate.
pub fn describe_repair_progress(repair: &Repair) -> String {
    let (left, rate) = (repair.left, repair.rate);
    match left.get().checked_div(rate.get()) {
        Some(seconds) => {
            let time = human::span(Duration::from_secs(seconds));
            format!(": {left} to copy, {rate}/s, {time} left")
        }
        None if left.get() > 0 => format!(": {left} to copy"),
        None => String::new(),
    }
}

/// Checks the replication of a cluster's metadata. Skips nodes that are not live, because they are reported separately.
fn check_group(cluster: &ClusterState, found: &mut Vec<Problem>) {
    let group = format!("cluster {}", cluster.name);
    for node in &cluster.nodes {
        if node.state == NodeState::Live {
            let name = format!("node {} of {group}", node.member.name);
            check_member(&name, &node.member, found);
        }
    }
    let members = cluster.nodes.iter().map(|node| &node.member);
    check_voters(&group, cluster.voters_wanted, members, found);
    let live = cluster.nodes.iter().filter(|node| node.state == NodeState::Live).map(|node| &node.member);
    check_distinct_names(&format!("nodes of {group}"), live, found);
}

#[cfg(test)]
mod fixture;

#[cfg(test)]
mod tests {
    use super::fixture::{disk, installation};
    use super::*;
    use crate::names::VotePolicy;
    use common::units::ByteCount;

    fn assess(installation: &Report) -> (Health, Vec<String>) {
        summarize(problems(installation))
    }

    #[test]
    fn disk_that_refuses_writes_is_reported() {
        let mut stopped = installation();
        stopped.clusters[0].nodes[1].disks = vec![disk("it could not fsync segment-1")];
        let (health, problems) = assess(&stopped);
        let told = "disk /disks/1 of node alpha-2 takes no new data: it could not fsync segment-1";
        assert_eq!((health, problems), (Health::Degraded, vec![told.to_owned()]));
        // A completed drain is healthy.
        let draining = DiskInfo { draining: true, ..disk("it is being drained") };
        for (copies, health, told) in [
            (4, Health::Degraded, "is being drained, copies still to be moved: 4"),
            (0, Health::Healthy, "is drained: it may be removed"),
        ] {
            stopped.clusters[0].nodes[1].disks = vec![DiskInfo { copies, ..draining.clone() }];
            assert_eq!(assess(&stopped), (health, vec![format!("disk /disks/1 of node alpha-2 {told}")]));
        }
    }

    #[test]
    fn lost_and_at_risk_chunks_are_reported_separately() {
        let mut losing = installation();
        losing.clusters[0].under_replicated_chunks = 9;
        losing.clusters[0].repair = Repair {
            at_risk_chunks: 5,
            unreadable_chunks: 3,
            reclaim_held_because: "node alpha-1 lies".to_owned(),
            ..Repair::default()
        };
        let (health, problems) = assess(&losing);
        assert_eq!((health, problems.len()), (Health::Unavailable, 4), "{problems:?}");
        assert!(problems[1].starts_with("3 chunks") && problems[1].contains("heal status --files"));
        assert!(problems[2].starts_with("2 chunks") && problems[2].ends_with("have a single copy"));
        assert!(problems[3].ends_with("node alpha-1 lies"));
    }

    #[test]
    fn a_full_metadata_disk_is_reported_once_with_its_fix() {
        for (reason, health, count) in [
            (no_space::supernode_metadata("supernode-2"), Health::Unavailable, 1),
            (no_space::node_metadata("alpha-2"), Health::Degraded, 2),
        ] {
            let mut full = installation();
            (full.clusters[0].accepts_files, full.clusters[0].refuses_because) = (false, reason.clone());
            let second = ClusterState { name: "beta".to_owned(), ..full.clusters[0].clone() };
            full.clusters.push(second);
            let found = problems(&full);
            assert_eq!((found.len(), found[0].health, found[0].fix), (count, health, FREE_METADATA));
            assert!(found[0].text.ends_with(&reason), "{found:?}");
        }
    }

    #[test]
    fn drained_supernode_does_not_degrade_health() {
        let mut drained = installation();
        let member = &mut drained.names.members[2];
        (member.vote_policy, member.replication) = (VotePolicy::Excluded, Replication::Silent);
        let told = "supernode supernode-3 is drained: its machine may be switched off";
        assert_eq!(assess(&drained), (Health::Healthy, vec![told.to_owned()]));
        drained.names.members[2].needed_because = "it leads the group".to_owned();
        let told = "supernode supernode-3 is being drained: it leads the group";
        assert_eq!(assess(&drained), (Health::Degraded, vec![told.to_owned()]));
    }

    #[test]
    fn duplicate_names_of_running_members_are_reported() {
        let mut twins = installation();
        "supernode-1".clone_into(&mut twins.names.members[1].name);
        "alpha-1".clone_into(&mut twins.clusters[0].nodes[1].member.name);
        let (health, problems) = assess(&twins);
        assert_eq!((health, problems.len()), (Health::Degraded, 2), "{problems:?}");
        assert!(problems[0].starts_with("several supernodes have the name supernode-1"), "{problems:?}");
        assert!(problems[1].starts_with("several nodes of cluster alpha have the name alpha-1"));
        // A node whose disk was wiped rejoins as a new node, and the old one is dead.
        twins.clusters[0].nodes[1].state = NodeState::Dead;
        twins.names.members[1].replication = Replication::Silent;
        assert!(assess(&twins).1.iter().all(|problem| !problem.starts_with("several")));
    }

    #[test]
    fn faults_lower_the_health_and_are_listed() {
        assert_eq!(assess(&installation()), (Health::Healthy, Vec::new()));
        let mut one_down = installation();
        one_down.clusters[0].nodes[2].state = NodeState::Dead;
        one_down.clusters[0].under_replicated_chunks = 1;
        one_down.clusters[0].repair =
            Repair { left: ByteCount::mib(60), rate: ByteCount::mib(10), ..Repair::default() };
        let (health, problems) = assess(&one_down);
        assert_eq!((health, problems.len()), (Health::Degraded, 2), "{problems:?}");
        assert!(problems[1].ends_with("60 MiB to copy, 10 MiB/s, 6.0s left"), "{problems:?}");
        let mut leaderless = installation();
        leaderless.names.leader = None;
        assert_eq!(assess(&leaderless).0, Health::Unavailable);
        let mut silent = installation();
        silent.clusters[0].report_age = Some(Duration::from_secs(60));
        assert_eq!(assess(&silent).0, Health::Unavailable);
        silent.clusters[0].report_age = None;
        silent.clusters[0].nodes[0].state = NodeState::Unknown;
        let (health, problems) = assess(&silent);
        assert_eq!((health, problems.len()), (Health::Unavailable, 1), "{problems:?}");
    }

    #[test]
    fn every_member_of_every_group_counts() {
        let conditions = [
            (Replication::Silent, "has not answered for 9.0s"),
            (Replication::CatchingUp, "lacks 5000 entries"),
            (Replication::SetAside, "excluded from its group"),
            (Replication::Unknown, "unknown state"),
        ];
        for (condition, said) in conditions {
            let worse = |member: &mut Member| {
                member.replication = condition;
                member.silent_for = Some(Duration::from_secs(9));
                member.lag_entries = Some(5000);
            };
            let (mut names, mut cluster) = (installation(), installation());
            worse(&mut names.names.members[2]);
            worse(&mut cluster.clusters[0].nodes[1].member);
            for (installation, who) in [(names, "supernode-3"), (cluster, "alpha-2")] {
                let (health, problems) = assess(&installation);
                assert_eq!((health, problems.len()), (Health::Degraded, 1), "{problems:?}");
                assert!(problems[0].contains(who) && problems[0].contains(said), "{problems:?}");
            }
        }
        let mut too_few = installation();
        too_few.names.members.pop();
        too_few.clusters[0].nodes[0].member.voter = false;
        assert_eq!(assess(&too_few).1.len(), 2);
    }
}
