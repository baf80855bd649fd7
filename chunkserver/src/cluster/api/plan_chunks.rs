//! `PlanChunks`: assigns nodes to the next chunks of an upload.
//!
//! Invariant: an upload gets a sequence number from a committed counter before any of its chunks is planned. Planning a
//! chunk needs no commit of its own, and neither does opening an upload ([`crate::cluster::uploads`]). The plans
//! of a deposed leader are harmless: attempt ids carry that leader's epoch, and the current leader validates the seal
//! (P7). A grant covers the requested bytes, capped by the upload's remaining quota.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::{Epoch, NodeId, UploadId, UserId};
use proto::CHUNKS_PER_VERSION_MAX;
use proto::bulk::grant::{DataPlaneKey, Grant, Operation};
use proto::cluster_log::v1::{ReserveNumbers, TouchUploads, command::Command, reply::Reply};
use proto::error::{ErrorCode, RpcError};
use proto::files::v1 as wire;
use proto::load::LoadKey;
use proto::ticket::{Body, Principal};
use raft_server::group_error::group_error;
use raft_server::open_uploads::NUMBERS_RESERVED;
use server::admission::busy;

use crate::cluster::Cluster;
use crate::cluster::core::placement::{self, Avoided, Candidate, Placement, Refusal};
use crate::cluster::core::seal::Refusal as SealRefusal;
use crate::cluster::core::write_quota::{Chunk, PlannedAttempt};
use crate::cluster::leadership::Leadership;
use crate::cluster::store::topology::ClusterTopology;
use crate::cluster::store::upload;
use crate::cluster::uploads::{Assignment, AttemptRefusal, OpenUpload};

/// Limit on chunks in one request.
const CHUNKS_PER_PLAN_MAX: usize = 64;
/// Limit on nodes to avoid for one chunk.
pub(crate) const AVOID_NODES_MAX: usize = 64;
/// For a user without a quota, the total bytes of retried attempts are limited to the free space divided by this value.
/// Each attempt has up to two copies, so at least half of the space remains for other users.
const REPEATED_SHARE: u64 = 4;
/// The load that a chunk of unknown length counts at most. It may be the short end of a stream.
const UNKNOWN_LENGTH_BYTES: u64 = 8 << 20;
const SPACE_RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How long a held upload may be silent.
const HOLD_MILLIS: u64 = 7 * 24 * 3600 * 1000;

pub(crate) async fn plan_chunks(
    cluster: Arc<Cluster>,
    request: wire::PlanChunksRequest,
    ticket: Body,
) -> Result<wire::PlanChunksReply, RpcError> {
    let load_key = cluster.load_key_for_grants(&ticket);
    let (ticket, principal) = cluster.upload_ticket(ticket, request.upload_id)?;
    let leadership = cluster.require_leadership()?;
    check(&request)?;
    cluster.check_formed()?;
    let upload = UploadId::new(request.upload_id);
    let open = cluster.open_upload(&leadership, upload, ticket.chunk_bytes).await?;
    if request.hold {
        hold(&cluster, &leadership, upload).await?;
    }
    let mut plans = Vec::new();
    if !request.chunks.is_empty() {
        let topology = cluster.topology.view().await?;
        let keys = leadership.keys();
        let starting = || RpcError::new(Kind::Retry, ErrorCode::Starting, "the cluster has no data-plane key yet");
        let candidates = leadership.nodes.candidates(&topology);
        let planner = Planner {
            cluster: &cluster,
            leadership: &leadership,
            topology: &topology,
            free_bytes: candidates.iter().map(|node| node.free_bytes).fold(0, u64::saturating_add),
            candidates,
            upload,
            host: &request.host,
            size_max: ticket.size_max,
            file_size_max: ticket.file_size_max(),
            charged_to: ticket.charged_to.map_or(principal.user, UserId::new),
            copies: ticket.copies,
            copies_min: cluster.planned_copies_min(&leadership, &topology).min(ticket.copies as usize),
            principal,
            load_key,
            open,
            key: keys.current().ok_or_else(starting)?,
        };
        plans = planner.plan_all(&request.chunks)?;
    }
    Ok(wire::PlanChunksReply {
        upload_number: open.number.get(),
        cluster_id: cluster.cluster_id().bytes().to_vec().into(),
        plans,
    })
}

