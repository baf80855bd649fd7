//! Salvage keeps locked content, and carries over or reports each lock.

use client::upload::{Source, UploadOptions};
use dbfs_tests::{Installation, Shape};
use proto::objects::v1::{Attributes, GetObjectRequest, ObjectWrite, Retention};
use proto::objects::{Purpose, path_of_key};

use super::stopped::{StoppedInstallation, files_in};
use crate::clients::connect;
use crate::settings::SMALL_SEGMENTS;

const SHAPE: Shape = Shape::SMALLEST;
/// 2090-01-01.
const UNTIL_MILLIS: u64 = 3_786_912_000_000;

/// Writes `content` to the key `file`, and returns the id of the version.
fn put(installation: &Installation, bucket: &str, content: &str, attributes: Attributes) -> u64 {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let object = ObjectWrite { key: "file".into(), attributes: Some(attributes), ..Default::default() };
        let options = UploadOptions { purpose: Some(Box::new(Purpose::Object(object))), ..Default::default() };
        let path = path_of_key(bucket, "file").unwrap();
        let source = Source::bytes(content.as_bytes().to_vec());
        connect(installation).await.upload(source, &path, options).await.unwrap().version.get()
    })
}

fn attributes_in_vault(installation: &Installation, version: Option<u64>) -> Attributes {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let version_id = version.map(|id| id.to_string()).unwrap_or_default();
        let request =
            GetObjectRequest { bucket: "vault".into(), key: "file".into(), version, version_id, ..Default::default() };
        connect(installation).await.objects().get(request).await.unwrap().object.unwrap().attributes.unwrap()
    })
}

#[test]
fn locked_versions_keep_their_locks_and_stay_out_of_the_trash() {
    let mut source = Installation::start_with(SHAPE, SMALL_SEGMENTS);
    source.run(["bucket", "create", "vault", "--object-lock"]).ok();
    put(&source, "vault", "unlocked", Attributes::default());
    let held = put(&source, "vault", "held", Attributes { legal_hold: true, ..Default::default() });
    let retention = Some(Retention { compliance: true, until_wall_millis: UNTIL_MILLIS, until_millis: 0 });
    put(&source, "vault", "retained", Attributes { retention, ..Default::default() });
    let frozen = put(&source, "admin", "frozen", Attributes::default());
    source.run(["snapshot", "create", "admin", "audit", "--lock-until", "30d"]).ok();
    source.run(["delete", "/admin/file"]).ok();
    source.kill_all();
    let copy = StoppedInstallation::copy_of(&source.data());
    drop(source);

    let ran = copy.run("salvage data --to out").ok();
    let earlier = format!(".history/{held}/vault/file");
    assert_eq!(Vec::from_iter(files_in(&copy.path("out")).into_keys()), [&earlier, "admin@audit/file", "vault/file"]);
    for text in [&format!("legal hold of /{earlier}"), "compliance retention until 2090-01-01", "admin@audit"] {
        assert!(ran.err.contains(text), "{text}: {}", ran.err);
    }

    let target = Installation::start_with(SHAPE, SMALL_SEGMENTS);
    for _ in 0..2 {
        let ran = target.run(["salvage", copy.path("data").to_str().unwrap(), "--to", "/"]);
        assert!(ran.code == 9 && ran.out.contains("not salvaged: lock of snapshot admin@audit"), "{ran:?}");
        assert_eq!(ran.out.matches("not salvaged: ").count(), 1, "{ran:?}");
        let found = attributes_in_vault(&target, None).retention.unwrap();
        assert_eq!((found.compliance, found.until_wall_millis), (true, UNTIL_MILLIS));
        assert!(attributes_in_vault(&target, Some(held)).legal_hold);
        assert_eq!(target.run(["cat", &format!("/admin/.dbfs-locked/{frozen}/file")]).ok().out, "frozen");
        assert_eq!(target.run(["trash", "list", "/vault", "--json"]).ok().out, "");
    }
}
