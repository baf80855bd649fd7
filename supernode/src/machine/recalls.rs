//! How each command treats the delegations of mounts.

use common::ids::UserId;
use common::path::RemotePath;
use proto::mounts::v1::change::Action;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::change_machines::Change as OfMachines;
use proto::names_log::v1::command::Body as Command;
use rusqlite::Connection;

use crate::model::access::{access_key, user};
use crate::model::delegations::commands::OnConflict;
use crate::model::delegations::table;
use crate::model::delegations::terms::Affected;

/// Whether `command` comes from the only holder and moves nothing. It then cannot conflict, and needs no savepoint.
pub(super) fn is_exempt(tables: &Connection, command: &Command) -> rusqlite::Result<bool> {
    let Command::ChangeFiles(log::ChangeFiles { caller: Some(caller), request: Some(request), .. }) = command else {
        return Ok(false);
    };
    let moves = request.changes.iter().any(|change| matches!(change.action, Some(Action::Rename(_))));
    Ok(!moves && table::is_only_holder(tables, request.mount_id, *caller)?)
}

pub(super) const fn on_conflict(command: &Command) -> OnConflict {
    match command {
        // Undoes only the uploads that conflict.
        Command::Publish(_)
        // Cannot be repeated, because the provider accepts each code once.
        | Command::SsoLogin(_)
        // These demand nothing, and write many pages that a savepoint would have to copy.
        | Command::AppendAudit(_)
        | Command::TrimAudit(_)
        | Command::DateKeys(_)
        | Command::TrimPatches(_)
        | Command::TrimChanges(_)
        | Command::ExpireTrash(_)
        | Command::ExpireSessions(_)
        | Command::Forget(_)
        | Command::PlanCopies(_)
        | Command::RecordUploads(_)
        | Command::ChangeDelegations(_) => OnConflict::Keep,
        _ => OnConflict::Undo,
    }
}

/// The delegations from which `command` may take a right. Call this before it is applied.
pub(super) fn affected_by(tables: &Connection, command: &Command) -> rusqlite::Result<Option<Affected>> {
    let user = match command {
        Command::SetPassword(log::SetPassword { user_id, .. })
        | Command::SetRole(log::SetRole { user_id, .. })
        | Command::SetUserEnabled(log::SetUserEnabled { user_id, .. })
        | Command::Logout(log::Logout { user_id, .. }) => Some(UserId::new(*user_id)),
        // These end the login of a machine.
        Command::ChangeMachines(log::ChangeMachines {
            change:
                Some(
                    OfMachines::Join(_)
                    | OfMachines::Remove(_)
                    | OfMachines::Update(log::UpdateMachine { login: Some(_), .. }),
                ),
            ..
        }) => return Ok(Some(Affected::Below(RemotePath::root()))),
        Command::SsoLogin(login) => user::of_sso_login(tables, login)?.map(|user| user.id),
        Command::ChangeAccess(log::ChangeAccess { change: Some(change), .. }) => match change {
            Change::RemoveUser(name) => user::by_name(tables, name)?.map(|user| user.id),
            Change::RevokeKey(login) => access_key::of_login(tables, *login)?.map(|key| key.user),
            Change::Grant(grant) => return Ok(grant.path.parse().ok().map(Affected::Below)),
            Change::Members(members) if members.remove.is_empty() => None,
            Change::Members(_) | Change::DeleteGroup(_) | Change::RelinkUser(_) => {
                return Ok(Some(Affected::Below(RemotePath::root())));
            }
            _ => None,
        },
        _ => None,
    };
    Ok(user.map(Affected::OfUser))
}
