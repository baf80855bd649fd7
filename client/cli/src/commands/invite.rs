//! `dbfs invite`: creates a join token and prints the command for the next machine, or lists or withdraws tokens.

use std::collections::BTreeSet;
use std::time::Duration;

use client::Client;
use client::machines::{Invitation, InvitationTerms, OpenInvitation, PlannedCluster, ServerRole};
use client::names::{Member, Replication, Report};
use common::site::domain;
use common::units::Span;
use proto::error::ErrorCode;
use proto::machines::{INVALID_LIFETIME, INVITATION_LIFETIMES};
use serde_json::json;

use crate::commands::preflight::print_planned;
use crate::context::Context;
use crate::output::failure::Failure;

/// The names group has at most this many voters, so further supernodes would only spread the CA's key.
const SUPERNODE_HOSTS_MAX: usize = 5;
/// Among several sites, each gets this many, so that it can provide a majority of the voters.
const SUPERNODE_HOSTS_PER_SITE: usize = 3;
const DEFAULT_PORT_SUFFIX: &str = ":7001";

/// Prints the command with which another machine joins.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
The token in the command works once. Keep it secret: a machine with the supernode role controls the whole \
installation. A machine that has joined can use a token to gain its roles.

Examples:
  dbfs invite
  dbfs invite --roles chunkserver --expires 1d > token
  dbfs invite --cluster beta --site lyon
  dbfs invite --roles supernode --site geneva
  dbfs invite --list")]
pub struct Args {
    /// How long the token is valid, from 1s to 30d
    #[arg(long, value_name = "TIME", default_value = "1h")]
    expires: Span,
    /// Any of supernode, chunkserver and gateway. Default: all, but no supernode once five hosts run one, and three in
    /// this site
    #[arg(long, value_name = "ROLE,...", value_delimiter = ',', value_parser = parse_role)]
    roles: Vec<ServerRole>,
    /// The cluster for the machine's disks. A new name founds it, after a question. Default: the only one, or none for
    /// `--roles supernode`
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// The site of a new cluster, or of a machine without a cluster
    #[arg(long, value_name = "SITE", value_parser = common::site::parse)]
    site: Option<String>,
    /// List the tokens that can still be used, by their ids
    #[arg(long, conflicts_with_all = ["expires", "roles", "cluster", "site"])]
    list: bool,
    /// Make the token with this id unusable
    #[arg(long, value_name = "ID", conflicts_with_all = ["expires", "roles", "cluster", "site", "list"])]
    withdraw: Option<String>,
    /// Print what would be done
    #[arg(short = 'n', long, conflicts_with = "list")]
    dry_run: bool,
}

struct KnownCluster {
    name: String,
    site: String,
    /// The machines of its nodes.
    hosts: Vec<String>,
    is_abandoned: bool,
}

pub(super) fn parse_role(text: &str) -> Result<ServerRole, &'static str> {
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
        return withdraw(context, &client, id, args.dry_run).await;
    }
    let installation = client.monitoring().status().await?;
    let is_live = |member: &&Member| matches!(member.replication, Replication::UpToDate | Replication::CatchingUp);
    let live = Vec::from_iter(installation.names.members.iter().filter(is_live));
    let host = choose_host(&live, &endpoints)
        .ok_or_else(|| Failure::of(ErrorCode::NoLeader, "the supernodes have no leader"))?;
    let known = known_clusters(&client, &installation).await?;
    let terms = choose_terms(&args, &known, &live.iter().map(|member| member.host.as_str()).collect())?;
    if terms.founds_cluster && installation.retired_clusters.contains(&terms.cluster) {
        let message = format!("cluster {} was retired, and its name cannot be used again", terms.cluster);
        return Err(Failure::of(ErrorCode::ClusterRetired, message).hint("choose another name"));
    }
    if args.dry_run {
        client.machines().authority_certificates().await?;
        return print_planned(console, &terms.cluster, &describe_plan(&known, &terms)?);
    }
    if terms.founds_cluster {
        confirm_founding(context, &known, &terms).await?;
    }

    let invitation = Box::pin(invite(&client, &known, terms)).await?;
    let token = invitation.token.to_string();
    let command = format!("DBFS_JOIN_TOKEN={token} dbfs server --join {host}");
    let document = json!({
        "id": invitation.token.id(),
        "token": token,
        "command": command,
        "expires_in_millis": args.expires.as_millis(),
        "roles": invitation.roles,
        "cluster": invitation.cluster,
        "site": invitation.site,
    });
    console.answer(&document, || command)?;
    console.flush()?;
    if !console.is_json() {
        let roles = ServerRole::join(&invitation.roles).replace(',', ", ");
        console.note(&format!("The token works once, expires in {}, and grants these roles: {roles}.", args.expires));
        console.note(&format!("`dbfs invite --withdraw {}` makes it unusable.", invitation.token.id()));
        console.note(match invitation.roles.contains(&ServerRole::Chunkserver) {
            true => "Run the command on the new machine, with --disk DIR for each of its disks.",
            false => "Run the command on the new machine. It needs no --disk.",
        });
        console.note("To keep the token out of the shell's history, save this output and pass --token-file FILE.");
        console.note(&format!("As a system service: sudo dbfs server --join {host} --token-file FILE --service"));
    }
    Ok(())
}

