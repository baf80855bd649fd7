//! Parses the bucket settings of another S3 server for `dbfs import`, by the rules of this gateway. An error is the
//! message that an S3 client would receive.

use proto::objects::v1::{CorsRule, LifecycleRule, ObjectLock, Pair, PublicAccessBlock, PublicPath};

use super::bucket::lifecycle;
use super::cors;
use super::object::{lock, tags};
use super::policy::{block, document};

pub fn parse_object_lock(xml: &[u8]) -> Result<ObjectLock, String> {
    lock::from_xml(xml).map_err(|error| error.message)
}

pub fn parse_lifecycle(xml: &[u8]) -> Result<Vec<LifecycleRule>, String> {
    lifecycle::from_xml(xml).map_err(|error| error.message)
}

pub fn parse_cors(xml: &[u8]) -> Result<Vec<CorsRule>, String> {
    cors::from_xml(xml).map_err(|error| error.message)
}

pub fn parse_tags(xml: &[u8]) -> Result<Vec<Pair>, String> {
    let parsed = tags::TAGGING.parse(xml).and_then(|root| tags::read_for_bucket(root.child("TagSet")));
    parsed.map(|set| set.tags).map_err(|error| error.message)
}

pub fn parse_public_access_block(xml: &[u8]) -> Result<PublicAccessBlock, String> {
    block::from_xml(xml).map_err(|error| error.message)
}

/// Parses a policy as JSON without repeated names, and does not interpret it.
pub fn parse_policy_json(json: &str) -> Result<serde_json::Value, String> {
    document::parse_json(json).map_err(|error| error.message)
}

/// The grants to everyone that give exactly the access of a policy.
pub fn parse_policy(bucket: &str, json: &str) -> Result<Vec<PublicPath>, String> {
    document::parse(bucket, json.as_bytes()).map(|policy| policy.paths).map_err(|error| error.message)
}
