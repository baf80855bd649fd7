//! Resolves the sources of a command: paths, and the entries that patterns match.
//!
//! Invariants: if a component of a path exists literally, it is never treated as a pattern. Every entry is returned
//! once, even if several sources name it. A pattern may match any number of entries, so the matches are kept in a spool
//! (P10).

use common::error::Kind;
use common::glob::{has_wildcard, literal};
use common::path::RemotePath;
use prost::Message;
use proto::error::ErrorCode;
use proto::names::v1 as wire;

use crate::context::Context;
use crate::output::failure::Failure;
use crate::transfer::destination::{find, not_a_directory};
use crate::transfer::glob::{Glob, unicode_forms};
use crate::transfer::remote::Remote;
use crate::transfer::sorter::Sorter;
use crate::transfer::spool::{Spool, SpoolStorage};
use client::Client;
use client::names::{Entry, ListOptions};

/// How to treat an entry below a directory that is also a source.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NestedSources {
    /// Returns the nested entry like any other.
    Keep,
    /// Skips the nested entry, because the command processes the directory with its content.
    LeaveOut,
}

/// The entries that the sources of a command name.
#[derive(Debug)]
pub(crate) struct ResolvedSources {
    entries: Spool<wire::Entry>,
    pub(crate) count: u64,
    /// The number of entries that were skipped because they are below a source directory.
    pub(crate) left_out: u64,
    /// Whether a pattern matched any of the entries.
    pub(crate) by_pattern: bool,
    /// The first entry that is not a file.
    pub(crate) directory: Option<RemotePath>,
}

impl ResolvedSources {
    pub(crate) fn one_file(place: &SpoolStorage, file: Entry) -> Result<Self, Failure> {
        let entries = Spool::new(place);
        entries.push(&file.into())?;
        Ok(Self { entries, count: 1, left_out: 0, by_pattern: false, directory: None })
    }

    /// Each entry once, in the order of the sources. The matches of one pattern are ordered by path.
    pub(crate) fn entries(&self) -> impl Iterator<Item = Result<Entry, Failure>> + use<> {
        self.entries.reader().map(|entry| Ok(Entry::try_from(entry?)?))
    }
}

/// Whether there may be several sources: several arguments, or a pattern.
pub(crate) fn may_be_several(sources: &[Remote], resolved: &ResolvedSources) -> bool {
    sources.len() > 1 || resolved.by_pattern
}

/// Fails if one source is inside another. A pattern with `**` may match a directory and its content.
pub(crate) fn check_not_nested(sources: &[Remote], resolved: &ResolvedSources) -> Result<(), Failure> {
    if resolved.left_out > 0 && !sources.iter().any(|source| source.path.as_str().contains("**")) {
        return Err(Failure::usage("one source is inside another; name only the outer directory"));
    }
    Ok(())
}

/// An entry with the source that names it.
#[derive(Clone, PartialEq, Message)]
struct Match {
    #[prost(uint32, tag = "1")]
    source: u32,
    #[prost(message, optional, tag = "2")]
    entry: Option<wire::Entry>,
}

struct MatchCollector {
    source: u32,
    count: u64,
    /// Ordered by path, with each directory just before its content.
    sorter: Sorter<Match>,
}

impl MatchCollector {
    fn add(&mut self, entry: Entry) -> Result<(), Failure> {
        let key = if entry.is_file() { entry.path.to_string() } else { directory_prefix(entry.path.as_str()) };
        self.count += 1;
        let found = Match { source: self.source, entry: Some(entry.into()) };
        self.sorter.push(key, &found)
    }
}

/// The common prefix of all paths in the directory `path`.
fn directory_prefix(path: &str) -> String {
    format!("{}/", path.trim_end_matches('/'))
}

/// Resolves all of `remotes`. Fails if any of them does not exist or matches nothing.
pub(crate) async fn expand(
    context: &Context,
    client: &Client,
    place: &SpoolStorage,
    remotes: &[Remote],
    below: NestedSources,
) -> Result<ResolvedSources, Failure> {
    let mut finds = MatchCollector { source: 0, count: 0, sorter: Sorter::new(place) };
    let mut by_pattern = false;
    for remote in remotes {
        by_pattern |= expand_one(context, client, place, remote, &mut finds).await?;
        finds.source += 1;
    }
    let mut resolved =
        ResolvedSources { entries: Spool::new(place), count: 0, left_out: 0, by_pattern, directory: None };
    for entry in deduplicate(place, finds.sorter, below, &mut resolved.left_out)? {
        let entry = entry?;
        if resolved.directory.is_none() && entry.kind() != wire::EntryKind::File {
            resolved.directory = entry.path.parse().ok();
        }
        resolved.count += 1;
        resolved.entries.push(&entry)?;
    }
    Ok(resolved)
}

/// Returns the entries without duplicates, ordered by source and path. An entry that several sources name belongs to
/// the first of them.
fn deduplicate(
    place: &SpoolStorage,
    found: Sorter<Match>,
    below: NestedSources,
    left_out: &mut u64,
) -> Result<impl Iterator<Item = Result<wire::Entry, Failure>>, Failure> {
    let mut in_order = Sorter::<wire::Entry>::new(place);
    let mut last = String::new();
    // In sorted order, the entries below a directory come right after that directory.
    let mut above = None::<String>;
    for found in found.sorted()? {
        let Match { source, entry } = found?;
        let entry = entry.unwrap_or_default();
        if entry.path == last {
            continue;
        }
        last.clone_from(&entry.path);
        if above.as_ref().is_some_and(|above| entry.path.starts_with(above)) {
            *left_out += 1;
            continue;
        }
        if below == NestedSources::LeaveOut && entry.kind() != wire::EntryKind::File {
            above = Some(directory_prefix(&entry.path));
        }
        let key = [&source.to_be_bytes(), entry.path.as_bytes()].concat();
        in_order.push(key, &entry)?;
    }
    in_order.sorted()
}

