//! The commands of the names log, one file each, and their dispatch.
//!
//! Invariant: a command is applied in full or not at all. It runs all checks before it writes, and returns
//! [`ApplyError::Refused`] if one fails. An SQLite error stops the member, because its state may now differ from that
//! of the others.
//!
//! | command | file | state transitions |
//! |---|---|---|
//! | CreateUser, SetPassword, SetUserEnabled, Logout | `create_user` `set_password` `set_user_enabled` `logout` | |
//! | SetQuota, SetBucket | `set_quota` `set_bucket` | |
//! | ChangeAccess | `change_access` `buckets` `remove_user` `groups` `grants` `access_keys` `shares` | |
//! | ChangeAccess for stores, ForgetStores | `kv_stores` | |
//! | SaveProgress | `save_progress` | |
//! | Recovery | `recovery` | |
//! | AppendAudit, TrimAudit | `../audit` | |
//! | OpenUpload | `open_upload` | -> session open |
//! | PutFile | `put_file` | -> session.published, version.published, version.trashed |
//! | BeginMoves | `begin_moves` | -> session open, session.aborted |
//! | ChangeReplication, PlanCopies | `change_replication` `plan_copies` | |
//! | ChangeTiers, ForgetTier | `change_tiers` | |
//! | LeaseCopies | `lease_copies` | -> session open, session.aborted |
//! | CloseUploads, ReserveUploads, RecordUploads | `opening` | -> session open |
//! | AbortUpload, AbandonedUploads | `abort_upload` `abandoned_uploads` | session.aborted |
//! | ExpireSessions | `expire_sessions` | session.aborted |
//! | Publish | `publish` `finish_move` | session.published, session.refused, version.published, version.trashed |
//! | Forget | `forget` | deletes rows that no accepted key can ask for |
//! | MakeDirectory, Rename, Delete | `make_directory` `rename` `delete` | version.trashed |
//! | ChangeObjects, ExpireObjects | `objects/` | version.published, version.trashed |
//! | ExpireTrash | `expire_trash` | version.released |
//! | RestoreTrash, EmptyTrash | `restore_trash` `empty_trash` | version.restored |
//! | ReleasesRecorded, RegisterCluster, RotateSigningKey | the same | |
//! | RetireCluster, SettleRetired | `retire_cluster` | |

use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use service::row::unreadable;

use super::levels::level_of;
use crate::core::refusal::Refusal;
use crate::store::audit;

mod context;
mod destination;
mod editor;
mod fields;

mod abandoned_uploads;
mod abort_upload;
mod access_keys;
mod audit_record;
mod begin_moves;
mod buckets;
mod change_access;
mod change_replication;
mod change_tiers;
mod create_user;
mod delete;
mod empty_trash;
mod expire_sessions;
mod expire_trash;
mod finish_move;
mod forget;
mod grants;
mod groups;
mod kv_stores;
mod lease_copies;
mod logout;
mod make_directory;
mod numbers;
mod objects;
mod open_upload;
mod opening;
mod plan_copies;
mod publish;
mod put_file;
mod recovery;
mod register_cluster;
mod releases_recorded;
mod remove_user;
mod rename;
mod replicate;
mod requests;
mod restore_trash;
mod retire_cluster;
mod rotate_signing_key;
mod save_progress;
mod set_bucket;
mod set_password;
mod set_quota;
mod set_role;
mod set_user_enabled;
mod shares;

use context::reply;
use fields::{
    account, authorized_path, caller, check_entries, check_more_entries, cluster, parse_cluster_id, parse_key,
    parse_path,
};

pub(crate) use buckets::is_releasing as bucket_is_releasing;
pub(crate) use change_replication::validate as validate_replication_change;
pub(crate) use change_tiers::validate as validate_tier_change;
pub(crate) use context::{ApplyContext, ApplyError, decode_refusal};
pub(crate) use forget::may_be_forgotten;
pub(crate) use kv_stores::validate as validate_store;
pub(crate) use lease_copies::is_needed as needs_lease;
pub(crate) use open_upload::precheck as precheck_upload;
pub(crate) use requests::{has_replies_before, keys_refused_before, stored_reply};
pub(crate) use save_progress::validate as validate_progress;

#[cfg(test)]
pub(crate) mod fixture;
#[cfg(test)]
mod tests;

