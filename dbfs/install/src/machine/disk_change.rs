//! `dbfs node disk` for a machine of `dbfs server`. The commands change the machine's record, which the running server
//! follows. They delete no data on a disk, and can be repeated after an interruption.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use client::Client;
use client::machines::ServerRole;
use client::names::{NodeOrder, NodeState};
use proto::error::ErrorCode;

use super::data_dir::DataDir;
use super::record::{Disk, Process, Purpose, Record};
use super::retire::Group;
use super::{address, disks, roles};
use crate::local::layout::absolute;
use crate::local::probe::check_ready;

/// How long the server may take to start the node of a new disk.
const START_TIME_MAX: Duration = Duration::from_secs(60);
const POLL_PERIOD: Duration = Duration::from_millis(500);

/// A change of one disk of this machine.
pub(crate) struct MachineDisk<'a> {
    context: &'a Context,
    data: DataDir,
    path: PathBuf,
    dry_run: bool,
}

impl<'a> MachineDisk<'a> {
    pub(crate) fn new(context: &'a Context, data: Option<&Path>, path: &Path, dry_run: bool) -> Result<Self, Failure> {
        let data = DataDir::find(context, data).map_err(|failure| {
            Failure::usage(failure.message).hint(format!("{}; for any other node, pass --config", failure.hint))
        })?;
        Ok(Self { context, data, path: absolute(path)?.components().collect(), dry_run })
    }

    pub(crate) async fn add(&self) -> Result<(), Failure> {
        let record = self.change(|record| {
            match self.find(record) {
                Ok(disk) if disks::is_present(disk).unwrap_or(false) => disk.is_leaving = false,
                Ok(_) => {
                    let message = format!("the machine's disk {} is not mounted", self.path.display());
                    return Err(Failure::of(ErrorCode::Exists, message)
                        .hint("mount it, or use `dbfs node disk replace` if a new disk is mounted there"));
                }
                Err(_) => self.initialize(&disks::add(record, &self.path, &self.context.seams.random)?)?,
            }
            roles::add_missing(record, self.data.path());
            Ok(())
        })?;
        self.wait_until_used(record).await
    }

    pub(crate) async fn replace(&self) -> Result<(), Failure> {
        let record = self.change(|record| {
            let own = record.clone();
            let disk = self.find(record)?;
            if disks::is_present(disk).unwrap_or(false) {
                return Err(Failure::of(ErrorCode::Exists, format!("{} is in use", self.path.display()))
                    .hint("mount the new disk there first; `dbfs node disk remove` drains a disk that works"));
            }
            disks::check_blank(&disk.path, &own)?;
            disk.label = disks::new_label(&self.context.seams.random);
            disk.is_leaving = false;
            self.initialize(disk)
        })?;
        self.wait_until_used(record).await
    }

    pub(crate) async fn remove(&self) -> Result<(), Failure> {
        let client = self.context.connection(None).await?.client;
        let mut record = self.data.record()?;
        let number = self.find(&mut record)?.number;
        let leaving = Vec::from_iter(record.processes.iter().filter(|process| process.disk == Some(number)).cloned());
        self.check_removal(&client, &record, &leaving).await?;
        self.change(|record| {
            if self.find(record)?.purpose == Purpose::Metadata && record.needs_metadata_disk() {
                let message = format!("{} has the metadata of other disks", self.path.display());
                return Err(Failure::of(ErrorCode::Config, message)
                    .hint("to replace it, mount the new disk there and run `dbfs node disk replace`"));
            }
            self.find(record)?.is_leaving = true;
            Ok(())
        })?;
        if self.dry_run {
            return Ok(());
        }
        for process in &leaving {
            self.retire(&client, process).await?;
            self.change(|record| {
                record.processes.retain(|other| other != process);
                Ok(())
            })?;
        }
        if let Err(failure) = disks::mark_removed(self.find(&mut record)?) {
            // A failing disk must still be removable.
            self.context.console.warn(&failure.message);
        }
        let removed = self.change(|record| {
            record.disks.retain(|disk| disk.number != number);
            record.removed_disks.push(self.path.clone());
            Ok(())
        });
        removed.map(drop)
    }

    async fn check_removal(&self, client: &Client, record: &Record, leaving: &[Process]) -> Result<(), Failure> {
        let mut chunk_disks = record.disks.iter().filter(|disk| disk.purpose != Purpose::Metadata);
        if chunk_disks.all(|disk| disk.is_leaving || disks::is_same_path(&disk.path, &self.path)) {
            return Err(Failure::of(ErrorCode::Config, "this is the only disk of the machine")
                .hint(format!("add another one first, or run `dbfs node drain --host {}`", record.name)));
        }
        let report = client.monitoring().report().await?;
        // In another installation, the members would seem to have left already.
        if self.context.target(None)?.ca_pem.lines().nth(1).is_none_or(|line| !record.ca_pem.contains(line)) {
            return Err(Failure::usage("you are logged in to another installation").hint("choose one with --profile"));
        }
        for process in leaving.iter().filter(|process| process.role == ServerRole::Chunkserver) {
            let Some(group) = Group::of(&report, record, process) else { continue };
            let Some(node) = group.find(&process.name) else { continue };
            if node.state == NodeState::Live {
                client.clusters().order_node(group.name, node.member.node, NodeOrder::Drain(None), true).await?;
            }
        }
        Ok(())
    }

