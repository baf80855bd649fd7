//! Makes paths point at sealed versions. This is the only step that makes a version visible (P2).
//!
//! Invariant: an upload has one outcome. It is decided here, once, from the state at this position of the log, and
//! every later request gets the same answer. The uploads of a batch are independent: one that is refused or cannot be
//! decided does not block the others.

use common::error::Kind;
use common::ids::{ClusterGeneration, Digest, UploadId};
use common::lifecycle::Session as State;
use consensus::SpaceUse;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;
use raft_server::row::NUMBER_MAX;

use super::finish_move;
use super::open_upload::mount_write;
use super::opening::{self, SessionLookup};
use super::requirements::{largest_in_opening, level_of_openings};
use crate::core::limits::VERSION_BYTES_MAX;
use crate::core::refusal::Refusal;
use crate::model::access::review_shares::Cause;
use crate::model::access::{expiry, user};
use crate::model::apply_context::ApplyContext;
use crate::model::audit::{audit_log, audit_record};
use crate::model::backups::recovery;
use crate::model::clusters::cluster::Cluster;
use crate::model::clusters::held::HeldUpload;
use crate::model::clusters::replicate::{self, Progress};
use crate::model::command::{ApplyResult, Declaration, Effects, LogCommand};
use crate::model::delegations::commands::{OnConflict, watch};
use crate::model::error::{ApplyError, split_refusal};
use crate::model::fields::{cluster, parse_path};
use crate::model::names::change_time::OTHER_MOUNT;
use crate::model::patches::fold;
use crate::model::uploads::lost;
use crate::model::uploads::session::{self, End, UploadSession};
use crate::model::versions::version;
use crate::model::write::author::Author;
use crate::model::write::edits::Basis;
use crate::model::write::new_version::{Credit, NewVersion};
use crate::model::write::writer::Timing;
use crate::model::{command_cache, counter, levels};
use crate::uploads::apply::mount_upload;
use crate::uploads::apply::plan::Plan;

/// Each upload has its own audit record.
impl LogCommand for log::Publish {
    fn declare(&self) -> Declaration<'_> {
        // `apply` checks the recorded ids before it looks them up, and the integers of each item.
        let Self { cluster_id: _, generation, items, outcomes_recorded: _, trash_keep_millis: _ } = self;
        let openings = items.iter().flat_map(|item| {
            let log::PublishItem {
                upload_id: _,
                size: _,
                digest: _,
                modified_wall_millis: _,
                replica: _,
                kept: _,
                opening,
            } = item;
            opening
        });
        let has_chunk_sizes = items.iter().flat_map(|item| &item.kept).any(|kept| kept.chunk_bytes > 0);
        let level = level_of_openings(openings.clone()).max(levels::needed_if(has_chunk_sizes, levels::FOLD_RULES));
        // Without items, the cluster only reports its recorded outcomes, whose sessions can then be deleted.
        let space = if items.is_empty() { SpaceUse::Frees } else { SpaceUse::Concludes };
        let wall_millis = items.last().map_or(0, |item| item.modified_wall_millis);
        let effects = Effects {
            // `decide` undoes only the uploads that conflict.
            on_conflict: OnConflict::Keep,
            writer: (!items.is_empty()).then_some(OTHER_MOUNT),
            link_review: Some(Cause { wall_millis, by_key: false }),
            ..Effects::WATCHED
        };
        Declaration::without_record(level, space, openings.map(largest_in_opening).chain([*generation]), effects)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        command_cache::run(at.tables, || apply(at, self)).map(Reply::Outcomes)
    }
}

pub(crate) fn apply(at: ApplyContext<'_>, command: &log::Publish) -> Result<log::PublishOutcomes, ApplyError> {
    let cluster = cluster(at, &command.cluster_id)?;
    if cluster.retired {
        return Err(Refusal::retired(&cluster.name).into());
    }
    let generation = ClusterGeneration::new(command.generation);
    if cluster.generation != generation {
        return Err(Refusal::stale_generation(&cluster.name, cluster.generation, generation).into());
    }
    let last = counter::UPLOAD.get(at.tables)?;
    for id in command.outcomes_recorded.iter().filter(|id| **id <= NUMBER_MAX) {
        let known = session::by_id(at.tables, UploadId::new(*id))?;
        if known.is_some_and(|session| session.cluster == cluster.number) {
            session::set_recorded(at.tables, UploadId::new(*id))?;
        }
    }
    let outcomes: Result<Vec<_>, ApplyError> =
        command.items.iter().map(|item| publish_item(at, &cluster, item, last, command.trash_keep_millis)).collect();
    Ok(log::PublishOutcomes { outcomes: outcomes? })
}

/// The error for an upload id that these tables never assigned. Such an id means that the names group has lost state.
fn state_lost(upload: u64, last: u64) -> Refusal {
    Refusal::new(
        Kind::Retry,
        ErrorCode::StateLost,
        format!("upload {upload} is sealed, but the names group has opened only {last} uploads: state was lost"),
    )
    .hint("restore the data of the names group")
}

