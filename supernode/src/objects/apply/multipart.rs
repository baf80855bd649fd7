//! Creates, completes and aborts multipart uploads. A part is an ordinary upload: see
//! `uploads/apply/publish.rs`.

use std::collections::BTreeMap;

use common::ids::VersionId;
use proto::changes::v1::change::Cause;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::objects::PART_BYTES_MIN;
use proto::objects::v1::{Attributes, CompleteMultipart, Description, Origin, Outcome};
use proto::rights::Rights;
use raft_server::row::Encoded;
use rusqlite::Connection;

use super::request::{Request, outcome_of};
use crate::core::metadata::Metadata;
use crate::core::refusal::Refusal;
use crate::model::counter;
use crate::model::error::ApplyError;
use crate::model::fields::metadata_limits;
use crate::model::versions::multipart::{self, Multipart};
use crate::model::versions::version::{self, Version};
use crate::model::versions::{extents, loss};
use crate::model::write::assemble::assemble;
use crate::model::write::new_version::{Credit, NewVersion};

pub(super) fn create(request: Request<'_>, description: &Description) -> Result<Outcome, ApplyError> {
    let Request { at, change, .. } = request;
    let target = request.authorize(Rights::WRITE)?;
    let mut attributes = description.attributes.clone();
    let origin = attributes.as_ref().and_then(|it| it.origin.as_deref());
    let admitted = target.offer(request.new_version(0))?.admit_object(&change.key, origin)?;
    // An adoption completes the upload with the origin that is stored here.
    if let Some(origin) = attributes.as_mut().and_then(|it| it.origin.as_mut()) {
        origin.key_digest = admitted.origin().map_or(0, |it| it.key_digest);
    }
    // This call only checks the attributes. Defaults are filled in when the version is published.
    target.build_metadata(Vec::new(), attributes.clone())?;
    let entries = Metadata::from_pairs(description.metadata.clone(), metadata_limits(at)?)?.into_log();
    let upload = Multipart {
        id: counter::next_upload_id(at.tables)?.version(),
        bucket: target.bucket.id,
        key: change.key.clone(),
        user: target.user,
        metadata: Encoded(log::MetadataList { entries, attributes, ..log::MetadataList::default() }),
        created_wall_millis: target.wall_millis,
        touched: at.now,
    };
    upload.create(at.tables)?;
    Ok(Outcome { version: upload.id.get(), ..Outcome::default() })
}

pub(super) fn abort(request: Request<'_>, id: u64) -> Result<Outcome, ApplyError> {
    let tables = request.at.tables;
    let bucket = request.authorize(Rights::WRITE)?.permit.bucket.id;
    multipart::find(tables, bucket, &request.change.key, id)?.abort(tables)?;
    Ok(Outcome { version: id, ..Outcome::default() })
}

/// `origin` replaces the one with which the upload was created.
pub(super) fn complete(
    request: Request<'_>,
    complete: &CompleteMultipart,
    origin: Option<&Origin>,
) -> Result<Outcome, ApplyError> {
    let Request { at, change, .. } = request;
    let target = request.authorize(Rights::WRITE)?;
    let tables = at.tables;
    let upload = multipart::find(tables, target.bucket.id, &change.key, complete.multipart_id)?;
    let log::MetadataList { entries, attributes, .. } = upload.metadata.0.clone();
    let mut attributes = Attributes { digests: complete.digests.clone(), ..attributes.unwrap_or_default() };
    attributes.origin = origin.cloned().map(Box::new).or(attributes.origin);
    let parts = choose_parts(tables, &upload, &complete.parts)?;
    if attributes.origin.is_none() {
        check_part_sizes(&parts)?;
    }
    for (number, part) in &parts {
        if loss::of_version(tables, part.id)?.is_some() {
            let message = format!("the content of part {number} is lost");
            return Err(Refusal::invalid(ErrorCode::Part, message).hint("upload the part again").into());
        }
    }
    let size_bytes = parts.values().map(|part| part.size_bytes).sum();
    let admitted = target
        .offer(NewVersion { credit: Credit::Parts, ..request.new_version(size_bytes) })?
        .admit_object(&change.key, attributes.origin.as_deref())?
        .with_named_owner(request.caller, Some(&attributes))?;
    admitted.check_id(upload.id)?;
    let row = assemble(&admitted.editor, &upload, &parts, admitted.metadata_of_object(entries, attributes)?)?;
    admitted.with_cause(Cause::Multipart).store(&row)?;
    Ok(outcome_of(&row))
}

/// The parts whose version ids are in `chosen`, keyed by part number.
fn choose_parts(tables: &Connection, upload: &Multipart, chosen: &[u64]) -> Result<BTreeMap<u32, Version>, ApplyError> {
    let wrong = || Refusal::invalid(ErrorCode::Part, "a part is missing, was replaced, or is out of order");
    let mut uploaded = extents::all(tables, upload.id)?.into_iter();
    let mut parts = BTreeMap::new();
    for id in chosen.iter().copied().map(VersionId::new) {
        let extent = uploaded.find(|extent| extent.blob == id).ok_or_else(wrong)?;
        parts.insert(extent.number, version::referenced(tables, id)?);
    }
    if parts.is_empty() { Err(wrong().into()) } else { Ok(parts) }
}

/// The minimum part size also prevents a user from creating many extents with little quota.
fn check_part_sizes(parts: &BTreeMap<u32, Version>) -> Result<(), Refusal> {
    if let Some((number, _)) = parts.iter().rev().skip(1).find(|(_, part)| part.size_bytes < PART_BYTES_MIN) {
        let message = format!("part {number} has fewer than {PART_BYTES_MIN} bytes, and is not the last part");
        return Err(Refusal::invalid(ErrorCode::PartTooSmall, message));
    }
    Ok(())
}
