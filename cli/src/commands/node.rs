//! `dbfs node`: shows the nodes of clusters and the supernodes, drains and retires them.

use std::sync::Arc;
use std::time::Duration;

use client::names::{ClusterState, DiskInfo, Installation, NodeInfo, NodeOrder, NodeState};
use common::ids::{Digest, DiskId};
use proto::SUPERNODES;
use proto::error::ErrorCode;
use serde_json::json;

use crate::connection::Connection;
use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::human;
use crate::output::json::With;
use client::health;

/// The commands that speak to the installation.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum Verb {
    /// Lists the nodes of all clusters and the supernodes, or those of one cluster
    Ls {
        /// Only of this cluster; `supernodes` for these
        cluster: Option<String>,
    },
    /// Shows a node: its state, its place, its disks, and whether its machine may be switched off
    Info {
        /// Its name or number, or CLUSTER/NAME; a supernode's name
        node: String,
    },
    /// Has chunks, vote and leadership of a node moved elsewhere, so that its machine may be switched off (admin)
    Drain {
        /// Its name or number, or CLUSTER/NAME; a supernode's name
        node: String,
        /// Only this disk of the node, so that it may be removed: a directory that `dbfs node info` shows
        #[arg(long, value_name = "PATH")]
        disk: Option<String>,
        /// Wait until the machine may be switched off, or the disk removed
        #[arg(long)]
        wait: bool,
        /// Print what would be done
        #[arg(short = 'n', long)]
        dry_run: bool,
    },
    /// Takes a drain back: the node is used as before (admin)
    Undrain {
        /// Its name or number, or CLUSTER/NAME; a supernode's name
        node: String,
        /// Only this disk of the node
        #[arg(long, value_name = "PATH")]
        disk: Option<String>,
        /// Print what would be done
        #[arg(short = 'n', long)]
        dry_run: bool,
    },
    /// Retires a drained node, a dead one, or a supernode for good (admin)
    Decommission {
        /// Its name or number, or CLUSTER/NAME; a supernode's name
        node: String,
        /// Also a dead node that was not drained, or a supernode whose vote no other can have: gives that up
        #[arg(long)]
        force: bool,
        /// Also refuse whoever joins with the key of the node from now on: it may have been stolen
        #[arg(long)]
        revoke: bool,
        /// Print what would be done
        #[arg(short = 'n', long)]
        dry_run: bool,
    },
    /// Lets a stopped node that has lost its key come back with another one (admin)
    AcceptKey {
        /// Its name or number, or CLUSTER/NAME
        node: String,
        /// The new key, as `dbfs node reset` shows it on the machine of the node
        key: Digest,
        /// Print what would be done
        #[arg(short = 'n', long)]
        dry_run: bool,
    },
}

impl Verb {
    pub(crate) const fn changes_something(&self) -> bool {
        !matches!(self, Verb::Ls { .. } | Verb::Info { .. })
    }
}

/// How often `drain --wait` looks.
const WAIT_PERIOD: Duration = Duration::from_secs(1);
/// How long a cluster may take to report to a new leader of the supernodes: some periods of its heartbeat.
const REPORT_WAIT_MAX: Duration = Duration::from_secs(5);
const REPORT_POLL_PERIOD: Duration = Duration::from_millis(100);

pub(crate) async fn run(context: &Context, verb: Verb) -> Result<(), Failure> {
    let connection = context.connection(None).await?;
    match verb {
        Verb::Ls { cluster } => list(context, &connection, cluster).await,
        Verb::Info { node } => info(context, &find(context, &connection, &node).await?),
        Verb::Drain { node, disk, wait, dry_run } => {
            drain(context, &connection, &find_disk(context, &connection, &node, disk).await?, wait, dry_run).await
        }
        Verb::Undrain { node, disk, dry_run } => {
            let found = find_disk(context, &connection, &node, disk).await?;
            let order = NodeOrder::Undrain(found.disk_id());
            found.execute(context, &connection, order, dry_run, "in use again").await
        }
        Verb::Decommission { node, force, revoke, dry_run } => {
            let order = NodeOrder::Decommission { accept_loss: force, revoke };
            decommission(context, &connection, &node, order, dry_run).await
        }
        Verb::AcceptKey { node, key, dry_run } => {
            let order = NodeOrder::AcceptKey(key);
            let found = find(context, &connection, &node).await?;
            found.execute(context, &connection, order, dry_run, "known by the new key, too").await
        }
    }
}

