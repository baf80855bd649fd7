//! Changes through S3.

use proto::names::v1::Condition;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body;
use proto::objects::v1::{self as s3, change::Action};

use super::draw::{Draw, bucket_of, key_of};
use super::uploads;

/// The key of the subject, or a similar key that is not a path.
pub fn key(draw: &Draw) -> String {
    let ending = draw.maybe(20, || draw.one_of(["/", "/", "//c.txt", "/a"]));
    format!("{}{}", key_of(&draw.path), ending.unwrap_or_default())
}

/// The id and `/BUCKET/KEY` of an unfinished upload.
pub fn multipart(draw: &Draw) -> Option<(u64, String)> {
    let query = "SELECT multipart_id, '/' || name || '/' || key FROM multiparts JOIN buckets USING (bucket_id)
                 ORDER BY multipart_id DESC LIMIT 2";
    draw.row(query, [])
}

/// Usually the id and the key of a current version, an earlier version or a delete marker.
fn version(draw: &Draw) -> (u64, String) {
    let query = "SELECT version_id, key FROM history JOIN buckets USING (bucket_id) WHERE name = ?1
                 UNION ALL SELECT version_id, substr(path, length(?1) + 3) FROM live WHERE path GLOB '/' || ?1 || '/*'
                 UNION ALL SELECT target, substr(path, length(?1) + 3) FROM trash WHERE path = ?2";
    draw.row(query, [draw.bucket(), &draw.path]).filter(|_| draw.chance(85)).unwrap_or_else(|| (0, key(draw)))
}

fn retention(draw: &Draw) -> s3::Retention {
    let until_wall_millis = draw.wall_millis() + draw.span_millis();
    s3::Retention { compliance: draw.chance(40), until_wall_millis, until_millis: 0 }
}

fn digests(draw: &Draw) -> Option<s3::Digests> {
    draw.maybe(50, || s3::Digests { md5: vec![5; draw.unless_fault(16, 99)].into(), checksum: None })
}

fn tags(draw: &Draw) -> Vec<s3::Pair> {
    vec![s3::Pair::new("tag", draw.one_of(["x", "y"])); draw.unless_fault(1, 60)]
}

fn origin(draw: &Draw) -> Option<s3::Origin> {
    (draw.member.level >= 20 && draw.chance(25)).then(|| s3::Origin {
        source: "source".into(),
        version_id: draw.one_of(["", "a", "b", "7"]).to_owned(),
        modified_wall_millis: draw.wall_millis(),
        position: draw.maybe(50, || s3::origin::Position::OlderThan(version(draw).0)),
        ..Default::default()
    })
}

pub fn attributes(draw: &Draw) -> Option<s3::Attributes> {
    draw.maybe(40, || s3::Attributes {
        digests: digests(draw),
        headers: Vec::from_iter(draw.maybe(40, || s3::Pair::new("cache-control", "private"))),
        tags: draw.maybe(40, || tags(draw)).unwrap_or_default(),
        retention: draw.maybe(15, || retention(draw)),
        legal_hold: draw.chance(10),
        origin: origin(draw).map(Box::new),
        owner: draw.maybe(6, || "bob".to_owned()).unwrap_or_default(),
        ..Default::default()
    })
}

fn description(draw: &Draw) -> s3::Description {
    let metadata = draw.metadata().into_iter().map(|entry| s3::Pair::new(entry.key, entry.value)).collect();
    s3::Description { metadata, attributes: attributes(draw) }
}

pub fn change(draw: &Draw) -> Body {
    let changes = draw.batch(|| match draw.below(20) {
        0..7 => change_version(draw),
        7..14 => write_key(draw),
        14..17 => end_multipart(draw),
        _ => change_bucket(draw),
    });
    Body::ChangeObjects(log::ChangeObjects {
        caller: draw.caller(&format!("/{}", changes[0].bucket)),
        changes,
        wall_millis: draw.wall_millis(),
        trash_keep_millis: draw.span_millis(),
        source: draw.source(),
    })
}

fn at_key(draw: &Draw, bucket: &str, key: &str, action: Action) -> s3::Change {
    let condition = draw.condition(&format!("/{bucket}/{key}"));
    s3::Change {
        bucket: bucket.to_owned(),
        key: key.to_owned(),
        version: None,
        version_id: String::new(),
        bypass_governance: draw.chance(30),
        condition: condition.map(|it| Condition {
            if_absent: it.if_absent,
            if_version: it.if_version,
            if_present: it.if_present,
        }),
        action: Some(action),
    }
}

