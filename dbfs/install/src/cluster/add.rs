//! `dbfs cluster add`: writes the identities and configurations of a new cluster's nodes.
//!
//! Changes nothing in the running installation. The cluster registers when its nodes are started. Everything is
//! validated before the first file is written.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use cli::context::Context;
use cli::output::failure::Failure;
use client::health::members;
use client::names::Report;
use common::tls::Role;
use proto::error::ErrorCode;
use role::config::Config;
use serde_json::json;

use crate::cert::identity::open_authority;
use crate::local::layout::{Durability, InstallationDir, Kind, Size, absolute, connected_installation, voters_setting};
use crate::local::provision::{create_for_server, create_processes, write_config};
use crate::local::{clusters, encrypt};
use crate::node::new_server::{CONTROL_PORT, KeyArgs, NewNode, check_absent, check_identity, issue_identity};

const NODES_DEFAULT: u32 = 3;
/// The first data port of nodes that share a host. The usual port would collide with their control ports.
const SHARED_DATA_PORT: u16 = 7201;

/// Writes the identities and configurations for the nodes of a new cluster.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Without --host, the cluster is added to the installation of `dbfs up`, and the next `dbfs up` starts it.

With --host, each node gets the directory DIR/NAME-N. Copy it to the same path on the node's machine, and start the \
node there. Nodes that share a host get consecutive ports.

Examples:
  dbfs cluster add gamma
  dbfs cluster add gamma /srv/dbfs --host 10.0.2.1,10.0.2.2,10.0.2.3 --ca-dir ca --disk /disks/1")]
pub(crate) struct Args {
    /// The name of the new cluster: lower-case letters, digits and hyphens
    name: String,
    /// The parent of the nodes' directories. Default: the current directory, or without --host that of `dbfs up`
    #[arg(value_name = "DIR")]
    directory: Option<PathBuf>,
    /// The host name or address of each node (repeatable), or one for all nodes
    #[arg(long, value_delimiter = ',')]
    host: Vec<String>,
    /// The number of nodes. Default: one for each of several hosts, as many as in `dbfs up`, or 3
    #[arg(long, value_name = "N")]
    nodes: Option<u32>,
    /// The control plane port. Default: 7101
    #[arg(long, value_name = "PORT", requires = "host", value_parser = clap::value_parser!(u16).range(1..))]
    control: Option<u16>,
    /// The data plane port. Default: 7102, or 7201 for nodes that share a host
    #[arg(long, value_name = "PORT", requires = "host", value_parser = clap::value_parser!(u16).range(1..))]
    data: Option<u16>,
    /// A directory for chunks on each node, one for each disk (repeatable). Default: DIR/NAME-N/disk
    #[arg(long, value_name = "PATH", requires = "host")]
    disk: Vec<PathBuf>,
    /// full, or reduced to allow fewer than three nodes
    #[arg(long, value_name = "HOW", requires = "host", hide_possible_values = true)]
    durability: Option<Durability>,
    /// The cluster's location. Replication prefers clusters in different sites
    #[arg(long, value_name = "NAME", value_parser = common::site::parse)]
    site: Option<String>,
    /// The directory of the installation's CA, to issue the identities
    #[arg(long, value_name = "DIR", env = "DBFS_CA_DIR")]
    ca_dir: Option<PathBuf>,
    #[command(flatten)]
    keys: KeyArgs,
    /// Print what would be written
    #[arg(short = 'n', long)]
    dry_run: bool,
}

/// The new nodes with their configuration files, and the commands that start them.
struct AddedCluster {
    nodes: Vec<(String, PathBuf)>,
    start: Vec<String>,
    encrypted: bool,
}

