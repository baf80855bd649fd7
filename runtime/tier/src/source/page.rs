//! Parses one page of a listing, and decides where the next page starts.
//!
//! Invariant: a reply that is not clearly a listing is an error, because an import removes the versions that the
//! source no longer lists.

use std::cmp::Reverse;

use common::time::WallTime;
use hyper::HeaderMap;
use hyper::header::{HeaderName, HeaderValue};
use percent_encoding::percent_decode_str;
use proto::objects::v1::Pair;

use super::error::Error;
use super::headers::{CUSTOMER_KEY, Lock, parse_time, unquote_etag};
use super::xml::Element;
use crate::storage_class::StorageClass;

/// MinIO appends the id of its cached listing to a key marker.
const MINIO_CACHE: &str = "[minio_cache:";

/// A version or a delete marker.
#[derive(Clone, Debug, PartialEq)]
pub struct Listed {
    pub key: String,
    /// `None` for the null version.
    pub version_id: Option<String>,
    pub is_latest: bool,
    pub is_delete_marker: bool,
    pub modified: WallTime,
    /// Without quotes.
    pub etag: String,
    pub size: u64,
    pub class: StorageClass,
    /// Only MinIO lists these.
    pub details: Option<Details>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Details {
    /// In order of name.
    pub tags: Vec<Pair>,
    pub lock: Lock,
    pub has_customer_key: bool,
    /// The stored headers, without `Expires` and checksums.
    pub headers: HeaderMap,
}

/// The position after which a page starts. The default is the start of the listing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Marker {
    pub(super) key: String,
    /// Empty: after all versions of the key.
    pub(super) version_id: String,
}

pub(super) struct Page {
    pub(super) entries: Vec<Listed>,
    pub(super) next: Option<Marker>,
    /// False for a reply to ListObjects, which some servers also give to ListObjectVersions.
    pub(super) has_versions: bool,
}

impl Page {
    pub(super) fn parse(document: &[u8]) -> Result<Self, Error> {
        let root = Element::parse(document)?;
        let has_versions = match root.name.as_str() {
            "ListVersionsResult" | "ListBucketVersionsResult" | "ListObjectVersionsResult" => true,
            "ListBucketResult" => root.find("Version").or(root.find("DeleteMarker")).is_some(),
            other => return Err(Error::malformed(&format!("it is <{other}> instead of a listing"))),
        };
        let is_encoded = root.text_of("EncodingType").eq_ignore_ascii_case("url");
        let listed = root.children.iter().filter(|it| ["Version", "DeleteMarker", "Contents"].contains(&&*it.name));
        let mut entries = listed.map(|entry| Listed::parse(entry, is_encoded)).collect::<Result<Vec<_>, _>>()?;
        sort(&mut entries);
        let mut page = Self { entries, next: None, has_versions };
        if root.is_true("IsTruncated") {
            let key = decode_key(root.text_of(if has_versions { "NextKeyMarker" } else { "NextMarker" }), is_encoded)?;
            let given = Marker { key, version_id: root.text_of("NextVersionIdMarker").to_owned() };
            page.next = Some(page.cut(given)?);
        }
        Ok(page)
    }

    /// Returns the start of the next page. If possible, leaves the whole last key to that page: a server can skip or
    /// repeat versions if the version in a marker is deleted between two pages.
    fn cut(&mut self, mut given: Marker) -> Result<Marker, Error> {
        if given.key.is_empty() {
            let last = self.entries.last().ok_or_else(|| Error::malformed("a truncated listing has no marker"))?;
            given = Marker { key: last.key.clone(), version_id: last.id_text().to_owned() };
        }
        let Some(last) = self.entries.last().filter(|_| self.has_versions) else { return Ok(given) };
        let suffix = given.key.strip_prefix(&last.key).filter(|rest| rest.is_empty() || rest.starts_with(MINIO_CACHE));
        let previous = self.entries.iter().enumerate().rfind(|(_, entry)| entry.key != last.key);
        let (Some(suffix), Some((index, previous))) = (suffix, previous) else { return Ok(given) };
        let key = format!("{}{suffix}", previous.key);
        self.entries.truncate(index + 1);
        Ok(Marker { key, version_id: String::new() })
    }
}

