//! Listings of objects, versions and multipart uploads.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use proto::objects::PAGE_ITEMS_MAX;
use proto::objects::v1::{self as wire, ListObjectsReply, ListObjectsRequest};
use s3s::dto;

use super::address::encode_path;
use super::body::checksum;
use super::call::{Call, parse_version, version_id};
use super::error::{Error, Result};
use super::object::{etag, owner, timestamp};

/// The parameters that all listings share.
struct Options {
    prefix: String,
    delimiter: Option<String>,
    encoding: Option<dto::EncodingType>,
    /// The page size that the response reports.
    max: Option<i32>,
    limit: u32,
}

impl Options {
    fn new(
        prefix: Option<String>,
        delimiter: Option<String>,
        encoding: Option<dto::EncodingType>,
        max: Option<i32>,
    ) -> Result<Self> {
        if encoding.as_ref().is_some_and(|encoding| encoding.as_str() != dto::EncodingType::URL) {
            return Err(Error::argument("encoding-type must be url"));
        }
        let (prefix, delimiter) = (prefix.unwrap_or_default(), delimiter.filter(|text| !text.is_empty()));
        Ok(Self {
            prefix,
            delimiter,
            encoding,
            max: max.or(Some(PAGE_ITEMS_MAX.cast_signed())),
            limit: page_size(max)?,
        })
    }

    async fn page(&self, call: &Call, after_key: &str, versions: Option<Option<u64>>) -> Result<ListObjectsReply> {
        let request = ListObjectsRequest {
            bucket: call.bucket(),
            prefix: self.prefix.clone(),
            delimiter: self.delimiter.clone().unwrap_or_default(),
            after_key: after_key.to_owned(),
            after_version: versions.flatten(),
            limit: self.limit,
            versions: versions.is_some(),
            path: String::new(),
        };
        Ok(call.caller.objects().list(request).await?)
    }

    fn encode(&self, text: &str) -> Option<String> {
        Some(if self.encoding.is_some() { encode_path(text) } else { text.to_owned() })
    }

    fn delimiter(&self) -> Option<String> {
        self.encode(self.delimiter.as_ref()?)
    }

    fn common_prefixes(&self, prefixes: &[String]) -> Option<Vec<dto::CommonPrefix>> {
        Some(prefixes.iter().map(|prefix| dto::CommonPrefix { prefix: self.encode(prefix) }).collect())
    }

    fn object(&self, object: wire::Object, with_owner: bool) -> dto::Object {
        let (entry, attributes) = (object.entry.unwrap_or_default(), object.attributes.unwrap_or_default());
        let checksum = attributes.digests.as_ref().and_then(|digests| digests.checksum.as_ref());
        dto::Object {
            key: self.encode(&object.key),
            e_tag: Some(dto::ETag::Strong(etag(&entry, &attributes))),
            size: Some(entry.size.cast_signed()),
            last_modified: Some(timestamp(entry.modified_wall_millis)),
            owner: with_owner.then(|| owner(&entry.owner)),
            storage_class: standard_class(),
            checksum_algorithm: checksum.map(|it| vec![checksum::algorithm(it)]),
            checksum_type: checksum.map(checksum::kind),
            restore_status: None,
        }
    }
}

pub(super) fn page_size(asked: Option<i32>) -> Result<u32> {
    let asked = asked.map(u32::try_from).transpose().map_err(|_| Error::argument("a page size cannot be negative"))?;
    Ok(asked.unwrap_or(PAGE_ITEMS_MAX).min(PAGE_ITEMS_MAX))
}

/// The result is generic, because `s3s` has several types for the storage class.
pub(super) fn standard_class<T: From<String>>() -> Option<T> {
    Some(dto::StorageClass::STANDARD.to_owned().into())
}

pub(super) fn initiator(name: &str) -> dto::Initiator {
    let dto::Owner { display_name, id } = owner(name);
    dto::Initiator { display_name, id }
}

pub(super) async fn objects(call: &Call, input: dto::ListObjectsInput) -> Result<dto::ListObjectsOutput> {
    let options = Options::new(input.prefix, input.delimiter, input.encoding_type, input.max_keys)?;
    let marker = input.marker.unwrap_or_default();
    let page = options.page(call, &marker, None).await?;
    Ok(dto::ListObjectsOutput {
        name: Some(input.bucket),
        prefix: options.encode(&options.prefix),
        delimiter: options.delimiter(),
        marker: options.encode(&marker),
        max_keys: options.max,
        is_truncated: Some(page.truncated),
        next_marker: options.encode(&page.next_key).filter(|_| page.truncated),
        common_prefixes: options.common_prefixes(&page.common_prefixes),
        contents: Some(page.objects.into_iter().map(|object| options.object(object, true)).collect()),
        encoding_type: options.encoding,
        ..dto::ListObjectsOutput::default()
    })
}

