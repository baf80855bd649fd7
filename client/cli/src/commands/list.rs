//! `dbfs list`: lists a directory, or all files of the caller.

use common::path::RemotePath;
use proto::names::v1 as wire;

use crate::commands::public::PublicPaths;
use crate::connection::Connection;
use crate::context::Context;
use crate::output::console::{Colour, Console};
use crate::output::failure::Failure;
use crate::output::human;
use crate::transfer::remote::Remote;
use crate::transfer::resolve::{self, NestedSources};
use crate::transfer::sorter::Sorter;
use crate::transfer::spool::SpoolStorage;
use client::names::{BrowseOptions, Entry, EntryKind, ListOptions, ListOrder};

/// The number of entries that are printed together, with aligned columns.
const SHOWN_TOGETHER: usize = 1000;

/// The order of a listing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, clap::ValueEnum)]
pub(crate) enum Sort {
    /// By name.
    #[default]
    Name,
    /// Directories first, then by name in any letter case, with IMG_2 before IMG_10. For one directory.
    Natural,
    /// Largest first.
    Size,
    /// By modification time, newest first.
    #[value(alias = "modified")]
    Time,
    /// By the time of storing, newest first.
    Stored,
}

/// Lists a directory; without a path, all of your files.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Examples:
  dbfs list                   all files in the buckets that you own
  dbfs list -l /admin/photos  with size, date and owner
  dbfs list /                 the buckets that you can access")]
pub struct Args {
    /// A directory, a file, or a pattern in quotes
    #[arg(value_name = "PATH")]
    path: Option<String>,
    /// Show kind, size, modification time (UTC), version and owner
    #[arg(short, long)]
    long: bool,
    /// List all files below the directory
    #[arg(short, long)]
    recursive: bool,
    /// Order of the listing
    #[arg(long, value_name = "ORDER", default_value = "name")]
    sort: Sort,
    /// Reverse the order
    #[arg(long)]
    reverse: bool,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let remote = args.path.as_deref().map(str::parse::<Remote>).transpose()?;
    let recursive = args.recursive || remote.is_none();
    if recursive && args.sort == Sort::Natural {
        return Err(Failure::usage("--sort natural lists one directory").hint("name a directory, without -r"));
    }
    let connection = context.connection(remote.as_ref().and_then(|remote| remote.profile.as_deref())).await?;
    let place = SpoolStorage::from_context(context);
    let mut listing = Listing {
        context,
        public: PublicPaths::look_up(&connection.client, remote.iter().map(|remote| &remote.path)),
        first_public: None,
        long: args.long,
        whole_paths: recursive,
        sort: args.sort,
        reverse: args.reverse,
        sorter: (args.reverse || matches!(args.sort, Sort::Size | Sort::Time | Sort::Stored))
            .then(|| Sorter::new(&place)),
        added: 0,
        together: Vec::new(),
        is_first: true,
    };
    if let Some(remote) = &remote {
        walk(context, &connection, &place, &mut listing, remote, recursive).await?;
    } else {
        for bucket in default_paths(context, &connection).await? {
            listing.add_directory(&connection, &bucket, recursive).await?;
        }
    }
    listing.finish()
}

/// The default paths for a command without path arguments: the user's own buckets, sorted by name.
pub(crate) async fn default_paths(context: &Context, connection: &Connection) -> Result<Vec<RemotePath>, Failure> {
    let mut buckets = connection.own_buckets().await?;
    buckets.sort();
    if buckets.is_empty() {
        context.console.note("you have no bucket of your own; `dbfs bucket list` shows those that you can access");
    }
    Ok(buckets)
}

async fn walk(
    context: &Context,
    connection: &Connection,
    place: &SpoolStorage,
    listing: &mut Listing<'_>,
    remote: &Remote,
    recursive: bool,
) -> Result<(), Failure> {
    let path = &remote.path;
    let client = &connection.client;
    if path.is_root() {
        return listing.add_directory(connection, path, recursive).await;
    }
    let below = if recursive { NestedSources::LeaveOut } else { NestedSources::Keep };
    let resolved = resolve::expand(context, client, place, std::slice::from_ref(remote), below).await?;
    let several = resolved.by_pattern;
    if several && listing.sort == Sort::Natural {
        return Err(Failure::usage("--sort natural lists one directory").hint("name a directory instead of a pattern"));
    }
    listing.whole_paths |= several;
    listing.public.wait(context).await;
    for entry in resolved.entries() {
        let entry = entry?;
        if entry.is_file() || (several && !recursive) {
            listing.add(entry)?;
        } else {
            listing.add_directory(connection, &entry.path, recursive).await?;
        }
    }
    Ok(())
}

/// Prints the entries of a listing in batches. Sorts them first unless the supernodes do.
struct Listing<'a> {
    context: &'a Context,
    public: PublicPaths,
    /// The first listed entry that is public.
    first_public: Option<RemotePath>,
    long: bool,
    whole_paths: bool,
    sort: Sort,
    reverse: bool,
    sorter: Option<Sorter<wire::Entry>>,
    /// The number of entries in `sorter`.
    added: u64,
    /// The next batch to print.
    together: Vec<Entry>,
    /// Whether no entry has been printed yet.
    is_first: bool,
}

