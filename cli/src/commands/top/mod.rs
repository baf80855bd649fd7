//! `dbfs top`: shows the installation live on the terminal, or once as text.
//!
//! The figures are those of `dbfs status`. `view.rs` makes lines of them, which `screen.rs` draws and this file prints.

mod feed;
mod screen;
mod throughput;
mod view;

use crate::commands::status;
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use feed::Feed;
use view::{Line, Order};

/// Shows health, load, space, nodes and repair live, until q is pressed.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Keys: q, Esc or Ctrl-C quit; s sorts the nodes by disk, CPU, memory or writes; arrows, PgUp, PgDn, Home and End scroll.
Without a terminal it prints the same once, as with --once.")]
pub struct Args {
    /// Print it once, as text
    #[arg(long)]
    once: bool,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    // Without an installation there is nothing to wait for.
    context.target(None)?;
    let console = &context.console;
    if console.is_screen() && !console.is_json() && !args.once {
        return screen::run(context).await;
    }
    let installation = Feed::new(context.clone()).status().await?;
    if console.is_json() {
        return console.document(&status::json(&installation, &[]));
    }
    let lines = view::body(&installation, Order::default(), usize::MAX);
    std::iter::once(view::headline(&installation, None)).chain(lines).try_for_each(|line| print(console, &line))
}

fn print(console: &Console, line: &Line) -> Result<(), Failure> {
    let cell = |cell: &view::Cell| match cell.colour {
        Some(colour) => console.paint_out(colour, &cell.text),
        None => cell.text.clone(),
    };
    console.line(&line.iter().map(cell).collect::<String>())
}
