//! The main loop of `dbfs server`: inspects the disks, starts and stops processes, and checks in with the supernodes.
//!
//! Invariant: the loop ends only with a signal. A lost disk, a failing process or unreachable supernodes are reported,
//! and everything else keeps running. Neither a disk nor the network can block the loop.

use std::collections::BTreeSet;
use std::time::Duration;

use cli::context::Context;
use client::machines::{CheckIn, ProcessInfo, ServerRole};
use client::names::{NodeState, Report};
use common::task;
use common::time::Instant;
use proto::error::ErrorCode;
use tokio::task::JoinHandle;

use super::backups::Backups;
use super::check_in::{Outcome, Session};
use super::children::Children;
use super::founding::FirstStart;
use super::inspection::{Inspector, Issued};
use super::new_cluster::{self, NewCluster};
use super::reconfigure::{Contact, Parts, Reconfiguration};
use super::record::{Process, Record};
use super::retire::Group;
use super::setup::Machine;
use super::summary::{self, Summary};
use super::{address, join, local, roles};
use crate::local::probe::check_ready;

const PERIOD: Duration = Duration::from_secs(1);
const CHECK_IN_PERIOD: Duration = Duration::from_secs(5);
/// The period of both while the machine starts.
const STARTING_PERIOD: Duration = Duration::from_millis(100);
/// After this time, the machine counts as ready once it can serve, and otherwise says why it cannot.
const START_TIME_MAX: Duration = Duration::from_secs(30);
/// A failing check-in is reported after this time, which is longer than an election.
const SILENCE_MAX: Duration = Duration::from_secs(20);
/// The machine moves to another address only after this time, because a link may be down for a moment.
const MOVE_DELAY: Duration = Duration::from_secs(10);
/// Silent supernodes on other machines count as lost after this time, after which their group replaces a voter.
const SUPERNODE_LOST_AFTER: Duration = Duration::from_secs(300);

/// A finished exchange with the supernodes.
struct Exchange {
    session: Session,
    report: CheckIn,
    /// The process of each certificate request in the report.
    names: Vec<String>,
    outcome: Outcome,
}

struct Supervisor<'a> {
    context: &'a Context,
    machine: Machine,
    inspector: Inspector,
    children: Children,
    began: Instant,
    is_ready: bool,
    /// The exchange in progress.
    exchange: Option<JoinHandle<Exchange>>,
    session: Session,
    exchanged_at: Instant,
    checked_in_at: Option<Instant>,
    latest: Outcome,
    /// When the exchange of `latest` began.
    latest_began: Instant,
    /// Since when the machine should have another address.
    moving_since: Option<Instant>,
    /// Since when too few supernodes answer to fill the seats of the voters.
    short_since: Option<Instant>,
    new_cluster: NewCluster,
    /// Why the machine's nodes wait for their cluster.
    cluster_wait: Option<String>,
    reconfiguration: Reconfiguration,
    backups: Backups,
    /// The warnings that were printed and still hold.
    warnings: BTreeSet<String>,
}

/// Runs the machine until shutdown.
pub(super) async fn run(context: &Context, machine: Machine) {
    let clock = &context.seams.clock;
    Summary::withdraw(&machine.data);
    let mut supervisor = Supervisor {
        context,
        children: Children::new(&machine, clock).await,
        machine,
        inspector: Inspector::default(),
        began: clock.now(),
        is_ready: false,
        exchange: None,
        session: Session::default(),
        exchanged_at: clock.now(),
        checked_in_at: None,
        latest: Outcome::default(),
        latest_began: clock.now(),
        moving_since: None,
        short_since: None,
        new_cluster: NewCluster::default(),
        cluster_wait: None,
        reconfiguration: Reconfiguration::default(),
        backups: Backups::default(),
        warnings: BTreeSet::new(),
    };
    let mut reloads = context.reload.requests();
    while context.shutdown.guard(Box::pin(supervisor.step())).await.is_some() {
        tokio::select! {
            () = clock.sleep(if supervisor.is_starting() { STARTING_PERIOD } else { PERIOD }) => {}
            _ = reloads.changed() => supervisor.reload(),
            () = context.shutdown.triggered() => break,
        }
    }
    context.console.note("stopping");
    supervisor.exchange.iter().for_each(JoinHandle::abort);
    supervisor.backups.stop();
    Summary::withdraw(&supervisor.machine.data);
    supervisor.children.stop(&supervisor.machine, clock).await;
}

