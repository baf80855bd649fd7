//! Parses one page of a listing.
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
    /// Only ListObjectsV2 has one.
    pub(super) token: String,
}

pub(super) struct Page {
    pub(super) entries: Vec<Listed>,
    /// The common prefixes.
    pub(super) directories: Vec<String>,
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
        let prefixes = root.all("CommonPrefixes").flat_map(|it| it.all("Prefix"));
        let directories = prefixes.map(|prefix| decode_key(&prefix.text, is_encoded)).collect::<Result<_, _>>()?;
        let mut page = Self { entries, directories, next: None, has_versions };
        if root.is_true("IsTruncated") {
            page.next = Some(page.read_marker(&root, is_encoded)?);
        }
        Ok(page)
    }

    fn read_marker(&self, root: &Element, is_encoded: bool) -> Result<Marker, Error> {
        let token = root.text_of("NextContinuationToken").to_owned();
        if !token.is_empty() && !self.has_versions {
            return Ok(Marker { token, key: self.last_name().unwrap_or_default().0, ..Marker::default() });
        }
        let text = root.text_of(if self.has_versions { "NextKeyMarker" } else { "NextMarker" });
        let (key, version_id) = if text.is_empty() {
            self.last_name().ok_or_else(|| Error::malformed("a truncated listing has no marker"))?
        } else {
            // Older releases of Ceph encode the keys, but not the marker.
            let is_raw = self.last_name().is_some_and(|(name, _)| name == text);
            (decode_key(text, is_encoded && !is_raw)?, root.text_of("NextVersionIdMarker").to_owned())
        };
        Ok(Marker { key, version_id, ..Marker::default() })
    }

    /// The last key with its version id, or the last directory.
    fn last_name(&self) -> Option<(String, String)> {
        let entry = self.entries.last().map(|entry| (entry.key.clone(), entry.id_text().to_owned()));
        entry.max(self.directories.iter().max().map(|directory| (directory.clone(), String::new())))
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

    /// Ignores the ids, which only a version listing has, and fractions of a second, which not every listing has.
    pub fn is_same_write(&self, other: &Self) -> bool {
        let identity = |it: &Self| (it.is_delete_marker, it.size, it.modified.as_millis() / 1000);
        identity(self) == identity(other) && (self.is_delete_marker || self.etag == other.etag)
    }

    /// The version id as S3 writes it.
    pub fn id_text(&self) -> &str {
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
