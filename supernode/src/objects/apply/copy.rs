//! Creates a version that shares the content of another version of the same bucket. No bytes move.

use common::path::RemotePath;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::objects::v1::{Attributes, CopyFile, CopyObject, Outcome};
use proto::objects::{is_name, key_of_copy, split_key};
use proto::rights::Rights;

use super::request::{AuthorizedPath, Request, outcome_of};
use crate::core::metadata::Metadata;
use crate::core::refusal::Refusal;
use crate::model::access::{by_key, rules};
use crate::model::buckets::bucket::Bucket;
use crate::model::counter;
use crate::model::error::ApplyError;
use crate::model::fields::parse_path;
use crate::model::names::history::{self, SelectedVersion};
use crate::model::names::real_key;
use crate::model::names::slot::Slot;
use crate::model::versions::resolve::find_version;
use crate::model::versions::version::Version;
use crate::model::versions::{extents, loss};

pub(super) fn by_key(request: Request<'_>, copy: &CopyObject) -> Result<Outcome, ApplyError> {
    let Request { at, caller, change, .. } = request;
    let from = by_key::key_path(&change.bucket, &copy.source_key)?;
    let permit = by_key::authorize(at.tables, caller.with_public(true), &from, Rights::READ)?;
    let target = request.authorize(Rights::WRITE)?;
    let bucket = &target.permit.bucket;
    let of_source = Slot::of_key(at.tables, bucket, &copy.source_key)?;
    let source =
        by_key::select_version(at.tables, caller.with_public(true), &permit, &of_source, Some(copy.source_version))?;
    let source = match source.and_then(SelectedVersion::into_version) {
        Some(source) => source,
        // The source may have been replaced since the caller looked it up.
        None if target.editor.has_stable_keys()? && !permit.is_public => {
            let found =
                find_version(at.tables, caller, &permit, &parse_path(&of_source.path())?, Some(copy.source_version));
            found.map_err(|error| match error {
                ApplyError::Refused(_) => Refusal::no_path(&from).into(),
                stop => stop,
            })?
        }
        None => return Err(Refusal::no_path(&from).into()),
    };
    loss::require_content(at.tables, source.id, from.as_str())?;
    let slot = request.new_version(&target, source.size_bytes, source.size_bytes)?.resolve_key(at, &change.key)?;
    let description = copy.description.clone().unwrap_or_default();
    let entries = Metadata::from_pairs(description.metadata)?.into_log();
    store(&target, &slot, &source, entries, description.attributes.unwrap_or_default())
}

pub(super) fn by_path(request: Request<'_>, copy: &CopyFile) -> Result<Outcome, ApplyError> {
    let Request { at, caller, .. } = request;
    let (from, to) = (parse_path(&copy.from)?, parse_path(&copy.to)?);
    // Both paths are checked before the reply reveals anything about either (P9).
    let of_source = rules::authorize(at.tables, caller.with_public(true), &from, Rights::READ)?;
    let target = request.with_permit(to.clone(), rules::authorize(at.tables, caller, &to, Rights::WRITE)?)?;
    if of_source.bucket.id != target.permit.bucket.id {
        return Err(
            Refusal::invalid(ErrorCode::OtherBucket, format!("{from} and {to} are in different buckets")).into()
        );
    }
    let source = find_version(at.tables, caller, &of_source, &from, copy.from_version)?;
    loss::require_content(at.tables, source.id, from.as_str())?;
    let new = request.new_version(&target, source.size_bytes, source.size_bytes)?;
    let slot = match target_key(&target, (&of_source.bucket, &from), &source)? {
        Some(key) => {
            by_key::authorize(at.tables, caller, &by_key::key_path(&target.permit.bucket.name, &key)?, Rights::WRITE)?;
            new.resolve_key(at, &key)?
        }
        None => new.resolve_path(at)?,
    };
    let Attributes { headers, tags, .. } = source.attributes();
    let tags = if of_source.is_public { Vec::new() } else { tags };
    let attributes = Attributes { headers, tags, ..Default::default() };
    let outcome = store(&target, &slot, &source, source.metadata.0.entries.clone(), attributes)?;
    let is_elsewhere = target.editor.has_stable_keys()? && slot.path() != to.as_str();
    Ok(Outcome { path: if is_elsewhere { slot.path() } else { String::new() }, ..outcome })
}

/// The key for a copy of `source`, if the target's path does not determine it. A restored version returns to its key.
fn target_key(
    AuthorizedPath { path: to, editor, .. }: &AuthorizedPath<'_>,
    (of_source, from): (&Bucket, &RemotePath),
    source: &Version,
) -> rusqlite::Result<Option<String>> {
    let (tables, bucket) = (editor.at.tables, &editor.bucket);
    if !editor.has_stable_keys()? {
        let key = history::by_version(tables, source.id)?.map(|record| record.key);
        return Ok(key.filter(|key| from == to && !is_name(split_key(key).1)));
    }
    let key = real_key::of_version(tables, of_source, from, source)?;
    if from == to && real_key::collides_with_object(tables, bucket, to, Some(source.id))? {
        return Ok(Some(key));
    }
    Ok(key_of_copy(&key, from, to))
}

fn store(
    AuthorizedPath { editor, .. }: &AuthorizedPath<'_>,
    slot: &Slot,
    source: &Version,
    entries: Vec<log::Metadata>,
    asked: Attributes,
) -> Result<Outcome, ApplyError> {
    let digests = asked.digests.clone().or(source.attributes().digests);
    let entries = editor.keep_access(slot, entries)?;
    let metadata = editor.build_metadata(entries, Some(Attributes { digests, ..asked }))?;
    let (id, user, modified_wall_millis) =
        (counter::next_upload_id(editor.at.tables)?.version(), editor.user, editor.wall_millis);
    let row = extents::share(
        editor.at.tables,
        source,
        Version { id, user, modified_wall_millis, metadata, ..source.clone() },
    )?;
    editor.insert(&row)?;
    editor.replace(slot, id)?;
    Ok(outcome_of(&row))
}
