//! PostObject: an upload from an HTML form. The gateway reads and verifies the fields, and then streams the file.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use multer::{Field, Multipart};

use super::address::{Address, check_key, encode, encode_path};
use super::auth::{Logins, Signature};
use super::body::{ExpectedDigests, Payload, Pieces};
use super::call::Call;
use super::error::{Code, Error, Result};
use super::object::{self, StoredObject, WriteMode, description, set_header, tags};
use super::operations::Operation;
use super::xml::write::Writer;
use super::{form_policy, guard};
use crate::exchange::Exchange;
use crate::problem::Problem;

/// The size limit of all fields before the file.
const FIELDS_BYTES_MAX: usize = 32 << 10;
/// The limit on the bytes that are read while looking for the file field, including the first pieces of the file.
const HEAD_BYTES_MAX: usize = 192 << 10;

pub(super) async fn upload(
    exchange: &Exchange,
    logins: &Logins,
    request: &Parts,
    mut address: Address,
    body: Body,
) -> Result<Response> {
    let held =
        exchange.slot.hold(HEAD_BYTES_MAX as u64).ok_or_else(|| Problem::busy("too many concurrent form uploads"))?;
    let content_type = request.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let (boundary, in_file) = (multer::parse_boundary(content_type.unwrap_or_default()), Arc::default());
    let mut form = Multipart::new(yield_between_pieces(body, Arc::clone(&in_file)), boundary.map_err(malformed)?);
    let mut waited = Duration::ZERO;
    let head = exchange.wait_for_peer(&mut waited, read_fields(&mut form)).await;
    let (mut fields, file) = head.ok_or_else(|| exchange.explain_stall("the form", waited))??;
    in_file.store(true, Ordering::Relaxed);

    address.key = key_of(&fields, &file)?;
    exchange.notes.set_s3_request(Operation::PostObject.name(), &address.bucket, &address.key);
    fields.extend([("key".to_owned(), address.key.clone()), ("bucket".to_owned(), address.bucket.clone())]);
    let signature = Signature::from_form(|name| fields.get(name).map(String::as_str))?;
    let (caller, _) = logins.authenticate(exchange, &signature).await?;
    drop(held);
    let sizes = form_policy::check(&fields, exchange.gateway.seams.clock.wall().as_millis())?;

    let call = Call { caller, address, headers: headers_of(&fields)?, early_headers: Default::default() };
    guard::check(&call, Operation::PostObject).await?;
    let (expected, (description, settings)) =
        (ExpectedDigests::from_headers(&call, true)?, description::from_request(&call).await?);
    let payload = Payload::plain(None, stream_with_size_check(file, sizes));
    let mode = WriteMode::new(&settings, Operation::PostObject);
    respond(&call, &fields, &object::store_object(&call, description, mode, payload, expected).await?)
}

/// `multer` buffers all pieces that are ready. Yielding before each piece keeps that buffer small (P10). The yield
/// before the end of the body matters too: `multer` reports an error if it gets its first piece and the end in one
/// poll.
pub(super) fn yield_between_pieces(
    body: Body,
    in_file: Arc<AtomicBool>,
) -> impl Stream<Item = io::Result<Bytes>> + Send {
    stream::try_unfold((body.into_data_stream(), in_file, 0), async |(mut pieces, in_file, received)| {
        let piece = pieces.try_next().await.map_err(io::Error::other)?;
        tokio::task::yield_now().await;
        let received = received + piece.as_ref().map_or(0, Bytes::len);
        if received > HEAD_BYTES_MAX && !in_file.load(Ordering::Relaxed) {
            return Err(io::Error::other("the fields are too long"));
        }
        Ok(piece.map(|piece| (piece, (pieces, in_file, received))))
    })
}

/// Returns the file and the fields that precede it. Field names are converted to lower case.
pub(super) async fn read_fields(form: &mut Multipart<'static>) -> Result<(BTreeMap<String, String>, Field<'static>)> {
    let (mut fields, mut bytes) = (BTreeMap::new(), 0);
    while let Some(field) = form.next_field().await.map_err(malformed)? {
        let name = field.name().unwrap_or_default().to_ascii_lowercase();
        if name == "file" {
            return Ok((fields, field));
        }
        let value = field.text().await.map_err(malformed)?;
        bytes += name.len() + value.len();
        if bytes > FIELDS_BYTES_MAX {
            let message = format!("the fields before the file exceed {FIELDS_BYTES_MAX} bytes");
            return Err(Error::new(Code::MaxPostPreDataLengthExceededError, message));
        }
        if fields.insert(name, value).is_some() {
            return Err(Error::argument("the form has a field twice"));
        }
    }
    Err(Error::argument("the form has no field named file"))
}