/// A node of a cluster or a supernode, or one disk of a node.
pub(crate) struct Found {
    /// The name of the cluster, or `supernodes`.
    pub(crate) group: String,
    pub(crate) leader: Option<String>,
    /// `None` for a supernode.
    cluster: Option<Arc<ClusterState>>,
    pub(crate) node: NodeInfo,
    disk: Option<DiskInfo>,
}

/// The status once every cluster has reported, or as it is after [`REPORT_WAIT_MAX`]. A new leader of the supernodes knows neither
/// the names nor the states of a cluster's nodes until its next heartbeat.
pub(crate) async fn reported_status(context: &Context, connection: &Connection) -> Result<Installation, Failure> {
    let clock = &context.seams.clock;
    let began = clock.now();
    loop {
        let installation = connection.client.status().await?;
        let is_complete = installation.clusters.iter().all(|cluster| cluster.report_age.is_some());
        if is_complete || clock.now().since(began) >= REPORT_WAIT_MAX {
            return Ok(installation);
        }
        clock.sleep(REPORT_POLL_PERIOD).await;
    }
}

/// The nodes of all clusters, then the supernodes.
fn all(installation: Installation) -> Vec<Found> {
    let mut all = Vec::new();
    for cluster in installation.clusters {
        let cluster = Arc::new(cluster);
        for node in &cluster.nodes {
            let (group, leader) = (cluster.name.clone(), cluster.leader.clone());
            let (cluster, node) = (Some(Arc::clone(&cluster)), node.clone());
            all.push(Found { group, leader, cluster, node, disk: None });
        }
    }
    for member in &installation.names.members {
        let (group, leader) = (SUPERNODES.to_owned(), installation.names.leader.clone());
        all.push(Found { group, leader, cluster: None, node: NodeInfo::of_supernode(member), disk: None });
    }
    all
}

/// The members of one group.
pub(crate) fn members_of(installation: Installation, group: &str) -> Result<Vec<Found>, Failure> {
    let mut members = all(installation);
    members.retain(|found| found.group == group);
    if members.is_empty() {
        return Err(Failure::of(ErrorCode::ClusterNotFound, format!("there is no cluster {group}")).at(group));
    }
    Ok(members)
}

/// Finds the node or supernode that `name` means.
pub(crate) async fn find(context: &Context, connection: &Connection, name: &str) -> Result<Found, Failure> {
    let is_meant = |found: &Found| {
        // A machine that lost its disks returns under the same name with another number.
        let (own, number) = (&found.node.member.name, found.node.member.node.to_string());
        let within = name.strip_prefix(&found.group).and_then(|rest| rest.strip_prefix('/'));
        // Every group has a member 1, and few people mean that of the supernodes.
        name == own
            || (name == number && found.cluster.is_some())
            || within.is_some_and(|member| member == own || member == number)
    };
    let mut meant = all(reported_status(context, connection).await?).into_iter().filter(is_meant);
    match (meant.next(), meant.next()) {
        (Some(found), None) => Ok(found),
        (None, _) => Err(Failure::of(ErrorCode::NodeNotFound, format!("there is no node {name}")).at(name)),
        (Some(_), Some(_)) => {
            let several = Failure::usage(format!("several nodes are called {name}")).at(name);
            Err(several.hint("write CLUSTER/NUMBER; `dbfs node ls` shows both"))
        }
    }
}

