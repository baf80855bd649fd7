//! The faults, and the state that all simulated devices share.

use std::sync::Arc;
use std::time::Duration;

use common::random::Random;
use consensus::simulation::Worker;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::host::HostId;
use crate::report::Report;

/// A fault of one host, which lasts until it is healed. A duration is the upper limit of a random delay.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// Its packets to the given host are dropped.
    CutTo(HostId),
    /// All packets between it and other hosts are dropped. Clients still reach it.
    Isolated,
    /// Packets to its port are dropped, including those of clients. Its outgoing connections work.
    Firewall,
    /// Other hosts cannot open new connections to it.
    FirewallForNewConnections,
    /// The data that it sends is delayed.
    SlowNetwork(Duration),
    /// Some of its replies are lost, and their connections are reset.
    LostReplies,
    /// Its process is killed, and loses all writes that wait for the disk.
    Crashed,
    /// Its process shuts down gracefully.
    Stopped,
    /// Its process does not run, as after SIGSTOP.
    Paused,
    /// Its process runs only for a few milliseconds between stalls.
    Starved(Duration),
    HungDisk(Worker),
    SlowDisk(Duration),
}

impl Fault {
    pub fn is_slowdown(self) -> bool {
        matches!(self, Self::SlowNetwork(_) | Self::Starved(_) | Self::SlowDisk(_))
    }
}

/// Cloning it is cheap.
#[derive(Clone)]
pub struct Environment {
    pub random: Random,
    pub faults: watch::Sender<Vec<(HostId, Fault)>>,
    pub report: Arc<Mutex<Report>>,
}

impl Environment {
    pub fn new(seed: u64) -> Self {
        Self { random: Random::seeded(seed), faults: watch::Sender::default(), report: Arc::default() }
    }

    pub fn has(&self, host: HostId, fault: Fault) -> bool {
        self.faults.borrow().contains(&(host, fault))
    }

    /// Draws a delay if `host` has a slowdown of the given kind, such as `Fault::SlowDisk`.
    pub fn draw_slowdown(&self, host: HostId, kind: fn(Duration) -> Fault) -> Option<Duration> {
        self.faults.borrow().iter().find_map(|&(faulty, fault)| match fault {
            Fault::SlowNetwork(limit) | Fault::Starved(limit) | Fault::SlowDisk(limit) => {
                (faulty == host && fault == kind(limit)).then(|| self.up_to(limit))
            }
            _ => None,
        })
    }

    pub fn count(&self, event: &str) {
        self.report.lock().count(event);
    }

    /// A random number of whole milliseconds, which are the resolution of tokio's timers.
    pub fn up_to(&self, limit: Duration) -> Duration {
        Duration::from_millis(self.random.below(limit.as_millis() as u64 + 1))
    }

    pub fn chance(&self, percent: u64) -> bool {
        self.random.below(100) < percent
    }

    pub fn one_of<T: Copy>(&self, choices: &[T]) -> T {
        choices[self.random.below(choices.len() as u64) as usize]
    }
}
