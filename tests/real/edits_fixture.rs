//! The part of a fixture that uses feature level 20: patches, a fold, holes, hard links, a change feed with a webhook,
//! a paused share link, imported versions and a dropped store.
//!
//! Their deadlines are in cluster time, which stands still in the archive. Machines and invitations are in the fixtures
//! of `server/upgrade.rs`.

use client::Client;
use client::changes::ChangeKind;
use client::download::{DownloadOptions, Sink};
use client::upload::{Source, UploadOptions};
use common::path::RemotePath;
use dbfs_tests::{Installation, Ran, until};
use proto::objects::v1::change::Action;
use proto::objects::{Purpose, v1 as objects};
use proto::webhooks::v1::{Rule, Rules};

use crate::clients::connect;
use crate::mount::Mode;
use crate::mount::driver::{APPEND, Driver, UPDATE, block_on};
use crate::old_reader::OldReader;
use crate::webhooks::receiver::Receiver;

/// A file in the fixtures from 0.3.0 on. It holds a cursor from before the first change in the bucket `edited`.
pub(crate) const CURSOR_FILE: &str = "cursor.txt";

/// Too large to be stored inline.
const BASE: &[u8] = &[b'b'; 70_000];
const PATCH: &[u8] = b"patch";
const PATCH_OFFSET: usize = 100;
const HOLE_OFFSET: usize = 4096;
const HOLE_BYTES: usize = 8192;
/// The file of the paused link. It was moved to the name of a backup.
const SHARED: &str = "/edited/shared";
const IMPORTED: &str = "/imported/file";
/// The ids in the history of [`IMPORTED`], oldest first. The content of a version is its id.
const IMPORTED_IDS: [&str; 3] = ["first", MARKER_ID, "last"];
const MARKER_ID: &str = "marker";
/// The time of the oldest imported version. Each later one is 1 ms newer.
const IMPORTED_MILLIS: u64 = 1_600_000_000_000;

/// The digest of each current file, by its path without the first slash.
pub(crate) fn current() -> [(String, String); 8] {
    let mut patched = BASE.to_vec();
    patched[PATCH_OFFSET..][..PATCH.len()].copy_from_slice(PATCH);
    patched[HOLE_OFFSET..][..HOLE_BYTES].fill(0);
    let files = [
        ("edited/sparse", sparse_content()),
        ("edited/appended", [BASE, PATCH].concat()),
        ("edited/folded", [BASE, PATCH].concat()),
        ("edited/patched", patched),
        ("edited/linked", BASE.to_vec()),
        ("edited/link", BASE.to_vec()),
        ("edited/shared.bak", b"old".to_vec()),
        ("imported/file", b"last".to_vec()),
    ];
    files.map(|(name, content)| (name.to_owned(), blake3::hash(&content).to_string()))
}

fn sparse_content() -> Vec<u8> {
    let mut content = BASE.to_vec();
    content.resize(800_000, 0);
    content.extend_from_slice(BASE);
    content
}

fn remote(path: &str) -> RemotePath {
    path.parse().unwrap()
}

#[track_caller]
fn run(installation: &Installation, line: &str) -> Ran {
    installation.run(line.split(' ')).ok()
}

fn upload(client: &Client, path: &str, content: &[u8]) {
    block_on(client.upload(Source::bytes(content.to_vec()), &remote(path), UploadOptions::default())).unwrap();
}

fn change(client: &Client, bucket: &str, key: &str, action: Action) {
    let change = objects::Change { bucket: bucket.into(), key: key.into(), action: Some(action), ..Default::default() };
    block_on(client.objects().change(change)).unwrap();
}

fn attach_mount(client: &Client) -> Driver {
    Driver::attach(client, remote("/edited"), Mode::Shared, |options| options.host = "fixture".to_owned()).unwrap()
}

fn append(mount: &Driver, name: &str) {
    let file = mount.open(name, APPEND).unwrap();
    file.append(PATCH).unwrap();
    file.close().unwrap();
}

/// The installation must stop right after this call, before it folds the other patches and ends the paused link.
pub(crate) fn write(installation: &Installation) {
    let client = block_on(connect(installation));
    run(installation, "kv create dropped --shards 1 --replicas 3");
    run(installation, "kv put dropped key value");
    run(installation, "kv drop dropped --yes");
    run(installation, "bucket create imported");
    write_imported(&client);
    run(installation, "bucket create edited");
    write_feed(installation, &client);
    write_edits(&client);
    OldReader::new(installation).fold("/edited/folded");
    upload(&client, SHARED, b"old");
    run(installation, &format!("share {SHARED} --expires 36500d --gateway http://localhost"));
    run(installation, &format!("mv {SHARED} {SHARED}.bak"));
    until("the link to pause", || run(installation, "audit --action share.pause").out.contains(SHARED));
}

/// Does nothing if the fixture lacks this part.
pub(crate) fn check(installation: &Installation) {
    let Ok(cursor) = std::fs::read_to_string(installation.data().join(CURSOR_FILE)) else { return };
    let client = block_on(connect(installation));
    check_paused_link(installation, &client);
    for (name, digest) in current() {
        installation.assert_download(&format!("/{name}"), &digest);
    }
    check_feed(installation, &client, cursor.trim());
    check_further_edits(&client);
    check_imported(installation, &client);
    run(installation, "kv restore dropped");
    assert_eq!(until("the restored store", || installation.try_run(["kv", "get", "dropped", "key"])).out, "value");
}

