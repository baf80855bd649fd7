//! Applies the changes of `ChangeFiles`. Each change runs all its checks before it writes, so a refused change writes
//! nothing and does not affect the others.

use proto::audit::v1::Record;
use proto::error::{ErrorCode, RpcError};
use proto::mounts::v1::change::Action;
use proto::mounts::v1::{ChangeFilesReply, Outcome, Put};
use proto::names_log::v1 as log;

use super::request::{Applied, Request, parse_metadata};
use super::{attributes, names, patch, upload};
use crate::core::refusal::Refusal;
use crate::model::access::review_shares::{self, Cause};
use crate::model::access::user;
use crate::model::apply_context::{ApplyContext, MountContext};
use crate::model::audit::{audit_log, audit_record};
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::counter;
use crate::model::error::ApplyError;
use crate::model::mounts::registration;
use crate::model::versions::content::{self, InlineStorage};
use crate::model::write::edits::Basis;
use crate::uploads::apply::mount_target::{self, NewFile};

pub(crate) fn apply(at: ApplyContext<'_>, command: &log::ChangeFiles) -> Result<ChangeFilesReply, ApplyError> {
    let (account, caller) = user::caller(at.tables, command.caller)?;
    let asked = command.request.as_ref().ok_or_else(|| Refusal::invalid(ErrorCode::Invalid, "no request"))?;
    let at = registration::enter(at, caller, asked.mount_id, asked.exclusive)?.with_in_place(asked.in_place);
    let access_key_id = audit_record::key_id(command.caller.unwrap_or_default().login_id);
    let mut outcomes = Vec::with_capacity(asked.changes.len());
    for change in &asked.changes {
        let time_nanos = change.time_nanos;
        let at = ApplyContext { mount: MountContext { time_nanos: Some(time_nanos), ..at.mount }, ..at };
        let (action, result) = match registration::check_lock_epoch(at, change.lock_epoch) {
            Ok(()) => run(Request { at, caller, command, time_nanos }, change.action.as_ref()),
            Err(lost) => ("", Err(lost.into())),
        };
        let Applied { outcome, record } = match result {
            Ok(applied) => applied,
            Err(ApplyError::Refused(why)) => Applied {
                record: why.denied_path().map(|path| Record { path: path.into(), denied: true, ..Record::default() }),
                outcome: Outcome { refusal: Some(RpcError::from(why).into()), ..Outcome::default() },
            },
            Err(stop) => return Err(stop),
        };
        if let Some(record) = record {
            let source = command.source.clone();
            let user = account.name.clone();
            let access_key_id = access_key_id.clone();
            audit_log::append(at.tables, Record { source, user, access_key_id, action: action.into(), ..record })?;
        }
        review_shares::apply(at, Cause { wall_millis: command.wall_millis, by_key: false })?;
        outcomes.push(outcome);
    }
    Ok(ChangeFilesReply { outcomes })
}

/// Also returns the change's action in the audit log.
fn run(request: Request<'_>, action: Option<&Action>) -> (&'static str, Result<Applied, ApplyError>) {
    match action {
        Some(Action::Put(it)) => ("upload", put(request, it)),
        Some(Action::Patch(it)) => ("upload", patch::apply(request, it)),
        Some(Action::MakeDirectory(it)) => ("mkdir", names::make_directory(request, it)),
        Some(Action::Link(it)) => ("link", names::link(request, it)),
        Some(Action::Rename(it)) => ("move", names::rename(request, it)),
        Some(Action::Remove(it)) => ("delete", names::remove(request, it)),
        Some(Action::SetAttributes(it)) => ("attributes", attributes::set(request, it)),
        Some(Action::SetTarget(it)) => ("upload", upload::set_target(request, it)),
        Some(Action::SetLock(it)) => ("lock", attributes::set_lock(request, it)),
        None => ("", Err(Refusal::invalid(ErrorCode::Invalid, "the change has no action").into())),
    }
}

/// Unlike `PutFile`, this creates no upload session: the request's idempotency key covers the whole batch.
fn put(request: Request<'_>, put: &Put) -> Result<Applied, ApplyError> {
    let Request { at, command, time_nanos, .. } = request;
    let size_bytes = put.content.len() as u64;
    let new = NewFile {
        entries: parse_metadata(request.at, &put.metadata)?,
        size_bytes,
        digest: put.digest.as_ref().try_into().map_err(|error| Refusal::invalid(ErrorCode::Digest, error))?,
        changed_nanos: time_nanos,
        session: None,
        basis: Basis::Nothing,
    };
    let (plan, outcome) = mount_target::plan(request.author(), put.target.as_ref(), new)?;
    if size_bytes > command.inline_file_bytes_max {
        return Err(Refusal::not_inline("it exceeds the size limit for inline files").into());
    }
    if size_bytes > 0 {
        content::check_inline(
            at,
            plan.bucket(),
            size_bytes,
            InlineStorage { copies: command.copies, bytes_max: command.inline_bytes_max },
        )?;
    }
    let applied = Applied::audited(&plan.path, "", &format!("size={size_bytes}"));
    let id = counter::next_upload_id(at.tables)?.version();
    plan.store(id, ClusterNumber::NONE, size_bytes)?;
    content::insert(at.tables, id, &put.content)?;
    Ok(Applied { outcome: Outcome { version: id.get(), ..outcome }, ..applied })
}
