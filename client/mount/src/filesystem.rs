//! [`Filesystem`], and what all of its calls share: the state, and requests that outlast an outage.
//!
//! Invariant: every call may be dropped at any await. A call changes the state only after its last request has
//! succeeded. Work that must finish, such as a publication, runs in a task of its own. No call has a deadline: a
//! request is repeated for as long as its failure may pass, and the caller decides how long to wait.

use std::ops::Deref;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use client::Client;
use client::disk_cache::DiskCache;
use common::random::Random;
use common::retry::Schedule;
use common::shutdown::Shutdown;
use common::task;
use common::time::{Clock, Instant};
use futures::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use proto::error::ErrorCode;
use proto::mounts::{CHOSEN_NUMBER_MIN, v1 as wire};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Notify, Semaphore, watch};

use crate::data::staging::Staging;
use crate::error::{Errno, Error, PASSING, Result};
use crate::options::Options;
use crate::state::State;
use crate::state::node::{EntryName, Location, NodeId};
use crate::state::policy::Policy;

const RETRIES: Schedule =
    Schedule { first: Duration::from_millis(50), longest: Duration::from_secs(1), tries_max: u32::MAX };

/// Longer than the supernodes work on a request.
const LATE_EFFECT_PERIOD: Duration = Duration::from_secs(60);

const MISSING_OUTCOMES: Error = Error::new(Errno::IO, "the supernode did not return one outcome per change");

/// The caches of the kernel. Each method begins its work at once, so its future need not be polled. The work may not
/// end until other calls have been answered.
pub trait KernelCache: Send + Sync {
    /// Drops the pages and the attributes of a file.
    fn forget_content(&self, node: NodeId) -> BoxFuture<'static, ()>;
    fn forget_names(&self, entries: Vec<EntryName>) -> BoxFuture<'static, ()>;
}

/// A mounted directory. Its methods correspond to the requests of FUSE, and must run inside a tokio runtime.
#[derive(Clone)]
pub struct Filesystem(pub(crate) Arc<Shared>);

pub struct Shared {
    pub(crate) id: u64,
    pub(crate) options: Options,
    pub(crate) client: Client,
    pub(crate) clock: Clock,
    pub(crate) random: Random,
    pub(crate) state: Mutex<State>,
    pub(crate) staging: Arc<Staging>,
    pub(crate) cache: DiskCache,
    pub(crate) kernel: OnceLock<Arc<dyn KernelCache>>,
    /// One permit per MiB of the chunks that are being sent.
    pub(crate) chunk_memory: Arc<Semaphore>,
    /// One permit per byte of the small versions that open files keep in memory.
    pub(crate) base_memory: Arc<Semaphore>,
    /// Held while memory is spilled.
    pub(crate) spilling: tokio::sync::Mutex<()>,
    /// Held while files are copied to the recovery directory.
    pub(crate) rescuing: tokio::sync::Mutex<()>,
    /// Wakes the task that renews the registration, so that `dbfs status` shows a rescued file at once.
    pub(crate) rescued: Notify,
    /// Wakes the task that sends the queue.
    pub(crate) queued: Notify,
    /// The number of the last round that has ended.
    pub(crate) rounds: watch::Sender<u64>,
    /// The number of tasks that publish or rescue files.
    pub(crate) tasks: watch::Sender<usize>,
    /// Wakes the programs that wait for a lock.
    pub(crate) unlocked: Notify,
    /// Held while the mount asks for a delegation, so that a poll can tell which grants the mount has missed.
    pub(crate) requesting: tokio::sync::Mutex<()>,
    /// Wakes the calls and loops that wait for a delegation, or for the end of a pause of the queue.
    pub(crate) delegations_changed: Notify,
    /// Wakes the task that stores deferred creations.
    pub(crate) deferred: Notify,
    pub(crate) shutdown: Shutdown,
}

impl Deref for Filesystem {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.0
    }
}