/// Finds a node, and the disk of it that `path` names, if any.
async fn find_disk(
    context: &Context,
    connection: &Connection,
    node: &str,
    path: Option<String>,
) -> Result<Found, Failure> {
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

impl Found {
    pub(crate) fn name(&self) -> &str {
        &self.node.member.name
    }

    fn disk_id(&self) -> Option<DiskId> {
        self.disk.as_ref().and_then(|disk| disk.id)
    }

    /// What is meant, in words.
    fn what(&self, name: &str) -> String {
        match &self.disk {
            Some(disk) => format!("disk {} of node {name}", disk.path),
            None if self.cluster.is_none() => format!("supernode {name}"),
            None => format!("node {name}"),
        }
    }

    fn role(&self) -> &'static str {
        self.node.member.role(self.leader.as_ref())
    }

    /// Returns how votes and leadership change.
    async fn order(&self, connection: &Connection, order: NodeOrder, dry_run: bool) -> Result<String, Failure> {
        connection
            .client
            .order_node(&self.group, self.node.member.node, order, dry_run)
            .await
            .map_err(|error| Failure::from(error).at(self.name()))
    }

    /// Says what follows from `order`, and gives it unless this is a `dry_run`.
    pub(crate) async fn execute(
        &self,
        context: &Context,
        connection: &Connection,
        order: NodeOrder,
        dry_run: bool,
        done: &str,
    ) -> Result<(), Failure> {
        let plan = self.order(connection, order, true).await?;
        context.console.message(&changes(&plan));
        if dry_run {
            return self.planned(context);
        }
        self.order(connection, order, false).await?;
        self.report(context, done)
    }

    fn report(&self, context: &Context, done: &str) -> Result<(), Failure> {
        let console = &context.console;
        let disk = self.disk.as_ref().map(|disk| &disk.path);
        let json = json!({ "node": self.name(), "disk": disk, "cluster": self.group, "done": done });
        console.answer(&json, || format!("{} is {done}", self.what(&console.name_out(self.name()))))
    }

    fn planned(&self, context: &Context) -> Result<(), Failure> {
        context.console.planned(self.name())
    }
}

/// States how votes and leadership change.
fn changes(plan: &str) -> String {
    if plan.is_empty() { "Votes and leadership stay as they are.".to_owned() } else { format!("{plan}.") }
}

async fn list(context: &Context, connection: &Connection, only: Option<String>) -> Result<(), Failure> {
    let installation = reported_status(context, connection).await?;
    let nodes = match &only {
        Some(group) => members_of(installation, group)?,
        None => all(installation),
    };
    let console = &context.console;
    let mut rows = Vec::new();
    for found in &nodes {
        let (node, stores) = (&found.node, found.cluster.is_some());
        if console.is_json() {
            let extra = json!({ "cluster": found.group });
            console.object(&With { extra, object: node })?;
            continue;
        }
        let stored = |text: String| if stores { text } else { String::new() };
        rows.push(vec![
            node.member.name.clone(),
            node.member.node.to_string(),
            found.group.clone(),
            human::word(&node.state),
            found.role().to_owned(),
            stored(human::copies(node.copies)),
            stored(format!("{} free", node.load.free)),
            node.member.zone.clone(),
            if stores { node.member.data.clone() } else { node.member.control.clone() },
        ]);
    }
    console.table(&rows, &[])
}

fn info(context: &Context, found: &Found) -> Result<(), Failure> {
    let (console, node) = (&context.console, &found.node);
    let is_leader = found.role() == "leader";
    let extra = json!({ "cluster": found.group, "leads": is_leader });
    if console.is_json() {
        return console.document(&With { extra, object: node });
    }
    let state = match node.state {
        NodeState::Drained => health::describe_drained_node(node),
        NodeState::Draining => format!("draining: {}", node.needed_because),
        state => human::word(&state),
    };
    let mut rows = vec![
        ("state", state),
        ("cluster", found.group.clone()),
        ("role", found.role().to_owned()),
        ("zone", node.member.zone.clone()),
        ("host", node.member.host.clone()),
        ("control", node.member.control.clone()),
    ];
    if found.cluster.is_some() {
        rows.extend([("data", node.member.data.clone()), ("copies", node.copies.to_string())]);
    }
    console.line(&console.name_out(found.name()))?;
    let row = |(name, value)| vec![format!("  {name}"), value];
    let rows: Vec<_> = rows.into_iter().map(row).collect();
    console.table(&rows, &[])?;
    node.disks.iter().try_for_each(|disk| {
        let state = match disk {
            DiskInfo { draining: true, .. } => health::describe_disk_drain(disk),
            DiskInfo { refuses_because: reason, .. } if !reason.is_empty() => reason.clone(),
            _ => "takes new data".to_owned(),
        };
        console.line(&format!("  disk {}  {} used, {} free; {state}", disk.path, disk.used, disk.free))?;
        let [read, write, sync] = human::latencies(disk);
        let verified = disk.unverified_for.map(|age| format!("; verified within {}", human::span(age)));
        let verified = verified.unwrap_or_default();
        console.line(&format!("    reads take {read}, writes {write}, fsyncs {sync}{verified}"))
    })
}

