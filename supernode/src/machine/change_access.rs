//! `ChangeAccess`: the changes of buckets, users, groups, grants, access keys, share links and key-value stores.
//!
//! The command spans several features, so it is declared above them. Each match on its changes is exhaustive.

use consensus::SpaceUse::{self, Adds, Frees};
use prost::bytes::Bytes;
use proto::access::v1::{Changed, GrantKind};
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::reply::Body as Reply;
use proto::rights::Rights;

use crate::access::api;
use crate::access::apply::hand_over::{self, HandOver};
use crate::access::apply::{access_keys, grants, groups, public, remove_user, shares};
use crate::buckets::apply::compat::{bucket_change, bucket_reply};
use crate::buckets::audit::details;
use crate::core::key_id::AccessKeyId;
use crate::core::refusal::Refusal;
use crate::core::user_name::Identity;
use crate::model::access::expiry::DualTime;
use crate::model::access::{access_key, key_details, revoke_keys, user_defaults};
use crate::model::apply_context::ApplyContext;
use crate::model::audit::audit_record::{bucket_event, key_id, limit};
use crate::model::audit::event::{Event, Topic};
use crate::model::command::{
    ApplyResult, Audit, Declaration, Effects, EncodedReply, LogCommand, RpcReply, encode, largest,
};
use crate::model::delegations::terms::RightsLoss;
use crate::model::upgrade::bucket_commands;
use crate::model::{fields, levels};
use crate::{buckets, sso, stores};

impl LogCommand for log::ChangeAccess {
    fn declare(&self) -> Declaration<'_> {
        let Self { caller, wall_millis, ref change } = *self;
        let (space, number, rights_loss) = change.as_ref().map_or((Adds, None, None), declare_change);
        let has_kind = matches!(change, Some(Change::Grant(grant)) if grant.kind != 0);
        let has_heir = matches!(change, Some(Change::HandOverUser(_)));
        let sets_defaults = matches!(change, Some(Change::UserDefaults(_)));
        Declaration {
            level: levels::needed_if(has_kind, levels::ENTRY_GRANTS)
                .max(levels::needed_if(has_heir, levels::HEIRS))
                .max(levels::needed_if(sets_defaults, levels::USER_DEFAULTS)),
            space,
            largest_number: largest(caller, [wall_millis, number.unwrap_or(0)]),
            audit: Audit::of(caller, move |at| {
                change.as_ref().map_or(Ok(Event::empty()), |change| describe(at, change))
            }),
            effects: Effects::on_rights(rights_loss),
            reply: RpcReply::built(move |at, reply, proposed| match (change, reply) {
                (Some(change), Reply::AccessChanged(changed)) => rpc_reply(at, self, change, *changed, proposed),
                _ => Ok(proposed),
            }),
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let caller = fields::caller(at, self.caller)?;
        let mut reply = log::AccessChanged { changed: true, key_id: None };
        match self.change.as_ref().ok_or_else(|| Refusal::invalid(ErrorCode::Invalid, "the command has no change"))? {
            Change::CreateBucket(bucket) => bucket_commands::create(at, caller, bucket, self.wall_millis)?,
            Change::UpdateBucket(bucket) => bucket_commands::update(at, caller, bucket)?,
            Change::DeleteBucket(name) => buckets::apply::delete::apply(at, caller, name)?,
            Change::RemoveUser(name) => remove_user::apply(at, caller, name)?,
            Change::HandOverUser(user) => reply.changed = HandOver::validate(at, caller, user)?.write(at)?,
            Change::RelinkUser(user) => reply.changed = sso::relink::apply(at, caller, user)?,
            Change::CreateGroup(name) => groups::create(at, caller, name)?,
            Change::DeleteGroup(name) => groups::delete(at, caller, name)?,
            Change::Members(members) => reply.changed = groups::change_members(at, caller, members)?,
            Change::UserDefaults(it) => reply.changed = user_defaults::set(at.tables, caller, it.quota_bytes)?,
            Change::Grant(grant) if grant.to_everyone => reply.changed = public::change(at, caller, grant)?,
            Change::Grant(grant) => reply.changed = grants::change(at, caller, grant)?,
            Change::CreateKey(key) => {
                let (id, changed) = access_keys::create(at, caller, key, self.wall_millis)?;
                reply = log::AccessChanged { changed, key_id: Some(id.login()) };
            }
            Change::CreateShare(share) => {
                reply.key_id = Some(shares::create(at, caller, share, self.wall_millis)?.login())
            }
            Change::RevokeShare(id) => revoke_keys::revoke_share(at, caller, *id)?,
            Change::CountDownload(id) => shares::count_download(at, *id, self.wall_millis)?,
            Change::CreateStore(store) => stores::apply::create(at, caller, store, self.wall_millis)?,
            Change::ReplaceStore(store) => stores::apply::replace(at, caller, store)?,
            Change::UpdateStore(store) => stores::apply::update(at, caller, store)?,
            Change::DropStore(name) => stores::dropped::apply::delete(at, caller, name)?,
            Change::RestoreStore(store) => stores::dropped::apply::restore(at, caller, store, self.wall_millis)?,
            Change::PurgeStore(store) => stores::dropped::apply::purge(at, caller, store)?,
            Change::KeepSurvivors(store) => stores::dropped::apply::keep_survivors(at, caller, store)?,
            Change::RevokeKey(id) => access_keys::revoke(at, caller, *id)?,
        }
        Ok(Reply::AccessChanged(reply))
    }
}

