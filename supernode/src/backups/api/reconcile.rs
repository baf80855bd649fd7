//! Compares the clusters with the namespace after a rebuild, and records the administrator's confirmation.
//!
//! A confirmation takes these steps, each for all clusters and each repeatable:
//! 1. Rebuild the manifests of stray versions.
//! 2. Record the copies that the tables do not list.
//! 3. Stage the recoverable versions, release the other unreferenced ones, and check every location.
//! 4. Adopt the staged versions, and resume reclamation.
//!
//! Invariant (P6): the tables are read after the cluster has answered. The tables are thus at least as recent as the
//! answer, so a concurrent upload never looks unreferenced.

use common::ids::VersionId;
use common::path::RemotePath;
use prost::Message;
use proto::COPIES_DEFAULT;
use proto::audit::v1::Record;
use proto::backup::v1 as wire;
use proto::backup::v1::cluster_request::Question;
use proto::backup::v1::{StoredVersion, Versions};
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::recovery::Step;
use proto::names_log::v1::reply::Body as Reply;
use proto::names_log::v1::{AdoptCopies, Done};
use rusqlite::Connection;

use super::backup::admit;
use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::context::names_group::{group_error, unexpected_reply};
use crate::model::backups::{origin, recovery, staged};
use crate::model::buckets::bucket;
use crate::model::clusters::cluster::{Cluster, ClusterNumber};
use crate::model::clusters::location;
use crate::model::counter;
use crate::model::error::ApplyError;
use crate::model::names::tree::{self, PathLookup};
use crate::model::uploads::session;
use crate::model::versions::{extents, version};

/// Limit on the versions in one command, each with its origin.
const STAGED_MAX: usize = 100;

pub(crate) async fn reconcile(call: Call, request: wire::ReconcileRequest) -> Result<wire::ReconcileReply, RpcError> {
    admit(&call).await?;
    let context = &call.context;
    let cluster = context.active_cluster(&request.cluster).await?;
    convert::check_number(request.version_after)?;
    // A divergence leaves the index of digests to this step, because building it pauses a large group.
    if request.version_after == 0 && call.read(|tables| Ok(raft_server::recovery::DIVERGENCE.get(tables)?)).await? > 0 {
        context.commit_recovery(None, Step::Reopen(Done {})).await?;
    }
    let mut next = request.clone();
    let mut reply = wire::ReconcileReply { examined: true, ..wire::ReconcileReply::default() };
    if request.strays {
        reconcile_strays(&call, &cluster, &mut next, &mut reply).await?;
    } else {
        reconcile_versions(&call, &cluster, &mut next, &mut reply).await?;
    }
    Ok(wire::ReconcileReply { next: (next != request).then_some(next), ..reply })
}

/// Handles the page at `request`, and advances `request` to the next page.
async fn reconcile_versions(
    call: &Call,
    cluster: &Cluster,
    request: &mut wire::ReconcileRequest,
    reply: &mut wire::ReconcileReply,
) -> Result<(), RpcError> {
    let context = &call.context;
    let number = cluster.number;
    let stored = context.ask_cluster(cluster, Question::VersionsAfter(request.version_after)).await?.versions;
    request.version_after = stored.last().map_or(request.version_after, |last| last.id);
    reopen_if_late(call, number, stored.iter().filter(|it| it.published).map(|it| it.id).collect()).await?;
    let (mut recoverable, mut surplus) = call.scan(move |tables| find_unreferenced(tables, number, stored)).await?;
    // A recoverable version with a path is a file of its own, even if another file has the same content.
    let pathless = recoverable.iter().filter(|stored| origin::of_stored(stored).path.is_empty());
    let versions: Vec<_> = surplus.iter().chain(pathless).map(as_copy).collect();
    if !request.apply && !versions.is_empty() {
        context.commit_recovery(Some(cluster.id), Step::AdoptCopies(AdoptCopies { versions })).await?;
        let all = [recoverable, surplus].concat();
        (recoverable, surplus) = call.scan(move |tables| find_unreferenced(tables, number, all)).await?;
    }
    reply.unreferenced_versions = (recoverable.len() + surplus.len()) as u64;
    reply.unreferenced_bytes = total_bytes(&recoverable).saturating_add(total_bytes(&surplus));
    (reply.deleted_versions, reply.deleted_bytes) = (surplus.len() as u64, total_bytes(&surplus));
    reply.recoverable = recoverable.iter().map(describe).collect();
    reply.deleted = surplus.iter().map(describe).collect();
    if !request.apply {
        return Ok(());
    }
    if request.discard {
        surplus.append(&mut recoverable);
    }
    for page in recoverable.chunks(STAGED_MAX) {
        let lost = context.ask_cluster(cluster, Question::FindUnreadable(ids_of(page))).await?.unreadable;
        let mark = |stored: &StoredVersion| StoredVersion { unreadable: lost.contains(&stored.id), ..stored.clone() };
        let step = Step::StageAdoptions(AdoptCopies { versions: page.iter().map(mark).collect() });
        context.commit_recovery(Some(cluster.id), step).await?;
    }
    if !surplus.is_empty() {
        context.commit_recovery(Some(cluster.id), Step::ReleaseUnreferenced(ids_of(&surplus))).await?;
    }
    let after = convert::check_number(request.location_after)?;
    let ids = call.scan(move |tables| Ok(recovery::locations_after(tables, number, after)?)).await?;
    request.location_after = ids.last().copied().unwrap_or(after);
    let ids = context.ask_cluster(cluster, Question::FindUnreadable(Versions { ids })).await?.unreadable;
    if !ids.is_empty() {
        context.commit_recovery(Some(cluster.id), Step::CopyAgain(Versions { ids })).await?;
    }
    Ok(())
}

