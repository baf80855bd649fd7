//! The plan of a download: the files that its sources name, and the target of each.
//!
//! Invariants: the plan is complete and checked before any transfer, and is not held in memory (P10). The file list is
//! fetched from the servers only once and stored in a spool. The spool is read once per check and once for the
//! transfer.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use common::ids::VersionId;
use common::path::RemotePath;
use prost::Message;
use proto::access_rule::local::usual_file_mode;

use crate::context::Context;
use crate::output::failure::Failure;
use crate::transfer::attributes::{self, SkippedCounts};
use crate::transfer::destination::{self, DestinationKind, Pair, Targets};
use crate::transfer::enclosing::{EnclosingDirectories, Enclosure};
use crate::transfer::filter::Filter;
use crate::transfer::local_target::FollowLinks;
use crate::transfer::name_collisions;
use crate::transfer::parallel::{Job, TransferTotals};
use crate::transfer::remote::Remote;
use crate::transfer::resolve::{self, NestedSources, ResolvedSources};
use crate::transfer::sorter::Sorter;
use crate::transfer::spool::{Spool, SpoolStorage};
use crate::transfer::symlink;
use client::Client;
use client::download::is_stdout;
use client::names::{Entry, ListOptions};

/// One file to download.
#[derive(Clone, Debug)]
pub(crate) struct Item {
    pub(crate) from: RemotePath,
    /// `None` for stdout.
    pub(crate) to: Option<PathBuf>,
    pub(crate) is_link: bool,
    /// The mode of a new file, before a stored mode and the umask narrow it.
    pub(crate) usual_mode: u32,
    pub(crate) has_stored_mode: bool,
}

/// One directory to create.
pub(crate) struct Directory {
    pub(crate) local: PathBuf,
    pub(crate) metadata: BTreeMap<String, String>,
    pub(crate) enclosure: Enclosure,
}

/// A file or directory in the spooled list.
#[derive(Clone, PartialEq, Message)]
struct ListedEntry {
    #[prost(string, tag = "1")]
    from: String,
    /// The number of leading path components that are not part of the target.
    #[prost(uint32, tag = "2")]
    skipped: u32,
    #[prost(uint64, tag = "3")]
    size: u64,
    #[prost(map = "string, string", tag = "4")]
    metadata: HashMap<String, String>,
    #[prost(bool, tag = "5")]
    is_link: bool,
    #[prost(bool, tag = "6")]
    has_stored_mode: bool,
    #[prost(uint32, tag = "7")]
    usual_mode: u32,
    #[prost(message, required, tag = "8")]
    enclosure: Enclosure,
}

impl ListedEntry {
    fn new(entry: &Entry, skipped: usize) -> Self {
        Self {
            from: entry.path.to_string(),
            skipped: u32::try_from(skipped).unwrap_or(u32::MAX),
            size: entry.size().get(),
            metadata: HashMap::new(),
            is_link: symlink::is_link(entry),
            has_stored_mode: attributes::stored_mode(&entry.metadata, !entry.is_file()).is_some(),
            usual_mode: usual_file_mode(&entry.metadata),
            enclosure: Enclosure::default(),
        }
    }

    fn of_directory(entry: &Entry, skipped: usize, enclosure: Enclosure) -> Self {
        Self { metadata: entry.metadata.clone().into_iter().collect(), enclosure, ..Self::new(entry, skipped) }
    }

    /// The target path relative to the destination. Components of a remote path are never `..`, empty or absolute, so
    /// the target is always below the destination.
    fn target(&self) -> Result<String, Failure> {
        let from: RemotePath = self.from.parse()?;
        let kept: Vec<&str> = from.components().skip(self.skipped as usize).collect();
        Ok(kept.join("/"))
    }

    fn local(&self, base: &Path) -> Result<PathBuf, Failure> {
        Ok(match self.target()?.as_str() {
            "" => base.to_owned(),
            target => base.join(target),
        })
    }
}

