//! Parses an object's metadata, headers, tags and lock from the request headers of a write, and adds them to the
//! response headers of a read.

use axum::http::HeaderMap;
use proto::metadata::{
    BYTES_MAX, CONTENT_TYPE, MODIFIED_NANOS, PREFIX, S3_MODIFIED, charged_bytes, format_seconds, parse_seconds,
};
use proto::objects::v1::{Attributes, BucketSettings, Description, Pair};

use super::metadata_text::{self, LATIN_1, RAW_CHARSET, UTF_8};
use super::{ObjectInfo, lock, metadata_keys, set_header, tags};
use crate::s3::call::Call;
use crate::s3::error::{Code, Error, Result};
use crate::s3::guard::ENCRYPTION;
use crate::s3::{acl, timestamp};
use crate::transfer::media_type;

pub(in crate::s3) const METADATA_PREFIX: &str = "x-amz-meta-";
/// The standard headers that are stored with an object.
pub(in crate::s3) const STORED_HEADERS: [&str; 6] =
    ["cache-control", "content-disposition", "content-encoding", "content-language", CONTENT_TYPE, "expires"];

/// Describes the version that the request writes. Also returns the settings of its bucket.
pub(in crate::s3) async fn from_request(call: &Call) -> Result<(Description, BucketSettings)> {
    let bucket = call.settings().await?;
    Box::pin(acl::check_private_upload(call, &bucket)).await?;
    let settings = bucket.settings.unwrap_or_default();
    let encrypted = settings.requires_encryption || call.header(ENCRYPTION).is_some_and(|value| !value.is_empty());
    if encrypted {
        call.require_encryption().await?;
    }
    Ok((describe(call, &settings, encrypted)?, settings))
}

/// Whether the request asks for encryption, a lock or privacy, which [`from_request`] checks.
pub(super) fn needs_settings(call: &Call) -> bool {
    [ENCRYPTION, lock::MODE, lock::UNTIL, lock::LEGAL_HOLD].into_iter().any(|name| call.headers.contains_key(name))
        || acl::asks_for_private(call)
}

pub(super) fn describe(call: &Call, settings: &BucketSettings, encrypted: bool) -> Result<Description> {
    let (retention, legal_hold) = lock::from_headers(call, settings)?;
    let StoredHeaders { metadata, headers } = StoredHeaders::parse(&call.headers);
    if let Some(reserved) = metadata.iter().find(|pair| pair.name.starts_with(PREFIX)) {
        return Err(Error::argument(format!("the metadata key {} is reserved", reserved.name)));
    }
    // The supernodes would refuse far too many keys as an oversized request.
    let bytes = charged_bytes(metadata.len(), metadata.iter().map(|pair| pair.name.len() + pair.value.len()).sum());
    if bytes > BYTES_MAX {
        return Err(Error::new(
            Code::MetadataTooLarge,
            format!("{bytes} bytes of metadata exceed the limit of {BYTES_MAX}"),
        ));
    }
    let tags = tags::parse_header(call.header("x-amz-tagging").unwrap_or_default())?;
    let attributes = Attributes { headers, tags, retention, legal_hold, encrypted, ..Default::default() };
    Ok(Description { metadata, attributes: Some(attributes) })
}

/// The user metadata and the standard headers of an object.
pub(in crate::s3) struct StoredHeaders {
    pub(in crate::s3) metadata: Vec<Pair>,
    pub(in crate::s3) headers: Vec<Pair>,
}

impl StoredHeaders {
    pub(in crate::s3) fn parse(received: &HeaderMap) -> Self {
        let content_type = received.get(CONTENT_TYPE).and_then(|value| str::from_utf8(value.as_bytes()).ok());
        let mut metadata = media_type::metadata(content_type);
        let mut raw_charset = None;
        for name in received.keys() {
            if let Some(key) = name.as_str().strip_prefix(METADATA_PREFIX) {
                let (text, charset) = metadata_text::decode(&header_bytes(received, name.as_str()));
                raw_charset = raw_charset.or(charset);
                metadata.insert(key.to_owned(), text);
            }
        }
        metadata_keys::restore(&mut metadata);
        let headers = STORED_HEADERS.into_iter().filter_map(|name| {
            let value = header_text(received, name);
            let value = if name == "content-encoding" { without_chunking(&value) } else { value };
            (!value.is_empty()).then(|| Pair::new(name, value))
        });
        Self {
            metadata: metadata.into_iter().map(|(name, value)| Pair::new(name, value)).collect(),
            headers: headers.chain(raw_charset.map(|charset| Pair::new(RAW_CHARSET, charset))).collect(),
        }
    }
}

