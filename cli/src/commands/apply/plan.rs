//! Computes the differences between the file of `dbfs apply` and the installation. Performs no I/O.

use std::collections::BTreeMap;

use client::names::{Bucket, Role, User};
use common::units::ByteCount;
use proto::COPIES_DEFAULT;
use serde::Serialize;

use super::wanted::{Wanted, WantedUser, at};
use crate::commands::quota::Quota;
use crate::output::failure::Failure;
use crate::output::human;

/// A user or a bucket that the file names, and how it differs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(super) struct Step {
    pub(super) kind: Kind,
    pub(super) name: String,
    pub(super) action: Action,
    pub(super) changes: Vec<Change>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    User,
    Bucket,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Action {
    /// The user or bucket does not exist yet. `changes` are relative to the defaults.
    Create,
    Change,
    Unchanged,
}

/// A setting that differs, with its value now and after the change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(tag = "field", rename_all = "snake_case")]
pub(super) enum Change {
    Role { from: Role, to: Role },
    QuotaBytes { from: Option<u64>, to: Option<u64> },
    Enabled { from: bool, to: bool },
    Copies { from: u32, to: u32 },
}

impl Change {
    /// The name of the setting and its value, before and after.
    fn words(self) -> (&'static str, String, String) {
        let quota = |bytes: Option<u64>| Quota(bytes.map(ByteCount::new)).to_string();
        match self {
            Self::Role { from, to } => ("role", human::word(&from), human::word(&to)),
            Self::QuotaBytes { from, to } => ("quota", quota(from), quota(to)),
            Self::Enabled { from, to } => ("enabled", from.to_string(), to.to_string()),
            Self::Copies { from, to } => ("copies", from.to_string(), to.to_string()),
        }
    }
}

/// The account settings that the file can specify.
#[derive(Clone, Copy)]
struct Account {
    role: Role,
    quota: Option<ByteCount>,
    enabled: bool,
}

/// Compares `wanted` with the `users` and `buckets` of the installation. `caller` is the administrator who applies the
/// file. Fails if the file requests an impossible change.
pub(super) fn plan(
    wanted: &Wanted,
    file: &str,
    users: &[User],
    buckets: &[Bucket],
    caller: &str,
) -> Result<Vec<Step>, Failure> {
    let users: BTreeMap<&str, &User> = users.iter().map(|user| (user.name.as_str(), user)).collect();
    let copies: BTreeMap<&str, u32> = buckets.iter().map(|bucket| (bucket.name.as_str(), bucket.copies)).collect();
    let mut steps = Vec::new();
    for user in &wanted.users {
        let name = user.name.value.as_str();
        let known = users.get(name);
        if user.enabled == Some(false) && name == caller {
            return Err(at(file, &user.name, "you are logged in as this user, who would be disabled"));
        }
        if known.is_none() && user.password_file.is_none() {
            return Err(at(file, &user.name, "the user does not exist yet, and needs a password_file"));
        }
        if user.role == Some(Role::User) && name == caller {
            return Err(at(
                file,
                &user.name,
                "you are logged in as this user, who would no longer be an administrator",
            ));
        }
        let new = Account { role: Role::User, quota: None, enabled: true };
        let now = known.map_or(new, |known| Account { role: known.role, quota: known.quota, enabled: known.enabled });
        steps.push(Step::new(Kind::User, name, known.is_some(), changes(user, now)));
    }
    for bucket in &wanted.buckets {
        let name = bucket.name.value.as_str();
        let is_made = wanted.users.iter().any(|user| user.name.value == name);
        let known = copies.get(name).copied();
        if known.is_none() && !is_made {
            return Err(at(
                file,
                &bucket.name,
                "there is no such bucket: a bucket is created with the user of the same name",
            ));
        }
        let from = known.unwrap_or(COPIES_DEFAULT);
        let to = bucket.copies.unwrap_or(from);
        let change = (from != to).then_some(Change::Copies { from, to });
        steps.push(Step::new(Kind::Bucket, name, known.is_some(), change.into_iter().collect()));
    }
    Ok(steps)
}

fn changes(user: &WantedUser, now: Account) -> Vec<Change> {
    let role = user.role.map(|to| Change::Role { from: now.role, to }).filter(|_| user.role != Some(now.role));
    let quota = user
        .quota
        .filter(|wanted| wanted.0 != now.quota)
        .map(|Quota(to)| Change::QuotaBytes { from: now.quota.map(ByteCount::get), to: to.map(ByteCount::get) });
    let enabled = user.enabled.filter(|to| *to != now.enabled).map(|to| Change::Enabled { from: now.enabled, to });
    role.into_iter().chain(quota).chain(enabled).collect()
}

impl Step {
    fn new(kind: Kind, name: &str, exists: bool, changes: Vec<Change>) -> Self {
        let action = match (exists, changes.is_empty()) {
            (false, _) => Action::Create,
            (true, false) => Action::Change,
            (true, true) => Action::Unchanged,
        };
        Self { kind, name: name.to_owned(), action, changes }
    }

    /// Formats the kind and the name, for example `user ada`.
    pub(super) fn title(&self) -> String {
        format!("{} {}", human::word(&self.kind), self.name)
    }

    /// Formats one line of the plan, for example `change     user ada: quota 1 GiB -> 2 GiB`. `name` is the display
    /// name.
    pub(super) fn line(&self, name: &str) -> String {
        let change = |change: &Change| {
            let (field, from, to) = change.words();
            if self.action == Action::Create { format!("{field} {to}") } else { format!("{field} {from} -> {to}") }
        };
        let changes: Vec<String> = self.changes.iter().map(change).collect();
        let colon = if changes.is_empty() { "" } else { ": " };
        let (action, kind) = (human::word(&self.action), human::word(&self.kind));
        format!("{action:<9}  {kind} {name}{colon}{}", changes.join(", "))
    }
}
