//! The modes of `dbfs server`.

use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;

use super::args::Args;
use super::data_dir::DataDir;
use super::{service, setup, summary, supervisor};

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    if args.check {
        return summary::check(context, &DataDir::find(context, args.data.as_deref())?).await;
    }
    if args.service {
        let token = args.token(context)?.map(|token| token.to_string());
        let setup = service::Setup { flags: args.to_flags()?, disks: args.all_disks()?, token };
        return cli::run_interruptible(context, Some(Duration::ZERO), service::install(context, &setup)).await;
    }
    // Only this user may read the machine's files (P9).
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
    let prepared = context.shutdown.guard(setup::prepare(context, &args)).await;
    let (machine, _lock) = prepared.ok_or_else(Failure::interrupted)??;
    let name = &machine.record.name;
    let directory = machine.data.path().display().to_string();
    if args.prepare {
        let json = serde_json::json!({ "machine": name, "directory": directory });
        return context.console.answer(&json, || format!("{name} is prepared in {directory}"));
    }
    let action = if machine.record.is_founding { "creating an installation on" } else { "starting" };
    context.console.note(&format!("{action} {name} at {}, in {directory}", machine.record.address));
    Box::pin(supervisor::run(context, machine)).await;
    Ok(())
}
