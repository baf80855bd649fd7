//! The feature level that each command of the log needs (P12).

use consensus::FeatureLevel;
use proto::buckets::v1::BucketConfig;
use proto::mounts::v1 as mounts;
use proto::mounts::v1::change::Action as FileAction;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::change_machines::Change as MachineChange;
use proto::names_log::v1::change_replication::Change as ReplicationChange;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::recovery::Step;
use proto::objects::v1::change::Action;
use proto::objects::v1::{Attributes, Change as ObjectChange, CopyObject, Write};
use proto::tier::v1 as tier;

use crate::core::user_name::is_identity;
use crate::model::levels;

/// The lowest level at which `command` may be proposed. The match has no wildcard, so that every new command must be
/// assigned a level. A new field needs an arm with a guard, because older members exit when they meet an unknown field.
pub(crate) fn level_of(command: &Command) -> FeatureLevel {
    if let Some(level) = level_of_latest_fields(command) {
        return level;
    }
    match command {
        Command::ExpireTrash(it) if it.purge.is_some() => levels::SPACE_RULES,
        Command::Publish(it) if it.items.iter().any(|item| item.kept.is_some()) => levels::SPACE_RULES,
        Command::ChangeDelegations(log::ChangeDelegations {
            change: Some(log::change_delegations::Change::Unsent(_)),
            ..
        }) => levels::UNSENT_PATHS,
        _ if has_appended_blob(command) => levels::APPENDED_BLOBS,
        _ if uploads(command).flat_map(|upload| &upload.write).any(write_needs_safeguards) => levels::SAFEGUARDS,
        Command::ChangeObjects(it) if it.changes.iter().any(|one| !one.version_id.is_empty()) => levels::SAFEGUARDS,
        Command::Publish(it) if it.items.iter().any(|item| item.replica.is_some()) => levels::SAFEGUARDS,
        Command::ChangeFiles(it) if it.patch_bytes_max > 0 || it.request.iter().any(changes_need_safeguards) => {
            levels::SAFEGUARDS
        }
        _ if registered_mount(command).is_some_and(mount_needs_safeguards) => levels::SAFEGUARDS,
        _ if uploads(command).flat_map(|upload| &upload.write).any(|write| write.assumes_versioning.is_some()) => {
            levels::OBJECT_BATCHES
        }
        _ if registered_mount(command).is_some_and(|mount| mount.lock.is_some()) => levels::PATH_LOCKS,
        Command::ChangeFiles(_) | Command::ChangeMounts(_) => levels::MOUNTS,
        _ if uploads(command).flat_map(|upload| &upload.write).any(|write| write.mount.is_some()) => levels::MOUNTS,
        Command::ChangeSnapshot(_) | Command::MaintainSnapshots(_) => levels::SNAPSHOTS,
        Command::WriteOff(command) if command.holders.iter().any(|holder| holder.in_snapshot) => levels::SNAPSHOTS,
        Command::RecordLosses(_) | Command::WriteOff(_) => levels::LOST_CONTENT,
        Command::ConfigureBucket(command) => command.config.as_ref().map_or(levels::BUCKET_CONFIG, level_of_config),
        Command::ChangeObjects(command) => level_of_changes(&command.changes),
        Command::ChangeAccess(command) => command.change.as_ref().map_or(levels::SHARING, level_of_access),
        Command::ExpireObjects(_) => levels::OBJECTS,
        Command::Delete(command) if command.wall_millis != 0 || command.permanent => levels::OBJECTS,
        _ if uploads(command).flat_map(|upload| &upload.write).any(|write| write.by_path.is_some()) => {
            levels::STABLE_KEYS
        }
        _ if uploads(command).any(|upload| upload.write.is_some()) => levels::OBJECTS,
        Command::ChangeTiers(
            log::ChangeTiers { is_empty: true, .. }
            | log::ChangeTiers { change: Some(tier::Change { change: Some(tier::change::Change::TakeOver(_)) }), .. },
        ) => levels::TIER_TAKEOVER,
        Command::ChangeTiers(_) | Command::ForgetTier(_) => levels::TIERS,
        Command::SsoLogin(it) if !it.subject_claim.is_empty() || !it.group_names.is_empty() => levels::SAFEGUARDS,
        Command::SsoLogin(_) => levels::SINGLE_SIGN_ON,
        Command::DateKeys(_) => levels::WALL_EXPIRY,
        Command::CreateUser(it) if is_identity(&it.password_hash) => levels::SINGLE_SIGN_ON,
        Command::RequireEncryption(_) => levels::ENCRYPTION_RULE,
        Command::ChangeReplication(log::ChangeReplication { change: Some(ReplicationChange::Link(_)), .. }) => {
            levels::CLUSTER_LINKS
        }
        Command::ChangeMachines(command) => level_of_machines(command),
        Command::ForgetStores(_) => levels::KV_STORES,
        Command::StoreReply(_)
        | Command::ChangeWebhook(_)
        | Command::AdvanceWebhook(_)
        | Command::ExpireStores(_)
        | Command::LeaseFolds(_)
        | Command::TrimPatches(_)
        | Command::TrimChanges(_)
        | Command::ChangeDelegations(_) => levels::SAFEGUARDS,
        Command::SaveProgress(_) => levels::UPLOAD_PROGRESS,
        Command::ChangeReplication(_) | Command::PlanCopies(_) | Command::LeaseCopies(_) => levels::REPLICATION,
        Command::AppendAudit(_) | Command::TrimAudit(_) => levels::AUDIT_LOG,
        _ if uploads(command).any(|upload| upload.source.is_some()) => levels::AUDIT_LOG,
        Command::RestoreTrash(command) if !command.part.is_empty() => levels::TRASH_PARTS,
        Command::EmptyTrash(command) if command.parts => levels::TRASH_PARTS,
        Command::Recovery(command) => level_of_recovery(command),
        Command::BeginMoves(_) => levels::INLINE_MOVES,
        Command::PutFile(_) => levels::INLINE_FILES,
        Command::SetRole(_) => levels::ROLES,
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

/// `None` unless `command` uses a field that the latest level has added.
fn level_of_latest_fields(command: &Command) -> Option<FeatureLevel> {
    Some(match command {
        _ if limits_purges(command) => levels::PURGE_RULES,
        Command::Delete(it) if !it.part_of.is_empty() => levels::FULL_RESTORES,
        Command::MakeDirectory(it) if it.existing != 0 => levels::FULL_RESTORES,
        Command::ExpireTrash(it) if it.trash_keep_millis.is_some() => levels::KEPT_SAVES,
        _ if continues_version(command) => levels::KEPT_SAVES,
        _ if needs_fencing(command) => levels::FENCED_WRITES,
        _ if needs_fold_rules(command) => levels::FOLD_RULES,
        Command::PlanCopies(it) if !it.verdicts.is_empty() || it.conditions.iter().any(|seen| seen.dead) => {
            levels::VERIFIED_COPIES
        }
        Command::ChangeObjects(it) if remembers_imports(&it.changes) => levels::PAST_IMPORTS,
        Command::AppendAudit(it) if it.batch.is_some() => levels::AUDIT_RULES,
        _ => return None,
    })
}

fn level_of_machines(command: &log::ChangeMachines) -> FeatureLevel {
    let has_settings = |report: &log::MachineReport| report.configuration.is_some() || report.may_restart;
    match &command.change {
        Some(MachineChange::Update(update)) if !update.keys.is_empty() => levels::MACHINE_KEYS,
        Some(MachineChange::Withdraw(_) | MachineChange::ChangeSetting(_)) => levels::SETTINGS,
        Some(MachineChange::Update(update)) if update.report.as_ref().is_some_and(has_settings) => levels::SETTINGS,
        _ => levels::SAFEGUARDS,
    }
}

fn level_of_recovery(command: &log::Recovery) -> FeatureLevel {
    match &command.step {
        Some(Step::RecordBackup(it) | Step::ForgetBackup(it)) if it.key_id.is_some() || it.lacks_stores => {
            levels::BACKUP_KEYS
        }
        Some(Step::StageAdoptions(_) | Step::AdoptFiles(_)) => levels::ADOPTION,
        Some(Step::TrialTimeline(_)) => levels::TRIAL_TIMELINES,
        Some(Step::Reopen(_) | Step::ClusterDiverged(_)) => levels::SAFEGUARDS,
        _ => levels::BACKUPS,
    }
}

fn registered_mount(command: &Command) -> Option<&mounts::MountDescription> {
    match command {
        Command::ChangeMounts(log::ChangeMounts { change: Some(log::change_mounts::Change::Register(it)), .. }) => {
            it.mount.as_ref()
        }
        _ => None,
    }
}

fn limits_purges(command: &Command) -> bool {
    match command {
        Command::ExpireTrash(it) => it.purge.iter().any(|purge| !purge.scope.is_empty()),
        Command::ChangeMounts(log::ChangeMounts { change: Some(log::change_mounts::Change::Register(it)), .. }) => {
            !it.closed_removals.is_empty()
        }
        _ => false,
    }
}

fn needs_fold_rules(command: &Command) -> bool {
    match command {
        Command::LeaseFolds(it) => it.begun.iter().any(|position| position.is_postponed),
        Command::Publish(it) => it.items.iter().flat_map(|item| &item.kept).any(|kept| kept.chunk_bytes > 0),
        _ => false,
    }
}

fn mount_needs_safeguards(mount: &mounts::MountDescription) -> bool {
    mount.unsaved.is_some() || mount.write_back || mount.disk_cache.is_some()
}

fn write_needs_safeguards(write: &Write) -> bool {
    write.seen_metadata().is_some()
        || write.from_form
        || write.from_copy
        || write.attributes.iter().any(attributes_need_safeguards)
        || write.mount.iter().any(|mount| mount.in_place || mount.target.iter().any(target_needs_safeguards))
}

fn changes_need_safeguards(request: &mounts::ChangeFilesRequest) -> bool {
    let needs_level = |action: &FileAction| match action {
        FileAction::Put(mounts::Put { target, .. }) | FileAction::SetTarget(mounts::SetTarget { target, .. }) => {
            target.iter().any(target_needs_safeguards)
        }
        FileAction::Rename(mounts::Rename { expected, .. }) | FileAction::Remove(mounts::Remove { expected, .. }) => {
            expected.is_some()
        }
        FileAction::Patch(_) | FileAction::Link(_) => true,
        _ => false,
    };
    request.in_place || request.changes.iter().filter_map(|change| change.action.as_ref()).any(needs_level)
}

fn has_appended_blob(command: &Command) -> bool {
    let Command::ChangeFiles(log::ChangeFiles { request: Some(request), .. }) = command else {
        return uploads(command).flat_map(|upload| &upload.write).any(|write| write.for_append);
    };
    let mut actions = request.changes.iter().filter_map(|change| change.action.as_ref());
    actions.any(|action| matches!(action, FileAction::Patch(patch) if patch.appended_blob.is_some()))
}

fn continues_version(command: &Command) -> bool {
    has_target(command, |target| target.continued_version != 0)
}

fn needs_fencing(command: &Command) -> bool {
    let is_fenced = |change: &mounts::Change| match &change.action {
        _ if change.lock_epoch != 0 => true,
        Some(FileAction::SetLock(lock)) => lock.new_epoch != 0,
        Some(FileAction::SetAttributes(edit)) => !edit.incomplete_digest.is_empty(),
        _ => false,
    };
    has_target(command, |target| target.lock_epoch != 0 || target.inode.is_some_and(|inode| inode.is_incomplete))
        || registered_mount(command).is_some_and(|mount| mount.lock_epoch != 0)
        || matches!(command, Command::ChangeFiles(it) if it.request.iter().flat_map(|it| &it.changes).any(is_fenced))
}

/// Whether `command` has a write of a mount whose target meets `condition`.
fn has_target(command: &Command, condition: impl Fn(&mounts::Target) -> bool) -> bool {
    let Command::ChangeFiles(log::ChangeFiles { request: Some(request), .. }) = command else {
        let writes = uploads(command).flat_map(|upload| &upload.write).flat_map(|write| &write.mount);
        return writes.flat_map(|write| &write.target).any(condition);
    };
    request.changes.iter().any(|change| match &change.action {
        Some(
            FileAction::Put(mounts::Put { target: Some(target), .. })
            | FileAction::SetTarget(mounts::SetTarget { target: Some(target), .. })
            | FileAction::Patch(mounts::Patch { target: Some(target), .. }),
        ) => condition(target),
        _ => false,
    })
}

fn target_needs_safeguards(target: &mounts::Target) -> bool {
    target.seen.is_some()
        || target.expected.is_some()
        || target.growth != 0
        || target.inode.is_some_and(|inode| inode.generation != 0)
}

/// The supernodes ignore the patch digest in a request, but it still reaches the log.
fn attributes_need_safeguards(attributes: &Attributes) -> bool {
    !attributes.patch_digest.is_empty() || attributes.origin.is_some()
}

fn level_of_access(change: &Change) -> FeatureLevel {
    match change {
        Change::Grant(grant) if grant.kind != 0 => levels::ENTRY_GRANTS,
        Change::Grant(grant) if grant.to_everyone => levels::PUBLIC_READ,
        Change::CreateKey(key) => level_of_key(key),
        Change::RestoreStore(_) | Change::PurgeStore(_) | Change::KeepSurvivors(_) | Change::RelinkUser(_) => {
            levels::SAFEGUARDS
        }
        Change::ReplaceStore(_) => levels::STORE_RECOVERY,
        Change::CreateStore(_) | Change::UpdateStore(_) | Change::DropStore(_) => levels::KV_STORES,
        Change::CreateShare(share) if !share.password_hash.is_empty() => levels::LINK_PASSWORDS,
        Change::CreateShare(share) if share.explicit_lifetime => levels::SHARE_TARGETS,
        Change::CreateShare(_) | Change::RevokeShare(_) | Change::CountDownload(_) => levels::SHARE_LINKS,
        Change::UpdateBucket(bucket) if bucket.max_file_size.is_some() || bucket.allowed_extensions.is_some() => {
            levels::BUCKET_RESTRICTIONS
        }
        Change::CreateBucket(_)
        | Change::UpdateBucket(_)
        | Change::DeleteBucket(_)
        | Change::RemoveUser(_)
        | Change::CreateGroup(_)
        | Change::DeleteGroup(_)
        | Change::Members(_)
        | Change::Grant(_)
        | Change::RevokeKey(_) => levels::SHARING,
    }
}

pub(crate) fn level_of_changes(changes: &[ObjectChange]) -> FeatureLevel {
    let is_public =
        |it: &Action| matches!(it, Action::SetPolicy(_) | Action::SetPublicAcl(_) | Action::SetPublicAccessBlock(_));
    let needs_safeguards = |it: &Action| match it {
        Action::CreateMultipart(description)
        | Action::CopyObject(CopyObject { description: Some(description), .. }) => {
            description.attributes.iter().any(attributes_need_safeguards)
        }
        Action::ImportMultipart(_)
        | Action::ImportMarker(_)
        | Action::CompleteImport(_)
        | Action::ImportAttributes(_)
        | Action::SetNotifications(_) => true,
        _ => false,
    };
    let mut actions = changes.iter().filter_map(|change| change.action.as_ref());
    if remembers_imports(changes) {
        levels::PAST_IMPORTS
    } else if actions.clone().any(needs_safeguards) {
        levels::SAFEGUARDS
    } else if actions.any(is_public) {
        levels::PUBLIC_READ
    } else {
        levels::OBJECTS
    }
}

fn remembers_imports(changes: &[ObjectChange]) -> bool {
    changes.iter().any(|change| matches!(change.action, Some(Action::RememberImports(_))))
}

fn level_of_key(key: &log::CreateKey) -> FeatureLevel {
    if [&key.name, &key.chosen_id, &key.chosen_secret].iter().all(|text| text.is_empty()) {
        levels::SHARING
    } else {
        levels::CHOSEN_KEYS
    }
}

/// The lowest level that knows every setting of `config`.
pub(crate) const fn level_of_config(config: &BucketConfig) -> FeatureLevel {
    if config.accept_lower_tolerance.is_some() || config.changes.is_some() {
        return levels::SAFEGUARDS;
    }
    if config.erasure.is_some() || config.erasure_after_millis.is_some() {
        return levels::ERASURE;
    }
    if config.snapshots.is_some() {
        return levels::SNAPSHOTS;
    }
    if config.public.is_some() {
        return levels::PUBLIC_READ;
    }
    let sets_trash = config.trash_millis.is_some() || config.trash_strict.is_some();
    if sets_trash || config.links.is_some() || config.link_millis_max.is_some() {
        levels::TRASH_RULES
    } else {
        levels::BUCKET_CONFIG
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
