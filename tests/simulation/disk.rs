//! The timing of a host's disk. The files are real.

use std::time::Duration;

use common::net::Pending;
use consensus::simulation::{Bug, Host, Worker};

use crate::faults::{Environment, Fault};
use crate::host::HostId;

/// The longest step on a healthy disk. The variation reorders the work of a member's threads.
const LATENCY_MAX: Duration = Duration::from_millis(2);

pub struct Disk {
    pub host: HostId,
    pub bug: Option<Bug>,
    pub environment: Environment,
}

impl Host for Disk {
    fn wait_for_disk(&self, worker: Worker) -> Pending<'static, ()> {
        let environment = self.environment.clone();
        let host = self.host;
        Box::pin(async move {
            let slow =
                environment.draw_slowdown(host, Fault::SlowDisk).inspect(|_| environment.count("disk steps slowed"));
            tokio::time::sleep(slow.unwrap_or_else(|| environment.up_to(LATENCY_MAX))).await;
            let hung = Fault::HungDisk(worker);
            if environment.has(host, hung) {
                environment.count("disk steps hung");
                environment.faults.subscribe().wait_for(|faults| !faults.contains(&(host, hung))).await.unwrap();
            }
        })
    }

    fn bug(&self) -> Option<Bug> {
        self.bug
    }
}
