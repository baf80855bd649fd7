//! Creates, lists, changes and deletes buckets.
//!
//! Invariant: a request is one commit, so a request with an invalid field changes nothing.

use std::fmt::Display;
use std::str::FromStr;

use axum::http::StatusCode;
use client::buckets::{BucketConfig, BucketDetails, ConfigureMode, Extensions, Limit, Place};
use client::erasure::Erasure;
use client::replication::ClusterAck;
use client::tier::TierMode;
use client::versions::Versioning;
use proto::COPIES_MAX;
use serde::Deserialize;
use utoipa::ToSchema;

use super::history::check_limits;
use super::input::{nullable, parse_user};
use super::page::Page;
use crate::auth::Caller;
use crate::extract::{Json, Path};
use crate::problem::Problem;
use crate::read_only::refuse_snapshot;

/// Declares both request bodies. With `#[serde(flatten)]` instead, errors could not name the invalid field.
///
/// A row is a field, and after `=>` the field of [`BucketConfig`], as in a struct expression.
macro_rules! request_bodies {
    ($($(#[$attribute:meta])* $field:ident: $type:ty => $setting:ident $(: $value:expr)?;)+) => {
        /// Any user may set the quota and the settings of the history, the trash, snapshots, the change feed, links and
        /// public access. Others need an administrator.
        #[derive(Deserialize, ToSchema)]
        #[serde(deny_unknown_fields)]
        pub(super) struct NewBucket {
            #[schema(example = "photos")]
            name: String,
            $($(#[$attribute])* $field: $type,)+
        }

        /// Absent fields stay unchanged. Null removes a limit.
        #[derive(Deserialize, ToSchema)]
        #[serde(deny_unknown_fields)]
        pub(super) struct BucketChange {
            $($(#[$attribute])* $field: $type,)+
        }

        impl From<NewBucket> for BucketChange {
            fn from(new: NewBucket) -> Self {
                Self { $($field: new.$field),+ }
            }
        }

        fn parse_settings(BucketChange { $($field),+ }: BucketChange) -> Result<BucketConfig, Problem> {
            check(BucketConfig { $($setting $(: $value)?),+ })
        }
    };
}

request_bodies! {
    /// A user, or `group:NAME`. A new bucket belongs to the caller by default.
    owner: Option<String> => owner: parse_user(owner.as_deref())?.map(str::to_owned);
    /// The owner's quota applies too.
    #[serde(default, deserialize_with = "nullable")]
    #[schema(value_type = Option<u64>)]
    bucket_quota_bytes: Option<Option<u64>> => quota_bytes: bucket_quota_bytes.map(Limit::from);
    #[schema(minimum = 1)]
    copies: Option<u32> => copies;
    #[schema(minimum = 1)]
    clusters: Option<u32> => clusters;
    #[schema(value_type = Option<String>, pattern = "^a?sync$")]
    cluster_ack: Option<ClusterAck> => cluster_sync: cluster_ack.map(|ack| ack == ClusterAck::Sync);
    /// The clusters and sites that may hold the bucket's chunks. Existing files move there. An empty list or null
    /// allows every cluster.
    #[serde(default, deserialize_with = "nullable")]
    #[schema(value_type = Option<Vec<String>>, example = json!([]))]
    place: Option<Option<Vec<String>>> => place: place.map(place_of);
    /// The name of an S3 tier. Null copies the data back to the nodes.
    #[serde(default, deserialize_with = "nullable")]
    #[schema(value_type = Option<String>)]
    tier: Option<Option<String>> => tier: tier.map(parse_tier).transpose()?;
    /// Only with a tier.
    #[schema(value_type = Option<String>, pattern = "^(mirror|move)$")]
    tier_mode: Option<TierMode> => tier_moves: tier_mode.map(|mode| mode == TierMode::Move);
    /// The age of a file at which its replicas are dropped. Only for `move`.
    tier_after_millis: Option<u64> => tier_after_millis;
    /// An erasure code `K+M`, such as `4+2`, which needs K+M nodes. `off` converts back to replicas.
    erasure: Option<String> => erasure: parse_text(erasure)?.map(Erasure::to_wire);
    /// The age of a file at which it is coded. Only with a code; initially 1 hour.
    erasure_after_millis: Option<u64> => erasure_after_millis;
    /// Converts files even if fewer nodes, hosts or zones may then fail. Each change of `erasure` resets it.
    accept_lower_tolerance: Option<bool> => accept_lower_tolerance;
    #[schema(example = true)]
    audit_reads: Option<bool> => audit_reads;
    #[serde(default, deserialize_with = "nullable")]
    #[schema(value_type = Option<u64>)]
    max_file_bytes: Option<Option<u64>> => max_file_bytes: max_file_bytes.map(Limit::from);
    /// For example `pdf` or `tar.gz`. An empty list allows every name.
    allowed_extensions: Option<Vec<String>>
        => allowed_extensions: allowed_extensions.map(|extensions| Extensions { extensions });
    versioning: Option<Versioning> => versioning: versioning.map(Versioning::to_wire);
    #[serde(default, deserialize_with = "nullable")]
    #[schema(value_type = Option<u32>, example = 10)]
    keep_versions: Option<Option<u32>> => keep_versions: keep_versions.map(|count| count.map(u64::from).into());
    #[serde(default, deserialize_with = "nullable")]
    #[schema(value_type = Option<u64>)]
    keep_versions_for_millis: Option<Option<u64>> => keep_versions_millis: keep_versions_for_millis.map(Limit::from);
    /// Turns on versioning, and cannot be undone.
    object_lock: Option<bool> => object_lock;
    /// 0 turns the trash off. Earlier items get only a longer period.
    trash_millis: Option<u64> => trash_millis;
    /// If true, a write never purges the trash to stay within a quota.
    trash_strict: Option<bool> => trash_strict;
    links: Option<bool> => links;
    #[serde(default, deserialize_with = "nullable")]
    #[schema(value_type = Option<u64>, minimum = 1)]
    link_max_age_millis: Option<Option<u64>> => link_millis_max: link_max_age_millis.map(Limit::from);
    /// False refuses new grants to everyone, and suspends the existing ones.
    public: Option<bool> => public;
    /// How many `hourly`, `daily`, `weekly` and `monthly` snapshots are kept, or `off`.
    #[schema(example = "hourly=24,daily=30")]
    snapshots: Option<String> => snapshots: parse_text(snapshots)?;
    /// Whether the bucket records a change feed. False expires all cursors.
    changes: Option<bool> => changes;
}

fn parse_text<T: FromStr<Err: Display>>(text: Option<String>) -> Result<Option<T>, Problem> {
    text.map(|text| text.parse::<T>()).transpose().map_err(Problem::invalid)
}

/// `any` alone has the same meaning as in the commands.
fn place_of(names: Option<Vec<String>>) -> Place {
    let is_any = |names: &[String]| matches!(names, [only] if only.eq_ignore_ascii_case("any"));
    Place { names: names.filter(|names| !is_any(names)).unwrap_or_default() }
}

fn parse_tier(name: Option<String>) -> Result<String, Problem> {
    if name.as_deref() == Some("") {
        return Err(Problem::invalid("the tier name is empty").hint("null removes the tier"));
    }
    Ok(name.unwrap_or_default())
}

fn check(config: BucketConfig) -> Result<BucketConfig, Problem> {
    check_limits(&config)?;
    if config.copies.is_some_and(|copies| !(1..=COPIES_MAX).contains(&copies)) {
        return Err(Problem::invalid(format!("copies must be between 1 and {COPIES_MAX}")));
    }
    Ok(config)
}

/// Lists the buckets in which the caller has a right.
#[utoipa::path(get, path = "/api/v1/buckets", tag = "buckets",
    responses((status = OK, description = "The buckets", body = Page<BucketDetails>)))]
pub(super) async fn list_buckets(caller: Caller) -> Result<Json<Page<BucketDetails>>, Problem> {
    Ok(Json(Page::new(caller.buckets().list_with_room().await?, None)))
}

/// Creates a bucket.
#[utoipa::path(post, path = "/api/v1/buckets", tag = "buckets", request_body = NewBucket,
    responses((status = CREATED, description = "The new bucket", body = BucketDetails)))]
pub(super) async fn create_bucket(
    caller: Caller,
    Json(new): Json<NewBucket>,
) -> Result<(StatusCode, Json<BucketDetails>), Problem> {
    let name = new.name.clone();
    let config = parse_settings(new.into())?;
    Ok((StatusCode::CREATED, Json(caller.buckets().configure(&name, &config, ConfigureMode::Create).await?)))
}

/// Changes a bucket. The settings of the history, the trash, snapshots, the change feed, links and public access need
/// the right `manage`; the others need an administrator.
#[utoipa::path(patch, path = "/api/v1/buckets/{name}", tag = "buckets", request_body = BucketChange,
    params(("name" = String, Path, example = "team")),
    responses((status = OK, description = "The changed bucket", body = BucketDetails)))]
pub(super) async fn change_bucket(
    caller: Caller,
    Path(name): Path<String>,
    Json(request): Json<BucketChange>,
) -> Result<Json<BucketDetails>, Problem> {
    let config = parse_settings(request)?;
    if config.is_empty() {
        return Err(Problem::invalid("the request has no field to change"));
    }
    refuse_snapshot(&caller, Some(&name)).await?;
    Ok(Json(caller.buckets().configure(&name, &config, ConfigureMode::Change).await?))
}

/// Deletes a bucket and its grants. The bucket must have no files, trash, history or snapshots.
#[utoipa::path(delete, path = "/api/v1/buckets/{name}", tag = "buckets",
    params(("name" = String, Path, example = "photos")),
    responses((status = NO_CONTENT, description = "The bucket is deleted")))]
pub(super) async fn delete_bucket(caller: Caller, Path(name): Path<String>) -> Result<StatusCode, Problem> {
    refuse_snapshot(&caller, Some(&name)).await?;
    caller.buckets().delete(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}
