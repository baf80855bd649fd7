//! Creates, finds and deletes buckets.

pub(super) mod lifecycle;
pub(super) mod notification;
pub(super) mod settings;

use std::net::Ipv4Addr;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use client::names::ListOptions;
use common::path::RemotePath;
use proto::objects::v1::CreateBucket;
use proto::objects::v1::change::Action;

use super::acl::{self, Acl};
use super::call::Call;
use super::error::{Code, Error, Result};
use super::object::tags;
use super::xml::read::{Kind, Schema};
use super::xml::write::Writer;

/// S3 reports this region as an empty location.
const DEFAULT_REGION: &str = "us-east-1";

/// Except for the tags, the values are checked for their form only.
pub(super) const CONFIGURATION: Schema = Schema::new(
    "CreateBucketConfiguration",
    Kind::Open(&[
        Schema::new(
            "Bucket",
            Kind::Closed(&[Schema::new("DataRedundancy", Kind::Text), Schema::new("Type", Kind::Text)]),
        ),
        Schema::new("Location", Kind::Closed(&[Schema::new("Name", Kind::Text), Schema::new("Type", Kind::Text)])),
        Schema::new("LocationConstraint", Kind::Text),
        Schema::new("Tags", Kind::Closed(&[tags::TAG.repeated()])),
    ]),
);

fn region(call: &Call) -> String {
    call.caller.exchange.gateway.config.s3.region.clone()
}

pub(super) async fn list(call: &Call) -> Result<Response> {
    let (address, region) = (&call.address, region(call));
    let (prefix, after) = (address.unique_parameter("prefix")?, address.unique_parameter("continuation-token")?);
    let limit = address.parse_parameter::<i32>("max-buckets")?.map_or(usize::MAX, |max| max.max(1) as usize);
    let options = ListOptions { prefix: prefix.unwrap_or_default().to_owned(), ..ListOptions::default() };
    let entries = call.caller.list(&RemotePath::root(), options).all().await?;
    let mut rest = entries.iter().filter(|entry| entry.path.name() > after.or(Some("")));
    let (mut xml, mut last) = (Writer::new("ListAllMyBucketsResult"), None);
    xml.open("Buckets");
    for entry in rest.by_ref().take(limit) {
        last = entry.path.name();
        xml.open("Bucket").text("BucketRegion", &region).time("CreationDate", entry.modified.as_millis());
        xml.optional("Name", last).close();
    }
    xml.close().optional("ContinuationToken", rest.next().and(last));
    xml.user("Owner", &call.caller.user.name).optional("Prefix", prefix);
    Ok(xml.into_response())
}

/// S3's rule for new buckets. Other interfaces allow more names, and S3 requests can use those buckets.
fn is_valid_name(name: &str) -> bool {
    let is_label = |label: &str| {
        let is_plain = label.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
        is_plain && !label.is_empty() && !label.starts_with('-') && !label.ends_with('-')
    };
    (3..=63).contains(&name.len())
        && name.split('.').all(is_label)
        && !name.starts_with("xn--")
        && name.parse::<Ipv4Addr>().is_err()
}

pub(super) async fn create(call: &Call, body: &[u8]) -> Result<Response> {
    let tags = CONFIGURATION.parse_optional(body)?.map(|it| tags::read_for_bucket(it.child("Tags"))).transpose()?;
    let tags = tags.filter(|it| !it.tags.is_empty());
    let (name, object_lock) = (&call.address.bucket, call.is_true("x-amz-bucket-object-lock-enabled"));
    let is_public = acl::from_headers(call)? == Some(Acl::PublicRead);
    let created = if is_valid_name(name) {
        call.apply_change(Action::CreateBucket(CreateBucket { object_lock })).await.map(drop)
    } else {
        Err(Error::new(Code::InvalidBucketName, "a new bucket's name must be a DNS name of 3 to 63 characters"))
    };
    // Clients such as rclone create a bucket before they use it, even if their key may not create buckets. After any
    // failure, therefore, check whether the bucket already exists.
    if let Err(error) = created {
        // A caller who has only the rights of everyone does not see the owner.
        let Some(existing) = call.settings().await.ok().filter(|it| !it.owner.is_empty()) else { return Err(error) };
        if existing.owner != call.caller.user.name || object_lock || tags.is_some() || region(call) != DEFAULT_REGION {
            return Err(Error::new(Code::BucketAlreadyOwnedByYou, "the bucket exists, and you have access to it"));
        }
        if is_public && !existing.public_acl {
            return Err(Error::new(Code::BucketAlreadyOwnedByYou, "the bucket exists with another ACL"));
        }
    } else {
        for setting in [is_public.then_some(Action::SetPublicAcl(true)), tags.map(Action::SetBucketTags)] {
            if let Some(setting) = setting
                && let Err(error) = call.apply_change(setting).await
            {
                // A refused request leaves no bucket behind.
                call.caller.objects().delete_bucket(name).await?;
                return Err(error);
            }
        }
    }
    Ok([("location", format!("/{name}"))].into_response())
}

pub(super) async fn delete(call: &Call) -> Result<Response> {
    call.caller.objects().delete_bucket(&call.address.bucket).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub(super) async fn head(call: &Call) -> Result<Response> {
    call.settings().await.map(|_| [("x-amz-bucket-region", region(call))].into_response())
}

pub(super) async fn location(call: &Call) -> Result<Response> {
    call.settings().await?;
    let (mut xml, region) = (Writer::new("LocationConstraint"), region(call));
    xml.content(if region == DEFAULT_REGION { "" } else { &region });
    Ok(xml.into_response())
}
