//! `dbfs du`: sums the sizes of the files in directories.
//!
//! The sums cover exactly the files that the caller may list. They come from the totals that the supernodes store, or
//! else from a recursive listing. A listing returns the content of each directory contiguously, so only the sums of the
//! current entry's ancestors are in memory (P10).

use common::error::Kind;
use common::path::RemotePath;
use common::units::ByteCount;
use serde::Serialize;

use crate::commands::du_by::{self, Grouping};
use crate::commands::list;
use crate::context::Context;
use crate::output::console::{Colour, Console};
use crate::output::failure::Failure;
use crate::transfer::remote::{parse_remotes, profile_of};
use crate::transfer::resolve::{self, NestedSources};
use crate::transfer::spool::SpoolStorage;
use client::Client;
use client::names::{BrowseOptions, Entry, ListOptions};

/// A tree with fewer files takes fewer requests to list recursively than directory by directory.
const SMALL_TREE_FILES: u64 = 10_000;

/// Shows the total size and the number of files in directories.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Sizes count the current version of each file that you may list, without replicas and the trash. \
In a pipe, each line has the exact bytes, the number of files and the path, separated by tabs. \
With --by, the user or the age comes before the path.

Examples:
  dbfs du /admin                 each directory in /admin, then the total
  dbfs du -s /admin/photos       only the total
  dbfs du /                      each bucket that you can access
  dbfs du /admin --by user       the space that each user holds
  dbfs du /admin --by age        the space that old files hold
  dbfs du -d 3 /admin | sort -n  the largest directories last")]
pub struct Args {
    /// Remote paths, or patterns in quotes; by default, the buckets that you own
    #[arg(value_name = "PATH")]
    paths: Vec<String>,
    /// Show directories up to this many levels below PATH. Totals always include all levels
    #[arg(short, long, alias = "max-depth", value_name = "N", default_value_t = 1)]
    depth: usize,
    /// Show only the total of each PATH, like --depth 0
    #[arg(short, long, conflicts_with_all = ["depth", "all"])]
    summarize: bool,
    /// Show files as well as directories
    #[arg(short, long)]
    all: bool,
    /// Divide the total of each PATH by user or by age, instead of by directory
    #[arg(long, value_name = "KEY", conflicts_with_all = ["depth", "all"])]
    by: Option<Grouping>,
}

/// One line of the result.
#[derive(Debug, Serialize)]
struct Usage {
    path: String,
    bytes: u64,
    files: u64,
}

impl Usage {
    fn empty(path: &RemotePath) -> Self {
        Self { path: path.to_string(), bytes: 0, files: 0 }
    }

    fn of_file(file: &Entry) -> Self {
        Self { path: file.path.to_string(), bytes: file.size().get(), files: 1 }
    }

    /// The stored totals of a directory, if the caller may see them.
    fn stored(found: &Entry) -> Option<Self> {
        let details = found.details.as_ref()?;
        Some(Self { path: found.path.to_string(), bytes: details.size?.get(), files: details.files? })
    }

    fn add(&mut self, bytes: u64, files: u64) {
        self.bytes = self.bytes.saturating_add(bytes);
        self.files += files;
    }
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let remotes = parse_remotes(&args.paths)?;
    let connection = context.connection(profile_of(&remotes)?).await?;
    let mut report = Report {
        console: &context.console,
        client: &connection.client,
        depth_max: if args.summarize { 0 } else { args.depth },
        shows_files: args.all,
        needs_header: true,
    };
    if remotes.is_empty() {
        for bucket in list::default_paths(context, &connection).await? {
            match args.by {
                Some(by) => du_by::print(context, &connection.client, &bucket, by).await?,
                None => report.print_tree(&bucket).await?,
            }
        }
        return Ok(());
    }
    let place = SpoolStorage::from_context(context);
    let resolved = resolve::expand(context, &connection.client, &place, &remotes, NestedSources::Keep).await?;
    for entry in resolved.entries() {
        let entry = entry?;
        match args.by {
            Some(by) => du_by::print(context, &connection.client, &entry.path, by).await?,
            None if entry.is_file() => report.print(&Usage::of_file(&entry))?,
            None => report.print_tree(&entry.path).await?,
        }
    }
    Ok(())
}

struct Report<'a> {
    console: &'a Console,
    client: &'a Client,
    depth_max: usize,
    shows_files: bool,
    needs_header: bool,
}

