//! `dbfs invite`: creates a join token and prints the command for the next machine, or lists or withdraws tokens.

use std::collections::BTreeSet;
use std::time::Duration;

use client::Client;
use client::machines::{OpenInvitation, ServerRole};
use client::names::{Member, Replication, Report};
use common::units::Span;
use proto::error::ErrorCode;
use serde_json::json;

use crate::context::Context;
use crate::output::failure::Failure;

/// The names group has at most this many voters, so further supernodes would only spread the CA's key.
const SUPERNODE_HOSTS_MAX: usize = 5;
const DEFAULT_PORT_SUFFIX: &str = ":7001";

/// Prints the command with which another machine joins.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
The token in the command works once. Keep it secret: a machine with the supernode role controls the whole installation.

Examples:
  dbfs invite
  dbfs invite --roles chunkserver --expires 1d > token
  dbfs invite --list")]
pub struct Args {
    /// How long the token is valid, from 1s to 30d
    #[arg(long, value_name = "TIME", default_value = "1h")]
    expires: Span,
    /// Any of supernode, chunkserver and gateway. Default: all, but no supernode once five hosts run one
    #[arg(long, value_name = "ROLE,...", value_delimiter = ',', value_parser = parse_role)]
    roles: Vec<ServerRole>,
    /// The cluster for the machine's disks. Default: the only one
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// List the tokens that can still be used, by their ids
    #[arg(long, conflicts_with_all = ["expires", "roles", "cluster"])]
    list: bool,
    /// Make the token with this id unusable
    #[arg(long, value_name = "ID", conflicts_with_all = ["expires", "roles", "cluster", "list"])]
    withdraw: Option<String>,
}

fn parse_role(text: &str) -> Result<ServerRole, &'static str> {
    let found = ServerRole::ALL.into_iter().find(|role| role.to_string().eq_ignore_ascii_case(text.trim()));
    found.ok_or("the roles are supernode, chunkserver and gateway")
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let console = &context.console;
    console.check_stdout()?;
    let endpoints = context.target(None)?.supernodes;
    let client = context.connection(None).await?.client;
    if args.list {
        return list(context, &client).await;
    }
    if let Some(id) = args.withdraw.as_deref().map(str::trim) {
        client.machines().withdraw_invitation(id).await?;
        return console.answer(&json!({ "id": id }), || format!("withdrew the token {id}"));
    }
    let installation = client.monitoring().status().await?;
    let cluster = choose_cluster(&installation, args.cluster.as_deref())?;
    let is_live = |member: &&Member| matches!(member.replication, Replication::UpToDate | Replication::CatchingUp);
    let live = Vec::from_iter(installation.names.members.iter().filter(is_live));
    let host = choose_host(&live, &endpoints)
        .ok_or_else(|| Failure::of(ErrorCode::NoLeader, "the supernodes have no leader"))?;
    let roles = if args.roles.is_empty() { default_roles(&live) } else { args.roles };

    let invitation = client.machines().invite(args.expires.get(), &roles, cluster).await?;
    let token = invitation.token.to_string();
    let command = format!("DBFS_JOIN_TOKEN={token} dbfs server --join {host}");
    let document = json!({
        "id": invitation.token.id(),
        "token": token,
        "command": command,
        "expires_in_millis": args.expires.as_millis(),
        "roles": invitation.roles,
        "cluster": cluster,
    });
    console.answer(&document, || command)?;
    console.flush()?;
    if !console.is_json() {
        let roles = join_roles(&invitation.roles, ", ");
        console.note(&format!("The token works once, expires in {}, and grants these roles: {roles}.", args.expires));
        console.note(&format!("`dbfs invite --withdraw {}` makes it unusable.", invitation.token.id()));
        console.note("Run the command on the new machine, with --disk DIR for each of its disks.");
        console.note("To keep the token out of the shell's history, save this output and pass --token-file FILE.");
        console.note(&format!("As a system service: sudo dbfs server --join {host} --token-file FILE --service"));
    }
    Ok(())
}

async fn list(context: &Context, client: &Client) -> Result<(), Failure> {
    let invitations = client.machines().open_invitations().await?;
    let row = |it: &OpenInvitation| {
        let left = common::human::span(Duration::from_millis(it.expires_in_millis));
        vec![it.id.clone(), join_roles(&it.roles, ","), it.cluster.clone(), left]
    };
    context.console.list(&["ID", "ROLES", "CLUSTER", "EXPIRES IN"], &invitations, row)
}

fn join_roles(roles: &[ServerRole], separator: &str) -> String {
    Vec::from_iter(roles.iter().map(ServerRole::to_string)).join(separator)
}

fn choose_cluster<'a>(installation: &'a Report, wanted: Option<&str>) -> Result<&'a str, Failure> {
    let names = Vec::from_iter(installation.clusters.iter().map(|cluster| cluster.name.as_str()));
    let hint = format!("name one with --cluster: {}", names.join(", "));
    match (wanted, names.as_slice()) {
        (_, []) => Err(Failure::of(ErrorCode::NoCluster, "no cluster has registered yet")),
        (None, [only]) => Ok(only),
        (None, _) => Err(Failure::usage("the installation has several clusters").hint(hint)),
        (Some(wanted), _) => names.iter().copied().find(|name| name.eq_ignore_ascii_case(wanted)).ok_or_else(|| {
            Failure::of(ErrorCode::ClusterNotFound, format!("there is no cluster '{wanted}'")).hint(hint)
        }),
    }
}

/// The argument of `--join`. Prefers the default port, then the order of `endpoints`, in which a server's own
/// supernode comes first.
fn choose_host(live: &[&Member], endpoints: &[String]) -> Option<String> {
    let rank = |address: &&String| {
        (!address.ends_with(DEFAULT_PORT_SUFFIX), endpoints.iter().position(|it| it == *address).unwrap_or(usize::MAX))
    };
    let address = live.iter().map(|member| &member.control).min_by_key(rank)?;
    // A shell would take the brackets of an IPv6 address for a pattern.
    Some(match address.contains('[') {
        true => format!("'{address}'"),
        false => address.trim_end_matches(DEFAULT_PORT_SUFFIX).to_owned(),
    })
}

fn default_roles(live: &[&Member]) -> Vec<ServerRole> {
    let needs_supernode = BTreeSet::from_iter(live.iter().map(|member| &member.host)).len() < SUPERNODE_HOSTS_MAX;
    ServerRole::ALL.into_iter().filter(|role| needs_supernode || *role != ServerRole::Supernode).collect()
}
