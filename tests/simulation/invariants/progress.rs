//! While a connected majority exists, every request is served within 10 s, also during a fault (P16).
//!
//! A connected majority is a majority of the voters that have no fault and reach each other in both directions. A wait
//! counts from the last change of the faults. Slowdowns have no such limit; `scenarios.rs` checks progress under them.

use std::time::Duration;

use crate::faults::{Environment, Fault};
use crate::host::{Host, HostId, Hosts};
use crate::socket::host_at;
use crate::system::now;

const WAIT_MAX: Duration = Duration::from_secs(10);
/// A shorter wait is not reported as an interruption.
const INTERRUPTION_MIN: Duration = Duration::from_secs(1);
/// After a slowdown, the members have this long to return to their normal timeouts.
const SLOWDOWN_GRACE: Duration = Duration::from_secs(30);

pub struct Progress {
    environment: Environment,
    /// Waits count from this time.
    expected_from: Duration,
    /// The longest wait since the faults last changed.
    longest_wait: Duration,
    violations: Vec<String>,
}

impl Progress {
    pub fn new(environment: Environment) -> Self {
        Self { environment, expected_from: now(), longest_wait: Duration::ZERO, violations: Vec::new() }
    }

    pub fn observe(&mut self, hosts: &Hosts, waiting_since: Option<Duration>) {
        let faults = self.environment.faults.borrow();
        if faults.iter().any(|(_, fault)| fault.is_slowdown()) {
            self.expected_from = now() + SLOWDOWN_GRACE;
        }
        let Some(waiting_since) = waiting_since else { return };
        if !has_connected_majority(hosts, &faults) {
            self.expected_from = self.expected_from.max(now());
        }
        self.longest_wait = self.longest_wait.max(now().saturating_sub(waiting_since.max(self.expected_from)));
    }

    /// Call this before the faults change.
    pub fn end_period(&mut self) {
        let wait = std::mem::take(&mut self.longest_wait);
        if wait >= INTERRUPTION_MIN {
            self.environment.report.lock().interruptions.push(wait);
        }
        if wait > WAIT_MAX {
            self.violations.push(format!("{wait:?} before {:?}, with {:?}", now(), *self.environment.faults.borrow()));
        }
        self.expected_from = self.expected_from.max(now());
    }

    /// Runs last, so that a long wait does not hide a violation of safety.
    pub fn check(&mut self) {
        self.end_period();
        assert!(self.violations.is_empty(), "no progress despite a connected majority: {:#?}", self.violations);
    }
}

/// Members disagree about the voters while those change, so the majority must exist in the view of each member.
fn has_connected_majority(hosts: &Hosts, faults: &[(HostId, Fault)]) -> bool {
    let wanted = hosts.values().next().unwrap().settings.voters;
    let views: Vec<Vec<HostId>> = hosts
        .values()
        .filter_map(Host::status)
        .map(|status| status.members.iter().filter(|it| it.voter).map(|it| host_at(&it.control)).collect::<Vec<_>>())
        .filter(|voters| !voters.is_empty())
        .collect();
    let running: Vec<HostId> = hosts.iter().filter(|(_, host)| host.status().is_some()).map(|(id, _)| *id).collect();
    let is_connected_majority = |subset: u32| {
        let includes = |host| running.iter().position(|id| *id == host).is_some_and(|bit| (subset >> bit) & 1 == 1);
        let is_affected = faults.iter().any(|&(host, fault)| match fault {
            Fault::CutTo(to) => includes(host) && includes(to),
            _ => includes(host),
        });
        !is_affected && views.iter().all(|voters| voters.iter().filter(|it| includes(**it)).count() > wanted / 2)
    };
    !views.is_empty() && (0..1 << running.len()).rev().any(is_connected_majority)
}
