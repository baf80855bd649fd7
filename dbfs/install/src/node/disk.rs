//! `dbfs node disk`: adds, removes and replaces the disks of a running node, on its machine.
//!
//! The configuration file is the only list of disks. The commands edit that file, ask the node to reload it, and wait
//! for the node. Invariants: the commands never delete data on a disk, and an interrupted command can be repeated.
//!
//! An edit removes the comments inside `store.directories`.
//!
//! Two alternatives were rejected. A remote command would let anyone logged in as an administrator write to any path on
//! the node. A list of disks in `data_dir` would be lost with the system disk.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use chunkstore::Mounts;
use chunkstore::config::DirectoryConfig;
use chunkstore::disk_identity::owner_at;
use cli::context::Context;
use cli::output::failure::Failure;
use cli::process::is_locked;
use client::names::{NodeInfo, NodeState};
use common::disk::write_durably;
use common::units::ByteCount;
use proto::error::ErrorCode;
use role::config;
use serde_json::json;

use super::disk_list;
use crate::local::layout::absolute;
use crate::machine::disk_change::MachineDisk;
use crate::text_file;

/// How long the node may take to open a disk, or to report its disks.
const ANSWER_MAX: Duration = Duration::from_secs(60);
const POLL_PERIOD: Duration = Duration::from_millis(500);

/// Adds, removes and replaces the disks of a running node.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Run this on the disk's machine, as the server's user or as root. Without --config, it changes the disks of \
`dbfs server`. With --config, `add` and `remove` edit store.directories in that file. None of these commands deletes \
data on a disk.

Examples:
  dbfs node disk replace /srv/d2
  dbfs node disk add /disks/3 --config /etc/dbfs/config.yaml")]
pub struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Verb {
    /// Adds a disk, and waits until the node uses it
    Add {
        #[command(flatten)]
        target: Target,
        /// Maximum space to use. Default: the whole file system
        #[arg(long, value_name = "SIZE", requires = "config")]
        capacity: Option<ByteCount>,
    },
    /// Drains a disk and waits until it can be unmounted (admin)
    Remove(Target),
    /// Replaces a lost disk with the empty directory now at its path
    Replace(Target),
}

#[derive(Clone, Debug, clap::Args)]
struct Target {
    /// The directory of the disk
    path: PathBuf,
    /// The configuration file of a node that does not run under `dbfs server`
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The data directory of `dbfs server`, if it is not found automatically
    #[arg(long, value_name = "DIR", conflicts_with = "config")]
    data: Option<PathBuf>,
    /// Print what would be done
    #[arg(short = 'n', long)]
    dry_run: bool,
}

struct DiskChange<'a> {
    context: &'a Context,
    target: &'a Target,
    config: &'a Path,
    node: chunkserver::Config,
    mounts: Mounts,
    /// The directory as written in the configuration, or its absolute path if it is not configured.
    path: PathBuf,
    is_configured: bool,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let (Verb::Add { target, .. } | Verb::Remove(target) | Verb::Replace(target)) = &args.verb;
    let done = if let Some(config) = &target.config {
        let change = DiskChange::prepare(context, target, config)?;
        match args.verb {
            Verb::Add { capacity, .. } => change.add(capacity).await.map(|()| "added"),
            Verb::Remove(_) => change.remove().await.map(|()| "removed"),
            Verb::Replace(_) => change.replace().await.map(|()| "replaced"),
        }
    } else {
        let disk = MachineDisk::new(context, target.data.as_deref(), &target.path, target.dry_run)?;
        match args.verb {
            Verb::Add { .. } => disk.add().await.map(|()| "added"),
            Verb::Remove(_) => disk.remove().await.map(|()| "removed"),
            Verb::Replace(_) => disk.replace().await.map(|()| "replaced"),
        }
    };
    let path = target.path.display().to_string();
    let done = done.map_err(|failure| failure.at(&path))?;
    let json = json!({ "disk": path, "done": done, "dry_run": target.dry_run });
    context.console.answer(&json, || format!("disk {path} {} {done}", if target.dry_run { "would be" } else { "is" }))
}

