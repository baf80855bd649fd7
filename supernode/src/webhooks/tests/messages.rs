//! The event types, the body and the headers of a request.

use common::time::WallTime;
use proto::changes::v1::Change;
use proto::changes::v1::change::{Cause, Kind};
use proto::webhooks::v1::{self as wire, Rule};
use serde_json::{Value, json};

use super::{rule, target};
use crate::webhooks::core::event::select;
use crate::webhooks::core::message::{BucketNames, encode};
use crate::webhooks::core::target::Target;

fn change(kind: Kind, cause: Cause) -> Change {
    Change { kind: kind.into(), cause: cause.into(), key: "in/a.jpg".into(), ..Change::default() }
}

fn names(change: &Change, rules: &[Rule]) -> String {
    select(1, change, rules).iter().map(|event| event.name).collect::<Vec<_>>().join(" ")
}

fn for_minio() -> Rule {
    Rule { arn: "arn:minio:sqs::_:webhook".into(), ..rule("") }
}

#[test]
fn changes_get_the_event_types_of_s3() {
    let others = ["s3:ObjectTagging:*", "s3:LifecycleExpiration:*", "s3:ObjectCreated:PutLegalHold"];
    let rules = [rule(""), Rule { events: others.map(String::from).into(), ..rule("") }];
    let marker = |kind, cause| Change { delete_marker: true, ..change(kind, cause) };
    for (change, expected) in [
        (change(Kind::Created, Cause::Form), "ObjectCreated:Post"),
        (change(Kind::Created, Cause::Copy), "ObjectCreated:Copy"),
        (change(Kind::Modified, Cause::Multipart), "ObjectCreated:CompleteMultipartUpload"),
        (change(Kind::Modified, Cause::Edit), "ObjectCreated:Put"),
        (change(Kind::Created, Cause::Reveal), ""),
        (Change { key: String::new(), ..change(Kind::Created, Cause::Unspecified) }, ""),
        (marker(Kind::Deleted, Cause::Unspecified), "ObjectRemoved:DeleteMarkerCreated"),
        (marker(Kind::VersionDeleted, Cause::Unspecified), "ObjectRemoved:Delete"),
        (marker(Kind::Deleted, Cause::Lifecycle), "LifecycleExpiration:DeleteMarkerCreated"),
        (change(Kind::Attributes, Cause::TagsSet), "ObjectTagging:Put"),
        (change(Kind::Attributes, Cause::LegalHold), "ObjectCreated:PutLegalHold"),
        (change(Kind::Attributes, Cause::Retention), ""),
    ] {
        assert_eq!(names(&change, &rules), expected, "{change:?}");
    }
    assert_eq!(names(&change(Kind::Deleted, Cause::Lifecycle), &[for_minio()]), "ObjectRemoved:Delete");
}

#[test]
fn each_side_of_a_move_is_filtered_by_its_own_key_and_sent_once() {
    let moved = Change { from_key: "a.part".into(), ..change(Kind::Moved, Cause::Unspecified) };
    assert_eq!(names(&moved, &[rule(""), rule("in/")]), "ObjectCreated:Copy ObjectRemoved:Delete");
    assert_eq!(names(&moved, &[rule("in/")]), "ObjectCreated:Copy");
    assert_eq!(names(&moved, &[Rule { suffix: Some(".part".into()), ..rule("") }]), "ObjectRemoved:Delete");
    assert_eq!(names(&Change { from_key: moved.key.clone(), ..moved }, &[rule("")]), "");
}

#[test]
fn body_has_the_format_of_s3_or_minio() {
    let moved = Change {
        key: "in/\u{e9} +%2F".into(),
        from_key: "old".into(),
        size: 3,
        etag: "ab".into(),
        content_type: "text/plain".into(),
        wall_millis: 86_400_000 + 3_723_004,
        ..change(Kind::Moved, Cause::Unspecified)
    };
    let bucket = BucketNames { name: "lab".into(), owner: "ada".into() };
    let body: Value = encode(&bucket, &select(255, &moved, &[rule("in/"), for_minio()])).parse().unwrap();
    assert_eq!(body["EventName"], "s3:ObjectCreated:Copy");
    assert_eq!(body["Key"], "lab/in/\u{e9} +%2F");
    let records = &body["Records"];
    assert_eq!(records[0]["eventTime"], "1970-01-02T01:02:03.004Z");
    assert_eq!(records[0]["eventName"], "ObjectCreated:Copy");
    assert_eq!(records[1]["eventName"], "s3:ObjectRemoved:Delete");
    let sequencer = "00000000000000FF";
    let key = "in/%C3%A9+%2B%252F";
    let copy = json!({ "key": key, "size": 3, "eTag": "ab", "contentType": "text/plain", "sequencer": sequencer });
    assert_eq!(records[0]["s3"]["object"], copy);
    assert_eq!(records[1]["s3"]["object"], json!({ "key": "old", "sequencer": sequencer }));
}

/// The expected signature comes from Python's `hmac`.
#[test]
fn every_form_of_a_secret_gives_the_same_signature() {
    for secret in ["0123456789abcdef", "whsec_MDEyMzQ1Njc4OWFiY2RlZg==", "whsec_MDEyMzQ1Njc4OWFiY2RlZg"] {
        let target = Target::try_from(&wire::Target { secret: secret.into(), ..target() }).unwrap();
        let expected = [
            ("webhook-id", "msg_6437b3ac38465133ffb63b75273a8db5"),
            ("webhook-timestamp", "1700000000"),
            ("webhook-signature", "v1,Jv3EPdxpJ/FD2fwIgh0XdgYDwRL0UrsJtxKSF03LIKs="),
            ("authorization", "Bearer hidden"),
        ];
        let headers = target.headers("abc", WallTime::from_millis(1_700_000_000_999));
        assert_eq!(headers, expected.map(|(name, value)| (name, value.to_owned())));
    }
}

#[test]
fn invalid_target_is_refused_without_quoting_it() {
    for bad in [
        wire::Target { url: "localhost:1/hidden".into(), ..target() },
        wire::Target { url: "http://ada:hidden@localhost".into(), ..target() },
        wire::Target { secret: "hidden".into(), ..target() },
        wire::Target { secret: "whsec_hidden, and not base64".into(), ..target() },
        wire::Target { auth_token: "hidden\r\n".into(), ..target() },
        wire::Target { batch_records: 1001, ..target() },
        wire::Target { timeout_millis: 1, ..target() },
    ] {
        assert!(Target::try_from(&bad).is_err_and(|reason| !reason.contains("hidden")), "{bad:?}");
    }
}
