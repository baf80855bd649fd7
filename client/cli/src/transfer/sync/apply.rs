//! Executes the steps of a sync.
//!
//! Invariant: a file is deleted only if it has not changed since the scan.

use std::collections::BTreeMap;
use std::path::Path;

use common::ids::VersionId;
use common::path::RemotePath;
use proto::error::ErrorCode;
use proto::metadata::with_executable;
use proto::objects::Purpose;

use super::compare::{Comparison, record_of};
use super::fingerprints::{Fingerprints, Record};
use super::plan::{Action, Step};
use super::roots::{Direction, Roots};
use super::scan::{self, RemoteEntry};
use crate::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::transfer::local_target::LocalTarget;
use crate::transfer::resume::ResumeStates;
use crate::transfer::send::send_one;
use crate::transfer::stdin::Stdin;
use crate::transfer::upload_plan::Item;
use crate::transfer::walk::{Kind, LocalEntry};
use crate::transfer::{attributes, destination, symlink};
use client::download::{DownloadOptions, DownloadReport};
use client::names::DeleteOptions;
use client::upload::UploadOptions;
use client::{Client, Progress};

/// The result of a step.
#[derive(Debug, Default)]
pub(crate) struct StepResult {
    /// The bytes that were sent or received.
    pub(crate) transferred: u64,
    pub(crate) download: Option<DownloadReport>,
}

pub(crate) struct Executor<'a> {
    pub(crate) context: &'a Context,
    pub(crate) client: &'a Client,
    pub(crate) roots: &'a Roots,
    pub(crate) states: ResumeStates,
    pub(crate) target: LocalTarget,
    pub(crate) fingerprints: &'a Fingerprints,
    pub(crate) preserve: bool,
    pub(crate) resume: bool,
}