/// Reopens a confirmed recovery if one of the versions `ids` is from its lost history and was never examined. Its
/// cluster or its disk was absent, and it would otherwise be taken for a deleted file.
async fn reopen_if_late(call: &Call, cluster: ClusterNumber, ids: Vec<u64>) -> Result<(), RpcError> {
    let has_late = move |tables: &Connection| {
        // A cluster that was restored after the confirmation may list files that were adopted and then deleted.
        if counter::LOCATIONS_IN_DOUBT.get(tables)? > 0 {
            return Ok(false);
        }
        for id in ids.into_iter().map(VersionId::new) {
            if staged::is_from_lost_history(tables, id.get())?
                && !recovery::is_referenced(tables, cluster, id)?
                && !recovery::is_being_released(tables, cluster, id)?
            {
                return Ok(true);
            }
        }
        Ok(false)
    };
    if call.scan(has_late).await? {
        call.context.commit_recovery(None, Step::Reopen(Done {})).await?;
    }
    Ok(())
}

/// Returns the recoverable versions, and the other unreferenced ones.
fn find_unreferenced(
    tables: &Connection,
    cluster: ClusterNumber,
    stored: Vec<StoredVersion>,
) -> Result<(Vec<StoredVersion>, Vec<StoredVersion>), ApplyError> {
    let (closed, mut recoverable, mut surplus) = (counter::UPLOADS_CLOSED.get(tables)?, Vec::new(), Vec::new());
    for version in stored {
        let id = VersionId::new(version.id);
        // A sealed version is still awaiting its outcome if its session has a row or may exist in the leader's memory.
        let is_decided = version.published || (version.id <= closed && session::by_id(tables, id.upload())?.is_none());
        if is_decided && !recovery::is_referenced(tables, cluster, id)? {
            if staged::is_recoverable(tables, cluster, &version)? { &mut recoverable } else { &mut surplus }
                .push(version);
        }
    }
    Ok((recoverable, surplus))
}

/// Like [`reconcile_versions`], for the versions that have chunks but no manifest.
async fn reconcile_strays(
    call: &Call,
    cluster: &Cluster,
    request: &mut wire::ReconcileRequest,
    reply: &mut wire::ReconcileReply,
) -> Result<(), RpcError> {
    let (context, number) = (&call.context, cluster.number);
    let listed = context.ask_cluster(cluster, Question::StraysAfter(request.version_after)).await?;
    reply.examined &= !listed.unexamined;
    reply.absent = listed.absent;
    let Some(last) = listed.versions.last() else { return Ok(()) };
    request.version_after = last.id;
    let strays = listed.versions.clone();
    reopen_if_late(call, number, ids_of(&strays).ids).await?;
    let (wanted, bases) = call
        .scan(move |tables| Ok((find_wanted(tables, number, &strays)?, find_bases(tables, number, &strays)?)))
        .await?;
    let order = wire::RebuildManifests { versions: wanted.clone(), dry_run: !request.rebuild, bases };
    let rebuilt = context.ask_cluster(cluster, Question::Rebuild(order)).await?.versions;
    for stray in listed.versions.iter().filter(|stray| rebuilt.iter().all(|other| other.id != stray.id)) {
        reply.deleted_versions += 1;
        reply.deleted_bytes = reply.deleted_bytes.saturating_add(stray.size);
        reply.deleted_named += u64::from(wanted.iter().any(|it| it.id == stray.id));
        reply.deleted.push(describe(stray));
    }
    if request.rebuild {
        // Reads of these files are refused while they are recorded as lost.
        crate::losses::verify::verify_stored(context, ids_of(&rebuilt).ids, true).await?;
    }
    reply.recoverable = rebuilt.iter().map(describe).collect();
    Ok(())
}

