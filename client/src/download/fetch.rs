//! Reads a part of one chunk from any copy that can serve it.
//!
//! Invariant (P3): a block is passed on only if it matches the checksum computed when it was written. Blocks are passed
//! on in order and without gaps. If a copy fails partway, the read continues from that point with another copy, so a
//! chunk is readable as long as each block is intact in some copy, in any cluster. A bad copy is reported once per
//! chunk, to its own cluster.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::error::Kind;
use common::ids::{ClusterId, NodeId};
use common::path::RemotePath;
use common::retry::Schedule;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use proto::bulk::error::Error as DataError;
use proto::bulk::ranking;
use proto::error::ErrorCode;
use tokio::sync::mpsc;

use super::cached::CacheCollector;
use super::manifest::{Chunk, ChunkCopy, CopyId, Version};
use super::race::{Frame, Race, Search};
use super::range::{Extent, trim};
use crate::busy_backoff::{BusyBackoff, is_busy};
use crate::error::{BadCopy, Error};
use crate::progress::Progress;
use crate::routing::{NodeProblem, Router};
use crate::settings::Seams;

/// The number of frames that are fetched ahead of the receiver.
const FRAMES_AHEAD_MAX: usize = 2;
/// The maximum number of bad copies in one report.
const BAD_COPIES_MAX: usize = 1000;
/// The retry schedule of a chunk. Each round tries all copies, and after the last round the chunk counts as unreadable.
/// Between two rounds the client requests the manifest again, because repair moves copies. Busy nodes have a separate
/// limit, [`BusyBackoff`]. Progress resets the round count.
const ROUNDS: Schedule = Schedule { first: Duration::from_millis(100), longest: Duration::from_secs(1), tries_max: 4 };
/// The maximum number of times that expired grants are renewed without progress in between.
const RENEWALS_MAX: u32 = 8;

/// Whether the failure is temporary: the node is busy, is restarting, or has not received the newest leader's keys yet.
/// Such a failure does not mean that the copy is bad.
pub(super) fn is_transient(error: &DataError) -> bool {
    let restarts = matches!(error, DataError::Refused { goodbye, .. } if goodbye.kind == Kind::Retry);
    restarts || is_busy(error)
}

/// Whether the fault lies with the copy, and not with its node or the network. If so, the copy is reported so that its
/// node verifies it.
fn is_copy_fault(error: &DataError) -> bool {
    match error {
        DataError::Corrupt { .. } => true,
        // A dropped copy is reported as `Conflict`.
        DataError::Failed(failure) => {
            matches!(failure.kind, Kind::NotFound | Kind::Conflict | Kind::Corrupt)
                || failure.code == ErrorCode::DiskFailed
        }
        _ => false,
    }
}

fn bad_copy(chunk: &Chunk, copy: &ChunkCopy, kind: Kind, reason: String) -> BadCopy {
    BadCopy { chunk: chunk.index, node: copy.target.node, name: copy.name.clone(), kind, reason }
}

fn is_corrupt((_, copy): &(CopyId, BadCopy)) -> bool {
    copy.kind == Kind::Corrupt
}

/// Why a chunk could not be read.
pub(crate) struct ReadFailure {
    pub(crate) error: Error,
    /// The copies that failed for a reason other than corruption.
    pub(super) unavailable: Vec<CopyId>,
}

impl From<Error> for ReadFailure {
    fn from(error: Error) -> Self {
        Self { error, unavailable: Vec::new() }
    }
}

/// The bytes of a range, and the copies that sent them.
type FetchedRange = (Vec<Bytes>, Vec<ChunkCopy>);

/// The context that all fetches of one download share.
#[derive(Clone)]
pub(super) struct Fetcher {
    pub(super) version: Arc<Version>,
    pub(super) progress: Progress,
    pub(super) reader: CopyReader,
}

/// Reads chunks from their copies and remembers bad copies. Clones share the list of bad copies.
#[derive(Clone)]
pub(crate) struct CopyReader {
    pub(super) router: Arc<Router>,
    /// The path of the file, for errors.
    path: RemotePath,
    progress: Progress,
    bad: Arc<Mutex<Vec<(CopyId, BadCopy)>>>,
    /// The version, which other clusters may store too. `None` for the chunks of an open upload.
    version: Option<Arc<Version>>,
    collector: Option<CacheCollector>,
    /// Whether to use all [`ROUNDS`] even if a block is corrupt in every copy.
    retries_damage: bool,
}

