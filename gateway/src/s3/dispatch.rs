//! Reads and verifies the body of an operation that streams no content, and calls the operation's handler.

use axum::http::Method;
use axum::response::Response;
use futures::future::BoxFuture;

use super::body::{ExpectedDigests, Payload};
use super::bucket::{self, lifecycle, notification, settings};
use super::call::Call;
use super::error::{Code, Error, Result};
use super::object::{delete, lock, tags};
use super::operations::Operation;
use super::policy::{self, block};
use super::{acl, cors, keep_alive, list, multipart};
use crate::guard::charge_memory;
use crate::memory::SMALL_BYTES_MAX;

/// Enough for 10,000 parts with checksums, or for 1,000 long keys.
const XML_BYTES_MAX: u64 = 4 << 20;
/// A parsed document takes at most about this many times the memory of its text.
const PARSED_PER_TEXT_BYTE: u64 = 16;

pub(super) async fn run(call: &Call, operation: Operation, method: &Method, payload: Payload) -> Result<Response> {
    let (caller, length) = (&call.caller, payload.length.unwrap_or(XML_BYTES_MAX));
    if length > XML_BYTES_MAX {
        return Err(Error::new(Code::MaxMessageLengthExceeded, format!("the XML exceeds {XML_BYTES_MAX} bytes")));
    }
    let needed = if method == Method::GET { SMALL_BYTES_MAX } else { length * PARSED_PER_TEXT_BYTE };
    let memory = caller.reserve(needed.min(caller.exchange.gateway.memory.share_bytes())).await?;
    // The checksum headers of `CompleteMultipartUpload` describe the object, not the request's body.
    let of_body = !matches!(operation, Operation::CompleteMultipartUpload | Operation::CreateMultipartUpload);
    let (body, verdict) = payload.into_verifying_body(&caller.exchange, ExpectedDigests::from_headers(call, of_body)?);
    let (body, _) = verdict.finish(body.read_all(XML_BYTES_MAX).await)?;
    if !call.address.key.is_empty() {
        // Refuses a request that names two versions.
        call.address.unique_parameter("versionId")?;
    }
    if operation == Operation::CompleteMultipartUpload {
        return keep_alive::run(call, operation, |call| {
            Box::pin(async move {
                let _memory = memory;
                start_handler(&call, operation, &body)?.await
            })
        })
        .await;
    }
    let response = start_handler(call, operation, &body)?.await?;
    Ok(charge_memory(&caller.exchange, response).await?)
}

fn start_handler<'a>(call: &'a Call, operation: Operation, body: &'a [u8]) -> Result<BoxFuture<'a, Result<Response>>> {
    Ok(match operation {
        Operation::ListBuckets => Box::pin(bucket::list(call)),
        Operation::CreateBucket => Box::pin(bucket::create(call, body)),
        Operation::DeleteBucket => Box::pin(bucket::delete(call)),
        Operation::HeadBucket => Box::pin(bucket::head(call)),
        Operation::GetBucketLocation => Box::pin(bucket::location(call)),
        Operation::GetBucketVersioning => Box::pin(settings::get_versioning(call)),
        Operation::PutBucketVersioning => Box::pin(settings::put_versioning(call, body)),
        Operation::GetBucketEncryption => Box::pin(settings::get_encryption(call)),
        Operation::PutBucketEncryption => Box::pin(settings::put_encryption(call, body)),
        Operation::DeleteBucketEncryption => Box::pin(settings::delete_encryption(call)),
        Operation::GetBucketLifecycleConfiguration => Box::pin(lifecycle::get(call)),
        Operation::PutBucketLifecycleConfiguration => Box::pin(lifecycle::put(call, body)),
        Operation::DeleteBucketLifecycle => Box::pin(lifecycle::delete(call)),
        Operation::GetBucketNotificationConfiguration => Box::pin(notification::get(call)),
        Operation::PutBucketNotificationConfiguration => Box::pin(notification::put(call, body)),
        Operation::GetBucketCors => Box::pin(cors::get(call)),
        Operation::PutBucketCors => Box::pin(cors::put(call, body)),
        Operation::DeleteBucketCors => Box::pin(cors::delete(call)),
        Operation::GetBucketAcl => Box::pin(acl::get_for_bucket(call)),
        Operation::PutBucketAcl => Box::pin(acl::put_for_bucket(call, body)),
        Operation::GetBucketOwnershipControls => Box::pin(acl::get_ownership_controls(call)),
        Operation::GetBucketPolicy => Box::pin(policy::get(call)),
        Operation::PutBucketPolicy => Box::pin(policy::put(call, body)),
        Operation::DeleteBucketPolicy => Box::pin(policy::delete(call)),
        Operation::GetBucketPolicyStatus => Box::pin(policy::get_status(call)),
        Operation::GetPublicAccessBlock => Box::pin(block::get(call)),
        Operation::PutPublicAccessBlock => Box::pin(block::put(call, body)),
        Operation::DeletePublicAccessBlock => Box::pin(block::delete(call)),
        Operation::GetBucketTagging => Box::pin(tags::get_for_bucket(call)),
        Operation::PutBucketTagging => Box::pin(tags::put_for_bucket(call, body)),
        Operation::DeleteBucketTagging => Box::pin(tags::delete_for_bucket(call)),
        Operation::GetObjectLockConfiguration => Box::pin(lock::get_configuration(call)),
        Operation::PutObjectLockConfiguration => Box::pin(lock::put_configuration(call, body)),

        Operation::ListObjects => Box::pin(list::objects(call)),
        Operation::ListObjectsV2 => Box::pin(list::objects_v2(call)),
        Operation::ListObjectVersions => Box::pin(list::versions(call)),
        Operation::ListMultipartUploads => Box::pin(list::multipart_uploads(call)),

        Operation::DeleteObject => Box::pin(delete::one(call)),
        Operation::DeleteObjects => Box::pin(delete::many(call, body)),
        Operation::GetObjectAcl => Box::pin(acl::get_for_object(call)),
        Operation::PutObjectAcl => Box::pin(acl::put_for_object(call, body)),
        Operation::GetObjectTagging => Box::pin(tags::get_for_object(call)),
        Operation::PutObjectTagging => Box::pin(tags::put_for_object(call, body)),
        Operation::DeleteObjectTagging => Box::pin(tags::delete_for_object(call)),
        Operation::GetObjectRetention => Box::pin(lock::get_retention(call)),
        Operation::PutObjectRetention => Box::pin(lock::put_retention(call, body)),
        Operation::GetObjectLegalHold => Box::pin(lock::get_legal_hold(call)),
        Operation::PutObjectLegalHold => Box::pin(lock::put_legal_hold(call, body)),

        Operation::CreateMultipartUpload => Box::pin(multipart::create(call)),
        Operation::ListParts => Box::pin(multipart::list_parts(call)),
        Operation::CompleteMultipartUpload => Box::pin(multipart::complete(call, body)),
        Operation::AbortMultipartUpload => Box::pin(multipart::abort(call)),

        Operation::PostObject
        | Operation::PutObject
        | Operation::CopyObject
        | Operation::GetObject
        | Operation::HeadObject
        | Operation::GetObjectAttributes
        | Operation::UploadPart
        | Operation::UploadPartCopy => {
            return Err(Error::internal("the operation is answered before its body is read"));
        }
    })
}
