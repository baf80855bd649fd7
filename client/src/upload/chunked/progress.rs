//! Stores the progress of a resumable upload on the supernodes, so that any gateway can continue the upload.

use std::collections::BTreeMap;

use bytes::Bytes;
use common::error::Kind;
use common::ids::UploadId;
use proto::access::v1 as wire;

use crate::error::Error;
use crate::routing::{Call, CallSpec, Router, decode};

/// The stored progress of an upload. The supernodes do not interpret it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct UploadProgress {
    /// The `to_offset` of the latest call to [`crate::handles::Uploads::save_progress`].
    pub offset: u64,
    /// The `header` of the first call to [`crate::handles::Uploads::save_progress`].
    pub header: Bytes,
    /// The parts by index. They are deleted when the upload ends.
    pub parts: BTreeMap<u32, Bytes>,
}

/// Implements [`crate::handles::Uploads::save_progress`].
pub(crate) async fn save(
    router: &Router,
    upload: UploadId,
    from_offset: u64,
    to_offset: u64,
    header: Bytes,
    parts: Vec<(u32, Bytes)>,
) -> Result<(), Error> {
    let parts = parts.into_iter().map(|(index, content)| wire::ProgressPart { index, content }).collect();
    let request = wire::SaveUploadProgressRequest { upload_id: upload.get(), from_offset, to_offset, header, parts };
    let call = Call::new(CallSpec::leader("save upload progress", router.supernodes()), request);
    decode::<wire::SaveUploadProgressRequest>(router.call_with_new_key(call)).await.map(drop)
}

/// The saved offset of `upload`; `None` if nothing was saved.
pub(super) async fn load_offset(router: &Router, upload: UploadId) -> Result<Option<u64>, Error> {
    match load(router, upload, u32::MAX).await {
        Ok(saved) => Ok(Some(saved.offset)),
        Err(error) if error.kind() == Kind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Implements [`crate::handles::Uploads::load_progress`].
pub(crate) async fn load(router: &Router, upload: UploadId, first_part: u32) -> Result<UploadProgress, Error> {
    let mut request = wire::LoadUploadProgressRequest { upload_id: upload.get(), first_part, if_offset: None };
    let mut parts = BTreeMap::new();
    loop {
        let page = router.ask(CallSpec::any("load upload progress", router.supernodes()), request).await?;
        parts.extend(page.parts.into_iter().map(|part| (part.index, part.content)));
        match page.next_part {
            None => return Ok(UploadProgress { offset: page.offset, header: page.header, parts }),
            Some(next) if next > request.first_part => {
                (request.first_part, request.if_offset) = (next, Some(page.offset))
            }
            Some(_) => return Err(Error::protocol("a page of upload progress that does not advance")),
        }
    }
}
