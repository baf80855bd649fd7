//! The addresses and the login that `dbfs server` prints once it is ready, and the health check that repeats them.

use std::path::{Path, PathBuf};

use cli::context::Context;
use cli::output::console::Colour;
use cli::output::failure::{Exit, Failure};
use cli::output::human;
use client::machines::ServerRole;
use proto::error::ErrorCode;
use serde::{Deserialize, Serialize};

use super::address;
use super::data_dir::DataDir;
use super::record::Process;
use super::setup::Machine;
use crate::local::probe::check_ready;
use crate::local::provision::write_if_changed;

/// The files that Docker and Podman create in a container.
const CONTAINER_MARKERS: [&str; 2] = ["/.dockerenv", "/run/.containerenv"];

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Summary {
    machine: String,
    directory: PathBuf,
    disks: Vec<PathBuf>,
    supernodes: Vec<String>,
    console_url: Option<String>,
    s3_url: Option<String>,
    ca_file: PathBuf,
    user: String,
    password_file: Option<PathBuf>,
    /// The metrics address whose `/readyz` stands for the machine.
    probe: String,
}

impl Summary {
    pub(super) fn of(machine: &Machine) -> Self {
        let Machine { data, record, settings, .. } = machine;
        let admin = &settings.base.supernode.admin;
        let gateway = record.of_role(ServerRole::Gateway).next();
        let urls = gateway.map(|process| settings.config_of(record, process).gateway);
        Self {
            machine: record.name.clone(),
            directory: data.path().to_owned(),
            disks: record.disks.iter().map(|disk| disk.path.clone()).collect(),
            supernodes: record.supernodes(),
            console_url: urls.as_ref().map(|gateway| gateway.public_url.clone()),
            s3_url: urls.map(|gateway| gateway.s3.public_url),
            ca_file: data.path().join("ca.pem"),
            user: admin.user.clone(),
            password_file: Some(admin.password_file.clone()).filter(|file| file.exists()),
            probe: gateway.or(record.processes.first()).map(|it| probe_address(machine, it)).unwrap_or_default(),
        }
    }

    fn file(data: &DataDir) -> PathBuf {
        data.path().join("ready.json")
    }

    /// Lets the health check pass.
    pub(super) fn publish(&self, data: &DataDir) -> Result<(), Failure> {
        write_if_changed(&Self::file(data), &serde_json::to_vec_pretty(self).unwrap_or_default(), 0o600)
    }

    pub(super) fn withdraw(data: &DataDir) {
        // The health check also probes a process, so a file that remains does not make it pass.
        let _ = std::fs::remove_file(Self::file(data));
    }

    pub(super) fn print(&self, context: &Context) -> Result<(), Failure> {
        let console = &context.console;
        if console.is_json() {
            console.object(self)?;
            return console.flush();
        }
        let heading = format!("DBFS runs on {} with {}", self.machine, human::count(self.disks.len() as u64, "disk"));
        console.line(&console.paint_out(Colour::Bold, &heading))?;
        let user = &self.user;
        let login = match &self.password_file {
            Some(file) => format!("as {user}, with the password in {}", file.display()),
            None => format!("as {user}, with the password from the installation's first start"),
        };
        for (name, value) in [
            ("console", self.console_url.clone()),
            ("log in", Some(login)),
            ("s3", self.s3_url.as_ref().map(|url| format!("{url} (`dbfs key create` makes an access key)"))),
            ("clients", self.supernodes.first().map(|address| format!("dbfs login {address} --user {user}"))),
            ("CA", Some(self.ca_file.display().to_string())),
            ("logs", Some(self.directory.join("logs").display().to_string())),
        ] {
            value.iter().try_for_each(|value| console.line(&format!("  {name:<7}  {value}")))?;
        }
        if CONTAINER_MARKERS.iter().any(|marker| Path::new(marker).exists()) {
            console.line("If this container has published ports, use those and the address of its host.")?;
        }
        console.line("`dbfs status` shows what may fail, and `dbfs invite` adds a machine.")?;
        console.line("ready")?;
        console.flush()
    }
}

/// `dbfs server --check`.
pub(super) async fn check(context: &Context, data: &DataDir) -> Result<(), Failure> {
    let not_ready = |reason: String| {
        Failure::new(Exit::Unavailable, ErrorCode::NotRunning, format!("the server is not ready: {reason}"))
            .hint(format!("see the output of `dbfs server`, and the files in {}", data.path().join("logs").display()))
    };
    let stored = crate::text_file::read_json(&Summary::file(data));
    let summary: Summary = stored.ok_or_else(|| not_ready("it is stopped or still starting".to_owned()))?;
    check_ready(context, &summary.probe).await.map_err(not_ready)?;
    summary.print(context)
}

pub(super) fn probe_address(machine: &Machine, process: &Process) -> String {
    address::to_connect(&machine.settings.config_of(&machine.record, process).metrics.listen)
}
