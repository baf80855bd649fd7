//! Creates, lists, changes and deletes buckets.
//!
//! Invariant: a request is one commit, so a request with an invalid field changes nothing.

use std::time::Duration;

use axum::http::StatusCode;
use client::buckets::{BucketConfig, BucketDetails, ConfigureMode, UsageBreakdown};
use client::replication::ClusterAck;
use client::tier::{TierMode, TierPolicy};
use common::units::ByteCount;
use proto::COPIES_MAX;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::history::{Versioning, check_limits};
use super::input::{nullable, parse_user};
use super::output::millis;
use super::page::Page;
use crate::auth::Caller;
use crate::extract::{Json, Path};
use crate::problem::Problem;
use crate::read_only::refuse_snapshot;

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
    #[schema(required)]
    quota_bytes: Option<u64>,
    /// The bytes in all buckets of the owner.
    used_bytes: u64,
    #[schema(required)]
    bucket_quota_bytes: Option<u64>,
    /// The bytes in this bucket, including its trash, history and snapshots.
    bucket_used_bytes: u64,
    /// The parts of `bucket_used_bytes`. Null if the usage is hidden.
    #[schema(value_type = Option<BucketUsage>, required)]
    bucket_usage: Option<UsageBreakdown>,
    /// Whether the caller uses the bucket through a grant or an access key. If so, quotas are null and usage is 0.
    usage_hidden: bool,
    /// Whether downloads are recorded in the audit log.
    audit_reads: bool,
    #[schema(required)]
    max_file_bytes: Option<u64>,
    /// An empty list allows every name.
    allowed_extensions: Vec<String>,
    /// The S3 tier in use.
    #[schema(value_type = Option<BucketTier>, required)]
    tier: Option<TierPolicy>,
    /// The erasure code, such as `4+2`, or `off`. Null for a code that the gateway does not know.
    #[schema(required)]
    erasure: Option<String>,
    /// The age of a file at which it is coded. Null without a code.
    #[schema(required)]
    erasure_after_millis: Option<u64>,
    /// Whether files are converted even if fewer nodes, hosts or zones may then fail.
    #[schema(required)]
    accept_lower_tolerance: Option<bool>,
    versioning: Versioning,
    /// How many earlier versions of each file are kept.
    #[schema(required)]
    keep_versions: Option<u32>,
    /// How long a version is kept after it was replaced or deleted.
    #[schema(required)]
    keep_versions_for_millis: Option<u64>,
    /// Whether versions can be locked.
    object_lock: bool,
    /// How long deleted and replaced files stay in the trash. 0: the trash is off. Null: the supernodes' default.
    #[schema(required)]
    trash_millis: Option<u64>,
    /// Whether a write that would exceed a quota is refused, instead of purging the oldest trash.
    #[schema(required)]
    trash_strict: Option<bool>,
    /// Whether share links can be created and used.
    #[schema(required)]
    links: Option<bool>,
    #[schema(required)]
    link_max_age_millis: Option<u64>,
    /// Whether grants to everyone are allowed. Only such a grant makes files public.
    #[schema(required)]
    public: Option<bool>,
    /// The schedule of snapshots, or `off`.
    #[schema(required)]
    snapshots: Option<String>,
    /// 0 unless the caller may list the whole bucket.
    snapshot_count: u32,
    /// Whether the bucket records a change feed.
    #[schema(required)]
    changes: Option<bool>,
}

#[derive(ToSchema)]
#[expect(dead_code, reason = "only describes `TierPolicy`")]
struct BucketTier {
    name: String,
    /// `mirror` or `move`.
    mode: String,
    after_millis: u64,
}

#[derive(ToSchema)]
#[expect(dead_code, reason = "only describes `UsageBreakdown`")]
struct BucketUsage {
    file_bytes: u64,
    history_bytes: u64,
    trash_bytes: u64,
    /// Unfinished multipart uploads.
    part_bytes: u64,
    /// Files that only snapshots hold.
    snapshot_bytes: u64,
}

impl From<BucketDetails> for Bucket {
    fn from(details: BucketDetails) -> Self {
        let history = details.history;
        Self {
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
            erasure: details.erasure.map(|erasure| erasure.to_string()),
            erasure_after_millis: details.erasure_after.map(millis),
            accept_lower_tolerance: details.accept_lower_tolerance,
            versioning: history.versioning.into(),
            keep_versions: history.keep_versions,
            keep_versions_for_millis: history.keep_versions_for.map(millis),
            object_lock: history.object_lock,
            bucket_usage: details.usage,
            trash_millis: details.trash.map(millis),
            trash_strict: details.trash_strict,
            links: details.links,
            link_max_age_millis: details.link_max_age.map(millis),
            public: details.public,
            snapshots: details.snapshots.map(|schedule| schedule.to_string()),
            snapshot_count: details.snapshot_count,
            changes: details.changes,
        }
    }
}

