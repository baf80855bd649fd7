//! Tests the Debian package: it installs and upgrades, and user data survives its removal. The packaged servers are
//! started in `tests/real/pages/machines.rs`.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use dbfs_tests::skip;
use tempfile::TempDir;

/// The highest `systemd-analyze security` exposure allowed for the units, times 10. This limit is documented in
/// docs/install/linux.md.
const EXPOSURE_MAX: &str = "12";
const SERVER_UNITS: [&str; 4] =
    ["dbfs-server.service", "dbfs-supernode@.service", "dbfs-chunkserver@.service", "dbfs-gateway@.service"];

fn run(command: &mut Command) -> Output {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(output.status.success(), "{command:?}: {output:?}");
    output
}

/// Whether all `programs` are installed. Reports the test as skipped if not.
fn are_installed(programs: &[&str]) -> bool {
    let missing = programs.iter().find(|program| Command::new(program).arg("--version").output().is_err());
    if let Some(program) = missing {
        skip(&format!(
            "{program} is not installed; when it is, run: cargo test -p dbfs --test real package:: -- --include-ignored"
        ));
    }
    missing.is_none()
}

/// Builds the package in `directory`. Skips compression, which would take most of the build time.
fn build(directory: &Path) -> PathBuf {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join("packaging/deb/build");
    let mut command = Command::new(script);
    command.arg(env!("CARGO_BIN_EXE_dbfs")).arg(directory).env("DPKG_DEB_COMPRESSOR_TYPE", "none");
    String::from_utf8(run(&mut command).stdout).unwrap().trim_end().into()
}

/// Runs dpkg with `root` as its root directory. Maintainer scripts run without a chroot, so nothing else has to be
/// installed in `root`.
fn dpkg(root: &Path, action: &str, package: &Path) -> String {
    let options = ["--force-script-chrootless", "--force-depends", "--log=/dev/null"];
    let mut command = Command::new("dpkg");
    command.arg("--root").arg(root).args(options).arg(action).arg(package);
    String::from_utf8(run(&mut command).stdout).unwrap()
}

#[test]
fn install_and_purge_keep_user_data() {
    if !are_installed(&["dpkg", "dpkg-shlibdeps", "strip", "systemd-sysusers", "systemd-tmpfiles"]) {
        return;
    }
    let place = TempDir::new().unwrap();
    let package = build(place.path());
    if !rustix::process::geteuid().is_root() {
        skip(
            "only root can install the package; packaging/deb/build makes it, and sudo apt install ./FILE installs it",
        );
        return;
    }
    let root = place.path().join("root");
    for directory in ["etc", "var/lib/dpkg/info", "var/lib/dpkg/updates"] {
        fs::create_dir_all(root.join(directory)).unwrap();
    }
    fs::write(root.join("var/lib/dpkg/status"), "").unwrap();

    dpkg(&root, "--install", &package);
    run(Command::new(root.join("usr/bin/dbfs")).arg("version"));
    for helper in ["mount.dbfs", "mount.fuse.dbfs"] {
        run(Command::new(root.join("usr/sbin").join(helper)).args(["/a", "/mnt", "-f", "-o", "_netdev,exclusive"]));
    }
    assert!(root.join("usr/lib/systemd/system/dbfs-mount@.service").is_file());
    let (data, configuration) = (root.join("var/lib/dbfs"), root.join("etc/dbfs"));
    let users = fs::read_to_string(root.join("etc/passwd")).unwrap();
    let user = fs::metadata(&data).unwrap().uid();
    assert!(users.contains(&format!("dbfs:x:{user}:")), "{users}");
    assert_eq!(fs::metadata(&data).unwrap().mode() & 0o777, 0o700);
    assert_eq!(fs::metadata(&configuration).unwrap().mode() & 0o777, 0o750);
    assert!(root.join("srv/dbfs").is_dir(), "/srv/dbfs must exist, so that a running node can use disks added there");

    fs::write(data.join("segment"), "a file").unwrap();
    fs::write(configuration.join("a1.yaml"), "chunkserver:").unwrap();
    fs::write(configuration.join("supernode.yaml"), "# edited").unwrap();
    dpkg(&root, "--install", &package);
    assert_eq!(fs::read_to_string(configuration.join("supernode.yaml")).unwrap(), "# edited");
    dpkg(&root, "--remove", Path::new("dbfs"));
    assert!(!root.join("usr/bin/dbfs").exists());
    assert_eq!(fs::read_to_string(configuration.join("a1.yaml")).unwrap(), "chunkserver:");

    let of_service = [
        "etc/default/dbfs-server",
        "etc/systemd/system/dbfs-server.service.d/disk-1.conf",
        "etc/systemd/system/multi-user.target.wants/dbfs-server.service",
    ]
    .map(|file| root.join(file));
    for file in &of_service {
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, "").unwrap();
    }
    let said = dpkg(&root, "--purge", Path::new("dbfs"));
    assert!(said.contains("/var/lib/dbfs is not empty, and stays"), "{said}");
    assert!(!configuration.exists());
    assert_eq!(of_service.iter().find(|file| file.exists()), None);
    assert_eq!(fs::read_to_string(data.join("segment")).unwrap(), "a file");
}

