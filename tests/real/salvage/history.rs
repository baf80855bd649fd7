//! Tests salvage of copied files, multipart uploads, aliases, earlier versions and snapshots.

use std::time::{Duration, UNIX_EPOCH};

use client::upload::{Source, UploadOptions};
use dbfs_tests::write_generated;
use proto::mounts::v1 as mounts;
use proto::objects::{Purpose, path_of_key, v1 as objects};

use super::stopped::{Files, StoppedInstallation, files_in};
use super::store::Store;
use crate::history_fixture::{self, BUCKET, IDS_FILE};
use crate::mount::driver::block_on;
use crate::snapshots::leave_to_snapshots;

pub(super) fn current_files() -> Files {
    history_fixture::current().into_iter().map(|(path, digest)| (path[1..].to_owned(), digest)).collect()
}

#[test]
fn shared_content_and_earlier_versions_are_salvaged() {
    let source = Store::start();
    history_fixture::write(&source.installation);
    history_fixture::check(&source.installation);
    let copy = source.stop_cleanly();
    let earlier = history_fixture::earlier(&std::fs::read_to_string(copy.path("data").join(IDS_FILE)).unwrap());

    let ran = copy.run("salvage data --to out").ok();
    assert!(ran.err.contains("earlier versions are not written"), "{}", ran.err);
    assert_eq!(files_in(&copy.path("out")), current_files());
    let lines = copy.run("salvage data --trash --json --to out").ok().rows();
    assert_eq!(lines.last().unwrap()["totals"]["present"], current_files().len());
    let mut expected = current_files();
    for (id, (path, digest)) in &earlier {
        assert!(lines.iter().any(|line| line["version"] == *id && line["path"] == *path), "{lines:?}");
        expected.insert(format!(".history/{id}{path}"), digest.clone());
    }
    assert_eq!(files_in(&copy.path("out")), expected);

    check_migration(&copy);
    check_damaged_table(&copy);

    // Only the files that contain the damaged part are lost.
    copy.damage("last", [10, 10]);
    let (files, ran) = copy.salvage(9);
    let mut expected = current_files();
    for path in ["multipart", "multipart-copy"].map(|name| format!("{BUCKET}/{name}")) {
        assert!(ran.out.contains(&format!("not salvaged: /{path}: ")), "{}", ran.out);
        expected.remove(&path);
    }
    assert_eq!(files, expected);
}

/// A second salvage recognizes the files and earlier versions that the first salvage copied.
fn check_migration(source: &StoppedInstallation) {
    let target = Store::start();
    for _ in 0..2 {
        target.salvage(0, source, "");
    }
    let bucket = format!("/{BUCKET}");
    let download = target.installation.scratch().join("download");
    target.installation.run(["download", "-r", &bucket, &format!("{}/", download.display())]).ok();
    assert_eq!(files_in(&download), current_files());
    assert_eq!(target.installation.run(["trash", "list", &bucket, "--json"]).ok().out, "");
    assert_eq!(target.admin.rows(&format!("versions list {bucket}/report")).len(), 2);
}

/// Writes a directory marker, a key that collides with it, an alias in the trash, and a file with S3 attributes.
fn write_objects(source: &Store) {
    source.admin.ok("bucket create keys --trash 3d --trash-strict on --links off");
    for key in ["d/", "d", "x//y", "x//y", "plain"] {
        let attributes = Some(objects::Attributes {
            digests: Some(objects::Digests { md5: vec![7; 16].into(), checksum: None }),
            headers: vec![objects::Pair::new("cache-control", "no-cache")],
            tags: vec![objects::Pair::new("key", key)],
            ..Default::default()
        });
        let purpose = Purpose::Object(objects::ObjectWrite { key: key.into(), attributes, ..Default::default() });
        let metadata = [("mtime".into(), "1000.5".into())].into();
        let options = UploadOptions { metadata, purpose: Some(Box::new(purpose)), ..Default::default() };
        let content = Source::bytes(if key == "d/" { Vec::new() } else { key.into() });
        block_on(source.client.upload(content, &path_of_key("keys", key).unwrap(), options)).unwrap();
    }
}

fn lookup_request(path: &str) -> mounts::LookupRequest {
    mounts::LookupRequest { path: path.into(), in_place: true, ..Default::default() }
}

/// Writes the empty file `/keys/refused`, and marks it as incomplete.
fn write_fragment(source: &Store) {
    let path = path_of_key("keys", "refused").unwrap();
    let receipt =
        block_on(source.client.upload(Source::bytes(Vec::<u8>::new()), &path, UploadOptions::default())).unwrap();
    let number = |reply: mounts::LookupReply| reply.node.unwrap().inode.unwrap().number;
    let directory = number(block_on(source.client.mounts().lookup(lookup_request("/keys"))).unwrap());
    let mark = mounts::SetAttributes {
        place: Some(mounts::Place { directory, name: "refused".into() }),
        number: number(block_on(source.client.mounts().lookup(lookup_request("/keys/refused"))).unwrap()),
        incomplete_digest: receipt.digest.bytes().to_vec().into(),
        ..Default::default()
    };
    let change = mounts::Change { action: Some(mounts::change::Action::SetAttributes(mark)), ..Default::default() };
    let request = mounts::ChangeFilesRequest { changes: vec![change], ..Default::default() };
    let key = block_on(source.client.upload_key()).unwrap();
    block_on(source.client.mounts().change(key, request)).unwrap().remove(0).unwrap();
}