/// The use of space, the largest number, and the loss of rights. Revoking access must not wait for disk space.
fn declare_change(change: &Change) -> (SpaceUse, Option<u64>, Option<RightsLoss<'_>>) {
    let adds_if = |adds| if adds { Adds } else { Frees };
    let anywhere = Some(RightsLoss::Below("/"));
    match change {
        Change::CreateBucket(log::CreateBucket { name: _, owner: _, quota_bytes }) => (Adds, *quota_bytes, None),
        // Only old logs have this change, so it gets no new field.
        Change::UpdateBucket(it) => (Frees, it.max_file_size.and_then(|limit| limit.bytes).max(it.quota_bytes), None),
        Change::DeleteBucket(_) | Change::DropStore(_) => (Frees, None, None),
        Change::RemoveUser(name) => (Frees, None, Some(RightsLoss::UserNamed(name))),
        Change::HandOverUser(it) => (Frees, None, Some(RightsLoss::UserNamed(&it.name))),
        Change::RelinkUser(_) | Change::DeleteGroup(_) => (Frees, None, anywhere),
        Change::CreateGroup(_) => (Adds, None, None),
        Change::Members(it) => (adds_if(!it.add.is_empty()), None, anywhere.filter(|_| !it.remove.is_empty())),
        Change::UserDefaults(log::UserDefaults { quota_bytes }) => (Frees, *quota_bytes, None),
        Change::Grant(it) => (adds_if(it.add != 0), None, Some(RightsLoss::Below(&it.path))),
        // `access_keys.rs` checks the ids of keys and links, and caps their expiry.
        Change::CreateKey(_) => (Adds, None, None),
        Change::RevokeKey(login) => (Frees, None, Some(RightsLoss::KeyOwner(*login))),
        Change::CreateShare(it) => (Adds, it.max_downloads, None),
        Change::RevokeShare(_) | Change::CountDownload(_) => (Frees, None, None),
        Change::CreateStore(it) => {
            let log::CreateStore { name: _, owner: _, store_id, cluster_id: _, shards: _, replicas: _, quota_bytes } =
                it;
            (Adds, Some(*store_id).max(*quota_bytes), None)
        }
        Change::ReplaceStore(it) => (Frees, Some(it.store_id).max(it.quota_bytes), None),
        Change::UpdateStore(log::UpdateStore { name: _, quota_bytes }) => (Frees, *quota_bytes, None),
        Change::RestoreStore(it) => (Frees, Some(it.store_id), None),
        Change::PurgeStore(it) => (Frees, it.dropped_id, None),
        Change::KeepSurvivors(it) => (Frees, Some(it.dropped_id), None),
    }
}

