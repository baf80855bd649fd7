//! Resolves the version to read and the locations of its chunks.
//!
//! Invariant: a download reads only the bytes of the version that it resolved first, even if the file is replaced.
//! Manifests are immutable. Only the locations of copies and their grants change, and the client requests them again
//! after a failed read.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use common::digest;
use common::error::Kind;
use common::ids::{AttemptId, ClusterId, Digest, NodeId, VersionId};
use common::path::RemotePath;
use common::units::CHUNK_BYTES_MAX;
use futures::FutureExt;
use futures::future::BoxFuture;
use proto::BATCHED_FILE_BYTES_MAX;
use proto::bulk::dial::Target;
use proto::erasure::{Code, Fragment};
use proto::files::v1 as files;
use proto::names::v1 as names;
use proto::overlay::v1 as overlay;

use super::holders::Holders;
use super::options::DownloadOptions;
use super::outdated;
use super::range::Extent;
use super::replica_state::ReplicaState;
use super::window::Window;
use crate::error::Error;
use crate::model::{Entry, EntryKind, NodeState};
use crate::routing::{CallSpec, Cluster, Router};
use crate::ticket::{HintedReplica, Ticket, TicketCache, stored_version};

/// The `patch_bytes_max` with which a read begins. It is small, because the request may be one of a batch.
pub const FIRST_WINDOW_BYTES: u32 = 16 << 10;
/// The servers' limit on the number of chunks in one manifest page.
pub(super) const PAGE_CHUNKS_MAX: u32 = 1024;
/// How long a read waits for another cluster's manifest before it retries the copies that it knows.
const OTHER_CLUSTER_WAIT: Duration = Duration::from_secs(5);
/// Replaces [`OTHER_CLUSTER_WAIT`] if the other clusters have failed recently.
const FAILED_CLUSTER_WAIT: Duration = Duration::from_secs(1);
/// The timeout for asking the home cluster to find chunks elsewhere. The home cluster may have to wait for clusters
/// that do not answer.
const ROUTE_TIMEOUT: Duration = Duration::from_secs(5);

/// A resolved version, or one part of it. `entry` describes the whole version, and the other fields describe the part.
pub(super) struct Version {
    pub(super) router: Arc<Router>,
    pub(super) entry: Entry,
    pub(super) path: RemotePath,
    /// This part's offset in the file, if the version has several parts or has patches.
    pub(super) part: Option<u64>,
    pub(super) version: VersionId,
    /// The version under which the clusters store the content. A copy has that of its source.
    pub(super) stored_version: VersionId,
    pub(super) size: u64,
    pub(super) digest: Digest,
    /// The whole content, if the supernodes store it inline or it was fetched ahead. No manifest is read in that case.
    pub(super) content: Option<Bytes>,
    /// Whether the content is lost, and no cluster has any chunk of it.
    pub(super) is_gone: bool,
    pub(super) holders: Holders,
    pub(super) replica: Option<HintedReplica>,
    /// Whether the part is only the stored content below patches. It may then be shorter or longer than the file.
    pub(super) has_patches: bool,
    /// The patches of the reply, until they are taken.
    window: Option<Arc<Window>>,
    lineage: u64,
    /// Set once a renewal of the ticket has found another part. Shared with the copies of this value.
    is_outdated: Arc<AtomicBool>,
    pub(super) ticket: TicketCache,
}

/// Consecutive chunks of a version.
pub(super) struct Page {
    pub(super) cluster: Arc<Cluster>,
    pub(super) chunk_bytes: u64,
    pub(super) chunk_count: u32,
    /// Whether the cluster lets an update reuse unchanged chunks.
    pub(super) shares_chunks: bool,
    pub(super) chunks: Vec<Arc<Chunk>>,
}

/// A chunk with the locations of its copies.
pub(crate) struct Chunk {
    pub(crate) index: u32,
    /// The chunk's offset in the file.
    pub(crate) offset: u64,
    pub(crate) length: u64,
    pub(crate) digest: Digest,
    pub(crate) attempt: AttemptId,
    pub(crate) copies: Vec<ChunkCopy>,
    pub(crate) copies_wanted: u32,
    pub(crate) cluster: Arc<Cluster>,
    /// Whether `copies` are read caches of the home cluster, which fetch the chunk on a miss.
    pub(super) is_routed: bool,
    /// Set if the chunk is stored as fragments. `copies` are then nodes that decode it.
    pub(super) code: Option<Code>,
    /// The copies of the fragments, each with its fragment's number.
    pub(super) fragments: Vec<(u32, ChunkCopy)>,
}

