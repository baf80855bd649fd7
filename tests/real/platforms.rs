//! The program on hosts with an old kernel, or with NSS modules. `DBFS_STATIC` names a static program to test instead
//! of this build.
#![allow(unsafe_code, reason = "a seccomp filter is installed between fork and exec")]

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use dbfs_tests::{Installation, Ran, Shape, dbfs_binary, skip, until};

/// `pidfd_send_signal` of Linux 5.1. All later system calls have higher numbers, on every architecture.
const FIRST_NEW_CALL: u32 = 424;
const CRASHING_MODULE: &str = "#include <stdlib.h>\n__attribute__((constructor)) static void load(void) { abort(); }\n";

fn static_program() -> Option<PathBuf> {
    std::env::var_os("DBFS_STATIC").map(PathBuf::from)
}

/// Answers the system calls of Linux 5.1 and later with `ENOSYS`, also in the children of `command`.
fn on_old_kernel(command: &mut Command) -> &mut Command {
    let instruction = |code: u32, k, jf| libc::sock_filter { code: code as u16, jt: 0, jf, k };
    let mut filter = [
        instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
        instruction(libc::BPF_JMP | libc::BPF_JGE | libc::BPF_K, FIRST_NEW_CALL, 1),
        instruction(libc::BPF_RET | libc::BPF_K, libc::SECCOMP_RET_ERRNO | libc::ENOSYS.cast_unsigned(), 0),
        instruction(libc::BPF_RET | libc::BPF_K, libc::SECCOMP_RET_ALLOW, 0),
    ];
    let install = move || {
        let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_mut_ptr() };
        // SAFETY: the program and its instructions outlive the call.
        let is_installed = unsafe {
            libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1_usize, 0_usize, 0_usize, 0_usize) == 0
                && libc::prctl(libc::PR_SET_SECCOMP, libc::SECCOMP_MODE_FILTER, &raw const program) == 0
        };
        if is_installed { Ok(()) } else { Err(std::io::Error::last_os_error()) }
    };
    // SAFETY: the closure only makes system calls.
    unsafe { command.pre_exec(install) }
}

#[test]
fn installation_starts_and_stops_without_new_system_calls() {
    let program = static_program().unwrap_or_else(dbfs_binary);
    let mut installation = Installation::nothing_yet(&[]);
    let mut up = installation.up(&program, Shape::SMALLEST);
    installation.launch(on_old_kernel(&mut up));

    let mut down = installation.caller().with_program(&program).command();
    let mut down = on_old_kernel(down.args(["down", "--data"]).arg(installation.data())).spawn().unwrap();
    until("the servers to exit", || installation.processes.iter().all(|process| !process.is_running()));
    assert!(down.wait().unwrap().success());
}

/// A static program must not load the module, so for that program the module crashes. Otherwise it is absent.
#[test]
fn own_name_is_resolved_without_loading_its_module() {
    if !rustix::process::geteuid().is_root() {
        return skip("only root can change the host name and /etc/nsswitch.conf in a namespace");
    }
    let scratch = tempfile::tempdir().unwrap();
    std::fs::write(scratch.path().join("nsswitch.conf"), "hosts: files myhostname dns\n").unwrap();
    std::fs::write(scratch.path().join("module.c"), CRASHING_MODULE).unwrap();
    let compile = if static_program().is_some() { "cc -shared module.c -o libnss_myhostname.so.2" } else { "true" };
    let script = format!(
        r#"{compile} && ip link set lo up && hostname own-name && mount --bind nsswitch.conf /etc/nsswitch.conf &&
           HOME=$PWD LD_LIBRARY_PATH=$PWD DBFS_PASSWORD=unused \
           exec "$0" login own-name:1 --user admin --ca-fingerprint {:064}"#,
        0
    );
    let mut login = Command::new("unshare");
    login.args(["--mount", "--uts", "--net", "sh", "-c", &script]).arg(static_program().unwrap_or_else(dbfs_binary));
    let ran = Ran::of(login.current_dir(scratch.path()));
    assert!(ran.err.contains("cannot reach own-name:1: Connection refused"), "{ran:?}");
}
