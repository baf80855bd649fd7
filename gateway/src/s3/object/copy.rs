//! CopyObject. Within a bucket the copy shares the source's content. Between buckets the bytes pass through the
//! gateway.

use std::ops::Range;

use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use client::upload::FAILOVERS_MAX;
use futures::{StreamExt, TryStreamExt};
use proto::metadata::{CONTENT_TYPE, for_copy};
use proto::objects::PARTS_MAX;
use proto::objects::v1::change::Action;
use proto::objects::v1::{
    Change, Checksum, CopyObject, Description, Digests, GetObjectRequest, ListPartsRequest, Pair, VersioningState,
};
use tokio::sync::Semaphore;

use super::put::publish;
use super::{Content, ObjectInfo, StoredObject, WriteMode, conditions, description, get, metadata_keys, set_header};
use crate::s3::address::{decode, parse_query};
use crate::s3::body::{ExpectedDigests, Hashing, Payload, Pieces, checksum};
use crate::s3::call::{Call, parse_version};
use crate::s3::error::{Code, Error, Result};
use crate::s3::operations::Operation;
use crate::s3::xml::write::Writer;

const WINDOW_BYTES: u64 = 4 << 20;
/// Limit on how many times a copy restarts because its source was replaced and released after the lookup.
const RESTARTS_MAX: u32 = 10;
/// From this restart on, the lookup also resolves the content, which stays readable while appends supersede the source.
const RESOLVING_RESTART_MIN: u32 = 3;

/// The version that the header `x-amz-copy-source` names.
pub(in crate::s3) struct CopySource {
    request: GetObjectRequest,
    pub(in crate::s3) found: ObjectInfo,
}

impl CopySource {
    /// Runs `copy` on the source. Starts again if that fails because another version has replaced the source, or
    /// because the cluster of the copy has failed.
    pub(in crate::s3) async fn with_current<Fut: Future<Output = Result<Response>>>(
        call: &Call,
        copy: impl Fn(Self) -> Fut,
    ) -> Result<Response> {
        let mut source = Self::find(call, None).await?;
        let mut failovers = 0;
        for restart in 1..=RESTARTS_MAX {
            let version = source.found.entry.version;
            let error = match copy(source).await {
                Err(error) if matches!(error.code, Code::NoSuchKey | Code::NoSuchVersion) => error,
                Err(error) if error.is_cluster_unreachable => {
                    if failovers == FAILOVERS_MAX || !call.early_headers.withdraw_version() {
                        return Err(error);
                    }
                    failovers += 1;
                    source = Self::find(call, None).await?;
                    continue;
                }
                outcome => return outcome,
            };
            source = Self::find(call, (restart >= RESOLVING_RESTART_MIN).then_some(0)).await?;
            if source.found.entry.version == version {
                return Err(error);
            }
        }
        Err(Error::new(Code::SlowDown, "the source is being replaced too often"))
    }

    /// Finds the source, and checks the conditions on it.
    async fn find(call: &Call, read_offset: Option<u64>) -> Result<Self> {
        let request = parse_source(call.header("x-amz-copy-source").unwrap_or_default())?;
        let lookup = GetObjectRequest { read_offset, for_copy: read_offset.is_some(), ..request.clone() };
        let found = ObjectInfo::get(call, lookup).await;
        let found = found.map_err(|error| error.recode(Code::MethodNotAllowed, Code::InvalidRequest))?;
        conditions::check_copy_source(call, &found)?;
        Ok(Self { request, found })
    }

    /// Starts to read `range` of the source.
    pub(in crate::s3) async fn read(&self, call: &Call, range: Range<u64>) -> Result<Payload> {
        Ok(Payload::plain(Some(range.end - range.start), self.read_pieces(call, range).await?))
    }

