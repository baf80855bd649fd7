//! The CPU and memory limits of this process's control group and its ancestors, for cgroup v2 and v1.
//!
//! Each limit is compared with the usage of the cgroup that sets the limit, because sibling cgroups share the limit of
//! their parent. Membership and limits are read for every sample, because they can change while the process runs. A
//! file that is missing or unreadable means that there is no limit.
//!
//! `sysinfo` is not used here because it reports no CPU quota. Thread pools are sized without this module, because
//! `std::thread::available_parallelism` already applies the quotas.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use common::time::Instant;

/// cgroup v1 reports "no limit" as a number close to 2^63.
const UNLIMITED_BYTES: u64 = 1 << 62;
/// The unit of the CPU times in `/proc/self/stat` (`USER_HZ`).
const TICK_MILLIS: u64 = 10;

/// The usage of a resource and its limit, both in bytes or both in cores.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Usage {
    pub used: f64,
    pub limit: f64,
}

/// The cgroup hierarchies that this process can see.
pub struct Cgroups {
    /// The directory that contains `proc` and `sys`.
    root: PathBuf,
    mounts: Vec<Mount>,
    /// The time of the last CPU sample, and the CPU time that each limited cgroup had used at that point.
    last_cpu: (Instant, BTreeMap<PathBuf, Duration>),
}

struct Mount {
    /// The cgroup that is mounted: in a container, often the container's own.
    cgroup: PathBuf,
    directory: PathBuf,
    /// For v1, the mount options, which include the controllers. `None` for v2.
    options: Option<String>,
}

/// The position of this process in the hierarchy of one controller.
struct Membership {
    is_v1: bool,
    cgroup: PathBuf,
    /// The directories of the cgroup and its visible ancestors, innermost first.
    directories: Vec<PathBuf>,
}

impl Cgroups {
    /// Finds the cgroup mounts of the system whose root directory is `root`.
    pub fn discover(root: &Path) -> Self {
        let table = read(&root.join("proc/self/mountinfo"));
        let mounts = table.lines().filter_map(|line| Mount::parse(root, line)).collect();
        Self { root: root.to_owned(), mounts, last_cpu: Default::default() }
    }

    /// Returns the memory usage of each cgroup that has a limit. Caches that the kernel can reclaim do not count as
    /// used.
    pub fn memory(&self) -> Vec<Usage> {
        let Some(own) = self.membership("memory") else {
            return Vec::new();
        };
        let (limits, current, reclaimable) = if own.is_v1 {
            (vec!["memory.limit_in_bytes"], "memory.usage_in_bytes", vec!["total_active_file", "total_inactive_file"])
        } else {
            (
                vec!["memory.max", "memory.high"],
                "memory.current",
                vec!["active_file", "inactive_file", "slab_reclaimable"],
            )
        };
        let usage = |(depth, directory): (usize, &PathBuf)| {
            let statistics = || read(&directory.join("memory.stat"));
            // `hierarchical_memory_limit` includes the limits of ancestor cgroups that a container cannot see.
            let inherited = (own.is_v1 && depth == 0).then(|| field(&statistics(), "hierarchical_memory_limit"));
            let limit =
                limits.iter().filter_map(|name| read_number(&directory.join(name))).chain(inherited.flatten()).min();
            let limit = limit.filter(|limit| *limit < UNLIMITED_BYTES)?;
            let statistics = statistics();
            let cached: u64 = reclaimable.iter().filter_map(|name| field(&statistics, name)).sum();
            let used = read_number(&directory.join(current))?.saturating_sub(cached);
            Some(Usage { used: used as f64, limit: limit as f64 })
        };
        own.directories.iter().enumerate().filter_map(usage).collect()
    }

    /// Returns how many cores each cgroup with a quota has used on average since the last call. The first call reports
    /// zero.
    pub fn sample_cpu(&mut self, now: Instant) -> Vec<Usage> {
        let (then, before) = std::mem::replace(&mut self.last_cpu, (now, BTreeMap::new()));
        let Some(own) = self.membership("cpu") else {
            return Vec::new();
        };
        let elapsed = now.since(then).as_secs_f64().max(f64::EPSILON);
        let mut all = Vec::new();
        for (depth, directory) in own.directories.iter().enumerate() {
            let Some(limit) = quota_cores(directory, own.is_v1) else { continue };
            let Some(time) = self.cpu_time(&own, depth) else { continue };
            let spent = before.get(directory).map_or(Duration::ZERO, |before| time.saturating_sub(*before));
            all.push(Usage { used: spent.as_secs_f64() / elapsed, limit });
            self.last_cpu.1.insert(directory.clone(), time);
        }
        all
    }

