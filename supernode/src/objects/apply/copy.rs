//! Copies a file within its bucket, by key or by path.

use common::ids::VersionId;
use proto::error::ErrorCode;
use proto::objects::v1::{Attributes, CopyFile, CopyObject, Outcome};
use proto::rights::Rights;
use raft_server::row::NUMBER_MAX;

use super::request::{Request, outcome_of};
use crate::core::metadata::Metadata;
use crate::core::refusal::Refusal;
use crate::core::tense::{SeriesPosition, Tense};
use crate::model::access::{by_key, past, rules};
use crate::model::error::ApplyError;
use crate::model::fields::{metadata_limits, parse_path};
use crate::model::names::history::SelectedVersion;
use crate::model::names::slot::Slot;
use crate::model::versions::loss;
use crate::model::versions::resolve::find_readable;
use crate::model::write::author::{Address, Authorized};
use crate::model::write::copy::{find_replaced, target_key};
use crate::model::write::directory_room::FormerPlace;
use crate::model::write::entry_grants::{Restored, Resumption};
use crate::model::write::new_version::NewVersion;
use crate::model::write::restore_parents::past_of;

pub(super) fn by_key(request: Request<'_>, copy: &CopyObject) -> Result<Outcome, ApplyError> {
    let Request { at, caller, change, .. } = request;
    let from = by_key::key_path(&change.bucket, &copy.source_key)?;
    let permit = by_key::authorize(at.tables, caller.with_public(true), &from, Rights::READ)?;
    let target = request.authorize(Rights::WRITE)?;
    let bucket = &target.bucket;
    let of_source = Slot::of_key(at.tables, bucket, &copy.source_key)?;
    let source =
        by_key::select_version(at.tables, caller.with_public(true), &permit, &of_source, Some(copy.source_version))?;
    let source = match source.and_then(SelectedVersion::into_version) {
        Some(source) => source,
        None => {
            find_replaced(&target, &permit, &of_source, copy.source_version)?.ok_or_else(|| Refusal::no_path(&from))?
        }
    };
    loss::require_content(at.tables, source.id, from.as_str())?;
    let restored = restored_moment(request, copy.source_key == change.key, Some(source.id.get()))?;
    let left = if restored.is_some() { past_of(at.tables, &source)? } else { None };
    let former = left.map(|past| FormerPlace { path: from.as_str(), past });
    let new = NewVersion { former, ..request.new_version(source.size_bytes) };
    let mut admitted = target.offer(new)?.admit_at_key(&change.key)?;
    if copy.source_key == change.key {
        admitted.editor = admitted.editor.restoring_version(&source)?;
    }
    let description = copy.description.clone().unwrap_or_default();
    let entries = Metadata::from_pairs(description.metadata, metadata_limits(at)?)?.into_log();
    let resumption = plan_resumption(&target, restored)?;
    let row = admitted.store_copy(&source, entries, description.attributes.unwrap_or_default())?;
    target.resume_grants(resumption)?;
    Ok(outcome_of(&row))
}

pub(super) fn by_path(request: Request<'_>, copy: &CopyFile) -> Result<Outcome, ApplyError> {
    let from = parse_path(&copy.from)?;
    let to = parse_path(&copy.to)?;
    let restored = restored_moment(request, from == to, copy.from_version)?;
    let request =
        Request { caller: request.caller.in_tense(restored.map_or(Tense::Present, Tense::Restoring)), ..request };
    let Request { at, caller, .. } = request;
    // Both paths are checked before the reply reveals anything about either (P9).
    let of_source = rules::authorize(at.tables, caller.with_public(true), &from, Rights::READ)?;
    let target = request.author().authorize(Address::Path(&to), Rights::WRITE)?;
    if of_source.bucket.id != target.bucket.id {
        return Err(
            Refusal::invalid(ErrorCode::OtherBucket, format!("{from} and {to} are in different buckets")).into()
        );
    }
    if copy.from_version.is_none() {
        at.demand_read(&of_source.bucket, &from)?;
    }
    let source = find_readable(at.tables, caller, &of_source, &from, copy.from_version)?;
    loss::require_content(at.tables, source.id, from.as_str())?;
    // A copy to another path is no restore, or one version could fill its directory without limit.
    let left = if from == to && copy.from_version.is_some() { past_of(at.tables, &source)? } else { None };
    let former = left.map(|past| FormerPlace { path: from.as_str(), past });
    let candidate = target.offer(NewVersion { former, ..request.new_version(source.size_bytes) })?;
    let mut admitted = match target_key(&target, &of_source.bucket, &from, &source)? {
        Some(key) => {
            by_key::authorize(at.tables, caller, &by_key::key_path(&target.bucket.name, &key)?, Rights::WRITE)?;
            candidate.admit_at_key(&key)?
        }
        None => candidate.admit_at_path()?,
    };
    if from == to {
        admitted.editor = admitted.editor.restoring_version(&source)?;
    }
    let Attributes { headers, tags, .. } = source.attributes();
    let tags = if of_source.is_public { Vec::new() } else { tags };
    let attributes = Attributes { headers, tags, ..Default::default() };
    let path = admitted.path_other_than(&to)?.unwrap_or_default();
    let resumption = plan_resumption(&target, restored)?;
    let row = admitted.store_copy(&source, source.metadata.0.entries.clone(), attributes)?;
    target.resume_grants(resumption)?;
    Ok(Outcome { path, ..outcome_of(&row) })
}

/// A copy of an earlier `version` to its own path restores it. Returns when that version was replaced or deleted.
fn restored_moment(
    request: Request<'_>,
    is_in_place: bool,
    version: Option<u64>,
) -> rusqlite::Result<Option<SeriesPosition>> {
    let Some(id) = version.filter(|_| is_in_place) else { return Ok(None) };
    past::moment_of(request.at.tables, VersionId::new(id.min(NUMBER_MAX)))
}

fn plan_resumption(target: &Authorized<'_>, restored: Option<SeriesPosition>) -> rusqlite::Result<Resumption> {
    let Some(moment) = restored else { return Ok(Resumption::default()) };
    target.plan_resumption(Restored::in_place(target.path.as_str(), moment))
}
