//! The problems of machines that run `dbfs server`. One fault stops several of their processes, so the problem of the
//! machine or its disk replaces those of the processes.

use std::collections::BTreeSet;

use super::{ADD_VOTERS, CHECK_SERVER, DRAINED, Health, Problem, START_OR_RETIRE};
use crate::machines::{Machine, ProcessInfo, ServerRole};
use crate::names::{GatewayState, Member, NodeInfo, NodeState, Replication, Report};

const REPLACE_MACHINE: &str = "to replace a lost machine, join the new one first: see `dbfs invite`";
const REPAIR_PROCESS: &str = "mount a missing disk, or mount a new one there and run `dbfs node disk replace DIR` on \
                              that machine; for other causes, read logs/ in the server's data directory";
const CHECK_LOGS: &str = "if this persists, read its log in logs/ in the data directory of its `dbfs server`";
const INVITE: &str = "start the machines that are down, or add one with `dbfs invite`";
const GRANT_ROLE: &str = "a machine with that role can act as an administrator, so choose machines that you trust";
/// The number of machines whose supernodes survive the loss of one of them.
const SUPERNODE_MACHINES_MIN: usize = 3;

/// Whether the group's leader hears from `member`.
pub(super) fn answers(member: &Member) -> bool {
    matches!(member.replication, Replication::UpToDate | Replication::CatchingUp)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Condition {
    /// Some process runs, or the report cannot tell.
    Running,
    /// It has joined, but none of its servers is a member of a group.
    Unregistered,
    /// No process answers.
    Down,
    /// It may be switched off.
    Drained,
}

impl Report {
    /// The names of the processes that need not answer, because a problem of their machine or disk explains it.
    pub fn excused_processes(&self) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for machine in &self.machines {
            let is_running = condition_of(self, machine) == Condition::Running;
            let stopped = machine.processes.iter().filter(|process| !process.problem.is_empty());
            names.extend(stopped.map(|process| process.name.clone()));
            if !is_running {
                names.extend(servers_of(self, machine).into_iter().map(|server| server.member.name));
                names.insert(machine.gateway_name());
            }
        }
        names
    }

    /// Describes the end of the drain of a single server. A machine of `dbfs server` also runs other servers.
    pub fn describe_completed_drain(&self) -> &'static str {
        if self.machines.is_empty() { DRAINED } else { "drained: it may be retired" }
    }
}

fn servers_of(report: &Report, machine: &Machine) -> Vec<NodeInfo> {
    let supernodes = report.names.members.iter().filter(|member| member.host == machine.name);
    let nodes = report.clusters.iter().flat_map(|cluster| &cluster.nodes);
    let nodes = nodes.filter(|node| node.member.host == machine.name);
    supernodes.map(NodeInfo::of_supernode).chain(nodes.cloned()).collect()
}

fn condition_of(report: &Report, machine: &Machine) -> Condition {
    if report.names.leader.is_none() || report.clusters.iter().any(|it| it.report_age.is_none()) {
        return Condition::Running;
    }
    let servers = servers_of(report, machine);
    let gateway = report.gateways.iter().find(|it| it.name == machine.gateway_name()).map(|it| it.state);
    let runs = |NodeInfo { member, .. }: &NodeInfo| {
        !matches!(member.replication, Replication::Silent | Replication::SetAside)
            || report.broken_links.iter().any(|link| link.from == member.name || link.to == member.name)
    };
    if servers.is_empty() {
        match machine.roles.iter().any(|role| *role != ServerRole::Gateway) {
            true => Condition::Unregistered,
            false if gateway == Some(GatewayState::Silent) => Condition::Down,
            false => Condition::Running,
        }
    } else if servers.iter().all(|server| server.state == NodeState::Drained && server.needed_because.is_empty()) {
        Condition::Drained
    } else if gateway == Some(GatewayState::Live) || servers.iter().any(runs) {
        Condition::Running
    } else {
        Condition::Down
    }
}

