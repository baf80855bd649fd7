//! Programs that overlook a refusal, or the loss of their lock, destroy nothing (P15).

use std::io::Write;
use std::process::Stdio;

use dbfs_tests::{Ran, signal, until};

use super::{Mounted, run, shell, start, start_with_one_supernode};
use crate::settings::Overrides;

const SHORT_LEASE: Overrides = &[("DBFS__SUPERNODE__TIMINGS__MOUNT_LEASE", "3s")];

const CARELESS_SAVES: &str = r#"
head -c 3000000 /dev/urandom > good
dbfs bucket set admin --quota 4000000
cp good a/last
cp good a/last.tmp || true
if mv a/last.tmp a/last; then exit 1; fi
if python3 -c 'import shutil; shutil.move("a/last.tmp", "a/last")'; then exit 1; fi
cmp good b/last
"#;

/// The last process has another session, and so does not rely on the lock.
const PAUSED_HOLDER: &str = r#"
exec 8>>a/ledger 9>a/lock
flock 9
: > locked
read -r
if python3 -c 'import os; os.write(8, b"2 by a\n"); os.fsync(8)'; then exit 1; fi
if echo "2 by a" >> a/ledger; then exit 1; fi
setsid --wait bash -ec 'echo unrelated > a/other' 8>&- 9>&-
"#;

#[test]
fn paused_lock_holder_changes_no_file_but_other_sessions_continue() {
    let Some(installation) = start_with_one_supernode("flock setsid", SHORT_LEASE) else { return };
    let mounts = ["a", "b"].map(|name| Mounted::new(&installation, name, &["--no-delegations"]));
    run(&installation, "echo '1 by a' > a/ledger");
    let mut holder = shell(&installation, PAUSED_HOLDER).stdin(Stdio::piped()).spawn().unwrap();
    until("the lock", || installation.scratch().join("locked").exists());
    signal(mounts[0].process.0.id(), "STOP");
    run(&installation, "flock b/lock -c \"echo '2 by b' >> b/ledger\"");
    signal(mounts[0].process.0.id(), "CONT");
    writeln!(holder.stdin.take().unwrap()).unwrap();
    Ran::from(holder.wait_with_output().unwrap()).ok();
    assert_eq!(run(&installation, "cat b/ledger b/other"), "1 by a\n2 by b\nunrelated\n");
    run(&installation, "grep -q '2 by a' b/ledger.conflict-*");
}

#[test]
fn careless_save_keeps_the_old_file() {
    let Some(installation) = start("") else { return };
    let _mounts = ["a", "b"].map(|name| Mounted::new(&installation, name, &[]));
    run(&installation, CARELESS_SAVES);
}
