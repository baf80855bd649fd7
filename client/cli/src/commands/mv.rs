//! `dbfs mv`: moves files and directories. Within a bucket it renames them; `mv_between_buckets.rs` does the rest.
//!
//! Invariant: everything is checked before the first move, so nothing moves if an argument is invalid or a target
//! exists. Targets that the caller has no right to stat are checked only by the servers, one move at a time.

use std::iter::Peekable;
use std::pin::pin;

use common::path::RemotePath;
use futures::{StreamExt, TryStreamExt};
use proto::error::ErrorCode;
use proto::quota_room::Amount;
use serde_json::json;

use crate::commands::public::PublicPaths;
use crate::commands::{mv_between_buckets, sharing_warnings};
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::json::WithExtra;
use crate::transfer::batch::{BatchResult, RetryCommand, changes_at_once};
use crate::transfer::destination::{self, DestinationKind, Pair, Targets};
use crate::transfer::forecast::Forecast;
use crate::transfer::growth::Growth;
use crate::transfer::remote::{Remote, hint_at_local_paths, parse_writables, profile_of, sources_and_destination};
use crate::transfer::resolve::{self, NestedSources, ResolvedSources};
use crate::transfer::rights;
use crate::transfer::spool::SpoolStorage;
use client::Client;
use client::access::Rights;
use client::names::{Entry, EntryKind, ListOptions, Pages, Removal};

/// The maximum number of targets that are checked individually. If there are more, their directory is listed instead.
const CHECKED_ONE_BY_ONE_MAX: u64 = 64;

/// Moves or renames files and directories.
#[derive(Clone, Debug, clap::Args)]
#[command(override_usage = "dbfs mv [OPTIONS] <SRC>... <DST>")]
#[command(after_help = "\
Examples:
  dbfs mv /admin/a /admin/b            /admin/a becomes /admin/b
  dbfs mv /admin/a /admin/old/         /admin/a becomes /admin/old/a
  dbfs mv '/admin/*.log' /admin/logs/  moves all matches into /admin/logs

If DST ends in /, it is a directory, and each source keeps its name in it. Otherwise DST is the new name of \
the source, even if a directory exists there. All moves are checked before the first one starts.

Within a bucket, each source moves in one atomic step. Between buckets, each file is copied and then deleted, and a \
directory is merged into an existing one. Its quota follows if you may set it there. If such a move is \
interrupted, run the same command again.

Share links to a source end, and its grants stay at the old path. The command warns about both. Shares from the \
console follow a move within the bucket.

If the new name marks a backup, such as NAME~ or NAME.bak, links pass to a replacement stored within a minute.")]
pub struct Args {
    /// SRC: remote files, directories or quoted patterns. DST, the last path: the remote destination
    #[arg(required = true, num_args = 2.., value_name = "PATH")]
    paths: Vec<String>,
    /// Replace an existing file
    #[arg(long)]
    replace: bool,
    /// Print what would be moved
    #[arg(short = 'n', long)]
    dry_run: bool,
}

/// The checked moves.
struct Moves {
    client: Client,
    resolved: ResolvedSources,
    meaning: DestinationKind,
    to: RemotePath,
}

impl Moves {
    /// Each source with its target.
    fn all(&self) -> impl Iterator<Item = Result<(Entry, RemotePath), Failure>> {
        self.resolved.entries().map(|entry| {
            let entry = entry?;
            let to = destination::target(self.meaning, &self.to, &entry.path)?;
            Ok((entry, to))
        })
    }

    /// Returns the moves within a bucket if `staying` is true, and otherwise the moves between buckets.
    fn filter_by_bucket(&self, staying: bool) -> impl Iterator<Item = Result<(Entry, RemotePath), Failure>> {
        self.all()
            .filter(move |pair| !matches!(pair, Ok((entry, to)) if (entry.path.bucket() == to.bucket()) != staying))
    }