impl Chunk {
    pub(super) fn fragment_copies(&self) -> impl Iterator<Item = &ChunkCopy> {
        self.fragments.iter().map(|(_, copy)| copy)
    }
}

/// A copy of a chunk on one node.
#[derive(Clone)]
pub(crate) struct ChunkCopy {
    pub(crate) target: Target,
    pub(crate) name: String,
    pub(crate) host: String,
    pub(crate) zone: String,
    pub(crate) state: ReplicaState,
    pub(crate) node_state: NodeState,
    /// The cluster has found that the node's data port or the copy's disk does not respond.
    is_unresponsive: bool,
    pub(crate) grant: Bytes,
    /// The node has no replica, but reads the chunk from a tier or from fragments.
    pub(super) is_from_tier: bool,
    pub(super) cluster: Arc<Cluster>,
    /// The attempt id is kept per copy, because each cluster stores the chunk under its own id.
    pub(super) attempt: AttemptId,
}

/// Identifies a copy of a given chunk. Node ids are unique only within a cluster. The flag is `is_from_tier`, because
/// one node can offer both its replica and the tier's copy.
pub(crate) type CopyId = (ClusterId, NodeId, bool);

impl ChunkCopy {
    pub(crate) fn id(&self) -> CopyId {
        (self.cluster.id, self.target.node, self.is_from_tier)
    }

    /// 0 for a stored copy on a responsive node; higher for a copy that is less likely to be readable.
    pub(super) fn penalty(&self, avoided: &[NodeId]) -> u8 {
        let doubtful = self.state != ReplicaState::Stored;
        let silent =
            self.is_unresponsive || matches!(self.node_state, NodeState::Suspect | NodeState::Dead | NodeState::Gone);
        u8::from(doubtful) + 2 * u8::from(silent) + 4 * u8::from(avoided.contains(&self.target.node))
    }
}

/// Resolves `version` of the file at `path`, or the current version. If it has several parts, returns the first.
pub(super) async fn find(
    router: &Arc<Router>,
    path: &RemotePath,
    version: Option<VersionId>,
) -> Result<Version, Error> {
    resolve(router, path, resolve_request(path, version, 0)).await
}

/// Like [`find`], with the caller's `request` for `path`.
pub(super) async fn resolve(
    router: &Arc<Router>,
    path: &RemotePath,
    request: names::ResolveRequest,
) -> Result<Version, Error> {
    let version = request.version.map(VersionId::new);
    let found = Version::from_first_reply(router, path, &router.resolve(request).await?).await?;
    if version.is_some_and(|wanted| Some(wanted) != found.entry.version()) {
        return Err(Error::protocol("a different version than requested"));
    }
    Ok(found)
}

pub(super) fn resolve_request(
    path: &RemotePath,
    version: Option<VersionId>,
    part_offset: u64,
) -> names::ResolveRequest {
    names::ResolveRequest {
        path: path.to_string(),
        version: version.map(VersionId::get),
        takes_content: true,
        takes_gone: true,
        part_offset: Some(part_offset),
        patch_bytes_max: FIRST_WINDOW_BYTES,
        ..names::ResolveRequest::default()
    }
}

fn clusters_of(router: &Router, reply: &names::ResolveReply) -> Result<Vec<Arc<Cluster>>, Error> {
    router.sort_by_distance(&reply.clusters).into_iter().map(|location| router.cluster(location)).collect()
}

fn ticket_of(router: &Router, reply: &names::ResolveReply) -> Ticket {
    Ticket::new(&reply.ticket, reply.ticket_expires_in_millis, &router.settings.seams.clock)
}

fn window_of(reply: &names::ResolveReply, size: u64) -> Result<Option<Arc<Window>>, Error> {
    let Some(patches) = &reply.patches else { return Ok(None) };
    let part = reply.part.as_ref().ok_or_else(|| Error::protocol("patches without a part"))?;
    Ok(Some(Arc::new(Window::parse(patches, Extent::clamped(part.offset, part.size, size), size)?)))
}