/// Applies `command`.
/// Errors: SQLite failed, or a newer build has written the command: the member must stop.
pub(crate) fn apply(at: ApplyContext<'_>, command: log::Command) -> rusqlite::Result<log::Reply> {
    let at = ApplyContext { entries_max: command.entries_per_user_max.unwrap_or(u64::MAX), ..at };
    if let Err(refusal) = numbers::check(&command) {
        return reply(Err(refusal.into()));
    }
    let Some(body) = command.body else {
        return Err(unreadable("the supernodes' log contains a command from a newer build: upgrade this member"));
    };
    let needed = level_of(&body);
    if needed > at.level {
        // Proposers check the level too. Check it again, because a query on a missing table would stop every member.
        let message = format!("the command needs feature level {needed}, and the group is at level {}", at.level);
        return reply(Err(Refusal::invalid(ErrorCode::FeatureLevel, message).into()));
    }
    let mut denied = false;
    let run = || {
        let record = audit_record::describe(at, command.source, &body)?;
        let outcome = dispatch(at, body);
        if let Some(record) = record {
            denied = outcome.as_ref().is_err_and(ApplyError::is_denial);
            audit_record::finish(at, record, &outcome)?;
        }
        outcome
    };
    let reply = match command.dedupe {
        None => reply(run())?,
        Some(dedupe) => requests::apply_once(at, dedupe, run)?,
    };
    Ok(log::Reply { denied, ..reply })
}

fn dispatch(at: ApplyContext<'_>, body: Command) -> Result<Reply, ApplyError> {
    Ok(match body {
        Command::CreateUser(command) => Reply::UserMade(create_user::apply(at, &command)?),
        Command::SetPassword(command) => Reply::Done(set_password::apply(at, &command)?),
        Command::SetRole(command) => Reply::Done(set_role::apply(at, &command)?),
        Command::SetUserEnabled(command) => Reply::Done(set_user_enabled::apply(at, &command)?),
        Command::SetQuota(command) => Reply::Done(set_quota::apply(at, &command)?),
        Command::Logout(command) => Reply::Done(logout::apply(at, &command)?),
        Command::SetBucket(command) => Reply::Done(set_bucket::apply(at, &command)?),
        Command::OpenUpload(command) => Reply::Upload(open_upload::apply(at, command)?),
        Command::AbortUpload(command) => Reply::Upload(abort_upload::apply(at, &command)?),
        Command::SaveProgress(command) => Reply::Done(save_progress::apply(at, &command)?),
        Command::PutFile(command) => Reply::Upload(put_file::apply(at, &command)?),
        Command::BeginMoves(command) => Reply::Moves(begin_moves::apply(at, &command)?),
        Command::ChangeReplication(command) => Reply::Done(change_replication::apply(at, &command)?),
        Command::ChangeTiers(command) => Reply::Done(change_tiers::apply(at, &command)?),
        Command::ForgetTier(command) => Reply::Done(change_tiers::forget(at, &command)?),
        Command::PlanCopies(command) => Reply::Done(plan_copies::apply(at, &command)?),
        Command::LeaseCopies(command) => Reply::Done(lease_copies::apply(at, &command)?),
        Command::Publish(command) => Reply::Outcomes(publish::apply(at, &command)?),
        Command::AbandonedUploads(command) => Reply::Recorded(abandoned_uploads::apply(at, command)?),
        Command::ExpireSessions(command) => Reply::Worked(expire_sessions::apply(at, &command)?),
        Command::CloseUploads(log::CloseUploads {}) => Reply::Worked(opening::close(at)?),
        Command::ReserveUploads(command) => Reply::Reserved(opening::reserve(at, &command)?),
        Command::RecordUploads(command) => Reply::Done(opening::record(at, &command)?),
        Command::Forget(command) => Reply::Worked(forget::apply(at, &command)?),
        Command::MakeDirectory(command) => Reply::Done(make_directory::apply(at, command)?),
        Command::Rename(command) => Reply::Done(rename::apply(at, &command)?),
        Command::Delete(command) => Reply::Done(delete::apply(at, &command)?),
        Command::ChangeObjects(command) => Reply::ObjectsChanged(objects::apply(at, &command)?),
        Command::ExpireObjects(command) => Reply::Worked(objects::expire(at, &command)?),
        Command::ExpireTrash(command) => Reply::Worked(expire_trash::apply(at, &command)?),
        Command::RestoreTrash(command) => Reply::Restored(restore_trash::apply(at, &command)?),
        Command::EmptyTrash(command) => Reply::Worked(empty_trash::apply(at, &command)?),
        Command::ReleasesRecorded(command) => Reply::Done(releases_recorded::apply(at, &command)?),
        Command::RegisterCluster(command) => Reply::Done(register_cluster::apply(at, command)?),
        Command::RetireCluster(command) => Reply::Done(retire_cluster::apply(at, &command)?),
        Command::Recovery(command) => Reply::Done(recovery::apply(at, command)?),
        Command::SettleRetired(command) => Reply::Worked(retire_cluster::clear(at, &command)?),
        Command::ChangeAccess(command) => Reply::AccessChanged(change_access::apply(at, &command)?),
        Command::ForgetStores(command) => Reply::Done(kv_stores::forget(at, &command)?),
        Command::AppendAudit(command) => {
            command.records.into_iter().try_for_each(|record| audit::append(at.tables, record))?;
            Reply::Done(log::Done {})
        }
        Command::TrimAudit(command) => {
            audit::trim(at.tables, command.bytes_max)?;
            Reply::Done(log::Done {})
        }
        Command::RotateSigningKey(command) => Reply::KeyMade(rotate_signing_key::apply(at, command)?),
    })
}
