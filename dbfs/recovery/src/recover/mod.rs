//! `dbfs node recover`: makes a working group from one surviving member.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::PathBuf;

use cli::context::Context;
use cli::output::failure::Failure;
use install::machine::local::LocalMachine;
use serde_json::{Value, json};

use crate::stopped::{Server, commit_rebuild, group_failure};

/// Makes a working group from one stopped supernode or node, after the majority has lost its metadata.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Stop all members of the group. Then run this on the survivor's machine, as the user that runs the server. Changes that \
never reached the survivor are lost, even if they were acknowledged. If several members survive, use the one for which \
-n shows the highest term and entry.

Without --config, it recovers the supernodes and the cluster from this machine's `dbfs server`.

Examples:
  sudo -u dbfs dbfs node recover
  dbfs node recover --config /etc/dbfs/config.yaml")]
pub struct Args {
    /// The configuration file of the survivor
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The data directory of `dbfs server`
    #[arg(long, value_name = "DIR", conflicts_with = "config")]
    data: Option<PathBuf>,
    /// Recover only this group: `supernodes` or the cluster's name
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// Override a configuration key (repeatable)
    #[arg(long, value_name = "KEY=VALUE", requires = "config")]
    set: Vec<String>,
    /// Print what would be done
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(super) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let Some(file) = &args.config else { return recover_machine(context, &args).await };
    let servers = Server::load(context, file, &args.set, args.group.as_slice())?;
    let [server] = servers.as_slice() else {
        let message = format!("{} configures {} matching servers", file.display(), servers.len());
        return Err(Failure::usage(message).hint("use the survivor's configuration, and select one role with --group"));
    };
    let (json, text) = recover(context, server, &[], args.dry_run).await?;
    context.console.answer(&json, || text)
}

/// Recovers each group from the machine's member with the latest log.
async fn recover_machine(context: &Context, args: &Args) -> Result<(), Failure> {
    let machine = LocalMachine::find(context, args.data.as_deref()).ok_or_else(|| {
        Failure::usage("cannot find a `dbfs server` on this machine")
            .hint("name its directory with --data, or the configuration of another server with --config")
    })?;
    let machine = machine.open_stopped(context)?;
    let servers = Server::of_machine(&machine.configs, args.group.as_slice());
    if servers.is_empty() {
        return Err(Failure::usage("the machine has no such member").hint("check --group, and mount its disks"));
    }
    let mut plan = Vec::new();
    for group in BTreeSet::from_iter(servers.iter().map(|server| &server.group)) {
        let members = Vec::from_iter(servers.iter().filter(|server| server.group == *group));
        plan.push(rank(context, &members).await?);
    }
    for members in plan {
        if let Some((survivor, followers)) = members.split_first() {
            let (json, text) = recover(context, survivor, followers, args.dry_run).await?;
            context.console.item(&json, || text)?;
        }
    }
    Ok(())
}

/// Those of `members` that have metadata, the latest log first. Fails if there is none.
async fn rank<'a>(context: &Context, members: &[&'a Server]) -> Result<Vec<&'a Server>, Failure> {
    let mut usable = Vec::new();
    let mut failures = Vec::new();
    for member in members {
        match member.open(context).await?.prepare(None).await {
            Ok(rebuild) => usable.push((rebuild.last_entry(), *member)),
            Err(error) => failures.push(group_failure(error)),
        }
    }
    if let Some(failure) = failures.pop().filter(|_| usable.is_empty()) {
        return Err(failure);
    }
    usable.sort_by_key(|(last_entry, _)| Reverse(*last_entry));
    Ok(usable.into_iter().map(|(_, member)| member).collect())
}

/// `followers` are fenced at once, because they start together with the survivor. Returns the result as JSON and as
/// text.
async fn recover(
    context: &Context,
    server: &Server,
    followers: &[&Server],
    dry_run: bool,
) -> Result<(Value, String), Failure> {
    let console = &context.console;
    let rebuild = server.open(context).await?.prepare(None).await.map_err(group_failure)?;
    let (group, name, fenced, (term, entry)) =
        (&server.group, rebuild.name().to_owned(), rebuild.fenced(), rebuild.last_entry());
    console.warn(&format!(
        "changes that never reached {name} will be lost, even acknowledged ones; if a majority of the group still has \
         its metadata, start it instead"
    ));
    if !fenced.is_empty() {
        console.message(&format!(
            "Fenced until they rejoin with the survivor's data: {}",
            console.name(&fenced.join(", "))
        ));
    }
    if !dry_run {
        context.confirm(format!("Make {name} the only member of {group}?")).await?;
        for follower in followers {
            follower.open(context).await?.follow(&rebuild).map_err(group_failure)?;
        }
        commit_rebuild(rebuild, server.delegation_trust()).await?;
    }
    let json = json!({
        "group": group, "node": name, "term": term, "entry": entry.get(), "fenced": fenced, "dry_run": dry_run,
    });
    let text = match dry_run {
        true => format!("{name} can recover {group} up to term {term}, entry {entry}"),
        false => {
            format!("recovered {group} from {name}: start it, then the other members, then run `dbfs backup report`")
        }
    };
    Ok((json, text))
}
