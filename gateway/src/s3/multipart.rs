//! Multipart uploads. All of their state is on the supernodes, so any gateway can serve any step.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use client::upload::Condition;
use md5::{Digest as _, Md5};
use proto::objects::v1::change::Action;
use proto::objects::v1::{self as wire, Attributes, Change, Checksum, ChecksumAlgorithm, Digests, ListPartsRequest};
use proto::objects::{PARTS_MAX, Purpose};
use tokio::sync::Semaphore;

use super::address::encode_path;
use super::body::{ExpectedDigests, Payload, checksum};
use super::call::{Call, parse_part_number};
use super::error::{Code, Error, Result};
use super::guard::ENCRYPTION;
use super::list::page_size;
use super::object::{
    self, Content, CopySource, ObjectInfo, STORAGE_CLASS, StoredObject, conditions, description, range,
};
use super::xml::read::{Element, Kind, Schema};
use super::xml::write::Writer;

pub(super) const COMPLETION: Schema =
    Schema::new("CompleteMultipartUpload", Kind::Open(&[Schema::new("Part", PART).repeated().required()]));
const PART: Kind = Kind::Closed(&[
    Schema::new("ChecksumCRC32", Kind::Text),
    Schema::new("ChecksumCRC32C", Kind::Text),
    Schema::new("ChecksumCRC64NVME", Kind::Text),
    Schema::new("ChecksumSHA1", Kind::Text),
    Schema::new("ChecksumSHA256", Kind::Text),
    Schema::new("ETag", Kind::ETag),
    Schema::new("PartNumber", Kind::Int32),
]);

pub(super) async fn create(call: &Call) -> Result<Response> {
    let (checksum, (mut description, _)) = (checksum_kind(call)?, description::from_request(call).await?);
    let attributes = description.attributes.get_or_insert_default();
    attributes.digests = Some(Digests { checksum: checksum.clone(), ..Digests::default() });
    let encryption = encryption_header(attributes.encrypted);
    let outcome = call.apply_change(Action::CreateMultipart(description)).await?;
    let checksum = checksum.map(|it| {
        [("x-amz-checksum-algorithm", checksum::name(it.algorithm())), ("x-amz-checksum-type", checksum::kind(&it))]
    });
    let mut xml = Writer::new("InitiateMultipartUploadResult");
    xml.text("Bucket", call.bucket()).text("Key", call.key()).text("UploadId", outcome.version);
    Ok((checksum, encryption, xml).into_response())
}

/// The algorithm and the type of the checksum that a new upload asks for.
fn checksum_kind(call: &Call) -> Result<Option<Checksum>> {
    let Some(algorithm) = checksum::requested_algorithm(call)? else { return Ok(None) };
    let composite = match call.header("x-amz-checksum-type") {
        None => algorithm != ChecksumAlgorithm::Crc64nvme,
        Some("COMPOSITE") if algorithm != ChecksumAlgorithm::Crc64nvme => true,
        Some("FULL_OBJECT") if checksum::is_combinable(algorithm) => false,
        Some(_) => return Err(Error::request("the checksum algorithm does not support this checksum type")),
    };
    Ok(Some(Checksum { algorithm: algorithm.into(), composite, ..Checksum::default() }))
}

fn encryption_header(is_encrypted: bool) -> Option<[(&'static str, &'static str); 1]> {
    is_encrypted.then_some([(ENCRYPTION, "AES256")])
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
    CopySource::with_current(call, |source| copy_range(call, streams, source)).await
}

async fn copy_range(call: &Call, streams: &Semaphore, source: CopySource) -> Result<Response> {
    let range = range::for_copy(call.header("x-amz-copy-source-range"), source.found.entry.size)?;
    source.announce(call, false, false);
    let _permit = streams.acquire().await.map_err(Error::internal)?;
    let stored = store_part(call, source.read(call, range).await?, ExpectedDigests::default()).await?;
    let mut xml = Writer::without_namespace("CopyPartResult");
    xml.checksum(stored.digests.checksum.as_ref(), 0).etag(&stored.etag());
    xml.time("LastModified", call.caller.exchange.gateway.seams.clock.wall().as_millis());
    Ok((source.headers(&stored), xml).into_response())
}

async fn store_part(call: &Call, payload: Payload, mut expected: ExpectedDigests) -> Result<StoredObject> {
    let part_number = parse_part_number(call.address.parameter("partNumber").unwrap_or_default())?;
    let (known, id) = (&call.caller.exchange.gateway.s3_hints.uploads, (call.caller.user.id, call.upload_id()?));
    let upload = match known.get(&id) {
        Some(upload) => upload,
        None => find(call, 0, 0).await?.upload.unwrap_or_default(),
    };
    known.insert(id, upload.clone());
    if let Some(algorithm) = upload.checksum.map(|checksum| checksum.algorithm())
        && *expected.algorithm.get_or_insert(algorithm) != algorithm
    {
        return Err(Error::request(format!("the upload uses {} checksums", checksum::name(algorithm))));
    }
    let part = wire::PartWrite { key: call.key(), multipart_id: upload.multipart_id, part_number, digests: None };
    let content = Content::receive(call, payload, expected).await?;
    let stored = object::store(call, Box::new(Purpose::Part(part)), BTreeMap::new(), Condition::Any, content).await;
    let (_, digests) = stored.inspect_err(|_| drop(known.remove(&id)))?;
    Ok(StoredObject { digests, version_id: None, encrypted: upload.encrypted })
}

