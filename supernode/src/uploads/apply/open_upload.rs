//! Opens an upload session, or finds the session that the idempotency key has already opened.
//!
//! Invariant (P4): a key maps to one session. An unknown key is accepted only if it is not too old ([`dedupe`]). A
//! retry with a known key gets its session regardless of the key's age, because the request is not applied a second
//! time.

use common::error::Kind;
use common::ids::{ClusterGeneration, IdempotencyKey, UploadId, UserId, VersionId};
use common::lifecycle::Session as State;
use common::time::ClusterTime;
use consensus::SpaceUse;
use proto::error::ErrorCode;
use proto::mounts::v1::MountWrite;
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;
use proto::objects::v1::Write;
use proto::rights::Rights;
use proto::ticket::Principal;
use raft_server::row::Encoded;

use crate::core::dedupe;
use crate::core::directory_quota::Charges;
use crate::core::limits::VERSION_BYTES_MAX;
use crate::core::permission::Caller;
use crate::core::publication::Condition;
use crate::core::refusal::Refusal;
use crate::model::access::user::{self, User};
use crate::model::apply_context::ApplyContext;
use crate::model::audit::audit_log;
use crate::model::audit::event::Topic;
use crate::model::clusters::cluster::{self, Cluster, ClusterNumber};
use crate::model::clusters::policy;
use crate::model::command::{ApplyResult, Audit, Declaration, Effects, LogCommand, RpcReply};
use crate::model::error::{ApplyError, split_refusal};
use crate::model::fields::{parse_cluster_id, parse_key, parse_path};
use crate::model::uploads::session::{self, UploadSession, UploadTerms};
use crate::model::write::author::{Address, Author, Authorized};
use crate::model::write::edits::Basis;
use crate::model::write::new_version::{Credit, NewVersion};
use crate::model::write::writer::Timing;
use crate::model::{counter, requests};
use crate::uploads::apply::mount_target;
use crate::uploads::apply::mount_upload::{self, UploadRoom};
use crate::uploads::apply::requirements::{largest_in_upload, level_of_upload};

impl LogCommand for log::OpenUpload {
    fn declare(&self) -> Declaration<'_> {
        Declaration {
            level: level_of_upload(self),
            space: SpaceUse::Adds,
            largest_number: largest_in_upload(self),
            audit: Audit::of(self.caller, move |_| Ok(Topic::Data.event("upload", &self.path, "", ""))),
            effects: Effects::WATCHED,
            reply: RpcReply::Proposed,
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let (user, caller) = user::caller(at.tables, self.caller)?;
        let key = parse_key(&self.idempotency_key)?;
        if let Some(found) = session::by_key(at.tables, caller.id, key)? {
            return answer_retry(at, caller, &found, self).map(Reply::Upload);
        }
        admit_key(at, self)??;
        let terms = check_opening(at, &user, caller, self, Credit::Nothing)?;
        let cluster = chosen_cluster(at, self)?;
        let id = counter::next_upload_id(at.tables)?;
        let session = UploadSession {
            charged_to: terms.charged_to.unwrap_or(user.id),
            reserved_bytes: reservation(self),
            ..new_session(at, id, caller.id, key, cluster.number, cluster.generation, self)
        };
        session::insert(at.tables, &session)?;
        audit_log::save_source(at.tables, id, self.source.clone())?;
        Ok(Reply::Upload(session.reply(Some(cluster.id), terms, true)))
    }
}

/// Opens an internal upload for moving or copying an existing file to `cluster`. The upload belongs to no user.
pub(crate) fn open_internal(at: ApplyContext<'_>, cluster: &Cluster) -> rusqlite::Result<UploadId> {
    let id = counter::next_upload_id(at.tables)?;
    // The session is never looked up by its key, so the key only has to be unique.
    let key = IdempotencyKey::new(u128::from(id.get()).to_be_bytes());
    let session = new_session(
        at,
        id,
        Principal::NOBODY.user,
        key,
        cluster.number,
        cluster.generation,
        &log::OpenUpload::default(),
    );
    session::insert(at.tables, &session).map(|()| id)
}

/// Builds the open session that `upload` requests, without a reservation. `cluster` is the cluster that receives the
/// data.
pub(super) fn new_session(
    at: ApplyContext<'_>,
    id: UploadId,
    user: UserId,
    key: IdempotencyKey,
    cluster: ClusterNumber,
    generation: ClusterGeneration,
    upload: &log::OpenUpload,
) -> UploadSession {
    let condition = condition(upload);
    UploadSession {
        id,
        state: State::Open,
        user,
        login: upload.caller.unwrap_or_default().login_id,
        key,
        key_born: ClusterTime::from_millis(upload.key_born_millis),
        command_digest: upload.command_digest.to_vec(),
        cluster,
        generation,
        path: upload.path.clone(),
        charged_to: user,
        reserved_bytes: 0,
        if_absent: condition.if_absent,
        if_version: condition.if_version,
        if_present: condition.if_present,
        metadata: Encoded(log::MetadataList {
            entries: upload.metadata.clone(),
            write: upload.write.clone(),
            ..log::MetadataList::default()
        }),
        opened: at.now,
        touched: at.now,
        ended: ClusterTime::default(),
        recorded: false,
        refused_code: String::new(),
        refused_message: String::new(),
    }
}