fn is_same_path(one: &Path, other: &Path) -> bool {
    std::path::absolute(one).ok() == std::path::absolute(other).ok()
}

impl<'a> DiskChange<'a> {
    fn prepare(context: &'a Context, target: &'a Target, config: &'a Path) -> Result<Self, Failure> {
        let node = config::load(config, &context.environment, &[])?.chunkserver;
        std::fs::read_dir(&node.data_dir).map_err(|error| {
            let failure = Failure::local("cannot read the data_dir", &node.data_dir, &error);
            failure.hint("run the command on the machine of the node, as its user or as root")
        })?;
        let given = absolute(&target.path)?;
        let entry = node.store.directories.iter().find(|entry| is_same_path(&entry.path, &given));
        let (is_configured, path) = (entry.is_some(), entry.map_or(given, |entry| entry.path.clone()));
        Ok(Self { context, target, config, mounts: Mounts::new(node.mounts_dir()), node, path, is_configured })
    }

    async fn add(&self, capacity_bytes: Option<ByteCount>) -> Result<(), Failure> {
        if self.is_configured {
            self.context.console.note("this directory is already configured; the file is unchanged");
        } else {
            if self.path.exists() {
                owner_at(&self.path).await.map_err(|error| Failure::of(ErrorCode::DataDir, error.to_string()))?;
            }
            let text = self.edit(|list| list.push(DirectoryConfig { path: self.path.clone(), capacity_bytes }))?;
            if !self.target.dry_run {
                self.mounts.forget(&self.path).map_err(|error| self.cannot_write(&error))?;
                text_file::replace(self.config, &text)?;
            }
        }
        if self.target.dry_run { Ok(()) } else { self.attach().await }
    }

    async fn replace(&self) -> Result<(), Failure> {
        if !self.is_configured {
            return Err(self.not_found());
        }
        let entries = match std::fs::read_dir(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            entries => Some(entries.map_err(|error| Failure::local("cannot read", &self.path, &error))?),
        };
        // Ignore subdirectories, because even a new file system contains `lost+found`.
        if entries.into_iter().flatten().any(|entry| !entry.is_ok_and(|entry| entry.path().is_dir())) {
            let failure = Failure::of(ErrorCode::Exists, format!("{} is not empty", self.path.display()));
            return Err(
                failure.hint("mount the new disk there first; `dbfs node disk remove` drains a disk that works")
            );
        }
        if self.target.dry_run {
            return Ok(());
        }
        self.mounts.replace(&self.path).map_err(|error| self.cannot_write(&error))?;
        self.attach().await
    }

    async fn remove(&self) -> Result<(), Failure> {
        let without = || self.edit(|list| list.retain(|entry| entry.path != self.path));
        if self.is_configured {
            without()?;
        }
        let node = self.reported_node().await?;
        let disk = node.disks.iter().find(|disk| is_same_path(disk.path.as_ref(), &self.path));
        let disk = disk.ok_or_else(|| self.not_found())?;
        let console = &self.context.console;
        // An offline disk needs no drain: its chunks are repaired automatically.
        if disk.id.is_some() {
            console.message(&format!("disk {} holds {} to move (copies: {})", disk.path, disk.used, disk.copies));
            let name = format!("{}/{}", self.node.cluster, node.member.node);
            cli::commands::node::drain_disk(self.context, &name, &disk.path, self.target.dry_run).await?;
        }
        if self.target.dry_run {
            return Ok(());
        }
        if self.is_configured {
            // Re-read the configuration. It may have changed during the drain, which can take hours.
            text_file::replace(self.config, &without()?)?;
        }
        self.reload().await?;
        let delay = self.node.timings.drop_delay;
        console
            .message(&format!("waiting: the node closes the disk once it has dropped the moved copies, after {delay}"));
        while self.mounts.has_disk(disk.path.as_ref()) {
            self.context.seams.clock.sleep(POLL_PERIOD).await;
        }
        Ok(())
    }

