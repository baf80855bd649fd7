//! Chooses the form of `dbfs node recover`, and runs those for stopped servers, which rebuild every group that they are
//! given.

use std::collections::BTreeSet;

use cli::context::Context;
use cli::output::failure::Failure;
use install::machine::local::LocalMachine;

use super::{Args, Others, Outcome, commit, no_such_member, prepare, rank, running, warn_of_loss};
use crate::stopped::Server;

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let Some(file) = &args.config else { return Box::pin(recover_machine(context, &args)).await };
    let servers = Server::load(context, file, &args.set, args.group.as_slice())?;
    let [server] = servers.as_slice() else {
        let message = format!("{} configures {} matching servers", file.display(), servers.len());
        return Err(Failure::usage(message).hint("use the survivor's configuration, and select one role with --group"));
    };
    let outcome = recover(context, server, &[], args.dry_run).await?;
    context.console.answer(&outcome, || outcome.describe_stopped())
}

/// Recovers each group from the machine's member with the latest log.
async fn recover_machine(context: &Context, args: &Args) -> Result<(), Failure> {
    let machine = LocalMachine::find(context, args.data.as_deref()).ok_or_else(|| {
        Failure::usage("cannot find a `dbfs server` on this machine")
            .hint("name its directory with --data, or the configuration of another server with --config")
    })?;
    if machine.is_running() {
        return Box::pin(running::run(context, &machine, args)).await;
    }
    let machine = machine.open_stopped(context)?;
    let servers = Server::of_machine(&machine.configs, args.group.as_slice());
    if servers.is_empty() {
        return Err(no_such_member());
    }
    let mut plan = Vec::new();
    for group in BTreeSet::from_iter(servers.iter().map(|server| &server.group)) {
        let members = Vec::from_iter(servers.iter().filter(|server| server.group == *group));
        plan.push(rank(context, &members, Others::Stopped).await?);
    }
    for members in plan {
        if let Some((survivor, followers)) = members.split_first() {
            let outcome = recover(context, survivor, followers, args.dry_run).await?;
            context.console.item(&outcome, || outcome.describe_stopped())?;
        }
    }
    Ok(())
}

/// Recovers the group of the stopped `server`, after asking.
async fn recover(context: &Context, server: &Server, followers: &[&Server], dry_run: bool) -> Result<Outcome, Failure> {
    let rebuild = prepare(context, server, Others::Stopped).await?;
    let outcome = Outcome::of(&server.group, &rebuild, dry_run);
    warn_of_loss(&context.console, &outcome);
    if !dry_run {
        context.confirm(format!("Make {} the only member of {}?", outcome.node, outcome.group)).await?;
        commit(context, server, followers, rebuild).await?;
    }
    Ok(outcome)
}
