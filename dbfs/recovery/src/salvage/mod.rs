//! `dbfs salvage`: copies the files out of the data directories of a stopped installation.
//!
//! Invariants:
//! - The source directories are only read. Databases are opened as copies in a temporary directory.
//! - A file appears in the target only when it is complete and verified (P3).
//! - No intact file in the target is replaced, so a second run adds only the files that are missing or lost.
//!
//! Paths and digests come from the supernodes' tables, and content from the self-describing records in the segments and
//! tiers. The clusters' tables are needed only for files that have lost their names, for the chunks that updates reused
//! from earlier versions, and for tier objects without labels. The work is synchronous, on its own threads.

mod ciphers;
mod sources;

mod names;
mod pre_release;

mod chunks;
mod content;
mod file;
mod former;
mod fragments;
mod locks;
mod patches;
mod snapshots;
mod tier_reader;
mod tiers;
mod tree;
mod unnamed;

mod copy;
mod directory;
mod installation;
mod lost;

mod accounts;
mod grants;
mod history;
mod imports;
mod mark;
mod namesakes;
mod placement;
mod shares;
mod snapshot_copies;
mod trash;
mod versioning;

mod report;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cli::commands::tier::location::credentials;
use cli::context::Context;
use cli::output::failure::Failure;
use cli::output::progress::ProgressDisplay;
use client::profile::is_profile_name;
use common::path::RemotePath;
use proto::error::ErrorCode;

use accounts::Accounts;
use chunks::ChunkIndex;
use copy::{Copier, Target};
use directory::LocalDirectory;
use grants::GrantedPaths;
use history::{History, Importer};
use installation::Installation;
use names::Names;
use report::{Origin, Report};
use shares::SharedPaths;
use sources::Sources;
use tiers::{TierAccess, Tiers};
use tree::{Entry, Tree};
use versioning::Versioning;

/// Copies the files out of a stopped installation's data directories, without a quorum.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
The data directories are not changed, and no intact file in the target is replaced. Files that cannot be verified are \
listed, and the command then exits with status 9.

In an installation, buckets keep their versioning and object lock, and files keep their versions and locks. Lifecycle \
rules and history limits are printed, and not set.

Files that a snapshot has and its bucket lacks go to BUCKET@NAME/PATH. In an installation they go to \
BUCKET/.dbfs-snapshots, or to BUCKET/.dbfs-locked if they are locked.

Examples:
  dbfs salvage /var/lib/dbfs /mnt/disk1 --to rescued   write rescued/BUCKET/PATH
  dbfs salvage old-data --to local:/                   copy files, trash and users into the profile 'local'")]
pub struct Args {
    /// Directories to search for the data of supernodes, nodes and disks
    #[arg(required = true, value_name = "DIR")]
    directories: Vec<PathBuf>,
    /// A local directory, or a running installation: PROFILE:/, or / for the current profile
    #[arg(long, value_name = "TARGET")]
    to: PathBuf,
    /// Also write the trash and earlier versions to a local TARGET, as .trash/ID/BUCKET/PATH and
    /// .history/VERSION/BUCKET/PATH. If TARGET is an installation, both are always copied
    #[arg(long)]
    trash: bool,
    /// Treat a USER, group:NAME or /BUCKET as the one that has this name in the target installation
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    merge: Vec<String>,
    /// The file with the master keys of encrypted directories. Default: master.key in the directory of `dbfs up`
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Do not contact the installation's S3 tiers
    #[arg(long)]
    no_tiers: bool,
    /// Credentials for tiers that refuse the stored ones, in the format of `dbfs tier add`
    #[arg(long, value_name = "FILE", conflicts_with = "no_tiers")]
    credentials_file: Option<PathBuf>,
    /// Verify all files and list those that cannot be salvaged, but write nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    context.console.only_reports();
    let keys = ciphers::master_keys(args.key_file.as_deref(), &args.directories)?;
    let sources = Sources::find(&args.directories, keys.as_ref(), &context.console)?;
    let access = TierAccess {
        is_enabled: !args.no_tiers,
        credentials: args.credentials_file.as_deref().map(credentials).transpose()?,
        clock: context.seams.clock.clone(),
        runtime: tokio::runtime::Handle::current(),
    };
    let target = open_target(context, &args.to, &sources).await?;
    let report = Arc::new(Report::new(context, args.dry_run));
    let (shown, filled) = (Arc::clone(&report), Arc::clone(&report));
    let display = ProgressDisplay::start(&context.console, &context.seams.clock, move || shown.progress());
    let work = tokio::task::spawn_blocking(move || salvage(&sources, &access, &target, &filled, &args));
    work.await.map_err(client::Error::of_task)??;
    drop(display);
    report.finish()
}

