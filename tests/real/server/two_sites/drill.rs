//! Each site is cut off and returns, and then one is destroyed, while clients in both keep writing and reading.
//!
//! A violated expectation does not end the drill, which lists all of them at its end. The clients pause only while the
//! status of a whole installation is checked, because `may_fail` is lower during every asynchronous copy.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use common::time::{Clock, Instant};
use dbfs_tests::digest_of;
use serde_json::{Value, json};

use super::interface::{Access, Interface, Outcome, mount};
use super::layout::{ASYNC_BUCKET, Layout, PROCESSES, SYNC_BUCKET, Site, follow, poll, run_script};
use super::load::{Attempt, Load, Task, Worker};
use super::service::{RESUME_MAX, check_fenced, check_refused, check_resumed};
use crate::mount::kernel::can_mount;
use crate::restart::StopOnDrop;
use crate::server::machine::{Machine, enter_network};

/// The variable with the delay between the sites in one direction, in milliseconds.
const DELAY: &str = "DBFS_TEST_DELAY_MS";
const DELAY_DEFAULT_MILLIS: u64 = 10;
/// How long the drill waits for a state before it records a violation.
const PATIENCE: Duration = Duration::from_secs(75);
/// The successful attempts of each client between two faults.
const ATTEMPTS_MIN: usize = 6;
const ERRORS_SHOWN: usize = 3;

#[test]
#[ignore = "soak"]
fn either_site_survives_the_loss_of_the_other() {
    if !can_mount() || !enter_network(PROCESSES) {
        return;
    }
    let clock = Clock::real();
    let begun = clock.now();
    let delay = std::env::var(DELAY).map_or(DELAY_DEFAULT_MILLIS, |text| text.parse().expect(DELAY));
    let layout = Layout::install(Duration::from_millis(delay));
    let key = layout.create_key();
    let _mounts = layout.sites().map(|site| mount(site.workplace()));
    let load = Load::prepare(&layout, &key, &clock);
    let mut drill =
        Drill { layout: &layout, load: &load, key: &key, clock, begun, step: String::new(), violations: Vec::new() };

    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _ending = StopOnDrop(&is_over);
        for worker in &load.workers {
            scope.spawn(|| load.run(worker, &is_over));
        }
        drill.run();
    });
    drill.finish();
}

struct Drill<'a> {
    layout: &'a Layout,
    load: &'a Load<'a>,
    key: &'a Value,
    clock: Clock,
    begun: Instant,
    step: String,
    violations: Vec<String>,
}

