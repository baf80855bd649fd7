//! Clients that write, read and delete files under faults, and track the possible contents of each path.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use common::random::Random;
use dbfs_tests::{Caller, Ran, digest_of, write_generated};
use mount::Errno;

use super::plan::{BAD_SUPERNODE, pick};
use crate::mount::Mode;
use crate::mount::driver::REPLACE;
use crate::mount::holder::Holder;

/// Number of paths per client. It is small, so that most uploads replace a file.
const PATHS: u64 = 6;
/// The longest pause between two commands of a client. Pauses leave CPU time for other tests.
const REST_MILLIS_MAX: u64 = 1_000;
/// Commands that take longer than this are printed, so that they can be matched to a fault in the plan.
const SLOW_AFTER: Duration = Duration::from_secs(5);
/// Sizes of files in bytes, each equally likely. Chunks have 4 MiB.
const SIZES: [u64; 8] = [0, 700, 5_000, 60_000, 1 << 20, 3 << 20, 9 << 20, 17 << 20];

/// The content of a path: a digest, or `None` for no file.
type Content = Option<String>;

/// A path and its possible contents, given the outcomes of all commands so far.
struct TrackedPath {
    path: String,
    possible: BTreeSet<Content>,
    /// The digests of all contents ever uploaded to this path.
    sent: BTreeSet<String>,
    /// Whether a command had an unknown outcome. That command may still take effect at any time, so the client stops
    /// changing the path and only reads it.
    is_open: bool,
}

