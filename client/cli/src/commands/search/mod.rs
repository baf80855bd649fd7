//! `dbfs search`: finds files by name, size, age, owner and metadata.

mod filter;
mod owner;

use common::error::Kind;
use common::path::RemotePath;

use crate::commands::list;
use crate::commands::public::PublicPaths;
use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::human;
use crate::output::progress::ScanDisplay;
use crate::transfer::remote::Remote;
use client::Client;
use client::names::{Entry, SearchOptions, SearchQuery};
use filter::{Filter, MetadataFilter, NameFilter};
use owner::OwnerFilter;

/// Finds files by name, size, age, owner and metadata.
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
  dbfs search /admin --modified-before 2020-01-01
  dbfs search /admin --owner bob --modified-before 365d
  dbfs search '*.tmp' -0 | xargs -0 dbfs delete --no-glob"
)]
pub struct Args {
    /// A word or a quoted pattern. An optional PATH before it limits the search to that directory. With a filter by
    /// size, time, owner or metadata, the pattern is optional
    #[arg(
        required_unless_present_any = ["size", "newer", "older", "modified_after", "modified_before", "owner", "meta"],
        num_args = 1..=2,
        value_name = "PATTERN"
    )]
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
    /// Find only files stored within this time (7d, 36h) or since this date (2026-11-21)
    #[arg(long, value_name = "WHEN")]
    newer: Option<String>,
    /// Find only files stored longer ago than this (1y, 7d, 36h) or before this date (2026-11-21)
    #[arg(long, value_name = "WHEN")]
    older: Option<String>,
    /// Like --newer, for the file's own modification time, which `list -l` shows
    #[arg(long, value_name = "WHEN")]
    modified_after: Option<String>,
    /// Like --older, for the file's own modification time
    #[arg(long, value_name = "WHEN")]
    modified_before: Option<String>,
    /// Find only files of this user, or of '(removed)'. USER/UNIX-USER and '*/UNIX-USER' select a Unix user of a mount
    /// with --allow-other
    #[arg(long, value_name = "USER", conflicts_with = "directories")]
    owner: Option<OwnerFilter>,
    /// Find only files with this metadata key, or this key and value (repeatable; all must match)
    #[arg(long, value_name = "KEY[=VALUE]")]
    meta: Vec<MetadataFilter>,
    /// Print at most this many results
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    /// Show kind, size, modification time (UTC), version and owner
    #[arg(short, long)]
    long: bool,
    /// End each path with a zero byte instead of a newline
    #[arg(short = '0', long, conflicts_with_all = ["long", "json"])]
    null: bool,
}

/// Runs the command. An empty result is not a failure.
pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let (place, mut pattern) = split_arguments(&args)?;
    let mut options = parse_options(context, &args)?;
    let (mut query, filter) = parse_criteria(context, &args, pattern)?;
    if query.newer.zip(options.older).is_some_and(|(newer, older)| newer >= older) {
        return Err(Failure::usage("--newer and --older select an empty range of times")
            .hint("give --newer the earlier time, for example --newer 30d --older 7d"));
    }
    let connection = context.connection(place.as_ref().and_then(|place| place.profile.as_deref())).await?;
    let mut path = place.map_or_else(RemotePath::root, |place| place.path);
    if pattern.is_some()
        && let Some(directory) = find_named_directory(&connection.client, &args).await?
    {
        path = directory;
        pattern = None;
        "*".clone_into(&mut query.pattern);
    }
    if let Some(owner) = &args.owner {
        options.owner.clone_from(&owner.user);
        options.unix_uid = owner.unix_uid(&connection.client, &path).await?;
    }
    let mut left = args.limit.unwrap_or(usize::MAX);
    let mut is_first = true;
    let mut public = PublicPaths::look_up(&connection.client, [&path]);
    let mut pages = connection.client.files().search_with(&path, query, options);
    let display = ScanDisplay::start(&context.console, &context.seams.clock, "searching");
    while left > 0
        && let Some(mut page) = pages.next_page().await?
    {
        display.update(pages.progress().unwrap_or_default());
        page.retain(|file| filter.matches(&path, file));
        page.truncate(left);
        left -= page.len();
        public.wait(context).await;
        if !page.is_empty() && context.console.is_screen() {
            context.console.clear_bar();
        }
        show(context, &args, &page, &public, is_first)?;
        is_first &= page.is_empty();
    }
    drop(display);
    let is_plain = !(args.ignore_case || args.words || args.directories || args.regex);
    if is_first && left > 0 && is_plain && pattern.is_some_and(|text| text != "*") && !context.console.is_json() {
        context.console.note("no file matches; try -i (any letter case), -w (words in any order) or -d (directories)");
    }
    Ok(())
}

