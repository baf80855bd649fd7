//! Lists keys, versions, unfinished multipart uploads and parts.

use common::ids::VersionId;
use proto::error::RpcError;
use proto::objects::{PARTS_MAX, tags_digest, v1 as wire};
use proto::rights::Rights;
use rusqlite::Connection;

use super::to_wire;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::core::refusal::Refusal;
use crate::model::access::{by_key, heirs};
use crate::model::names::history::SelectedVersion;
use crate::model::names::slot::Slot;
use crate::model::versions::extents::{self, Extent};
use crate::model::versions::multipart::{self, Multipart};
use crate::model::versions::version;
use crate::objects::read::list;

pub(crate) async fn objects(call: Call, request: wire::ListObjectsRequest) -> Result<wire::ListObjectsReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let query = move |tables: &Connection| {
        let caller = session.caller(tables)?;
        Ok((list::objects(tables, caller, &request)?, caller.is_unrestricted_admin()))
    };
    let ((objects, pager), may_import) = call.scan(query).await?;
    let objects = objects.into_iter().map(|mut object| {
        object.entry.metadata.retain(|entry| entry.key == proto::metadata::LOST);
        // The right to list does not reveal tags (P9).
        let shows_tags = may_import && object.attributes.origin.is_some();
        let tags_digest = if shows_tags { tags_digest(&object.attributes.tags) } else { 0 };
        (object.attributes.headers, object.attributes.tags) = Default::default();
        let object = if session.is_anonymous() { object.without_tags_and_locks() } else { object };
        wire::Object { tags_digest, ..to_wire(session, object) }
    });
    let (next_key, next_version) = pager.last;
    Ok(wire::ListObjectsReply {
        objects: objects.collect(),
        common_prefixes: pager.common_prefixes,
        truncated: pager.truncated,
        next_key,
        next_version,
    })
}

pub(crate) async fn multipart_uploads(
    call: Call,
    request: wire::ListMultipartUploadsRequest,
) -> Result<wire::ListMultipartUploadsReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let query = move |tables: &Connection| {
        let (uploads, pager) = list::multipart_uploads(tables, session.caller(tables)?, &request)?;
        let (next_key, next_id) = pager.last;
        Ok(wire::ListMultipartUploadsReply {
            uploads: uploads.into_iter().map(|upload| describe(tables, upload)).collect::<Result<_, _>>()?,
            common_prefixes: pager.common_prefixes,
            truncated: pager.truncated,
            next_key,
            next_id,
        })
    };
    call.scan(query).await
}

pub(crate) async fn parts(call: Call, request: wire::ListPartsRequest) -> Result<wire::ListPartsReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let wire::ListPartsRequest { bucket, key, id, completed, after_number, limit } = request;
    let query = move |tables: &Connection| {
        let (path, needs) = (by_key::key_path(&bucket, &key)?, if completed { Rights::READ } else { Rights::WRITE });
        let caller = session.caller(tables)?;
        let permit = by_key::authorize(tables, caller, &path, needs)?;
        let bucket = &permit.bucket;
        let (id, upload) = if completed {
            let selected =
                by_key::select_version(tables, caller, &permit, &Slot::of_key(tables, bucket, &key)?, Some(id))?;
            (selected.and_then(SelectedVersion::into_version).ok_or_else(|| Refusal::no_path(&path))?.id, None)
        } else {
            (VersionId::new(id), Some(describe(tables, multipart::find(tables, bucket.id, &key, id)?)?))
        };
        let limit = limit.min(PARTS_MAX);
        let mut extents = extents::after(tables, id, after_number, limit + 1)?.into_iter();
        let parts = extents.by_ref().take(limit as usize).map(|extent| part(tables, extent));
        Ok(wire::ListPartsReply {
            parts: parts.collect::<Result<_, _>>()?,
            truncated: extents.next().is_some(),
            upload,
        })
    };
    if limit <= 1 { call.read(query).await } else { call.scan(query).await }
}

fn part(tables: &Connection, extent: Extent) -> rusqlite::Result<wire::Part> {
    let row = version::referenced(tables, extent.blob)?;
    Ok(wire::Part {
        number: extent.number,
        version: row.id.get(),
        size: row.size_bytes,
        offset: extent.start_bytes,
        modified_wall_millis: row.modified_wall_millis,
        digests: row.attributes().digests,
    })
}

fn describe(tables: &Connection, upload: Multipart) -> rusqlite::Result<wire::MultipartUpload> {
    let attributes = upload.metadata.0.attributes.unwrap_or_default();
    Ok(wire::MultipartUpload {
        multipart_id: upload.id.get(),
        key: upload.key,
        owner: heirs::owner_name(tables, upload.user)?.unwrap_or_default(),
        created_wall_millis: upload.created_wall_millis,
        checksum: attributes.digests.and_then(|digests| digests.checksum),
        encrypted: attributes.encrypted,
        origin: attributes.origin.map(|origin| *origin),
    })
}
