//! Requests without credentials.
//!
//! Invariants (P9): only the reads in [`respond`] are possible, and no body is read. A request with any part of a
//! signature is never anonymous.

use axum::http::request::Parts;
use axum::http::{Method, header};
use axum::response::Response;
use proto::objects::v1::ListObjectsRequest;

use super::address::Address;
use super::call::Call;
use super::error::{Code, Error, Result};
use super::object::lock;
use super::operations::Operation;
use super::{bucket, guard, list, object};
use crate::anonymous;
use crate::exchange::Exchange;

const CREDENTIAL_PARAMETERS: [&str; 6] =
    ["AWSAccessKeyId", "Signature", "X-Amz-Algorithm", "X-Amz-Credential", "X-Amz-Security-Token", "X-Amz-Signature"];
/// Request headers whose checks would reveal the owner or the grants.
const SIGNED_ONLY_HEADERS: [&str; 2] = ["x-amz-acl", "x-amz-expected-bucket-owner"];
/// Response headers that S3 shows only to callers with further permissions.
const PRIVATE_HEADERS: [&str; 4] = ["x-amz-tagging-count", lock::MODE, lock::UNTIL, lock::LEGAL_HOLD];

/// A POST to a bucket is a form, which has its signature in the body.
pub(super) fn is_anonymous(request: &Parts, address: &Address) -> bool {
    let is_credential = |name: &str| CREDENTIAL_PARAMETERS.iter().any(|known| known.eq_ignore_ascii_case(name));
    let is_form = request.method == Method::POST && address.key.is_empty() && address.parameter("delete").is_none();
    !is_form
        && !request.headers.contains_key(header::AUTHORIZATION)
        && !address.query.iter().any(|(name, _)| is_credential(name))
}

pub(super) async fn respond(
    exchange: &Exchange,
    request: &Parts,
    address: Address,
    operation: Result<Operation>,
) -> Result<Response> {
    let operation = match operation {
        Ok(
            operation @ (Operation::GetObject
            | Operation::HeadObject
            | Operation::ListObjects
            | Operation::ListObjectsV2
            | Operation::HeadBucket
            | Operation::GetBucketLocation),
        ) => operation,
        Err(error) if error.code != Code::NotImplemented => return Err(error),
        // Web pages use cache busters without a value, such as `font.woff?5f3a`.
        Err(_) if !address.key.is_empty() && request.method == Method::GET => Operation::GetObject,
        Err(_) if !address.key.is_empty() && request.method == Method::HEAD => Operation::HeadObject,
        _ => return Err(Error::denied("anonymous requests can only download and list public objects")),
    };
    if address.query.iter().any(|(name, _)| name.starts_with("response-")) {
        return Err(Error::request("an anonymous request cannot override response headers"));
    }
    if let Some(name) = SIGNED_ONLY_HEADERS.into_iter().find(|name| request.headers.contains_key(*name)) {
        return Err(Error::denied(format!("an anonymous request cannot use {name}")));
    }
    let (caller, headers) = (anonymous::admit(exchange).await?, request.headers.clone());
    let call = Call { caller, address, headers, early_headers: Default::default() };
    let mut response = Box::pin(run(&call, operation)).await.map_err(|error| match error.code {
        Code::InvalidAccessKeyId => exchange.gateway.anonymous.forget_login().into(),
        // Neither a missing bucket nor a key's history is public.
        Code::NoSuchBucket | Code::NoSuchVersion | Code::MethodNotAllowed => Error::denied("access is denied"),
        Code::NoSuchKey => Error::new(Code::NoSuchKey, "the key does not exist"),
        _ => error,
    })?;
    for name in PRIVATE_HEADERS {
        response.headers_mut().remove(name);
    }
    Ok(response)
}

async fn run(call: &Call, operation: Operation) -> Result<Response> {
    guard::check(call, operation).await?;
    match operation {
        Operation::ListObjects => anonymous::stream_listing(&call.caller, list::objects(call)).await,
        Operation::ListObjectsV2 => anonymous::stream_listing(&call.caller, list::objects_v2(call)).await,
        Operation::GetBucketLocation => bucket::location(call).await,
        Operation::HeadBucket => {
            // An empty page checks the right to list.
            call.caller.objects().list(ListObjectsRequest { bucket: call.bucket(), ..Default::default() }).await?;
            bucket::head(call).await
        }
        _ => object::get(call, operation == Operation::GetObject).await,
    }
}
