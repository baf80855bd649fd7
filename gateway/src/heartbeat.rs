//! Registers the gateway with the supernodes, reports its load and its broken links, and sets its readiness.

use std::time::Duration;

use client::gateway::GatewayReport;
use futures::future::join;
use parking_lot::Mutex;
use sysinfo::{MemoryRefreshKind, System};

use crate::state::Gateway;

const PERIOD: Duration = Duration::from_secs(1);
/// While a link is broken, `PERIOD` applies instead.
const BROADCAST_PERIOD: Duration = Duration::from_secs(3);

/// Runs until shutdown, and then deregisters. The gateway is ready after a heartbeat, and until it is cut off.
pub(crate) async fn run(gateway: &Gateway, name: String) {
    let seams = &gateway.seams;
    let registered = gateway.metrics.registered.clone();
    seams.readiness.set_quorum(move || registered.get() == 1);
    let mut report = GatewayReport::default();
    (report.name, report.url, report.s3_url) = (name, gateway.url.clone(), gateway.s3_url.clone());
    report.s3_region = gateway.s3_region();
    let report = Mutex::new(report);
    seams.shutdown.guard(Box::pin(join(send_heartbeats(gateway, &report), check_links(gateway, &report)))).await;
    let mut report = report.into_inner();
    report.stopping = true;
    let link = gateway.link.read().clone();
    // If deregistration fails, the supernodes notice the missing heartbeats.
    seams.clock.timeout(PERIOD, Box::pin(join(link.heartbeat(&report), link.broadcast(&report)))).await;
}

async fn send_heartbeats(gateway: &Gateway, shared: &Mutex<GatewayReport>) {
    let (seams, metrics) = (&gateway.seams, &gateway.metrics);
    let (mut system, mut was_registered) = (System::new().ok(), None);
    let mut counted_failovers = 0;
    loop {
        let report = {
            let mut report = shared.lock();
            if let Some(system) = &mut system {
                sample_load(system, &mut report);
            }
            report.requests_active = metrics.requests_active.get().unsigned_abs();
            (report.received_bytes, report.sent_bytes) = (metrics.received_bytes.get(), metrics.sent_bytes.get());
            report.clone()
        };
        let link = gateway.link.read().clone();
        // The count of a link that has replaced another begins at 0.
        let failovers = link.failovers();
        metrics.failovers.inc_by(failovers.checked_sub(counted_failovers).unwrap_or(failovers));
        counted_failovers = failovers;
        let outcome = link.heartbeat(&report).await;
        metrics.registered.set(outcome.is_ok().into());
        if outcome.is_ok() {
            gateway.connectivity.record_contact(seams.clock.now());
            seams.readiness.set_ready(!seams.shutdown.is_triggered());
        }
        match outcome {
            _ if was_registered.replace(outcome.is_ok()) == Some(outcome.is_ok()) => {}
            Ok(()) => tracing::info!("registered with the supernodes"),
            Err(error) => tracing::warn!(error = common::error::chain(&error), "cannot send a heartbeat; retrying"),
        }
        seams.clock.sleep(PERIOD).await;
    }
}

/// Runs beside the heartbeats, so that a silent server does not delay them.
async fn check_links(gateway: &Gateway, shared: &Mutex<GatewayReport>) {
    let clock = &gateway.seams.clock;
    loop {
        let link = gateway.link.read().clone();
        let report = shared.lock().clone();
        let reach = link.broadcast(&report).await;
        if reach.has_majority {
            gateway.connectivity.record_contact(clock.now());
        } else {
            gateway.connectivity.record_failed_check(clock.now());
        }
        if gateway.connectivity.is_cut_off() {
            gateway.metrics.registered.set(0);
            gateway.seams.readiness.set_ready(false);
        }
        let is_intact = reach.has_majority && reach.unreachable.is_empty();
        shared.lock().unreachable = reach.unreachable;
        clock.sleep(if is_intact { BROADCAST_PERIOD } else { PERIOD }).await;
    }
}

fn sample_load(system: &mut System, report: &mut GatewayReport) {
    system.refresh_cpu_usage();
    system.refresh_memory_specifics(MemoryRefreshKind::nothing().with_ram());
    report.cpu_permille = (system.global_cpu_usage() * 10.0).min(1000.0) as u32;
    report.memory_permille = (system.used_memory() * 1000 / system.total_memory().max(1)) as u32;
}
