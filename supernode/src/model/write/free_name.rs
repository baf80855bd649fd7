//! Gives a file from an upload link another name if its own is taken.
//!
//! Invariant (P9): the outcome of such an upload does not depend on the names in the link's directory. The name is
//! chosen at the publication. If a gateway chose it earlier, the second of two concurrent uploads would fail exactly
//! when the name was free.

use common::ids::IdempotencyKey;
use common::path::{COMPONENT_BYTES_MAX, RemotePath};
use consensus::level_of_tables;
use proto::rights::Rights;

use crate::core::publication::Condition;
use crate::model::access::share;
use crate::model::error::ApplyError;
use crate::model::fields::parse_path;
use crate::model::levels;
use crate::model::names::tree::PathLookup;
use crate::model::write::author::{Address, Author, Authorized};

impl<'a> Author<'a> {
    /// Authorizes the path at which the upload `key` to `path` is stored.
    pub(crate) fn authorize_upload(
        self,
        path: &RemotePath,
        condition: Condition,
        key: IdempotencyKey,
    ) -> Result<Authorized<'a>, ApplyError> {
        let asked = self.authorize(Address::Path(path), Rights::WRITE)?;
        if !condition.if_absent || !self.gets_free_names()? || asked.slot()?.is_some_and(|it| it.current.is_none()) {
            return Ok(asked);
        }
        let taken = match asked.lookup()? {
            PathLookup::BelowFile(file) => parse_path(&file)?,
            PathLookup::Directory(_) | PathLookup::File { .. } | PathLookup::Nothing { .. } => path.clone(),
        };
        let Some((directory, name)) = taken.parent().zip(path.name()) else { return Ok(asked) };
        let free = parse_path(&format!("{directory}/{}", free_name(name, key)))?;
        self.authorize(Address::Path(&free), Rights::WRITE)
    }

    /// Whether the caller is a link, whose uploads may be stored under other names.
    pub(crate) fn gets_free_names(self) -> rusqlite::Result<bool> {
        let Some(key) = self.caller.key else { return Ok(false) };
        let tables = self.at.tables;
        Ok(level_of_tables(tables)? >= levels::FREE_NAMES && share::by_login(tables, key.login())?.is_some())
    }
}

/// A name that the sender cannot predict. It keeps the end of `name`, because a bucket may restrict extensions.
fn free_name(name: &str, key: IdempotencyKey) -> String {
    let prefix = format!("{:.8}-", blake3::hash(key.bytes()).to_hex().as_str());
    let excess = (prefix.len() + name.len()).saturating_sub(COMPONENT_BYTES_MAX);
    format!("{prefix}{}", name.split_at(name.ceil_char_boundary(excess)).1)
}
