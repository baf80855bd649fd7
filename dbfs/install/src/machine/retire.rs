//! Removes members from their groups: extra voters once other machines provide them, the members of a replaced disk,
//! and those of a disk that is being removed.
//!
//! Each step is derived from the current status, so an interrupted retirement continues. Invariant: a member is
//! decommissioned only after it was drained, or while it is dead and no chunk lacks a replica.

use std::collections::BTreeSet;

use cli::output::failure::Failure;
use client::Client;
use client::machines::ServerRole;
use client::names::{ClusterState, NodeInfo, NodeOrder, NodeState, Report, VotePolicy};
use proto::SUPERNODES;

use super::record::{Process, Record};
use super::roles::VOTERS;

/// The supernodes, or the nodes of one cluster.
pub(super) struct Group<'a> {
    pub(super) name: &'a str,
    cluster: Option<&'a ClusterState>,
    members: Vec<NodeInfo>,
    voters_wanted: u32,
}

impl<'a> Group<'a> {
    fn of_supernodes(status: &Report) -> Self {
        let mut members: Vec<_> = status.names.members.iter().map(NodeInfo::of_supernode).collect();
        members.retain(|node| node.member.voter || node.member.vote_policy != VotePolicy::Retired);
        // A supernode has no data of its own, so its retirement need not wait until the group sets it aside.
        for node in members.iter_mut().filter(|node| node.state == NodeState::Suspect) {
            node.state = NodeState::Dead;
        }
        Self { name: SUPERNODES, cluster: None, members, voters_wanted: status.names.voters_wanted }
    }

    /// `None` until the cluster has reported its nodes.
    fn of_cluster(cluster: &'a ClusterState) -> Option<Self> {
        cluster.report_age.map(|_| Self {
            name: &cluster.name,
            cluster: Some(cluster),
            members: cluster.nodes.clone(),
            voters_wanted: cluster.voters_wanted,
        })
    }

    pub(super) fn of(status: &'a Report, record: &Record, process: &Process) -> Option<Self> {
        match process.role {
            ServerRole::Supernode => Some(Self::of_supernodes(status)),
            ServerRole::Chunkserver => Self::of_cluster(status.clusters.iter().find(|it| it.name == record.cluster)?),
            ServerRole::Gateway => None,
        }
    }

    /// The newest member with this name that has not left the group.
    pub(super) fn find(&self, name: &str) -> Option<&NodeInfo> {
        let named = self.members.iter().filter(|node| node.member.name == name && node.state != NodeState::Gone);
        named.max_by_key(|node| node.member.node)
    }

    pub(super) fn has_its_voters(&self) -> bool {
        self.members.iter().filter(|node| node.member.voter).count() >= self.voters_wanted as usize
    }

    fn live(&self) -> impl Iterator<Item = &NodeInfo> {
        self.members.iter().filter(|node| node.state == NodeState::Live)
    }

    /// Takes the next step in the retirement of `node`. Returns the reason to wait, or `None` once the node has left.
    pub(super) async fn retire(&self, client: &Client, node: &NodeInfo) -> Result<Option<String>, Failure> {
        let lacks_replicas = |it: &ClusterState| it.under_replicated_chunks > 0 || it.repair.unreadable_chunks > 0;
        let order = match node.state {
            NodeState::Live => NodeOrder::Drain(None),
            NodeState::Drained if node.needed_because.is_empty() => {
                NodeOrder::Decommission { accept_loss: false, revoke: false }
            }
            NodeState::Dead if self.cluster.is_some_and(lacks_replicas) => {
                return Ok(Some("chunks lack replicas; see `dbfs heal status`".to_owned()));
            }
            NodeState::Dead => NodeOrder::Decommission { accept_loss: self.cluster.is_some(), revoke: false },
            _ if node.needed_because.is_empty() => return Ok(Some("it is neither drained nor dead yet".to_owned())),
            _ => return Ok(Some(node.needed_because.clone())),
        };
        client.clusters().order_node(self.name, node.member.node, order, false).await?;
        Ok((order == NodeOrder::Drain(None) || node.member.voter).then(|| "others are taking over".to_owned()))
    }

    /// Whether the group has enough voters on other disks or machines to do without `process`.
    fn can_spare(&self, record: &Record, process: &Process) -> bool {
        // While another member is down, the vote could move to a host that already has one.
        let is_settled = |node: &NodeInfo| {
            matches!(node.state, NodeState::Live | NodeState::Draining | NodeState::Drained | NodeState::Gone)
        };
        let mut others = self.members.iter().filter(|node| node.member.name != process.name);
        if !others.all(is_settled) || record.disks.iter().any(|disk| disk.is_leaving) {
            return false;
        }
        if process.is_arbiter() {
            return self.live().filter(|node| !node.disks.is_empty()).count() >= VOTERS;
        }
        // The supernode with the lowest port stays, because clients know that port.
        let Some(first) = record.of_role(ServerRole::Supernode).min_by_key(|process| process.slot) else {
            return false;
        };
        let hosts: BTreeSet<_> = self.live().map(|node| &node.member.host).collect();
        process.role == ServerRole::Supernode
            && process != first
            && hosts.len() >= VOTERS
            && self.live().any(|node| node.member.name == first.name)
    }

    /// Whether `node` is dead, and a live member on the same host has taken its name.
    fn is_replaced(&self, node: &NodeInfo) -> bool {
        let is_successor = |new: &NodeInfo| new.state == NodeState::Live && new.member.host == node.member.host;
        node.state == NodeState::Dead && self.find(&node.member.name).is_some_and(is_successor)
    }
}

/// Advances all automatic retirements by one step. Returns the processes of this machine that have left their groups.
pub(super) async fn retire_unneeded(client: &Client, report: &Report, record: &Record) -> Vec<String> {
    let mut groups = Vec::from_iter(report.clusters.iter().filter_map(Group::of_cluster));
    groups.push(Group::of_supernodes(report));
    for group in &groups {
        for node in &group.members {
            // This includes the members of other machines, which may not be logged in.
            if group.is_replaced(node) && report.machines.iter().any(|machine| machine.name == node.member.host) {
                try_to_retire(client, group, node).await;
            }
        }
    }
    let mut retired = Vec::new();
    for process in &record.processes {
        let Some(group) = Group::of(report, record, process).filter(|group| group.can_spare(record, process)) else {
            continue;
        };
        let has_left = match group.find(&process.name) {
            Some(node) => try_to_retire(client, &group, node).await,
            None => true,
        };
        retired.extend(has_left.then(|| process.name.clone()));
    }
    retired
}

/// Returns whether the node has left. The next check-in repeats a step that the group refuses.
async fn try_to_retire(client: &Client, group: &Group<'_>, node: &NodeInfo) -> bool {
    let waiting = group.retire(client, node).await.unwrap_or_else(|failure| Some(failure.message));
    tracing::info!(member = node.member.name, waiting, "retiring a member");
    waiting.is_none()
}