impl TrackedPath {
    fn name(&self) -> &str {
        self.path.rsplit('/').next().unwrap()
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Route {
    /// A client without a mount uses a command.
    Mount,
    Command,
}

/// The results of one client.
#[derive(Default, Debug)]
pub(super) struct Tally {
    pub(super) acknowledged: u64,
    pub(super) failed: u64,
    pub(super) unknown: u64,
    pub(super) read: u64,
    pub(super) unreadable: u64,
    /// The longest time without any command that succeeded.
    pub(super) longest_gap: Duration,
    /// Descriptions of violated guarantees.
    pub(super) violations: Vec<String>,
}

pub(super) struct LoadClient {
    caller: Caller,
    random: Random,
    directory: PathBuf,
    paths: Vec<TrackedPath>,
    /// If present, makes most changes and half of the reads.
    mount: Option<Holder>,
    pub(super) tally: Tally,
}

impl LoadClient {
    /// The client `number`, with its own local and remote directory.
    pub(super) fn new(caller: Caller, directory: &Path, number: u64, seed: u64) -> Self {
        let directory = directory.join(format!("client-{number}"));
        std::fs::create_dir(&directory).unwrap();
        let tracked = |file| TrackedPath {
            path: format!("/admin/client-{number}/{file}"),
            possible: BTreeSet::from([None]),
            sent: BTreeSet::new(),
            is_open: false,
        };
        Self {
            caller,
            random: Random::seeded(seed),
            directory,
            paths: (0..PATHS).map(tracked).collect(),
            mount: None,
            tally: Tally::default(),
        }
    }

    /// Mounts the client's remote directory, with the profile below `home`.
    pub(super) fn with_mount(self, home: &Path, mode: Mode) -> Self {
        let directory = self.paths[0].path.rsplit_once('/').unwrap().0;
        self.caller.run(["mkdir", directory]).ok();
        let mount = Holder::new(home, directory.parse().unwrap(), mode, |_| {});
        Self { mount: Some(mount), ..self }
    }

    /// First makes up for the conditions that a short run has not reached.
    pub(super) fn unmount(&mut self) {
        while let Some(mount) = self.mount.as_ref().filter(|mount| !mount.has_met_everything()) {
            mount.wait_for_delegation();
            let Some(path) = self.paths.iter().position(|tracked| !tracked.is_open) else { break };
            self.meet_holder(path);
        }
        let report = self.mount.take().map(|mut mount| mount.close()).unwrap_or_default();
        self.tally.violations.extend(report.failure.map(|failure| format!("the mount has failed: {failure}")));
    }

    /// Records a change through the mount. Faults only delay a call, unless they fill the disk of a supernode.
    fn record_call(&mut self, path: usize, content: Content, outcome: Result<(), Errno>) -> bool {
        let tracked = &mut self.paths[path];
        let Err(errno) = outcome else {
            tracked.possible = BTreeSet::from([content]);
            self.tally.acknowledged += 1;
            return true;
        };
        if tracked.possible.contains(&None) {
            // The file may have been created, but not written.
            tracked.possible.insert(Some(blake3::hash(b"").to_hex().to_string()));
        }
        tracked.possible.insert(content);
        tracked.is_open = true;
        self.tally.failed += 1;
        if errno != Errno::NOSPC {
            self.tally.violations.push(format!("unexpected error: {} in the mount: {errno}", tracked.path));
        }
        false
    }

    /// Runs commands until `is_over`.
    #[allow(clippy::disallowed_methods, reason = "measures how long real processes are unavailable")]
    pub(super) fn run(mut self, is_over: &AtomicBool) -> Self {
        let mut success = Instant::now();
        while !is_over.load(Ordering::Relaxed) {
            let path = usize::try_from(self.random.below(PATHS)).unwrap();
            let begun = Instant::now();
            let (what, succeeded) = match self.random.below(10) {
                0..5 if !self.paths[path].is_open => ("upload", self.upload(path, Route::Mount)),
                5 if !self.paths[path].is_open => ("delete", self.delete(path)),
                6..9 if self.mount.as_ref().is_some_and(Holder::seek_delegation) => ("recall", self.meet_holder(path)),
                _ => ("download", self.read(path)),
            };
            if begun.elapsed() > SLOW_AFTER {
                eprintln!("        a {what} of {} took {:.1?}", self.paths[path].path, begun.elapsed());
            }
            if succeeded {
                self.tally.longest_gap = self.tally.longest_gap.max(success.elapsed());
                success = Instant::now();
            }
            std::thread::sleep(Duration::from_millis(self.random.below(REST_MILLIS_MAX)));
        }
        self
    }

    /// Lets a command replace a file that the mount has cached, and reads the file in the mount. The mount may be
    /// paused, cut off or killed in between. Below a lease, the command only reads.
    fn meet_holder(&mut self, path: usize) -> bool {
        self.read_through(path, Route::Mount);
        let mount = self.mount.as_mut().unwrap();
        mount.enter_next_condition();
        if mount.mode() == Mode::Exclusive || self.paths[path].is_open {
            self.read_through(path, Route::Command);
        } else {
            self.upload(path, Route::Command);
        }
        let is_read = self.read_through(path, Route::Mount);
        self.mount.as_ref().unwrap().machine.recover();
        is_read
    }

    fn mount_for(&self, route: Route) -> Option<&Holder> {
        self.mount.as_ref().filter(|_| route == Route::Mount)
    }

    fn upload(&mut self, path: usize, route: Route) -> bool {
        let size = SIZES[usize::try_from(self.random.below(SIZES.len() as u64)).unwrap()];
        let source = self.directory.join("source");
        let digest = write_generated(&source, size, self.random.number());
        self.paths[path].sent.insert(digest.clone());
        if let Some(mount) = self.mount_for(route) {
            let uses_fsync = self.random.below(2) == 0;
            let outcome = mount.create(self.paths[path].name(), REPLACE).and_then(|file| {
                let written = file.write_at(0, &std::fs::read(&source).unwrap());
                match mount.mode() {
                    _ if uses_fsync => written.and_then(|()| file.fsync()).and(file.close()),
                    Mode::Shared | Mode::NoDelegations => written.and(file.close()),
                    Mode::WriteBack | Mode::Exclusive => written.and(file.close()).and(mount.sync()),
                }
            });
            return self.record_call(path, Some(digest), outcome);
        }
        let tracked = &mut self.paths[path];
        let ran = self.caller.run(["upload", source.to_str().unwrap(), &tracked.path]);
        match ran.code {
            0 => {
                tracked.possible = BTreeSet::from([Some(digest)]);
                self.tally.acknowledged += 1;
            }
            _ if ran.err.contains("E_OUTCOME_UNKNOWN") => {
                tracked.possible.insert(Some(digest));
                tracked.is_open = true;
                self.tally.unknown += 1;
            }
            // A definite failure: the file never appears.
            _ => self.record_failure(&ran),
        }
        ran.code == 0
    }

    fn delete(&mut self, path: usize) -> bool {
        let tracked = &mut self.paths[path];
        if let Some(mount) = &self.mount {
            let outcome = match mount.remove(tracked.name()) {
                Err(Errno::NOENT) if tracked.possible.contains(&None) => Ok(()),
                removed => removed.and_then(|()| mount.sync()),
            };
            return self.record_call(path, None, outcome);
        }
        let ran = self.caller.run(["delete", "--yes", &tracked.path]);
        match ran.code {
            0 => {
                tracked.possible = BTreeSet::from([None]);
                self.tally.acknowledged += 1;
            }
            3 => {
                if !tracked.possible.contains(&None) {
                    self.tally.violations.push(format!("lost: delete did not find {}", tracked.path));
                }
            }
            5 => {
                tracked.possible.insert(None);
                tracked.is_open = true;
                self.tally.unknown += 1;
            }
            _ => self.record_failure(&ran),
        }
        matches!(ran.code, 0 | 3)
    }

    fn record_failure(&mut self, ran: &Ran) {
        self.tally.failed += 1;
        // Only two errors are permitted: "unavailable", and "disk full" from the supernode whose disk the plan fills.
        let is_disk_full = ran.code == 7 && ran.err.contains(&format!("({BAD_SUPERNODE}) is nearly full"));
        if ran.code != 5 && !is_disk_full {
            self.tally.violations.push(format!("unexpected error: {ran:?}"));
        }
    }

    /// Reads a path. Returns whether the read succeeded.
    pub(super) fn read(&mut self, path: usize) -> bool {
        self.read_through(path, pick(&self.random, &[Route::Mount, Route::Command]))
    }

    fn read_through(&mut self, path: usize, route: Route) -> bool {
        let Some(found) = self.content(path, route) else { return false };
        self.tally.read += 1;
        if !self.paths[path].possible.contains(&found) {
            let again = self.content(path, route);
            let tracked = &self.paths[path];
            let what = match &found {
                None => "lost",
                Some(digest) if !tracked.sent.contains(digest) => "torn",
                // If a second read returns the same old content, an earlier change was applied twice. Otherwise the
                // first read was stale.
                Some(_) if again.as_ref() == Some(&found) => "duplicate",
                Some(_) => "stale",
            };
            let expected = &tracked.possible;
            self.tally.violations.push(format!("{what}: {} holds {found:?}, not {expected:?}", tracked.path));
        }
        true
    }

    /// Reads the content of a path; `None` if the read failed.
    fn content(&mut self, path: usize, route: Route) -> Option<Content> {
        if let Some(mount) = self.mount_for(route) {
            mount.drop_caches();
            return match mount.read(self.paths[path].name()) {
                Ok(bytes) => Some(Some(blake3::hash(&bytes).to_hex().to_string())),
                Err(Errno::NOENT) => Some(None),
                Err(errno) => {
                    self.tally
                        .violations
                        .push(format!("{} cannot be read in the mount: {errno}", self.paths[path].path));
                    None
                }
            };
        }
        let path = &self.paths[path].path;
        let back = self.directory.join("back");
        let ran = self.caller.run(["download", path, back.to_str().unwrap()]);
        match ran.code {
            0 => {
                let digest = digest_of(&back);
                std::fs::remove_file(&back).unwrap();
                Some(Some(digest))
            }
            3 => Some(None),
            5 => {
                self.tally.unreadable += 1;
                None
            }
            _ => {
                self.tally.violations.push(format!("{path} cannot be read: {ran:?}"));
                None
            }
        }
    }

    /// Reads every path once. Call this only when all servers work.
    pub(super) fn read_all(&mut self) {
        for path in 0..self.paths.len() {
            if !self.read(path) {
                let path = &self.paths[path].path;
                self.tally.violations.push(format!("{path} cannot be read although all servers are healthy"));
            }
        }
    }

    /// Deletes all files of this client.
    pub(super) fn delete_all(&mut self) {
        for path in &self.paths {
            self.caller.run(["delete", "--yes", &path.path]);
        }
    }
}
