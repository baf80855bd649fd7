//! The objects service of a fake supernode. Every file has its path as its key, and no attributes.

use std::sync::Arc;

use proto::objects::{key_of_path, v1 as wire};
use tonic::{Request, Response};

use super::world::{Answer, World, refused};

pub(crate) struct Objects(pub(crate) Arc<World>);

#[tonic::async_trait]
impl wire::objects_server::Objects for Objects {
    async fn get_object(&self, request: Request<wire::GetObjectRequest>) -> Answer<wire::GetObjectReply> {
        let asked = request.into_inner();
        let entry = Some(self.0.state().entry_of(&asked.path, asked.version)?);
        let object = wire::Object { key: key_of_path(&crate::path(&asked.path)), entry, ..Default::default() };
        Ok(Response::new(wire::GetObjectReply { object: Some(object), ..Default::default() }))
    }

    refused! {
        authenticate(wire::AuthenticateRequest) -> wire::AuthenticateReply;
        get_cors_rules(wire::GetCorsRulesRequest) -> wire::CorsRules;
        get_bucket_settings(wire::GetBucketSettingsRequest) -> wire::GetBucketSettingsReply;
        batch_get_object(wire::BatchGetObjectRequest) -> wire::BatchGetObjectReply;
        list_objects(wire::ListObjectsRequest) -> wire::ListObjectsReply;
        list_multipart_uploads(wire::ListMultipartUploadsRequest) -> wire::ListMultipartUploadsReply;
        list_parts(wire::ListPartsRequest) -> wire::ListPartsReply;
        find_import(wire::FindImportRequest) -> wire::FindImportReply;
        change_objects(wire::ChangeObjectsRequest) -> wire::ChangeObjectsReply;
    }
}