impl Version {
    /// Like [`Version::from_reply`], for a client that may not know yet which clusters are near.
    pub(super) async fn from_first_reply(
        router: &Arc<Router>,
        path: &RemotePath,
        reply: &names::ResolveReply,
    ) -> Result<Self, Error> {
        if reply.clusters.len() > 1 || reply.part.is_some() {
            router.locate().await;
        }
        Self::from_reply(router, path, reply)
    }

    pub(super) fn from_reply(
        router: &Arc<Router>,
        path: &RemotePath,
        reply: &names::ResolveReply,
    ) -> Result<Self, Error> {
        let entry: Entry =
            reply.entry.clone().ok_or_else(|| Error::protocol("a resolved path without an entry"))?.try_into()?;
        let (version, size, digest) = match (&reply.part, &entry.kind) {
            (Some(part), _) => {
                let digest = Digest::try_from(part.digest.as_ref());
                (
                    VersionId::new(part.version),
                    part.size,
                    digest.map_err(|_| Error::protocol("a part without a digest"))?,
                )
            }
            (None, EntryKind::File { version, size, digest, .. }) => (*version, size.get(), *digest),
            (None, _) => return Err(Error::NotAFile(path.clone())),
        };
        if size == 0 && digest != digest::empty() {
            return Err(Error::WrongDigest { path: path.clone() });
        }
        let (holders, content) = (clusters_of(router, reply)?, reply.content.clone());
        if holders.is_empty() && content.is_none() && size > 0 {
            return Err(Error::protocol("a file that no cluster holds"));
        }
        let is_good = |bytes: &Bytes| bytes.len() as u64 == size && blake3::hash(bytes).as_bytes() == digest.bytes();
        if content.as_ref().is_some_and(|content| !is_good(content)) {
            return Err(Error::WrongDigest { path: path.clone() });
        }
        Ok(Self {
            path: path.clone(),
            part: reply.part.as_ref().map(|part| part.offset),
            version,
            stored_version: stored_version(&reply.ticket).unwrap_or(version),
            size,
            digest,
            content,
            is_gone: reply.gone,
            replica: HintedReplica::of(reply),
            has_patches: reply.patches.is_some(),
            window: window_of(reply, entry.size().get())?,
            lineage: reply.lineage,
            is_outdated: Arc::default(),
            holders: Holders::new(holders, router.home_cluster()?, &router.settings.seams.clock),
            ticket: TicketCache::new(ticket_of(router, reply)),
            router: Arc::clone(router),
            entry,
        })
    }

    /// A copy that asks only the clusters that store the version, and does not read through the home cluster.
    pub(super) fn direct(&self) -> Self {
        Self {
            router: Arc::clone(&self.router),
            entry: self.entry.clone(),
            path: self.path.clone(),
            content: self.content.clone(),
            holders: self.holders.direct(),
            replica: self.replica.clone(),
            window: self.window.clone(),
            is_outdated: Arc::clone(&self.is_outdated),
            ticket: self.ticket.duplicate(),
            ..*self
        }
    }

    /// This part's offset in the file; 0 if the version has only one part.
    pub(super) fn offset(&self) -> u64 {
        self.part.unwrap_or(0)
    }

    pub(super) fn contains(&self, offset: u64) -> bool {
        offset.checked_sub(self.offset()).is_some_and(|within| within < self.size)
    }

    pub(super) fn is_same_part(&self, other: &Self) -> bool {
        (self.version, self.offset(), self.size, self.digest)
            == (other.version, other.offset(), other.size, other.digest)
    }

    pub(super) fn is_outdated(&self) -> bool {
        self.is_outdated.load(Ordering::Relaxed)
    }

    /// The window of the reply. With patches, a second call returns an empty window.
    pub(super) fn take_window(&mut self) -> Arc<Window> {
        let length = if self.has_patches { 0 } else { self.size };
        let part = Extent::clamped(self.offset(), length, self.entry.size().get());
        self.window.take().unwrap_or_else(|| Arc::new(Window::unpatched(part)))
    }

    /// Resolves the part of the same version that contains `offset`. The version must have no patches.
    pub(super) async fn part_at(&self, offset: u64) -> Result<Self, Error> {
        let part = self.resolve_at(offset, 1).await?;
        if part.entry.version() != self.entry.version() || part.has_patches {
            return Err(outdated::error(&self.path));
        }
        if part.contains(offset) { Ok(part) } else { Err(Error::protocol("a different part than requested")) }
    }