pub(super) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    if let Err(rule) = common::site::check_name(&args.name) {
        return Err(Failure::usage(format!("'{}' is not a valid cluster name", args.name.escape_debug())).hint(rule));
    }
    let added =
        if args.host.is_empty() { add_local(context, &args).await? } else { add_on_hosts(context, &args).await? };
    let nodes = added.nodes.iter().map(|(node, file)| json!({ "node": node, "config": file.display().to_string() }));
    let json = json!({
        "cluster": args.name, "nodes": Vec::from_iter(nodes), "encrypted": added.encrypted, "dry_run": args.dry_run,
    });
    context.console.answer(&json, || {
        let state = if args.dry_run { "would be written" } else { "is written" };
        let mut lines = Vec::from_iter(added.nodes.iter().map(|(_, file)| format!("{} {state}", file.display())));
        if !args.dry_run {
            lines.push(format!("start cluster {}:", args.name));
            lines.extend(added.start.iter().map(|command| format!("  {command}")));
        }
        lines.join("\n")
    })
}

/// Reads the status of the installation, and refuses a name that it has used.
async fn check_name(context: &Context, name: &str) -> Result<Report, Failure> {
    let report = context.connection(None).await?.client.monitoring().report().await?;
    if report.retired_clusters.iter().any(|retired| retired == name) {
        let message = format!("cluster {name} was retired, and its name cannot be used again");
        return Err(Failure::of(ErrorCode::Exists, message).at(name).hint("choose another name"));
    }
    if report.clusters.iter().any(|cluster| cluster.name == name) {
        return Err(clusters::name_taken(name));
    }
    Ok(report)
}

async fn add_local(context: &Context, args: &Args) -> Result<AddedCluster, Failure> {
    let connected = connected_installation(context);
    let named = args.directory.as_deref().map(absolute).transpose()?.map(InstallationDir::new);
    let missing = || {
        Failure::usage("there is no installation of `dbfs up` to add the cluster to")
            .hint("name the nodes' machines with --host, or the directory of `dbfs up` as DIR")
    };
    let home = named.or_else(|| connected.clone()).ok_or_else(missing)?;
    let plan = home.plan()?.ok_or_else(missing)?;
    let running = home.running_processes(&plan).processes;
    let answers = connected.as_ref() == Some(&home) && plan.supernodes.iter().all(|it| running.contains_key(&it.name));
    let installation = if answers { Some(check_name(context, &args.name).await?) } else { None };
    let (plan, cluster) = clusters::extend(context, &home, &plan, &args.name, args.nodes)?;
    let keys = args.keys.choose(context, encrypt::configured_source(context, &home), installation.as_ref()).await?;
    let authority = open_authority(&home.ca())?;
    if !args.dry_run {
        let is_new = |kind: Kind<'_>| matches!(kind, Kind::Chunkserver(own) if own.name == cluster.name);
        create_processes(&home, &authority, &plan, is_new, |config| {
            config.encryption = keys.clone();
            args.site.iter().for_each(|site| config.chunkserver.site.clone_from(site));
        })?;
    }
    Ok(AddedCluster {
        nodes: cluster.nodes.iter().map(|node| (node.name.clone(), home.config(&node.name))).collect(),
        start: vec![format!("dbfs up --detach --data {}", home.path().display())],
        encrypted: keys.is_set(),
    })
}

async fn add_on_hosts(context: &Context, args: &Args) -> Result<AddedCluster, Failure> {
    let hosts = hosts(args)?;
    let parent = absolute(args.directory.as_deref().unwrap_or(Path::new(".")))?;
    let installation = check_name(context, &args.name).await?;
    let mut configs = configure(args, &hosts, &parent, &installation)?;
    let inherited = connected_installation(context).and_then(|home| encrypt::configured_source(context, &home));
    let keys = args.keys.choose(context, inherited, Some(&installation)).await?;
    let file_of = |config: &Config| parent.join(&config.chunkserver.node).join("config.yaml");
    for config in &mut configs {
        config.encryption = keys.clone();
        check_absent(&file_of(config))?;
        match &args.ca_dir {
            Some(ca) => drop(open_authority(ca)?),
            None => check_identity(&config.chunkserver.identity_dir)?,
        }
    }
    if !args.dry_run {
        for (Config { chunkserver: own, .. }, host) in configs.iter().zip(&hosts) {
            create_for_server(&parent.join(&own.node))?;
            issue_identity(args.ca_dir.as_deref(), Role::Chunkserver(args.name.clone()), host, &own.identity_dir)?;
        }
        for config in &configs {
            let heading = format!("Node {} of cluster {}.", config.chunkserver.node, args.name);
            write_config(&file_of(config), &heading, config)?;
        }
    }
    Ok(AddedCluster {
        nodes: configs.iter().map(|config| (config.chunkserver.node.clone(), file_of(config))).collect(),
        start: configs.iter().map(|it| format!("dbfs chunkserver --config {}", file_of(it).display())).collect(),
        encrypted: keys.is_set(),
    })
}

