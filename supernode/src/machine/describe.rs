//! Describes each command of the log for the audit log.
//!
//! A command is recorded if it changes something or is denied. A retry that only returns a stored reply is not
//! recorded. The strings in audit records are replicated state, so changing one needs a new feature level.

use common::lifecycle::Session;
use consensus::level_of_tables;
use proto::access::v1::GrantKind;
use proto::audit::v1::{Record, Source};
use proto::buckets::v1::change_snapshot_request::Action as SnapshotAction;
use proto::buckets::v1::{BucketConfig, ChangeSnapshotRequest, SnapshotLock};
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::change_replication::Change as ReplicationChange;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use proto::rights::Rights;
use proto::tier::v1::change::Change as TierChange;

use crate::buckets::audit::details;
use crate::core::key_id::AccessKeyId;
use crate::core::user_name::Identity;
use crate::model::access::{access_key, key_details};
use crate::model::apply_context::ApplyContext;
use crate::model::audit::audit_record::{
    add_caller, bucket_event, event, key_id, limit, store, upload_event, user_name,
};
use crate::model::error::ApplyError;
use crate::model::trash::trash_item;
use crate::model::upgrade::{bucket_commands, old_levels};
use crate::{enrollment, mounts, webhooks};

/// Builds the record of `command` before it is applied. Returns `None` if the command is not audited.
pub(crate) fn describe(
    at: ApplyContext<'_>,
    source: Option<Source>,
    command: &Command,
) -> rusqlite::Result<Option<Record>> {
    if level_of_tables(at.tables)? < old_levels::AUDIT_LOG {
        return Ok(None);
    }
    let account =
        |action, id, detail: &str| user_name(at, id).map(|name| event(action, "", &format!("user:{name}"), detail));
    let role = |admin| if admin { "admin" } else { "user" };
    let (caller, record) = match command {
        Command::CreateUser(it) => (it.caller, event("user.add", "", &format!("user:{}", it.name), role(it.admin))),
        Command::SetPassword(it) => (it.caller, account("user.password", it.user_id, "")?),
        Command::SetRole(it) => (it.caller, account("user.role", it.user_id, role(it.admin))?),
        Command::SetUserEnabled(it) if it.enabled => (it.caller, account("user.enable", it.user_id, "")?),
        Command::SetUserEnabled(it) => (it.caller, account("user.disable", it.user_id, "")?),
        Command::SetQuota(it) => (it.caller, account("user.quota", it.user_id, &quota(it.quota_bytes))?),
        Command::Logout(it) => (it.caller, account("logout", it.user_id, it.login_id.map_or("all logins", |_| ""))?),
        Command::SetBucket(it) => (it.caller, bucket_change(&it.name, &bucket_commands::of_copies(it))),
        Command::RetireCluster(it) => (it.caller, event("cluster.retire", "", &format!("cluster:{}", it.name), "")),
        Command::ChangeAccess(it) => (it.caller, describe_access(at, it)?),
        Command::ChangeReplication(it) => (it.caller, it.change.as_ref().map(describe_replication).unwrap_or_default()),
        Command::ChangeMachines(it) => return enrollment::audit::describe(at, source, it),
        Command::ChangeWebhook(it) => {
            (it.caller, it.change.as_ref().map(webhooks::audit::describe).unwrap_or_default())
        }
        Command::ChangeTiers(it) => (it.caller, describe_tiers(it)),
        Command::OpenUpload(it) => (it.caller, event("upload", &it.path, "", "")),
        Command::PutFile(log::PutFile { upload: Some(it), content, .. }) => {
            (it.caller, upload_event(&it.path, content.len() as u64))
        }
        Command::ChangeSnapshot(it) => (it.caller, it.request.as_ref().map(describe_snapshot).unwrap_or_default()),
        Command::MakeDirectory(it) => (it.caller, event("mkdir", &it.path, "", "")),
        Command::Rename(it) => (it.caller, event("move", &it.from, &it.to, "")),
        Command::Delete(it) => {
            (it.caller, event("delete", &it.path, "", if it.trash_keep_millis == 0 { "permanent" } else { "" }))
        }
        Command::EmptyTrash(it) => (it.caller, event("trash.empty", &it.path, "", "")),
        Command::RestoreTrash(it) => {
            let item = trash_item::by_id(at.tables, it.trash_id)?.filter(|_| it.part.is_empty());
            (it.caller, event("trash.restore", item.as_ref().map_or(&it.part, |item| &item.path), &it.to, ""))
        }
        // Each item has its own record: see `record_publication` and `objects/apply/audit.rs`.
        Command::Publish(_) | Command::ChangeObjects(_) | Command::ExpireObjects(_) => return Ok(None),
        // Each change has its own record: see `mounts/apply/change_files.rs`.
        Command::ChangeFiles(_) => return Ok(None),
        Command::ChangeMounts(it) => match mounts::audit::describe(at, it)? {
            Some(record) => (it.caller, record),
            None => return Ok(None),
        },
        // One record per version: see `losses/apply/write_off.rs`.
        Command::WriteOff(_) => return Ok(None),
        // One record per change: see `sso/apply.rs`.
        Command::SsoLogin(_) => return Ok(None),
        // One record per group of settings: see `buckets/apply/configure.rs`.
        Command::ConfigureBucket(_) => return Ok(None),
        Command::PutFile(_)
        | Command::SaveProgress(_)
        | Command::AbortUpload(_)
        | Command::AbandonedUploads(_)
        | Command::ExpireSessions(_)
        | Command::Forget(_)
        | Command::ForgetStores(_)
        | Command::ExpireStores(_)
        | Command::StoreReply(_)
        | Command::ForgetTier(_)
        | Command::AdvanceWebhook(_)
        | Command::MaintainSnapshots(_)
        | Command::RequireEncryption(_)
        | Command::CloseUploads(_)
        | Command::ReserveUploads(_)
        | Command::RecordUploads(_)
        | Command::BeginMoves(_)
        | Command::PlanCopies(_)
        | Command::LeaseCopies(_)
        | Command::LeaseFolds(_)
        | Command::TrimPatches(_)
        | Command::TrimChanges(_)
        | Command::ChangeDelegations(_)
        | Command::ExpireTrash(_)
        | Command::ReleasesRecorded(_)
        | Command::RegisterCluster(_)
        | Command::SettleRetired(_)
        | Command::RotateSigningKey(_)
        | Command::DateKeys(_)
        | Command::Recovery(_)
        | Command::RecordLosses(_)
        | Command::AppendAudit(_)
        | Command::TrimAudit(_) => return Ok(None),
    };
    caller.map(|caller| add_caller(at, caller, source, record)).transpose()
}