async fn invite(client: &Client, known: &[KnownCluster], terms: InvitationTerms) -> Result<Invitation, Failure> {
    let may_take_cluster = terms.cluster.is_empty() && terms.site.is_empty();
    match client.machines().invite(&terms).await {
        // In release 0.4.0, every machine belongs to a cluster.
        Err(error) if may_take_cluster && error.error_code() == ErrorCode::FeatureLevel => {
            Ok(client.machines().invite(&InvitationTerms { cluster: only_cluster(known)?, ..terms }).await?)
        }
        result => Ok(result?),
    }
}

/// The action of a dry run. Fails for terms that the supernodes would refuse.
fn describe_plan(known: &[KnownCluster], terms: &InvitationTerms) -> Result<String, Failure> {
    if !INVITATION_LIFETIMES.contains(&terms.expires_in) {
        return Err(Failure::of(ErrorCode::Invalid, INVALID_LIFETIME));
    }
    let name = &terms.cluster;
    let site = known.iter().find(|it| it.name == *name).map_or(&terms.site, |found| &found.site);
    if !terms.site.is_empty() && !terms.site.eq_ignore_ascii_case(site) {
        let hint = format!("leave out --site, or change it with `dbfs cluster set {name} --site {}`", terms.site);
        return Err(Failure::of(ErrorCode::Config, format!("cluster {name} is not in site {}", terms.site)).hint(hint));
    }
    let mut parts = vec![format!("invite a machine with the roles {}", ServerRole::join(&terms.roles))];
    if !name.is_empty() {
        parts.push(format!("to {}cluster {name}", if terms.founds_cluster { "the new " } else { "" }));
    }
    if !site.is_empty() {
        parts.push(format!("in site {site}"));
    }
    Ok(parts.join(" "))
}

async fn withdraw(context: &Context, client: &Client, id: &str, dry_run: bool) -> Result<(), Failure> {
    if !dry_run {
        client.machines().withdraw_invitation(id).await?;
        return context.console.answer(&json!({ "id": id }), || format!("withdrew the token {id}"));
    }
    if !client.machines().open_invitations().await?.iter().any(|it| it.id.eq_ignore_ascii_case(id)) {
        let message = format!("there is no usable token '{}'", id.escape_debug());
        return Err(Failure::of(ErrorCode::NotFound, message).hint("`dbfs invite --list` shows the ids"));
    }
    print_planned(&context.console, id, &format!("withdraw the token {id}"))
}

async fn list(context: &Context, client: &Client) -> Result<(), Failure> {
    let invitations = client.machines().open_invitations().await?;
    let row = |it: &OpenInvitation| {
        let left = common::human::span(Duration::from_millis(it.expires_in_millis));
        let or_dash = |name: &str| if name.is_empty() { "-" } else { name }.to_owned();
        vec![it.id.clone(), ServerRole::join(&it.roles), or_dash(&it.cluster), or_dash(&it.site), left]
    };
    context.console.list(&["ID", "ROLES", "CLUSTER", "SITE", "EXPIRES IN"], &invitations, row)
}

/// The clusters that have registered, and then those that wait for their founder.
async fn known_clusters(client: &Client, installation: &Report) -> Result<Vec<KnownCluster>, Failure> {
    let registered = installation.clusters.iter().map(|cluster| KnownCluster {
        name: cluster.name.clone(),
        site: cluster.site.clone(),
        hosts: cluster.nodes.iter().map(|node| node.member.host.clone()).collect(),
        is_abandoned: false,
    });
    let mut known = Vec::from_iter(registered);
    for PlannedCluster { name, site, is_abandoned } in client.machines().planned_clusters().await? {
        known.push(KnownCluster { name, site, hosts: Vec::new(), is_abandoned });
    }
    Ok(known)
}

fn names_in_use(known: &[KnownCluster]) -> Vec<&str> {
    known.iter().filter(|cluster| !cluster.is_abandoned).map(|cluster| cluster.name.as_str()).collect()
}

fn only_cluster(known: &[KnownCluster]) -> Result<String, Failure> {
    match names_in_use(known).as_slice() {
        [] => Err(Failure::of(ErrorCode::NoCluster, "no cluster has registered yet")),
        [only] => Ok((*only).to_owned()),
        names => Err(Failure::usage("the installation has several clusters")
            .hint(format!("name one with --cluster: {}", names.join(", ")))),
    }
}

