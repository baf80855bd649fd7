//! Signature Version 4, in a header or in a presigned URL.

use std::collections::BTreeSet;

use axum::http::HeaderMap;
use axum::http::request::Parts;
use time::format_description::BorrowedFormatItem;
use time::macros::format_description;
use time::{OffsetDateTime, PrimitiveDateTime};

use super::chain::{ALGORITHM, ChunkSeed, sha256_hex};
use super::signed::{EXPIRES_SECONDS_MAX, SKEW_SECONDS_MAX, Signature, SignedRequest};
use super::signed::{check_skew, expired, join_header_values, parse_http_date, presigned_headers};
use crate::s3::address::{Address, decode, encode, encode_path};
use crate::s3::error::{Code, Error, Result};

const PAYLOAD_HASH: &str = "x-amz-content-sha256";
const TIME: &[BorrowedFormatItem<'_>] = format_description!("[year][month][day]T[hour][minute][second]Z");
const CREDENTIALS: [&str; 6] =
    ["x-amz-algorithm", "x-amz-credential", "x-amz-date", "x-amz-expires", "x-amz-signature", "x-amz-signedheaders"];
/// The size limit of a request's head. Only a list that repeats a name can exceed it (P10).
const SIGNED_HEADERS_BYTES_MAX: usize = 64 << 10;

/// The fields of a signature, from the header or from a presigned URL.
struct Fields<'a> {
    credential: &'a str,
    signed_headers: &'a str,
    signature: &'a str,
    time: OffsetDateTime,
    payload_hash: String,
}

pub(super) fn parse_header(request: &Parts, address: &Address, fields: &str, now: i64) -> Result<SignedRequest> {
    let field = |name: &str| {
        let found = fields.split(',').find_map(|field| field.trim().strip_prefix(name)?.strip_prefix('='));
        found.ok_or_else(|| malformed(&format!("it has no {name}")))
    };
    let headers = &request.headers;
    let time = match headers.get("x-amz-date") {
        Some(time) => parse_time(time.to_str().unwrap_or_default()),
        None => parse_http_date(&join_header_values(headers, "date")),
    };
    let fields = Fields {
        credential: field("Credential")?,
        signed_headers: field("SignedHeaders")?,
        signature: field("Signature")?,
        time: check_skew(time, now)?,
        payload_hash: payload_hash(headers).unwrap_or_else(|| sha256_hex(b"")),
    };
    build_signed_request(request, address, fields, headers.clone())
}

pub(super) fn parse_presigned(request: &Parts, address: &Address, now: i64) -> Result<SignedRequest> {
    let invalid = |name| Error::new(Code::AuthorizationQueryParametersError, format!("{name} is missing or invalid"));
    let field = |name| address.parameter(name).ok_or_else(|| invalid(name));
    if field("X-Amz-Algorithm")? != ALGORITHM {
        return Err(invalid("X-Amz-Algorithm"));
    }
    let time = parse_time(field("X-Amz-Date")?).ok_or_else(|| invalid("X-Amz-Date"))?;
    let seconds: i64 = field("X-Amz-Expires")?.parse().map_err(|_| invalid("X-Amz-Expires"))?;
    let age = now - time.unix_timestamp();
    if !(1..=EXPIRES_SECONDS_MAX).contains(&seconds) || !(-SKEW_SECONDS_MAX..=seconds).contains(&age) {
        return Err(expired());
    }
    let (headers, signed_headers) = (presigned_headers(request, address, &CREDENTIALS)?, field("X-Amz-SignedHeaders")?);
    let is_hash_signed = signed_headers.split(';').any(|name| name == PAYLOAD_HASH)
        || address.query.iter().any(|(name, _)| name.eq_ignore_ascii_case(PAYLOAD_HASH));
    let payload_hash =
        payload_hash(&headers).filter(|_| is_hash_signed).unwrap_or_else(|| "UNSIGNED-PAYLOAD".to_owned());
    let (credential, signature) = (field("X-Amz-Credential")?, field("X-Amz-Signature")?);
    build_signed_request(
        request,
        address,
        Fields { credential, signed_headers, signature, time, payload_hash },
        headers,
    )
}