    /// Resolves the part after this one, if there is one.
    pub(super) async fn next_part(&self) -> Result<Option<Self>, Error> {
        let end = self.offset() + self.size;
        if end >= self.entry.size().get() {
            return Ok(None);
        }
        match self.resolve_at(end, 1).await? {
            next if next.has_patches && !next.contains(end) => Ok(None),
            next if next.offset() == end && next.size > 0 => Ok(Some(next)),
            _ => Err(outdated::error(&self.path)),
        }
    }

    /// Reads through the home cluster, unless `skip_damaged` is set: only a cluster that stores a chunk can confirm
    /// that the chunk is damaged.
    pub(super) fn prefer_home(&mut self, options: &DownloadOptions) {
        if !options.skip_damaged {
            self.holders.read_through_home();
        }
    }

    /// Returns at most `limit` chunks, starting at index `first`. Uses the first cluster that answers.
    pub(super) async fn page(&self, first: u32, limit: u32) -> Result<Page, Error> {
        self.page_with_busy_limit(first, limit, None).await
    }

    /// Like [`Version::page`], but waits for busy clusters for up to `busy_give_up_after`.
    pub(super) async fn page_with_busy_limit(
        &self,
        first: u32,
        limit: u32,
        busy_give_up_after: Option<Duration>,
    ) -> Result<Page, Error> {
        if self.is_gone {
            return Err(Error::content_lost(&self.path));
        }
        let page = self.page_except(Vec::new(), first, limit, busy_give_up_after).await;
        page.map_err(|error| if self.is_outdated() { outdated::error(&self.path) } else { error })
    }

    /// Locates `chunk` in a cluster outside `tried`. Returns `None` if there is none, or none answers in time.
    pub(super) async fn locate_elsewhere(&self, chunk: &Chunk, tried: Vec<ClusterId>) -> Option<Arc<Chunk>> {
        let clock = &self.router.settings.seams.clock;
        let best = self.holders.best(&tried);
        let has_failed = best.as_ref().is_some_and(|cluster| cluster.recent_failure(clock.now()).is_some());
        let wait = if has_failed { FAILED_CLUSTER_WAIT } else { OTHER_CLUSTER_WAIT };
        let Some(Ok(page)) = clock.timeout(wait, self.page_except(tried, chunk.index, 1, None)).await else {
            best?.record_failure(clock.now());
            return None;
        };
        page.chunks.into_iter().next().filter(|found| found.digest == chunk.digest)
    }

