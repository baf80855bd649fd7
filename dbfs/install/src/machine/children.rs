//! Makes the running processes match the machine's record and the state of its disks.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use client::machines::ServerRole;
use common::time::{Clock, Instant};
use rustix::process::Signal;

use super::hold;
use super::inspection::Inspector;
use super::record::Process;
use super::setup::Machine;
use crate::local::launch::{LocalProcesses, stop_all};
use crate::local::process::RunningProcesses;
use crate::local::provision::{create_private, write_config};
use crate::local::restarts::Restarts;

/// How long the gateway may finish its requests before the other processes stop.
const GATEWAY_GRACE: Duration = Duration::from_secs(45);
const STOP_POLL: Duration = Duration::from_millis(20);
/// A process has recovered from a failure once it has run for this long.
const RECOVERED_AFTER: Duration = Duration::from_secs(5);

pub(super) struct Children {
    processes: LocalProcesses,
    restarts: Restarts,
    /// The processes that were started and are still wanted, by name.
    started: BTreeMap<String, Started>,
    /// The processes that keep failing, with the reason.
    pub(super) failures: BTreeMap<String, String>,
    /// Why each process has last exited by itself, since its last [`Children::restart`].
    exits: BTreeMap<String, String>,
}

struct Started {
    at: Instant,
    address: String,
    /// The labels of the disks.
    labels: [String; 2],
    /// When the process was asked to exit, so that it starts with another configuration.
    stopped_at: Option<Instant>,
}

impl Children {
    /// Stops the processes that a killed supervisor has left.
    pub(super) async fn new(machine: &Machine, clock: &Clock) -> Self {
        let home = &machine.data.home;
        stop_all(&RunningProcesses::load(&home.running_file()).processes, clock).await;
        Self {
            processes: LocalProcesses::new(home.clone(), RunningProcesses::default()),
            restarts: Restarts::default(),
            started: BTreeMap::new(),
            failures: BTreeMap::new(),
            exits: BTreeMap::new(),
        }
    }

    /// Kills the processes that were retired or have lost their disk or address. Schedules restarts after exits.
    pub(super) fn stop_unwanted(&mut self, context: &Context, machine: &Machine, inspector: &Inspector) {
        let record = &machine.record;
        let now = context.seams.clock.now();
        self.started.retain(|name, started| {
            let is_wanted = record.processes.iter().filter(|process| process.name == *name).any(|process| {
                let has_disk = inspector.labels_of(record, process).is_some_and(|labels| labels == started.labels);
                started.address == record.address && (has_disk || process.role == ServerRole::Gateway)
            });
            if !is_wanted || started.stopped_at.is_some_and(|at| now.since(at) > GATEWAY_GRACE) {
                self.processes.signal(name, Signal::KILL);
            }
            if !is_wanted || self.processes.is_running(name) && now.since(started.at) > RECOVERED_AFTER {
                self.failures.remove(name);
            }
            is_wanted
        });
        for ended in self.processes.reap_exited() {
            let Some(started) = self.started.get(&ended.name) else { continue };
            if started.stopped_at.is_some() {
                self.started.remove(&ended.name);
                continue;
            }
            let reason = ended.to_string().split_whitespace().collect::<Vec<_>>().join(" ");
            self.exits.insert(ended.name.clone(), reason.clone());
            if self.restarts.record_exit(&ended.name, now) {
                context.console.warn(&format!("{} ended ({}); starting it again", ended.name, ended.reason));
            } else {
                self.failures.insert(ended.name, reason);
            }
        }
    }

    /// Stops the process `name` gracefully. It then starts at once, with the machine's current settings.
    pub(super) fn restart(&mut self, name: &str, now: Instant) {
        self.exits.remove(name);
        match self.started.get_mut(name).filter(|_| self.processes.is_running(name)) {
            Some(started) if started.stopped_at.is_some() => {}
            Some(started) => {
                started.stopped_at = Some(now);
                self.processes.signal(name, Signal::TERM);
            }
            None => drop(self.started.remove(name)),
        }
    }

    /// When the process `name` was started, if it runs and is not being stopped.
    pub(super) fn running_since(&self, name: &str) -> Option<Instant> {
        let started = self.started.get(name).filter(|started| started.stopped_at.is_none());
        started.filter(|_| self.processes.is_running(name)).map(|started| started.at)
    }

    pub(super) fn last_exit(&self, name: &str) -> Option<&String> {
        self.exits.get(name)
    }

    /// Starts `process` if it has its disks and a certificate, and is not waiting for a restart. Stops it instead
    /// while a command [holds](hold) it.
    pub(super) fn start_if_due(&mut self, machine: &Machine, inspector: &Inspector, process: &Process, now: Instant) {
        let name = &process.name;
        if hold::is_held(&machine.data, name) {
            return self.restart(name, now);
        }
        let Some(location) = inspector.of(process) else { return };
        let Some(labels) = inspector.labels_of(&machine.record, process) else { return };
        if self.processes.is_running(name)
            || location.identities.get(name).is_none_or(|identity| identity.certificate.is_empty())
            || self.started.contains_key(name) && !self.restarts.take_due(name, now)
        {
            return;
        }
        let address = machine.record.address.clone();
        let started = Started { at: now, address, labels, stopped_at: None };
        self.started.insert(name.clone(), started);
        if let Err(failure) = self.start(machine, process) {
            self.restarts.record_start_failure(name.clone(), now);
            self.failures.insert(name.clone(), failure.message);
        }
    }

    fn start(&mut self, machine: &Machine, process: &Process) -> Result<(), Failure> {
        let Machine { data, record, settings, .. } = machine;
        let file = data.home.config(&process.name);
        let heading = "`dbfs server` rewrites this file. Change settings with `dbfs config` or `dbfs server --config`.";
        create_private(common::disk::parent(&file))?;
        write_config(&file, heading, &settings.config_of(record, process))?;
        self.processes.start_role(&process.name, process.role, &settings.flags_of(record, process), None)
    }

    /// Kills `process`, which has left its group, and deletes its `directories` in the background.
    pub(super) fn discard(&self, process: &Process, directories: [PathBuf; 2]) {
        self.processes.signal(&process.name, Signal::KILL);
        // Files that remain only take space.
        tokio::task::spawn_blocking(move || drop(directories.map(std::fs::remove_dir_all)));
    }

    pub(super) fn reload(&self) {
        self.started.keys().for_each(|name| self.processes.signal(name, Signal::HUP));
    }

    /// Stops the gateway first, because its requests need the other processes.
    pub(super) async fn stop(mut self, machine: &Machine, clock: &Clock) {
        for gateway in machine.record.of_role(ServerRole::Gateway) {
            self.processes.signal(&gateway.name, Signal::TERM);
            let began = clock.now();
            while self.processes.is_running(&gateway.name) && clock.now().since(began) < GATEWAY_GRACE {
                clock.sleep(STOP_POLL).await;
                self.processes.reap_exited();
            }
        }
        self.processes.stop(clock).await;
    }
}