fn write_edits(client: &Client) {
    upload(client, "/edited/sparse", &sparse_content());
    for path in ["/edited/appended", "/edited/folded", "/edited/patched", "/edited/linked"] {
        upload(client, path, BASE);
    }
    let mount = attach_mount(client);
    append(&mount, "appended");
    append(&mount, "folded");
    let file = mount.open("patched", UPDATE).unwrap();
    file.write_at(PATCH_OFFSET, PATCH).unwrap();
    file.punch_hole(HOLE_OFFSET, HOLE_BYTES).unwrap();
    file.close().unwrap();
    mount.link("linked", "link").unwrap();
    mount.unmount();
    for path in ["/edited/appended", "/edited/patched"] {
        assert!(block_on(client.stat(&remote(path))).unwrap().has_patches(), "{path}");
    }
}

/// New patches extend the stored ones, and reach all names of a file.
fn check_further_edits(client: &Client) {
    let writer = attach_mount(client);
    append(&writer, "appended");
    append(&writer, "linked");
    writer.unmount();
    let reader = attach_mount(client);
    assert!(reader.read("appended").unwrap() == [BASE, PATCH, PATCH].concat());
    assert!(reader.read("link").unwrap() == [BASE, PATCH].concat());
    assert_eq!(reader.stat("link").unwrap().links, 2);
    reader.unmount();
}

/// The webhook's rule selects no stored change, so an unpacked fixture posts nothing to the outdated URL.
fn write_feed(installation: &Installation, client: &Client) {
    run(installation, "bucket set edited --changes on");
    let cursor = run(installation, "watch /edited --print-cursor").out;
    std::fs::write(installation.data().join(CURSOR_FILE), cursor).unwrap();
    run(installation, &format!("webhook add hook {}", Receiver::start().url()));
    let rule = Rule {
        id: "rule".to_owned(),
        arn: "arn:aws:sqs:::hook".to_owned(),
        events: vec!["s3:ObjectCreated:*".to_owned()],
        prefix: Some("selected".to_owned()),
        ..Rule::default()
    };
    change(client, "edited", "", Action::SetNotifications(Rules { rules: vec![rule] }));
}

fn check_feed(installation: &Installation, client: &Client, cursor: &str) {
    let mut watcher = client.watch(&remote("/edited"), cursor.parse().unwrap());
    let changes = block_on(watcher.read()).unwrap().changes;
    assert_eq!(changes[0].path, "/edited/sparse");
    let moved = changes.iter().find(|change| change.kind == ChangeKind::Moved).unwrap();
    assert_eq!(moved.from_path.as_deref(), Some(SHARED));

    let receiver = Receiver::start();
    run(installation, &format!("webhook add hook {} --replace", receiver.url()));
    upload(client, "/edited/ignored", b"new");
    upload(client, "/edited/selected", b"new");
    until("the event", || receiver.created_keys().contains("selected"));
    assert_eq!(receiver.created_keys().len(), 1);
    run(installation, "webhook remove hook --force --yes");
}

/// Completes the save. On a slow machine the pause of one minute is over by then, so the link may also have ended.
fn check_paused_link(installation: &Installation, client: &Client) {
    let names_link = |line: &str| run(installation, line).out.contains(SHARED);
    assert!(!names_link("share list --json"));
    upload(client, SHARED, b"new");
    until("the list of links to agree with the audit log", || {
        names_link("share list --json") == names_link("audit --action share.resume")
    });
}

fn write_imported(client: &Client) {
    change(client, "imported", "", Action::SetVersioning(objects::VersioningState::Enabled.into()));
    for (id, modified_wall_millis) in IMPORTED_IDS.into_iter().zip(IMPORTED_MILLIS..) {
        let origin = objects::Origin {
            source: "source".into(),
            version_id: id.into(),
            modified_wall_millis,
            ..Default::default()
        };
        if id == MARKER_ID {
            change(client, "imported", "file", Action::ImportMarker(origin));
            continue;
        }
        let attributes = Some(objects::Attributes { origin: Some(Box::new(origin)), ..Default::default() });
        let purpose = Purpose::Object(objects::ObjectWrite { key: "file".into(), attributes, ..Default::default() });
        let options = UploadOptions { purpose: Some(Box::new(purpose)), ..UploadOptions::default() };
        block_on(client.upload(Source::bytes(id), &remote(IMPORTED), options)).unwrap();
    }
}

fn check_imported(installation: &Installation, client: &Client) {
    let mut history = block_on(client.versions().list(&remote(IMPORTED), None).all()).unwrap();
    history.reverse();
    assert_eq!(Vec::from_iter(history.iter().map(|it| it.imported_id.as_deref())), IMPORTED_IDS.map(Some));
    assert_eq!(history[0].modified.as_millis(), IMPORTED_MILLIS);
    assert!(history[1].delete_marker);
    let copy = installation.scratch().join("copy");
    let options = DownloadOptions { version: Some(history[0].version), ..DownloadOptions::default() };
    block_on(client.download(&remote(IMPORTED), Sink::file(&copy), options)).unwrap();
    assert_eq!(std::fs::read_to_string(copy).unwrap(), IMPORTED_IDS[0]);
}
