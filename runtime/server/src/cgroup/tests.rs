//! Tests of reading limits. They use directories that imitate `/proc` and `/sys/fs/cgroup`.

use tempfile::TempDir;

use super::*;

const V2: &str = "30 24 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw\n";

fn write(root: &TempDir, files: &[(&str, &str)]) {
    for (name, text) in files {
        let file = root.path().join(name);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, text).unwrap();
    }
}

fn system(mounts: &str, membership: &str) -> (TempDir, Cgroups) {
    let root = TempDir::new().unwrap();
    write(&root, &[("proc/self/mountinfo", mounts), ("proc/self/cgroup", membership)]);
    let cgroups = Cgroups::discover(root.path());
    (root, cgroups)
}

fn second(number: u64) -> Instant {
    Instant::new(Duration::from_secs(number))
}

fn usage(used: f64, limit: f64) -> Usage {
    Usage { used, limit }
}

#[test]
fn v2_memory_includes_parents_and_excludes_reclaimable_caches() {
    let (root, cgroups) = system(V2, "0::/pod/node\n");
    write(
        &root,
        &[
            ("cg/pod/memory.max", "1000\n"),
            ("cg/pod/memory.current", "990\n"),
            // `file` includes 100 bytes of tmpfs, which the kernel cannot drop.
            ("cg/pod/memory.stat", "file 700\ninactive_file 400\nactive_file 200\nslab_reclaimable 40\n"),
            ("cg/pod/node/memory.max", "max\n"),
            ("cg/pod/node/memory.current", "300\n"),
        ],
    );
    assert_eq!(cgroups.memory(), [usage(350.0, 1000.0)]);
    write(&root, &[("cg/pod/node/memory.high", "500\n")]);
    assert_eq!(cgroups.memory(), [usage(300.0, 500.0), usage(350.0, 1000.0)]);
}

#[test]
fn v2_cpu_is_measured_where_the_quota_is() {
    let (root, mut cgroups) = system(V2, "0::/node\n");
    // The mount's root has limits too if it is the root of a cgroup namespace.
    write(&root, &[("cg/cpu.max", "50000 100000\n"), ("cg/cpu.stat", "usage_usec 7000000\n")]);
    write(&root, &[("cg/node/cpu.max", "max 100000\n"), ("cg/node/cpu.stat", "usage_usec 1\n")]);
    assert_eq!(cgroups.sample_cpu(second(1)), [usage(0.0, 0.5)]);
    write(&root, &[("cg/cpu.stat", "usage_usec 7500000\n")]);
    assert_eq!(cgroups.sample_cpu(second(3)), [usage(0.25, 0.5)]);
}

#[test]
fn v1_container_finds_its_cgroup_at_the_mount_point() {
    let mounts = "31 24 0:27 /a\\134x2db /cpu ro - cgroup cgroup rw,cpu,cpuacct\n\
                  32 24 0:28 /a\\134x2db /memory ro - cgroup cgroup rw,memory\n";
    let (root, mut cgroups) = system(&format!("{V2}{mounts}"), "4:memory:/a\\x2db\n3:cpu,cpuacct:/a\\x2db\n0::/\n");
    write(
        &root,
        &[
            ("memory/memory.limit_in_bytes", "9223372036854771712\n"),
            ("memory/memory.usage_in_bytes", "900\n"),
            ("cpu/cpu.cfs_quota_us", "-1\n"),
            ("cpu/cpu.cfs_period_us", "100000\n"),
            ("cpu/cpuacct.usage", "0\n"),
        ],
    );
    assert!(cgroups.memory().is_empty() && cgroups.sample_cpu(second(1)).is_empty());

    let statistics = "active_file 1\nhierarchical_memory_limit 1000\ntotal_inactive_file 500\ntotal_active_file 100\n";
    write(&root, &[("memory/memory.stat", statistics), ("cpu/cpu.cfs_quota_us", "200000\n")]);
    assert_eq!(cgroups.memory(), [usage(300.0, 1000.0)]);
    cgroups.sample_cpu(second(2));
    write(&root, &[("cpu/cpuacct.usage", "1500000000\n")]);
    assert_eq!(cgroups.sample_cpu(second(3)), [usage(1.5, 2.0)]);
}

#[test]
fn v1_parent_quota_without_a_matching_account_uses_the_process_time() {
    let mounts = "31 24 0:27 / /cpu rw - cgroup cgroup rw,cpu\n32 24 0:28 / /cpuacct rw - cgroup cgroup rw,cpuacct\n";
    let (root, mut cgroups) = system(mounts, "2:cpuacct:/\n1:cpu:/pod/node\n");
    write(&root, &[("cpu/pod/cpu.cfs_quota_us", "100000\n"), ("cpu/pod/cpu.cfs_period_us", "100000\n")]);
    write(&root, &[("proc/self/stat", "7 (a b) S 1 7 7 0 -1 0 0 0 0 0 100 100 9 9\n")]);
    cgroups.sample_cpu(second(1));
    write(&root, &[("proc/self/stat", "7 (a b) S 1 7 7 0 -1 0 0 0 0 0 150 125 9 9\n")]);
    assert_eq!(cgroups.sample_cpu(second(2)), [usage(0.75, 1.0)]);
}

#[test]
fn no_visible_cgroup_means_no_limits() {
    for (mounts, membership) in [("", ""), ("", "0::/\n"), (V2, "0::/../other\n")] {
        let (root, mut cgroups) = system(mounts, membership);
        write(&root, &[("cg/memory.max", "1000\n"), ("cg/memory.current", "1\n")]);
        assert!(cgroups.memory().is_empty() && cgroups.sample_cpu(second(1)).is_empty(), "{membership}");
    }
}

#[test]
fn cpuset_selects_processors() {
    let (root, cgroups) = system(V2, "0::/\n");
    write(&root, &[("proc/self/status", "Cpus_allowed:\t16\nCpus_allowed_list:\t1-2,4\n")]);
    let is_allowed = cgroups.allowed_cpus();
    assert_eq!((0..6).filter(|cpu| is_allowed(*cpu)).collect::<Vec<u32>>(), [1, 2, 4]);
}
