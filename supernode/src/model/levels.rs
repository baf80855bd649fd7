//! The feature levels of the names group, and the level that each command needs (P12).
//!
//! A level that added several features has a name for each. `schema.rs` lists the migrations.

use consensus::FeatureLevel;
use proto::buckets::v1::BucketConfig;
use proto::mounts::v1 as mounts;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::change_replication::Change as ReplicationChange;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::recovery::Step;
use proto::objects::v1::Change as ObjectChange;
use proto::objects::v1::change::Action;
use proto::tier::v1 as tier;

use crate::core::user_name::is_identity;

/// Small files are stored inline.
pub(crate) const INLINE_FILES: FeatureLevel = FeatureLevel::new(2);
/// Recent changes to file names are logged for the search index.
pub(crate) const SEARCH_INDEX: FeatureLevel = INLINE_FILES;
/// A user's role can change.
pub(crate) const ROLES: FeatureLevel = INLINE_FILES;

/// The content of inline files can move to clusters.
pub(crate) const INLINE_MOVES: FeatureLevel = FeatureLevel::new(3);

/// Parts of a deleted directory can be restored and purged.
pub(crate) const TRASH_PARTS: FeatureLevel = FeatureLevel::new(4);

/// Several buckets per user, groups, grants and access keys.
pub(crate) const SHARING: FeatureLevel = FeatureLevel::new(5);
pub(crate) const AUDIT_LOG: FeatureLevel = SHARING;

/// Files can be stored in several clusters.
pub(crate) const REPLICATION: FeatureLevel = FeatureLevel::new(6);
/// The list of backups, and the commands that follow a rebuild.
pub(crate) const BACKUPS: FeatureLevel = REPLICATION;

pub(crate) const SHARE_LINKS: FeatureLevel = FeatureLevel::new(7);
/// Limits on the size and the extension of a bucket's files.
pub(crate) const BUCKET_RESTRICTIONS: FeatureLevel = SHARE_LINKS;
/// The stored progress of resumable uploads.
pub(crate) const UPLOAD_PROGRESS: FeatureLevel = SHARE_LINKS;

pub(crate) const KV_STORES: FeatureLevel = FeatureLevel::new(8);

pub(crate) const CLUSTER_LINKS: FeatureLevel = FeatureLevel::new(9);

/// S3 tiers, and the tier policies of buckets.
pub(crate) const TIERS: FeatureLevel = FeatureLevel::new(10);

/// S3 keys, version history, server-side copies and multipart uploads.
pub(crate) const OBJECTS: FeatureLevel = FeatureLevel::new(11);

/// One command changes any part of a bucket's configuration. This level adds no table.
pub(crate) const BUCKET_CONFIG: FeatureLevel = FeatureLevel::new(12);

/// Each bucket has its own trash period, and a write may purge the trash to stay within a quota.
pub(crate) const TRASH_RULES: FeatureLevel = FeatureLevel::new(13);
/// Share links end with their files and their creators' rights, and managers can list and revoke them.
pub(crate) const SHARE_TARGETS: FeatureLevel = TRASH_RULES;
/// Moves, copies, updates and restores keep the key, the attributes and the history of a file (P13).
pub(crate) const STABLE_KEYS: FeatureLevel = TRASH_RULES;

/// The supernodes record which content is lost (P14).
pub(crate) const LOST_CONTENT: FeatureLevel = FeatureLevel::new(14);
/// Replication and drains send the parts of a multipart object to the same cluster.
pub(crate) const PARTS_TOGETHER: FeatureLevel = LOST_CONTENT;
/// An encrypted installation gives its data only to nodes that encrypt.
pub(crate) const ENCRYPTION_RULE: FeatureLevel = LOST_CONTENT;
/// Lost key-value stores can be replaced, and no store is created anew after a rebuild.
pub(crate) const STORE_RECOVERY: FeatureLevel = LOST_CONTENT;
/// The record of a backup names its master key.
pub(crate) const BACKUP_KEYS: FeatureLevel = LOST_CONTENT;
/// A tier is read-only after a rebuild, until an administrator takes it over.
pub(crate) const TIER_TAKEOVER: FeatureLevel = LOST_CONTENT;
/// Files that were written after a backup get their names back when its restore is confirmed.
pub(crate) const ADOPTION: FeatureLevel = LOST_CONTENT;
/// Every build that supports this level can use a tier with virtual-host addressing.
pub(crate) const TIER_VIRTUAL_HOST: FeatureLevel = LOST_CONTENT;

