//! Creates and revokes share links, and counts their downloads.
//!
//! Invariant (P9): a link that is created with an access key stays within the key's path, rights and lifetime, and is
//! revoked with the key.

use common::error::Kind;
use common::ids::UserId;
use common::path::RemotePath;
use common::units::Span;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::rights::{GRANT_PATH_BYTES_MAX, Rights, SHARES_PER_USER_MAX};
use raft_server::row::{self, TableRow, sql};

use super::access_keys;
use crate::core::key_id::AccessKeyId;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::expiry::{self, DualTime};
use crate::model::access::share::{self, ShareRow};
use crate::model::access::{access_key, rules, share_target};
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket::Bucket;
use crate::model::buckets::{kv_store, settings};
use crate::model::error::ApplyError;
use crate::model::fields;
use crate::model::names::tree::{self, PathLookup};

pub(crate) fn create(
    at: ApplyContext<'_>,
    caller: Caller,
    command: &log::CreateShare,
    wall_millis: u64,
) -> Result<AccessKeyId, ApplyError> {
    check_terms(command)?;
    let secret_digest = <[u8; 32]>::try_from(command.secret_digest.as_ref())
        .map_err(|_| Refusal::invalid(ErrorCode::Digest, "the digest of the secret must have 32 bytes"))?;
    let path = fields::parse_path(&command.path)?;
    let (bucket, rights) = authorize(at, caller, &path, command)?;
    let lifetime_millis = apply_bucket_rules(at, &bucket, command)?;
    let key = log::CreateKey {
        user: String::new(),
        path: command.path.clone(),
        rights: rights.bits(),
        lifetime_millis: Some(lifetime_millis.min(lifetime_millis_max(at, caller, wall_millis)?)),
        key_id: command.key_id,
        secret: command.key_secret.clone(),
        ..log::CreateKey::default()
    };
    let purged = keys_to_purge(at, caller.id)?;
    let id = access_keys::insert(at, caller.id, &key, wall_millis)?;
    ShareRow { id, secret_digest, parent: caller.key, max_downloads: command.max_downloads, downloads: 0 }
        .insert(at.tables)?;
    if !command.password_hash.is_empty() {
        let statement = "INSERT INTO share_passwords (key_id, password_hash) VALUES (?1, ?2)";
        row::execute(at.tables, statement, (sql(id), &command.password_hash))?;
    }
    share_target::record(at, id, &path)?;
    purged.into_iter().try_for_each(|id| access_key::remove(at.tables, id))?;
    Ok(id)
}

fn check_terms(command: &log::CreateShare) -> Result<(), Refusal> {
    if command.path.len() > GRANT_PATH_BYTES_MAX {
        let message = format!("the path of a share link may have at most {GRANT_PATH_BYTES_MAX} bytes");
        return Err(Refusal::invalid(ErrorCode::Path, message));
    }
    let problem = match command.max_downloads {
        _ if command.lifetime_millis == 0 => "the lifetime of a share link must be above zero",
        Some(_) if command.upload => "an upload link cannot have a download limit",
        Some(0) => "the download limit must be at least 1",
        _ => return Ok(()),
    };
    Err(Refusal::invalid(ErrorCode::Invalid, problem))
}

