//! Creates, finds and deletes buckets.

pub(super) mod lifecycle;
pub(super) mod settings;

use client::names::ListOptions;
use common::path::RemotePath;
use proto::objects::v1::CreateBucket;
use proto::objects::v1::change::Action;
use s3s::{S3ErrorCode as Code, dto};

use super::call::Call;
use super::error::{Error, Result};
use super::object::{owner, timestamp};

/// S3 reports this region as an empty location.
const DEFAULT_REGION: &str = "us-east-1";

fn region(call: &Call) -> String {
    call.caller.exchange.gateway.config.s3.region.clone()
}

pub(super) async fn list(call: &Call, input: dto::ListBucketsInput) -> Result<dto::ListBucketsOutput> {
    let options = ListOptions { prefix: input.prefix.clone().unwrap_or_default(), ..ListOptions::default() };
    let entries = call.caller.list(&RemotePath::root(), options).all().await?;
    let after = input.continuation_token.unwrap_or_default();
    let mut rest = entries.iter().filter(|entry| entry.path.name() > Some(&after)).map(|entry| dto::Bucket {
        name: entry.path.name().map(str::to_owned),
        creation_date: Some(timestamp(entry.modified.as_millis())),
        bucket_region: Some(region(call)),
    });
    let buckets: Vec<_> = rest.by_ref().take(input.max_buckets.map_or(usize::MAX, |max| max.max(1) as usize)).collect();
    Ok(dto::ListBucketsOutput {
        continuation_token: rest.next().and(buckets.last()).and_then(|last| last.name.clone()),
        buckets: Some(buckets),
        owner: Some(owner(&call.caller.user.name)),
        prefix: input.prefix,
    })
}

pub(super) async fn create(call: &Call, input: dto::CreateBucketInput) -> Result<dto::CreateBucketOutput> {
    let (name, object_lock) = (&input.bucket, call.is_true("x-amz-bucket-object-lock-enabled"));
    let created = if s3s::path::check_bucket_name(name) && !name.contains(".-") && !name.contains("-.") {
        call.apply_change(Action::CreateBucket(CreateBucket { object_lock })).await.map(drop)
    } else {
        Err(Error::new(Code::InvalidBucketName, "a new bucket's name must be a DNS name of 3 to 63 characters"))
    };
    // Clients such as rclone create a bucket before they use it, even if their key may not create buckets. After any
    // failure, therefore, check whether the bucket already exists.
    if let Err(error) = created {
        let Ok(existing) = call.settings().await else { return Err(error) };
        if existing.owner != call.caller.user.name || object_lock || region(call) != DEFAULT_REGION {
            return Err(Error::new(Code::BucketAlreadyOwnedByYou, "the bucket exists, and you have access to it"));
        }
    }
    Ok(dto::CreateBucketOutput { location: Some(format!("/{name}")) })
}

pub(super) async fn delete(call: &Call, input: dto::DeleteBucketInput) -> Result<dto::DeleteBucketOutput> {
    call.caller.objects().delete_bucket(&input.bucket).await?;
    Ok(dto::DeleteBucketOutput::default())
}

pub(super) async fn head(call: &Call, _: dto::HeadBucketInput) -> Result<dto::HeadBucketOutput> {
    call.settings().await.map(|_| dto::HeadBucketOutput { bucket_region: Some(region(call)), ..Default::default() })
}

pub(super) async fn location(call: &Call, _: dto::GetBucketLocationInput) -> Result<dto::GetBucketLocationOutput> {
    call.settings().await?;
    let location_constraint = Some(region(call)).filter(|region| region != DEFAULT_REGION).map(Into::into);
    Ok(dto::GetBucketLocationOutput { location_constraint })
}