impl Report<'_> {
    /// Prints each directory after its content, and `root` last.
    async fn print_tree(&mut self, root: &RemotePath) -> Result<(), Failure> {
        let usage = match self.client.files().stat_with_details(root).await {
            Ok(_) if root.is_root() => self.sum_entries(root, root, self.depth_max).await?,
            Ok(found) => self.sum(root, root, Usage::stored(&found), self.depth_max).await?,
            Err(error) => return Err(Failure::from(error).at(root.as_str())),
        };
        self.print(&usage)
    }

    /// Prints `depth` levels below `directory`, which is at or below `root`, and returns its sum.
    async fn sum(
        &mut self,
        root: &RemotePath,
        directory: &RemotePath,
        stored: Option<Usage>,
        depth: usize,
    ) -> Result<Usage, Failure> {
        match stored {
            Some(stored) if depth == 0 => Ok(stored),
            Some(stored) if depth == 1 || stored.files >= SMALL_TREE_FILES => {
                Box::pin(self.sum_entries(root, directory, depth)).await
            }
            Some(_) | None => self.walk(root, directory, depth).await,
        }
    }

    /// Like [`Report::sum`], from the entries of `directory` itself.
    async fn sum_entries(&mut self, root: &RemotePath, directory: &RemotePath, depth: usize) -> Result<Usage, Failure> {
        let mut further = BrowseOptions::default();
        further.details = true;
        let mut pages = self.client.files().browse(directory, ListOptions::default(), further);
        // The listing is in order of name, but the output is in order of path, in which `a-b` precedes `a/`.
        let mut usage = Usage::empty(directory);
        let mut delayed = Vec::<Entry>::new();
        let mut page = Vec::new().into_iter();
        loop {
            let next = page.next();
            if next.is_none() {
                self.console.flush()?;
                let fetched = match pages.next_page().await {
                    // The directory was deleted after its parent was listed.
                    Err(error) if error.kind() == Kind::NotFound && directory != root => None,
                    fetched => fetched.map_err(|error| Failure::from(error).at(root.as_str()))?,
                };
                if let Some(fetched) = fetched {
                    page = fetched.into_iter();
                    continue;
                }
            }
            let is_due = |earlier: &mut Entry| {
                next.as_ref().is_none_or(|next| format!("{}/", earlier.path).as_str() < next.path.as_str())
            };
            while let Some(child) = delayed.pop_if(is_due) {
                let below = self.sum(root, &child.path, Usage::stored(&child), depth.saturating_sub(1)).await?;
                usage.add(below.bytes, below.files);
                if depth > 0 {
                    self.print(&below)?;
                }
            }
            match next {
                None => return Ok(usage),
                Some(found) if !found.is_file() => delayed.push(found),
                Some(entry) => {
                    usage.add(entry.size().get(), 1);
                    if self.shows_files {
                        self.print(&Usage::of_file(&entry))?;
                    }
                }
            }
        }
    }

    /// Like [`Report::sum`], from a part of the recursive listing of `root`.
    async fn walk(&mut self, root: &RemotePath, directory: &RemotePath, depth: usize) -> Result<Usage, Failure> {
        let prefix = directory.components().skip(root.components().count()).flat_map(|name| [name, "/"]).collect();
        let options = ListOptions { recursive: true, directories: depth > 0, prefix, page_entries_max: None };
        let mut pages = self.client.list(root, options);
        let (mut total, mut ancestors) = (Usage::empty(directory), Vec::<(RemotePath, Usage)>::new());
        let components_max = directory.components().count().saturating_add(depth);
        while let Some(page) = pages.next_page().await.map_err(|error| Failure::from(error).at(root.as_str()))? {
            for entry in page {
                while let Some((_, usage)) = ancestors.pop_if(|(directory, _)| !directory.contains(&entry.path)) {
                    self.print(&usage)?;
                }
                let is_shown = entry.path.components().count() <= components_max;
                if entry.is_file() {
                    total.add(entry.size().get(), 1);
                    ancestors.iter_mut().for_each(|(_, usage)| usage.add(entry.size().get(), 1));
                    if is_shown && self.shows_files {
                        self.print(&Usage::of_file(&entry))?;
                    }
                } else if is_shown {
                    let usage = Usage::empty(&entry.path);
                    ancestors.push((entry.path, usage));
                }
            }
            self.console.flush()?;
        }
        ancestors.iter().rev().try_for_each(|(_, usage)| self.print(usage)).map(|()| total)
    }

    fn print(&mut self, usage: &Usage) -> Result<(), Failure> {
        let (console, Usage { path, bytes, files }) = (self.console, usage);
        if console.is_json() || !console.is_screen() {
            return console.item(usage, || format!("{bytes}\t{files}\t{path}"));
        }
        // The widths are fixed, because each line is printed as soon as its sum is complete.
        let row = |size: &str, files: &str, path: &str| format!("{size:>10}  {files:>9}  {path}");
        if std::mem::take(&mut self.needs_header) {
            console.line(&console.paint_out(Colour::Bold, &row("SIZE", "FILES", "PATH")))?;
        }
        console.line(&row(&ByteCount::new(*bytes).to_string(), &files.to_string(), &console.name_out(path)))
    }
}
