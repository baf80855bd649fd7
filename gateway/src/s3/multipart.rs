//! Multipart uploads. All of their state is on the supernodes, so any gateway can serve any step.

use std::collections::BTreeMap;
use std::ops::Range;

use axum::response::{IntoResponse, Response};
use client::upload::Condition;
use proto::objects::PARTS_MAX;
use proto::objects::v1::change::Action;
use proto::objects::v1::{self as wire, Attributes, Change, Checksum, ChecksumAlgorithm, Digests, ListPartsRequest};
use s3s::crypto::{Checksum as _, Md5};
use s3s::{S3ErrorCode as Code, dto};
use tokio::sync::Semaphore;

use super::address::encode_path;
use super::body::checksum::{self, with_checksum};
use super::body::{ExpectedDigests, Payload};
use super::call::{Call, parse_part_number};
use super::error::{Error, Result};
use super::list::{initiator, page_size, standard_class};
use super::object::{self, CopySource, ObjectInfo, StoredObject, conditions, description, owner, timestamp};

pub(super) async fn create(
    call: &Call,
    _: dto::CreateMultipartUploadInput,
) -> Result<dto::CreateMultipartUploadOutput> {
    let (checksum, (mut description, _)) = (checksum_kind(call)?, description::from_request(call).await?);
    let attributes = description.attributes.get_or_insert_default();
    attributes.digests = Some(Digests { checksum: checksum.clone(), ..Digests::default() });
    let server_side_encryption = encryption(attributes.encrypted);
    let outcome = call.apply_change(Action::CreateMultipart(description)).await?;
    Ok(dto::CreateMultipartUploadOutput {
        bucket: Some(call.bucket()),
        key: Some(call.key()),
        upload_id: Some(outcome.version.to_string()),
        checksum_algorithm: checksum.as_ref().map(checksum::algorithm),
        checksum_type: checksum.as_ref().map(checksum::kind),
        server_side_encryption,
        ..dto::CreateMultipartUploadOutput::default()
    })
}

/// The algorithm and the type of the checksum that a new upload asks for.
fn checksum_kind(call: &Call) -> Result<Option<Checksum>> {
    let Some(algorithm) = checksum::requested_algorithm(call)? else { return Ok(None) };
    let composite = match call.header("x-amz-checksum-type") {
        None => algorithm != ChecksumAlgorithm::Crc64nvme,
        Some(dto::ChecksumType::COMPOSITE) if algorithm != ChecksumAlgorithm::Crc64nvme => true,
        Some(dto::ChecksumType::FULL_OBJECT) if checksum::is_combinable(algorithm) => false,
        Some(_) => return Err(Error::request("the checksum algorithm does not support this checksum type")),
    };
    Ok(Some(Checksum { algorithm: algorithm.into(), composite, ..Checksum::default() }))
}

fn encryption(is_encrypted: bool) -> Option<dto::ServerSideEncryption> {
    is_encrypted.then(|| dto::ServerSideEncryption::from_static(dto::ServerSideEncryption::AES256))
}

/// The request's upload, with up to `limit` of its parts.
async fn find(call: &Call, after_number: u32, limit: u32) -> Result<wire::ListPartsReply> {
    let (bucket, key, id) = (call.bucket(), call.key(), call.upload_id()?);
    Ok(call
        .caller
        .objects()
        .list_parts(ListPartsRequest { bucket, key, id, completed: false, after_number, limit })
        .await?)
}

pub(super) async fn upload_part(call: &Call, payload: Payload) -> Result<Response> {
    Ok(store_part(call, payload, ExpectedDigests::from_headers(call, true)?).await?.headers().into_response())
}

pub(super) async fn copy_part(call: &Call, streams: &Semaphore) -> Result<Response> {
    let source = CopySource::find(call).await?;
    let range = copied_range(call.header("x-amz-copy-source-range"), source.found.entry.size)?;
    let _permit = streams.acquire().await.map_err(Error::internal)?;
    let stored = store_part(call, source.read(call, range).await?, ExpectedDigests::default()).await?;
    let result = dto::CopyPartResult {
        e_tag: Some(dto::ETag::Strong(stored.etag())),
        last_modified: Some(timestamp(call.caller.exchange.gateway.seams.clock.wall().as_millis())),
        ..dto::CopyPartResult::default()
    };
    object::xml_response(source.headers(&stored), &with_checksum!(result, &stored.digests.checksum, 0))
}

fn copied_range(header: Option<&str>, size: u64) -> Result<Range<u64>> {
    match header.map(dto::Range::parse) {
        None => Ok(0..size),
        Some(Ok(dto::Range::Int { first, last: Some(last) })) if last < size => Ok(first..last + 1),
        Some(Ok(dto::Range::Int { last: Some(_), .. })) => {
            Err(Error::new(Code::InvalidRange, format!("the range is outside the source's {size} bytes")))
        }
        Some(_) => Err(Error::argument("x-amz-copy-source-range must be bytes=FIRST-LAST")),
    }
}