/// Inode numbers and the times of directories; the changes, leases and locks of mounts.
pub(crate) const MOUNTS: FeatureLevel = FeatureLevel::new(15);

/// Grants to everyone, anonymous callers, and public access blocks.
pub(crate) const PUBLIC_READ: FeatureLevel = FeatureLevel::new(16);
/// Access keys with a name, or with a chosen id and secret.
pub(crate) const CHOSEN_KEYS: FeatureLevel = PUBLIC_READ;
/// The number of buckets per user is a setting.
pub(crate) const BUCKET_LIMIT: FeatureLevel = PUBLIC_READ;
/// Batched lookups of keys, and writes that assume the settings of their bucket.
pub(crate) const OBJECT_BATCHES: FeatureLevel = PUBLIC_READ;

/// Sorted listings, the details of entries, and searches for directories or regardless of case.
pub(crate) const BROWSING: FeatureLevel = FeatureLevel::new(17);
/// Users who log in through an identity provider.
pub(crate) const SINGLE_SIGN_ON: FeatureLevel = BROWSING;
/// WebDAV locks.
pub(crate) const PATH_LOCKS: FeatureLevel = BROWSING;
/// Share links with a password.
pub(crate) const LINK_PASSWORDS: FeatureLevel = BROWSING;
/// Users and groups can get a grant on a file.
pub(crate) const FILE_GRANTS: FeatureLevel = BROWSING;
/// Access keys record their last use.
pub(crate) const KEY_USE: FeatureLevel = BROWSING;

pub(crate) const SNAPSHOTS: FeatureLevel = FeatureLevel::new(18);

/// The erasure policies of buckets. This level adds no table.
pub(crate) const ERASURE: FeatureLevel = FeatureLevel::new(19);

/// Content and redundancy are given up only on complete evidence (P6, P15).
pub(crate) const SAFEGUARDS: FeatureLevel = FeatureLevel::new(20);

/// The highest feature level that this build knows.
pub(crate) const LATEST: FeatureLevel = SAFEGUARDS;

