//! Reads what S3 knows about a file, so that a write by path can keep it (P13).

use common::ids::VersionId;
use common::path::RemotePath;
use proto::error::ErrorCode;
use proto::objects::v1 as wire;

use crate::error::Error;
use crate::routing::{CallSpec, Router};

/// The key and the attributes of the file at `path`. Returns `None` below feature level 13, where an upload by path
/// cannot carry them.
pub(crate) async fn describe(
    router: &Router,
    path: &RemotePath,
    version: Option<VersionId>,
) -> Result<Option<wire::Object>, Error> {
    let request =
        wire::GetObjectRequest { path: path.to_string(), version: version.map(VersionId::get), ..Default::default() };
    match router.ask(CallSpec::any("get object", router.supernodes()), request).await {
        Ok(reply) => Ok(reply.object),
        Err(error) if matches!(error.error_code(), ErrorCode::FeatureLevel | ErrorCode::Path) => Ok(None),
        Err(error) => Err(error),
    }
}
