//! GetObjectAttributes.

use axum::response::{IntoResponse, Response};
use proto::objects::v1::ListPartsRequest;

use super::{ObjectInfo, STORAGE_CLASS, lost, version_header};
use crate::s3::call::Call;
use crate::s3::error::{Error, Result};
use crate::s3::list::page_size;
use crate::s3::timestamp;
use crate::s3::xml::write::Writer;

pub(in crate::s3) async fn get(call: &Call) -> Result<Response> {
    let lists = call.headers.get_all("x-amz-object-attributes").iter().filter_map(|list| list.to_str().ok());
    let names: Vec<&str> = lists.flat_map(|list| list.split(',')).map(str::trim).collect();
    if names.is_empty() {
        return Err(Error::argument("the header x-amz-object-attributes is missing"));
    }
    let (found, wants) = (call.object().await?, |name| names.contains(&name));
    lost::require_content(&found)?;
    let mut xml = Writer::without_namespace("GetObjectAttributesResponse");
    // This is the only document in which the ETag has no quotes.
    xml.optional("ETag", wants("ETag").then(|| found.etag()));
    if wants("Checksum") && found.checksum().is_some() {
        xml.open("Checksum").checksum(found.checksum(), found.attributes.parts).checksum_type(found.checksum()).close();
    }
    if wants("ObjectParts") && found.attributes.parts > 0 {
        write_parts(&mut xml, call, &found).await?;
    }
    xml.optional("ObjectSize", wants("ObjectSize").then_some(found.entry.size));
    xml.optional("StorageClass", wants("StorageClass").then_some(STORAGE_CLASS));
    let modified = [("last-modified", timestamp::format_http(found.entry.modified_wall_millis))];
    Ok((modified, version_header(found.version_id()), xml).into_response())
}

async fn write_parts(xml: &mut Writer, call: &Call, found: &ObjectInfo) -> Result<()> {
    let number = |name| call.header(name).map(str::parse::<i32>).transpose().map_err(Error::argument);
    let (marker, limit) =
        (number("x-amz-part-number-marker")?.unwrap_or(0).max(0), page_size(number("x-amz-max-parts")?)?);
    let (bucket, key, id) = (call.bucket(), call.key(), found.entry.version);
    let request = ListPartsRequest { bucket, key, id, completed: true, after_number: marker.cast_unsigned(), limit };
    let page = call.caller.objects().list_parts(request).await?;
    xml.open("ObjectParts").text("IsTruncated", page.truncated).text("MaxParts", limit);
    xml.optional("NextPartNumberMarker", page.parts.last().map(|part| part.number)).text("PartNumberMarker", marker);
    for part in &page.parts {
        let checksum = part.digests.as_ref().and_then(|it| it.checksum.as_ref()).filter(|_| found.checksum().is_some());
        xml.open("Part").checksum(checksum, 0).text("PartNumber", part.number).text("Size", part.size).close();
    }
    xml.text("PartsCount", found.attributes.parts).close();
    Ok(())
}
