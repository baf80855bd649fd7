//! Applies a command of the names log, with the steps that it declares (`model/command.rs`).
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

use common::lifecycle::Session;
use consensus::level_of_tables;
use prost::bytes::Bytes;
use proto::audit::v1::Source;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;
use raft_server::row::{NUMBER_MAX, unreadable};

use crate::core::refusal::Refusal;
use crate::model::access::review_shares::{self, Cause};
use crate::model::apply_context::{ApplyContext, reply};
use crate::model::audit::audit_record::store;
use crate::model::audit::event::Event;
use crate::model::command::{self, ApplyResult, Audit, Declaration, LogCommand, RpcReply};
use crate::model::delegations::commands::{OnConflict, watch};
use crate::model::delegations::{table, terms};
use crate::model::error::ApplyError;
use crate::model::upgrade::old_levels;
use crate::model::{levels, requests};

/// Applies `command`.
/// Errors: SQLite failed, or a newer build has written the command: the member must stop.
pub(crate) fn apply(at: ApplyContext<'_>, command: log::Command) -> rusqlite::Result<log::Reply> {
    let log::Command {
        dedupe,
        entries_per_user_max,
        source,
        buckets_per_user_max,
        proposed_nanos,
        other_site_answers,
        body,
    } = command;
    let Some(body) = body.as_ref().map(command::of) else {
        return Err(unreadable("the supernodes' log contains a command from a newer build: upgrade this member"));
    };
    let declared = body.declare();
    let largest = declared.largest_number.max(dedupe.as_ref().map_or(0, largest_in_dedupe));
    if largest > NUMBER_MAX {
        return reply(Err(Refusal::number_too_large(largest).into()));
    }
    let level = level_of_tables(at.tables)?;
    if declared.level > level {
        // Proposers check the level too. Check it again, because a query on a missing table would stop every member.
        let message = format!("the command needs feature level {}, and the group is at level {level}", declared.level);
        return reply(Err(Refusal::invalid(ErrorCode::FeatureLevel, message).into()));
    }
    let at = ApplyContext {
        entries_max: entries_per_user_max.unwrap_or(u64::MAX),
        buckets_max: buckets_per_user_max.unwrap_or(at.buckets_max),
        proposed_nanos: proposed_nanos.filter(|_| level >= levels::CHANGE_TIMES),
        other_site_answers: other_site_answers.filter(|_| level >= levels::SITES),
        ..at
    };
    if let Some((mount, login)) = declared.effects.exempt_holder
        && table::is_only_holder(at.tables, mount, login)?
    {
        return apply_body(at, body, &declared, source, dedupe);
    }
    let on_conflict = declared.effects.on_conflict;
    let (mut answer, recall) = watch(at, on_conflict, |at| apply_body(at, body, &declared, source, dedupe))?;
    if recall.is_some() && on_conflict == OnConflict::Undo {
        answer = reply(Err(Refusal::delegated().into()))?;
    }
    Ok(log::Reply { recall, ..answer })
}

fn largest_in_dedupe(dedupe: &log::Dedupe) -> u64 {
    let log::Dedupe { user_id, key: _, key_born_millis, command_digest: _, request_digest: _, rpc_reply: _ } = *dedupe;
    user_id.max(key_born_millis)
}