fn terms(target: &Authorized<'_>, room: &UploadRoom) -> rusqlite::Result<UploadTerms> {
    let permit = &target.permit;
    Ok(UploadTerms {
        policy: policy::of(target.at.tables, permit.bucket.id)?,
        size_max: target.ticket_size_max(room.quota)?,
        directory_size_max: target.directory_size_max(&room.charges)?,
        copies: permit.bucket.copies,
        charged_to: Some(permit.bucket.owner),
        delegated: permit.delegated,
    })
}

/// Predicts the result of `command` without writing anything. Returns the [`UploadTerms`], or `None` if the key already
/// has a session. Errors: the refusal that the command would get.
pub(crate) fn precheck(at: ApplyContext<'_>, command: &log::OpenUpload) -> Result<Option<UploadTerms>, ApplyError> {
    let (user, caller) = user::caller(at.tables, command.caller)?;
    if session::by_key(at.tables, caller.id, parse_key(&command.idempotency_key)?)?.is_some() {
        return Ok(None);
    }
    admit_key(at, command)??;
    check_opening(at, &user, caller, command, Credit::Nothing).map(Some)
}

/// The refusal of `command` if a quota has no room for it. The session of its key may be open. Writes nothing.
pub(crate) fn find_quota_refusal(
    at: ApplyContext<'_>,
    command: &log::OpenUpload,
) -> Result<Option<Refusal>, ApplyError> {
    let (user, caller) = user::caller(at.tables, command.caller)?;
    let open = session::by_key(at.tables, caller.id, parse_key(&command.idempotency_key)?)?;
    let credit = open.as_ref().filter(|it| it.state == State::Open).map_or(Credit::Nothing, Credit::Reserved);
    let checked = split_refusal(check_opening(at, &user, caller, command, credit))?;
    Ok(checked.err().filter(|refusal| refusal.error_code() == ErrorCode::Quota))
}

/// Checks whether the command's idempotency key may open a new session. The key must not have a session yet.
pub(super) fn admit_key(at: ApplyContext<'_>, command: &log::OpenUpload) -> rusqlite::Result<Result<(), Refusal>> {
    let born = ClusterTime::from_millis(command.key_born_millis);
    Ok(dedupe::admit(born, at.now, requests::keys_refused_before(at.tables)?))
}

/// Makes all checks that are possible before data is sent.
fn check_opening(
    at: ApplyContext<'_>,
    user: &User,
    caller: Caller,
    command: &log::OpenUpload,
    credit: Credit<'_>,
) -> Result<UploadTerms, ApplyError> {
    // The target of a mount is only checked at publication, and that of an append by its patch.
    let is_checked_later = command.write.as_ref().is_some_and(|write| write.mount.is_some() || write.for_append);
    let at = if is_checked_later { ApplyContext { delegations: None, ..at } } else { at };
    let condition = condition(command);
    let key = parse_key(&command.idempotency_key)?;
    let target = author(at, caller).authorize_upload(&parse_path(&command.path)?, condition, key)?;
    if user.uploads_open >= command.open_per_user_max {
        return Err(Refusal::new(
            Kind::Busy,
            ErrorCode::TooManyUploads,
            format!("{} uploads are open already", user.uploads_open),
        )
        .hint("finish or abort some of them")
        .into());
    }
    if user.uploads_failed >= command.failed_per_user_max.unwrap_or(u64::MAX) {
        return Err(Refusal::new(
            Kind::Busy,
            ErrorCode::TooManyUploads,
            format!("{} refused or aborted uploads still have records", user.uploads_failed),
        )
        .hint("wait: each record is deleted when its idempotency key has expired")
        .into());
    }
    let size_bytes = reservation(command);
    if size_bytes > VERSION_BYTES_MAX {
        return Err(Refusal::too_large(size_bytes).into());
    }
    let basis = if command.write.as_ref().is_some_and(Write::is_update) { Basis::Expected } else { Basis::Nothing };
    let candidate = target.offer(NewVersion { size_bytes, condition, credit, basis, ..NewVersion::default() })?;
    if condition.contradicts_itself() {
        return Err(Refusal::invalid(
            ErrorCode::Condition,
            "the conditions contradict each other: the file must both exist and not exist",
        )
        .into());
    }
    let write = command.write.as_ref();
    let room = if let Some(write) = mount_write(write) {
        let room = mount_upload::admit(&target, write, candidate.quota)?;
        target.check_room(room.quota, size_bytes, &room.charges, size_bytes).map(|()| room)?
    } else {
        let charges = candidate.admit_upload(write)?.charges;
        UploadRoom { quota: target.quota_of_upload(candidate.quota, write)?, charges }
    };
    let terms = terms(&target, &room)?;
    if let Some(why) = policy::find_obstacle(at.tables, target.bucket.id, terms.policy)? {
        return Err(Refusal::not_enough_clusters(terms.policy.clusters, why).into());
    }
    Ok(terms)
}