/// Checks the package of this build, or the one at `DBFS_PACKAGE`.
#[test]
#[ignore = "soak"]
fn lintian_finds_nothing() {
    if !are_installed(&["lintian", "dpkg-shlibdeps", "strip"]) {
        return;
    }
    let place = TempDir::new().unwrap();
    let package = std::env::var_os("DBFS_PACKAGE").map_or_else(|| build(place.path()), PathBuf::from);
    let uncompressed = "uses-no-compression-for-control-tarball,uses-no-compression-for-data-tarball";
    run(Command::new("lintian").args(["--fail-on", "error,warning", "--suppress-tags", uncompressed]).arg(package));
}

#[test]
fn units_restart_slowly_without_limit_and_reload_without_procps() {
    let units = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join("packaging/systemd");
    for unit in SERVER_UNITS {
        let text = fs::read_to_string(units.join(unit)).unwrap();
        let (general, service) = text.split_once("[Service]").unwrap();
        let setting = |key: &str| service.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
        assert!(general.contains("\nStartLimitIntervalSec=0\n"), "{unit}: systemd reads this key only in [Unit]");
        assert_eq!(setting("Restart"), Some("on-failure"), "{unit}");
        assert!(setting("RestartSec").unwrap().parse::<u32>().unwrap() >= 5, "{unit}");
        assert_eq!(setting("RestartPreventExitStatus"), None, "{unit}: a missing address also exits with status 2");
        assert!(setting("ExecReload").unwrap().starts_with("/bin/sh "), "{unit}");
    }
}

#[test]
fn mount_stops_before_the_server_of_its_machine() {
    let units = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join("packaging/systemd");
    let text = fs::read_to_string(units.join("dbfs-mount@.service")).unwrap();
    let mut earlier = text.lines().filter_map(|line| line.strip_prefix("After=")).flat_map(str::split_whitespace);
    assert!(earlier.any(|unit| unit == "dbfs-server.service" && units.join(unit).exists()));
}

#[test]
fn units_stay_below_the_exposure_threshold() {
    if !are_installed(&["systemd-analyze"]) {
        return;
    }
    let units = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join("packaging/systemd");
    for unit in SERVER_UNITS {
        let mut command = Command::new("systemd-analyze");
        command.args(["security", "--offline=true", "--threshold", EXPOSURE_MAX]).arg(units.join(unit));
        let complaints = String::from_utf8(run(&mut command).stderr).unwrap();
        assert_eq!(complaints, "", "{unit}");
    }
}

#[test]
fn server_unit_has_every_setting_of_the_chunkserver_sandbox() {
    let server = include_str!("../../packaging/systemd/dbfs-server.service");
    let (_, sandbox) =
        include_str!("../../packaging/systemd/dbfs-chunkserver@.service").split_once("# Sandbox").unwrap();
    for setting in sandbox.lines().skip(1) {
        assert!(server.lines().any(|line| line == setting), "{setting}");
    }
}

/// Any setting that gives the unit its own mount namespace would hide the mount.
#[test]
fn mount_unit_is_valid_and_shares_its_mounts() {
    let unit = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join("packaging/systemd/dbfs-mount@.service");
    let text = fs::read_to_string(&unit).unwrap();
    assert!(text.contains("\nType=notify\n") && !text.contains("\nPrivate") && !text.contains("\nProtect"), "{text}");
    assert!(text.contains(" --env-file /etc/dbfs/%i.env "), "a file without a key would mount with a saved login");
    if are_installed(&["systemd-analyze"]) {
        let output = run(Command::new("systemd-analyze").args(["security", "--offline=true"]).arg(unit));
        assert_eq!(String::from_utf8_lossy(&output.stderr), "");
    }
}
