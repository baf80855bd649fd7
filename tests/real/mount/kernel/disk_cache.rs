//! `dbfs mount --cache-size`. `folds/disk_cache.rs` tests the kinds of stored content.

use dbfs_tests::{Installation, http_get, own_ports, until};

use super::{Mounted, run, start_with_one_supernode};
use crate::settings::{DROP_SOON, Overrides, SMALL_CHUNKS};

const SHORT_TICKETS: Overrides = &[("DBFS__SUPERNODE__TIMINGS__SHARED_TICKET_LIFETIME", "3s")];
const COMPARE: &str = "diff -r data mnt/data";

#[test]
fn cache_survives_a_kill_yields_its_space_and_checks_rights() {
    let Some(installation) = start_with_one_supernode("", &[SMALL_CHUNKS, DROP_SOON, SHORT_TICKETS].concat()) else {
        return;
    };
    run(
        &installation,
        "mkdir data state
         mount -t tmpfs -o size=20M,nr_inodes=60,mode=700 state state
         head -c 13000001 /dev/urandom > data/large
         head -c 1000000 /dev/urandom | split -b 50000 - data/small-
         dbfs upload data/* /admin/data/",
    );
    check_second_pass(&installation);
    check_read_only_disk(&installation);
    check_revocation(&installation);
    check_full_disk(&installation);
    check_limits(&installation);
    run(&installation, "umount state");
}

fn mount(installation: &Installation, flags: &str) -> Mounted {
    let flags = format!("--state-dir {}/state {flags}", installation.scratch().display());
    Mounted::new(installation, "mnt", &Vec::from_iter(flags.split_whitespace()))
}

fn sent_bytes(installation: &Installation) -> f64 {
    installation.metric_sum("dbfs_data_sent_bytes_total")
}

fn check_second_pass(installation: &Installation) {
    let killed = mount(installation, "--cache-size 1GiB");
    run(installation, COMPARE);
    drop(killed);

    let address = format!("127.0.0.1:{}", own_ports(1));
    let mounted = mount(installation, &format!("--cache-size 1GiB --metrics {address}"));
    let sent = sent_bytes(installation);
    run(installation, COMPARE);
    assert!(sent > 14e6 && sent_bytes(installation) == sent);
    let page = http_get(&address, "/metrics").unwrap();
    let is_zero = |name: &str| page.lines().find(|line| line.starts_with(name)).unwrap().ends_with(" 0");
    assert!(is_zero("dbfs_mount_cache_miss_bytes_total") && !is_zero("dbfs_mount_cache_hit_bytes_total"), "{page}");
    until("the cache in the status", || installation.run(["status"]).out.contains("disk cache of mount"));
    assert!(installation.status().unwrap()["mounts"][0]["cache_bytes"].as_u64() > Some(14_000_000));
    mounted.unmount(installation);
}

fn check_read_only_disk(installation: &Installation) {
    run(installation, "cd state; truncate -s '<3M' disk-cache/*; mount -o bind,ro disk-cache disk-cache");
    let mounted = mount(installation, "--cache-size 1GiB");
    run(installation, COMPARE);
    mounted.unmount(installation);
    run(installation, "umount state/disk-cache");
}

/// `O_DIRECT` bypasses the kernel's cache.
const READ_UNTIL_REVOKED: &str = r#"
import mmap, os, subprocess, sys, time
file = os.open("mnt/data/small-aa", os.O_RDONLY | os.O_DIRECT)
buffer = mmap.mmap(-1, 4096)
os.preadv(file, [buffer], 8192)
subprocess.run(["dbfs", "key", "revoke", sys.argv[1]], check=True)
try:
    for _ in range(1200):
        os.preadv(file, [buffer], 8192)
        time.sleep(0.1)
except PermissionError:
    print("refused")
"#;

fn check_revocation(installation: &Installation) {
    run(installation, "umask 077; dbfs key create > key.env");
    let flags = format!("--cache-size 1GiB --env-file {}/key.env", installation.scratch().display());
    let _killed = mount(installation, &flags);
    let script = format!("python3 -c '{READ_UNTIL_REVOKED}' $(sed -n s/^DBFS_ACCESS_KEY_ID=//p key.env)");
    assert!(run(installation, &script).contains("refused"));
}

const REFUSED_WRITE: &str = r#"
import os, subprocess
quota = subprocess.Popen("read _; dbfs bucket set admin --quota 1000", shell=True, stdin=subprocess.PIPE)
file = os.open("mnt/refused", os.O_WRONLY | os.O_CREAT)
os.write(file, open("data/large", "rb").read())
quota.communicate()
try:
    os.close(file)
except OSError as error:
    print(error)
"#;

/// The local disk has room for the large file only once (P15).
fn check_full_disk(installation: &Installation) {
    let mounted = mount(installation, "--cache-size 1GiB --memory 1MiB --flush-interval 0");
    run(installation, &format!("{COMPARE}; cp data/large mnt/copy; test $(du -sm state/disk-cache | cut -f1) -lt 9"));
    run(installation, "dbfs cat /admin/copy | cmp - data/large");
    mounted.unmount(installation);

    let _killed = mount(installation, "--cache-size 1GiB --flush-interval 0");
    run(installation, &format!("{COMPARE}; python3 -c '{REFUSED_WRITE}'"));
    until("the rescued file", || installation.scratch().join("state/unsaved/admin/refused").exists());
    run(installation, "cmp data/large state/unsaved/admin/refused");
}

fn check_limits(installation: &Installation) {
    let mounted = mount(installation, "--cache-size 1GiB");
    run(installation, &format!("{COMPARE}; test $(df -k --output=avail state | tail -1) -gt 2000"));
    run(installation, "for number in {1..45}; do until touch state/$number; do sleep 0.1; done; done");
    mounted.unmount(installation);

    let mounted = mount(installation, "--cache-size 1MiB");
    let is_small = "test $(du -sk state/disk-cache | cut -f1) -le 1024";
    run(installation, &format!("{is_small}; {COMPARE}; {is_small}"));
    mounted.unmount(installation);

    mount(installation, "").unmount(installation);
    assert!(!installation.scratch().join("state/disk-cache").exists());
}
