//! Passes requests to `s3s`, which parses their parameters and XML, calls a handler, and writes the response.
//!
//! The gateway first authenticates a request and verifies its body, and then passes it to `s3s` in path style. The
//! authentication in `s3s` is not used, because it needs the secret access key.

use std::sync::Arc;

use axum::body::Body;
use axum::http::{Method, Request, header};
use axum::response::Response;
use bytes::Bytes;
use parking_lot::Mutex;
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::validation::NameValidation;
use s3s::{S3ErrorCode as Code, S3Request, S3Response, S3Result, dto};

use super::address::{encode, encode_path};
use super::body::{ExpectedDigests, Payload};
use super::call::Call;
use super::error::{Error, Result};
use super::operations::Operation;
use super::{acl, bucket, cors, list, multipart, object};
use crate::guard::charge_memory;
use crate::memory::SMALL_BYTES_MAX;

/// Enough for 10,000 parts with checksums, or for 1,000 long keys.
const XML_BYTES_MAX: u64 = 4 << 20;
/// A parsed document takes at most about this many times the memory of its text.
const PARSED_PER_TEXT_BYTE: u64 = 16;

pub(super) struct XmlService(S3Service);

/// The context of a handler, and the error that it returned.
struct Context {
    call: Arc<Call>,
    error: Mutex<Option<Error>>,
}

/// DBFS allows more bucket names than S3 does. `CreateBucket` applies S3's rule.
struct AnyName;

impl NameValidation for AnyName {
    fn validate_bucket_name(&self, _: &str) -> bool {
        true
    }
}

impl XmlService {
    pub(super) fn new() -> Self {
        let mut builder = S3ServiceBuilder::new(Handlers);
        builder.set_validation(AnyName);
        Self(builder.build())
    }

    pub(super) async fn call(
        &self,
        call: &Arc<Call>,
        operation: Operation,
        method: Method,
        payload: Payload,
    ) -> Result<Response> {
        let (caller, length) = (&call.caller, payload.length.unwrap_or(XML_BYTES_MAX));
        if length > XML_BYTES_MAX {
            return Err(Error::new(Code::MaxMessageLengthExceeded, format!("the XML exceeds {XML_BYTES_MAX} bytes")));
        }
        let needed = if method == Method::GET { SMALL_BYTES_MAX } else { length * PARSED_PER_TEXT_BYTE };
        let _memory = caller.reserve(needed.min(caller.exchange.gateway.memory.share_bytes())).await?;
        // The checksum headers of `CompleteMultipartUpload` describe the object, not the request's body.
        let of_body = !matches!(operation, Operation::CompleteMultipartUpload | Operation::CreateMultipartUpload);
        let (body, verdict) =
            payload.into_verifying_body(&caller.exchange, ExpectedDigests::from_headers(call, of_body)?);
        let (xml, _) = verdict.finish(body.read_all(XML_BYTES_MAX).await)?;

        let context = Arc::new(Context { call: Arc::clone(call), error: Mutex::default() });
        let request = Request::builder().method(method).uri(path_style_uri(call)).extension(Arc::clone(&context));
        let request = request.header(header::CONTENT_LENGTH, xml.len());
        // `s3s` gets only Content-Length. The handlers read all other headers from `call`.
        let request = request.body(s3s::Body::from(Bytes::from(xml))).map_err(Error::request)?;
        let response = self.0.call(request).await.map_err(|error| Error::internal(format_args!("{error:?}")))?;
        let error = context.error.lock().take();
        match error {
            Some(error) => Err(error),
            None => Ok(charge_memory(&caller.exchange, response.map(Body::new)).await?),
        }
    }
}

/// The URI of the request without its credentials.
fn path_style_uri(Call { address, .. }: &Call) -> String {
    let is_credential = |name: &str| {
        ["AWSAccessKeyId", "Expires", "Signature"].contains(&name) || name.to_ascii_lowercase().starts_with("x-amz-")
    };
    let query = address.query.iter().filter(|(name, _)| !is_credential(name));
    let query: Vec<String> = query.map(|(name, value)| format!("{}={}", encode(name), encode(value))).collect();
    let slash = if address.key.is_empty() { "" } else { "/" };
    format!("/{}{slash}{}?{}", encode(&address.bucket), encode_path(&address.key), query.join("&"))
}

/// Runs a handler. Its error is kept in the context, so that all errors are written by `serve.rs`.
async fn run<I, O>(request: S3Request<I>, handler: impl AsyncFnOnce(&Call, I) -> Result<O>) -> S3Result<S3Response<O>> {
    let context = request.extensions.get::<Arc<Context>>().ok_or(Code::InternalError)?;
    handler(&context.call, request.input).await.map(S3Response::new).map_err(|error| {
        *context.error.lock() = Some(error);
        Code::InvalidRequest.into()
    })
}

struct Handlers;

macro_rules! handlers {
    ($($name:ident($input:ident) -> $output:ident = $handler:path;)+) => {
        #[async_trait::async_trait]
        impl s3s::S3 for Handlers {
            $(async fn $name(&self, request: S3Request<dto::$input>) -> S3Result<S3Response<dto::$output>> {
                run(request, $handler).await
            })+
        }
    };
}

