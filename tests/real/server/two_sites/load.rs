//! The clients of the drill. In each site and through each interface, one writes to the synchronous bucket, one writes
//! to the asynchronous bucket, and one reads. Each records all its attempts, and repeats none.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use common::random::splitmix;
use common::time::{Clock, Instant};
use dbfs_tests::{digest_of, write_generated};
use parking_lot::{Mutex, RwLock, RwLockWriteGuard};
use serde_json::Value;

use super::interface::{Access, Interface, Outcome};
use super::layout::{ASYNC_BUCKET, Layout, SYNC_BUCKET};

/// With this pause, all clients leave two cores enough time for the servers of a debug build.
const PAUSE: Duration = Duration::from_millis(1500);
/// Every fourth file is small, and stays on the supernodes.
const SMALL_EVERY: u64 = 4;

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Task {
    Read,
    WriteAsync,
    WriteSync,
}

impl Task {
    pub(super) fn bucket(self) -> &'static str {
        match self {
            Self::Read | Self::WriteSync => SYNC_BUCKET,
            Self::WriteAsync => ASYNC_BUCKET,
        }
    }
}

#[derive(Clone)]
pub(super) struct File {
    pub(super) path: String,
    pub(super) digest: String,
    pub(super) has_chunks: bool,
}

#[derive(Clone)]
pub(super) struct Attempt {
    pub(super) file: File,
    pub(super) begun: Instant,
    pub(super) ended: Instant,
    pub(super) outcome: Outcome,
}

impl Attempt {
    pub(super) fn is_done(&self) -> bool {
        self.outcome == Outcome::Done
    }
}

pub(super) struct Worker<'a> {
    /// Also the name of its local file, and of its directory in the bucket.
    pub(super) name: String,
    pub(super) task: Task,
    site: &'static str,
    access: Access<'a>,
    seed: u64,
    attempts: Mutex<Vec<Attempt>>,
    is_stopped: AtomicBool,
}

impl Worker<'_> {
    /// The attempts that have ended after `time`.
    pub(super) fn attempts_after(&self, time: Instant) -> Vec<Attempt> {
        self.attempts.lock().iter().filter(|attempt| attempt.ended > time).cloned().collect()
    }

    pub(super) fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }

    fn directory(&self) -> String {
        format!("/{}/{}", self.task.bucket(), self.name)
    }

    fn acknowledged(&self) -> Vec<Attempt> {
        self.attempts.lock().iter().filter(|attempt| attempt.is_done()).cloned().collect()
    }

    fn write(&self, clock: &Clock, number: u64) -> Attempt {
        let seed = splitmix(self.seed, number);
        let has_chunks = !(number + 1).is_multiple_of(SMALL_EVERY);
        let bytes = if has_chunks { (100 << 10) + seed % (200 << 10) } else { 100 + seed % 4000 };
        let digest = write_generated(&self.access.machine.home.join(&self.name), bytes, seed);
        let file = File { path: format!("{}/{number}", self.directory()), digest, has_chunks };
        let begun = clock.now();
        let outcome = self.access.write(&self.name, &file.path);
        Attempt { file, begun, ended: clock.now(), outcome }
    }

    fn read(&self, clock: &Clock, file: File) -> Attempt {
        let begun = clock.now();
        let outcome = match self.access.read(&file.path, &self.name) {
            Outcome::Done if digest_of(&self.access.machine.home.join(&self.name)) != file.digest => {
                Outcome::WrongContent
            }
            outcome => outcome,
        };
        Attempt { file, begun, ended: clock.now(), outcome }
    }
}

pub(super) struct Load<'a> {
    pub(super) workers: Vec<Worker<'a>>,
    clock: Clock,
    /// Each attempt holds it for reading.
    gate: RwLock<()>,
}

impl<'a> Load<'a> {
    pub(super) fn prepare(layout: &'a Layout, key: &'a Value, clock: &Clock) -> Self {
        let mut workers = Vec::new();
        for site in layout.sites() {
            for task in [Task::Read, Task::WriteAsync, Task::WriteSync] {
                for interface in [Interface::Cli, Interface::S3, Interface::Mount] {
                    workers.push(Worker {
                        name: format!("{}-{interface:?}-{task:?}", site.name),
                        task,
                        site: site.name,
                        access: Access { machine: site.workplace(), interface, key },
                        seed: workers.len() as u64,
                        attempts: Mutex::default(),
                        is_stopped: AtomicBool::new(false),
                    });
                }
            }
        }
        let directories = Vec::from_iter(workers.iter().filter(|it| it.task != Task::Read).map(Worker::directory));
        layout.paris.console().retry(&format!("mkdir {}", directories.join(" ")));
        Self { workers, clock: clock.clone(), gate: RwLock::new(()) }
    }

    pub(super) fn workers_in(&self, site: &str) -> Vec<&Worker<'a>> {
        self.workers.iter().filter(|worker| worker.site == site).collect()
    }

    /// Waits for the attempts in progress. No other begins until the guard is dropped.
    pub(super) fn pause(&self) -> RwLockWriteGuard<'_, ()> {
        self.gate.write()
    }

    /// The acknowledged writes of all workers with this `task`.
    pub(super) fn acknowledged(&self, task: Task) -> Vec<Attempt> {
        self.workers.iter().filter(|worker| worker.task == task).flat_map(Worker::acknowledged).collect()
    }

    /// The synchronous files with chunks that were written outside `site`, the oldest first.
    pub(super) fn files_from_outside(&self, site: &str) -> Vec<File> {
        let writers = self.workers.iter().filter(|worker| worker.task == Task::WriteSync && worker.site != site);
        let mut writes = Vec::from_iter(writers.flat_map(Worker::acknowledged));
        writes.sort_by_key(|write| write.ended);
        writes.into_iter().map(|write| write.file).filter(|file| file.has_chunks).collect()
    }

    #[allow(clippy::disallowed_methods, reason = "the pause sets the pace of the load, and waits for no condition")]
    pub(super) fn run(&self, worker: &Worker<'_>, is_over: &AtomicBool) {
        while !is_over.load(Ordering::Relaxed) && !worker.is_stopped.load(Ordering::Relaxed) {
            let open = self.gate.read();
            let attempt = self.attempt(worker);
            // Only a file with chunks shows that service has resumed, so one follows a small file at once.
            let is_small = attempt.as_ref().is_some_and(|attempt| !attempt.file.has_chunks);
            worker.attempts.lock().extend(attempt);
            drop(open);
            if !is_small {
                std::thread::sleep(PAUSE);
            }
        }
    }

    /// `None` if there is nothing to read yet.
    fn attempt(&self, worker: &Worker<'_>) -> Option<Attempt> {
        let number = worker.attempts.lock().len();
        if worker.task != Task::Read {
            return Some(worker.write(&self.clock, number as u64));
        }
        // Three writers supply each reader, so it rarely reads a file that it has cached.
        let files = self.files_from_outside(worker.site);
        let file = files.get(number.checked_rem(files.len())?)?;
        Some(worker.read(&self.clock, file.clone()))
    }
}