impl Filesystem {
    /// The id under which the supernodes know this mount.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// The state, unless the mount has failed.
    pub(crate) fn working_state(&self) -> Result<MutexGuard<'_, State>> {
        let state = self.state.lock();
        match &state.failure {
            Some(failure) => Err(Error::formatted(Errno::IO, format!("the mount has failed: {failure}"))),
            None => Ok(state),
        }
    }

    /// Like [`Filesystem::working_state`], for a call that changes something.
    pub(crate) fn writable_state(&self) -> Result<MutexGuard<'_, State>> {
        if self.options.read_only {
            return Err(Error::new(Errno::ROFS, "the mount is read-only"));
        }
        Some(self.working_state()?).filter(|state| !state.is_closed).ok_or(Error::new(Errno::IO, "the mount is ending"))
    }

    /// Like [`Filesystem::writable_state`], for a call that begins a change of the node `id` or of its entries.
    pub(crate) fn state_to_change(&self, id: NodeId) -> Result<MutexGuard<'_, State>> {
        let mut state = self.writable_state()?;
        if state.tree.node(id)?.is_in_snapshot {
            return Err(Error::new(Errno::ROFS, "a snapshot is read-only"));
        }
        Ok(state)
    }

    /// `Tree::policy`, for a caller that has not locked the state.
    pub(crate) fn policy(&self, id: NodeId) -> Policy {
        self.state.lock().tree.policy(id)
    }

    /// `Tree::common_policy`, for a caller that has not locked the state.
    pub(crate) fn common_policy(&self, first: NodeId, others: impl IntoIterator<Item = NodeId>) -> Policy {
        self.state.lock().tree.common_policy(first, others)
    }

    /// Identifies this mount as the writer of `target`.
    pub(crate) fn describe_write(&self, target: Option<wire::Target>) -> wire::MountWrite {
        wire::MountWrite { mount_id: self.id, exclusive: self.options.exclusive, target, in_place: true }
    }

    /// A number from the range that the supernodes never assign.
    pub(crate) fn choose_number(&self) -> u64 {
        CHOSEN_NUMBER_MIN + self.random.below(CHOSEN_NUMBER_MIN)
    }

    pub(crate) fn now(&self) -> Instant {
        self.clock.now()
    }

    /// The time of a change, in nanoseconds since 1970. No two changes get the same time.
    pub(crate) fn next_time(&self, state: &mut State) -> i64 {
        let wall = proto::mounts::nanos(self.clock.wall().as_millis());
        // After the clock was set back, follow it instead of staying in the future.
        let is_close = (0..1_000_000).contains(&(state.last_nanos - wall));
        state.last_nanos = if is_close { state.last_nanos + 1 } else { wall };
        state.last_nanos
    }

    /// Repeats `attempt` while it fails with [`PASSING`].
    pub(crate) async fn retry<T, F: Future<Output = Result<T>>>(&self, attempt: impl Fn() -> F) -> Result<T> {
        let mut backoff = RETRIES.start();
        loop {
            match attempt().await {
                Err(Error { errno: PASSING, .. }) => {}
                outcome => return outcome,
            }
            self.clock.sleep(backoff.next(&self.random, Duration::ZERO).unwrap_or(RETRIES.longest)).await;
        }
    }

    /// Repeats a request that is safe to repeat until it has an outcome.
    pub(crate) async fn call<'a, T>(&self, request: impl Fn() -> BoxFuture<'a, Result<T, client::Error>>) -> Result<T> {
        self.retry(|| {
            let reply = request();
            async { reply.await.map_err(|error| self.to_error(&error)) }
        })
        .await
    }

    /// Converts and logs the failure of a request. The loss of its lease fails the mount.
    pub(crate) fn to_error(&self, cause: &client::Error) -> Error {
        let error = Error::from(cause);
        let text = error.reason();
        let has_lost_lease = cause.error_code() == ErrorCode::LeaseLost;
        match error.errno {
            _ if has_lost_lease && self.options.exclusive => self.fail_with(text.to_owned(), true),
            // The next renewal registers the mount again.
            _ if has_lost_lease => return error.with_errno(PASSING),
            Errno::NOENT | Errno::EXIST | Errno::NOTEMPTY | Errno::STALE => tracing::debug!(error = text, "refused"),
            PASSING => tracing::warn!(error = text, "a request failed; retrying"),
            _ => tracing::warn!(error = text, code = cause.code(), hint = cause.hint(), "a request was refused"),
        }
        error
    }

    /// Asks for the entry at `place`. With a `number` other than 0, asks for that file, wherever it is now.
    pub(crate) fn lookup_request(&self, place: &wire::Place, number: u64) -> wire::LookupRequest {
        wire::LookupRequest {
            place: Some(place.clone()),
            number,
            in_place: true,
            mount_id: self.id,
            ..Default::default()
        }
    }

    pub(crate) async fn ask(&self, place: &wire::Place, with_content: bool) -> Result<wire::LookupReply> {
        let request = || wire::LookupRequest { with_content, ..self.lookup_request(place, 0) };
        self.call(|| self.client.mounts().lookup(request())).await
    }

    /// Like [`Filesystem::ask`], but follows a file that has moved.
    pub(crate) async fn ask_for_file(&self, at: &Location, with_content: bool) -> Result<wire::LookupReply> {
        let request = || wire::LookupRequest { with_content, ..self.lookup_request(&at.place, at.number) };
        self.call(|| self.client.mounts().lookup(request())).await
    }

    /// Applies `changes` exactly once (P4), and returns their outcomes.
    pub(crate) fn send(&self, changes: Vec<wire::Change>) -> BoxFuture<'_, Result<Vec<Outcome>>> {
        Box::pin(async move {
            let count = changes.len();
            let request = wire::ChangeFilesRequest {
                mount_id: self.id,
                exclusive: self.options.exclusive,
                changes,
                in_place: true,
            };
            let key = self.call(|| Box::pin(self.client.upload_key())).await?;
            let attempt = || async {
                match self.client.mounts().change(key, request.clone()).await {
                    Ok(outcomes) if outcomes.len() == count => Ok(outcomes),
                    Err(error) if error.error_code() != ErrorCode::KeyExpired => Err(self.to_error(&error)),
                    Err(expired) => Err(Error::from(&expired).with_errno(Errno::IO)),
                    Ok(_) => Err(MISSING_OUTCOMES),
                }
            };
            let mut unknown = UnknownOutcome(Some(self));
            self.retry(attempt).await.inspect(|_| unknown.0 = None)
        })
    }

    /// Like [`Filesystem::send`], for one change.
    pub(crate) async fn send_one(&self, time_nanos: i64, action: wire::change::Action) -> Result<Outcome> {
        self.send(vec![wire::Change { time_nanos, action: Some(action) }]).await?.pop().ok_or(MISSING_OUTCOMES)
    }

    /// Like [`Filesystem::send_one`], but a refusal is an error.
    pub(crate) async fn change(&self, time_nanos: i64, action: wire::change::Action) -> Result<()> {
        self.change_with_outcome(time_nanos, action).await.map(drop)
    }

    pub(crate) async fn change_with_outcome(
        &self,
        time_nanos: i64,
        action: wire::change::Action,
    ) -> Result<wire::Outcome> {
        let attempt =
            || async { self.send_one(time_nanos, action.clone()).await?.map_err(|error| self.to_error(&error)) };
        self.retry(attempt).await
    }

    /// Waits for `request`, which changes these entries. If it is dropped or its outcome stays unknown, the next lookup
    /// of each entry asks the supernodes, even if the cache is trusted.
    pub(crate) async fn change_names<T>(
        &self,
        entries: &[&EntryName],
        request: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let mut unknown = UnknownEntries { filesystem: self, entries };
        let outcome = request.await;
        if !matches!(outcome, Err(Error { errno: Errno::IO, .. })) {
            unknown.entries = &[];
        }
        outcome
    }

    /// Starts `work` in a task that [`Filesystem::close`] waits for. The returned future need not be polled.
    pub(crate) fn spawn<T: Send + 'static, F: Future<Output = Result<T>> + Send + 'static>(
        &self,
        work: impl FnOnce(Self) -> F,
    ) -> BoxFuture<'static, Result<T>> {
        let filesystem = self.clone();
        let work = Box::pin(work(self.clone()));
        self.tasks.send_modify(|count| *count += 1);
        let task = task::spawn(async move {
            let outcome = filesystem.shutdown.guard(work).await;
            filesystem.tasks.send_modify(|count| *count -= 1);
            outcome.unwrap_or(Err(Error::STOPPED))
        });
        Box::pin(async { task.await.unwrap_or(Err(Error::STOPPED)) })
    }

    /// Marks a change of the node as in flight until the result is dropped.
    pub(crate) fn begin_change(&self, state: &mut State, id: NodeId) -> ChangeInFlight {
        state.tree.hold(id);
        state.tree.node(id).map(|node| node.changes_in_flight += 1).ok();
        ChangeInFlight { filesystem: self.clone(), id }
    }

    /// Makes the mount notify `kernel` of outdated names and content. Only the first call has an effect.
    pub fn set_kernel(&self, kernel: Arc<dyn KernelCache>) {
        self.kernel.set(kernel).ok();
    }

    pub(crate) fn kernel(&self) -> &dyn KernelCache {
        self.kernel.get().map_or(&NoKernel, |kernel| &**kernel)
    }

    /// Makes the kernel drop a name soon.
    pub(crate) fn forget_name_in_kernel(&self, entry: EntryName) {
        drop(self.kernel().forget_names(vec![entry]));
    }
}

