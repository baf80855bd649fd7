//! Installs the seven machines by typing the commands of the page. The servers run in the foreground instead of as
//! services; `pages/machines.rs` covers `--service`.

use std::process::Command;
use std::time::Duration;

use common::time::Clock;
use dbfs_tests::{Caller, Ran, dbfs_binary, within};
use serde_json::Value;

use super::wan::Wan;
use crate::pages::page::{self, runnable_blocks};
use crate::pages::{TWO_SITES, read};
use crate::server::machine::{Machine, PATIENCE};

/// Four on each machine of a site, and two on the third voter.
pub(super) const PROCESSES: u32 = 26;
pub(super) const SYNC_BUCKET: &str = "vault";
pub(super) const ASYNC_BUCKET: &str = "logs";
/// Ends a script that hangs.
const SCRIPT_SECONDS_MAX: &str = "150";

/// The blocks of the page, in its order.
pub(super) struct Page {
    first: Vec<page::Command>,
    join_paris: Vec<page::Command>,
    join_lyon: Vec<page::Command>,
    join_voter: Vec<page::Command>,
    buckets: Vec<page::Command>,
    whole_status: Vec<page::Command>,
    pub(super) status_without_lyon: Vec<page::Command>,
    pub(super) retire_lyon: Vec<page::Command>,
}

impl Page {
    fn read() -> Self {
        let [first, join_paris, join_lyon, join_voter, buckets, whole_status, status_without_lyon, retire_lyon] =
            runnable_blocks(&read(TWO_SITES));
        Self { first, join_paris, join_lyon, join_voter, buckets, whole_status, status_without_lyon, retire_lyon }
    }
}

pub(super) struct Site {
    pub(super) name: &'static str,
    pub(super) cluster: &'static str,
    pub(super) machines: [Machine; 3],
}

impl Site {
    /// The machine on which the administrator types.
    pub(super) fn console(&self) -> &Machine {
        &self.machines[0]
    }

    /// The machine whose command line, gateway and mount the clients use.
    pub(super) fn workplace(&self) -> &Machine {
        &self.machines[1]
    }
}

pub(super) struct Layout {
    pub(super) page: Page,
    pub(super) paris: Site,
    pub(super) lyon: Site,
    voter: Machine,
    pub(super) wan: Wan,
}

impl Layout {
    /// `delay` is that of one direction.
    pub(super) fn install(delay: Duration) -> Self {
        let wan = Wan::new(&["paris", "lyon", "geneva"], delay);
        let site = |name: &'static str, cluster: &'static str, hosts_before: u8| {
            let machines = [1, 2, 3].map(|number| wan.create_machine(name, number, hosts_before + number, 1));
            Site { name, cluster, machines }
        };
        let paris = site("paris", "alpha", 0);
        let lyon = site("lyon", "beta", 3);
        let voter = wan.create_machine("geneva", 1, 7, 0);
        let mut layout = Self { page: Page::read(), paris, lyon, voter, wan };

        let page = &layout.page;
        let [first, others @ ..] = &mut layout.paris.machines;
        start(first, &page.first[0]);
        for machine in others {
            join(first, machine, &page.join_paris);
        }
        for machine in &mut layout.lyon.machines {
            join(first, machine, &page.join_lyon);
        }
        join(first, &mut layout.voter, &page.join_voter);
        follow(first, &page.buckets).unwrap();
        follow(first, &page.whole_status).unwrap();
        layout
    }

    pub(super) fn sites(&self) -> [&Site; 2] {
        [&self.paris, &self.lyon]
    }

    /// The JSON of a new access key of the administrator.
    pub(super) fn create_key(&self) -> Value {
        self.paris.console().retry("key create --json").json()
    }
}

impl Drop for Layout {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        let kept = tempfile::Builder::new().prefix("dbfs-two-sites-").tempdir().unwrap().keep();
        for machine in self.paris.machines.iter().chain(&self.lyon.machines).chain([&self.voter]) {
            let copy = kept.join(&machine.name);
            machine.shell(&format!("mkdir '{0}'; cp output share/dbfs/server/logs/* *.log '{0}'", copy.display()));
        }
        eprintln!("the logs of all machines are in {}", kept.display());
    }
}

fn start(machine: &mut Machine, command: &page::Command) {
    println!("{}$ {}", machine.name, command.text);
    let line = command.text.split('#').next().unwrap();
    let flags = line.strip_prefix("sudo dbfs server --service").unwrap().replace("/srv/dbfs/disk", "d");
    machine.start(&format!("--name {} {flags}", machine.name));
}

fn join(first: &Machine, machine: &mut Machine, block: &[page::Command]) {
    let [invite, server] = block else { panic!("a machine joins with a token and one command: {block:?}") };
    type_command(first, invite).unwrap();
    std::fs::copy(first.home.join("token"), machine.home.join("token")).unwrap();
    start(machine, server);
}

/// Types the commands of a block. Fails if a result differs from the page.
pub(super) fn follow(machine: &Machine, block: &[page::Command]) -> Result<(), String> {
    block.iter().try_for_each(|command| type_command(machine, command))
}

fn type_command(machine: &Machine, command: &page::Command) -> Result<(), String> {
    let mut printed = String::new();
    let patience = if command.needs_wait() { PATIENCE / 2 } else { Duration::ZERO };
    let result = poll(patience, || {
        let ran = run_script(machine, &format!("exec 2>&1; {}", command.text.replace("sudo ", "")));
        printed = ran.out;
        match command.matches_output(&printed, ran.code) {
            true => Ok(()),
            false => Err(format!("{TWO_SITES} shows another result for `{}`", command.text)),
        }
    });
    println!("{}$ {}\n{printed}", machine.name, command.text);
    result
}

/// Runs `script` on `machine`, where `dbfs` is this build with the machine's login.
pub(super) fn run_script(machine: &Machine, script: &str) -> Ran {
    let dbfs = Caller::new(&machine.home).command();
    let path = format!("{}:{}", dbfs_binary().parent().unwrap().display(), std::env::var("PATH").unwrap());
    let mut shell = Command::new("timeout");
    shell.args(["--kill-after", "5", SCRIPT_SECONDS_MAX, "sh", "-c", script]);
    shell.envs(dbfs.get_envs().filter_map(|(name, value)| Some((name, value?)))).env("PATH", path);
    Ran::of(&mut machine.inside(&shell))
}

/// Like [`within`], but returns the last error instead of ending the test.
pub(super) fn poll(patience: Duration, mut check: impl FnMut() -> Result<(), String>) -> Result<(), String> {
    let clock = Clock::real();
    let deadline = clock.now() + patience;
    within(Duration::MAX, "a check", || Some(check()).filter(|result| result.is_ok() || clock.now() >= deadline))
}
