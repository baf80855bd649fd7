//! The supported operations. A request that matches none of them exactly is refused, so that an unknown subresource can
//! never be mistaken for a plain PUT or DELETE.

use axum::http::request::Parts;
use axum::http::{Method, header};

use super::address::Address;
use super::error::{Error, Result};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Level {
    Service,
    Bucket,
    Object,
}

/// Parameters that select an operation even though they have a value.
const SELECTORS: [&str; 2] = ["list-type", "uploadId"];
/// Unsupported subresources of a bucket. `events` is MinIO's.
const UNSUPPORTED_SUBRESOURCES: [&str; 12] = [
    "accelerate",
    "analytics",
    "events",
    "intelligent-tiering",
    "inventory",
    "logging",
    "metadataTable",
    "metrics",
    "replication",
    "requestPayment",
    "session",
    "website",
];
/// Parameters that never select an operation, even if they are empty.
const ARGUMENTS: [&str; 22] = [
    "AWSAccessKeyId",
    "Expires",
    "Signature",
    "bucket-region",
    "continuation-token",
    "delimiter",
    "encoding-type",
    "fetch-owner",
    "key-marker",
    "marker",
    "max-buckets",
    "max-keys",
    "max-parts",
    "max-uploads",
    "part-number-marker",
    "partNumber",
    "prefix",
    "start-after",
    "upload-id-marker",
    "version-id-marker",
    "versionId",
    "x-id",
];

macro_rules! operations {
    ($($name:ident = $method:ident $level:ident $selector:literal, $note:literal;)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum Operation {
            $($name,)+
        }

        impl Operation {
            pub(super) const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)+
                }
            }
        }

        /// The columns are: operation, method, level (service, bucket or object), selecting parameter, and note for the
        /// reference page.
        const TABLE: &[(Operation, Method, Level, &str, &str)] =
            &[$((Operation::$name, Method::$method, Level::$level, $selector, $note),)+];
    };
}