struct NoKernel;

impl KernelCache for NoKernel {
    fn forget_content(&self, _: NodeId) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }

    fn forget_names(&self, _: Vec<EntryName>) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }
}

pub(crate) type Outcome = Result<wire::Outcome, client::Error>;

/// A change that was built while the state was locked, and is sent afterwards.
pub(crate) struct PreparedChange {
    pub(crate) time: i64,
    pub(crate) action: wire::change::Action,
    /// The nodes that it affects.
    pub(crate) _in_flight: Vec<ChangeInFlight>,
}

/// Must not be dropped while the state is locked.
pub(crate) struct ChangeInFlight {
    filesystem: Filesystem,
    id: NodeId,
}

impl Drop for ChangeInFlight {
    fn drop(&mut self) {
        let state = &mut *self.filesystem.state.lock();
        if state.tree.is_disowned(self.id) {
            self.filesystem.give_up_delegations(state);
        }
        let tree = &mut state.tree;
        tree.node(self.id).map(|node| node.changes_in_flight -= 1).ok();
        tree.mark_changed(self.id);
        tree.release_to_cache(self.id);
    }
}

/// Stops the use of delegations while a change that has had no answer may still take effect.
struct UnknownOutcome<'a>(Option<&'a Filesystem>);

impl Drop for UnknownOutcome<'_> {
    fn drop(&mut self) {
        if let Some(filesystem) = self.0 {
            let state = &mut *filesystem.state.lock();
            state.tree.delegations.blocked_until = filesystem.now() + LATE_EFFECT_PERIOD;
            filesystem.give_up_delegations(state);
        }
    }
}

