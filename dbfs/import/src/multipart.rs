//! Copies a multipart object with its original part boundaries, on which its ETag and its checksum depend.
//!
//! An interrupted run leaves its multipart uploads open. The next run keeps their parts, and finally aborts the uploads
//! that it has not completed.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use common::task;
use futures::future::ready;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use proto::error::ErrorCode;
use proto::objects::v1::change::Action;
use proto::objects::v1::{
    Checksum, ChecksumAlgorithm, Description, ListMultipartUploadsRequest, ListPartsRequest, Origin, Part,
};
use proto::objects::{PAGE_ITEMS_MAX, PARTS_MAX};
use s3_client::source::{self, Listed, Portion};
use tokio::task::JoinSet;

use super::content::{Staged, Target, memory_bytes};
use super::error::{Error, with_failover};
use super::session::Session;
use super::verify::parts_of_etag;

/// For each version.
const PARTS_IN_FLIGHT_MAX: u16 = 8;
/// The number of a key's uploads among which the upload of an earlier run is searched.
const UPLOADS_SEARCHED_MAX: u32 = 64;

/// The byte range of each part.
pub(super) struct Layout(Vec<Range<u64>>);

impl Layout {
    /// Returns `None` if the version has no parts, or if the source does not reveal them.
    pub(super) async fn read(session: &Session, listed: &Listed) -> Result<Option<Self>, Error> {
        let Some(count @ 1..) = parts_of_etag(&listed.etag) else { return Ok(None) };
        // The last part is the remainder. MinIO refuses to describe it if it is empty.
        let heads = stream::iter(1..count.max(2)).map(|number| session.source.head(listed, Some(number)));
        let mut heads = heads.buffered(parts_in_flight(session)).boxed();
        let mut ranges = Vec::new();
        let mut offset = 0_u64;
        loop {
            match heads.try_next().await {
                Ok(Some(head)) if head.parts == Some(count) => {
                    let end = offset.saturating_add(head.range.end - head.range.start);
                    ranges.push(offset..end);
                    offset = end;
                }
                Ok(None) => break,
                Ok(Some(_)) | Err(source::Error::Refused(_) | source::Error::Unsupported(_)) => return Ok(None),
                Err(error) => return Err(error.into()),
            }
        }
        if count > 1 && offset <= listed.size {
            ranges.push(offset..listed.size);
            offset = listed.size;
        }
        Ok((offset == listed.size).then_some(Self(ranges)))
    }
}

fn parts_in_flight(session: &Session) -> usize {
    PARTS_IN_FLIGHT_MAX.min(session.options.jobs).into()
}

/// A multipart upload that has all its parts.
pub(super) struct Upload {
    pub(super) id: u64,
    pub(super) parts: Vec<Part>,
    pub(super) is_resumed: bool,
}

pub(super) async fn upload(
    session: &Arc<Session>,
    listed: &Listed,
    layout: Layout,
    description: Description,
    checksum: Option<&Checksum>,
) -> Result<Upload, Error> {
    let earlier = find_upload(session, listed).await?;
    let (id, mut kept) = match earlier {
        Some(id) => (id, list_parts(session, listed, id).await?),
        None => (session.change(&listed.key, Action::ImportMultipart(description)).await?, BTreeMap::new()),
    };
    let algorithm = checksum.map(Checksum::algorithm);
    let mut parts = Vec::new();
    let mut tasks = JoinSet::new();
    for (number, range) in (1..).zip(layout.0) {
        let size = range.end - range.start;
        if let Some(part) = kept.remove(&number).filter(|part| part.size == size) {
            session.report.add_progress(size);
            parts.push(part);
            continue;
        }
        let part = Part { number, size, offset: range.start, ..Part::default() };
        tasks.spawn(task::boxed(copy_part(Arc::clone(session), listed.clone(), id, part, algorithm)));
        if tasks.len() >= parts_in_flight(session)
            && let Some(ended) = tasks.join_next().await
        {
            parts.push(ended??);
        }
    }
    while let Some(ended) = tasks.join_next().await {
        parts.push(ended??);
    }
    parts.sort_by_key(|part| part.number);
    Ok(Upload { id, parts, is_resumed: earlier.is_some() })
}

/// Returns `part` with its version and its digests.
async fn copy_part(
    session: Arc<Session>,
    listed: Listed,
    upload: u64,
    part: Part,
    algorithm: Option<ChecksumAlgorithm>,
) -> Result<Part, Error> {
    let _memory = session.budgets.streams.reserve(memory_bytes(part.size)).await;
    with_failover(|| Box::pin(send_part(&session, &listed, upload, part.clone(), algorithm))).await
}

async fn send_part(
    session: &Session,
    listed: &Listed,
    upload: u64,
    part: Part,
    algorithm: Option<ChecksumAlgorithm>,
) -> Result<Part, Error> {
    let target = Target::of_part(session, listed, upload, part.number)?;
    let staged = if part.size == 0 {
        Staged::empty(algorithm, target).await?
    } else {
        let (_, download) = session.source.get(listed, Portion::Range(part.offset..part.offset + part.size)).await?;
        Staged::receive(session, download, part.size, algorithm, ready(Ok(target)).boxed()).await?
    };
    let digests = Some(staged.digests.clone());
    Ok(Part { version: staged.publish(session).await?, digests, ..part })
}

async fn find_upload(session: &Session, listed: &Listed) -> Result<Option<u64>, Error> {
    let key = session.mapping.key(&listed.key);
    let request = ListMultipartUploadsRequest {
        bucket: session.mapping.bucket.clone(),
        prefix: key.clone(),
        limit: UPLOADS_SEARCHED_MAX,
        ..ListMultipartUploadsRequest::default()
    };
    let uploads = session.client.objects().list_multipart_uploads(request).await?.uploads;
    let wanted = session.origin(listed, None);
    let is_wanted = |origin: &Origin| Origin { key_digest: 0, ..origin.clone() } == wanted;
    let found = uploads.iter().find(|upload| upload.key == key && upload.origin.as_ref().is_some_and(is_wanted));
    Ok(found.map(|upload| upload.multipart_id))
}

async fn list_parts(session: &Session, listed: &Listed, id: u64) -> Result<BTreeMap<u32, Part>, Error> {
    let request = ListPartsRequest {
        bucket: session.mapping.bucket.clone(),
        key: session.mapping.key(&listed.key),
        id,
        limit: PARTS_MAX,
        ..ListPartsRequest::default()
    };
    let parts = session.client.objects().list_parts(request).await?.parts;
    Ok(parts.into_iter().map(|part| (part.number, part)).collect())
}

/// Aborts the unfinished uploads of all imports from this source.
pub(super) async fn abort_leftovers(session: &Session) -> Result<(), client::Error> {
    let mut request = ListMultipartUploadsRequest {
        bucket: session.mapping.bucket.clone(),
        prefix: session.mapping.prefix.clone(),
        limit: PAGE_ITEMS_MAX,
        ..ListMultipartUploadsRequest::default()
    };
    loop {
        let page = session.client.objects().list_multipart_uploads(request.clone()).await?;
        for upload in page.uploads {
            let source_key = session.mapping.source_key(&upload.key);
            if upload.origin.is_some_and(|origin| origin.source == session.fingerprint(&source_key))
                && let Err(error) = session.change(&source_key, Action::AbortMultipart(upload.multipart_id)).await
                && error.error_code() != ErrorCode::MultipartNotFound
            {
                return Err(error);
            }
        }
        if !page.truncated {
            return Ok(());
        }
        request.after_key = page.next_key;
        request.after_id = page.next_id;
    }
}
