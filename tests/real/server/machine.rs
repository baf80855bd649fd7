//! A machine with its own network, home directory and disks.

use std::fs::File;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use dbfs_tests::{
    Caller, Foreground, Ran, digest_of, enter_namespaces, signal, started_by, until, within, write_generated,
};
use serde_json::Value;

/// Repair and retirement take several steps.
pub(super) const PATIENCE: Duration = Duration::from_secs(180);

/// Creates the network. Returns whether this is the isolated process, in which the test continues.
pub(super) fn enter_network(processes: u32) -> bool {
    let is_inside =
        enter_namespaces("ip nsenter iptables curl", processes, "machines need root, iproute2, iptables and curl");
    if is_inside {
        shell("ip link add switch up type bridge");
    }
    is_inside
}

pub(super) fn shell(script: &str) -> Ran {
    Ran::of(Command::new("sh").args(["-ec", script])).ok()
}

pub(super) struct Machine {
    pub(super) name: String,
    address: String,
    /// The home and working directory. The disks are `d1`, `d2` and so on.
    pub(super) home: PathBuf,
    pub(super) environment: Vec<(&'static str, &'static str)>,
    server: Option<Foreground>,
}

impl Machine {
    /// Creates a machine with the address `10.0.0.NUMBER`. Its files are in memory, and disappear with the test.
    pub(super) fn new(name: &str, number: u8, disks: u32) -> Self {
        shell(&format!(
            "ip netns add {name}
             ip link add name {name} up master switch type veth peer name lan0 address 02:00:00:00:00:{number:02x} netns {name}
             ip -n {name} address add 10.0.0.{number}/24 dev lan0
             ip -n {name} link set lan0 up
             ip -n {name} link set lo up
             mkdir /run/{name}"
        ));
        let environment = vec![("DBFS__CHUNKSERVER__TIMINGS__DEAD_AFTER", "6s")];
        let address = format!("10.0.0.{number}");
        let machine =
            Self { name: name.to_owned(), address, home: format!("/run/{name}").into(), environment, server: None };
        (1..=disks).for_each(|disk| machine.mount_new_disk(&format!("d{disk}")));
        machine
    }

    pub(super) fn mount_new_disk(&self, path: &str) {
        self.shell(&format!("mkdir -p {path}; mount -t tmpfs -o size=4g,mode=755 disk {path}")).ok();
    }

    pub(super) fn inside(&self, command: &Command) -> Command {
        let mut entered = started_by(&format!("exec nsenter --net=/run/netns/{}", self.name), command);
        entered.current_dir(&self.home).envs(self.environment.iter().copied());
        entered
    }

    pub(super) fn shell(&self, script: &str) -> Ran {
        self.inside(Command::new("sh").args(["-ec", script])).output().unwrap().into()
    }

    pub(super) fn command(&self, words: &str) -> Command {
        self.inside(Caller::new(&self.home).command().args(words.split_whitespace()))
    }

    pub(super) fn run(&self, words: &str) -> Ran {
        self.command(words).output().unwrap().into()
    }

    /// Repeats a command until it succeeds.
    #[track_caller]
    pub(super) fn retry(&self, words: &str) -> Ran {
        within(PATIENCE, words, || match self.run(words) {
            ran if ran.code == 0 => Ok(ran),
            ran => Err(ran.err),
        })
    }

    /// Starts `dbfs server`, and waits until it is ready.
    #[track_caller]
    pub(super) fn start(&mut self, flags: &str) {
        let output = File::create(self.home.join("output")).unwrap();
        let mut command = self.command(&format!("server {flags}"));
        let mut server = Foreground(command.stdout(output.try_clone().unwrap()).stderr(output).spawn().unwrap());
        within(PATIENCE, "the server to be ready", || {
            assert_eq!(server.0.try_wait().unwrap(), None, "{}", self.output());
            self.output().lines().any(|line| line == "ready")
        });
        self.server = Some(server);
    }

