//! Opens an upload. The leader chooses the cluster based on the clusters' latest heartbeats; everything else is decided
//! when the command is applied. The same idempotency key returns the same session, with a fresh ticket each time.
//!
//! If the client can repeat its whole upload and the request passes a check against the tables, the leader keeps the
//! session only in memory ([`crate::context::memory::open_sessions`]). Otherwise the leader proposes a command, which
//! opens or refuses the upload.

use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use common::error::Kind;
use common::ids::{ClusterGeneration, ClusterId, Epoch, IdempotencyKey, UploadId, UserId};
use common::lifecycle::Session;
use common::path::RemotePath;
use prost::Message;
use proto::ASKED_CHUNK_BYTES_MIN;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as wire;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use proto::objects::WRITE_KEY;
use proto::objects::v1::Write;
use proto::rights::Rights;
use proto::ticket::{self, Purpose};
use rusqlite::Connection;

use super::failover::add_advice;
use super::placement::{Placement, parse_criteria};
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::context::memory::open_sessions::OpenSession;
use crate::context::names_group::unexpected_reply;
use crate::context::{Context, convert};
use crate::core::key_id::scope_idempotency_key;
use crate::core::metadata::{Limits, Metadata};
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::core::{attributes, fingerprint, headroom, update};
use crate::model::access::rules;
use crate::model::apply_context::ApplyContext;
use crate::model::clusters::allowed::AllowedClusters;
use crate::model::error::{ApplyError, split_refusal};
use crate::model::fields::{parse_key, parse_path};
use crate::model::mounts::registration::is_share_link;
use crate::model::uploads::session::{self, UploadTerms};
use crate::model::write::owner::level_of_owner;
use crate::space::shortage;
use crate::uploads::api::status;
use crate::uploads::apply::mount_target;
use crate::uploads::apply::open_upload::{
    find_quota_refusal, precheck as precheck_upload, reply as describe_session, reply_despite_lease,
};
use crate::uploads::read;

/// The longest path hint in a ticket, in bytes.
const PATH_HINT_BYTES_MAX: usize = 256;

pub(crate) async fn handle(call: Call, request: wire::OpenUploadRequest) -> Result<wire::UploadSession, RpcError> {
    open(&call, LoginSession::authenticate(&call).await?, request).await
}

pub(crate) async fn open(
    call: &Call,
    session: LoginSession,
    request: wire::OpenUploadRequest,
) -> Result<wire::UploadSession, RpcError> {
    let context = &call.context;
    let (epoch, user) = (context.require_leader()?, session.user_id());
    let path = convert::parse_path(&request.path)?;
    let key = parse_idempotency_key(session, &request)?;
    if request.only_existing {
        require_session(context, epoch, user, key).await?;
    }
    let unreachable = request.avoided_cluster_ids.clone();
    let (repeatable, chunk_bytes) = (request.repeatable, chunk_bytes(context, request.chunk_bytes_max)?);
    let is_sparse = request.is_sparse;
    let only_checks_quotas = request.only_checks_quotas;
    let criteria = parse_criteria(&request)?;
    let mut command =
        log::OpenUpload { source: Some(call.trail.source()), ..build_open_command(context, session, &path, request)? };
    if only_checks_quotas {
        let now = context.now();
        let find = move |tables: &Connection| find_quota_refusal(ApplyContext::new(tables, now, u64::MAX), &command);
        return call.read(find).await?.map_or(Ok(wire::UploadSession::default()), |refusal| Err(refusal.into()));
    }
    let placement = Placement::read(context, &command, criteria, is_sparse).await?;
    if repeatable && context.sessions.by_key(epoch, user, key).is_some() {
        // Renewing an in-memory session proposes no command, so check the right to write here.
        call.read(move |tables| rules::authorize(tables, session.caller(tables)?, &path, Rights::WRITE)).await?;
    }
    if repeatable && let Some(known) = open_in_memory(context, epoch, user, key, &command, &placement).await? {
        if known.path() != command.path || known.command_digest() != command.command_digest.as_ref() {
            return Err(Refusal::key_reused().into());
        }
        if known.opener().login != session.principal.login {
            session.check(context).await?;
            context.sessions.bind(epoch, known.id(), session.to_log_caller());
        }
        let found = reply(context, epoch, session, known.reply(), chunk_bytes).await?;
        let choice = async { Box::pin(choose_cluster(context, epoch, session, &command, &placement)).await.ok()? };
        return add_advice(context, epoch, &unreachable, choice, found).await;
    }
    session.check(context).await?;
    let chosen = choose_cluster(context, epoch, session, &command, &placement).await?;
    if let Some(chosen) = chosen {
        command.cluster_id = chosen.bytes().to_vec().into();
    }
    let opened = propose(call, session, command, Command::OpenUpload).await?;
    let opened = reply(context, epoch, session, opened, chunk_bytes).await?;
    add_advice(context, epoch, &unreachable, std::future::ready(chosen), opened).await
}

