//! Applies the changes of `ChangeObjects`. Each change runs all its checks before it writes, so a refused change writes
//! nothing and does not affect the others.

mod attributes;
mod audit;
mod bucket;
mod copy;
mod delete;
pub(crate) mod expire;
pub(crate) mod multipart;
mod request;

use proto::error::{ErrorCode, RpcError};
use proto::names_log::v1 as log;
use proto::objects::v1::change::Action;
use proto::objects::v1::{ChangeObjectsReply, Outcome};
use request::Request;

use crate::access::apply::public;
use crate::core::refusal::Refusal;
use crate::model::access::review_shares::{self, Cause};
use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;
use crate::model::fields::caller;

pub(crate) fn apply(at: ApplyContext<'_>, command: &log::ChangeObjects) -> Result<ChangeObjectsReply, ApplyError> {
    let caller = caller(at, command.caller)?;
    let mut outcomes = Vec::with_capacity(command.changes.len());
    for change in &command.changes {
        let result = run(Request { at, caller, command, change });
        audit::record(at, command, change, &result)?;
        review_shares::apply(at, Cause { wall_millis: command.wall_millis, by_key: true })?;
        outcomes.push(match result {
            Ok(outcome) => outcome,
            Err(ApplyError::Refused(why)) => {
                Outcome { refusal: Some(RpcError::from(why).into()), ..Outcome::default() }
            }
            Err(stop) => return Err(stop),
        });
    }
    Ok(ChangeObjectsReply { outcomes })
}

fn run(request: Request<'_>) -> Result<Outcome, ApplyError> {
    let missing = || Refusal::invalid(ErrorCode::Invalid, "the change has no action");
    match request.change.action.as_ref().ok_or_else(missing)? {
        Action::Delete(_) => delete::apply(request),
        Action::CopyObject(copy) => copy::by_key(request, copy),
        Action::CopyFile(copy) => copy::by_path(request, copy),
        Action::SetTags(tags) => attributes::set_tags(request, tags),
        Action::SetRetention(new) => attributes::set_retention(request, new.retention),
        Action::SetLegalHold(on) => attributes::set_legal_hold(request, *on),
        Action::SetDigests(digests) => attributes::set_digests(request, digests),
        Action::CreateMultipart(new) | Action::ImportMultipart(new) => multipart::create(request, new),
        Action::CompleteMultipart(complete) => multipart::complete(request, complete, None),
        Action::CompleteImport(it) => {
            multipart::complete(request, it.parts.as_ref().ok_or_else(missing)?, it.origin.as_ref())
        }
        Action::ImportMarker(origin) => delete::import_marker(request, origin),
        Action::ImportAttributes(new) => attributes::import(request, new),
        Action::RememberImports(digests) => bucket::remember_imports(request, digests),
        Action::AbortMultipart(id) => multipart::abort(request, *id),
        Action::CreateBucket(new) => bucket::create(request, new.object_lock),
        Action::DeleteBucket(_) => bucket::delete(request),
        Action::SetVersioning(state) => bucket::configure(request, |it| it.settings.0.versioning = *state),
        Action::SetHistoryLimits(new) => bucket::configure(request, |it| it.settings.0.history_limits = Some(*new)),
        Action::SetObjectLock(lock) => bucket::configure(request, |it| it.settings.0.object_lock = Some(*lock)),
        Action::SetRequiresEncryption(on) => bucket::configure(request, |it| it.settings.0.requires_encryption = *on),
        Action::SetLifecycle(new) => bucket::configure(request, |it| it.rules.0.lifecycle.clone_from(&new.rules)),
        Action::SetCors(new) => bucket::configure(request, |it| it.rules.0.cors.clone_from(&new.rules)),
        Action::SetBucketTags(new) => bucket::configure(request, |it| it.rules.0.tags.clone_from(&new.tags)),
        Action::SetNotifications(new) => bucket::set_notifications(request, &new.rules),
        Action::SetPolicy(new) => bucket::publish(request, |bucket| public::set_policy(request.at, bucket, new)),
        Action::SetPublicAcl(on) => bucket::publish(request, |bucket| public::set_acl(request.at, bucket, *on)),
        Action::SetPublicAccessBlock(new) => {
            bucket::configure(request, |it| it.settings.0.public_access_block = new.block)
        }
    }
}
