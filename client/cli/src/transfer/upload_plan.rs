//! The plan of an upload: its sources and the files below them. Sending starts while the directory walk is still
//! running.
//!
//! Invariants: the sources are checked before any transfer, and no two have the same target. Files of different
//! sources therefore never collide, and no check needs the whole tree. Memory use does not depend on the size of the
//! tree (P10).

use std::fs::Metadata;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use common::path::RemotePath;
use futures::future::{BoxFuture, Shared};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use proto::error::ErrorCode;
use tokio::task::JoinHandle;

use crate::context::Context;
use crate::output::failure::Failure;
use crate::transfer::attributes::SkippedCounts;
use crate::transfer::destination::{self, DestinationKind};
use crate::transfer::filter::Filter;
use crate::transfer::forecast::Forecast;
use crate::transfer::glob::Selection;
use crate::transfer::parallel::{Job, TransferTotals};
use crate::transfer::remote::Remote;
use crate::transfer::resume;
use crate::transfer::spool::{Reader, Spool, SpoolStorage};
use crate::transfer::walk::{Kind, Links, LocalEntry, RENAME_HINT, Walk, base_name};
use client::names::Removal;
use client::{Client, Error};

/// The maximum number of targets that are checked before any transfer.
const ROOTS_CHECKED_MAX: usize = 64;
/// The number of files that a forecast assumes while the walk is running.
const FILES_ASSUMED: u64 = 1_000_000;

#[derive(Clone, Debug)]
pub(crate) struct Item {
    /// The local file; `None` for stdin.
    pub(crate) local: Option<PathBuf>,
    /// The source on the command line. No link below it is followed. With `--follow`, this is `local` itself.
    pub(crate) named: PathBuf,
    pub(crate) to: RemotePath,
    /// Whether to send only the chunks that differ from the remote file.
    pub(crate) only_changes: bool,
}

impl Item {
    /// The local file as it is shown to the user; `-` for stdin.
    pub(crate) fn source(&self) -> String {
        self.local.as_deref().map_or_else(|| "-".to_owned(), |local| local.display().to_string())
    }
}

/// The action for one entry that the walk found. For `named`, see [`Item`].
#[derive(Debug)]
pub(crate) enum Work {
    File(Item),
    Link {
        named: PathBuf,
        local: PathBuf,
        to: RemotePath,
    },
    /// Creates the directory, with the metadata of the local one.
    Directory {
        named: PathBuf,
        local: PathBuf,
        to: RemotePath,
    },
    /// The entry cannot be uploaded.
    Refused(Failure),
}

/// Everything to upload. Files are sent while the walk continues, so the upload neither waits for a complete list nor
/// holds one in memory.
pub(crate) struct UploadPlan {
    /// Whether there may be more than one file.
    pub(crate) is_several: bool,
    /// The number and size of the files found so far.
    pub(crate) expected: Arc<TransferTotals>,
    /// The jobs, in the order in which the walk finds them.
    pub(crate) jobs: BoxStream<'static, Result<Job<Work>, Failure>>,
    /// Ends when the walk is complete.
    pub(crate) walking: Shared<BoxFuture<'static, Result<SkippedCounts, Failure>>>,
    /// The only source, if it is a directory.
    pub(crate) only_tree: Option<PathBuf>,
    /// The target of the only source.
    only_target: Option<RemotePath>,
}

#[derive(Debug)]
pub(crate) struct Root {
    source: String,
    to: RemotePath,
    /// `None` for stdin.
    local: Option<(PathBuf, Metadata)>,
    selection: Selection,
}

