//! Runs transfers in parallel, with one progress display for all of them. Concurrency is lower for large files.
//!
//! Invariants: a failed file does not stop the others, unless the local disk is full or read-only. The command counts
//! every file as done or not done (exit status 9). A job is taken from the stream only when it can start, and each
//! result is passed on immediately. Memory use therefore does not depend on the number of jobs or results.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use common::time::Instant;
use common::units::ByteCount;
use futures::{Stream, StreamExt};
use parking_lot::Mutex;

use crate::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::output::human;
use crate::output::progress::{ProgressDisplay, Reading};
use crate::transfer::admission::Admission;
use crate::transfer::batch::BatchResult;
use crate::transfer::filter::FilterOptions;
use client::{Client, Progress, chunks_at_once};

/// The default of `-j`. It is high enough that small files share requests and commits.
pub(crate) const JOBS_DEFAULT: u64 = 256;
/// The highest value of `-j`.
pub(crate) const PARALLEL_MAX: u64 = 256;
/// The limit on parallel downloads. Each needs its own connection and fsync, unlike the upload of a small file.
pub(crate) const DOWNLOADS_MAX: u64 = 64;

/// The options that `upload` and `download` share.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct TransferOptions {
    /// Transfer directories with all their content
    #[arg(short, long)]
    pub(crate) recursive: bool,
    /// Transfer up to this many files in parallel; fewer if they are large, and at most 64 downloads
    #[arg(short, long, value_name = "N", default_value_t = JOBS_DEFAULT,
          value_parser = clap::value_parser!(u64).range(1..=PARALLEL_MAX))]
    jobs: u64,
    #[command(flatten)]
    pub(crate) filter: FilterOptions,
    /// Restart an interrupted transfer from the beginning instead of resuming it
    #[arg(long)]
    pub(crate) no_resume: bool,
    /// Print what would be transferred
    #[arg(short = 'n', long)]
    pub(crate) dry_run: bool,
}

