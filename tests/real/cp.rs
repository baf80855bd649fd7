//! `dbfs cp`, and `dbfs mv` between buckets (P3, P8).

use client::Client;
use client::upload::{Source, UploadOptions};
use dbfs_tests::{Installation, Shape, digest_of, until, write_generated};
use proto::objects::v1::{self as wire, change::Action};
use proto::objects::{PART_BYTES_MIN, Purpose, path_of_key};

use crate::sharing::actor::Actor;

const MIB: u64 = 1 << 20;

/// Small chunks, and timings that reclaim space in seconds.
const SETTINGS: [(&str, &str); 6] = [
    ("DBFS__SUPERNODE__LIMITS__CHUNK_BYTES", "1MiB"),
    ("DBFS__CHUNKSERVER__TIMINGS__GRANT_LIFETIME", "4s"),
    ("DBFS__CHUNKSERVER__TIMINGS__DROP_DELAY", "4s"),
    ("DBFS__CHUNKSERVER__TIMINGS__MARK_UNDO_WINDOW", "1s"),
    ("DBFS__CHUNKSERVER__TIMINGS__RECLAIM_PERIOD", "200ms"),
    ("DBFS__CHUNKSERVER__TIMINGS__UPLOAD_SILENCE_MAX", "15s"),
];

#[test]
fn copies_share_chunks_and_cross_buckets() {
    let installation = Installation::start_with(Shape::SMALLEST, &SETTINGS);
    let admin = Actor::admin(&installation);
    copy_keeps_the_chunks_until_it_is_deleted(&installation, &admin);
    trees_keep_metadata_and_empty_directories(&installation, &admin);
    copies_need_rights_and_quota(&installation, &admin);
    tokio::runtime::Runtime::new().unwrap().block_on(multipart_file_moves_between_buckets(&installation, &admin));
}

/// Waits until the nodes store `mib` MiB of chunks, with a tolerance for their journals.
fn wait_for_usage(installation: &Installation, baseline: u64, mib: u64) {
    let expected = baseline + mib * MIB;
    let is_expected = |used: u64| used.abs_diff(expected) < 2 * MIB;
    until(&format!("{mib} MiB of chunks"), || {
        // The metric is checked first, because it is much cheaper to poll than the status.
        is_expected(installation.metric("alpha-1", "dbfs_disk_used_bytes") as u64)
            && used_bytes(installation).is_some_and(is_expected)
    });
}

fn used_bytes(installation: &Installation) -> Option<u64> {
    installation.status()?["clusters"][0]["load"]["used_bytes"].as_u64()
}

fn copy_keeps_the_chunks_until_it_is_deleted(installation: &Installation, admin: &Actor) {
    let digest = write_generated(&installation.scratch().join("large"), 6 * MIB, 1);
    let baseline = until("the space in use", || used_bytes(installation));
    admin.ok("upload large /admin/source");
    admin.ok("upload large /admin/control");
    wait_for_usage(installation, baseline, 12);
    admin.ok("cp /admin/source /admin/first");
    admin.ok("cp /admin/first /admin/second");
    assert_eq!(admin.rows("bucket list")[0]["bucket_used_bytes"], 24 * MIB);
    // `/admin/control` is deleted last, so once its space is free, the other two files have been released too.
    admin.ok("delete --permanent --yes /admin/source /admin/first /admin/control");
    wait_for_usage(installation, baseline, 6);
    admin.ok("download /admin/second back");
    assert_eq!(digest_of(&installation.scratch().join("back")), digest);
    admin.ok("delete --permanent --yes /admin/second");
    wait_for_usage(installation, baseline, 0);
}

/// The entries below `directory`, without the fields that differ in a copy.
fn tree(actor: &Actor, directory: &str) -> Vec<String> {
    let describe = |entry: &serde_json::Value| {
        let path = entry["path"].as_str().unwrap().strip_prefix(directory).unwrap();
        format!("{path} {} {}", entry["digest"], entry["metadata"])
    };
    actor.rows(&format!("stat {directory}/**")).iter().map(describe).collect()
}

