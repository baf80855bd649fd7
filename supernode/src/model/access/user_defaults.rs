//! The quota of the users who are created without one.

use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::permission::{Action, Caller, check};
use crate::model::error::ApplyError;
use crate::model::levels;
use crate::model::upgrade::added::AddedAt;

/// `None`: no limit.
pub(crate) fn quota_bytes(tables: &Connection) -> rusqlite::Result<Option<u64>> {
    AddedAt(levels::USER_DEFAULTS).one(tables, "SELECT quota_bytes FROM user_defaults WHERE id = 1", [])
}

/// Returns whether the default has changed. Existing users keep their quotas.
pub(crate) fn set(tables: &Connection, caller: Caller, new_bytes: Option<u64>) -> Result<bool, ApplyError> {
    check(caller, Action::Administer("set quotas"))?;
    let is_changed = quota_bytes(tables)? != new_bytes;
    row::execute(tables, "UPDATE user_defaults SET quota_bytes = ?1 WHERE id = 1", [sql(new_bytes)])?;
    Ok(is_changed)
}
