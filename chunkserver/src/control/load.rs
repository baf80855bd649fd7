//! CPU, memory and network load of this machine, sampled outside the threads that send heartbeats.
//!
//! In a cgroup with limits, such as a container, CPU and memory load are relative to those limits.

use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::time::{Clock, Instant};
use parking_lot::Mutex;
use proto::error::{ErrorCode, RpcError};
use server::background::{PeriodicLoop, Step};
use server::cgroup::{Cgroups, Usage};
use sysinfo::{Cpu, MemoryRefreshKind, System};

use super::network_load::NetworkLoad;

pub(crate) const PERIOD: Duration = Duration::from_secs(1);

/// A cloneable view of the last sample.
#[derive(Clone, Debug, Default)]
pub(crate) struct LoadView(Arc<Mutex<Sample>>);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sample {
    pub(crate) cpu_permille: u32,
    pub(crate) memory_permille: u32,
    pub(crate) network_permille: u32,
}

impl LoadView {
    pub(crate) fn get(&self) -> Sample {
        *self.0.lock()
    }
}

pub(crate) async fn run(view: LoadView, clock: Clock, pace: PeriodicLoop) {
    let system = Arc::new(Mutex::new(None));
    pace.run(|| {
        let (view, system, clock) = (view.clone(), Arc::clone(&system), clock.clone());
        async move {
            let sampled = tokio::task::spawn_blocking(move || sample(&mut system.lock(), clock.now(), &view));
            let failed = |error: String| RpcError::new(Kind::Fatal, ErrorCode::Load, error);
            sampled.await.map_err(|error| failed(error.to_string()))?.map_err(failed)?;
            Ok(Step::Idle)
        }
    })
    .await;
}

/// Updates `view`. The first sample has no earlier one to compare with, so it leaves the CPU load at 0, which means
/// "not measured". A measured load is at least 1.
fn sample(system: &mut Option<(System, Cgroups, NetworkLoad)>, now: Instant, view: &LoadView) -> Result<(), String> {
    let is_first = system.is_none();
    let (system, cgroups, network) = match system {
        Some(system) => system,
        None => {
            let new = System::new().map_err(|error| format!("cannot sample the machine's load: {error}"))?;
            system.insert((new, Cgroups::discover("/".as_ref()), NetworkLoad::discover("/sys/class/net".as_ref())))
        }
    };
    system.refresh_cpu_usage();
    system.refresh_memory_specifics(MemoryRefreshKind::nothing().with_ram());
    let cpu = load_permille(machine_cpu(system, cgroups.allowed_cpus()), &cgroups.sample_cpu(now));
    let memory = Usage { used: system.used_memory() as f64, limit: system.total_memory() as f64 };
    let cpu_permille = if is_first { 0 } else { cpu.max(1) };
    let memory_permille = load_permille(memory, &cgroups.memory());
    let network_permille = network.sample(PERIOD);
    *view.0.lock() = Sample { cpu_permille, memory_permille, network_permille };
    Ok(())
}

/// Returns the usage of the processors that this process may run on. If that set is unknown, uses all processors.
fn machine_cpu(system: &System, is_allowed: impl Fn(u32) -> bool) -> Usage {
    let number = |cpu: &Cpu| cpu.name().strip_prefix("cpu")?.parse::<u32>().ok();
    let mut cpus: Vec<&Cpu> = system.cpus().iter().filter(|cpu| number(cpu).is_some_and(&is_allowed)).collect();
    if cpus.is_empty() {
        cpus.extend(system.cpus());
    }
    Usage { used: cpus.iter().map(|cpu| f64::from(cpu.usage()) / 100.0).sum(), limit: cpus.len() as f64 }
}

/// Returns the load in thousandths: 1 - (capacity free for this process / smallest limit). Other processes affect the
/// result only if the machine or a parent cgroup has less free capacity than this process's own cgroup.
fn load_permille(machine: Usage, cgroups: &[Usage]) -> u32 {
    let limit = cgroups.iter().map(|cgroup| cgroup.limit).fold(machine.limit, f64::min);
    let free = cgroups.iter().map(|cgroup| cgroup.limit - cgroup.used).fold(machine.limit - machine.used, f64::min);
    ((1.0 - free / limit) * 1000.0).ceil().clamp(0.0, 1000.0) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_uses_some_of_its_memory() {
        let view = LoadView::default();
        sample(&mut None, Instant::default(), &view).unwrap();
        assert!((1..=1000).contains(&view.get().memory_permille));
        assert!(view.get().cpu_permille <= 1000);
    }

    #[test]
    fn load_is_relative_to_the_smallest_limit() {
        let usage = |used: f64, limit: f64| Usage { used, limit };
        assert_eq!(load_permille(usage(16.0, 64.0), &[]), 250);
        assert_eq!(load_permille(usage(16.0, 64.0), &[usage(1.0, 128.0)]), 250, "the limit exceeds the machine");
        assert_eq!(load_permille(usage(2.0, 64.0), &[usage(2.0, 2.0)]), 1000, "a full container on an idle machine");
        assert_eq!(load_permille(usage(48.0, 64.0), &[usage(0.5, 2.0)]), 250, "the machine has spare capacity");
        assert_eq!(load_permille(usage(63.5, 64.0), &[usage(0.5, 2.0)]), 750, "the machine is nearly full");
        assert_eq!(
            load_permille(usage(8.0, 64.0), &[usage(0.5, 2.0), usage(7.0, 8.0)]),
            500,
            "sibling cgroups use most of the parent's limit"
        );
    }
}