/// Keeps the server's order within a key, because times can be equal or decrease. Times decide only for a server that
/// lists the delete markers apart from the versions.
fn sort(entries: &mut [Listed]) {
    let is_grouped = entries.chunk_by(|left, right| left.is_delete_marker == right.is_delete_marker).count() == 2;
    let age = |entry: &Listed| (!entry.is_latest, Reverse(entry.modified.as_millis()));
    entries.sort_by(|left, right| left.key.cmp(&right.key));
    for versions in entries.chunk_by_mut(|left, right| left.key == right.key).filter(|_| is_grouped) {
        if !versions.is_sorted_by(|new, old| new.is_delete_marker == old.is_delete_marker || age(new) <= age(old)) {
            versions.sort_by_key(age);
        }
    }
}

fn decode_key(text: &str, is_encoded: bool) -> Result<String, Error> {
    if !is_encoded {
        return Ok(text.to_owned());
    }
    String::from_utf8(percent_decode_str(&text.replace('+', " ")).collect())
        .map_err(|_| Error::malformed(&format!("the key {text} is not UTF-8")))
}

impl Listed {
    fn parse(entry: &Element, is_encoded: bool) -> Result<Self, Error> {
        let key = decode_key(entry.text_of("Key"), is_encoded)?;
        let is_delete_marker = entry.name == "DeleteMarker";
        let size = if is_delete_marker { Some(0) } else { entry.text_of("Size").trim().parse().ok() };
        let size = size.filter(|_| !key.is_empty()).ok_or_else(|| Error::malformed("an entry has no key or size"))?;
        Ok(Self {
            key,
            version_id: Some(entry.text_of("VersionId")).filter(|id| !matches!(*id, "" | "null")).map(str::to_owned),
            is_latest: entry.name == "Contents" || entry.is_true("IsLatest"),
            is_delete_marker,
            modified: parse_time(entry.text_of("LastModified"))?,
            etag: unquote_etag(entry.text_of("ETag")).to_owned(),
            size,
            class: StorageClass::parse(entry.text_of("StorageClass")),
            details: Details::parse(entry),
        })
    }

    pub(super) fn id_text(&self) -> &str {
        self.version_id.as_deref().unwrap_or("null")
    }
}

impl Default for Listed {
    fn default() -> Self {
        Self {
            key: String::new(),
            version_id: None,
            is_latest: false,
            is_delete_marker: false,
            modified: WallTime::from_millis(0),
            etag: String::new(),
            size: 0,
            class: StorageClass::Online,
            details: None,
        }
    }
}

impl Details {
    /// `None` if the details are absent or unreadable. The caller then requests them for the single version.
    fn parse(entry: &Element) -> Option<Self> {
        // `Internal` identifies MinIO. Another server might list the metadata without the tags and locks.
        let metadata = entry.find("Internal").and(entry.find("UserMetadata"))?;
        let mut headers = HeaderMap::new();
        for Element { name, text, .. } in &metadata.children {
            let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
            // MinIO replaces the bytes that are not UTF-8.
            let value = HeaderValue::from_bytes(text.as_bytes()).ok().filter(|_| !text.contains('\u{fffd}'))?;
            if headers.try_insert(name, value).ok()?.is_some() {
                return None;
            }
        }
        let tags = url::form_urlencoded::parse(entry.text_of("UserTags").as_bytes());
        Some(Self {
            tags: sorted_tags(tags.map(|(name, value)| Pair::new(name, value))),
            lock: Lock::from_headers(&headers).ok()?,
            has_customer_key: headers.contains_key(CUSTOMER_KEY),
            headers,
        })
    }
}

pub(super) fn sorted_tags(tags: impl Iterator<Item = Pair>) -> Vec<Pair> {
    let mut tags = Vec::from_iter(tags);
    tags.sort_by(|left, right| left.name.cmp(&right.name));
    tags
}
