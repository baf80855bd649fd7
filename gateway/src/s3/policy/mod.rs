//! Bucket policies, and the public access block. A policy is another notation for a bucket's grants to everyone.

pub(super) mod block;
pub(super) mod document;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use proto::objects::v1::SetPolicy;
use proto::objects::v1::change::Action;

use super::call::Call;
use super::error::{Code, Error, Result};
use super::xml::write::Writer;

pub(super) async fn get(call: &Call) -> Result<Response> {
    let reply = call.settings_with_rules().await?;
    let text = match reply.rules.unwrap_or_default().policy {
        stored if !stored.is_empty() => stored,
        _ if reply.public_paths.is_empty() => {
            return Err(Error::new(Code::NoSuchBucketPolicy, "the bucket has no policy"));
        }
        _ => document::generate(&call.address.bucket, &reply.public_paths),
    };
    Ok(([(header::CONTENT_TYPE, "application/json")], text).into_response())
}

pub(super) async fn put(call: &Call, body: &[u8]) -> Result<Response> {
    let action = Action::SetPolicy(document::parse(&call.address.bucket, body)?);
    let outcome = call.apply_and_respond(action, StatusCode::NO_CONTENT).await;
    outcome.map_err(|error| {
        error.recode(Code::TooManyBuckets, Code::MalformedPolicy).recode(Code::KeyTooLongError, Code::MalformedPolicy)
    })
}

pub(super) async fn delete(call: &Call) -> Result<Response> {
    call.apply_and_respond(Action::SetPolicy(SetPolicy::default()), StatusCode::NO_CONTENT).await
}

/// As in S3, a suspended grant counts as public too.
pub(super) async fn get_status(call: &Call) -> Result<Response> {
    let (reply, mut xml) = (call.settings_with_rules().await?, Writer::new("PolicyStatus"));
    xml.text("IsPublic", reply.public_acl || !reply.public_paths.is_empty());
    Ok(xml.into_response())
}