/// The error for a late duplicate request. The row is gone, so the cluster's log must have recorded the outcome. The
/// answer is never "refused", because the version may have been published and released since.
fn session_forgotten(id: UploadId) -> Refusal {
    Refusal::new(
        Kind::Stale,
        ErrorCode::UploadForgotten,
        format!("the outcome of upload {id} was deleted here after its cluster had recorded it"),
    )
}

fn publish_item(
    at: ApplyContext<'_>,
    cluster: &Cluster,
    item: &log::PublishItem,
    last: u64,
    trash_keep_millis: u64,
) -> Result<log::PublishOutcome, ApplyError> {
    let id = UploadId::new(item.upload_id);
    if item.upload_id > last {
        return Ok(undecided(id, &state_lost(item.upload_id, last)));
    }
    let found = match opening::find(at, id, item.opening.as_ref()) {
        Ok(found) => found,
        // The `Opening` in the request is invalid. That does not determine the upload's outcome, so leave it undecided.
        Err(ApplyError::Refused(refusal)) => return Ok(undecided(id, &refusal)),
        Err(stop) => return Err(stop),
    };
    let (session, has_row) = match found {
        SessionLookup::Recorded(session) => (session, true),
        SessionLookup::Unrecorded(session) => (session, false),
        SessionLookup::KeyTaken => {
            lost::add(at.tables, id.get(), id.get(), at.now)?;
            return Ok(session_lost(item.upload_id));
        }
        SessionLookup::Lost => return Ok(session_lost(item.upload_id)),
        SessionLookup::Nothing if version::by_id(at.tables, id.version())?.is_some() => {
            return Ok(published(item.upload_id));
        }
        // A restored cluster is asking again about a copy or a move that was already published.
        SessionLookup::Nothing if recovery::is_published_copy(at.tables, cluster.number, id.version())? => {
            return Ok(published(item.upload_id));
        }
        // The upload must have had a row that has since been deleted. If it had never had a row, the request would
        // carry its `Opening`.
        SessionLookup::Nothing if item.opening.is_none() => return Ok(undecided(id, &session_forgotten(id))),
        SessionLookup::Nothing => {
            return Ok(refused(item.upload_id, ErrorCode::UploadUnknown, "there is no such upload"));
        }
    };
    if session.cluster != cluster.number {
        let message = "the upload belongs to another cluster";
        return Ok(refused(item.upload_id, ErrorCode::WrongCluster, message));
    }
    match session.state {
        State::Published => Ok(published(item.upload_id)),
        State::Refused => Ok(refused(item.upload_id, session.refused_code.as_str().into(), &session.refused_message)),
        State::Aborted => {
            Ok(refused(item.upload_id, ErrorCode::UploadAborted, "the upload was aborted before it was published"))
        }
        State::Open => decide(at, &session, has_row, cluster, item, trash_keep_millis),
    }
}

fn decide(
    at: ApplyContext<'_>,
    session: &UploadSession,
    has_row: bool,
    cluster: &Cluster,
    item: &log::PublishItem,
    trash_keep_millis: u64,
) -> Result<log::PublishOutcome, ApplyError> {
    let mut ended = session.clone();
    let publish = |at: ApplyContext<'_>| split_refusal(publish_open(at, &mut ended, cluster, item, trash_keep_millis));
    let outcome = match watch(at, OnConflict::Undo, publish)? {
        (_, Some(_)) => return keep_open(at, session, has_row, item, "a mount's delegation"),
        (Ok(Progress::Held), None) => return keep_open(at, session, has_row, item, "its copies in other clusters"),
        (outcome, None) => outcome.map(drop).map_err(ApplyError::from),
    };
    let session = &ended;
    let end = |end: &End| match has_row {
        true => session::end(at.tables, session, end, at.now),
        false => session::insert_ended(at.tables, session, end, at.now),
    };
    audit_record::record_publication(at, session, item, &outcome)?;
    match outcome {
        Ok(()) => {
            end(&End::Published { recorded: false })?;
            Ok(published(item.upload_id))
        }
        Err(ApplyError::Refused(refusal)) => {
            let outcome = refused(item.upload_id, refusal.error_code(), refusal.message());
            end(&End::Refused(refusal))?;
            Ok(outcome)
        }
        Err(stop) => Err(stop),
    }
}

/// Leaves an upload undecided, with the code for which a cluster soon asks again. Inserts the session's row if there is
/// none yet. The row is needed if the upload fails later, because copies are released when the row is marked as ended.
fn keep_open(
    at: ApplyContext<'_>,
    session: &UploadSession,
    has_row: bool,
    item: &log::PublishItem,
    awaited: &str,
) -> Result<log::PublishOutcome, ApplyError> {
    if !has_row {
        session::insert(at.tables, session)?;
        let source = item.opening.as_ref().and_then(|opening| opening.upload.as_ref()?.source.clone());
        audit_log::save_source(at.tables, session.id, source)?;
    }
    let message = format!("the upload waits for {awaited}");
    Ok(undecided(session.id, &Refusal::new(Kind::Retry, ErrorCode::Replicating, message)))
}