/// Checks all sources before any transfer. Files of different sources cannot collide, because their targets are
/// distinct. With `may_stat`, also checks the existing entries at the targets.
pub(crate) async fn check_sources(
    client: &Client,
    sources: &[String],
    to: &Remote,
    filter: &Filter,
    recursive: bool,
    may_stat: bool,
) -> Result<Vec<Root>, Failure> {
    let meaning = destination::classify(&to.as_typed(), sources.len() > 1)?;
    let mut roots = Vec::new();
    for source in sources {
        let is_stdin = source == "-";
        if is_stdin && meaning == DestinationKind::Into {
            return Err(Failure::usage("stdin has no file name, so the destination cannot be a directory")
                .hint("name the target itself, for example /me/dir/name"));
        }
        let path = Path::new(source);
        let local = if is_stdin {
            None
        } else {
            let found = std::fs::metadata(path).map_err(|error| Failure::local("cannot read", path, &error))?;
            Some((path.to_owned(), found))
        };
        let to = match meaning {
            DestinationKind::Into => to.path.join(&base_name(path)?)?,
            DestinationKind::As => to.path.clone(),
        };
        let source = source.clone();
        roots.push(Root { source, to, local, selection: Selection::default() });
    }
    let pairs = roots.iter().map(|root| (root.to.as_str(), root.source.as_str()));
    destination::check_distinct(pairs)?;
    if may_stat && recursive && roots.len() > 1 {
        // Checks only the destination directory. A conflicting file or directory then fails only the affected source,
        // just as a conflict inside a tree fails only the affected file.
        destination::check_remote(client, &to.path, false).await?;
    } else if may_stat {
        // Each check of a target needs a request to the servers, so only the first ones are checked.
        for root in roots.iter().take(ROOTS_CHECKED_MAX) {
            destination::check_remote(client, &root.to, !root.is_directory()).await?;
        }
    }
    for root in &mut roots {
        root.check_kind(recursive)?;
        if root.is_directory() {
            root.selection = filter.select(client, Path::new(&root.source), &root.to).await?;
        }
    }
    Ok(roots)
}

impl Root {
    fn is_directory(&self) -> bool {
        self.local.as_ref().is_some_and(|(_, found)| found.is_dir())
    }

    fn check_kind(&self, recursive: bool) -> Result<(), Failure> {
        let source = &self.source;
        match &self.local {
            Some((_, found)) if found.is_dir() && !recursive => {
                Err(Failure::usage(format!("{source} is a directory")).hint("use -r to upload it with all its content"))
            }
            // A pipe or a device must be read once, in order, like stdin.
            Some((_, found)) if !found.is_dir() && !found.is_file() => {
                Err(Failure::usage(format!("{source} is neither a file nor a directory"))
                    .hint("upload it from stdin: dbfs upload - DST < FILE"))
            }
            _ => Ok(()),
        }
    }

    /// Creates the job for an entry that was found below this source.
    fn job(&self, found: LocalEntry, links: Links) -> Job<Work> {
        let name = match (&self.local, found.relative.as_str()) {
            (None, _) => "stdin".to_owned(),
            (Some(_), "") => self.source.clone(),
            // Uses the same path format as receipts, so that the lists of completed and failed files are consistent.
            (Some((local, _)), relative) => local.join(relative).display().to_string(),
        };
        let work = match self.work(&found, links) {
            Ok(work) => work,
            Err(failure) => Work::Refused(failure),
        };
        Job { name, size: found.size, work }
    }

    fn work(&self, found: &LocalEntry, links: Links) -> Result<Work, Failure> {
        if let Some(failure) = found.failure() {
            return Err(failure);
        }
        let local = self.local.as_ref().map(|(local, _)| local.clone());
        let (local, to) = match found.relative.as_str() {
            "" => (local, self.to.clone()),
            relative => {
                let to = self.to.join(relative).map_err(|error| Failure::from(error).hint(RENAME_HINT))?;
                (local.map(|local| local.join(relative)), to)
            }
        };
        let named = local.clone().filter(|_| links == Links::Follow).unwrap_or_else(|| PathBuf::from(&self.source));
        Ok(match (found.kind(), local) {
            (Kind::EmptyDirectory | Kind::Directory, Some(local)) => Work::Directory { named, local, to },
            (Kind::Link, Some(local)) => Work::Link { named, local, to },
            (_, local) => Work::File(Item { local, named, to, only_changes: false }),
        })
    }
}