    /// Returns a function that tells whether this process may run on a given processor, according to cpusets and the
    /// affinity mask.
    pub fn allowed_cpus(&self) -> impl Fn(u32) -> bool + use<> {
        let status = read(&self.root.join("proc/self/status"));
        let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:")).unwrap_or_default();
        let range = |text: &str| {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            Some(first.parse::<u32>().ok()?..=last.parse::<u32>().ok()?)
        };
        let ranges: Vec<_> = list.trim().split(',').filter_map(range).collect();
        move |cpu: u32| ranges.iter().any(|range| range.contains(&cpu))
    }

    /// The total CPU time of the cgroup that is `depth` levels above the process's own.
    fn cpu_time(&self, own: &Membership, depth: usize) -> Option<Duration> {
        if !own.is_v1 {
            let statistics = read(&own.directories.get(depth)?.join("cpu.stat"));
            return field(&statistics, "usage_usec").map(Duration::from_micros);
        }
        if let Some(account) = self.membership("cpuacct").filter(|account| account.cgroup == own.cgroup) {
            return read_number(&account.directories.get(depth)?.join("cpuacct.usage")).map(Duration::from_nanos);
        }
        // cgroup v1 accounts for CPU time in the separate `cpuacct` hierarchy. If that hierarchy has no matching
        // cgroup, only this process's time is known.
        let stat = read(&self.root.join("proc/self/stat"));
        let user_and_system = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
        let ticks: u64 = user_and_system.filter_map(|ticks| ticks.parse::<u64>().ok()).sum();
        Some(Duration::from_millis(ticks.saturating_mul(TICK_MILLIS)))
    }

    /// A controller is in the v2 hierarchy unless a v1 hierarchy has it.
    fn membership(&self, controller: &str) -> Option<Membership> {
        let has_controller = |list: &str| list.split(',').any(|name| name == controller);
        let table = read(&self.root.join("proc/self/cgroup"));
        let rows: Vec<(&str, &str)> =
            table.lines().filter_map(|line| line.split_once(':')?.1.split_once(':')).collect();
        let v1 = rows.iter().find(|row| has_controller(row.0));
        let cgroup = Path::new(v1.or_else(|| rows.iter().find(|row| row.0.is_empty()))?.1);
        // The process is outside its cgroup namespace, so no mount shows its cgroup.
        if cgroup.components().any(|part| part == Component::ParentDir) {
            return None;
        }
        let is_v1 = v1.is_some();
        let directories = self
            .mounts
            .iter()
            .filter(|mount| mount.options.as_deref().map_or(!is_v1, has_controller))
            .filter_map(|mount| mount.directories(cgroup))
            .max_by_key(Vec::len)?;
        Some(Membership { is_v1, cgroup: cgroup.to_owned(), directories })
    }
}

impl Mount {
    /// Parses a line of `mountinfo`. Returns `None` for other file systems.
    fn parse(root: &Path, line: &str) -> Option<Self> {
        let (mount, file_system) = line.split_once(" - ")?;
        let mut file_system = file_system.split(' ');
        let options = match file_system.next()? {
            "cgroup" => Some(file_system.nth(1)?.to_owned()),
            "cgroup2" => None,
            _ => return None,
        };
        let mut paths = mount.split(' ').skip(3).map(|path| path.replace("\\040", " ").replace("\\134", "\\"));
        let (cgroup, directory) = (paths.next()?, paths.next()?);
        Some(Self { cgroup: cgroup.into(), directory: root.join(directory.trim_start_matches('/')), options })
    }

    /// The directories of `cgroup` and of its ancestors in this mount. `None` if the mount does not contain it.
    fn directories(&self, cgroup: &Path) -> Option<Vec<PathBuf>> {
        let below = cgroup.strip_prefix(&self.cgroup).ok()?;
        Some(below.ancestors().map(|path| self.directory.join(path)).collect())
    }
}

/// The CPU quota of a cgroup. "No quota" is `max` in v2 and `-1` in v1; neither parses as a `u64`.
fn quota_cores(directory: &Path, is_v1: bool) -> Option<f64> {
    let (quota, period): (u64, u64) = if is_v1 {
        (read_number(&directory.join("cpu.cfs_quota_us"))?, read_number(&directory.join("cpu.cfs_period_us"))?)
    } else {
        let text = read(&directory.join("cpu.max"));
        let (quota, period) = text.trim().split_once(' ')?;
        (quota.parse().ok()?, period.parse().ok()?)
    };
    (period > 0).then(|| quota as f64 / period as f64)
}

fn read(file: &Path) -> String {
    String::from_utf8_lossy(&std::fs::read(file).unwrap_or_default()).into_owned()
}

fn read_number(file: &Path) -> Option<u64> {
    read(file).trim().parse().ok()
}

/// The value in the line `NAME VALUE` of a statistics file.
fn field(statistics: &str, name: &str) -> Option<u64> {
    statistics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

#[cfg(test)]
mod tests;