    /// The first two targets within a bucket at which a file may be replaced. Only a file replaces another.
    fn first_file_targets(&self) -> Vec<RemotePath> {
        let files = self.filter_by_bucket(true).flatten().filter(|(entry, to)| entry.is_file() && entry.path != *to);
        files.map(|(_, to)| to).take(2).collect()
    }

    /// The fate of the files that the moves within a bucket replace.
    async fn forecast_renames(&self) -> Result<Forecast, Failure> {
        let targets = self.first_file_targets();
        let Some(first) = targets.first() else { return Ok(Forecast::default()) };
        let mut removal = Removal::default();
        removal.several = targets.len() > 1;
        let path = if removal.several { &self.to } else { first };
        if rights::has_right_without_stat(&self.client, path, Rights::WRITE).await? {
            return Ok(Forecast::default());
        }
        Forecast::of(&self.client, path, removal).await
    }

    /// Checks for a dry run that the directories which the moves within a bucket enter have room.
    async fn check_room_for_renames(&self, replace: bool) -> Result<(), Failure> {
        let client = &self.client;
        let mut growth = Growth::of_renames(client, &self.to).await?;
        for pair in self.filter_by_bucket(true) {
            let (entry, to) = pair?;
            if entry.path == to || !growth.has_directories() {
                continue;
            }
            if growth.is_crossed(&entry.path, &to) {
                let amount = measure(client, &entry).await?;
                growth.free(&entry.path, amount);
                growth.add(&to, amount);
            }
            if replace && let Some(replaced) = destination::find(client, &to).await?.filter(Entry::is_file) {
                growth.free(&to, Amount::file(replaced.size().get()));
            }
        }
        growth.check(client).await
    }
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let (sources, to) = sources_and_destination(&args.paths)?;
    let explain = |failure| hint_at_local_paths(failure, &args.paths);
    let (sources, to) = (parse_writables(sources).map_err(explain)?, Remote::parse_writable(to).map_err(explain)?);
    let profile = profile_of(sources.iter().chain([&to]))?;
    let planning = Box::pin(async {
        let client = context.connection(profile).await?.client;
        let place = SpoolStorage::from_context(context);
        let mut public = PublicPaths::look_up(&client, [&to.path]);
        let sources = mv_between_buckets::remaining_sources(context, &client, &sources, &to).await?;
        let resolved = resolve::expand(context, &client, &place, &sources, NestedSources::LeaveOut).await?;
        let meaning = plan(&client, &place, &sources, &resolved, &to, args.replace).await?;
        let moves = Moves { client, resolved, meaning, to: to.path.clone() };
        let leaving = || moves.filter_by_bucket(false);
        let copies = mv_between_buckets::plan(&moves.client, &place, leaving, &to.path, args.replace).await?;
        sharing_warnings::print_for_moves(&context.console, &moves.client, || moves.all()).await?;
        public.wait(context).await;
        public.note_targets(&context.console, moves.all().flatten().map(|(_, target)| target));
        let forecast = if args.replace { moves.forecast_renames().await? } else { Forecast::default() };
        Ok((moves, copies, forecast))
    });
    let (moves, copies, forecast) =
        context.shutdown.guard(planning).await.unwrap_or_else(|| Err(Failure::interrupted())).map_err(explain)?;
    let console = &context.console;
    let forecasts = [&forecast, &copies.forecast];
    forecasts.iter().for_each(|forecast| forecast.announce(console, args.dry_run));
    if args.dry_run {
        print_plan(console, &moves)?;
        if copies.count() > 0 {
            Box::pin(copies.check_room(&moves.client)).await?;
        }
        return Box::pin(moves.check_room_for_renames(args.replace)).await;
    }
    let print = |from: &RemotePath, moved: &Entry| {
        console.item(&WithExtra { extra: json!({ "from": from.as_str() }), object: moved }, || {
            line(console, from, &moved.path)
        })
    };
    let mut parts = match copies.count() {
        0 => BatchResult::new(context, "moved"),
        _ => {
            let leaving = moves.filter_by_bucket(false);
            Box::pin(mv_between_buckets::run(context, &moves.client, &copies, leaving, args.replace, print)).await?
        }
    };
    let renaming = context.shutdown.guard(Box::pin(rename_all(&moves, args.replace, &mut parts, print))).await;
    renaming.unwrap_or_else(|| Err(Failure::interrupted()))?;
    let mut words = vec!["dbfs", "mv"];
    words.extend(args.replace.then_some("--replace"));
    // Do not suggest a retry command for a move between buckets. Its items are individual files of a tree, and only the
    // original command maps them to the right targets.
    parts.finish((copies.count() == 0).then(|| RetryCommand {
        words,
        profile,
        last: args.paths.last().map(String::as_str),
    }))?;
    forecasts.iter().for_each(|forecast| forecast.report(console));
    Ok(())
}

