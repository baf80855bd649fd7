//! `dbfs cluster link`, `unlink` and `links`: change and show the cluster graph.

use client::names::Report;
use common::units::ByteCount;
use serde_json::json;

use crate::commands::preflight::print_planned;
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;

#[derive(Clone, Debug, clap::Args)]
pub struct LinkArgs {
    /// A cluster's name, as `dbfs status` shows it
    first: String,
    /// The other cluster's name
    second: String,
    /// Print what would be done
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(super) async fn change(context: &Context, args: LinkArgs, is_linked: bool) -> Result<(), Failure> {
    let (console, client) = (&context.console, &context.connection(None).await?.client);
    // Cluster names are lower case.
    let [first, second] = [args.first, args.second].map(|name| name.to_ascii_lowercase());
    client.clusters().set_linked(&first, &second, is_linked, args.dry_run).await?;
    let (verb, state) = if is_linked { ("link", "linked") } else { ("unlink", "not linked") };
    if args.dry_run {
        return print_planned(console, &first, &format!("{verb} clusters {first} and {second}"));
    }
    if let Ok(report) = client.monitoring().report().await {
        print_neighbour_note(console, &report);
    }
    let document = json!({ "first": first, "second": second, "linked": is_linked });
    console.answer(&document, || format!("clusters {first} and {second} are {state}"))
}

pub(super) async fn list(context: &Context) -> Result<(), Failure> {
    let console = &context.console;
    let report = context.connection(None).await?.client.monitoring().report().await?;
    if console.is_json() {
        return console.document(&json!({ "links": report.overlay.links }));
    }
    print_neighbour_note(console, &report);
    let rows: Vec<_> = report.overlay.links.into_iter().map(|link| vec![link.first, link.second]).collect();
    console.format_table(&["CLUSTER", "LINKED TO"], &rows, &[]).iter().try_for_each(|line| console.line(line))
}

/// Prints a note if there are no links (all clusters are then neighbours), or if some clusters have no neighbours.
/// Neither case is obvious from the list of links.
fn print_neighbour_note(console: &Console, report: &Report) {
    let names = report.clusters.iter().map(|cluster| cluster.name.as_str());
    let unlinked: Vec<&str> = names.filter(|name| report.overlay.linked_to(name).is_empty()).collect();
    if report.overlay.links.is_empty() {
        console.note("there are no links, so all clusters are neighbours");
    } else if !unlinked.is_empty() {
        console.note(&format!("clusters without neighbours: {}", unlinked.join(", ")));
    }
}

/// The lines about links and read caches in `dbfs status`; none if there are no links and nothing is cached.
pub(super) fn status_lines(console: &Console, report: &Report) -> Vec<String> {
    let overlay = &report.overlay;
    if overlay.links.is_empty() && overlay.caches.iter().all(|cache| cache.used_bytes == 0) {
        return Vec::new();
    }
    let row = |name: &String| {
        let neighbours = match overlay.linked_to(name) {
            _ if overlay.links.is_empty() => "all".to_owned(),
            linked if linked.is_empty() => "none".to_owned(),
            linked => linked.join(", "),
        };
        let cache = overlay.caches.iter().find(|cache| cache.cluster == *name);
        let cache =
            cache.map(|it| format!("{} of {}", ByteCount::new(it.used_bytes), ByteCount::new(it.capacity_bytes)));
        vec![format!("  {name}"), cache.unwrap_or_else(|| "-".to_owned()), neighbours]
    };
    let rows: Vec<_> = report.clusters.iter().map(|cluster| row(&cluster.name)).collect();
    console.format_table(&["  CLUSTER", "READ CACHE", "NEIGHBOURS"], &rows, &[])
}