impl Listing<'_> {
    async fn add_directory(
        &mut self,
        connection: &Connection,
        path: &RemotePath,
        recursive: bool,
    ) -> Result<(), Failure> {
        let mut further = BrowseOptions::default();
        further.order = (self.sort == Sort::Natural).then_some(ListOrder::Name);
        let mut pages =
            connection.client.files().browse(path, ListOptions { recursive, ..ListOptions::default() }, further);
        while let Some(page) = pages.next_page().await? {
            self.public.wait(self.context).await;
            page.into_iter().try_for_each(|entry| self.add(entry))?;
            // Prints the batch now, so that the output is not delayed until the next page arrives.
            self.print_batch()?;
        }
        Ok(())
    }

    fn add(&mut self, entry: Entry) -> Result<(), Failure> {
        let Some(sorter) = &mut self.sorter else {
            return self.add_in_order(entry);
        };
        let first = match self.sort {
            Sort::Name | Sort::Natural => 0,
            Sort::Size => entry.size().get(),
            Sort::Time => entry.mtime_millis().abs_diff(i64::MIN),
            Sort::Stored => entry.modified.as_millis(),
        };
        self.added += 1;
        let key = u128::from(u64::MAX - first) << 64 | u128::from(self.added);
        sorter.push(if self.reverse { !key } else { key }.to_be_bytes(), &entry.into())
    }

    fn add_in_order(&mut self, entry: Entry) -> Result<(), Failure> {
        self.together.push(entry);
        if self.together.len() < SHOWN_TOGETHER {
            return Ok(());
        }
        self.print_batch()
    }

    /// Prints the sorted entries and the last batch.
    fn finish(mut self) -> Result<(), Failure> {
        if let Some(sorter) = self.sorter.take() {
            for entry in sorter.sorted()? {
                self.add_in_order(Entry::try_from(entry?)?)?;
            }
        }
        self.print_batch()?;
        // Scripts read the lines as names, so a pipe gets the remark on stderr.
        let console = &self.context.console;
        if let Some(grants) =
            self.first_public.filter(|_| !console.is_screen()).and_then(|at| self.public.describe(&at))
        {
            console.note(&console.name(&format!("the listing has public entries: {grants}")));
        }
        Ok(())
    }

    fn print_batch(&mut self) -> Result<(), Failure> {
        let entries = std::mem::take(&mut self.together);
        let (console, public) = (&self.context.console, &self.public);
        if console.is_json() {
            return entries.iter().try_for_each(|entry| console.object(&public.mark(&entry.path, entry)));
        }
        for line in format_entries(console, &entries, public, self.long, self.whole_paths, self.is_first) {
            console.line(&line)?;
        }
        if self.first_public.is_none() {
            let mut paths = entries.iter().map(|entry| &entry.path);
            self.first_public = paths.find(|path| !public.rights_at(path).is_empty()).cloned();
        }
        self.is_first &= entries.is_empty();
        console.flush()
    }
}

/// Formats entries as text, one line each. On a terminal, the first batch of a `long` listing has a header row.
pub(crate) fn format_entries(
    console: &Console,
    entries: &[Entry],
    public: &PublicPaths,
    long: bool,
    whole_paths: bool,
    is_first: bool,
) -> Vec<String> {
    let name = |entry: &Entry| {
        let text = if whole_paths { entry.path.as_str() } else { entry.path.name().unwrap_or("/") };
        let text = console.name_out(text);
        let name = match entry.is_file() {
            true if entry.is_lost() && console.is_screen() => {
                console.paint_out(Colour::Red, &format!("{text}  (lost)"))
            }
            true => text,
            false => console.paint_out(Colour::Bold, &format!("{text}/")),
        };
        name + &public.suffix(console, entry)
    };
    if !long {
        // Scripts read these lines as names, so a pipe gets the remark on stderr.
        for entry in entries.iter().filter(|entry| entry.is_lost() && !console.is_screen()) {
            console.warn(&format!("the content of {} is lost", console.name(entry.path.as_str())));
        }
        return entries.iter().map(name).collect();
    }
    let row = |entry: &Entry| {
        let (kind, size, version) = match &entry.kind {
            EntryKind::File { size, version, .. } => {
                (if entry.is_lost() { "lost" } else { "file" }, size.to_string(), version.to_string())
            }
            EntryKind::Directory => ("dir", "-".to_owned(), "-".to_owned()),
            EntryKind::Bucket => ("bucket", "-".to_owned(), "-".to_owned()),
        };
        let date = match entry.modified.as_millis() {
            0 => "-".to_owned(),
            _ => human::date_of_millis(entry.mtime_millis()),
        };
        let owner = if entry.owner.is_empty() { "-".to_owned() } else { console.name_out(&entry.owner) };
        vec![kind.to_owned(), size, date, version, owner, name(entry)]
    };
    let rows: Vec<Vec<String>> = entries.iter().map(row).collect();
    let header: &[&str] = if is_first { &["KIND", "SIZE", "MODIFIED (UTC)", "VERSION", "OWNER", "NAME"] } else { &[] };
    console.format_table(header, &rows, &[false, true, false, true])
}