impl Drill<'_> {
    fn run(&mut self) {
        let layout = self.layout;
        let load = self.load;
        let [paris, lyon] = layout.sites();
        self.begin("both sites run");
        self.wait_for_service(&[paris, lyon]);
        let paused = load.pause();
        self.check_whole();
        for site in layout.sites() {
            self.check("near reads", self.check_near_reads(site));
        }

        // No copy is in progress, so the status must be that of the page. All clients write at once.
        let cut = self.cut_off(lyon);
        drop(paused);
        self.check("the page", follow(paris.console(), &layout.page.status_without_lyon));
        self.check_outage(lyon, paris, cut);
        self.reconnect(lyon, cut);

        let cut = self.cut_off(paris);
        self.check_outage(paris, lyon, cut);
        let whole = self.reconnect(paris, cut);

        self.begin("lyon is destroyed");
        load.workers_in(lyon.name).into_iter().for_each(Worker::stop);
        layout.wan.cut_off(lyon.name);
        let cut = self.clock.now();
        for machine in &lyon.machines {
            machine.kill_processes();
            machine.shell("rm -r d1/dbfs-disk").ok();
        }
        self.check_outage(lyon, paris, cut);
        self.retire_lyon(whole);
    }

    fn begin(&mut self, step: &str) {
        step.clone_into(&mut self.step);
        self.say(&format!("==== {step}"));
    }

    fn say(&self, text: &str) {
        println!("[{:6.1} s] {text}", self.clock.now().since(self.begun).as_secs_f64());
    }

    fn check(&mut self, subject: &str, result: Result<(), String>) {
        self.record(subject, result.map(|()| "ok".to_owned()));
    }

    fn record(&mut self, subject: &str, result: Result<String, String>) {
        match result {
            Ok(summary) => self.say(&format!("{subject}: {summary}")),
            Err(violation) => {
                self.say(&format!("VIOLATION {subject}: {violation}"));
                self.violations.push(format!("{}: {subject}: {violation}", self.step));
            }
        }
    }

    fn cut_off(&mut self, site: &Site) -> Instant {
        self.begin(&format!("{} is cut off", site.name));
        self.layout.wan.cut_off(site.name);
        self.clock.now()
    }

    /// Returns a time before which all acknowledged files are in both sites.
    fn reconnect(&mut self, site: &Site, cut: Instant) -> Instant {
        let load = self.load;
        self.expect_status(site, |status| expect(status, "health", "unavailable"));
        for worker in load.workers_in(site.name).into_iter().filter(|worker| worker.task != Task::Read) {
            self.record(&worker.name, check_fenced(&worker.attempts_after(cut), cut));
        }
        self.begin(&format!("{} returns", site.name));
        self.layout.wan.reconnect();
        self.wait_for_service(&self.layout.sites());
        let paused = load.pause();
        self.check_whole();
        let whole = self.clock.now();
        drop(paused);
        // The next fault must meet transfers in progress.
        self.wait_for_service(&self.layout.sites());
        whole
    }

    /// Waits until every client in `sites` has succeeded several times.
    fn wait_for_service(&mut self, sites: &[&Site]) {
        let since = self.clock.now();
        let workers = Vec::from_iter(sites.iter().flat_map(|site| self.load.workers_in(site.name)));
        let is_served = |attempts: &[Attempt]| attempts.iter().filter(|it| it.is_done()).count() >= ATTEMPTS_MIN;
        self.check("service for all clients", wait_for_all(&workers, since, is_served));
    }

    fn check_whole(&mut self) {
        for site in self.layout.sites() {
            self.expect_status(site, |status| {
                expect(status, "health", "healthy").and_then(|()| expect(status, "may_fail", "site"))
            });
        }
    }

    fn check_outage(&mut self, lost: &Site, survivor: &Site, cut: Instant) {
        self.expect_status(survivor, |status| check_outage_status(status, lost, survivor.console()));
        let workers = self.load.workers_in(survivor.name);
        let is_late = |attempt: &Attempt| attempt.file.has_chunks && attempt.begun >= cut + RESUME_MAX;
        self.check("attempts end", wait_for_all(&workers, cut, |attempts| attempts.iter().any(is_late)));
        self.verify(survivor, Task::WriteSync, |_| true);
        for worker in workers {
            let attempts = worker.attempts_after(cut);
            let verdict = match worker.task {
                Task::Read | Task::WriteAsync => check_resumed(&attempts, cut),
                Task::WriteSync => check_refused(&attempts, cut),
            };
            self.record(&worker.name, verdict);
            if worker.task != Task::Read {
                let result = poll(PATIENCE, || check_no_empty_file(survivor.console(), worker.task, &attempts));
                self.check(&format!("{} leaves no empty file", worker.name), result);
            }
            if worker.task != Task::WriteSync {
                self.show_errors(worker, cut);
            }
        }
    }

    /// All files that were acknowledged before `whole` have been copied, so none of them may be lost.
    fn retire_lyon(&mut self, whole: Instant) {
        let layout = self.layout;
        let load = self.load;
        let paris = &layout.paris;
        self.begin("lyon is retired");
        let planned = paris.console().retry("cluster retire --site lyon -n --json").json();
        let paths = planned["files"].as_array().unwrap().iter().filter_map(|file| file["path"].as_str());
        let lost = BTreeSet::from_iter(paths);
        self.check("the page", follow(paris.console(), &layout.page.retire_lyon));
        self.wait_for_service(&[paris]);

        let _paused = load.pause();
        self.expect_status(paris, |status| {
            if !lost.is_empty() {
                run_script(paris.console(), "dbfs heal write-off --yes");
            }
            expect(status, "health", "healthy").and_then(|()| expect(status, "may_fail", "machine"))
        });
        self.verify(paris, Task::WriteSync, |_| true);
        self.verify(paris, Task::WriteAsync, |write| write.ended <= whole || !lost.contains(write.file.path.as_str()));
        // A mount that is cut off or killed between a creation and its content may leave an empty file.
        for bucket in [SYNC_BUCKET, ASYNC_BUCKET] {
            let files = list(paris.console(), bucket).unwrap_or_default();
            let empty = files.iter().filter(|file| file["size"] == 0).filter_map(|file| file["path"].as_str());
            self.say(&format!("empty files that failed writes have left in {bucket}: {:?}", Vec::from_iter(empty)));
        }
    }

    /// Waits until the status in `site` passes `check`, and prints it.
    fn expect_status(&mut self, site: &Site, check: impl Fn(&Value) -> Result<(), String>) {
        let result = poll(PATIENCE, || {
            let ran = run_script(site.console(), "dbfs status --json");
            let status: Value = serde_json::from_str(&ran.out).map_err(|_| ran.err)?;
            check(&status).map_err(|error| format!("{error}; {} {}", status["may_fail_text"], status["problems"]))
        });
        self.check(&format!("status in {}", site.name), result);
        println!("{}", run_script(site.console(), "dbfs status 2>&1").out);
    }

    /// Downloads the bucket of `task` in `site`, and compares the acknowledged writes that `must_exist`.
    fn verify(&mut self, site: &Site, task: Task, must_exist: impl Fn(&Attempt) -> bool) {
        let mut writes = self.load.acknowledged(task);
        writes.retain(must_exist);
        let bucket = task.bucket();
        let ran = run_script(site.console(), &format!("rm -rf {bucket}; dbfs download -r /{bucket} {bucket}"));
        let find_fault = |write: &Attempt| {
            let path = &write.file.path;
            let copy = site.console().home.join(path.trim_start_matches('/'));
            match copy.metadata() {
                Err(_) => Some(format!("{path} is missing")),
                Ok(found) if digest_of(&copy) != write.file.digest => {
                    Some(format!("{path} has {} wrong bytes", found.len()))
                }
                Ok(_) => None,
            }
        };
        let faults = Vec::from_iter(writes.iter().filter_map(find_fault));
        let verdict = match faults.is_empty() {
            true => Ok(format!("all {} acknowledged files are intact", writes.len())),
            false => Err(format!(
                "{} of {} files: {:.1000}; {:.1000}",
                faults.len(),
                writes.len(),
                faults.join(", "),
                ran.err
            )),
        };
        self.record(&format!("{bucket} in {}", site.name), verdict);
    }

    /// Reads the other site's files through the gateway of `site`. The clients must be paused.
    fn check_near_reads(&self, site: &Site) -> Result<(), String> {
        let access = Access { machine: site.workplace(), interface: Interface::S3, key: self.key };
        let count_all = || self.layout.sites().into_iter().map(count_sent_bytes).sum::<f64>();
        let all_before = count_all();
        let near_before = count_sent_bytes(site);
        for file in self.load.files_from_outside(site.name) {
            match access.read(&file.path, "near") {
                Outcome::Done => {}
                outcome => return Err(format!("{}: {outcome:?}", file.path)),
            }
        }
        let all = count_all() - all_before;
        let near = count_sent_bytes(site) - near_before;
        let summary = format!("the gateway in {} read {near} of {all} bytes from {}", site.name, site.cluster);
        self.say(&summary);
        // On a busy machine, a slow read may be repeated in the other site.
        if near > 0.0 && near >= all * 0.9 { Ok(()) } else { Err(summary) }
    }

    /// Prints the last failures of `worker` that have ended after `since`.
    fn show_errors(&self, worker: &Worker<'_>, since: Instant) {
        let mut failures = worker.attempts_after(since);
        failures.retain(|attempt| !attempt.is_done());
        for Attempt { file, begun, ended, outcome } in &failures[failures.len().saturating_sub(ERRORS_SHOWN)..] {
            let [from, to] = [begun, ended].map(|time| time.since(self.begun).as_secs_f64());
            println!("    {} from {from:.1} to {to:.1} s, {}: {outcome:?}", worker.name, file.path);
        }
    }

    fn finish(mut self) {
        let load = self.load;
        self.begin("the end");
        for worker in &load.workers {
            for read in worker.attempts_after(self.begun).iter().filter(|it| it.outcome == Outcome::WrongContent) {
                self.check(&worker.name, Err(format!("read wrong content from {}", read.file.path)));
            }
        }
        if !self.violations.is_empty() {
            load.workers.iter().for_each(|worker| self.show_errors(worker, self.begun));
            panic!("{} violations:\n{}", self.violations.len(), self.violations.join("\n"));
        }
    }
}

