//! DeleteObject and DeleteObjects.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use proto::names::v1::Condition;
use proto::objects::v1::change::Action;
use proto::objects::v1::{Change, GetObjectRequest, Outcome, Unit};

use super::{ObjectInfo, conditions, version_header};
use crate::s3::call::{Call, check_missing_id, parse_version};
use crate::s3::error::{Code, Error, Result};
use crate::s3::xml::read::{Element, Kind, Schema};
use crate::s3::xml::write::Writer;

const KEYS_MAX: usize = 1000;
const SIZE: &str = "x-amz-if-match-size";
const TIME: &str = "x-amz-if-match-last-modified-time";

pub(in crate::s3) const DELETE: Schema =
    Schema::new("Delete", Kind::Open(&[Schema::new("Object", OBJECT).repeated(), Schema::new("Quiet", Kind::Bool)]));
const OBJECT: Kind = Kind::Closed(&[
    Schema::new("ETag", Kind::ETag),
    Schema::new("Key", Kind::Text).required(),
    Schema::new("LastModifiedTime", Kind::HttpTime),
    Schema::new("Size", Kind::Int64),
    Schema::new("VersionId", Kind::Text),
]);

/// The state that an object must have to be deleted.
#[derive(Default, PartialEq)]
struct DeleteCondition {
    etag: Option<String>,
    size: Option<i64>,
    modified_seconds: Option<u64>,
}

impl DeleteCondition {
    fn is_wildcard(&self) -> bool {
        *self == Self { etag: Some("*".to_owned()), ..Self::default() }
    }
}

pub(in crate::s3) async fn one(call: &Call) -> Result<Response> {
    let invalid = || Error::argument("a condition of the request is invalid");
    let required = DeleteCondition {
        etag: call.header("if-match").map(str::to_owned),
        size: call.header(SIZE).map(|size| size.parse().map_err(|_| invalid())).transpose()?,
        modified_seconds: call
            .header(TIME)
            .map(|_| conditions::date_header_seconds(call, TIME).ok_or_else(invalid))
            .transpose()?,
    };
    let change = with_condition(call, call.build_change(Action::Delete(Unit {}))?, &required).await?;
    let by_version = change.version.is_some();
    let outcome = tolerate_missing(call.caller.objects().change(change).await, call.address.parameter("versionId"))?;
    let version_id = (outcome.delete_marker || by_version && outcome.version != 0).then(|| outcome.version_id());
    let marker = outcome.delete_marker.then_some([("x-amz-delete-marker", "true")]);
    Ok((StatusCode::NO_CONTENT, marker, version_header(version_id), ()).into_response())
}

pub(in crate::s3) async fn many(call: &Call, body: &[u8]) -> Result<Response> {
    let request = DELETE.parse_required(body)?;
    let (objects, is_quiet): (Vec<&Element>, _) =
        (request.all("Object").collect(), request.bool("Quiet") == Some(true));
    if !(1..=KEYS_MAX).contains(&objects.len()) {
        return Err(Error::xml(format!("a request deletes 1 to {KEYS_MAX} keys")));
    }
    call.settings().await?;
    let (mut changes, mut prepared) = (Vec::new(), Vec::new());
    for object in &objects {
        prepared.push(prepare(call, object).await.map(|change| changes.push(change)));
    }
    let mut outcomes = call.caller.objects().change_all(changes).await?.into_iter();
    let (mut xml, mut errors) = (Writer::new("DeleteResult"), Vec::new());
    for (object, prepared) in objects.into_iter().zip(prepared) {
        let (key, asked_id) = (object.text("Key"), object.text("VersionId"));
        let outcome = prepared.and_then(|()| outcomes.next().ok_or_else(|| Error::internal("no outcome")));
        match outcome.and_then(|outcome| tolerate_missing(outcome, asked_id)) {
            Ok(_) if is_quiet => {}
            Ok(outcome) => {
                xml.open("Deleted");
                if outcome.delete_marker {
                    xml.text("DeleteMarker", true);
                    xml.text("DeleteMarkerVersionId", outcome.version_id());
                }
                xml.optional("Key", key).optional("VersionId", asked_id).close();
            }
            Err(error) => errors.push((error, key, asked_id)),
        }
    }
    for (error, key, asked_id) in errors {
        xml.open("Error").text("Code", error.code.name()).optional("Key", key);
        xml.text("Message", error.message).optional("VersionId", asked_id).close();
    }
    Ok(xml.into_response())
}

async fn prepare(call: &Call, object: &Element) -> Result<Change> {
    let key = object.text("Key").unwrap_or_default();
    if key.len() > common::path::PATH_BYTES_MAX {
        return Err(Error::new(Code::KeyTooLongError, "the key is too long"));
    }
    let version = object.text("VersionId").filter(|id| !id.is_empty()).map(parse_version).transpose()?;
    let version_id = object.text("VersionId").unwrap_or_default().to_owned();
    let change = Change { key: key.to_owned(), version, version_id, ..call.build_change(Action::Delete(Unit {}))? };
    let required = DeleteCondition {
        etag: object.text("ETag").map(str::to_owned),
        size: object.number("Size"),
        modified_seconds: object.wall_millis("LastModifiedTime").map(|millis| millis / 1000),
    };
    with_condition(call, change, &required).await
}

/// Checks `required`, and makes the change apply only to the state that was checked.
async fn with_condition(call: &Call, mut change: Change, required: &DeleteCondition) -> Result<Change> {
    if *required == DeleteCondition::default() {
        return Ok(change);
    }
    let request = GetObjectRequest {
        bucket: call.bucket(),
        key: change.key.clone(),
        version: change.version,
        version_id: change.version_id.clone(),
        ..Default::default()
    };
    let found = match ObjectInfo::get(call, request).await {
        Err(error) if error.delete_marker.is_some() && change.version.is_none() && !required.is_wildcard() => {
            let other = if required.size.is_some() { SIZE } else { TIME };
            return Err(Error::precondition(if required.etag.is_some() { "If-Match" } else { other }));
        }
        Err(error) if matches!(error.code, Code::NoSuchKey | Code::NoSuchVersion | Code::MethodNotAllowed) => {
            change.condition = Some(Condition { if_absent: true, ..Condition::default() });
            return Ok(change);
        }
        found => found?,
    };
    let checks = [
        ("If-Match", required.etag.as_ref().is_none_or(|list| conditions::matches(list, &found.etag()))),
        (SIZE, required.size.is_none_or(|size| u64::try_from(size) == Ok(found.entry.size))),
        (TIME, required.modified_seconds.is_none_or(|seconds| seconds == found.entry.modified_wall_millis / 1000)),
    ];
    if let Some((header, _)) = checks.into_iter().find(|(_, holds)| !holds) {
        return Err(Error::precondition(header));
    }
    change.version_id.clear();
    match change.version {
        // S3's `null` version may be replaced meanwhile, so use the DBFS id of the checked version.
        Some(_) => change.version = Some(found.entry.version),
        None => change.condition = Some(Condition { if_version: Some(found.entry.version), ..Condition::default() }),
    }
    Ok(change)
}

/// An object that another request has just deleted counts as deleted.
fn tolerate_missing(outcome: std::result::Result<Outcome, client::Error>, asked_id: Option<&str>) -> Result<Outcome> {
    match outcome.map_err(Error::from) {
        Err(error) if error.code == Code::NoSuchKey => Ok(Outcome::default()),
        Ok(outcome) if outcome.version == 0 => check_missing_id(asked_id.unwrap_or_default()).map(|()| outcome),
        outcome => outcome,
    }
}