impl Executor<'_> {
    pub(crate) async fn apply(&self, step: &Step, progress: Progress) -> Result<StepResult, Failure> {
        let local = self.roots.local_path(step.difference.relative());
        let remote = self.roots.remote_path(step.difference.relative());
        self.target.prepare_change(&local, step.difference.enclosure.is_read_only && step.changes_names())?;
        match (step.action, self.roots.direction) {
            (Action::Upload, _) => return Box::pin(self.upload(step, &local, remote?, progress)).await,
            (Action::Download, _) => return Box::pin(self.download(step, &remote?, &local, progress)).await,
            (Action::Rename, _) => {
                step.difference.old_name.iter().try_for_each(|old| self.target.respell(old, &local))?
            }
            (Action::Mkdir | Action::Chmod | Action::Touch, Direction::Up) => {
                self.write_remote_directory(&local, &remote?).await?
            }
            (Action::Mkdir | Action::Chmod, Direction::Down) => self.write_local_entry(step, &local)?,
            (Action::Touch, Direction::Down) => step
                .difference
                .remote
                .iter()
                .try_for_each(|stored| self.target.set_directory_time(&local, stored.modified_nanos))?,
            (Action::Delete, Direction::Up) => self.delete_remote(step, &remote?).await?,
            (Action::Delete, Direction::Down) => self.delete_local(step, &local)?,
        }
        Ok(StepResult::default())
    }

    /// Must run last, because every change in a local directory sets the directory's time.
    pub(crate) fn restore_directory_times(&self, comparison: &Comparison) -> Result<(), Failure> {
        for stored in comparison.timed_directories.reader() {
            let stored = stored?;
            let local = self.roots.local_path(&stored.relative);
            if let Err(failure) = self.target.set_directory_time(&local, stored.modified_nanos) {
                self.context.console.warn(&failure.message);
            }
        }
        Ok(())
    }

    async fn upload(
        &self,
        step: &Step,
        local: &Path,
        to: RemotePath,
        progress: Progress,
    ) -> Result<StepResult, Failure> {
        let mut options = UploadOptions { progress, shutdown: self.context.shutdown.clone(), ..Default::default() };
        let mut is_settled = false;
        let named = &self.roots.named;
        let details = if step.kind == Kind::Link {
            symlink::upload(self.client, named, local, &to, options).await?
        } else {
            let only_changes = step.difference.remote.as_ref().is_some_and(|stored| stored.kind() == Kind::File);
            let replaced = if only_changes { destination::find(self.client, &to).await? } else { None };
            options.metadata = attributes::read(named, local, self.preserve)?;
            if let Some(seen) = replaced.map(|entry| entry.metadata) {
                options.metadata.extend(attributes::kept_permissions(&seen, &options.metadata));
                options.metadata = attributes::user_entries(seen.clone()).chain(options.metadata).collect();
                options.purpose = Some(Box::new(Purpose::update_from(seen)));
            }
            if let Some(found) = &step.difference.local {
                is_settled = self.fingerprints.settle(local, found).await;
            }
            let item = Item { local: Some(local.to_owned()), named: named.clone(), to, only_changes };
            Box::pin(send_one(self.client, &self.states, &item, Stdin::Empty, options)).await?
        };
        if let Some(found) = &step.difference.local {
            let record = Record::new(found, details.receipt.digest.bytes(), found.mode & 0o100 != 0);
            self.fingerprints.add(&record.trusted_if(is_settled));
        }
        Ok(StepResult { transferred: details.receipt.sent.get(), download: None })
    }

    async fn download(
        &self,
        step: &Step,
        from: &RemotePath,
        local: &Path,
        progress: Progress,
    ) -> Result<StepResult, Failure> {
        let shutdown = self.context.shutdown.clone();
        let options = DownloadOptions { resume: self.resume, progress, shutdown, ..DownloadOptions::default() };
        let source = step.difference.remote.as_ref();
        let report = if step.kind == Kind::Link {
            symlink::download(self.client, from, &self.target, local, options).await?
        } else {
            let usual = with_executable(0o666, source.is_some_and(|stored| stored.is_executable));
            let has_stored_mode = source.is_some_and(|stored| stored.mode.is_some());
            let sink = self.target.sink(local, usual & !step.difference.enclosure.withheld, has_stored_mode)?;
            self.client.download(from, sink, options).await?
        };
        // If no modification time was stored, use the upload time, so that the next run finds equal times.
        let nanos = scan::modified_nanos(&report.entry);
        self.target.restore(&self.context.console, local, &report.entry.metadata, Some(nanos))?;
        if step.kind == Kind::File && !self.preserve && step.difference.has_new_executable_bit == Some(true) {
            let changed = source.filter(|stored| stored.has_attributes);
            changed.map_or(Ok(()), |stored| self.copy_executable_bit(stored, local))?;
        }
        self.fingerprints.add_download(local, &report.entry);
        Ok(StepResult {
            transferred: report.delivered.get().saturating_sub(report.resumed.get()),
            download: Some(report),
        })
    }

    async fn write_remote_directory(&self, local: &Path, path: &RemotePath) -> Result<(), Failure> {
        let metadata = match self.preserve {
            true => attributes::read(&self.roots.named, local, true)?,
            false => BTreeMap::new(),
        };
        self.client.files().update_directory(path, metadata).await?;
        Ok(())
    }

    fn write_local_entry(&self, step: &Step, path: &Path) -> Result<(), Failure> {
        let Some(source) = &step.difference.remote else { return Ok(()) };
        if step.action == Action::Mkdir {
            self.target.create_directory(path, &source.permissions, step.difference.enclosure)?;
        } else if !self.preserve || source.mode.is_none() {
            self.copy_executable_bit(source, path)?;
        }
        self.target.restore_permissions(&self.context.console, path, &source.permissions)?;
        // The file has just got another change time.
        record_of(&step.difference, false).iter().for_each(|record| self.fingerprints.add(record));
        Ok(())
    }

    /// Adds no execute bit that the stored mode lacks.
    fn copy_executable_bit(&self, source: &RemoteEntry, path: &Path) -> Result<(), Failure> {
        let change = |old: u32| with_executable(old, source.is_executable) & (old | source.mode.unwrap_or(0o777));
        self.target.change_mode(&self.context.console, path, change)
    }

    async fn delete_remote(&self, step: &Step, path: &RemotePath) -> Result<(), Failure> {
        let if_version = step.difference.remote.as_ref().and_then(|stored| stored.version).map(VersionId::new);
        match self.client.delete(path, DeleteOptions { if_version, ..DeleteOptions::default() }).await {
            Err(error) if error.kind() != common::error::Kind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }

    fn delete_local(&self, step: &Step, path: &Path) -> Result<(), Failure> {
        if step.kind != Kind::Directory
            && let (Some(scanned), Ok(now)) = (&step.difference.local, path.symlink_metadata())
            && let now = LocalEntry::new(step.kind, scanned.relative.clone(), &now)
            && let inode = if scanned.inode == 0 { 0 } else { now.inode }
            // The deletion of another hard link sets the change time.
            && *scanned != (LocalEntry { inode, changed_nanos: scanned.changed_nanos, ..now })
        {
            let message = format!("{} changed during the sync, and was not deleted", path.display());
            return Err(
                Failure::new(Exit::Conflict, ErrorCode::LocalFile, message).hint("run the command again to delete it")
            );
        }
        self.target.remove(path, step.kind == Kind::Directory)
    }
}
