//! Checks that an installation serves new client processes and its long-running gateway.

use std::thread;

use common::time::Clock;
use dbfs_tests::{Caller, Installation, until};

use crate::interfaces::s3::S3;
use crate::workloads::Workload;

/// Too long for an inline file.
const FILE_BYTES: usize = 200_000;

pub(super) struct Service {
    caller: Caller,
    s3: S3,
    local: String,
    rounds: u8,
    workloads: Vec<Workload>,
}

impl Service {
    pub(super) fn prepare(installation: &Installation) -> Self {
        installation.run(["kv", "create", "counts"]).ok();
        let key = installation.run(["key", "create", "--json"]).ok().json();
        let mut service = Self {
            caller: installation.caller(),
            s3: S3::new(&installation.s3_url(0), "admin", &key),
            local: installation.scratch().join("local").display().to_string(),
            rounds: 0,
            workloads: Vec::new(),
        };
        service.check();
        service
    }

    /// Adds a tree of small files and large concurrent appends to each further check.
    pub(super) fn add_bulk_loads(&mut self, installation: &Installation) {
        self.workloads = Workload::all(&self.caller, installation.scratch());
    }

    /// Writes through each interface, and reads the file of the previous round. Returns how long each interface took
    /// and how often it failed, as text.
    pub(super) fn check(&mut self) -> String {
        self.rounds += 1;
        let mut workloads = std::mem::take(&mut self.workloads);
        let service = &*self;
        let times = thread::scope(|scope| {
            let cli = scope.spawn(|| timed("cli", || service.use_files()));
            let s3 = scope.spawn(|| timed("s3", || service.use_s3()));
            let kv = scope.spawn(|| timed("kv", || service.use_store()));
            let mut checks = vec![cli, s3, kv];
            for workload in &mut workloads {
                checks.push(scope.spawn(move || timed(workload.name(), || workload.run_round())));
            }
            checks.into_iter().map(|check| check.join().unwrap()).collect::<Vec<String>>()
        });
        self.workloads = workloads;
        times.join("  ")
    }

    pub(super) fn verify_all_files(&mut self) {
        let violations: Vec<String> = self.workloads.iter_mut().flat_map(Workload::finish).collect();
        assert!(violations.is_empty(), "{violations:#?}");
        for round in 1..=self.rounds {
            for interface in ["cli", "s3"] {
                assert!(self.s3.get(&format!("{interface}-{round}")).text() == content(round), "{interface}-{round}");
            }
        }
    }

    fn previous_round(&self) -> u8 {
        (self.rounds - 1).max(1)
    }

    fn use_files(&self) -> Result<(), String> {
        std::fs::write(&self.local, content(self.rounds)).unwrap();
        self.run(&["upload", &self.local, &format!("/admin/cli-{}", self.rounds)])?;
        let read = self.run(&["cat", &format!("/admin/cli-{}", self.previous_round())])?;
        assert!(read == content(self.previous_round()), "cat returned other content");
        Ok(())
    }

    fn use_s3(&self) -> Result<(), String> {
        let send = |method, round, body: &str| {
            let reply = self.s3.send(method, &format!("s3-{round}"), &[], body.as_bytes());
            assert!([200, 503].contains(&reply.status), "clients do not retry {}: {}", reply.status, reply.text());
            if reply.status == 200 { Ok(reply.text()) } else { Err(reply.text()) }
        };
        send("PUT", self.rounds, &content(self.rounds))?;
        assert!(
            send("GET", self.previous_round(), "")? == content(self.previous_round()),
            "GET returned other content"
        );
        Ok(())
    }

    fn use_store(&self) -> Result<(), String> {
        self.run(&["kv", "put", "counts", "round", &self.rounds.to_string()])?;
        assert_eq!(self.run(&["kv", "get", "counts", "round"])?.trim(), self.rounds.to_string());
        Ok(())
    }

    fn run(&self, arguments: &[&str]) -> Result<String, String> {
        let ran = self.caller.run(arguments);
        if ran.code == 0 { Ok(ran.out) } else { Err(ran.err) }
    }
}

fn content(round: u8) -> String {
    format!("{round:4}").repeat(FILE_BYTES / 4)
}

fn timed(interface: &str, mut attempt: impl FnMut() -> Result<(), String>) -> String {
    let clock = Clock::real();
    let begun = clock.now();
    let mut failures = 0;
    until(&format!("service through {interface}"), || {
        attempt().inspect_err(|error| {
            eprintln!("{interface}: {error}");
            failures += 1;
        })
    });
    format!("{interface} {:.1} s, {failures} failed", clock.now().since(begun).as_secs_f64())
}