/// Joins repeated headers.
fn header_bytes(headers: &HeaderMap, name: &str) -> Vec<u8> {
    headers.get_all(name).iter().map(|value| value.as_bytes()).collect::<Vec<_>>().join(&b',')
}

/// Values that are not UTF-8 are read as Latin-1, as HTTP once specified.
fn header_text(headers: &HeaderMap, name: &str) -> String {
    String::from_utf8(header_bytes(headers, name)).unwrap_or_else(|error| metadata_text::from_latin_1(error.as_bytes()))
}

/// Removes the encoding `aws-chunked`, which describes the request, not the object.
fn without_chunking(encodings: &str) -> String {
    let others = encodings.split(',').filter(|encoding| !encoding.trim().eq_ignore_ascii_case("aws-chunked"));
    others.collect::<Vec<_>>().join(",").trim().to_owned()
}

/// The content type that applies if `found` has no such header. An S3 object has only a declared type, whereas the type
/// of any other file is also guessed from its name.
pub(super) fn implied_content_type(ObjectInfo { entry, attributes, .. }: &ObjectInfo) -> Option<String> {
    let entry = client::names::Entry::try_from(entry.clone()).ok();
    let entry = entry.filter(|entry| attributes.digests.is_none() || entry.metadata.contains_key(CONTENT_TYPE));
    entry.map(|entry| media_type::for_entry(&entry).to_string())
}

/// Adds the headers that describe `found`.
pub(in crate::s3) fn add_headers(call: &Call, found: &ObjectInfo, headers: &mut HeaderMap) {
    let ObjectInfo { entry, attributes, .. } = found;
    set_header(headers, CONTENT_TYPE, implied_content_type(found).as_deref().unwrap_or("binary/octet-stream"));
    for Pair { name, value } in attributes.headers.iter().filter(|pair| STORED_HEADERS.contains(&pair.name.as_str())) {
        set_header(headers, name, value);
    }
    let declared = media_type::metadata(headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()));
    let charset = match attributes.headers.iter().find(|pair| pair.name == RAW_CHARSET).map(|it| it.value.as_str()) {
        // botocore writes headers in UTF-8, but reads them as Latin-1.
        Some(UTF_8) if call.is_from_botocore() => Some(LATIN_1),
        other => other,
    };
    for (key, value) in metadata_keys::for_headers(&entry.metadata) {
        if declared.get(&key) != Some(&value) {
            set_header(headers, &format!("{METADATA_PREFIX}{key}"), metadata_text::encode(&value, charset));
        }
    }
    // Keep the writer's own spelling of the time, and a value that is no time.
    if let Some(nanos) = entry.metadata.get(MODIFIED_NANOS).and_then(|text| text.parse::<i64>().ok())
        && entry.metadata.get(S3_MODIFIED).is_none_or(|text| parse_seconds(text).is_some_and(|other| other != nanos))
    {
        set_header(headers, &format!("{METADATA_PREFIX}{S3_MODIFIED}"), format_seconds(nanos));
    }
    if !attributes.tags.is_empty() {
        set_header(headers, "x-amz-tagging-count", attributes.tags.len().to_string());
    }
    if let Some(retention) = attributes.retention {
        let until = timestamp::format_iso(retention.until_wall_millis);
        set_header(headers, lock::MODE, lock::mode_name(retention.compliance));
        set_header(headers, lock::UNTIL, until);
    }
    if attributes.legal_hold {
        set_header(headers, lock::LEGAL_HOLD, "ON");
    }
    if attributes.encrypted {
        set_header(headers, ENCRYPTION, "AES256");
    }
}
