//! A machine with a data directory. It starts, stalls and kills its process as the faults demand.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use consensus::{GroupStatus, Role, Settings};

use crate::disk::Disk;
use crate::faults::Fault;
use crate::invariants::no_failure;
use crate::process::{Group, Process};
use crate::system::now;

pub type HostId = usize;
pub type Hosts = BTreeMap<HostId, Host>;

/// How long a starved process runs between two stalls.
const TIME_SLICE: Duration = Duration::from_millis(5);

pub struct Host {
    pub settings: Settings,
    pub process: Option<Process>,
    /// Whether the group may have received the order to retire this member.
    pub is_retiring: bool,
    disk: Arc<Disk>,
    stalled_until: Duration,
    exits: u32,
}

impl Host {
    pub fn new(settings: Settings, disk: Disk) -> Self {
        Self { settings, process: None, is_retiring: false, disk: Arc::new(disk), stalled_until: now(), exits: 0 }
    }

    pub fn group(&self) -> Option<&Group> {
        self.process.as_ref()?.group()
    }

    pub fn status(&self) -> Option<GroupStatus> {
        self.group().map(Group::status).filter(|status| status.role != Role::Stopped)
    }

    /// Starts or ends the process after the faults have changed.
    pub fn apply_faults(&mut self) {
        let environment = self.disk.environment.clone();
        let is_crashed = environment.has(self.disk.host, Fault::Crashed);
        let is_stopped = environment.has(self.disk.host, Fault::Stopped);
        if self.process.as_ref().is_some_and(|process| is_crashed || process.shutdown.is_triggered() && !is_stopped) {
            let has_stopped = self.group().is_some() && self.status().is_none();
            environment.count(if has_stopped { "graceful stops" } else { "crashes" });
            self.kill();
        }
        match &self.process {
            Some(process) if is_stopped => process.shutdown.trigger(),
            None if !is_stopped && !is_crashed => {
                self.process = Some(Process::start(self.settings.clone(), Arc::clone(&self.disk)));
            }
            _ => {}
        }
    }

    /// Dropping a process closes its databases cleanly, which a crash does not. The next process therefore gets a copy
    /// of the files from before the drop.
    pub fn kill(&mut self) {
        no_failure::check(self);
        for _ in 0..self.group().map_or(0, |group| group.figures().snapshots_installed) {
            self.disk.environment.count("snapshots installed");
        }
        self.exits += 1;
        let old = self.settings.directory.clone();
        self.settings.directory.set_extension(self.exits.to_string());
        common::disk::create_directories(&self.settings.directory, 0o700).unwrap();
        for file in std::fs::read_dir(&old).unwrap().map(Result::unwrap) {
            std::fs::copy(file.path(), self.settings.directory.join(file.file_name())).unwrap();
        }
        self.process = None;
        std::fs::remove_dir_all(old).unwrap();
    }

    pub fn run_for(&mut self, span: Duration) {
        let Disk { host, environment, .. } = &*self.disk;
        let Some(process) = &self.process else { return };
        if now() < self.stalled_until || environment.has(*host, Fault::Paused) {
            return;
        }
        process.executor.run_for(span);
        if now() + span >= self.stalled_until + TIME_SLICE
            && let Some(stall) = environment.draw_slowdown(*host, Fault::Starved)
        {
            environment.count("process stalls");
            self.stalled_until = now() + span + stall;
        }
    }
}
