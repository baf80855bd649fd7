//! The buckets service of a fake supernode. It records changes, and applies only the number of copies.

use std::sync::Arc;

use proto::buckets::v1 as wire;
use tonic::Request;

use super::world::{Answer, State, World, idempotency_key, refused};

pub(crate) struct Buckets(pub(crate) Arc<World>);

fn bucket(name: &str, copies: u32) -> wire::Bucket {
    let config = wire::BucketConfig { owner: Some(name.to_owned()), copies: Some(copies), ..Default::default() };
    wire::Bucket {
        name: name.to_owned(),
        config: Some(config),
        usage: Some(wire::Usage::default()),
        ..Default::default()
    }
}

#[tonic::async_trait]
impl wire::buckets_server::Buckets for Buckets {
    /// Lists the buckets of the accounts, one per page.
    async fn list_bucket_configs(
        &self,
        request: Request<wire::ListBucketConfigsRequest>,
    ) -> Answer<wire::ListBucketConfigsReply> {
        let wire::ListBucketConfigsRequest { name, page_token, .. } = request.into_inner();
        let list = |state: &mut State| {
            let position: usize = page_token.parse().unwrap_or(0);
            let wanted = state.accounts.iter().filter(|it| name.as_ref().is_none_or(|name| *name == it.user.name));
            let mut rest = wanted.skip(position);
            let buckets = Vec::from_iter(rest.next().map(|account| bucket(&account.user.name, account.copies)));
            let next_page_token = rest.next().map(|_| (position + 1).to_string()).unwrap_or_default();
            Ok(wire::ListBucketConfigsReply { buckets, next_page_token })
        };
        self.0.answer("list bucket configs", list).await
    }

    async fn configure_bucket(
        &self,
        request: Request<wire::ConfigureBucketRequest>,
    ) -> Answer<wire::ConfigureBucketReply> {
        let key = idempotency_key("configure bucket", request.metadata());
        let asked = request.into_inner();
        let record = |state: &mut State| {
            if asked.dry_run {
                return Ok(wire::ConfigureBucketReply { bucket: None });
            }
            let copies = asked.config.as_ref().and_then(|config| config.copies);
            if let Some((account, copies)) = state.account(&asked.name).ok().zip(copies) {
                account.copies = copies;
            }
            let bucket = Some(bucket(&asked.name, copies.unwrap_or(proto::COPIES_DEFAULT)));
            state.bucket_changes.push(asked);
            Ok(wire::ConfigureBucketReply { bucket })
        };
        self.0.answer("configure bucket", |state| state.deduplicate(Some(key), record)).await
    }

    refused! {
        set_path_quota(wire::SetPathQuotaRequest) -> wire::PathQuota;
        list_path_quotas(wire::ListPathQuotasRequest) -> wire::ListPathQuotasReply;
        get_room(wire::GetRoomRequest) -> wire::Room;
        list_snapshots(wire::ListSnapshotsRequest) -> wire::ListSnapshotsReply;
        change_snapshot(wire::ChangeSnapshotRequest) -> wire::ChangeSnapshotReply;
        diff_snapshots(wire::DiffSnapshotsRequest) -> wire::DiffSnapshotsReply;
    }
}