fn change_version(draw: &Draw) -> s3::Change {
    let (id, key) = version(draw);
    let action = match draw.below(7) {
        0 => Action::SetTags(s3::Tags { tags: tags(draw) }),
        1 => Action::SetRetention(s3::SetRetention { retention: draw.maybe(80, || retention(draw)) }),
        2 => Action::SetLegalHold(draw.chance(70)),
        3 => Action::SetDigests(s3::SetDigests { upload_id: uploads::open_id(draw), digests: digests(draw) }),
        _ => origin(draw).map_or(Action::Delete(s3::Unit {}), Action::ImportMarker),
    };
    s3::Change { version: draw.maybe(50, || id), ..at_key(draw, draw.bucket(), &key, action) }
}

fn write_key(draw: &Draw) -> s3::Change {
    let (source_version, source_key) = version(draw);
    let action = match draw.below(8) {
        0..2 => Action::CreateMultipart(description(draw)),
        2..5 => Action::CopyObject(s3::CopyObject { source_key, source_version, description: Some(description(draw)) }),
        _ => {
            let of_key = proto::objects::path_of_key(draw.bucket(), &source_key).ok().filter(|_| draw.chance(70));
            let original = of_key.map_or_else(|| super::files::existing(draw), |path| path.to_string());
            Action::CopyFile(s3::CopyFile {
                from: if draw.chance(15) { format!("/{}@s1/{source_key}", draw.bucket()) } else { original.clone() },
                from_version: draw.maybe(50, || source_version),
                to: draw.one_of([draw.path_near(&original), draw.path.clone(), original]),
            })
        }
    };
    at_key(draw, draw.bucket(), &key(draw), action)
}

fn end_multipart(draw: &Draw) -> s3::Change {
    let (multipart_id, path) = multipart(draw).unwrap_or_else(|| (1, draw.path.clone()));
    let mut parts = draw.rows("SELECT blob_id FROM extents WHERE version_id = ?1", [multipart_id as i64]);
    if parts.is_empty() && draw.chance(80) {
        return write_key(draw);
    }
    parts.retain(|_| draw.chance(85));
    let complete = Action::CompleteMultipart(s3::CompleteMultipart { multipart_id, parts, digests: digests(draw) });
    let action = if draw.chance(12) { Action::AbortMultipart(multipart_id) } else { complete };
    at_key(draw, bucket_of(&path), key_of(&path), action)
}

fn change_bucket(draw: &Draw) -> s3::Change {
    let action = match draw.below(12) {
        0..2 => Action::CreateBucket(s3::CreateBucket { object_lock: draw.chance(50) }),
        2..4 => Action::DeleteBucket(s3::Unit {}),
        4..7 if draw.has_versioning && draw.chance(60) => Action::SetVersioning(draw.one_of(0..3)),
        5 => Action::SetHistoryLimits(s3::HistoryLimits { versions_max: Some(1), age_millis_max: None }),
        6 => Action::SetObjectLock(s3::ObjectLock {
            default_retention: Some(s3::DefaultRetention { compliance: draw.chance(50), days: 1, years: 0 }),
        }),
        7 => Action::SetRequiresEncryption(draw.chance(30)),
        8 => Action::SetPublicAcl(draw.chance(70)),
        9 => Action::SetPolicy(s3::SetPolicy {
            policy: "{}".to_owned(),
            paths: vec![s3::PublicPath { path: draw.path.clone(), rights: draw.one_of(1..5) }],
        }),
        _ => draw.one_of([
            Action::SetBucketTags(s3::Tags { tags: tags(draw) }),
            Action::RememberImports(draw.digest()),
            Action::SetCors(s3::CorsRules::default()),
            Action::SetLifecycle(s3::LifecycleRules::default()),
            Action::SetPublicAccessBlock(s3::SetPublicAccessBlock::default()),
        ]),
    };
    at_key(draw, draw.one_of([draw.bucket(), "team"]), "", action)
}

pub fn expire(draw: &Draw) -> Body {
    let query = "SELECT bucket_id, coalesce(revision, 0) FROM buckets LEFT JOIN bucket_settings USING (bucket_id)
                 WHERE name = ?1";
    let (bucket_id, revision) = draw.row(query, [draw.bucket()]).unwrap_or_default();
    Body::ExpireObjects(log::ExpireObjects {
        bucket_id,
        revision: draw.unless_fault(revision, 99),
        versions: draw.batch(|| {
            let (version, key) = version(draw);
            log::ExpiredVersion { key, version, latest: draw.chance(50) }
        }),
        multipart_ids: Vec::from_iter(multipart(draw).filter(|_| draw.chance(20)).map(|(id, _)| id)),
        wall_millis: draw.wall_millis(),
        trash_keep_millis: draw.span_millis(),
    })
}
