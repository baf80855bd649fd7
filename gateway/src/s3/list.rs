//! Listings of objects, versions and multipart uploads.

use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use proto::objects::v1::{self as wire, ListObjectsReply, ListObjectsRequest};
use proto::objects::{PAGE_ITEMS_MAX, version_id};

use super::address::encode_path;
use super::call::{Call, parse_version};
use super::error::{Error, Result};
use super::object::{STORAGE_CLASS, etag, lost};
use super::xml::substitute;
use super::xml::write::Writer;

/// The parameters that all listings share.
struct Options<'a> {
    prefix: String,
    delimiter: Option<&'a str>,
    encoding: Option<&'a str>,
    /// The page size that the response reports.
    max: i32,
    limit: u32,
}

impl<'a> Options<'a> {
    /// `max_name` is the parameter that gives the page size.
    fn parse(call: &'a Call, max_name: &str) -> Result<Self> {
        let address = &call.address;
        let (encoding, max) = (address.unique_parameter("encoding-type")?, address.parse_parameter(max_name)?);
        if encoding.is_some_and(|encoding| encoding != "url") {
            return Err(Error::argument("encoding-type must be url"));
        }
        Ok(Self {
            prefix: key_parameter(call, "prefix")?.unwrap_or_default(),
            delimiter: address.unique_parameter("delimiter")?.filter(|text| !text.is_empty()),
            encoding,
            max: max.unwrap_or(PAGE_ITEMS_MAX.cast_signed()),
            limit: page_size(max)?,
        })
    }

    /// With an `id_marker`, which may be empty, the page has all versions.
    async fn page(&self, call: &Call, after_key: &str, id_marker: Option<&str>) -> Result<ListObjectsReply> {
        let request = ListObjectsRequest {
            bucket: call.bucket(),
            prefix: self.prefix.clone(),
            delimiter: self.delimiter.unwrap_or_default().to_owned(),
            after_key: after_key.to_owned(),
            after_version: id_marker.filter(|id| !id.is_empty()).map(parse_version).transpose()?,
            after_version_id: id_marker.unwrap_or_default().to_owned(),
            limit: self.limit,
            versions: id_marker.is_some(),
            path: String::new(),
        };
        Ok(call.caller.objects().list(request).await?)
    }

    fn encode(&self, text: &str) -> String {
        if self.encoding.is_some() { encode_path(text) } else { text.to_owned() }
    }

    /// In ListObjects, botocore does not decode the echoed prefix. The Java SDK does, and uses it to ask for the next
    /// page. So the prefix is encoded only if XML cannot carry it, or if a client might decode it to other text.
    fn prefix_of_v1(&self, is_for_botocore: bool) -> String {
        let needs_encoding = |it: char| match it {
            '%' | '+' => !is_for_botocore,
            _ => substitute::is_forbidden(it),
        };
        if self.prefix.contains(needs_encoding) { self.encode(&self.prefix) } else { self.prefix.clone() }
    }

    fn delimiter(&self) -> Option<String> {
        self.delimiter.map(|text| self.encode(text))
    }

    fn write_prefixes(&self, xml: &mut Writer, prefixes: &[String]) {
        for prefix in prefixes {
            xml.open("CommonPrefixes").text("Prefix", self.encode(prefix)).close();
        }
    }

    fn write_object(&self, xml: &mut Writer, object: wire::Object, detail: Detail) {
        let (mut entry, mut attributes) = (object.entry.unwrap_or_default(), object.attributes.unwrap_or_default());
        let (is_version, has_content) = (detail == Detail::Version, !object.delete_marker);
        if !is_version && lost::is_lost(&entry) {
            lost::show_as_different(&mut entry, &mut attributes);
        }
        if has_content {
            xml.open(if is_version { "Version" } else { "Contents" });
            xml.checksum_algorithm_and_type(attributes.digests.as_ref().and_then(|digests| digests.checksum.as_ref()));
            xml.etag(&etag(&entry, &attributes));
        } else {
            xml.open("DeleteMarker");
        }
        xml.optional("IsLatest", is_version.then_some(object.latest)).text("Key", self.encode(&object.key));
        xml.time("LastModified", entry.modified_wall_millis);
        if detail != Detail::Plain {
            xml.user("Owner", &entry.owner);
        }
        if has_content {
            xml.text("Size", entry.size).text("StorageClass", STORAGE_CLASS);
        }
        xml.optional("VersionId", is_version.then(|| version_id(entry.version, Some(&attributes)))).close();
    }
}

/// rclone asks for `encoding-type=url` only after a listing has failed to parse, as those of AWS do. With substitutes,
/// it would sync the wrong keys.
fn start_listing(call: &Call, root: &'static str) -> Writer {
    let xml = Writer::new(root);
    if call.is_from_rclone() { xml.without_substitutes() } else { xml }
}

/// A parameter that may repeat a key or a prefix of an earlier page.
fn key_parameter(call: &Call, name: &str) -> Result<Option<String>> {
    let is_exact = call.address.parameter("encoding-type").is_some() || call.is_from_rclone();
    let text = call.address.unique_parameter(name)?;
    Ok(text.map(|text| if is_exact { text.to_owned() } else { substitute::decode(text) }))
}

