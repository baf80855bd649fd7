//! Tells a cluster's leader which files to copy from other clusters.
//!
//! Invariant (P9): the only tickets that the cluster receives are read tickets for the versions that it must store.

use std::collections::BTreeMap;
use std::time::Duration;

use common::error::Kind;
use common::ids::VersionId;
use common::time::ClusterTime;
use proto::error::{ErrorCode, RpcError};
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::registry::v1 as wire;
use proto::ticket::{Principal, Purpose};
use rusqlite::Connection;

use crate::context::call::Call;
use crate::context::{Context, convert};
use crate::model::buckets::bucket;
use crate::model::clusters::backlog;
use crate::model::clusters::cluster::{self, ClusterNumber};
use crate::model::clusters::overview::{Source, bytes_per_second_max, sources};
use crate::model::clusters::reconcile::{Reconciler, StoredFile, verifies_copies};
use crate::model::patches::chain::Position;
use crate::model::patches::{base, fold};
use crate::replication::apply::lease_copies::{self, Urgency};

const WAIT_MAX: Duration = Duration::from_secs(1);
/// How long to wait after the backlog changes, so that one `LeaseCopies` command covers several new files.
const GATHER: Duration = Duration::from_millis(5);
/// The lifetime of the read tickets. Every reply renews them.
const TICKET_LIFETIME: Duration = Duration::from_secs(300);
const RUNNING_MAX: usize = 1000;

pub(crate) async fn handle(call: Call, request: wire::PollCopiesRequest) -> Result<wire::PollCopiesReply, RpcError> {
    let context = &call.context;
    let (id, ours) =
        call.require_cluster_leader(request.affiliation.as_ref(), &request.cluster_id, request.epoch).await?;
    if request.running.len() > RUNNING_MAX {
        let message = format!("at most {RUNNING_MAX} running copies in one request");
        return Err(RpcError::new(Kind::Invalid, ErrorCode::TooMany, message));
    }
    let target = context.registered_cluster(ours, id).await?.number;
    context.copies.record(id, request.received_bytes, &request.error, context.clock.now());
    if request.resumes {
        return reply(context, target).await;
    }
    let (mut running, now) = (request.running, context.now());
    running.extend(context.read_local(move |tables| Ok(uploads_to_keep_open(tables, target, now)?)).await?);
    if wait_for_work(context, target, &running).await? {
        let slots = context.read_local(|tables| Ok(backlog::slots(tables)?)).await?;
        let command = log::LeaseCopies { cluster_id: request.cluster_id, running, slots };
        context.propose_in(ours, Command::LeaseCopies(command)).await?;
        common::fail::point("replication.leased");
    }
    reply(context, target).await
}

/// The copies that must not fail during a rolling upgrade, because that would release another location unread (P6).
fn uploads_to_keep_open(tables: &Connection, target: ClusterNumber, now: ClusterTime) -> rusqlite::Result<Vec<u64>> {
    let mut uploads = Vec::new();
    if !verifies_copies(tables)? {
        let reconciler = Reconciler::new(tables, now)?;
        for task in backlog::running(tables, target)? {
            if reconciler.releases_unread(task.version)? {
                uploads.extend(task.upload.map(|upload| upload.get()));
            }
        }
    }
    Ok(uploads)
}

/// Waits for at most [`WAIT_MAX`] until the cluster `target` needs a lease. Returns whether there is one to commit.
async fn wait_for_work(context: &Context, target: ClusterNumber, running: &[u64]) -> Result<bool, RpcError> {
    let begun = context.clock.now();
    loop {
        let changed = context.copies.backlog_changed.notified();
        let running = running.to_vec();
        let now = context.now();
        let urgency =
            context.read_local(move |tables| Ok(lease_copies::urgency(tables, target, &running, now)?)).await?;
        if urgency == Urgency::Now {
            return Ok(true);
        }
        let left = WAIT_MAX.saturating_sub(context.clock.now().since(begun));
        if left.is_zero() || context.clock.timeout(left, changed).await.is_none() {
            return Ok(urgency == Urgency::Soon);
        }
        context.clock.sleep(GATHER).await;
    }
}

async fn reply(context: &Context, target: ClusterNumber) -> Result<wire::PollCopiesReply, RpcError> {
    let (running, bytes_per_second_max) =
        context.read_local(move |tables| Ok((running_copies(tables, target)?, bytes_per_second_max(tables)?))).await?;
    let (mut copies, mut clusters) = (Vec::new(), BTreeMap::new());
    for (copy, sources) in running {
        let purpose = Purpose::Read(convert::read_ticket(copy.version, &sources));
        let ticket = context.keyring.sign(None, context.now(), TICKET_LIFETIME, Principal::NOBODY, purpose)?;
        let ids = sources.iter().map(|source| source.cluster.id.bytes().to_vec().into()).collect();
        copies.push(wire::ClusterCopy { sources: ids, ticket: ticket.into(), ..copy });
        clusters.extend(sources.into_iter().map(|source| (source.cluster.id, source.cluster)));
    }
    let clusters = clusters.values().map(|cluster| convert::cluster(cluster, &context.reports)).collect();
    Ok(wire::PollCopiesReply { copies, clusters, bytes_per_second_max })
}

pub(crate) fn running_copies(
    tables: &Connection,
    target: ClusterNumber,
) -> rusqlite::Result<Vec<(wire::ClusterCopy, Vec<Source>)>> {
    let site = cluster::by_number(tables, target)?.map(|cluster| cluster.site).unwrap_or_default();
    let is_near = |source: &Source| !site.is_empty() && source.cluster.site == site && !source.is_impaired;
    let mut copies = Vec::new();
    for task in backlog::running(tables, target)? {
        let Some((upload, file)) = task.upload.zip(StoredFile::find(tables, task.version)?) else { continue };
        if file.copy_releases_unread(tables, target)? {
            continue;
        }
        let copy = wire::ClusterCopy {
            upload_id: upload.get(),
            version: task.version.get(),
            size: file.size_bytes,
            urgent: task.held,
            digest: file.digest.bytes().to_vec().into(),
            copies: bucket::by_id(tables, file.bucket)?.map_or(proto::COPIES_DEFAULT, |bucket| bucket.copies),
            similar_version: similar_version(tables, task.version, target)?.map_or(0, VersionId::get),
            ..wire::ClusterCopy::default()
        };
        let mut sources = sources(tables, file.locations)?;
        // Put the target cluster first, so that the repair of a damaged copy reads its intact chunks locally.
        sources.sort_by_key(|source| (source.cluster.number != target, !is_near(source)));
        copies.push((copy, sources));
    }
    Ok(copies)
}

/// For the blob of a fold: the id under which `target` stores the latest earlier base of the same file.
fn similar_version(tables: &Connection, blob: VersionId, target: ClusterNumber) -> rusqlite::Result<Option<VersionId>> {
    let Some(position) = fold::position_of_blob(tables, blob)? else { return Ok(None) };
    let bases = base::since(tables, Position { sequence: 0, ..position })?;
    for base in bases.iter().filter(|base| base.sequence < position.sequence) {
        let locations = StoredFile::find(tables, base.version)?.map(|file| file.locations).unwrap_or_default();
        if let Some(location) = locations.iter().find(|it| it.cluster == target && !it.damaged) {
            return Ok(Some(location.stored_as));
        }
    }
    Ok(None)
}