impl UploadPlan {
    /// Starts to walk the trees below `roots`. With `preserve`, the plan includes every directory, so that its mode
    /// and time are stored.
    pub(crate) fn begin(context: &Context, roots: Vec<Root>, links: Links, preserve: bool) -> Self {
        let (place, roots) = (SpoolStorage::from_context(context), Arc::<[Root]>::from(roots));
        let (expected, spool) = (Arc::new(TransferTotals::default()), Spool::new(&place));
        let is_several = roots.len() > 1 || roots.iter().any(Root::is_directory);
        let only_target = roots.first().filter(|_| roots.len() == 1).map(|root| root.to.clone());
        let only_tree = roots.first().filter(|root| roots.len() == 1 && root.is_directory());
        let only_tree = only_tree.map(|root| PathBuf::from(&root.source));
        let start = (Arc::clone(&roots), spool.reader());
        let jobs = futures::stream::try_unfold(
            start,
            move |(roots, mut found): (Arc<[Root]>, Reader<LocalEntry>)| async move {
                let next = found.wait_next().await?;
                let job = next.and_then(|found| Some(roots.get(found.root as usize)?.job(found, links)));
                Ok::<_, Failure>(job.map(|job| (job, (roots, found))))
            },
        );
        let states = resume::state_directories(context);
        let walking = {
            let expected = Arc::clone(&expected);
            move || {
                let mut left_out = SkippedCounts::default();
                for (number, root) in (0..).zip(roots.iter()) {
                    let own = root.local.as_ref().map(|(local, _)| relative_paths(local, &states)).unwrap_or_default();
                    let mut see = |found: LocalEntry| {
                        if !spool.has_readers() {
                            return Err(Failure::interrupted());
                        }
                        if found.kind() == Kind::Skipped
                            || own.iter().any(|own| Path::new(&found.relative).starts_with(own))
                        {
                            return Ok(());
                        }
                        expected.add(found.size.or(root.local.as_ref().map(|_| 0)));
                        spool.push(&LocalEntry { root: number, ..found })
                    };
                    match &root.local {
                        Some((local, found)) if found.is_dir() => {
                            let (selection, reports_all) =
                                (&root.selection, preserve && !root.selection.has_includes());
                            let walk = Walk { root: local, selection, links, reports_all, place: &place };
                            left_out.add(walk.run(&mut see)?);
                        }
                        local => see(LocalEntry::file(String::new(), local.as_ref().map(|(_, found)| found.len())))?,
                    }
                }
                expected.mark_complete();
                Ok(left_out)
            }
        };
        let walking = join_walk(tokio::task::spawn_blocking(walking)).boxed().shared();
        Self { is_several, expected, jobs: jobs.boxed(), walking, only_tree, only_target }
    }

    /// Whether the quotas at `destination` lack the room for all files, if none replaces another. Waits for the walk.
    pub(crate) fn may_exceed_quota<'a>(
        &self,
        client: &'a Client,
        destination: &'a RemotePath,
    ) -> impl Future<Output = Result<bool, Failure>> + use<'a> {
        let expected = Arc::clone(&self.expected);
        let walking = self.walking.clone();
        async move {
            if walking.await.is_err() {
                return Ok(false);
            }
            match client.quotas().check_room(destination, expected.bytes().unwrap_or(0), expected.files()).await {
                Ok(()) => Ok(false),
                Err(error) if error.error_code() == ErrorCode::Quota => Ok(true),
                Err(error) => Err(error.into()),
            }
        }
    }

    /// The fate of the files that the upload to `destination` replaces. Waits for the walk only if the fate depends on
    /// the size of the upload.
    pub(crate) fn forecast<'a>(
        &self,
        client: &'a Client,
        destination: &RemotePath,
    ) -> impl Future<Output = Result<Forecast, Failure>> + use<'a> {
        let path = self.only_target.as_ref().unwrap_or(destination).clone();
        let (is_several, expected, walking) = (self.is_several, Arc::clone(&self.expected), self.walking.clone());
        async move {
            let large = Removal::by_writing(if is_several { FILES_ASSUMED } else { 1 }, u64::MAX);
            let estimate = Forecast::of(client, &path, large).await?.into_estimate();
            if !estimate.depends_on_size() || walking.await.is_err() {
                return Ok(estimate);
            }
            let Some(bytes) = expected.bytes() else { return Ok(estimate) };
            let mut removal = Removal::by_writing(expected.files(), bytes);
            removal.several = is_several;
            Forecast::of(client, &path, removal).await
        }
    }
}

/// Returns those of `paths` that are below `tree`, relative to it.
pub(crate) fn relative_paths(tree: &Path, paths: &[PathBuf]) -> Vec<PathBuf> {
    let Ok(tree) = std::path::absolute(tree) else { return Vec::new() };
    let relative = paths.iter().filter_map(|path| path.strip_prefix(&tree).ok());
    relative.filter(|path| !path.as_os_str().is_empty()).map(Path::to_owned).collect()
}

/// Waits for the walk to end, and returns the counts of skipped entries.
async fn join_walk(walking: JoinHandle<Result<SkippedCounts, Failure>>) -> Result<SkippedCounts, Failure> {
    walking.await.map_err(|error| Failure::from(Error::of_task(error)))?
}