/// Stores the result of [`describe`], if the command has changed something or was denied.
pub(crate) fn finish(
    at: ApplyContext<'_>,
    record: Record,
    outcome: &Result<Reply, ApplyError>,
) -> rusqlite::Result<()> {
    match outcome {
        Ok(Reply::Upload(upload)) if !upload.made || upload.state != u32::from(Session::Published.code()) => Ok(()),
        // The version of a mount or a link may be published at another path than it was opened at.
        Ok(Reply::Upload(upload)) => store(at, Record { path: upload.path.clone(), ..record }, None),
        Ok(
            Reply::AccessChanged(log::AccessChanged { changed: false, .. })
            | Reply::Worked(log::Worked { count: 0, .. }),
        ) => Ok(()),
        outcome => store(at, record, outcome.as_ref().err()),
    }
}

fn describe_snapshot(request: &ChangeSnapshotRequest) -> Record {
    let path = format!("/{}@{}", request.bucket, request.name);
    let until =
        |lock: &SnapshotLock| lock.until_wall_millis.map(|until| format!("locked_until={until}")).unwrap_or_default();
    match &request.action {
        Some(SnapshotAction::Create(lock)) => event("snapshot.create", path.trim_end_matches('@'), "", &until(lock)),
        Some(SnapshotAction::Lock(lock)) => event("snapshot.lock", &path, "", &until(lock)),
        Some(SnapshotAction::Restore(it)) => {
            event("snapshot.restore", format!("{path}/{}", it.path).trim_end_matches('/'), &it.to, "")
        }
        Some(SnapshotAction::Delete(_)) | None => event("snapshot.delete", &path, "", ""),
    }
}

