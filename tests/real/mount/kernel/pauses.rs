//! A mount or the servers stand still while a program writes (P15).

use dbfs_tests::{signal, until};

use super::{Mounted, run, start_with_one_supernode, start_writer};
use crate::settings::{DROP_SOON, Overrides, SMALL_CHUNKS};

const EXPIRE_SOON: Overrides = &[
    ("DBFS__CHUNKSERVER__TIMINGS__UPLOAD_SILENCE_MAX", "4s"),
    ("DBFS__SUPERNODE__TIMINGS__UPLOAD_TICKET_LIFETIME", "6s"),
];

const PAUSED_WRITES: &str = r#"
import os
content = os.urandom(30 << 20)
open("long", "wb").write(content)
open("short", "wb").write(content[:21 << 20])
held, continued, closed = files = [open(path, "wb", 0) for path in ["small/held", "mnt/continued", "mnt/closed"]]
for file in files:
    file.write(content[:21 << 20])
print("written", flush=True)
os.read(0, 1)
for file in held, continued:
    file.write(content[21 << 20:])
for file in files:
    file.close()
"#;

#[test]
fn streamed_files_survive_a_pause_in_which_uploads_expire() {
    let Some(installation) = start_with_one_supernode("", &[SMALL_CHUNKS, DROP_SOON, EXPIRE_SOON].concat()) else {
        return;
    };
    let mounts = [
        Mounted::new(&installation, "small", &["--memory", "4MiB", "--staging-size", "4MiB", "--flush-interval", "0"]),
        Mounted::new(&installation, "mnt", &["--memory", "64MiB", "--flush-interval", "0"]),
    ];
    let mut writer = start_writer(&installation, PAUSED_WRITES);
    mounts.iter().for_each(|mount| signal(mount.process.0.id(), "STOP"));
    until("the uploads to expire", || installation.metric_sum("dbfs_uploads_abandoned_total") >= 2.0);
    mounts.iter().for_each(|mount| signal(mount.process.0.id(), "CONT"));
    assert!(writer.wait().unwrap().success());
    run(&installation, "dbfs cat /admin/{held,continued,closed} | cmp - <(cat long long short)");
    mounts.into_iter().for_each(|mount| mount.unmount(&installation));
}

/// Python would hide `EINTR`, so this calls the C library.
const SIGNALED_CALLS: &str = r#"
import ctypes, os, signal, sys, threading, time
libc, supernode, results = ctypes.CDLL(None), int(sys.argv[1]), []
calls = [(libc.close, signal.SIGCHLD), (libc.close, signal.SIGALRM), (libc.fsync, signal.SIGCHLD)]
files = [os.open(f"mnt/{index}", os.O_WRONLY | os.O_CREAT) for index in range(3)]
for file in files:
    os.write(file, b"x")
os.kill(supernode, signal.SIGSTOP)
for (call, number), file in zip(calls, files):
    signal.signal(number, lambda *_: None)
    thread = threading.Thread(target=lambda call=call, file=file: results.append(call(file)))
    thread.start()
    time.sleep(0.1)
    signal.pthread_kill(thread.ident, number)
time.sleep(5.5)
os.kill(supernode, signal.SIGCONT)
while len(results) < 3:
    time.sleep(0.05)
print(results)
"#;

#[test]
fn handled_signals_do_not_fail_a_close_during_an_outage() {
    let Some(installation) = start_with_one_supernode("", &[]) else { return };
    let mount = Mounted::new(&installation, "mnt", &[]);
    let supernode = installation.find("supernode-1").pid.unwrap();
    assert_eq!(run(&installation, &format!("python3 - {supernode} <<'END'{SIGNALED_CALLS}END")), "[0, 0, 0]\n");
    assert_eq!(run(&installation, "dbfs cat /admin/{0,1,2}"), "xxx");
    mount.unmount(&installation);
}