/// The key of the upload: the field `key`, with the file's name in the place of `${filename}`.
pub(super) fn key_of(fields: &BTreeMap<String, String>, file: &Field<'_>) -> Result<String> {
    let key = fields.get("key").filter(|key| !key.is_empty()).ok_or_else(|| Error::argument("the form has no key"))?;
    let name = file.file_name().and_then(|path| path.rsplit(['/', '\\']).next()).unwrap_or_default();
    // The check follows each step, because many placeholders would multiply a long name (P10).
    let mut expanded = String::new();
    for (at, piece) in key.split("${filename}").enumerate() {
        expanded.extend([if at == 0 { "" } else { name }, piece]);
        check_key(&expanded)?;
    }
    Ok(expanded)
}

/// Converts the fields into the headers of an equivalent PutObject.
pub(super) fn headers_of(fields: &BTreeMap<String, String>) -> Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    for (name, value) in fields {
        let is_valid = match name.as_str() {
            "acl" => set_header(&mut headers, "x-amz-acl", value),
            "tagging" => {
                let tags = tags::from_xml(&tags::TAGGING.parse(value.as_bytes())?);
                let pairs: Vec<_> =
                    tags.iter().map(|tag| format!("{}={}", encode(&tag.name), encode(&tag.value))).collect();
                set_header(&mut headers, "x-amz-tagging", pairs.join("&"))
            }
            _ if name.starts_with("x-amz-")
                || name == "content-md5"
                || description::STORED_HEADERS.contains(&name.as_str()) =>
            {
                set_header(&mut headers, name, value)
            }
            _ => true,
        };
        if !is_valid {
            return Err(Error::argument(format!("the field {name} is not a valid header")));
        }
    }
    Ok(headers)
}

/// Streams the content of `file`. The stream fails if the file's size is outside `sizes`.
pub(super) fn stream_with_size_check(file: Field<'static>, sizes: RangeInclusive<u64>) -> Pieces {
    let (least, most) = sizes.into_inner();
    let pieces = stream::try_unfold((file, 0), move |(mut file, size)| async move {
        match file.chunk().await.map_err(malformed)? {
            Some(piece) if size + piece.len() as u64 > most => {
                Err(Error::new(Code::EntityTooLarge, format!("the policy allows at most {most} bytes")))
            }
            Some(piece) => {
                let size = size + piece.len() as u64;
                Ok(Some((piece, (file, size))))
            }
            None if size < least => Err(Error::new(Code::EntityTooSmall, format!("the policy requires {least} bytes"))),
            None => Ok(None),
        }
    });
    pieces.boxed()
}

fn respond(call: &Call, fields: &BTreeMap<String, String>, stored: &StoredObject) -> Result<Response> {
    let (Address { bucket, key, .. }, mut headers) = (&call.address, stored.headers());
    let etag = format!("\"{}\"", stored.etag());
    if let Some(url) = fields.get("success_action_redirect").or(fields.get("redirect")) {
        let separator = if url.contains('?') { '&' } else { '?' };
        let target = format!("{url}{separator}bucket={}&key={}&etag={}", encode(bucket), encode(key), encode(&etag));
        if !url.is_empty() && set_header(&mut headers, "location", target) {
            return Ok((StatusCode::SEE_OTHER, headers).into_response());
        }
    }
    let endpoint = call.caller.exchange.gateway.s3_url.as_deref().unwrap_or_default();
    let location = format!("{endpoint}/{bucket}/{}", encode_path(key));
    set_header(&mut headers, "location", &location);
    match fields.get("success_action_status").map(String::as_str) {
        Some("200") => Ok(headers.into_response()),
        Some("201") => {
            let mut xml = Writer::without_namespace("PostResponse");
            xml.text("Location", location).text("Bucket", bucket).text("Key", key).text("ETag", etag);
            Ok((StatusCode::CREATED, headers, xml).into_response())
        }
        _ => Ok((StatusCode::NO_CONTENT, headers).into_response()),
    }
}

fn malformed(error: multer::Error) -> Error {
    Error::new(Code::MalformedPOSTRequest, format!("the form is malformed: {error}"))
}
