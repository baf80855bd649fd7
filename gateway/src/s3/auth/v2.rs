//! Signature Version 2. boto3 and version 1 of the AWS CLI still use it for presigned URLs and forms by default.

use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::signed::{EXPIRES_SECONDS_MAX, SKEW_SECONDS_MAX, Signature, SignedRequest};
use super::signed::{check_skew, expired, join_header_values, parse_http_date, presigned_headers};
use crate::s3::address::Address;
use crate::s3::error::{Error, Result};

/// Parameters that are not signed. All others must be signed. AWS instead signs only a fixed set, but that rule would
/// let anyone add parameters to a presigned URL.
const UNSIGNED: [&str; 23] = [
    "AWSAccessKeyId",
    "Expires",
    "Signature",
    "bucket-region",
    "content-md5",
    "content-type",
    "continuation-token",
    "delimiter",
    "encoding-type",
    "fetch-owner",
    "key-marker",
    "list-type",
    "marker",
    "max-buckets",
    "max-keys",
    "max-parts",
    "max-uploads",
    "part-number-marker",
    "prefix",
    "start-after",
    "upload-id-marker",
    "version-id-marker",
    "x-id",
];
/// Subresources that are newer than this signature version, so that only some clients sign them. A presigned URL must
/// sign them, or its holder could turn it into another operation.
const NEWER_SUBRESOURCES: [&str; 7] =
    ["attributes", "encryption", "legal-hold", "ownershipControls", "policyStatus", "publicAccessBlock", "retention"];

pub(super) fn parse_header(request: &Parts, address: &Address, fields: &str, now: i64) -> Result<SignedRequest> {
    let (id, value) = fields.split_once(':').ok_or_else(|| Error::argument("the Authorization header is malformed"))?;
    let headers = request.headers.clone();
    let has_own_date = headers.contains_key("x-amz-date");
    let date = join_header_values(&headers, if has_own_date { "x-amz-date" } else { "date" });
    check_skew(parse_http_date(&date), now)?;
    Ok(build_signed_request(request, address, headers, if has_own_date { b"" } else { &date }, (id, value)))
}

pub(super) fn parse_presigned(request: &Parts, address: &Address, now: i64) -> Result<SignedRequest> {
    let field = |name| address.parameter(name).ok_or_else(|| Error::denied(format!("the URL has no {name}")));
    let (id, value, expires) = (field("AWSAccessKeyId")?, field("Signature")?, field("Expires")?);
    if !expires.parse().is_ok_and(|end| (now..=now + EXPIRES_SECONDS_MAX + SKEW_SECONDS_MAX).contains(&end)) {
        return Err(expired());
    }
    Ok(build_signed_request(
        request,
        address,
        presigned_headers(request, address, &[])?,
        expires.as_bytes(),
        (id, value),
    ))
}

fn build_signed_request(
    request: &Parts,
    address: &Address,
    headers: HeaderMap,
    date: &[u8],
    (id, value): (&str, &str),
) -> SignedRequest {
    let mut lines = vec![request.method.as_str().into(), join_header_values(&headers, "content-md5")];
    lines.extend([join_header_values(&headers, "content-type"), date.to_vec()]);
    let mut names: Vec<&str> = headers.keys().map(|name| name.as_str()).filter(|it| it.starts_with("x-amz-")).collect();
    names.sort_unstable();
    lines.extend(names.into_iter().map(|name| [name.as_bytes(), b":", &join_header_values(&headers, name)].concat()));

    let is_signed = |name: &str| !UNSIGNED.contains(&name) && !name.to_ascii_lowercase().starts_with("x-amz-");
    let mut query: Vec<_> = address.query.iter().filter(|(name, _)| is_signed(name)).collect();
    query.sort_by(|left, right| left.0.cmp(&right.0));
    let bucket = if address.is_virtual { format!("/{}", address.bucket) } else { String::new() };
    let mut paths = vec![format!("{bucket}{}", request.uri.path())];
    // Clients differ in whether the path of a bucket ends with a slash.
    if address.key.is_empty() && !request.uri.path().ends_with('/') {
        paths.push(format!("{}/", request.uri.path()));
    }
    let mut queries = vec![query.clone(), query];
    if let Some(first) = queries.first_mut().filter(|_| request.headers.contains_key(AUTHORIZATION)) {
        first.retain(|(name, _)| !NEWER_SUBRESOURCES.contains(&name.as_str()));
    }
    queries.dedup();
    let resources = queries.iter().flat_map(|query| paths.iter().map(move |path| (path.clone(), query)));
    let texts = resources.map(|(mut resource, query)| {
        for (at, (name, value)) in query.iter().enumerate() {
            resource.extend([if at == 0 { "?" } else { "&" }, name, if value.is_empty() { "" } else { "=" }, value]);
        }
        [lines.join(&b'\n'), resource.into_bytes()].join(&b'\n')
    });
    let signature = signature(id, value, texts.collect());
    let payload_hash = headers.get("x-amz-content-sha256").and_then(|value| value.to_str().ok());
    SignedRequest {
        signature,
        payload_hash: payload_hash.unwrap_or("UNSIGNED-PAYLOAD").to_owned(),
        headers,
        seed: None,
    }
}

pub(super) fn signature(id: &str, value: &str, strings_to_sign: Vec<Vec<u8>>) -> Signature {
    let value = BASE64_STANDARD.decode(value).unwrap_or_default();
    Signature { access_key_id: id.to_owned(), scope: String::new(), strings_to_sign, value }
}