fn describe_access(at: ApplyContext<'_>, command: &log::ChangeAccess) -> rusqlite::Result<Record> {
    let mut record = command.change.as_ref().map(describe_change).unwrap_or_default();
    if let Some(Change::RevokeKey(id) | Change::RevokeShare(id) | Change::CountDownload(id)) = command.change {
        record.path = access_key::of_login(at.tables, id)?.map(|key| key.path).unwrap_or_default();
    }
    if let Some(Change::RevokeKey(login)) = command.change
        && let Some(id) = AccessKeyId::of_login(login)
    {
        record.target = format!("key:{}", key_details::of_key(at.tables, id)?.shown_id());
    }
    Ok(record)
}

fn describe_change(change: &Change) -> Record {
    let of_group = |action, name: &str, detail: &str| event(action, "", &format!("group:{name}"), detail);
    let rights = |bits| Rights::from_known_bits(bits).to_string();
    match change {
        Change::CreateBucket(it) => {
            bucket_event("bucket.create", &it.name, &details(&bucket_commands::of_create(it)).concat())
        }
        Change::UpdateBucket(it) => bucket_change(&it.name, &bucket_commands::of_update(it)),
        Change::DeleteBucket(name) => bucket_event("bucket.delete", name, ""),
        Change::CreateStore(it) => {
            let layout = format!("shards={} replicas={}", it.shards, it.replicas);
            bucket_event(
                "kv.create",
                &it.name,
                &join_words([pair("owner", &it.owner), Some(layout), Some(quota(it.quota_bytes))]),
            )
        }
        Change::ReplaceStore(it) => bucket_event("kv.recover", &it.name, "replaced"),
        Change::UpdateStore(it) => bucket_event("kv.set", &it.name, &quota(it.quota_bytes)),
        Change::DropStore(name) => bucket_event("kv.drop", name, ""),
        Change::RestoreStore(it) => bucket_event("kv.restore", &it.new_name, &format!("from={}", it.name)),
        Change::PurgeStore(it) if it.dropped_id.is_none() => bucket_event("kv.drop", &it.name, "permanent"),
        Change::PurgeStore(it) => bucket_event("kv.purge", &it.name, ""),
        Change::KeepSurvivors(it) => bucket_event("kv.recover", &it.name, "survivors kept"),
        Change::RemoveUser(name) => event("user.remove", "", &format!("user:{name}"), ""),
        Change::RelinkUser(it) => event("user.relink", "", &format!("user:{}", it.user), &relink_detail(it)),
        Change::CreateGroup(name) => of_group("group.create", name, ""),
        Change::DeleteGroup(name) => of_group("group.delete", name, ""),
        Change::Members(it) => {
            let detail = join_words([pair("add", &it.add.join(",")), pair("remove", &it.remove.join(","))]);
            of_group("group.members", &it.group, &detail)
        }
        Change::Grant(it) => {
            let kind = if it.to_group { "group" } else { "user" };
            let target = if it.to_everyone { "everyone".to_owned() } else { format!("{kind}:{}", it.grantee) };
            let share = if matches!(it.kind(), GrantKind::Entry | GrantKind::PausedEntry) { " share" } else { "" };
            let record = |action, detail: String| event(action, &it.path, &target, &(detail + share));
            match (it.add, it.remove & !it.add) {
                (0, removed) => record("grant.remove", rights(removed)),
                (added, 0) => record("grant.add", rights(added)),
                (added, removed) => record("grant.add", format!("{} remove={}", rights(added), rights(removed))),
            }
        }
        Change::CreateKey(it) => {
            let lifetime = it.lifetime_millis.map(|millis| format!("lifetime={}s", millis / 1000));
            let detail =
                join_words([Some(rights(it.rights)), pair("user", &it.user), lifetime, pair("name", &it.name)]);
            let id = if it.chosen_id.is_empty() { key_id(it.key_id) } else { it.chosen_id.clone() };
            event("key.create", &it.path, &format!("key:{id}"), &detail)
        }
        Change::CreateShare(it) => {
            let terms = if it.upload { "upload".to_owned() } else { limit("max_downloads", it.max_downloads) };
            let password = if it.password_hash.is_empty() { "" } else { " password" };
            let detail = format!("{terms} lifetime={}s{password}", it.lifetime_millis / 1000);
            event("share.create", &it.path, &format!("share:{}", key_id(it.key_id)), &detail)
        }
        Change::RevokeShare(id) => event("share.revoke", "", &format!("share:{}", key_id(*id)), ""),
        Change::CountDownload(_) => event("share.download", "", "", ""),
        Change::RevokeKey(id) => event("key.revoke", "", &format!("key:{}", key_id(*id)), ""),
    }
}

