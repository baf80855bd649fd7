//! Changes the limits of a directory or bucket. Existing files are kept even if they exceed them.

use common::ids::DirectoryId;
use common::path::RemotePath;
use consensus::SpaceUse;
use proto::buckets::v1::{self as wire, BucketConfig};
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::rights::Rights;
use raft_server::row::NUMBER_MAX;
use rusqlite::Connection;

use super::read;
use crate::core::directory_quota::{DirectoryQuota, Limits};
use crate::core::permission::{Action, Caller, check};
use crate::core::refusal::Refusal;
use crate::model::access::rules;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::audit_record::limit;
use crate::model::audit::event::Topic;
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::buckets::kv_store;
use crate::model::buckets::update::Update;
use crate::model::command::{ApplyResult, Audit, DONE, Declaration, Effects, LogCommand, RpcReply, encode, largest};
use crate::model::counter::QUOTA_CHANGES;
use crate::model::error::ApplyError;
use crate::model::fields::{caller, parse_path};
use crate::model::levels;
use crate::model::names::tree::{self, PathLookup};
use crate::model::quotas::{room, table};
use crate::model::snapshots::save;

/// Bounds the work of a listing, which reads all quotas of a bucket for each page (P10).
const PER_BUCKET_MAX: u64 = if cfg!(test) { 8 } else { 10_000 };

impl LogCommand for log::SetPathQuota {
    fn declare(&self) -> Declaration<'_> {
        let Self { caller: claimed, ref path, bytes, files } = *self;
        Declaration {
            level: levels::DIRECTORY_QUOTAS,
            // An operator must be able to set a limit on a full disk. The rows are bounded.
            space: SpaceUse::Frees,
            // `validate` checks the limits, so that a dry run does too.
            largest_number: largest(claimed, []),
            audit: Audit::of(claimed, move |_| {
                let details = [bytes.map(|it| limit("quota", it.max)), files.map(|it| limit("files", it.max))];
                Ok(Topic::Settings.event(
                    "quota.set",
                    path,
                    "",
                    &Vec::from_iter(details.into_iter().flatten()).join(" "),
                ))
            }),
            effects: Effects::WATCHED,
            reply: RpcReply::built(move |at, _, _| Ok(Some(encode(&preview(at, caller(at, claimed)?, self)?)))),
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let Change { bucket, directory, mut limits } = validate(at, caller(at, self.caller)?, self)?;
        if directory == bucket.directory {
            let config = BucketConfig { quota_bytes: Some(limits.bytes.take().into()), ..BucketConfig::default() };
            let mut update = Update::of(bucket.clone());
            update.set_limits(at.tables, &config)?;
            update.write(at)?;
        }
        // A snapshot keeps the quota that the directory had, for a restore that creates the directory again.
        save::directory(at.tables, directory)?;
        table::set(at.tables, bucket.id, directory, limits)?;
        QUOTA_CHANGES.add(at.tables, 1)?;
        Ok(DONE)
    }
}

/// A change that has passed its checks.
struct Change {
    bucket: Bucket,
    directory: DirectoryId,
    /// Both limits after the change.
    limits: Limits,
}

/// The quota that results from `command`, before or after it is applied. Writes nothing.
pub(super) fn preview(
    at: ApplyContext<'_>,
    caller: Caller,
    command: &log::SetPathQuota,
) -> Result<wire::PathQuota, ApplyError> {
    let Change { bucket, directory, limits } = validate(at, caller, command)?;
    let path = command.path.clone();
    if !room::may_list(at.tables, caller, &path)? {
        let Limits { bytes: limit_bytes, files: limit_files } = limits;
        return Ok(wire::PathQuota { path, usage_hidden: true, limit_bytes, limit_files, ..Default::default() });
    }
    let quota = DirectoryQuota { directory, path, limits, used: table::usage(at.tables, directory)? };
    Ok(read::describe(at, caller, &bucket, &parse_path(&command.path)?, quota)?)
}

fn validate(at: ApplyContext<'_>, caller: Caller, command: &log::SetPathQuota) -> Result<Change, ApplyError> {
    let tables = at.tables;
    let path = parse_path(&command.path)?;
    let bucket = authorize(at, caller, &path)?;
    kv_store::require_file_bucket(tables, &bucket)?;
    at.demand_new_rules_at(path.as_str())?;
    let directory = match tree::lookup(tables, &bucket, &path)? {
        PathLookup::Directory(id) => id,
        PathLookup::File { .. } => {
            return Err(Refusal::not_a_directory(path.as_str()).hint("set the quota on a directory").into());
        }
        PathLookup::BelowFile(file) => return Err(Refusal::not_a_directory(&file).into()),
        PathLookup::Nothing { .. } => return Err(Refusal::no_path(&path).hint("create it with `dbfs mkdir`").into()),
    };
    let old = read::limits_of(tables, &bucket, directory)?;
    let limits = Limits {
        bytes: command.bytes.map_or(old.bytes, |limit| limit.max),
        files: command.files.map_or(old.files, |limit| limit.max),
    };
    if let Some(number) = limits.bytes.max(limits.files).filter(|number| *number > NUMBER_MAX) {
        return Err(Refusal::number_too_large(number).into());
    }
    let is_new = directory != bucket.directory && old.is_empty() && !limits.is_empty();
    if is_new && table::count_in(tables, bucket.id)? >= PER_BUCKET_MAX {
        let message = format!("bucket '{}' already has {PER_BUCKET_MAX} directories with a quota", bucket.name);
        let hint = "remove one with `dbfs quota set PATH none`; those in the trash count too";
        return Err(Refusal::access_limit(message).hint(hint).into());
    }
    Ok(Change { bucket, directory, limits })
}

/// Checks that `caller` may set the quota of `path`. The right at the directory itself is not enough, because its
/// managers could then lift their own limit.
fn authorize(at: ApplyContext<'_>, caller: Caller, path: &RemotePath) -> Result<Bucket, ApplyError> {
    let tables = at.tables;
    let Some(parent) = path.parent() else {
        return Err(Refusal::invalid(ErrorCode::Path, "only a bucket or a directory can have a quota").into());
    };
    if parent.is_root() {
        check(caller, Action::Administer("set the quota of a bucket"))?;
        let name = path.bucket().unwrap_or_default();
        return Ok(bucket::by_name(tables, name)?.ok_or_else(|| Refusal::no_bucket(name))?);
    }
    match rules::authorize(tables, caller, &parent, Rights::MANAGE) {
        // A caller who sees the directory knows that its parent exists.
        Err(error) if error.is_denial() && is_live_and_visible(tables, caller, path)? => {
            Err(Refusal::needs_rights(parent.as_str(), Rights::MANAGE).into())
        }
        permit => Ok(permit?.bucket),
    }
}

fn is_live_and_visible(tables: &Connection, caller: Caller, path: &RemotePath) -> rusqlite::Result<bool> {
    let (bucket, rules) = rules::rules(tables, caller, path)?;
    Ok(bucket.is_some_and(|bucket| bucket.view.is_live()) && rules.may_see_entry(caller))
}
