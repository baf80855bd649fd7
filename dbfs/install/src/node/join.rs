//! `dbfs node join`: writes the identity and configuration of a new node or supernode.
//!
//! Changes nothing in the installation. The node joins when it is started.

use std::path::{Path, PathBuf};

use chunkserver::config::Durability;
use cli::context::Context;
use cli::output::failure::Failure;
use client::names::{Member, Report};
use common::tls::Role;
use proto::SUPERNODES;
use proto::error::ErrorCode;
use role::config::Config;
use serde_json::json;

use super::new_server::{KeyArgs, NewNode, check_absent, issue_identity};
use crate::local::encrypt::configured_source;
use crate::local::layout::{absolute, connected_installation};
use crate::local::provision::{create_for_server, write_config};
use crate::machine::record::endpoint;

const SUPERNODE_PORT: u16 = 7001;

/// Writes the identity and configuration for a new node or supernode.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Run this on the new machine after `dbfs login`. The addresses of the cluster and the supernodes are read from the \
installation. If the CA key is on another machine, run `dbfs cert issue` there, copy the identity to DIR/identity, \
and omit --ca-dir.

Examples:
  dbfs node join alpha a4 /srv/dbfs --host 10.0.0.4 --ca-dir ca --disk /disks/1
  dbfs chunkserver --config /srv/dbfs/config.yaml

  dbfs node join supernodes s4 /srv/dbfs --host 10.0.1.4 --ca-dir ca
  dbfs supernode --config /srv/dbfs/config.yaml")]
pub struct Args {
    /// The cluster to join, or `supernodes`
    cluster: String,
    /// The name of the new node
    name: String,
    /// The directory for its configuration, identity and metadata
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// The host name or address at which other servers reach this machine
    #[arg(long)]
    host: String,
    /// The control plane port. Default: 7101, or 7001 for a supernode
    #[arg(long, value_name = "PORT")]
    control: Option<u16>,
    /// The data plane port. Default: 7102
    #[arg(long, value_name = "PORT")]
    data: Option<u16>,
    /// A directory for chunks, one for each disk (repeatable). Default: DIR/disk
    #[arg(long, value_name = "PATH")]
    disk: Vec<PathBuf>,
    /// The directory of the installation's CA, to issue the identity
    #[arg(long, value_name = "DIR", env = "DBFS_CA_DIR")]
    ca_dir: Option<PathBuf>,
    #[command(flatten)]
    keys: KeyArgs,
    /// Print what would be written
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let directory = absolute(&args.directory)?;
    let file = directory.join("config.yaml");
    check_absent(&file)?;
    let report = context.connection(None).await?.client.monitoring().report().await?;
    let (mut config, role, command, heading) = if args.cluster == SUPERNODES {
        let config = configure_supernode(&args, &directory, &report)?;
        (config, Role::Supernode, "supernode", format!("Supernode {}.", args.name))
    } else {
        let config = configure_node(&args, &directory, &report)?;
        let heading = format!("Node {} of cluster {}.", args.name, args.cluster);
        (config, Role::Chunkserver(args.cluster.clone()), "chunkserver", heading)
    };
    let inherited = connected_installation(context).and_then(|home| configured_source(context, &home));
    config.encryption = args.keys.choose(context, inherited, Some(&report)).await?;
    if !args.dry_run {
        create_for_server(&directory)?;
        issue_identity(args.ca_dir.as_deref(), role, &args.host, &directory.join("identity"))?;
        write_config(&file, &heading, &config)?;
    }
    let path = file.display().to_string();
    let json = json!({ "node": args.name, "cluster": args.cluster, "config": path, "dry_run": args.dry_run });
    context.console.answer(&json, || match args.dry_run {
        true => format!("{path} would be written"),
        false => format!("{path} is written; start the node: dbfs {command} --config {path}"),
    })
}

fn check_name<'a>(args: &Args, mut members: impl Iterator<Item = &'a Member>) -> Result<(), Failure> {
    if members.any(|member| member.name == args.name) {
        let message = format!("node {}/{} already exists", args.cluster, args.name);
        return Err(Failure::of(ErrorCode::Exists, message).at(&args.name).hint("choose another name"));
    }
    Ok(())
}

fn configure_supernode(args: &Args, directory: &Path, report: &Report) -> Result<Config, Failure> {
    let names = &report.names;
    if args.data.is_some() || !args.disk.is_empty() {
        return Err(Failure::usage("a supernode stores no chunks: leave out --data and --disk"));
    }
    check_name(args, names.members.iter())?;
    let mut config = Config::default();
    let own = &mut config.supernode;
    own.name.clone_from(&args.name);
    own.data_dir = directory.join("data");
    own.identity_dir = directory.join("identity");
    own.listen = endpoint(&args.host, args.control.unwrap_or(SUPERNODE_PORT));
    own.join = names.members.iter().map(|member| member.control.clone()).collect();
    own.voters = if report.supernodes_have_automatic_voters { 0 } else { names.voters_wanted };
    own.validate().map_err(|invalid| Failure::of(ErrorCode::Config, invalid.to_string()))?;
    Ok(config)
}

fn configure_node(args: &Args, directory: &Path, report: &Report) -> Result<Config, Failure> {
    let unknown =
        || Failure::of(ErrorCode::ClusterNotFound, format!("there is no cluster {}", args.cluster)).at(&args.cluster);
    let cluster = report.clusters.iter().find(|cluster| cluster.name == args.cluster).ok_or_else(unknown)?;
    check_name(args, cluster.nodes.iter().map(|node| &node.member))?;
    let (host, control, data, disks) = (args.host.as_str(), args.control, args.data, args.disk.clone());
    let node = NewNode { cluster: &args.cluster, name: &args.name, directory, host, control, data, disks };
    let mut config = node.configure(report)?;
    let own = &mut config.chunkserver;
    own.join = cluster.nodes.iter().map(|node| node.member.control.clone()).collect();
    if cluster.voters_wanted == 0 {
        let message = format!("cluster {} has not reported its number of voters", cluster.name);
        return Err(Failure::of(ErrorCode::Config, message).hint("start a majority of its voters, and try again"));
    }
    own.voters = report.safety_of(&cluster.name).voters_configured.unwrap_or_default();
    if report.safety_of(&cluster.name).automatic_durability {
        own.durability = Durability::Automatic;
    } else if cluster.durability.reduced {
        own.durability = Durability::Reduced;
    }
    own.validate().map_err(|invalid| Failure::of(ErrorCode::Config, invalid.to_string()))?;
    Ok(config)
}