fn describe_replication(change: &ReplicationChange) -> Record {
    let of_cluster = |action, name: &str, detail| event(action, "", &format!("cluster:{name}"), detail);
    match change {
        ReplicationChange::Policy(it) => bucket_change(&it.bucket, &bucket_commands::of_cluster_policy(it)),
        ReplicationChange::Drain(name) => of_cluster("cluster.drain", name, ""),
        ReplicationChange::CancelDrain(name) => of_cluster("cluster.drain", name, "cancel"),
        ReplicationChange::RetireDrained(name) => of_cluster("cluster.retire", name, "drained"),
        ReplicationChange::Link(it) => {
            let action = if it.unlink { "cluster.unlink" } else { "cluster.link" };
            of_cluster(action, &it.first, &format!("cluster={}", it.second))
        }
        ReplicationChange::BytesPerSecondMax(0) => event("replication.limit", "", "", "none"),
        ReplicationChange::BytesPerSecondMax(rate) => {
            event("replication.limit", "", "", &format!("bytes_per_second={rate}"))
        }
    }
}

fn describe_tiers(command: &log::ChangeTiers) -> Record {
    let of_tier = |action, name: &str| event(action, "", &format!("tier:{name}"), "");
    match command.change.as_ref().and_then(|change| change.change.as_ref()) {
        None => Record::default(),
        Some(TierChange::Add(it)) => of_tier("tier.add", &it.name),
        Some(TierChange::Remove(name)) => of_tier("tier.remove", name),
        Some(TierChange::Verify(name)) => of_tier("tier.verify", name),
        Some(TierChange::TakeOver(it)) => {
            event("tier.take-over", "", &format!("tier:{}", it.name), if it.force { "forced" } else { "" })
        }
        Some(TierChange::Policy(it)) => bucket_change(&it.bucket, &bucket_commands::of_tier_policy(it)),
    }
}

fn bucket_change(name: &str, config: &BucketConfig) -> Record {
    bucket_event("bucket.set", name, &details(config).join(" "))
}

fn quota(bytes: Option<u64>) -> String {
    limit("quota", bytes)
}

fn relink_detail(command: &log::RelinkUser) -> String {
    let identity = Identity { issuer: &command.issuer, claim: &command.claim, subject: &command.subject };
    join_words([Some(identity.describe()), pair("replace", &command.replace)])
}

fn pair(name: &str, value: &str) -> Option<String> {
    (!value.is_empty()).then(|| format!("{name}={value}"))
}

fn join_words<const N: usize>(words: [Option<String>; N]) -> String {
    words.into_iter().flatten().collect::<Vec<_>>().join(" ")
}