/// Returns the bucket and the rights of the new link, if the caller has them. A link to a file does not get the `list`
/// right, so that it does not expose a directory that later takes the file's place.
fn authorize(
    at: ApplyContext<'_>,
    caller: Caller,
    path: &RemotePath,
    command: &log::CreateShare,
) -> Result<(Bucket, Rights), ApplyError> {
    if path.is_root() {
        return Err(Refusal::invalid(ErrorCode::Path, "/ cannot be shared: name a bucket, directory or file").into());
    }
    let rights = if command.upload { Rights::WRITE } else { Rights::READ };
    let rules::Permit { bucket, is_public, .. } =
        rules::authorize(at.tables, caller.with_public(true), path, rights)?.require_live(path)?;
    if is_public {
        let refusal = Refusal::needs_rights(path.as_str(), rights);
        return Err(refusal
            .hint("a share link cannot depend on a grant to everyone; a public path needs no link")
            .into());
    }
    kv_store::require_file_bucket(at.tables, &bucket)?;
    at.demand_lookup(&bucket, path)?;
    match (tree::lookup(at.tables, &bucket, path)?, command.upload) {
        (PathLookup::Directory(_) | PathLookup::Nothing { .. }, true) | (PathLookup::File { .. }, false) => {
            Ok((bucket, rights))
        }
        (PathLookup::File { .. }, true) => Err(Refusal::not_a_directory(path.as_str()).into()),
        (PathLookup::BelowFile(file), true) => Err(Refusal::not_a_directory(&file).into()),
        (PathLookup::Directory(_), false) => {
            rules::authorize(at.tables, caller, path, Rights::LIST).map(|_| (bucket, rights.union(Rights::LIST)))
        }
        (PathLookup::Nothing { .. } | PathLookup::BelowFile(_), false) => Err(Refusal::no_path(path).into()),
    }
}

/// Returns the lifetime that `bucket` allows for the new link.
fn apply_bucket_rules(at: ApplyContext<'_>, bucket: &Bucket, command: &log::CreateShare) -> Result<u64, ApplyError> {
    let (rules, name) = (settings::of_bucket(at.tables, bucket.id)?, &bucket.name);
    if rules.forbids_links {
        let refusal = Refusal::new(Kind::Denied, ErrorCode::Denied, format!("bucket '{name}' forbids share links"));
        return Err(refusal.hint(format!("its owner can allow them with `dbfs bucket set {name} --links on`")).into());
    }
    let max = rules.link_millis_max.unwrap_or(u64::MAX);
    if command.explicit_lifetime && command.lifetime_millis > max {
        let message = format!("share links in bucket '{name}' may last at most {}", Span::millis(max));
        return Err(Refusal::invalid(ErrorCode::Invalid, message).hint("choose a shorter lifetime, or omit it").into());
    }
    Ok(command.lifetime_millis.min(max))
}

fn lifetime_millis_max(at: ApplyContext<'_>, caller: Caller, wall_millis: u64) -> Result<u64, ApplyError> {
    let Some(id) = caller.key else { return Ok(u64::MAX) };
    if share::by_login(at.tables, id.login())?.is_some() {
        return Err(Refusal::new(Kind::Denied, ErrorCode::Denied, "a share link cannot create other links").into());
    }
    let Some(key) = access_key::by_id(at.tables, id)? else { return Ok(u64::MAX) };
    Ok(expiry::millis_left(at.tables, &key, DualTime::of_command(at, wall_millis)?)?.unwrap_or(u64::MAX))
}

/// Returns the access keys of the expired links that should be deleted now. Expired links are deleted only when the
/// user reaches the limit on links. Until then, opening the link reports that it has expired.
fn keys_to_purge(at: ApplyContext<'_>, user: UserId) -> Result<Vec<AccessKeyId>, ApplyError> {
    let mut shares = share::of_user(at.tables, user)?;
    if (shares.len() as u64) < SHARES_PER_USER_MAX {
        return Ok(Vec::new());
    }
    shares.retain(|share| !share.key.is_valid_at(at.now));
    if shares.is_empty() {
        let refusal = Refusal::access_limit(format!("you already have {SHARES_PER_USER_MAX} share links"));
        return Err(refusal.hint("revoke unused links with `dbfs share revoke`").into());
    }
    Ok(shares.iter().map(|share| share.key.id).collect())
}

/// Counts a download through a link. The proposer has already verified the link's secret.
pub(crate) fn count_download(at: ApplyContext<'_>, id: u64, wall_millis: u64) -> Result<(), ApplyError> {
    let share = share::by_login(at.tables, id)?.ok_or_else(Refusal::no_share)?;
    share.check_usable(at.tables, &share.creator(at.tables)?, DualTime::of_command(at, wall_millis)?)?;
    Ok(row::execute(at.tables, "UPDATE shares SET downloads = downloads + 1 WHERE key_id = ?1", [sql(id)])?)
}