/// Lists the buckets in which the caller has a right.
#[utoipa::path(get, path = "/api/v1/buckets", tag = "buckets",
    responses((status = OK, description = "The buckets", body = Page<Bucket>)))]
pub(super) async fn list_buckets(caller: Caller) -> Result<Json<Page<Bucket>>, Problem> {
    Ok(Json(Page::new(caller.list_bucket_details().await?.into_iter().map(Bucket::from).collect::<Vec<_>>(), None)))
}

/// Declares a request body that has the given fields and every setting. With `#[serde(flatten)]` instead, errors could
/// not name the invalid field.
macro_rules! body_with_settings {
    ($(#[$attribute:meta])* struct $body:ident { $($fields:tt)* }) => {
        $(#[$attribute])*
        #[derive(Deserialize, ToSchema)]
        #[serde(deny_unknown_fields)]
        pub(super) struct $body {
            $($fields)*
            /// A new bucket belongs to the caller by default.
            owner: Option<String>,
            /// The owner's quota applies too.
            #[serde(default, deserialize_with = "nullable")]
            #[schema(value_type = Option<u64>)]
            bucket_quota_bytes: Option<Option<u64>>,
            #[schema(minimum = 1)]
            copies: Option<u32>,
            #[schema(minimum = 1)]
            clusters: Option<u32>,
            #[schema(value_type = Option<String>, pattern = "^a?sync$")]
            cluster_ack: Option<ClusterAck>,
            /// The name of an S3 tier. Null copies the data back to the nodes.
            #[serde(default, deserialize_with = "nullable")]
            #[schema(value_type = Option<String>)]
            tier: Option<Option<String>>,
            /// Only with a tier.
            #[schema(value_type = Option<String>, pattern = "^(mirror|move)$")]
            tier_mode: Option<TierMode>,
            /// The age of a file at which its replicas are dropped. Only for `move`.
            tier_after_millis: Option<u64>,
            /// An erasure code `K+M`, such as `4+2`, which needs K+M nodes. `off` converts back to replicas.
            erasure: Option<String>,
            /// The age of a file at which it is coded. Only with a code; initially 1 hour.
            erasure_after_millis: Option<u64>,
            /// Converts files even if fewer nodes, hosts or zones may then fail. Each change of `erasure` resets it.
            accept_lower_tolerance: Option<bool>,
            #[schema(example = true)]
            audit_reads: Option<bool>,
            #[serde(default, deserialize_with = "nullable")]
            #[schema(value_type = Option<u64>)]
            max_file_bytes: Option<Option<u64>>,
            /// For example `pdf` or `tar.gz`. An empty list allows every name.
            allowed_extensions: Option<Vec<String>>,
            versioning: Option<Versioning>,
            #[serde(default, deserialize_with = "nullable")]
            #[schema(value_type = Option<u32>, example = 10)]
            keep_versions: Option<Option<u32>>,
            #[serde(default, deserialize_with = "nullable")]
            #[schema(value_type = Option<u64>)]
            keep_versions_for_millis: Option<Option<u64>>,
            /// Turns on versioning, and cannot be undone.
            object_lock: Option<bool>,
            /// 0 turns the trash off. Earlier items get only a longer period.
            trash_millis: Option<u64>,
            /// If true, a write never purges the trash to stay within a quota.
            trash_strict: Option<bool>,
            links: Option<bool>,
            #[serde(default, deserialize_with = "nullable")]
            #[schema(value_type = Option<u64>, minimum = 1)]
            link_max_age_millis: Option<Option<u64>>,
            /// False refuses new grants to everyone, and suspends the existing ones.
            public: Option<bool>,
            /// How many `hourly`, `daily`, `weekly` and `monthly` snapshots are kept, or `off`.
            #[schema(example = "hourly=24,daily=30")]
            snapshots: Option<String>,
            /// Whether the bucket records a change feed. False expires all cursors.
            changes: Option<bool>,
        }

        impl $body {
            fn config(&self) -> Result<BucketConfig, Problem> {
                let mut config = BucketConfig::default();
                config.owner = parse_user(self.owner.as_deref())?.map(str::to_owned);
                config.quota = self.bucket_quota_bytes.map(|quota| quota.map(ByteCount::new));
                config.copies = self.copies;
                config.clusters = self.clusters;
                config.cluster_ack = self.cluster_ack;
                config.tier.clone_from(&self.tier);
                config.tier_mode = self.tier_mode;
                config.tier_after = self.tier_after_millis.map(Duration::from_millis);
                config.erasure = self.erasure.as_deref().map(str::parse).transpose().map_err(Problem::invalid)?;
                config.erasure_after = self.erasure_after_millis.map(Duration::from_millis);
                config.accept_lower_tolerance = self.accept_lower_tolerance;
                config.audit_reads = self.audit_reads;
                config.max_file_bytes = self.max_file_bytes;
                config.allowed_extensions.clone_from(&self.allowed_extensions);
                config.versioning = self.versioning.map(Into::into);
                config.keep_versions = self.keep_versions;
                config.keep_versions_for = self.keep_versions_for_millis.map(|limit| limit.map(Duration::from_millis));
                config.object_lock = self.object_lock;
                config.trash = self.trash_millis.map(Duration::from_millis);
                config.trash_strict = self.trash_strict;
                config.links = self.links;
                config.link_max_age = self.link_max_age_millis.map(|limit| limit.map(Duration::from_millis));
                config.public = self.public;
                config.changes = self.changes;
                config.snapshots = self.snapshots.as_deref().map(str::parse).transpose().map_err(Problem::invalid)?;
                check_limits(self.keep_versions, self.keep_versions_for_millis)?;
                check(&config).map(|()| config)
            }
        }
    };
}

fn check(config: &BucketConfig) -> Result<(), Problem> {
    if config.copies.is_some_and(|copies| !(1..=COPIES_MAX).contains(&copies)) {
        return Err(Problem::invalid(format!("copies must be between 1 and {COPIES_MAX}")));
    }
    if config.tier == Some(Some(String::new())) {
        return Err(Problem::invalid("the tier name is empty").hint("null removes the tier"));
    }
    Ok(())
}

body_with_settings! {
    /// Any user may set the quota and the settings of the history, the trash, snapshots, the change feed, links and
    /// public access. Others need an administrator.
    struct NewBucket {
        #[schema(example = "photos")]
        name: String,
    }
}

/// Creates a bucket.
#[utoipa::path(post, path = "/api/v1/buckets", tag = "buckets", request_body = NewBucket,
    responses((status = CREATED, description = "The new bucket", body = Bucket)))]
