//! Creates, lists, changes and deletes buckets.
//!
//! Invariant: a request with an invalid field changes nothing, although a valid request may need up to three commits.

use axum::http::StatusCode;
use client::access::{self, BucketDetails};
use client::replication::{ClusterAck, PolicyChange};
use client::tier::TierPolicy;
use common::units::ByteCount;
use futures::{StreamExt, TryStreamExt, stream};
use proto::COPIES_MAX;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::history::Versioning;
use super::input::{nullable, parse_user};
use super::output::millis;
use super::page::Page;
use crate::auth::Caller;
use crate::extract::{Json, Path};
use crate::problem::Problem;

/// The number of buckets whose history settings are requested in parallel.
const LOOKUPS_AT_ONCE: usize = 8;

/// A top-level directory with an owner. A limit of null means unlimited.
#[derive(Serialize, ToSchema)]
pub(super) struct Bucket {
    name: String,
    owner: String,
    /// The replication factor for new uploads.
    copies: u32,
    /// The number of clusters that store each file.
    clusters: u32,
    /// `sync` or `async`.
    #[schema(value_type = String)]
    cluster_ack: ClusterAck,
    /// The owner's quota.
    quota_bytes: Option<u64>,
    /// The bytes in all buckets of the owner.
    used_bytes: u64,
    bucket_quota_bytes: Option<u64>,
    /// The bytes in this bucket, including its trash and history.
    bucket_used_bytes: u64,
    /// Whether the caller uses the bucket through a grant or an access key. If so, quotas are null and usage is 0.
    usage_hidden: bool,
    /// Whether downloads are recorded in the audit log.
    audit_reads: bool,
    max_file_bytes: Option<u64>,
    /// An empty list allows every name.
    allowed_extensions: Vec<String>,
    /// The S3 tier in use: its `name`, `mode` (`mirror` or `move`) and `after_millis`.
    #[schema(value_type = Option<Object>)]
    tier: Option<TierPolicy>,
    versioning: Versioning,
    /// How many earlier versions of each file are kept.
    keep_versions: Option<u32>,
    /// How long a version is kept after it was replaced or deleted.
    keep_versions_for_millis: Option<u64>,
    /// Whether versions can be locked.
    object_lock: bool,
}

impl Bucket {
    async fn load(caller: &Caller, details: BucketDetails) -> Result<Self, Problem> {
        let history = caller.find_history_settings(&details.bucket.name).await?.unwrap_or_default();
        Ok(Self {
            name: details.bucket.name,
            owner: details.bucket.owner,
            copies: details.bucket.copies,
            clusters: details.cluster_policy.clusters,
            cluster_ack: details.cluster_policy.cluster_ack,
            quota_bytes: details.bucket.quota.map(ByteCount::get),
            used_bytes: details.bucket.used.get(),
            bucket_quota_bytes: details.quota.map(ByteCount::get),
            bucket_used_bytes: details.used.get(),
            usage_hidden: details.usage_hidden,
            audit_reads: details.audit_reads,
            max_file_bytes: details.max_file_bytes,
            allowed_extensions: details.allowed_extensions,
            tier: details.tier,
            versioning: history.versioning.into(),
            keep_versions: history.keep_versions,
            keep_versions_for_millis: history.keep_versions_for.map(millis),
            object_lock: history.object_lock,
        })
    }
}

/// Lists the buckets in which the caller has a right.
#[utoipa::path(get, path = "/api/v1/buckets", tag = "buckets",
    responses((status = OK, description = "The buckets", body = Page<Bucket>)))]
pub(super) async fn list_buckets(caller: Caller) -> Result<Json<Page<Bucket>>, Problem> {
    let buckets = stream::iter(caller.list_bucket_details().await?).map(|details| Bucket::load(&caller, details));
    let buckets: Vec<Bucket> = buckets.buffered(LOOKUPS_AT_ONCE).boxed().try_collect().await?;
    Ok(Json(Page::new(buckets, None)))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewBucket {
    #[schema(example = "photos")]
    name: String,
    /// Another owner than the caller (admin).
    owner: Option<String>,
    /// The owner's quota applies too.
    bucket_quota_bytes: Option<u64>,
}

/// Creates a bucket.
#[utoipa::path(post, path = "/api/v1/buckets", tag = "buckets", request_body = NewBucket,
    responses((status = CREATED, description = "The new bucket", body = Bucket)))]