/// Keeps `upload` open through a long silence, because its chunks are about to be the only copy of their data (P15).
async fn hold(cluster: &Cluster, leadership: &Leadership, upload: UploadId) -> Result<(), RpcError> {
    leadership.uploads.record_hold(upload);
    let command = TouchUploads { upload_ids: vec![upload.get()], hold_millis: HOLD_MILLIS };
    cluster.commit(leadership.epoch, Command::TouchUploads(command)).await?;
    let row = cluster.read_local(move |connection| upload::find(connection, upload)).await?;
    // The upload may not have a row yet, or may just have ended. A retry finds out which.
    let is_held = row.is_some_and(|row| row.heard > cluster.group.now());
    if is_held { Ok(()) } else { Err(busy("the upload is not recorded yet")) }
}

fn check(request: &wire::PlanChunksRequest) -> Result<(), RpcError> {
    let invalid = |message: String| Err(RpcError::new(Kind::Invalid, ErrorCode::Invalid, message));
    if request.chunks.len() > CHUNKS_PER_PLAN_MAX {
        return invalid(format!("at most {CHUNKS_PER_PLAN_MAX} chunks can be planned at once"));
    }
    for chunk in &request.chunks {
        if chunk.index >= CHUNKS_PER_VERSION_MAX {
            return invalid(format!(
                "chunk {} exceeds the limit of {CHUNKS_PER_VERSION_MAX} chunks per version",
                chunk.index
            ));
        }
        if chunk.avoid_nodes.len().max(chunk.avoid_primaries.len()) > AVOID_NODES_MAX {
            return invalid(format!("at most {AVOID_NODES_MAX} nodes can be avoided"));
        }
        if chunk.length_hint == Some(0) {
            return invalid(format!("chunk {} must not be empty", chunk.index));
        }
    }
    Ok(())
}

impl Cluster {
    /// Returns the open upload `upload`. Opens it if it is unknown.
    pub(super) async fn open_upload(
        self: &Arc<Self>,
        leadership: &Leadership,
        upload: UploadId,
        chunk_bytes: u64,
    ) -> Result<OpenUpload, RpcError> {
        if let Some(open) = leadership.uploads.find(upload) {
            return check_chunk_bytes(open, upload, chunk_bytes);
        }
        if leadership.uploads.may_have_row(upload) {
            let (row, forgotten) = self
                .read_local(move |connection| {
                    Ok((upload::find(connection, upload)?, upload::highest_forgotten_id(connection)?))
                })
                .await?;
            if row.is_none() && upload <= forgotten {
                let message = format!("upload {upload} ended long ago, or never began in this cluster");
                let error = RpcError::new(Kind::Conflict, ErrorCode::UploadEnded, message);
                return Err(error.hint("start the upload again"));
            }
            if let Some(row) = row {
                if !row.state.may_be_written() {
                    let message = format!("upload {upload} has ended: it is {}", row.state);
                    let error = RpcError::new(Kind::Conflict, ErrorCode::UploadEnded, message);
                    return Err(error.hint("ask for its outcome"));
                }
                let open = leadership.uploads.add_recorded(upload, row.number, row.chunk_bytes);
                return check_chunk_bytes(open, upload, chunk_bytes);
            }
        }
        self.group.check_space().map_err(|error| group_error(&error))?;
        if leadership.uploads.count() as u64 >= self.config.limits.uploads_open_max {
            return Err(busy("too many uploads are open in this cluster"));
        }
        let number = leadership.uploads.take_number(|| Arc::clone(self).reserve_numbers(leadership.epoch)).await?;
        let open = leadership.uploads.begin(upload, number, chunk_bytes, self.clock.now());
        check_chunk_bytes(open, upload, chunk_bytes)
    }

    async fn reserve_numbers(self: Arc<Self>, epoch: Epoch) -> Result<RangeInclusive<u64>, RpcError> {
        match self.commit(epoch, Command::ReserveNumbers(ReserveNumbers { count: NUMBERS_RESERVED })).await? {
            Reply::Numbers(reserved) => Ok(reserved.first..=reserved.last),
            _ => Err(RpcError::new(
                Kind::Fatal,
                ErrorCode::CommandUnknown,
                "unexpected reply to the reservation of upload numbers",
            )),
        }
    }
}

fn check_chunk_bytes(open: OpenUpload, upload: UploadId, chunk_bytes: u64) -> Result<OpenUpload, RpcError> {
    if open.chunk_bytes == chunk_bytes {
        return Ok(open);
    }
    let message = format!("upload {upload} was opened with a different chunk length");
    Err(RpcError::new(Kind::Invalid, ErrorCode::ChunkLength, message))
}

