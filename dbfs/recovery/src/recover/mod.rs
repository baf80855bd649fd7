//! `dbfs node recover`: makes a working group from one surviving member.
//!
//! This file has the arguments and the steps that all forms share. [`command`] has the forms for stopped servers, and
//! [`running`] has the form for a machine whose `dbfs server` runs.

mod command;
mod running;

use std::cmp::Reverse;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use cli::context::Context;
use cli::output::console::Console;
use cli::output::failure::Failure;
use cli::process::own_program;
use common::ids::LogEntryId;
use consensus::rebuild::{Rebuild, StoppedMember};
use install::machine::local::LocalMachine;
use proto::error::ErrorCode;
use serde::Serialize;

use crate::stopped::{Server, commit_rebuild, group_failure};
pub(crate) use command::run;

/// Makes a working group from one surviving supernode or node, after the majority is lost.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Changes that never reached the survivor are lost, even if they were acknowledged. If the other members are merely \
offline, start them instead.

Run this on a surviving machine of `dbfs server`, as root or as the server's user. While the server runs, the command \
recovers only the groups that have lost their majority, and the other survivors rejoin by themselves.

If the server is stopped, or with --config, stop all members of the group first. If several survive, use the one for \
which -n shows the highest term and entry. A stopped `dbfs server` recovers both the supernodes and its cluster, \
unless --group selects one.

Examples:
  sudo dbfs node recover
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

/// The members that may run during a rebuild.
#[derive(Clone, Copy)]
enum Others {
    Stopped,
    MinorityRuns,
}

/// The result for one group.
#[derive(Serialize)]
struct Outcome {
    group: String,
    node: String,
    term: u64,
    entry: u64,
    fenced: Vec<String>,
    dry_run: bool,
}

impl Outcome {
    fn of(group: &str, rebuild: &Rebuild, dry_run: bool) -> Self {
        let LogEntryId { term, index } = rebuild.last_entry();
        let node = rebuild.name().to_owned();
        Self { group: group.to_owned(), node, term, entry: index.get(), fenced: rebuild.fenced(), dry_run }
    }

    fn describe_plan(&self) -> String {
        let Self { group, node, term, entry, .. } = self;
        format!("{node} can recover {group} up to term {term}, entry {entry}")
    }

    fn describe_stopped(&self) -> String {
        let Self { group, node, .. } = self;
        match self.dry_run {
            true => self.describe_plan(),
            false => format!(
                "recovered {group} from {node}: start it, then the other members, then run `dbfs backup report`"
            ),
        }
    }
}

impl Args {
    /// If root runs the command for another user's `dbfs server`, replaces this process with the same command of that
    /// user, who must own the new files. Returns if there is no such server.
    pub fn switch_to_server_user(&self, context: &Context) -> Result<(), Failure> {
        if self.config.is_some() || !rustix::process::geteuid().is_root() {
            return Ok(());
        }
        let Some(machine) = LocalMachine::find(context, self.data.as_deref()) else { return Ok(()) };
        let Some(owner) = machine.path().metadata().ok().filter(|found| found.uid() != 0) else { return Ok(()) };
        let options = &context.options;
        let switches =
            [("--dry-run", self.dry_run), ("--yes", options.yes), ("--json", options.json), ("--quiet", options.quiet)];
        // The user may be unable to reach this program by its path.
        let mut command = Command::new(own_program());
        command.arg0("dbfs").args(["node", "recover", "--data"]).arg(machine.path());
        command.args(self.group.iter().map(|group| format!("--group={group}")));
        command.args(switches.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag)));
        command.uid(owner.uid()).gid(owner.gid()).current_dir("/").env_clear();
        // `encryption.key_command` may name a program without its directory.
        command.envs(context.environment.pairs().filter(|(name, _)| name.starts_with("DBFS__") || name == "PATH"));
        Err(Failure::local("cannot run", Path::new(own_program()), &command.exec()))
    }
}

fn no_such_member() -> Failure {
    Failure::usage("the machine has no such member").hint("check --group, and mount its disks")
}

/// Those of `members` that have metadata, the latest log first. Fails if there is none, or if the group is alive.
async fn rank<'a>(context: &Context, members: &[&'a Server], others: Others) -> Result<Vec<&'a Server>, Failure> {
    let mut usable = Vec::new();
    let mut failures = Vec::new();
    for member in members {
        match open(context, member, others).await?.prepare(None).await.map_err(group_failure) {
            Ok(rebuild) => usable.push((rebuild.last_entry(), *member)),
            Err(failure) if failure.code == ErrorCode::ClusterAlive => return Err(failure),
            Err(failure) => failures.push(failure),
        }
    }
    if let Some(failure) = failures.pop().filter(|_| usable.is_empty()) {
        return Err(failure);
    }
    usable.sort_by_key(|(last_entry, _)| Reverse(*last_entry));
    Ok(usable.into_iter().map(|(_, member)| member).collect())
}

async fn open(context: &Context, server: &Server, others: Others) -> Result<StoppedMember, Failure> {
    let member = Box::pin(server.open(context)).await?;
    Ok(match others {
        Others::Stopped => member,
        Others::MinorityRuns => member.beside_minority(),
    })
}

async fn prepare(context: &Context, server: &Server, others: Others) -> Result<Rebuild, Failure> {
    open(context, server, others).await?.prepare(None).await.map_err(group_failure)
}

fn warn_of_loss(console: &Console, outcome: &Outcome) {
    console.warn(&format!(
        "changes that never reached {} will be lost, even acknowledged ones; if a majority of the group still has its \
         metadata, start it instead",
        outcome.node
    ));
    if !outcome.fenced.is_empty() {
        let fenced = console.name(&outcome.fenced.join(", "));
        console.message(&format!("Fenced until they rejoin with the survivor's data: {fenced}"));
    }
}

/// `followers` are fenced at once, because they start together with the survivor.
async fn commit(context: &Context, server: &Server, followers: &[&Server], rebuild: Rebuild) -> Result<(), Failure> {
    for follower in followers {
        Box::pin(follower.open(context)).await?.follow(&rebuild).map_err(group_failure)?;
    }
    commit_rebuild(rebuild, server.delegation_trust()).await
}
