//! The names of the owners of files, and the callers who may ask about them.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use common::error::Kind;
use common::ids::UserId;
use common::path::RemotePath;
use proto::account::REMOVED_NAME;
use proto::error::ErrorCode;
use proto::rights::Rights;
use rusqlite::Connection;

use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::core::user_name::check_name;
use crate::model::access::{heirs, rules, user};
use crate::model::error::ApplyError;
use crate::model::mounts::registration::is_share_link;

/// Finds and remembers the owners of one page.
pub(super) struct OwnerNames<'c> {
    tables: &'c Connection,
    by_writer: BTreeMap<UserId, String>,
}

impl<'c> OwnerNames<'c> {
    pub(super) const fn new(tables: &'c Connection) -> Self {
        Self { tables, by_writer: BTreeMap::new() }
    }

    /// The owner that the entries of the files of `writer` show.
    pub(super) fn of_writer(&mut self, writer: UserId) -> rusqlite::Result<&str> {
        let name = match self.by_writer.entry(writer) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => {
                let owner = heirs::owner_name(self.tables, writer)?;
                unknown.insert(owner.unwrap_or_else(|| REMOVED_NAME.to_owned()))
            }
        };
        Ok(name.as_str())
    }
}

/// Checks that `caller` may search for the files of the owner `name`.
///
/// A caller who can grant rights learns from a grant whether a user exists. For any other caller, an unknown user is
/// like one without visible files (P9).
pub(super) fn check_search(tables: &Connection, caller: Caller, name: &str) -> Result<(), ApplyError> {
    if is_share_link(tables, caller)? {
        return Err(Refusal::new(Kind::Denied, ErrorCode::Denied, "a share link cannot search by owner").into());
    }
    if name == REMOVED_NAME {
        return Ok(());
    }
    check_name(name)?;
    if rules::has_any_below(tables, caller, &RemotePath::root(), Rights::MANAGE)?
        && user::by_name(tables, name)?.is_none()
    {
        let hint = "`dbfs du PATH --by user` shows the owners, and their Unix users, as a search names them";
        return Err(Refusal::no_user(name).hint(hint).into());
    }
    Ok(())
}