/// Fails unless `key` has a session, in memory or in the tables.
async fn require_session(context: &Context, epoch: Epoch, user: UserId, key: IdempotencyKey) -> Result<(), RpcError> {
    if context.sessions.by_key(epoch, user, key).is_some()
        || context.read(move |tables| Ok(session::by_key(tables, user, key)?.is_some())).await?
    {
        return Ok(());
    }
    Err(RpcError::new(Kind::NotFound, ErrorCode::UploadNotFound, "no upload has this key"))
}

/// Commits the `command` for `upload`. If the disk has filled or the login has ended since an earlier attempt was
/// published, returns that session instead of the refusal, which would tell the client that nothing was stored (P4).
///
/// A lease does not keep a mount from its open session. The session may have the only copy of written data, which the
/// mount needs a ticket to read back (P15). The publication checks the leases again.
pub(super) async fn propose(
    call: &Call,
    login: LoginSession,
    upload: log::OpenUpload,
    command: impl FnOnce(log::OpenUpload) -> Command,
) -> Result<log::UploadState, RpcError> {
    let key = parse_key(&upload.idempotency_key)?;
    let digest = upload.command_digest.clone();
    let error = match call.propose(command(upload), None).await {
        Ok(Reply::Upload(state)) => return Ok(state),
        Ok(_) => return Err(unexpected_reply()),
        Err(error) => error,
    };
    let is_about_lease = matches!(error.error_code(), ErrorCode::Leased | ErrorCode::LeaseLost);
    if !is_about_lease && !matches!(error.error_code(), ErrorCode::NoSpace | ErrorCode::TokenRevoked) {
        return Err(error);
    }
    let now = call.context.now();
    let find_earlier = move |tables: &Connection| match session::by_key(tables, login.user_id(), key)? {
        Some(found) if found.state == Session::Published && found.command_digest == digest => {
            login.holder(tables)?.check_upload(found.id, Some(found.opener()))?;
            describe_session(ApplyContext::new(tables, now, u64::MAX), &found, UploadTerms::default()).map(Some)
        }
        Some(found) if is_about_lease && found.state == Session::Open && found.command_digest == digest => {
            reply_despite_lease(ApplyContext::new(tables, now, u64::MAX), login.caller(tables)?, &found)
        }
        _ => Ok(None),
    };
    call.context.read_local(find_earlier).await?.ok_or(error)
}

