//! `dbfs node`: shows, drains and retires cluster nodes and supernodes, and changes the roles of machines.

mod host;
mod host_checks;
mod set;
pub(super) mod target;

use client::names::{ClusterState, DiskInfo, NodeInfo, NodeOrder, NodeState};
use common::ids::Digest;
use serde_json::json;

use crate::connection::Connection;
use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::human;
use crate::output::json::WithExtra;
use client::health;
use host::Host;
use target::{
    NodeTarget, all_nodes, find, find_disk, format_changes, members_of, wait_for_cluster_reports, wait_until_drained,
};

/// The subcommands that connect to the installation.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum Verb {
    /// Lists the nodes of all clusters and the supernodes, or those of one cluster
    Ls {
        /// List only this cluster, or `supernodes` for the supernodes
        cluster: Option<String>,
    },
    /// Shows a node's state, location and disks, and whether its machine can be switched off
    Info {
        /// The node's name or number, CLUSTER/NAME, or a supernode's name
        node: String,
    },
    /// Changes the roles of a machine of `dbfs server`, which starts and stops its servers by itself (admin)
    Set(set::Args),
    /// Moves a node's chunks, vote and leadership to other nodes, so that its machine can be switched off (admin)
    Drain {
        #[command(flatten)]
        servers: Servers,
        /// Drain only this disk, so that it can be removed; `dbfs node info` shows the paths
        #[arg(long, value_name = "PATH", conflicts_with = "host")]
        disk: Option<String>,
        /// Wait until the machine can be switched off or the disk removed
        #[arg(long)]
        wait: bool,
        /// Print what would be done
        #[arg(short = 'n', long)]
        dry_run: bool,
    },
    /// Cancels a drain and returns the node to service (admin)
    Undrain {
        #[command(flatten)]
        servers: Servers,
        /// Undrain only this disk
        #[arg(long, value_name = "PATH", conflicts_with = "host")]
        disk: Option<String>,
        /// Print what would be done
        #[arg(short = 'n', long)]
        dry_run: bool,
    },
    /// Permanently retires a drained node, a dead node or a supernode (admin)
    Decommission {
        #[command(flatten)]
        servers: Servers,
        /// Also retire a dead node that was not drained, or a supernode that no other can replace as voter; its copies
        /// or its vote are lost
        #[arg(long)]
        force: bool,
        /// Also revoke the node's key, so that nobody can join with it; use this if the key may have been stolen
        #[arg(long)]
        revoke: bool,
        /// Print what would be done
        #[arg(short = 'n', long)]
        dry_run: bool,
    },
    /// Accepts a new key for a stopped node that has lost its key (admin)
    AcceptKey {
        /// The node's name or number, or CLUSTER/NAME
        node: String,
        /// The new key, as printed by `dbfs node reset` on the node's machine
        key: Digest,
        /// Print what would be done
        #[arg(short = 'n', long)]
        dry_run: bool,
    },
}

// One server, or all servers of a machine. A doc comment would replace the help of the subcommands.
#[derive(Clone, Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub struct Servers {
    /// The node's name or number, CLUSTER/NAME, or a supernode's name
    node: Option<String>,
    /// Act on all nodes and supernodes of this machine
    #[arg(long, value_name = "MACHINE")]
    host: Option<String>,
}

pub(crate) async fn run(context: &Context, verb: Verb) -> Result<(), Failure> {
    let connection = context.connection(None).await?;
    match verb {
        Verb::Ls { cluster } => list(context, &connection, cluster).await,
        Verb::Info { node } => info(context, &connection, &find(context, &connection, &node).await?).await,
        Verb::Set(args) => Box::pin(set::run(context, &connection, args)).await,
        Verb::Drain { servers: Servers { host: Some(name), .. }, wait, dry_run, .. } => {
            Host::find(context, &connection, &name, NodeOrder::Drain(None)).await?.drain(wait, dry_run).await
        }
        Verb::Drain { servers, disk, wait, dry_run } => {
            let found = find_disk(context, &connection, &servers.node.unwrap_or_default(), disk).await?;
            drain(context, &connection, &found, wait, dry_run).await
        }
        Verb::Undrain { servers: Servers { host: Some(name), .. }, dry_run, .. } => {
            Host::find(context, &connection, &name, NodeOrder::Undrain(None)).await?.undrain(dry_run).await
        }
        Verb::Undrain { servers, disk, dry_run } => {
            let found = find_disk(context, &connection, &servers.node.unwrap_or_default(), disk).await?;
            let order = NodeOrder::Undrain(found.disk_id());
            found.execute(context, &connection, order, dry_run, "in use again").await
        }
        Verb::Decommission { servers, force, revoke, dry_run } => {
            let order = NodeOrder::Decommission { accept_loss: force, revoke };
            match servers.host {
                Some(name) => Host::find(context, &connection, &name, order).await?.decommission(order, dry_run).await,
                None => decommission(context, &connection, &servers.node.unwrap_or_default(), order, dry_run).await,
            }
        }
        Verb::AcceptKey { node, key, dry_run } => {
            let order = NodeOrder::AcceptKey(key);
            let found = find(context, &connection, &node).await?;
            found.execute(context, &connection, order, dry_run, "known by the new key, too").await
        }
    }
}