operations! {
    ListBuckets = GET Service "", "Shows the buckets in which the key may list something.";
    CreateBucket = PUT Bucket "", "Needs a key for `/` with the default rights. Accepts tags and any location constraint.";
    DeleteBucket = DELETE Bucket "", "Also empties the bucket's trash and aborts its multipart uploads.";
    HeadBucket = HEAD Bucket "", "";
    GetBucketLocation = GET Bucket "location", "Returns `gateway.s3.region`.";
    ListObjects = GET Bucket "", "";
    ListObjectsV2 = GET Bucket "list-type", "";
    ListObjectVersions = GET Bucket "versions", "";
    ListMultipartUploads = GET Bucket "uploads", "";
    GetBucketVersioning = GET Bucket "versioning", "";
    PutBucketVersioning = PUT Bucket "versioning", "No MFA delete.";
    GetObjectLockConfiguration = GET Bucket "object-lock", "";
    PutObjectLockConfiguration = PUT Bucket "object-lock", "";
    GetBucketLifecycleConfiguration = GET Bucket "lifecycle", "";
    PutBucketLifecycleConfiguration = PUT Bucket "lifecycle", "Expiry only, no transitions.";
    DeleteBucketLifecycle = DELETE Bucket "lifecycle", "";
    GetBucketNotificationConfiguration = GET Bucket "notification", "";
    PutBucketNotificationConfiguration = PUT Bucket "notification", "Every destination is a [webhook](../webhooks.md).";
    GetBucketCors = GET Bucket "cors", "";
    PutBucketCors = PUT Bucket "cors", "";
    DeleteBucketCors = DELETE Bucket "cors", "";
    GetBucketTagging = GET Bucket "tagging", "";
    PutBucketTagging = PUT Bucket "tagging", "";
    DeleteBucketTagging = DELETE Bucket "tagging", "";
    GetBucketEncryption = GET Bucket "encryption", "";
    PutBucketEncryption = PUT Bucket "encryption", "Only `AES256`, and only if all servers encrypt at rest.";
    DeleteBucketEncryption = DELETE Bucket "encryption", "";
    GetBucketAcl = GET Bucket "acl", "Shows only the owner and `public-read`, not the other grants of DBFS.";
    PutBucketAcl = PUT Bucket "acl", "Only `private` and `public-read`. The other grants of DBFS stay in force.";
    GetBucketPolicy = GET Bucket "policy", "Also describes the grants to everyone that `dbfs grant` made.";
    PutBucketPolicy = PUT Bucket "policy", "Only [public read](../s3.md#public-read). Replaces the grants to everyone.";
    DeleteBucketPolicy = DELETE Bucket "policy", "Removes the grants to everyone, except for the ACL.";
    GetBucketPolicyStatus = GET Bucket "policyStatus", "Includes the ACL, and suspended grants.";
    GetPublicAccessBlock = GET Bucket "publicAccessBlock", "";
    PutPublicAccessBlock = PUT Bucket "publicAccessBlock", "Grants from `dbfs grant` count as a policy.";
    DeletePublicAccessBlock = DELETE Bucket "publicAccessBlock", "";
    GetBucketOwnershipControls = GET Bucket "ownershipControls", "Reports that there are none. They cannot be set.";
    PostObject = POST Bucket "", "Form upload with a signed policy, up to 5 GiB.";
    DeleteObjects = POST Bucket "delete", "Up to 1,000 keys.";
    PutObject = PUT Object "", "Up to 5 GiB.";
    CopyObject = PUT Object "", "Moves no bytes within a bucket. Between buckets, up to 5 GiB.";
    GetObject = GET Object "", "One range or one part per request.";
    HeadObject = HEAD Object "", "";
    DeleteObject = DELETE Object "", "";
    GetObjectAttributes = GET Object "attributes", "";
    GetObjectTagging = GET Object "tagging", "";
    PutObjectTagging = PUT Object "tagging", "";
    DeleteObjectTagging = DELETE Object "tagging", "";
    GetObjectRetention = GET Object "retention", "";
    PutObjectRetention = PUT Object "retention", "Bypassing governance mode needs `manage`.";
    GetObjectLegalHold = GET Object "legal-hold", "";
    PutObjectLegalHold = PUT Object "legal-hold", "Releasing a hold needs `manage`.";
    GetObjectAcl = GET Object "acl", "Shows the owner, and whether the object is public.";
    PutObjectAcl = PUT Object "acl", "Accepts only the ACL that already holds.";
    CreateMultipartUpload = POST Object "uploads", "";
    UploadPart = PUT Object "uploadId", "5 MiB to 5 GiB; the last part may be smaller.";
    UploadPartCopy = PUT Object "uploadId", "The bytes pass through the gateway.";
    ListParts = GET Object "uploadId", "";
    CompleteMultipartUpload = POST Object "uploadId", "Moves no bytes.";
    AbortMultipartUpload = DELETE Object "uploadId", "";
}

impl Operation {
    pub(super) fn is_change(self) -> bool {
        TABLE.iter().any(|row| row.0 == self && !row.1.is_safe())
    }

