//! Real programs in real mounts.
//!
//! Each test runs in its own mount namespace, so its mounts end with it, and no other test's namespace keeps them busy.
//! Only scripts open files in a mount: a test that held one open would flush it whenever it starts a process.

mod appenders;
mod command;
mod containers;
mod copies;
mod disk_cache;
mod faults;
mod holes;
mod in_place;
mod links;
mod meetings;
mod owners;
mod pauses;
mod programs;
mod read_ahead;
mod records;
mod refused;
mod restores;
mod rolling_upgrade;
mod saves;
mod snapshots;
mod times;

use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use dbfs_tests::{Foreground, Installation, Ran, Shape, enter_namespaces, skip, started_by, until};

use crate::settings::SMALL_CHUNKS;

/// Reports a skip if this process cannot mount. In CI, that fails the test.
pub(crate) fn can_mount() -> bool {
    let has_device = std::fs::File::options().read(true).write(true).open("/dev/fuse").is_ok();
    if !has_device || !Command::new("unshare").args(["--mount", "true"]).output().is_ok_and(|it| it.status.success()) {
        skip("a real mount needs root and /dev/fuse");
        return false;
    }
    true
}

/// Runs the calling test again in its own namespaces, and returns true there. `programs` are separated by spaces.
pub(crate) fn is_isolated(programs: &str) -> bool {
    if !can_mount() {
        return false;
    }
    let reason = format!("install iproute2, util-linux, python3 and: {programs}");
    enter_namespaces(&format!("setpriv python3 {programs}"), Shape::ONE_CLUSTER.processes(), &reason)
}

/// Starts an installation if the calling test [`is_isolated`].
pub(crate) fn start(programs: &str) -> Option<Installation> {
    start_with(programs, Shape::ONE_CLUSTER, 0, SMALL_CHUNKS)
}

fn start_with(programs: &str, shape: Shape, gateways: u32, settings: &[(&str, &str)]) -> Option<Installation> {
    is_isolated(programs).then(|| Installation::start_with_gateways(shape, gateways, settings))
}

fn start_with_one_supernode(programs: &str, settings: &[(&str, &str)]) -> Option<Installation> {
    is_isolated(programs).then(|| Installation::with_one_supernode(Shape::ONE_CLUSTER, settings))
}

/// Ends a script that hangs. Beside the other tests of the soak, the longest ones take over 15 minutes.
const SCRIPT_TIME_MAX: &str = "40m";

/// A shell that runs `script` in the scratch directory, where `dbfs` is the command with the installation's profile.
pub(crate) fn shell(installation: &Installation, script: &str) -> Command {
    let dbfs = installation.command();
    let mut shell = Command::new("timeout");
    shell.args(["--kill-after", "10", SCRIPT_TIME_MAX, "bash", "-euxo", "pipefail", "-c", script]);
    shell.envs(dbfs.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let directory = Path::new(dbfs.get_program()).parent().unwrap();
    shell.env("PATH", format!("{}:{}", directory.display(), std::env::var("PATH").unwrap()));
    shell.current_dir(installation.scratch()).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    shell
}

#[track_caller]
pub(crate) fn run(installation: &Installation, script: &str) -> String {
    Ran::of(&mut shell(installation, script)).ok().out
}

/// Starts the Python `program`, and waits until it prints `written`. The program then waits for the end of its input.
fn start_writer(installation: &Installation, program: &str) -> Child {
    let mut python = shell(installation, "exec python3 -c \"$CODE\"");
    let mut writer = python.env("CODE", program).stdin(Stdio::piped()).stderr(Stdio::inherit()).spawn().unwrap();
    assert_eq!(BufReader::new(writer.stdout.take().unwrap()).lines().next().unwrap().unwrap(), "written");
    writer
}

/// A directory below the scratch directory. Dropping it aborts a mount that is still there, which frees every process
/// that waits for it.
struct MountPoint(PathBuf);

impl MountPoint {
    fn new(installation: &Installation, name: &str) -> Self {
        std::fs::set_permissions(installation.scratch(), PermissionsExt::from_mode(0o755)).unwrap();
        std::fs::create_dir_all(installation.scratch().join(name)).unwrap();
        Self(installation.scratch().join(name))
    }

    fn is_mounted(&self) -> bool {
        std::fs::read_to_string("/proc/self/mounts").unwrap().contains(&format!(" {} fuse", self.0.display()))
    }
}

impl Drop for MountPoint {
    fn drop(&mut self) {
        let _ = Command::new("umount").args(["--force", "--lazy", "--no-canonicalize"]).arg(&self.0).output();
    }
}

/// `dbfs mount /admin` in the foreground. Dropping it kills the process.
pub(crate) struct Mounted {
    process: Foreground,
    point: MountPoint,
}

impl Mounted {
    pub(crate) fn new(installation: &Installation, name: &str, flags: &[&str]) -> Self {
        Self::with_command(installation, installation.command(), name, flags, "")
    }

    /// `mount` is a `dbfs` command without arguments, and `wrapper` is a command that runs its arguments.
    fn with_command(
        installation: &Installation,
        mut mount: Command,
        name: &str,
        flags: &[&str],
        wrapper: &str,
    ) -> Self {
        let point = MountPoint::new(installation, name);
        mount.args(["mount", "/admin"]).arg(&point.0).args(flags);
        let mut mount = started_by(&format!("exec setpriv --pdeathsig KILL {wrapper}"), &mount);
        let mut process = Foreground(mount.stdout(Stdio::inherit()).stderr(Stdio::inherit()).spawn().unwrap());
        until("the mount", || {
            assert_eq!(process.0.try_wait().unwrap(), None);
            point.is_mounted()
        });
        Self { process, point }
    }

    #[track_caller]
    fn unmount(mut self, installation: &Installation) {
        installation.run([Path::new("unmount"), &self.point.0]).ok();
        assert!(until("the mount to exit", || self.process.0.try_wait().unwrap()).success());
        assert!(!self.point.is_mounted());
    }
}