pub(super) async fn create_bucket(
    caller: Caller,
    Json(new): Json<NewBucket>,
) -> Result<(StatusCode, Json<Bucket>), Problem> {
    let created = caller.configure_bucket(&new.name, &new.config()?, ConfigureMode::Create).await?;
    Ok((StatusCode::CREATED, Json(created.into())))
}

body_with_settings! {
    /// Absent fields stay unchanged. Null removes a limit.
    struct BucketChange {}
}

/// Changes a bucket. The settings of the history, the trash, snapshots, the change feed, links and public access need
/// the right `manage`; the others need an administrator.
#[utoipa::path(patch, path = "/api/v1/buckets/{name}", tag = "buckets", request_body = BucketChange,
    params(("name" = String, Path, example = "team")),
    responses((status = OK, description = "The changed bucket", body = Bucket)))]
pub(super) async fn change_bucket(
    caller: Caller,
    Path(name): Path<String>,
    Json(request): Json<BucketChange>,
) -> Result<Json<Bucket>, Problem> {
    let config = request.config()?;
    if config.is_empty() {
        return Err(Problem::invalid("the request has no field to change"));
    }
    refuse_snapshot(&caller, Some(&name)).await?;
    Ok(Json(caller.configure_bucket(&name, &config, ConfigureMode::Change).await?.into()))
}

/// Deletes a bucket and its grants. The bucket must have no files, trash, history or snapshots.
#[utoipa::path(delete, path = "/api/v1/buckets/{name}", tag = "buckets",
    params(("name" = String, Path, example = "photos")),
    responses((status = NO_CONTENT, description = "The bucket is deleted")))]
pub(super) async fn delete_bucket(caller: Caller, Path(name): Path<String>) -> Result<StatusCode, Problem> {
    refuse_snapshot(&caller, Some(&name)).await?;
    caller.delete_bucket(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}
