//! Finds the node, supernode or disk that a command names, sends orders to it, and waits for its drain.

use std::sync::Arc;
use std::time::Duration;

use client::health;
use client::names::{ClusterState, DiskInfo, NodeInfo, NodeOrder, NodeState, Report};
use common::ids::DiskId;
use proto::SUPERNODES;
use proto::error::ErrorCode;
use serde_json::json;

use crate::connection::Connection;
use crate::context::Context;
use crate::output::failure::Failure;

/// The polling interval of `drain --wait`.
pub(super) const WAIT_PERIOD: Duration = Duration::from_secs(1);
/// How long to wait for a cluster to report to a new supernode leader: several heartbeat periods.
const REPORT_WAIT_MAX: Duration = Duration::from_secs(5);
const REPORT_POLL_PERIOD: Duration = Duration::from_millis(100);

/// A node of a cluster or a supernode, or one disk of a node.
pub(crate) struct NodeTarget {
    /// The name of the cluster, or `supernodes`.
    pub(crate) group: String,
    pub(crate) leader: Option<String>,
    /// `None` for a supernode.
    pub(super) cluster: Option<Arc<ClusterState>>,
    pub(crate) node: NodeInfo,
    pub(super) disk: Option<DiskInfo>,
}

/// Returns the status once every cluster has reported, or after [`REPORT_WAIT_MAX`]. A new supernode leader does not
/// know the names and states of a cluster's nodes until the cluster's next heartbeat.
pub(crate) async fn wait_for_cluster_reports(context: &Context, connection: &Connection) -> Result<Report, Failure> {
    let clock = &context.seams.clock;
    let began = clock.now();
    loop {
        let installation = connection.client.monitoring().status().await?;
        let is_complete = installation.clusters.iter().all(|cluster| cluster.report_age.is_some());
        if is_complete || clock.now().since(began) >= REPORT_WAIT_MAX {
            return Ok(installation);
        }
        clock.sleep(REPORT_POLL_PERIOD).await;
    }
}

/// The nodes of all clusters, then the supernodes.
pub(super) fn all_nodes(installation: Report) -> Vec<NodeTarget> {
    let mut all = Vec::new();
    for cluster in installation.clusters {
        let cluster = Arc::new(cluster);
        for node in &cluster.nodes {
            let (group, leader) = (cluster.name.clone(), cluster.leader.clone());
            let (cluster, node) = (Some(Arc::clone(&cluster)), node.clone());
            all.push(NodeTarget { group, leader, cluster, node, disk: None });
        }
    }
    for member in &installation.names.members {
        let (group, leader) = (SUPERNODES.to_owned(), installation.names.leader.clone());
        all.push(NodeTarget { group, leader, cluster: None, node: NodeInfo::of_supernode(member), disk: None });
    }
    all
}

pub(crate) fn members_of(installation: Report, group: &str) -> Result<Vec<NodeTarget>, Failure> {
    let mut members = all_nodes(installation);
    members.retain(|found| found.group == group);
    if members.is_empty() {
        return Err(Failure::of(ErrorCode::ClusterNotFound, format!("there is no cluster {group}")).at(group));
    }
    Ok(members)
}

/// Finds the node or supernode that `name` refers to.
pub(crate) async fn find(context: &Context, connection: &Connection, name: &str) -> Result<NodeTarget, Failure> {
    let is_meant = |found: &NodeTarget| {
        // A machine that lost its disks rejoins under the same name with a new node id.
        let (own, number) = (&found.node.member.name, found.node.member.node.to_string());
        let within = name.strip_prefix(&found.group).and_then(|rest| rest.strip_prefix('/'));
        // Node ids repeat across groups, so an id without a group name matches only cluster nodes, never supernodes.
        name == own
            || (name == number && found.cluster.is_some())
            || within.is_some_and(|member| member == own || member == number)
    };
    let mut meant = all_nodes(wait_for_cluster_reports(context, connection).await?).into_iter().filter(is_meant);
    match (meant.next(), meant.next()) {
        (Some(found), None) => Ok(found),
        (None, _) => Err(Failure::of(ErrorCode::NodeNotFound, format!("there is no node {name}")).at(name)),
        (Some(_), Some(_)) => {
            let several = Failure::usage(format!("several nodes are called {name}")).at(name);
            Err(several.hint("write CLUSTER/NUMBER; `dbfs node ls` shows both"))
        }
    }
}

/// Finds a node and, if `path` is given, its disk at that path.
pub(super) async fn find_disk(
    context: &Context,
    connection: &Connection,
    node: &str,
    path: Option<String>,
) -> Result<NodeTarget, Failure> {
    let mut found = find(context, connection, node).await?;
    if let Some(path) = path {
        let disk = found.node.disks.iter().find(|disk| disk.path == path && disk.id.is_some());
        let unknown = || {
            let message = format!("node {} has no disk {path}", found.name());
            Failure::of(ErrorCode::DiskNotFound, message).at(&path)
        };
        found.disk = Some(disk.cloned().ok_or_else(unknown)?);
    }
    Ok(found)
}

