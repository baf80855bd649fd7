//! The workloads. Each has programs for every machine, and remembers their acknowledged calls to judge later results.

pub mod backlog;
mod documents;
mod exclusive;
mod jobs;
mod journal;
mod kept_locks;
mod ledger;
mod link_changes;
mod link_costs;
mod lock_files;
mod log;
mod replacement;
mod spool;

use std::time::Duration;

use futures::future::LocalBoxFuture;

use super::kernel::{Kernel, Result};
use super::verdict::Verdict;
use crate::faults::Environment;
use crate::host::HostId;
use crate::system::now;

pub type Program<'a> = LocalBoxFuture<'a, Result<()>>;

/// The size of a number in a file.
const RECORD_BYTES: usize = 8;

pub trait Workload {
    /// Creates the files, before any other mount exists.
    fn prepare<'a>(&'a self, process: &'a Process) -> Program<'a>;

    /// The programs of a machine that may write.
    fn writers<'a>(&'a self, process: &'a Process) -> Vec<Program<'a>>;

    /// The programs of every machine.
    fn readers<'a>(&'a self, _process: &'a Process) -> Vec<Program<'a>> {
        Vec::new()
    }

    /// Judges the stored files, after all other mounts have ended.
    fn examine<'a>(&'a self, _process: &'a Process) -> Program<'a> {
        Box::pin(async { Ok(()) })
    }
}

/// The workloads whose names are in `selection`, or all if that is empty.
pub fn select(selection: &str) -> Vec<Box<dyn Workload>> {
    let all: [(&str, Box<dyn Workload>); 7] = [
        ("documents", Box::<documents::Documents>::default()),
        ("jobs", Box::<jobs::Jobs>::default()),
        ("kept_locks", Box::<kept_locks::KeptLocks>::default()),
        ("ledger", Box::<ledger::Ledger>::default()),
        ("lock_files", Box::new(lock_files::LockFiles)),
        ("log", Box::<log::Log>::default()),
        ("spool", Box::<spool::Spool>::default()),
    ];
    let is_selected = |name: &str| selection.is_empty() || selection.split([':', ',']).any(|it| it == name);
    let selected: Vec<_> = all.into_iter().filter(|(name, _)| is_selected(name)).map(|(_, it)| it).collect();
    assert!(!selected.is_empty(), "there is no workload {selection}");
    selected
}

/// The workload of this name whose programs choose the moment of a pause.
pub fn select_pausing(selection: &str) -> Option<Box<dyn Workload>> {
    match selection {
        ":exclusive" => Some(Box::<exclusive::Exclusive>::default()),
        ":journal" => Some(Box::new(journal::Journal)),
        ":replacement" => Some(Box::new(replacement::Replacement::ByRename)),
        ":overwrite" => Some(Box::new(replacement::Replacement::InPlace)),
        _ => None,
    }
}

/// The workload of this name whose programs end by themselves, and expect no fault.
pub fn select_scripted(selection: &str) -> Option<Box<dyn Workload>> {
    match selection {
        ":link_changes" => Some(Box::<link_changes::LinkChanges>::default()),
        ":link_costs" => Some(Box::<link_costs::LinkCosts>::default()),
        _ => None,
    }
}

/// What a program sees of its machine.
pub struct Process {
    pub kernel: Kernel,
    pub verdict: Verdict,
    pub host: HostId,
}

impl Process {
    fn environment(&self) -> &Environment {
        &self.verdict.environment
    }

    async fn think(&self, millis_max: u64) {
        tokio::time::sleep(self.environment().up_to(Duration::from_millis(millis_max))).await;
    }

    async fn wait_until(&self, condition: impl Fn() -> bool) {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    fn reject(&self, violation: &str) {
        self.verdict.reject(format!("h{}: {violation}", self.host));
    }

    /// Repeats `round` with random pauses until the run ends. A round may fail only because of a fault.
    fn repeat<'a>(
        &'a self,
        name: &'static str,
        pause_millis_max: u64,
        mut round: impl AsyncFnMut() -> Result<()> + 'a,
    ) -> Program<'a> {
        Box::pin(async move {
            while !self.verdict.is_stopping() {
                self.think(pause_millis_max).await;
                let start = now();
                let outcome = round().await;
                tracing::debug!(name, ?start, ?outcome, "a round has ended");
                if let Err(errno) = outcome
                    && !self.verdict.excuses(self.host, start)
                {
                    self.reject(&format!("{name} failed without a fault: {errno}"));
                }
            }
            Ok(())
        })
    }
}

fn to_record(number: u64) -> Vec<u8> {
    format!("{number:07}\n").into_bytes()
}

/// The numbers in a file. Bytes that no program has written give 0, which is no id.
fn parse_records(content: &[u8]) -> Vec<u64> {
    content.chunks(RECORD_BYTES).map(|it| String::from_utf8_lossy(it).trim_end().parse().unwrap_or(0)).collect()
}
