//! The body of a request: S3's event message, with the two fields that MinIO adds at the top.

use proto::changes::v1::change::Kind;
use serde_json::{Map, Value, json};
use time::OffsetDateTime;
use url::form_urlencoded::byte_serialize;

use super::event::{Event, is_for_minio};

/// Typed receivers require a region and an address, which the feed does not record.
const REGION: &str = "us-east-1";
const SOURCE_ADDRESS: &str = "0.0.0.0";

pub(crate) struct BucketNames {
    pub(crate) name: String,
    pub(crate) owner: String,
}

pub(crate) fn encode(bucket: &BucketNames, events: &[Event<'_>]) -> String {
    let message = json!({
        "EventName": events.first().map(|event| format!("s3:{}", event.name)),
        "Key": events.first().map(|event| format!("{}/{}", bucket.name, event.key)),
        "Records": events.iter().map(|event| record(bucket, event)).collect::<Vec<_>>(),
    });
    message.to_string()
}

fn record(bucket: &BucketNames, event: &Event<'_>) -> Value {
    let is_for_minio = is_for_minio(event.rule);
    json!({
        "eventVersion": "2.1",
        "eventSource": if is_for_minio { "minio:s3" } else { "aws:s3" },
        "awsRegion": REGION,
        "eventTime": format_time(event.change.wall_millis),
        "eventName": if is_for_minio { format!("s3:{}", event.name) } else { event.name.to_owned() },
        "userIdentity": { "principalId": event.change.user },
        "requestParameters": { "sourceIPAddress": SOURCE_ADDRESS },
        "responseElements": { "x-amz-request-id": "", "x-amz-id-2": "" },
        "s3": {
            "s3SchemaVersion": "1.0",
            "configurationId": event.rule.id,
            "bucket": {
                "name": bucket.name,
                "ownerIdentity": { "principalId": bucket.owner },
                "arn": format!("arn:aws:s3:::{}", bucket.name),
            },
            "object": object(event),
        },
    })
}

fn object(event: &Event<'_>) -> Map<String, Value> {
    let change = event.change;
    let key: String = byte_serialize(event.key.as_bytes()).collect();
    let mut object = Map::new();
    let mut set = |name: &str, value: Value| object.insert(name.to_owned(), value);
    set("key", key.replace("%2F", "/").into());
    set("sequencer", format!("{:016X}", event.place.sequence).into());
    if !change.version_id.is_empty() {
        set("versionId", change.version_id.as_str().into());
    }
    if !event.place.is_source && !matches!(change.kind(), Kind::Deleted | Kind::VersionDeleted) {
        set("size", change.size.into());
        set("eTag", change.etag.as_str().into());
        set("contentType", change.content_type.as_str().into());
    }
    object
}

fn format_time(wall_millis: u64) -> String {
    let seconds = (wall_millis / 1000).cast_signed();
    let time = OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    format!("{}T{:02}:{:02}:{:02}.{:03}Z", time.date(), time.hour(), time.minute(), time.second(), wall_millis % 1000)
}
