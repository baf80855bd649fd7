//! `dbfs search`: finds files by name, size, age and metadata.

mod filter;

use common::path::RemotePath;

use crate::commands::list;
use crate::commands::public::PublicPaths;
use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::human;
use crate::transfer::remote::Remote;
use client::names::{Entry, SearchOptions, SearchQuery};
use filter::{Filter, MetadataFilter, NameFilter};

/// Finds files by name, size, age and metadata.
#[derive(Clone, Debug, clap::Args)]
#[command(
    override_usage = "dbfs search [OPTIONS] [PATH] <PATTERN>",
    after_help = "\
Examples:
  dbfs search /admin '*' --size 0           empty files
  dbfs search invoice                       names that contain the word
  dbfs search /admin '*.mov' --size +1G     large videos below /admin
  dbfs search /admin '**/raw/*' --newer 7d  with a slash: matches the path
  dbfs search /admin 'target/'              files in directories of this name
  dbfs search -iwd 'report 2026'            files and directories with both words, in any case
  dbfs search -i --regex '[.]jpe?g$'        .jpg, .JPG, .jpeg and so on
  dbfs search '*' --meta state=draft --older 90d
  dbfs search '*.tmp' -0 | xargs -0 dbfs delete --no-glob"
)]
pub struct Args {
    /// A word or a quoted pattern. An optional PATH before it limits the search to that directory
    #[arg(required = true, num_args = 1..=2, value_name = "PATTERN")]
    arguments: Vec<String>,
    /// Ignore letter case and, except with --regex, Unicode form
    #[arg(short, long)]
    ignore_case: bool,
    /// Split PATTERN at spaces. Every word must match, in any order
    #[arg(short, long, conflicts_with = "regex")]
    words: bool,
    /// Find directories as well as files
    #[arg(short, long, conflicts_with = "size")]
    directories: bool,
    /// Treat PATTERN as a regular expression for the name or, if it contains a slash, for the path below PATH
    #[arg(long)]
    regex: bool,
    /// Filter by size: +10M (at least), -10M (at most), 10M (exactly) or 1M..10M
    #[arg(long, value_name = "SIZE", allow_hyphen_values = true)]
    size: Option<String>,
    /// Find only files modified within this time (7d, 36h) or since this date (2026-11-21)
    #[arg(long, value_name = "WHEN")]
    newer: Option<String>,
    /// Find only files modified longer ago than this (7d, 36h) or before this date (2026-11-21)
    #[arg(long, value_name = "WHEN")]
    older: Option<String>,
    /// Find only files with this metadata key, or this key and value (repeatable; all must match)
    #[arg(long, value_name = "KEY[=VALUE]")]
    meta: Vec<MetadataFilter>,
    /// Print at most this many results
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    /// Show kind, size, date (UTC), version and owner
    #[arg(short, long)]
    long: bool,
    /// End each path with a zero byte instead of a newline
    #[arg(short = '0', long, conflicts_with_all = ["long", "json"])]
    null: bool,
}

/// Runs the command. An empty result is not a failure.
pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let (place, pattern) = match args.arguments.as_slice() {
        [pattern] => (None, pattern),
        [place, pattern] => (Some(place.parse::<Remote>()?), pattern),
        _ => return Err(Failure::usage("expected a pattern, or a path and a pattern")),
    };
    let (query, filter) = parse_criteria(context, &args, pattern)?;
    let connection = context.connection(place.as_ref().and_then(|place| place.profile.as_deref())).await?;
    let path = place.map_or_else(RemotePath::root, |place| place.path);
    let mut left = args.limit.unwrap_or(usize::MAX);
    let mut is_first = true;
    let mut public = PublicPaths::look_up(&connection.client, [&path]);
    let mut options = SearchOptions::default();
    (options.words, options.directories) = (args.words, args.directories);
    options.ignore_case = args.ignore_case && !args.regex;
    let mut pages = connection.client.search_with(&path, query, options);
    while left > 0
        && let Some(page) = pages.next_page().await?
    {
        let mut page: Vec<Entry> = page.into_iter().map(|found| found.entry).collect();
        page.retain(|file| filter.matches(&path, file));
        page.truncate(left);
        left -= page.len();
        public.wait(context).await;
        show(context, &args, &page, &public, is_first)?;
        is_first &= page.is_empty();
    }
    let is_plain = !(args.ignore_case || args.words || args.directories || args.regex);
    if is_first && left > 0 && is_plain && pattern != "*" && !context.console.is_json() {
        context.console.note("no file matches; try -i (any letter case), -w (words in any order) or -d (directories)");
    }
    Ok(())
}

/// Splits the criteria into a query for the supernodes and a filter for its results.
fn parse_criteria(context: &Context, args: &Args, text: &str) -> Result<(SearchQuery, Filter), Failure> {
    let now = context.seams.clock.wall();
    let parse_time = |text: Option<&str>| text.map(|text| human::time(text, now)).transpose();
    let (newer, older) = (parse_time(args.newer.as_deref())?, parse_time(args.older.as_deref())?);
    if newer.zip(older).is_some_and(|(newer, older)| newer >= older) {
        return Err(Failure::usage("--newer and --older select an empty range of times")
            .hint("give --newer the earlier time, for example --newer 30d --older 7d"));
    }
    let (size_min, size_max) = args.size.as_deref().map(human::size_range).transpose()?.unwrap_or_default();
    let pattern = if context.is_glob_disabled() { common::glob::escape(text) } else { text.to_owned() };
    let name = args.regex.then(|| NameFilter::regex(text, args.ignore_case)).transpose()?;
    let pattern = if name.is_some() { "*".to_owned() } else { pattern };
    let query = SearchQuery { pattern, size_min, size_max, newer, page_entries_max: None };
    Ok((query, Filter { name, older, metadata: args.meta.clone() }))
}

fn show(
    context: &Context,
    args: &Args,
    entries: &[Entry],
    public: &PublicPaths,
    is_first: bool,
) -> Result<(), Failure> {
    let console = &context.console;
    if console.is_json() {
        entries.iter().try_for_each(|entry| console.object(&public.mark(&entry.path, entry)))?;
    } else if args.null {
        for entry in entries {
            console.raw(entry.path.as_str().as_bytes())?;
            console.raw(b"\0")?;
        }
    } else {
        for line in list::format_entries(console, entries, public, args.long, true, is_first) {
            console.line(&line)?;
        }
    }
    console.flush()
}