handlers! {
    list_buckets(ListBucketsInput) -> ListBucketsOutput = bucket::list;
    create_bucket(CreateBucketInput) -> CreateBucketOutput = bucket::create;
    delete_bucket(DeleteBucketInput) -> DeleteBucketOutput = bucket::delete;
    head_bucket(HeadBucketInput) -> HeadBucketOutput = bucket::head;
    get_bucket_location(GetBucketLocationInput) -> GetBucketLocationOutput = bucket::location;
    get_bucket_versioning(GetBucketVersioningInput) -> GetBucketVersioningOutput = bucket::settings::get_versioning;
    put_bucket_versioning(PutBucketVersioningInput) -> PutBucketVersioningOutput = bucket::settings::put_versioning;
    get_bucket_encryption(GetBucketEncryptionInput) -> GetBucketEncryptionOutput = bucket::settings::get_encryption;
    put_bucket_encryption(PutBucketEncryptionInput) -> PutBucketEncryptionOutput = bucket::settings::put_encryption;
    delete_bucket_encryption(DeleteBucketEncryptionInput) -> DeleteBucketEncryptionOutput
        = bucket::settings::delete_encryption;
    get_bucket_lifecycle_configuration(GetBucketLifecycleConfigurationInput) -> GetBucketLifecycleConfigurationOutput
        = bucket::lifecycle::get;
    put_bucket_lifecycle_configuration(PutBucketLifecycleConfigurationInput) -> PutBucketLifecycleConfigurationOutput
        = bucket::lifecycle::put;
    delete_bucket_lifecycle(DeleteBucketLifecycleInput) -> DeleteBucketLifecycleOutput = bucket::lifecycle::delete;
    get_bucket_cors(GetBucketCorsInput) -> GetBucketCorsOutput = cors::get;
    put_bucket_cors(PutBucketCorsInput) -> PutBucketCorsOutput = cors::put;
    delete_bucket_cors(DeleteBucketCorsInput) -> DeleteBucketCorsOutput = cors::delete;
    get_bucket_acl(GetBucketAclInput) -> GetBucketAclOutput = acl::get_for_bucket;
    put_bucket_acl(PutBucketAclInput) -> PutBucketAclOutput = acl::put_for_bucket;
    get_object_acl(GetObjectAclInput) -> GetObjectAclOutput = acl::get_for_object;
    put_object_acl(PutObjectAclInput) -> PutObjectAclOutput = acl::put_for_object;

    list_objects(ListObjectsInput) -> ListObjectsOutput = list::objects;
    list_objects_v2(ListObjectsV2Input) -> ListObjectsV2Output = list::objects_v2;
    list_object_versions(ListObjectVersionsInput) -> ListObjectVersionsOutput = list::versions;
    list_multipart_uploads(ListMultipartUploadsInput) -> ListMultipartUploadsOutput = list::multipart_uploads;

    delete_object(DeleteObjectInput) -> DeleteObjectOutput = object::delete::one;
    delete_objects(DeleteObjectsInput) -> DeleteObjectsOutput = object::delete::many;
    get_object_tagging(GetObjectTaggingInput) -> GetObjectTaggingOutput = object::tags::get_for_object;
    put_object_tagging(PutObjectTaggingInput) -> PutObjectTaggingOutput = object::tags::put_for_object;
    delete_object_tagging(DeleteObjectTaggingInput) -> DeleteObjectTaggingOutput = object::tags::delete_for_object;
    get_bucket_tagging(GetBucketTaggingInput) -> GetBucketTaggingOutput = object::tags::get_for_bucket;
    put_bucket_tagging(PutBucketTaggingInput) -> PutBucketTaggingOutput = object::tags::put_for_bucket;
    delete_bucket_tagging(DeleteBucketTaggingInput) -> DeleteBucketTaggingOutput = object::tags::delete_for_bucket;
    get_object_lock_configuration(GetObjectLockConfigurationInput) -> GetObjectLockConfigurationOutput
        = object::lock::get_configuration;
    put_object_lock_configuration(PutObjectLockConfigurationInput) -> PutObjectLockConfigurationOutput
        = object::lock::put_configuration;
    get_object_retention(GetObjectRetentionInput) -> GetObjectRetentionOutput = object::lock::get_retention;
    put_object_retention(PutObjectRetentionInput) -> PutObjectRetentionOutput = object::lock::put_retention;
    get_object_legal_hold(GetObjectLegalHoldInput) -> GetObjectLegalHoldOutput = object::lock::get_legal_hold;
    put_object_legal_hold(PutObjectLegalHoldInput) -> PutObjectLegalHoldOutput = object::lock::put_legal_hold;

    create_multipart_upload(CreateMultipartUploadInput) -> CreateMultipartUploadOutput = multipart::create;
    list_parts(ListPartsInput) -> ListPartsOutput = multipart::list_parts;
    complete_multipart_upload(CompleteMultipartUploadInput) -> CompleteMultipartUploadOutput = multipart::complete;
    abort_multipart_upload(AbortMultipartUploadInput) -> AbortMultipartUploadOutput = multipart::abort;
}
