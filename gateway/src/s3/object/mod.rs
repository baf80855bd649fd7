//! Operations on one object, and the conversion of its stored form into S3's terms.

pub(super) mod attributes;
pub(super) mod conditions;
pub(super) mod copy;
pub(super) mod delete;
pub(super) mod description;
mod get;
pub(super) mod lock;
pub(super) mod lost;
mod metadata_keys;
pub(super) mod metadata_text;
mod put;
pub(super) mod range;
pub(super) mod tags;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use client::download::FIRST_WINDOW_BYTES;
use proto::names::v1::{Entry, ResolveReply};
use proto::objects::v1::{self as wire, Attributes, BucketSettings, Checksum, VersioningState};
use proto::objects::version_id;

pub(super) use copy::{CopySource, copy};
pub(super) use get::get;
pub(super) use put::{Content, StoredObject, WriteMode, put, store, store_object};

use super::call::{Call, check_missing_id};
use super::error::{Code, Error, Result};
use crate::transfer::dates::Dates;

/// The only storage class.
pub(super) const STORAGE_CLASS: &str = "STANDARD";

const DATE_CONDITIONS: [&str; 4] = [
    "if-modified-since",
    "if-unmodified-since",
    "x-amz-copy-source-if-modified-since",
    "x-amz-copy-source-if-unmodified-since",
];

/// A version that is not a delete marker.
pub(super) struct ObjectInfo {
    pub(super) entry: Entry,
    pub(super) attributes: Attributes,
    pub(super) settings: BucketSettings,
    pub(super) dates: Dates,
    /// Set if the lookup asked the supernodes to resolve the content.
    pub(super) content: Option<ResolveReply>,
}

impl Call {
    /// The version that the request names, or the current one.
    pub(super) async fn object(&self) -> Result<ObjectInfo> {
        ObjectInfo::get(self, self.build_lookup()?).await
    }
}

impl ObjectInfo {
    pub(super) async fn get(call: &Call, request: wire::GetObjectRequest) -> Result<Self> {
        let by_version = request.version.is_some();
        let missing = if by_version { Code::NoSuchVersion } else { Code::NoSuchKey };
        let malformed = check_missing_id(&request.version_id).err();
        let with_arrival = DATE_CONDITIONS.iter().any(|name| call.header(name).is_some());
        let request = wire::GetObjectRequest { patch_bytes_max: FIRST_WINDOW_BYTES, with_arrival, ..request };
        let reply = call.caller.objects().get(request).await.map_err(|error| {
            let error = Error::from(error).recode(Code::NoSuchKey, missing);
            malformed.filter(|_| error.code == missing).unwrap_or(error)
        })?;
        let object = reply.object.unwrap_or_default();
        let (entry, attributes) = (object.entry.unwrap_or_default(), object.attributes.unwrap_or_default());
        if object.delete_marker {
            let code = if by_version { Code::MethodNotAllowed } else { Code::NoSuchKey };
            let mut error = Error::new(code, "the version is a delete marker");
            error.delete_marker = Some(version_id(entry.version, Some(&attributes)));
            return Err(error);
        }
        let dates = Dates::new(entry.modified_wall_millis, reply.arrival);
        Ok(Self { entry, attributes, dates, settings: reply.settings.unwrap_or_default(), content: reply.content })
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
        has_versions.then(|| version_id(self.entry.version, Some(&self.attributes)))
    }
}

/// The ETag without quotes.
pub(super) fn etag(entry: &Entry, attributes: &Attributes) -> String {
    proto::objects::etag(Some(attributes), &entry.digest)
}

pub(super) fn version_header(id: Option<String>) -> Option<[(&'static str, String); 1]> {
    id.map(|id| [("x-amz-version-id", id)])
}

/// Sets a header. Returns false if HTTP cannot carry the name or the value.
pub(super) fn set_header(headers: &mut HeaderMap, name: &str, value: impl AsRef<[u8]>) -> bool {
    let header = HeaderName::try_from(name).ok().zip(HeaderValue::from_bytes(value.as_ref()).ok());
    header.map(|(name, value)| headers.insert(name, value)).is_some()
}
