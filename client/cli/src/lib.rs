//! The `dbfs` commands that talk to an installation, one file per command. Each is a thin layer over the `client`
//! library.
//!
//! Contract with users and scripts: stdout carries only the result, and everything else goes to stderr. Every command
//! supports `--json`. Errors are `error[CODE]: message` with a hint. Exit codes are defined in [`Exit`].
//! Secrets never come from arguments.
//!
//! This crate implements the command line and its output; `client` implements the operations. Read [`Command`] first,
//! then `connection.rs`, then `commands/upload.rs`.

pub mod context;
pub mod logs;
pub mod options;
pub mod process;

mod assignments;
pub mod certificates;
pub mod connection;
pub mod encryption;
mod environment_file;
pub mod first_contact;
mod lasting_login;
pub mod secret;
mod single_sign_on;

pub mod commands;
pub mod output;
mod transfer;

pub use commands::bucket::deletion::purge as purge_bucket;
pub use commands::bucket::options::parse_settings as parse_bucket_settings;
pub use transfer::local_target::set_time_if;
pub use transfer::remote::Remote;

#[cfg(test)]
#[path = "../../src/health/fixture.rs"]
mod fixture;
#[cfg(test)]
mod fuzz;

use std::time::Duration;

#[cfg(test)]
use client::names;
use commands::{
    append, apply, audit, bucket, check, cluster, cp, delete, download, du, erasure, explain, grant, group, heal,
    invite, key, kv, leader, lease, list, locate, login, mkdir, mv, node, placement, rebalance, replication, scrub,
    search, share, snapshot, stat, status, sync, tier, top, trash, update, upload, user, versions, watch, webhook,
};
use context::Context;
use futures::future::BoxFuture;
use output::failure::{Exit, Failure};

/// How long a transfer may take to stop after Ctrl-C. In this time it aborts the upload, or saves the state needed to
/// resume.
pub const TRANSFER_GRACE: Duration = Duration::from_secs(15);

/// The commands that connect to an installation.
#[derive(Clone, Debug, clap::Subcommand)]
#[allow(missing_docs, reason = "clap takes the help texts from each command's argument struct")]
pub enum Command {
    #[command(visible_alias = "put")]
    Upload(upload::Args),
    #[command(visible_alias = "get")]
    Download(download::Args),
    Sync(sync::Args),
    Check(check::Args),
    #[command(visible_alias = "ls")]
    List(list::Args),
    #[command(visible_alias = "find")]
    Search(search::Args),
    Update(update::Args),
    Append(append::Args),
    #[command(visible_alias = "rm")]
    Delete(delete::Args),
    Trash(trash::Args),
    Versions(versions::Args),
    Snapshot(snapshot::Args),
    Watch(watch::Args),
    Cp(cp::Args),
    Mv(mv::Args),
    Mkdir(mkdir::Args),
    Stat(stat::Args),
    Du(du::Args),
    Cat(download::CatArgs),
    Placement(placement::Args),
    Locate(locate::Args),
    Kv(kv::Args),
    Status(status::Args),
    Top(top::Args),
    Leader(leader::Args),
    Invite(invite::Args),
    Lease(lease::Args),
    Login(login::Args),
    Logout(login::LogoutArgs),
    /// Shows the current user and their storage usage
    Whoami,
    User(user::Args),
    Bucket(bucket::Args),
    Group(group::Args),
    Grant(grant::Args),
    Key(key::Args),
    Share(share::Args),
    Audit(audit::Args),
    Apply(apply::Args),
    /// Parsed by the crate `install`, which adds the subcommand that writes the files of new nodes.
    #[command(skip)]
    Cluster(cluster::Verb),
    /// Parsed by the `dbfs` crate, which adds the subcommands that run on the node's own machine.
    #[command(skip)]
    Node(node::Verb),
    Replication(replication::Args),
    Tier(tier::Args),
    Webhook(webhook::Args),
    Erasure(erasure::Args),
    Heal(heal::Args),
    Rebalance(rebalance::Args),
    Scrub(scrub::Args),
    Explain(explain::Args),
    /// Shows the program version and the protocol version
    Version,
}

/// How long `command` may take to stop after a signal.
pub const fn grace(command: &Command) -> Duration {
    match command {
        Command::Upload(_)
        | Command::Download(_)
        | Command::Sync(_)
        | Command::Update(_)
        | Command::Append(_)
        | Command::Cp(_)
        | Command::Mv(_) => TRANSFER_GRACE,
        Command::Watch(_) => watch::GRACE,
        _ => Duration::ZERO,
    }
}

/// Whether `command` changes something. Such a command continues even if no process reads its output. Also true for
/// `check`, which must run to the end because its result is its exit status.
const fn changes_something(command: &Command) -> bool {
    match command {
        Command::Trash(args) => args.changes_something(),
        Command::Versions(args) => args.changes_something(),
        Command::Snapshot(args) => args.changes_something(),
        Command::Bucket(args) => args.changes_something(),
        Command::Group(args) => args.changes_something(),
        Command::Grant(args) => args.changes_something(),
        Command::Key(args) => args.changes_something(),
        Command::Kv(args) => args.changes_something(),
        Command::Lease(args) => args.changes_something(),
        Command::Share(args) => args.changes_something(),
        Command::Apply(args) => args.changes_something(),
        Command::Rebalance(args) => args.changes_something(),
        Command::Replication(args) => args.changes_something(),
        Command::Tier(args) => args.changes_something(),
        Command::Webhook(args) => args.changes_something(),
        Command::Cluster(verb) => verb.changes_something(),
        Command::Node(verb) => verb.changes_something(),
        Command::List(_)
        | Command::Search(_)
        | Command::Watch(_)
        | Command::Stat(_)
        | Command::Du(_)
        | Command::Cat(_)
        | Command::Placement(_)
        | Command::Erasure(_)
        | Command::Locate(_)
        | Command::Status(_)
        | Command::Top(_)
        | Command::Leader(_)
        // A token that nobody reads is useless.
        | Command::Invite(_)
        | Command::Whoami
        | Command::Audit(_)
        | Command::Explain(_)
        | Command::Version => false,
        _ => true,
    }
}

