//! Removes a user, and gives their buckets and files to an heir. Also gives away the files of users who are removed.
//!
//! Invariant: only [`HandOver::write`] writes, and it cannot refuse, so the heir gets everything or nothing.
//!
//! Invariant (P9): the heir gets no access key, link, login, grant or membership.

use common::error::Kind;
use common::ids::UserId;
use common::units::ByteCount;
use proto::account::REMOVED_NAME;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use rusqlite::Connection;

use super::remove_user;
use crate::core::permission::{Action, Caller, check};
use crate::core::refusal::Refusal;
use crate::model::access::heirs;
use crate::model::access::user::{self, User};
use crate::model::apply_context::ApplyContext;
use crate::model::audit::event::{Event, Topic};
use crate::model::buckets::update::Update;
use crate::model::buckets::{bucket, dropped_store};
use crate::model::error::ApplyError;
use crate::model::uploads::session;

/// The number of buckets that an audit record names.
const AUDITED_BUCKETS_MAX: usize = 100;

/// A validated handover.
pub(crate) struct HandOver {
    heir: UserId,
    /// The user to remove, unless that has happened.
    account: Option<User>,
    buckets: Vec<Update>,
    /// The users whose files the heir gets.
    writers: Vec<UserId>,
}

impl HandOver {
    pub(crate) fn validate(
        at: ApplyContext<'_>,
        caller: Caller,
        command: &log::HandOverUser,
    ) -> Result<Self, ApplyError> {
        check(caller, Action::Administer("remove users"))?;
        let heir = user::require_by_name(at.tables, &command.heir)?;
        let Some(account) = user::by_name(at.tables, &command.name)? else {
            let writers = find_removed(at.tables, &command.name, heir.id)?;
            return Ok(Self { heir: heir.id, account: None, buckets: Vec::new(), writers });
        };
        if account.id == heir.id {
            let message = format!("user '{}' cannot be their own heir", heir.name);
            return Err(Refusal::invalid(ErrorCode::Invalid, message).hint("give the files to another user").into());
        }
        remove_user::check_removable(at, caller, &account)?;
        check_room(at, &account, &heir)?;
        let mut buckets = Vec::new();
        for bucket in bucket::of_owner(at.tables, account.id)? {
            let mut update = Update::of(bucket);
            update.set_owner(at, &heir.name)?;
            buckets.push(update);
        }
        Ok(Self { heir: heir.id, writers: vec![account.id], account: Some(account), buckets })
    }

    pub(crate) const fn is_change(&self) -> bool {
        !self.writers.is_empty()
    }

    /// Returns whether anything has changed.
    pub(crate) fn write(self, at: ApplyContext<'_>) -> rusqlite::Result<bool> {
        let is_change = self.is_change();
        for update in self.buckets {
            update.write(at)?;
        }
        if let Some(account) = &self.account {
            session::move_reservations(at.tables, account.id, self.heir)?;
            remove_user::remove(at.tables, account)?;
        }
        for writer in self.writers {
            heirs::record_removal(at.tables, writer, REMOVED_NAME)?;
            heirs::set_heir(at.tables, writer, self.heir)?;
            dropped_store::change_owner(at.tables, writer, self.heir)?;
        }
        Ok(is_change)
    }
}

/// The removed users for whom `name` stands, without those whose files `heir` has already.
fn find_removed(tables: &Connection, name: &str, heir: UserId) -> Result<Vec<UserId>, ApplyError> {
    if name == REMOVED_NAME {
        return Ok(heirs::without_heir(tables)?);
    }
    let Some(removed) = heirs::by_name(tables, name)? else {
        let hint = format!("to hand over the files of all users who were removed earlier, name '{REMOVED_NAME}'");
        return Err(Refusal::no_user(name).hint(hint).into());
    };
    if removed.owner == removed.id {
        return Ok(vec![removed.id]);
    }
    if removed.owner == heir {
        return Ok(Vec::new());
    }
    let owner = heirs::owner_name(tables, removed.id)?.unwrap_or_else(|| REMOVED_NAME.to_owned());
    let message = format!("user '{name}' is already removed, and their files belong to '{owner}'");
    Err(Refusal::new(Kind::NotFound, ErrorCode::UserNotFound, message).into())
}

/// Checks the heir's limits against all buckets together. [`Update::set_owner`] checks each bucket alone.
fn check_room(at: ApplyContext<'_>, account: &User, heir: &User) -> Result<(), ApplyError> {
    let subject = format!("cannot give the buckets of '{}' to '{}'", account.name, heir.name);
    let otherwise = "first delete a bucket, or give it to another owner with `dbfs bucket set NAME --owner USER`";

    let given = bucket::of_owner(at.tables, account.id)?.len() as u64;
    let owned = bucket::of_owner(at.tables, heir.id)?.len() as u64;
    if given > 0 && given + owned > at.buckets_max {
        let message = format!("{subject}: that adds {given} to {owned} buckets, and the limit is {}", at.buckets_max);
        let hint = format!("raise supernode.limits.buckets_per_user_max to {}; or {otherwise}", given + owned);
        return Err(Refusal::access_limit(message).hint(hint).into());
    }

    let bytes = account.used_bytes.saturating_add(session::reserved_by_others(at.tables, account.id)?);
    let taken = heir.used_bytes.saturating_add(heir.reserved_bytes);
    let needed = bytes.saturating_add(taken);
    if let Some(quota) = heir.quota_bytes.filter(|quota| bytes > 0 && needed > *quota) {
        let message = format!(
            "{subject}: they take {} with their trash, history and open uploads, and {} of the quota of {} are left",
            ByteCount::new(bytes),
            ByteCount::new(quota.saturating_sub(taken)),
            ByteCount::new(quota)
        );
        let hint = format!("run `dbfs user set {} --quota {}MiB`; or {otherwise}", heir.name, needed.div_ceil(1 << 20));
        return Err(Refusal::new(Kind::Full, ErrorCode::Quota, message).hint(hint).into());
    }

    let entries = account.entries.saturating_add(heir.entries);
    if account.entries > 0 && entries > at.entries_max {
        let message = format!(
            "{subject}: that adds {} to {} files and directories, and the limit is {}",
            account.entries, heir.entries, at.entries_max
        );
        let hint = format!("raise supernode.limits.entries_per_user_max to {entries}; or {otherwise}");
        return Err(Refusal::new(Kind::Full, ErrorCode::TooManyEntries, message).hint(hint).into());
    }
    Ok(())
}

/// The audit record. Call this before the command is applied.
pub(crate) fn describe(tables: &Connection, command: &log::HandOverUser) -> rusqlite::Result<Event> {
    let account = user::by_name(tables, &command.name)?;
    let buckets = account.map_or(Ok(Vec::new()), |account| bucket::of_owner(tables, account.id))?;
    let mut names = Vec::from_iter(buckets.iter().take(AUDITED_BUCKETS_MAX).map(|bucket| bucket.name.as_str()));
    names.extend((buckets.len() > AUDITED_BUCKETS_MAX).then_some("..."));
    let given = if names.is_empty() { String::new() } else { format!(" buckets={}", names.join(",")) };
    let detail = format!("give_to={}{given}", command.heir);
    Ok(Topic::Administration.event("user.remove", "", &format!("user:{}", command.name), &detail))
}
