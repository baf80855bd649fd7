//! Commits a batch of changes as one command.

use common::error::Kind;
use common::path::RemotePath;
use proto::error::RpcError;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use proto::objects::v1 as wire;
use proto::objects::v1::change::Action;
use proto::rights::Rights;
use rusqlite::Connection;

use crate::access::api::public;
use crate::context::batch;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::context::names_group::{reply_body, unexpected_reply};
use crate::model::access::{by_key, rules};

pub(crate) async fn handle(
    call: Call,
    request: wire::ChangeObjectsRequest,
) -> Result<wire::ChangeObjectsReply, RpcError> {
    let (session, context) = (LoginSession::authenticate(&call).await?, &call.context);
    context.require_leader()?;
    batch::check_count(&request.changes)?;
    let allowed =
        if context.config.public_read { Ok(()) } else { refuse_public_access(&call, session, &request.changes).await };
    let has = |wanted: fn(&Action) -> bool| request.changes.iter().filter_map(|it| it.action.as_ref()).any(wanted);
    let discards_parts =
        has(|it| matches!(it, Action::AbortMultipart(_) | Action::CompleteMultipart(_) | Action::CompleteImport(_)));
    let changes_expiry = has(|it| matches!(it, Action::SetLifecycle(_) | Action::SetHistoryLimits(_)));
    let command = Command::ChangeObjects(log::ChangeObjects {
        caller: Some(session.to_log_caller()),
        changes: request.changes,
        wall_millis: context.clock.wall().as_millis(),
        trash_keep_millis: context.config.timings.trash_keep.as_millis(),
        source: Some(call.trail.source()),
    });
    // The caller may have lost a right after its first attempt was applied (P4).
    let reply = match allowed {
        Ok(()) => session.propose(&call, command).await?,
        Err(error) => reply_body(
            call.find_stored(call.key.map(|key| key.dedupe(session.principal, &command))).await?.ok_or(error)?,
        )?,
    };
    let Reply::ObjectsChanged(reply) = reply else {
        return Err(unexpected_reply());
    };
    let refusals = reply.outcomes.iter().filter_map(|outcome| outcome.refusal.as_ref());
    refusals.filter(|refusal| refusal.kind == Kind::Denied.code()).for_each(|_| call.trail.count_denial());
    if discards_parts {
        context.trash_due.notify_one();
    }
    if changes_expiry {
        context.expiry_due.notify_one();
    }
    Ok(reply)
}

/// Refuses the whole request if it grants a right to everyone, or copies a file that only such a grant makes readable.
async fn refuse_public_access(call: &Call, session: LoginSession, changes: &[wire::Change]) -> Result<(), RpcError> {
    let mut sources = Vec::new();
    for change in changes {
        match &change.action {
            Some(Action::SetPolicy(policy)) if policy.paths.is_empty() => {}
            Some(Action::SetPolicy(_) | Action::SetPublicAcl(true)) => {
                public::require_allowed(call, &format!("/{}", change.bucket))?;
            }
            Some(Action::CopyObject(copy)) => sources.extend(by_key::key_path(&change.bucket, &copy.source_key).ok()),
            Some(Action::CopyFile(copy)) => sources.extend(copy.from.parse::<RemotePath>().ok()),
            _ => {}
        }
    }
    if sources.is_empty() {
        return Ok(());
    }
    let query = move |tables: &Connection| {
        let caller = session.caller(tables)?.with_public(true);
        for path in sources {
            let (_, rules) = rules::rules(tables, caller, &path)?;
            if rules.rights(caller).without(rules.own_rights(caller)).contains(Rights::READ) {
                return Err(by_key::denied(&path).into());
            }
        }
        Ok(())
    };
    call.read(query).await
}
