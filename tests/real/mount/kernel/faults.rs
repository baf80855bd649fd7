//! Servers and mounts are killed while programs run.

use std::time::Duration;

use common::time::Clock;
use dbfs_tests::{Installation, Role, signal, until};

use super::{Mounted, run, shell, start, start_writer};

/// Leaves four files open with unfinished writes, one of which is long enough to be sent before it is closed.
const UNFINISHED_WRITES: &str = r#"
import os
synced, replaced, streamed, new = (open("mnt/" + it, "wb", 0) for it in ["synced", "replaced", "streamed", "new"])
synced.write(b"durable")
os.fsync(synced.fileno())
for file in synced, replaced, new:
    file.write(b"unfinished")
streamed.write(bytes(21 << 20))
# Sends everything that an exclusive mount has queued.
os.fsync(os.open("mnt", os.O_RDONLY))
print("written", flush=True)
os.read(0, 1)
"#;

#[test]
fn mount_survives_an_outage_and_its_death_publishes_nothing_partial() {
    let Some(mut installation) = start("") else { return };
    check_outage(&mut installation);
    for flags in [&[][..], &["--exclusive"]] {
        run(&installation, "echo old >replaced; cp replaced streamed; dbfs upload replaced streamed /admin/");
        let mount =
            Mounted::new(&installation, "mnt", &[flags, &["--memory", "64MiB", "--flush-interval", "0"]].concat());
        let mut writer = start_writer(&installation, UNFINISHED_WRITES);
        drop(mount);
        writer.wait().unwrap();
        assert_eq!(run(&installation, "dbfs cat /admin/{synced,replaced,streamed}"), "durableold\nold\n");
        assert_eq!(installation.run(["cat", "/admin/new"]).out, "");
    }
}

fn check_outage(installation: &mut Installation) {
    const TIMEOUT: Duration = Duration::from_secs(2);
    let impatient = Mounted::new(installation, "impatient", &["--outage-timeout", "2s"]);
    let patient = Mounted::new(installation, "patient", &["--outage-timeout", "10m"]);
    run(installation, "echo before >impatient/f");
    let supernodes = installation.processes.iter().filter(|process| process.role == Role::Supernode);
    let supernodes: Vec<u32> = supernodes.filter_map(|process| process.pid).collect();
    supernodes.iter().for_each(|pid| signal(*pid, "STOP"));

    let mut waiting = shell(installation, "echo during >patient/g").spawn().unwrap();
    let interrupted = shell(installation, "timeout 1 cat patient/f || echo $?").spawn().unwrap();
    let (clock, begun) = (Clock::real(), Clock::real().now());
    let error = run(installation, "LC_ALL=C cat impatient/f 2>&1 || true");
    assert!(error.contains("Input/output error") && clock.now().since(begun) >= TIMEOUT, "{error}");
    assert_eq!(interrupted.wait_with_output().unwrap().stdout, b"124\n");
    assert_eq!(waiting.try_wait().unwrap(), None);

    supernodes.iter().for_each(|pid| signal(*pid, "CONT"));
    assert!(waiting.wait().unwrap().success());
    until("the mount to recover", || run(installation, "cat impatient/{f,g} || true") == "before\nduring\n");
    [impatient, patient].into_iter().for_each(|mount| mount.unmount(installation));
}