/// The inputs of a download plan, other than the paths.
pub(crate) struct DownloadRequest<'a> {
    pub(crate) context: &'a Context,
    /// The connection to the installation.
    pub(crate) client: &'a Client,
    /// Where to write temporary files when a list does not fit in memory.
    pub(crate) place: &'a SpoolStorage,
    /// Whether directories are downloaded with everything below them.
    pub(crate) recursive: bool,
    /// Whether stored symbolic links are downloaded.
    pub(crate) preserve: bool,
    /// The version to download instead of the current one.
    pub(crate) version: Option<VersionId>,
    /// The filter for the files below the source directories.
    pub(crate) filter: &'a Filter,
    /// Counts the files as they are found.
    pub(crate) expected: &'a Arc<TransferTotals>,
}

/// The files and directories to download.
pub(crate) struct DownloadPlan {
    /// The local destination; `None` for stdout.
    pub(crate) base: Option<PathBuf>,
    pub(crate) follow: FollowLinks,
    pub(crate) left_out: SkippedCounts,
    files: Spool<ListedEntry>,
    directories: Spool<ListedEntry>,
    /// The number of files and trees that the command names.
    sources: u64,
    expected: Arc<TransferTotals>,
}

impl DownloadPlan {
    /// The number of files.
    pub(crate) fn count(&self) -> u64 {
        self.files.count()
    }

    /// The number and the total size of the files.
    pub(crate) fn totals(&self) -> Arc<TransferTotals> {
        Arc::clone(&self.expected)
    }

    /// Whether files go to stdout.
    pub(crate) const fn is_for_stdout(&self) -> bool {
        self.base.is_none()
    }

    /// Whether the command names only one file or tree.
    pub(crate) const fn has_one_source(&self) -> bool {
        self.sources == 1
    }

    /// The local directory, if the command names exactly one tree.
    pub(crate) fn only_tree(&self) -> Option<PathBuf> {
        Some(self.directories().next().filter(|_| self.has_one_source())?.ok()?.local)
    }

    /// Returns a job for each file, starting at the first file on every call.
    pub(crate) fn jobs(&self) -> impl Iterator<Item = Result<Job<Item>, Failure>> + use<> {
        let base = self.base.clone();
        self.files.reader().map(move |listed| {
            let listed = listed?;
            let from: RemotePath = listed.from.parse()?;
            Ok(Job {
                name: from.to_string(),
                size: Some(listed.size),
                work: Item {
                    to: base.as_deref().map(|base| listed.local(base)).transpose()?,
                    from,
                    is_link: listed.is_link,
                    usual_mode: listed.usual_mode & !listed.enclosure.withheld,
                    has_stored_mode: listed.has_stored_mode,
                },
            })
        })
    }

    /// All local directories with their saved metadata, each before its content.
    pub(crate) fn directories(&self) -> impl Iterator<Item = Result<Directory, Failure>> + use<> {
        let base = self.base.clone().unwrap_or_default();
        self.directories.reader().map(move |listed| {
            let listed = listed?;
            let local = listed.local(&base)?;
            Ok(Directory { local, metadata: listed.metadata.into_iter().collect(), enclosure: listed.enclosure })
        })
    }

    /// Calls `visit` with the remote and the local path of each directory that has no content in the plan.
    pub(crate) fn visit_empty_directories(
        &self,
        place: &SpoolStorage,
        mut visit: impl FnMut(&str, &Path),
    ) -> Result<(), Failure> {
        let base = self.base.clone().unwrap_or_default();
        let mut sorter = Sorter::<Pair>::new(place);
        for (list, is_file) in [(&self.directories, false), (&self.files, true)] {
            for listed in list.reader() {
                let listed = listed?;
                // With a trailing slash, a directory sorts directly before its content.
                let source = format!("{}/", listed.from.trim_end_matches('/'));
                let pair = Pair { target: listed.local(&base)?.display().to_string(), source, is_file };
                sorter.push(pair.source.as_str(), &pair)?;
            }
        }
        let mut sorted = sorter.sorted()?.peekable();
        while let Some(pair) = sorted.next() {
            let pair = pair?;
            let has_content = matches!(sorted.peek(), Some(Ok(next)) if next.source.starts_with(&pair.source));
            if !pair.is_file && !has_content {
                visit(&pair.source, Path::new(&pair.target));
            }
        }
        Ok(())
    }