fn rpc_reply(
    at: ApplyContext<'_>,
    command: &log::ChangeAccess,
    change: &Change,
    changed: log::AccessChanged,
    proposed: Option<Bytes>,
) -> EncodedReply {
    let now = DualTime::of_command(at, command.wall_millis)?;
    let of_share = |id| Ok(Some(encode(&api::shares::describe(at.tables, id, now)?)));
    match change {
        Change::CreateBucket(log::CreateBucket { name, .. }) | Change::UpdateBucket(log::UpdateBucket { name, .. }) => {
            bucket_reply(at, command.caller, name)
        }
        Change::CreateKey(_) => Ok(Some(encode(&api::keys::describe_created(at.tables, changed, now)?))),
        Change::CreateShare(_) => of_share(changed.key_id.unwrap_or_default()),
        Change::CountDownload(id) => of_share(*id),
        Change::CreateStore(log::CreateStore { name, .. })
        | Change::UpdateStore(log::UpdateStore { name, .. })
        | Change::RestoreStore(log::RestoreStore { new_name: name, .. }) => {
            // Protobuf merges concatenated messages. Decoding `proposed` would drop the fields of a newer proposer.
            let store = encode(&stores::api::list::describe_by_name(at.tables, name)?);
            Ok(Some([proposed.unwrap_or_default(), store].concat().into()))
        }
        Change::HandOverUser(_) => Ok(Some(encode(&Changed { changed: changed.changed }))),
        Change::DeleteBucket(_) | Change::RemoveUser(_) | Change::RelinkUser(_) => Ok(proposed),
        Change::CreateGroup(_) | Change::DeleteGroup(_) | Change::Members(_) | Change::UserDefaults(_) => Ok(proposed),
        Change::Grant(_) | Change::RevokeKey(_) | Change::RevokeShare(_) => Ok(proposed),
        Change::ReplaceStore(_) | Change::DropStore(_) | Change::PurgeStore(_) | Change::KeepSurvivors(_) => {
            Ok(proposed)
        }
    }
}