impl Fetcher {
    pub(super) fn new(version: Arc<Version>, progress: Progress, collector: Option<CacheCollector>) -> Self {
        let reader = CopyReader {
            collector,
            version: Some(Arc::clone(&version)),
            ..CopyReader::new(&version.router, &version.path, progress.clone())
        };
        Self { reader, version, progress }
    }

    /// Returns a fetcher that fails without retrying if a block is corrupt in every copy.
    pub(super) fn without_corruption_retries(&self) -> Self {
        Self { reader: CopyReader { retries_damage: false, ..self.reader.clone() }, ..self.clone() }
    }

    /// Every copy that was corrupt or unreachable.
    pub(super) fn bad_copies(&self) -> Vec<BadCopy> {
        self.reader.bad.lock().iter().map(|(_, bad)| bad.clone()).collect()
    }

    /// Returns a channel and a future that sends the frames of `wanted` (relative to the chunk) to it. Skips copies in
    /// `distrusted`. The future resolves to the copies that sent data.
    pub(super) fn fetch(
        &self,
        chunk: Arc<Chunk>,
        wanted: Extent,
        distrusted: Vec<CopyId>,
    ) -> (mpsc::Receiver<Frame>, impl Future<Output = Result<Vec<ChunkCopy>, ReadFailure>> + Send + use<>) {
        let (out, frames) = mpsc::channel(FRAMES_AHEAD_MAX);
        let (reader, version) = (self.reader.clone(), Arc::clone(&self.version));
        let work = async move {
            let locate = |chunk| locate_again(&version, chunk);
            let is_preferred = version.holders.best(&[]).is_none_or(|best| best.id == chunk.cluster.id);
            let has_failed = chunk.cluster.recent_failure(version.router.settings.seams.clock.now()).is_some();
            let chunk = if has_failed && !is_preferred {
                version.locate_elsewhere(&chunk, vec![chunk.cluster.id]).await.unwrap_or(chunk)
            } else {
                chunk
            };
            reader.read_range(chunk, wanted, &distrusted, &out, locate).await
        };
        (frames, work)
    }

    /// Like [`Fetcher::fetch`], but collects the frames.
    pub(super) fn fetch_to_memory(
        &self,
        chunk: Arc<Chunk>,
        wanted: Extent,
    ) -> BoxFuture<'static, Result<FetchedRange, Error>> {
        let (frames, work) = self.fetch(chunk, wanted, Vec::new());
        Box::pin(async move {
            let (served, frames) = tokio::join!(work, collect_frames(frames));
            Ok((frames, served.map_err(|failure| failure.error)?))
        })
    }
}

/// Receives frames until their sender is dropped.
pub(crate) async fn collect_frames(mut frames: mpsc::Receiver<Frame>) -> Vec<Bytes> {
    let mut all = Vec::new();
    while let Some(frame) = frames.recv().await {
        all.push(frame.bytes);
    }
    all
}

/// Requests the chunk's current copies and grants. If no server answers, returns `chunk` unchanged.
async fn locate_again(version: &Version, chunk: Arc<Chunk>) -> Result<Arc<Chunk>, Error> {
    match version.page(chunk.index, 1).await {
        Ok(page) => match page.chunks.into_iter().next() {
            Some(fresh) if fresh.digest == chunk.digest => Ok(fresh),
            _ => Err(Error::protocol("a different manifest for the same version")),
        },
        Err(error) if error.kind().is_passing() => Ok(chunk),
        Err(error) => Err(error),
    }
}

impl CopyReader {
    pub(crate) fn new(router: &Arc<Router>, path: &RemotePath, progress: Progress) -> Self {
        let (router, path) = (Arc::clone(router), path.clone());
        Self { router, path, progress, bad: Arc::default(), version: None, collector: None, retries_damage: true }
    }

    /// Whether a cluster other than the chunk's is known to store the version.
    pub(super) fn has_other_cluster(&self, chunk: &Chunk) -> bool {
        self.version.as_ref().is_some_and(|version| version.holders.best(&[chunk.cluster.id]).is_some())
    }

