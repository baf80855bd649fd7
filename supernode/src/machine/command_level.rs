//! The feature level that each command of the log needs (P12).

use consensus::FeatureLevel;
use proto::mounts::v1 as mounts;
use proto::mounts::v1::change::Action as FileAction;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::change_machines::Change as MachineChange;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::recovery::Step;
use proto::objects::v1::Change as ObjectChange;
use proto::objects::v1::change::Action;

use crate::model::levels;

/// The lowest level at which `command` may be proposed. A new command or field needs an arm, because members of the
/// previous release exit when they meet an unknown one.
///
/// Everything up to [`levels::PREVIOUS_LEVEL`] gets the first level. `apply` checks the level again, and must not
/// refuse a command of an old log.
pub(crate) fn level_of(command: &Command) -> FeatureLevel {
    match command {
        _ if limits_purges(command) => levels::PURGE_RULES,
        Command::Delete(it) if !it.part_of.is_empty() => levels::FULL_RESTORES,
        Command::MakeDirectory(it) if it.existing != 0 => levels::FULL_RESTORES,
        Command::ExpireTrash(it) if it.trash_keep_millis.is_some() => levels::KEPT_SAVES,
        _ if has_target(command, |target| target.continued_version != 0) => levels::KEPT_SAVES,
        _ if needs_fencing(command) => levels::FENCED_WRITES,
        _ if needs_fold_rules(command) => levels::FOLD_RULES,
        Command::PlanCopies(it) if !it.verdicts.is_empty() || it.conditions.iter().any(|seen| seen.dead) => {
            levels::VERIFIED_COPIES
        }
        Command::ChangeObjects(it) if remembers_imports(&it.changes) => levels::PAST_IMPORTS,
        Command::AppendAudit(it) if it.batch.is_some() => levels::AUDIT_RULES,
        Command::DateKeys(_) => levels::WALL_EXPIRY,
        Command::ChangeAccess(log::ChangeAccess { change: Some(Change::Grant(it)), .. }) if it.kind != 0 => {
            levels::ENTRY_GRANTS
        }
        Command::ChangeMachines(log::ChangeMachines { change: Some(MachineChange::Update(it)), .. })
            if !it.keys.is_empty() =>
        {
            levels::MACHINE_KEYS
        }
        Command::Recovery(log::Recovery { step: Some(Step::TrialTimeline(_)), .. }) => levels::TRIAL_TIMELINES,
        _ => FeatureLevel::FIRST,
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

pub(crate) fn remembers_imports(changes: &[ObjectChange]) -> bool {
    changes.iter().any(|change| matches!(change.action, Some(Action::RememberImports(_))))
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
    use super::*;
    use crate::machine::fixture::TestGroup;

    #[test]
    fn command_above_the_level_in_force_is_refused_without_touching_missing_tables() {
        let mut group = TestGroup::at_level(levels::PREVIOUS_LEVEL);
        assert_eq!(group.code(Command::DateKeys(log::DateKeys::default())), "E_FEATURE_LEVEL");
    }
}