/// The optional fields of a listed object. Each variant includes the fields of the one before it.
#[derive(Clone, Copy, PartialEq)]
enum Detail {
    Plain,
    Owner,
    Version,
}

pub(super) fn page_size(asked: Option<i32>) -> Result<u32> {
    let asked = asked.map(u32::try_from).transpose().map_err(|_| Error::argument("a page size cannot be negative"))?;
    Ok(asked.unwrap_or(PAGE_ITEMS_MAX).min(PAGE_ITEMS_MAX))
}

pub(super) async fn objects(call: &Call) -> Result<Response> {
    let options = Options::parse(call, "max-keys")?;
    let marker = &key_parameter(call, "marker")?.unwrap_or_default();
    let page = options.page(call, marker, None).await?;
    let mut xml = start_listing(call, "ListBucketResult");
    xml.text("Name", call.bucket()).text("Prefix", options.prefix_of_v1(call.is_from_botocore()));
    xml.text("Marker", options.encode(marker)).text("MaxKeys", options.max).text("IsTruncated", page.truncated);
    let detail = if call.caller.is_anonymous() { Detail::Plain } else { Detail::Owner };
    page.objects.into_iter().for_each(|object| options.write_object(&mut xml, object, detail));
    options.write_prefixes(&mut xml, &page.common_prefixes);
    xml.optional("Delimiter", options.delimiter());
    xml.optional("NextMarker", page.truncated.then(|| options.encode(&page.next_key)));
    xml.optional("EncodingType", options.encoding);
    Ok(xml.into_response())
}

pub(super) async fn objects_v2(call: &Call) -> Result<Response> {
    let (address, options) = (&call.address, Options::parse(call, "max-keys")?);
    let (token, start) = (address.unique_parameter("continuation-token")?, key_parameter(call, "start-after")?);
    let with_owner = address.parse_parameter("fetch-owner")? == Some(true) && !call.caller.is_anonymous();
    let detail = if with_owner { Detail::Owner } else { Detail::Plain };
    let after = match token.filter(|token| !token.is_empty()) {
        Some(token) => {
            let key = BASE64_URL_SAFE_NO_PAD.decode(token).ok().and_then(|key| String::from_utf8(key).ok());
            key.ok_or_else(|| Error::argument("the continuation token is invalid"))?
        }
        None => start.clone().unwrap_or_default(),
    };
    let page = options.page(call, &after, None).await?;
    let mut xml = start_listing(call, "ListBucketResult");
    xml.text("Name", call.bucket()).text("Prefix", options.encode(&options.prefix)).text("MaxKeys", options.max);
    xml.text("KeyCount", page.objects.len() + page.common_prefixes.len());
    xml.optional("ContinuationToken", token).text("IsTruncated", page.truncated);
    xml.optional("NextContinuationToken", page.truncated.then(|| BASE64_URL_SAFE_NO_PAD.encode(&page.next_key)));
    page.objects.into_iter().for_each(|object| options.write_object(&mut xml, object, detail));
    options.write_prefixes(&mut xml, &page.common_prefixes);
    xml.optional("Delimiter", options.delimiter()).optional("EncodingType", options.encoding);
    xml.optional("StartAfter", start.map(|key| options.encode(&key)));
    Ok(xml.into_response())
}

pub(super) async fn versions(call: &Call) -> Result<Response> {
    let options = Options::parse(call, "max-keys")?;
    let marker = &key_parameter(call, "key-marker")?.unwrap_or_default();
    let id_marker = call.address.unique_parameter("version-id-marker")?.unwrap_or_default();
    let page = options.page(call, marker, Some(id_marker)).await?;
    let next_id = next_id_marker(&page);
    let (delete_markers, mut versions): (Vec<_>, Vec<_>) = page.objects.into_iter().partition(|it| it.delete_marker);
    // With `--s3-versions`, rclone syncs by this listing.
    for wire::Object { entry, attributes, .. } in versions.iter_mut().filter(|_| call.is_from_rclone()) {
        if let Some(entry) = entry.as_mut().filter(|entry| lost::is_lost(entry)) {
            lost::show_as_different(entry, attributes.get_or_insert_default());
        }
    }
    let mut xml = start_listing(call, "ListVersionsResult");
    options.write_prefixes(&mut xml, &page.common_prefixes);
    delete_markers.into_iter().for_each(|object| options.write_object(&mut xml, object, Detail::Version));
    xml.optional("Delimiter", options.delimiter()).optional("EncodingType", options.encoding);
    xml.text("IsTruncated", page.truncated).text("KeyMarker", options.encode(marker));
    xml.text("MaxKeys", options.max).text("Name", call.bucket());
    xml.optional("NextKeyMarker", page.truncated.then(|| options.encode(&page.next_key)));
    xml.optional("NextVersionIdMarker", next_id);
    xml.text("Prefix", options.encode(&options.prefix)).text("VersionIdMarker", id_marker);
    versions.into_iter().for_each(|object| options.write_object(&mut xml, object, Detail::Version));
    Ok(xml.into_response())
}