pub(super) async fn list_parts(call: &Call) -> Result<Response> {
    let marker = call.address.parse_parameter::<i32>("part-number-marker")?.unwrap_or(0).max(0).cast_unsigned();
    let limit = page_size(call.address.parse_parameter("max-parts")?)?;
    let page = find(call, marker, limit).await?;
    let upload = page.upload.unwrap_or_default();
    let mut xml = Writer::new("ListPartsResult");
    xml.text("Bucket", call.bucket()).checksum_algorithm_and_type(upload.checksum.as_ref());
    xml.user("Initiator", &upload.owner).text("IsTruncated", page.truncated).text("Key", call.key());
    xml.text("MaxParts", limit).optional("NextPartNumberMarker", page.parts.last().map(|part| part.number));
    xml.user("Owner", &upload.owner).text("PartNumberMarker", marker);
    for part in page.parts {
        let digests = part.digests.unwrap_or_default();
        xml.open("Part").checksum(digests.checksum.as_ref(), 0).etag(&hex::encode(&digests.md5));
        xml.time("LastModified", part.modified_wall_millis);
        xml.text("PartNumber", part.number).text("Size", part.size).close();
    }
    xml.text("StorageClass", STORAGE_CLASS).optional("UploadId", call.address.parameter("uploadId"));
    Ok(xml.into_response())
}

pub(super) async fn abort(call: &Call) -> Result<Response> {
    call.apply_and_respond(Action::AbortMultipart(call.upload_id()?), StatusCode::NO_CONTENT).await
}

pub(super) async fn complete(call: &Call, body: &[u8]) -> Result<Response> {
    let completion = COMPLETION.parse(body)?;
    let named: Vec<&Element> = completion.all("Part").collect();
    let (attributes, version) = match publish(call, &named).await {
        Err(error) if error.code == Code::NoSuchUpload => find_earlier_completion(call, &named).await?.ok_or(error)?,
        outcome => outcome?,
    };
    let checksum = attributes.digests.as_ref().and_then(|digests| digests.checksum.as_ref());
    let endpoint = call.caller.exchange.gateway.s3_url.as_deref().unwrap_or_default();
    let mut xml = Writer::new("CompleteMultipartUploadResult");
    xml.text("Bucket", call.bucket()).checksum(checksum, attributes.parts).checksum_type(checksum);
    xml.etag(&object::etag(&Default::default(), &attributes)).text("Key", call.key());
    xml.text("Location", format!("{endpoint}/{}/{}", call.address.bucket, encode_path(&call.address.key)));
    let version = object::version_header(attributes.versioned.then(|| version.to_string()));
    Ok((encryption_header(attributes.encrypted), version, xml).into_response())
}

/// Returns the attributes and the id of the new version.
async fn publish(call: &Call, named: &[&Element]) -> Result<(Attributes, u64)> {
    let uploaded = find(call, 0, PARTS_MAX).await?;
    let upload = uploaded.upload.unwrap_or_default();
    if !named.is_sorted_by(|left, right| left.number("PartNumber") < right.number("PartNumber")) {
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
fn find_uploaded_part<'a>(uploaded: &'a [wire::Part], named: &Element) -> Result<&'a wire::Part> {
    let number = named.number("PartNumber").unwrap_or(0);
    let part = uploaded.binary_search_by_key(&number, |part| part.number.into()).ok().and_then(|at| uploaded.get(at));
    let matches = |digests: &Digests| {
        let mut given = checksum::ELEMENTS.iter().filter_map(|(_, name)| named.text(name));
        let stored = digests.checksum.as_ref().map(|it| checksum::text(it, 0));
        part_md5(named) == digests.md5 && given.all(|it| it.is_empty() || Some(it) == stored.as_deref())
    };
    let wrong = || Error::new(Code::InvalidPart, format!("part {number} is missing, or has another ETag or checksum"));
    part.filter(|part| part.digests.as_ref().is_some_and(matches)).ok_or_else(wrong)
}

fn part_md5(named: &Element) -> Vec<u8> {
    named.text("ETag").and_then(|etag| hex::decode(etag).ok()).unwrap_or_default()
}

fn multipart_md5(named: &[&Element]) -> Vec<u8> {
    Md5::digest(named.iter().copied().flat_map(part_md5).collect::<Vec<_>>()).to_vec()
}

/// Computes the checksum of the object, and compares it with the one in the request.
fn checksum_of(call: &Call, of_upload: Option<Checksum>, parts: &[&wire::Part]) -> Result<Option<Checksum>> {
    let given = checksum::from_headers(call)?;
    let Some(kind) = of_upload.or(given.clone()) else { return Ok(None) };
    let computed = checksum::of_parts(&kind, parts.iter().copied())
        .ok_or_else(|| Error::request("a part has no such checksum"))?;
    if given.is_some_and(|given| given.algorithm != computed.algorithm || given.value != computed.value) {
        return Err(checksum::mismatch());
    }
    Ok(Some(computed))
}

/// Finds the result of an earlier request with the same parts, whose response the client may have missed (P4).
async fn find_earlier_completion(call: &Call, named: &[&Element]) -> Result<Option<(Attributes, u64)>> {
    let Ok(id @ 1..) = call.upload_id() else { return Ok(None) };
    let request =
        wire::GetObjectRequest { bucket: call.bucket(), key: call.key(), version: Some(id), ..Default::default() };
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