/// Returns the directory to search, and the pattern, as far as they are given. [`find_named_directory`] decides about a
/// lone argument that can be either.
fn split_arguments(args: &Args) -> Result<(Option<Remote>, Option<&str>), Failure> {
    let prefers_path = args.owner.is_some() || args.modified_after.is_some() || args.modified_before.is_some();
    match args.arguments.as_slice() {
        [] => Ok((None, None)),
        [only] => match parse_lone_path(args) {
            Some(place) if prefers_path || place.profile.is_some() => Ok((Some(place), None)),
            _ => Ok((None, Some(only.as_str()))),
        },
        [place, pattern] => Ok((Some(place.parse()?), Some(pattern.as_str()))),
        _ => Err(Failure::usage("expected a pattern, or a path and a pattern")),
    }
}

/// The only argument, if it has the form of a path and a filter can take the place of the pattern.
fn parse_lone_path(args: &Args) -> Option<Remote> {
    let [only] = args.arguments.as_slice() else { return None };
    let filters = [&args.size, &args.newer, &args.older, &args.modified_after, &args.modified_before];
    let has_filter = filters.into_iter().any(Option::is_some) || args.owner.is_some() || !args.meta.is_empty();
    only.parse().ok().filter(|_| has_filter && !args.regex && !common::glob::has_wildcard(only))
}

/// The directory that the only argument names. If there is none, the argument is a part of a path, such as `/raw/`.
async fn find_named_directory(client: &Client, args: &Args) -> Result<Option<RemotePath>, Failure> {
    let Some(place) = parse_lone_path(args) else { return Ok(None) };
    match client.stat(&place.path).await {
        Ok(entry) => Ok((!entry.is_file()).then_some(place.path)),
        Err(error) if matches!(error.kind(), Kind::NotFound | Kind::Denied | Kind::Conflict) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

fn parse_options(context: &Context, args: &Args) -> Result<SearchOptions, Failure> {
    let now = context.seams.clock.wall();
    let parse_time = |text: Option<&str>| text.map(|text| human::time_millis(text, now)).transpose();
    let mut options = SearchOptions::default();
    options.words = args.words;
    options.directories = args.directories;
    options.ignore_case = args.ignore_case && !args.regex;
    options.older = args.older.as_deref().map(|text| human::time(text, now)).transpose()?;
    options.mtime_after_millis = parse_time(args.modified_after.as_deref())?;
    options.mtime_before_millis = parse_time(args.modified_before.as_deref())?;
    if options.mtime_after_millis.zip(options.mtime_before_millis).is_some_and(|(after, before)| after >= before) {
        return Err(Failure::usage("--modified-after and --modified-before select an empty range of times")
            .hint("give --modified-after the earlier time"));
    }
    Ok(options)
}

/// Splits the criteria into a query for the supernodes and a filter for its results.
fn parse_criteria(context: &Context, args: &Args, text: Option<&str>) -> Result<(SearchQuery, Filter), Failure> {
    let now = context.seams.clock.wall();
    let newer = args.newer.as_deref().map(|text| human::time(text, now)).transpose()?;
    let (size_min, size_max) = args.size.as_deref().map(human::size_range).transpose()?.unwrap_or_default();
    let name = text.filter(|_| args.regex).map(|text| NameFilter::regex(text, args.ignore_case)).transpose()?;
    let pattern = match text.filter(|_| !args.regex) {
        Some(text) if context.is_glob_disabled() => common::glob::escape(text),
        Some(text) => text.to_owned(),
        None => "*".to_owned(),
    };
    let query = SearchQuery { pattern, size_min, size_max, newer, page_entries_max: None };
    Ok((query, Filter { name, metadata: args.meta.clone() }))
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