    pub(super) fn from_request(request: &Parts, address: &Address) -> Result<Self> {
        let level = match (address.bucket.is_empty(), address.key.is_empty()) {
            (true, _) => Level::Service,
            (false, true) => Level::Bucket,
            (false, false) => Level::Object,
        };
        let reads_bucket = request.method == Method::GET && level == Level::Bucket;
        let mut selectors = address.query.iter().filter(|(name, value)| {
            is_operation_selector(&request.method, name, value) || reads_bucket && is_bucket_subresource(name)
        });
        let selector = selectors.next().map_or("", |(name, _)| name);
        let row = TABLE.iter().find(|row| (&row.1, row.2, row.3) == (&request.method, level, selector));
        let is_form = || {
            let content_type = request.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
            content_type.is_some_and(|text| multer::parse_boundary(text).is_ok())
        };
        let copies = request.headers.contains_key("x-amz-copy-source");
        let has_part = address.parameter("partNumber").is_some();
        match row.filter(|_| selectors.next().is_none()).map(|row| row.0) {
            Some(Self::PostObject) if !is_form() => {
                Err(Error::request("a POST to a bucket must be multipart/form-data"))
            }
            Some(Self::ListBuckets) if address.parameter("x-id") == Some("ListDirectoryBuckets") => {
                Err(Error::unsupported("directory buckets"))
            }
            Some(Self::ListObjectsV2) if address.parameter("list-type") != Some("2") => Ok(Self::ListObjects),
            Some(Self::PutObject) if has_part => Err(Error::argument("partNumber needs an uploadId")),
            Some(Self::PutObject) if copies => Ok(Self::CopyObject),
            Some(Self::UploadPart) if copies => Ok(Self::UploadPartCopy),
            Some(operation) => Ok(operation),
            None => Err(Error::unsupported(format_args!("the operation {} ?{selector}", request.method))),
        }
    }
}

/// Reads ignore unknown parameters that have a value, such as cache busters. Writes ignore none.
fn is_operation_selector(method: &Method, name: &str, value: &str) -> bool {
    let name_in_lower_case = name.to_ascii_lowercase();
    let is_argument = ARGUMENTS.contains(&name)
        || ["x-amz-", "response-", "content-"].iter().any(|prefix| name_in_lower_case.starts_with(prefix));
    !is_argument && (SELECTORS.contains(&name) || value.is_empty() || !method.is_safe())
}

/// A GET of such a subresource is never a listing, even if the parameter has a value.
fn is_bucket_subresource(name: &str) -> bool {
    UNSUPPORTED_SUBRESOURCES.contains(&name)
        || !name.is_empty() && TABLE.iter().any(|row| (&row.1, row.2, row.3) == (&Method::GET, Level::Bucket, name))
}

#[cfg(test)]
mod tests {
    use std::fmt::Write;

    use super::*;

    fn operation(method: &str, uri: &str) -> Option<Operation> {
        let (request, ()) = axum::http::Request::builder().method(method).uri(uri).body(()).unwrap().into_parts();
        Operation::from_request(&request, &Address::parse(&request, &[]).unwrap()).ok()
    }

    #[test]
    fn unknown_subresource_is_never_a_plain_write_or_delete() {
        for (method, uri) in [
            ("PUT", "/b/k?renameObject"),
            ("PUT", "/b/k?append=true"),
            ("PUT", "/b/k?partNumber=1"),
            ("PUT", "/b?website="),
            ("DELETE", "/b?acl"),
            ("DELETE", "/b/k?retention"),
            ("DELETE", "/b?cors&policy"),
            ("GET", "/b?website"),
            ("GET", "/b?events=s3:ObjectCreated:*"),
        ] {
            assert_eq!(operation(method, uri), None, "{method} {uri}");
        }
        assert_eq!(operation("GET", "/b?list-type=2&delimiter=&nocache=1"), Some(Operation::ListObjectsV2));
        assert_eq!(operation("GET", "/b?versions=true"), Some(Operation::ListObjectVersions));
        assert_eq!(operation("PUT", "/b/k?x-id=UploadPart&uploadId=1&partNumber=2"), Some(Operation::UploadPart));
    }

    #[test]
    fn reference_page_lists_supported_operations() {
        let mut page = String::from(
            "# S3 operations\n\nThis page is generated from `gateway/src/s3/operations.rs`. The [S3 API](../s3.md) \
             supports these operations, and CORS\npreflight requests. All others return `NotImplemented`.\n\n\
             | Operation | Notes |\n|---|---|\n",
        );
        TABLE.iter().for_each(|row| writeln!(page, "| {} | {} |", row.0.name(), row.4).unwrap());
        dbfs_tests::check_page("s3.md", &page);
    }
}