impl Supervisor<'_> {
    fn now(&self) -> Instant {
        self.context.seams.clock.now()
    }

    fn is_starting(&self) -> bool {
        !self.is_ready && self.now().since(self.began) < START_TIME_MAX
    }

    fn reload(&mut self) {
        self.children.reload();
        let parts = Parts { context: self.context, machine: &mut self.machine, children: &mut self.children };
        self.reconfiguration.reload(parts);
    }

    async fn step(&mut self) {
        if let Some(task) = self.exchange.take_if(|task| task.is_finished())
            && let Ok(exchange) = task.await
        {
            self.finish_exchange(exchange).await;
        }
        let mut warnings = BTreeSet::from_iter(self.update_record());
        self.inspector.inspect_all(&self.machine, &self.context.seams.clock).await;
        self.children.stop_unwanted(self.context, &self.machine, &self.inspector);
        self.advance_trial().await;
        let now = self.now();
        self.start_processes(now);
        let is_in_a_hurry = self.is_starting() || self.reconfiguration.is_on_trial();
        if self.exchange.is_none() && (is_in_a_hurry || now.since(self.exchanged_at) >= CHECK_IN_PERIOD) {
            self.start_exchange();
        }
        if !self.is_ready {
            warnings.extend(self.announce_if_ready().await);
        }
        warnings.extend(self.problems());
        warnings.difference(&self.warnings).for_each(|warning| self.context.console.warn(warning));
        self.warnings = warnings;
    }

    fn start_processes(&mut self, now: Instant) {
        let record = &self.machine.record;
        // The gateway waits for the first buckets, and for a certificate with the current address.
        let may_serve = self.checked_in_at.is_some() || !record.is_founding && !self.is_starting();
        let membership = self.latest.reply.as_ref().map(|reply| &reply.membership);
        let contact = membership.map(|membership| Contact { began: self.latest_began, membership });
        for process in record.processes.iter().filter(|it| may_serve || it.role != ServerRole::Gateway) {
            if self.new_cluster.may_start(record, process, contact.as_ref()) {
                self.children.start_if_due(&self.machine, &self.inspector, process, now);
            }
        }
        self.new_cluster.observe(record, &self.children, now);
        let wait = membership.and_then(|membership| new_cluster::describe_wait(record, membership));
        self.cluster_wait = wait.filter(|_| !self.is_starting());
    }

    /// The number of supernodes that answer on other machines, once the group has lacked voters for long.
    fn count_survivors(&mut self) -> Option<usize> {
        let now = self.now();
        let peers = &self.latest.reply.as_ref()?.membership.peers;
        let live = || peers.iter().filter(|peer| peer.role == ServerRole::Supernode && peer.live);
        self.short_since = (live().count() < roles::VOTERS).then(|| self.short_since.unwrap_or(now));
        let is_lost = now.since(self.short_since?) >= SUPERNODE_LOST_AFTER;
        is_lost.then(|| live().filter(|peer| peer.host != self.machine.record.name).count())
    }

    async fn advance_trial(&mut self) {
        let reply = self.latest.reply.as_ref().filter(|_| self.latest.failure.is_none());
        let contact = reply.map(|reply| Contact { began: self.latest_began, membership: &reply.membership });
        let parts = Parts { context: self.context, machine: &mut self.machine, children: &mut self.children };
        self.reconfiguration.advance(parts, contact).await;
    }

    /// The address that the machine should have now.
    fn choose_address(&mut self) -> String {
        let now = self.now();
        let record = &self.machine.record;
        let current = address::current(record);
        self.moving_since = (current != record.address).then(|| self.moving_since.unwrap_or(now));
        let is_unreachable = common::address::is_loopback(&record.endpoint(1));
        match self.moving_since {
            Some(since) if now.since(since) < MOVE_DELAY && !is_unreachable => record.address.clone(),
            _ => current,
        }
    }

    /// Reads the changes of `dbfs node disk`, and stores those of the network and the latest check-in. If the record
    /// cannot be written, the changes apply in memory, and the result is a warning.
    fn update_record(&mut self) -> Option<String> {
        let before = self.machine.record.clone();
        let current = self.choose_address();
        let survivors = self.count_survivors();
        let dismissed = self.latest.reply.as_ref().map(|reply| before.dismissed(&reply.membership)).unwrap_or_default();
        let mut retired = std::mem::take(&mut self.latest.retired);
        retired.extend_from_slice(&dismissed);
        let change = |record: &mut Record| {
            address::move_to(record, &current);
            record.is_founding &= !self.latest.has_founded;
            record.processes.retain(|process| !retired.contains(&process.name));
            if let Some(reply) = &self.latest.reply {
                record.follow(&reply.membership);
                record.dismissals = reply.membership.dismissals;
                // The machine may have gained a role, or the installation may have shrunk and need extra voters again.
                if dismissed.is_empty() {
                    let others = survivors.unwrap_or(record.other_supernodes.len());
                    roles::add_missing_beside(record, self.machine.data.path(), others);
                }
            }
        };
        change(&mut self.machine.record);
        let data = &self.machine.data;
        let updated = data.update(|record| {
            change(record);
            Ok(())
        });
        match updated {
            Ok(record) => self.machine.record = record,
            Err(failure) => return Some(failure.message),
        }
        if before.is_founding && self.latest.has_founded {
            FirstStart::forget(data);
        }
        for process in before.processes.iter().filter(|process| retired.contains(&process.name)) {
            self.context.console.note(&format!("{} is no longer needed, and has left its group", process.name));
            self.children
                .discard(process, [before.directory_of(process, data.path()), data.path().join(&process.name)]);
        }
        // Successors of the dismissed processes have their directories, so they wait for the next check-in.
        self.latest.reply.take_if(|_| !dismissed.is_empty());
        if self.is_ready && before.processes != self.machine.record.processes {
            // The health check probes one of the processes. A failure of the data directory is reported elsewhere.
            let _ = Summary::of(&self.machine).publish(data);
        }
        if current != before.address {
            self.context.console.warn(&format!("the address has changed to {current}; restarting the servers"));
            Summary::withdraw(data);
            self.exchange.take().iter().for_each(JoinHandle::abort);
            self.began = self.now();
            self.is_ready = false;
            self.checked_in_at = None;
        }
        None
    }

    fn problem_of(&self, process: &Process) -> Option<&String> {
        let locations = [self.inspector.of(process), self.inspector.of_state(&self.machine.record, process)];
        let of_disk = locations.into_iter().flatten().find_map(|location| location.problem.as_ref());
        let wait = self.cluster_wait.as_ref().filter(|_| process.role == ServerRole::Chunkserver);
        of_disk.or_else(|| self.children.failures.get(&process.name)).or(wait)
    }

    fn problems(&self) -> Vec<String> {
        let record = &self.machine.record;
        let mut problems = Vec::from_iter(record.processes.iter().filter_map(|it| self.problem_of(it).cloned()));
        for process in record.processes.iter().filter(|process| !record.roles.contains(&process.role)) {
            problems.push(format!(
                "{} gets no certificate, because the machine lacks its role; `dbfs node set --host {} --roles {}` \
                 grants it",
                process.name,
                record.name,
                ServerRole::join(&[record.roles.as_slice(), &[process.role]].concat())
            ));
        }
        for host in self.latest.reply.iter().flat_map(|reply| &reply.refused_hosts) {
            problems.push(format!(
                "the certificates lack the name {host}, because another machine has it; `dbfs config set \
                 gateway.allowed_hosts {host}` gives it to all machines"
            ));
        }
        for key in self.machine.settings.ignored_addresses() {
            problems
                .push(format!("{key} is ignored: the servers listen on all interfaces, unless --address is loopback"));
        }
        problems.extend(self.reconfiguration.problem(&self.machine));
        problems.extend(self.latest.deferred_role.clone());
        problems.extend(self.backups.problem.clone());
        let is_silent = self.now().since(self.checked_in_at.unwrap_or(self.began)) > SILENCE_MAX;
        match &self.latest.failure {
            Some(failure) if failure.code == ErrorCode::MachineUnknown => problems.push(
                "the installation no longer knows this machine: stop it if it was retired, or start it with --join \
                 and a new token if an older backup was restored"
                    .to_owned(),
            ),
            Some(failure) if is_silent || self.latest.status.is_some() => {
                problems.push(format!("cannot complete the check-in with the supernodes: {}", failure.message));
            }
            _ => {}
        }
        if !record.is_address_fixed && common::address::is_loopback(&record.endpoint(1)) {
            problems.push("found no network, so other machines cannot join; --address names an address".to_owned());
        }
        if is_silent && record.address.parse().is_ok_and(|address| !address::is_local(address)) {
            problems.push(format!("this machine does not have the address {}; check --address", record.address));
        }
        problems
    }

    fn start_exchange(&mut self) {
        let machine = self.machine.clone();
        let record = &machine.record;
        let mut report = join::bare_report(record, &machine.settings, &machine.key);
        let mut configuration = self.reconfiguration.report(&machine);
        if configuration.problem.is_empty() {
            configuration.problem = self.latest.deferred_role.clone().unwrap_or_default();
        }
        let mut names = Vec::new();
        for process in &record.processes {
            let location = self.inspector.of(process);
            // The nodes of a metadata disk fail together, so the status must count them as one disk.
            let disk = record.metadata_disk_of(process).or(record.disk_of(process));
            report.processes.push(ProcessInfo {
                name: process.name.clone(),
                role: process.role,
                location: disk.map_or(machine.data.path(), |disk| &disk.path).display().to_string(),
                device: self.inspector.of_state(record, process).map_or(0, |location| location.device),
                problem: self.problem_of(process).cloned().unwrap_or_default(),
            });
            let identity = location.and_then(|location| location.identities.get(&process.name));
            if let Some(identity) = identity.filter(|_| record.roles.contains(&process.role)) {
                report.certificates.push(identity.clone());
                names.push(process.name.clone());
            }
        }
        let context = self.context.clone();
        let mut session = std::mem::take(&mut self.session);
        self.exchanged_at = self.now();
        self.exchange = Some(task::spawn(async move {
            let outcome = session.exchange(&context, &machine, &report, configuration).await;
            Exchange { session, report, names, outcome }
        }));
    }

    async fn finish_exchange(&mut self, exchange: Exchange) {
        let mut loses_role = false;
        if let Some(reply) = &exchange.outcome.reply {
            loses_role = !self.machine.record.dismissed(&reply.membership).is_empty();
            self.checked_in_at = Some(self.now());
            let requests = exchange.names.into_iter().zip(exchange.report.certificates);
            for ((name, request), chain) in requests.zip(reply.chains.clone()) {
                let issued = chain.map(|chain_pem| (name, Issued { public_key: request.public_key, chain_pem }));
                self.inspector.issued.extend(issued);
            }
        }
        // The settings lack those of a lost role, whose processes must not be restarted for that.
        if let Some(shared) = exchange.outcome.shared.as_ref().filter(|_| !loses_role) {
            // Prometheus keeps its earlier list, and the failure of the data directory is reported elsewhere.
            let _ = local::write_targets(&self.machine.data, &shared.metrics);
            let parts = Parts { context: self.context, machine: &mut self.machine, children: &mut self.children };
            self.reconfiguration.offer(parts, shared);
        }
        if let Some((client, status)) = exchange.session.client().zip(exchange.outcome.status.as_ref()) {
            self.backups.advance(self.context, &self.machine, client, status).await;
        }
        self.session = exchange.session;
        self.latest = exchange.outcome;
        self.latest_began = self.exchanged_at;
    }

    /// Prints the summary once the machine is ready. Returns the reasons for a start that takes too long.
    async fn announce_if_ready(&mut self) -> Vec<String> {
        let record = &self.machine.record;
        let status = self.latest.status.as_ref();
        let mut can_serve = self.checked_in_at.is_some();
        can_serve &= status.is_some() || !record.roles.contains(&ServerRole::Supernode);
        let mut waiting = Vec::new();
        for process in &record.processes {
            let is_gateway = process.role == ServerRole::Gateway;
            if !is_gateway && self.problem_of(process).is_some() {
                continue;
            }
            let probed = check_ready(self.context, &summary::probe_address(&self.machine, process)).await;
            can_serve &= probed.is_ok() || !is_gateway;
            let reason = probed.err().or_else(|| find_delay(status?, record, process));
            waiting.extend(reason.map(|reason| format!("{} is not ready: {reason}", process.name)));
        }
        if self.is_starting() && !waiting.is_empty() {
            return Vec::new();
        }
        if can_serve {
            self.is_ready = true;
            let summary = Summary::of(&self.machine);
            let published = summary.publish(&self.machine.data).and(summary.print(self.context));
            waiting.extend(published.err().map(|failure| failure.message));
        }
        waiting
    }
}

/// The reason why the installation does not rely on `process` yet, if there is one.
fn find_delay(report: &Report, record: &Record, process: &Process) -> Option<String> {
    if process.role == ServerRole::Gateway {
        let refusal = report.clusters.iter().find(|cluster| cluster.name == record.cluster && !cluster.accepts_files);
        return refusal.map(|cluster| format!("the cluster accepts no files: {}", cluster.refuses_because));
    }
    let Some(group) = Group::of(report, record, process) else {
        return Some("its cluster has not reported yet".to_owned());
    };
    match group.find(&process.name).map(|node| node.state) {
        Some(NodeState::Live | NodeState::Draining | NodeState::Drained) if group.has_its_voters() => None,
        _ => Some("its group is still forming".to_owned()),
    }
}
