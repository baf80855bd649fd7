//! Parses the response headers of an object.

use std::ops::Range;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use common::time::WallTime;
use hyper::HeaderMap;
use proto::objects::v1::{Checksum, ChecksumAlgorithm, Retention};
use time::OffsetDateTime;
use time::format_description::well_known::{Rfc2822, Rfc3339};

use super::error::Error;
use crate::storage_class::StorageClass;

pub(super) const CUSTOMER_KEY: &str = "x-amz-server-side-encryption-customer-algorithm";
const CHECKSUMS: [(&str, ChecksumAlgorithm); 5] = [
    ("x-amz-checksum-sha256", ChecksumAlgorithm::Sha256),
    ("x-amz-checksum-sha1", ChecksumAlgorithm::Sha1),
    ("x-amz-checksum-crc32", ChecksumAlgorithm::Crc32),
    ("x-amz-checksum-crc32c", ChecksumAlgorithm::Crc32c),
    ("x-amz-checksum-crc64nvme", ChecksumAlgorithm::Crc64nvme),
];

#[derive(Clone, Debug, Default)]
pub struct Head {
    pub headers: HeaderMap,
    /// The bytes of the object that the reply describes. For the HEAD of a part, only the length is reliable.
    pub range: Range<u64>,
    /// The number of parts. Servers report it only if a part was requested.
    pub parts: Option<u32>,
    /// Of the object, or of the requested part. MinIO confuses the parts if their numbers have gaps.
    pub checksum: Option<Checksum>,
    /// Servers omit the lock and the number of tags if the credentials may not read them.
    pub lock: Lock,
    pub tag_count: u32,
    pub is_encrypted: bool,
    /// With SSE-KMS or SSE-C, the ETag is not the MD5 of the content. With SSE-S3, it is.
    pub has_opaque_etag: bool,
    pub is_archived: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lock {
    pub retention: Option<Retention>,
    pub legal_hold: bool,
}

impl Head {
    /// `size` is the listed size of the object.
    pub(super) fn parse(headers: HeaderMap, size: u64) -> Result<Self, Error> {
        let is_in_archive = StorageClass::parse(text(&headers, "x-amz-storage-class")) == StorageClass::Archived
            || headers.contains_key("x-amz-archive-status");
        let encryption = text(&headers, "x-amz-server-side-encryption");
        Ok(Self {
            range: parse_range(&headers, size).ok_or_else(|| Error::malformed("its Content-Range is invalid"))?,
            parts: text(&headers, "x-amz-mp-parts-count").parse().ok(),
            checksum: parse_checksum(&headers),
            lock: Lock::from_headers(&headers)?,
            tag_count: text(&headers, "x-amz-tagging-count").parse().unwrap_or(0),
            is_encrypted: !encryption.is_empty() || headers.contains_key(CUSTOMER_KEY),
            has_opaque_etag: !matches!(encryption, "" | "AES256") || headers.contains_key(CUSTOMER_KEY),
            is_archived: is_in_archive && !text(&headers, "x-amz-restore").contains("ongoing-request=\"false\""),
            headers,
        })
    }

    /// Without quotes.
    pub(super) fn etag(&self) -> &str {
        unquote_etag(text(&self.headers, "etag"))
    }

    pub(super) fn modified_seconds(&self) -> Option<u64> {
        let time = OffsetDateTime::parse(text(&self.headers, "last-modified"), &Rfc2822).ok()?;
        time.unix_timestamp().try_into().ok()
    }

    /// Whether both replies are about the same write of a key.
    pub fn is_same_write(&self, other: &Self) -> bool {
        ["x-amz-version-id", "etag", "last-modified"].iter().all(|it| self.headers.get(*it) == other.headers.get(*it))
    }
}

impl Lock {
    pub(super) fn from_headers(headers: &HeaderMap) -> Result<Self, Error> {
        Self::parse(
            text(headers, "x-amz-object-lock-mode"),
            text(headers, "x-amz-object-lock-retain-until-date"),
            text(headers, "x-amz-object-lock-legal-hold"),
        )
    }

    /// An unknown value is an error, because ignoring it would unlock the version.
    pub(super) fn parse(mode: &str, until: &str, hold: &str) -> Result<Self, Error> {
        let retention = match mode.trim().to_ascii_uppercase().as_str() {
            "" => None,
            mode @ ("GOVERNANCE" | "COMPLIANCE") => Some(Retention {
                compliance: mode == "COMPLIANCE",
                until_wall_millis: parse_time(until)?.as_millis(),
                until_millis: 0,
            }),
            _ => return Err(Error::malformed(&format!("{mode:?} is not a retention mode"))),
        };
        match hold.trim().to_ascii_uppercase().as_str() {
            hold @ ("" | "OFF" | "ON") => Ok(Self { retention, legal_hold: hold == "ON" }),
            _ => Err(Error::malformed(&format!("{hold:?} is not the status of a legal hold"))),
        }
    }
}

/// Empty if the header is absent.
pub(super) fn text<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

pub(super) fn unquote_etag(etag: &str) -> &str {
    etag.trim().trim_start_matches("W/").trim_matches('"')
}

/// A time before 1970 becomes 0.
pub(super) fn parse_time(text: &str) -> Result<WallTime, Error> {
    let time = OffsetDateTime::parse(text.trim(), &Rfc3339);
    let time = time.map_err(|_| Error::malformed(&format!("{text:?} is not a time")))?;
    Ok(WallTime::from_millis(u64::try_from(time.unix_timestamp_nanos() / 1_000_000).unwrap_or(0)))
}

fn parse_range(headers: &HeaderMap, size: u64) -> Option<Range<u64>> {
    let length = text(headers, "content-length").parse().unwrap_or(size);
    match text(headers, "content-range") {
        // Only the last part can be empty.
        _ if length == 0 => Some(size..size),
        "" => Some(0..length),
        range => {
            let (first, last) = range.strip_prefix("bytes ")?.split_once('/')?.0.split_once('-')?;
            let range = first.parse::<u64>().ok()?..last.parse::<u64>().ok()?.checked_add(1)?;
            (!range.is_empty()).then_some(range)
        }
    }
}

fn parse_checksum(headers: &HeaderMap) -> Option<Checksum> {
    CHECKSUMS.into_iter().find_map(|(name, algorithm)| {
        let mut fields = text(headers, name).split('-');
        let value = BASE64_STANDARD.decode(fields.next()?).ok().filter(|value| !value.is_empty())?;
        let composite = fields.next().is_some()
            || text(headers, "x-amz-checksum-type") == "COMPOSITE" && !headers.contains_key("x-amz-mp-parts-count");
        Some(Checksum { algorithm: algorithm.into(), value: value.into(), composite })
    })
}
