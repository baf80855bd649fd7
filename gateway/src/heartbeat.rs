//! Registers the gateway with the supernodes and reports its load.

use std::time::Duration;

use client::gateway::GatewayReport;
use sysinfo::{MemoryRefreshKind, System};

use crate::state::Gateway;

const PERIOD: Duration = Duration::from_secs(1);

/// Runs until shutdown, and then deregisters. The gateway is ready after its first heartbeat. It stays ready while the
/// supernodes are down, so that users get an error that explains the outage.
pub(crate) async fn run(gateway: &Gateway, name: String) {
    let (seams, metrics) = (&gateway.seams, &gateway.metrics);
    let registered = metrics.registered.clone();
    seams.readiness.set_quorum(move || registered.get() == 1);
    let link = || gateway.link.read().clone();
    let mut report = GatewayReport::default();
    (report.name, report.url, report.s3_url) = (name, gateway.url.clone(), gateway.s3_url.clone());
    let reporting = async {
        let (mut system, mut was_registered) = (System::new().ok(), None);
        loop {
            if let Some(system) = &mut system {
                sample_load(system, &mut report);
            }
            report.requests_active = metrics.requests_active.get().unsigned_abs();
            (report.received_bytes, report.sent_bytes) = (metrics.received_bytes.get(), metrics.sent_bytes.get());
            let outcome = link().heartbeat(&report).await;
            metrics.registered.set(outcome.is_ok().into());
            match outcome {
                _ if was_registered.replace(outcome.is_ok()) == Some(outcome.is_ok()) => {}
                Ok(()) => {
                    tracing::info!("registered with the supernodes");
                    seams.readiness.set_ready(!seams.shutdown.is_triggered());
                }
                Err(error) => tracing::warn!(error = common::error::chain(&error), "cannot send a heartbeat; retrying"),
            }
            seams.clock.sleep(PERIOD).await;
        }
    };
    seams.shutdown.guard(Box::pin(reporting)).await;
    report.stopping = true;
    // If deregistration fails, the supernodes notice the missing heartbeats.
    seams.clock.timeout(PERIOD, Box::pin(link().heartbeat(&report))).await;
}

fn sample_load(system: &mut System, report: &mut GatewayReport) {
    system.refresh_cpu_usage();
    system.refresh_memory_specifics(MemoryRefreshKind::nothing().with_ram());
    report.cpu_permille = (system.global_cpu_usage() * 10.0).min(1000.0) as u32;
    report.memory_permille = (system.used_memory() * 1000 / system.total_memory().max(1)) as u32;
}
