//! Operations on one object, and the conversion of its stored form into S3's terms.

pub(super) mod attributes;
pub(super) mod conditions;
pub(super) mod copy;
pub(super) mod delete;
pub(super) mod description;
mod get;
pub(super) mod lock;
pub(super) mod metadata_text;
mod put;
pub(super) mod range;
pub(super) mod tags;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use client::download::FIRST_WINDOW_BYTES;
use proto::names::v1::{Entry, ResolveReply};
use proto::objects::v1::{self as wire, Attributes, BucketSettings, Checksum, VersioningState};

pub(super) use copy::{CopySource, copy};
pub(super) use get::get;
pub(super) use put::{Content, StoredObject, put, store, store_object};

use super::call::{Call, version_id};
use super::error::{Code, Error, Result};

/// The only storage class.
pub(super) const STORAGE_CLASS: &str = "STANDARD";

/// A version that is not a delete marker.
pub(super) struct ObjectInfo {
    pub(super) entry: Entry,
    pub(super) attributes: Attributes,
    pub(super) settings: BucketSettings,
    /// Set if the lookup asked the supernodes to resolve the content.
    pub(super) content: Option<ResolveReply>,
}

impl Call {
    /// The version that the request names, or the current one.
    pub(super) async fn object(&self) -> Result<ObjectInfo> {
        let (bucket, key) = (self.bucket(), self.key());
        ObjectInfo::get(self, wire::GetObjectRequest { bucket, key, version: self.version()?, ..Default::default() })
            .await
    }
}

impl ObjectInfo {
    pub(super) async fn get(call: &Call, request: wire::GetObjectRequest) -> Result<Self> {
        let by_version = request.version.is_some();
        let missing = if by_version { Code::NoSuchVersion } else { Code::NoSuchKey };
        let reply =
            call.caller.objects().get(wire::GetObjectRequest { patch_bytes_max: FIRST_WINDOW_BYTES, ..request }).await;
        let reply = reply.map_err(|error| Error::from(error).recode(Code::NoSuchKey, missing))?;
        let object = reply.object.unwrap_or_default();
        let (entry, attributes) = (object.entry.unwrap_or_default(), object.attributes.unwrap_or_default());
        if object.delete_marker {
            let code = if by_version { Code::MethodNotAllowed } else { Code::NoSuchKey };
            let mut error = Error::new(code, "the version is a delete marker");
            error.delete_marker = Some(version_id(entry.version, attributes.versioned));
            return Err(error);
        }
        Ok(Self { entry, attributes, settings: reply.settings.unwrap_or_default(), content: reply.content })
    }

    pub(super) fn etag(&self) -> String {
        etag(&self.entry, &self.attributes)
    }

    pub(super) fn checksum(&self) -> Option<&Checksum> {
        self.attributes.digests.as_ref()?.checksum.as_ref()
    }

    /// `None` in a bucket that has never had versioning.
    pub(super) fn version_id(&self) -> Option<String> {
        let has_versions = self.settings.versioning() != VersioningState::Off;
        has_versions.then(|| version_id(self.entry.version, self.attributes.versioned))
    }
}

/// The ETag without quotes. A file without an MD5 gets an ETag in multipart format, so that clients do not compare the
/// ETag with the MD5 of the content.
pub(super) fn etag(entry: &Entry, attributes: &Attributes) -> String {
    match attributes.digests.as_ref().map(|digests| &digests.md5).filter(|md5| !md5.is_empty()) {
        Some(md5) if attributes.parts == 0 => hex::encode(md5),
        Some(md5) => format!("{}-{}", hex::encode(md5), attributes.parts),
        None if entry.patch_digest.is_empty() => format!("{:.32}-1", hex::encode(&entry.digest)),
        // A fold changes the digest of a version, but must not change its ETag.
        None => format!("{:.32}-1", hex::encode(&entry.patch_digest)),
    }
}

pub(super) fn version_header(id: Option<String>) -> Option<[(&'static str, String); 1]> {
    id.map(|id| [("x-amz-version-id", id)])
}

/// Sets a header. Returns false if HTTP cannot carry the name or the value.
pub(super) fn set_header(headers: &mut HeaderMap, name: &str, value: impl AsRef<[u8]>) -> bool {
    let header = HeaderName::try_from(name).ok().zip(HeaderValue::from_bytes(value.as_ref()).ok());
    header.map(|(name, value)| headers.insert(name, value)).is_some()
}
