//! Dispatches the commands of the names log to the `apply` modules of the features.
//!
//! Invariant: a command is applied in full or not at all. It runs all checks before it writes, and returns
//! [`ApplyError::Refused`] if one fails. An SQLite error stops the member, because its state may now differ from that
//! of the others.
//!
//! | commands | state transitions |
//! |---|---|
//! | OpenUpload, RecordUploads | -> session open |
//! | PutFile | -> session.published, version.published, version.trashed |
//! | BeginMoves, LeaseCopies, LeaseFolds | -> session open, session.aborted |
//! | AbortUpload, AbandonedUploads, ExpireSessions | session.aborted |
//! | Publish | session.published, session.refused, version.published, version.trashed |
//! | Rename, Delete, WriteOff | version.trashed |
//! | ChangeObjects, ExpireObjects, ChangeSnapshot, MaintainSnapshots | version.published, version.trashed |
//! | ChangeFiles | version.published, version.trashed, version.released |
//! | ExpireTrash | version.released |
//! | RestoreTrash | version.restored |

use std::cell::Cell;

use consensus::level_of_tables;
use proto::audit::v1::Source;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use raft_server::row::unreadable;

use super::{change_access, numbers, recalls, rpc_reply};
use crate::access::apply::{
    create_user, logout, rotate_signing_key, set_password, set_quota, set_role, set_user_enabled,
};
use crate::clusters::apply::{register_cluster, releases_recorded, retire_cluster};
use crate::core::refusal::Refusal;
use crate::files::apply::{delete, make_directory, rename};
use crate::machine::command_level::level_of;
use crate::machine::describe;
use crate::model::access::{expiry, review_shares};
use crate::model::apply_context::{ApplyContext, reply};
use crate::model::audit::eviction;
use crate::model::changes::trim;
use crate::model::delegations::commands::{OnConflict, watch};
use crate::model::delegations::terms;
use crate::model::error::ApplyError;
use crate::model::trash::expire_trash;
use crate::model::upgrade::bucket_commands;
use crate::model::{command_cache, counter, levels, requests};
use crate::replication::apply::{change_replication, lease_copies, plan_copies};
use crate::trash::apply::{empty_trash, restore_trash};
use crate::uploads::apply::{
    abandoned_uploads, abort_upload, begin_moves, expire_sessions, forget, open_upload, opening, publish, put_file,
    save_progress,
};
use crate::{
    audit, backups, buckets, delegations, enrollment, folds, losses, mounts, objects, snapshots, sso, stores, tiers,
    webhooks,
};

/// Applies `command`.
/// Errors: SQLite failed, or a newer build has written the command: the member must stop.
pub(crate) fn apply(at: ApplyContext<'_>, command: log::Command) -> rusqlite::Result<log::Reply> {
    let at = ApplyContext {
        entries_max: command.entries_per_user_max.unwrap_or(u64::MAX),
        buckets_max: command.buckets_per_user_max.unwrap_or(at.buckets_max),
        ..at
    };
    if let Err(refusal) = numbers::check(&command) {
        return reply(Err(refusal.into()));
    }
    let Some(body) = command.body else {
        return Err(unreadable("the supernodes' log contains a command from a newer build: upgrade this member"));
    };
    let (needed, level) = (level_of(&body), level_of_tables(at.tables)?);
    if needed > level {
        // Proposers check the level too. Check it again, because a query on a missing table would stop every member.
        let message = format!("the command needs feature level {needed}, and the group is at level {level}");
        return reply(Err(Refusal::invalid(ErrorCode::FeatureLevel, message).into()));
    }
    let at = ApplyContext { proposed_nanos: command.proposed_nanos.filter(|_| level >= levels::CHANGE_TIMES), ..at };
    if recalls::is_exempt(at.tables, &body)? {
        return apply_body(at, body, command.source, command.dedupe);
    }
    let on_conflict = recalls::on_conflict(&body);
    let (mut answer, recall) = watch(at, on_conflict, |at| apply_body(at, body, command.source, command.dedupe))?;
    if recall.is_some() && on_conflict == OnConflict::Undo {
        answer = reply(Err(Refusal::delegated().into()))?;
    }
    Ok(log::Reply { recall, ..answer })
}

