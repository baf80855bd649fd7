//! `dbfs server --service`: sets up the server of this machine, and runs it as the package's systemd unit.
//!
//! The server's files are created by `dbfs server --prepare`, which runs as the unit's user. Every step can be
//! repeated, and a service that was running is started again if a step fails.

mod disk;

use std::ffi::OsString;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use cli::context::Context;
use cli::options::SERVICE_DATA_DIR;
use cli::output::failure::Failure;
use cli::process::own_program;
use proto::error::ErrorCode;
use serde_json::Value;

use super::disks;
use super::record::{DISK_DIRECTORY, Record};
use super::setup::check_unused;
use disk::{Disk, check_visible};

// These three and the data directory must match packaging/systemd/dbfs-server.service.
const UNIT: &str = "dbfs-server.service";
const USER: &str = "dbfs";
const ENVIRONMENT_FILE: &str = "/etc/default/dbfs-server";

const DROP_INS: &str = "/etc/systemd/system/dbfs-server.service.d";
const INSTALL_HINT: &str = "install the Debian package, or the files in packaging/systemd";
const READY_WAIT_MAX: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(250);

pub(super) struct Setup {
    /// All flags for `dbfs server`, with absolute paths, except `--data`, `--service` and `--token-file`.
    pub(super) flags: Vec<OsString>,
    pub(super) disks: Vec<PathBuf>,
    pub(super) token: Option<String>,
}

pub(super) async fn install(context: &Context, setup: &Setup) -> Result<(), Failure> {
    check_machine(context).await?;
    if let Some(file) = setup.flags.iter().skip_while(|flag| *flag != "--config").nth(1) {
        check_visible(Path::new(file), "/etc/dbfs")?;
    }
    let account = Account { user: account_id("-u").await?, group: account_id("-g").await? };
    let records = find_records(&setup.disks);
    let mut paths = setup.disks.clone();
    // A reinstalled machine is given one of its disks, and the service needs all of them.
    for disk in records.iter().flat_map(|record| &record.disks) {
        let is_separate = disk.path != Path::new(SERVICE_DATA_DIR) && !paths.contains(&disk.path);
        if is_separate && disks::is_present(disk).unwrap_or(false) {
            paths.push(disk.path.clone());
        }
    }
    let disks: Vec<Disk> = paths.iter().map(|path| Disk::check(path, account.user)).collect::<Result<_, _>>()?;
    for disk in &disks {
        disk.hand_over(account.user, account.group)?;
    }

    let mut restart =
        RestartOnDrop { is_armed: !matches!(property("ActiveState").await?.as_str(), "inactive" | "failed") };
    if restart.is_armed {
        context.console.note(&format!("restarting {UNIT}"));
        systemctl(&["stop", UNIT]).await?;
    }
    records.iter().try_for_each(|record| check_unused(record, Path::new(SERVICE_DATA_DIR)))?;
    for directory in disks.iter().filter_map(Disk::data).chain([SERVICE_DATA_DIR.into()]).filter(|it| it.exists()) {
        hand_over_data(context, &directory, account).await;
    }
    prepare(context, setup, account).await?;
    for disk in &disks {
        disk.write_drop_in(Path::new(DROP_INS))?;
    }
    systemctl(&["daemon-reload"]).await?;
    systemctl(&["enable", "--now", UNIT]).await?;
    restart.is_armed = false;
    wait_until_ready(context, account).await
}

/// The record of the service, or else those on the `given` disks.
fn find_records(given: &[PathBuf]) -> Vec<Record> {
    if let Ok(Some(own)) = Record::read(Path::new(SERVICE_DATA_DIR)) {
        return vec![own];
    }
    given.iter().filter_map(|path| Record::read(&path.join(DISK_DIRECTORY)).ok().flatten()).collect()
}

/// Gives existing files to the unit's user, whose id changes with a reinstallation. A failing disk must not keep the
/// service from starting with the others.
async fn hand_over_data(context: &Context, directory: &Path, account: Account) {
    let mut command = Command::new("chown");
    // It follows no symbolic link.
    command.args(["-R", "-h", &format!("{}:{}", account.user, account.group)]).arg(directory);
    if let Err(failure) = run(command).await.and_then(|output| check_status("chown", &output)) {
        context.console.warn(&failure.message);
    }
}

/// Starts the stopped unit again after a failure or Ctrl-C.
struct RestartOnDrop {
    is_armed: bool,
}

impl Drop for RestartOnDrop {
    fn drop(&mut self) {
        if self.is_armed {
            // systemctl prints its own errors.
            let _ = Command::new("systemctl").args(["start", "--no-block", UNIT]).status();
        }
    }
}

/// The numeric ids of the unit's user.
#[derive(Clone, Copy)]
struct Account {
    user: u32,
    group: u32,
}

impl Account {
    /// `dbfs server MODE` for the unit's data directory, without root's rights and environment.
    fn server_command(self, mode: &str) -> Command {
        // The user may be unable to reach this program by its path.
        let mut command = Command::new(own_program());
        command.arg0("dbfs").args(["server", mode, "--data", SERVICE_DATA_DIR]);
        command.uid(self.user).gid(self.group).current_dir("/").env_clear();
        command
    }
}