pub(super) async fn objects_v2(call: &Call, input: dto::ListObjectsV2Input) -> Result<dto::ListObjectsV2Output> {
    let options = Options::new(input.prefix, input.delimiter, input.encoding_type, input.max_keys)?;
    let after = match input.continuation_token.as_ref().filter(|token| !token.is_empty()) {
        Some(token) => {
            let key = BASE64_URL_SAFE_NO_PAD.decode(token).ok().and_then(|key| String::from_utf8(key).ok());
            key.ok_or_else(|| Error::argument("the continuation token is invalid"))?
        }
        None => input.start_after.clone().unwrap_or_default(),
    };
    let (page, with_owner) = (options.page(call, &after, None).await?, input.fetch_owner == Some(true));
    Ok(dto::ListObjectsV2Output {
        name: Some(input.bucket),
        prefix: options.encode(&options.prefix),
        delimiter: options.delimiter(),
        start_after: input.start_after.and_then(|key| options.encode(&key)),
        continuation_token: input.continuation_token,
        max_keys: options.max,
        key_count: Some((page.objects.len() + page.common_prefixes.len()) as i32),
        is_truncated: Some(page.truncated),
        next_continuation_token: page.truncated.then(|| BASE64_URL_SAFE_NO_PAD.encode(&page.next_key)),
        common_prefixes: options.common_prefixes(&page.common_prefixes),
        contents: Some(page.objects.into_iter().map(|object| options.object(object, with_owner)).collect()),
        encoding_type: options.encoding,
        ..dto::ListObjectsV2Output::default()
    })
}

pub(super) async fn versions(
    call: &Call,
    input: dto::ListObjectVersionsInput,
) -> Result<dto::ListObjectVersionsOutput> {
    let options = Options::new(input.prefix, input.delimiter, input.encoding_type, input.max_keys)?;
    let (marker, id_marker) = (input.key_marker.unwrap_or_default(), input.version_id_marker.unwrap_or_default());
    let after = (!id_marker.is_empty()).then(|| parse_version(&id_marker)).transpose()?;
    let page = options.page(call, &marker, Some(after)).await?;
    let (mut versions, mut delete_markers) = (Vec::new(), Vec::new());
    for object in page.objects {
        let id = object.entry.as_ref().map_or(0, |entry| entry.version);
        let version_id = Some(version_id(id, object.attributes.as_ref().is_some_and(|it| it.versioned)));
        let (is_marker, is_latest) = (object.delete_marker, Some(object.latest));
        let dto::Object { key, e_tag, size, last_modified, owner, checksum_algorithm, checksum_type, .. } =
            options.object(object, true);
        if is_marker {
            delete_markers.push(dto::DeleteMarkerEntry { is_latest, key, last_modified, owner, version_id });
            continue;
        }
        let (storage_class, restore_status) = (standard_class(), None);
        versions.push(dto::ObjectVersion {
            checksum_algorithm,
            checksum_type,
            e_tag,
            is_latest,
            key,
            last_modified,
            owner,
            restore_status,
            size,
            storage_class,
            version_id,
        });
    }
    Ok(dto::ListObjectVersionsOutput {
        name: Some(input.bucket),
        prefix: options.encode(&options.prefix),
        delimiter: options.delimiter(),
        key_marker: options.encode(&marker),
        version_id_marker: Some(id_marker),
        max_keys: options.max,
        is_truncated: Some(page.truncated),
        next_key_marker: options.encode(&page.next_key).filter(|_| page.truncated),
        next_version_id_marker: page.next_version.filter(|_| page.truncated).map(|id| id.to_string()),
        common_prefixes: options.common_prefixes(&page.common_prefixes),
        versions: Some(versions),
        delete_markers: Some(delete_markers),
        encoding_type: options.encoding,
        ..dto::ListObjectVersionsOutput::default()
    })
}

pub(super) async fn multipart_uploads(
    call: &Call,
    input: dto::ListMultipartUploadsInput,
) -> Result<dto::ListMultipartUploadsOutput> {
    let options = Options::new(input.prefix, input.delimiter, input.encoding_type, input.max_uploads)?;
    let (marker, id_marker) = (input.key_marker.unwrap_or_default(), input.upload_id_marker.unwrap_or_default());
    let request = wire::ListMultipartUploadsRequest {
        bucket: call.bucket(),
        prefix: options.prefix.clone(),
        delimiter: options.delimiter.clone().unwrap_or_default(),
        after_key: marker.clone(),
        after_id: id_marker.parse().ok(),
        limit: options.limit,
    };
    let page = call.caller.objects().list_multipart_uploads(request).await?;
    let uploads = page.uploads.iter().map(|upload| dto::MultipartUpload {
        key: options.encode(&upload.key),
        upload_id: Some(upload.multipart_id.to_string()),
        initiated: Some(timestamp(upload.created_wall_millis)),
        initiator: Some(initiator(&upload.owner)),
        owner: Some(owner(&upload.owner)),
        storage_class: standard_class(),
        checksum_algorithm: upload.checksum.as_ref().map(checksum::algorithm),
        checksum_type: upload.checksum.as_ref().map(checksum::kind),
    });
    Ok(dto::ListMultipartUploadsOutput {
        bucket: Some(input.bucket),
        prefix: options.encode(&options.prefix),
        delimiter: options.delimiter(),
        key_marker: options.encode(&marker),
        upload_id_marker: Some(id_marker),
        max_uploads: options.max,
        is_truncated: Some(page.truncated),
        next_key_marker: options.encode(&page.next_key).filter(|_| page.truncated),
        next_upload_id_marker: page.next_id.filter(|_| page.truncated).map(|id| id.to_string()),
        common_prefixes: options.common_prefixes(&page.common_prefixes),
        uploads: Some(uploads.collect()),
        encoding_type: options.encoding,
        ..dto::ListMultipartUploadsOutput::default()
    })
}