fn trees_keep_metadata_and_empty_directories(installation: &Installation, admin: &Actor) {
    let local = installation.scratch().join("tree");
    std::fs::create_dir_all(local.join("a/empty")).unwrap();
    write_generated(&local.join("a/streamed"), 2 * MIB, 2);
    write_generated(&local.join("a.txt"), 10, 3);
    write_generated(&local.join("nothing"), 0, 4);
    admin.ok("upload -r --meta colour=red tree /admin/");
    assert!(admin.exits(3, "cp -r /admin/tree /other/").err.contains("no bucket"));
    admin.ok("bucket create other");
    let original = tree(admin, "/admin/tree");
    assert_eq!(original.len(), 5);
    assert_eq!(admin.rows("cp -n -r /admin/tree /other/").len(), 3);
    assert_eq!(admin.ok("list /other"), "");
    for copy in ["/admin/copy", "/other/copy"] {
        let command = format!("cp -r /admin/tree {copy}");
        assert!(admin.rows(&command).iter().all(|row| row["changed"] == true));
        assert_eq!(tree(admin, copy), original);
        admin.ok(&format!("upload large {copy}/a.txt"));
        admin.exits(6, &format!("cp --if-none-match /admin/tree/a.txt {copy}/"));
        let changed: Vec<_> = admin.rows(&command).into_iter().filter(|row| row["changed"] == true).collect();
        assert_eq!((changed.len(), changed[0]["from"].as_str()), (1, Some("/admin/tree/a.txt")));
    }
    admin.ok("mv /admin/copy /other/moved");
    assert_eq!(tree(admin, "/other/moved"), original);
    admin.exits(3, "stat /admin/copy");
    // More files than one request holds.
    let many = installation.scratch().join("many");
    std::fs::create_dir(&many).unwrap();
    (0..70).for_each(|number| std::fs::write(many.join(number.to_string()), number.to_string()).unwrap());
    admin.ok("upload -r many /admin/");
    admin.ok("cp /admin/many/* /admin/more/");
    assert_eq!(tree(admin, "/admin/more"), tree(admin, "/admin/many"));
}

fn copies_need_rights_and_quota(installation: &Installation, admin: &Actor) {
    let bob = admin.add_user(installation, "bob");
    bob.exits(3, "cp /admin/tree/a.txt /bob/");
    admin.ok("grant add /admin/tree --user bob --rights list,read");
    bob.exits(4, "cp /admin/tree/a.txt /admin/tree/b.txt");
    bob.exits(4, "mv /admin/tree/a.txt /bob/");
    assert_eq!(bob.ok("list /bob"), "");
    // A user who may write the target still needs the right to read the source.
    admin.ok("grant add /admin/inbox --user bob --rights write");
    admin.ok("grant add /admin/many --user bob --rights list");
    bob.ok("cp /admin/tree/a.txt /admin/inbox/");
    assert_ne!(bob.command("cp /admin/many/1 /admin/inbox/").output().unwrap().status.code(), Some(0));
    assert_eq!(admin.column("path", "list /admin/inbox"), ["/admin/inbox/a.txt"]);

    admin.ok("user set bob --quota 3MiB");
    bob.ok("cp /admin/tree/a/streamed /bob/one");
    bob.exits(7, "cp /bob/one /bob/two");
    admin.exits(7, "mv /admin/tree/a/streamed /bob/two");
    admin.ok("stat /admin/tree/a/streamed");
    assert_eq!(bob.column("path", "list /bob"), ["/bob/one"]);
}

/// Applies one change to `key` in `bucket`, and returns the id of the affected version or multipart upload.
pub(crate) async fn change(client: &Client, bucket: &str, key: &str, action: Action) -> u64 {
    let (bucket, key) = (bucket.to_owned(), key.to_owned());
    let change = wire::Change { bucket, key, action: Some(action), ..wire::Change::default() };
    client.objects().change(change).await.unwrap().version
}

/// Starts a multipart upload with `parts`, and returns the action that completes it.
pub(crate) async fn upload_parts(client: &Client, bucket: &str, key: &str, parts: &[&[u8]]) -> Action {
    let multipart_id = change(client, bucket, key, Action::CreateMultipart(wire::Description::default())).await;
    let mut complete = wire::CompleteMultipart { multipart_id, ..wire::CompleteMultipart::default() };
    for (part_number, part) in (1..).zip(parts) {
        let purpose = Purpose::Part(wire::PartWrite { key: key.to_owned(), multipart_id, part_number, digests: None });
        let options = UploadOptions { purpose: Some(Box::new(purpose)), ..UploadOptions::default() };
        let path = path_of_key(bucket, key).unwrap();
        complete.parts.push(client.upload(Source::bytes(part.to_vec()), &path, options).await.unwrap().version.get());
    }
    Action::CompleteMultipart(complete)
}

async fn multipart_file_moves_between_buckets(installation: &Installation, admin: &Actor) {
    let client = crate::clients::connect(installation).await;
    let content = std::fs::read(installation.scratch().join("large")).unwrap();
    let parts = content.split_at(usize::try_from(PART_BYTES_MIN).unwrap());
    let complete = upload_parts(&client, "admin", "parts", &[parts.0, parts.1]).await;
    change(&client, "admin", "parts", complete).await;
    let digest = digest_of(&installation.scratch().join("large"));
    assert_ne!(admin.rows("stat /admin/parts")[0]["digest"], digest);
    // Simulate a move that was interrupted before it deleted the source. `mv` recognizes the existing copy, although
    // its digest differs from that of the multipart source.
    let copy = admin.rows("cp /admin/parts /other/").remove(0);
    let moved = admin.rows("mv /admin/parts /other/").remove(0);
    assert_eq!((&moved["version"], moved["digest"].as_str()), (&copy["version"], Some(digest.as_str())));
    assert!(moved.get("metadata").is_none(), "{moved}");
    admin.exits(3, "stat /admin/parts");
}