struct UnknownEntries<'a> {
    filesystem: &'a Filesystem,
    entries: &'a [&'a EntryName],
}

impl Drop for UnknownEntries<'_> {
    fn drop(&mut self) {
        for &entry in self.entries {
            self.filesystem.state.lock().tree.forget_entry(entry.parent, &entry.name);
            self.filesystem.forget_name_in_kernel(entry.clone());
        }
    }
}

/// Runs local disk I/O on a thread that may block.
pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> std::io::Result<T> + Send + 'static,
) -> Result<T> {
    // Boxed, so that callers with the same output share Tokio's task code.
    let work: Box<dyn FnOnce() -> std::io::Result<T> + Send> = Box::new(work);
    let outcome = match Handle::current().runtime_flavor() {
        // A simulation is deterministic only while the whole mount runs on its thread.
        RuntimeFlavor::CurrentThread => work(),
        _ => tokio::task::spawn_blocking(work).await.map_err(|_| Error::STOPPED)?,
    };
    outcome.map_err(|error| {
        let errno = match error.kind() {
            std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => Errno::NOSPC,
            _ => {
                tracing::error!(%error, "cannot use the mount's local directory");
                Errno::IO
            }
        };
        Error::formatted(errno, format!("cannot use the mount's local directory: {error}"))
    })
}
