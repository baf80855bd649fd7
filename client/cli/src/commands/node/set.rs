//! `dbfs node set --host`: changes the roles of a machine, and the cluster or the site of one that has no cluster.
//!
//! A machine that loses the supernode role first has its supernodes retired. An interrupted command continues when it
//! is repeated.

use std::collections::BTreeSet;

use client::machines::{MachineChange, ServerRole};
use client::names::{NodeOrder, Replication, Report, VotePolicy};
use proto::error::ErrorCode;
use serde_json::json;

use super::host_checks::resolve_name;
use super::target::{NodeTarget, all_nodes};
use crate::commands::invite::parse_role;
use crate::commands::preflight::print_planned;
use crate::connection::Connection;
use crate::context::Context;
use crate::output::failure::Failure;

const RETIRE: NodeOrder = NodeOrder::Decommission { accept_loss: false, revoke: false };
/// A group keeps up to this many voters when a machine loses the supernode role.
const VOTERS_KEPT: usize = 3;

#[derive(Clone, Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
#[command(after_help = "\
A machine with the supernode role controls the whole installation.

Examples:
  dbfs node set --host host4 --roles supernode,chunkserver,gateway
  dbfs node set --host voter --site geneva")]
pub struct Args {
    /// The machine's name
    #[arg(long, value_name = "MACHINE")]
    host: String,
    /// All of its roles: any of supernode, chunkserver and gateway. It loses those that are not listed
    #[arg(long, value_name = "ROLE,...", value_delimiter = ',', value_parser = parse_role, group = "change")]
    roles: Vec<ServerRole>,
    /// The cluster for a machine that has none
    #[arg(long, value_name = "NAME", group = "change")]
    cluster: Option<String>,
    /// The site of a machine that has no cluster, or `none`
    #[arg(long, value_name = "SITE|none", value_parser = common::site::parse_or_none, group = "change")]
    site: Option<String>,
    /// Print what would be done
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(super) async fn run(context: &Context, connection: &Connection, args: Args) -> Result<(), Failure> {
    let console = &context.console;
    let client = &connection.client;
    let report = client.monitoring().status().await?;
    let name = resolve_name(&report, &args.host)?;
    let cluster = args.cluster.unwrap_or_default().to_ascii_lowercase();
    let change = MachineChange { roles: args.roles, cluster, site: args.site };
    client.machines().set(&name, &change, true).await?;

    let earlier = report.machines.iter().find(|it| it.name == name).map(|it| it.roles.clone()).unwrap_or_default();
    let roles = ServerRole::sorted(if change.roles.is_empty() { &earlier } else { &change.roles });
    let lost = Vec::from_iter(earlier.into_iter().filter(|role| !roles.contains(role)));
    let is_dismissed = lost.contains(&ServerRole::Supernode);
    let supernodes = if is_dismissed { find_leaving(report, &name)? } else { Vec::new() };
    for supernode in &supernodes {
        supernode.send_order(connection, RETIRE, true).await?;
    }
    let result = describe(&roles, &change);
    if args.dry_run {
        return print_planned(console, &name, &format!("give machine {name} {result}"));
    }
    if !lost.is_empty() {
        context.confirm(format!("Take {} from machine {}?", ServerRole::join(&lost), console.name(&name))).await?;
    }
    for supernode in &supernodes {
        supernode.send_order(connection, RETIRE, false).await?;
    }
    client.machines().set(&name, &change, false).await?;
    if is_dismissed {
        console.note(
            "the CA's key stays in its backups, and on the first machine in ca/ of the data directory: delete them, \
             or replace the CA with `dbfs cert rotate`",
        );
    }
    let document = json!({ "host": name, "roles": roles });
    console.answer(&document, || format!("machine {} has {result}", console.name_out(&name)))
}

/// The supernodes of the machine `name` that are not retired yet. Fails unless other machines can take their votes.
fn find_leaving(report: Report, name: &str) -> Result<Vec<NodeTarget>, Failure> {
    let members = &report.names.members;
    let needed = members.iter().filter(|member| member.voter).count().min(VOTERS_KEPT);
    let others = members.iter().filter(|it| it.host != name && it.replication == Replication::UpToDate);
    let left = BTreeSet::from_iter(others.map(|member| &member.host)).len();
    if left < needed && members.iter().any(|member| member.host == name && member.voter) {
        let message = format!("the voters of the supernodes need {needed} machines, and {left} would remain");
        let hint = "give the supernode role to another machine first, or start those that are down";
        return Err(Failure::of(ErrorCode::NodeNeeded, message).hint(hint).at(name));
    }
    let mut servers = all_nodes(report);
    servers.retain(|it| {
        it.cluster.is_none() && it.node.member.host == name && it.node.member.vote_policy != VotePolicy::Retired
    });
    Ok(servers)
}

fn describe(roles: &[ServerRole], change: &MachineChange) -> String {
    let mut parts = vec![format!("the roles {}", ServerRole::join(roles))];
    if !change.cluster.is_empty() {
        parts.push(format!("the cluster {}", change.cluster));
    }
    if let Some(site) = &change.site {
        parts.push(if site.is_empty() { "no site".to_owned() } else { format!("the site {site}") });
    }
    parts.join(" and ")
}
