//! Decides whether the installation can spare a whole machine. Performs no I/O.
//!
//! The servers judge one order at a time, and would count on the other servers of the same machine.

use std::collections::BTreeSet;

use client::health::members;
use client::names::{ClusterState, NodeInfo, NodeOrder, NodeState, Replication, Report, VotePolicy};
use common::units::ByteCount;
use proto::COPIES_DEFAULT;
use proto::erasure::Code;
use proto::error::ErrorCode;

use crate::output::failure::Failure;
use crate::output::human;

/// Returns the installation's spelling of the machine `name`.
pub(super) fn resolve_name(report: &Report, name: &str) -> Result<String, Failure> {
    let hosts = members(report).map(|(member, _)| member.host.as_str());
    let known = BTreeSet::from_iter(hosts.chain(report.machines.iter().map(|machine| machine.name.as_str())));
    match known.get(name).or_else(|| known.iter().find(|host| host.eq_ignore_ascii_case(name))) {
        Some(host) => Ok((*host).to_owned()),
        None => {
            let message = format!("there is no machine {name}, or it is already retired");
            let hint = format!("the machines are {}", human::plain(&Vec::from_iter(known).join(", ")));
            Err(Failure::of(ErrorCode::NodeNotFound, message).hint(hint).at(name))
        }
    }
}

fn nodes_on<'a>(cluster: &'a ClusterState, host: &'a str) -> impl Iterator<Item = &'a NodeInfo> {
    cluster.nodes.iter().filter(move |node| node.member.host == host)
}

fn has_dead_node(cluster: &ClusterState, host: &str) -> bool {
    nodes_on(cluster, host).any(|node| node.state == NodeState::Dead)
}

/// Returns why `order` cannot be judged yet.
pub(super) fn find_uncertainty(report: &Report, host: &str, order: NodeOrder) -> Option<String> {
    let is_dying = |node: &&NodeInfo| match node.state {
        NodeState::Dead | NodeState::Drained => false,
        state => state == NodeState::Suspect || node.member.replication == Replication::Silent,
    };
    report.clusters.iter().find_map(|cluster| {
        let is_affected = nodes_on(cluster, host).next().is_some();
        if cluster.report_age.is_none() || (is_affected && !cluster.has_fresh_report()) {
            let name = &cluster.name;
            Some(format!(
                "cluster {name} does not report; if it is lost, `dbfs cluster retire {name}` retires it with its \
                 machines"
            ))
        } else if matches!(order, NodeOrder::Undrain(_)) {
            None
        } else if let Some(node) = nodes_on(cluster, host).find(is_dying) {
            Some(format!("node {} is silent, but not declared dead yet", node.member.name))
        } else {
            let reason = &cluster.unreadable_unknown_because;
            (!reason.is_empty() && has_dead_node(cluster, host)).then(|| reason.clone())
        }
    })
}

fn needs_machines(report: &Report, host: &str, reason: &str) -> Failure {
    let command = if report.machines.is_empty() { "dbfs node join" } else { "dbfs invite" };
    let failure = Failure::of(ErrorCode::NodesNeeded, format!("machine {host} is still needed: {reason}"));
    failure.hint(format!("start the machines that are down, or add one with `{command}`")).at(host)
}

/// Checks that the members on other machines can form the quorum of each group.
pub(super) fn check_quorums(report: &Report, host: &str) -> Result<(), Failure> {
    let check = |group: &str, nodes: &[NodeInfo]| {
        let can_vote = |NodeInfo { member, state, .. }: &&NodeInfo| {
            let is_eligible = member.voter || *state == NodeState::Live && member.vote_policy != VotePolicy::Excluded;
            let answers = matches!(member.replication, Replication::UpToDate | Replication::CatchingUp);
            member.host != host && is_eligible && answers
        };
        let left = nodes.iter().filter(can_vote).count();
        let quorum = nodes.iter().filter(|node| node.member.voter).count() / 2 + 1;
        if left >= quorum || nodes.iter().all(|node| node.member.host != host) {
            return Ok(());
        }
        let votes = human::count(quorum as u64, "vote");
        Err(needs_machines(report, host, &format!("the quorum of {group} is {votes}, and other machines have {left}")))
    };
    check("the supernodes", &Vec::from_iter(report.names.members.iter().map(NodeInfo::of_supernode)))?;
    report.clusters.iter().try_for_each(|cluster| check(&format!("cluster {}", cluster.name), &cluster.nodes))
}

