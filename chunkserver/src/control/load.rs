//! CPU, memory and network load of this machine, sampled outside the threads that send heartbeats.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use common::error::Kind;
use parking_lot::Mutex;
use proto::error::{ErrorCode, RpcError};
use server::background::{PeriodicLoop, Step};
use sysinfo::{MemoryRefreshKind, System};

use super::network_load::NetworkLoad;

pub(crate) const PERIOD: Duration = Duration::from_secs(1);

/// A cloneable view of the last sample, in thousandths.
#[derive(Clone, Debug, Default)]
pub(crate) struct LoadView(Arc<Sample>);

#[derive(Debug, Default)]
struct Sample {
    cpu_permille: AtomicU32,
    memory_permille: AtomicU32,
    network_permille: AtomicU32,
}

impl LoadView {
    pub(crate) fn cpu_permille(&self) -> u32 {
        self.0.cpu_permille.load(Ordering::Relaxed)
    }

    pub(crate) fn network_permille(&self) -> u32 {
        self.0.network_permille.load(Ordering::Relaxed)
    }

    pub(crate) fn memory_permille(&self) -> u32 {
        self.0.memory_permille.load(Ordering::Relaxed)
    }
}

pub(crate) async fn run(view: LoadView, pace: PeriodicLoop) {
    let system = Arc::new(Mutex::new(None));
    pace.run(|| {
        let (view, system) = (view.clone(), Arc::clone(&system));
        async move {
            let sampled = tokio::task::spawn_blocking(move || sample(&mut system.lock(), &view));
            let failed = |error: String| RpcError::new(Kind::Fatal, ErrorCode::Load, error);
            sampled.await.map_err(|error| failed(error.to_string()))?.map_err(failed)?;
            Ok(Step::Idle)
        }
    })
    .await;
}

/// Updates `view`. The first sample has no earlier one to compare with, so the processors read as idle.
fn sample(system: &mut Option<(System, NetworkLoad)>, view: &LoadView) -> Result<(), String> {
    let (system, network) = match system {
        Some(system) => system,
        None => {
            let new = System::new().map_err(|error| format!("cannot sample the machine's load: {error}"))?;
            system.insert((new, NetworkLoad::discover("/sys/class/net".as_ref())))
        }
    };
    system.refresh_cpu_usage();
    system.refresh_memory_specifics(MemoryRefreshKind::nothing().with_ram());
    let cpu = (f64::from(system.global_cpu_usage()) * 10.0).clamp(0.0, 1000.0);
    let memory = system.used_memory() as f64 * 1000.0 / system.total_memory().max(1) as f64;
    view.0.cpu_permille.store(cpu as u32, Ordering::Relaxed);
    view.0.memory_permille.store(memory.clamp(0.0, 1000.0) as u32, Ordering::Relaxed);
    view.0.network_permille.store(network.sample(PERIOD), Ordering::Relaxed);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_uses_some_of_its_memory() {
        let view = LoadView::default();
        sample(&mut None, &view).unwrap();
        assert!((1..=1000).contains(&view.memory_permille()));
        assert!(view.cpu_permille() <= 1000);
    }
}