fn apply_body(
    at: ApplyContext<'_>,
    body: Command,
    source: Option<Source>,
    dedupe: Option<log::Dedupe>,
) -> rusqlite::Result<log::Reply> {
    let refusing_bucket = Cell::new(None);
    let at = ApplyContext { refusing_bucket: Some(&refusing_bucket), ..at };
    let cause = review_shares::Cause::of(&body, source.as_ref());
    let mut denied = false;
    let run = |body: Command| {
        let record = describe::describe(at, source, &body)?;
        let records_denial = record.is_some() || matches!(body, Command::ConfigureBucket(_));
        let affected = if at.delegations.is_some() { recalls::affected_by(at.tables, &body)? } else { None };
        let outcome = match body {
            // These are frequent, and change no bucket.
            Command::ChangeFiles(_) | Command::Publish(_) | Command::PutFile(_) => {
                command_cache::run(at.tables, || dispatch(at, body))
            }
            _ => dispatch(at, body),
        };
        if let Some(affected) = affected.filter(|_| outcome.is_ok()) {
            terms::review(at, &affected)?;
        }
        denied = records_denial && outcome.as_ref().is_err_and(ApplyError::is_denial);
        if let Some(record) = record {
            describe::finish(at, record, &outcome)?;
        }
        outcome
    };
    let reply = match dedupe {
        None => reply(run(body))?,
        Some(dedupe) if dedupe.request_digest.is_empty() => requests::apply_once(at, dedupe, || reply(run(body)))?,
        Some(mut dedupe) => {
            let known = dedupe.rpc_reply.take();
            requests::apply_once(at, dedupe, || rpc_reply::attach(at, &body, known, reply(run(body.clone()))?))?
        }
    };
    review_shares::apply(at, cause)?;
    Ok(log::Reply { denied, refusing_bucket: refusing_bucket.get().map(|id| id.get()), ..reply })
}