    fn page_except(
        &self,
        skipped: Vec<ClusterId>,
        first: u32,
        limit: u32,
        busy_give_up_after: Option<Duration>,
    ) -> BoxFuture<'_, Result<Page, Error>> {
        let request = move |cluster| self.page_from(cluster, first, limit, busy_give_up_after).boxed();
        self.holders.hedged_request(skipped, request, || self.resolve_again()).boxed()
    }

    /// Like [`Version::page_with_busy_limit`], but asks only `cluster`.
    pub(super) async fn page_from(
        &self,
        cluster: Arc<Cluster>,
        first: u32,
        limit: u32,
        busy_give_up_after: Option<Duration>,
    ) -> Result<Page, Error> {
        if self.holders.must_fetch(cluster.id) {
            return Ok(self.route(&cluster, first, limit, false).await?.0);
        }
        let message = |ticket| files::GetManifestRequest {
            ticket,
            version: self.version.get(),
            first_index: first,
            limit: Some(limit),
            with_fragments: true,
        };
        let renew = || -> BoxFuture<'_, _> { Box::pin(self.request_ticket()) };
        let ask = |spec| self.ticket.ask(&self.router, spec, &renew, message);
        let spec = CallSpec { busy_give_up_after, ..CallSpec::any("get manifest", &cluster.group) };
        let is_unknown = |reply: &Result<_, Error>| reply.as_ref().is_err_and(|error| error.kind() == Kind::NotFound);
        let batched = match self.size <= BATCHED_FILE_BYTES_MAX {
            true => self.router.try_batch(&cluster, message(self.ticket.latest())).await,
            false => None,
        };
        let mut reply = match batched {
            Some(reply) => Ok(reply),
            None => ask(spec).await,
        };
        // A member that lags behind does not know a new version yet. The leader does.
        if is_unknown(&reply) {
            reply = ask(CallSpec { of_leader: true, ..spec }).await;
        }
        // After a repair, the cluster stores the version under another id, and only a new ticket contains that id.
        if is_unknown(&reply) && self.resolve_again().await {
            reply = ask(CallSpec { of_leader: true, ..spec }).await;
        }
        let reply = reply?;
        self.router.record_bytes_moved();
        self.check_manifest(&cluster, reply, first, limit, false)
    }

    /// Asks the `home` cluster to find a page of chunks in other clusters. Also returns the nearest copy of each chunk.
    pub(super) fn route<'a>(
        &'a self,
        home: &'a Arc<Cluster>,
        first: u32,
        limit: u32,
        fresh_graph: bool,
    ) -> BoxFuture<'a, Result<(Page, Vec<overlay::Source>), Error>> {
        Box::pin(async move {
            let message = |ticket| overlay::GetRouteRequest { ticket, first_index: first, limit, fresh_graph };
            let spec = CallSpec::any("get route", &home.group).within(ROUTE_TIMEOUT);
            let renew = || -> BoxFuture<'_, _> { Box::pin(self.request_ticket()) };
            let ask = || self.ticket.ask(&self.router, spec, &renew, message);
            let mut reply = ask().await;
            // The version may have moved since the ticket was issued.
            if reply.as_ref().is_err_and(|error| error.kind() == Kind::NotFound) && self.resolve_again().await {
                reply = ask().await;
            }
            let overlay::GetRouteReply { manifest, sources } = reply?;
            self.router.record_bytes_moved();
            Ok((self.check_manifest(home, manifest.unwrap_or_default(), first, limit, true)?, sources))
        })
    }

    /// Returns the read ticket, after trying to renew it if it is about to expire.
    pub(super) async fn fresh_ticket(&self) -> Bytes {
        if self.ticket.needs_renewal(&self.router.settings.seams.clock) {
            self.resolve_again().await;
        }
        self.ticket.latest()
    }

    /// Updates the ticket and the holders. Returns whether it succeeded.
    pub(super) fn resolve_again(&self) -> BoxFuture<'_, bool> {
        async { self.ticket.replace(self.request_ticket().await).is_ok() }.boxed()
    }

    /// Resolves this version's bytes at `offset`. If the version is gone, the result is a longer one that begins with
    /// the same bytes.
    pub(super) fn resolve_at(&self, offset: u64, patch_bytes_max: u32) -> BoxFuture<'_, Result<Self, Error>> {
        Box::pin(
            async move { Self::from_reply(&self.router, &self.path, &self.request_at(offset, patch_bytes_max).await?) },
        )
    }

    async fn request_at(&self, offset: u64, patch_bytes_max: u32) -> Result<names::ResolveReply, Error> {
        let send = |request| match patch_bytes_max <= FIRST_WINDOW_BYTES {
            true => self.router.resolve(request),
            false => self.router.ask(CallSpec::any("resolve", self.router.supernodes()), request).boxed(),
        };
        // With `may_have_moved`, no delegation is recalled. The reader may be a mount that is storing its queue.
        let of_current = names::ResolveRequest {
            patch_bytes_max,
            may_have_moved: true,
            ..resolve_request(&self.path, None, offset)
        };
        let version = self.entry.version().map(VersionId::get);
        let earlier_ticket = self.ticket.latest();
        match send(names::ResolveRequest { version, earlier_ticket, ..of_current.clone() }).await {
            Ok(reply) if reply.entry.as_ref().map(|entry| entry.version) != version => {
                Err(Error::protocol("a different version than requested"))
            }
            Err(gone) if gone.kind() == Kind::NotFound => match send(of_current).await {
                Ok(current) if self.is_prefix_of(&current) => Ok(current),
                Err(error) if error.kind().is_passing() => Err(error),
                _ => Err(gone),
            },
            reply => reply,
        }
    }

    fn is_prefix_of(&self, other: &names::ResolveReply) -> bool {
        other.lineage == self.lineage && other.entry.as_ref().is_some_and(|entry| entry.size >= self.entry.size().get())
    }

    async fn request_ticket(&self) -> Result<Ticket, Error> {
        let reply = self.request_at(self.offset(), 1).await?;
        if !self.is_same_part(&Self::from_reply(&self.router, &self.path, &reply)?) {
            self.is_outdated.store(true, Ordering::Relaxed);
            return Err(outdated::error(&self.path));
        }
        self.holders.replace(clusters_of(&self.router, &reply)?);
        Ok(ticket_of(&self.router, &reply))
    }

    /// Accepts a manifest only if it agrees with the names group on the version, size and digest (P3).
    fn check_manifest(
        &self,
        cluster: &Arc<Cluster>,
        reply: files::GetManifestReply,
        first: u32,
        limit: u32,
        is_routed: bool,
    ) -> Result<Page, Error> {
        let wrong = |what: &str| Error::protocol(format!("a manifest of {} with {what}", self.path));
        let same = reply.version == self.version.get()
            && reply.size == self.size
            && reply.digest.as_ref() == self.digest.bytes();
        if !same {
            return Err(wrong("a version, size or digest that differs from the directory entry"));
        }
        if !reply.chunk_bytes.is_power_of_two() || reply.chunk_bytes > CHUNK_BYTES_MAX {
            return Err(wrong("an invalid chunk length"));
        }
        if u64::from(reply.chunk_count) != self.size.div_ceil(reply.chunk_bytes) {
            return Err(wrong("a chunk count that does not match its size"));
        }
        ClusterId::try_from(reply.cluster_id.as_ref()).map_err(|_| wrong("no cluster"))?;
        let expected = reply.chunk_count.saturating_sub(first).min(limit);
        if reply.chunks.is_empty() && expected > 0 {
            return Err(wrong("chunks missing"));
        }
        let chunks = (first..).zip(reply.chunks).map(|(index, wire)| {
            let offset = u64::from(index) * reply.chunk_bytes;
            let length = self.size.saturating_sub(offset).min(reply.chunk_bytes);
            if wire.index != index || wire.length != length || length == 0 {
                return Err(wrong("non-contiguous chunks"));
            }
            Ok(Arc::new(Chunk { is_routed, ..parse_chunk(wire, offset, cluster)? }))
        });
        Ok(Page {
            cluster: Arc::clone(cluster),
            chunk_bytes: reply.chunk_bytes,
            chunk_count: reply.chunk_count,
            shares_chunks: reply.shares_chunks,
            chunks: chunks.collect::<Result<_, _>>()?,
        })
    }
}