fn build_signed_request(
    request: &Parts,
    address: &Address,
    fields: Fields<'_>,
    headers: HeaderMap,
) -> Result<SignedRequest> {
    let names: Vec<&str> = fields.signed_headers.split(';').collect();
    let present = request.headers.keys().map(|name| name.as_str());
    let mut required = present.filter(|name| name.starts_with("x-amz-") && *name != PAYLOAD_HASH).chain(["host"]);
    let signed: BTreeSet<&str> = names.iter().copied().collect();
    if let Some(name) = required.find(|name| !signed.contains(name)) {
        return Err(Error::denied(format!("the header {name} is not signed")));
    }
    let mut signature = signature(fields.credential, fields.signature, Vec::new())?;
    let time = fields.time.to_offset(time::UtcOffset::UTC).format(TIME).map_err(Error::argument)?;
    if signature.scope.get(..8) != time.get(..8) {
        return Err(malformed("the date of its credential is not the date of the request"));
    }
    let mut rest = format!("{}\n", canonical_query(address)).into_bytes();
    let query_bytes = rest.len();
    for name in &names {
        let value = join_header_values(&request.headers, name);
        let words: Vec<&[u8]> = value.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).collect();
        rest.extend([name.as_bytes(), b":", &words.join(&b' '), b"\n"].concat());
        if rest.len() - query_bytes > SIGNED_HEADERS_BYTES_MAX {
            return Err(malformed("its signed headers are too long"));
        }
    }
    rest.extend(format!("\n{}\n{}", fields.signed_headers, fields.payload_hash).into_bytes());
    // Some clients sign the path exactly as they send it, without normalizing its encoding.
    let mut paths = vec![encode_path(&decode(request.uri.path())?), request.uri.path().to_owned()];
    paths.dedup();
    let prefix = format!("{time}\n{}", signature.scope);
    for path in paths {
        let canonical = [format!("{}\n{path}\n", request.method).as_bytes(), &rest].concat();
        signature.strings_to_sign.push(format!("{ALGORITHM}\n{prefix}\n{}", sha256_hex(&canonical)).into_bytes());
    }
    let seed = ChunkSeed { prefix, previous: hex::encode(&signature.value) };
    Ok(SignedRequest { signature, headers, payload_hash: fields.payload_hash, seed: Some(seed) })
}

pub(super) fn signature(credential: &str, value: &str, strings_to_sign: Vec<Vec<u8>>) -> Result<Signature> {
    let is_scope = |scope: &str| matches!(scope.split('/').collect::<Vec<_>>()[..], [_, _, "s3", "aws4_request"]);
    let (id, scope) = credential
        .split_once('/')
        .filter(|(_, scope)| is_scope(scope))
        .ok_or_else(|| malformed("its credential is not KEY/DATE/REGION/s3/aws4_request"))?;
    let value = hex::decode(value).unwrap_or_default();
    Ok(Signature { access_key_id: id.to_owned(), scope: scope.to_owned(), strings_to_sign, value })
}

fn canonical_query(address: &Address) -> String {
    let signed = address.query.iter().filter(|(name, _)| name != "X-Amz-Signature");
    let mut pairs: Vec<_> = signed.map(|(name, value)| (encode(name), encode(value))).collect();
    pairs.sort_unstable();
    pairs.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join("&")
}

fn payload_hash(headers: &HeaderMap) -> Option<String> {
    headers.get(PAYLOAD_HASH).map(|value| value.to_str().unwrap_or_default().to_owned())
}

fn parse_time(text: &str) -> Option<OffsetDateTime> {
    PrimitiveDateTime::parse(text, TIME).ok().map(PrimitiveDateTime::assume_utc)
}

fn malformed(why: &str) -> Error {
    Error::new(Code::AuthorizationHeaderMalformed, format!("the signature is malformed: {why}"))
}
