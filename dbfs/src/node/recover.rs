//! `dbfs node recover`: makes a working group from one surviving member.

use std::path::PathBuf;

use cli::context::Context;
use cli::output::failure::Failure;
use serde_json::json;

use crate::stopped::{Server, group_failure};

/// Makes a working group from one stopped supernode or node, after the majority has lost its metadata.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Stop all members of the group. Then run this on the survivor's machine, as the user that runs the server. Changes that \
never reached the survivor are lost, even if they were acknowledged. If several members survive, use the one for which \
-n shows the highest term and entry.

Example:
  dbfs node recover --config /etc/dbfs/config.yaml")]
pub(crate) struct Args {
    /// The configuration file of the survivor
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// `supernodes` or the cluster's name, if the file configures both roles
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// Override a configuration key (repeatable)
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Print what would be done
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(super) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let console = &context.console;
    let servers = Server::load(context, &args.config, &args.set, args.group.as_slice())?;
    let [server] = servers.as_slice() else {
        let message = format!("{} configures {} matching servers", args.config.display(), servers.len());
        return Err(Failure::usage(message).hint("use the survivor's configuration, and select one role with --group"));
    };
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
    if !args.dry_run {
        context.confirm(format!("Make {name} the only member of {group}?")).await?;
        rebuild.commit().map_err(group_failure)?;
    }
    let json = json!({
        "group": group, "node": name, "term": term, "entry": entry.get(), "fenced": fenced, "dry_run": args.dry_run,
    });
    console.answer(&json, || match args.dry_run {
        true => format!("{name} can recover {group} up to term {term}, entry {entry}"),
        false => {
            format!("recovered {group} from {name}: start it, then the other members, then run `dbfs backup report`")
        }
    })
}
