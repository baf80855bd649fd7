//! Refuses a change to a snapshot before its first step.
//!
//! The supernodes refuse every such change too. But a request with several steps would fail late, or with the error of
//! another step.

use axum::http::StatusCode;
use common::path::RemotePath;
use futures::future::BoxFuture;
use proto::error::ErrorCode;
use proto::snapshots::{split, split_s3};

use crate::auth::Caller;
use crate::problem::Problem;

/// Fails with `E_READ_ONLY` if `bucket` names a snapshot that the caller can see (P9). A real bucket can have a name of
/// the form `BUCKET--at--NAME`.
pub(crate) fn refuse_snapshot<'a>(caller: &'a Caller, bucket: Option<&'a str>) -> BoxFuture<'a, Result<(), Problem>> {
    Box::pin(async move {
        if let Some(name) = bucket.filter(|name| split(name).or_else(|| split_s3(name)).is_some())
            && let Ok(top) = RemotePath::root().join(name)
            && caller.buckets().find(name).await?.is_none()
            && caller.find(&top).await?.is_some()
        {
            let detail = format!("{name} is a snapshot, which is read-only");
            return Err(Problem::new(StatusCode::FORBIDDEN, ErrorCode::ReadOnly, detail));
        }
        Ok(())
    })
}