/// The lowest level at which `command` may be proposed. The match has no wildcard, so that every new command must be
/// assigned a level. A new field needs an arm with a guard, because older members exit when they meet an unknown field.
pub(crate) fn level_of(command: &Command) -> FeatureLevel {
    match command {
        _ if uploads(command).flat_map(|upload| &upload.write).any(|write| write.seen_metadata().is_some()) => {
            SAFEGUARDS
        }
        Command::ChangeFiles(it) if it.request.iter().flat_map(|it| &it.changes).any(has_seen_metadata) => SAFEGUARDS,
        Command::ChangeMounts(log::ChangeMounts { change: Some(log::change_mounts::Change::Register(it)), .. })
            if it.mount.as_ref().is_some_and(|mount| mount.unsaved.is_some()) =>
        {
            SAFEGUARDS
        }
        _ if uploads(command).flat_map(|upload| &upload.write).any(|write| write.assumes_versioning.is_some()) => {
            OBJECT_BATCHES
        }
        Command::ChangeMounts(log::ChangeMounts { change: Some(log::change_mounts::Change::Register(it)), .. })
            if it.mount.as_ref().is_some_and(|mount| mount.lock.is_some()) =>
        {
            PATH_LOCKS
        }
        Command::ChangeFiles(_) | Command::ChangeMounts(_) => MOUNTS,
        _ if uploads(command).flat_map(|upload| &upload.write).any(|write| write.mount.is_some()) => MOUNTS,
        Command::ChangeSnapshot(_) | Command::MaintainSnapshots(_) => SNAPSHOTS,
        Command::WriteOff(command) if command.holders.iter().any(|holder| holder.in_snapshot) => SNAPSHOTS,
        Command::RecordLosses(_) | Command::WriteOff(_) => LOST_CONTENT,
        Command::ConfigureBucket(command) => command.config.as_ref().map_or(BUCKET_CONFIG, level_of_config),
        Command::ChangeObjects(command) => level_of_changes(&command.changes),
        Command::ChangeAccess(command) => command.change.as_ref().map_or(SHARING, level_of_access),
        Command::ExpireObjects(_) => OBJECTS,
        Command::Delete(command) if command.wall_millis != 0 || command.permanent => OBJECTS,
        _ if uploads(command).flat_map(|upload| &upload.write).any(|write| write.by_path.is_some()) => STABLE_KEYS,
        _ if uploads(command).any(|upload| upload.write.is_some()) => OBJECTS,
        Command::ChangeTiers(
            log::ChangeTiers { is_empty: true, .. }
            | log::ChangeTiers { change: Some(tier::Change { change: Some(tier::change::Change::TakeOver(_)) }), .. },
        ) => TIER_TAKEOVER,
        Command::ChangeTiers(_) | Command::ForgetTier(_) => TIERS,
        Command::SsoLogin(_) => SINGLE_SIGN_ON,
        Command::CreateUser(it) if is_identity(&it.password_hash) => SINGLE_SIGN_ON,
        Command::RequireEncryption(_) => ENCRYPTION_RULE,
        Command::ChangeReplication(log::ChangeReplication { change: Some(ReplicationChange::Link(_)), .. }) => {
            CLUSTER_LINKS
        }
        Command::Recovery(log::Recovery { step: Some(Step::RecordBackup(it) | Step::ForgetBackup(it)), .. })
            if it.key_id.is_some() || it.lacks_stores =>
        {
            BACKUP_KEYS
        }
        Command::ForgetStores(_) => KV_STORES,
        Command::ExpireStores(_) => SAFEGUARDS,
        Command::SaveProgress(_) => UPLOAD_PROGRESS,
        Command::ChangeReplication(_) | Command::PlanCopies(_) | Command::LeaseCopies(_) => REPLICATION,
        Command::AppendAudit(_) | Command::TrimAudit(_) => AUDIT_LOG,
        _ if uploads(command).any(|upload| upload.source.is_some()) => AUDIT_LOG,
        Command::RestoreTrash(command) if !command.part.is_empty() => TRASH_PARTS,
        Command::EmptyTrash(command) if command.parts => TRASH_PARTS,
        Command::Recovery(log::Recovery { step: Some(Step::StageAdoptions(_) | Step::AdoptFiles(_)), .. }) => ADOPTION,
        Command::Recovery(log::Recovery { step: Some(Step::Reopen(_)), .. }) => SAFEGUARDS,
        Command::Recovery(_) => BACKUPS,
        Command::BeginMoves(_) => INLINE_MOVES,
        Command::PutFile(_) => INLINE_FILES,
        Command::SetRole(_) => ROLES,
        Command::CreateUser(_)
        | Command::SetPassword(_)
        | Command::SetUserEnabled(_)
        | Command::SetQuota(_)
        | Command::Logout(_)
        | Command::SetBucket(_)
        | Command::OpenUpload(_)
        | Command::AbortUpload(_)
        | Command::Publish(_)
        | Command::AbandonedUploads(_)
        | Command::ExpireSessions(_)
        | Command::CloseUploads(_)
        | Command::ReserveUploads(_)
        | Command::RecordUploads(_)
        | Command::Forget(_)
        | Command::MakeDirectory(_)
        | Command::Rename(_)
        | Command::Delete(_)
        | Command::ExpireTrash(_)
        | Command::RestoreTrash(_)
        | Command::EmptyTrash(_)
        | Command::ReleasesRecorded(_)
        | Command::RegisterCluster(_)
        | Command::RetireCluster(_)
        | Command::SettleRetired(_)
        | Command::RotateSigningKey(_) => FeatureLevel::FIRST,
    }
}

fn has_seen_metadata(change: &mounts::Change) -> bool {
    match &change.action {
        Some(
            mounts::change::Action::Put(mounts::Put { target: Some(target), .. })
            | mounts::change::Action::SetTarget(mounts::SetTarget { target: Some(target), .. }),
        ) => target.seen.is_some(),
        _ => false,
    }
}

