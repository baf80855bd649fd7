//! Refuses headers that request unsupported features, and changes to snapshots. A security setting is never silently
//! ignored.

use super::acl;
use super::call::Call;
use super::error::{Code, Error, Result};
use super::operations::Operation;
use crate::read_only::refuse_snapshot;

const CUSTOMER_KEY: &str = "x-amz-server-side-encryption-customer-";
pub(super) const ENCRYPTION: &str = "x-amz-server-side-encryption";

pub(super) const OTHER_KEYS: &str =
    "SSE-C or SSE-KMS; use SSE-S3 (AES256), which needs encryption at rest; see docs/operate/encryption.md";
/// The classes whose objects can be read at once. All are stored and reported as `STANDARD`.
const STORAGE_CLASSES: &[&str] =
    &["STANDARD", "STANDARD_IA", "ONEZONE_IA", "INTELLIGENT_TIERING", "GLACIER_IR", "REDUCED_REDUNDANCY"];

/// Prefixes of header names, each with the feature that it belongs to.
const UNSUPPORTED: [(&str, &str); 7] = [
    (CUSTOMER_KEY, OTHER_KEYS),
    ("x-amz-copy-source-server-side-encryption-", OTHER_KEYS),
    ("x-amz-server-side-encryption-aws-", OTHER_KEYS),
    ("x-amz-server-side-encryption-context", OTHER_KEYS),
    ("x-amz-mfa", "multi-factor authentication"),
    ("x-amz-website-", "websites"),
    ("x-amz-write-offset-bytes", "appending to an object"),
];

/// Headers of which only some values are supported.
const VALUES: [(&str, &[&str]); 3] = [
    ("x-amz-object-ownership", &["BucketOwnerEnforced"]),
    ("x-amz-storage-class", STORAGE_CLASSES),
    (ENCRYPTION, &["AES256"]),
];

pub(super) async fn check(call: &Call, operation: Operation) -> Result<()> {
    check_encryption_syntax(call, operation)?;
    for name in call.headers.keys().map(|name| name.as_str()).filter(|name| name.starts_with("x-amz-")) {
        if let Some((_, feature)) = UNSUPPORTED.iter().find(|(prefix, _)| name.starts_with(prefix)) {
            return Err(Error::unsupported(feature));
        }
    }
    for (name, supported) in VALUES {
        let mut values = call.headers.get_all(name).iter().filter(|value| !value.is_empty());
        if let Some(value) = values.find(|value| !supported.iter().any(|one| value == one)) {
            return Err(Error::unsupported(format_args!("{name}: {}", String::from_utf8_lossy(value.as_bytes()))));
        }
    }
    if call.headers.contains_key("x-amz-security-token") {
        return Err(Error::new(Code::InvalidToken, "DBFS has no temporary credentials; remove the session token"));
    }
    if call.headers.contains_key("x-amz-source-expected-bucket-owner") {
        return Err(Error::unsupported("x-amz-source-expected-bucket-owner"));
    }
    if operation.is_change() {
        refuse_snapshot(&call.caller, Some(&call.address.bucket)).await?;
    }
    acl::check_headers(call, operation).await?;
    match call.header("x-amz-expected-bucket-owner") {
        Some(expected) if expected != call.settings().await?.owner => {
            Err(Error::denied("the bucket has another owner"))
        }
        _ => Ok(()),
    }
}

/// Reports the combinations of encryption headers that are invalid in S3 itself, and refuses SSE-KMS.
fn check_encryption_syntax(call: &Call, operation: Operation) -> Result<()> {
    let of_customer = ["algorithm", "key", "key-md5"].map(|name| call.header(&format!("{CUSTOMER_KEY}{name}")));
    let of_server = call.headers.contains_key(ENCRYPTION);
    let is_consistent = match of_customer {
        [None, None, None] => !of_server || !matches!(operation, Operation::GetObject | Operation::HeadObject),
        [Some(_), Some(key), Some(md5)] => !of_server && super::body::is_md5_of(md5, key),
        _ => false,
    };
    match call.header(ENCRYPTION) {
        _ if !is_consistent => Err(Error::argument("the encryption headers are incomplete or inconsistent")),
        Some(algorithm) if algorithm.starts_with("aws:kms") => Err(Error::unsupported(OTHER_KEYS)),
        _ => Ok(()),
    }
}