/// Runs `command` until it ends or the context's shutdown fires.
/// Errors: the failure of the command. After a shutdown the exit code is 130, whatever the failure.
///
/// The future is boxed, so that its code is generated in this crate and not again in each caller.
pub fn run(context: &Context, command: Command) -> BoxFuture<'_, Result<(), Failure>> {
    if changes_something(&command) {
        context.console.only_reports();
    }
    let grace = grace(&command);
    Box::pin(run_interruptible(context, Some(grace), dispatch(context, command)))
}

/// Runs `work` with a command's signal handling. After a signal, `work` has `grace` to stop; `None` means no limit.
/// Errors: the failure of `work`. After the signal the exit code is 130, whatever the failure.
pub async fn run_interruptible(
    context: &Context,
    grace: Option<Duration>,
    work: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    let result = tokio::select! {
        biased;
        result = Box::pin(work) => result,
        () = async {
            context.shutdown.triggered().await;
            match grace {
                Some(grace) => context.seams.clock.sleep(grace).await,
                None => std::future::pending().await,
            }
        } => Err(Failure::interrupted()),
    };
    match result {
        Ok(()) => context.console.finish(),
        Err(mut failure) => {
            // Flushes the results that the command produced before it failed.
            let _ = context.console.flush();
            if context.shutdown.is_triggered() && !failure.is_silent() {
                failure.exit = Exit::Interrupted;
            }
            Err(context.explain_login_failure(failure))
        }
    }
}

async fn dispatch(context: &Context, command: Command) -> Result<(), Failure> {
    match command {
        Command::Upload(args) => upload::run(context, args).await,
        Command::Download(args) => download::run(context, args).await,
        Command::Sync(args) => sync::run(context, args).await,
        Command::Check(args) => check::run(context, args).await,
        Command::List(args) => list::run(context, args).await,
        Command::Search(args) => search::run(context, args).await,
        Command::Update(args) => update::run(context, args).await,
        Command::Append(args) => append::run(context, args).await,
        Command::Delete(args) => delete::run(context, args).await,
        Command::Trash(args) => trash::run(context, args).await,
        Command::Versions(args) => versions::run(context, args).await,
        Command::Snapshot(args) => snapshot::run(context, args).await,
        Command::Watch(args) => watch::run(context, args).await,
        Command::Cp(args) => cp::run(context, args).await,
        Command::Mv(args) => mv::run(context, args).await,
        Command::Mkdir(args) => mkdir::run(context, args).await,
        Command::Stat(args) => stat::run(context, args).await,
        Command::Du(args) => du::run(context, args).await,
        Command::Cat(args) => download::cat(context, args).await,
        Command::Placement(args) => placement::run(context, args).await,
        Command::Locate(args) => locate::run(context, args).await,
        Command::Kv(args) => kv::run(context, args).await,
        Command::Status(args) => status::run(context, args).await,
        Command::Top(args) => top::run(context, args).await,
        Command::Invite(args) => invite::run(context, args).await,
        Command::Leader(args) => leader::run(context, args).await,
        Command::Lease(args) => lease::run(context, args).await,
        Command::Login(args) => login::run(context, args).await,
        Command::Logout(args) => login::logout(context, args).await,
        Command::Whoami => user::whoami(context).await,
        Command::User(args) => user::run(context, args).await,
        Command::Bucket(args) => bucket::run(context, args).await,
        Command::Group(args) => group::run(context, args).await,
        Command::Grant(args) => grant::run(context, args).await,
        Command::Key(args) => key::run(context, args).await,
        Command::Share(args) => share::run(context, args).await,
        Command::Audit(args) => audit::run(context, args).await,
        Command::Apply(args) => apply::run(context, args).await,
        Command::Cluster(verb) => cluster::run(context, verb).await,
        Command::Node(verb) => node::run(context, verb).await,
        Command::Replication(args) => replication::run(context, args).await,
        Command::Tier(args) => tier::run(context, args).await,
        Command::Webhook(args) => webhook::run(context, args).await,
        Command::Erasure(args) => erasure::run(context, args).await,
        Command::Heal(args) => heal::run(context, args).await,
        Command::Rebalance(args) => rebalance::run(context, args).await,
        Command::Scrub(args) => scrub::run(context, args).await,
        Command::Explain(args) => explain::run(context, &args),
        Command::Version => print_version(context),
    }
}

fn print_version(context: &Context) -> Result<(), Failure> {
    let (version, protocol) = (env!("CARGO_PKG_VERSION"), proto::PROTOCOL_VERSION);
    let json = serde_json::json!({
        "version": version, "protocol": protocol, "protocol_min": proto::PROTOCOL_VERSION_MIN,
    });
    context.console.answer(&json, || format!("dbfs {version} (protocol {protocol})"))
}