impl TransferOptions {
    /// The number of files to transfer in parallel: the value of `-j`, or fewer if the open file limit is low.
    pub(crate) fn files_at_once(&self, client: &Client) -> u64 {
        self.jobs.min(client.connection().files_at_once() as u64)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Job<T> {
    pub name: String,
    pub size: Option<u64>,
    pub work: T,
}

impl<T> Job<T> {
    pub(crate) fn map<U>(self, change: impl FnOnce(T) -> U) -> Job<U> {
        Job { name: self.name, size: self.size, work: change(self.work) }
    }
}

/// The number and total size of the files found so far. Transfers begin before the last file is found.
#[derive(Debug, Default)]
pub(crate) struct TransferTotals {
    files: AtomicU64,
    bytes: AtomicU64,
    /// Whether the length of at least one file is unknown.
    is_unsized: AtomicBool,
    is_complete: AtomicBool,
}

impl TransferTotals {
    /// Adds one file, with its `size` if known.
    pub(crate) fn add(&self, size: Option<u64>) {
        self.files.fetch_add(1, Ordering::Relaxed);
        self.bytes.fetch_add(size.unwrap_or(0), Ordering::Relaxed);
        if size.is_none() {
            self.is_unsized.store(true, Ordering::Relaxed);
        }
    }

    /// Marks the list as complete.
    pub(crate) fn mark_complete(&self) {
        self.is_complete.store(true, Ordering::Release);
    }

    /// The progress of the search for files.
    pub(crate) fn reading(&self) -> Reading {
        Reading { name: format!("found {}", human::count(self.files(), "file")), ..Reading::default() }
    }

    fn is_complete(&self) -> bool {
        self.is_complete.load(Ordering::Acquire)
    }

    pub(crate) fn files(&self) -> u64 {
        self.files.load(Ordering::Relaxed)
    }

    /// The total size; `None` until it is known.
    pub(crate) fn bytes(&self) -> Option<u64> {
        let is_known = self.is_complete() && !self.is_unsized.load(Ordering::Relaxed);
        is_known.then(|| self.bytes.load(Ordering::Relaxed))
    }
}

/// The progress of all transfers together.
struct TotalProgress {
    verb: &'static str,
    expected: Arc<TransferTotals>,
    files_done: AtomicU64,
    bytes_done: AtomicU64,
    /// See [`Failure::stops_transfer`]. The remaining jobs are then only counted.
    is_stopped: AtomicBool,
    /// The running transfers, by job.
    active: Mutex<BTreeMap<usize, (String, Progress)>>,
}

impl TotalProgress {
    /// The number of files, followed by a plus while more may be found.
    fn files(&self) -> String {
        let more = if self.expected.is_complete() { "" } else { "+" };
        format!("{}{more}", self.expected.files())
    }

    fn reading(&self) -> Reading {
        let active = self.active.lock();
        let moving: u64 = active.values().map(|(_, progress)| progress.now().bytes_done).sum();
        // The size of a stream is known only when the stream ends.
        let is_only = self.expected.is_complete() && self.expected.files() == 1;
        let only = active.values().next().filter(|_| is_only);
        let name = match active.values().next() {
            Some((name, _)) if is_only => name.clone(),
            Some((name, _)) => {
                let done = self.files_done.load(Ordering::Relaxed);
                format!("{} {done}/{} {name}", self.verb, self.files())
            }
            None => self.verb.to_owned(),
        };
        Reading {
            name,
            done: Some(self.bytes_done.load(Ordering::Relaxed) + moving),
            total: self.expected.bytes().or_else(|| only.and_then(|(_, progress)| progress.now().bytes_total)),
        }
    }
}

/// A list with a single job.
pub(crate) fn single_job<T>(job: Job<T>) -> (Arc<TransferTotals>, impl Stream<Item = Result<Job<T>, Failure>>) {
    let expected = Arc::new(TransferTotals::default());
    expected.add(job.size);
    expected.mark_complete();
    (expected, futures::stream::iter([Ok(job)]))
}

/// Describes finished transfers: `40 files, 2 MiB in 1.5s (27 files/s, 1.3 MiB/s)`.
pub(crate) fn describe_totals(context: &Context, began: Instant, files: &str, count: u64, bytes: u64) -> String {
    let elapsed = context.seams.clock.now().since(began);
    format!(
        "{files}, {} in {} ({:.0} files/s, {})",
        ByteCount::new(bytes),
        human::span(elapsed),
        count as f64 / elapsed.as_secs_f64().max(0.001),
        human::rate(bytes, elapsed),
    )
}

/// Runs `transfer` for every job, at most `parallel` at once, with one progress display for all. A job is taken from
/// the stream only when it can start, so only running jobs are in memory. Each result is passed to `print` on
/// completion and is not kept. `print` returns the item's name for messages. `past` is the past participle of the verb,
/// as in "not uploaded".
///
/// If `print` fails (stdout is closed), starts no further jobs and returns that error. If jobs are interrupted, returns
/// a single error for all of them. Other failures are recorded in the returned [`BatchResult`].
pub(crate) async fn run<T, R, F, Fut>(
    context: &Context,
    (verb, past): (&'static str, &'static str),
    jobs: (Arc<TransferTotals>, impl Stream<Item = Result<Job<T>, Failure>>),
    parallel: u64,
    transfer: F,
    print: impl FnMut(R) -> Result<String, Failure>,
) -> Result<BatchResult, Failure>
where
    F: Fn(T, Progress) -> Fut,
    Fut: Future<Output = Result<R, Failure>>,
{
    run_phase(context, verb, BatchResult::new(context, past), jobs, parallel, transfer, print).await
}

/// Like [`run`], but adds to `parts`, the result of the command's earlier phases.
pub(crate) async fn run_phase<T, R, F, Fut>(
    context: &Context,
    verb: &'static str,
    mut parts: BatchResult,
    (expected, jobs): (Arc<TransferTotals>, impl Stream<Item = Result<Job<T>, Failure>>),
    parallel: u64,
    transfer: F,
    mut print: impl FnMut(R) -> Result<String, Failure>,
) -> Result<BatchResult, Failure>
where
    F: Fn(T, Progress) -> Fut,
    Fut: Future<Output = Result<R, Failure>>,
{
    let total = Arc::new(TotalProgress {
        verb,
        expected,
        files_done: AtomicU64::new(0),
        bytes_done: AtomicU64::new(0),
        is_stopped: AtomicBool::new(false),
        active: Mutex::new(BTreeMap::new()),
    });
    let display = ProgressDisplay::start(&context.console, &context.seams.clock, {
        let total = Arc::clone(&total);
        move || total.reading()
    });
    let admission = Admission::new();
    let width = usize::try_from(parallel.clamp(1, PARALLEL_MAX)).unwrap_or(1);
    let width = width.min(chunks_at_once(context.options.bwlimit));
    // After an interruption, no more jobs are read from the list.
    let jobs = jobs.take_until(context.shutdown.triggered());
    let runs = jobs.enumerate().map(|(index, job)| {
        let (total, admission, transfer) = (&total, &admission, &transfer);
        async move {
            let job = job?;
            let result = run_job(context, total, admission, transfer, index, job.work, (&job.name, job.size)).await;
            Ok::<_, Failure>((job.name, result))
        }
    });
    let mut ends = pin!(runs.buffer_unordered(width));
    let (earlier, earlier_done) = (parts.count() as u64, parts.count_done());
    let (mut interrupted, mut list_failure) = (0, None);
    while let Some(end) = ends.next().await {
        match end {
            Ok((_, Some(Ok(result)))) => parts.record_done(&print(result)?),
            Ok((_, Some(Err(failure)))) if failure.exit == Exit::Interrupted => interrupted += 1,
            Ok((name, Some(Err(failure)))) => parts.record_failure(&name, failure),
            Ok((name, None)) => parts.record_untried(&name),
            Err(failure) => list_failure = Some(failure),
        }
    }
    drop(display);
    let is_whole = total.expected.is_complete() && parts.count() as u64 == earlier + total.expected.files();
    if interrupted > 0 || (context.shutdown.is_triggered() && !is_whole) {
        parts.print();
        let is_single = total.expected.is_complete() && total.expected.files() < 2;
        return Err(if is_single {
            Failure::interrupted()
        } else {
            Failure::interrupted_while(verb, parts.count_done() - earlier_done, &total.files())
        });
    }
    if let Some(failure) = list_failure {
        parts.record_list_failure(failure, total.expected.is_complete().then(|| earlier + total.expected.files()));
    }
    Ok(parts)
}

/// Returns `None` if the job was not tried.
async fn run_job<T, R, F, Fut>(
    context: &Context,
    total: &TotalProgress,
    admission: &Admission,
    transfer: &F,
    index: usize,
    work: T,
    (name, size): (&str, Option<u64>),
) -> Option<Result<R, Failure>>
where
    F: Fn(T, Progress) -> Fut,
    Fut: Future<Output = Result<R, Failure>>,
{
    let _permit = admission.admit(size.unwrap_or(0)).await;
    if context.shutdown.is_triggered() {
        return Some(Err(Failure::interrupted()));
    }
    if total.is_stopped.load(Ordering::Relaxed) {
        return None;
    }
    let progress = Progress::new();
    total.active.lock().insert(index, (name.to_owned(), progress.clone()));
    let began = context.seams.clock.now();
    let result = transfer(work, progress.clone()).await;
    admission.record(size.filter(|_| result.is_ok()).unwrap_or(0), context.seams.clock.now().since(began));
    total.active.lock().remove(&index);
    total.files_done.fetch_add(1, Ordering::Relaxed);
    let counted = size.unwrap_or_else(|| progress.now().bytes_done);
    total.bytes_done.fetch_add(counted, Ordering::Relaxed);
    if result.as_ref().is_err_and(Failure::stops_transfer) {
        total.is_stopped.store(true, Ordering::Relaxed);
    }
    Some(result)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::{Environment, Options};
    use crate::output::console::Console;
    use common::shutdown::Shutdown;
    use proto::error::ErrorCode;
    use std::io::ErrorKind;
    use std::sync::atomic::AtomicUsize;

    /// A job or result that counts its live instances.
    struct InstanceCounter(Arc<AtomicUsize>);

    impl InstanceCounter {
        fn new(alive: &Arc<AtomicUsize>) -> Self {
            alive.fetch_add(1, Ordering::SeqCst);
            Self(Arc::clone(alive))
        }
    }

    impl Drop for InstanceCounter {
        fn drop(&mut self) {
            self.0.fetch_sub(1, Ordering::SeqCst);
        }
    }

    fn silent_context() -> Context {
        let context = Context::of_process(Options::default(), Environment::default(), Shutdown::new());
        Context { console: Console::discarding(false), ..context }
    }

    /// Runs 100 jobs sequentially. Jobs with an index of at least `fails_from` fail with `kind`, and the job list fails
    /// after `listed` jobs. Returns the number of attempted jobs and the result.
    async fn run_hundred(fails_from: usize, kind: ErrorKind, listed: usize) -> (usize, BatchResult) {
        let expected = Arc::new(TransferTotals::default());
        (0..100).for_each(|_| expected.add(Some(1)));
        expected.mark_complete();
        let jobs = (0..listed).map(|at| Ok(Job { name: at.to_string(), size: Some(1), work: at }));
        let jobs = futures::stream::iter(jobs.chain((listed < 100).then(|| Err(Failure::usage("no list")))));
        let tried = AtomicUsize::new(0);
        let transfer = |at: usize, _| {
            tried.fetch_add(1, Ordering::SeqCst);
            let error = client::Error::Local { action: "write", path: "f".into(), source: kind.into() };
            std::future::ready(if at < fails_from { Ok(at) } else { Err(Failure::from(error)) })
        };
        let (context, print) = (silent_context(), |at: usize| Ok(at.to_string()));
        let parts = run(&context, ("moving", "moved"), (expected, jobs), 1, transfer, print).await.unwrap();
        (tried.load(Ordering::SeqCst), parts)
    }

    #[tokio::test]
    async fn unwritable_disk_stops_the_batch_with_true_counts() {
        for kind in [ErrorKind::StorageFull, ErrorKind::QuotaExceeded, ErrorKind::ReadOnlyFilesystem] {
            let (tried, parts) = run_hundred(10, kind, 100).await;
            let failure = parts.finish(None).unwrap_err();
            assert_eq!((tried, failure.exit, failure.retryable), (11, Exit::Partial, false));
            assert!(failure.message.starts_with("90 of 100 were not moved; the command stopped"), "{failure}");
            assert!(!failure.hint.is_empty() && !failure.hint.contains("again"), "{failure:?}");
            assert_eq!(failure.sides.unwrap().not_done.len(), 90);
        }
        let failure = run_hundred(0, ErrorKind::StorageFull, 100).await.1.finish(None).unwrap_err();
        assert!(failure.exit == Exit::Full && failure.message.starts_with("100 of 100"), "{failure}");
    }

    #[tokio::test]
    async fn synchronous_bucket_without_a_cluster_stops_the_batch() {
        let jobs =
            futures::stream::iter(0..100).map(|at: usize| Ok(Job { name: at.to_string(), size: None, work: at }));
        let tried = AtomicUsize::new(0);
        let transfer = |_: usize, _| {
            tried.fetch_add(1, Ordering::SeqCst);
            std::future::ready(Err(Failure::new(Exit::Unavailable, ErrorCode::NotEnoughClusters, "one is missing")))
        };
        let print = |at: usize| Ok(at.to_string());
        let context = silent_context();
        let parts = run(&context, ("moving", "moved"), (Arc::default(), jobs), 1, transfer, print).await.unwrap();
        let failure = parts.finish(None).unwrap_err();
        assert_eq!((tried.load(Ordering::SeqCst), failure.exit), (1, Exit::Unavailable));
    }

    #[tokio::test]
    async fn same_command_is_suggested_only_after_temporary_failures() {
        for (kind, helps) in [(ErrorKind::TimedOut, true), (ErrorKind::FileTooLarge, false), (ErrorKind::Other, false)]
        {
            let (tried, parts) = run_hundred(10, kind, 100).await;
            let failure = parts.finish(None).unwrap_err();
            assert_eq!((tried, failure.hint.contains("again"), failure.retryable), (100, helps, helps), "{kind}");
        }
    }

    #[tokio::test]
    async fn broken_list_is_not_counted_as_a_file() {
        let failure = run_hundred(100, ErrorKind::Other, 30).await.1.finish(None).unwrap_err();
        assert_eq!(failure.message, "70 of 100 were not moved; the command stopped early: no list");
        let (_, mut parts) = run_hundred(100, ErrorKind::Other, 100).await;
        parts.record_list_failure(Failure::usage("no list"), None);
        let failure = parts.finish(None).unwrap_err();
        assert!(failure.message.starts_with("100 were moved, and an unknown number were not"), "{failure}");
    }

    #[tokio::test]
    async fn jobs_and_results_in_memory_are_bounded() {
        const FILES: usize = 20_000;
        let context = silent_context();
        let (waiting, alive) = (Arc::default(), Arc::default());
        let most_waiting = AtomicUsize::new(0);
        let expected = Arc::new(TransferTotals::default());
        let jobs = futures::stream::iter(0..FILES).map(|at| {
            expected.add(Some(1));
            let work = (at, InstanceCounter::new(&waiting));
            most_waiting.fetch_max(waiting.load(Ordering::SeqCst), Ordering::SeqCst);
            Ok(Job { name: at.to_string(), size: Some(1), work })
        });
        let transfer = |(at, job): (usize, InstanceCounter), _| {
            let alive = Arc::clone(&alive);
            async move {
                tokio::task::yield_now().await;
                drop(job);
                if at.is_multiple_of(2) { Ok(InstanceCounter::new(&alive)) } else { Err(Failure::usage("odd")) }
            }
        };
        let mut most = 0;
        let print = |result: InstanceCounter| {
            most = most.max(result.0.load(Ordering::SeqCst));
            Ok(String::new())
        };
        let jobs = (Arc::clone(&expected), jobs);
        let parts = run(&context, ("moving", "moved"), jobs, 8, transfer, print).await.unwrap();
        assert_eq!((parts.count_done(), parts.count()), (FILES / 2, FILES));
        assert!(most <= 8, "{most} results at once");
        let most_waiting = most_waiting.into_inner();
        assert!(most_waiting <= 8, "{most_waiting} jobs at once");
        let sides = parts.finish(None).unwrap_err().sides.unwrap();
        assert!(sides.done.len() <= 1000 && sides.not_done.len() <= 1000);
    }
}
