//! Copies the files and directories that a tree walk finds to the target, several at a time.

use std::sync::OnceLock;
use std::sync::mpsc::sync_channel;

use cli::output::failure::Failure;
use client::upload::Condition;
use common::path::{self, RemotePath};
use parking_lot::Mutex;
use proto::error::ErrorCode;
use proto::objects::is_name;

use super::directory::LocalDirectory;
use super::file::{Comparison, FileContent};
use super::installation::{Installation, Key};
use super::locks::Lock;
use super::lost::LostCopy;
use super::report::{Outcome, Report};
use super::tree::{Entry, Visit};

const WORKERS_MAX: usize = 16;

pub(super) enum Target {
    Directory(LocalDirectory),
    Installation(Installation),
}

/// Maps a path of the source to its path in the target.
type PathMapper<'a> = &'a (dyn Fn(&RemotePath) -> Result<RemotePath, path::Error> + Sync);

#[derive(Clone, Copy)]
pub(super) struct Copier<'a> {
    pub(super) target: &'a Target,
    pub(super) report: &'a Report,
}

impl Copier<'_> {
    /// Copies the entries that `walk` visits, and reports each. Fails only if the salvage cannot continue.
    pub(super) fn copy(
        self,
        place: PathMapper<'_>,
        walk: impl FnOnce(Visit<'_>) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let copy = |entry: &Entry| {
            self.copy_or_link(entry, &place(&entry.path)?, entry.first_name.as_ref().map(place).transpose()?.as_ref())
        };
        self.copy_with(&copy, walk)
    }

    /// Like [`Copier::copy`], but passes each entry to `copy`.
    pub(super) fn copy_with(
        self,
        copy: &(dyn Fn(&Entry) -> Result<(), Failure> + Sync),
        walk: impl FnOnce(Visit<'_>) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let copy_or_report = |entry: Entry| {
            copy(&entry).or_else(|failure| self.report.record_lost_entry(entry.path.as_str(), entry.origin, failure))
        };
        // A key that collides with a directory must come after it, or it would take the directory's name.
        let mut colliding = Vec::new();
        let mut linked = Vec::new();
        self.in_parallel(&copy_or_report, |send| {
            walk(&mut |entry| {
                match entry {
                    // A directory gets its attributes before its content can create it without them (P9).
                    Entry { content: None, .. } => {
                        return self.report.check_interrupt().and_then(|()| copy_or_report(entry));
                    }
                    Entry { first_name: Some(_), .. } => linked.push(entry),
                    _ if entry.rest.as_deref().is_some_and(is_name) => colliding.push(entry),
                    _ => return send(entry),
                }
                Ok(())
            })
        })?;
        self.in_parallel(&copy_or_report, |send| linked.into_iter().try_for_each(send))?;
        colliding.into_iter().try_for_each(|entry| self.report.check_interrupt().and_then(|()| copy_or_report(entry)))
    }

    /// Runs `work` on the jobs that `produce` sends, until the first failure.
    pub(super) fn in_parallel<T: Send>(
        self,
        work: &(dyn Fn(T) -> Result<(), Failure> + Sync),
        produce: impl FnOnce(&mut dyn FnMut(T) -> Result<(), Failure>) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let (sender, receiver) = sync_channel::<T>(WORKERS_MAX);
        let (receiver, fatal) = (Mutex::new(receiver), OnceLock::new());
        let check = || fatal.get().cloned().map_or_else(|| self.report.check_interrupt(), Err);
        let worker = || {
            for job in std::iter::from_fn(|| receiver.lock().recv().ok()).filter(|_| check().is_ok()) {
                if let Err(failure) = work(job) {
                    fatal.get_or_init(|| failure);
                }
            }
        };
        std::thread::scope(|scope| {
            let mut workers = Vec::new();
            produce(&mut move |job| {
                if workers.len() < WORKERS_MAX {
                    workers.push(scope.spawn(worker));
                }
                sender.send(job).expect("the receiver outlives the jobs");
                check()
            })
        })?;
        check()
    }

    /// Makes `to` a hard link to `first`, if that has the content. Returns false if the file must be copied instead.
    pub(super) fn link(
        self,
        entry: &Entry,
        content: &FileContent,
        first: &RemotePath,
        to: &RemotePath,
    ) -> Result<bool, Failure> {
        let linked = match self.target {
            Target::Directory(it) if it.compare(first, content, &self.report.shutdown)? == Comparison::Same => {
                it.link(first, to)
            }
            Target::Installation(it) if it.compare(first, entry, content)? == Comparison::Same => it.link(first, to),
            Target::Directory(_) | Target::Installation(_) => return Ok(false),
        };
        if let Err(failure) = &linked {
            let name = self.report.console.name(to.as_str());
            self.report.console.warn(&format!("{name} becomes a separate file: {}", failure.message));
        }
        Ok(linked.is_ok())
    }

    /// `first` is the target of another name of the same file.
    pub(super) fn copy_or_link(
        self,
        entry: &Entry,
        to: &RemotePath,
        first: Option<&RemotePath>,
    ) -> Result<(), Failure> {
        let Some(content) = &entry.content else {
            return match self.target {
                _ if self.report.is_dry_run => Ok(()),
                Target::Directory(directory) => directory.make_directory(to, entry),
                Target::Installation(installation) => installation.make_directory(to, entry),
            };
        };
        let shutdown = &self.report.shutdown;
        let comparison = match self.target {
            Target::Directory(_) if entry.is_marker() => return Ok(()),
            Target::Directory(directory) => directory.compare(to, content, shutdown)?,
            Target::Installation(installation) => installation.compare(to, entry, content)?,
        };
        let first = first.filter(|_| !self.report.is_dry_run);
        let outcome = match comparison {
            Comparison::Same => Outcome::Present,
            Comparison::Different => {
                return Err(Failure::of(ErrorCode::Exists, "the target has other content at this path"));
            }
            Comparison::Absent if first.map_or(Ok(false), |it| self.link(entry, content, it, to))? => Outcome::Salvaged,
            Comparison::Absent | Comparison::Lost(_) => {
                match (self.target, comparison) {
                    (Target::Installation(it), Comparison::Lost(version)) => {
                        LostCopy { path: to, version, entry }.replace(content, it, self.report)
                    }
                    _ if self.report.is_dry_run => content.open(shutdown)?.verify(),
                    (Target::Directory(it), _) => it.write(to, entry, content.open(shutdown)?),
                    (Target::Installation(it), _) => it.write(to, entry, content, Condition::Absent),
                }?;
                Outcome::Salvaged
            }
        };
        self.carry_lock(entry, to, None)?;
        self.report.add_file(entry.path.as_str(), entry.origin, content.size(), outcome)
    }

    /// Locks the copy of `entry`: the version `number` at `to`, or else the current one.
    pub(super) fn carry_lock(self, entry: &Entry, to: &RemotePath, number: Option<u64>) -> Result<(), Failure> {
        let Some(lock) = Lock::of(&entry.attributes, entry.origin, self.report.began) else { return Ok(()) };
        let console = &self.report.console;
        match self.target {
            Target::Directory(_) => {
                console.warn(&format!("a directory cannot keep the {lock} of {}", console.name(to.as_str())));
                Ok(())
            }
            Target::Installation(_) if self.report.is_dry_run => Ok(()),
            Target::Installation(installation) => {
                installation.lock(&Key::of(to, entry.rest.as_deref()), number, lock).map_err(|mut failure| {
                    failure.message = format!("its content is copied, but not its {lock}: {}", failure.message);
                    failure
                })
            }
        }
    }
}