fn dispatch(at: ApplyContext<'_>, body: Command) -> Result<Reply, ApplyError> {
    Ok(match body {
        Command::CreateUser(command) => Reply::UserMade(create_user::apply(at, &command)?),
        Command::SetPassword(command) => Reply::Done(set_password::apply(at, &command)?),
        Command::SetRole(command) => Reply::Done(set_role::apply(at, &command)?),
        Command::SetUserEnabled(command) => Reply::Done(set_user_enabled::apply(at, &command)?),
        Command::SetQuota(command) => Reply::Done(set_quota::apply(at, &command)?),
        Command::Logout(command) => Reply::Done(logout::apply(at, &command)?),
        Command::SetBucket(command) => Reply::Done(bucket_commands::set_copies(at, &command)?),
        Command::ConfigureBucket(command) => Reply::Done(buckets::apply::configure::apply(at, &command)?),
        Command::OpenUpload(command) => Reply::Upload(open_upload::apply(at, command)?),
        Command::AbortUpload(command) => Reply::Upload(abort_upload::apply(at, &command)?),
        Command::SaveProgress(command) => Reply::Done(save_progress::apply(at, &command)?),
        Command::PutFile(command) => Reply::Upload(put_file::apply(at, &command)?),
        Command::BeginMoves(command) => Reply::Moves(begin_moves::apply(at, &command)?),
        Command::ChangeReplication(command) => Reply::Done(change_replication::apply(at, &command)?),
        Command::ChangeTiers(command) => Reply::Done(tiers::apply::apply(at, &command)?),
        Command::ForgetTier(command) => Reply::Done(tiers::apply::forget(at, &command)?),
        Command::ChangeMachines(command) => Reply::Worked(enrollment::apply::apply(at, &command)?),
        Command::ChangeWebhook(command) => Reply::WebhookChanged(webhooks::apply::change(at, command)?),
        Command::AdvanceWebhook(command) => Reply::Done(webhooks::apply::advance(at, &command)?),
        Command::SsoLogin(command) => Reply::UserMade(sso::apply::apply(at, &command)?),
        Command::RequireEncryption(command) => {
            counter::ENCRYPTION_REQUIRED.set(at.tables, command.required.into())?;
            Reply::Done(log::Done {})
        }
        Command::PlanCopies(command) => Reply::Done(plan_copies::apply(at, &command)?),
        Command::LeaseFolds(command) => Reply::Done(folds::apply::lease(at, &command)?),
        Command::TrimChanges(command) => Reply::Done(trim::apply(at.tables, command)?),
        Command::TrimPatches(command) => Reply::Worked(folds::apply::trim(at, command)?),
        Command::LeaseCopies(command) => Reply::Done(lease_copies::apply(at, &command)?),
        Command::Publish(command) => Reply::Outcomes(publish::apply(at, &command)?),
        Command::AbandonedUploads(command) => Reply::Recorded(abandoned_uploads::apply(at, command)?),
        Command::ExpireSessions(command) => Reply::Worked(expire_sessions::apply(at, &command)?),
        Command::CloseUploads(log::CloseUploads {}) => Reply::Worked(opening::close(at)?),
        Command::ReserveUploads(command) => Reply::Reserved(opening::reserve(at, &command)?),
        Command::RecordUploads(command) => Reply::Done(opening::record(at, &command)?),
        Command::Forget(command) => Reply::Worked(forget::apply(at, &command)?),
        Command::MakeDirectory(command) => Reply::Done(make_directory::apply(at, command)?),
        Command::Rename(command) => rename::apply(at, &command)?,
        Command::Delete(command) => Reply::Done(delete::apply(at, &command)?),
        Command::ChangeObjects(command) => Reply::ObjectsChanged(objects::apply::apply(at, &command)?),
        Command::ChangeFiles(command) => Reply::FilesChanged(mounts::apply::change_files::apply(at, &command)?),
        Command::ChangeMounts(command) => Reply::Worked(mounts::apply::change_mounts::apply(at, &command)?),
        Command::ChangeDelegations(command) => delegations::apply::apply(at, &command)?,
        Command::ExpireObjects(command) => Reply::Worked(objects::apply::expire::apply(at, &command)?),
        Command::ChangeSnapshot(command) => Reply::SnapshotChanged(snapshots::apply::change(at, command)?),
        Command::MaintainSnapshots(command) => Reply::Worked(snapshots::apply::maintain(at, &command)?),
        Command::ExpireTrash(command) => Reply::Worked(expire_trash::apply(at, &command)?),
        Command::RestoreTrash(command) => Reply::Restored(restore_trash::apply(at, &command)?),
        Command::EmptyTrash(command) => Reply::Worked(empty_trash::apply(at, &command)?),
        Command::ReleasesRecorded(command) => Reply::Done(releases_recorded::apply(at, &command)?),
        Command::RegisterCluster(command) => Reply::Done(register_cluster::apply(at, command)?),
        Command::RetireCluster(command) => Reply::Done(retire_cluster::apply(at, &command)?),
        Command::Recovery(command) => backups::apply::apply(at, command)?,
        Command::RecordLosses(command) => Reply::Done(losses::apply::record::apply(at, &command)?),
        Command::WriteOff(command) => Reply::Worked(losses::apply::write_off::apply(at, &command)?),
        Command::SettleRetired(command) => Reply::Worked(retire_cluster::clear(at, &command)?),
        Command::ChangeAccess(command) => Reply::AccessChanged(change_access::apply(at, &command)?),
        Command::ForgetStores(command) => Reply::Done(stores::dropped::apply::forget(at, &command)?),
        Command::ExpireStores(command) => Reply::Done(stores::dropped::apply::expire(at, &command)?),
        Command::StoreReply(done) => Reply::Done(done),
        Command::AppendAudit(command) => Reply::Done(audit::apply::append(at, command)?),
        Command::TrimAudit(command) => {
            eviction::trim(at.tables, command.bytes_max)?;
            Reply::Done(log::Done {})
        }
        Command::DateKeys(command) => {
            Reply::Worked(log::Worked { count: expiry::date_keys(at, command.wall_millis)?, ..log::Worked::default() })
        }
        Command::RotateSigningKey(command) => Reply::KeyMade(rotate_signing_key::apply(at, command)?),
    })
}
