//! Bulk loads for the long variants of the torture test and the table of cuts.
//!
//! Each round writes a new remote directory. It is verified a few rounds later, after further faults, and then deleted.

mod appends;
pub(crate) mod replacement;
mod trees;

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use dbfs_tests::{Caller, Ran};

/// The number of rounds that remain stored.
const ROUNDS_KEPT: usize = 3;
/// The exit codes that a fault may cause: unavailable, no space, and partial.
const FAULT_CODES: [i32; 3] = [5, 7, 9];
const NOT_FOUND: i32 = 3;

#[derive(Clone, Copy)]
enum Kind {
    Trees,
    Appends,
}

struct Round {
    number: u64,
    /// Whether each of its commands succeeded.
    acknowledged: Vec<bool>,
}

pub(crate) struct Workload {
    kind: Kind,
    caller: Caller,
    local: PathBuf,
    rounds: u64,
    acknowledged_rounds: u64,
    unverified: VecDeque<Round>,
    violations: Vec<String>,
}

impl Workload {
    /// One workload of each kind, with its local files below `scratch`.
    pub(crate) fn all(caller: &Caller, scratch: &Path) -> Vec<Self> {
        let create = |kind: Kind| Self {
            kind,
            caller: caller.clone(),
            local: scratch.join(kind.name()),
            rounds: 0,
            acknowledged_rounds: 0,
            unverified: VecDeque::new(),
            violations: Vec::new(),
        };
        vec![create(Kind::Trees), create(Kind::Appends)]
    }

    pub(crate) fn name(&self) -> &'static str {
        self.kind.name()
    }

    /// Writes one round, and verifies old ones. Returns the error of a command that failed to write.
    pub(crate) fn run_round(&mut self) -> Result<(), String> {
        self.rounds += 1;
        let source = self.local.join("source");
        std::fs::create_dir_all(&source).unwrap();
        let remote = self.remote(self.rounds);
        let commands = match self.kind {
            Kind::Trees => vec![trees::upload(&self.caller, &source, &remote, self.rounds)],
            Kind::Appends => appends::append(&self.caller, &source, &remote, self.rounds),
        };
        let acknowledged = commands.iter().map(|ran| ran.code == 0).collect();
        self.unverified.push_back(Round { number: self.rounds, acknowledged });
        let failures: Vec<Ran> = commands.into_iter().filter(|ran| ran.code != 0).collect();
        for failure in &failures {
            self.check_failure(failure);
        }
        self.acknowledged_rounds += u64::from(failures.is_empty());
        self.verify_all_but(ROUNDS_KEPT);
        failures.into_iter().next().map_or(Ok(()), |ran| Err(ran.err))
    }

    /// Verifies the remaining rounds, and describes all violated guarantees. Call this only when all servers work.
    pub(crate) fn finish(&mut self) -> Vec<String> {
        self.verify_all_but(0);
        let name = self.name();
        eprintln!("{name}: {} of {} rounds acknowledged", self.acknowledged_rounds, self.rounds);
        if !self.unverified.is_empty() {
            self.violations.push(format!("the {name} cannot be read although all servers are healthy"));
        }
        if self.acknowledged_rounds == 0 {
            self.violations.push(format!("no round of the {name} has succeeded"));
        }
        std::mem::take(&mut self.violations)
    }

    pub(crate) fn delete_all(&self) {
        self.caller.run(["delete", "-r", "--yes", &format!("/admin/{}", self.name())]);
    }

    fn remote(&self, round: u64) -> String {
        format!("/admin/{}/{round}", self.name())
    }

    fn check_failure(&mut self, ran: &Ran) {
        if !FAULT_CODES.contains(&ran.code) {
            self.violations.push(format!("unexpected error: {ran:?}"));
        }
    }

    /// Verifies and deletes the oldest rounds. Stops at one that cannot be read now.
    fn verify_all_but(&mut self, kept: usize) {
        while self.unverified.len() > kept {
            let remote = self.remote(self.unverified[0].number);
            let back = self.local.join("back");
            if back.exists() {
                std::fs::remove_dir_all(&back).unwrap();
            }
            let ran = self.caller.run(["download", "-q", "-r", "--no-fsync", &remote, back.to_str().unwrap()]);
            if ![0, NOT_FOUND].contains(&ran.code) {
                self.check_failure(&ran);
                return;
            }
            let Round { number, acknowledged } = self.unverified.pop_front().unwrap();
            let verified = match self.kind {
                Kind::Trees => trees::verify(&back, number, acknowledged[0]),
                Kind::Appends => appends::verify(&back, number, &acknowledged),
            };
            self.violations.extend(verified.err().map(|violation| format!("{violation} in {remote}")));
            self.caller.run(["delete", "-r", "--yes", &remote]);
        }
    }
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Trees => "trees",
            Self::Appends => "appends",
        }
    }
}