/// The stray versions that belong to a file, or that may have belonged to one in the lost history of the supernodes.
fn find_wanted(
    tables: &Connection,
    cluster: ClusterNumber,
    strays: &[StoredVersion],
) -> Result<Vec<StoredVersion>, ApplyError> {
    let mut wanted = Vec::new();
    for stray in strays {
        let id = VersionId::new(stray.id);
        let unnamed = StoredVersion { id: stray.id, copies: COPIES_DEFAULT, ..StoredVersion::default() };
        if recovery::is_referenced(tables, cluster, id)? {
            if let Some(row) = version::by_id(tables, location::version_of(tables, id)?)? {
                wanted.push(StoredVersion {
                    size: row.size_bytes,
                    digest: row.digest.bytes().to_vec().into(),
                    modified_wall_millis: row.modified_wall_millis,
                    copies: bucket::copies_of(tables, row.id)?,
                    ..unnamed
                });
            }
        } else if staged::is_in_doubt(tables, stray.id)? {
            wanted.push(unnamed);
        }
    }
    Ok(wanted)
}

/// Finds the file at the upload path of each stray version. The cluster cannot, if that file was moved there.
fn find_bases(
    tables: &Connection,
    cluster: ClusterNumber,
    strays: &[StoredVersion],
) -> rusqlite::Result<Vec<wire::UpdateBase>> {
    let mut bases = Vec::new();
    for stray in strays {
        if let Ok(path) = origin::of_stored(stray).path.parse::<RemotePath>()
            && let Some(bucket) = bucket::by_name(tables, path.bucket().unwrap_or_default())?
            && let PathLookup::File { version, .. } = tree::lookup(tables, &bucket, &path)?
        {
            let blob = extents::all(tables, version)?.first().map_or(version, |extent| extent.blob);
            let places = recovery::version_locations(tables, blob)?;
            let base = places.iter().find(|(other, _)| *other == cluster).map(|(_, stored_as)| stored_as.get());
            bases.extend(base.map(|base| wire::UpdateBase { version: stray.id, base }));
        }
    }
    Ok(bases)
}

/// Keeps only the fields that identify a copy.
fn as_copy(stored: &StoredVersion) -> StoredVersion {
    let version = origin::of_stored(stored).version;
    StoredVersion {
        id: stored.id,
        size: stored.size,
        published: stored.published,
        digest: stored.digest.clone(),
        origin: wire::Origin { version, ..wire::Origin::default() }.encode_to_vec().into(),
        ..StoredVersion::default()
    }
}

fn describe(stored: &StoredVersion) -> wire::RecoveredFile {
    let wire::Origin { path, version, multipart_id, .. } = origin::of_stored(stored);
    wire::RecoveredFile { path, version, size: stored.size, multipart_id, superseded: false }
}

fn ids_of(versions: &[StoredVersion]) -> Versions {
    Versions { ids: versions.iter().map(|version| version.id).collect() }
}

fn total_bytes(versions: &[StoredVersion]) -> u64 {
    versions.iter().map(|version| version.size).fold(0, u64::saturating_add)
}

pub(crate) async fn confirm(
    call: Call,
    request: wire::ConfirmRecoveryRequest,
) -> Result<wire::ConfirmRecoveryReply, RpcError> {
    admit(&call).await?;
    let context = &call.context;
    let session = LoginSession::authenticate(&call).await?;
    // Step 0 is the confirmation. A retry must not confirm a recovery that was reopened since (P4).
    if call.step(0).replay(session).await?.is_some() {
        return Ok(wire::ConfirmRecoveryReply::default());
    }
    call.trail.announce(&Record::default()).await?;
    let commit = |number, step| {
        let command = Command::Recovery(log::Recovery { step: Some(step), ..log::Recovery::default() });
        context.propose(command, call.step(number).key.map(|key| key.dedupe_request(session.principal)))
    };
    let mut pages = 0;
    loop {
        let step = Step::AdoptFiles(log::AdoptFiles {
            user_id: session.user_id().get(),
            wall_millis: context.clock.wall().as_millis(),
            trash_keep_millis: context.config.timings.trash_keep.as_millis(),
        });
        pages += 1;
        let is_stored = call.step(pages).replay(session).await?.is_some();
        let Reply::Adopted(page) = commit(pages, step).await? else { return Err(unexpected_reply()) };
        if page.more || !page.adopted.is_empty() {
            let target = |file: &wire::RecoveredFile| (file.path.clone(), format!("adopted version={}", file.version));
            for (target, detail) in page.adopted.iter().map(target) {
                call.trail.record(Record { target, detail, ..Record::default() });
            }
            return Ok(wire::ConfirmRecoveryReply { more: true, ..page });
        }
        // More versions may have been staged since an earlier attempt found none (P6).
        if !is_stored {
            break;
        }
    }
    for cluster in context.active_clusters().await? {
        context.ask_cluster(&cluster, Question::Confirm(request)).await?;
    }
    commit(0, Step::Confirm(Done {})).await?;
    context.group.confirm_divergences(|_| true).await.map_err(group_error)?;
    call.trail.record(Record::default());
    Ok(wire::ConfirmRecoveryReply::default())
}