    /// Starts a machine with one disk, which joins `self`.
    pub(super) fn add(&self, name: &str, number: u8) -> Self {
        let mut machine = Self::new(name, number, 1);
        self.invite(&machine, "");
        machine.start(&format!("--name {name} --join {} --token-file token --disk d1", self.address));
        machine
    }

    /// Runs a command that must fail, and returns its error.
    #[track_caller]
    pub(super) fn refuse(&self, words: &str, cause: &str) -> String {
        self.run(words).refuses(cause).err
    }

    pub(super) fn reload(&self) {
        signal(self.server.as_ref().unwrap().0.id(), "HUP");
    }

    #[track_caller]
    pub(super) fn wait_for_output(&self, text: &str) {
        within(PATIENCE, text, || self.output().contains(text));
    }

    #[track_caller]
    pub(super) fn wait_for_problem(&self, text: &str) {
        self.wait_for_status(text, |status| status["problems"].to_string().contains(text));
    }

    /// The output of the latest `dbfs server`.
    pub(super) fn output(&self) -> String {
        std::fs::read_to_string(self.home.join("output")).unwrap_or_default()
    }

    pub(super) fn stop(&mut self) {
        let mut server = self.server.take().unwrap();
        signal(server.0.id(), "TERM");
        assert!(server.0.wait().unwrap().success());
        assert_eq!(self.pids(), "", "no process is left");
    }

    fn pids(&self) -> String {
        shell(&format!("ip netns pids {}", self.name)).out
    }

    pub(super) fn cut_power(&mut self) {
        self.server = None;
        self.kill_processes();
    }

    /// Kills all processes of the machine.
    pub(super) fn kill_processes(&self) {
        until("the processes to end", || {
            let pids = self.pids();
            pids.lines().for_each(|pid| signal(pid.parse().unwrap(), "KILL"));
            pids.is_empty()
        });
    }

    /// Disconnects the machine first, so that the others see no connection close.
    pub(super) fn destroy(self) {
        shell(&format!("ip link delete dev {}", self.name));
    }

    /// Writes a new token to the file `token` on `other`.
    pub(super) fn invite(&self, other: &Self, flags: &str) {
        let invitation = self.retry(&format!("invite --json {flags}")).json();
        std::fs::write(other.home.join("token"), format!("{}\r\n", invitation["token"].as_str().unwrap())).unwrap();
    }

    #[track_caller]
    pub(super) fn wait_for_status(&self, what: &str, condition: impl Fn(&Value) -> bool) {
        within(PATIENCE, what, || {
            let status: Value = serde_json::from_str(&self.run("status --json").out).unwrap_or_default();
            if condition(&status) { Ok(()) } else { Err(format!("{} {}", status["may_fail"], status["problems"])) }
        });
    }

    #[track_caller]
    pub(super) fn wait_until_healthy(&self, may_fail: &str) {
        self.wait_for_status(may_fail, |status| status["health"] == "healthy" && status["may_fail"] == may_fail);
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let logs = self.shell("grep -h 'WARN\\|ERROR\\|^error' share/dbfs/server/logs/* | sort | tail -n 20").out;
            eprintln!("== {}\n{}{logs}", self.name, self.output());
        }
        self.cut_power();
    }
}

/// The path and the digest of each stored file.
#[derive(Default)]
pub(super) struct Files(Vec<(String, String)>);

impl Files {
    /// Stores a small file and one of several chunks.
    #[track_caller]
    pub(super) fn store(&mut self, machine: &Machine, bucket: &str) {
        for bytes in [1000, 6 << 20] {
            let path = format!("/{bucket}/{}", self.0.len());
            let digest = write_generated(&machine.home.join("source"), bytes, self.0.len() as u64);
            machine.retry(&format!("upload source {path}"));
            self.0.push((path, digest));
        }
    }

    #[track_caller]
    pub(super) fn verify(&self, machine: &Machine) {
        let copy = machine.home.join("copy");
        for (path, digest) in &self.0 {
            machine.retry(&format!("download {path} copy"));
            assert_eq!(digest_of(&copy), *digest, "{path}");
            std::fs::remove_file(&copy).unwrap();
        }
    }
}
