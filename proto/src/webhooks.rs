//! Administrator -> supernode: webhooks, and the names in the notification rules of buckets.
//!
//! The supernodes call these functions while they apply their log, so a changed result needs a feature level (P12).

generated!(pub, "webhooks");

/// The most notification rules of one bucket.
pub const RULES_MAX: usize = 100;
/// Marks a secret whose remainder is the key in base64.
pub const SECRET_PREFIX: &str = "whsec_";

/// The event types that can occur, without `s3:`.
const EVENTS: [&str; 18] = [
    "ObjectCreated:*",
    "ObjectCreated:Put",
    "ObjectCreated:Post",
    "ObjectCreated:Copy",
    "ObjectCreated:CompleteMultipartUpload",
    "ObjectCreated:PutTagging",
    "ObjectCreated:DeleteTagging",
    "ObjectCreated:PutRetention",
    "ObjectCreated:PutLegalHold",
    "ObjectRemoved:*",
    "ObjectRemoved:Delete",
    "ObjectRemoved:DeleteMarkerCreated",
    "ObjectTagging:*",
    "ObjectTagging:Put",
    "ObjectTagging:Delete",
    "LifecycleExpiration:*",
    "LifecycleExpiration:Delete",
    "LifecycleExpiration:DeleteMarkerCreated",
];
/// The types and families of S3 and MinIO that never occur. `mc event add` asks for the first by default.
const SILENT_EVENTS: [&str; 11] = [
    "ObjectAccessed",
    "ObjectAcl",
    "ObjectRemoved:DeleteAllVersions",
    "ObjectRemoved:NoOP",
    "ObjectRestore",
    "ObjectTransition",
    "IntelligentTiering",
    "LifecycleTransition",
    "ReducedRedundancyLostObject",
    "Replication",
    "Scanner",
];

/// Whether a rule may name the event type `name`.
pub fn is_event(name: &str) -> bool {
    let Some(name) = name.strip_prefix("s3:") else { return false };
    let family = name.split_once(':').map_or(name, |(family, _)| family);
    EVENTS.contains(&name) || SILENT_EVENTS.contains(&name) || SILENT_EVENTS.contains(&family)
}

/// The ARN to show for the webhook `name`.
pub fn arn(name: &str) -> String {
    format!("arn:aws:sqs:::{name}")
}

/// The webhook that `arn` names. Accepts MinIO's form `arn:minio:sqs:REGION:NAME:webhook`, and the ARN of a queue,
/// topic or function with the webhook's name.
pub fn name_in_arn(arn: &str) -> Option<&str> {
    let name = match *arn.splitn(8, ':').collect::<Vec<_>>() {
        ["arn", "minio" | "dbfs", "sqs", _, name, "webhook"] => name,
        ["arn", "minio", ..] => return None,
        ["arn", _, "sqs" | "sns", _, _, name] | ["arn", _, "lambda", _, _, "function", name] => name,
        _ => return None,
    };
    is_name(name).then_some(name)
}

/// Whether a webhook may be called `name`. MinIO's targets have names such as `_` and `PRIMARY`.
pub fn is_name(name: &str) -> bool {
    (1..=63).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}