/// Finds or opens the session for the idempotency key `key` in this leader's memory. Returns `None` if the request must
/// go through the log.
async fn open_in_memory(
    context: &Context,
    epoch: Epoch,
    user: UserId,
    key: IdempotencyKey,
    command: &log::OpenUpload,
    placement: &Placement,
) -> Result<Option<Arc<OpenSession>>, RpcError> {
    context.sessions.begin_epoch(context, epoch).await?;
    if let Some(known) = context.sessions.by_key(epoch, user, key) {
        return Ok(Some(known));
    }
    let Some(of_user) = context.sessions.user_count_if_room(epoch, user, key) else {
        return Ok(None);
    };
    if context.group.check_space().is_err() {
        return Ok(None);
    }
    let upload =
        log::OpenUpload { open_per_user_max: command.open_per_user_max.saturating_sub(of_user), ..command.clone() };
    let (now, entries_max) = (context.now(), context.entries_per_user_max);
    let other_site_answers = context.other_site_answers();
    let foreseen = context
        .read_lagging(move |tables| {
            let at = ApplyContext { other_site_answers, ..ApplyContext::new(tables, now, entries_max) };
            match precheck_upload(at, &upload) {
                // The tables may be stale, so the refusal may be wrong. Propose a command, and let the state machine
                // decide.
                Err(ApplyError::Refused(_)) => Ok(None),
                foreseen => {
                    let allowed = AllowedClusters::at_path(tables, &parse_path(&upload.path)?)?;
                    Ok(foreseen?.map(|terms| (upload, terms, allowed)))
                }
            }
        })
        .await?;
    let Some((mut upload, terms, allowed)) = foreseen else {
        return Ok(None);
    };
    let Ok(chosen) = placement.assign(context, epoch, allowed) else {
        return Ok(None);
    };
    let cluster = context.registered_cluster(epoch, chosen).await?;
    upload.cluster_id = chosen.bytes().to_vec().into();
    let opening = OpenSession {
        user,
        key,
        opening: log::Opening { upload_id: 0, upload: Some(upload), generation: cluster.generation.get() },
        terms,
    };
    context.sessions.open(context, epoch, opening, context.clock.now()).await.map(Some)
}

/// Chooses the cluster for a new session. If no cluster can be chosen, returns `None` when the upload already has a
/// session or the command will deny it, and an error otherwise. That error may mention the bucket's place (P9). A write
/// that a quota refuses gets that refusal, and must purge nothing for the disks.
async fn choose_cluster(
    context: &Arc<Context>,
    epoch: Epoch,
    login: LoginSession,
    upload: &log::OpenUpload,
    placement: &Placement,
) -> Result<Option<ClusterId>, RpcError> {
    let path = convert::parse_path(&upload.path)?;
    let target = path.clone();
    let allowed = context.read_local(move |tables| Ok(AllowedClusters::at_path(tables, &target)?)).await?;
    let refusal = match placement.assign(context, epoch, allowed.clone()) {
        Ok(cluster) => return Ok(Some(cluster)),
        Err(refusal) => refusal,
    };
    let key = parse_key(&upload.idempotency_key)?;
    let target = path.clone();
    let command = upload.clone();
    let now = context.now();
    let needs_no_cluster = move |tables: &Connection| {
        Ok(session::by_key(tables, login.user_id(), key)?.is_some()
            || split_refusal(rules::authorize(tables, login.caller(tables)?, &target, Rights::WRITE))?.is_err()
            || find_quota_refusal(ApplyContext::new(tables, now, u64::MAX), &command)?.is_some())
    };
    if context.read_local(needs_no_cluster).await? {
        return Ok(None);
    }
    let error = shortage::refuse_upload(context, login, path, &allowed, placement.stored_bytes(), refusal).await?;
    let is_link = move |tables: &Connection| Ok(is_share_link(tables, login.caller(tables)?)?);
    let hides_cause = error.kind == Kind::Full && context.read_local(is_link).await?;
    Err(if hides_cause { headroom::refuse_link().into() } else { error })
}

/// The configured chunk size, or the client's maximum if that is lower.
fn chunk_bytes(context: &Context, asked_max: Option<u64>) -> Result<u64, Refusal> {
    if asked_max.is_some_and(|max| !max.is_power_of_two() || max < ASKED_CHUNK_BYTES_MIN) {
        let message = format!("the chunk size must be a power of two, and at least {ASKED_CHUNK_BYTES_MIN} bytes");
        return Err(Refusal::invalid(ErrorCode::Invalid, message));
    }
    Ok(context.config.limits.chunk_bytes.get().min(asked_max.unwrap_or(u64::MAX)))
}

