//! Applies one step of the plan of `dbfs apply`. If a step fails halfway, the next run plans the rest.

use std::collections::BTreeSet;

use client::access::{GrantKind, KeyCredentials, Rights};
use client::buckets::ConfigureMode;
use client::names::{NewUser, Role};
use client::{Client, Error};
use common::random::Random;
use common::units::ByteCount;

use super::passwords::Password;
use super::step::{Action, Change, Kind, Step};
use crate::output::failure::Failure;
use crate::secret;

/// This many of the longest user names fit into a request.
const MEMBERS_PER_REQUEST_MAX: usize = 512;

/// `password` is set if the step creates a user, and `credentials` if it is for a key that must exist.
pub(super) async fn execute(
    client: &Client,
    step: &Step,
    password: Option<Password>,
    credentials: Option<&KeyCredentials>,
    random: &Random,
) -> Result<(), Failure> {
    let (name, is_new) = (&step.name, step.action == Action::Create);
    match &step.kind {
        Kind::User => {
            let password = match password {
                Some(Password::Known(password)) => Some(password),
                Some(Password::Missing(file)) => Some(secret::generate(&file, random)?),
                None => None,
            };
            apply_user(client, step, password).await?;
        }
        Kind::Bucket { config, comes_with_user } => {
            if is_new && !comes_with_user {
                client.buckets().configure(name, config, ConfigureMode::Create).await?;
            } else if !config.is_empty() {
                client.buckets().configure(name, config, ConfigureMode::Change).await?;
            }
        }
        Kind::Group => {
            if is_new {
                client.groups().create(name).await?;
            }
            if let [Change::Members { from, to }] = step.changes.as_slice() {
                for (add, remove) in split_members(from, to) {
                    client.groups().change_members(name, &add, &remove).await?;
                }
            }
        }
        Kind::Grant(grantee) => {
            if let [Change::Rights { from, to }] = *step.changes.as_slice() {
                client
                    .grants()
                    .change_of_kind(GrantKind::Path, &name.parse()?, grantee, to.without(from), Rights::ALL.without(to))
                    .await?;
            }
        }
        Kind::Key { user, key } => {
            if step.action == Action::Change {
                client.keys().revoke(name).await?;
            }
            if let Some(credentials) = credentials.filter(|_| step.action != Action::Unchanged) {
                client.keys().create(key.to_new_key(user, credentials.clone())).await?;
            }
        }
    }
    Ok(())
}

/// The users to add and to remove, for each request.
fn split_members(from: &BTreeSet<String>, to: &BTreeSet<String>) -> Vec<(Vec<String>, Vec<String>)> {
    let changed = Vec::from_iter(from ^ to);
    let batches = changed.chunks(MEMBERS_PER_REQUEST_MAX);
    batches.map(|names| names.iter().cloned().partition(|name| to.contains(name))).collect()
}

async fn apply_user(client: &Client, step: &Step, password: Option<String>) -> Result<(), Error> {
    let name = &step.name;
    let (mut role, mut quota, mut enabled) = (None, None, None);
    for change in &step.changes {
        match *change {
            Change::Role { to, .. } => role = Some(to),
            Change::QuotaBytes { to, .. } => quota = Some(to.map(ByteCount::new)),
            Change::Enabled { to, .. } => enabled = Some(to),
            _ => {}
        }
    }
    if let Some(password) = password {
        let role = role.take().unwrap_or(Role::User);
        client.users().add(NewUser { name: name.clone(), password, role, quota: quota.take() }).await?;
    }
    if let Some(role) = role {
        client.users().set_role(name, role).await?;
    }
    if let Some(quota) = quota {
        client.users().set_quota(name, quota).await?;
    }
    if let Some(enabled) = enabled {
        client.users().set_enabled(name, enabled).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_change_of_members_takes_several_requests() {
        let names = |numbers: std::ops::Range<u32>| Vec::from_iter(numbers.map(|number| format!("u{number:03}")));
        let requests = split_members(&BTreeSet::from_iter(names(0..10)), &BTreeSet::from_iter(names(2..600)));
        assert_eq!(requests, [(names(10..520), names(0..2)), (names(520..600), Vec::new())]);
    }
}