/// The settings of the bucket `keys`, the paths in its trash, and the keys of both buckets with their attributes.
fn describe_objects(store: &Store) -> Vec<String> {
    let mut lines = store.admin.column("path", "trash list /keys");
    let bucket = block_on(store.client.buckets().find("keys")).unwrap().unwrap();
    lines.push(format!("{:?}", (bucket.trash, bucket.trash_strict, bucket.links)));
    for bucket in ["keys", BUCKET].map(str::to_owned) {
        let request = objects::ListObjectsRequest { bucket: bucket.clone(), limit: 100, ..Default::default() };
        for objects::Object { key, .. } in block_on(store.client.objects().list(request)).unwrap().objects {
            let request = objects::GetObjectRequest { bucket: bucket.clone(), key, ..Default::default() };
            let object = block_on(store.client.objects().get(request)).unwrap().object.unwrap();
            let objects::Attributes { digests, headers, tags, parts, .. } = object.attributes.unwrap_or_default();
            lines.push(format!("{:?}", (object.key, digests, headers, tags, parts)));
        }
    }
    lines
}

#[test]
fn keys_attributes_and_bucket_rules_are_salvaged() {
    let source = Store::start();
    history_fixture::write(&source.installation);
    write_objects(&source);
    write_fragment(&source);
    let expected = describe_objects(&source);
    let copy = source.stop();

    copy.run("salvage data --to out").ok();
    assert_eq!(std::fs::read_dir(copy.path("out/keys/d")).unwrap().count(), 0);
    let modified = copy.path("out/keys/plain").metadata().unwrap().modified().unwrap();
    assert_eq!(modified, UNIX_EPOCH + Duration::from_millis(1_000_500));

    let target = Store::start();
    for _ in 0..2 {
        let ran = target.salvage(0, &copy, "");
        assert!(!ran.err.contains("bucket keys"), "{}", ran.err);
        assert_eq!(describe_objects(&target), expected);
    }
    let moved = target.installation.run(["mv", "--replace", "/keys/refused", "/keys/plain"]);
    assert!(moved.err.contains("E_INCOMPLETE"), "{}", moved.err);
}

#[test]
fn files_that_only_snapshots_have_are_salvaged_once() {
    let source = Store::start();
    let admin = &source.admin;
    let write = |path: &str, seed| {
        let digest = write_generated(&source.installation.scratch().join("source"), 20_000, seed);
        admin.ok(&format!("upload source /admin/{path}"));
        digest
    };
    let mut expected = Files::from([
        ("admin@first/dir/changed".to_owned(), write("dir/changed", 1)),
        ("admin/dir/renamed".to_owned(), write("dir/moved", 2)),
        ("admin@second/purged/sub/file".to_owned(), write("purged/sub/file", 3)),
        ("admin@second/trashed/file".to_owned(), write("trashed/file", 4)),
    ]);
    admin.ok("snapshot create admin first");
    expected.insert("admin@second/dir/changed".to_owned(), write("dir/changed", 5));
    admin.ok("snapshot create admin second");
    expected.insert("admin/dir/changed".to_owned(), write("dir/changed", 6));
    admin.ok("mv /admin/dir/moved /admin/dir/renamed");
    admin.ok("delete -r --yes /admin/trashed");
    leave_to_snapshots(&source.installation, "/admin/purged", 20_000);
    let in_trash = admin.column("path", "trash list /admin");
    let copy = source.stop();
    assert_eq!(copy.salvage(0).0, expected);

    let target = Store::start();
    for _ in 0..2 {
        let ran = target.salvage(0, &copy, "");
        assert!(ran.err.contains("only snapshots have go to /admin/.dbfs-snapshots"), "{}", ran.err);
    }
    assert_eq!(target.admin.column("path", "trash list /admin"), in_trash);
    let download = target.installation.scratch().join("download");
    target.installation.run(["download", "-r", "/admin", &format!("{}/", download.display())]).ok();
    let moved = expected.into_iter().map(|(path, digest)| (path.replace('@', "/.dbfs-snapshots/"), digest));
    assert_eq!(files_in(&download), Files::from_iter(moved));
}

/// If any table is damaged, salvage searches for versions that have no name. That search must skip the parts of
/// multipart uploads and the sources of copied files.
fn check_damaged_table(intact: &StoppedInstallation) {
    let stopped = intact.with_damaged_tables("name = 'name_changes'");
    let ran = stopped.run("salvage data --trash --to out");
    assert!(ran.err.contains("tables of a supernode are damaged"), "{}{}", ran.out, ran.err);
    assert_eq!(files_in(&stopped.path("out")), files_in(&intact.path("out")), "{}", ran.out);
}
