//! Lost content in the terms of S3, which has no such state.
//!
//! Invariant (P14): no reply lets a client conclude that DBFS has a good copy of a lost object, because the client may
//! then delete its own.

use proto::metadata::{LOST, MODIFIED_NANOS, OF_CONTENT};
use proto::names::v1::Entry;
use proto::objects::v1::{Attributes, Digests};

use super::ObjectInfo;
use crate::s3::call::Call;
use crate::s3::error::{Code, Error, Result};

pub(in crate::s3) fn is_lost(entry: &Entry) -> bool {
    entry.metadata.contains_key(LOST)
}

pub(super) fn require_content(found: &ObjectInfo) -> Result<()> {
    if is_lost(&found.entry) {
        return Err(Error::new(Code::InvalidObjectState, "the content of the object is lost"));
    }
    Ok(())
}

/// Makes the object differ from its source in everything that sync tools compare. Leaving it out of a listing would
/// make them delete its last copy elsewhere, and readers never fetch a size of 0.
pub(in crate::s3) fn show_as_different(entry: &mut Entry, attributes: &mut Attributes) {
    entry.size += 1;
    entry.modified_wall_millis = 0;
    entry.metadata.retain(|key, _| key != MODIFIED_NANOS && !OF_CONTENT.contains(&key.as_str()));
    attributes.parts = 0;
    attributes.patch_digest.clear();
    attributes.digests = Some(Digests { md5: vec![0; 16].into(), checksum: None });
    if let Some(origin) = &mut attributes.origin {
        origin.etag.clear();
    }
}

/// A failed `If-None-Match` tells a writer that its content is stored already, so a lost object gets another error.
pub(in crate::s3) async fn explain_existence(call: &Call, error: Error) -> Error {
    call.object().await.ok().and_then(|found| require_content(&found).err()).unwrap_or(error)
}