    fn add_file(&mut self, listed: &ListedEntry) -> Result<(), Failure> {
        // Skip a stored symbolic link. Writing it as a regular file would follow an existing local link and overwrite
        // that link's target.
        if listed.is_link && self.follow != FollowLinks::Never && !self.is_for_stdout() {
            self.left_out.symbolic_links += 1;
            return Ok(());
        }
        self.expected.add(Some(listed.size));
        self.files.push(listed)
    }

    /// Refuses names that the local file system rejects or cannot distinguish.
    fn check_names(&self, place: &SpoolStorage) -> Result<(), Failure> {
        let Some(base) = &self.base else {
            return Ok(());
        };
        let targets = || self.files.reader().map(|listed| listed?.target());
        name_collisions::check_lengths(base, targets())?;
        match self.count() {
            0 | 1 => Ok(()),
            _ => {
                if self.follow != FollowLinks::Never {
                    name_collisions::check_links(base, place, targets)?;
                }
                name_collisions::check(base, base, place, targets())
            }
        }
    }
}

impl DownloadRequest<'_> {
    /// Finds everything that `sources` name, and checks that it can be written to `to`.
    pub(crate) async fn plan(&self, sources: &[Remote], to: &str) -> Result<DownloadPlan, Failure> {
        let resolved = self.resolve(sources).await?;
        let for_stdout = to == "-" || is_stdout(Path::new(to));
        let mut plan = DownloadPlan {
            base: (!for_stdout).then(|| PathBuf::from(to)),
            follow: FollowLinks::Always,
            left_out: SkippedCounts::default(),
            files: Spool::new(self.place),
            directories: Spool::new(self.place),
            sources: resolved.count,
            expected: Arc::clone(self.expected),
        };
        if let Some(path) = resolved.directory.as_ref().map(RemotePath::as_str) {
            if for_stdout {
                let message = format!("{path} is a directory, which cannot be written to stdout");
                return Err(Failure::usage(message).at(path));
            }
            if !self.recursive {
                return Err(Failure::usage(format!("{path} is a directory"))
                    .at(path)
                    .hint("use -r to download it with all its content"));
            }
        }
        let mut meaning = DestinationKind::As;
        if let Some(base) = &plan.base {
            let several = resolve::may_be_several(sources, &resolved);
            meaning = destination::classify(to, several)?;
            if self.preserve {
                plan.follow = FollowLinks::Never;
            } else if several || self.recursive {
                plan.follow = FollowLinks::WithinTree(meaning);
            }
            self.check_targets(base, meaning, sources, &resolved)?;
        }
        for entry in resolved.entries() {
            let entry = entry?;
            let skipped = stripped_components(meaning, &entry.path);
            if entry.is_file() {
                let listed = ListedEntry::new(&entry, skipped);
                let usual_mode = if self.recursive { listed.usual_mode } else { listed.usual_mode & !0o111 };
                plan.add_file(&ListedEntry { usual_mode, ..listed })?;
            } else {
                self.add_tree(&mut plan, &entry, skipped).await?;
            }
        }
        plan.expected.mark_complete();
        plan.check_names(self.place)?;
        Ok(plan)
    }

    async fn resolve(&self, sources: &[Remote]) -> Result<ResolvedSources, Failure> {
        // An earlier version can exist without a current file. If the version lookup fails, the source may still be a
        // pattern.
        if let (Some(version), [Remote { path, directory: false, .. }]) = (self.version, sources)
            && let Ok(file) = self.client.files().stat_version(path, version).await
        {
            return ResolvedSources::one_file(self.place, Entry { path: path.clone(), ..file });
        }
        let below = if self.recursive { NestedSources::LeaveOut } else { NestedSources::Keep };
        resolve::expand(self.context, self.client, self.place, sources, below).await
    }

    /// Refuses sources that cannot be written to their targets.
    fn check_targets(
        &self,
        base: &Path,
        meaning: DestinationKind,
        sources: &[Remote],
        resolved: &ResolvedSources,
    ) -> Result<(), Failure> {
        if meaning == DestinationKind::Into {
            destination::check_local(base, meaning, true)?;
        }
        let mut targets = Targets::new(self.place);
        for entry in resolved.entries() {
            let entry = entry?;
            let local = ListedEntry::new(&entry, stripped_components(meaning, &entry.path)).local(base)?;
            let is_link = symlink::is_link(&entry);
            let is_named = || resolved.count == 1 || sources.iter().any(|source| source.path == entry.path);
            if is_link && (!self.preserve || meaning == DestinationKind::As) && is_named() {
                return Err(symlink::link_source_error(&entry.path));
            }
            // With `-r` and several sources, this check is skipped. A conflicting file or directory then fails only the
            // affected source, just as a conflict inside a tree fails only the affected file.
            if (!self.recursive || resolved.count == 1) && !is_link {
                destination::check_local(&local, DestinationKind::As, entry.is_file())?;
            }
            targets.add(&Pair {
                target: local.display().to_string(),
                source: entry.path.to_string(),
                is_file: entry.is_file(),
            })?;
        }
        targets.check()
    }

    async fn add_tree(&self, plan: &mut DownloadPlan, root: &Entry, skipped: usize) -> Result<(), Failure> {
        let options = ListOptions { recursive: true, directories: true, ..ListOptions::default() };
        let above = root.path.clone();
        let local = ListedEntry::new(root, skipped).local(plan.base.as_deref().unwrap_or(Path::new(".")))?;
        let selection = self.filter.select(self.client, &local, &above).await?;
        plan.directories.push(&ListedEntry::of_directory(root, skipped, Enclosure::default()))?;
        let mut enclosing = EnclosingDirectories::new(self.preserve);
        enclosing.enter("", &root.metadata, &local);
        let mut pages = self.client.list(&above, options);
        while let Some(page) = pages.next_page().await? {
            for entry in page.into_iter().filter(|entry| above.contains(&entry.path)) {
                let relative = entry.path.as_str().strip_prefix(above.as_str());
                let relative = relative.unwrap_or_default().trim_start_matches('/');
                let enclosure = enclosing.visit(relative);
                if entry.is_file() {
                    if attributes::is_special(&entry.metadata) {
                        plan.left_out.special_files += 1;
                    } else if selection.selects(relative) {
                        enclosing.take_deferred(relative).iter().try_for_each(|above| plan.directories.push(above))?;
                        plan.add_file(&ListedEntry { enclosure, ..ListedEntry::new(&entry, skipped) })?;
                    }
                } else if !selection.excludes_directory(relative) {
                    let listed = ListedEntry::of_directory(&entry, skipped, enclosure);
                    enclosing.enter(relative, &entry.metadata, &local.join(relative));
                    match selection.has_includes() {
                        true => enclosing.defer(listed),
                        false => plan.directories.push(&listed)?,
                    }
                }
            }
        }
        Ok(())
    }
}

/// The number of components of a source's path that are not part of its target.
fn stripped_components(meaning: DestinationKind, source: &RemotePath) -> usize {
    let components = source.components().count();
    match meaning {
        DestinationKind::As => components,
        DestinationKind::Into => components.saturating_sub(1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_stay_below_the_destination() {
        let listed = |skipped| ListedEntry { from: "/me/src/a/b".to_owned(), skipped, ..ListedEntry::default() };
        for (skipped, expected) in [(1, "to/src/a/b"), (2, "to/a/b"), (4, "to"), (9, "to")] {
            let local = listed(skipped).local(Path::new("to")).unwrap();
            assert_eq!(local.as_os_str(), expected);
        }
        for from in ["/me/../x", "/me//x", "x"] {
            let from = from.to_owned();
            assert!(ListedEntry { from, ..ListedEntry::default() }.local(Path::new("to")).is_err());
        }
    }
}