/// Resolves `remote` to the entry at its path or the matches of its pattern. Returns whether it is a pattern.
async fn expand_one(
    context: &Context,
    client: &Client,
    place: &SpoolStorage,
    remote: &Remote,
    finds: &mut MatchCollector,
) -> Result<bool, Failure> {
    let path = &remote.path;
    match client.stat(path).await {
        Ok(entry) if remote.directory && entry.is_file() => {
            return Err(not_a_directory(path.as_str()).hint("a path that ends in / is a directory"));
        }
        Ok(entry) => {
            finds.add(entry)?;
            return Ok(false);
        }
        Err(error) if error.kind() == Kind::NotFound && context.may_be_pattern(path) => {}
        Err(error) => return Err(Failure::from(error).at(path.as_str())),
    }
    let before = finds.count;
    match_pattern(client, place, remote, finds).await?;
    if finds.count == before {
        return Err(Failure::of(ErrorCode::NotFound, format!("{path} does not exist, and nothing matches it"))
            .at(path.as_str())
            .hint("quote the pattern, so that the shell does not expand it"));
    }
    context.print_pattern_notice(path);
    Ok(true)
}

/// The results for one component of a pattern.
struct Level<'a> {
    finds: &'a mut MatchCollector,
    directories_only: bool,
    /// The directories in which to match the next component; `None` for the last component.
    next: Option<Spool<String>>,
}

impl Level<'_> {
    fn add(&mut self, entry: Entry) -> Result<(), Failure> {
        match &self.next {
            Some(next) if !entry.is_file() => next.push(&entry.path.to_string()),
            Some(_) => Ok(()),
            None => self.add_match(entry),
        }
    }

    /// Adds an entry that matches the whole pattern.
    fn add_match(&mut self, entry: Entry) -> Result<(), Failure> {
        if self.directories_only && entry.is_file() {
            return Ok(());
        }
        self.finds.add(entry)
    }
}

/// Matches the pattern component by component. At a component with `**`, matches the rest of the pattern against the
/// whole subtree.
async fn match_pattern(
    client: &Client,
    place: &SpoolStorage,
    pattern: &Remote,
    finds: &mut MatchCollector,
) -> Result<(), Failure> {
    let components: Vec<&str> = pattern.path.components().collect();
    let mut directories = Spool::new(place);
    directories.push(&RemotePath::root().to_string())?;
    for (at, component) in components.iter().enumerate() {
        let mut level = Level {
            finds: &mut *finds,
            directories_only: pattern.directory,
            next: (at + 1 < components.len()).then(|| Spool::new(place)),
        };
        for directory in directories.reader() {
            let directory: RemotePath = directory?.parse()?;
            if let Some(entry) = find(client, &directory.join(component)?).await? {
                level.add(entry)?;
            } else if component.contains("**") {
                let rest = components.get(at..).unwrap_or_default().join("/");
                match_subtree(client, &directory, &rest, &mut level).await?;
            } else {
                match_children(client, &directory, component, &mut level).await?;
            }
        }
        let Some(next) = level.next else { break };
        directories = next;
    }
    Ok(())
}

/// Adds the entries of `directory` whose names match `component`. Called only if no entry has that exact name.
async fn match_children(
    client: &Client,
    directory: &RemotePath,
    component: &str,
    level: &mut Level<'_>,
) -> Result<(), Failure> {
    if !has_wildcard(component) {
        for name in unicode_forms(&literal(component)).iter().filter(|name| *name != component) {
            if let Ok(path) = directory.join(name)
                && let Some(entry) = find(client, &path).await?
            {
                level.add(entry)?;
            }
        }
        return Ok(());
    }
    // An invalid pattern matches nothing.
    let Ok(glob) = Glob::parse(component) else {
        return Ok(());
    };
    let mut pages = client.list(directory, ListOptions::default());
    while let Some(page) = pages.next_page().await? {
        page.into_iter()
            .filter(|entry| entry.path.name().is_some_and(|name| glob.matches(name)))
            .try_for_each(|entry| level.add(entry))?;
    }
    Ok(())
}

/// Adds all entries below `directory` whose relative path matches `pattern`.
async fn match_subtree(
    client: &Client,
    directory: &RemotePath,
    pattern: &str,
    level: &mut Level<'_>,
) -> Result<(), Failure> {
    let Ok(glob) = Glob::parse(&format!("/{pattern}")) else {
        return Ok(());
    };
    let skipped = directory.as_str().trim_end_matches('/').len() + 1;
    let everything = ListOptions { recursive: true, directories: true, ..ListOptions::default() };
    let mut pages = client.list(directory, everything);
    while let Some(page) = pages.next_page().await? {
        page.into_iter()
            .filter(|entry| {
                let path = entry.path.as_str().get(skipped..);
                path.is_some_and(|path| glob.matches(path))
            })
            .try_for_each(|entry| level.add_match(entry))?;
    }
    Ok(())
}