/// `supernodes` are the hosts of the live supernodes.
fn choose_terms(args: &Args, known: &[KnownCluster], supernodes: &BTreeSet<&str>) -> Result<InvitationTerms, Failure> {
    // A gateway reads from its machine's cluster, so it gets one unless the site says that it is elsewhere.
    let needs_cluster = args.roles.is_empty()
        || args.roles.contains(&ServerRole::Chunkserver)
        || args.roles.contains(&ServerRole::Gateway) && args.site.is_none();
    let cluster = match &args.cluster {
        Some(name) => name.trim().to_ascii_lowercase(),
        None if needs_cluster => only_cluster(known)?,
        None => String::new(),
    };
    let found = known.iter().find(|it| it.name == cluster);
    let founds_cluster = found.is_none() && args.cluster.is_some();
    if founds_cluster {
        let invalid = format!("'{}' is not a valid cluster name", cluster.escape_debug());
        common::site::check_name(&cluster).map_err(|rule| Failure::usage(invalid).hint(rule))?;
    }
    let site = args.site.clone().unwrap_or_default();
    let roles = match args.roles.is_empty() {
        true => default_roles(known, supernodes, domain(&cluster, found.map_or(&site, |found| &found.site))),
        false => args.roles.clone(),
    };
    Ok(InvitationTerms { expires_in: args.expires.get(), roles, cluster, site, founds_cluster })
}

/// Asks before a new name becomes a cluster, because it may be mistyped.
async fn confirm_founding(context: &Context, known: &[KnownCluster], terms: &InvitationTerms) -> Result<(), Failure> {
    let name = &terms.cluster;
    let place = if terms.site.is_empty() { "without a site".to_owned() } else { format!("in site {}", terms.site) };
    let names = names_in_use(known).join(", ");
    let asked = context.confirm(format!("There is no cluster '{name}'. Found it, {place}?")).await;
    asked.map_err(|failure| failure.hint(format!("add --yes to found it, or name an existing cluster: {names}")))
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

/// The roles of a machine in the failure domain `own`.
fn default_roles(known: &[KnownCluster], supernodes: &BTreeSet<&str>, own: &str) -> Vec<ServerRole> {
    let is_near = |cluster: &&KnownCluster| domain(&cluster.name, &cluster.site) == own;
    let hosts = BTreeSet::from_iter(known.iter().filter(is_near).flat_map(|cluster| &cluster.hosts));
    let near = hosts.iter().filter(|host| supernodes.contains(host.as_str())).count();
    let has_other_domain = known.iter().any(|cluster| !cluster.is_abandoned && !is_near(&cluster));
    let needs_supernode = supernodes.len() < SUPERNODE_HOSTS_MAX || has_other_domain && near < SUPERNODE_HOSTS_PER_SITE;
    ServerRole::ALL.into_iter().filter(|role| needs_supernode || *role != ServerRole::Supernode).collect()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: Args,
    }

    /// Each letter of `hosts` is a machine.
    fn cluster(name: &str, site: &str, hosts: &str) -> KnownCluster {
        let hosts = hosts.chars().map(String::from).collect();
        KnownCluster { name: name.into(), site: site.into(), hosts, is_abandoned: false }
    }

    fn terms(flags: &str, known: &[KnownCluster]) -> Result<InvitationTerms, Failure> {
        let line = Line::parse_from(["invite"].into_iter().chain(flags.split_whitespace()));
        let hosts = known.iter().flat_map(|cluster| &cluster.hosts).map(String::as_str);
        choose_terms(&line.args, known, &hosts.collect())
    }

    #[test]
    fn every_site_gets_supernodes_on_three_machines() {
        let has_supernode = |flags, known: &[_]| terms(flags, known).unwrap().roles.contains(&ServerRole::Supernode);
        let alpha = || cluster("alpha", "paris", "abcde");
        assert!(!has_supernode("", &[alpha()]));
        assert!(has_supernode("--cluster beta --site lyon", &[alpha()]));
        assert!(!has_supernode("--cluster beta --site paris", &[alpha()]));
        assert!(has_supernode("--cluster beta", &[alpha(), cluster("beta", "", "fg")]));
        assert!(!has_supernode("--cluster beta", &[alpha(), cluster("beta", "lyon", "fgh")]));
    }

    #[test]
    fn dry_run_describes_the_invitation_or_its_refusal() {
        let known = [cluster("alpha", "paris", "a")];
        let plan = |flags| describe_plan(&known, &terms(flags, &known).unwrap());
        assert!(plan("-n").unwrap().ends_with("supernode,chunkserver,gateway to cluster alpha in site paris"));
        assert!(plan("-n --cluster beta --site lyon").unwrap().ends_with("to the new cluster beta in site lyon"));
        assert!(plan("-n --roles supernode").unwrap().ends_with("the roles supernode"));
        assert!(plan("-n --site lyon").is_err() && plan("-n --expires 31d").is_err());
    }

    #[test]
    fn only_an_unknown_name_founds_and_a_voter_needs_no_cluster() {
        let known = [cluster("alpha", "", "a"), cluster("beta", "lyon", "")];
        assert!(!terms("--cluster Beta", &known).unwrap().founds_cluster);
        assert!(terms("--cluster betta", &known).unwrap().founds_cluster);
        assert!(terms("--cluster any", &known).is_err() && terms("", &known).is_err());
        let voter = terms("--roles supernode --site geneva", &known).unwrap();
        assert!(voter.cluster.is_empty() && !voter.founds_cluster);
    }
}
