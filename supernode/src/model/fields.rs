//! Reads the fields that several commands of the names log share.

use common::error::Kind;
use common::ids::{ClusterId, IdempotencyKey, UserId};
use common::path::RemotePath;
use consensus::level_of_tables;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use raft_server::row::{self, sql};

use crate::core::metadata::Limits;
use crate::core::permission::{Action, Caller, check};
use crate::core::refusal::Refusal;
use crate::model::access::user;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket::Bucket;
use crate::model::clusters::cluster::{Cluster, by_id};
use crate::model::error::ApplyError;
use crate::model::names::subtree_totals::PATH_DEPTH_MAX;
use crate::model::upgrade::old_levels;

/// The user who made a command ([`user::caller`]), in the form that the permission check takes.
pub(crate) fn caller(at: ApplyContext<'_>, claimed: Option<log::Caller>) -> Result<Caller, ApplyError> {
    Ok(user::caller(at.tables, claimed)?.1)
}

/// The user with the id `id`, if the user who made the command may change that account.
pub(crate) fn account(at: ApplyContext<'_>, claimed: Option<log::Caller>, id: u64) -> Result<UserId, ApplyError> {
    let caller = caller(at, claimed)?;
    let target = user::by_id(at.tables, UserId::new(id))?;
    let name = target.as_ref().map_or("", |user| &user.name);
    check(caller, Action::Account { name, id: target.as_ref().map(|user| user.id) })?;
    Ok(UserId::new(id))
}

/// Checks that the user `owner` stays within the entry limit after adding `more` files and directories.
pub(in crate::model) fn check_entries(at: ApplyContext<'_>, owner: UserId, more: usize) -> Result<(), ApplyError> {
    let entries = row::first(at.tables, "SELECT entries FROM users WHERE user_id = ?1", [sql(owner)])?;
    check_more_entries(at, entries.unwrap_or(0), more)
}

/// Like [`check_entries`], given the owner's current number of `entries`.
pub(in crate::model) fn check_more_entries(at: ApplyContext<'_>, entries: u64, more: usize) -> Result<(), ApplyError> {
    if more == 0 || entries.saturating_add(more as u64) <= at.entries_max {
        return Ok(());
    }
    Err(Refusal::too_many_entries(entries, at.entries_max).into())
}

pub(crate) fn parse_path(text: &str) -> Result<RemotePath, Refusal> {
    // A refusal may be stored as a reply, so its text must be the same in every release (P12).
    let stable =
        |error: common::path::Error| error.to_string().replace("for example /admin/file", "for example /me/file");
    let path: RemotePath = text.parse().map_err(|error| Refusal::invalid(ErrorCode::Path, stable(error)))?;
    let depth = path.components().count();
    if depth > PATH_DEPTH_MAX {
        return Err(Refusal::invalid(
            ErrorCode::Path,
            format!("the path has {depth} components; at most {PATH_DEPTH_MAX} are allowed"),
        ));
    }
    Ok(path)
}

/// The registered cluster with this id.
pub(crate) fn cluster(at: ApplyContext<'_>, id: &[u8]) -> Result<Cluster, ApplyError> {
    Ok(by_id(at.tables, parse_cluster_id(id)?)?.ok_or_else(Refusal::unknown_cluster)?)
}

pub(crate) fn parse_cluster_id(bytes: &[u8]) -> Result<ClusterId, Refusal> {
    ClusterId::try_from(bytes).map_err(|error| Refusal::invalid(ErrorCode::ClusterId, error))
}

pub(crate) fn parse_key(bytes: &[u8]) -> Result<IdempotencyKey, Refusal> {
    IdempotencyKey::try_from(bytes).map_err(|error| Refusal::invalid(ErrorCode::Key, error))
}

pub(crate) fn exists(path: &str) -> Refusal {
    Refusal::new(Kind::Conflict, ErrorCode::Exists, format!("{path} exists already"))
}

/// The absolute form of `below`, which is relative to `bucket` and may be empty.
pub(crate) fn path_in(bucket: &Bucket, below: &str) -> Result<RemotePath, Refusal> {
    parse_path(&if below.is_empty() { format!("/{}", bucket.name) } else { format!("/{}/{below}", bucket.name) })
}

pub(crate) fn metadata_limits(at: ApplyContext<'_>) -> rusqlite::Result<Limits> {
    Ok(if level_of_tables(at.tables)? >= old_levels::SAFEGUARDS { Limits::Size } else { Limits::CountAndSize })
}
