//! Classifies each command by its effect on the disks of the names group (P11). With a nearly full disk the group still
//! accepts commands that free space. Commands that complete uploads may use up to half of the disk reserve.

use consensus::SpaceUse;
use proto::buckets::v1::change_snapshot_request::Action as SnapshotAction;
use proto::mounts::v1::ChangeFilesRequest;
use proto::mounts::v1::change::Action as FileAction;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body as Command;
use proto::objects::v1::Change as ObjectChange;
use proto::objects::v1::change::Action;

use crate::model::audit::class::is_order;

/// Classifies `command`. The match is exhaustive: a new command does not compile until it is classified.
pub(crate) fn space_use(command: &log::Command) -> SpaceUse {
    let Some(command) = &command.body else {
        return SpaceUse::Adds;
    };
    match command {
        Command::CreateUser(_)
        | Command::OpenUpload(_)
        | Command::PutFile(_)
        | Command::RecordUploads(_)
        | Command::SaveProgress(_)
        | Command::MakeDirectory(_)
        // A rename may make paths longer, and a restore keeps data that would otherwise be freed.
        | Command::Rename(_)
        | Command::RestoreTrash(_) => SpaceUse::Adds,
        // A `Publish` without items only reports which outcomes the cluster has recorded. The sessions of those uploads
        // can then be deleted.
        Command::Publish(log::Publish { items, .. }) if items.is_empty() => SpaceUse::Frees,
        // Moving an inline file or patches to a cluster adds a few rows, and then frees the rows of that content.
        Command::Publish(_) | Command::BeginMoves(_) | Command::LeaseFolds(_) => SpaceUse::Concludes,
        Command::RecordLosses(_) | Command::MaintainSnapshots(_) => SpaceUse::Concludes,
        Command::ChangeSnapshot(command) => match command.request.as_ref().and_then(|it| it.action.as_ref()) {
            Some(SnapshotAction::Delete(_) | SnapshotAction::Lock(_)) => SpaceUse::Frees,
            Some(SnapshotAction::Create(_) | SnapshotAction::Restore(_)) | None => SpaceUse::Adds,
        },
        // Operators must be able to act on a full disk, and their requests are few.
        Command::AppendAudit(command) if command.records.iter().all(is_order) => SpaceUse::Frees,
        Command::AppendAudit(_) | Command::PlanCopies(_) | Command::LeaseCopies(_) => SpaceUse::Concludes,
        Command::ChangeAccess(command) => command.change.as_ref().map_or(SpaceUse::Adds, access_space_use),
        Command::ConfigureBucket(command) if command.create => SpaceUse::Adds,
        Command::ChangeObjects(command) => object_space_use(&command.changes),
        Command::ChangeFiles(command) => command.request.as_ref().map_or(SpaceUse::Adds, mount_space_use),
        Command::AbortUpload(_)
        | Command::ExpireObjects(_)
        | Command::AbandonedUploads(_)
        | Command::ExpireSessions(_)
        | Command::CloseUploads(_)
        // `ReserveUploads` changes only a counter.
        | Command::ReserveUploads(_)
        | Command::Forget(_)
        | Command::ForgetStores(_)
        | Command::ExpireStores(_)
        | Command::Recovery(_)
        | Command::TrimAudit(_)
        | Command::TrimPatches(_)
        | Command::TrimChanges(_)
        | Command::Delete(_)
        | Command::WriteOff(_)
        | Command::ExpireTrash(_)
        | Command::EmptyTrash(_)
        | Command::ReleasesRecorded(_)
        | Command::RetireCluster(_)
        | Command::SettleRetired(_)
        // These add a few rows per user, bucket, cluster or key. Ending a login must not wait for disk space.
        | Command::ChangeMounts(_)
        | Command::ChangeDelegations(_)
        | Command::SetPassword(_)
        | Command::SetRole(_)
        | Command::SetUserEnabled(_)
        | Command::SetQuota(_)
        | Command::Logout(_)
        | Command::SetBucket(_)
        | Command::ConfigureBucket(_)
        | Command::ChangeReplication(_)
        | Command::ChangeMachines(_)
        | Command::ChangeTiers(_)
        | Command::ForgetTier(_)
        | Command::ChangeWebhook(_)
        | Command::AdvanceWebhook(_)
        | Command::SsoLogin(_)
        | Command::DateKeys(_)
        | Command::StoreReply(_)
        | Command::RequireEncryption(_)
        | Command::RegisterCluster(_)
        | Command::RotateSigningKey(_) => SpaceUse::Frees,
    }
}

fn object_space_use(changes: &[ObjectChange]) -> SpaceUse {
    let all = |test: fn(&Action) -> bool| changes.iter().filter_map(|change| change.action.as_ref()).all(test);
    // Ending public access must not wait for disk space.
    let frees = |action: &Action| match action {
        Action::Delete(_) | Action::AbortMultipart(_) | Action::DeleteBucket(_) => true,
        Action::SetPublicAcl(false) | Action::SetPublicAccessBlock(_) => true,
        Action::SetPolicy(policy) => policy.paths.is_empty(),
        Action::SetNotifications(new) => new.rules.is_empty(),
        _ => false,
    };
    if all(frees) {
        SpaceUse::Frees
    } else if all(|it| matches!(it, Action::SetDigests(_) | Action::CompleteMultipart(_) | Action::CompleteImport(_))) {
        SpaceUse::Concludes
    } else {
        SpaceUse::Adds
    }
}

/// The number of locks is bounded, and programs lock files before they delete them.
fn mount_space_use(request: &ChangeFilesRequest) -> SpaceUse {
    let all = |test: fn(&FileAction) -> bool| request.changes.iter().filter_map(|it| it.action.as_ref()).all(test);
    if all(|it| matches!(it, FileAction::Remove(_) | FileAction::SetLock(_))) {
        SpaceUse::Frees
    } else if all(|it| matches!(it, FileAction::Remove(_) | FileAction::SetLock(_) | FileAction::SetTarget(_))) {
        SpaceUse::Concludes
    } else {
        SpaceUse::Adds
    }
}

/// Revoking access must not wait for disk space.
fn access_space_use(change: &Change) -> SpaceUse {
    let adds = match change {
        Change::CreateBucket(_)
        | Change::CreateGroup(_)
        | Change::CreateKey(_)
        | Change::CreateShare(_)
        | Change::CreateStore(_) => true,
        Change::Members(members) => !members.add.is_empty(),
        Change::Grant(grant) => grant.add != 0,
        Change::UpdateBucket(_)
        | Change::DeleteBucket(_)
        | Change::UpdateStore(_)
        | Change::ReplaceStore(_)
        | Change::DropStore(_)
        | Change::RestoreStore(_)
        | Change::PurgeStore(_)
        | Change::KeepSurvivors(_)
        | Change::RemoveUser(_)
        | Change::RelinkUser(_)
        | Change::DeleteGroup(_)
        | Change::RevokeKey(_)
        | Change::RevokeShare(_)
        | Change::CountDownload(_) => false,
    };
    if adds { SpaceUse::Adds } else { SpaceUse::Frees }
}