async fn open_target(context: &Context, to: &Path, sources: &Sources) -> Result<Target, Failure> {
    let text = to.to_string_lossy();
    let profile = match text.split_once(':').filter(|(name, _)| is_profile_name(name)) {
        Some((name, "" | "/")) => Some(name),
        Some((name, path)) if path.starts_with('/') => {
            return Err(Failure::usage("files keep their paths, so the target must be a whole installation")
                .hint(format!("use --to {name}:/")));
        }
        _ if text == "/" => None,
        _ => return LocalDirectory::new(to, &sources.roots).map(Target::Directory),
    };
    Installation::connect(context, profile).await.map(Target::Installation)
}

fn salvage(
    sources: &Sources,
    access: &TierAccess,
    target: &Target,
    report: &Report,
    args: &Args,
) -> Result<(), Failure> {
    let with_trash = args.trash;
    let scratch = sources::Scratch::new()?;
    let names = names::load(sources, &scratch, report)?;
    report_stores(&names, report)?;
    let index = ChunkIndex::build(sources, Tiers::open(access, &names, report), &scratch, report)?;
    let mut tree = Tree::new(&names, &index, report);
    let copier = Copier { target, report };
    report.begin_copying(tree.total_bytes());
    match target {
        Target::Directory(directory) => {
            if !report.is_dry_run {
                directory.create()?;
            }
            copier.copy(&|path| Ok(path.clone()), |send| tree.walk_buckets(send))?;
            let held = snapshots::files(&tree, BTreeSet::new(), |bucket, name| format!("/{bucket}@{name}"))?;
            copier
                .copy(&|path| Ok(path.clone()), |send| held.iter().try_for_each(|item| tree.walk_item(item, send)))?;
            for lock in locks::of_snapshots(&tree) {
                report.console.warn(&format!("a directory cannot keep the {lock}"));
            }
            let items = tree.trash()?;
            let (locked, history): (Vec<_>, Vec<_>) =
                tree.history()?.into_iter().partition(|item| locks::is_locked(&tree, item));
            if !with_trash && !items.is_empty() {
                report.console.note("the trash is not written; --trash includes it");
            }
            if !with_trash && !history.is_empty() {
                report.console.note("earlier versions are not written; --trash includes them");
            }
            for item in items.iter().chain(&history).filter(|_| with_trash).chain(&locked) {
                let top = if item.origin == Origin::Trash { ".trash" } else { ".history" };
                let place = |path: &RemotePath| format!("/{top}/{}{path}", item.id).parse();
                copier.copy(&place, |send| tree.walk_item(item, send))?;
            }
            copier.copy(&|path| Ok(path.clone()), |send| unnamed::walk(&mut tree, sources, &scratch, send))?;
            if report.is_dry_run { Ok(()) } else { directory.finish() }
        }
        Target::Installation(installation) => {
            let accounts = Accounts::read(&names, installation, report)?;
            let granted = GrantedPaths::read(&names);
            accounts.create(&granted, &args.merge)?;
            let history = History::read(&tree)?;
            let versioning = Versioning::read(&names, installation, &history.buckets())?;
            // The trash comes first, because each item must briefly occupy its original path.
            let trashed = trash::recreate(&mut tree, &versioning, installation, copier)?;
            versioning.enable(installation, report)?;
            let shared = SharedPaths::read(&names);
            let importer = Importer { history: &history, versioning: &versioning, target: installation, copier };
            importer.run(&mut tree, &shared)?;
            former::recreate(&tree, installation)?;
            snapshot_copies::copy(&mut tree, history.versions(), &granted, &versioning, installation, copier)?;
            let copy = |entry: &Entry| copy_unnamed(entry, &granted, installation, copier);
            copier.copy_with(&copy, |send| unnamed::walk(&mut tree, sources, &scratch, send))?;
            imports::carry_over(&names, installation, report)?;
            versioning.finish(installation, report)?;
            accounts.finish(&shared)?;
            trash::report_purged(&trashed, installation, report)
        }
    }
}

fn report_stores(names: &Names, report: &Report) -> Result<(), Failure> {
    let (stores, is_complete) = names.readable_stores();
    for store in stores {
        let failure = Failure::of(ErrorCode::BucketState, "restore it with `dbfs backup restore --kv`");
        report.record_loss(&format!("key-value store {store}"), failure)?;
    }
    report.check_complete("the list of stores", is_complete)
}

/// Copies a file to the administrator's bucket. It may be any user's, so no grant of the source may open it (P9).
fn copy_unnamed(
    entry: &Entry,
    granted: &GrantedPaths,
    target: &Installation,
    copier: Copier<'_>,
) -> Result<(), Failure> {
    let to: RemotePath = format!("/{}{}", target.user, entry.path).parse()?;
    if let Some(bucket) = target.wait(target.client.buckets().find(&target.user))?
        && bucket.owner != target.user
    {
        let reason = format!("{to} is in a bucket of {}; salvage to a local directory", bucket.owner);
        return Err(Failure::of(ErrorCode::BucketState, reason));
    }
    if granted.may_cover(&to) && !target.has_intact(&to)? {
        let reason = format!("a grant of the source may cover {to}; salvage to a local directory");
        return Err(Failure::of(ErrorCode::BucketState, reason));
    }
    copier.copy_or_link(entry, &to, None)
}
