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
    invite, key, kv, leader, lease, list, locate, login, mkdir, mv, node, placement, quota, rebalance, replication,
    scrub, search, share, snapshot, stat, status, sync, tier, top, trash, update, upload, user, versions, watch,
    webhook,
};
use context::Context;
use futures::future::BoxFuture;
use output::failure::{Exit, Failure};

/// How long a transfer may take to stop after Ctrl-C. In this time it aborts the upload, or saves the state needed to
/// resume.
pub const TRANSFER_GRACE: Duration = Duration::from_secs(15);

/// The commands that connect to an installation.
#[derive(Clone, Debug, clap::Subcommand)]
#[allow(missing_docs, reason = "clap takes the help texts from each command's argument type")]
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
    #[command(subcommand)]
    Trash(trash::Verb),
    #[command(subcommand)]
    Versions(versions::Verb),
    #[command(subcommand)]
    Snapshot(snapshot::Verb),
    Watch(watch::Args),
    Cp(cp::Args),
    Mv(mv::Args),
    Mkdir(mkdir::Args),
    Stat(stat::Args),
    Du(du::Args),
    Cat(download::CatArgs),
    Placement(placement::Args),
    Locate(locate::Args),
    #[command(subcommand)]
    Kv(kv::Verb),
    Status(status::Args),
    Top(top::Args),
    Leader(leader::Args),
    Invite(invite::Args),
    #[command(subcommand)]
    Lease(lease::Verb),
    Login(login::Args),
    Logout(login::LogoutArgs),
    /// Shows the current user and their storage usage
    Whoami,
    #[command(subcommand)]
    User(user::Verb),
    #[command(subcommand)]
    Bucket(bucket::Verb),
    #[command(subcommand)]
    Quota(quota::Verb),
    #[command(subcommand)]
    Group(group::Verb),
    #[command(subcommand)]
    Grant(grant::Verb),
    #[command(subcommand)]
    Key(key::Verb),
    Share(share::Args),
    Audit(audit::Args),
    Apply(apply::Args),
    /// Parsed by the crate `install`, which adds the subcommand that writes the files of new nodes.
    #[command(skip)]
    Cluster(cluster::Verb),
    /// Parsed by the `dbfs` crate, which adds the subcommands that run on the node's own machine.
    #[command(skip)]
    Node(node::Verb),
    #[command(subcommand)]
    Replication(replication::Verb),
    #[command(subcommand)]
    Tier(tier::Verb),
    #[command(subcommand)]
    Webhook(webhook::Verb),
    #[command(subcommand)]
    Erasure(erasure::Verb),
    #[command(subcommand)]
    Heal(heal::Verb),
    #[command(subcommand)]
    Rebalance(rebalance::Verb),
    #[command(subcommand)]
    Scrub(scrub::Verb),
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
        Command::Share(args) => args.changes_something(),
        Command::Apply(args) => args.changes_something(),
        Command::List(_)
        | Command::Trash(trash::Verb::List { .. })
        | Command::Versions(versions::Verb::List { .. })
        | Command::Snapshot(snapshot::Verb::List { .. } | snapshot::Verb::Diff(_))
        | Command::Bucket(bucket::Verb::List)
        | Command::Quota(quota::Verb::List { .. })
        | Command::Group(group::Verb::List { .. })
        | Command::Grant(grant::Verb::List { .. } | grant::Verb::Explain { .. })
        | Command::Key(key::Verb::List { .. })
        | Command::Kv(kv::Verb::List { .. } | kv::Verb::Info { .. } | kv::Verb::Get(_) | kv::Verb::Scan(_))
        | Command::Lease(lease::Verb::List)
        | Command::Rebalance(rebalance::Verb::Plan | rebalance::Verb::Status)
        | Command::Replication(replication::Verb::Status { .. })
        | Command::Tier(tier::Verb::List | tier::Verb::Status { .. })
        | Command::Webhook(webhook::Verb::List)
        | Command::Cluster(cluster::Verb::Links)
        | Command::Node(node::Verb::Ls { .. } | node::Verb::Info { .. })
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
        | Command::User(user::Verb::Defaults { quota: None, .. })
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
        Command::Trash(verb) => trash::run(context, verb).await,
        Command::Versions(verb) => versions::run(context, verb).await,
        Command::Snapshot(verb) => snapshot::run(context, verb).await,
        Command::Watch(args) => watch::run(context, args).await,
        Command::Cp(args) => cp::run(context, args).await,
        Command::Mv(args) => mv::run(context, args).await,
        Command::Mkdir(args) => mkdir::run(context, args).await,
        Command::Stat(args) => stat::run(context, args).await,
        Command::Du(args) => du::run(context, args).await,
        Command::Cat(args) => download::cat(context, args).await,
        Command::Placement(args) => placement::run(context, args).await,
        Command::Locate(args) => locate::run(context, args).await,
        Command::Kv(verb) => kv::run(context, verb).await,
        Command::Status(args) => status::run(context, args).await,
        Command::Top(args) => top::run(context, args).await,
        Command::Invite(args) => invite::run(context, args).await,
        Command::Leader(args) => leader::run(context, args).await,
        Command::Lease(verb) => lease::run(context, verb).await,
        Command::Login(args) => login::run(context, args).await,
        Command::Logout(args) => login::logout(context, args).await,
        Command::Whoami => user::whoami(context).await,
        Command::User(verb) => user::run(context, verb).await,
        Command::Bucket(verb) => bucket::run(context, verb).await,
        Command::Quota(verb) => quota::run(context, verb).await,
        Command::Group(verb) => group::run(context, verb).await,
        Command::Grant(verb) => grant::run(context, verb).await,
        Command::Key(verb) => key::run(context, verb).await,
        Command::Share(args) => share::run(context, args).await,
        Command::Audit(args) => audit::run(context, args).await,
        Command::Apply(args) => apply::run(context, args).await,
        Command::Cluster(verb) => cluster::run(context, verb).await,
        Command::Node(verb) => node::run(context, verb).await,
        Command::Replication(verb) => replication::run(context, verb).await,
        Command::Tier(verb) => tier::run(context, verb).await,
        Command::Webhook(verb) => webhook::run(context, verb).await,
        Command::Erasure(verb) => erasure::run(context, verb).await,
        Command::Heal(verb) => heal::run(context, verb).await,
        Command::Rebalance(verb) => rebalance::run(context, verb).await,
        Command::Scrub(verb) => scrub::run(context, verb).await,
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