/// The files at and below `entry`. A directory counts as empty if the caller may not see its totals.
async fn measure(client: &Client, entry: &Entry) -> Result<Amount, Failure> {
    if entry.is_file() {
        return Ok(Amount::file(entry.size().get()));
    }
    let details = client.files().stat_with_details(&entry.path).await?.details;
    let totals = details.and_then(|it| Some(Amount { bytes: it.size?.get(), files: it.files? }));
    Ok(totals.unwrap_or_default())
}

fn line(console: &Console, from: &RemotePath, to: &RemotePath) -> String {
    format!("{} -> {}", console.name_out(from.as_str()), console.name_out(to.as_str()))
}

fn print_plan(console: &Console, moves: &Moves) -> Result<(), Failure> {
    moves.all().try_for_each(|pair| {
        let (Entry { path: from, .. }, to) = pair?;
        let planned = json!({ "path": from.as_str(), "destination": to.as_str(), "dry_run": true });
        console.item(&planned, || line(console, &from, &to))
    })
}

async fn rename_all(
    moves: &Moves,
    replace: bool,
    parts: &mut BatchResult,
    print: impl Fn(&RemotePath, &Entry) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let changes = futures::stream::iter(moves.filter_by_bucket(true)).map(async |pair| {
        let (entry, to) = pair?;
        let result = moves.client.rename(&entry.path, &to, replace).await;
        // The reply has no details if the caller has no right to stat the target.
        let complete =
            |moved: Entry| if moved.is_file() == entry.is_file() { moved } else { Entry { path: to, ..entry.clone() } };
        let result = result.map(complete);
        Ok::<_, Failure>((entry.path, result))
    });
    let mut ends = pin!(changes.buffered(changes_at_once(moves.resolved.count)));
    while let Some((from, result)) = ends.try_next().await? {
        parts.add(from.as_str(), result, |moved| print(&from, &moved))?;
    }
    Ok(())
}

/// Checks all moves. For a move between buckets, the target is not checked here. Returns how the destination was
/// interpreted: as a directory to move into, or as the new path.
async fn plan(
    client: &Client,
    place: &SpoolStorage,
    sources: &[Remote],
    resolved: &ResolvedSources,
    to: &Remote,
    replace: bool,
) -> Result<DestinationKind, Failure> {
    let meaning = destination::classify(&to.as_typed(), resolve::may_be_several(sources, resolved))?;
    resolve::check_not_nested(sources, resolved)?;
    let mut targets = Targets::new(place);
    for entry in resolved.entries() {
        let entry = entry?;
        let to = destination::target(meaning, &to.path, &entry.path)?;
        check_move(&entry, &to)?;
        targets.add(&Pair { target: to.to_string(), source: entry.path.to_string(), is_file: entry.is_file() })?;
    }
    let own = rights::fetch(client, &to.path).await?.unwrap_or(Rights::ALL);
    let mut lookup = match meaning {
        _ if !rights::allow_stat(own) => TargetLookup::Nothing,
        DestinationKind::Into if !own.contains(Rights::LIST) => TargetLookup::Few,
        DestinationKind::Into => TargetLookup::for_directory(client, &to.path, resolved.count).await?,
        DestinationKind::As => TargetLookup::Unknown,
    };
    for pair in targets.into_distinct()? {
        let pair = pair?;
        let to: RemotePath = pair.target.parse()?;
        if pair.source != pair.target
            && pair.source.parse::<RemotePath>()?.bucket() == to.bucket()
            && let Some(there) = lookup.find_existing(client, &to).await?
        {
            check_existing_target(&there, &to, pair.is_file, replace)?;
        }
    }
    Ok(meaning)
}

