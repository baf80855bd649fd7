//! Dispatches the changes of buckets, users, groups, grants, access keys, share links and key-value stores.

use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;

use crate::access::apply::{access_keys, grants, groups, public, remove_user, shares};
use crate::core::refusal::Refusal;
use crate::model::access::revoke_keys;
use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;
use crate::model::fields;
use crate::model::upgrade::bucket_commands;
use crate::{buckets, sso, stores};

pub(super) fn apply(at: ApplyContext<'_>, command: &log::ChangeAccess) -> Result<log::AccessChanged, ApplyError> {
    let caller = fields::caller(at, command.caller)?;
    let mut reply = log::AccessChanged { changed: true, key_id: None };
    match command.change.as_ref().ok_or_else(|| Refusal::invalid(ErrorCode::Invalid, "the command has no change"))? {
        Change::CreateBucket(bucket) => bucket_commands::create(at, caller, bucket, command.wall_millis)?,
        Change::UpdateBucket(bucket) => bucket_commands::update(at, caller, bucket)?,
        Change::DeleteBucket(name) => buckets::apply::delete::apply(at, caller, name)?,
        Change::RemoveUser(name) => remove_user::apply(at, caller, name)?,
        Change::RelinkUser(user) => reply.changed = sso::relink::apply(at, caller, user)?,
        Change::CreateGroup(name) => groups::create(at, caller, name)?,
        Change::DeleteGroup(name) => groups::delete(at, caller, name)?,
        Change::Members(members) => reply.changed = groups::change_members(at, caller, members)?,
        Change::Grant(grant) if grant.to_everyone => reply.changed = public::change(at, caller, grant)?,
        Change::Grant(grant) => reply.changed = grants::change(at, caller, grant)?,
        Change::CreateKey(key) => {
            let (id, changed) = access_keys::create(at, caller, key, command.wall_millis)?;
            reply = log::AccessChanged { changed, key_id: Some(id.login()) };
        }
        Change::CreateShare(share) => {
            reply.key_id = Some(shares::create(at, caller, share, command.wall_millis)?.login())
        }
        Change::RevokeShare(id) => revoke_keys::revoke_share(at, caller, *id)?,
        Change::CountDownload(id) => shares::count_download(at, *id, command.wall_millis)?,
        Change::CreateStore(store) => stores::apply::create(at, caller, store, command.wall_millis)?,
        Change::ReplaceStore(store) => stores::apply::replace(at, caller, store)?,
        Change::UpdateStore(store) => stores::apply::update(at, caller, store)?,
        Change::DropStore(name) => stores::dropped::apply::delete(at, caller, name)?,
        Change::RestoreStore(store) => stores::dropped::apply::restore(at, caller, store, command.wall_millis)?,
        Change::PurgeStore(store) => stores::dropped::apply::purge(at, caller, store)?,
        Change::KeepSurvivors(store) => stores::dropped::apply::keep_survivors(at, caller, store)?,
        Change::RevokeKey(id) => access_keys::revoke(at, caller, *id)?,
    }
    Ok(reply)
}
