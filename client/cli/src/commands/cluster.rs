//! `dbfs cluster`: places, links and removes clusters, and changes the voters and the leader of a cluster or of the
//! supernodes.

use client::names::{NodeOrder, Replication, VotePolicy};
use proto::error::ErrorCode;
use serde_json::json;

use crate::commands::cluster_links::{self, LinkArgs};
use crate::commands::cluster_removal::{self, DrainArgs, RetireArgs};
use crate::commands::node::target;
use crate::commands::preflight::print_planned;
use crate::connection::Connection;
use crate::context::Context;
use crate::output::failure::Failure;

/// The subcommands that connect to the installation.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum Verb {
    /// Sets the site of a cluster (admin). Files move if their bucket's place requires it
    Set(SetArgs),
    /// Makes two clusters neighbours in the search for a file's nearest copy (admin). Once a link exists, only linked
    /// clusters are neighbours
    Link(LinkArgs),
    /// Removes the link between two clusters (admin)
    Unlink(LinkArgs),
    /// Lists the links between clusters
    Links,
    /// Moves all files out of a cluster, so that it can be retired without loss (admin)
    Drain(DrainArgs),
    /// Retires lost or drained clusters permanently, with their lost machines (admin). Replicated files get new copies;
    /// files stored only in these clusters are named first, and are then lost
    Retire(RetireArgs),
    /// Makes a member a voter, replacing an automatically chosen voter (admin)
    AddVoter(MemberArgs),
    /// Replaces a voter with another member (admin); undo with `dbfs node undrain`
    RemoveVoter(MemberArgs),
    /// Transfers the leadership to another voter (admin)
    TransferLeader {
        /// The cluster's name, or `supernodes`
        group: String,
        /// The name or number of the new leader (default: any other voter)
        member: Option<String>,
        /// Print what would be done
        #[arg(short = 'n', long)]
        dry_run: bool,
    },
}

#[derive(Clone, Debug, clap::Args)]
pub struct SetArgs {
    /// The cluster's name
    name: String,
    /// The name for all clusters that fail together and are near each other, or `none`
    #[arg(long, value_name = "SITE|none", value_parser = common::site::parse_or_none)]
    site: String,
    /// Print what would be done
    #[arg(short = 'n', long)]
    dry_run: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub struct MemberArgs {
    /// The cluster's name, or `supernodes`
    group: String,
    /// The name or number of the member
    member: String,
    /// Print what would be done
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(crate) async fn run(context: &Context, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Set(args) => set(context, args).await,
        Verb::Link(args) => cluster_links::change(context, args, true).await,
        Verb::Unlink(args) => cluster_links::change(context, args, false).await,
        Verb::Links => cluster_links::list(context).await,
        Verb::Drain(args) => cluster_removal::drain(context, args).await,
        Verb::Retire(args) => cluster_removal::retire(context, args).await,
        Verb::AddVoter(member) => send_node_order(context, member, NodeOrder::AddVoter, "chosen to vote").await,
        Verb::RemoveVoter(member) => {
            send_node_order(context, member, NodeOrder::RemoveVoter, "chosen as a non-voter").await
        }
        Verb::TransferLeader { group, member, dry_run } => {
            let connection = context.connection(None).await?;
            let found = match member {
                Some(member) => target::find(context, &connection, &format!("{group}/{member}")).await?,
                None => next_leader(context, &connection, &group).await?,
            };
            found.execute(context, &connection, NodeOrder::Lead, dry_run, "the leader").await
        }
    }
}

async fn set(context: &Context, args: SetArgs) -> Result<(), Failure> {
    // Cluster names are lower case.
    let name = args.name.to_ascii_lowercase();
    let client = context.connection(None).await?.client;
    client.clusters().set_site(&name, &args.site, args.dry_run).await?;
    let site = if args.site.is_empty() { "no site".to_owned() } else { format!("the site {}", args.site) };
    if args.dry_run {
        return print_planned(&context.console, &name, &format!("give cluster {name} {site}"));
    }
    context.console.answer(&json!({ "cluster": name, "site": args.site }), || format!("cluster {name} has {site}"))
}

async fn send_node_order(context: &Context, member: MemberArgs, order: NodeOrder, done: &str) -> Result<(), Failure> {
    let MemberArgs { group, member, dry_run } = member;
    let connection = context.connection(None).await?;
    let found = target::find(context, &connection, &format!("{group}/{member}")).await?;
    found.execute(context, &connection, order, dry_run, done).await
}

/// Chooses a voter of `group` other than the leader. The request names this voter, so that a retried request transfers
/// the leadership only once.
async fn next_leader(context: &Context, connection: &Connection, group: &str) -> Result<target::NodeTarget, Failure> {
    let members = target::members_of(target::wait_for_cluster_reports(context, connection).await?, group)?;
    let can_lead = |found: &target::NodeTarget| {
        let member = &found.node.member;
        let stays = [VotePolicy::Automatic, VotePolicy::Preferred].contains(&member.vote_policy);
        let is_ready = member.voter && member.replication == Replication::UpToDate && stays;
        is_ready && found.leader.as_ref() != Some(&member.name) && found.node.needed_because.is_empty()
    };
    members
        .into_iter()
        .find(can_lead)
        .ok_or_else(|| Failure::of(ErrorCode::NodeUnfit, format!("no other member of {group} can lead now")).at(group))
}