fn apply_body(
    at: ApplyContext<'_>,
    body: &dyn LogCommand,
    declared: &Declaration<'_>,
    source: Option<Source>,
    dedupe: Option<log::Dedupe>,
) -> rusqlite::Result<log::Reply> {
    let refusing_bucket = Cell::new(None);
    let awaits_other_site = Cell::new(false);
    let at =
        ApplyContext { refusing_bucket: Some(&refusing_bucket), awaits_other_site: Some(&awaits_other_site), ..at };
    let wall_millis = source.as_ref().map_or(0, |source| source.wall_millis);
    let mut denied = false;
    let run = || -> ApplyResult {
        let event = match &declared.audit {
            Audit::Described(describe) if level_of_tables(at.tables)? >= old_levels::AUDIT_LOG => describe(at)?,
            Audit::Described(_) | Audit::InApply | Audit::None => None,
        };
        let records_denial = event.is_some() || matches!(declared.audit, Audit::InApply);
        let loss = declared.effects.rights_loss.filter(|_| at.delegations.is_some());
        let affected = loss.map_or(Ok(None), |loss| loss.affected(at.tables))?;
        let outcome = body.apply(at);
        if let Some(affected) = affected.filter(|_| outcome.is_ok()) {
            terms::review(at, &affected)?;
        }
        denied = records_denial && outcome.as_ref().is_err_and(ApplyError::is_denial);
        if let Some(event) = event {
            record(at, event.with_source(source), &outcome)?;
        }
        outcome
    };
    // The flag is part of the stored reply, so that a retry waits too.
    let answer = || -> rusqlite::Result<log::Reply> {
        let outcome = run();
        Ok(log::Reply { awaits_other_site: outcome.is_ok() && awaits_other_site.get(), ..reply(outcome)? })
    };
    let reply = match dedupe {
        None => answer()?,
        Some(dedupe) if dedupe.request_digest.is_empty() => requests::apply_once(at, dedupe, answer)?,
        Some(mut dedupe) => {
            let proposed = dedupe.rpc_reply.take();
            requests::apply_once(at, dedupe, || add_rpc_reply(at, &declared.reply, proposed, answer()?))?
        }
    };
    review_shares::apply(at, declared.effects.link_review.unwrap_or(Cause { wall_millis, by_key: false }))?;
    Ok(log::Reply { denied, refusing_bucket: refusing_bucket.get().map(|id| id.get()), ..reply })
}

/// Stores the audit record of a command that has changed something or was denied.
fn record(at: ApplyContext<'_>, mut event: Event, outcome: &ApplyResult) -> rusqlite::Result<()> {
    match outcome {
        Ok(Reply::Upload(upload)) if !upload.made || upload.state != u32::from(Session::Published.code()) => Ok(()),
        Ok(Reply::Upload(upload)) => {
            // The version of a mount or a link may be published at another path than it was opened at.
            event.record.path.clone_from(&upload.path);
            store(at, event, None)
        }
        Ok(
            Reply::AccessChanged(log::AccessChanged { changed: false, .. })
            | Reply::Worked(log::Worked { count: 0, .. }),
        ) => Ok(()),
        outcome => store(at, event, outcome.as_ref().err()),
    }
}

/// Adds the RPC's reply to the `reply` of a command that has just been applied.
fn add_rpc_reply(
    at: ApplyContext<'_>,
    declared: &RpcReply<'_>,
    proposed: Option<Bytes>,
    reply: log::Reply,
) -> rusqlite::Result<log::Reply> {
    let Some(body) = &reply.body else { return Ok(reply) };
    let encoded = match declared {
        RpcReply::Proposed => Ok(proposed),
        RpcReply::Built(build) => build(at, body, proposed),
    };
    match encoded {
        Err(ApplyError::Sql(error @ rusqlite::Error::SqliteFailure(..))) => Err(error),
        // Any other error follows from the rows, so stopping for it would stop every member.
        encoded => Ok(log::Reply { rpc_reply: encoded.unwrap_or_default(), ..reply }),
    }
}

#[cfg(test)]
mod tests {
    use proto::names_log::v1::command::Body as Command;

    use super::*;
    use crate::machine::fixture::TestGroup;

    #[test]
    fn command_above_the_level_in_force_is_refused_without_touching_missing_tables() {
        let mut group = TestGroup::at_level(levels::PREVIOUS_LEVEL);
        assert_eq!(group.code(Command::DateKeys(log::DateKeys::default())), "E_FEATURE_LEVEL");
    }
}
