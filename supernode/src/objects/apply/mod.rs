//! Applies the changes of `ChangeObjects`. Each change runs all its checks before it writes, so a refused change writes
//! nothing and does not affect the others.

mod attributes;
mod audit;
mod bucket;
mod copy;
mod delete;
mod expire;
pub(crate) mod multipart;
mod request;

use consensus::SpaceUse;
use proto::error::{ErrorCode, RpcError};
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;
use proto::objects::v1::change::Action;
use proto::objects::v1::{Attributes, Change, ChangeObjectsReply, Outcome};
use request::Request;

use crate::access::apply::public;
use crate::core::refusal::Refusal;
use crate::model::access::review_shares::{self, Cause};
use crate::model::apply_context::ApplyContext;
use crate::model::command::{ApplyResult, Declaration, Effects, LogCommand, largest};
use crate::model::error::ApplyError;
use crate::model::fields::caller;
use crate::model::levels;
use crate::model::write::owner::level_of_owner;

/// Each change has its own audit record.
impl LogCommand for log::ChangeObjects {
    fn declare(&self) -> Declaration<'_> {
        let of_imports = levels::needed_if(remembers_imports(&self.changes), levels::PAST_IMPORTS);
        let level = self.changes.iter().map(attributes_of).map(level_of_owner).fold(of_imports, Ord::max);
        let uses = self.changes.iter().flat_map(|change| &change.action).map(space_use);
        let space = uses.reduce(|all, next| if all == next { all } else { SpaceUse::Adds }).unwrap_or(SpaceUse::Frees);
        // The ids in the changes are only compared, or clamped where they are looked up.
        Declaration::without_record(level, space, [largest(self.caller, [self.wall_millis])], Effects::WATCHED)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let caller = caller(at, self.caller)?;
        let mut outcomes = Vec::with_capacity(self.changes.len());
        for change in &self.changes {
            let result = run(Request { at, caller, command: self, change });
            audit::record(at, self, change, &result)?;
            review_shares::apply(at, Cause { wall_millis: self.wall_millis, by_key: true })?;
            outcomes.push(match result {
                Ok(outcome) => outcome,
                Err(ApplyError::Refused(why)) => {
                    Outcome { refusal: Some(RpcError::from(why).into()), ..Outcome::default() }
                }
                Err(stop) => return Err(stop),
            });
        }
        Ok(Reply::ObjectsChanged(ChangeObjectsReply { outcomes }))
    }
}

pub(crate) fn remembers_imports(changes: &[Change]) -> bool {
    changes.iter().any(|change| matches!(change.action, Some(Action::RememberImports(_))))
}

fn attributes_of(change: &Change) -> Option<&Attributes> {
    match change.action.as_ref()? {
        Action::CreateMultipart(new) | Action::ImportMultipart(new) => new.attributes.as_ref(),
        Action::CopyObject(copy) => copy.description.as_ref()?.attributes.as_ref(),
        Action::ImportAttributes(new) => Some(new),
        _ => None,
    }
}

fn space_use(action: &Action) -> SpaceUse {
    let frees_if = |frees| if frees { SpaceUse::Frees } else { SpaceUse::Adds };
    match action {
        Action::Delete(_) | Action::AbortMultipart(_) | Action::DeleteBucket(_) => SpaceUse::Frees,
        Action::SetNotifications(new) => frees_if(new.rules.is_empty()),
        // Ending public access must not wait for disk space.
        Action::SetPublicAccessBlock(_) => SpaceUse::Frees,
        Action::SetPublicAcl(on) => frees_if(!on),
        Action::SetPolicy(policy) => frees_if(policy.paths.is_empty()),
        Action::SetDigests(_) | Action::CompleteMultipart(_) | Action::CompleteImport(_) => SpaceUse::Concludes,
        // Changes of objects.
        Action::CopyObject(_) | Action::CopyFile(_) | Action::CreateMultipart(_) => SpaceUse::Adds,
        Action::SetTags(_) | Action::SetRetention(_) | Action::SetLegalHold(_) => SpaceUse::Adds,
        Action::ImportMultipart(_) | Action::ImportMarker(_) | Action::ImportAttributes(_) => SpaceUse::Adds,
        // Changes of buckets.
        Action::CreateBucket(_) | Action::SetRequiresEncryption(_) | Action::RememberImports(_) => SpaceUse::Adds,
        Action::SetVersioning(_) | Action::SetHistoryLimits(_) | Action::SetObjectLock(_) => SpaceUse::Adds,
        Action::SetLifecycle(_) | Action::SetCors(_) | Action::SetBucketTags(_) => SpaceUse::Adds,
    }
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
