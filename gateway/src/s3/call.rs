//! An authenticated request, and the calls to the supernodes that many operations need.

use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use proto::objects::v1::change::Action;
use proto::objects::v1::{
    BucketRules, Change, GetBucketSettingsReply, GetBucketSettingsRequest, GetObjectRequest, Outcome,
};
use proto::objects::{NULL_VERSION, PARTS_MAX, UNKNOWN_VERSION, is_version_id};

use super::address::Address;
use super::early_headers::EarlyHeaders;
use super::error::{Code, Error, Result};
use crate::auth::Caller;

/// The ids of S3 and MinIO are longer than this.
const PLAUSIBLE_ID_BYTES_MIN: usize = 16;
const SSE_S3: &str =
    "SSE-S3 until an administrator turns on encryption at rest on all servers; see docs/operate/encryption.md";

#[derive(Clone)]
pub(super) struct Call {
    pub(super) caller: Caller,
    pub(super) address: Address,
    /// In a form upload, these headers are built from the form's fields.
    pub(super) headers: HeaderMap,
    pub(super) early_headers: EarlyHeaders,
}

impl Call {
    /// Returns an empty text for a value that is not UTF-8.
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| str::from_utf8(value.as_bytes()).unwrap_or_default())
    }

    /// Whether the client is boto3 or the AWS CLI.
    pub(super) fn is_from_botocore(&self) -> bool {
        self.header("user-agent").is_some_and(|agent| agent.contains("Botocore/") || agent.starts_with("aws-cli/"))
    }

    pub(super) fn is_from_rclone(&self) -> bool {
        self.header("user-agent").is_some_and(|agent| agent.starts_with("rclone/"))
    }

    pub(super) fn bucket(&self) -> String {
        self.address.bucket.clone()
    }

    pub(super) fn key(&self) -> String {
        self.address.key.clone()
    }

    /// The version that the request names.
    pub(super) fn version(&self) -> Result<Option<u64>> {
        self.address.parameter("versionId").map(parse_version).transpose()
    }

    fn version_id(&self) -> String {
        self.address.parameter("versionId").unwrap_or_default().to_owned()
    }

    /// Builds a lookup of the request's bucket, key and version.
    pub(super) fn build_lookup(&self) -> Result<GetObjectRequest> {
        Ok(GetObjectRequest {
            bucket: self.bucket(),
            key: self.key(),
            version: self.version()?,
            version_id: self.version_id(),
            ..GetObjectRequest::default()
        })
    }

    /// The multipart upload that the request names.
    pub(super) fn upload_id(&self) -> Result<u64> {
        let id = self.address.parameter("uploadId").and_then(|text| text.parse().ok());
        id.ok_or_else(|| Error::new(Code::NoSuchUpload, "there is no multipart upload with this id"))
    }

    pub(super) async fn settings(&self) -> Result<GetBucketSettingsReply> {
        let request = GetBucketSettingsRequest { bucket: self.bucket(), ..GetBucketSettingsRequest::default() };
        Ok(self.caller.objects().bucket_settings(request).await?)
    }

    pub(super) async fn rules(&self) -> Result<BucketRules> {
        Ok(self.settings_with_rules().await?.rules.unwrap_or_default())
    }

    /// Needs the right to manage the bucket.
    pub(super) async fn settings_with_rules(&self) -> Result<GetBucketSettingsReply> {
        let request = GetBucketSettingsRequest { bucket: self.bucket(), with_rules: true, ..Default::default() };
        Ok(self.caller.objects().bucket_settings(request).await?)
    }

    /// Fails unless all servers encrypt their data.
    pub(super) async fn require_encryption(&self) -> Result<()> {
        let request = GetBucketSettingsRequest { bucket: self.bucket(), with_encryption: true, ..Default::default() };
        match self.caller.objects().bucket_settings(request).await?.encrypted {
            true => Ok(()),
            false => Err(Error::unsupported(SSE_S3)),
        }
    }

    /// Builds a change that applies `action` to the request's bucket, key and version.
    pub(super) fn build_change(&self, action: Action) -> Result<Change> {
        Ok(Change {
            bucket: self.bucket(),
            key: self.key(),
            version: self.version()?,
            version_id: self.version_id(),
            bypass_governance: self.is_true("x-amz-bypass-governance-retention"),
            condition: None,
            action: Some(action),
        })
    }

    pub(super) async fn apply_change(&self, action: Action) -> Result<Outcome> {
        Ok(self.caller.objects().change(self.build_change(action)?).await?)
    }

    /// Applies `action`, and answers with `status` and no body.
    pub(super) async fn apply_and_respond(&self, action: Action, status: StatusCode) -> Result<Response> {
        self.apply_change(action).await.map(|_| status.into_response())
    }

    pub(super) fn is_true(&self, header: &str) -> bool {
        self.header(header).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }
}

/// The version that `text` names unless it is an imported id, which only the supernodes can tell.
pub(super) fn parse_version(text: &str) -> Result<u64> {
    match text {
        "null" => Ok(NULL_VERSION),
        _ if is_version_id(text) => Ok(text.parse().ok().filter(|id| *id != NULL_VERSION).unwrap_or(UNKNOWN_VERSION)),
        _ => Err(invalid_version_id()),
    }
}

/// Checks an id that no version has: S3 tells a malformed id from that of a deleted version.
pub(super) fn check_missing_id(text: &str) -> Result<()> {
    let is_short = (1..PLAUSIBLE_ID_BYTES_MIN).contains(&text.len());
    if is_short && parse_version(text)? == UNKNOWN_VERSION { Err(invalid_version_id()) } else { Ok(()) }
}

fn invalid_version_id() -> Error {
    Error::argument("invalid version id")
}

pub(super) fn parse_part_number(text: &str) -> Result<u32> {
    let number = text.parse().ok().filter(|number| (1..=PARTS_MAX).contains(number));
    number.ok_or_else(|| Error::argument(format!("a part number is an integer from 1 to {PARTS_MAX}")))
}
