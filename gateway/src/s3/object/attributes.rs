//! GetObjectAttributes.

use proto::objects::v1::ListPartsRequest;
use s3s::dto::{self, ObjectAttributes as Name};

use super::{Found, timestamp};
use crate::s3::body::checksum::{self, with_checksum};
use crate::s3::call::Call;
use crate::s3::error::Result;
use crate::s3::list::page_size;

pub(in crate::s3) async fn get(
    call: &Call,
    input: dto::GetObjectAttributesInput,
) -> Result<dto::GetObjectAttributesOutput> {
    let found = call.object().await?;
    let wants = |name| input.object_attributes.iter().any(|asked| asked.as_str() == name);
    let checksum = found.checksum().filter(|_| wants(Name::CHECKSUM)).map(|it| {
        let fields = dto::Checksum { checksum_type: Some(checksum::kind(it)), ..dto::Checksum::default() };
        with_checksum!(fields, Some(it), found.attributes.parts)
    });
    let has_parts = wants(Name::OBJECT_PARTS) && found.attributes.parts > 0;
    Ok(dto::GetObjectAttributesOutput {
        checksum,
        e_tag: wants(Name::ETAG).then(|| dto::ETag::Strong(found.etag())),
        last_modified: Some(timestamp(found.entry.modified_wall_millis)),
        object_parts: if has_parts { Some(parts(call, &found, &input).await?) } else { None },
        object_size: wants(Name::OBJECT_SIZE).then_some(found.entry.size.cast_signed()),
        storage_class: wants(Name::STORAGE_CLASS).then(|| dto::StorageClass::from_static(dto::StorageClass::STANDARD)),
        version_id: found.version_id(),
        ..dto::GetObjectAttributesOutput::default()
    })
}

async fn parts(
    call: &Call,
    found: &Found,
    input: &dto::GetObjectAttributesInput,
) -> Result<dto::GetObjectAttributesParts> {
    let (marker, limit) = (input.part_number_marker.unwrap_or(0).max(0), page_size(input.max_parts)?);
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