    /// Takes the next step in the retirement of `process`, once the processes that take over have joined. Returns the
    /// reason to wait, or `None` once it has left its group.
    async fn advance(&self, client: &Client, process: &Process) -> Result<Option<String>, Failure> {
        // The server may have begun to retire an arbiter that is now needed again.
        let record = self.change(|record| {
            roles::add_missing(record, self.data.path());
            Ok(())
        })?;
        let status = client.monitoring().status().await?;
        let Some(group) = Group::of(&status, &record, process) else {
            return Ok(Some("its cluster has not reported yet".to_owned()));
        };
        let Some(node) = group.find(&process.name) else { return Ok(None) };
        for other in record.of_role(process.role) {
            match group.find(&other.name) {
                Some(it) if other.is_arbiter() && matches!(it.state, NodeState::Draining | NodeState::Drained) => {
                    client.clusters().order_node(group.name, it.member.node, NodeOrder::Undrain(None), false).await?;
                }
                Some(it) if it.state != NodeState::Joining => continue,
                _ => {}
            }
            return Ok(Some(format!("{} has not joined yet", other.name)));
        }
        group.retire(client, node).await
    }

    async fn retire(&self, client: &Client, process: &Process) -> Result<(), Failure> {
        let mut said = String::new();
        loop {
            let reason = match self.advance(client, process).await {
                Ok(None) => return Ok(()),
                Ok(Some(reason)) => reason,
                Err(failure) if failure.retryable => failure.message,
                Err(failure) => return Err(failure),
            };
            if reason != said {
                self.context.console.message(&format!("waiting for {}: {reason}", process.name));
                said = reason;
            }
            self.context.seams.clock.sleep(POLL_PERIOD).await;
        }
    }

    fn find<'r>(&self, record: &'r mut Record) -> Result<&'r mut Disk, Failure> {
        let known = Vec::from_iter(record.disks.iter().map(|disk| disk.path.display().to_string()));
        record.disks.iter_mut().find(|disk| disks::is_same_path(&disk.path, &self.path)).ok_or_else(|| {
            Failure::of(ErrorCode::DiskNotFound, format!("the machine has no disk {}", self.path.display()))
                .hint(format!("its disks are {}", known.join(", ")))
        })
    }

    fn change(&self, change: impl FnOnce(&mut Record) -> Result<(), Failure>) -> Result<Record, Failure> {
        if !self.dry_run {
            return self.data.update(change);
        }
        let mut record = self.data.record()?;
        change(&mut record).map(|()| record)
    }

    /// Labels the disk, and gives its directory to the server's user. A new file system belongs to root.
    fn initialize(&self, disk: &Disk) -> Result<(), Failure> {
        if self.dry_run {
            return Ok(());
        }
        std::fs::create_dir_all(&disk.path).map_err(|error| Failure::local("cannot create", &disk.path, &error))?;
        disks::initialize(disk)?;
        let directory = disk.directory();
        let owner = self.data.path().join(super::record::FILE).metadata();
        let given = owner.and_then(|owner| std::os::unix::fs::lchown(&directory, Some(owner.uid()), None));
        given.map_err(|error| Failure::local("cannot change the owner of", &directory, &error))
    }

    async fn wait_until_used(&self, mut record: Record) -> Result<(), Failure> {
        let number = self.find(&mut record)?.number;
        let node = record.of_role(ServerRole::Chunkserver).find(|process| process.disk == Some(number));
        let Some(node) = node.filter(|_| !self.dry_run) else { return Ok(()) };
        if !self.data.is_in_use() {
            self.context.console.note("the server is stopped, and uses the disk from its next start");
            return Ok(());
        }
        let chunks = record.directory_of(node, self.data.path()).join("chunks");
        let probe = address::to_connect(&address::to_bind(&record, record.ports.node_metrics(node.slot)));
        let clock = &self.context.seams.clock;
        let began = clock.now();
        while clock.now().since(began) < START_TIME_MAX {
            if chunks.exists() && check_ready(self.context, &probe).await.is_ok() {
                return Ok(());
            }
            clock.sleep(POLL_PERIOD).await;
        }
        Err(Failure::of(ErrorCode::DiskPending, format!("{} does not use the disk yet", node.name))
            .hint("`dbfs status` shows why; under systemd, `dbfs server --service --disk DIR` permits a new path"))
    }
}