async fn store_part(call: &Call, payload: Payload, mut expected: ExpectedDigests) -> Result<StoredObject> {
    let part_number = parse_part_number(call.address.parameter("partNumber").unwrap_or_default())?;
    let upload = find(call, 0, 0).await?.upload.unwrap_or_default();
    if let Some(algorithm) = upload.checksum.map(|checksum| checksum.algorithm())
        && *expected.algorithm.get_or_insert(algorithm) != algorithm
    {
        return Err(Error::request(format!("the upload uses {} checksums", checksum::name(algorithm))));
    }
    let write = wire::Write { key: call.key(), attributes: None, multipart_id: Some(upload.multipart_id), part_number };
    let (_, digests) = object::store(call, write, BTreeMap::new(), Condition::Any, payload, expected).await?;
    Ok(StoredObject { digests, version_id: None, encrypted: upload.encrypted })
}

pub(super) async fn list_parts(call: &Call, input: dto::ListPartsInput) -> Result<dto::ListPartsOutput> {
    let (marker, limit) = (input.part_number_marker.unwrap_or(0).max(0), page_size(input.max_parts)?);
    let page = find(call, marker.cast_unsigned(), limit).await?;
    let upload = page.upload.unwrap_or_default();
    let next_part_number_marker = page.parts.last().map(|part| part.number.cast_signed());
    let parts = page.parts.into_iter().map(|part| {
        let digests = part.digests.unwrap_or_default();
        let shown = dto::Part {
            e_tag: Some(dto::ETag::Strong(hex::encode(&digests.md5))),
            last_modified: Some(timestamp(part.modified_wall_millis)),
            part_number: Some(part.number.cast_signed()),
            size: Some(part.size.cast_signed()),
            ..dto::Part::default()
        };
        with_checksum!(shown, &digests.checksum, 0)
    });
    Ok(dto::ListPartsOutput {
        bucket: Some(input.bucket),
        key: Some(input.key),
        upload_id: Some(input.upload_id),
        checksum_algorithm: upload.checksum.as_ref().map(checksum::algorithm),
        checksum_type: upload.checksum.as_ref().map(checksum::kind),
        initiator: Some(initiator(&upload.owner)),
        owner: Some(owner(&upload.owner)),
        storage_class: standard_class(),
        is_truncated: Some(page.truncated),
        max_parts: Some(limit.cast_signed()),
        part_number_marker: Some(marker),
        next_part_number_marker,
        parts: Some(parts.collect()),
        ..dto::ListPartsOutput::default()
    })
}

pub(super) async fn abort(call: &Call, _: dto::AbortMultipartUploadInput) -> Result<dto::AbortMultipartUploadOutput> {
    call.apply_change(Action::AbortMultipart(call.upload_id()?)).await.map(|_| Default::default())
}

pub(super) async fn complete(
    call: &Call,
    input: dto::CompleteMultipartUploadInput,
) -> Result<dto::CompleteMultipartUploadOutput> {
    let named = input.multipart_upload.and_then(|upload| upload.parts).filter(|parts| !parts.is_empty());
    let named = named.ok_or_else(|| Error::xml("the request names no parts"))?;
    let (attributes, version) = match publish(call, &named).await {
        Err(error) if error.code == Code::NoSuchUpload => find_earlier_completion(call, &named).await?.ok_or(error)?,
        outcome => outcome?,
    };
    let checksum = attributes.digests.as_ref().and_then(|digests| digests.checksum.as_ref());
    let endpoint = call.caller.exchange.gateway.s3_url.as_deref().unwrap_or_default();
    let output = dto::CompleteMultipartUploadOutput {
        location: Some(format!("{endpoint}/{}/{}", input.bucket, encode_path(&input.key))),
        bucket: Some(input.bucket),
        key: Some(input.key),
        e_tag: Some(dto::ETag::Strong(object::etag(&Default::default(), &attributes))),
        checksum_type: checksum.map(checksum::kind),
        server_side_encryption: encryption(attributes.encrypted),
        version_id: attributes.versioned.then(|| version.to_string()),
        ..dto::CompleteMultipartUploadOutput::default()
    };
    Ok(with_checksum!(output, checksum, attributes.parts))
}