impl NodeTarget {
    pub(crate) fn name(&self) -> &str {
        &self.node.member.name
    }

    pub(super) fn disk_id(&self) -> Option<DiskId> {
        self.disk.as_ref().and_then(|disk| disk.id)
    }

    pub(super) fn describe(&self, name: &str) -> String {
        match &self.disk {
            Some(disk) => format!("disk {} of node {name}", disk.path),
            None if self.cluster.is_none() => format!("supernode {name}"),
            None => format!("node {name}"),
        }
    }

    pub(super) fn role(&self) -> &'static str {
        self.node.member.role(self.leader.as_ref())
    }

    /// Sends `order`, and returns a description of the changes to voters and leadership.
    pub(super) async fn send_order(
        &self,
        connection: &Connection,
        order: NodeOrder,
        dry_run: bool,
    ) -> Result<String, Failure> {
        connection
            .client
            .clusters()
            .order_node(&self.group, self.node.member.node, order, dry_run)
            .await
            .map_err(|error| Failure::from(error).at(self.name()))
    }

    /// Prints the effects of `order`, then sends it unless `dry_run` is set.
    pub(crate) async fn execute(
        &self,
        context: &Context,
        connection: &Connection,
        order: NodeOrder,
        dry_run: bool,
        done: &str,
    ) -> Result<(), Failure> {
        let plan = self.send_order(connection, order, true).await?;
        context.console.message(&format_changes(&plan));
        if dry_run {
            return context.console.print_planned(self.name());
        }
        self.send_order(connection, order, false).await?;
        self.report(context, done)
    }

    pub(super) fn report(&self, context: &Context, done: &str) -> Result<(), Failure> {
        let console = &context.console;
        let disk = self.disk.as_ref().map(|disk| &disk.path);
        let json = json!({ "node": self.name(), "disk": disk, "cluster": self.group, "done": done });
        console.answer(&json, || format!("{} is {done}", self.describe(&console.name_out(self.name()))))
    }
}

/// Formats the changes to voters and leadership as a sentence.
pub(super) fn format_changes(plan: &str) -> String {
    if plan.is_empty() { "Votes and leadership stay as they are.".to_owned() } else { format!("{plan}.") }
}

pub(super) async fn wait_until_drained(
    context: &Context,
    connection: &Connection,
    found: &NodeTarget,
) -> Result<(), Failure> {
    let name = format!("{}/{}", found.group, found.node.member.node);
    let path = found.disk.as_ref().map(|disk| disk.path.clone());
    let mut said = String::new();
    loop {
        match find_disk(context, connection, &name, path.clone()).await {
            Ok(NodeTarget { node, disk, .. }) => {
                let failed = |code, state: &str| {
                    Err(Failure::of(code, format!("{} is {state}", found.describe(found.name()))).at(found.name()))
                };
                let needed_because = match &disk {
                    Some(disk) if disk.draining && disk.copies == 0 => return Ok(()),
                    Some(disk) if disk.draining => describe_disk_drain(connection, found, disk).await,
                    Some(_) => return failed(ErrorCode::NodeNotDrained, "not being drained any more"),
                    None => node.needed_because,
                };
                match node.state {
                    _ if disk.is_some() => {}
                    NodeState::Drained if needed_because.is_empty() => return Ok(()),
                    NodeState::Dead => return failed(ErrorCode::NodeDead, "dead"),
                    NodeState::Live => return failed(ErrorCode::NodeNotDrained, "not being drained any more"),
                    NodeState::Gone => return failed(ErrorCode::NodeRetired, "retired"),
                    _ => {}
                }
                if said != needed_because {
                    context.console.message(&format!("waiting: {needed_because}"));
                    said = needed_because;
                }
            }
            Err(failure) if failure.retryable => context.console.failure(&failure),
            Err(failure) => return Err(failure),
        }
        context.seams.clock.sleep(WAIT_PERIOD).await;
    }
}

/// Describes the progress of the drain of `disk`, and why it is blocked if the cluster reports a reason.
async fn describe_disk_drain(connection: &Connection, found: &NodeTarget, disk: &DiskInfo) -> String {
    let progress = health::describe_disk_drain(disk);
    let key = (found.node.member.node, disk.path.clone());
    // If this request fails, the next poll reports the failure.
    let report = connection.client.monitoring().report().await.ok();
    match report.and_then(|report| report.safety_of(&found.group).blocked_disk_drains.remove(&key)) {
        Some(reason) => format!("{progress}; blocked: {reason}"),
        None => progress,
    }
}
