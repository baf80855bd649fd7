//! Servers and mounts are killed while programs run.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::Duration;

use common::time::Clock;
use dbfs_tests::{Foreground, Installation, Role, signal, until};

use super::{Mounted, run, shell, start};

/// Increments the counter until the file `stop` exists, and logs each new value. Any error ends it.
const INCREMENT: &str = r#"
import os, sqlite3, sys, time
database = sqlite3.connect(sys.argv[1] + "/counter.db", timeout=300, isolation_level=None)
with open(sys.argv[1] + ".log", "a", buffering=1) as log:
    while not os.path.exists("stop"):
        database.execute("BEGIN IMMEDIATE")
        value = database.execute("SELECT n FROM counter").fetchall()[0][0] + 1
        database.execute("UPDATE counter SET n = ?", (value,))
        database.execute("COMMIT")
        print(value, file=log)
        time.sleep(0.3)
"#;

fn logged_values(installation: &Installation, mount: &str) -> Vec<u64> {
    let log = std::fs::read_to_string(installation.scratch().join(format!("{mount}.log"))).unwrap_or_default();
    log.lines().map(|line| line.parse().unwrap()).collect()
}

#[test]
fn two_mounts_lose_no_increment_while_servers_are_killed() {
    const NAMES: [&str; 2] = ["one", "other"];
    let Some(mut installation) = start("sqlite3") else { return };
    let mounts = NAMES.map(|name| Mounted::new(&installation, name, &[]));
    // The padding keeps the database from being stored inline.
    run(&installation, "sqlite3 one/counter.db 'CREATE TABLE counter AS SELECT 0 AS n, randomblob(50000) AS padding'");
    let mut programs = NAMES.map(|name| {
        let mut program = shell(&installation, &format!("exec python3 -c \"$CODE\" {name}"));
        Foreground(program.env("CODE", INCREMENT).stderr(Stdio::inherit()).spawn().unwrap())
    });
    let mut wait_for_increments = |installation: &Installation| {
        for name in NAMES {
            let before = logged_values(installation, name).len();
            until("further increments", || {
                programs.iter_mut().for_each(|program| assert_eq!(program.0.try_wait().unwrap(), None));
                logged_values(installation, name).len() > before + 1
            });
        }
    };
    wait_for_increments(&installation);
    for group in ["names", "alpha"] {
        let leader = installation.leader_of(group);
        installation.process(&leader).kill();
        wait_for_increments(&installation);
    }
    std::fs::write(installation.scratch().join("stop"), "").unwrap();
    programs.iter_mut().for_each(|program| assert!(program.0.wait().unwrap().success()));
    mounts.into_iter().for_each(|mount| mount.unmount(&installation));

    let mut values = NAMES.map(|name| logged_values(&installation, name)).concat();
    values.sort_unstable();
    assert_eq!(values, (1..=values.len() as u64).collect::<Vec<_>>());
    let check = "dbfs cat /admin/counter.db >copy.db; sqlite3 copy.db 'PRAGMA integrity_check; SELECT n FROM counter'";
    assert_eq!(run(&installation, check), format!("ok\n{}\n", values.len()));
    assert_eq!(installation.status().unwrap()["files"], 1, "a journal or a conflict copy is left");
}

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
        let mount = Mounted::new(&installation, "mnt", &[flags, &["--flush-interval", "0"]].concat());
        let mut writer = shell(&installation, "exec python3 -c \"$CODE\"");
        writer.env("CODE", UNFINISHED_WRITES).stdin(Stdio::piped()).stderr(Stdio::inherit());
        let mut writer = writer.spawn().unwrap();
        assert_eq!(BufReader::new(writer.stdout.take().unwrap()).lines().next().unwrap().unwrap(), "written");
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
