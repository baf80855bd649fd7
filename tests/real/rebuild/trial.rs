//! A trial restore that is as close to the live installation as it can be: it has the live CA and copies of live
//! identities, and differs only in its directories and ports.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;

use dbfs_tests::{Foreground, Installation, Ran, Role, is_ready, own_ports, until};

const LOOPBACK: &str = "127.0.0.1:";

pub(super) fn wait_until_ready(installation: &Installation) {
    until("the live servers to be ready", || installation.processes.iter().all(|process| is_ready(&process.metrics)));
}

pub(crate) struct Trial {
    /// The configuration file of each server, with its role.
    servers: Vec<(PathBuf, Role)>,
    /// The trial's port for each live one.
    ports: BTreeMap<String, u16>,
    log: PathBuf,
    running: Vec<Foreground>,
}

impl Trial {
    /// Restores copies of the servers `names` from `backups`. They call the live installation's other servers.
    pub(crate) fn restore(installation: &mut Installation, names: &[&str], backups: &str) -> Self {
        let log = installation.scratch().join("trial.log");
        let mut trial = Self { servers: Vec::new(), ports: BTreeMap::new(), log, running: Vec::new() };
        let others = installation.processes.iter().filter(|process| !names.contains(&process.name.as_str()));
        let live: Vec<String> = others.map(|process| process.control.clone()).collect();
        let mut restore = installation.command();
        restore.args(["backup", "restore", backups, "--yes"]);
        for name in names {
            let path = installation.scratch().join(format!("trial-{name}.yaml"));
            let process = installation.process(name);
            let config = std::fs::read_to_string(&process.config).unwrap();
            let config = config.replace(&format!("/{name}/data"), &format!("/trial-{name}/data"));
            std::fs::write(&path, trial.move_ports(&config.replace("/backups", "/trial-backups"), &live)).unwrap();
            restore.arg("--config").arg(&path);
            trial.servers.push((path, process.role));
        }
        // The restore is refused while it reaches a member.
        installation.kill_all();
        Ran::of(&mut restore).ok();
        installation.start_missing();
        wait_until_ready(installation);
        trial
    }

    /// Replaces the port of each address in `text` that is not in `kept`.
    fn move_ports(&mut self, text: &str, kept: &[String]) -> String {
        let mut parts = text.split(LOOPBACK);
        let mut moved = parts.next().unwrap().to_owned();
        for part in parts {
            let (port, rest) = part.split_at(part.find(|it: char| !it.is_ascii_digit()).unwrap_or(part.len()));
            let address = format!("{LOOPBACK}{port}");
            if kept.contains(&address) {
                moved += &address;
            } else {
                moved += &format!("{LOOPBACK}{}", self.ports.entry(address).or_insert_with(|| own_ports(1)));
            }
            moved += rest;
        }
        moved
    }

    /// The trial's counterpart of a live `address`.
    pub(crate) fn address(&self, address: &str) -> String {
        format!("{LOOPBACK}{}", self.ports[address])
    }

    pub(crate) fn start(&mut self, installation: &Installation, environment: &[(&str, &str)]) {
        for (config, role) in &self.servers {
            let mut command = installation.command();
            command.arg(if matches!(role, Role::Supernode) { "supernode" } else { "chunkserver" });
            command.arg("--config").arg(config).envs(environment.iter().copied());
            command.stderr(File::options().create(true).append(true).open(&self.log).unwrap());
            self.running.push(Foreground(command.spawn().unwrap()));
        }
    }

    pub(crate) fn stop(&mut self) {
        self.running.clear();
    }

    pub(crate) fn has_logged(&self, text: &str) -> bool {
        std::fs::read_to_string(&self.log).unwrap().contains(text)
    }

    /// Runs a command against the trial's copy of `supernode-1`. The backup has the live installation's login.
    pub(crate) fn run(&self, installation: &Installation, line: &str) -> Ran {
        let supernode = self.address(&installation.find("supernode-1").control);
        Ran::of(installation.command().env("DBFS_ENDPOINTS", supernode).args(line.split_whitespace()))
    }

    pub(crate) fn run_until_ok(&self, installation: &Installation, line: &str) -> Ran {
        until(line, || {
            let ran = self.run(installation, line);
            if ran.code == 0 { Ok(ran) } else { Err(ran.err) }
        })
    }
}