/// The setting `voters` for nodes on `hosts`. Five voters are not fixed where one host might have to hold three.
fn voters(hosts: &[&str]) -> u32 {
    let shares_hosts = hosts.iter().any(|host| hosts.iter().filter(|other| *other == host).count() >= 3);
    if shares_hosts { consensus::VOTERS_AUTOMATIC as u32 } else { voters_setting(hosts.len() as u32) }
}

/// The host of each node.
fn hosts(args: &Args) -> Result<Vec<&str>, Failure> {
    let given = u32::try_from(args.host.len()).unwrap_or(u32::MAX);
    let nodes = args.nodes.unwrap_or(if given > 1 { given } else { NODES_DEFAULT });
    if given > 1 && nodes != given {
        return Err(Failure::usage(format!("{given} hosts are given for {nodes} nodes")).hint("leave out --nodes"));
    }
    Size { supernodes: 3, clusters: 1, nodes }.check(args.durability.unwrap_or_default())?;
    Ok(args.host.iter().map(String::as_str).cycle().take(nodes as usize).collect())
}

/// The configurations of the nodes. The first node founds the group.
fn configure(args: &Args, hosts: &[&str], parent: &Path, installation: &Report) -> Result<Vec<Config>, Failure> {
    let mut used = BTreeSet::from_iter(members(installation).flat_map(|(it, _)| [it.control.clone(), it.data.clone()]));
    let mut configs = Vec::new();
    for (at, host) in hosts.iter().enumerate() {
        let name = format!("{}-{}", args.name, at + 1);
        let (mut control, mut data, mut disks) = (args.control, args.data, args.disk.clone());
        if hosts.iter().filter(|other| *other == host).count() > 1 {
            let earlier = hosts.iter().take(at).filter(|other| *other == host).count();
            let port = |first: u16| {
                u16::try_from(usize::from(first) + earlier).map_err(|_| Failure::usage("the ports exceed 65535"))
            };
            control = Some(port(control.unwrap_or(CONTROL_PORT))?);
            data = Some(port(data.unwrap_or(SHARED_DATA_PORT))?);
            disks.iter_mut().for_each(|disk| disk.push(&name));
        }
        let directory = &parent.join(&name);
        let node = NewNode { cluster: &args.name, name: &name, directory, host, control, data, disks };
        let config = node.configure(installation)?;
        let listen = &config.chunkserver.listen;
        if let Some(address) = [&listen.control, &listen.data].into_iter().find(|it| !used.insert((*it).clone())) {
            let message = format!("another server would have the address {address} too");
            return Err(Failure::of(ErrorCode::Address, message).hint("choose other ports with --control and --data"));
        }
        configs.push(config);
    }
    let join = Vec::from_iter(configs.iter().map(|config| config.chunkserver.listen.control.clone()));
    for (at, Config { chunkserver: own, .. }) in configs.iter_mut().enumerate() {
        (own.join, own.found, own.voters) = (join.clone(), at == 0, voters(hosts));
        args.site.iter().for_each(|site| own.site.clone_from(site));
        if args.durability == Some(Durability::Reduced) {
            own.durability = chunkserver::config::Durability::Reduced;
        }
        own.validate().map_err(|invalid| Failure::of(ErrorCode::Config, invalid.to_string()))?;
    }
    Ok(configs)
}