async fn check_machine(context: &Context) -> Result<(), Failure> {
    if !rustix::process::geteuid().is_root() {
        return Err(
            Failure::of(ErrorCode::Denied, "only root can set up the service").hint("run the command with sudo")
        );
    }
    if let Some((name, _)) = context.environment.pairs().find(|(name, _)| name.starts_with("DBFS__")) {
        return Err(Failure::usage(format!("{name} is set, but the service does not inherit this environment"))
            .hint(format!("move the variable to {ENVIRONMENT_FILE}, or use --config")));
    }
    if !Path::new("/run/systemd/system").is_dir() {
        return Err(Failure::usage("--service needs systemd, which does not run on this machine")
            .hint("run `dbfs server` without --service, under your service manager"));
    }
    match property("LoadState").await?.as_str() {
        "loaded" => Ok(()),
        "not-found" => Err(Failure::usage(format!("{UNIT} is not installed")).hint(INSTALL_HINT)),
        state => Err(Failure::usage(format!("systemd cannot load {UNIT}: its state is {state}"))
            .hint(format!("see `systemctl status {UNIT}`"))),
    }
}

/// Asks id(1), because a static program cannot read every user database.
async fn account_id(flag: &str) -> Result<u32, Failure> {
    let output = run_program("id", &[flag, USER]).await?;
    let id = text(&output.stdout).parse();
    id.map_err(|_| Failure::usage(format!("the user {USER} does not exist")).hint(INSTALL_HINT))
}

/// Runs `dbfs server --prepare`, and passes on its warnings and its failure.
async fn prepare(context: &Context, setup: &Setup, account: Account) -> Result<(), Failure> {
    let is_passed = |name: &str| name.starts_with("DBFS_ADMIN_") || ["DBFS_BUCKETS", "PATH"].contains(&name);
    let mut command = account.server_command("--prepare");
    command.arg("--json").args(&setup.flags);
    command.envs(context.environment.pairs().filter(|(name, _)| is_passed(name)));
    command.envs(setup.token.iter().map(|token| ("DBFS_JOIN_TOKEN", token)));
    let output = run(command).await?;
    let errors = text(&output.stderr);
    for line in errors.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok()) {
        let field = |name: &str| line.get(name).and_then(Value::as_str);
        if let Some(warning) = field("warning") {
            context.console.warn(warning);
        }
        if let Some((code, message)) = field("code").zip(field("message")) {
            return Err(Failure::of(code.into(), message).hint(field("hint").unwrap_or_default()));
        }
    }
    check_status("dbfs server --prepare", &output)
}

async fn wait_until_ready(context: &Context, account: Account) -> Result<(), Failure> {
    let clock = &context.seams.clock;
    let started = clock.now();
    let problem = loop {
        let mut check = account.server_command("--check");
        check.args(context.console.is_json().then_some("--json"));
        let output = run(check).await?;
        if output.status.success() {
            return context.console.raw(&output.stdout);
        }
        if property("ActiveState").await? != "active" {
            break "exited".to_owned();
        }
        if clock.now().since(started) > READY_WAIT_MAX {
            break format!("is not ready after {} s", READY_WAIT_MAX.as_secs());
        }
        context.shutdown.guard(clock.sleep(POLL)).await.ok_or_else(Failure::interrupted)?;
    };
    let journal = run_program("journalctl", &["--unit", UNIT, "--lines=10", "--output=cat"]).await;
    let journal = journal.map(|output| text(&output.stdout)).unwrap_or_default();
    Err(Failure::of(ErrorCode::Start, format!("{UNIT} {problem}; its journal ends with:\n{journal}"))
        .hint(format!("the service keeps trying; the logs of its processes are in {SERVICE_DATA_DIR}/logs")))
}

async fn property(name: &str) -> Result<String, Failure> {
    systemctl(&["show", "--value", "--property", name, UNIT]).await
}

async fn systemctl(arguments: &[&str]) -> Result<String, Failure> {
    let output = run_program("systemctl", arguments).await?;
    check_status(&format!("systemctl {}", arguments.join(" ")), &output)?;
    Ok(text(&output.stdout))
}

async fn run_program(program: &str, arguments: &[&str]) -> Result<Output, Failure> {
    let mut command = Command::new(program);
    command.args(arguments);
    run(command).await
}

async fn run(mut command: Command) -> Result<Output, Failure> {
    let program = PathBuf::from(command.get_program());
    let output = tokio::task::spawn_blocking(move || command.output()).await.unwrap_or_else(|error| Err(error.into()));
    output.map_err(|error| Failure::local("cannot run", &program, &error))
}

fn check_status(command: &str, output: &Output) -> Result<(), Failure> {
    if output.status.success() {
        return Ok(());
    }
    // Ctrl-C also reaches the child.
    if output.status.signal() == Some(libc::SIGINT) {
        return Err(Failure::interrupted());
    }
    let message = format!("`{command}` failed ({}): {}", output.status, text(&output.stderr));
    Err(Failure::of(ErrorCode::Process, message).hint("fix the cause and run the command again"))
}

fn text(output: &[u8]) -> String {
    String::from_utf8_lossy(output).trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constants_match_the_packaged_unit() {
        let units = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../packaging/systemd");
        let unit = std::fs::read_to_string(units.join(UNIT)).unwrap();
        assert!(unit.contains(&format!("\nUser={USER}\n")));
        assert!(unit.contains(&format!("\nExecStart=/usr/bin/dbfs server --data {SERVICE_DATA_DIR}\n")));
        assert!(unit.contains(&format!("\nEnvironmentFile=-{ENVIRONMENT_FILE}\n")));
    }
}
