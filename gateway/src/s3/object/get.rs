//! GetObject and HeadObject.

use std::ops::Range;

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use client::download::ByteRange;
use proto::names::v1::ResolveReply;
use proto::objects::v1::{Checksum, GetObjectRequest, ListPartsRequest};

use super::{ObjectInfo, conditions, description, lost, range, set_header};
use crate::s3::body::checksum;
use crate::s3::call::{Call, parse_part_number};
use crate::s3::error::{Code, Error, Result};
use crate::s3::timestamp;
use crate::transfer::response_body::{self, Pipe};
use crate::transfer::{download, media_type};

pub(in crate::s3) async fn get(call: &Call, with_body: bool) -> Result<Response> {
    // HTTP says to ignore a Range header that is invalid.
    let asked = call.header("range").and_then(range::parse);
    let first = if let Some(ByteRange::Between(first, _) | ByteRange::From(first)) = asked { first } else { 0 };
    let request = GetObjectRequest { read_offset: with_body.then_some(first), ..call.build_lookup()? };
    let mut found = ObjectInfo::get(call, request).await?;
    if !with_body && call.is_from_rclone() && lost::is_lost(&found.entry) {
        // After a failed HEAD, rclone takes the object for new, and `rclone move --update` deletes its source.
        lost::show_as_different(&mut found.entry, &mut found.attributes);
    } else if !with_body {
        lost::require_content(&found)?;
    }
    let mut headers = headers_of(call, &found)?;
    if !conditions::check_read(call, &found)? {
        lost::require_content(&found)?;
        return Ok((StatusCode::NOT_MODIFIED, headers).into_response());
    }
    let size = found.entry.size;
    // If-Range asks for the whole object if it has changed.
    let asked = asked.filter(|_| call.header("if-range").is_none_or(|tag| conditions::matches(tag, &found.etag())));
    let (range, checksum) = match (call.address.parameter("partNumber"), asked) {
        (Some(_), Some(_)) => return Err(Error::request("a request cannot have both a range and a part number")),
        (Some(number), None) => part(call, &found, number, &mut headers).await?,
        (None, Some(asked)) => (Some(range::for_read(asked, size)?).filter(|range| !range.is_empty()), None),
        (None, None) => (None, found.checksum().cloned()),
    };
    if let Some(it) = checksum.filter(|_| call.header("x-amz-checksum-mode") == Some("ENABLED")) {
        set_header(&mut headers, &checksum::header_name(it.algorithm()), checksum::text(&it, found.attributes.parts));
        set_header(&mut headers, "x-amz-checksum-type", checksum::kind(found.checksum().unwrap_or(&it)));
    }
    let status = if range.is_some() { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
    if let Some(range) = range.as_ref().filter(|range| !range.is_empty()) {
        set_header(&mut headers, "content-range", format!("bytes {}-{}/{size}", range.start, range.end - 1));
    }
    let range = range.unwrap_or(0..size);
    headers.insert(header::CONTENT_LENGTH, (range.end - range.start).into());
    let body = match found.content.take() {
        Some(content) => read(call, content, range, download::window_bytes(&call.caller)).await?,
        None => Body::empty(),
    };
    Ok((status, headers, body).into_response())
}

fn headers_of(call: &Call, found: &ObjectInfo) -> Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    description::add_headers(call, found, &mut headers);
    set_header(&mut headers, "etag", format!("\"{}\"", found.etag()));
    set_header(&mut headers, "last-modified", timestamp::format_http(found.entry.modified_wall_millis));
    set_header(&mut headers, "accept-ranges", "bytes");
    if let Some(id) = found.version_id() {
        set_header(&mut headers, "x-amz-version-id", id);
    }
    for name in description::STORED_HEADERS {
        if call.address.parameter(&format!("response-{name}")).is_some_and(|it| !set_header(&mut headers, name, it)) {
            return Err(Error::argument(format!("response-{name} is not a valid header value")));
        }
    }
    // A stored page must not run scripts. The console may use another port of this host, and browsers share cookies
    // between ports.
    if !headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).is_some_and(media_type::is_passive) {
        set_header(&mut headers, "content-security-policy", "sandbox");
    }
    Ok(headers)
}

/// The range and the checksum of the part `number`. An object that was not uploaded in parts has only part 1.
async fn part(
    call: &Call,
    found: &ObjectInfo,
    number: &str,
    headers: &mut HeaderMap,
) -> Result<(Option<Range<u64>>, Option<Checksum>)> {
    let number = parse_part_number(number)?;
    if found.attributes.parts == 0 && number == 1 {
        return Ok((None, found.checksum().cloned()));
    }
    let (bucket, key, id) = (call.bucket(), call.key(), found.entry.version);
    let request = ListPartsRequest { bucket, key, id, completed: true, after_number: number - 1, limit: 1 };
    let part = call.caller.objects().list_parts(request).await?.parts.pop().filter(|part| part.number == number);
    let part = part.ok_or_else(|| Error::new(Code::InvalidPart, format!("the object has no part {number}")))?;
    set_header(headers, "x-amz-mp-parts-count", found.attributes.parts.to_string());
    Ok((Some(part.offset..part.offset + part.size), part.digests.and_then(|digests| digests.checksum)))
}

/// Streams `range` of a resolved version, reading up to `window` bytes ahead.
pub(super) async fn read(call: &Call, content: ResolveReply, range: Range<u64>, window: u64) -> Result<Body> {
    if range.is_empty() {
        return Ok(Body::empty());
    }
    let (caller, length) = (call.caller.clone(), range.end - range.start);
    let is_whole = content.entry.as_ref().is_some_and(|entry| entry.size == length);
    let range = (!is_whole).then_some(ByteRange::Between(range.start, range.end - 1));
    let memory = caller.reserve(download::memory_bytes(length, window)).await?;
    let produce =
        |pipe: Pipe| async move { Ok(caller.objects().read(content, range, pipe.into_sink(length, window)).await?) };
    Ok(response_body::of_length(&call.caller.exchange, memory, length, produce).await?)
}