pub(super) fn mount_write(write: Option<&Write>) -> Option<&MountWrite> {
    write?.mount.as_ref()
}

fn condition(upload: &log::OpenUpload) -> Condition {
    let asked = upload.condition.unwrap_or_default();
    Condition {
        if_absent: asked.if_absent,
        if_version: asked.if_version.map(VersionId::new),
        if_present: asked.if_present,
    }
}

fn chosen_cluster(at: ApplyContext<'_>, command: &log::OpenUpload) -> Result<Cluster, ApplyError> {
    let found = match command.cluster_id.is_empty() {
        true => None,
        false => cluster::by_id(at.tables, parse_cluster_id(&command.cluster_id)?)?,
    };
    Ok(found.filter(|cluster| !cluster.retired).ok_or_else(Refusal::no_available_cluster)?)
}

/// The reply to a retry whose key has already opened the session `found`.
pub(super) fn answer_retry(
    at: ApplyContext<'_>,
    caller: Caller,
    found: &UploadSession,
    command: &log::OpenUpload,
) -> Result<log::UploadState, ApplyError> {
    // The session of a mount or a link ends with the path at which its version was published.
    let has_other_path = found.path != command.path
        && mount_write(command.write.as_ref()).is_none()
        && !author(at, caller).gets_free_names()?;
    if has_other_path || found.command_digest != command.command_digest.as_ref() {
        return Err(Refusal::key_reused().into());
    }
    let login = command.caller.unwrap_or_default().login_id;
    let terms = match renewed_terms(at, caller, found) {
        // A caller who has lost the right to write may still learn the outcome, but gets no ticket (P4).
        Err(ApplyError::Refused(_)) if !session::retry_needs_rights(at.tables, found)? => UploadTerms::default(),
        terms => terms?,
    };
    session::touch(at.tables, found.id, login, at.now)?;
    reply(at, found, terms)
}

fn renewed_terms(at: ApplyContext<'_>, caller: Caller, session: &UploadSession) -> Result<UploadTerms, ApplyError> {
    let at = ApplyContext { delegations: None, ..at };
    let target = author(at, caller).authorize(Address::Path(&parse_path(&session.path)?), Rights::WRITE)?;
    let quota = target.quota(session.bytes_reserved_for(target.bucket.owner))?;
    let write = session.metadata.0.write.as_ref();
    let room = match mount_write(write) {
        Some(write) => mount_upload::admit(&target, write, quota)?,
        None => UploadRoom { quota: target.quota_of_upload(quota, write)?, charges: target.charges_of_upload(write)? },
    };
    Ok(terms(&target, &room)?)
}

/// The reply to a mount that renews the ticket of its open `session`, although a lease now forbids the publication.
/// The ticket's limit includes the replaced file, because the publication may free it once the lease has ended.
/// Returns `None` for the session of another client. Writes nothing.
pub(crate) fn reply_despite_lease(
    at: ApplyContext<'_>,
    caller: Caller,
    session: &UploadSession,
) -> Result<Option<log::UploadState>, ApplyError> {
    let Some(write) = mount_write(session.metadata.0.write.as_ref()) else { return Ok(None) };
    let target = author(at, caller).authorize(Address::Path(&parse_path(&session.path)?), Rights::WRITE)?;
    // The file may have been renamed since the upload was opened.
    let address = write.target.as_ref().map_or(Address::Place(None), mount_target::address_of);
    let found = split_refusal(author(at, caller).authorize(address, Rights::WRITE))?;
    let replaced = found.as_ref().unwrap_or(&target);
    let freed_bytes = replaced.file()?.filter(|_| replaced.permit.sees_entry).map_or(0, |file| file.size_bytes);
    let room = UploadRoom { quota: target.quota(0)?.without(freed_bytes).hide_usage(), charges: Charges::default() };
    reply(at, session, terms(&target, &room)?).map(Some)
}

fn author(at: ApplyContext<'_>, caller: Caller) -> Author<'_> {
    Author { at, caller, timing: Timing::default() }
}

/// The reply about a session that existed before the command.
pub(crate) fn reply(
    at: ApplyContext<'_>,
    session: &UploadSession,
    terms: UploadTerms,
) -> Result<log::UploadState, ApplyError> {
    let cluster = cluster::by_number(at.tables, session.cluster)?;
    Ok(session.reply(cluster.map(|cluster| cluster.id), terms, false))
}

/// Bytes that an upload reserves: the expected size, or none if that is unknown.
pub(super) fn reservation(upload: &log::OpenUpload) -> u64 {
    upload.size_hint.unwrap_or(0)
}
