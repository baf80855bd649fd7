//! Finds out whether the caller may stat a path that a command is about to change.
//!
//! To a caller with only the write or delete right, every path looks missing, and the audit log records every lookup as
//! denied. Commands skip their own checks for such a caller, and leave the decision to the servers.

use client::Client;
use client::access::Rights;
use common::path::RemotePath;

use crate::output::failure::Failure;

/// The caller's rights at `path`; `None` if the servers refuse to report them.
pub(crate) async fn fetch(client: &Client, path: &RemotePath) -> Result<Option<Rights>, Failure> {
    match client.grants().explain_rights(path, None).await {
        Ok(explanation) => Ok(Some(explanation.rights)),
        Err(error) if error.kind().is_passing() => Err(Failure::from(error).at(path.as_str())),
        Err(_) => Ok(None),
    }
}

pub(crate) const fn allow_stat(rights: Rights) -> bool {
    rights.contains(Rights::LIST) || rights.contains(Rights::READ)
}

/// Whether the caller has `right` at `path`, but may not stat the path.
pub(crate) async fn has_right_without_stat(client: &Client, path: &RemotePath, right: Rights) -> Result<bool, Failure> {
    Ok(fetch(client, path).await?.is_some_and(|rights| rights.contains(right) && !allow_stat(rights)))
}