    async fn read_pieces(&self, call: &Call, range: Range<u64>) -> Result<Pieces> {
        let (version, read_offset) = (Some(self.found.entry.version), Some(range.start));
        // The path also finds a version that has gone to the trash since the lookup.
        let path = self.found.entry.path.clone();
        let request = GetObjectRequest { version, read_offset, path, for_copy: true, ..self.request.clone() };
        let content = match &self.found.content {
            Some(content) => content.clone(),
            None => ObjectInfo::get(call, request).await?.content.unwrap_or_default(),
        };
        let pieces = get::read(call, content, range, WINDOW_BYTES).await?.into_data_stream();
        Ok(pieces.map_err(Error::internal).boxed())
    }

    /// The digests of a copy that shares the content. As in S3, its checksum is that of the whole content.
    async fn digests_of_copy(&self, call: &Call, streams: &Semaphore) -> Result<Option<Digests>> {
        let ObjectInfo { entry, attributes, .. } = &self.found;
        let Some(of_parts) = self.found.checksum().filter(|it| it.composite) else { return Ok(None) };
        let mut checksum = self.combine_crcs(call, of_parts).await?;
        if checksum.is_none() {
            let _permit = streams.acquire().await.map_err(Error::internal)?;
            let mut hashing = Hashing::new(false, Some(of_parts.algorithm()));
            let mut pieces = self.read_pieces(call, 0..entry.size).await?;
            while let Some(piece) = pieces.try_next().await? {
                hashing.update(piece).await?;
            }
            checksum = hashing.finish().await?.0.checksum;
        }
        Ok(attributes.digests.clone().map(|digests| Digests { checksum, ..digests }))
    }

    /// `None` unless every part has a CRC like `kind`.
    async fn combine_crcs(&self, call: &Call, kind: &Checksum) -> Result<Option<Checksum>> {
        if !checksum::is_combinable(kind.algorithm()) {
            return Ok(None);
        }
        let request = ListPartsRequest {
            bucket: self.request.bucket.clone(),
            key: self.request.key.clone(),
            id: self.found.entry.version,
            completed: true,
            after_number: 0,
            limit: PARTS_MAX,
        };
        let parts = call.caller.objects().list_parts(request).await?.parts;
        let whole = Checksum { composite: false, ..kind.clone() };
        Ok(checksum::of_parts(&whole, &parts).filter(|_| parts.len() == self.found.attributes.parts as usize))
    }

    /// Announces the response headers of a copy that may take long.
    pub(in crate::s3) fn announce(&self, call: &Call, encrypted: bool, is_versioned: bool) {
        let stored = StoredObject { digests: Default::default(), version_id: None, encrypted };
        call.early_headers.announce(self.headers(&stored), is_versioned);
    }

    /// The response headers for a completed copy. `stored` is the new object.
    pub(in crate::s3) fn headers(&self, stored: &StoredObject) -> HeaderMap {
        let mut headers =
            StoredObject { digests: Default::default(), version_id: stored.version_id.clone(), ..*stored }.headers();
        headers.remove("etag");
        if let Some(id) = self.found.version_id() {
            set_header(&mut headers, "x-amz-copy-source-version-id", id);
        }
        headers
    }
}

/// Parses the header `x-amz-copy-source`.
pub(in crate::s3) fn parse_source(text: &str) -> Result<GetObjectRequest> {
    let (path, query) = text.split_once('?').unwrap_or((text, ""));
    let path = decode(path)?;
    let names = path.strip_prefix('/').unwrap_or(&path).split_once('/').filter(|(_, key)| !key.is_empty());
    let (bucket, key) = names.ok_or_else(|| Error::argument("x-amz-copy-source must be BUCKET/KEY"))?;
    let id = parse_query(query)?.into_iter().find(|(name, _)| name == "versionId").map(|(_, id)| id);
    let version = id.as_deref().map(parse_version).transpose()?;
    let version_id = id.unwrap_or_default();
    Ok(GetObjectRequest { bucket: bucket.to_owned(), key: key.to_owned(), version, version_id, ..Default::default() })
}

pub(in crate::s3) async fn copy(call: &Call, streams: &Semaphore) -> Result<Response> {
    let (description, settings) = description::from_request(call).await?;
    CopySource::with_current(call, |source| {
        copy_version(call, streams, source, description.clone(), WriteMode::new(&settings, Operation::CopyObject))
    })
    .await
}

