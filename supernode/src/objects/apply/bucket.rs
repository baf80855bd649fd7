//! Creates, configures and deletes buckets as S3 does.

use common::error::Kind;
use proto::buckets::v1::BucketConfig;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::objects::v1::Outcome;
use proto::objects::{IMPORT_DIGEST_BYTES, IMPORT_DIGESTS_MAX};
use proto::rights::Rights;
use proto::webhooks::v1::Rule;

use super::request::Request;
use crate::core::permission::{Action, Caller, check};
use crate::core::refusal::Refusal;
use crate::model::access::by_key;
use crate::model::access::revoke_keys::BucketKeys;
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::buckets::settings::Configuration;
use crate::model::buckets::update::Update;
use crate::model::buckets::validate::validate;
use crate::model::buckets::{create_delete, kv_store, owner};
use crate::model::command::LogCommand;
use crate::model::error::ApplyError;
use crate::model::names::{history, past_imports, subtree_totals};
use crate::model::patches::blob;
use crate::model::safeguard::{self, Target};
use crate::model::trash::trash_item;
use crate::model::versions::multipart;
use crate::model::webhooks;
use crate::model::write::author::Address;
use crate::model::write::editor::Editor;

/// How many rows of each kind one step of a deletion handles.
const ROWS_PER_STEP: u32 = 500;

pub(super) fn create(request: Request<'_>, object_lock: bool) -> Result<Outcome, ApplyError> {
    let Request { at, command, change, .. } = request;
    let caller = authorize_bucket_change(request)?;
    let mut config = BucketConfig { object_lock: Some(object_lock), ..BucketConfig::default() };
    validate(at, caller, &change.bucket, &mut config, true)?.create(at, command.wall_millis)?;
    Ok(Outcome::default())
}

/// Checks that the caller may create and delete buckets. Returns the caller without the limits of their access key.
fn authorize_bucket_change(Request { at, caller, change, .. }: Request<'_>) -> Result<Caller, ApplyError> {
    let path = by_key::bucket_path(&change.bucket)?;
    if !by_key::may_create_buckets(at.tables, caller)? {
        return Err(by_key::denied(&path).hint("use an access key for / with the default rights").into());
    }
    Ok(Caller { key: None, ..caller })
}

pub(super) fn configure(request: Request<'_>, edit: impl FnOnce(&mut Configuration)) -> Result<Outcome, ApplyError> {
    let Request { at, caller, change, .. } = request;
    let mut update = Update::of(by_key::authorize_manage(at.tables, caller, &change.bucket)?.bucket);
    update.edit_settings(at.tables, edit)?;
    update.write(at)?;
    Ok(Outcome::default())
}

pub(super) fn set_notifications(request: Request<'_>, rules: &[Rule]) -> Result<Outcome, ApplyError> {
    let Request { at, caller, change, .. } = request;
    let bucket = by_key::authorize_manage(at.tables, caller, &change.bucket)?.bucket;
    if !rules.is_empty() {
        // Events reveal every key (P9).
        by_key::authorize(at.tables, caller.with_public(false), &by_key::bucket_path(&change.bucket)?, Rights::LIST)?;
    }
    webhooks::rules::check(at.tables, bucket.id, rules)?;
    configure(request, |it| {
        it.settings.0.records_changes |= !rules.is_empty();
        it.rules.0.notifications = rules.to_vec();
    })
}

pub(super) fn remember_imports(request: Request<'_>, digests: &[u8]) -> Result<Outcome, ApplyError> {
    let Request { at, caller, change, .. } = request;
    check(caller, Action::Administer("import versions"))?;
    let bucket = by_key::authorize_manage(at.tables, caller, &change.bucket)?.bucket;
    let (digests, rest) = digests.as_chunks::<IMPORT_DIGEST_BYTES>();
    if digests.len() > IMPORT_DIGESTS_MAX || !rest.is_empty() {
        let message = format!("send at most {IMPORT_DIGESTS_MAX} digests of {IMPORT_DIGEST_BYTES} bytes");
        return Err(Refusal::invalid(ErrorCode::Invalid, message).into());
    }
    for digest in digests {
        past_imports::record_digest(at.tables, bucket.id, digest)?;
    }
    Ok(Outcome::default())
}

/// Lets `edit` change the bucket's grants to everyone.
pub(super) fn publish(
    Request { at, caller, change, .. }: Request<'_>,
    edit: impl FnOnce(&Bucket) -> Result<(), ApplyError>,
) -> Result<Outcome, ApplyError> {
    edit(&by_key::authorize_manage(at.tables, caller, &change.bucket)?.bucket).map(|()| Outcome::default())
}

pub(super) fn delete(request: Request<'_>) -> Result<Outcome, ApplyError> {
    let Request { at, change, .. } = request;
    let path = by_key::bucket_path(&change.bucket)?;
    let target = request.author().authorize(Address::S3(&path), Rights::DELETE)?;
    let bucket = &target.bucket;
    let caller = authorize_bucket_change(request)?;
    if !caller.controls(owner::acting(at.tables, caller, &change.bucket, bucket.owner)?) {
        return Err(by_key::denied(&path).into());
    }
    kv_store::require_file_bucket(at.tables, bucket)?;
    create_delete::check_no_snapshots(at.tables, bucket)?;
    let editor = target.admit_tree()?;
    if subtree_totals::of(at.tables, bucket.directory)?.files > 0
        || history::first_key(at.tables, bucket.id, "")?.is_some()
    {
        let message = format!("bucket '{}' still has files or earlier versions", bucket.name);
        return Err(Refusal::new(Kind::Conflict, ErrorCode::NotEmpty, message).into());
    }
    if !safeguard::allows(at.tables, Target::Deleted)? {
        let message = "buckets cannot be deleted until an administrator confirms the recovery";
        return Err(Refusal::new(Kind::Conflict, ErrorCode::BucketState, message).into());
    }
    discard_some(&editor)?;
    let details = bucket::details(at.tables, bucket.id)?.unwrap_or_default();
    let more = create_delete::has_entries(at.tables, bucket, details)?;
    if !more {
        create_delete::remove(at, bucket, details, BucketKeys::Revoked)?;
    }
    Ok(Outcome { more, ..Outcome::default() })
}

/// Cleans up a bucket that has no files. Each call releases a bounded number of unfinished uploads, empty directories
/// and trash items.
fn discard_some(editor: &Editor<'_>) -> Result<(), ApplyError> {
    let at = editor.at;
    let bucket = &editor.bucket;
    if let Some(upload) = multipart::next(at.tables, bucket.id, "", 0)? {
        upload.abort(at.tables)?;
    }
    blob::discard_waiting(at.tables, bucket.id, at.now)?;
    editor.delete_top_directories(ROWS_PER_STEP as usize)?;
    for item in trash_item::items(at.tables, bucket.id, raft_server::row::NUMBER_MAX, ROWS_PER_STEP)? {
        trash_item::delete_permanently(at.tables, item.id, item.due.min(at.now))?;
    }
    log::ExpireTrash { limit: 2 * ROWS_PER_STEP, purge: None, ..Default::default() }.apply(at).map(drop)
}
