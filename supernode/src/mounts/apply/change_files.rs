//! Applies the changes of `ChangeFiles`. Each change runs all its checks before it writes, so a refused change writes
//! nothing and does not affect the others.

use consensus::{FeatureLevel, SpaceUse};
use proto::audit::v1::Record;
use proto::error::{ErrorCode, RpcError};
use proto::mounts::v1::change::Action;
use proto::mounts::v1::{ChangeFilesReply, Outcome, Put};
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;

use super::request::{Applied, Request, parse_metadata};
use super::{attributes, names, patch, upload};
use crate::core::refusal::Refusal;
use crate::model::access::review_shares::{self, Cause};
use crate::model::access::user;
use crate::model::apply_context::{ApplyContext, MountContext};
use crate::model::audit::event::{Event, Topic};
use crate::model::audit::{audit_log, audit_record};
use crate::model::clusters::cluster::ClusterNumber;
use crate::model::command::{ApplyResult, Declaration, Effects, LogCommand, largest};
use crate::model::error::ApplyError;
use crate::model::mounts::registration;
use crate::model::names::change_time::OTHER_MOUNT;
use crate::model::versions::content::{self, InlineStorage};
use crate::model::write::edits::Basis;
use crate::model::{command_cache, counter, levels};
use crate::uploads::apply::mount_target::{self, NewFile};
use crate::uploads::apply::requirements::level_of_target;

/// Each change has its own audit record.
impl LogCommand for log::ChangeFiles {
    fn declare(&self) -> Declaration<'_> {
        let fenced_if = |is_fenced| levels::needed_if(is_fenced, levels::FENCED_WRITES);
        let mut level = FeatureLevel::FIRST;
        let mut space = if self.request.is_some() { SpaceUse::Frees } else { SpaceUse::Adds };
        let mut exempt_holder = self.request.as_ref().map(|request| request.mount_id).zip(self.caller);
        for change in self.request.iter().flat_map(|request| &request.changes) {
            let (needed, used) = match &change.action {
                Some(Action::Put(it)) => (level_of_target(it.target.as_ref()), SpaceUse::Adds),
                Some(Action::Patch(it)) => (level_of_target(it.target.as_ref()), SpaceUse::Adds),
                Some(Action::SetTarget(it)) => (level_of_target(it.target.as_ref()), SpaceUse::Concludes),
                Some(Action::SetAttributes(it)) => (fenced_if(!it.incomplete_digest.is_empty()), SpaceUse::Adds),
                // The number of locks is bounded, and programs lock files before they delete them.
                Some(Action::SetLock(it)) => (fenced_if(it.new_epoch != 0), SpaceUse::Frees),
                Some(Action::MakeDirectory(_) | Action::Link(_)) => (FeatureLevel::FIRST, SpaceUse::Adds),
                Some(Action::Remove(_)) | None => (FeatureLevel::FIRST, SpaceUse::Frees),
                Some(Action::Rename(it)) => {
                    // A move can conflict with the mount's own delegations.
                    exempt_holder = None;
                    (levels::needed_if(it.is_acknowledged, levels::DIRECTORY_QUOTAS), SpaceUse::Adds)
                }
            };
            level = level.max(needed).max(fenced_if(change.lock_epoch != 0));
            space = space.max(used);
        }
        let writer = Some(self.request.as_ref().map_or(OTHER_MOUNT, |request| request.mount_id));
        let effects = Effects { exempt_holder, writer, ..Effects::WATCHED };
        // The ids in the changes are only compared, or clamped where they are looked up.
        Declaration::without_record(level, space, [largest(self.caller, [self.wall_millis])], effects)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        command_cache::run(at.tables, || apply(at, self)).map(Reply::FilesChanged)
    }
}

pub(crate) fn apply(at: ApplyContext<'_>, command: &log::ChangeFiles) -> Result<ChangeFilesReply, ApplyError> {
    let (account, caller) = user::caller(at.tables, command.caller)?;
    let asked = command.request.as_ref().ok_or_else(|| Refusal::invalid(ErrorCode::Invalid, "no request"))?;
    let at = registration::enter(at, caller, asked.mount_id, asked.exclusive)?.with_in_place(asked.in_place);
    let access_key_id = audit_record::key_id(command.caller.unwrap_or_default().login_id);
    let mut outcomes = Vec::with_capacity(asked.changes.len());
    for change in &asked.changes {
        let time_nanos = change.time_nanos;
        let at = ApplyContext { mount: MountContext { time_nanos: Some(time_nanos), ..at.mount }, ..at };
        let (topic, action, result) = match registration::check_lock_epoch(at, change.lock_epoch) {
            Ok(()) => run(Request { at, caller, command, time_nanos }, change.action.as_ref()),
            Err(lost) => (Topic::Data, "", Err(lost.into())),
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
            let record = Record { source, user, access_key_id, action: action.into(), ..record };
            audit_log::append(at.tables, Event { topic, record })?;
        }
        review_shares::apply(at, Cause { wall_millis: command.wall_millis, by_key: false })?;
        outcomes.push(outcome);
    }
    Ok(ChangeFilesReply { outcomes })
}

/// Also returns the change's topic and action in the audit log.
fn run(request: Request<'_>, action: Option<&Action>) -> (Topic, &'static str, Result<Applied, ApplyError>) {
    match action {
        Some(Action::Put(it)) => (Topic::Data, "upload", put(request, it)),
        Some(Action::Patch(it)) => (Topic::Data, "upload", patch::apply(request, it)),
        Some(Action::MakeDirectory(it)) => (Topic::Data, "mkdir", names::make_directory(request, it)),
        Some(Action::Link(it)) => (Topic::Data, "link", names::link(request, it)),
        Some(Action::Rename(it)) => (Topic::Data, "move", names::rename(request, it)),
        Some(Action::Remove(it)) => (Topic::Data, "delete", names::remove(request, it)),
        Some(Action::SetAttributes(it)) => (Topic::Data, "attributes", attributes::set(request, it)),
        Some(Action::SetTarget(it)) => (Topic::Data, "upload", upload::set_target(request, it)),
        Some(Action::SetLock(it)) => (Topic::Data, "lock", attributes::set_lock(request, it)),
        None => (Topic::Data, "", Err(Refusal::invalid(ErrorCode::Invalid, "the change has no action").into())),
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