/// Converts a chunk location from its wire format. `offset` is the chunk's offset in the file.
pub(crate) fn parse_chunk(wire: files::ChunkLocation, offset: u64, cluster: &Arc<Cluster>) -> Result<Chunk, Error> {
    let index = wire.index;
    let wrong = |what| Error::protocol(format!("chunk {index} of a manifest without {what}"));
    let attempt = AttemptId::try_from(wire.attempt.as_ref()).map_err(|_| wrong("an attempt"))?;
    let copy = |replica: files::ReplicaLocation, attempt| ChunkCopy {
        state: replica.state().into(),
        node_state: replica.node_state().into(),
        target: Target { node: NodeId::new(replica.node_id), address: replica.data },
        name: replica.node,
        host: replica.host,
        zone: replica.zone,
        grant: replica.grant,
        is_from_tier: replica.from_tier,
        is_unresponsive: replica.unresponsive,
        cluster: Arc::clone(cluster),
        attempt,
    };
    // A chunk with a code that this build does not know is read through its decoding nodes.
    let code = wire.code.and_then(|code| Code::try_from(code).ok());
    let fragments = wire.fragments.into_iter().filter_map(|files::FragmentLocation { number, replica }| {
        let code = code.filter(|code| number < code.width())?;
        Some((number, copy(replica?, Fragment { chunk: attempt, code, number }.id())))
    });
    Ok(Chunk {
        index,
        offset,
        length: wire.length,
        digest: Digest::try_from(wire.digest.as_ref()).map_err(|_| wrong("a digest"))?,
        attempt,
        copies: wire.replicas.into_iter().map(|replica| copy(replica, attempt)).collect(),
        copies_wanted: wire.copies_wanted,
        cluster: Arc::clone(cluster),
        is_routed: false,
        code,
        fragments: fragments.collect(),
    })
}