/// Returns the attributes and the id of the new version.
async fn publish(call: &Call, named: &[dto::CompletedPart]) -> Result<(Attributes, u64)> {
    let uploaded = find(call, 0, PARTS_MAX).await?;
    let upload = uploaded.upload.unwrap_or_default();
    if !named.is_sorted_by(|left, right| left.part_number < right.part_number) {
        return Err(Error::new(Code::InvalidPartOrder, "the parts must be listed in ascending order"));
    }
    let parts: Vec<&wire::Part> =
        named.iter().map(|named| find_uploaded_part(&uploaded.parts, named)).collect::<Result<_>>()?;
    let size: u64 = parts.iter().map(|part| part.size).sum();
    if call.header("x-amz-mp-object-size").is_some_and(|expected| expected.parse() != Ok(size)) {
        return Err(Error::request(format!("the parts have {size} bytes, which differs from x-amz-mp-object-size")));
    }
    let digests = Digests { md5: multipart_md5(named).into(), checksum: checksum_of(call, upload.checksum, &parts)? };
    let complete = wire::CompleteMultipart {
        multipart_id: upload.multipart_id,
        parts: parts.iter().map(|part| part.version).collect(),
        digests: Some(digests.clone()),
    };
    let condition = Some(conditions::for_write(call).await?.into());
    let change = Change { condition, ..call.build_change(Action::CompleteMultipart(complete))? };
    let wire::Outcome { version, versioned, .. } = call.caller.objects().change(change).await?;
    let (digests, parts, encrypted) = (Some(digests), parts.len() as u32, upload.encrypted);
    Ok((Attributes { digests, parts, encrypted, versioned, ..Attributes::default() }, version))
}

/// Finds the uploaded part that matches `named` by number, ETag and, if one is given, checksum.
fn find_uploaded_part<'a>(uploaded: &'a [wire::Part], named: &dto::CompletedPart) -> Result<&'a wire::Part> {
    let number = named.part_number.unwrap_or(0);
    let part =
        uploaded.binary_search_by_key(&number, |part| part.number.cast_signed()).ok().and_then(|at| uploaded.get(at));
    let matches = |digests: &Digests| {
        let dto::CompletedPart {
            checksum_crc32,
            checksum_crc32c,
            checksum_crc64nvme,
            checksum_sha1,
            checksum_sha256,
            ..
        } = named;
        let given = [checksum_crc32, checksum_crc32c, checksum_crc64nvme, checksum_sha1, checksum_sha256];
        let stored = digests.checksum.as_ref().map(|it| checksum::text(it, 0));
        part_md5(named) == digests.md5
            && given.iter().all(|it| it.as_deref().is_none_or(str::is_empty) || **it == stored)
    };
    let wrong = || Error::new(Code::InvalidPart, format!("part {number} is missing, or has another ETag or checksum"));
    part.filter(|part| part.digests.as_ref().is_some_and(matches)).ok_or_else(wrong)
}

fn part_md5(named: &dto::CompletedPart) -> Vec<u8> {
    named.e_tag.as_ref().and_then(|etag| hex::decode(etag.value()).ok()).unwrap_or_default()
}

fn multipart_md5(named: &[dto::CompletedPart]) -> Vec<u8> {
    Md5::checksum(&named.iter().flat_map(part_md5).collect::<Vec<_>>()).to_vec()
}

/// Computes the checksum of the object, and compares it with the one in the request.
fn checksum_of(call: &Call, of_upload: Option<Checksum>, parts: &[&wire::Part]) -> Result<Option<Checksum>> {
    let given = checksum::from_headers(call)?;
    let Some(kind) = of_upload.or(given.clone()) else { return Ok(None) };
    let values = parts.iter().map(|part| {
        let checksum = part.digests.as_ref()?.checksum.as_ref().filter(|it| it.algorithm == kind.algorithm)?;
        Some((part.size, checksum.value.as_ref()))
    });
    let values: Vec<_> = values.collect::<Option<_>>().ok_or_else(|| Error::request("a part has no such checksum"))?;
    let computed = checksum::combine_parts(&kind, values.into_iter());
    if given.is_some_and(|given| given.algorithm != computed.algorithm || given.value != computed.value) {
        return Err(checksum::mismatch());
    }
    Ok(Some(computed))
}

/// Finds the result of an earlier request with the same parts, whose response the client may have missed (P4).
async fn find_earlier_completion(call: &Call, named: &[dto::CompletedPart]) -> Result<Option<(Attributes, u64)>> {
    let Ok(id @ 1..) = call.upload_id() else { return Ok(None) };
    let request =
        wire::GetObjectRequest { bucket: call.bucket(), key: call.key(), version: Some(id), read_offset: None };
    match ObjectInfo::get(call, request).await {
        Ok(ObjectInfo { attributes, .. }) => {
            let is_same = attributes.digests.as_ref().is_some_and(|digests| digests.md5 == multipart_md5(named));
            Ok(is_same.then_some((attributes, id)))
        }
        Err(error) if matches!(error.code, Code::NoSuchVersion | Code::AccessDenied | Code::MethodNotAllowed) => {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}