/// Refuses moves that are impossible regardless of what exists at `to`.
fn check_move(entry: &Entry, to: &RemotePath) -> Result<(), Failure> {
    let from = &entry.path;
    let failure = if entry.kind == EntryKind::Bucket || to.components().count() < 2 {
        Failure::of(ErrorCode::Bucket, format!("cannot move {from} to {to}: buckets cannot be moved"))
    } else if from != to && from.contains(to) {
        Failure::of(ErrorCode::IntoItself, format!("cannot move {from} into itself"))
    } else {
        return Ok(());
    };
    Err(failure.at(from.as_str()))
}

/// Looks up the existing entries at the targets. Targets must be requested in sorted order.
enum TargetLookup {
    /// Every target must be checked, including its parents.
    Unknown,
    /// The destination directory does not exist yet, or the caller has no right to stat it.
    Nothing,
    /// There are few targets, or the caller may not list their directory: each is checked separately.
    Few,
    /// There are many targets, so they are compared with a single listing of their directory.
    Listed(Box<(Pages, Peekable<std::vec::IntoIter<Entry>>)>),
}

impl TargetLookup {
    /// Prepares the check of `count` targets in `directory`.
    async fn for_directory(client: &Client, directory: &RemotePath, count: u64) -> Result<Self, Failure> {
        match destination::find_nearest(client, directory).await? {
            Some(there) if there.is_file() => Err(destination::not_a_directory(there.path.as_str())),
            Some(there) if there.path == *directory => Ok(match count {
                0..=CHECKED_ONE_BY_ONE_MAX => TargetLookup::Few,
                _ => {
                    let pages = client.list(directory, ListOptions::default());
                    TargetLookup::Listed(Box::new((pages, Vec::new().into_iter().peekable())))
                }
            }),
            _ => Ok(TargetLookup::Nothing),
        }
    }

    /// Returns the entry at `to`, or a file that exists where a parent directory of `to` would be.
    async fn find_existing(&mut self, client: &Client, to: &RemotePath) -> Result<Option<Entry>, Failure> {
        let (pages, page) = match self {
            TargetLookup::Nothing => return Ok(None),
            TargetLookup::Few => return destination::find(client, to).await,
            TargetLookup::Unknown => {
                let there = destination::find_nearest(client, to).await?;
                return Ok(there.filter(|there| there.is_file() || there.path == *to));
            }
            TargetLookup::Listed(listed) => &mut **listed,
        };
        loop {
            while page.next_if(|there| there.path < *to).is_some() {}
            if page.peek().is_some() {
                return Ok(page.next_if(|there| there.path == *to));
            }
            match pages.next_page().await? {
                Some(next) => *page = next.into_iter().peekable(),
                None => return Ok(None),
            }
        }
    }
}

/// Fails if the existing entry `there` would make the servers refuse the move. Runs before the move starts.
fn check_existing_target(there: &Entry, to: &RemotePath, is_file: bool, replace: bool) -> Result<(), Failure> {
    let exists = || Failure::of(ErrorCode::Exists, format!("{to} already exists"));
    let failure = match (replace, is_file, there.is_file()) {
        _ if there.path != *to => Failure::of(ErrorCode::NotADirectory, format!("{} is a file", there.path)),
        (true, true, true) => return Ok(()),
        (true, true, false) => destination::is_a_directory(to.as_str()),
        (true, false, true) => destination::not_a_directory(to.as_str()),
        (_, _, false) => exists().hint(format!("write {to}/ to move it into that directory")),
        (false, _, true) => exists().hint("use --replace to replace it"),
    };
    Err(failure.at(to.as_str()))
}
