//! `dbfs cluster`: retires a whole cluster, and orders who votes and leads in the group of one, or of the supernodes.

use client::names::{NodeOrder, Replication, VotePolicy};
use proto::error::ErrorCode;

use crate::commands::node;
use crate::connection::Connection;
use crate::context::Context;
use crate::output::failure::Failure;

/// Retires clusters that are lost, and moves votes and leadership.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Verb {
    /// Retires a lost cluster (admin): its files are given up, and it is refused if it comes back
    Retire {
        /// The cluster's name, as `dbfs status` shows it
        name: String,
    },
    /// Has a member vote, in place of one that nobody has chosen (admin)
    AddVoter(MemberArgs),
    /// Has another member vote in place of this one (admin); `dbfs node undrain` takes it back
    RemoveVoter(MemberArgs),
    /// Has another voter lead (admin)
    TransferLeader {
        /// The cluster's name, or `supernodes`
        group: String,
        /// The name or number of the voter that is to lead; any other by default
        member: Option<String>,
        /// Print what would be done
        #[arg(short = 'n', long)]
        dry_run: bool,
    },
}

#[derive(Clone, Debug, clap::Args)]
struct MemberArgs {
    /// The cluster's name, or `supernodes`
    group: String,
    /// The name or number of the member
    member: String,
    /// Print what would be done
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    match args.verb {
        Verb::Retire { name } => retire(context, &name).await,
        Verb::AddVoter(member) => order(context, member, NodeOrder::AddVoter, "chosen to vote").await,
        Verb::RemoveVoter(member) => order(context, member, NodeOrder::RemoveVoter, "to be without a vote").await,
        Verb::TransferLeader { group, member, dry_run } => {
            let connection = context.connection(None).await?;
            let found = match member {
                Some(member) => node::find(context, &connection, &format!("{group}/{member}")).await?,
                None => next_leader(context, &connection, &group).await?,
            };
            found.execute(context, &connection, NodeOrder::Lead, dry_run, "the leader").await
        }
    }
}

async fn retire(context: &Context, name: &str) -> Result<(), Failure> {
    let console = &context.console;
    let question = format!(
        "Retire cluster {} permanently? Files that only this cluster stores become unreadable.",
        console.name(name)
    );
    context.confirm(question).await?;
    context.connection(None).await?.client.retire_cluster(name).await?;
    let retired = serde_json::json!({ "retired": name });
    console.answer(&retired, || format!("cluster {} is retired", console.name_out(name)))
}

async fn order(context: &Context, member: MemberArgs, order: NodeOrder, done: &str) -> Result<(), Failure> {
    let MemberArgs { group, member, dry_run } = member;
    let connection = context.connection(None).await?;
    let found = node::find(context, &connection, &format!("{group}/{member}")).await?;
    found.execute(context, &connection, order, dry_run, done).await
}

/// Chooses a voter of `group` that does not lead it. The order names it, so that the leadership moves once, however often the
/// order arrives.
async fn next_leader(context: &Context, connection: &Connection, group: &str) -> Result<node::Found, Failure> {
    let members = node::members_of(node::reported_status(context, connection).await?, group)?;
    let can_lead = |found: &node::Found| {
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