    /// Sends the range `wanted` of the chunk to `out`. Calls `locate` between two rounds to refresh the locations of
    /// the copies.
    pub(super) async fn read_copies<L>(
        &self,
        chunk: Arc<Chunk>,
        wanted: Extent,
        distrusted: &[CopyId],
        out: &mpsc::Sender<Frame>,
        locate: impl Fn(Arc<Chunk>) -> L,
    ) -> Result<Vec<ChunkCopy>, ReadFailure>
    where
        L: Future<Output = Result<Arc<Chunk>, Error>>,
    {
        let settings = &self.router.settings;
        let seams = &settings.seams;
        let (mut chunk, mut left) = (chunk, wanted);
        let mut served: Vec<ChunkCopy> = Vec::new();
        let mut bad: Vec<(CopyId, BadCopy)> = Vec::new();
        let original = Arc::clone(&chunk);
        let search = |tried| self.search_other_clusters(&original, tried, distrusted);
        let mut rounds = ROUNDS.start();
        let mut busy = BusyBackoff::new();
        let mut renewals = 0;
        let mut progressed = seams.clock.now();
        loop {
            let copies = self.rank_copies(&chunk, distrusted, seams);
            let mut race = Race::new(&self.router, &chunk, copies, &search);
            let (mut is_stale, mut asked_to_wait) = (false, None);
            while let Some((copy, received)) = race.next(left).await {
                let error = match received {
                    Ok(frame) => {
                        rounds.reset();
                        busy.record_progress();
                        progressed = seams.clock.now();
                        renewals = 0;
                        if served.iter().all(|known| known.id() != copy.id()) {
                            // Another cluster had to serve this chunk, so avoid the original cluster for later chunks.
                            // The exception is a corrupt copy, which says nothing about the cluster's other chunks.
                            if copy.cluster.id != chunk.cluster.id && !bad.iter().any(is_corrupt) {
                                chunk.cluster.record_failure(seams.clock.now());
                            }
                            served.push(copy);
                        }
                        self.forward_frame(frame, &mut left, out).await?;
                        if left.length() == 0 {
                            race.finish().await;
                            return Ok(served);
                        }
                        continue;
                    }
                    Err(error) => error,
                };
                if error.kind() == Kind::Stale && renewals < RENEWALS_MAX {
                    is_stale = true;
                    renewals += 1;
                    break;
                }
                self.router.waits.report(progressed, "read a chunk", &error);
                if is_transient(&error) {
                    asked_to_wait = asked_to_wait.max(Some(error.retry_after()));
                }
                bad.retain(|(known, _)| *known != copy.id());
                bad.push((copy.id(), self.report_failure(&chunk, &copy, &error)));
            }
            if !is_stale {
                let wait = match asked_to_wait {
                    Some(floor) => busy.next_delay(settings, floor),
                    None if !self.retries_damage && bad.iter().all(is_corrupt) => None,
                    None => rounds.next(&seams.random, Duration::ZERO),
                };
                let Some(wait) = wait else { return Err(self.unreadable(chunk.index, bad)) };
                seams.clock.sleep(wait).await;
            }
            chunk = locate(chunk).await?;
        }
    }