/// Waits until `holds` is true of each worker's attempts that have ended after `since`.
fn wait_for_all(workers: &[&Worker<'_>], since: Instant, holds: impl Fn(&[Attempt]) -> bool) -> Result<(), String> {
    poll(PATIENCE, || {
        let waiting = workers.iter().filter(|worker| !holds(&worker.attempts_after(since)));
        let names = Vec::from_iter(waiting.map(|worker| worker.name.as_str()));
        if names.is_empty() { Ok(()) } else { Err(format!("still waiting for {}", names.join(", "))) }
    })
}

fn expect(document: &Value, field: &str, expected: impl Into<Value>) -> Result<(), String> {
    let expected = expected.into();
    if document[field] == expected { Ok(()) } else { Err(format!("{field} is {}, not {expected}", document[field])) }
}

/// The asynchronous files whose copies were in progress at the cut are unreadable, and the status must count them.
fn check_outage_status(status: &Value, lost: &Site, console: &Machine) -> Result<(), String> {
    let mut domains = status["failure_domains"].as_array().into_iter().flatten();
    let domain = domains.find(|it| it["kind"] == "site" && it["name"] == lost.name).ok_or("the site is not listed")?;
    expect(domain, "silent", true)?;
    let only_there = json!([lost.cluster]);
    let unreadable = list(console, ASYNC_BUCKET)?.iter().filter(|file| file["clusters"] == only_there).count();
    expect(domain, "sole_files", unreadable)?;
    expect(status, "health", if unreadable == 0 { "degraded" } else { "unavailable" })?;
    if status["may_fail"] == "site" || status["may_fail"] == "cluster" {
        return Err(format!("may_fail is {}", status["may_fail"]));
    }
    let names_site = status["problems"].to_string().contains(&format!("site {}", lost.name));
    if names_site { Ok(()) } else { Err("no problem names the site".to_owned()) }
}

/// No client writes an empty file, so such a file is the remainder of a failed attempt.
fn check_no_empty_file(console: &Machine, task: Task, attempts: &[Attempt]) -> Result<(), String> {
    let files = list(console, task.bucket())?;
    let empty = files.iter().filter(|file| file["size"] == 0).filter_map(|file| file["path"].as_str());
    let left = Vec::from_iter(empty.filter(|path| attempts.iter().any(|attempt| attempt.file.path == *path)));
    if left.is_empty() { Ok(()) } else { Err(left.join(", ")) }
}

fn list(console: &Machine, bucket: &str) -> Result<Vec<Value>, String> {
    let ran = run_script(console, &format!("dbfs list -r --json /{bucket}"));
    if ran.code == 0 { Ok(ran.rows()) } else { Err(ran.err) }
}

/// The payload that the nodes of `site` have sent to readers.
fn count_sent_bytes(site: &Site) -> f64 {
    let of_node = |machine: &Machine| {
        let metrics = machine.shell("curl -fsS --noproxy '*' http://localhost:7104/metrics").ok().out;
        let series = metrics.lines().filter(|line| line.starts_with("dbfs_data_sent_bytes_total"));
        series.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum::<f64>()
    };
    site.machines.iter().map(of_node).sum()
}
