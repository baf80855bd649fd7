//! Client-side checks that several commands share. The checks run before a prompt, and with `--dry-run` they run
//! instead of the change. The servers check everything again.

use client::Client;
use client::access::{Group, Rights};
use client::buckets::BucketDetails;
use client::names::{Role, User};
use common::path::RemotePath;
use proto::account::owning_group;
use proto::error::ErrorCode;
use serde_json::json;

use crate::connection::Connection;
use crate::output::console::Console;
use crate::output::failure::Failure;

/// Parses a name on the command line. Rejects an empty name, which the servers would read as the caller or as "all".
pub(crate) fn parse_name(text: &str) -> Result<String, &'static str> {
    if text.is_empty() { Err("it is empty; check your script for an unset variable") } else { Ok(text.to_owned()) }
}

/// Returns the caller, who must be an administrator.
pub(crate) async fn require_admin(client: &Client) -> Result<User, Failure> {
    let caller = client.users().whoami().await?;
    if caller.role != Role::Admin {
        return Err(Failure::of(ErrorCode::Denied, format!("'{}' is not an administrator", caller.name)));
    }
    Ok(caller)
}

/// Fails if the caller uses an access key.
pub(crate) fn require_login(connection: &Connection) -> Result<(), Failure> {
    match connection.access_key_id {
        Some(_) => Err(Failure::of(ErrorCode::Denied, "an access key cannot create or delete buckets")),
        None => Ok(()),
    }
}

/// Fails unless all `names` are users. Only an administrator may name other users.
pub(crate) async fn require_users(client: &Client, names: &[String]) -> Result<(), Failure> {
    let users = client.users().list().await?;
    let Some(name) = names.iter().find(|name| users.iter().all(|user| user.name != **name)) else {
        return Ok(());
    };
    require_admin(client).await?;
    Err(Failure::of(ErrorCode::UserNotFound, format!("there is no user {name:?}")))
}

pub(crate) async fn find_group(client: &Client, name: &str) -> Result<Group, Failure> {
    let found = client.groups().list(Some(name)).all().await?.into_iter().find(|group| group.name == name);
    found.ok_or_else(|| Failure::of(ErrorCode::GroupNotFound, format!("there is no group {name:?}")))
}

/// Finds a bucket that the caller may delete.
pub(crate) async fn find_bucket(client: &Client, name: &str) -> Result<BucketDetails, Failure> {
    let found = client.buckets().find(name).await?.filter(|details| !details.usage_hidden).ok_or_else(|| {
        Failure::of(ErrorCode::BucketNotFound, format!("there is no bucket {name:?} that you may change"))
    })?;
    if owning_group(&found.owner).is_some() {
        require_group_manager(client, name).await?;
    }
    Ok(found)
}

/// Fails unless the caller may delete the bucket or store `name`, which a group owns.
pub(crate) async fn require_group_manager(client: &Client, name: &str) -> Result<(), Failure> {
    let caller = client.grants().explain_rights(&RemotePath::root().join(name)?, None).await?;
    if caller.admin || (caller.owning_group.is_some() && caller.rights.contains(Rights::MANAGE)) {
        return Ok(());
    }
    let message = format!("a group owns {name}, so only an administrator or a member with `manage` can delete it");
    Err(Failure::of(ErrorCode::Denied, message))
}

/// Prints the result of a dry run. The text is "would", followed by `action`. `name` is the affected object.
pub(crate) fn print_planned(console: &Console, name: &str, action: &str) -> Result<(), Failure> {
    console.answer(&json!({ "path": name, "dry_run": true }), || console.name_out(&format!("would {action}")))
}