    /// Looks for copies of `chunk` in a cluster outside `tried`.
    fn search_other_clusters<'a>(
        &'a self,
        chunk: &'a Chunk,
        tried: Vec<ClusterId>,
        distrusted: &'a [CopyId],
    ) -> Search<'a> {
        Box::pin(async move {
            let found = self.version.as_ref()?.locate_elsewhere(chunk, tried).await?;
            Some((found.cluster.id, self.rank_copies(&found, distrusted, &self.router.settings.seams)))
        })
    }

    fn unreadable(&self, index: u32, bad: Vec<(CopyId, BadCopy)>) -> ReadFailure {
        let unavailable = bad.iter().filter(|copy| !is_corrupt(copy)).map(|(id, _)| *id).collect();
        let bad = bad.into_iter().map(|(_, copy)| copy).collect();
        ReadFailure { error: Error::ChunkNotReadable { path: self.path.clone(), index, bad }, unavailable }
    }

    /// Sends the part of `frame` that lies within `left`, and advances `left` past it.
    pub(super) async fn forward_frame(
        &self,
        frame: Frame,
        left: &mut Extent,
        out: &mpsc::Sender<Frame>,
    ) -> Result<(), Error> {
        let trimmed = trim(frame.offset, frame.bytes.len(), *left);
        let Some((offset, range)) = trimmed.filter(|(offset, _)| *offset == left.start) else {
            return Ok(());
        };
        let bytes = frame.bytes.slice(range);
        let length = bytes.len() as u64;
        self.router.throttle.acquire(length).await;
        if let Some(collector) = &self.collector {
            collector.add(offset, &bytes);
        }
        out.send(Frame { offset, bytes }).await.map_err(|_| Error::Interrupted)?;
        self.progress.record_transferred(length);
        left.start += length;
        Ok(())
    }

    /// Orders the copies for reading: stored before suspect, reachable before unreachable, near before far. All clients
    /// break ties in the same way, so that one node serves the chunk from memory. For a hot chunk (one with extra
    /// copies), ties are broken at random instead. Read caches keep the order of the home cluster's reply. An equal
    /// copy comes first if its node is expected to answer much sooner.
    fn rank_copies(&self, chunk: &Chunk, distrusted: &[CopyId], seams: &Seams) -> Vec<ChunkCopy> {
        let avoided = chunk.cluster.avoided_nodes(NodeProblem::Late, seams.clock.now());
        let has_extra_copies = chunk.copies.len() > chunk.copies_wanted as usize;
        let position = |copy: &ChunkCopy| match has_extra_copies {
            true => seams.random.number(),
            false => ranking::position(copy.attempt, copy.target.node),
        };
        let mut ranked: Vec<(u8, (u8, u64), &ChunkCopy)> = chunk
            .copies
            .iter()
            .filter(|copy| !distrusted.contains(&copy.id()))
            .map(|copy| {
                let preference = if chunk.is_routed { (0, 0) } else { (self.distance(copy), position(copy)) };
                (copy.penalty(&avoided), preference, copy)
            })
            .collect();
        ranked.sort_by_key(|(rank, preference, _)| (*rank, *preference));
        let class = |(rank, (distance, _), _): &(u8, (u8, u64), &ChunkCopy)| (*rank, *distance);
        if !chunk.is_routed
            && let Some(equal) = ranked.chunk_by_mut(|one, other| class(one) == class(other)).next()
        {
            let nodes: Vec<NodeId> = equal.iter().map(|(_, _, copy)| copy.target.node).collect();
            let soonest = chunk.cluster.health.choose_for_read(&nodes, &seams.random, seams.clock.now());
            equal.swap(0, soonest);
        }
        ranked.into_iter().map(|(_, _, copy)| copy.clone()).collect()
    }

    /// 0 for a copy on the client's machine, 1 on the host of the node that the client first connected to, 2 in that
    /// node's zone, and 3 for any other.
    fn distance(&self, copy: &ChunkCopy) -> u8 {
        if !copy.host.is_empty() && self.router.settings.host == copy.host {
            return 0;
        }
        let distance = self.router.with_home(|home| match home.location.name == copy.cluster.name {
            true if home.host == copy.host => 1,
            true if home.zone == copy.zone => 2,
            _ => 3,
        });
        distance.unwrap_or(3)
    }

    pub(super) fn report_failure(&self, chunk: &Chunk, copy: &ChunkCopy, error: &DataError) -> BadCopy {
        self.progress.record_retry();
        let bad = bad_copy(chunk, copy, error.kind(), common::error::chain(error));
        tracing::warn!(
            chunk = chunk.index,
            cluster = %copy.cluster.name,
            node = %bad.node,
            reason = %bad.reason,
            "cannot read a copy of the chunk"
        );
        let out_of_reach =
            matches!(error, DataError::Connect { .. } | DataError::Timeout { .. } | DataError::WrongNode { .. });
        if out_of_reach {
            copy.cluster.avoid(&copy.target, NodeProblem::Down, self.router.settings.seams.clock.now());
        }
        // Only replicas and fragments are reported. A node repairs its read cache by itself.
        let is_cache = copy.is_from_tier || chunk.is_routed && copy.cluster.id == chunk.cluster.id;
        if !is_cache && !is_transient(error) && self.record_bad_copy(copy.id(), bad.clone()) && is_copy_fault(error) {
            self.router.report_copy(&copy.cluster, &copy.grant);
        }
        bad
    }

    /// Records the copies in `served` as bad: their blocks had valid checksums, but the chunk's digest did not match.
    /// The caller must not read the chunk from these copies again.
    pub(crate) fn report_digest_mismatch(&self, chunk: &Chunk, served: &[ChunkCopy]) {
        for copy in served {
            let reason = "the chunk's digest does not match the manifest".to_owned();
            self.record_bad_copy(copy.id(), bad_copy(chunk, copy, Kind::Corrupt, reason));
        }
    }

    /// Records a bad copy. Returns true if it was not recorded before.
    fn record_bad_copy(&self, id: CopyId, bad: BadCopy) -> bool {
        let mut all = self.bad.lock();
        let known = all.iter().any(|(known_id, known)| known.chunk == bad.chunk && *known_id == id);
        if !known && all.len() < BAD_COPIES_MAX {
            all.push((id, bad));
        }
        !known
    }
}
