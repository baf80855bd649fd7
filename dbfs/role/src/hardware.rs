//! Derives the limits of a server from its share of the machine's cores and memory.
//!
//! The defaults in the code suit 2 cores. They grow with one number, the *scale*, and never shrink. Invariant: a key
//! that the user has set keeps its value, even if that is the default. The main runtime is not sized here, because
//! tokio already gives it one thread per core.

use std::num::NonZeroU32;

use client::machines::ServerRole;
use common::units::ByteCount;
use proto::machines::is_in_section;
use server::cgroup::Cgroups;

use crate::config::Config;

/// The hardware that each step of the scale needs. The derived limits of a node add up to 30 % of that memory.
const STEP: Hardware = Hardware { cores: 2, memory: ByteCount::mib(2048) };
/// Larger buffers would only hold more waiting data.
const SCALE_MAX: u32 = 16;

/// Raises one key from its default, for a scale.
type Rule = fn(&mut Config, u32);

const RULES: [(&str, Rule); 8] = [
    ("chunkserver.limits.data_threads", |config, scale| config.chunkserver.limits.data_threads *= scale),
    // A node has two pools of this size.
    ("chunkserver.limits.control_threads", |config, scale| {
        config.chunkserver.limits.control_threads = config.chunkserver.limits.control_threads.max(scale);
    }),
    ("chunkserver.limits.manifest_cache_bytes_max", |config, scale| {
        multiply(&mut config.chunkserver.limits.manifest_cache_bytes_max, scale);
    }),
    ("chunkserver.data_plane.write_in_flight_bytes_max", |config, scale| {
        multiply(&mut config.chunkserver.data_plane.write_in_flight_bytes_max, scale);
    }),
    ("chunkserver.data_plane.hot_cache_bytes_max", |config, scale| {
        multiply(&mut config.chunkserver.data_plane.hot_cache_bytes_max, scale);
    }),
    ("chunkserver.data_plane.gets_in_flight_max", |config, scale| {
        config.chunkserver.data_plane.gets_in_flight_max *= scale;
    }),
    ("chunkserver.store.read_buffer_bytes_max", |config, scale| {
        multiply(&mut config.chunkserver.store.read_buffer_bytes_max, scale);
    }),
    ("gateway.limits.memory_bytes_max", |config, scale| multiply(&mut config.gateway.limits.memory_bytes_max, scale)),
];

fn multiply(bytes: &mut ByteCount, scale: u32) {
    *bytes = ByteCount::new(bytes.get() * u64::from(scale));
}

/// The cores and the memory of a machine, or of a share of it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hardware {
    cores: u64,
    memory: ByteCount,
}

impl Hardware {
    /// The hardware that the cgroup and the CPU affinity of this process permit.
    pub(crate) fn detect() -> Self {
        let system = rustix::system::sysinfo();
        let installed = system.totalram as f64 * f64::from(system.mem_unit);
        let cgroups = Cgroups::discover("/".as_ref()).memory();
        let memory = cgroups.iter().map(|cgroup| cgroup.limit).fold(installed, f64::min);
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self { cores: cores as u64, memory: ByteCount::new(memory as u64) }
    }

    pub(crate) fn share(self, divisor: NonZeroU32) -> Self {
        let divisor = u64::from(divisor.get());
        Self { cores: self.cores / divisor, memory: ByteCount::new(self.memory.get() / divisor) }
    }

    fn scale(self) -> u32 {
        let steps = (self.cores / STEP.cores).min(self.memory.get() / STEP.memory.get());
        u32::try_from(steps).unwrap_or(SCALE_MAX).clamp(1, SCALE_MAX)
    }

    /// Raises the limits in `config`. A key that is not explicit must have its default value.
    pub(crate) fn derive_limits(self, config: &mut Config, is_explicit: impl Fn(&str) -> bool) {
        let scale = self.scale();
        for (key, rule) in RULES {
            if !is_explicit(key) {
                rule(config, scale);
            }
        }
        config.supernode.limits.hardware_scale = scale;
        config.chunkserver.limits.hardware_scale = scale;
    }

    pub(crate) fn log_limits(self, config: &Config, role: ServerRole) {
        let scale = self.scale();
        let mut limits = assignments(config, role, |_| true);
        if role != ServerRole::Gateway {
            let group = consensus::Limits::for_scale(scale);
            limits.push(format!("database readers={}", group.readers));
            limits.push(format!("database cache={}", ByteCount::new(group.state_cache_bytes)));
        }
        let limits = limits.join(", ");
        tracing::info!(cores = self.cores, memory = %self.memory, scale, limits, "limits for this hardware");
    }
}

/// `KEY=VALUE` for each derived key of `role` that passes `filter`.
pub fn assignments(config: &Config, role: ServerRole, filter: impl Fn(&str) -> bool) -> Vec<String> {
    let section = role.to_string();
    let values = common::config::flatten(config);
    let keys = RULES.into_iter().map(|(key, _)| key).filter(|&key| is_in_section(key, &section) && filter(key));
    keys.filter_map(|key| Some(format!("{key}={}", values.get(key)?))).collect()
}

/// The flag for one of `count` servers of `role` on a machine that runs all roles. The nodes share 50 % of the machine,
/// and each other role 25 %. Equal shares would starve the gateway of a machine with many disks.
pub fn share_flag(role: ServerRole, count: usize) -> String {
    let parts = if role == ServerRole::Chunkserver { 2 } else { 4 };
    format!("--hardware-divisor={}", parts * count.max(1))
}

#[cfg(test)]
mod tests {
    use common::config::flatten;

    use super::*;

    const fn machine(cores: u64, gib: u64) -> Hardware {
        Hardware { cores, memory: ByteCount::mib(gib << 10) }
    }

    fn derived(hardware: Hardware, is_explicit: impl Fn(&str) -> bool) -> Config {
        let mut config = Config::default();
        hardware.derive_limits(&mut config, is_explicit);
        config
    }

    #[test]
    fn few_cores_or_little_memory_keep_the_defaults() {
        let node_of_12 = machine(32, 256).share(NonZeroU32::new(24).unwrap());
        for hardware in [machine(2, 24), machine(3, 24), machine(64, 3), machine(0, 0), node_of_12] {
            assert_eq!(derived(hardware, |_| false), Config::default(), "{hardware:?}");
        }
        let group = consensus::Limits::for_scale(1);
        assert_eq!((group.readers, group.state_cache_bytes), (4, 16 << 20));
    }

    #[test]
    fn scarcer_resource_sets_the_scale() {
        assert_eq!(machine(16, 256).scale(), 8);
        assert_eq!(machine(64, 6).scale(), 3);
        assert_eq!(machine(512, 4096).scale(), SCALE_MAX);
        let config = derived(machine(16, 256), |_| false);
        assert_eq!((config.chunkserver.limits.data_threads, config.chunkserver.limits.control_threads), (16, 8));
        assert_eq!(config.gateway.limits.memory_bytes_max, ByteCount::mib(2048));
    }

    #[test]
    fn each_rule_changes_its_key_unless_that_is_explicit() {
        let defaults = flatten(&Config::default());
        for (key, _) in RULES {
            let mut changed = flatten(&derived(machine(64, 256), |other| other != key));
            changed.retain(|name, value| defaults[name] != *value);
            assert_eq!(Vec::from_iter(changed.into_keys()), [key]);
        }
    }
}