fn level_of_access(change: &Change) -> FeatureLevel {
    match change {
        Change::Grant(grant) if grant.to_everyone => PUBLIC_READ,
        Change::CreateKey(key) => level_of_key(key),
        Change::RestoreStore(_) | Change::PurgeStore(_) | Change::KeepSurvivors(_) => SAFEGUARDS,
        Change::ReplaceStore(_) => STORE_RECOVERY,
        Change::CreateStore(_) | Change::UpdateStore(_) | Change::DropStore(_) => KV_STORES,
        Change::CreateShare(share) if !share.password_hash.is_empty() => LINK_PASSWORDS,
        Change::CreateShare(share) if share.explicit_lifetime => SHARE_TARGETS,
        Change::CreateShare(_) | Change::RevokeShare(_) | Change::CountDownload(_) => SHARE_LINKS,
        Change::UpdateBucket(bucket) if bucket.max_file_size.is_some() || bucket.allowed_extensions.is_some() => {
            BUCKET_RESTRICTIONS
        }
        Change::CreateBucket(_)
        | Change::UpdateBucket(_)
        | Change::DeleteBucket(_)
        | Change::RemoveUser(_)
        | Change::CreateGroup(_)
        | Change::DeleteGroup(_)
        | Change::Members(_)
        | Change::Grant(_)
        | Change::RevokeKey(_) => SHARING,
    }
}

/// The lowest level that knows every setting of `config`.
pub(crate) const fn level_of_config(config: &BucketConfig) -> FeatureLevel {
    if config.accept_lower_tolerance.is_some() {
        return SAFEGUARDS;
    }
    if config.erasure.is_some() || config.erasure_after_millis.is_some() {
        return ERASURE;
    }
    if config.snapshots.is_some() {
        return SNAPSHOTS;
    }
    if config.public.is_some() {
        return PUBLIC_READ;
    }
    let sets_trash = config.trash_millis.is_some() || config.trash_strict.is_some();
    if sets_trash || config.links.is_some() || config.link_millis_max.is_some() { TRASH_RULES } else { BUCKET_CONFIG }
}

pub(crate) fn level_of_changes(changes: &[ObjectChange]) -> FeatureLevel {
    let is_public =
        |it: &Action| matches!(it, Action::SetPolicy(_) | Action::SetPublicAcl(_) | Action::SetPublicAccessBlock(_));
    if changes.iter().filter_map(|change| change.action.as_ref()).any(is_public) { PUBLIC_READ } else { OBJECTS }
}

pub(crate) fn level_of_key(key: &log::CreateKey) -> FeatureLevel {
    if [&key.name, &key.chosen_id, &key.chosen_secret].iter().all(|text| text.is_empty()) {
        SHARING
    } else {
        CHOSEN_KEYS
    }
}

/// The requests to open an upload that `command` carries.
fn uploads(command: &Command) -> impl Iterator<Item = &log::OpenUpload> {
    let (upload, openings): (_, Vec<&log::Opening>) = match command {
        Command::OpenUpload(upload) => (Some(upload), Vec::new()),
        Command::PutFile(command) => (command.upload.as_ref(), Vec::new()),
        Command::Publish(command) => (None, command.items.iter().flat_map(|item| &item.opening).collect()),
        Command::AbortUpload(command) => (None, command.opening.iter().collect()),
        Command::RecordUploads(command) => (None, command.openings.iter().collect()),
        _ => (None, Vec::new()),
    };
    upload.into_iter().chain(openings.into_iter().filter_map(|opening| opening.upload.as_ref()))
}

#[cfg(test)]
mod tests {
    use common::time::ClusterTime;
    use proto::names_log::v1 as log;
    use rusqlite::Connection;

    use super::*;
    use crate::machine::apply::apply;
    use crate::model::apply_context::ApplyContext;

    #[test]
    fn command_above_the_level_in_force_is_refused_without_touching_missing_tables() {
        let tables = Connection::open_in_memory().unwrap();
        crate::model::schema::create_at(&tables, FeatureLevel::FIRST).unwrap();
        let at = ApplyContext::new(&tables, ClusterTime::default(), u64::MAX);
        for body in [Command::PutFile(log::PutFile::default()), Command::BeginMoves(log::BeginMoves::default())] {
            let reply = apply(at, log::Command { body: Some(body), ..log::Command::default() }).unwrap();
            assert_eq!(reply.refusal.unwrap().code, "E_FEATURE_LEVEL");
        }
    }
}
