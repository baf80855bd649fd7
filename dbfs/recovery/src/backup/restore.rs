//! `dbfs backup restore`: rebuilds stopped groups from a backup.
//!
//! Invariant: every group is verified and staged before the first one changes. In each group, one member receives the
//! backup and becomes the only voter. That member's files are replaced last. If the restore is interrupted before that,
//! the group still counts as lost, so the restore can be repeated.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use cli::output::human;
use common::encryption::MasterKeys;
use consensus::rebuild::{Rebuild, StoppedMember};
use install::local::layout::{Kind, installation_dir};
use install::machine::local::{LocalMachine, StoppedMachine};
use proto::error::ErrorCode;
use raft_server::backup::stored::{Backup, Verified};
use role::backup_failure::to_failure;
use serde_json::json;

use super::restore_store::{self, Request};
use crate::stopped::{Server, commit_rebuild, group_failure};

/// Rebuilds the groups that have lost their metadata, or restores the keys of a key-value store
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Stop all members of a lost group. Then run this on the machine of one member, as the user that runs the server. Without \
--config, it restores the installation of `dbfs up`, or else this machine's `dbfs server`. Nothing is reclaimed until \
`dbfs backup confirm`, and S3 tiers are read-only until `dbfs tier take-over`. To check a backup without restoring it, \
use `dbfs backup test`.

With --kv, the installation must be running. The keys are written into an existing store, which may have any number \
of shards. If that store has lost shards, only those are replaced and refilled.

Examples:
  dbfs backup restore /mnt/backups --config /etc/dbfs/config.yaml
  dbfs backup restore /mnt/backups --kv sessions --into sessions2")]
pub(crate) struct Args {
    /// A backup, or a directory of backups to take the latest from
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// The configuration of a stopped server (repeatable). The first server of each group receives the backup
    #[arg(long, value_name = "FILE")]
    config: Vec<PathBuf>,
    /// The directory of `dbfs up` or `dbfs server`
    #[arg(long, value_name = "DIR", conflicts_with = "config")]
    data: Option<PathBuf>,
    /// Restore only this group: `supernodes` or a cluster (repeatable)
    #[arg(long, value_name = "NAME")]
    group: Vec<String>,
    /// Restore the keys of this key-value store, from the latest backup that has it
    #[arg(long, value_name = "STORE", conflicts_with_all = ["config", "data", "group", "set"])]
    kv: Option<String>,
    /// The store that receives the keys. Default: the store named by --kv
    #[arg(long, value_name = "STORE", requires = "kv", conflicts_with_all = ["config", "data", "group", "set"])]
    into: Option<String>,
    /// Restore only the keys that belong to this shard of the receiving store (repeatable). Default: its lost shards,
    /// or all if none is lost
    #[arg(long, value_name = "N", requires = "kv", conflicts_with_all = ["config", "data", "group", "set"])]
    shard: Vec<u32>,
    /// The file with the master key of an encrypted backup. Default: the keys of the server or of `dbfs up`
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Restore an encrypted backup even if the server has no master key
    #[arg(long, requires = "key_file", conflicts_with = "kv")]
    unencrypted: bool,
    /// Also roll back groups that still have metadata. With --kv: write into a store that has keys
    #[arg(long)]
    force: bool,
    /// Override a configuration key (repeatable)
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Print what would be done
    #[arg(short = 'n', long)]
    dry_run: bool,
}

struct GroupRestore {
    group: String,
    rebuild: Rebuild,
    followers: Vec<StoppedMember>,
    delegation_trust: Duration,
}

pub(super) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    if let Some(store) = &args.kv {
        let into = args.into.as_ref().unwrap_or(store);
        let (directory, key_file) = (&args.directory, args.key_file.as_deref());
        let request =
            Request { directory, key_file, store, into, shards: &args.shard, force: args.force, dry_run: args.dry_run };
        return restore_store::run(context, &request).await;
    }
    let console = &context.console;
    let latest = super::list::latest_in(&args.directory)?;
    let backup = Backup::open(&latest).map_err(to_failure)?;
    let machine = find_machine(context, &args)?;
    let plan = plan(context, &args, &backup, machine.as_ref()).await?;
    let names =
        plan.iter().map(|one| format!("{} on {}", one.group, one.rebuild.name())).collect::<Vec<_>>().join(", ");
    let groups: Vec<_> = plan.iter().map(|one| json!({ "group": one.group, "node": one.rebuild.name() })).collect();
    console.warn(&format!("changes to these groups after {} will be lost", human::date(backup.created())));
    if !backup.manifest.stores.is_empty() {
        console.message("Key-value stores keep their files. If a store is lost too, restore it afterwards with --kv.");
    }
    if !args.dry_run {
        context.confirm(format!("Restore {names} from {}?", latest.display())).await?;
        for GroupRestore { rebuild, followers, delegation_trust, .. } in plan {
            followers.iter().try_for_each(|member| member.follow(&rebuild)).map_err(group_failure)?;
            commit_rebuild(rebuild, delegation_trust).await?;
        }
        console.message(
            "Start the servers. `dbfs backup report` then lists the affected files. Nothing is reclaimed until \
             `dbfs backup confirm`, and S3 tiers are read-only until `dbfs tier take-over`.",
        );
    }
    let json = json!({ "path": latest.display().to_string(), "groups": groups, "dry_run": args.dry_run });
    console.answer(&json, || format!("{} {names}", if args.dry_run { "would restore" } else { "restored" }))
}