async fn copy_version(
    call: &Call,
    streams: &Semaphore,
    source: CopySource,
    mut description: Description,
    mode: WriteMode,
) -> Result<Response> {
    inherit(call, &source, &mut description)?;
    let ObjectInfo { entry, attributes, .. } = &source.found;
    let kept_algorithm = source.found.checksum().map(|it| it.algorithm());
    let algorithm = checksum::requested_algorithm(call)?.or(kept_algorithm);
    let encrypted = description.attributes.as_ref().is_some_and(|it| it.encrypted);
    let can_share = source.request.bucket == call.address.bucket && source.found.content.is_none();
    let (stored, etag, parts, modified) = if can_share && algorithm == kept_algorithm {
        let digests = source.digests_of_copy(call, streams).await?;
        description.attributes.get_or_insert_default().digests.clone_from(&digests);
        let copy = CopyObject {
            source_key: source.request.key.clone(),
            source_version: entry.version,
            description: Some(description),
        };
        let condition = conditions::for_write(call).await?;
        let change = Change { condition: Some(condition.into()), ..call.build_change(Action::CopyObject(copy))? };
        let outcome = call.caller.objects().change(change).await?;
        let version_id = outcome.versioned.then(|| outcome.version.to_string());
        let stored = StoredObject {
            digests: digests.or_else(|| attributes.digests.clone()).unwrap_or_default(),
            version_id,
            encrypted,
        };
        (stored, source.found.etag(), attributes.parts, outcome.modified_wall_millis)
    } else {
        source.announce(call, encrypted, mode.versioning == VersioningState::Enabled);
        let _permit = streams.acquire().await.map_err(Error::internal)?;
        let condition = conditions::for_write(call).await?;
        let payload = source.read(call, 0..entry.size).await?;
        let content = Content::receive(call, payload, ExpectedDigests::compute_only(algorithm)).await?;
        let stored = publish(call, description, mode, condition, content).await?;
        let etag = stored.etag();
        (stored, etag, 0, call.caller.exchange.gateway.seams.clock.wall().as_millis())
    };
    let (mut xml, checksum) = (Writer::without_namespace("CopyObjectResult"), stored.digests.checksum.as_ref());
    xml.checksum(checksum, parts).checksum_type(checksum).etag(&etag).time("LastModified", modified);
    Ok((source.headers(&stored), xml).into_response())
}

/// Takes the metadata and the tags from the source, unless the request replaces them.
fn inherit(call: &Call, source: &CopySource, description: &mut Description) -> Result<()> {
    let replaces = |header| match call.header(header) {
        None | Some("COPY") => Ok(false),
        Some("REPLACE") => Ok(true),
        Some(_) => Err(Error::argument(format!("{header} must be COPY or REPLACE"))),
    };
    let (CopySource { request, found }, attributes) = (source, description.attributes.get_or_insert_default());
    let is_itself = request.bucket == call.address.bucket && request.key == call.address.key;
    let metadata = if replaces("x-amz-metadata-directive")? {
        let mut sent = description.metadata.iter().map(|pair| (pair.name.clone(), pair.value.clone())).collect();
        metadata_keys::keep_from_source(&mut sent, &found.entry.metadata, is_itself);
        sent
    } else {
        let changes = ["x-amz-storage-class", "x-amz-checksum-algorithm", crate::s3::guard::ENCRYPTION];
        if is_itself && request.version.is_none() && !changes.iter().any(|name| call.headers.contains_key(*name)) {
            return Err(Error::request("a copy of an object to itself must change its metadata"));
        }
        attributes.headers.clone_from(&found.attributes.headers);
        if attributes.headers.iter().all(|header| header.name != CONTENT_TYPE) {
            attributes.headers.extend(description::implied_content_type(found).map(|it| Pair::new(CONTENT_TYPE, it)));
        }
        for_copy(found.entry.metadata.clone())
    };
    description.metadata = metadata.into_iter().map(|(name, value)| Pair::new(name, value)).collect();
    if !replaces("x-amz-tagging-directive")? {
        attributes.tags.clone_from(&found.attributes.tags);
    }
    Ok(())
}
