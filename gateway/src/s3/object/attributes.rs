//! GetObjectAttributes. The document is written here, because `s3s` puts quotes around the ETag and S3 does not.

use axum::http::HeaderMap;
use axum::response::Response;
use proto::objects::v1::ListPartsRequest;
use s3s::dto::{self, ObjectAttributes as Name, TimestampFormat};
use s3s::xml;

use super::{ObjectInfo, format_time, set_header, xml_response};
use crate::s3::body::checksum::{self, with_checksum};
use crate::s3::call::Call;
use crate::s3::error::{Error, Result};
use crate::s3::list::page_size;

struct Document {
    etag: Option<String>,
    others: dto::GetObjectAttributesOutput,
}

impl xml::Serialize for Document {
    fn serialize<W: std::io::Write>(&self, serializer: &mut xml::Serializer<W>) -> xml::SerResult {
        serializer.element("GetObjectAttributesResponse", |serializer| {
            self.etag.iter().try_for_each(|etag| serializer.content("ETag", etag))?;
            xml::SerializeContent::serialize_content(&self.others, serializer)
        })
    }
}

pub(in crate::s3) async fn get(call: &Call) -> Result<Response> {
    let lists = call.headers.get_all("x-amz-object-attributes").iter().filter_map(|list| list.to_str().ok());
    let names: Vec<&str> = lists.flat_map(|list| list.split(',')).map(str::trim).collect();
    if names.is_empty() {
        return Err(Error::argument("the header x-amz-object-attributes is missing"));
    }
    let (found, wants) = (call.object().await?, |name| names.contains(&name));
    let checksum = found.checksum().filter(|_| wants(Name::CHECKSUM)).map(|it| {
        let fields = dto::Checksum { checksum_type: Some(checksum::kind(it)), ..dto::Checksum::default() };
        with_checksum!(fields, Some(it), found.attributes.parts)
    });
    let has_parts = wants(Name::OBJECT_PARTS) && found.attributes.parts > 0;
    let others = dto::GetObjectAttributesOutput {
        checksum,
        object_parts: if has_parts { Some(parts(call, &found).await?) } else { None },
        object_size: wants(Name::OBJECT_SIZE).then_some(found.entry.size.cast_signed()),
        storage_class: wants(Name::STORAGE_CLASS).then(|| dto::StorageClass::from_static(dto::StorageClass::STANDARD)),
        ..dto::GetObjectAttributesOutput::default()
    };
    let mut headers = HeaderMap::new();
    set_header(&mut headers, "last-modified", format_time(found.entry.modified_wall_millis, TimestampFormat::HttpDate));
    if let Some(id) = found.version_id() {
        set_header(&mut headers, "x-amz-version-id", id);
    }
    xml_response(headers, &Document { etag: wants(Name::ETAG).then(|| found.etag()), others })
}

async fn parts(call: &Call, found: &ObjectInfo) -> Result<dto::GetObjectAttributesParts> {
    let number = |name| call.header(name).map(str::parse::<i32>).transpose().map_err(Error::argument);
    let (marker, limit) =
        (number("x-amz-part-number-marker")?.unwrap_or(0).max(0), page_size(number("x-amz-max-parts")?)?);
    let (bucket, key, id) = (call.bucket(), call.key(), found.entry.version);
    let request = ListPartsRequest { bucket, key, id, completed: true, after_number: marker.cast_unsigned(), limit };
    let page = call.caller.objects().list_parts(request).await?;
    let parts = page.parts.iter().map(|part| {
        let (part_number, size) = (Some(part.number.cast_signed()), Some(part.size.cast_signed()));
        let checksum = part.digests.as_ref().and_then(|it| it.checksum.as_ref()).filter(|_| found.checksum().is_some());
        with_checksum!(dto::ObjectPart { part_number, size, ..dto::ObjectPart::default() }, checksum, 0)
    });
    Ok(dto::GetObjectAttributesParts {
        is_truncated: Some(page.truncated),
        max_parts: Some(limit.cast_signed()),
        next_part_number_marker: page.parts.last().map(|part| part.number.cast_signed()),
        part_number_marker: Some(marker),
        parts: Some(parts.collect()),
        total_parts_count: Some(found.attributes.parts.cast_signed()),
    })
}