/// A null version that was written here is named by its number, which keeps its place if it is replaced or deleted.
fn next_id_marker(page: &ListObjectsReply) -> Option<String> {
    let number = page.next_version.filter(|_| page.truncated)?;
    let imported = page.objects.last().and_then(|last| last.attributes.as_ref()).filter(|it| it.origin.is_some());
    Some(if imported.is_some() { version_id(number, imported) } else { number.to_string() })
}

pub(super) async fn multipart_uploads(call: &Call) -> Result<Response> {
    let options = Options::parse(call, "max-uploads")?;
    let marker = &key_parameter(call, "key-marker")?.unwrap_or_default();
    let id_marker = call.address.unique_parameter("upload-id-marker")?.unwrap_or_default();
    let request = wire::ListMultipartUploadsRequest {
        bucket: call.bucket(),
        prefix: options.prefix.clone(),
        delimiter: options.delimiter.unwrap_or_default().to_owned(),
        after_key: marker.clone(),
        after_id: id_marker.parse().ok(),
        limit: options.limit,
    };
    let page = call.caller.objects().list_multipart_uploads(request).await?;
    let mut xml = start_listing(call, "ListMultipartUploadsResult");
    xml.text("Bucket", call.bucket());
    options.write_prefixes(&mut xml, &page.common_prefixes);
    xml.optional("Delimiter", options.delimiter()).optional("EncodingType", options.encoding);
    xml.text("IsTruncated", page.truncated).text("KeyMarker", options.encode(marker)).text("MaxUploads", options.max);
    xml.optional("NextKeyMarker", page.truncated.then(|| options.encode(&page.next_key)));
    xml.optional("NextUploadIdMarker", page.next_id.filter(|_| page.truncated));
    xml.text("Prefix", options.encode(&options.prefix)).text("UploadIdMarker", id_marker);
    for upload in &page.uploads {
        xml.open("Upload").checksum_algorithm_and_type(upload.checksum.as_ref());
        xml.time("Initiated", upload.created_wall_millis).user("Initiator", &upload.owner);
        xml.text("Key", options.encode(&upload.key)).user("Owner", &upload.owner);
        xml.text("StorageClass", STORAGE_CLASS).text("UploadId", upload.multipart_id).close();
    }
    Ok(xml.into_response())
}

#[cfg(test)]
mod tests {
    use proto::names::v1::Entry;
    use proto::objects::v1::{Attributes, Checksum, ChecksumAlgorithm, Digests};

    use super::*;

    #[test]
    fn prefix_of_v1_is_encoded_only_where_needed() {
        for (prefix, echoes) in [("é b/\n", ["é b/\n"; 2]), ("a+%/", ["a+%/", "a%2B%25/"]), ("\u{1}", ["%01"; 2])] {
            let options =
                Options { prefix: prefix.to_owned(), delimiter: None, encoding: Some("url"), max: 1, limit: 1 };
            assert_eq!([true, false].map(|is_for_botocore| options.prefix_of_v1(is_for_botocore)), echoes);
        }
    }

    #[test]
    fn object_version_and_delete_marker_have_their_own_elements() {
        let checksum = Some(Checksum { algorithm: ChecksumAlgorithm::Crc32.into(), ..Checksum::default() });
        let digests = Some(Digests { md5: vec![0xab].into(), checksum });
        let object = wire::Object {
            key: "a b/&".to_owned(),
            entry: Some(Entry { size: 3, version: 7, owner: "ann".to_owned(), ..Entry::default() }),
            attributes: Some(Attributes { digests, versioned: true, ..Attributes::default() }),
            ..wire::Object::default()
        };
        let options = Options { prefix: String::new(), delimiter: None, encoding: Some("url"), max: 1, limit: 1 };
        let mut xml = Writer::without_namespace("R");
        options.write_object(&mut xml, object.clone(), Detail::Plain);
        options.write_object(&mut xml, object.clone(), Detail::Version);
        options.write_object(&mut xml, wire::Object { delete_marker: true, ..object }, Detail::Version);

        let digests =
            "<ChecksumAlgorithm>CRC32</ChecksumAlgorithm><ChecksumType>FULL_OBJECT</ChecksumType><ETag>\"ab\"</ETag>";
        let key = "<Key>a%20b/%26</Key><LastModified>1970-01-01T00:00:00.000Z</LastModified>";
        let version =
            format!("<IsLatest>false</IsLatest>{key}<Owner><DisplayName>ann</DisplayName><ID>ann</ID></Owner>");
        let size = "<Size>3</Size><StorageClass>STANDARD</StorageClass>";
        assert_eq!(
            xml.finish(),
            format!(
                "<?xml version=\"1.0\" encoding=\"UTF-8\"?><R><Contents>{digests}{key}{size}</Contents>\
                 <Version>{digests}{version}{size}<VersionId>7</VersionId></Version>\
                 <DeleteMarker>{version}<VersionId>7</VersionId></DeleteMarker></R>"
            )
        );
    }
}
