//! The buckets service of a fake supernode. It records changes but does not apply them.

use std::sync::Arc;

use proto::buckets::v1 as wire;
use tonic::{Request, Response, Status};

use super::world::{State, World};

type Answer<T> = Result<Response<T>, Status>;

pub(crate) struct Buckets(pub(crate) Arc<World>);

impl Buckets {
    fn require_service(&self) -> Result<(), Status> {
        self.0.state().bucket_changes.as_ref().map(drop).ok_or_else(|| Status::unimplemented(""))
    }
}

fn bucket(name: &str) -> wire::Bucket {
    let config = wire::BucketConfig { owner: Some("me".to_owned()), copies: Some(2), ..Default::default() };
    wire::Bucket {
        name: name.to_owned(),
        config: Some(config),
        usage: Some(wire::Usage::default()),
        ..Default::default()
    }
}

#[tonic::async_trait]
impl wire::buckets_server::Buckets for Buckets {
    /// Lists `me` and `second`, one per page.
    async fn list_bucket_configs(
        &self,
        request: Request<wire::ListBucketConfigsRequest>,
    ) -> Answer<wire::ListBucketConfigsReply> {
        self.require_service()?;
        let (name, next) = if request.get_ref().page_token.is_empty() { ("me", "next") } else { ("second", "") };
        let page = wire::ListBucketConfigsReply { buckets: vec![bucket(name)], next_page_token: next.to_owned() };
        self.0.answer("list bucket configs", |_| Ok(page)).await
    }

    async fn list_snapshots(&self, _: Request<wire::ListSnapshotsRequest>) -> Answer<wire::ListSnapshotsReply> {
        Err(Status::unimplemented("as at an older supernode"))
    }

    async fn change_snapshot(&self, _: Request<wire::ChangeSnapshotRequest>) -> Answer<wire::ChangeSnapshotReply> {
        Err(Status::unimplemented("as at an older supernode"))
    }

    async fn diff_snapshots(&self, _: Request<wire::DiffSnapshotsRequest>) -> Answer<wire::DiffSnapshotsReply> {
        Err(Status::unimplemented("as at an older supernode"))
    }

    async fn configure_bucket(
        &self,
        request: Request<wire::ConfigureBucketRequest>,
    ) -> Answer<wire::ConfigureBucketReply> {
        self.require_service()?;
        let asked = request.into_inner();
        let record = |state: &mut State| {
            let bucket = (!asked.dry_run).then(|| bucket(&asked.name));
            state.bucket_changes.get_or_insert_default().extend(Some(asked).filter(|asked| !asked.dry_run));
            Ok(wire::ConfigureBucketReply { bucket })
        };
        self.0.answer("configure bucket", record).await
    }
}