struct Planner<'a> {
    cluster: &'a Cluster,
    leadership: &'a Leadership,
    topology: &'a ClusterTopology,
    candidates: Vec<Candidate>,
    /// Free space of all candidates at the beginning of the request.
    free_bytes: u64,
    upload: UploadId,
    /// The sender's machine, if it prefers its own nodes.
    host: &'a str,
    /// The quota available to the upload; `None` means no limit.
    size_max: Option<u64>,
    /// Like `size_max`, with the quotas of the directories above the file.
    file_size_max: Option<u64>,
    /// The user whose quota is charged. All writers to a bucket share the allowance of the bucket's owner.
    charged_to: UserId,
    /// The upload's replication factor.
    copies: u32,
    /// The nodes that each plan needs.
    copies_min: usize,
    principal: Principal,
    load_key: Option<LoadKey>,
    open: OpenUpload,
    key: &'a DataPlaneKey,
}

impl Planner<'_> {
    /// Plans the chunks in order and stops at the first that cannot be planned. Fails only if no chunk could be
    /// planned.
    fn plan_all(mut self, chunks: &[wire::ChunkRequest]) -> Result<Vec<wire::ChunkPlan>, RpcError> {
        let mut plans = Vec::with_capacity(chunks.len());
        for chunk in chunks {
            match self.plan(chunk) {
                Ok(plan) => plans.push(plan),
                Err(refusal) if plans.is_empty() => return Err(refusal),
                Err(_) => break,
            }
        }
        self.cluster.metrics.planned.inc_by(plans.len() as u64);
        Ok(plans)
    }

    fn plan(&mut self, chunk: &wire::ChunkRequest) -> Result<wire::ChunkPlan, RpcError> {
        let length = self.length_max(chunk)?;
        let avoid = Avoided {
            nodes: chunk.avoid_nodes.iter().copied().map(NodeId::new).collect(),
            primaries: chunk.avoid_primaries.iter().copied().map(NodeId::new).collect(),
            paths: self.leadership.nodes.paths(),
            hosts_other_than: Some(self.host.to_owned()).filter(|host| !host.is_empty()),
        };
        let wanted = Chunk {
            user: self.charged_to,
            upload: self.upload,
            index: chunk.index,
            length,
            room: self.size_max.unwrap_or(self.free_bytes / REPEATED_SHARE),
            has_quota: self.size_max.is_some(),
        };
        let space = &self.leadership.space;
        let assigned = self.assign_attempt(&wanted, &avoid);
        let is_full = assigned.as_ref().is_err_and(|error| error.kind == Kind::Full);
        if is_full && self.leadership.nodes.awaits_a_node(self.topology) {
            return Err(busy("the disks of the nodes that answer are full").retry_after(SPACE_RETRY_PAUSE));
        }
        if is_full {
            space.record_refusal(self.upload);
        }
        if is_full && space.should_wait(self.cluster.clock.now()) {
            return Err(busy("the disks are full, and their space is being reclaimed").retry_after(SPACE_RETRY_PAUSE));
        }
        let planned = assigned?;
        space.record_room();
        let expected = if chunk.length_hint.is_some() { length } else { length.min(UNKNOWN_LENGTH_BYTES) };
        for node in planned.place.nodes() {
            self.reserve(node, length, expected);
        }
        Ok(self.plan_with_grants(chunk.index, &planned))
    }

    /// Returns the chunk's maximum length: the requested length, capped by the remaining quota.
    fn length_max(&self, chunk: &wire::ChunkRequest) -> Result<u64, RpcError> {
        let whole = self.open.chunk_bytes;
        let asked = chunk.length_hint.map(|hint| hint.min(whole));
        let start = u64::from(chunk.index) * whole;
        let size = start + asked.unwrap_or(1);
        match self.file_size_max {
            Some(size_max) if size > size_max => {
                let refusal = SealRefusal::OverReservation { size, size_max };
                Err(RpcError::new(refusal.kind(), refusal.code(), refusal.to_string()))
            }
            Some(size_max) => Ok(asked.unwrap_or(whole).min(size_max - start)),
            None => Ok(asked.unwrap_or(whole)),
        }
    }

    /// Returns a new attempt at the chunk, or an earlier one if the user's quota allows no new attempt.
    fn assign_attempt(&self, wanted: &Chunk, avoid: &Avoided) -> Result<PlannedAttempt, RpcError> {
        let is_candidate = |node| self.candidates.iter().any(|one| one.domain.node == node);
        let suits = |place: Placement| {
            place.nodes().count() >= self.copies_min
                && place.nodes().all(|node| is_candidate(node) && !avoid.nodes.contains(&node))
        };
        let place = || self.place(wanted.length, avoid);
        let Cluster { random, clock, metrics, .. } = self.cluster;
        match self.leadership.uploads.assign_attempt(wanted, self.principal.user, place, suits, random, clock.now()) {
            Ok(Assignment::New(planned)) => Ok(planned),
            Ok(Assignment::Repeated(planned)) => {
                metrics.over_quota.inc();
                Ok(planned)
            }
            Err(AttemptRefusal::Quota(exhausted)) => {
                metrics.over_quota.inc();
                Err(busy(&exhausted.to_string()))
            }
            // Full nodes are not candidates. If counting them would give enough nodes, report a lack of space rather
            // than a lack of nodes, because a retry would not help.
            Err(AttemptRefusal::Placement(Refusal::NotEnoughNodes { available, needed }))
                if available + self.leadership.nodes.count_full(self.topology) >= needed =>
            {
                Err(placement_error(Refusal::NoSpace { needed, bytes: wanted.length }))
            }
            Err(AttemptRefusal::Placement(refusal)) => Err(placement_error(refusal)),
            Err(AttemptRefusal::UploadEnded) => {
                let message = format!("upload {} has ended", self.upload);
                Err(RpcError::new(Kind::Conflict, ErrorCode::UploadEnded, message).hint("ask for its outcome"))
            }
        }
    }

    /// Chooses the nodes for the first two copies, or one node for a single copy. Repair makes any further copies.
    fn place(&self, length: u64, avoid: &Avoided) -> Result<Placement, Refusal> {
        let sets = self.topology.copy_sets();
        let place = placement::place(&self.candidates, sets, self.copies_min, length, avoid, &self.cluster.random)?;
        Ok(Placement { delegate: place.delegate.filter(|_| self.copies > 1), ..place })
    }

    /// Adds planned bytes to the node's load immediately, so that this and later requests see them.
    fn reserve(&mut self, node: NodeId, length: u64, expected: u64) {
        self.leadership.nodes.add_planned_bytes(node, length, expected);
        let chosen = self.candidates.iter_mut().find(|one| one.domain.node == node);
        if let Some(chosen) = chosen {
            chosen.free_bytes = chosen.free_bytes.saturating_sub(length);
            chosen.in_flight_bytes = chosen.in_flight_bytes.saturating_add(expected);
        }
    }

    fn plan_with_grants(&self, index: u32, planned: &PlannedAttempt) -> wire::ChunkPlan {
        let lifetime = self.cluster.config.timings.grant_lifetime.get();
        let PlannedAttempt { attempt, place, length } = *planned;
        let grant = |operation, node| Grant {
            operation,
            node,
            attempt,
            upload: self.open.number,
            version: self.upload.version(),
            index,
            length_max: length,
            epoch: self.leadership.epoch,
            expires: self.cluster.group.now() + lifetime,
            principal: self.principal,
            load_key: self.load_key,
        };
        let to_primary = Operation::WritePrimary { delegate: place.delegate };
        let delegate_grant = place.delegate.map(|node| {
            let to_delegate = Operation::WriteDelegate { primary: place.primary };
            // Only the primary counts the load.
            Grant { load_key: None, ..grant(to_delegate, node) }.seal(self.key)
        });
        wire::ChunkPlan {
            index,
            attempt: attempt.to_bytes().to_vec().into(),
            primary: Some(self.address(place.primary)),
            delegate: place.delegate.map(|node| self.address(node)),
            grant: grant(to_primary, place.primary).seal(self.key).into(),
            delegate_grant: delegate_grant.unwrap_or_default().into(),
            expires_in_millis: u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX),
        }
    }

    fn address(&self, node: NodeId) -> wire::NodeAddress {
        let row = self.topology.nodes.get(&node);
        wire::NodeAddress { node_id: node.get(), data: row.map(|row| row.data.clone()).unwrap_or_default() }
    }
}

fn placement_error(refusal: Refusal) -> RpcError {
    let message = refusal.to_string();
    match refusal {
        Refusal::NotEnoughNodes { .. } => RpcError::new(Kind::Retry, ErrorCode::NotEnoughNodes, message).hint(
            "start more chunkservers, or allow one copy with `durability: reduced`; `dbfs status` shows the nodes",
        ),
        Refusal::NoSpace { .. } => RpcError::new(Kind::Full, ErrorCode::NoSpace, message)
            .hint("add disks or nodes, or delete files; `dbfs status` shows what holds the space"),
    }
}
