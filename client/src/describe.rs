//! Reads what S3 knows about a file, so that a write by path can keep it (P13).

use common::ids::VersionId;
use common::path::RemotePath;
use proto::objects::v1 as wire;

use crate::error::Error;
use crate::routing::{CallSpec, Router};

/// The key and the attributes of the file at `path`.
pub(crate) async fn describe(
    router: &Router,
    path: &RemotePath,
    version: Option<VersionId>,
) -> Result<wire::Object, Error> {
    get(router, build_request(path, version)).await
}

/// Like [`describe`], for a file of which the caller is going to upload a copy. Refuses an incomplete file (P15).
pub(crate) async fn describe_source(
    router: &Router,
    path: &RemotePath,
    version: Option<VersionId>,
) -> Result<wire::Object, Error> {
    get(router, wire::GetObjectRequest { for_copy: true, ..build_request(path, version) }).await
}

fn build_request(path: &RemotePath, version: Option<VersionId>) -> wire::GetObjectRequest {
    wire::GetObjectRequest { path: path.to_string(), version: version.map(VersionId::get), ..Default::default() }
}

async fn get(router: &Router, request: wire::GetObjectRequest) -> Result<wire::Object, Error> {
    let reply = router.ask(CallSpec::any("get object", router.supernodes()), request).await?;
    reply.object.ok_or_else(|| Error::protocol("a reply without an object"))
}