fn parse_idempotency_key(session: LoginSession, request: &wire::OpenUploadRequest) -> Result<IdempotencyKey, Refusal> {
    let key = IdempotencyKey::try_from(request.idempotency_key.as_ref());
    Ok(scope_idempotency_key(session.principal.login, key.map_err(|error| Refusal::invalid(ErrorCode::Key, error))?))
}

/// Builds the `OpenUpload` command for `request`, without choosing a cluster.
pub(super) fn build_open_command(
    context: &Context,
    session: LoginSession,
    path: &RemotePath,
    mut request: wire::OpenUploadRequest,
) -> Result<log::OpenUpload, RpcError> {
    let key = parse_idempotency_key(session, &request)?;
    let limits = &context.config.limits;
    let condition = request.condition.unwrap_or_default();
    let condition = Some(log::Condition {
        if_absent: condition.if_absent,
        if_version: condition.if_version,
        if_present: condition.if_present,
    });
    let write = take_write(&mut request)?.map(|write| check_write(context, write)).transpose()?;
    // A client that preserves the metadata of a lost or patched file sends these keys back.
    request.metadata.remove(proto::metadata::LOST);
    request.metadata.remove(proto::metadata::PATCH_DIGEST);
    let metadata = Metadata::new(request.metadata, Limits::Size)?.into_log();
    let mut upload = log::OpenUpload {
        command_digest: Vec::new().into(),
        caller: Some(session.to_log_caller()),
        idempotency_key: key.bytes().to_vec().into(),
        key_born_millis: request.key_born_millis,
        path: path.as_str().to_owned(),
        size_hint: request.size_hint,
        condition,
        metadata,
        cluster_id: Vec::new().into(),
        open_per_user_max: limits.uploads_open_per_user_max.into(),
        failed_per_user_max: Some(limits.uploads_failed_per_user_max.into()),
        source: None,
        write,
    };
    // The client derives an update's `Write` from the current file, so it may differ in a retry.
    let update = upload.write.take_if(|write| write.is_update());
    let command_digest = fingerprint::of_upload(&upload);
    Ok(log::OpenUpload { command_digest, write: update.or(upload.write), ..upload })
}

/// Removes the purpose from `request`, and returns it as the log stores it.
fn take_write(request: &mut wire::OpenUploadRequest) -> Result<Option<Write>, Refusal> {
    let Some(given) = request.purpose.take() else {
        return request.metadata.remove(WRITE_KEY).map(|text| parse_write_entry(&text)).transpose();
    };
    let unknown = || Refusal::invalid(ErrorCode::Invalid, "the purpose of the upload is unknown");
    Ok(Some(given.purpose.ok_or_else(unknown)?.into()))
}

/// Parses the purpose from a client of the previous release, or from one that has last seen `PREVIOUS_LEVEL`. The
/// former puts a prefix before an import.
fn parse_write_entry(text: &str) -> Result<Write, Refusal> {
    let bytes = BASE64_STANDARD.decode(text.strip_prefix("import:").unwrap_or(text)).ok();
    let write = bytes.and_then(|bytes| Write::decode(bytes.as_slice()).ok());
    write.ok_or_else(|| Refusal::invalid(ErrorCode::Metadata, format!("the value of {WRITE_KEY} is malformed")))
}

fn check_write(context: &Context, write: Write) -> Result<Write, RpcError> {
    context.require_leader()?;
    if write.for_append {
        if context.patch_bytes_max() == 0 {
            return Err(Refusal::not_inline("patches are turned off").into());
        }
        return Ok(Write { for_append: true, ..Write::default() });
    }
    if let Some(seen) = write.seen_metadata() {
        update::check_seen(seen)?;
    }
    if let Some(mount) = write.mount {
        mount.target.iter().try_for_each(mount_target::validate)?;
        return Ok(Write { mount: Some(mount), ..Write::default() });
    }
    write.attributes.iter().try_for_each(attributes::check_size)?;
    // A session in memory proposes no command yet, so nothing else checks the level of its opening (P12).
    context.require_level(level_of_owner(write.attributes.as_ref()), "uploads that name an owner")?;
    Ok(write)
}