fn describe(at: ApplyContext<'_>, change: &Change) -> rusqlite::Result<Event> {
    let of_group =
        |action, name: &str, detail: &str| Topic::Settings.event(action, "", &format!("group:{name}"), detail);
    let path_of = |login| access_key::of_login(at.tables, login).map(|key| key.map(|key| key.path).unwrap_or_default());
    Ok(match change {
        Change::CreateBucket(it) => {
            bucket_event("bucket.create", &it.name, &details(&bucket_commands::of_create(it)).concat())
        }
        Change::UpdateBucket(it) => bucket_change(&it.name, &bucket_commands::of_update(it)),
        Change::DeleteBucket(name) => bucket_event("bucket.delete", name, ""),
        Change::CreateStore(it) => {
            let layout = format!("shards={} replicas={} {}", it.shards, it.replicas, limit("quota", it.quota_bytes));
            bucket_event("kv.create", &it.name, &join_words([pair("owner", &it.owner), Some(layout)]))
        }
        Change::ReplaceStore(it) => bucket_event("kv.recover", &it.name, "replaced"),
        Change::UpdateStore(it) => bucket_event("kv.set", &it.name, &limit("quota", it.quota_bytes)),
        Change::DropStore(name) => bucket_event("kv.drop", name, ""),
        Change::RestoreStore(it) => bucket_event("kv.restore", &it.new_name, &format!("from={}", it.name)),
        Change::PurgeStore(it) if it.dropped_id.is_none() => bucket_event("kv.drop", &it.name, "permanent"),
        Change::PurgeStore(it) => bucket_event("kv.purge", &it.name, ""),
        Change::KeepSurvivors(it) => bucket_event("kv.recover", &it.name, "survivors kept"),
        Change::RemoveUser(name) => Topic::Administration.event("user.remove", "", &format!("user:{name}"), ""),
        Change::HandOverUser(it) => hand_over::describe(at.tables, it)?,
        Change::RelinkUser(it) => {
            let identity = Identity { issuer: &it.issuer, claim: &it.claim, subject: &it.subject };
            let detail = join_words([Some(identity.describe()), pair("replace", &it.replace)]);
            Topic::Settings.event("user.relink", "", &format!("user:{}", it.user), &detail)
        }
        Change::CreateGroup(name) => of_group("group.create", name, ""),
        Change::DeleteGroup(name) => of_group("group.delete", name, ""),
        Change::Members(it) => {
            let detail = join_words([pair("add", &it.add.join(",")), pair("remove", &it.remove.join(","))]);
            of_group("group.members", &it.group, &detail)
        }
        Change::UserDefaults(it) => Topic::Settings.event("user.defaults", "", "", &limit("quota", it.quota_bytes)),
        Change::Grant(it) => describe_grant(it),
        Change::CreateKey(it) => {
            let lifetime = it.lifetime_millis.map(|millis| format!("lifetime={}s", millis / 1000));
            let detail =
                join_words([Some(rights(it.rights)), pair("user", &it.user), lifetime, pair("name", &it.name)]);
            let id = if it.chosen_id.is_empty() { key_id(it.key_id) } else { it.chosen_id.clone() };
            Topic::Settings.event("key.create", &it.path, &format!("key:{id}"), &detail)
        }
        Change::CreateShare(it) => {
            let terms = if it.upload { "upload".to_owned() } else { limit("max_downloads", it.max_downloads) };
            let password = if it.password_hash.is_empty() { "" } else { " password" };
            let detail = format!("{terms} lifetime={}s{password}", it.lifetime_millis / 1000);
            Topic::Settings.event("share.create", &it.path, &format!("share:{}", key_id(it.key_id)), &detail)
        }
        Change::RevokeShare(id) => {
            Topic::Settings.event("share.revoke", &path_of(*id)?, &format!("share:{}", key_id(*id)), "")
        }
        Change::CountDownload(id) => Topic::Reads.event("share.download", &path_of(*id)?, "", ""),
        Change::RevokeKey(login) => {
            let details = AccessKeyId::of_login(*login).map(|id| key_details::of_key(at.tables, id)).transpose()?;
            let id = details.map(|details| details.shown_id()).unwrap_or_default();
            Topic::Settings.event("key.revoke", &path_of(*login)?, &format!("key:{id}"), "")
        }
    })
}

fn describe_grant(grant: &log::ChangeGrant) -> Event {
    let kind = if grant.to_group { "group" } else { "user" };
    let target = if grant.to_everyone { "everyone".to_owned() } else { format!("{kind}:{}", grant.grantee) };
    let share = if matches!(grant.kind(), GrantKind::Entry | GrantKind::PausedEntry) { " share" } else { "" };
    let event = |action, detail: String| Topic::Settings.event(action, &grant.path, &target, &(detail + share));
    match (grant.add, grant.remove & !grant.add) {
        (0, removed) => event("grant.remove", rights(removed)),
        (added, 0) => event("grant.add", rights(added)),
        (added, removed) => event("grant.add", format!("{} remove={}", rights(added), rights(removed))),
    }
}

fn rights(bits: u32) -> String {
    Rights::from_known_bits(bits).to_string()
}

fn pair(name: &str, value: &str) -> Option<String> {
    (!value.is_empty()).then(|| format!("{name}={value}"))
}

fn join_words<const N: usize>(words: [Option<String>; N]) -> String {
    words.into_iter().flatten().collect::<Vec<_>>().join(" ")
}
