//! Conditional and range requests (RFC 9110, sections 13 and 14).

use std::ops::Range;
use std::time::{Duration, SystemTime};

use axum::http::{HeaderMap, StatusCode, header};
use client::download::ByteRange;
use client::names::Entry;
use client::upload::Condition;
use common::error::Kind;
use common::ids::{Digest, VersionId};
use common::path::RemotePath;
use headers::{ETag, HeaderMapExt, IfMatch, IfModifiedSince, IfNoneMatch, IfRange, IfUnmodifiedSince};
use proto::error::ErrorCode;
use proto::objects::v1::{Arrival, GetObjectRequest};

use super::dates::Dates;
use crate::auth::Caller;
use crate::problem::Problem;

/// The end of the year 9999. An import can store a later time, on which the formatting of a header would panic.
pub(crate) const DATE_MILLIS_MAX: u64 = 253_402_300_799_999;

/// Validates no cached copy, and allows a write only with the file's own date.
const UNKNOWN_ARRIVAL: Arrival = Arrival { wall_seconds: u64::MAX, shares_second: true };

/// The tag includes the digest, to tell apart files that different installations have served at the same URL.
pub(crate) fn etag_text(version: VersionId, digest: Digest) -> String {
    format!("\"{}-{:.16}\"", version.get(), digest.to_string())
}

pub(super) fn etag(version: VersionId, digest: Digest) -> ETag {
    etag_text(version, digest).parse().expect("digits and letters form a valid tag")
}

pub(crate) struct Validators {
    pub(crate) tag: ETag,
    pub(crate) modified: SystemTime,
    pub(crate) dates: Dates,
}

impl Validators {
    /// `None` for a directory.
    pub(super) fn from_entry(entry: &Entry, arrival: Option<Arrival>) -> Option<Self> {
        let modified = SystemTime::UNIX_EPOCH + Duration::from_millis(entry.modified.as_millis().min(DATE_MILLIS_MAX));
        let dates = Dates::new(entry.modified.as_millis(), arrival);
        Some(Self { tag: etag(entry.version()?, entry.stable_digest()?), modified, dates })
    }

    /// Checks If-Match or, in its absence, If-Unmodified-Since.
    pub(super) fn require_match(&self, headers: &HeaderMap) -> Result<(), Problem> {
        let passes = if headers.contains_key(header::IF_MATCH) {
            headers.typed_get::<IfMatch>().is_some_and(|wanted| wanted.precondition_passes(&self.tag))
        } else {
            headers.typed_get::<IfUnmodifiedSince>().is_none_or(|since| self.dates.is_unmodified_since(seconds(since)))
        };
        if passes { Ok(()) } else { Err(precondition_failed()) }
    }

    /// Whether the client already has this version.
    pub(super) fn is_cached(&self, headers: &HeaderMap) -> bool {
        match headers.typed_get::<IfNoneMatch>() {
            Some(known) => !known.precondition_passes(&self.tag),
            None => headers.typed_get::<IfModifiedSince>().is_some_and(|since| self.dates.is_cached_at(seconds(since))),
        }
    }

    /// The requested range, which is empty if it is unsatisfiable. `None` means the whole file: the Range header is
    /// absent or malformed, names several ranges, or may refer to another version.
    pub(crate) fn range(&self, headers: &HeaderMap, size: u64) -> Option<Range<u64>> {
        // An If-Range date never matches, because two versions can be modified in the same second (P3).
        if headers.contains_key(header::IF_RANGE) && headers.typed_get::<IfRange>()?.is_modified(Some(&self.tag), None)
        {
            return None;
        }
        let has_tag = headers.contains_key(header::IF_RANGE) || headers.contains_key(header::IF_MATCH);
        let date = headers.typed_get::<IfUnmodifiedSince>().filter(|_| !has_tag);
        if date.is_some_and(|date| self.dates.is_ambiguous(seconds(date))) {
            return None;
        }
        let text = headers.get(header::RANGE)?.to_str().ok()?.to_ascii_lowercase();
        Some(match text.strip_prefix("bytes=")?.trim().parse().ok()? {
            ByteRange::Between(first, last) => first..last.saturating_add(1).min(size),
            ByteRange::From(first) => first..size,
            ByteRange::Last(count) => size.saturating_sub(count)..size,
        })
    }
}

pub(crate) fn seconds(date: impl Into<SystemTime>) -> u64 {
    date.into().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs()
}

/// How `entry` came to its path. Asks the supernodes only if a date decides the request.
pub(super) async fn find_arrival(
    caller: &Caller,
    entry: &Entry,
    headers: &HeaderMap,
) -> Result<Option<Arrival>, Problem> {
    let has = |name: header::HeaderName| headers.contains_key(name);
    let is_by_date = (has(header::IF_MODIFIED_SINCE) && !has(header::IF_NONE_MATCH))
        || (has(header::IF_UNMODIFIED_SINCE) && !has(header::IF_MATCH));
    let Some(version) = entry.version().filter(|_| is_by_date) else { return Ok(None) };
    let request = GetObjectRequest { path: entry.path.to_string(), with_arrival: true, ..GetObjectRequest::default() };
    match caller.objects().get(request).await {
        Ok(reply) => {
            let is_current = reply.object.and_then(|it| it.entry).is_some_and(|it| it.version == version.get());
            Ok(if is_current { reply.arrival } else { Some(UNKNOWN_ARRIVAL) })
        }
        // The file has left the path, or the caller may only list it.
        Err(error) if matches!(error.kind(), Kind::NotFound | Kind::Conflict | Kind::Denied) => {
            Ok(Some(UNKNOWN_ARRIVAL))
        }
        Err(error) => Err(error.into()),
    }
}

/// Translates the HTTP preconditions of a write into a condition that the supernodes check atomically.
pub(crate) async fn for_write(caller: &Caller, path: &RemotePath, headers: &HeaderMap) -> Result<Condition, Problem> {
    let (must_match, excluded) = (headers.contains_key(header::IF_MATCH), headers.get(header::IF_NONE_MATCH));
    match excluded {
        None if !must_match && !headers.contains_key(header::IF_UNMODIFIED_SINCE) => return Ok(Condition::Any),
        Some(tags) if !must_match && tags == "*" => return Ok(Condition::Absent),
        _ => {}
    }
    let entry = match caller.stat(path).await {
        Err(error) if error.kind() == Kind::NotFound => {
            return if must_match { Err(precondition_failed()) } else { Ok(Condition::Absent) };
        }
        outcome => outcome?,
    };
    let arrival = find_arrival(caller, &entry, headers).await?;
    let (validators, version) =
        Validators::from_entry(&entry, arrival).zip(entry.version()).ok_or_else(precondition_failed)?;
    validators.require_match(headers)?;
    if excluded.is_some() && validators.is_cached(headers) {
        entry.require_content()?;
        Err(precondition_failed())
    } else {
        Ok(Condition::Version(version))
    }
}

/// Sets status 412 if a failed precondition caused the refusal.
pub(crate) fn map_precondition_error(problem: Problem) -> Problem {
    match problem.code {
        ErrorCode::Exists | ErrorCode::Absent | ErrorCode::Version => {
            Problem { status: StatusCode::PRECONDITION_FAILED, ..problem }
        }
        _ => problem,
    }
}

pub(crate) fn precondition_failed() -> Problem {
    Problem::new(
        StatusCode::PRECONDITION_FAILED,
        ErrorCode::Precondition,
        "the file does not meet the request's precondition",
    )
}
