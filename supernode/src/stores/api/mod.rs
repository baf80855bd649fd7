//! The `Stores` service of `kv.proto`.

pub(crate) mod change;
pub(crate) mod heartbeat;
pub(crate) mod list;
pub(crate) mod open;
mod placement;
pub(crate) mod recover;

use common::path::RemotePath;
use proto::rights::Rights;
use raft_server::row::unreadable;
use rusqlite::Connection;

use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::{rules, share};
use crate::model::buckets::kv_store::{self, KvStore};
use crate::model::error::ApplyError;

/// The effective rights of `caller` in `store`.
fn rights(tables: &Connection, caller: Caller, store: &KvStore) -> rusqlite::Result<Rights> {
    // A share link gives no rights in a store: the link may be left over from a deleted bucket of the same name.
    if caller.key.map(|key| share::by_login(tables, key.login())).transpose()?.flatten().is_some() {
        return Ok(Rights::NONE);
    }
    rules::rights(tables, caller, &RemotePath::root().join(&store.name).map_err(unreadable)?)
}

/// The store `name`, and the rights of `caller` in it. If the caller has no rights, the store is reported as missing
/// (P9).
fn find(tables: &Connection, caller: Caller, name: &str) -> Result<(KvStore, Rights), ApplyError> {
    if let Some(store) = kv_store::by_name(tables, name)? {
        let rights = rights(tables, caller, &store)?;
        if !rights.is_empty() {
            return Ok((store, rights));
        }
    }
    let (missing, sees_all) = (Refusal::no_store(name), caller.is_unrestricted_admin());
    Err(if sees_all { missing } else { missing.mark_denied(&format!("/{name}")) }.into())
}