/// Publishes the upload of an open session, keeps it waiting for copies in other clusters, or refuses it. Sets the
/// session's path to that of the published version.
fn publish_open(
    at: ApplyContext<'_>,
    session: &mut UploadSession,
    cluster: &Cluster,
    item: &log::PublishItem,
    trash_keep_millis: u64,
) -> Result<Progress, ApplyError> {
    if session.generation != cluster.generation {
        return Err(Refusal::stale_generation(&cluster.name, cluster.generation, session.generation).into());
    }
    if session.is_move() {
        if let Some(fold) = fold::by_upload(at.tables, session.id)? {
            return fold.finish(at, session, item);
        }
        let is_copy = replicate::finish_copy(at, session, item)?;
        return if is_copy { Ok(Progress::Published) } else { finish_move::apply(at, session, item) };
    }
    let id = session.id.version();
    let mut plan = plan(at, session, item, trash_keep_millis)?;
    plan.admitted.check_id(id)?;
    plan.metadata.0.replica.clone_from(&item.replica);
    let upload = HeldUpload { id, bucket: plan.bucket().id, size_bytes: item.size, digest: plan.digest };
    if replicate::hold_for_copies(at, session, upload)? {
        return Ok(Progress::Held);
    }
    let is_rewrite = plan.admitted.is_rewrite();
    session.path = plan.path.to_string();
    plan.store(id, session.cluster, item.size)?;
    let progress = replicate::record_copies(at, session.id, id)?;
    if is_rewrite {
        replicate::postpone_copy(at, id)?;
    }
    Ok(progress)
}

/// Decides whether `session` may publish the version that `item` describes. Writes nothing.
pub(super) fn plan<'a>(
    at: ApplyContext<'a>,
    session: &UploadSession,
    item: &log::PublishItem,
    trash_keep_millis: u64,
) -> Result<Plan<'a>, ApplyError> {
    if item.modified_wall_millis > NUMBER_MAX {
        return Err(Refusal::number_too_large(item.modified_wall_millis).into());
    }
    if item.size > VERSION_BYTES_MAX {
        return Err(Refusal::too_large(item.size).into());
    }
    let digest = Digest::try_from(item.digest.as_ref()).map_err(|error| Refusal::invalid(ErrorCode::Digest, error))?;
    let path = parse_path(&session.path)?;
    let uploader = user::by_id(at.tables, session.user)?.filter(|user| user.enabled);
    let uploader = uploader
        .ok_or_else(|| Refusal::new(Kind::Denied, ErrorCode::Denied, "the user who began the upload is disabled"))?;
    let caller = uploader.caller(at.tables, session.login)?;
    if let Some(id) = caller.key
        && !expiry::is_usable(at, id, item.modified_wall_millis)?
    {
        let message = "the access key that began the upload was revoked or has expired";
        return Err(Refusal::new(Kind::Denied, ErrorCode::Denied, message).into());
    }
    let write = session.metadata.0.write.as_ref();
    // A blob reads and changes no name, so it recalls no delegation.
    let at = if write.is_some_and(|write| write.for_append) { ApplyContext { delegations: None, ..at } } else { at };
    let author = Author { at, caller, timing: Timing { wall_millis: item.modified_wall_millis, trash_keep_millis } };
    if let Some(write) = mount_write(write) {
        return mount_upload::plan(author, session, write, item, digest);
    }
    let new = NewVersion {
        size_bytes: item.size,
        condition: session.condition(),
        credit: Credit::Reserved(session),
        // An import may place its version anywhere in the history.
        basis: Basis::of_upload(item.kept.as_ref().filter(|_| write.is_none_or(|write| write.origin().is_none()))),
        ..NewVersion::default()
    };
    let target = author.authorize_upload(&path, new.condition, session.key)?;
    let attributes = write.and_then(|write| write.attributes.as_ref());
    let admitted = target.offer(new)?.admit_upload(write)?.with_named_owner(caller, attributes)?;
    let metadata = admitted.metadata_of_upload(session, digest)?;
    Ok(Plan { admitted, path: target.path.clone(), metadata, digest })
}

/// The refusal for an in-memory session that was lost in a leader change, or for an upload that was opened twice.
fn session_lost(upload_id: u64) -> log::PublishOutcome {
    let message = "the session was lost with its supernode; open the upload again with the same key";
    refused(upload_id, ErrorCode::SessionLost, message)
}

fn published(upload_id: u64) -> log::PublishOutcome {
    log::PublishOutcome { upload_id, published: true, ..log::PublishOutcome::default() }
}

/// An outcome that decides nothing. The cluster must not act on it.
fn undecided(id: UploadId, why: &Refusal) -> log::PublishOutcome {
    log::PublishOutcome { undecided: true, ..refused(id.get(), why.error_code(), why.message()) }
}

fn refused(upload_id: u64, code: ErrorCode, message: &str) -> log::PublishOutcome {
    log::PublishOutcome {
        upload_id,
        published: false,
        refused_code: code.into(),
        refused_message: message.to_owned(),
        undecided: false,
    }
}