pub(super) async fn create_bucket(
    caller: Caller,
    Json(new): Json<NewBucket>,
) -> Result<(StatusCode, Json<Bucket>), Problem> {
    let (owner, quota) = (parse_user(new.owner.as_deref())?, new.bucket_quota_bytes.map(ByteCount::new));
    let created = caller.create_bucket(&new.name, owner, quota).await?;
    Ok((StatusCode::CREATED, Json(Bucket::load(&caller, created).await?)))
}

/// Absent fields stay unchanged. Null removes a limit.
#[derive(Default, PartialEq, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct BucketChange {
    owner: Option<String>,
    #[schema(minimum = 1)]
    copies: Option<u32>,
    #[schema(minimum = 1)]
    clusters: Option<u32>,
    #[schema(value_type = Option<String>, pattern = "^a?sync$")]
    cluster_ack: Option<ClusterAck>,
    #[serde(default, deserialize_with = "nullable")]
    #[schema(value_type = Option<u64>)]
    bucket_quota_bytes: Option<Option<u64>>,
    #[schema(example = true)]
    audit_reads: Option<bool>,
    #[serde(default, deserialize_with = "nullable")]
    #[schema(value_type = Option<u64>)]
    max_file_bytes: Option<Option<u64>>,
    /// For example `pdf` or `tar.gz`. An empty list allows every name.
    allowed_extensions: Option<Vec<String>>,
}

/// Changes a bucket (admin).
#[utoipa::path(patch, path = "/api/v1/buckets/{name}", tag = "buckets", request_body = BucketChange,
    params(("name" = String, Path, example = "team")),
    responses((status = OK, description = "The changed bucket", body = Bucket)))]
pub(super) async fn change_bucket(
    caller: Caller,
    Path(name): Path<String>,
    Json(request): Json<BucketChange>,
) -> Result<Json<Bucket>, Problem> {
    if request == BucketChange::default() {
        return Err(Problem::invalid("the request has no field to change"));
    }
    if request.copies.is_some_and(|copies| !(1..=COPIES_MAX).contains(&copies)) {
        return Err(Problem::invalid(format!("copies must be between 1 and {COPIES_MAX}")));
    }
    let mut policy = PolicyChange::default();
    (policy.clusters, policy.cluster_ack) = (request.clusters, request.cluster_ack);
    let mut change = access::BucketChange::default();
    change.owner = parse_user(request.owner.as_deref())?.map(str::to_owned);
    change.quota = request.bucket_quota_bytes.map(|quota| quota.map(ByteCount::new));
    change.audit_reads = request.audit_reads;
    change.max_file_bytes = request.max_file_bytes;
    change.allowed_extensions = request.allowed_extensions;

    let sets_policy = policy != PolicyChange::default();
    if sets_policy {
        // Validate the policy with a dry run, so that an invalid policy is refused before any of the changes below is
        // committed.
        caller.set_cluster_policy(&name, policy, true).await?;
    }
    if change != access::BucketChange::default() {
        caller.update_bucket(&name, change).await?;
    }
    if let Some(copies) = request.copies {
        caller.set_bucket_copies(&name, copies).await?;
    }
    if sets_policy {
        caller.set_cluster_policy(&name, policy, false).await?;
    }
    let changed = caller.list_bucket_details().await?.into_iter().find(|details| details.bucket.name == name);
    let changed = changed.ok_or_else(|| Problem::not_found(format!("the bucket {name} was deleted")))?;
    Ok(Json(Bucket::load(&caller, changed).await?))
}

/// Deletes a bucket and its grants. The bucket, its trash and its history must be empty.
#[utoipa::path(delete, path = "/api/v1/buckets/{name}", tag = "buckets",
    params(("name" = String, Path, example = "photos")),
    responses((status = NO_CONTENT, description = "The bucket is deleted")))]
pub(super) async fn delete_bucket(caller: Caller, Path(name): Path<String>) -> Result<StatusCode, Problem> {
    caller.delete_bucket(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}
