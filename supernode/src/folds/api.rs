//! Tells a cluster's leader which versions to fold, and sends it their content.
//!
//! Invariant (P9): a cluster receives only the patches and the read tickets of its own open folds.

use std::time::Duration;

use common::error::Kind;
use common::ids::{Epoch, UploadId};
use proto::error::{ErrorCode, RpcError};
use proto::mounts::WINDOW_BYTES_MAX;
use proto::names::v1::ResolveReply;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::registry::v1 as wire;
use proto::ticket::{Principal, Purpose};
use rusqlite::Connection;

use super::plan::{Planner, open_session};
use crate::context::call::Call;
use crate::context::{Context, content_reply, convert};
use crate::core::refusal::Refusal;
use crate::core::room::Room;
use crate::model::buckets::bucket;
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::clusters::condition::{self, ClusterCondition};
use crate::model::clusters::location;
use crate::model::patches::layers::Layers;
use crate::model::patches::{chain, fold};
use crate::model::versions::locate::{ContentLocation, Located, Reading};
use crate::model::versions::version;

const WAIT_MAX: Duration = Duration::from_secs(1);
const TICKET_LIFETIME: Duration = Duration::from_secs(300);
const RUNNING_MAX: usize = 1000;

pub(crate) async fn poll(call: Call, request: wire::PollFoldsRequest) -> Result<wire::PollFoldsReply, RpcError> {
    let context = &call.context;
    let (id, ours) =
        call.require_cluster_leader(request.affiliation.as_ref(), &request.cluster_id, request.epoch).await?;
    if request.running.len() > RUNNING_MAX {
        let message = format!("at most {RUNNING_MAX} running folds in one request");
        return Err(RpcError::new(Kind::Invalid, ErrorCode::TooMany, message));
    }
    let cluster = context.registered_cluster(ours, id).await?.number;
    let room = context.reports.room_of(id, context.policy());
    if let Some(begun) = wait_for_work(context, ours, cluster, room, &request.running).await? {
        let command = log::LeaseFolds { cluster_id: request.cluster_id, running: request.running, begun };
        context.propose_in(ours, Command::LeaseFolds(command)).await?;
    }
    let mut folds = context.read_local(move |tables| Ok(open_folds(tables, cluster)?)).await?;
    for fold in &mut folds {
        fold.chunk_bytes_max = context.config.limits.chunk_bytes.get();
        fold.chunk_bytes_min = context.config.limits.chunk_bytes_min.get().min(fold.chunk_bytes_max);
    }
    Ok(wire::PollFoldsReply { folds })
}

/// Waits until there is something to commit for `cluster`. Returns `None` if [`WAIT_MAX`] passes first.
async fn wait_for_work(
    context: &Context,
    ours: Epoch,
    cluster: ClusterNumber,
    room: Option<Room>,
    running: &[u64],
) -> Result<Option<Vec<log::PatchPosition>>, RpcError> {
    let begun = context.clock.now();
    let clusters = context.read_local(|tables| Ok(condition::all(tables)?)).await?;
    loop {
        let changed = context.fold_waits.changed.notified();
        let planner = Planner {
            cluster,
            running: running.to_vec(),
            accepting: clusters.iter().filter(|it| may_accept(context, ours, it)).map(|it| it.number).collect(),
            awaited: context.fold_waits.positions(context.clock.now()),
            room,
            now: context.now(),
            fold_after: context.config.timings.fold_after.get(),
            patch_bytes_max: context.patch_bytes_max(),
        };
        if let Some(folds) = context.read_local(move |tables| Ok(planner.plan(tables)?)).await? {
            return Ok(Some(folds));
        }
        let left = WAIT_MAX.saturating_sub(context.clock.now().since(begun));
        if left.is_zero() || context.clock.timeout(left, changed).await.is_none() {
            return Ok(None);
        }
    }
}

/// After an election, a file must not move to another cluster only because its own has not reported yet.
fn may_accept(context: &Context, ours: Epoch, cluster: &ClusterCondition) -> bool {
    let reports = &context.reports;
    let is_expected = reports.registered_cluster(ours, cluster.id).is_none()
        && reports.silence(ours, cluster.id) < context.policy().silence_max;
    !cluster.draining && (is_expected || reports.accepts_files(cluster.id, context.policy()))
}

/// The folds lack their chunk sizes.
fn open_folds(tables: &Connection, cluster: ClusterNumber) -> rusqlite::Result<Vec<wire::Fold>> {
    let mut folds = Vec::new();
    for fold in fold::of_cluster(tables, cluster)? {
        let Some((_, base)) = open_session(tables, fold)?.zip(fold::base_of_upload(tables, fold.upload)?) else {
            continue;
        };
        let row = version::referenced(tables, base)?;
        let locations = location::of(tables, base, row.cluster)?;
        let may_keep = fold::may_keep_chunks(tables, &row)?;
        let local = locations.iter().find(|it| it.cluster == cluster && may_keep);
        folds.push(wire::Fold {
            upload_id: fold.upload.get(),
            size: fold.size_bytes,
            copies: bucket::copies_of(tables, base)?,
            base_version: local.map_or(0, |it| it.stored_as.get()),
            path: chain::referenced(tables, fold.chain)?.path,
            ..wire::Fold::default()
        });
    }
    Ok(folds)
}

pub(crate) async fn read(call: Call, request: wire::ReadFoldRequest) -> Result<ResolveReply, RpcError> {
    let context = &call.context;
    let (id, ours) =
        call.require_cluster_leader(request.affiliation.as_ref(), &request.cluster_id, request.epoch).await?;
    let cluster = context.registered_cluster(ours, id).await?.number;
    let upload = UploadId::new(convert::check_number(request.upload_id)?);
    let reading = Reading { offset: Some(request.offset), patch_bytes_max: WINDOW_BYTES_MAX, awaited: None };
    let locate = move |tables: &Connection| {
        let fold = fold::by_upload(tables, upload)?.filter(|fold| fold.cluster == cluster);
        let fold = fold.ok_or_else(|| Refusal::no_upload(upload))?;
        Ok(Located::with_patches(tables, &Layers::at(tables, fold.position())?, fold.size_bytes, reading)?)
    };
    let mut content = context.read_local(locate).await?;
    let (ContentLocation::Clusters(sources), Some(part)) = (&mut content.holder, content.part) else {
        return Ok(content_reply::to_wire(context, content));
    };
    sources.sort_by_key(|source| source.cluster.number != cluster);
    let purpose = Purpose::Read(convert::read_ticket(part.blob.get(), sources));
    Ok(ResolveReply {
        ticket: context.keyring.sign(None, context.now(), TICKET_LIFETIME, Principal::NOBODY, purpose)?.into(),
        ticket_expires_in_millis: TICKET_LIFETIME.as_millis() as u64,
        ..content_reply::to_wire(context, content)
    })
}