/// The machine of `dbfs server`, unless the arguments mean other servers.
fn find_machine(context: &Context, args: &Args) -> Result<Option<StoppedMachine>, Failure> {
    if !args.config.is_empty() || installation_dir(context, args.data.clone()).is_ok_and(|home| home.exists()) {
        return Ok(None);
    }
    let machine = LocalMachine::find(context, args.data.as_deref());
    if machine.is_some() && !args.set.is_empty() {
        return Err(Failure::usage("--set does not apply to `dbfs server`").hint("use a DBFS__ variable"));
    }
    machine.map(|machine| machine.open_stopped(context)).transpose()
}

async fn plan(
    context: &Context,
    args: &Args,
    backup: &Backup,
    machine: Option<&StoppedMachine>,
) -> Result<Vec<GroupRestore>, Failure> {
    let mut files: BTreeMap<&str, Verified> = BTreeMap::new();
    for group in backup.manifest.groups.iter().filter(|group| args.group.is_empty() || args.group.contains(&group.name))
    {
        files.insert(&group.name, backup.verify(group).map_err(to_failure)?);
    }
    let keys = args.key_file.as_deref().map(MasterKeys::read_file).transpose()?;
    let (mut plan, mut skipped) = (Vec::new(), Vec::new());
    for (group, servers) in servers(context, args, machine)? {
        let mut followers = match open_lost(context, &servers, args.force).await? {
            Ok(members) => members,
            Err(reason) => {
                skipped.push(format!("{group}: {reason}"));
                continue;
            }
        };
        let file = files.remove(group.as_str()).ok_or_else(|| {
            Failure::of(ErrorCode::ClusterNotFound, format!("the backup does not contain cluster {group}"))
                .hint("use another backup, or select the other groups with --group")
        })?;
        let file = file.unlock(keys.as_ref().or_else(|| followers.first()?.master_keys()))?;
        let is_plain = followers.first().is_some_and(|member| member.master_keys().is_none());
        if file.sealed_with.is_some() && is_plain && !args.unencrypted {
            return Err(Failure::of(
                ErrorCode::MasterKey,
                format!("the backup is encrypted, but {group} would not be"),
            )
            .hint("set encryption.key_file in the server's configuration, or use --unencrypted"));
        }
        followers.iter().try_for_each(|member| member.check_group(file.group)).map_err(group_failure)?;
        let rebuild = followers.remove(0).prepare(Some(file)).await.map_err(group_failure)?;
        let delegation_trust = servers.iter().map(Server::delegation_trust).max().unwrap_or_default();
        plan.push(GroupRestore { group, rebuild, followers, delegation_trust });
    }
    if plan.is_empty() {
        return Err(Failure::of(ErrorCode::Exists, format!("no group is lost ({})", skipped.join("; "))).hint(
            "`dbfs node recover` rebuilds a group from a survivor; to roll back, stop the group and use --force",
        ));
    }
    skipped.iter().for_each(|reason| context.console.message(&format!("Skipping {reason}.")));
    Ok(plan)
}

/// Opens the members of one group if the group is lost or `force` is set. Otherwise returns `Ok(Err(..))` with the
/// reason why the group does not count as lost.
async fn open_lost(
    context: &Context,
    servers: &[Server],
    force: bool,
) -> Result<Result<Vec<StoppedMember>, String>, Failure> {
    let mut members = Vec::new();
    for server in servers {
        let member = match server.open(context).await {
            Err(failure) if !force && failure.code == ErrorCode::DataDirInUse => {
                return Ok(Err("a member is running".to_owned()));
            }
            opened => opened?,
        };
        if !force && member.find_loss().map_err(group_failure)?.is_none() {
            return Ok(Err(format!("{} still has its metadata", member.name())));
        }
        members.push(member);
    }
    Ok(Ok(members))
}

/// The selected servers, by group. No list is empty.
fn servers(
    context: &Context,
    args: &Args,
    machine: Option<&StoppedMachine>,
) -> Result<BTreeMap<String, Vec<Server>>, Failure> {
    let hint = "name the configuration of a server with --config, or its directory with --data";
    let mut files = args.config.clone();
    if files.is_empty() && machine.is_none() {
        let home = installation_dir(context, args.data.clone())?;
        let absent = || Failure::usage(format!("there is no installation in {}", home.path().display())).hint(hint);
        let plan = home.plan()?.ok_or_else(absent)?;
        let members = plan.processes().into_iter().filter(|(_, kind, _)| *kind != Kind::Gateway);
        files = members.map(|(process, ..)| home.config(&process.name)).collect();
    }
    let mut groups: BTreeMap<String, Vec<Server>> = BTreeMap::new();
    let mut servers = machine.map(|machine| Server::of_machine(&machine.configs, &args.group)).unwrap_or_default();
    for file in files {
        servers.extend(Server::load(context, &file, &args.set, &args.group)?);
    }
    for server in servers {
        groups.entry(server.group.clone()).or_default().push(server);
    }
    match args.group.iter().find(|group| !groups.contains_key(*group)) {
        Some(group) => Err(Failure::usage(format!("no configuration belongs to {group}")).hint(hint)),
        None if groups.is_empty() => Err(Failure::usage("no configuration names a data_dir").hint(hint)),
        None => Ok(groups),
    }
}