/// Puts the problems of machines first, removes those that they explain, and adapts the fixes to `dbfs server`.
pub(super) fn check(report: &Report, found: &mut Vec<Problem>) {
    if report.machines.is_empty() {
        return;
    }
    for name in report.excused_processes() {
        let subjects = ["supernode", "node", "gateway"].map(|kind| format!("{kind} {name} "));
        let owner = format!(" of node {name} ");
        found.retain(|Problem { text, .. }| {
            let is_of_disk = text.starts_with("disk ") && text.contains(&owner);
            !is_of_disk && !subjects.iter().any(|subject| text.starts_with(subject))
        });
    }
    for problem in found.iter_mut() {
        problem.text = problem.text.replace(DRAINED, report.describe_completed_drain());
        problem.fix = match problem.fix {
            CHECK_SERVER => CHECK_LOGS,
            START_OR_RETIRE => REPAIR_PROCESS,
            ADD_VOTERS => INVITE,
            fix => fix,
        };
    }
    found.splice(..0, report.machines.iter().flat_map(|machine| problems_of(report, machine)));
    found.extend(check_roles(report));
}

/// Names a machine that could provide a missing voter of the supernodes.
fn check_roles(report: &Report) -> Option<Problem> {
    let running = report.machines.iter().filter(|machine| condition_of(report, machine) == Condition::Running);
    let (granted, others): (Vec<_>, Vec<_>) = running.partition(|it| it.roles.contains(&ServerRole::Supernode));
    let answering = report.names.members.iter().filter(|member| answers(member)).map(|member| &member.host);
    let hosts = BTreeSet::from_iter(answering.chain(granted.iter().map(|machine| &machine.name))).len();
    let candidate = others.first()?;
    if hosts >= SUPERNODE_MACHINES_MIN || hosts + others.len() < SUPERNODE_MACHINES_MIN {
        return None;
    }
    let roles = ServerRole::join(&[candidate.roles.as_slice(), &[ServerRole::Supernode]].concat());
    let text = format!(
        "the supernodes run on {hosts} of the {SUPERNODE_MACHINES_MIN} machines that their voters need: add one with \
         `dbfs node set --host {} --roles {roles}`",
        candidate.name
    );
    Some(Problem::new(Health::Healthy, text, GRANT_ROLE))
}

/// Only a refused change degrades the installation, because a rolling restart waits for a healthy one between its
/// steps.
pub(super) fn check_settings(report: &Report, found: &mut Vec<Problem>) {
    for (machine, notice) in &report.settings_notices {
        let text = format!("machine {machine}: {}", notice.text).replace(char::is_control, " ");
        let health = if notice.is_failure { Health::Degraded } else { Health::Healthy };
        found.push(Problem::new(health, text, "`dbfs config get` shows the settings; `set` and `unset` correct them"));
    }
    for text in &report.settings_differences {
        let fix = "give all supernodes the same value; with `dbfs server`, use `dbfs config set`";
        found.push(Problem::new(Health::Healthy, text.clone(), fix));
    }
}

fn problems_of(report: &Report, machine: &Machine) -> Vec<Problem> {
    let name = &machine.name;
    let absent = |state: &str| {
        let text = format!(
            "machine {name} {state}: start `dbfs server` there, or if it is lost, run `dbfs node decommission --host \
             {name} --force`"
        );
        vec![Problem::new(Health::Degraded, text, REPLACE_MACHINE)]
    };
    let faults = BTreeSet::from_iter(machine.processes.iter().map(|it| &it.problem).filter(|text| !text.is_empty()));
    match condition_of(report, machine) {
        Condition::Down => absent("does not answer"),
        Condition::Unregistered if faults.is_empty() => absent("has joined, but its servers have not started yet"),
        Condition::Drained => vec![Problem::new(
            Health::Healthy,
            format!("machine {name} is drained: it may be switched off"),
            "return it to service with `dbfs node undrain --host`, or retire it with `dbfs node decommission --host`",
        )],
        Condition::Running | Condition::Unregistered => {
            let texts = faults.iter().map(|fault| format!("machine {name}: {fault}").replace(char::is_control, " "));
            texts.map(|text| Problem::new(Health::Degraded, text, REPAIR_PROCESS)).collect()
        }
    }
}

/// Names two locations of `machine` that count as separate disks although they fail together.
pub(super) fn describe_shared_file_system(machine: &Machine) -> Option<String> {
    let stores = |it: &&ProcessInfo| it.role != ServerRole::Gateway && it.device != 0 && it.problem.is_empty();
    let located = || machine.processes.iter().filter(stores);
    located().find_map(|first| {
        let second = located().find(|it| it.device == first.device && it.location != first.location)?;
        Some(format!(
            "{} and {} on {} are only directories that share a file system",
            first.location, second.location, machine.name
        ))
    })
}

#[cfg(test)]
pub(super) mod tests;
