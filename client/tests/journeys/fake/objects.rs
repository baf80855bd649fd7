//! The objects service of a fake supernode. Every file has its path as its key, and no attributes.

use std::sync::Arc;

use proto::objects::{key_of_path, v1 as wire};
use tonic::{Request, Response, Status};

use super::world::{Answer, World};

pub(crate) struct Objects(pub(crate) Arc<World>);

/// Implements the service. The calls passed to the macro are refused.
macro_rules! service {
    ($($call:ident($request:ident) -> $reply:ident;)*) => {
        #[tonic::async_trait]
        impl wire::objects_server::Objects for Objects {
            async fn get_object(&self, request: Request<wire::GetObjectRequest>) -> Answer<wire::GetObjectReply> {
                let asked = request.into_inner();
                let entry = Some(self.0.state().entry_of(&asked.path, asked.version)?);
                let object = wire::Object { key: key_of_path(&crate::path(&asked.path)), entry, ..Default::default() };
                Ok(Response::new(wire::GetObjectReply { object: Some(object), ..Default::default() }))
            }

            $(async fn $call(&self, _: Request<wire::$request>) -> Answer<wire::$reply> {
                Err(Status::unimplemented(""))
            })*
        }
    };
}

service! {
    authenticate(AuthenticateRequest) -> AuthenticateReply;
    get_cors_rules(GetCorsRulesRequest) -> CorsRules;
    get_bucket_settings(GetBucketSettingsRequest) -> GetBucketSettingsReply;
    batch_get_object(BatchGetObjectRequest) -> BatchGetObjectReply;
    list_objects(ListObjectsRequest) -> ListObjectsReply;
    list_multipart_uploads(ListMultipartUploadsRequest) -> ListMultipartUploadsReply;
    list_parts(ListPartsRequest) -> ListPartsReply;
    find_import(FindImportRequest) -> FindImportReply;
    change_objects(ChangeObjectsRequest) -> ChangeObjectsReply;
}