async fn list(context: &Context, connection: &Connection, only: Option<String>) -> Result<(), Failure> {
    let installation = wait_for_cluster_reports(context, connection).await?;
    let nodes = match &only {
        Some(group) => members_of(installation.clone(), group)?,
        None => all_nodes(installation.clone()),
    };
    let console = &context.console;
    let mut rows = Vec::new();
    for found in &nodes {
        let (node, stores) = (&found.node, found.cluster.is_some());
        if console.is_json() {
            let extra = json!({ "cluster": found.group });
            console.object(&WithExtra { extra, object: node })?;
            continue;
        }
        let stored = |text: String| if stores { text } else { String::new() };
        let site = match &found.cluster {
            Some(cluster) => Some(cluster.site.as_str()).filter(|site| !site.is_empty()),
            None => installation.site_of_supernode(&node.member),
        };
        let mut row = vec![
            node.member.name.clone(),
            node.member.node.to_string(),
            found.group.clone(),
            human::word(&node.state),
            found.role().to_owned(),
            stored(human::copies(node.copies)),
            stored(format!("{} free", node.load.free)),
            node.member.zone.clone(),
            if stores { node.member.data.clone() } else { node.member.control.clone() },
            node.member.control.clone(),
        ];
        row.extend(installation.has_sites().then(|| site.unwrap_or("-").to_owned()));
        rows.push(row);
    }
    let mut header =
        vec!["NODE", "NUMBER", "CLUSTER", "STATE", "ROLE", "COPIES", "SPACE", "ZONE", "ADDRESS", "CONTROL"];
    header.extend(installation.has_sites().then_some("SITE"));
    console.table_with_header(&header, &rows, &[])
}

async fn info(context: &Context, connection: &Connection, found: &NodeTarget) -> Result<(), Failure> {
    let (console, node) = (&context.console, &found.node);
    let is_leader = found.role() == "leader";
    let extra = json!({ "cluster": found.group, "leads": is_leader });
    if console.is_json() {
        return console.document(&WithExtra { extra, object: node });
    }
    let state = match node.state {
        NodeState::Drained if node.needed_because.is_empty() => {
            connection.client.monitoring().report().await?.describe_completed_drain().to_owned()
        }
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
    found: &NodeTarget,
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
    let plan = found.send_order(connection, order, true).await?;
    let name = console.name(found.name());
    let (used, copies) = found.disk.as_ref().map_or((node.load.used, node.copies), |disk| (disk.used, disk.copies));
    console.message(&match found.cluster {
        Some(_) => format!("{} holds {used} to move (copies: {copies}){role}", found.describe(&name)),
        None => format_changes(&plan),
    });
    if dry_run {
        return context.console.print_planned(found.name());
    }
    let done = match &found.disk {
        Some(_) => "drained: it may be removed",
        None => connection.client.monitoring().report().await?.describe_completed_drain(),
    };
    found.send_order(connection, order, false).await?;
    if !wait {
        console.note(&format!("`dbfs node info {name}` shows when it is {done}"));
        return found.report(context, "being drained");
    }
    wait_until_drained(context, connection, found).await?;
    found.report(context, done)
}

/// Drains the disk at `path` of the node `name` and waits until it is empty; a `dry_run` only checks that this is
/// possible. Prints no result.
pub async fn drain_disk(context: &Context, name: &str, path: &str, dry_run: bool) -> Result<(), Failure> {
    let connection = context.connection(None).await?;
    let found = find_disk(context, &connection, name, Some(path.to_owned())).await?;
    found.send_order(&connection, NodeOrder::Drain(found.disk_id()), dry_run).await?;
    if dry_run { Ok(()) } else { wait_until_drained(context, &connection, &found).await }
}

async fn decommission(
    context: &Context,
    connection: &Connection,
    name: &str,
    order: NodeOrder,
    dry_run: bool,
) -> Result<(), Failure> {
    let found = find(context, connection, name).await?;
    let plan = found.send_order(connection, order, true).await?;
    let effects = found
        .cluster
        .as_ref()
        .map_or_else(|| format_changes(&plan), |cluster| describe_data_loss(cluster, &found.node));
    context.console.message(&effects);
    if dry_run {
        return context.console.print_planned(found.name());
    }
    let name = context.console.name(found.name());
    context.confirm(format!("Retire {} permanently?", found.describe(&name))).await?;
    found.send_order(connection, order, false).await?;
    found.report(context, "retired")
}

fn describe_data_loss(cluster: &ClusterState, node: &NodeInfo) -> String {
    let (copies, repair) = (node.copies, &cluster.repair);
    if copies == 0 {
        return "No data is stored only on this node.".to_owned();
    }
    let unreadable = match (repair.unreadable_chunks, cluster.under_replicated_chunks) {
        (0, 0) => "Every chunk has its copies on other nodes.".to_owned(),
        (0, missing) => format!("{} still being copied from other nodes.", human::count(missing, "chunk")),
        (lost, _) => format!(
            "{} no copy on any other node that answers: the files that they belong to are lost.",
            if lost == 1 { "1 chunk has".to_owned() } else { format!("{lost} chunks have") }
        ),
    };
    format!("This discards the {} that the node holds. {unreadable}", human::copies(copies))
}
