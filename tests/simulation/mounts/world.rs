//! The supernodes and the machines of one run. Time advances in steps, as in the world of a Raft group.

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use futures::FutureExt;

use super::machine::{Machine, Mode};
use super::programs::{Process, Workload};
use super::supernodes::{SUPERNODES, Site};
use super::verdict::Verdict;
use crate::executor::Executor;
use crate::faults::Fault;
use crate::host::HostId;
use crate::invariants::no_failure;
use crate::report::Report;
use crate::socket::host_at;
use crate::system::{self, now};
use crate::world::{STEP_GROWTH, STEP_MAX, STEP_MIN};

/// In exclusive mode, the first machine has the lease, and the others only read.
pub const MACHINES: [HostId; 3] = [4, 5, 6];
/// Prepares the files before a run, and examines them afterwards.
const INSPECTOR: HostId = 7;
/// The time limit for everything that must happen eventually.
const WAIT_MAX: Duration = Duration::from_secs(60);

pub struct World {
    pub site: Site,
    verdict: Verdict,
    mode: Mode,
    workloads: Rc<[Box<dyn Workload>]>,
    machines: BTreeMap<HostId, Machine>,
    processes: BTreeMap<HostId, Executor>,
    step: Duration,
}

impl World {
    pub fn new(seed: u64, mode: Mode, workloads: Vec<Box<dyn Workload>>, directory: &Path) -> Self {
        let site = Site::new(seed, directory);
        let mut world = Self {
            verdict: Verdict::new(site.environment.clone()),
            processes: SUPERNODES.map(|host| (host, site.start_supernode(host))).into(),
            site,
            mode,
            workloads: workloads.into(),
            machines: BTreeMap::new(),
            step: STEP_MIN,
        };
        world.log_in();
        world.inspect(|workload, process| workload.prepare(process));
        MACHINES.into_iter().for_each(|host| world.restart(host));
        world
    }

    fn log_in(&mut self) {
        let process = self.site.new_process(INSPECTOR);
        let mut token = process.spawn(self.site.clone().log_in(INSPECTOR));
        self.processes.insert(INSPECTOR, process);
        self.run_until("the login", |_| !token.is_empty());
        self.site.token = token.try_recv().ok();
        self.processes.remove(&INSPECTOR);
    }

    /// Runs `action` for each workload on a new mount.
    fn inspect(&mut self, action: for<'a> fn(&'a dyn Workload, &'a Process) -> super::programs::Program<'a>) {
        let workloads = Rc::clone(&self.workloads);
        let verdict = self.verdict.clone();
        let machine = Machine::start(&self.site, INSPECTOR, Mode::Shared, move |kernel| {
            Box::pin(async move {
                let process = Process { kernel, verdict, host: INSPECTOR };
                for workload in workloads.iter() {
                    action(&**workload, &process).await.expect("a healthy mount works");
                }
            })
        });
        self.machines.insert(INSPECTOR, machine);
        self.run_until("the inspection", |world| world.machines[&INSPECTOR].has_ended());
        self.machines.remove(&INSPECTOR);
    }

    /// Kills the mount of `host`, if it has one, and starts a new one with its programs.
    pub fn restart(&mut self, host: HostId) {
        let only_reads = self.mode == Mode::Exclusive && host != MACHINES[0];
        let workloads = Rc::clone(&self.workloads);
        let verdict = self.verdict.clone();
        let machine =
            Machine::start(&self.site, host, if only_reads { Mode::Shared } else { self.mode }, move |kernel| {
                Box::pin(async move {
                    let in_session = |id| Process { kernel: kernel.in_session(id), verdict: verdict.clone(), host };
                    let processes: Vec<_> = (0..workloads.len() as u32).map(in_session).collect();
                    let sessions = || workloads.iter().zip(&processes);
                    let readers = sessions().flat_map(|(it, process)| it.readers(process));
                    let writers = sessions().filter(|_| !only_reads).flat_map(|(it, process)| it.writers(process));
                    futures::future::join_all(readers.chain(writers).map(|it| it.map(Result::unwrap))).await;
                })
            });
        self.machines.insert(host, machine);
    }

    /// The supernode that most mounts take for the leader.
    pub fn leader(&self) -> HostId {
        let leaders: Vec<_> = self.machines.values().filter_map(Machine::leader).map(|it| host_at(&it)).collect();
        SUPERNODES.into_iter().max_by_key(|host| leaders.iter().filter(|it| *it == host).count()).unwrap()
    }

    pub fn run_with_fault(&mut self, host: HostId, fault: Fault, span: Duration) {
        tracing::info!(host, ?fault, ?span, "a fault begins");
        self.site.environment.faults.send_replace(vec![(host, fault)]);
        self.verdict.record_fault(host, now() + span);
        self.run_for(span);
        self.site.environment.faults.send_replace(Vec::new());
    }

    /// Pauses the next machine whose program offers that.
    pub fn pause_at_next_offer(&mut self, span: Duration) {
        self.verdict.ask_for_pause();
        let mut offered = None;
        self.run_until("the offer of a pause", |world| {
            offered = world.verdict.take_offered_pause();
            offered.is_some()
        });
        self.run_with_fault(offered.unwrap(), Fault::Paused, span);
    }

    pub fn run_for(&mut self, span: Duration) {
        let end = now() + span;
        while now() < end {
            self.take_step(end);
        }
    }

    fn run_until(&mut self, expected: &str, mut holds: impl FnMut(&Self) -> bool) {
        let end = now() + WAIT_MAX;
        while !holds(self) {
            if now() >= end {
                self.verdict.reject(format!("waited {WAIT_MAX:?} for {expected}"));
                self.verdict.check();
            }
            self.take_step(end);
        }
    }

    pub fn finish(mut self) -> Report {
        self.verdict.stop_programs();
        self.run_until("the programs to end", |world| world.machines.values().all(Machine::has_ended));
        self.machines.clear();
        self.inspect(|workload, process| workload.examine(process));
        self.verdict.check();
        Report { simulated: now(), ..std::mem::take(&mut self.site.environment.report.lock()) }
    }

    fn take_step(&mut self, end: Duration) {
        let has_packets = self.site.network.lock().step();
        self.step = if has_packets { STEP_MIN } else { STEP_MAX.min(self.step * STEP_GROWTH) };
        let next_event = self.site.network.lock().next_transmission().map_or(end, |time| time.min(end));
        let span = self.step.min(next_event - now());
        let runs = |host: &HostId| !self.site.environment.has(*host, Fault::Paused);
        self.processes.iter().filter(|(host, _)| runs(host)).for_each(|(_, process)| process.run_for(span));
        self.machines.iter().filter(|(host, _)| runs(host)).for_each(|(_, machine)| machine.run_for(span));
        system::advance(span);
        no_failure::check_tasks();
    }
}
