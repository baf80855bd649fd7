//! The simulated installation, and the interface for scenarios.
//!
//! Time advances in steps. A step delivers packets and replies, and then runs each process in turn for the same span.
//! Steps are short while packets flow and grow while nothing happens. A packet never arrives in the step that sent it.

mod membership;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use common::tls::Authority;
use consensus::simulation::Bug;
use consensus::{GroupStatus, Limits, Timings};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::clients::Clients;
use crate::faults::{Environment, Fault};
use crate::host::{Host, HostId, Hosts};
use crate::invariants::leadership::Leaderships;
use crate::invariants::progress::Progress;
use crate::invariants::{equal_tables, linearizable, no_failure};
use crate::network::Network;
use crate::process::Group;
use crate::report::Report;
use crate::system::{self, now};

pub const STEP_MIN: Duration = Duration::from_millis(1);
pub const STEP_MAX: Duration = Duration::from_millis(40);
pub const STEP_GROWTH: u32 = 4;
const CHECK_PERIOD: Duration = Duration::from_millis(100);
/// The time limit for everything that must happen eventually.
const WAIT_MAX: Duration = Duration::from_secs(120);

pub struct World {
    pub environment: Environment,
    pub hosts: Hosts,
    pub clients: Clients,
    pub network: Arc<Mutex<Network>>,
    /// The settings of hosts that are added from now on.
    pub voters: usize,
    pub timings: Timings,
    pub limits: Limits,
    bug: Option<Bug>,
    directory: PathBuf,
    authority: Authority,
    leaderships: Leaderships,
    progress: Progress,
    hosts_added: usize,
    step: Duration,
    next_check: Duration,
}

impl World {
    pub fn new(seed: u64, bug: Option<Bug>, directory: &Path) -> Self {
        let environment = Environment::new(seed);
        Self {
            hosts: Hosts::new(),
            clients: Clients::new(environment.clone()),
            leaderships: Leaderships::default(),
            voters: 3,
            timings: Timings::default(),
            // Without a reserve, the free space of the real disk has no influence.
            limits: Limits { disk_reserve_bytes: 0, ballast_bytes_max: 0, ..Limits::default() },
            bug,
            directory: directory.to_owned(),
            authority: Authority::open_or_create(directory).unwrap(),
            network: Arc::new(Mutex::new(Network::new(environment.clone()))),
            progress: Progress::new(environment.clone()),
            hosts_added: 0,
            step: STEP_MIN,
            next_check: now(),
            environment,
        }
    }

    pub fn inject(&mut self, host: HostId, fault: Fault) {
        self.change_faults(|faults| faults.push((host, fault)));
    }

    /// Ends all faults, and restarts the processes that they ended.
    pub fn heal(&mut self) {
        self.change_faults(Vec::clear);
    }

    pub fn change_faults(&mut self, change: impl FnOnce(&mut Vec<(HostId, Fault)>)) {
        self.progress.end_period();
        self.environment.faults.send_modify(change);
        tracing::info!(faults = ?*self.environment.faults.borrow(), leader = self.find_leader(), "the faults changed");
        self.hosts.values_mut().for_each(Host::apply_faults);
        self.clients.wake();
    }

    pub fn run_for(&mut self, span: Duration) {
        let end = now() + span;
        while now() < end {
            self.take_step(end);
        }
    }

    /// Runs until `poll` returns a value.
    pub fn wait_for<T>(&mut self, expected: &str, mut poll: impl FnMut(&mut Self) -> Option<T>) -> T {
        let start = now();
        loop {
            if let Some(value) = poll(self) {
                return value;
            }
            assert!(now() < start + WAIT_MAX, "waited from {start:?} to {:?} for {expected}", now());
            self.run_for(CHECK_PERIOD);
            if now() >= start + WAIT_MAX {
                self.hosts.iter().for_each(|(id, host)| tracing::info!(id, status = ?host.status()));
            }
        }
    }

    pub fn run_until(&mut self, expected: &str, mut holds: impl FnMut(&mut Self) -> bool) {
        self.wait_for(expected, |world| holds(world).then_some(()));
    }

    pub fn host_ids(&self) -> Vec<HostId> {
        self.hosts.keys().copied().collect()
    }

    pub fn status(&self, host: HostId) -> GroupStatus {
        self.hosts[&host].status().expect("the member is running")
    }

    /// The host that has the latest epoch in force.
    pub fn find_leader(&self) -> Option<HostId> {
        self.hosts.iter().filter_map(|(id, host)| Some((host.group()?.epoch()?, *id))).max().map(|(_, id)| id)
    }

    /// Waits for a leader.
    pub fn leader(&mut self) -> HostId {
        self.wait_for("a leader", |world| world.find_leader())
    }

    /// Starts `work` on a running member.
    pub fn submit<T: 'static>(
        &self,
        host: HostId,
        work: impl AsyncFnOnce(Group) -> T + 'static,
    ) -> oneshot::Receiver<T> {
        self.hosts[&host].process.as_ref().and_then(|process| process.submit(work)).expect("the member is running")
    }

    /// Like [`World::submit`], and waits for the result.
    pub fn call<T: 'static>(&mut self, host: HostId, work: impl AsyncFnOnce(Group) -> T + 'static) -> T {
        let mut outcome = self.submit(host, work);
        self.wait_for("a call to return", |_| outcome.try_recv().ok())
    }

    /// Heals all faults, stops the clients, completes changes of membership, and compares the members' tables.
    pub fn settle(&mut self) {
        self.heal();
        self.clients.set_think_time(None);
        self.run_until("the last replies", |world| world.clients.waiting_since().is_none());
        self.complete_retirements();
        self.wait_for_voters();
        equal_tables::check(self);
    }

    pub fn finish(mut self) -> Report {
        self.settle();
        linearizable::check(&mut self);
        self.hosts.values_mut().for_each(Host::kill);
        self.progress.check();
        Report { simulated: now(), ..std::mem::take(&mut self.environment.report.lock()) }
    }

    fn take_step(&mut self, end: Duration) {
        let has_packets = self.network.lock().step();
        let has_requests = self.clients.step(&self.hosts);
        self.step = if has_packets || has_requests { STEP_MIN } else { STEP_MAX.min(self.step * STEP_GROWTH) };
        let next_event = self.network.lock().next_transmission().map_or(end, |time| time.min(end));
        let span = self.step.min(next_event - now());
        self.hosts.values_mut().for_each(|host| host.run_for(span));
        system::advance(span);
        if now() >= self.next_check {
            self.next_check = now() + CHECK_PERIOD;
            self.hosts.values().for_each(no_failure::check);
            self.leaderships.check(&self.hosts, &self.environment);
            self.progress.observe(&self.hosts, self.clients.waiting_since());
        }
    }
}
