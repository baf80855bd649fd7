//! Makes an update keep the S3 attributes of its file (P13).
//!
//! The supernodes copy the headers and tags when they publish the update. Only the client can compute the new MD5, with
//! which S3 clients detect the change.

use std::sync::Arc;

use common::error::Kind;
use common::path::RemotePath;
use md5::{Digest, Md5};
use proto::error::ErrorCode;
use proto::metadata::S3_MD5;
use proto::objects::Purpose;
use proto::objects::v1::{Attributes, Digests, FileUpdate, Object};

use super::source::repeatable::SeekableSource;
use crate::buffer::{BufferPool, FRAME_BYTES};
use crate::describe::describe;
use crate::error::Error;
use crate::routing::Router;
use crate::task::run_blocking;

/// The bytes that are hashed between two chances to cancel the upload.
const HASH_STEP_BYTES: u64 = 32 << 20;

/// The purpose of an update of the file at `path`. Returns `None` if the caller has `given` another kind of purpose, or
/// if there is no file that the caller can read.
pub(super) async fn announce(
    router: &Router,
    path: &RemotePath,
    given: Option<&Purpose>,
    source: Option<Arc<SeekableSource>>,
) -> Result<Option<Box<Purpose>>, Error> {
    let mut update = match given {
        None => FileUpdate::default(),
        Some(Purpose::Update(update)) => update.clone(),
        Some(_) => return Ok(None),
    };
    let current = match describe(router, path, None).await {
        Err(error) if matches!(error.kind(), Kind::NotFound | Kind::Denied | Kind::Conflict) => return Ok(None),
        // The upload reports an invalid path itself.
        Err(error) if error.error_code() == ErrorCode::Path => return Ok(None),
        described => described?,
    };
    if let Some(source) = source.filter(|_| has_md5(&current)) {
        let (md5, blake3) = hash(source).await?;
        update.digests = Some(Digests { md5: md5.finalize().to_vec().into(), checksum: None });
        update.digest = blake3.finalize().as_bytes().to_vec().into();
    }
    Ok(Some(Box::new(Purpose::Update(update))))
}

/// Whether S3 clients can read the MD5 of the whole content.
fn has_md5(object: &Object) -> bool {
    let is_etag = |it: &Attributes| it.parts == 0 && it.digests.as_ref().is_some_and(|digests| !digests.md5.is_empty());
    object.attributes.as_ref().is_some_and(is_etag)
        || object.entry.as_ref().is_some_and(|entry| entry.metadata.contains_key(S3_MD5))
}

/// Computes both digests from the same bytes, so that the supernodes can drop the MD5 of a file that changes later.
async fn hash(source: Arc<SeekableSource>) -> Result<(Md5, blake3::Hasher), Error> {
    let (size, mut hashers) = (source.size(), (Md5::new(), blake3::Hasher::new()));
    for start in (0..size).step_by(HASH_STEP_BYTES as usize) {
        let source = Arc::clone(&source);
        let step = move || {
            let (mut hashers, buffers, end) = (hashers, BufferPool::default(), size.min(start + HASH_STEP_BYTES));
            for offset in (start..end).step_by(FRAME_BYTES) {
                let frame = source.read_frame(offset, (end - offset) as usize, &buffers)?;
                hashers.0.update(&frame);
                hashers.1.update(&frame);
            }
            Ok(hashers)
        };
        hashers = run_blocking(step).await?;
    }
    Ok(hashers)
}