async fn drain(
    context: &Context,
    connection: &Connection,
    found: &Found,
    wait: bool,
    dry_run: bool,
) -> Result<(), Failure> {
    let (console, node, order) = (&context.console, &found.node, NodeOrder::Drain(found.disk_id()));
    let role = match found.role() {
        _ if found.disk.is_some() => "",
        "leader" => "; it leads the cluster, and another node takes over",
        "voter" => "; it votes, and another node takes over if there is one",
        _ => "",
    };
    let plan = found.order(connection, order, true).await?;
    let name = console.name(found.name());
    let (used, copies) = found.disk.as_ref().map_or((node.load.used, node.copies), |disk| (disk.used, disk.copies));
    console.message(&match found.cluster {
        Some(_) => format!("{} holds {used} to move (copies: {copies}){role}", found.what(&name)),
        None => changes(&plan),
    });
    if dry_run {
        return found.planned(context);
    }
    found.order(connection, order, false).await?;
    let done = match &found.disk {
        Some(_) => "drained: it may be removed",
        None => "drained: its machine may be switched off",
    };
    if !wait {
        console.note(&format!("`dbfs node info {name}` says when it is {done}"));
        return found.report(context, "being drained");
    }
    wait_until_drained(context, connection, found).await?;
    found.report(context, done)
}

/// Drains the disk at `path` of the node `name` and waits until it is empty; a `dry_run` only checks that this is possible.
/// Prints no result.
pub async fn drain_disk(context: &Context, name: &str, path: &str, dry_run: bool) -> Result<(), Failure> {
    let connection = context.connection(None).await?;
    let found = find_disk(context, &connection, name, Some(path.to_owned())).await?;
    found.order(&connection, NodeOrder::Drain(found.disk_id()), dry_run).await?;
    if dry_run { Ok(()) } else { wait_until_drained(context, &connection, &found).await }
}

async fn wait_until_drained(context: &Context, connection: &Connection, found: &Found) -> Result<(), Failure> {
    let name = format!("{}/{}", found.group, found.node.member.node);
    let path = found.disk.as_ref().map(|disk| disk.path.clone());
    let mut said = String::new();
    loop {
        match find_disk(context, connection, &name, path.clone()).await {
            Ok(Found { node, disk, .. }) => {
                let failed = |code, state: &str| {
                    Err(Failure::of(code, format!("{} is {state}", found.what(found.name()))).at(found.name()))
                };
                let needed_because = match &disk {
                    Some(disk) if disk.draining && disk.copies == 0 => return Ok(()),
                    Some(disk) if disk.draining => health::describe_disk_drain(disk),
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

async fn decommission(
    context: &Context,
    connection: &Connection,
    name: &str,
    order: NodeOrder,
    dry_run: bool,
) -> Result<(), Failure> {
    let found = find(context, connection, name).await?;
    let plan = found.order(connection, order, true).await?;
    let effects = found.cluster.as_ref().map_or_else(|| changes(&plan), |cluster| loss(cluster, &found.node));
    context.console.message(&effects);
    if dry_run {
        return found.planned(context);
    }
    let name = context.console.name(found.name());
    context.confirm(format!("Retire {} for good?", found.what(&name))).await?;
    found.order(connection, order, false).await?;
    found.report(context, "retired")
}

/// States what is lost with a node.
fn loss(cluster: &ClusterState, node: &NodeInfo) -> String {
    let (copies, repair) = (node.copies, &cluster.repair);
    if copies == 0 {
        return "Nothing is stored only there.".to_owned();
    }
    let unreadable = match (repair.unreadable_chunks, cluster.under_replicated_chunks) {
        (0, 0) => "Every chunk has its copies on other nodes.".to_owned(),
        (0, missing) => format!("{} still being copied from other nodes.", human::count(missing, "chunk")),
        (lost, _) => format!(
            "{} no copy on any other node that answers: the files that they belong to are lost.",
            if lost == 1 { "1 chunk has".to_owned() } else { format!("{lost} chunks have") }
        ),
    };
    format!("This gives up {} on it. {unreadable}", human::copies(copies))
}
