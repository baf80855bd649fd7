//! `dbfs top`: shows the installation live on the terminal, or once as text.
//!
//! The data is that of `dbfs status`, and the load of clients. `view.rs` and `activity.rs` format the data. `screen.rs`
//! draws it on a terminal, and this module prints it as text.

mod activity;
mod feed;
mod screen;
mod throughput;
mod view;

use client::activity::{ActivityQuery, Grouping, Measure};
use serde_json::json;

use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::json::WithExtra;
use feed::{Sample, StatusFeed};
use view::{Line, Order, Selection};

/// Shows a live view of health, load, space, nodes and repair, or of who causes the load.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Examples:
  dbfs top --by user                    the users who read and write most
  dbfs top --by client --sort requests  the machines, mounts, keys and links that send most requests
  dbfs top --by bucket --once --json

Rates are averages over the last 5 seconds. Only administrators see the load of other users.

Keys:
  q, Esc, Ctrl-C                 quit
  b                              show the load by user, client, mount or bucket, or the nodes again
  s                              sort the load by another rate, or nodes by disk, CPU, memory or writes
  arrows, PgUp, PgDn, Home, End  scroll

If stdout is not a terminal, the command behaves as with --once.")]
pub struct Args {
    /// Show who causes the load, instead of the nodes
    #[arg(long, value_enum, value_name = "WHAT")]
    by: Option<By>,
    /// Sort the load by this rate; `bytes` adds up both directions
    #[arg(long, value_enum, value_name = "RATE", default_value = "bytes")]
    sort: Sort,
    /// Show at most N rows of load, and the rest as "(others)" [default: 20, or 3 without --by]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(proto::load::ROWS_MAX)))]
    limit: Option<u32>,
    /// Print the view once as text, and exit
    #[arg(long)]
    once: bool,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum By {
    User,
    Client,
    Mount,
    Bucket,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Sort {
    Bytes,
    Requests,
    Read,
    Written,
}

impl Args {
    fn selection(&self) -> Selection {
        let by = self.by.map(|by| match by {
            By::User => Grouping::User,
            By::Client => Grouping::Client,
            By::Mount => Grouping::Mount,
            By::Bucket => Grouping::Bucket,
        });
        let sort = match self.sort {
            Sort::Bytes => Measure::Bytes,
            Sort::Requests => Measure::Requests,
            Sort::Read => Measure::Read,
            Sort::Written => Measure::Written,
        };
        Selection { by, sort, limit: self.limit }
    }
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    // Fails at once if no installation is configured, instead of waiting for one.
    context.target(None)?;
    let console = &context.console;
    let selection = args.selection();
    if console.is_screen() && !console.is_json() && !args.once {
        return screen::run(context, selection).await;
    }
    if selection.by.is_some() {
        return print_activity(context, selection.query()).await;
    }
    let Sample { report, activity } = StatusFeed::new(context.clone()).sample(selection.query()).await?;
    if console.is_json() {
        let extra = json!({ "activity": activity.ok() });
        return console.document(&WithExtra { extra, object: report.to_json(&[]) });
    }
    let head = [view::headline(&report, None), view::load_line(&activity)];
    let lines = view::body(&report, activity.as_ref().ok(), Order::default(), usize::MAX);
    head.into_iter().chain(lines).try_for_each(|line| print(console, &line))
}

async fn print_activity(context: &Context, query: ActivityQuery) -> Result<(), Failure> {
    let console = &context.console;
    let connection = context.connection_without_quorum().await?;
    let load = connection.client.monitoring().activity(query).await?;
    if console.is_json() {
        return console.document(&load);
    }
    activity::warnings(&load).for_each(|warning| console.warn(&warning));
    console.table_with_header(&activity::headings(load.by), &activity::rows(&load), &[])?;
    console.note(&activity::summarize(&load));
    Ok(())
}

fn print(console: &Console, line: &Line) -> Result<(), Failure> {
    let cell = |cell: &view::Cell| match cell.colour {
        Some(colour) => console.paint_out(colour, &cell.text),
        None => cell.text.clone(),
    };
    console.line(&line.iter().map(cell).collect::<String>())
}