    /// Waits until the status of the installation shows this node with its disks, and returns the node's entry.
    async fn reported_node(&self) -> Result<NodeInfo, Failure> {
        let (connection, own) = (self.context.connection(None).await?, &self.node);
        let is_own = |node: &NodeInfo| match own.node.is_empty() {
            true => [&own.advertise.control, &own.listen.control].contains(&&node.member.control),
            false => node.member.name == own.node,
        };
        // A newly added disk takes a moment to appear in the status.
        let is_current =
            |node: &NodeInfo| match node.disks.iter().find(|disk| is_same_path(disk.path.as_ref(), &self.path)) {
                Some(disk) => disk.id.is_some() || !is_locked(&self.path),
                None => !self.is_configured && !node.disks.is_empty(),
            };
        self.wait_for("report the disk, or you are not an administrator", || async {
            let clusters = connection.client.monitoring().status().await?.clusters.into_iter();
            let nodes = clusters.filter(|cluster| cluster.name == own.cluster).flat_map(|cluster| cluster.nodes);
            let newest = nodes.filter(is_own).max_by_key(|node| node.member.node);
            Ok(newest.filter(|node| node.state != NodeState::Dead && is_current(node)))
        })
        .await
    }

    /// Returns the text of the configuration file with `change` applied to its list of disks.
    fn edit(&self, change: impl FnOnce(&mut Vec<DirectoryConfig>)) -> Result<String, Failure> {
        let (file, mut store) = (self.config, self.node.store.clone());
        change(&mut store.directories);
        if store.directories.is_empty() {
            let failure = Failure::of(ErrorCode::Config, "this is the only disk of the node");
            return Err(failure.hint("add another one first, or drain the node"));
        }
        store.validate().map_err(|error| Failure::of(ErrorCode::Config, error.to_string()))?;
        let text = text_file::read(file)?;
        disk_list::edit(&text, &self.node.store.directories, &store.directories).ok_or_else(|| {
            let failure =
                Failure::of(ErrorCode::Config, format!("cannot change store.directories in {}", file.display()));
            failure.hint("change the list where it is set, and send the node SIGHUP")
        })
    }

    /// Asks the node to reload its configuration.
    async fn reload(&self) -> Result<(), Failure> {
        let request = self.node.data_dir.join(role::RELOAD_FILE);
        write_durably(&request, &[], 0o600).map_err(|error| self.cannot_write(&error))?;
        let expected = "answer; if it is stopped, the change takes effect at its next start";
        self.wait_for(expected, || async { Ok((!request.exists()).then_some(())) }).await
    }

    /// Asks the node to open the disk and waits until it has.
    async fn attach(&self) -> Result<(), Failure> {
        self.reload().await?;
        let is_open = || self.mounts.has_disk(&self.path) && is_locked(&self.path);
        self.wait_for("use the disk", || async { Ok(is_open().then_some(())) }).await
    }

    async fn wait_for<T, F: Future<Output = Result<Option<T>, Failure>>>(
        &self,
        expected: &str,
        poll: impl Fn() -> F,
    ) -> Result<T, Failure> {
        let clock = &self.context.seams.clock;
        let begun = clock.now();
        while clock.now().since(begun) < ANSWER_MAX {
            if let Some(found) = poll().await? {
                return Ok(found);
            }
            clock.sleep(POLL_PERIOD).await;
        }
        Err(Failure::of(ErrorCode::DiskPending, format!("the node does not {expected}")))
    }

    fn not_found(&self) -> Failure {
        Failure::of(ErrorCode::DiskNotFound, format!("the node has no disk {}", self.path.display()))
    }

    fn cannot_write(&self, error: &std::io::Error) -> Failure {
        Failure::local("cannot write to", &self.node.data_dir, error)
    }
}