/// Builds the reply for a session, including a ticket and the addresses of its cluster.
async fn reply(
    context: &Context,
    epoch: Epoch,
    session: LoginSession,
    opened: log::UploadState,
    chunk_bytes: u64,
) -> Result<wire::UploadSession, RpcError> {
    let (id, user) = (UploadId::new(opened.upload_id), UserId::new(opened.user_id));
    if opened.cluster_id.is_empty() {
        let status = Some(read_upload_status(context, user, id).await?);
        return Ok(wire::UploadSession { upload_id: id.get(), status, ..wire::UploadSession::default() });
    }
    let cluster = ClusterId::try_from(opened.cluster_id.as_ref()).map_err(|_| unexpected_reply())?;
    let cluster = context.registered_cluster(epoch, cluster).await?;
    let status = if opened.made { status::open_upload(id) } else { read_upload_status(context, user, id).await? };
    let lifetime = context.ticket_lifetime(context.config.timings.upload_ticket_lifetime, opened.delegated);
    let ticket = match status.state() {
        // With the ticket of a sealed upload, a client can still ask the cluster for the outcome. After a refusal, a
        // mount also reads back the chunks of which it has no other copy (P15).
        wire::UploadState::Open | wire::UploadState::Published | wire::UploadState::Refused
            if opened.charged_to.is_some() =>
        {
            let purpose = Purpose::Upload(ticket::v1::Upload {
                upload_id: id.get(),
                cluster_id: opened.cluster_id,
                chunk_bytes,
                size_max: opened.size_max,
                directory_size_max: opened.directory_size_max,
                path_hint: path_hint(&opened.path),
                bucket: convert::bucket_of(&opened.path),
                copies: opened.copies,
                charged_to: opened.size_max.and(opened.charged_to),
            });
            let key = Some(session.load_key.with_bucket(&opened.path));
            context.keyring.sign_charged(Some(epoch), context.now(), lifetime.get(), session.principal, purpose, key)?
        }
        _ => Vec::new(),
    };
    if ClusterGeneration::new(opened.generation) != cluster.generation && status.state() == wire::UploadState::Open {
        return Err(RpcError::new(
            Kind::Conflict,
            ErrorCode::Generation,
            format!("cluster {} was rebuilt since the upload was opened", cluster.name),
        )
        .hint("abort the upload and begin a new one"));
    }
    Ok(wire::UploadSession {
        upload_id: id.get(),
        cluster: Some(convert::cluster(&cluster, &context.reports)),
        ticket: ticket.into(),
        ticket_expires_in_millis: lifetime.as_millis(),
        chunk_bytes,
        status: Some(status),
        cluster_policy: (opened.clusters > 1)
            .then_some(wire::ClusterPolicy { clusters: opened.clusters, sync: opened.sync }),
        failover: None,
    })
}

/// Returns the status of the upload `id` of `user`.
pub(super) async fn read_upload_status(
    context: &Context,
    user: UserId,
    id: UploadId,
) -> Result<wire::UploadStatus, RpcError> {
    let owner = Caller { id: user, ..Caller::anonymous() };
    status::upload(context, context.read_local(move |tables| read::get(tables, owner, id)).await?).await
}

/// Returns the end of the path, which lets an operator who inspects a chunk identify its file.
fn path_hint(path: &str) -> String {
    let excess = path.len().saturating_sub(PATH_HINT_BYTES_MAX);
    let from = (excess..=path.len()).find(|at| path.is_char_boundary(*at));
    path.get(from.unwrap_or(0)..).unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_hints_are_truncated_to_valid_utf8() {
        assert_eq!(path_hint("/me/x"), "/me/x");
        let long = format!("/{}", "\u{e4}".repeat(300));
        assert!(path_hint(&long).len() <= PATH_HINT_BYTES_MAX && long.ends_with(&path_hint(&long)));
    }
}