/// Checks that the nodes on other machines can take the replicas, the fragments of `codes`, and the key-value stores.
pub(super) fn check_room(report: &Report, host: &str, codes: &[Code]) -> Result<(), Failure> {
    for cluster in &report.clusters {
        if nodes_on(cluster, host).all(|node| node.state == NodeState::Drained) {
            continue;
        }
        let name = &cluster.name;
        let others = || cluster.nodes.iter().filter(|node| node.member.host != host && node.state == NodeState::Live);
        let writable = || others().filter(|node| node.disks.iter().any(|disk| disk.refuses_because.is_empty()));
        let require = |subject: &str, needed: u32, left: usize| {
            let reason = format!("{subject} needs {needed} nodes in cluster {name}, and other machines have {left}");
            if left < needed as usize { Err(needs_machines(report, host, &reason)) } else { Ok(()) }
        };
        require("every chunk", COPIES_DEFAULT, writable().count())?;
        let is_coded = report.erasure_of(name).coded_chunks > 0;
        for code in codes.iter().filter(|code| is_coded && code.width() as usize <= cluster.nodes.len()) {
            require(&format!("the erasure code {code}"), code.width(), writable().count())?;
        }
        for store in report.stores.iter().filter(|store| store.cluster == *name) {
            require(&format!("store {}", store.name), store.replicas, others().count())?;
        }
        let used = ByteCount::new(nodes_on(cluster, host).map(|it| it.load.used.get()).fold(0, u64::saturating_add));
        let free = ByteCount::new(writable().map(|it| it.load.free.get()).fold(0, u64::saturating_add));
        // Copies that have moved still take space until they are erased, so only a new drain can be judged.
        if free < used && nodes_on(cluster, host).all(|node| node.state != NodeState::Draining) {
            return Err(needs_machines(report, host, &format!("it holds {used}, and other machines have {free} free")));
        }
    }
    Ok(())
}

/// Checks that every node of the machine is drained, or is dead and holds no data that exists nowhere else.
pub(super) fn check_data_is_elsewhere(report: &Report, host: &str) -> Result<(), Failure> {
    let refuse = |reason: String, hint: &str| {
        let message = format!("machine {host} cannot be retired: {reason}");
        Err(Failure::of(ErrorCode::NodeNeeded, message).hint(hint).at(host))
    };
    let accept =
        "bring it back; to accept the loss, retire each of its nodes with `dbfs node decommission --force NODE`";
    for cluster in &report.clusters {
        if let Some(node) = nodes_on(cluster, host).find(|it| !matches!(it.state, NodeState::Drained | NodeState::Dead))
        {
            let reason = format!("node {} is {}", node.member.name, human::word(&node.state));
            return refuse(reason, &format!("drain it first: `dbfs node drain --host {host} --wait`"));
        }
        if cluster.repair.unreadable_chunks > 0 && nodes_on(cluster, host).any(|node| node.copies > 0) {
            let chunks = human::count(cluster.repair.unreadable_chunks, "unreadable chunk");
            return refuse(format!("it may hold the last copy of {chunks}"), accept);
        }
        let leaderless = report.stores.iter().find(|it| it.cluster == cluster.name && it.unavailable_shards > 0);
        if let Some(store) = leaderless.filter(|_| has_dead_node(cluster, host)) {
            return refuse(format!("it may hold the latest writes to store {}", store.name), accept);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::installation;

    /// Each letter of `hosts` is the machine of one supernode and one node.
    fn report(hosts: &str) -> Report {
        let mut installation = installation();
        for (at, host) in hosts.char_indices() {
            installation.names.members[at].host = host.into();
            installation.clusters[0].nodes[at].member.host = host.into();
        }
        installation
    }

    #[test]
    fn name_ignores_case_and_unknown_name_lists_the_machines() {
        assert_eq!(resolve_name(&report("abc"), "B").unwrap(), "b");
        assert_eq!(resolve_name(&report("aab"), "c").unwrap_err().hint, "the machines are a, b");
    }

    #[test]
    fn servers_of_one_machine_do_not_count_as_replacements_for_each_other() {
        let mut report = report("aab");
        assert!(check_quorums(&report, "a").unwrap_err().message.contains("is 2 votes, and other machines have 1"));
        assert!(check_room(&report, "a", &[]).unwrap_err().message.contains("every chunk needs 2 nodes"));
        assert!(check_quorums(&report, "b").is_ok() && check_room(&report, "b", &[]).is_ok());
        report.clusters[0].nodes[2].load.used = ByteCount::mib(1);
        assert!(check_room(&report, "b", &[]).unwrap_err().message.contains("it holds 1 MiB"));
    }

    #[test]
    fn machine_is_retired_only_once_its_data_is_known_to_be_elsewhere() {
        let order = NodeOrder::Decommission { accept_loss: true, revoke: false };
        let mut report = report("abc");
        assert!(check_data_is_elsewhere(&report, "a").unwrap_err().hint.contains("drain --host a"));
        report.clusters[0].nodes[0].state = NodeState::Suspect;
        assert!(find_uncertainty(&report, "a", order).unwrap().contains("not declared dead"));
        report.clusters[0].nodes[0].state = NodeState::Dead;
        assert!(find_uncertainty(&report, "a", order).is_none() && check_data_is_elsewhere(&report, "a").is_ok());
        report.clusters[0].unreadable_unknown_because = "examining".into();
        assert_eq!(find_uncertainty(&report, "a", order).unwrap(), "examining");
        report.clusters[0].repair.unreadable_chunks = 1;
        assert!(check_data_is_elsewhere(&report, "a").unwrap_err().message.contains("last copy"));
    }
}
